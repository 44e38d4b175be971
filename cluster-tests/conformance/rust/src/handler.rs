//! The handler that follows the script in its message.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt as _;
use serde::Deserialize;
use serde_json::{Value, json};
use ticketrail_client::saga::{Call, Transaction};
use ticketrail_client::{Client, Output, Task, TaskContext, TaskError};

use crate::calls::new_commit;
use crate::protocol::{Commit, print};

/// How often a handler looks for its gate.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// The body of a message, or the input of a saga.
#[derive(Debug, Deserialize)]
pub(crate) struct Body {
    key: String,
    #[serde(default)]
    attempts: Vec<Script>,
    #[serde(default)]
    undo_attempts: Vec<Script>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Script {
    gate: Option<PathBuf>,
    waits: Waits,
    sql: Option<String>,
    direct: Option<String>,
    progress: Option<Value>,
    then: Then,
    output: Option<Value>,
    commit: Option<Commit>,
    code: String,
    text: String,
    delay_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Waits {
    #[default]
    Politely,
    Stubbornly,
    Blocking,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Then {
    #[default]
    Return,
    Throw,
    Panic,
    Retry,
    Permanent,
    NoEffect,
    Unavailable,
    Future,
    Lazy,
    Unencodable,
    BareCommit,
    ReturnedError,
    Wrapped,
    Grouped,
    Caused,
    Exit,
}

/// Who runs a handler.
#[derive(Clone, Copy)]
pub(crate) enum Caller<'a> {
    Worker(&'a TaskContext),
    Participant(&'a Call, Option<&'a Transaction>),
    /// A worker whose handlers run in the transaction of their markers.
    Marked(&'a Transaction),
    /// A loop without the SDK's worker.
    Loop,
}

impl<'a> Caller<'a> {
    fn context(self) -> Option<&'a TaskContext> {
        match self {
            Caller::Worker(context) => Some(context),
            Caller::Participant(call, _) => Some(call.context()),
            Caller::Marked(_) | Caller::Loop => None,
        }
    }
}

impl Body {
    /// Decodes as `Worker::run_json` does, whose handlers get no context.
    pub(crate) fn of(task: &Task) -> Result<Self, TaskError> {
        serde_json::from_slice(&task.message.body).map_err(|error| TaskError::permanent("DECODE", error))
    }

    fn script(&self, undo: bool, receive_count: u32) -> Script {
        let scripts = if undo { &self.undo_attempts } else { &self.attempts };
        scripts.iter().take(receive_count as usize).next_back().cloned().unwrap_or_default()
    }
}

pub(crate) async fn handle(client: &Client, body: Body, task: &Task, caller: Caller<'_>) -> Result<Output, TaskError> {
    let undo = task.saga.as_ref().is_some_and(|saga| saga.undo);
    let script = body.script(undo, task.receive_count);
    print(&began(&body.key, task, caller)?);
    if let Caller::Participant(call, Some(db)) = caller {
        db.execute("INSERT INTO effects (key) VALUES ($1)", &[&call.idempotency_key]).await?;
        if let Some(sql) = &script.sql {
            db.batch_execute(sql).await?;
        }
    }
    if let Caller::Marked(db) = caller {
        db.execute("INSERT INTO effects (key) VALUES ($1)", &[&body.key]).await?;
    }
    if let Some(queue) = &script.direct {
        client.queue(queue).send("direct").await.map_err(|error| TaskError::retry("SEND", error))?;
    }
    if let Some((progress, context)) = script.progress.as_ref().zip(caller.context()) {
        context.report_progress(progress)?;
    }
    if let Some(gate) = &script.gate {
        wait(gate, script.waits, &body.key, caller).await?;
    }
    print(&json!({ "event": "ended", "key": body.key, "undo": undo }));
    end(client, script, caller)
}

fn began(key: &str, task: &Task, caller: Caller<'_>) -> Result<Value, TaskError> {
    let span = Context::current().span().span_context().clone();
    let mut began = json!({
        "event": "began",
        "key": key,
        "receive_count": task.receive_count,
        "headers": task.message.headers,
        // A task-local value cannot outlive its scope.
        "inherited": null,
        "progress": caller.context().map(TaskContext::earlier_progress::<Value>).transpose()?,
        "trace_id": if span.is_valid() { span.trace_id().to_string() } else { String::new() },
    });
    if let Caller::Participant(call, _) = caller {
        began["undo"] = json!(call.undo);
        began["step"] = json!(call.step);
        began["idempotency_key"] = json!(call.idempotency_key);
        began["forward_key"] = json!(call.forward_key);
        began["in_doubt"] = json!(call.in_doubt);
        began["epoch"] = json!(call.epoch);
        began["own_output"] = call.own_output()?.unwrap_or_default();
        began["earlier"] = call.output("first")?.unwrap_or_default();
    } else if let Some(saga) = &task.saga {
        // What a plain worker knows of a step.
        let output = |step: &str| saga.outputs.get(step).and_then(|json| serde_json::from_slice(json).ok());
        began["undo"] = json!(saga.undo);
        began["step"] = json!(saga.step);
        began["idempotency_key"] = json!(saga.idempotency_key);
        began["forward_key"] = json!(saga.forward_key());
        began["in_doubt"] = json!(false);
        began["epoch"] = json!(task.receive_count);
        began["own_output"] = output(&saga.step).unwrap_or_default();
        began["earlier"] = output("first").unwrap_or_default();
    }
    Ok(began)
}

/// Waits until the file `gate` exists.
async fn wait(gate: &Path, waits: Waits, key: &str, caller: Caller<'_>) -> Result<(), TaskError> {
    let gate = gate.to_owned();
    let looking = async move {
        while !gate.exists() {
            match waits {
                Waits::Blocking => ticketrail_poll::pass(LOOK_EVERY),
                Waits::Politely | Waits::Stubbornly => ticketrail_poll::pass_async(LOOK_EVERY).await,
            }
        }
    };
    let open = async {
        match caller.context().filter(|_| waits == Waits::Stubbornly) {
            Some(context) => context.run_to_end(looking).await,
            None => looking.await,
        }
    };
    let told = async {
        let Some(context) = caller.context() else { return std::future::pending().await };
        context.stop_requested().await;
        print(&json!({ "event": "told", "key": key }));
        if waits == Waits::Stubbornly {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = told => Err(TaskError::retry("STOPPED", "the handler was told to stop")),
        () = open => Ok(()),
    }
}

fn end(client: &Client, script: Script, caller: Caller<'_>) -> Result<Output, TaskError> {
    let Script { then, output, commit, code, text, delay_ms, .. } = script;
    Err(match then {
        Then::Return | Then::BareCommit => {
            let output = output.as_ref().map(Output::json).transpose()?.unwrap_or_default();
            let Some(commit) = commit else { return Ok(output) };
            let commit = new_commit(client, commit).map_err(|error| TaskError::retry("COMMIT", error))?;
            return Ok(output.with(commit));
        }
        // A Rust handler has no error but the SDK's.
        Then::Throw | Then::Grouped => TaskError::retry("ERROR", text),
        Then::Panic => {
            // A panic that is caught has no backtrace, and to resolve a real one takes seconds in a debug build.
            caller
                .context()
                .iter()
                .for_each(|context| context.set_stack_trace(format!("at {}\n{text}", std::panic::Location::caller())));
            panic!("{text}")
        }
        Then::Retry => TaskError::Retry { code, text, delay: delay_ms.map(Duration::from_millis) },
        Then::Permanent | Then::Future | Then::ReturnedError | Then::Wrapped => TaskError::permanent(code, text),
        Then::NoEffect => match caller {
            Caller::Worker(context) => context.no_effect(code, text),
            Caller::Participant(call, _) => call.no_effect(code, text),
            Caller::Marked(_) | Caller::Loop => TaskError::permanent(code, text),
        },
        Then::Unavailable => {
            if let Some((context, delay)) = caller.context().zip(delay_ms) {
                context.retry_after(Duration::from_millis(delay));
            }
            TaskError::unavailable(text)
        }
        Then::Lazy | Then::Unencodable => return Output::json(&f64::NAN),
        Then::Caused => {
            let cause = if code == "outage" { ErrorKind::ConnectionRefused.into() } else { io::Error::other("a bug") };
            TaskError::retry_with_causes(code, anyhow::Error::new(cause).context(text).as_ref())
        }
        Then::Exit => std::process::exit(3),
    })
}
