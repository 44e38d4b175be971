//! Limits and holds, measured where the handlers run.

use std::time::{Duration, Instant};

use anyhow::ensure;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use ticketrail_poll::pass;
use ticketrail_proto::v1::{NewMessage, QueueSettings, SagaStepState};

use super::body;
use crate::driver::Driver;
use crate::judge::{signal, step};
use crate::stage::{Gate, Stage, with};
use crate::wait::{same, until};

/// The settings of a queue whose keys are stores.
pub(super) fn by_store() -> QueueSettings {
    QueueSettings { key_by: Some("header:store".into()), ..Default::default() }
}

fn send(stage: &Stage<'_>, queue: &str, store: &str, body: Value) -> anyhow::Result<String> {
    let headers = [("store".to_owned(), store.to_owned())].into();
    stage.judge.enqueue(queue, NewMessage { body: body.to_string().into(), headers, ..Default::default() })
}

/// A worker with two messages of one store. The handler of the first ignores the request to stop.
struct Stubborn {
    queue: &'static str,
    driver: Driver,
    id: String,
}

impl Stubborn {
    fn start(
        stage: &Stage<'_>,
        queue: &'static str,
        settings: QueueSettings,
        gate: &Gate,
        options: &Value,
    ) -> anyhow::Result<Self> {
        stage.judge.queue(queue, settings)?;
        let fails = json!({"then": "permanent", "code": "SOLD_OUT", "text": "none left"});
        let late = with(fails.clone(), json!({"gate": gate.0, "waits": "stubbornly"}));
        let id = send(stage, queue, "a", body("slow", [late, fails]))?;
        send(stage, queue, "a", body("next", []))?;
        let driver = stage.worker(with(json!({"do": "work", "queue": queue}), options.clone()))?;
        Ok(Self { queue, driver, id })
    }

    /// One whose key has a limit of 1, and one whose queue has.
    fn limited(stage: &Stage<'_>, gate: &Gate, options: &Value) -> anyhow::Result<[Self; 2]> {
        let of_key = QueueSettings { key_max_leased: Some(1), ..by_store() };
        let of_queue = QueueSettings { max_leased: Some(1), ..Default::default() };
        Ok([
            Self::start(stage, "key-limit", of_key, gate, options)?,
            Self::start(stage, "queue-limit", of_queue, gate, options)?,
        ])
    }

    fn keeps_its_lease(&self, stage: &Stage<'_>) -> anyhow::Result<()> {
        let stats = stage.judge.stats(self.queue)?;
        let found = (self.driver.all("began").len(), stats.leased, stats.failed, stats.leases_expired);
        same(&format!("handlers, leases, failures and expired leases in {}", self.queue), found, (1, 1, 0, 0))
    }

    fn has_timed_out(&self, stage: &Stage<'_>) -> anyhow::Result<()> {
        let first = stage.judge.failed(&self.id, 2)?.history.remove(0);
        same(&format!("the first failure in {}", self.queue), first.code, "TIMEOUT")?;
        self.driver.event("began", "next").map(drop)
    }
}

pub(super) fn after_timeout(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (gate, options) = (stage.gate("gate"), json!({"timeout_ms": 1_500, "lease_ms": stage.lease_ms()}));
    let limited = Stubborn::limited(stage, &gate, &options)?;
    let free = Stubborn::start(stage, "no-limit", by_store(), &gate, &options)?;
    limited.iter().try_for_each(|worker| worker.driver.event("told", "slow").map(drop))?;
    pass(stage.lease() + Duration::from_secs(1));
    free.has_timed_out(stage)?;
    limited.iter().try_for_each(|worker| worker.keeps_its_lease(stage))?;
    gate.open()?;
    limited.iter().try_for_each(|worker| worker.has_timed_out(stage))
}

pub(super) fn after_drain(stage: &Stage<'_>) -> anyhow::Result<()> {
    let limited = Stubborn::limited(stage, &stage.gate("never"), &json!({"drain_ms": 100, "lease_ms": 600_000}))?;
    for worker in &limited {
        worker.driver.event("began", "slow")?;
        worker.driver.signal(Signal::SIGTERM)?;
    }
    limited.iter().try_for_each(|worker| worker.driver.event("told", "slow").map(drop))?;
    // Time enough to release it. Whether the process can exit meanwhile depends on its language.
    pass(Duration::from_millis(2_500));
    limited.iter().try_for_each(|worker| worker.keeps_its_lease(stage))
}

