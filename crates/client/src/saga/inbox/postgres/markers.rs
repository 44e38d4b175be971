//! Processed markers: a plain handler and the record that its message is done, in one transaction.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;

use super::{PostgresInbox, Transaction, pruning};
use crate::saga::call::Handling;
use crate::saga::contract::{self, inbox_failed};
use crate::saga::inbox::{self, Begun, Inbox as _};
use crate::{Error, Output, Task, TaskContext, TaskError, Worked, Worker};

/// How long a marker is kept by default.
pub(super) const KEEP: Duration = Duration::from_secs(30 * 24 * 3_600);
/// The timeout of a handler, unless its worker has one. It bounds how long a transaction stays open.
const TIMEOUT: Duration = Duration::from_secs(60);

impl PostgresInbox {
    /// How long [`Worker::run_in_transaction`] keeps the marker of a message. Make it longer than a message can wait, also as a dead
    /// letter, and than the age of the oldest backup that you would restore. Default: 30 days.
    pub fn keep_markers(mut self, keep: Duration) -> Self {
        self.keep_markers = keep;
        self
    }
}

impl Worker {
    /// As [`Worker::run_json`], but the handler's changes in the database and the marker that its message is done are one
    /// transaction. A message that comes again is acked with its first output and commit, and the handler does not run.
    ///
    /// The handler's timeout is 60 s unless you set one. The worker deletes [old markers](PostgresInbox::keep_markers). The workers of
    /// one inbox together run no more handlers than it has connections.
    ///
    /// ```no_run
    /// # use ticketrail_client::saga::{PostgresInbox, Transaction};
    /// # use ticketrail_client::{Client, Task, TaskError, stop_signal};
    /// async fn credit(points: i32, _: Task, db: Transaction) -> Result<(), TaskError> {
    ///     db.execute("UPDATE accounts SET points = points + $1", &[&points]).await?;
    ///     Ok(())
    /// }
    ///
    /// # async fn example(client: Client, inbox: PostgresInbox) -> Result<(), ticketrail_client::Error> {
    /// client.queue("points").worker().run_in_transaction(inbox, credit, stop_signal()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Worker::run`].
    pub async fn run_in_transaction<T, H, F, O>(
        self,
        inbox: PostgresInbox,
        handler: H,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Worked, Error>
    where
        T: DeserializeOwned + Send + 'static,
        H: Fn(T, Task, Transaction) -> F + Send + Sync + 'static,
        F: Future<Output = Result<O, TaskError>> + Send + 'static,
        O: Into<Output> + Send + 'static,
    {
        let (timeout, marked, handler) = (self.timeout.unwrap_or(TIMEOUT), inbox.clone(), Arc::new(handler));
        let marking = move |task: Task, context: TaskContext| {
            let (inbox, handler, keys) = (marked.clone(), Arc::clone(&handler), keys(&task, &context));
            let work = move |db: Transaction| -> Handling {
                let (handler, task, keys) = (Arc::clone(&handler), task.clone(), keys.clone());
                Box::pin(async move {
                    let body = serde_json::from_slice(&task.message.body).map_err(|error| {
                        TaskError::permanent("DECODE", format!("expected a JSON body, but {error}"))
                    })?;
                    let receive_count = task.receive_count;
                    let handling = async { handler(body, task, db.clone()).await.map(Into::into) };
                    once(&db, &keys, receive_count, handling).await
                })
            };
            async move { inbox.transact(timeout, work).await }
        };
        let worker = self.timeout(timeout).needing(inbox.pool.connections.clone());
        tokio::select! {
            worked = worker.run_unchecked(marking, shutdown, std::future::pending()) => worked,
            never = inbox.prune_hourly(pruning::MARKERS, inbox.keep_markers) => match never {},
        }
    }
}

/// The keys of a message's markers. No namespace is empty, so they are no step's keys. Another cluster gives out the same ids, but at
/// other times. A row of the outbox that is resent arrives as a new message, so it has a marker of its own.
fn keys(task: &Task, context: &TaskContext) -> Vec<String> {
    let message = &task.message;
    let since = context.first_enqueued_at().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let names = std::iter::once(format!("{}|{}", message.id, since.as_millis())).chain(context.outbox_row());
    names.map(|name| format!("|{}|{}|{name}", message.namespace, message.queue)).collect()
}

/// Locks the markers, and runs the handler unless one says done.
async fn once(
    db: &Transaction,
    keys: &[String],
    receive_count: u32,
    handling: impl Future<Output = Result<Output, TaskError>>,
) -> Result<Output, TaskError> {
    for key in keys {
        let begun = db.change(key, move |record, now| inbox::begin(record, receive_count, now)).await;
        if let Begun::Before { result } = begun.map_err(inbox_failed)? {
            return contract::decode(&result);
        }
    }
    let result = contract::encode(db.guarded(handling).await?, contract::RESULT)?;
    for key in keys {
        let result = result.clone();
        db.change(key, move |record, now| inbox::succeed(record, result, now)).await.map_err(inbox_failed)?;
    }
    contract::decode(&result)
}
