//! The outbox, hooks, and the commands about single messages, queues and schedules.

use std::time::Duration;

use anyhow::{Context as _, bail};
use opentelemetry::trace::FutureExt as _;
use serde_json::{Value, json};
use ticketrail_client::hook::{Hook, Hooked, NextHandle, NextSend, Outgoing, Via};
use ticketrail_client::{
    Cancelled, Client, Error, Found, MessageRef, NewMessage, Output, Pause, Task, TaskError, When, outbox,
};
use tokio_postgres::{NoTls, Transaction};

use crate::calls::{new_event, new_message, new_start, span};
use crate::protocol::{Command, OfMessage, Outbox, Postgres, Schedule, print};

/// The hooks of `connect`.
pub(crate) struct Printing;

impl Hook for Printing {
    fn send<'a>(&'a self, mut outgoing: Outgoing, next: NextSend<'a>) -> Hooked<'a, Result<(), Error>> {
        Box::pin(async move {
            let (operation, count) = (outgoing.operation.as_str(), outgoing.count);
            let via = if outgoing.via == Via::Outbox {
                "outbox"
            } else if outgoing.via == Via::Ack {
                "ack"
            } else {
                "direct"
            };
            outgoing.headers.insert("hooked".to_owned(), format!("{operation} {} {via}", outgoing.destination));
            let done = next.run(outgoing).await;
            print(&json!({ "event": "sent", "operation": operation, "count": count, "failed": done.is_err() }));
            done
        })
    }

    fn handle<'a>(&'a self, task: Task, next: NextHandle<'a>) -> Hooked<'a, Result<Output, TaskError>> {
        Box::pin(async move {
            let id = task.message.id.clone();
            let done = next.run(task).await;
            print(&json!({ "event": "handled", "id": id, "failed": done.is_err() }));
            done
        })
    }
}

async fn connect(postgres: &Postgres) -> anyhow::Result<tokio_postgres::Client> {
    let (database, connection) = tokio_postgres::connect(&postgres.config(), NoTls).await?;
    tokio::spawn(connection);
    Ok(database)
}

pub(crate) async fn install(postgres: &Postgres) -> anyhow::Result<Value> {
    outbox::install(&mut connect(postgres).await?).await?;
    Ok(json!({}))
}

pub(crate) async fn outbox(client: &Client, Outbox { postgres, calls, end }: Outbox) -> anyhow::Result<Value> {
    let mut database = connect(&postgres).await?;
    let transaction = database.transaction().await?;
    // A commit or a rollback consumes the transaction. The nearest form is one that has failed.
    if end == "closed" && transaction.batch_execute("SELECT 1 / 0").await.is_ok() {
        bail!("expected a division by zero to fail");
    }
    if end == "raw_rollback" {
        transaction.batch_execute("ROLLBACK").await?;
    }
    for call in calls {
        write(client, &transaction, call).await?;
    }
    if end.ends_with("rollback") {
        transaction.rollback().await?
    } else {
        transaction.commit().await?
    }
    Ok(json!({}))
}

async fn write(client: &Client, transaction: &Transaction<'_>, call: Command) -> anyhow::Result<()> {
    let outbox = client.outbox(transaction);
    if let Command::Send(send) = call {
        let span = span(send.traceparent.as_deref())?;
        outbox.send(&send.queue, new_message(send.message)?).with_context(span).await?;
    } else if let Command::Publish(publish) = call {
        outbox.publish(&publish.topic, new_event(publish.event)?).await?;
    } else if let Command::Start(start) = call {
        let span = span(start.traceparent.as_deref())?;
        outbox.saga(new_start(client, start)).with_context(span).await?;
    } else if let Command::Signal(signal) = call {
        outbox
            .saga(client.saga(signal.definition).complete(signal.id, signal.step).output_json(&signal.output))
            .await?;
    } else if let Command::Cancel(cancel) = call {
        outbox.saga(client.saga(cancel.definition).cancel(cancel.id, cancel.reason)).await?;
    } else {
        bail!("expected a call that the outbox takes, but got {call:?}");
    }
    Ok(())
}

pub(crate) async fn failure(client: &Client, definition: String, id: String) -> anyhow::Result<Value> {
    let failure = client.saga(definition).get(id).await?.failure;
    Ok(failure.map_or(json!({}), |failure| json!({ "step": failure.step, "code": failure.code, "text": failure.text })))
}

pub(crate) async fn counts(client: &Client, queue: &str) -> anyhow::Result<Value> {
    let stats = client.admin().queue(queue).await?.stats;
    Ok(json!({ "ready": stats.ready, "delayed": stats.delayed, "blocked": stats.blocked, "leased": stats.leased }))
}

fn named(client: &Client, of: OfMessage) -> anyhow::Result<MessageRef> {
    let by_dedup_id = of.dedup_id.map(|id| client.queue(of.queue).dedup(id));
    of.id.map(MessageRef::Id).or(by_dedup_id).context("expected an id or a dedup id")
}

pub(crate) async fn result(client: &Client, of: OfMessage) -> anyhow::Result<Value> {
    let timeout = Duration::from_millis(of.ms);
    Ok(match client.wait_for_outcome(named(client, of)?, timeout).await? {
        Found::Done(outcome) => json!({ "output": serde_json::from_slice::<Value>(&outcome.output)? }),
        Found::Message(info) => {
            let last = info.history.last().filter(|_| info.message.dead_letter.is_some());
            last.map_or(json!({}), |last| json!({ "code": last.code, "text": last.text }))
        }
    })
}

pub(crate) async fn cancel_message(client: &Client, of: OfMessage) -> anyhow::Result<Value> {
    Ok(json!({ "cancelled": client.cancel(named(client, of)?).await? != Cancelled::NotFound }))
}

pub(crate) async fn reschedule(client: &Client, of: OfMessage) -> anyhow::Result<Value> {
    let when = When::After(Duration::from_millis(of.ms));
    client.reschedule(named(client, of)?, when).await?;
    Ok(json!({}))
}

pub(crate) async fn schedule(client: &Client, asked: Schedule) -> anyhow::Result<Value> {
    let schedule = client.schedule(asked.name);
    match asked.verb.as_str() {
        "put" => drop(
            schedule
                .put(asked.expression)
                .time_zone(asked.time_zone)
                .enqueue(asked.queue, NewMessage::json(&asked.body)?)
                .await?,
        ),
        "pause" => schedule.pause(Pause::default()).await?,
        "resume" => schedule.resume().await?,
        "trigger" => drop(schedule.trigger().await?),
        "delete" => schedule.delete().await?,
        "get" => {
            let info = schedule.get(1).await?;
            return Ok(json!({ "expression": info.expression, "paused": info.pause.is_some() }));
        }
        "list" => {
            let all = client.schedules().await?;
            return Ok(json!({ "names": all.iter().map(|info| &info.name).collect::<Vec<_>>() }));
        }
        other => bail!("expected a verb of schedules, but got {other}"),
    }
    Ok(json!({}))
}
