//! Random stories against a naive model, which is a list of all events that were ever published. Replays aside, a subscription gets
//! each matching event from its start once and in order, or counts it as missed. A replay does the same for its range.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use ticketrail_core::command::{DeleteQueue, Unsubscribe};
use ticketrail_core::limits;
use ticketrail_core::query::CursorState;

use super::*;

const STORIES: u64 = 90;
const STEPS: usize = 120;
const QUEUES: [&str; 3] = ["all", "paid", "small"];
const AGGREGATES: [&str; 4] = ["", "o-1", "o-10", "o-2"];

struct Event {
    at_ms: u64,
    is_paid: bool,
    aggregate: &'static str,
    bytes: u64,
}

/// What a subscription, or a replay, has got.
#[derive(Default)]
struct Reader {
    first: u64,
    /// The newest event at its start, or the last of a replay.
    old_until: u64,
    got: Vec<u64>,
}

#[derive(Default)]
struct Subscription {
    own: Reader,
    /// What its catch-up has missed, noted before a replay takes its cursor.
    missed: Option<u64>,
    replay: Option<Reader>,
}

struct Story {
    machine: Machine,
    random: u64,
    retention: Retention,
    /// Whether it has the newest format, in which a time may stand for a removed event.
    is_upgraded: bool,
    /// The event with the sequence number n is at n - 1.
    events: Vec<Event>,
    subscriptions: BTreeMap<&'static str, Subscription>,
}

fn types(name: &str) -> &'static [&'static str] {
    if name == "paid" { &["paid"] } else { &[] }
}

impl Story {
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    fn last(&self) -> u64 {
        self.events.len() as u64
    }

    fn event(&self, sequence: u64) -> &Event {
        &self.events[sequence as usize - 1]
    }

    fn matching(&self, name: &str, range: RangeInclusive<u64>) -> Vec<u64> {
        range.filter(|sequence| name != "paid" || self.event(*sequence).is_paid).collect()
    }

    /// A position, and the sequence number that it stands for.
    fn position(&mut self) -> (EventPosition, u64) {
        let (oldest, next) = (self.machine.kept().first, self.last() + 1);
        match self.below(3) {
            0 => (EARLIEST, oldest),
            1 => {
                let sequence = 1 + self.below(next);
                (at(sequence), sequence)
            }
            _ => {
                let time_ms = self.machine.now - 500 * self.below(20);
                (since(time_ms), self.first_since(if self.is_upgraded { 1 } else { oldest }, time_ms))
            }
        }
    }

    fn first_since(&self, first: u64, time_ms: u64) -> u64 {
        (first..=self.last()).find(|sequence| self.event(*sequence).at_ms >= time_ms).unwrap_or(self.last() + 1)
    }

    fn step(&mut self) {
        let name = QUEUES[self.below(3) as usize];
        match self.below(20) {
            0..=5 => (0..=self.below(4)).for_each(|_| self.publish()),
            6..=8 => {
                let disk_low = self.below(6) == 0;
                self.machine.ticks(disk_low);
            }
            9..=10 => {
                let ms = 500 * self.below(6);
                self.machine.pass(ms);
            }
            11..=12 => self.subscribe(name),
            13..=14 => self.drain(name),
            15..=16 => self.replay(name),
            17 => self.read(),
            18 => self.end(name),
            _ => {
                let is_running =
                    self.machine.cursor(name).is_some_and(|cursor| cursor.is_replay && cursor.ended_at.is_none());
                assert_eq!(self.machine.propose(cancel(name)).is_ok(), is_running);
            }
        }
    }

    fn publish(&mut self) {
        let (is_paid, aggregate, body) = (self.below(2) == 0, AGGREGATES[self.below(4) as usize], self.below(100));
        let event_type = if is_paid { "paid" } else { "sent" };
        self.machine.publishes([event(event_type, aggregate, body as usize)]);
        self.events.push(Event {
            at_ms: self.machine.now,
            is_paid,
            aggregate,
            bytes: body + 4 + limits::KEPT_EVENT_BYTES,
        });
    }

