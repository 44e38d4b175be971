//! What a job and a failure leave behind: progress, stack traces, and why a saga compensates.

use anyhow::ensure;
use serde_json::json;
use ticketrail_proto::v1::SagaStepState;

use super::body;
use crate::judge::{self, step};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn progress(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders"])?;
    let attempts = [
        json!({"progress": {"page": 1}, "gate": gate.0, "then": "throw", "text": "a bug"}),
        json!({"progress": {"page": 2}, "then": "unavailable", "text": "no answer"}),
        json!({"progress": {"text": "x".repeat(1_024)}}),
        json!({}),
    ];
    let id = judge.send("orders", body("long", attempts))?;
    // No extension is due while the case runs.
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "lease_ms": 3_600_000}))?;
    until("the progress of a running job", || {
        same("it", judge::json(&judge.message(&id)?.progress), json!({"page": 1}))
    })?;
    gate.open()?;
    judge.output(&id)?;
    driver.stop()?;
    let found: Vec<_> = driver.events("began", "long").iter().map(|began| began["progress"].clone()).collect();
    same(
        "what the attempts found, of which the third was too large",
        json!(found),
        json!([null, {"page": 1}, {"page": 2}, {"page": 2}]),
    )
}

pub(super) fn stack_trace(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queue("orders", ticketrail_proto::v1::QueueSettings { max_attempts: Some(1), ..Default::default() })?;
    let send = |text: String| judge.send("orders", body("bug", [json!({"then": "panic", "text": text})]));
    let ids = [send("a bug".to_owned())?, send("障".repeat(5_000))?];
    let _driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    for id in ids {
        let trace = judge.failed(&id, 1)?.stack_trace;
        ensure!(trace.lines().count() > 1 && trace.len() <= 4 << 10, "expected frames within 4 KiB, but got {trace:?}");
    }
    Ok(())
}

pub(super) fn saga_failure(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["charge"])?;
    judge.define("order", vec![step("pay", "charge", ""), judge::signal("shipped")])?;
    let driver = stage.worker(json!({"do": "work", "queue": "charge"}))?;
    let failure = |id: &str| driver.ask(json!({"do": "failure", "definition": "order", "id": id}));
    judge.start(
        ("order", "declined"),
        &body("declined", [json!({"then": "no_effect", "code": "DECLINED", "text": "no funds"})]),
    )?;
    judge.step_is(("order", "declined"), "pay", SagaStepState::Failed)?;
    same("a failed step", failure("declined")?, json!({"step": "pay", "code": "DECLINED", "text": "no funds"}))?;

    // A day after the judge's saga has started, by the server's clock.
    let deadline = judge.saga(("order", "declined"))?.started_at.unwrap_or_default().seconds + 86_400;
    driver.ask(json!({"do": "start", "definition": "order", "id": "o-1", "input": body("o-1", []), "deadline_ms": deadline * 1_000}))?;
    same("its own deadline", judge.saga(("order", "o-1"))?.deadline.map(|at| at.seconds), Some(deadline))?;
    same("a running saga", failure("o-1")?, json!({}))?;
    driver.ask(json!({"do": "cancel", "definition": "order", "id": "o-1", "reason": "sold out"}))?;
    same("a cancel", failure("o-1")?, json!({"step": "", "code": "cancelled", "text": "sold out"}))
}
