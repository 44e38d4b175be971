//! Concurrent sends, publishes, starts and acks share calls, and each keeps its own fate.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_proto::v1::QueueSettings;

use super::limits::by_store;
use super::{body, send};
use crate::driver::Driver;
use crate::judge::{self, step};
use crate::proxy::{Answer, Loss, SPOILED};
use crate::stage::{Stage, with};
use crate::wait::{same, until};

/// The calls of one kind that are made at the same time.
const CALLS: usize = 48;
/// So many that some meet, although backoffs spread them over a second. The proxy still has a stream for each.
const MANY: usize = 90;
/// The most bytes of a merged request: its items, and a little for what surrounds them.
const MERGED_BYTES: usize = (256 + 8) << 10;

fn publish(key: usize) -> Value {
    json!({"do": "publish", "topic": "events", "event": {"body": {"key": key.to_string()}, "type": "Placed"}})
}

fn start(key: usize) -> Value {
    json!({"do": "start", "definition": "order", "id": format!("o-{key}"), "input": {"key": key.to_string()}})
}

fn send_with_id(queue: &str, key: usize, dedup_id: &str) -> Value {
    json!({"do": "send", "queue": queue, "message": {"body": {"key": key.to_string()}, "dedup_id": dedup_id}})
}

fn trace(key: usize) -> String {
    format!("00-{:032x}-", key + 1)
}

fn traced(call: Value, key: usize) -> Value {
    with(call, json!({"traceparent": format!("{}00f067aa0ba902b7-01", trace(key))}))
}

/// A driver that has a connection and a session. Each send, event and start adds one message to `orders`, `events` or `steps`.
fn prepare(stage: &Stage<'_>, connect: Value) -> anyhow::Result<Driver> {
    stage.judge.queues(&["orders", "steps"])?;
    stage.judge.topic("events")?;
    stage.judge.define("order", vec![step("cook", "steps", "")])?;
    let driver = stage.driver_with(connect)?;
    until("a connection", || driver.ask(send("other", "first")))?;
    Ok(driver)
}

fn begin(driver: &Driver, calls: impl IntoIterator<Item = Value>) -> anyhow::Result<()> {
    driver.tell(&json!({"do": "together", "calls": Vec::from_iter(calls)}))
}

fn results(driver: &Driver) -> anyhow::Result<Vec<Value>> {
    let reply = driver.reply()?;
    reply["ok"]["results"].as_array().cloned().with_context(|| format!("expected results, but got {reply}"))
}

/// The `ok` of each result.
fn succeeded<'a>(results: impl IntoIterator<Item = &'a Value>) -> anyhow::Result<Vec<Value>> {
    let ok = |result: &Value| result.get("ok").cloned().with_context(|| format!("expected success, but got {result}"));
    results.into_iter().map(ok).collect()
}

/// Makes the calls while no answer comes back, until `queue` has had so many `messages`.
fn with_slow_answers(
    stage: &Stage<'_>,
    driver: &Driver,
    calls: impl IntoIterator<Item = Value>,
    (queue, messages): (&str, usize),
) -> anyhow::Result<Vec<Value>> {
    stage.proxy.hold_writes(true);
    begin(driver, calls)?;
    stage.judge.until_stats(queue, &format!("{messages} messages"), |stats| stats.enqueued >= messages as u64)?;
    stage.proxy.hold_writes(false);
    let results = results(driver)?;
    same(&format!("messages in {queue}"), stage.judge.stats(queue)?.enqueued, messages as u64)?;
    Ok(results)
}

/// Waits until the calls with these indexes have ended.
fn have_ended(driver: &Driver, indexes: impl Iterator<Item = usize>) -> anyhow::Result<()> {
    let expected: BTreeSet<_> = indexes.map(|index| index as u64).collect();
    until("calls to end", || {
        let ended = driver.all("ended").iter().filter_map(|event| event["index"].as_u64()).collect();
        let open: Vec<_> = expected.difference(&ended).collect();
        ensure!(open.is_empty(), "these still wait: {open:?}");
        Ok(())
    })
}

