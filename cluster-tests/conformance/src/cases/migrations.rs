//! Undos that a migration has added or moved. The judge carries out their steps, so no inbox has heard of those.

use serde_json::{Value, json};
use ticketrail_proto::v1::{SagaStep, SagaStepState as State};

use crate::driver::Driver;
use crate::inbox::{Inbox, Record};
use crate::judge::{SagaId, signal, step};
use crate::stage::{Stage, with};
use crate::wait::same;

/// The epoch of each record that is there before. It is higher than any receive count here.
const EPOCH: i64 = 40;

fn hold() -> Value {
    json!({"hold": "h-1"})
}

/// Each saga has a definition of its own, since only the newest version starts sagas.
fn saga(id: &str) -> SagaId<'_> {
    (id, id)
}

fn steps(undo: &str) -> Vec<SagaStep> {
    vec![step("pay", "charge", undo), signal("shipped")]
}

/// Pays an order, has a migration change the queue of its undo `from` another one, or from none, and cancels it.
fn pay_and_mend(stage: &Stage<'_>, id: &str, from: &str, undo_attempts: &Value) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.define(id, steps(from))?;
    judge.start(saga(id), &json!({"key": id, "undo_attempts": undo_attempts}))?;
    judge.ack_with(&judge.receive("charge")?, &hold())?;
    judge.define(id, steps("refund"))?;
    judge.migrate(saga(id), 2)?;
    judge.cancel(saga(id))
}

/// Cancels an order whose payment has no answer, and has a migration move the undo that waits for it to the queue `to`.
fn lose_and_mend(stage: &Stage<'_>, id: &str, to: &str) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.define(id, steps("nobody"))?;
    judge.start(saga(id), &json!({"key": id}))?;
    let leased = judge.receive("charge")?;
    judge.cancel(saga(id))?;
    judge.release(&leased)?;
    judge.step_is(saga(id), "pay", State::Undoing)?;
    judge.define(id, steps(to))?;
    judge.migrate(saga(id), 2)
}

fn participant(stage: &Stage<'_>, queue: &str, other: Value) -> anyhow::Result<Driver> {
    stage.worker(with(json!({"do": "participate", "steps": [], "undos": [queue]}), other))
}

/// For each run of a saga's undo: whether it was in doubt, and the output that it got.
fn runs(driver: &Driver, id: &str) -> Value {
    driver.events("began", id).iter().map(|call| json!([call["in_doubt"], call["own_output"]])).collect()
}

fn fails_once() -> Value {
    json!([{"then": "throw", "text": "no answer"}, {}])
}

pub(super) fn done(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox, once) = (&stage.judge, Inbox::open(stage.world), json!([{}]));
    let key = |id| judge.idempotency_key(saga(id), "pay", "do");
    judge.queues(&["charge", "refund"])?;
    let driver = participant(stage, "refund", json!({"postgres": inbox.settings()}))?;
    for state in ["failed", "undone"] {
        inbox.write(&key(state), &Record { state: state.to_owned(), epoch: EPOCH, result: None })?;
    }
    let orders = [
        ("added", "", once.clone(), 1),
        ("moved", "nobody", once.clone(), 1),
        ("retried", "", fails_once(), 2),
        ("failed", "", once.clone(), 1),
        ("undone", "", once.clone(), 0),
    ];
    for (id, from, attempts, _) in &orders {
        pay_and_mend(stage, id, from, attempts)?;
        judge.step_is(saga(id), "pay", State::Undone)?;
    }
    driver.stop()?;
    for (id, _, _, count) in orders {
        same(&format!("the runs of {id}"), runs(&driver, id), json!(vec![json!([false, hold()]); count]))?;
        same(&format!("the record of {id}"), inbox.read(&key(id))?.state, "undone")?;
    }
    same("the epoch after a failed step", inbox.read(&key("failed"))?.epoch, EPOCH + 1)?;

    let in_memory = participant(stage, "refund", json!({}))?;
    pay_and_mend(stage, "memory", "", &once)?;
    judge.step_is(saga("memory"), "pay", State::Undone)?;
    in_memory.stop()?;
    same("the runs with an inbox in memory", runs(&in_memory, "memory"), json!([[false, hold()]]))
}

pub(super) fn in_doubt(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["charge"])?;
    for (id, ask, expected) in [
        ("unasked", None, json!([[true, null]])),
        ("found", Some(true), json!([[false, null]])),
        ("not-found", Some(false), json!([])),
    ] {
        judge.queues(&[id])?;
        let driver = participant(stage, id, json!({"ask": ask, "timeout_ms": 2_000}))?;
        lose_and_mend(stage, id, id)?;
        judge.step_is(saga(id), "pay", State::Undone)?;
        driver.stop()?;
        same(&format!("the runs of {id}"), runs(&driver, id), expected)?;
        same(&format!("whether {id} has waited"), judge.stats(id)?.failed > 0, ask != Some(true))?;
    }
    Ok(())
}

pub(super) fn in_transaction(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    let key = |id, kind| judge.idempotency_key(saga(id), "pay", kind);
    judge.queues(&["charge", "refund"])?;
    let settings = json!({"postgres": inbox.settings(), "in_transaction": true});
    let driver = participant(stage, "refund", settings.clone())?;
    pay_and_mend(stage, "paid", "", &fails_once())?;
    judge.step_is(saga("paid"), "pay", State::Undone)?;
    driver.stop()?;
    same("the runs for a step that is done", runs(&driver, "paid"), json!([[false, hold()], [false, hold()]]))?;
    same("their effects", inbox.effects(&key("paid", "undo"))?, 1)?;

    let driver = participant(stage, "refund", with(settings.clone(), json!({"timeout_ms": 2_000})))?;
    lose_and_mend(stage, "lost", "refund")?;
    let rejected = || {
        judge.step_is(saga("lost"), "pay", State::Stuck)?;
        judge.step_fails(saga("lost"), "pay", "NO_RECORD")?;
        inbox.read(&key("lost", "do"))
    };
    let first = rejected()?;
    judge.retry(saga("lost"), "pay")?;
    same("the record after a retry", rejected()?, Record { epoch: first.epoch + 1, ..first })?;
    driver.stop()?;
    same("the runs for a step without an answer", runs(&driver, "lost"), json!([]))?;
    same("the record, which bars a late step", inbox.read(&key("lost", "do"))?.state, "undoing")?;

    let _asking = participant(stage, "refund", with(settings, json!({"ask": true})))?;
    judge.retry(saga("lost"), "pay")?;
    judge.step_is(saga("lost"), "pay", State::Undone)?;
    same("the effects once `ask` has found the step's", inbox.effects(&key("lost", "undo"))?, 1)
}
