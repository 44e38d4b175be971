//! Processed markers: a plain handler and the record that its message is done, in one transaction.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use tokio_postgres::types::Type;

use super::{IDLE, PostgresInbox, Transaction, store};
use crate::saga::contract::{self, inbox_failed};
use crate::saga::inbox::{self, Begun, Inbox as _, InboxError};
use crate::{Error, Output, Task, TaskContext, TaskError, Worked, Worker};

/// How long a marker is kept by default.
pub(super) const KEEP: Duration = Duration::from_secs(30 * 24 * 3_600);
/// The timeout of a handler, unless its worker has one. It bounds how long a transaction stays open.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two prunings.
const PRUNE_EVERY: Duration = Duration::from_secs(3_600);
/// The maximum number of processed markers that the worker deletes in one transaction.
const PRUNED: u64 = 10_000;

impl PostgresInbox {
    /// How long [`Worker::run_in_transaction`] keeps the marker of a message. Make it longer than a message can wait, also as a dead
    /// letter. Default: 30 days.
    pub fn keep_markers(mut self, keep: Duration) -> Self {
        self.keep_markers = keep;
        self
    }

    /// Deletes old markers now, and then every hour.
    async fn keep_pruning(&self) -> Infallible {
        loop {
            match self.prune().await {
                Ok(PRUNED) => continue,
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "old processed markers are not deleted yet"),
            }
            tokio::time::sleep(PRUNE_EVERY).await;
        }
    }

    async fn prune(&self) -> Result<u64, InboxError> {
        let sql = format!(
            "DELETE FROM ticketrail_inbox WHERE key IN (SELECT key FROM ticketrail_inbox \
             WHERE key LIKE '|%' AND changed_at < now() - make_interval(secs => $1) LIMIT {PRUNED} FOR UPDATE SKIP LOCKED)"
        );
        let db = self.begin(IDLE).await?;
        let pruned =
            db.execute_typed(&sql, &[(&self.keep_markers.as_secs_f64(), Type::FLOAT8)]).await.map_err(store)?;
        db.commit().await.map(|()| pruned)
    }
}

impl Worker {
    /// As [`Worker::run_json`], but the handler's changes in the database and the marker that its message is done are one
    /// transaction. A message that comes again is acked with its first output and commit, and the handler does not run.
    ///
    /// The handler's timeout is 60 s unless you set one. The worker deletes [old markers](PostgresInbox::keep_markers).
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
        let (timeout, shared) = (self.timeout.unwrap_or(TIMEOUT), Arc::new((inbox.clone(), handler)));
        let marking = move |task: Task, context: TaskContext| {
            let shared = Arc::clone(&shared);
            async move {
                let (inbox, handler) = &*shared;
                let body = serde_json::from_slice(&task.message.body)
                    .map_err(|error| TaskError::permanent("DECODE", format!("expected a JSON body, but {error}")))?;
                let (key, receive_count) = (key(&task, context.first_enqueued_at()), task.receive_count);
                let db = inbox.begin(timeout).await.map_err(inbox_failed)?;
                let handling = async { handler(body, task, db.clone()).await.map(Into::into) };
                let done = once(&db, &key, receive_count, handling).await;
                db.end(done).await
            }
        };
        tokio::select! {
            worked = self.timeout(timeout).run_with_context(marking, shutdown, std::future::pending()) => worked,
            never = inbox.keep_pruning() => match never {},
        }
    }
}

/// The key of a marker. No namespace is empty, so it is no step's key. Another cluster gives out the same ids, but at other times.
fn key(task: &Task, first_enqueued_at: SystemTime) -> String {
    let (message, since) =
        (&task.message, first_enqueued_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
    format!("|{}|{}|{}|{}", message.namespace, message.queue, message.id, since.as_millis())
}

/// Locks the marker, and runs the handler unless that says done.
async fn once(
    db: &Transaction,
    key: &str,
    receive_count: u32,
    handling: impl Future<Output = Result<Output, TaskError>>,
) -> Result<Output, TaskError> {
    let begun =
        db.change(key, move |record, now| inbox::begin(record, receive_count, now)).await.map_err(inbox_failed)?;
    if let Begun::Before { result } = begun {
        return contract::decode(&result);
    }
    let result = contract::encode(db.guarded(handling).await?)?;
    let output = contract::decode(&result)?;
    db.change(key, move |record, now| inbox::succeed(record, result, now)).await.map_err(inbox_failed)?;
    Ok(output)
}
