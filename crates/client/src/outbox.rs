//! The transactional outbox: sends, publishes and changes of sagas that take effect if and only if your PostgreSQL transaction commits.
//!
//! Each is a row of the table [`SCHEMA`], which `rail outbox run` forwards. The feature `postgres` makes the transactions of
//! tokio-postgres and of the inbox a [`Transaction`]; for another driver, implement that trait.
//!
//! ```no_run
//! # use ticketrail_client::outbox::{OutboxError, Transaction};
//! # async fn example(client: ticketrail_client::Client, transaction: impl Transaction) -> Result<(), OutboxError> {
//! client.outbox(&transaction).saga(client.saga("order").start("o-1", &["mug"])).await?;
//! client.outbox(&transaction).send("mail", "Thank you").await?;
//! # Ok(())
//! # }
//! ```

mod change;
mod limits;
#[cfg(feature = "postgres")]
mod postgres;

use prost::Message as _;
use ticketrail_proto::v1;

pub(crate) use self::change::take_row;
#[doc(hidden)]
pub use self::change::{Change, add_row_header};
#[cfg(feature = "postgres")]
pub use self::postgres::install;
use crate::hook::{self, Operation, Outgoing, Via};
use crate::saga::SagaPart;
use crate::{Client, Commit, Error, NewEvent, NewMessage, TaskError};

/// The SQL that creates, upgrades or repairs the outbox, for your own migrations. It is what `rail outbox install --print` prints.
pub const SCHEMA: &str = include_str!("outbox/schema.sql");

/// An error of a database driver.
pub type DatabaseError = Box<dyn std::error::Error + Send + Sync>;

/// An open transaction of PostgreSQL.
pub trait Transaction: Sync {
    /// Runs [`Row::INSERT`] with the fields of `row` as its parameters, in their order.
    fn insert(&self, row: Row) -> impl Future<Output = Result<(), DatabaseError>> + Send;
}

/// A row of the outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// Where it goes, such as `@saga order`.
    pub destination: String,
    /// What keeps its order: the group, the aggregate id or the saga's id.
    pub aggregate: Option<String>,
    /// What it does, for people.
    pub operation: &'static str,
    /// The encoded change.
    pub change: Vec<u8>,
}

impl Row {
    /// The statement that writes a row.
    pub const INSERT: &str = "INSERT INTO ticketrail_outbox (queue, aggregate, type, body_bytes, created_at) \
                              VALUES ($1, $2, $3, $4, clock_timestamp())";
}

/// Why no row was written. Roll the transaction back.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OutboxError {
    /// The server would refuse the change, or a hook has.
    #[error(transparent)]
    Refused(#[from] Error),
    /// The database has refused the row, or did not answer.
    #[error("expected to write to the table ticketrail_outbox, which `rail outbox install` creates, but {}", causes(&**.0))]
    Database(#[source] DatabaseError),
}

fn causes(error: &dyn std::error::Error) -> String {
    let all = std::iter::successors(Some(error), |error| error.source());
    all.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

impl From<OutboxError> for TaskError {
    /// A failure that is worth another attempt. An error of tokio-postgres keeps its code.
    fn from(error: OutboxError) -> Self {
        #[cfg(feature = "postgres")]
        let error = match error {
            OutboxError::Database(cause) => match cause.downcast::<tokio_postgres::Error>() {
                Ok(cause) => return (*cause).into(),
                Err(cause) => OutboxError::Database(cause),
            },
            refused @ OutboxError::Refused(_) => refused,
        };
        TaskError::retry("OUTBOX", error)
    }
}

/// Writes changes in one transaction: see [`Client::outbox`].
#[derive(Debug)]
pub struct Outbox<'a, T> {
    client: &'a Client,
    transaction: &'a T,
    max_body_bytes: usize,
}

impl Client {
    /// The [outbox](crate::outbox) in `transaction`. It makes no call to the cluster.
    pub fn outbox<'a, T: Transaction>(&'a self, transaction: &'a T) -> Outbox<'a, T> {
        Outbox { client: self, transaction, max_body_bytes: limits::BODY }
    }
}

impl<T: Transaction> Outbox<'_, T> {
    /// The largest body of a message or an event, if the servers' `max_body_bytes` is not the default of 1 MiB.
    pub fn max_body_bytes(mut self, bytes: usize) -> Self {
        self.max_body_bytes = bytes;
        self
    }

    /// Sends a message when the transaction commits.
    ///
    /// # Errors
    /// If the message exceeds a limit, or the database refuses the row.
    pub async fn send(&self, queue: &str, message: impl Into<NewMessage>) -> Result<(), OutboxError> {
        let message = message.into();
        self.write(Outgoing::direct(Operation::Send, queue, 1), |commit| commit.enqueue(queue, message)).await
    }

    /// Publishes an event when the transaction commits.
    ///
    /// # Errors
    /// As for [`Outbox::send`].
    pub async fn publish(&self, topic: &str, event: impl Into<NewEvent>) -> Result<(), OutboxError> {
        let event = event.into();
        self.write(Outgoing::direct(Operation::Publish, topic, 1), |commit| commit.publish(topic, event)).await
    }

    /// Starts, signals or cancels a saga when the transaction commits. Give it what [`Saga::start`](crate::saga::Saga::start),
    /// [`complete`](crate::saga::Saga::complete) or [`cancel`](crate::saga::Saga::cancel) returned.
    ///
    /// # Errors
    /// As for [`Outbox::send`].
    pub async fn saga(&self, change: impl Into<SagaPart>) -> Result<(), OutboxError> {
        let part = change.into();
        let (operation, saga) = change::of_saga(part.0.as_ref().map_err(Error::clone)?)
            .ok_or_else(|| Error::Config { expected: "a start, a signal or a cancel", got: "a retry".to_owned() })?;
        self.write(Outgoing::of_saga(operation, Some(saga)), |commit| commit.saga(part)).await
    }

    async fn write(&self, outgoing: Outgoing, add: impl FnOnce(Commit) -> Commit + Send) -> Result<(), OutboxError> {
        let (operation, mut failure) = (outgoing.operation.as_str(), None);
        let failed = &mut failure;
        let call = move |headers| async move {
            let mut parts = v1::CommitRequest { fences: Vec::new(), ..add(self.client.commit()).into_parts()? };
            hook::add_to_commit(&mut parts, &headers);
            limits::check(&parts, self.max_body_bytes)?;
            let change = parts.encode_to_vec();
            let (destination, aggregate) = change::address(&parts);
            let aggregate = Some(aggregate.to_owned()).filter(|aggregate| !aggregate.is_empty());
            self.transaction.insert(Row { destination, aggregate, operation, change }).await.map_err(|error| {
                Error::Config { expected: "a row in the outbox", got: causes(&**failed.insert(error)) }
            })
        };
        let written = self.client.hooks.send(Outgoing { via: Via::Outbox, ..outgoing }, call).await;
        failure.map_or(written.map_err(OutboxError::Refused), |error| Err(OutboxError::Database(error)))
    }
}
