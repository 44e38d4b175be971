//! Histories that a naive design gets wrong.

use ticketrail_core::command::{
    Ack, AdvanceTopics, Command, Commit, CreateTopic, EventPosition, OnExhausted, OnGroupFailure, Publish,
    QueueSettings, Receive, Retention, SagaDefinition, SagaEvents, SagaStep, Settle, Subscribe, TopicRef, Verdict,
};
use ticketrail_core::query::{MessageState, SagaPhase, SagaStepState};

use super::shop::{EVENTS, Shop, event, order, queue, step, taken};

#[test]
fn a_start_that_meets_a_full_queue_holds_up_only_its_own_saga() {
    let mut shop = Shop::new(QueueSettings { max_attempts: Some(1), ..QueueSettings::default() });
    shop.creates("pay", QueueSettings { max_depth: Some(2), ..QueueSettings::default() });
    shop.sends(vec![event("o-1", "Placed", "1"), event("o-2", "Placed", "2")]);
    assert_eq!(shop.takes(), taken(2, 0, 0));

    shop.sends(vec![event("o-3", "Placed", "3"), event("o-3", "Approved", ""), event("o-1", "Cancelled", "")]);
    assert_eq!(shop.takes(), taken(1, 1, 0));
    assert_eq!((shop.phase("o-1"), shop.phase("o-3")), (Some(SagaPhase::Compensated), None));
    let held = shop.peeks(EVENTS, MessageState::Delayed).remove(0);
    assert_eq!((held.holds, held.failures, shop.info(EVENTS).stats.blocked), (1, 0, 1));

    shop.waits(60_000);
    assert_eq!(shop.takes(), taken(2, 0, 0));
    assert_eq!(shop.phase("o-3"), Some(SagaPhase::Running));
    assert!(shop.dead().is_empty());
}

#[test]
fn a_signal_before_its_start_is_a_dead_letter_until_it_is_redriven() {
    let mut shop = Shop::new(QueueSettings::default());
    shop.sends(vec![event("o-1", "Approved", "by ann"), event("o-1", "Placed", "1")]);
    assert_eq!(shop.takes(), taken(1, 0, 1));
    assert_eq!(shop.dead(), ["o-1 Approved SAGA_NOT_FOUND"]);
    shop.works("pay");
    assert_eq!(shop.saga("o-1").expect("started").steps[1].state, SagaStepState::Live);

    shop.redrives();
    assert_eq!(shop.takes(), taken(1, 0, 0));
    let approve = shop.saga("o-1").expect("started").steps.remove(1);
    assert_eq!((approve.state, approve.output.as_deref()), (SagaStepState::Done, Some(b"by ann".as_slice())));
    assert!(shop.dead().is_empty());
}

#[test]
fn the_version_of_the_saga_decides_what_a_type_means() {
    let mut shop = Shop::new(QueueSettings::default());
    shop.sends(["o-1", "o-2", "o-3", "o-4"].map(|id| event(id, "Placed", "1")).into());
    shop.takes();
    shop.works("pay");
    let mut second = order();
    second.steps[0] = SagaStep { signal: true, done_on: "Paid".into(), ..step("pay") };
    second.steps[1].done_on = "Accepted".into();
    second.steps[1].fail_on.clear();
    second.steps[3].done_on = "Declined".into();
    shop.puts(second).expect("version 2");

    shop.sends(vec![
        event("o-1", "Approved", ""),
        event("o-2", "Accepted", ""),
        event("o-3", "Declined", ""),
        event("o-4", "Paid", ""),
        event("o-5", "Placed", "1"),
        event("o-5", "Approved", ""),
    ]);
    assert_eq!(shop.takes(), taken(4, 0, 2));
    for id in ["o-1", "o-2"] {
        assert_eq!(shop.saga(id).expect("started").steps[1].state, SagaStepState::Done, "{id}");
    }
    assert_eq!(shop.phase("o-3"), Some(SagaPhase::Compensating));
    let mut dead = shop.dead();
    dead.sort();
    assert_eq!(dead, ["o-4 Paid INVALID", "o-5 Approved UNKNOWN_TYPE"], "in version 1, `pay` is a worker's step");
}

