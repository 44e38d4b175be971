//! The commands `work` and `participate`.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use serde_json::{Value, json};
use ticketrail_client::saga::{Call, Inbox, MemoryInbox, Participant, PostgresInbox, Transaction};
use ticketrail_client::{Client, Error, Task, TaskContext, TaskError, Worker, WorkerState, stop_signal};

use crate::handler::{Body, Caller, handle};
use crate::protocol::{Participate, Work, failure, print};

/// How long a handler goes on after it is told to stop. Then the SDK drops it.
const GRACE: Duration = Duration::from_secs(10);
/// The same where a case waits for that: with a timeout or a drain time.
const SHORT_GRACE: Duration = Duration::from_secs(2);

/// What the worker has reported last.
pub(crate) static STATE: Mutex<WorkerState> = Mutex::new(WorkerState::Stopped);

/// Ends on SIGTERM.
pub(crate) type Stop = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs a worker in the background, and exits when it has stopped.
pub(crate) async fn in_background<T, F>(run: impl FnOnce(Stop) -> F) -> anyhow::Result<Value>
where
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    // The first poll installs the signal handler, which must be there before the reply.
    let mut stop: Stop = Box::pin(stop_signal());
    if poll_fn(|context| Poll::Ready(stop.as_mut().poll(context))).await.is_ready() {
        std::process::exit(0);
    }
    let running = run(stop);
    tokio::spawn(async move {
        match running.await {
            Ok(_) => std::process::exit(0),
            Err(error) => print(&json!({ "event": "failed", "error": failure(&error.into()) })),
        }
    });
    Ok(json!({}))
}

pub(crate) async fn work(client: &Client, work: Work) -> anyhow::Result<Value> {
    let mut worker = leased_for(client.queue(work.queue).worker(), work.lease_ms).stop_when_lost().grace(GRACE);
    worker = worker.on_state(|state| STATE.lock().iter_mut().for_each(|last| **last = state));
    if let Some(concurrency) = work.concurrency {
        worker = worker.concurrency(concurrency);
    }
    if let Some(drain) = work.drain_ms {
        worker = worker.drain(Duration::from_millis(drain)).grace(SHORT_GRACE);
    }
    if let Some(timeout) = work.timeout_ms {
        worker = worker.timeout(Duration::from_millis(timeout)).grace(SHORT_GRACE);
    }
    if let Some(postgres) = work.postgres {
        let (inbox, client) = (PostgresInbox::connect(&postgres.config())?, client.clone());
        let handler = move |body: Body, task: Task, db: Transaction| {
            let client = client.clone();
            async move { handle(&client, body, &task, Caller::Marked(&db)).await }
        };
        return in_background(|stop| worker.run_in_transaction(inbox, handler, stop)).await;
    }
    if work.empty {
        return in_background(|stop| worker.run(|_| async { Ok::<_, TaskError>(()) }, stop)).await;
    }
    follow_scripts(client, worker).await
}

/// Runs a worker whose handlers follow the scripts in their messages.
pub(crate) async fn follow_scripts(client: &Client, worker: Worker) -> anyhow::Result<Value> {
    let client = client.clone();
    let handler = move |task: Task, context: TaskContext| {
        let client = client.clone();
        async move { handle(&client, Body::of(&task)?, &task, Caller::Worker(&context)).await }
    };
    in_background(|stop| worker.run_with_context(handler, stop, pending())).await
}

pub(crate) fn leased_for(worker: Worker, lease_ms: Option<u64>) -> Worker {
    match lease_ms {
        Some(lease) => worker.lease(Duration::from_millis(lease)),
        None => worker,
    }
}

pub(crate) async fn participate(client: &Client, part: Participate) -> anyhow::Result<Value> {
    let Some(postgres) = &part.postgres else {
        return run(with_handlers(client, MemoryInbox::new(), &part), &part).await;
    };
    let inbox = PostgresInbox::connect(&postgres.config())?;
    inbox.create_table().await?;
    if part.in_transaction {
        run(with_handlers_in_transaction(client, inbox, &part), &part).await
    } else {
        run(with_handlers(client, inbox, &part), &part).await
    }
}

fn with_handlers<I: Inbox>(client: &Client, inbox: I, part: &Participate) -> Participant<I> {
    let new = Participant::new(client, inbox);
    let client = client.clone();
    let handler = move |body: Body, call: Call| {
        let client = client.clone();
        async move { handle(&client, body, &call.task, Caller::Participant(&call, None)).await }
    };
    let new = part.steps.iter().fold(new, |new, queue| new.step(queue, handler.clone()));
    part.undos.iter().fold(new, |new, queue| new.undo(queue, handler.clone()))
}

fn with_handlers_in_transaction(
    client: &Client,
    inbox: PostgresInbox,
    part: &Participate,
) -> Participant<PostgresInbox> {
    let new = Participant::new(client, inbox);
    let client = client.clone();
    let handler = move |body: Body, call: Call, db: Transaction| {
        let client = client.clone();
        async move { handle(&client, body, &call.task, Caller::Participant(&call, Some(&db))).await }
    };
    let new = part.steps.iter().fold(new, |new, queue| new.step_in_transaction(queue, handler.clone()));
    part.undos.iter().fold(new, |new, queue| new.undo_in_transaction(queue, handler.clone()))
}

async fn run<I: Inbox>(mut participant: Participant<I>, part: &Participate) -> anyhow::Result<Value> {
    if let Some(answer) = part.ask {
        let ask = move |call: Call| async move {
            print(&json!({ "event": "asked", "forward_key": call.forward_key }));
            Ok(answer)
        };
        participant = part.undos.iter().fold(participant, |participant, queue| participant.ask(queue, ask));
    }
    if let Some(timeout) = part.timeout_ms {
        participant = participant.timeout(Duration::from_millis(timeout));
    }
    let lease_ms = part.lease_ms;
    in_background(|stop| {
        participant.worker(move |worker| leased_for(worker, lease_ms).stop_when_lost().grace(GRACE)).run(stop)
    })
    .await
}
