//! The calls of a client, when nothing goes wrong.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_proto::v1::{self, MessageState, SagaStepState};

use super::{enqueue, message, send};
use crate::judge::{self, signal, step};
use crate::stage::{Stage, with};
use crate::wait::same;

pub(super) fn sends(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, stage.driver()?);
    judge.queues(&["orders", "next"])?;
    judge.topic("events")?;
    judge.define("order", vec![signal("paid")])?;

    let body = json!({"key": "Käse <&> 注文 🧀\n", "cents": 1_999, "lines": [null, true]});
    let options = json!({
        "body": body, "delay_ms": 3_600_000, "group": "table-7", "dedup_id": "o-1", "priority": 0, "headers": {"tenant": "é"},
    });
    let command = json!({"do": "send", "queue": "orders", "message": options});
    let sent = driver.ask(command.clone())?;
    same("duplicate", &sent["duplicate"], false)?;
    let stored = judge.message(sent["id"].as_str().context("expected an id")?)?;
    same("state and dedup id", (stored.state(), stored.dedup_id.as_str()), (MessageState::Delayed, "o-1"))?;
    let v1::Message { body: bytes, content_type, group, priority, headers, .. } = stored.message.unwrap_or_default();
    same("body", judge::json(&bytes), body)?;
    same("content type, group, priority", (&*content_type, &*group, priority), ("application/json", "table-7", 0))?;
    same("headers", json!(headers), json!({"tenant": "é"}))?;
    same("the second send", driver.ask(command)?, json!({"id": sent["id"], "duplicate": true}))?;

    let many =
        driver.ask(json!({"do": "send_many", "queue": "orders", "messages": [message("a"), options, message("b")]}))?;
    let results = many["results"].as_array().context("expected results")?;
    same(
        "duplicates",
        Value::from_iter(results.iter().map(|one| one["duplicate"].clone())),
        json!([false, true, false]),
    )?;
    let first = judge.receive("orders")?.message.unwrap_or_default();
    same("the first id and priority", (json!(first.id), first.priority), (results[0]["id"].clone(), 4))?;

    let event = json!({"body": {"key": "e"}, "type": "OrderPlaced", "id": "e-1", "aggregate_id": "o-1"});
    driver.ask(json!({"do": "publish", "topic": "events", "event": event}))?;
    let copy = judge.receive("events")?.message.unwrap_or_default();
    same(
        "the event",
        [copy.r#type, copy.group, copy.event.unwrap_or_default().event_id],
        ["OrderPlaced", "o-1", "e-1"],
    )?;

    let commit = |topic: &str| {
        let publish = json!([{"topic": topic, "event": {"body": {"key": "e"}, "type": "OrderPaid"}}]);
        let start = json!([{"definition": "order", "id": "o-1", "input": {"key": "o-1"}}]);
        with(enqueue("next"), json!({"do": "commit", "publish": publish, "start": start}))
    };
    same("a commit with a wrong part", driver.fails(commit("nowhere"))?, ["refused", "TOPIC_NOT_FOUND"])?;
    ensure!(
        judge.stats("next")?.enqueued == 0 && judge.saga(("order", "o-1")).is_err(),
        "a refused commit had an effect"
    );
    driver.ask(commit("events"))?;
    same("messages and events", (judge.stats("next")?.enqueued, judge.stats("events")?.enqueued), (1, 2))?;
    same("the saga's input", judge::json(&judge.saga(("order", "o-1"))?.input), json!({"key": "o-1"}))
}

/// The caller of a cancel can tell a saga that is undone from a marked one, which is only stuck.
pub(super) fn cancel_result(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, stage.driver()?);
    judge.define("order", vec![signal("paid")])?;
    let on = |command: &str, id: &str, more| with(json!({"do": command, "definition": "order", "id": id}), more);
    driver.ask(on("start", "plain", json!({"input": {}})))?;
    driver.ask(on("start", "marked", json!({"input": {}, "headers": {"ticketrail-resent": "true"}})))?;
    for (id, phase, never_started) in
        [("plain", "compensated", false), ("marked", "running", false), ("unknown", "compensated", true)]
    {
        let result = json!({"phase": phase, "never_started": never_started});
        same(
            &format!("the cancel of the {id} saga"),
            driver.ask(on("cancel", id, json!({"reason": "sold out"})))?,
            result,
        )?;
    }
    Ok(())
}

