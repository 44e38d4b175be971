//! Requests that came with 0.1.0: topics, sagas, schedules, singletons, dependencies, redrives and Raft groups.

use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};

use crate::queues::HOURS;
use crate::story::{Story, bytes, items};

pub(crate) const SAGAS: u8 = 14;
pub(crate) const DAYS: &str = "864000s";
const STEP_QUEUES: [&str; 4] = ["hold", "unhold", "charge", "deliver"];

pub(crate) fn saga(number: u8) -> Value {
    json!({"namespace": "default", "definition": "order", "id": format!("order-{number}")})
}

pub(crate) fn set_up(story: &mut Story) -> anyhow::Result<()> {
    story.must("CreateTopic", json!({"topic": "events", "dedupWindow": "86400s"}))?;
    story.must("Subscribe", json!({"topic": "events", "queue": "mail"}))?;
    story.must(
        "Subscribe",
        json!({"topic": "events", "queue": "bounded", "filter": {"types": ["paid"]}, "onFull": "ON_FULL_SHED"}),
    )?;
    let retry = json!({"maxAttempts": 2, "backoffBase": "0.020s", "backoffCap": "0.100s"});
    let steps = json!([
        {"name": "hold", "queue": "hold", "undo": "unhold", "retry": retry, "window": "2s"},
        {"name": "confirm", "signal": true},
        {"name": "charge", "queue": "charge", "pivot": true, "retry": retry, "publish": "events"},
        {"name": "deliver", "queue": "deliver", "retry": retry},
    ]);
    story.must("PutSagaDefinition", json!({"definition": {"name": "order", "deadline": DAYS, "steps": steps}}))?;
    let message = json!({"queue": "reports", "message": {"body": bytes("report")}});
    story.must(
        "PutSchedule",
        json!({"schedule": "often", "settings": {"expression": "@every 1s", "enqueue": message}}),
    )?;
    let event = json!({"topic": "events", "event": {"type": "season"}});
    for (schedule, target, value) in [("summer", "publish", event), ("stock", "saga", json!({"definition": "order"}))] {
        story.must(
            "PutSchedule",
            json!({"schedule": schedule, "settings": {"expression": "0 0 1 7 *", target: value}}),
        )?;
    }
    let breaker = json!({"maxLeased": 50, "breakerSignals": 2, "breakerPause": "0.100s", "breakerPauseCap": "0.200s"});
    story.must("PutDependency", json!({"dependency": "bank", "settings": breaker}))?;
    story.must(
        "CreateQueue",
        json!({"queue": "payments", "settings": {"dependencies": {"names": ["bank"]}, "backoffCap": "1s"}}),
    )?;
    Ok(())
}

pub(crate) fn request(story: &mut Story) -> anyhow::Result<()> {
    let (key, number) = (saga(story.dice.u8(..SAGAS)), story.dice.u8(..30));
    let event =
        json!({"body": bytes("event"), "type": story.pick(&["paid", "sent"]), "eventId": format!("event-{number}")});
    let (method, request) = match story.dice.u8(..24) {
        0 | 1 => ("Publish", json!({"topic": "events", "events": [event]})),
        2..=4 => {
            ("StartSaga", json!({"saga": key, "input": bytes("two teas"), "searchKeys": [format!("table-{number}")]}))
        }
        5 | 6 => ("CompleteStep", json!({"saga": key, "step": "confirm", "output": bytes("yes")})),
        7 if story.one_in(2) => ("CancelSaga", json!({"saga": key, "reason": "a change of mind"})),
        7 | 8 => {
            ("Commit", json!({"publish": [{"topic": "events", "event": event}], "saga": [{"start": {"saga": key}}]}))
        }
        9 => ("TriggerSchedule", json!({"schedule": story.pick(&["summer", "stock"])})),
        10 => (
            "StartRedrive",
            json!({"queue": story.pick(&["orders.dlq", "blocking.dlq", "failed"]), "maxMessages": 2, "discard": story.one_in(4)}),
        ),
        11 => return singleton(story),
        12 | 13 => {
            story.change("Enqueue", json!({"queue": "payments", "messages": [{"body": bytes("pay")}]}))?;
            let verdict =
                story.pick(&[json!({"unavailable": {"dependency": "bank", "code": "DOWN"}}), json!({"ack": {}})]);
            return work(story, "payments", verdict);
        }
        _ => {
            let verdict = match story.dice.u8(..8) {
                0 => json!({"reject": {"code": "SOLD_OUT"}}),
                1 => json!({"retry": {"code": "BUSY"}}),
                _ => json!({"ack": {"output": bytes("done")}}),
            };
            let queue = story.pick(&STEP_QUEUES);
            return work(story, queue, verdict);
        }
    };
    story.change(method, request).map(drop)
}

