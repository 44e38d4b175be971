//! Requests about sagas and messages that came with 0.2.0: conditions, items, pauses until a time, events, `no_effect`, and
//! reserved positions.
//!
//! They have a namespace of their own, which the second life only reads. No event is left in a queue that feeds a saga, since a
//! later format may take it by other rules.

use anyhow::Context as _;
use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};

use crate::beyond_queues::DAYS;
use crate::queues::HOURS;
use crate::story::{Story, bytes, items};

pub(crate) const NAMESPACE: &str = "market";
const BASKETS: u8 = 12;
const STEP_QUEUES: [&str; 8] = ["reserve", "reserve", "reserve", "release", "coupon", "uncoupon", "charge", "ship"];

/// Values for `wait_until`: those that 0.2.0 reads, and those that it refuses.
const TIMES: [&str; 12] = [
    "2020-01-31T09:30:00Z",
    "2020-01-31t09:30:00.123456789+01:00",
    "2100-06-01T09:30:00-05:00",
    "2200-01-01T00:00:00Z",
    "2020-01-31 09:30:00+00:00",
    "2020-01-31 09:30:00.5+01",
    "2020-01-31T09:30Z",
    "2020-01-31T09:30:00+0100",
    "2020-01-31T09:30:00+01:00[Europe/Paris]",
    "2020-01-31 09:30:00 +0000 UTC",
    "2020-01-31T09:30:00",
    "2020-02-30T09:30:00Z",
];

/// A way to end the signal step `paid`.
#[derive(Debug, Clone, Copy)]
enum Signal {
    DoneByEvent,
    FailedByEvent,
    DoneByCall,
    FailedByCall,
}

impl Signal {
    const ALL: [Signal; 4] = [Signal::DoneByEvent, Signal::FailedByEvent, Signal::DoneByCall, Signal::FailedByCall];

    fn send(self, story: &mut Story, definition: &str, id: &str) -> anyhow::Result<()> {
        let (field, outcome) = match self {
            Signal::DoneByEvent => return event(story, definition, id, "Paid", "in full"),
            Signal::FailedByEvent => return event(story, definition, id, "Declined", ""),
            Signal::DoneByCall => ("output", json!(bytes("in full"))),
            Signal::FailedByCall => ("failure", json!({"code": "Declined"})),
        };
        story.change("CompleteStep", json!({"saga": key(definition, id), "step": "paid", field: outcome})).map(drop)
    }
}

pub(crate) fn key(definition: &str, id: &str) -> Value {
    json!({"namespace": NAMESPACE, "definition": definition, "id": id})
}

/// Stores a definition whose events come from the queue `NAME.events`.
pub(crate) fn define(story: &mut Story, name: &str, steps: Value) -> anyhow::Result<()> {
    let events = json!({"queue": format!("{name}.events"), "start": "Placed", "cancel": "Withdrawn"});
    let definition = json!({"name": name, "deadline": DAYS, "events": events, "steps": steps});
    story.must("PutSagaDefinition", json!({"namespace": NAMESPACE, "definition": definition})).map(drop)
}

fn paid() -> Value {
    json!({"name": "paid", "signal": true, "doneOn": "Paid", "failOn": "Declined"})
}

pub(crate) fn enqueue(story: &mut Story, queue: &str, messages: Value) -> anyhow::Result<()> {
    story.must("Enqueue", json!({"namespace": NAMESPACE, "queue": queue, "messages": messages})).map(drop)
}

/// Sends an event, and waits until the cluster has taken it.
fn event(story: &mut Story, definition: &str, id: &str, kind: &str, body: &str) -> anyhow::Result<()> {
    let queue = format!("{definition}.events");
    enqueue(story, &queue, json!([{"type": kind, "group": id, "body": bytes(body)}]))?;
    let peek = json!({"namespace": NAMESPACE, "queue": queue, "state": "MESSAGE_STATE_READY"});
    poll(DEADLINE, || Ok(story.call("Peek", peek.clone())?["messages"].is_null().then_some(())))
}

/// Receives a message, if there is one, and settles it with `verdict`.
pub(crate) fn work(story: &mut Story, queue: &str, mut verdict: Value) -> anyhow::Result<()> {
    let receive = json!({"namespace": NAMESPACE, "queue": queue, "lease": HOURS, "wait": "0s"});
    let received = story.change("Receive", receive)?;
    let Some(delivery) = items(&received["deliveries"]).next() else { return Ok(()) };
    verdict["leaseToken"] = delivery["leaseToken"].clone();
    story.change("Settle", json!({"settlements": [verdict]})).map(drop)
}

