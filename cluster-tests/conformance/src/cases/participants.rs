//! The participant's contract, with real sagas: no step takes effect twice, or after its undo.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use ticketrail_proto::v1::{SagaStep, SagaStepState as State};

use super::{body, enqueue};
use crate::driver::Driver;
use crate::inbox::Inbox;
use crate::judge::{self, SagaId, signal, step};
use crate::stage::{Stage, with};
use crate::wait::{same, until};

const ORDER: SagaId<'static> = ("order", "o-1");

/// One step with an undo. The saga then stays open until it is cancelled.
fn steps() -> Vec<SagaStep> {
    vec![step("pay", "charge", "refund"), signal("shipped")]
}

fn define(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["charge", "refund"])?;
    stage.judge.define(ORDER.0, steps())
}

/// The command for a participant of that step.
fn participate(stage: &Stage<'_>, other: Value) -> Value {
    with(json!({"do": "participate", "steps": ["charge"], "undos": ["refund"], "lease_ms": stage.lease_ms()}), other)
}

/// The only undo that a driver has begun.
fn the_undo(driver: &Driver) -> anyhow::Result<Value> {
    until("one undo", || {
        let mut undos = driver.all("began");
        undos.retain(|began| began["undo"] == true);
        same("undos", undos.len(), 1).map(|()| undos.remove(0))
    })
}

pub(super) fn undo_after_step(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    define(stage)?;
    judge.define("trip", [vec![step("first", "charge", "")], steps()].concat())?;
    let (trip, hold) = (("trip", "t-1"), json!({"hold": "h-1"}));
    let driver = stage.worker(participate(stage, json!({})))?;
    judge.start(trip, &body("done", [json!({"output": hold})]))?;
    same("the step's output", judge::json(&judge.step_is(trip, "pay", State::Done)?.output), hold.clone())?;
    judge.cancel(trip)?;
    judge.step_is(trip, "pay", State::Undone)?;

    let [forward, undo] = ["do", "undo"].map(|direction| judge.idempotency_key(trip, "pay", direction));
    the_undo(&driver)?;
    let fields = ["step", "undo", "idempotency_key", "forward_key", "in_doubt", "own_output", "earlier"];
    let began = driver.all("began");
    let calls =
        Value::from_iter(began.iter().skip(1).map(|call| Value::from_iter(fields.map(|field| call[field].clone()))));
    let expected =
        json!([["pay", false, forward, forward, false, null, hold], ["pay", true, undo, forward, false, hold, hold]]);
    same("the step and its undo", calls, expected)?;

    // The work was done, so an output that is too large is no rejection: that would say that there is nothing to undo.
    judge.start(("order", "large"), &body("large", [json!({"output": {"text": "x".repeat(70_000)}}), json!({})]))?;
    judge.step_fails(("order", "large"), "pay", "OUTPUT")?;

    // After a failed attempt, a step is undone unless its worker vouches for all attempts.
    let declined =
        |then| [json!({"then": "throw", "text": "no answer"}), json!({"then": then, "code": "DECLINED", "text": "no"})];
    judge.start(ORDER, &body("vouched", declined("no_effect")))?;
    judge.step_is(ORDER, "pay", State::Failed)?;
    judge.start(("order", "o-2"), &body("doubtful", declined("permanent")))?;
    judge.step_fails(("order", "o-2"), "pay", "CALL_OPEN")?;

    // An undo's commit may be as large as the server allows.
    judge.queues(&["next"])?;
    let part = json!({"queue": "next", "message": {"body": {}, "pad": 600_000}});
    judge.start(("order", "o-3"), &json!({"key": "o-3", "undo_attempts": [{"commit": {"enqueue": [part, part]}}]}))?;
    judge.step_is(("order", "o-3"), "pay", State::Done)?;
    judge.cancel(("order", "o-3"))?;
    judge.until_stats("next", "the undo's messages", |stats| stats.enqueued == 2)?;

    // Only an operator has finished work run again.
    same("runs of the step with the large output", driver.events("began", "large").len(), 1)?;
    judge.retry(("order", "large"), "pay")?;
    judge.step_is(("order", "large"), "pay", State::Done).map(drop)
}

pub(super) fn undo_before_step(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, input) = (&stage.judge, body("o-1", [json!({})]));
    judge.queues(&["charge", "refund"])?;
    judge.define_for(ORDER.0, steps(), Some(Duration::from_secs(1)))?;
    judge.start(ORDER, &input)?;
    // A worker has leased the step, and has not begun it.
    let leased = judge.receive("charge")?;
    judge.cancel(ORDER)?;
    judge.release(&leased)?;
    let driver = stage.worker(participate(stage, json!({})))?;
    judge.acked_cleanly("refund", 1)?;

    // Once the saga is forgotten, a resent start brings the step again, as a late worker would have it.
    judge.define(ORDER.0, steps())?;
    until("the saga to be forgotten", || judge.resend(ORDER, &input))?;
    // The inbox refuses the step, and the saga follows its twin. Without an inbox, the step is done.
    judge.until_step(ORDER, "pay", "an end", |step| matches!(step.state(), State::Done | State::Undone))?;
    driver.stop()?;
    same("handlers that ran", driver.all("began"), Vec::<Value>::new())?;
    judge.step_fails(ORDER, "pay", "STEP_UNDONE").map(drop)
}

