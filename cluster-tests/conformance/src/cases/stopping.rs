//! SIGTERM: a worker that stops leaves no lease behind, and costs no message an attempt.

use nix::sys::signal::Signal;
use serde_json::json;
use ticketrail_poll::pass;

use super::body;
use crate::proxy::{Answer, Loss};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn with_work(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders"])?;
    for n in 0..6 {
        judge.send("orders", body(&n.to_string(), [json!({"gate": gate.0})]))?;
    }
    let driver =
        stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 2, "lease_ms": stage.lease_ms()}))?;
    until("two handlers", || same("handlers", driver.all("began").len(), 2))?;
    driver.signal(Signal::SIGTERM)?;
    // The leases must be extended during the drain.
    pass(stage.lease() * 3 / 2);
    gate.open()?;
    driver.exits()?;
    same(
        "handlers that ran, and that were told to stop",
        (driver.all("began").len(), driver.all("told").len()),
        (2, 0),
    )?;
    left(stage, 2, 4)
}

pub(super) fn after_drain(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    stage.judge.send("orders", body("slow", [json!({"gate": stage.gate("never").0})]))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "drain_ms": 300}))?;
    driver.event("began", "slow")?;
    driver.stop()?;
    same("handlers that were told to stop", driver.all("told").len(), 1)?;
    left(stage, 0, 1)
}

pub(super) fn then_return(stage: &Stage<'_>) -> anyhow::Result<()> {
    let gate = stage.gate("gate");
    stage.judge.queues(&["orders"])?;
    stage.judge.send("orders", body("slow", [json!({"gate": gate.0, "waits": "stubbornly"})]))?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "drain_ms": 300}))?;
    driver.event("began", "slow")?;
    driver.signal(Signal::SIGTERM)?;
    driver.event("told", "slow")?;
    gate.open()?;
    driver.exits()?;
    left(stage, 0, 1)
}

pub(super) fn in_long_poll(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    stage.proxy.lose(Answer::Deliveries, Loss::Silence);
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    stage.judge.send("orders", body("in flight", [json!({})]))?;
    stage.proxy.has_lost()?;
    driver.stop()?;
    // If its connection broke before the signal, the worker got the message after all.
    let handled = driver.all("ended").len() as u64;
    left(stage, handled, 1 - handled)
}

/// Checks what a worker has left behind.
fn left(stage: &Stage<'_>, acked: u64, ready: u64) -> anyhow::Result<()> {
    let stats = stage.judge.stats("orders")?;
    same("acked, ready, leased, failures", (stats.acked, stats.ready, stats.leased, stats.failed), (acked, ready, 0, 0))
}