pub(super) fn calls(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, prepare(stage, json!({}))?);
    let shared = |calls: Vec<Value>, queue| {
        let before = stage.proxy.seen().shared_results;
        let results = with_slow_answers(stage, &driver, calls, (queue, CALLS))?;
        ensure!(stage.proxy.seen().shared_results > before, "expected a shared call for {queue}, but each went alone");
        succeeded(&results)
    };

    // The last one repeats the dedup id of the one before it.
    let keys = || (0..CALLS).chain([CALLS - 1]);
    let sent =
        shared(keys().map(|key| traced(send_with_id("orders", key, &key.to_string()), key)).collect(), "orders")?;
    same("duplicates", sent.iter().filter(|sent| sent["duplicate"] == true).count(), 1)?;
    for (key, sent) in keys().zip(&sent) {
        let message = judge.message(sent["id"].as_str().context("expected an id")?)?.message.unwrap_or_default();
        same("the body under a send's id", judge::json(&message.body), json!({"key": key.to_string()}))?;
        let header = message.headers.get("traceparent").cloned().unwrap_or_default();
        ensure!(
            header.starts_with(&trace(key)),
            "expected the trace {} in its message, but got {header:?}",
            trace(key)
        );
    }

    shared((0..CALLS).map(publish).collect(), "events")?;

    let is_early = |key: &usize| key % 16 == 15;
    (0..CALLS).filter(is_early).try_for_each(|key| driver.ask(traced(start(key), key)).map(drop))?;
    let started = shared((0..CALLS).map(|key| traced(start(key), key)).collect(), "steps")?;
    for (key, started) in started.iter().enumerate() {
        same(&format!("whether o-{key} had started"), &started["already_started"], is_early(&key))?;
        let header = judge.saga(("order", &format!("o-{key}")))?.headers.remove("traceparent").unwrap_or_default();
        ensure!(header.starts_with(&trace(key)), "expected the trace {} in its saga, but got {header:?}", trace(key));
    }
    same("shared calls without the number of their items", stage.proxy.seen().uncounted, 0)
}

pub(super) fn refusals(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, driver) = (&stage.judge, prepare(stage, json!({}))?);
    let is_bad = |key: &usize| key % 8 == 7;
    let (bad, good): (Vec<_>, Vec<_>) = (0..CALLS).partition(is_bad);

    // The server refuses a whole call that has such an id.
    let id = |key| if is_bad(&key) { "x".repeat(300) } else { key.to_string() };
    let calls = (0..CALLS).map(|key| send_with_id("orders", key, &id(key)));
    let sent = with_slow_answers(stage, &driver, calls, ("orders", good.len()))?;
    succeeded(good.iter().map(|key| &sent[*key]))?;
    for key in &bad {
        same("a bad message", &sent[*key]["error"]["reason"], "INVALID")?;
    }

    // If that answer is lost, the same answer to the repeat proves that nothing has happened.
    judge.queues(&["again"])?;
    stage.proxy.lose(Answer::SharedInvalid, Loss::Cut);
    let calls =
        (0..CALLS).map(|key| send_with_id("again", key, &key.to_string().repeat(if key % 2 == 0 { 1 } else { 300 })));
    succeeded(with_slow_answers(stage, &driver, calls, ("again", CALLS / 2))?.iter().step_by(2))?;
    stage.proxy.has_lost()?;

    bad.iter().try_for_each(|key| judge.start(("order", &format!("o-{key}")), &json!({"key": "another"})))?;
    let started = with_slow_answers(stage, &driver, (0..CALLS).map(start), ("steps", CALLS))?;
    succeeded(good.iter().map(|key| &started[*key]))?;
    for key in &bad {
        same("a start with another input", &started[*key]["error"]["reason"], "SAGA_EXISTS")?;
    }

    // Beside the sends that wait for room are duplicates, which need none, and sends to another queue.
    judge.queue("full", QueueSettings { max_depth: Some(6), ..Default::default() })?;
    let driver = stage.driver()?;
    (0..6).try_for_each(|key| driver.ask(send_with_id("full", key, &key.to_string())).map(drop))?;
    let call = |key| match key {
        key if is_bad(&key) => send_with_id("full", key, &key.to_string()),
        key if key % 2 == 0 => send_with_id("full", key, "0"),
        key => send("free", &key.to_string()),
    };
    begin(&driver, (0..CALLS).map(call))?;
    have_ended(&driver, good.iter().copied())?;
    same("calls that have ended while the queue is full", driver.all("ended").len(), good.len())?;
    (0..6).try_for_each(|_| judge.ack(&judge.receive("full")?))?;
    succeeded(&results(&driver)?)?;
    same("messages in the full queue", judge.stats("full")?.enqueued, 6 + bad.len() as u64)
}

