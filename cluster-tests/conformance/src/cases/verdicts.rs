//! How a handler ends, and what becomes of its message.

use anyhow::ensure;
use serde_json::{Value, json};
use ticketrail_proto::v1::{self, FailureClass, MessageState};

use super::{body, enqueue};
use crate::judge;
use crate::stage::{Stage, with};
use crate::wait::same;

/// The script that leaves a message where the judge can read its history.
fn final_failure() -> Value {
    json!({"then": "permanent", "code": "SOLD_OUT", "text": "none left"})
}

/// The code and the class of each failure.
fn history(message: &v1::MessageInfo) -> Vec<(&str, FailureClass)> {
    message.history.iter().map(|failure| (failure.code.as_str(), failure.class())).collect()
}

pub(super) fn all(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders", "next"])?;
    let send = |key: &str, attempts: Vec<Value>| judge.send("orders", body(key, attempts));
    // Three bytes each, so neither limit falls between two characters.
    let (code, text) = ("€".repeat(200), "障".repeat(1_000));
    let nowhere = json!({"publish": [{"topic": "nowhere", "event": {"body": {}, "type": "Placed"}}]});

    // They are all there before the worker is, so that their verdicts share batches.
    let returns = send("returns", vec![json!({"output": {"shelf": "É-7"}})])?;
    let silent = send("silent", vec![json!({})])?;
    let throws = send("throws", vec![json!({"then": "throw", "text": text}), final_failure()])?;
    let panics = send("panics", vec![json!({"then": "panic", "text": "a bug"}), final_failure()])?;
    let waits = send("waits", vec![json!({"then": "retry", "code": code, "text": text, "delay_ms": 3_600_000})])?;
    let held = send("held", vec![json!({"then": "unavailable", "text": text}), json!({})])?;
    let large = send("large", vec![json!({"output": {"text": "x".repeat(70_000)}})])?;
    let refused = send("refused", vec![json!({"commit": with(enqueue("next"), nowhere)}), final_failure()])?;
    let garbage = judge.send("orders", "{\"key\": ")?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 16}))?;

    same("an output", judge::json(&judge.output(&returns)?), json!({"shelf": "É-7"}))?;
    same("no output", judge.output(&silent)?, "")?;
    for (id, says) in [(&throws, "障障障"), (&panics, "a bug")] {
        let message = judge.failed(id, 2)?;
        let first = &message.history[0];
        ensure!(
            first.class() == FailureClass::Transient && first.text.contains(says),
            "expected a retry, but got {first:?}"
        );
        same("a final error", history(&message)[1], ("SOLD_OUT", FailureClass::Permanent))?;
        same("its queue", message.message.unwrap_or_default().queue, "orders.dlq")?;
    }
    let waits = judge.failed(&waits, 1)?;
    same("a retry with a delay", waits.state(), MessageState::Delayed)?;
    same("its code and text", (&*waits.history[0].code, &*waits.history[0].text), (&code[..255], &text[..510]))?;
    same("a large output", history(&judge.failed(&large, 1)?), [("OUTPUT", FailureClass::Permanent)])?;
    same("a body that is not JSON", history(&judge.failed(&garbage, 1)?), [("DECODE", FailureClass::Permanent)])?;
    same("a refused commit", history(&judge.failed(&refused, 2)?)[0], ("TOPIC_NOT_FOUND", FailureClass::Transient))?;
    same("its messages", judge.stats("next")?.enqueued, 0)?;

    judge.output(&held)?;
    driver.stop()?;
    let stats = judge.stats("orders")?;
    same("holds, failures and expired leases", (stats.held, stats.failed, stats.leases_expired), (1, 9, 0))
}

pub(super) fn timeout(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let id = stage.judge.send("orders", body("hangs", [json!({"gate": stage.gate("never").0}), final_failure()]))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "timeout_ms": 1_500}))?;
    driver.event("told", "hangs")?;
    same("the first failure", history(&stage.judge.failed(&id, 2)?)[0], ("TIMEOUT", FailureClass::Transient))
}
