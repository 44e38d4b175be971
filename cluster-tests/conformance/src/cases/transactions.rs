//! One transaction in, one transaction out: the outbox, and processed markers.

use anyhow::ensure;
use serde_json::{Value, json};
use ticketrail_proto::v1::{NewMessage, SagaPhase, SagaStepState};

use super::{body, message, send};
use crate::inbox::Inbox;
use crate::judge::{self, signal};
use crate::relay::Relay;
use crate::stage::{Stage, with};
use crate::wait::{same, until};

fn on_saga(command: &str, id: &str, more: Value) -> Value {
    with(json!({"do": command, "definition": "order", "id": id}), more)
}

pub(super) fn outbox(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, trace) = (&stage.judge, "d4".repeat(16));
    let postgres = Inbox::open(stage.world).create_database(&judge.namespace)?;
    judge.queues(&["orders", "later"])?;
    judge.topic("events")?;
    judge.define("order", vec![signal("paid"), signal("shipped")])?;
    let driver = stage.driver_with(json!({"hooks": true}))?;
    for _ in 0..2 {
        driver.ask(json!({"do": "install", "postgres": postgres}))?;
    }
    let traced = |call| with(call, json!({"traceparent": format!("00-{trace}-00f067aa0ba902b7-01")}));
    let calls = |id: &str| {
        let options = json!({"group": "table-7", "priority": 7, "headers": {"tenant": "é"}});
        let delayed = json!({"delay_ms": 3_600_000, "dedup_id": id, "max_attempts": 3});
        json!([
            traced(json!({"do": "send", "queue": "orders", "message": with(message(id), options)})),
            {"do": "send", "queue": "later", "message": with(message(id), delayed)},
            {"do": "publish", "topic": "events", "event": {"body": {"key": id}, "type": "Placed", "id": id, "aggregate_id": id}},
            traced(on_saga("start", id, json!({"input": {"key": id}, "headers": {"tenant": "t"}, "priority": 8}))),
            on_saga("signal", id, json!({"step": "paid", "output": {"receipt": "r-1"}})),
            on_saga("cancel", id, json!({"reason": "sold out"})),
        ])
    };
    let before = stage.proxy.seen().calls;
    driver.ask(json!({"do": "outbox", "postgres": postgres, "calls": calls("never"), "end": "rollback"}))?;
    driver.ask(json!({"do": "outbox", "postgres": postgres, "calls": calls("o-1"), "end": "commit"}))?;
    same("calls to the cluster", stage.proxy.seen().calls, before)?;
    let rows = "SELECT count(*) FROM ticketrail_outbox WHERE (queue, aggregate, type) IN (('@queue orders', 'table-7', 'send'), \
                ('@topic events', 'o-1', 'publish'), ('@saga order', 'o-1', 'start'), ('@saga order', 'o-1', 'signal'), \
                ('@saga order', 'o-1', 'cancel')) OR (queue = '@queue later' AND aggregate IS NULL)";
    same("rows as the specification has them", Inbox::open_in(stage.world, &judge.namespace)?.count(rows)?, 6)?;

    let _relay = Relay::start(stage)?;
    let saga = until("the saga to be cancelled", || {
        let saga = judge.saga(("order", "o-1"))?;
        same("its phase", saga.phase(), SagaPhase::Compensated).map(|()| saga)
    })?;
    same("its input and priority", (judge::json(&saga.input), saga.priority), (json!({"key": "o-1"}), Some(8)))?;
    same(
        "its signal",
        (saga.steps[0].state(), judge::json(&saga.steps[0].output)),
        (SagaStepState::Done, json!({"receipt": "r-1"})),
    )?;
    same("the reason", saga.failure.unwrap_or_default().text, "sold out")?;
    let sent = judge.receive("orders")?.message.unwrap_or_default();
    same("the body", (judge::json(&sent.body), &*sent.content_type), (json!({"key": "o-1"}), "application/json"))?;
    same("group and priority", (&*sent.group, sent.priority), ("table-7", 7))?;
    for (headers, tenant, hooked) in
        [(&sent.headers, "é", "send orders outbox"), (&saga.headers, "t", "start order outbox")]
    {
        let header = |name: &str| headers.get(name).map_or("", String::as_str);
        same("the headers", [header("tenant"), header("hooked")], [tenant, hooked])?;
        ensure!(header("traceparent").contains(&trace), "expected the trace {trace}, but got {headers:?}");
    }
    let copy = judge.receive("events")?.message.unwrap_or_default();
    for (headers, destination) in [(&sent.headers, " orders"), (&copy.headers, " events")] {
        let row = headers.get("ticketrail-row").and_then(|row| row.get(36..));
        same("what follows the UUID of its row", row, Some(destination))?;
    }
    same("the event", [copy.r#type, copy.group, copy.event.unwrap_or_default().event_id], ["Placed", "o-1", "o-1"])?;
    let again = driver
        .ask(json!({"do": "send", "queue": "later", "message": with(message("o-1"), json!({"dedup_id": "o-1"}))}))?;
    let delayed = judge.message(again["id"].as_str().unwrap_or_default())?;
    same(
        "the delayed message",
        (judge.stats("later")?.delayed, delayed.retry.unwrap_or_default().max_attempts),
        (1, Some(3)),
    )?;
    ensure!(judge.saga(("order", "never")).is_err(), "a saga of a transaction that was rolled back has started");
    same(
        "messages",
        [judge.stats("orders")?.enqueued, judge.stats("later")?.enqueued, judge.stats("events")?.enqueued],
        [1; 3],
    )
}

pub(super) fn bad_input(stage: &Stage<'_>) -> anyhow::Result<()> {
    let postgres = Inbox::open(stage.world).create_database(&stage.judge.namespace)?;
    let driver = stage.driver()?;
    let fails = |call: Value, end: &str, cause: &str| {
        driver.tell(&json!({"do": "outbox", "postgres": postgres, "calls": [call], "end": end}))?;
        let reply = driver.reply()?;
        let text = reply["error"]["text"].as_str().unwrap_or_default().to_lowercase();
        ensure!(text.contains(cause), "expected an error about {cause}, but got {reply}");
        Ok(())
    };
    fails(send("orders", "a"), "commit", "ticketrail_outbox")?;
    driver.ask(json!({"do": "install", "postgres": postgres}))?;
    fails(send("orders", "a"), "closed", "transaction")?;
    // A driver that begins the next transaction by itself has no error to give, and rolls the new transaction back.
    let calls = [send("orders", "a")];
    driver.tell(&json!({"do": "outbox", "postgres": postgres, "calls": calls, "end": "raw_rollback"}))?;
    let reply = driver.reply()?;
    let error = reply["error"]["text"].as_str().map(str::to_lowercase);
    ensure!(error.is_none_or(|text| text.contains("transaction")), "expected an error about the transaction: {reply}");
    let sending = |options| json!({"do": "send", "queue": "orders", "message": with(message("a"), options)});
    for (call, cause) in [
        (sending(json!({"pad": 1 << 20})), "1048576"),
        (sending(json!({"group": "é".repeat(129)})), "group"),
        (sending(json!({"dedup_id": "x".repeat(257)})), "dedup"),
        (sending(json!({"group": "line\nbreak"})), "group"),
        (sending(json!({"dedup_id": "a\ttab"})), "dedup"),
        (sending(json!({"priority": 10})), "priority"),
        (sending(json!({"max_attempts": 101})), "attempts"),
        (sending(json!({"delay_ms": 367 * 86_400_000_u64})), "delay"),
        (sending(json!({"headers": {"large": "x".repeat(16 << 10)}})), "headers"),
        (send("two words", "a"), "queue"),
        (on_saga("start", "line\nbreak", json!({"input": {}})), "id"),
        (on_saga("start", "o-1", json!({"input": {}, "deadline_ms": 1_000})), "deadline"),
        (on_saga("signal", "o-1", json!({"step": "paid", "output": {"text": "x".repeat(64 << 10)}})), "output"),
        (on_saga("cancel", "o-1", json!({"reason": "x".repeat(513)})), "reason"),
    ] {
        fails(call, "commit", cause)?;
    }
    same(
        "rows",
        Inbox::open_in(stage.world, &stage.judge.namespace)?.count("SELECT count(*) FROM ticketrail_outbox")?,
        0,
    )
}

pub(super) fn marker(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, name) = (&stage.judge, &stage.judge.namespace);
    let postgres = Inbox::open(stage.world).create_database(name)?;
    let (inbox, driver) = (Inbox::open_in(stage.world, name)?, stage.driver()?);
    judge.queue("orders", ticketrail_proto::v1::QueueSettings { max_attempts: Some(1), ..Default::default() })?;
    judge.queues(&["direct"])?;
    driver.ask(json!({"do": "install", "postgres": postgres}))?;
    inbox.execute(
        "CREATE TABLE effects (key text); INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES \
         ('|old', 'done', now() - interval '31 days'), ('|young', 'done', now() - interval '29 days'), \
         ('shop|order|pay|do|old', 'done', now() - interval '31 days')",
    )?;
    // The transaction commits, but the ack is refused for as long as its topic is missing.
    let commit = json!({"publish": [{"topic": "late", "event": {"body": {}, "type": "Credited"}}]});
    let done = judge.send("orders", body("done", [json!({"output": {"points": 7}, "commit": commit})]))?;
    let failing = judge.send("orders", body("fails", [json!({"then": "throw", "text": "a bug", "progress": 1})]))?;
    let enqueued_at = judge.message(&done)?.message.and_then(|message| message.enqueued_at).unwrap_or_default();
    driver.ask(json!({"do": "work", "queue": "orders", "postgres": postgres}))?;
    same("the refusal", judge.failed(&done, 1)?.history[0].code.as_str(), "TOPIC_NOT_FOUND")?;
    judge.failed(&failing, 1)?;
    same("effects", (inbox.effects("done")?, inbox.effects("fails")?), (1, 0))?;
    let millis = enqueued_at.seconds * 1_000 + i64::from(enqueued_at.nanos / 1_000_000);
    same("the marker", inbox.read(&format!("|{name}|orders|{done}|{millis}"))?.state, "done")?;

    judge.topic("late")?;
    judge.redrive("orders.dlq")?;
    same("the first output", judge::json(&judge.output(&done)?), json!({"points": 7}))?;
    judge.failed(&failing, 2)?;
    same(
        "runs, effects and events",
        (driver.events("began", "done").len(), inbox.effects("done")?, judge.stats("late")?.enqueued),
        (1, 1, 1),
    )?;
    let again = driver.events("began", "fails").pop().unwrap_or_default();
    same("the progress of work that was rolled back", &again["progress"], &Value::Null)?;
    until("the old marker to be deleted", || same("it", inbox.read("|old").is_ok(), false))?;
    inbox.read("|young").and(inbox.read("shop|order|pay|do|old"))?;
    let direct = judge.send("orders", body("direct", [json!({"direct": "direct"})]))?;
    let text = judge.failed(&direct, 1)?.history[0].text.clone();
    anyhow::ensure!(text.contains("inside a transaction"), "expected the refusal of a direct call, but got {text:?}");
    same("its messages and effects", (judge.stats("direct")?.enqueued, inbox.effects("direct")?), (0, 0))
}