/// Receives a message, and settles it with `verdict`.
fn work(story: &mut Story, queue: &str, mut verdict: Value) -> anyhow::Result<()> {
    let received = story.change("Receive", json!({"queue": queue, "lease": HOURS, "wait": "0s"}))?;
    let Some(delivery) = items(&received["deliveries"]).next() else { return Ok(()) };
    verdict["leaseToken"] = delivery["leaseToken"].clone();
    story.change("Settle", json!({"settlements": [verdict]})).map(drop)
}

fn singleton(story: &mut Story) -> anyhow::Result<()> {
    let (singleton, holder) = (story.pick(&["till", "oven", "door"]), story.pick(&["ada", "bob"]));
    let ttl = if story.one_in(4) { "3600s" } else { "1s" };
    let acquired = story
        .change("AcquireSingleton", json!({"singleton": singleton, "holder": holder, "ttl": ttl, "wait": "0s"}))?;
    let Some(epoch) = acquired.get("epoch") else { return Ok(()) };
    story.change(
        "RenewSingleton",
        json!({"singleton": singleton, "epoch": epoch, "ttl": ttl, "note": bytes("half way")}),
    )?;
    story.change(
        "Enqueue",
        json!({"queue": "fenced", "messages": [{}], "fences": [{"singleton": singleton, "epoch": epoch}]}),
    )?;
    if story.one_in(2) {
        story.change("ReleaseSingleton", json!({"singleton": singleton, "epoch": epoch}))?;
    }
    Ok(())
}

/// Makes the requests that are not drawn, and stops what would go on by itself.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    for method in ["PauseSchedule", "ResumeSchedule", "PauseSchedule"] {
        story.must(method, json!({"schedule": "often"}))?;
    }
    story.must("DeleteSchedule", json!({"schedule": "summer"}))?;
    for method in ["OpenBreaker", "CloseBreaker", "OpenBreaker"] {
        story.must(method, json!({"dependency": "bank", "reason": "maintenance"}))?;
    }
    for method in ["PutDependency", "DeleteDependency"] {
        story.must(method, json!({"dependency": "spare"}))?;
    }
    story.must("CreateTopic", json!({"topic": "spare"}))?;
    for method in ["Subscribe", "Unsubscribe"] {
        story.must(method, json!({"topic": "spare", "queue": "mail"}))?;
    }
    story.must("DeleteTopic", json!({"topic": "spare"}))?;
    story.must(
        "PutSagaDefinition",
        json!({"definition": {"name": "spare", "deadline": DAYS, "steps": [{"name": "one", "queue": "one"}]}}),
    )?;
    story.must("DeleteSagaDefinition", json!({"name": "spare"}))?;
    retry_a_stuck_step(story)?;
    story.must("StartRedrive", json!({"queue": "row.dlq", "rate": 1}))?;
    story.must("CancelRedrive", json!({"queue": "row.dlq"}))?;
    // A redrive that waits for room looks again each second.
    story.change("CancelRedrive", json!({"queue": "failed"}))?;
    story.must("AcquireSingleton", json!({"singleton": "safe", "holder": "ada", "ttl": "3600s"}))?;
    let opened = story.call("OpenSession", json!({}))?;
    story.call("CloseSession", json!({"sessionId": opened["sessionId"]}))?;
    story.call("AddRaftGroup", json!({"raftGroup": 2}))?;
    let request =
        json!({"namespace": "shop@2", "queue": "orders", "messages": [{"body": bytes("apart"), "dedupId": "order-1"}]});
    poll(DEADLINE, || Ok(story.call("Enqueue", request.clone())?["error"].is_null().then_some(())))
}

fn retry_a_stuck_step(story: &mut Story) -> anyhow::Result<()> {
    let steps = json!([{"name": "pay", "queue": "pay", "pivot": true}, {"name": "ship", "queue": "ship"}]);
    story.must("PutSagaDefinition", json!({"definition": {"name": "parcel", "deadline": DAYS, "steps": steps}}))?;
    let key = json!({"definition": "parcel", "id": "parcel-1"});
    story.must("StartSaga", json!({"saga": key}))?;
    work(story, "pay", json!({"ack": {}}))?;
    work(story, "ship", json!({"reject": {"code": "NO_ADDRESS"}}))?;
    story.must("RetryStep", json!({"saga": key, "step": "ship", "reason": "the address is mended"})).map(drop)
}