#[test]
fn a_cancel_that_is_too_late_holds_up_no_signal() {
    for policy in [OnGroupFailure::Block, OnGroupFailure::DeadLetterGroup] {
        let (on_group_failure, on_exhausted) = (Some(policy.into()), Some(OnExhausted::Drop.into()));
        let mut shop = Shop::new(QueueSettings { on_group_failure, on_exhausted, ..QueueSettings::default() });
        shop.sends(vec![event("o-1", "Placed", "1"), event("o-1", "Approved", "")]);
        shop.takes();
        shop.works("pay");
        shop.sends(vec![event("o-1", "Cancelled", ""), event("o-1", "Delivered", "")]);
        assert_eq!(shop.takes(), taken(1, 0, 1));
        assert_eq!(shop.dead(), ["o-1 Cancelled TOO_LATE"]);
        assert_eq!(shop.phase("o-1"), Some(SagaPhase::Completed));
    }
}

#[test]
fn history_starts_no_saga() {
    let mut shop = Shop::empty();
    let topic = Some(TopicRef { namespace: "shop".into(), name: "orders".into() });
    let retention = Some(Retention { max_age_ms: 3_600_000, max_bytes: 1 << 20 });
    shop.does(Command::CreateTopic(CreateTopic { topic: topic.clone(), retention, ..CreateTopic::default() }));
    let subscribe = |queue: &str, from| {
        Command::Subscribe(Subscribe {
            topic: topic.clone(),
            queue: queue.into(),
            auto_create: true,
            from,
            ..Subscribe::default()
        })
    };
    let publish = |id: &str| {
        let message = event(id, "Placed", "1").message;
        let publish = vec![Publish { topic: topic.clone(), aggregate_id: id.into(), message, ..Publish::default() }];
        Command::Commit(Commit { publish, atomic: true, ..Commit::default() })
    };
    let fed_by = |queue: &str| SagaDefinition {
        events: Some(SagaEvents { queue: queue.into(), start: "Placed".into(), cancel: String::new() }),
        steps: vec![step("done")],
        retention_ms: Some(1_000),
        ..order()
    };
    shop.does(subscribe("first", None));
    shop.puts(fed_by("first")).expect("a definition");
    shop.does(publish("o-1"));
    shop.takes_from(&["first"]);
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Completed));
    shop.waits(2_000);
    assert_eq!(shop.phase("o-1"), None, "it is forgotten");

    shop.does(subscribe(EVENTS, Some(EventPosition { sequence: 1, time_ms: 0 })));
    shop.does(Command::AdvanceTopics(AdvanceTopics::default()));
    shop.puts(fed_by(EVENTS)).expect("version 2");
    shop.does(publish("o-2"));
    assert_eq!(shop.takes(), taken(1, 0, 1));
    shop.redrives();
    assert_eq!(shop.takes(), taken(0, 0, 1));
    assert_eq!(shop.dead(), ["o-1 Placed REPLAYED"]);
    assert_eq!((shop.phase("o-1"), shop.phase("o-2")), (None, Some(SagaPhase::Completed)));
}

/// The earlier cluster may have taken the event just after the restored moment, and completed its saga.
#[test]
fn an_event_that_waits_at_a_restore_starts_a_marked_saga() {
    let mut shop = Shop::new(QueueSettings::default());
    shop.sends(vec![event("before", "Placed", "mug")]);
    restore(&mut shop);
    shop.waits(1);
    shop.sends(vec![event("after", "Placed", "mug")]);
    assert_eq!(shop.takes(), taken(2, 0, 0));
    assert_eq!(["before", "after"].map(|id| shop.saga(id).expect("a saga").marked), [true, false]);
    // The event's time keeps an inbox from taking its saga for an older one with the same id.
    let steps = shop.works(&order().steps[0].queue);
    let first_sent = steps.iter().map(|step| step.content.headers.get("ticketrail-first-sent").map(String::as_str));
    assert_eq!(Vec::from_iter(first_sent), [Some("1767225600000"), None]);
}