pub(super) fn resent(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, name) = (&stage.judge, &stage.judge.namespace);
    let postgres = Inbox::open(stage.world).create_database(name)?;
    let (inbox, driver) = (Inbox::open_in(stage.world, name)?, stage.driver()?);
    judge.queues(&["orders"])?;
    driver.ask(json!({"do": "install", "postgres": postgres}))?;
    inbox.execute("CREATE TABLE effects (key text)")?;
    driver.ask(json!({"do": "work", "queue": "orders", "postgres": postgres}))?;
    let send = |key: &str, row: &str, copy: u8| {
        let body = body(key, [json!({"output": {"copy": copy}})]).to_string().into();
        let headers = [("ticketrail-row".to_owned(), row.to_owned())].into();
        let id = judge.enqueue("orders", NewMessage { body, headers, ..Default::default() })?;
        anyhow::Ok(judge::json(&judge.output(&id)?)["copy"].clone())
    };
    // The header of the last two is that of another queue, whose worker has passed it on.
    for (key, row, second, effects) in
        [("a", "u-1 orders", 1, 1), ("b", "u-2 orders", 1, 1), ("passed-on", "u-3 elsewhere", 2, 2)]
    {
        same(&format!("the outputs of {key}"), [send(key, row, 1)?, send(key, row, 2)?], [1, second])?;
        same(&format!("the effects of {key}"), inbox.effects(key)?, effects)?;
    }
    same("the row's marker", inbox.read(&format!("|{name}|orders|u-1"))?.state, "done")?;
    same("the row's header in a handler", &driver.event("began", "a")?["headers"]["ticketrail-row"], &Value::Null)
}