    fn subscribe(&mut self, name: &'static str) {
        let (from, first) = self.position();
        let (from, first) = if self.below(5) == 0 { (None, self.last() + 1) } else { (Some(from), first) };
        self.machine.does(subscribe(name, types(name), from));
        let own = Reader { first, old_until: self.last(), got: Vec::new() };
        self.subscriptions.entry(name).or_insert(Subscription { own, ..Subscription::default() });
    }

    fn drain(&mut self, name: &str) {
        let Some(subscription) = self.subscriptions.get_mut(name) else { return };
        for (sequence, replayed) in self.machine.drains(name) {
            match &mut subscription.replay {
                Some(replay) if replayed => replay.got.push(sequence),
                Some(_) | None => {
                    assert_eq!(replayed, sequence <= subscription.own.old_until, "the mark of {sequence} in {name}");
                    subscription.own.got.push(sequence);
                }
            }
        }
    }

    fn replay(&mut self, name: &'static str) {
        let ((from, first), rate) = (self.position(), [0, 2, 20][self.below(3) as usize]);
        let last = (first + self.below(30)).min(self.last());
        let command = StartReplay { until: (last >= first).then(|| at(last)), ..replay(name, from, rate) };
        let cursor = self.machine.cursor(name);
        if !self.subscriptions.contains_key(name) || cursor.is_some_and(|cursor| cursor.ended_at.is_none()) {
            return assert!(self.machine.propose(Command::StartReplay(command)).is_err());
        }
        self.drain(name);
        self.judge(name);
        let oldest = self.machine.kept().first;
        let Answer::ReplayCount(Ok(count)) = self.machine.ask(&Query::CountReplay(Box::new(command.clone()))) else {
            panic!("expected a count")
        };
        assert_eq!(count.events as usize, self.matching(name, first.max(oldest)..=last).len(), "the dry run");
        let asked = if from.time_ms == 0 { first } else { self.first_since(1, from.time_ms) };
        let missing = (asked..=last).filter(|it| *it < oldest).count() as u64;
        let (least, most) = count.gap.map_or((0, 0), |gap| (gap.min_events, gap.max_events));
        assert!((least..=most).contains(&missing), "{missing} events are missing, but the dry run says {count:?}");
        assert!(least == most || (!self.is_upgraded && from.time_ms != 0), "{count:?}");
        self.machine.does(Command::StartReplay(command));
        let subscription = self.subscriptions.get_mut(name).expect("a subscription");
        subscription.missed.get_or_insert(cursor.map_or(0, |cursor| cursor.missed));
        subscription.replay = Some(Reader { first, old_until: last, got: Vec::new() });
    }

    fn read(&mut self) {
        let ((from, first), aggregate) = (self.position(), AGGREGATES[self.below(4) as usize]);
        let until_ms = self.machine.now - 500 * self.below(4);
        let wanted = |event: &Event| event.at_ms <= until_ms && (aggregate.is_empty() || event.aggregate == aggregate);
        let range = first.max(self.machine.kept().first)..=self.last();
        let expected: Vec<u64> = range.filter(|sequence| wanted(self.event(*sequence))).collect();
        let range = EventRange { from, until: Some(since(until_ms)), aggregate: aggregate.into(), topic: topic() };
        assert_eq!(self.machine.reads(range), expected);
    }

    fn end(&mut self, name: &'static str) {
        self.drain(name);
        if self.subscriptions.remove(name).is_some() {
            self.machine.does(match name {
                "small" => Command::Unsubscribe(Unsubscribe { topic: Some(topic()), queue: name.into() }),
                _ => Command::DeleteQueue(DeleteQueue { queue: Some(queue(name)) }),
            });
        }
    }

    /// Checks a subscription whose cursor has ended and whose queue is empty.
    fn judge(&self, name: &str) {
        let (subscription, cursor) = (&self.subscriptions[name], self.machine.cursor(name));
        let missed = cursor.map_or(0, |cursor| cursor.missed);
        self.judge_reader(name, &subscription.own, self.last(), subscription.missed.unwrap_or(missed));
        if let (Some(replay), Some(cursor)) = (&subscription.replay, cursor) {
            let last = if cursor.state == CursorState::Cancelled { cursor.next - 1 } else { replay.old_until };
            self.judge_reader(name, replay, last, missed);
        }
    }

