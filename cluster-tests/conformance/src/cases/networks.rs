//! Proxies, load balancers and addresses as they are.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::json;

use super::{body, send};
use crate::judge::signal;
use crate::proxy::{Proxy, StandIn};
use crate::stage::Stage;
use crate::tunnel::Tunnel;
use crate::wait::{same, until, within};

/// More than a connection through the proxy carries.
const WAITS: u32 = 120;
/// An SDK that relies on the timeouts of its attempts takes longer than this to give up a connection.
const GIVES_UP_WITHIN: Duration = Duration::from_secs(14);

pub(super) fn many_waits(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders"])?;
    judge.define("order", vec![signal("paid")])?;
    judge.start(("order", "o-1"), &json!({}))?;
    let driver = stage.driver()?;
    driver.ask(json!({"do": "wait_many", "definition": "order", "id": "o-1", "count": WAITS}))?;
    until("all waits to be open at once", || {
        let open = stage.proxy.seen().most_open_waits;
        (open >= WAITS).then_some(()).with_context(|| format!("at most {open} were"))
    })?;
    driver.ask(send("orders", "a"))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    judge.acked_cleanly("orders", 1)
}

pub(super) fn proxy_answers(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy) = (&stage.judge, &stage.proxy);
    judge.queues(&["orders"])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    let mut acks = 0;
    for stand_in in [StandIn::Http(404), StandIn::Http(403), StandIn::Grpc(8)] {
        let key = format!("{stand_in:?}");
        let gate = stage.gate(&key);
        judge.send("orders", body(&key, [json!({"gate": gate.0})]))?;
        driver.event("began", &key)?;
        proxy.answer_with(Some(stand_in));
        gate.open()?;
        until("a receive and an ack to get the proxy's answer", || {
            let answered = proxy.answered_itself();
            ensure!(["Receive", "Settle"].iter().all(|call| answered.contains(*call)), "{answered:?} got it");
            Ok(())
        })?;
        proxy.answer_with(None);
        acks += 1;
        judge.acked_cleanly("orders", acks)?;
    }
    judge.send("orders", body("last", []))?;
    judge.acked_cleanly("orders", acks + 1)
}

pub(super) fn silent_connection(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders", "sent"])?;
    let nodes = Proxy::with_one_port(stage.world)?;
    let service = Tunnel::start(stage.world, "127.0.0.1", &nodes.addresses()[0])?;
    let driver = stage.driver_with(json!({"addresses": [service.address()]}))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    driver.ask(send("orders", "before"))?;
    judge.acked_cleanly("orders", 1)?;

    service.go_silent();
    let silent_since = Instant::now();
    driver.tell(&send("sent", "after"))?;
    judge.send("orders", body("after", []))?;
    let (mut sent, mut began) = (None, None);
    within(GIVES_UP_WITHIN, "the send and the worker to go on", || {
        if judge.stats("sent")?.enqueued > 0 {
            sent.get_or_insert(silent_since.elapsed());
        }
        if !driver.events("began", "after").is_empty() {
            began.get_or_insert(silent_since.elapsed());
        }
        sent.and(began).with_context(|| format!("the send came after {sent:?}, and the handler after {began:?}"))
    })?;
    eprintln!(
        "{}: a send stood still for {:.1?}, and an idle worker for {:.1?}",
        judge.namespace,
        sent.unwrap_or_default(),
        began.unwrap_or_default()
    );
    ensure!(driver.reply()?.get("ok").is_some(), "expected the send to succeed");
    same("messages", judge.stats("sent")?.enqueued, 1)?;
    judge.acked_cleanly("orders", 2)
}

pub(super) fn ipv6(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["orders"])?;
    let nodes = Proxy::with_one_port(stage.world)?;
    let service = Tunnel::start(stage.world, "::1", &nodes.addresses()[0])?;
    let driver = stage.driver_with(json!({"addresses": [service.address()]}))?;
    driver.ask(send("orders", "a"))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    stage.judge.acked_cleanly("orders", 1)
}