pub(super) fn sagas(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, stage.driver()?);
    judge.define("order", vec![v1::SagaStep { status: "PAID".to_owned(), ..signal("paid") }])?;
    let on = |command: &str, id: &str, more| with(json!({"do": command, "definition": "order", "id": id}), more);

    let start = on("start", "o-1", json!({"input": {"key": "o-1"}, "headers": {"tenant": "t"}, "priority": 7}));
    same("the first start", &driver.ask(start.clone())?["already_started"], false)?;
    same("the second start", &driver.ask(start)?["already_started"], true)?;
    let other = on("start", "o-1", json!({"input": {"key": "other"}}));
    same("a start with another input", driver.fails(other)?, ["refused", "SAGA_EXISTS"])?;
    let saga = judge.saga(("order", "o-1"))?;
    same("headers and priority", json!([saga.headers, saga.priority]), json!([{"tenant": "t"}, 7]))?;

    same("a wait that ends first", driver.ask(on("wait", "o-1", json!({"timeout_ms": 300})))?, json!({}))?;
    driver.ask(on("signal", "o-1", json!({"step": "paid", "output": {"receipt": "r-1"}})))?;
    let result = json!({"phase": "completed", "status": "PAID", "outputs": {"paid": {"receipt": "r-1"}}});
    same("the result", driver.ask(on("wait", "o-1", json!({"timeout_ms": 30_000})))?, result)?;
    same("a late cancel", driver.fails(on("cancel", "o-1", json!({"reason": "late"})))?, ["refused", "TOO_LATE"])?;

    driver.ask(on("start", "o-2", json!({"input": {"key": "o-2"}})))?;
    driver.ask(on("cancel", "o-2", json!({"reason": "sold out"})))?;
    let events = judge.saga(("order", "o-2"))?.events;
    ensure!(events.iter().any(|event| event.text == "sold out"), "expected the reason, but the events are {events:?}");

    // This saga ends while the SDK waits.
    judge.start(("order", "o-3"), &json!({}))?;
    let calls = stage.proxy.seen().calls;
    driver.tell(&on("wait", "o-3", json!({"timeout_ms": 40_000})))?;
    crate::wait::until("a call", || (stage.proxy.seen().calls > calls).then_some(()).context("none came"))?;
    judge.cancel(("order", "o-3"))?;
    let result = json!({"phase": "compensated", "status": "CANCELLED", "outputs": {}});
    same("the result", driver.reply()?, json!({"ok": result}))?;
    same(
        "a wait for no saga",
        driver.fails(on("wait", "o-4", json!({"timeout_ms": 30_000})))?,
        ["refused", "SAGA_NOT_FOUND"],
    )
}

pub(super) fn client_certificate(stage: &Stage<'_>) -> anyhow::Result<()> {
    let driver = stage.driver_with_certificate()?;
    driver.ask(send("orders", "a"))?;
    // A worker may have connections of its own.
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    stage.judge.acked_cleanly("orders", 1)
}

pub(super) fn traces(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.define("order", vec![step("cook", "orders", "")])?;
    let driver = stage.worker(json!({"do": "work", "queue": "orders"}))?;
    let start = json!({"do": "start", "definition": "order", "id": "o-1", "input": {"key": "started"}});
    for (key, command, trace) in
        [("sent", send("orders", "sent"), "a1".repeat(16)), ("started", start, "b2".repeat(16))]
    {
        driver.ask(with(command, json!({"traceparent": format!("00-{trace}-00f067aa0ba902b7-01")})))?;
        let began = driver.event("began", key)?;
        let header = began["headers"]["traceparent"].as_str().unwrap_or_default();
        ensure!(header.starts_with(&format!("00-{trace}-")), "expected the trace {trace} in a header, but got {began}");
        same("the handler's trace", &began["trace_id"], &json!(trace))?;
    }
    driver.ask(send("orders", "untraced"))?;
    let mut headers = driver.event("began", "untraced")?["headers"].take();
    // In a driver with a tracer provider, the producer span begins a trace of its own.
    let own = headers.as_object_mut().and_then(|headers| headers.remove("traceparent")).unwrap_or_default();
    let has_leaked = ["a1", "b2"].iter().any(|byte| own.as_str().is_some_and(|own| own.contains(&byte.repeat(16))));
    ensure!(!has_leaked, "expected none of the earlier traces outside a span, but got {own}");
    same("other headers outside a span", headers, json!({}))?;
    judge.step_is(("order", "o-1"), "cook", SagaStepState::Done).map(drop)
}