    fn judge_reader(&self, name: &str, Reader { first, got, .. }: &Reader, last: u64, missed: u64) {
        let (due, oldest) = (self.matching(name, *first..=last), self.machine.kept().first);
        let (came, lost): (Vec<u64>, Vec<u64>) = due.iter().partition(|sequence| got.contains(sequence));
        assert_eq!(*got, came, "{name} gets events of its range, once and in order");
        assert!(
            lost.iter().all(|sequence| *sequence < oldest),
            "{name} lacks {lost:?}, but events from {oldest} on are kept"
        );
        // The topic cannot tell whether a removed event would have passed the filter.
        let others = (*first..=last).count() - due.len();
        assert!(
            (lost.len()..=lost.len() + others).contains(&(missed as usize)),
            "{name} lacks {lost:?}, but counts {missed}"
        );
    }

    /// The oldest event that is within both limits.
    fn oldest_within_retention(&self) -> u64 {
        let is_within = |sequence: &u64| {
            let bytes: u64 = (*sequence..=self.last()).map(|sequence| self.event(sequence).bytes).sum();
            bytes <= self.retention.max_bytes
                && self.event(*sequence).at_ms + self.retention.max_age_ms > self.machine.now
        };
        (1..=self.last()).rev().take_while(is_within).last().unwrap_or(self.last() + 1)
    }

    fn finish(&mut self) {
        let is_running =
            |story: &Self| QUEUES.iter().any(|name| story.machine.cursor(name).is_some_and(|it| it.ended_at.is_none()));
        for round in 0.. {
            self.machine.pass(limits::TOPIC_PAUSE_MS);
            self.machine.settles();
            QUEUES.iter().for_each(|name| self.drain(name));
            if !is_running(self) {
                break;
            }
            assert!(round < 200, "a cursor does not end");
        }
        assert_eq!(self.machine.kept().first, self.oldest_within_retention());
        self.subscriptions.keys().for_each(|name| self.judge(name));
        self.machine.is_whole();
    }
}

#[test]
fn each_event_comes_once_and_in_order_or_is_counted_as_missed() {
    let mut missed = 0;
    for seed in 0..STORIES {
        println!("seed {seed}");
        let (max_age_ms, max_bytes) =
            [(5_000, 1 << 20), (limits::DAY_MS, 3_000), (limits::DAY_MS, 1 << 20)][seed as usize % 3];
        let (retention, is_upgraded) = (Retention { max_age_ms, max_bytes }, seed.is_multiple_of(2));
        let machine = if is_upgraded { Machine::upgraded } else { Machine::keeping }(max_age_ms, max_bytes);
        let mut story =
            Story { machine, random: seed, retention, is_upgraded, events: Vec::new(), subscriptions: BTreeMap::new() };
        story.machine.bounded_queue("small", 4);
        for step in 0..STEPS {
            story.step();
            assert!(story.machine.kept().first <= story.oldest_within_retention(), "an event was removed early");
            if step % 10 == 0 {
                story.machine.is_whole();
            }
        }
        story.finish();
        missed += story.machine.kept().missed;
    }
    assert!(missed > 0, "retention has overtaken no cursor");
}

#[cfg(feature = "planted")]
#[test]
fn each_bug_is_caught() -> std::io::Result<()> {
    use ticketrail_core::planted::Bug;
    let test = "retention::stories::each_event_comes_once_and_in_order_or_is_counted_as_missed";
    let waiting = "retention::waiting::a_cursor_sleeps_until_a_request_makes_room";
    let caught = [
        (Bug::LiveTooEarly, test),
        (Bug::MissedUncounted, test),
        (Bug::RoomUnheard, waiting),
        (Bug::WaitRepeatsCopy, waiting),
        (Bug::GapHidden, "retention::gaps::a_range_counts_the_events_that_the_retention_has_removed"),
    ];
    crate::planting::are_caught(Bug::OF_RETENTION, &caught)
}
