//! Hooks, and the calls about single messages, queues and schedules.

use serde_json::{Value, json};
use ticketrail_proto::v1::schedule_settings::Target;

use super::{body, enqueue, message, send};
use crate::judge::{self, signal};
use crate::stage::{Stage, with};
use crate::wait::same;
use crate::world::JUDGE_TOKEN;

pub(super) fn hooks(stage: &Stage<'_>) -> anyhow::Result<()> {
    let judge = &stage.judge;
    judge.queues(&["orders", "sent", "next"])?;
    judge.topic("events")?;
    judge.define("order", vec![signal("paid"), signal("shipped")])?;
    let driver = stage.driver_with(json!({"hooks": true}))?;
    let hooked = |queue| {
        anyhow::Ok(judge.receive(queue)?.message.unwrap_or_default().headers.remove("hooked").unwrap_or_default())
    };
    let own = with(message("b"), json!({"headers": {"hooked": "its own"}}));
    driver.ask(json!({"do": "send_many", "queue": "sent", "messages": [message("a"), own]}))?;
    same("a batch", [hooked("sent")?, hooked("sent")?], ["send sent direct", "its own"])?;
    let publish = |topic| json!({"do": "publish", "topic": topic, "event": {"body": {}, "type": "Placed"}});
    driver.ask(publish("events"))?;
    same("an event", hooked("events")?, "publish events direct")?;
    same("a refusal", driver.fails(publish("nowhere"))?, ["refused", "TOPIC_NOT_FOUND"])?;
    driver.ask(with(enqueue("sent"), json!({"do": "commit"})))?;
    same("a commit", hooked("sent")?, "commit  direct")?;
    for (command, more) in
        [("start", json!({"input": {}})), ("signal", json!({"step": "paid"})), ("cancel", json!({"reason": ""}))]
    {
        driver.ask(with(json!({"do": command, "definition": "order", "id": "o-1"}), more))?;
    }
    same(
        "a start",
        judge.saga(("order", "o-1"))?.headers.get("hooked").map(String::as_str),
        Some("start order direct"),
    )?;

    let id = judge
        .send("orders", body("job", [json!({"then": "throw", "text": "a bug"}), json!({"commit": enqueue("next")})]))?;
    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    same("a handler's commit", hooked("next")?, "commit  ack")?;
    driver.stop()?;
    let told = |name: &str, fields: &[&str]| -> Value {
        driver.all(name).iter().map(|event| Value::from_iter(fields.iter().map(|field| event[field].clone()))).collect()
    };
    let sends = json!([
        ["send", 2, false],
        ["publish", 1, false],
        ["publish", 1, true],
        ["commit", 1, false],
        ["start", 1, false],
        ["signal", 1, false],
        ["cancel", 1, false],
        ["commit", 1, false],
    ]);
    same("what the send hook saw", told("sent", &["operation", "count", "failed"]), sends)?;
    same("what the handler hook saw", told("handled", &["id", "failed"]), json!([[id, true], [id, false]]))
}

pub(super) fn messages(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, stage.driver()?);
    judge.queues(&["orders"])?;
    let send_with = |body: Value, options| {
        let sent =
            driver.ask(json!({"do": "send", "queue": "orders", "message": with(json!({"body": body}), options)}))?;
        anyhow::Ok(sent["id"].clone())
    };
    let later = |dedup_id: &str| json!({"delay_ms": 3_600_000, "dedup_id": dedup_id});
    let quote = send_with(body("quote", [json!({"output": {"cents": 300}})]), later("quote"))?;
    let by_id = send_with(body("by id", []), later("by id"))?;
    send_with(body("by dedup id", []), later("reminder"))?;
    let fails = send_with(
        body("fails", [json!({"then": "retry", "code": "DOWN", "text": "no answer"})]),
        json!({"max_attempts": 2}),
    )?;
    driver.ask(send("orders", "plain"))?;
    let on = |command: &str, more| with(json!({"do": command, "queue": "orders"}), more);
    same(
        "the counts",
        driver.ask(on("counts", json!({})))?,
        json!({"ready": 2, "delayed": 3, "blocked": 0, "leased": 0}),
    )?;
    for (which, cancelled) in
        [(json!({"id": by_id}), true), (json!({"id": by_id}), false), (json!({"dedup_id": "reminder"}), true)]
    {
        same("a cancel", driver.ask(on("cancel_message", which))?, json!({"cancelled": cancelled}))?;
    }
    same(
        "a result that is not there yet",
        driver.ask(on("result", json!({"id": quote, "timeout_ms": 200})))?,
        json!({}),
    )?;
    same(
        "a message that is gone",
        driver.fails(on("reschedule", json!({"id": by_id, "delay_ms": 0})))?,
        ["refused", "MESSAGE_NOT_FOUND"],
    )?;

    driver.ask(json!({"do": "work", "queue": "orders"}))?;
    driver.ask(on("reschedule", json!({"dedup_id": "quote", "delay_ms": 0})))?;
    let result = |which| driver.ask(on("result", with(which, json!({"timeout_ms": 30_000}))));
    same("a result", result(json!({"dedup_id": "quote"}))?, json!({"output": {"cents": 300}}))?;
    same("a dead letter", result(json!({"id": fails}))?, json!({"code": "DOWN", "text": "no answer"}))?;
    same("its own attempts", judge.message(fails.as_str().unwrap_or_default())?.history.len(), 2)
}

pub(super) fn schedules(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, stage.driver_with(json!({"token": JUDGE_TOKEN}))?);
    judge.queues(&["reports"])?;
    let on = |verb: &str, more| with(json!({"do": "schedule", "name": "yearly", "verb": verb}), more);
    let put = |expression| {
        on(
            "put",
            json!({"expression": expression, "time_zone": "Europe/Berlin", "queue": "reports", "body": {"key": "r"}}),
        )
    };
    same("a wrong expression", driver.fails(put("often"))?, ["refused", "INVALID"])?;
    driver.ask(put("30 2 29 2 *"))?;
    let settings = judge.schedule("yearly")?.settings.unwrap_or_default();
    same("its times", [settings.expression, settings.time_zone], ["30 2 29 2 *", "Europe/Berlin"])?;
    same("its queue", matches!(settings.target, Some(Target::Enqueue(target)) if target.queue == "reports"), true)?;
    for (verb, paused) in [("pause", true), ("resume", false)] {
        driver.ask(on(verb, json!({})))?;
        same(verb, driver.ask(on("get", json!({})))?, json!({"expression": "30 2 29 2 *", "paused": paused}))?;
    }
    driver.ask(on("trigger", json!({})))?;
    same("its message", judge::json(&judge.receive("reports")?.message.unwrap_or_default().body), json!({"key": "r"}))?;
    same("the list", driver.ask(on("list", json!({})))?, json!({"names": ["yearly"]}))?;
    driver.ask(on("delete", json!({})))?;
    same("a deleted one", driver.fails(on("get", json!({})))?, ["refused", "SCHEDULE_NOT_FOUND"])
}
