//! The commands that are one call of the SDK.

use std::time::Duration;

use anyhow::bail;
use opentelemetry::Context;
use opentelemetry::trace::{
    FutureExt as _, SpanContext, SpanId, TraceContextExt as _, TraceFlags, TraceId, TraceState,
};
use serde_json::{Map, Value, json};
use ticketrail_client::saga::StartCall;
use ticketrail_client::{Client, Error, NewEvent, NewMessage, Sent};

use crate::protocol::{Cancel, Commit, Event, Message, Publish, Send, SendMany, Signal, Start, Wait, WaitMany};

pub(crate) async fn send(client: &Client, send: Send) -> anyhow::Result<Value> {
    let span = span(send.traceparent.as_deref())?;
    let sending = async { client.queue(send.queue).send(new_message(send.message)?).await };
    Ok(sent(&sending.with_context(span).await?))
}

pub(crate) async fn send_many(client: &Client, many: SendMany) -> anyhow::Result<Value> {
    let queue = client.queue(many.queue);
    let messages = many.messages.into_iter().map(new_message).collect::<Result<Vec<_>, _>>()?;
    let mut results = Vec::new();
    for _ in 0..many.times.unwrap_or(1) {
        results = queue.send_batch(messages.clone()).await?.results;
    }
    let results = results.iter().map(|result| match result {
        Ok(result) => sent(result),
        Err(refusal) => json!({ "reason": refusal.reason.as_str() }),
    });
    Ok(json!({ "results": results.collect::<Vec<_>>() }))
}

pub(crate) async fn publish(client: &Client, publish: Publish) -> anyhow::Result<Value> {
    client.topic(publish.topic).publish(new_event(publish.event)?).await?;
    Ok(json!({}))
}

pub(crate) async fn commit(client: &Client, commit: Commit) -> anyhow::Result<Value> {
    new_commit(client, commit)?.send().await?;
    Ok(json!({}))
}

pub(crate) async fn start(client: &Client, start: Start) -> anyhow::Result<Value> {
    let span = span(start.traceparent.as_deref())?;
    let started = async { new_start(client, start).await }.with_context(span).await?;
    Ok(json!({ "already_started": started.already_started }))
}

pub(crate) async fn signal(client: &Client, signal: Signal) -> anyhow::Result<Value> {
    let mut call = client.saga(signal.definition).complete(signal.id, signal.step);
    if let Some(output) = &signal.output {
        call = call.output_json(output);
    }
    call.await?;
    Ok(json!({}))
}

pub(crate) async fn cancel(client: &Client, cancel: Cancel) -> anyhow::Result<Value> {
    let cancelled = client.saga(cancel.definition).cancel(cancel.id, cancel.reason).await?;
    Ok(json!({ "phase": cancelled.phase.as_str(), "never_started": cancelled.never_started }))
}

pub(crate) async fn wait(client: &Client, wait: Wait) -> anyhow::Result<Value> {
    let sagas = client.saga(wait.definition);
    if sagas.wait(&wait.id).timeout(Duration::from_millis(wait.timeout_ms)).await?.is_none() {
        return Ok(json!({}));
    }
    let saga = sagas.get(&wait.id).with_payloads().await?;
    let mut outputs = Map::new();
    for step in saga.steps.into_iter().filter(|step| !step.output.is_empty()) {
        outputs.insert(step.name, serde_json::from_slice(&step.output)?);
    }
    Ok(json!({ "phase": saga.phase.as_str(), "status": saga.status, "outputs": outputs }))
}

pub(crate) fn wait_many(client: &Client, waits: &WaitMany) -> Value {
    for _ in 0..waits.count {
        tokio::spawn(client.saga(&waits.definition).wait(&waits.id).into_future());
    }
    json!({})
}

pub(crate) async fn send_lossy(client: &Client, queue: &str) -> anyhow::Result<Value> {
    let mut sent = Vec::new();
    for number in [f64::NAN, f64::INFINITY] {
        if let Ok(message) = NewMessage::json(&[number]) {
            client.queue(queue).send(message).await?;
            sent.push(number.to_string());
        }
    }
    Ok(json!({ "sent": sent }))
}

pub(crate) fn new_message(message: Message) -> Result<NewMessage, Error> {
    let mut new = NewMessage::json(&message.pad.map_or(message.body, |letters| json!("x".repeat(letters))))?;
    if let Some(delay) = message.delay_ms {
        new = new.delay(Duration::from_millis(delay));
    }
    if let Some(attempts) = message.max_attempts {
        new = new.max_attempts(attempts);
    }
    if let Some(group) = message.group {
        new = new.group(group);
    }
    if let Some(id) = message.dedup_id {
        new = new.dedup(id);
    }
    if let Some(priority) = message.priority {
        new = new.priority(priority);
    }
    Ok(message.headers.into_iter().fold(new, |new, (name, value)| new.header(name, value)))
}

pub(crate) fn new_event(event: Event) -> Result<NewEvent, Error> {
    let mut new = NewEvent::json(&event.body)?.event_type(event.r#type);
    if let Some(id) = event.id {
        new = new.event_id(id);
    }
    if let Some(id) = event.aggregate_id {
        new = new.aggregate(id, 0);
    }
    Ok(new)
}

pub(crate) fn new_start(client: &Client, start: Start) -> StartCall {
    let mut call = client.saga(start.definition).start(start.id, &start.input);
    if let Some(deadline) = start.deadline_ms {
        call = call.deadline_at(std::time::UNIX_EPOCH + Duration::from_millis(deadline));
    }
    if let Some(priority) = start.priority {
        call = call.priority(priority);
    }
    start.headers.into_iter().fold(call, |call, (name, value)| call.header(name, value))
}

pub(crate) fn new_commit(client: &Client, commit: Commit) -> Result<ticketrail_client::Commit, Error> {
    let mut new = client.commit();
    for send in commit.enqueue {
        new = new.enqueue(send.queue, new_message(send.message)?);
    }
    for publish in commit.publish {
        new = new.publish(publish.topic, new_event(publish.event)?);
    }
    Ok(commit.start.into_iter().fold(new, |new, start| new.saga(new_start(client, start))))
}

fn sent(sent: &Sent) -> Value {
    json!({ "id": sent.message_id, "duplicate": sent.duplicate })
}

/// A context whose current span is the one that `traceparent` names.
pub(crate) fn span(traceparent: Option<&str>) -> anyhow::Result<Context> {
    let Some(traceparent) = traceparent else { return Ok(Context::new()) };
    let [_, trace, span, flags] = traceparent.split('-').collect::<Vec<_>>()[..] else {
        bail!("expected a traceparent with four parts, but got {traceparent}");
    };
    let flags = TraceFlags::new(u8::from_str_radix(flags, 16)?);
    let span = SpanContext::new(TraceId::from_hex(trace)?, SpanId::from_hex(span)?, flags, true, TraceState::NONE);
    Ok(Context::new().with_remote_span_context(span))
}