pub(super) fn undo_during_step(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate, hold) = (&stage.judge, stage.gate("gate"), json!({"hold": "h-1"}));
    define(stage)?;
    let driver = stage.worker(participate(stage, json!({"timeout_ms": stage.lease_ms() + 8_000})))?;
    judge.start(ORDER, &body("o-1", [json!({"gate": gate.0, "waits": "stubbornly", "output": hold})]))?;
    driver.event("began", "o-1")?;
    // The step's lease is not extended any more, and then its undo comes.
    judge.cancel(ORDER)?;
    judge.step_fails(ORDER, "pay", "CALL_OPEN")?;
    driver.event("told", "o-1")?;
    same("handlers that ran while the step was open", driver.all("began").len(), 1)?;

    // The handler returns after it was told to stop, so its result is not stored, and the undo is in doubt.
    gate.open()?;
    driver.event("ended", "o-1")?;
    let undo = the_undo(&driver)?;
    same("what the undo knows", json!([undo["in_doubt"], undo["own_output"]]), json!([true, null]))?;
    judge.step_is(ORDER, "pay", State::Undone).map(drop)
}

pub(super) fn undo_in_doubt(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    define(stage)?;
    let first = stage.worker(participate(stage, json!({"postgres": inbox.settings()})))?;
    judge.start(ORDER, &body("o-1", [json!({"gate": stage.gate("never").0})]))?;
    first.event("began", "o-1")?;
    judge.cancel(ORDER)?;
    first.signal(Signal::SIGKILL)?;

    let second = stage.worker(participate(stage, json!({"postgres": inbox.settings(), "timeout_ms": 2_000})))?;
    judge.step_fails(ORDER, "pay", "CALL_OPEN")?;
    judge.step_is(ORDER, "pay", State::Undone)?;
    let undo = the_undo(&second)?;
    same("what the undo knows", json!([undo["in_doubt"], undo["own_output"]]), json!([true, null]))?;
    same("the record", inbox.read(&judge.idempotency_key(ORDER, "pay", "do"))?.state, "undone")
}

pub(super) fn death_before_ack(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox, gate) = (&stage.judge, Inbox::open(stage.world), stage.gate("gate"));
    define(stage)?;
    judge.queues(&["next"])?;
    let command = participate(stage, json!({"postgres": inbox.settings(), "in_transaction": true}));
    let first = stage.worker(command.clone())?;
    let (open, committed) = (("order", "open"), ("order", "committed"));
    let attempts = |gate| {
        let attempt = |n: u8| json!({"output": {"attempt": n}, "commit": enqueue("next")});
        [with(attempt(1), json!({"gate": gate, "waits": "stubbornly"})), attempt(2)]
    };
    judge.start(open, &body("open", attempts(stage.gate("never").0)))?;
    judge.start(committed, &body("committed", attempts(gate.0.clone())))?;
    first.event("began", "open")?;
    first.event("began", "committed")?;
    stage.proxy.set_open(false);
    gate.open()?;
    let key = |saga| judge.idempotency_key(saga, "pay", "do");
    until("the transaction to commit", || same("the record", inbox.read(&key(committed))?.state, "done"))?;
    first.signal(Signal::SIGKILL)?;
    first.exits()?;
    stage.proxy.set_open(true);

    let second = stage.worker(command)?;
    for (saga, attempt) in [(open, 2), (committed, 1)] {
        let output = judge::json(&judge.step_is(saga, "pay", State::Done)?.output);
        same(
            &format!("output and effects of {}", saga.1),
            (output, inbox.effects(&key(saga))?),
            (json!({"attempt": attempt}), 1),
        )?;
    }
    second.stop()?;
    same("handlers that ran again", ["open", "committed"].map(|key| second.events("began", key).len()), [1, 0])?;
    same("committed messages", judge.stats("next")?.enqueued, 2)
}

pub(super) fn inbox_down(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    let database = &judge.namespace;
    define(stage)?;
    let settings = inbox.create_database(database)?;
    let driver = stage.worker(participate(stage, json!({"postgres": settings})))?;
    inbox.execute(&format!("ALTER DATABASE \"{database}\" ALLOW_CONNECTIONS false"))?;
    inbox.execute(&format!(
        "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE datname = '{database}'"
    ))?;

    judge.start(ORDER, &body("o-1", [json!({})]))?;
    judge.until_stats("charge", "a hold", |stats| stats.held > 0)?;
    same("handlers that ran without a record", driver.all("began").len(), 0)?;
    inbox.execute(&format!("ALTER DATABASE \"{database}\" ALLOW_CONNECTIONS true"))?;
    judge.acked_cleanly("charge", 1)
}

pub(super) fn two_languages(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    let (order, hold) = (("order", "Bestellung|注文 🧀"), json!({"hold": "é-1", "cents": 1_999}));
    define(stage)?;
    let both = participate(stage, json!({"postgres": inbox.settings(), "in_transaction": true}));
    let doer = stage.worker(with(both.clone(), json!({"undos": []})))?;
    judge.start(order, &body("o-1", [json!({"output": hold})]))?;
    judge.step_is(order, "pay", State::Done)?;
    drop(doer);

    let undoer = stage.driver_of(stage.partner, json!({}))?;
    undoer.ask(with(both, json!({"steps": []})))?;
    judge.cancel(order)?;
    judge.step_is(order, "pay", State::Undone)?;
    let undo = the_undo(&undoer)?;
    let what = format!("what the undo in {} knows", stage.partner.name);
    same(
        &what,
        json!([undo["in_doubt"], undo["own_output"], undo["epoch"].as_u64() > Some(1)]),
        json!([false, hold, true]),
    )?;
    let [forward, back] = ["do", "undo"].map(|direction| judge.idempotency_key(order, "pay", direction));
    same("effects", (inbox.effects(&forward)?, inbox.effects(&back)?), (1, 1))?;
    same("the record", inbox.read(&forward)?.state, "undone")
}