pub(super) fn full_key(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queue("orders", QueueSettings { key_max_depth: Some(1), ..by_store() })?;
    let driver = stage.driver()?;
    // The first ones would take all places of calls in flight.
    let waits = |key: &usize| *key < 8 || key % 4 == 3;
    let call = |key: usize| {
        let store = if waits(&key) { "full".to_owned() } else { key.to_string() };
        json!({"do": "send", "queue": "orders", "message": {"body": {"key": store}, "headers": {"store": store}}})
    };
    driver.ask(call(0))?;
    begin(&driver, (0..CALLS).map(call))?;
    let others = || (0..CALLS).filter(|key| !waits(key));
    have_ended(&driver, others())?;
    same("calls that have ended while a key is full", driver.all("ended").len(), others().count())?;
    same("messages", stage.judge.stats("orders")?.enqueued, 1 + others().count() as u64)
}

fn merged_within_limit(stage: &Stage<'_>) -> anyhow::Result<()> {
    let largest = stage.proxy.seen().largest_request;
    ensure!(largest <= MERGED_BYTES, "expected requests of at most {MERGED_BYTES} bytes, but one had {largest}");
    Ok(())
}

pub(super) fn sizes(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy, driver) = (&stage.judge, &stage.proxy, prepare(stage, json!({}))?);
    let large = |queue: &str, bytes| send(queue, &"x".repeat(bytes));
    succeeded(&with_slow_answers(stage, &driver, vec![large("orders", 20_000); CALLS], ("orders", CALLS))?)?;
    merged_within_limit(stage)?;

    // One fits, and two do not. If a connection breaks first, the outcome is rightly unknown.
    proxy.limit_size(3_000);
    let mut round = 0;
    stage.world.nemesis.undisturbed(|| {
        round += 1;
        let (queue, before) = (format!("split-{round}"), proxy.seen().too_large);
        judge.queues(&[&queue])?;
        proxy.hold_writes(true);
        begin(&driver, vec![large(&queue, 2_000); CALLS])?;
        until("a call that is too large", || (proxy.seen().too_large > before).then_some(()).context("none came"))?;
        proxy.hold_writes(false);
        succeeded(&results(&driver)?)?;
        same("messages", judge.stats(&queue)?.enqueued, CALLS as u64)
    })?;
    stage.world.nemesis.undisturbed(|| {
        let before = proxy.seen().too_large;
        let [kind, _] = driver.fails(large("orders", 4_000))?;
        same(
            "the error and the attempts of a send that is too large",
            (&*kind, proxy.seen().too_large - before),
            ("refused", 1),
        )
    })
}

pub(super) fn acks(stage: &Stage<'_>) -> anyhow::Result<()> {
    const JOBS: usize = 24;
    let judge = &stage.judge;
    judge.queues(&["orders"])?;
    // An ack that fails is not made up for by another delivery.
    let driver = stage.worker(json!({"do": "work", "queue": "orders", "concurrency": JOBS, "lease_ms": 600_000}))?;
    let end_together = |key: &str, outputs: Vec<Value>| {
        let gate = stage.gate(key);
        for output in outputs {
            judge.send("orders", body(key, [json!({"gate": gate.0, "output": output})]))?;
        }
        until("all handlers", || same("handlers", driver.events("began", key).len(), JOBS))?;
        gate.open()
    };
    let outputs = |bytes| vec![json!({"text": "x".repeat(bytes)}); JOBS];
    end_together("large", outputs(16_000))?;
    judge.acked_cleanly("orders", JOBS as u64)?;
    merged_within_limit(stage)?;

    // Four fit into a request, and the server finds one invalid.
    stage.proxy.limit_size(5_000);
    let mut outputs = outputs(1_000);
    outputs[JOBS / 2] = json!({SPOILED: true});
    end_together("split", outputs)?;
    judge.until_stats("orders", "all valid acks", |stats| stats.acked == 2 * JOBS as u64 - 1).map(drop)
}

