//! Requests that came with 0.3.0: keys, progress and stack traces, giving up a step, marked sagas, an input in pages, and a backlog
//! that is stored in packs.
//!
//! They use the namespace of [`crate::orders`], which the second life only reads.

use serde_json::{Value, json};

use crate::orders::{NAMESPACE, define, enqueue, key, until_stuck, work};
use crate::queues::HOURS;
use crate::story::{Story, bytes, items};

/// The queue with keys.
pub(crate) const QUEUE: &str = "listings";
const SELLERS: [&str; 5] = ["ann", "bob", "cem", "dee", ""];

fn about(mut more: Value) -> Value {
    (more["namespace"], more["queue"]) = (json!(NAMESPACE), json!(QUEUE));
    more
}

pub(crate) fn set_up(story: &mut Story) -> anyhow::Result<()> {
    let settings = json!({"keyBy": "header:seller", "keyMaxLeased": 4, "keyMaxDepth": 40});
    story.must("CreateQueue", about(json!({"settings": settings}))).map(drop)
}

pub(crate) fn request(story: &mut Story) -> anyhow::Result<()> {
    let seller = story.pick(&SELLERS);
    match story.dice.u8(..16) {
        0 => {
            let rules = [
                json!({"weight": 3}),
                json!({"maxLeased": 1}),
                json!({"rate": 50, "burst": 2}),
                json!({"paused": true}),
            ];
            let rule = json!({"key": seller, "rule": story.pick(&rules), "replace": story.dice.bool()});
            story.change("PutKeyRule", about(rule)).map(drop)
        }
        1 => story.change("DeleteKeyRule", about(json!({"key": seller}))).map(drop),
        2..=7 => {
            let messages =
                vec![json!({"body": bytes("a listing"), "headers": {"seller": seller}}); story.dice.usize(1..4)];
            story.change("Enqueue", about(json!({"messages": messages}))).map(drop)
        }
        8 => report_progress(story),
        _ => {
            let failure =
                json!({"code": "BROKEN", "progress": bytes("row 7"), "stackTrace": "at import (listings.js:7)"});
            let verdicts =
                [json!({"ack": {}}), json!({"retry": failure}), json!({"reject": failure}), json!({"release": {}})];
            let verdict = story.pick(&verdicts);
            work(story, QUEUE, verdict)
        }
    }
}

/// The lease stays, and so counts against its key's limit.
fn report_progress(story: &mut Story) -> anyhow::Result<()> {
    let received = story.change("Receive", about(json!({"lease": HOURS, "wait": "0s"})))?;
    let Some(delivery) = items(&received["deliveries"]).next() else { return Ok(()) };
    let extension = json!({"leaseToken": delivery["leaseToken"], "lease": HOURS, "progress": bytes("row 3")});
    story.call("Extend", json!({"extensions": [extension]})).map(drop)
}

/// Makes the requests that are not drawn.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    story.must("PutKeyRule", about(json!({"key": "ann", "rule": {"paused": true}})))?;
    enqueue(story, "backlog", json!(vec![json!({"body": bytes("one of many")}); 300]))?;
    give_up_a_step_in_doubt(story)?;
    halt_marked_sagas(story)?;

    let list = json!({"name": "list", "queue": QUEUE, "key": "item.seller"});
    define(story, "import", json!([{"name": "lines", "each": "input.lines", "steps": [list]}]))?;
    let lines: Vec<Value> =
        (0..40).map(|line| json!({"seller": format!("s-{}", line % 3), "text": "x".repeat(1_000)})).collect();
    story
        .must("StartSaga", json!({"saga": key("import", "i-1"), "input": bytes(json!({"lines": lines}).to_string())}))
        .map(drop)
}

fn give_up_a_step_in_doubt(story: &mut Story) -> anyhow::Result<()> {
    define(story, "payout", json!([{"name": "confirm", "pivot": true}, {"name": "pay", "queue": "pay"}]))?;
    for id in ["stuck", "given-up"] {
        story.must("StartSaga", json!({"saga": key("payout", id)}))?;
        work(story, "pay", json!({"retry": {"code": "TIMEOUT", "delay": "0s", "stackTrace": "at pay (bank.js:1)"}}))?;
        work(story, "pay", json!({"reject": {"code": "REFUSED"}}))?;
        until_stuck(story, &key("payout", id))?;
    }
    let give_up =
        json!({"saga": key("payout", "given-up"), "step": "pay", "failure": {"code": "BY_HAND"}, "giveUp": true});
    story.must("CompleteStep", give_up).map(drop)
}

/// Of three marked sagas that are cancelled, one stays halted, one continues, and one is undone by force.
fn halt_marked_sagas(story: &mut Story) -> anyhow::Result<()> {
    let steps =
        json!([{"name": "hold", "queue": "hold", "undo": "unhold"}, {"name": "send", "queue": "send", "pivot": true}]);
    define(story, "resent", steps)?;
    for id in ["halted", "continued", "forced"] {
        story.must("StartSaga", json!({"saga": key("resent", id), "headers": {"ticketrail-resent": "true"}}))?;
        story.must("CancelSaga", json!({"saga": key("resent", id)}))?;
    }
    story.must("RetryStep", json!({"saga": key("resent", "continued"), "step": "hold"}))?;
    story.must("CancelSaga", json!({"saga": key("resent", "forced"), "force": true})).map(drop)
}
