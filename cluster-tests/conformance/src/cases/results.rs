//! Nothing is acked as something else, no value is changed on its way, and a failure says why.

use anyhow::ensure;
use serde_json::{Value, json};
use ticketrail_proto::v1::FailureClass::{Permanent, Transient};
use ticketrail_proto::v1::SagaStepState;

use super::{body, enqueue};
use crate::judge::step;
use crate::stage::{Stage, with};
use crate::wait::{same, until};

fn ends(then: &str) -> Value {
    json!({"then": then, "code": "DECLINED", "text": "the bank said no"})
}

pub(super) fn odd_results(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders", "next"])?;
    let forms: [(&str, _, &[&str]); 6] = [
        // An SDK may wait for a future, or refuse it.
        ("future", Permanent, &["DECLINED", "OUTPUT"]),
        ("lazy", Permanent, &["OUTPUT"]),
        ("unencodable", Permanent, &["OUTPUT"]),
        ("returned_error", Permanent, &["DECLINED"]),
        ("wrapped", Permanent, &["DECLINED"]),
        ("grouped", Transient, &[]),
    ];
    let send = |then: &str| judge.send("orders", body(then, [ends(then), ends("permanent")]));
    let ids = forms.iter().map(|(then, ..)| send(then)).collect::<anyhow::Result<Vec<_>>>()?;
    let commit = judge.send("orders", body("commit", [json!({"then": "bare_commit", "commit": enqueue("next")})]))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    for ((then, class, codes), id) in forms.into_iter().zip(ids) {
        let first = judge.failed(&id, 1)?.history.remove(0);
        let is_expected = first.class() == class && (codes.is_empty() || codes.contains(&first.code.as_str()));
        ensure!(is_expected, "{then}: expected {class:?} with a code of {codes:?}, but got {first:?}");
    }
    same("the output of a commit", judge.output(&commit)?, "")?;
    same("committed messages", judge.stats("next")?.enqueued, 1)?;
    driver.stop()?;
    same("runs of finished work", driver.events("began", "unencodable").len(), 1)
}

pub(super) fn large_commit(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders", "next"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    // The server refuses the first, and the second fits into no request. One at a time, since encoding may block an event loop.
    for (key, bytes) in [("refused", 2 << 20), ("unsent", 17 << 20)] {
        let commit = json!({"enqueue": [{"queue": "next", "message": {"body": {}, "pad": bytes}}]});
        let id = judge.send("orders", body(key, [json!({"commit": commit})]))?;
        let first = judge.failed(&id, 1)?.history.remove(0);
        same(key, (first.code.as_str(), first.class()), ("COMMIT", Permanent))?;
        same("its runs", driver.events("began", key).len(), 1)?;
    }
    let retry = json!({"then": "retry", "code": "OUTPUT", "text": "the printer has no paper"});
    let own = judge.send("orders", body("own", [retry, ends("permanent")]))?;
    same("committed messages", judge.stats("next")?.enqueued, 0)?;
    same("a handler's own retry with the code OUTPUT", judge.failed(&own, 2)?.history[0].class(), Transient)
}

pub(super) fn bodies(stage: &Stage<'_>) -> anyhow::Result<()> {
    // The first integer that a double cannot hold, and a fraction as PostgreSQL writes `19.99 / 1.19`.
    const OUTPUT: &str = r#"{"id": 9007199254740993, "net": 16.7983193277310924, "price": 19.99, "text": "16.70"}"#;
    let judge = &stage.judge;
    judge.queues(&["orders", "lossy"])?;
    let unread = "[123456789012345678901234567890, 0.12345678901234567890123]";
    let id = judge
        .send("orders", format!(r#"{{"key": "echo", "unread": {unread}, "attempts": [{{"output": {OUTPUT}}}]}}"#))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    let mut output = crate::judge::json(&judge.output(&id)?);
    let is_near = output["net"].take().as_f64().is_some_and(|net| (net - 19.99 / 1.19).abs() < 1e-14);
    ensure!(is_near, "expected the fraction as a number, but got {:?}", judge.output(&id)?);
    same("the output", output, json!({"id": (1_u64 << 53) + 1, "net": null, "price": 19.99, "text": "16.70"}))?;
    same("values that were sent", driver.ask(json!({"do": "send_lossy", "queue": "lossy"}))?, json!({"sent": []}))?;
    same("their messages", judge.stats("lossy")?.enqueued, 0)
}

pub(super) fn causes(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, trace) = (&stage.judge, "c3".repeat(16));
    judge.queues(&["orders"])?;
    judge.define("order", vec![step("call", "orders", "")])?;
    let caused = |cause: &str| json!({"then": "caused", "code": cause, "text": "the call failed"});
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    let id = judge.send("orders", body("both", [caused("outage"), caused("bug"), ends("permanent")]))?;
    let history = judge.failed(&id, 3)?.history;
    for (failure, cause) in history.iter().zip(["refused", "a bug"]) {
        let text = failure.text.to_lowercase();
        ensure!(text.contains("the call failed") && text.contains(cause), "expected both causes, but got {failure:?}");
    }
    ensure!(history[0].code != history[1].code, "expected two codes, but got {history:?}");

    let input = body("traced", [caused("bug"), json!({})]);
    let start = json!({"do": "start", "definition": "order", "id": "saga-9001", "input": input});
    driver.ask(with(start, json!({"traceparent": format!("00-{trace}-00f067aa0ba902b7-01")})))?;
    judge.step_is(("order", "saga-9001"), "call", SagaStepState::Done)?;
    until("the ids in the log", || {
        let log = stage.whole_log();
        let has = |fields: &[&str]| log.lines().any(|line| fields.iter().all(|field| line.contains(field)));
        ensure!(has(&["message_id", &id]) && has(&["saga_id", "saga-9001", "trace_id", &trace]), "it lacks them");
        Ok(())
    })
}
