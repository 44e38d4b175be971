//! The sagas of the simulation: a chain, parallel steps, a step that a customer ends, and steps with little time; and
//! those that choose their steps.

use std::time::Duration;

use ticketrail_proto::v1;

use super::order::{OWN, PARTNER, SCORE};

/// The queues of all steps and undos, in the order in which they are created.
pub const QUEUES: [&str; 9] =
    ["stock", "stock.undo", "payment", "payment.undo", "courier", "notify", "store", "store.undo", "fraud"];
/// The queue that asks for a person.
pub const REVIEW: &str = "review";
/// The step that a customer ends.
pub const SIGNAL: &str = "accept";

/// The definitions without conditions and items.
pub fn all() -> [v1::SagaDefinition; 4] {
    let pay = || v1::SagaStep { status: "PAID".to_owned(), ..step("pay", "payment", "payment.undo") };
    let reserve = || step("reserve", "stock", "stock.undo");
    let ship = || v1::SagaStep { pivot: true, status: "SHIPPED".to_owned(), ..step("ship", "courier", "") };
    let check = v1::SagaStep { after: after(&[]), optional: true, ..step("check", "fraud", "") };
    let accept = v1::SagaStep { signal: true, window: seconds(3), ..step(SIGNAL, "", "") };
    let confirm = v1::SagaStep { pivot: true, status: "CONFIRMED".to_owned(), ..step("confirm", "", "") };
    let rest = v1::SagaStep { wait: Some(duration(Duration::from_millis(300))), ..step("rest", "", "") };
    [
        saga("chain", 30, vec![reserve(), pay(), ship(), step("tell", "notify", "")]),
        saga(
            "parallel",
            30,
            vec![
                v1::SagaStep { after: after(&[]), ..reserve() },
                check,
                v1::SagaStep { after: after(&["reserve", "check"]), ..pay() },
                v1::SagaStep { after: after(&["reserve"]), ..step("ask", "store", "store.undo") },
                v1::SagaStep { after: after(&["pay", "ask"]), ..ship() },
            ],
        ),
        saga("signal", 30, vec![step("ask", "store", "store.undo"), accept, confirm, step("tell", "notify", "")]),
        saga(
            "hurry",
            4,
            vec![reserve(), v1::SagaStep { window: seconds(2), ..pay() }, rest, step("tell", "notify", "")],
        ),
    ]
}

/// The definitions with conditions, items and optional steps that can be undone. `Order::wants` says when each step runs.
pub fn with_choices() -> [v1::SagaDefinition; 2] {
    let when = |when: &str, step| v1::SagaStep { when: when.to_owned(), ..step };
    let optional = |step| v1::SagaStep { optional: true, ..step };
    let each = |name, steps| v1::SagaStep { each: "input.lines".to_owned(), steps, ..step(name, "", "") };
    let pay = || step("pay", "payment", "payment.undo");
    let ship = || v1::SagaStep { pivot: true, ..step("ship", "courier", "") };
    let line = vec![
        v1::SagaStep { key: "item.sku".to_owned(), ..step("reserve", "stock", "stock.undo") },
        when("has(item.gift) and item.gift", optional(step("wrap", "store", "store.undo"))),
        when("steps.wrap.done", step("card", "store", "store.undo")),
    ];
    let accept = v1::SagaStep { signal: true, window: seconds(3), ..step(SIGNAL, "", "") };
    let lines = vec![
        each("lines", line),
        v1::SagaStep { after: after(&[]), ..step(SCORE, "fraud", "") },
        when(r#"steps.score.output.risk == "high""#, accept),
        when("input.total > 0", v1::SagaStep { after: after(&["lines", SIGNAL]), ..pay() }),
        ship(),
        each("parcels", vec![step("tell", "notify", "")]),
    ];
    let courier = vec![
        pay(),
        optional(v1::SagaStep { window: seconds(2), ..step(OWN, "courier", "store.undo") }),
        when("steps.own.failed", step(PARTNER, "courier", "store.undo")),
        // Nothing waits for its undo but the end of the saga.
        optional(step("insure", "fraud", "payment.undo")),
        when("input.total != 0", ship()),
        step("tell", "notify", ""),
    ];
    [saga("lines", 30, lines), saga("courier", 30, courier)]
}

pub(super) fn saga(name: &str, deadline: i64, steps: Vec<v1::SagaStep>) -> v1::SagaDefinition {
    v1::SagaDefinition {
        name: name.to_owned(),
        steps,
        deadline: seconds(deadline),
        cancelled: Some(v1::SagaEnd { status: "CANCELLED".to_owned(), publish: String::new() }),
        review: Some(v1::SagaReview {
            status: "NEEDS_REVIEW".to_owned(),
            owner: "orders".to_owned(),
            queue: REVIEW.to_owned(),
            after: seconds(15),
        }),
        retention: None,
        id_retention: None,
        events: None,
        search: Vec::new(),
    }
}

/// A step that is tried three times, soon after each other.
pub(super) fn step(name: &str, queue: &str, undo: &str) -> v1::SagaStep {
    let retry = v1::RetryPolicy {
        max_attempts: Some(3),
        backoff_base: Some(duration(Duration::from_millis(100))),
        backoff_cap: seconds(1),
    };
    v1::SagaStep {
        name: name.to_owned(),
        queue: queue.to_owned(),
        undo: undo.to_owned(),
        retry: (!queue.is_empty()).then_some(retry),
        ..v1::SagaStep::default()
    }
}

pub(super) fn after(steps: &[&str]) -> Option<v1::SagaAfter> {
    Some(v1::SagaAfter { steps: steps.iter().map(|step| (*step).to_owned()).collect() })
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

/// A duration of the API.
pub fn duration(time: Duration) -> prost_types::Duration {
    prost_types::Duration { seconds: time.as_secs().cast_signed(), nanos: time.subsec_nanos().cast_signed() }
}
