//! A worker works or ends, and leaves the program around it alone.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::{body, send};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn hung_handlers(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 1, "timeout_ms": 500}))?;
    let is_in = |state: &str| until(state, || same("its state", &driver.ask(json!({"do": "state"}))?["state"], state));
    is_in("working")?;
    judge.send("orders", body("hangs", [json!({"gate": stage.gate("never").0, "waits": "stubbornly"}), json!({})]))?;
    let has_ended = until("the worker to go on or to end", || {
        let has_ended = !driver.all("failed").is_empty();
        (has_ended || judge.stats("orders")?.acked > 0).then_some(has_ended).context("it does neither")
    })?;
    is_in(if has_ended { "stopped" } else { "working" })
}

pub(super) fn blocked_worker(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    judge.send("orders", body("blocks", [json!({"gate": gate.0, "waits": "blocking"})]))?;
    driver.event("began", "blocks")?;
    let id = judge.send("orders", body("waits", []))?;
    until("the second message to be handled or given back", || {
        let stats = judge.stats("orders")?;
        let is_back = stats.acked == 0 && stats.leased == 1 && judge.message(&id)?.receive_count > 0;
        ensure!(stats.acked == 1 || is_back, "the worker keeps it");
        Ok(())
    })?;
    gate.open()?;
    judge.acked_cleanly("orders", 2)?;
    same("its runs", driver.events("began", "waits").len(), 1)
}

pub(super) fn handler_exits(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let last = json!({"then": "permanent", "code": "LAST", "text": "it has run again"});
    let id = stage.judge.send("orders", body("exits", [json!({"then": "exit"}), last]))?;
    let _driver = stage.worker(json!({"do": "work", "queue": "orders", "lease_ms": stage.lease_ms()}))?;
    let first = stage.judge.failed(&id, 1)?.history.remove(0);
    ensure!(first.code != "LAST", "expected the exit to count as a failure, but it did not");
    Ok(())
}

pub(super) fn job_state(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    for n in 0..6 {
        stage.judge.send("orders", body(&format!("customer-{n}"), []))?;
    }
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 2}))?;
    stage.judge.acked_cleanly("orders", 6)?;
    driver.stop()?;
    let inherited: Vec<_> = driver.all("began").iter().map(|began| began.get("inherited").cloned()).collect();
    same("what the handlers found", inherited, vec![Some(Value::Null); 6])
}

pub(super) fn quiet(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let log = stage.world.nemesis.undisturbed(|| {
        let before = stage.whole_log().len();
        let acked = stage.judge.stats("orders")?.acked;
        let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
        driver.ask(send("orders", "a"))?;
        stage.judge.until_stats("orders", "an ack", |stats| stats.acked > acked)?;
        driver.stop()?;
        anyhow::Ok(stage.whole_log().split_off(before))
    });
    same("its stderr", log?, "")
}