pub(super) fn after_cancel(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    let (slow, next) = (("order", "slow"), ("order", "next"));
    judge.queue("charge", QueueSettings { max_leased: Some(1), ..Default::default() })?;
    judge.queues(&["refund"])?;
    judge.define("order", vec![step("pay", "charge", "refund"), signal("shipped")])?;
    let times = json!({"lease_ms": stage.lease_ms(), "timeout_ms": 600_000});
    let driver = stage.worker(with(json!({"do": "participate", "steps": ["charge"], "undos": ["refund"]}), times))?;
    judge.start(slow, &body("slow", [json!({"gate": gate.0, "waits": "stubbornly"})]))?;
    driver.event("began", "slow")?;
    judge.start(next, &body("next", []))?;
    judge.cancel(slow)?;

    // The undo has come, and the inbox makes it wait for the step.
    judge.step_fails(slow, "pay", "CALL_OPEN")?;
    pass(stage.lease() + Duration::from_secs(1));
    let kept = judge.stats("charge")?;
    same("handlers and leases while the cancelled step runs", (driver.all("began").len(), kept.leased), (1, 1))?;

    gate.open()?;
    judge.step_is(next, "pay", SagaStepState::Done)?;
    same("expired leases after the handler has returned", judge.stats("charge")?.leases_expired, kept.leases_expired)
}

/// Messages that were leased at the right rate, but have waited in the worker, would begin together.
pub(super) fn key_rate(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queue("orders", QueueSettings { key_rate: Some(2.0), key_burst: Some(1), ..by_store() })?;
    send(stage, "orders", "other", body("busy", [json!({"gate": gate.0})]))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 1}))?;
    driver.event("began", "busy")?;
    (0..4).try_for_each(|_| send(stage, "orders", "a", body("paced", [])).map(drop))?;
    pass(Duration::from_millis(500));
    same("leases while the only slot is busy", judge.stats("orders")?.leased, 1)?;
    let opened = Instant::now();
    gate.open()?;
    until("all handlers", || same("handlers", driver.events("began", "paced").len(), 4))?;
    let took = opened.elapsed();
    ensure!(took > Duration::from_secs(1), "expected 2 handlers a second, but 4 began within {took:?}");
    judge.acked_cleanly("orders", 5)
}

pub(super) fn held_key(stage: &Stage<'_>) -> anyhow::Result<()> {
    // Fewer in a row than make a worker take everything for down.
    const IN_A_ROW: u64 = 15;
    const ROUNDS: u64 = 4;
    let judge = &stage.judge;
    judge.queue("orders", QueueSettings { max_attempts: Some(1), ..by_store() })?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 1}))?;
    let down = |store: &str, delay_ms: u64| {
        let unavailable = json!({"then": "unavailable", "text": "429", "delay_ms": delay_ms});
        send(stage, "orders", store, body(store, [unavailable, json!({})]))
    };
    let are_held = |count: u64| judge.until_stats("orders", &format!("{count} holds"), |stats| stats.held >= count);
    down("throttled", 3_600_000)?;
    are_held(1)?;
    send(stage, "orders", "throttled", body("behind", []))?;
    // By the time this is back, a hold without a delay would be over.
    let brief = down("brief", 2_000)?;

    let began = Instant::now();
    for round in 1..=ROUNDS {
        (0..IN_A_ROW).try_for_each(|store| down(&format!("{round}-{store}"), 3_600_000).map(drop))?;
        are_held(2 + round * IN_A_ROW)?;
        judge.output(&send(stage, "orders", "well", body("well", []))?)?;
    }
    let (took, holds) = (began.elapsed(), ROUNDS * IN_A_ROW);
    ensure!(took.as_secs() < holds, "expected no rest of a second after each hold, but {holds} took {took:?}");
    judge.output(&brief)?;
    driver.stop()?;
    same("handlers of the held key", ["throttled", "behind"].map(|key| driver.events("began", key).len()), [1, 0])?;
    judge.acked_cleanly("orders", ROUNDS + 1)?;
    let last = send(stage, "orders", "well", body("last", []))?;
    same("what another worker gets", judge.receive("orders")?.message.unwrap_or_default().id, last)
}