pub(super) fn losses(stage: &Stage<'_>) -> anyhow::Result<()> {
    let driver = prepare(stage, json!({}))?;
    stage.judge.queues(&["later"])?;
    let plain = |key: usize| send("orders", &key.to_string());
    for (call, queue) in [(plain as fn(usize) -> Value, "orders"), (publish, "events"), (start, "steps")] {
        stage.proxy.lose(Answer::SharedWrite, Loss::Cut);
        let done = succeeded(&with_slow_answers(stage, &driver, (0..CALLS).map(call), (queue, CALLS))?)?;
        stage.proxy.has_lost()?;
        same(
            "starts that found their own saga",
            done.iter().filter(|done| done["already_started"] == true).count(),
            0,
        )?;
    }

    let proxy = &stage.proxy;
    let hasty = stage.driver_with(json!({"timeout_ms": 1_000}))?;
    proxy.set_open(false);
    // By the end of this, the other client has noticed that its connection is gone.
    hasty.fails(send("other", "lost"))?;
    let before = proxy.seen().shared_results;
    begin(&driver, (0..MANY).map(|key| send("later", &key.to_string())))?;
    hasty.fails(send("other", "lost"))?;
    proxy.hold_writes(true);
    proxy.set_open(true);
    stage.judge.until_stats("later", "all messages", |stats| stats.enqueued >= MANY as u64)?;
    proxy.hold_writes(false);
    succeeded(&results(&driver)?)?;
    ensure!(
        proxy.seen().shared_results > before,
        "expected sends that have met an outage to gather again, as docs/reference/sdks.md says, but each went alone"
    );
    same("messages after an outage", stage.judge.stats("later")?.enqueued, MANY as u64)
}

pub(super) fn deadlines(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, proxy, driver) = (&stage.judge, &stage.proxy, prepare(stage, json!({}))?);
    let is_hasty = |key: &usize| key % 3 == 2;
    let call =
        |key| with(send_with_id("orders", key, &key.to_string()), json!({"cancel_ms": is_hasty(&key).then_some(300)}));
    proxy.hold_writes(true);
    begin(&driver, (0..CALLS).map(call))?;
    have_ended(&driver, (0..CALLS).filter(is_hasty))?;
    proxy.hold_writes(false);
    for (key, result) in results(&driver)?.iter().enumerate() {
        let field = if is_hasty(&key) { &result["cancelled"] } else { &result["ok"]["duplicate"] };
        same(&format!("call {key}, whose result is {result}"), field, is_hasty(&key))?;
    }

    let driver = stage.driver_with(json!({"timeout_ms": 3_000}))?;
    until("a connection", || driver.ask(send("other", "first")))?;
    let kinds = |queue: &str| {
        judge.queues(&[queue])?;
        begin(&driver, (0..CALLS).map(|key| send(queue, &key.to_string())))?;
        let kinds: Vec<_> = results(&driver)?.iter().map(|result| result["error"]["kind"].clone()).collect();
        let [unknown, unavailable] =
            ["unknown", "unavailable"].map(|kind| kinds.iter().filter(|is| *is == kind).count());
        same(&format!("calls that ran out of time, of {kinds:?}"), unknown + unavailable, CALLS)?;
        anyhow::Ok(unknown as u64)
    };
    proxy.hold_writes(true);
    let unanswered = kinds("unanswered")?;
    proxy.hold_writes(false);
    proxy.set_open(false);
    // The client notices that its connection is gone.
    driver.fails(send("other", "lost"))?;
    let unreached = kinds("unreached")?;
    proxy.set_open(true);
    until("a connection", || driver.ask(send("other", "last")))?;
    let arrived = judge.stats("unanswered")?.enqueued;
    ensure!(
        (1..=unanswered).contains(&arrived),
        "expected up to {unanswered} messages of unknown outcome, but got {arrived}"
    );
    same("unknown outcomes and messages without a connection", (unreached, judge.stats("unreached")?.enqueued), (0, 0))
}