/// The earlier cluster may have charged the order, so the cancel alone must not end it.
#[test]
fn a_resent_start_that_a_cancel_has_overtaken_is_stuck() {
    let mut shop = Shop::new(QueueSettings::default());
    let resent = |id| {
        let mut start = event(id, "Placed", "mug");
        start.message.as_mut().expect("a message").headers.insert(ticketrail_core::RESENT_HEADER.into(), "true".into());
        start
    };
    shop.sends(vec![event("never", "Cancelled", "")]);
    shop.takes();
    shop.waits(1);
    restore(&mut shop);
    shop.sends(vec![event("overtaken", "Cancelled", ""), resent("overtaken"), resent("overtaken"), resent("never")]);
    assert_eq!(shop.takes(), taken(4, 0, 0));

    assert_eq!(shop.phase("never"), Some(SagaPhase::Compensated), "the earlier cluster had this cancel too");
    let saga = shop.saga("overtaken").expect("a saga");
    let cancelled = Some(ticketrail_core::query::HaltCause::Cancelled);
    assert_eq!(
        (saga.phase, saga.halted_by, saga.steps[0].state),
        (SagaPhase::Running, cancelled, SagaStepState::Stuck)
    );
    assert!(shop.works("pay").is_empty());
}

/// The earlier cluster may have had the ack, and completed the sagas that followed from it.
#[test]
fn events_that_follow_from_a_repeated_ack_start_marked_sagas() {
    const START: &str = "saga.step_done";
    let fed_by = |name: &str| Some(SagaEvents { queue: name.into(), start: START.into(), cancel: String::new() });
    let mut shop = Shop::empty();
    shop.creates(EVENTS, QueueSettings::default());
    let topic = Some(TopicRef { namespace: "shop".into(), name: "placed".into() });
    shop.does(Command::CreateTopic(CreateTopic { topic: topic.clone(), ..CreateTopic::default() }));
    shop.does(Command::Subscribe(Subscribe { topic: topic.clone(), queue: EVENTS.into(), ..Subscribe::default() }));
    shop.puts(SagaDefinition { events: fed_by(EVENTS), ..order() }).expect("a definition");
    let steps = vec![SagaStep { queue: "split".into(), publish: "placed".into(), ..step("split") }];
    shop.puts(SagaDefinition { name: "cart".into(), events: fed_by("carts"), steps, ..order() }).expect("a definition");

    for (cart, is_restored) in [("old", true), ("new", false)] {
        shop.sends_to("carts", vec![event(cart, START, "mug")]);
        shop.takes_from(&["carts"]);
        if is_restored {
            restore(&mut shop);
        }
        shop.waits(1);
        let token =
            shop.receives(Receive { queues: vec![queue("split")], max: 1, ..Receive::default() }).remove(0).token;
        let (sent, published) = (format!("{cart}-sent"), format!("{cart}-published"));
        let message = event("", START, "mug").message;
        shop.does(Command::Commit(Commit {
            settle: vec![Settle { token, verdict: Some(Verdict::Ack(Ack::default())), report: None }],
            queues: vec![queue(EVENTS)],
            enqueue: vec![event(&sent, START, "mug")],
            publish: vec![Publish {
                topic: topic.clone(),
                aggregate_id: published.clone(),
                message,
                ..Publish::default()
            }],
            atomic: true,
            ..Commit::default()
        }));
        assert_eq!(shop.takes(), taken(3, 0, 0));
        for id in [cart, sent.as_str(), published.as_str()] {
            assert_eq!(shop.saga(id).expect("a saga").marked, is_restored, "{id}");
        }
    }
}

fn restore(shop: &mut Shop) {
    let marked = ticketrail_core::mark_sagas(&shop.view, &[], 10, ticketrail_core::Timestamp(0)).expect("no fault");
    shop.view.commit(&marked.writes);
}

#[test]
fn a_second_restore_does_not_hide_that_a_cancel_has_overtaken_a_start() {
    let mut shop = Shop::new(QueueSettings::default());
    restore(&mut shop);
    shop.waits(1);
    shop.sends(vec![event("o-1", "Cancelled", "")]);
    shop.takes();
    shop.waits(1);
    shop.sends(vec![event("o-1", "Placed", "mug")]);
    restore(&mut shop);
    shop.takes();
    assert_eq!(shop.phase("o-1"), Some(SagaPhase::Running));
}

#[test]
fn the_event_of_a_pivot_waits_for_the_checks() {
    let (mut shop, mut order) = (Shop::new(QueueSettings::default()), order());
    order.steps.truncate(2);
    order.steps[1].pivot = true;
    shop.puts(order).expect("a definition");
    shop.sends(vec![event("o-1", "Placed", "mug")]);
    shop.takes();
    shop.works("pay");
    restore(&mut shop);
    shop.sends(vec![event("o-1", "Approved", "")]);
    assert_eq!((shop.takes(), shop.phase("o-1")), (taken(1, 0, 0), Some(SagaPhase::Running)));
}