pub(crate) fn until_stuck(story: &mut Story, saga: &Value) -> anyhow::Result<()> {
    let is_stuck = |step: &Value| step["state"] == "SAGA_STEP_STATE_STUCK";
    let stuck = poll(DEADLINE, || {
        let shown = story.call("GetSaga", json!({"saga": saga}))?;
        Ok(items(&shown["saga"]["steps"]).find(|step| is_stuck(step)).map(drop))
    });
    stuck.with_context(|| format!("expected a stuck step in {saga}"))
}

pub(crate) fn set_up(story: &mut Story) -> anyhow::Result<()> {
    let defaults = json!({"backoffBase": "0.020s", "backoffCap": "0.100s"});
    story.must("SetNamespace", json!({"namespace": NAMESPACE, "defaults": defaults}))?;
    let retry = json!({"maxAttempts": 2});
    let reserve = json!({"name": "reserve", "queue": "reserve", "undo": "release", "when": "item.count > 0"});
    let steps = json!([
        {"name": "lines", "each": "input.lines", "steps": [reserve]},
        {"name": "coupon", "queue": "coupon", "undo": "uncoupon", "optional": true, "when": "input.total > 10", "retry": retry},
        {"name": "rest", "waitUntil": "input.at"},
        {"name": "charge", "queue": "charge", "pivot": true, "retry": retry, "status": "CHARGED"},
        paid(),
        {"name": "ship", "queue": "ship", "when": "not steps.coupon.done or input.total > 20"},
    ]);
    define(story, "basket", steps)
}

pub(crate) fn request(story: &mut Story) -> anyhow::Result<()> {
    let id = format!("basket-{}", story.dice.u8(..BASKETS));
    let lines: Vec<Value> = (0..story.dice.u8(..4)).map(|count| json!({"count": count})).collect();
    let input = json!({"lines": lines, "total": story.dice.u8(..30), "at": TIMES[0]}).to_string();
    match story.dice.u8(..24) {
        0 => event(story, "basket", &id, "Placed", &input),
        1 => {
            let (saga, headers) = (key("basket", &id), json!({"till": "3"}));
            let start = json!({"saga": saga, "input": bytes(input), "headers": headers, "priority": 7});
            story.change("StartSaga", start).map(drop)
        }
        2 if story.one_in(3) => {
            let kind = story.pick(&["Withdrawn", "Unheard"]);
            event(story, "basket", &id, kind, "")
        }
        2 | 3 => story.pick(&Signal::ALL).send(story, "basket", &id),
        _ => {
            let verdict = match story.dice.u8(..12) {
                0 => json!({"reject": {"code": "DECLINED", "noEffect": story.dice.bool()}}),
                1 | 2 => json!({"retry": {"code": "BUSY"}}),
                _ => json!({"ack": {"output": bytes("{}")}}),
            };
            let queue = story.pick(&STEP_QUEUES);
            work(story, queue, verdict)
        }
    }
}

/// Makes the requests that are not drawn.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    repeat_signals(story)?;
    fail_stuck_work(story)?;
    settle_doubts(story)?;
    wait_until_times(story)?;
    change_the_queue_of_events(story)?;
    let (first, second) = (json!({"group": "a", "delay": HOURS, "reservePosition": true}), json!({"group": "a"}));
    enqueue(story, "line", json!([first, second, {"group": "b"}]))?;
    work(story, "line", json!({"unavailable": {"code": "503", "delay": HOURS}}))
}

/// Each signal after each other one, and then once more: before the pivot, after it, and after the step's window.
fn repeat_signals(story: &mut Story) -> anyhow::Result<()> {
    let (pivot, pack) = (json!({"name": "confirm", "pivot": true}), json!({"name": "pack", "queue": "pack"}));
    let mut brief = paid();
    brief["window"] = json!("1s");
    define(story, "before", json!([paid(), pivot, pack]))?;
    define(story, "after", json!([pivot, paid(), pack]))?;
    define(story, "overdue", json!([pivot, brief, pack]))?;
    for definition in ["before", "after", "overdue"] {
        let pairs = Signal::ALL.map(|first| Signal::ALL.map(|second| (format!("{first:?}-{second:?}"), first, second)));
        for (id, ..) in pairs.as_flattened() {
            event(story, definition, id, "Placed", "")?;
        }
        for (id, first, second) in pairs.as_flattened() {
            if definition == "overdue" {
                until_stuck(story, &key(definition, id))?;
            }
            [first, second, second].into_iter().try_for_each(|signal| signal.send(story, definition, id))?;
        }
    }
    Ok(())
}

