//! Leases: they are kept while a handler works, and only then.

use std::time::Duration;

use anyhow::ensure;
use nix::sys::signal::Signal;
use serde_json::json;
use ticketrail_poll::pass;
use ticketrail_proto::v1::QueueSettings;

use super::{body, enqueue, message, send};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn blocked_handler(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "lease_ms": stage.lease_ms()}))?;
    let blocking = json!({"gate": gate.0, "waits": "blocking"});
    judge.send("orders", body("first", [blocking.clone()]))?;
    driver.event("began", "first")?;
    // The answer with this one comes while the loop is blocked.
    judge.send("orders", body("second", [blocking]))?;
    pass(stage.lease() * 3);
    gate.open()?;
    judge.acked_cleanly("orders", 2)?;
    driver.stop()?;
    same("handlers that ran", driver.all("began").len(), 2)
}

pub(super) fn stopped_process(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders", "next"])?;
    let work = json!({"do": "work", "queue": "orders", "concurrency": 2, "lease_ms": stage.lease_ms()});
    let late = json!({"gate": gate.0, "waits": "stubbornly", "output": {"late": true}});
    judge.send("orders", body("acks", [late.clone()]))?;
    judge.send("orders", body("commits", [crate::stage::with(late, json!({"commit": enqueue("next")}))]))?;
    let driver = stage.worker(work)?;
    driver.event("began", "acks")?;
    driver.event("began", "commits")?;

    driver.signal(Signal::SIGSTOP)?;
    let taken_over = [judge.receive("orders")?, judge.receive("orders")?];
    driver.signal(Signal::SIGCONT)?;
    driver.event("told", "acks")?;
    driver.event("told", "commits")?;
    gate.open()?;
    driver.event("ended", "acks")?;
    driver.event("ended", "commits")?;
    driver.stop()?;

    let stats = judge.stats("orders")?;
    same("acks, leases and committed messages", (stats.acked, stats.leased, judge.stats("next")?.enqueued), (0, 2, 0))?;
    taken_over.iter().try_for_each(|delivery| judge.ack(delivery))
}

pub(super) fn max_leased(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queue("orders", QueueSettings { max_leased: Some(5), ..Default::default() })?;
    for n in 0..8 {
        judge.send("orders", body(&n.to_string(), [json!({"gate": gate.0})]))?;
    }
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 2}))?;
    until("two handlers", || same("handlers", driver.all("began").len(), 2))?;
    // Time enough to receive more.
    pass(Duration::from_secs(1));
    same("leases and handlers", (judge.stats("orders")?.leased, driver.all("began").len()), (2, 2))?;
    gate.open()?;
    judge.acked_cleanly("orders", 8)
}

pub(super) fn keys(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    let settings = QueueSettings { key_by: Some("header:store".into()), key_max_leased: Some(2), ..Default::default() };
    judge.queue("orders", settings)?;
    let driver = stage.driver()?;
    for (key, store) in [("a", "big"), ("b", "big"), ("c", "big"), ("d", "big"), ("small", "small")] {
        let message = json!({"body": body(key, [json!({"gate": gate.0})]), "headers": {"store": store}});
        driver.ask(json!({"do": "send", "queue": "orders", "message": message}))?;
    }
    driver.ask(json!({"do": "work", "queue": "orders", "concurrency": 8}))?;
    ["a", "b", "small"].into_iter().try_for_each(|key| driver.event("began", key).map(drop))?;
    let stats = judge.stats("orders")?;
    same("leases and held messages", (stats.leased, stats.keys.map(|keys| keys.held_messages)), (3, Some(2)))?;
    gate.open()?;
    judge.acked_cleanly("orders", 5)
}

pub(super) fn child_process(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, gate) = (&stage.judge, stage.gate("gate"));
    judge.queues(&["orders", "sent"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    driver.ask(send("sent", "before"))?;
    judge.send("orders", body("running", [json!({"gate": gate.0})]))?;
    driver.event("began", "running")?;

    // Children that drew the same request ids, as each other or as their parent, would lose one of these equal messages.
    for _ in 0..2 {
        driver.ask(json!({"do": "send_from_child", "queue": "sent", "message": message("same")}))?;
    }
    driver.ask(send("sent", "same"))?;
    same("messages", judge.stats("sent")?.enqueued, 4)?;

    judge.send("orders", body("after", [json!({})]))?;
    gate.open()?;
    judge.acked_cleanly("orders", 2)?;
    ensure!(driver.all("failed").is_empty(), "expected the parent's worker to go on");
    same("handlers that ran", driver.events("began", "running").len(), 1)
}
