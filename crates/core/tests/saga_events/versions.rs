//! A new version with another queue of events, or with none, while older sagas wait for theirs.

use ticketrail_core::command::{QueueSettings, SagaDefinition, SagaEvents, SagaStep};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::{Rejection, event_queues};

use super::shop::{EVENTS, Shop, event, order, queue, step, taken};

fn without_events() -> SagaDefinition {
    SagaDefinition { events: None, steps: vec![SagaStep { signal: true, ..step("approve") }], ..order() }
}

fn fed_by(name: &str) -> SagaDefinition {
    SagaDefinition { events: order().events.map(|events| SagaEvents { queue: name.into(), ..events }), ..order() }
}

/// The sagas `o-1` and `o-2` of the first version wait for their approval.
fn waiting(mut shop: Shop) -> Shop {
    shop.puts(order()).expect("version 1");
    shop.sends(vec![event("o-1", "Placed", "1"), event("o-2", "Placed", "1")]);
    shop.takes();
    shop.works("pay");
    shop
}

#[test]
fn the_old_queue_brings_events_until_its_last_saga_has_ended() {
    for next in [without_events(), fed_by("other")] {
        let mut shop = waiting(Shop::new(QueueSettings::default()));
        shop.puts(next).expect("version 2");
        shop.sends(vec![event("o-1", "Approved", ""), event("o-1", "Delivered", "")]);
        assert!(shop.has_told_leader());
        assert_eq!(shop.takes(), taken(2, 0, 0));
        assert_eq!((shop.phase("o-1"), &*shop.info(EVENTS).feeds_saga), (Some(SagaPhase::Completed), "order"));

        shop.sends(vec![event("o-2", "Cancelled", "")]);
        shop.takes();
        assert_eq!(shop.info(EVENTS).feeds_saga, "order", "its undo is open");
        shop.works("void");
        assert_eq!((shop.phase("o-2"), &*shop.info(EVENTS).feeds_saga), (Some(SagaPhase::Compensated), ""));
    }
}

#[test]
fn a_start_in_the_old_queue_follows_the_newest_version_and_does_not_prolong_it() {
    let mut shop = waiting(Shop::empty());
    shop.puts(fed_by("other")).expect("version 2");
    let ends = |id| [event(id, "Approved", ""), event(id, "Delivered", "")];
    shop.sends([&[event("o-3", "Placed", "1")][..], &ends("o-1"), &ends("o-2")].concat());
    assert_eq!(shop.takes(), taken(5, 0, 0));
    assert_eq!(shop.saga("o-3").map(|saga| saga.version), Some(2));
    assert_eq!(event_queues(&shop.view), Ok(vec![queue("other")]));

    let mut shop = waiting(Shop::empty());
    shop.puts(without_events()).expect("version 2");
    shop.sends(vec![event("o-3", "Placed", "1")]);
    shop.takes();
    assert_eq!(shop.dead(), ["o-3 Placed UNKNOWN_TYPE"]);
}

#[test]
fn a_later_version_takes_the_old_queue_back_for_events_alone() {
    let mut shop = waiting(Shop::empty());
    shop.puts(without_events()).expect("version 2");
    let for_work = SagaDefinition { steps: vec![SagaStep { queue: EVENTS.into(), ..step("a") }], ..without_events() };
    for (definition, field) in
        [(for_work, "steps[0].queue"), (SagaDefinition { name: "refund".into(), ..order() }, "events.queue")]
    {
        let refusal = shop.puts(definition);
        assert!(matches!(&refusal, Err(Rejection::Invalid(invalid)) if invalid.field == field), "{refusal:?}");
    }
    shop.puts(order()).expect("version 3");
    shop.waits(1_000_000);
    shop.works("void");
    assert_eq!(shop.phase("o-2"), Some(SagaPhase::Compensated));
    assert_eq!(event_queues(&shop.view), Ok(vec![queue(EVENTS)]));
}

#[test]
fn format_10_frees_the_old_queue_at_once() {
    let mut shop = waiting(Shop::in_format(ticketrail_core::command::UseFormat { format: 10 }));
    shop.puts(without_events()).expect("version 2");
    assert_eq!(event_queues(&shop.view), Ok(vec![]));
}

#[test]
fn a_repeated_or_late_failure_event_leaves_its_step_stuck() {
    let mut shop = Shop::empty();
    let paid = SagaStep { signal: true, window_ms: 8_000, fail_on: "Declined".into(), ..step("paid") };
    let ship = SagaStep { queue: "ship".into(), ..step("ship") };
    let steps = vec![SagaStep { pivot: true, ..step("confirm") }, paid, ship];
    shop.puts(SagaDefinition { steps, ..order() }).expect("a definition");
    shop.sends(vec![event("late", "Placed", ""), event("twice", "Placed", ""), event("twice", "Declined", "")]);
    shop.takes();
    shop.waits(9_000);
    let before = [shop.saga("late"), shop.saga("twice")];
    shop.sends(vec![event("twice", "Declined", ""), event("late", "Declined", "")]);
    assert_eq!(shop.takes(), taken(1, 0, 1));
    assert_eq!(shop.dead(), ["late Declined TOO_LATE"]);
    assert_eq!([shop.saga("late"), shop.saga("twice")], before);
    assert!(shop.works("ship").is_empty());
}