/// A call fails a stuck step after the pivot, and a stuck undo, twice each.
fn fail_stuck_work(story: &mut Story) -> anyhow::Result<()> {
    let (reject, failure) = (json!({"reject": {"code": "BROKEN"}}), json!({"code": "BROKEN"}));
    define(story, "post", json!([{"name": "confirm", "pivot": true}, {"name": "work", "queue": "post"}]))?;
    event(story, "post", "p-1", "Placed", "")?;
    work(story, "post", reject.clone())?;
    define(story, "seat", json!([{"name": "work", "queue": "seat", "undo": "unseat"}, paid()]))?;
    event(story, "seat", "p-1", "Placed", "")?;
    work(story, "seat", json!({"ack": {}}))?;
    event(story, "seat", "p-1", "Withdrawn", "")?;
    work(story, "unseat", reject)?;
    for (definition, undo) in [("post", false), ("seat", true)] {
        let saga = key(definition, "p-1");
        until_stuck(story, &saga)?;
        let mut complete = json!({"saga": saga, "step": "work", "undo": undo, "failure": failure});
        // Since 0.3.0, a plain failure is refused.
        if story.has_keys {
            story.change("CompleteStep", complete.clone())?;
            complete["giveUp"] = json!(true);
        }
        story.must("CompleteStep", complete.clone())?;
        story.change("CompleteStep", complete)?;
    }
    Ok(())
}

/// An optional step ends in doubt, and a pivot is declined after a failed attempt.
fn settle_doubts(story: &mut Story) -> anyhow::Result<()> {
    let steps = json!([
        {"name": "gift", "queue": "gift", "undo": "ungift", "optional": true, "retry": {"maxAttempts": 1}},
        {"name": "bill", "queue": "bill", "pivot": true},
    ]);
    define(story, "doubt", steps)?;
    event(story, "doubt", "d-1", "Placed", "")?;
    let retry = json!({"retry": {"code": "TIMEOUT", "delay": "0s"}});
    work(story, "gift", retry.clone())?;
    work(story, "ungift", json!({"ack": {}}))?;
    work(story, "bill", retry)?;
    work(story, "bill", json!({"reject": {"code": "DECLINED", "noEffect": true}}))
}

/// Each time comes in the input of a call, in that of an event, and in the output of a step.
fn wait_until_times(story: &mut Story) -> anyhow::Result<()> {
    define(story, "remind", json!([{"name": "rest", "waitUntil": "input.at"}]))?;
    define(story, "follow-up", json!([paid(), {"name": "rest", "waitUntil": "steps.paid.output.at"}]))?;
    for (number, time) in TIMES.into_iter().enumerate() {
        let (id, data) = (format!("time-{number}"), json!({"at": time}).to_string());
        story.change("StartSaga", json!({"saga": key("remind", &format!("{id}-called")), "input": bytes(&data)}))?;
        event(story, "remind", &id, "Placed", &data)?;
        event(story, "follow-up", &id, "Placed", "")?;
        event(story, "follow-up", &id, "Paid", &data)?;
    }
    Ok(())
}

/// While sagas wait for an event, a new version names another queue, and the next one none.
fn change_the_queue_of_events(story: &mut Story) -> anyhow::Result<()> {
    define(story, "moved", json!([paid()]))?;
    for id in ["m-1", "m-2"] {
        event(story, "moved", id, "Placed", "")?;
    }
    let mut definition =
        json!({"name": "moved", "deadline": DAYS, "events": {"queue": "elsewhere.events"}, "steps": [paid()]});
    story.must("PutSagaDefinition", json!({"namespace": NAMESPACE, "definition": definition}))?;
    enqueue(story, "moved.events", json!([{"type": "Paid", "group": "m-1"}]))?;
    event(story, "elsewhere", "m-2", "Paid", "")?;
    (definition["events"], definition["steps"]) = (Value::Null, json!([{"name": "paid", "signal": true}]));
    story.must("PutSagaDefinition", json!({"namespace": NAMESPACE, "definition": definition}))?;
    // No version takes the event that is left, so a worker can.
    work(story, "moved.events", json!({"ack": {}}))
}
