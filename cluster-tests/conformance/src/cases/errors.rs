//! Calls that fail: the error says whether anything happened.

use anyhow::{Context as _, ensure};
use serde_json::json;
use ticketrail_proto::v1::QueueSettings;

use super::{message, send};
use crate::proxy::{Answer, Loss};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn unavailable_or_unknown(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy) = (&stage.judge, &stage.proxy);
    judge.queues(&["orders"])?;
    proxy.set_open(false);
    let driver = stage.driver_with(json!({"timeout_ms": stage.lease_ms() * 3 / 2}))?;
    same("without a connection", driver.fails(send("orders", "a"))?, ["unavailable", ""])?;

    proxy.set_open(true);
    // On a busy machine, a JVM's first connection can take the whole deadline, and then no attempt reaches a node.
    until("a connection", || driver.ask(send("other", "first")))?;
    proxy.lose(Answer::Write, Loss::CutAll);
    let [kind, _] = driver.fails(send("orders", "b"))?;
    same("without any answer", kind, "unknown")?;
    ensure!(proxy.seen().lost > 0, "expected the send to reach a node");
    same("messages after all those attempts", judge.stats("orders")?.enqueued, 1)
}

pub(super) fn silent_handshake(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy) = (&stage.judge, &stage.proxy);
    judge.queues(&["orders"])?;
    let driver = stage.driver_with(json!({"timeout_ms": 2_000}))?;
    until("a connection", || driver.ask(send("other", "first")))?;
    proxy.set_open(false);
    // The client notices that its connection is gone.
    driver.fails(send("other", "lost"))?;
    proxy.hold_handshakes(true);
    proxy.set_open(true);
    same("a send that runs out of time while it connects", driver.fails(send("orders", "a"))?, ["unavailable", ""])?;

    proxy.hold_handshakes(false);
    until("a connection", || driver.ask(send("other", "last")))?;
    same("messages of that send", judge.stats("orders")?.enqueued, 0)
}

pub(super) fn full_queue(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy) = (&stage.judge, &stage.proxy);
    judge.queue("orders", QueueSettings { max_depth: Some(1), ..Default::default() })?;
    judge.send("orders", "{}")?;

    let patient = stage.driver()?;
    patient.tell(&send("orders", "waits"))?;
    until("a refused attempt", || (proxy.seen().writes > 0).then_some(()).context("none came"))?;
    judge.ack(&judge.receive("orders")?)?;
    let reply = patient.reply()?;
    ensure!(reply.get("ok").is_some(), "expected a send that waits for room, but got {reply}");

    let hasty = stage.driver_with(json!({"timeout_ms": 3_000}))?;
    // On a busy machine, a JVM's first connection can take all of that time. This case is about the calls after it.
    until("a connection", || hasty.ask(send("other", "first")))?;
    let nemesis = &stage.world.nemesis;
    same("at the deadline", nemesis.undisturbed(|| hasty.fails(send("orders", "a")))?, ["refused", "QUEUE_FULL"])?;
    let many = json!({"do": "send_many", "queue": "orders", "messages": [message("b"), message("c")]});
    let results = json!({"results": [{"reason": "QUEUE_FULL"}, {"reason": "QUEUE_FULL"}]});
    same("many messages", nemesis.undisturbed(|| hasty.ask(many.clone()))?, results)?;
    same("messages", judge.stats("orders")?.enqueued, 2)
}

pub(super) fn wrong_token(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let driver = stage.driver_with(json!({"token": "a-token-that-nobody-has-ever-been-given"}))?;
    let (error, refusals) = stage.world.nemesis.undisturbed(|| {
        let before = stage.proxy.seen().unauthenticated;
        (driver.fails(send("orders", "a")), stage.proxy.seen().unauthenticated - before)
    });
    same("the error", error?, ["refused", "UNAUTHENTICATED"])?;
    same("attempts", refusals, 1)?;

    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    let failed = until("the worker to give up", || driver.all("failed").pop().context("it goes on"))?;
    same("the worker's error", &failed["error"]["reason"], "UNAUTHENTICATED")?;
    same("messages", stage.judge.stats("orders")?.enqueued, 0)
}

pub(super) fn untrusted_certificate(stage: &Stage<'_>) -> anyhow::Result<()> {
    let driver = stage.driver_with(json!({"ca_file": null, "timeout_ms": 1_500}))?;
    same("the error", driver.fails(send("orders", "a"))?, ["unavailable", ""])?;
    same("calls, each with the token", stage.proxy.seen().calls, 0)
}
