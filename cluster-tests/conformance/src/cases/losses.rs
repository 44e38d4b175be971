//! Answers and leaders are lost: each change has one effect, and no message loses an attempt.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{anyhow, ensure};
use serde_json::{Value, json};
use ticketrail_poll::pass;

use super::{body, enqueue, message, send};
use crate::driver::Driver;
use crate::judge::signal;
use crate::nemesis::Fault;
use crate::proxy::{Answer, Loss};
use crate::stage::{Stage, with};
use crate::wait::{same, until};

/// The load: so many messages in a call, and the pause after it.
const BATCH: u64 = 5;
const PAUSE: Duration = Duration::from_millis(20);

pub(super) fn writes(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy, driver) = (&stage.judge, &stage.proxy, stage.driver()?);
    judge.topic("orders")?;
    judge.define("order", vec![signal("paid"), signal("packed")])?;
    let ask = |command: Value, loss| {
        proxy.lose(Answer::Write, loss);
        let reply = driver.ask(command)?;
        proxy.has_lost().map(|()| reply)
    };
    let sends = [
        (send("orders", "a"), Loss::Cut, 1),
        (json!({"do": "send_many", "queue": "orders", "messages": [message("b"), message("c")]}), Loss::Cut, 3),
        (json!({"do": "publish", "topic": "orders", "event": {"body": {"key": "d"}, "type": "Placed"}}), Loss::Cut, 4),
        (with(enqueue("orders"), json!({"do": "commit"})), Loss::Cut, 5),
        (send("orders", "e"), Loss::Silence, 6),
    ];
    for (command, loss, messages) in sends {
        let what = format!("messages after a lost answer to {}", command["do"]);
        ask(command, loss)?;
        same(&what, judge.stats("orders")?.enqueued, messages)?;
    }

    let on = |command: &str, more| with(json!({"do": command, "definition": "order", "id": "o-1"}), more);
    same("already started", &ask(on("start", json!({"input": {"key": "o-1"}})), Loss::Cut)?["already_started"], false)?;
    ask(on("signal", json!({"step": "paid"})), Loss::Cut)?;
    ask(on("cancel", json!({"reason": "sold out"})), Loss::Cut)?;
    same("the saga's status", judge.saga(("order", "o-1"))?.status, "CANCELLED")
}

pub(super) fn work(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy) = (&stage.judge, &stage.proxy);
    judge.queues(&["orders", "next"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "lease_ms": 30_000}))?;
    let losses = [
        ("receive", Answer::Deliveries, json!({})),
        ("ack", Answer::Settlement, json!({})),
        ("commit", Answer::Write, json!({"commit": enqueue("next")})),
    ];
    for ((key, answer, script), acks) in losses.into_iter().zip(1..) {
        proxy.lose(answer, Loss::Cut);
        judge.send("orders", body(key, [script]))?;
        proxy.has_lost()?;
        judge.acked_cleanly("orders", acks).map_err(|error| error.context(format!("after a lost {key}")))?;
    }

    proxy.lose(Answer::Settlement, Loss::Cut);
    judge.send("orders", body("retry", [json!({"then": "retry", "code": "BUSY", "text": "later"}), json!({})]))?;
    proxy.has_lost()?;
    judge.until_stats("orders", "4 acks", |stats| stats.acked == 4)?;
    driver.stop()?;
    same("failures and committed messages", (judge.stats("orders")?.failed, judge.stats("next")?.enqueued), (1, 1))?;
    same(
        "handlers that ran",
        ["receive", "ack", "commit", "retry"].map(|key| driver.events("began", key).len()),
        [1, 1, 1, 2],
    )
}

pub(super) fn leader(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": 16}))?;
    let (sent, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    // Messages that are sent from now on are handled.
    let goes_on = |when: &str| {
        let key = (sent.load(Ordering::SeqCst) + 4 * BATCH).to_string();
        until(&format!("sends and deliveries {when}"), || {
            ensure!(is_over.load(Ordering::SeqCst) || !driver.events("began", &key).is_empty(), "there are none");
            Ok(())
        })
    };
    let disturb = || {
        goes_on("at the start")?;
        for fault in [Fault::Kill, Fault::Freeze] {
            let _outage = stage.world.nemesis.strike(fault)?;
            goes_on(&format!("after {fault:?}"))?;
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let loaded = load(&driver, &sent, &is_over);
            is_over.store(true, Ordering::SeqCst);
            loaded
        });
        let disturbed = disturb();
        is_over.store(true, Ordering::SeqCst);
        load.join().map_err(|_| anyhow!("the load has panicked"))?.and(disturbed)
    })?;

    let sent = sent.into_inner();
    same("messages", stage.judge.stats("orders")?.enqueued, sent)?;
    stage.judge.acked_cleanly("orders", sent)?;
    driver.stop()?;
    let began = driver.all("began");
    let keys: BTreeSet<_> = began.iter().map(|event| event["key"].as_str()).collect();
    same("handlers that ran, and their messages", (began.len() as u64, keys.len() as u64), (sent, sent))
}

/// Sends messages whose keys count up from 0.
fn load(driver: &Driver, sent: &AtomicU64, is_over: &AtomicBool) -> anyhow::Result<()> {
    while !is_over.load(Ordering::SeqCst) {
        let first = sent.load(Ordering::SeqCst);
        let messages: Vec<_> = (first..first + BATCH).map(|n| message(&n.to_string())).collect();
        driver.ask(json!({"do": "send_many", "queue": "orders", "messages": messages}))?;
        sent.fetch_add(BATCH, Ordering::SeqCst);
        pass(PAUSE);
    }
    Ok(())
}
