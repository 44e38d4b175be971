//! A range says what the topic does not keep of it, and nothing if it is whole.

use ticketrail_core::limits;
use ticketrail_core::query::{Gap, GapCause};

use super::*;

const DAY: u64 = limits::DAY_MS;
/// What an event of `Machine::fills` counts against a retention.
const EVENT_BYTES: u64 = 16 + limits::KEPT_EVENT_BYTES;

fn gap(min_events: u64, max_events: u64, cause: GapCause) -> Option<Gap> {
    Some(Gap { min_events, max_events, cause: cause.into() })
}

/// The position of the time that lies so many seconds after the start.
fn second(number: u64) -> EventPosition {
    since(MORNING + number * 1_000)
}

/// Publishes one event in each of the next seconds.
fn one_a_second(machine: &mut Machine, events: u64) {
    for _ in 0..events {
        machine.pass(1_000);
        machine.fills(1);
        machine.settles();
    }
    machine.pass(1_000);
    machine.settles();
}

/// The gap of a range. A read, a dry run, the answer to a replay and its cursor must agree on it.
fn gap_of(machine: &mut Machine, from: EventPosition, until: Option<EventPosition>) -> Option<Gap> {
    let read = machine.page(EventRange { from, until, ..EventRange::default() }, 1).gap;
    let command = StartReplay { until, ..replay("mail", from, 0) };
    let Answer::ReplayCount(Ok(count)) = machine.ask(&Query::CountReplay(Box::new(command.clone()))) else {
        panic!("expected a count")
    };
    let Answered::ReplayChanged(started) = machine.does(Command::StartReplay(command)) else {
        panic!("expected a range")
    };
    let at_once = machine.cursor("mail").expect("a cursor");
    machine.settles();
    let ended = machine.cursor("mail").expect("a cursor");
    assert_eq!([count.gap, started.gap, at_once.gap, ended.gap], [read; 4], "{from:?} to {until:?}");
    assert_eq!((ended.missed, ended.copied), (read.map_or(0, |gap| gap.min_events), count.events));
    assert!(ended.ended_at.is_some());
    machine.is_whole();
    read
}

#[test]
fn a_range_counts_the_events_that_the_retention_has_removed() {
    let mut machine = Machine::upgraded(DAY, 3 * EVENT_BYTES);
    machine.does(subscribe("mail", &[], None));
    one_a_second(&mut machine, 10);
    assert_eq!(machine.kept().first, 8);
    for (from, until, missing) in [
        (since(1), None, 7),
        (second(5), None, 3),
        (second(7), None, 1),
        (since(MORNING + 7_001), None, 0),
        (second(99), None, 0),
        (at(2), None, 6),
        (at(8), None, 0),
        (EARLIEST, None, 0),
        (EARLIEST, Some(at(8)), 0),
        (EARLIEST, Some(at(3)), 3),
        (at(1), Some(second(2)), 2),
        (second(2), Some(at(4)), 3),
        (second(2), Some(second(9)), 6),
        (since(1), Some(second(0)), 0),
        (since(MORNING + 3_100), Some(since(MORNING + 3_900)), 0),
    ] {
        let expected = gap(missing, missing, GapCause::Removed).filter(|_| missing > 0);
        assert_eq!(gap_of(&mut machine, from, until), expected, "{from:?} to {until:?}");
    }
    let Answered::Subscribed(new) = machine.does(subscribe("search", &[], Some(second(5)))) else {
        panic!("expected a subscription")
    };
    machine.settles();
    let cursor = machine.cursor("search").expect("a cursor");
    assert_eq!(([new.gap, cursor.gap], cursor.copied), ([gap(3, 3, GapCause::Removed); 2], 3));
}

#[test]
fn a_range_counts_the_events_from_before_the_retention() {
    let mut machine = Machine::new();
    machine.upgrades();
    machine.does(subscribe("mail", &[], None));
    one_a_second(&mut machine, 5);
    machine.does(retain(Retention { max_age_ms: DAY, max_bytes: EVENT_BYTES }));
    assert_eq!(gap_of(&mut machine, since(1), None), gap(5, 5, GapCause::BeforeRetention));
    assert_eq!(gap_of(&mut machine, second(3), None), gap(1, 4, GapCause::BeforeRetention));
    assert_eq!(gap_of(&mut machine, second(2), Some(second(3))), gap(0, 3, GapCause::BeforeRetention));
    assert_eq!(gap_of(&mut machine, since(MORNING + 5_001), None), None);
    one_a_second(&mut machine, 3);
    assert_eq!(gap_of(&mut machine, at(1), None), gap(7, 7, GapCause::Either));
    assert_eq!(gap_of(&mut machine, second(6), None), gap(2, 2, GapCause::Removed));
}

#[test]
fn events_that_an_older_version_has_removed_lie_between_the_topics_creation_and_its_oldest_event() {
    let mut machine = Machine::keeping(DAY, 3 * EVENT_BYTES);
    machine.does(subscribe("mail", &[], None));
    one_a_second(&mut machine, 10);
    let read = machine.page(EventRange { from: since(1), ..EventRange::default() }, 1);
    assert_eq!(read.gap, gap(7, 7, GapCause::Either));
    machine.does(Command::StartReplay(replay("mail", since(1), 0)));
    machine.settles();
    assert_eq!(
        machine.cursor("mail").map(|cursor| (cursor.first, cursor.gap)),
        Some((8, None)),
        "as older replicas do"
    );
    machine.upgrades();
    assert_eq!(gap_of(&mut machine, since(1), None), gap(7, 7, GapCause::Either));
    assert_eq!(gap_of(&mut machine, second(5), None), gap(0, 7, GapCause::Either));
    assert_eq!(gap_of(&mut machine, second(9), None), None);
    one_a_second(&mut machine, 2);
    assert_eq!(gap_of(&mut machine, second(5), None), gap(2, 9, GapCause::Either));
    assert_eq!(gap_of(&mut machine, second(10), None), None);
}

#[test]
fn the_times_of_many_removed_events_are_remembered_roughly_and_the_newest_exactly() {
    const REMOVED: u64 = 600;
    let mut machine = Machine::upgraded(DAY, EVENT_BYTES);
    one_a_second(&mut machine, REMOVED + 1);
    machine.is_whole();
    for from in 1..=REMOVED + 1 {
        let Gap { min_events, max_events, .. } =
            machine.page(EventRange { from: second(from), ..EventRange::default() }, 1).gap.unwrap_or_default();
        let missing = REMOVED + 1 - from;
        assert!((min_events..=max_events).contains(&missing), "{min_events} to {max_events} of {missing}");
        assert!(max_events - min_events <= missing / 4, "{min_events} to {max_events} of {missing}");
    }
}
