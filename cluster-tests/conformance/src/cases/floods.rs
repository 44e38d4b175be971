//! A participant finishes orders before it begins new ones, and starves no queue.
//!
//! A message becomes due while all slots wait at a gate. So the jobs that begin before it are a matter of order, and not of speed.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_proto::v1::{Delivery, SagaStep, SagaStepState};

use super::body;
use crate::driver::Driver;
use crate::judge::{duration, signal, step};
use crate::stage::{Gate, Stage};
use crate::wait::{same, until};

/// That of a participant by default.
const CONCURRENCY: usize = 8;
const QUEUES: [&str; 4] = ["charge", "pack", "ship", "refund"];
/// A queue that was passed over for so many deliveries gets one message.
const PASSED_OVER_MAX: usize = 32 * QUEUES.len();

/// The last step of an order returns to the queue of the first.
fn define(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&QUEUES)?;
    let steps = [("charge", "charge"), ("pack", "pack"), ("ship", "ship"), ("capture", "charge")];
    stage.judge.define("order", steps.map(|(name, queue)| step(name, queue, "")).into())
}

/// A participant that has registered one later step before the first, and one after it.
fn participant(stage: &Stage<'_>) -> anyhow::Result<Driver> {
    let steps = ["pack", "charge", "ship"];
    stage.worker(json!({"do": "participate", "steps": steps, "undos": ["refund"], "timeout_ms": 600_000}))
}

/// Starts an order, acks its first `done` steps, and leases the next.
fn begun(stage: &Stage<'_>, id: &str, done: usize) -> anyhow::Result<Delivery> {
    let judge = &stage.judge;
    judge.start(("order", id), &body(id, []))?;
    QUEUES[..done].iter().try_for_each(|queue| judge.ack(&judge.receive(queue)?))?;
    judge.receive(QUEUES[done])
}

fn order(number: usize, gate: &Gate) -> Value {
    body(&format!("flood-{number}"), [json!({"gate": gate.0})])
}

/// Waits until the flood has all slots, and returns how many jobs have begun.
fn is_flooded(driver: &Driver) -> anyhow::Result<usize> {
    until("all slots to be busy", || {
        let began = driver.all("began");
        let of_flood = began.iter().filter(|job| job["key"].as_str().is_some_and(|key| key.starts_with("flood-")));
        same("busy slots", of_flood.count(), CONCURRENCY).map(|()| began.len())
    })
}

/// Checks that the next job of `key` after the first `since` jobs has waited for no more than `most` others.
fn waits_for(driver: &Driver, key: &str, since: usize, most: usize) -> anyhow::Result<()> {
    let waited = until(&format!("a job of {key}"), || {
        let began = driver.all("began").split_off(since);
        began.iter().position(|job| job["key"] == key).with_context(|| format!("{} others have begun", began.len()))
    })?;
    ensure!(waited <= most, "expected {key} to wait for at most {most} jobs, but it waited for {waited}");
    Ok(())
}

pub(super) fn of_new_orders(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate, never) = (&stage.judge, stage.gate("gate"), stage.gate("never"));
    define(stage)?;
    let leased = [begun(stage, "to-pack", 0)?, begun(stage, "to-ship", 1)?, begun(stage, "to-capture", 2)?];
    let driver = participant(stage)?;
    judge.define("preorder", vec![step("charge", "charge", "refund"), signal("confirm")])?;
    judge.start(("preorder", "to-refund"), &body("to-refund", []))?;
    judge.acked_cleanly("charge", 3)?;

    // Only the first few are worked off.
    let flood: Vec<_> = (0..1_500).map(|n| order(n, if n < 4 * CONCURRENCY { &gate } else { &never })).collect();
    judge.start_all("order", &flood)?;
    let since = is_flooded(&driver)?;
    leased.iter().try_for_each(|delivery| judge.ack(delivery))?;
    judge.cancel(("preorder", "to-refund"))?;
    for queue in ["refund", "ship", "pack"] {
        judge.until_stats(queue, "a message that no busy worker has leased", |stats| stats.ready == 1)?;
    }
    judge.step_is(("order", "to-capture"), "capture", SagaStepState::Live)?;
    gate.open()?;
    ["to-refund", "to-capture", "to-ship", "to-pack"]
        .into_iter()
        .try_for_each(|key| waits_for(&driver, key, since, 2 * CONCURRENCY))
}

pub(super) fn of_later_steps(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    define(stage)?;
    let driver = participant(stage)?;
    let pause = SagaStep { name: "wait".to_owned(), wait: duration(Duration::from_secs(1)), ..Default::default() };
    judge.define("paid", vec![pause, step("pack", "pack", "")])?;
    let flood: Vec<_> = (0..200).map(|n| order(n, &gate)).collect();
    judge.start_all("paid", &flood)?;
    judge.until_stats("pack", "all steps", |stats| stats.enqueued >= flood.len() as u64)?;
    let since = is_flooded(&driver)?;
    judge.start(("order", "new"), &body("new", []))?;
    gate.open()?;
    // Deliveries come in batches, and their handlers do not begin in order.
    waits_for(&driver, "new", since, PASSED_OVER_MAX + 4 * CONCURRENCY)
}
