//! What a participant remembers of its calls, so that each step has its effect at most once.
//!
//! A worker may get the same step twice, and the undo of a step may overtake the step itself. So a participant writes down
//! each call before it makes it, and again when it has ended. [`Inbox`] is the place for that: in memory, in a file, or in the
//! database that the participant changes anyway.

mod file;
mod memory;
#[cfg(feature = "postgres")]
pub(crate) mod postgres;
mod record;
mod table;

use std::convert::Infallible;
use std::future::Future;
use std::path::PathBuf;
use std::time::SystemTime;

pub use self::file::{FileInbox, FileInboxBuilder};
pub use self::memory::MemoryInbox;
#[cfg(feature = "postgres")]
pub(super) use self::record::is_undoing;
pub(super) use self::record::{
    Begun, ToUndo, begin, begin_undo, check, end_undo, fail, or_assumed, or_pruned, succeed,
};
pub use self::record::{Record, State};

/// Keeps a [`Record`] for each step of each saga. Under further keys, it keeps which saga a step belongs to, and the result of its undo.
///
/// To keep the records in a store of your own, implement this with a transaction: read the record, call `change`, write what
/// it returns.
///
/// ```
/// use std::collections::HashMap;
/// use std::sync::Mutex;
/// use std::time::SystemTime;
/// use ticketrail_client::saga::Inbox;
/// use ticketrail_client::saga::inbox::{InboxError, Record};
///
/// struct Store {
///     records: Mutex<HashMap<String, Record>>,
/// }
///
/// impl Inbox for Store {
///     async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
///     where
///         T: Send + 'static,
///         F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
///     {
///         let mut records = self.records.lock().map_err(|_| InboxError::Closed)?;
///         let (record, result) = change(records.get(key).cloned(), SystemTime::now());
///         records.insert(key.to_owned(), record);
///         Ok(result)
///     }
/// }
/// ```
pub trait Inbox: Send + Sync + 'static {
    /// Replaces the record of `key` in one atomic step, and returns what else `change` returned. The new record must be
    /// durable by then.
    ///
    /// `change` gets the record, and the time. All workers that share an inbox must take the time from one clock.
    ///
    /// # Errors
    /// [`InboxError`]. The record may have been replaced all the same.
    fn change<T, F>(&self, key: &str, change: F) -> impl Future<Output = Result<T, InboxError>> + Send
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static;

    /// Whether its records outlast the loss of the cluster and of the worker's machine. Only then can a restored saga take them for
    /// proof that a step was not undone; otherwise it waits for an operator. By default they do.
    fn answers_checks(&self) -> bool {
        true
    }

    /// Deletes old records, for as long as a participant runs. By default it does nothing.
    fn keep_pruning(&self) -> impl Future<Output = Infallible> + Send {
        std::future::pending()
    }
}

/// Why an inbox does not do its work. The participant keeps the message for a while and releases it; no failure is counted,
/// except for [`InboxError::RolledBack`].
#[derive(Debug, thiserror::Error)]
pub enum InboxError {
    /// The file cannot be read or written.
    #[error("expected to use the inbox {path:?}, but {error}")]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        error: std::io::Error,
    },
    /// Another process has the file open.
    #[error(
        "expected the inbox {path:?} for this process alone, but another one has it; use PostgresInbox to share one"
    )]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// The file is damaged, or is no inbox. Nothing was changed.
    #[error(
        "expected a record of an inbox in {path:?} at byte {offset}, but {found}; restore the file, since calls that it does \
         not know may be made again"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the damage starts.
        offset: u64,
        /// What is there.
        found: &'static str,
    },
    /// The inbox holds as much as it may.
    #[error(
        "expected room in the inbox, but its records have {limit} bytes; allow more, or keep them for a shorter time"
    )]
    Full {
        /// The limit, in bytes.
        limit: u64,
    },
    /// A statement of the handler failed, and the handler went on without returning the error. PostgreSQL has rolled its
    /// transaction back by then. This counts as a failure of the handler.
    #[error(
        "expected a handler that returns the error of its failed statement, but it went on, and its changes are rolled back; \
         put a statement that may fail between SAVEPOINT and ROLLBACK TO"
    )]
    RolledBack,
    /// The inbox was closed.
    #[error("expected an open inbox, but it is closed")]
    Closed,
    /// The database, or another store, reported an error.
    #[error("expected the store of the inbox to answer, but {}", with_cause(&**.0))]
    Store(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The driver of PostgreSQL says only "db error", and has the server's words in the cause.
fn with_cause(error: &dyn std::error::Error) -> String {
    let text = error.to_string();
    match error.source().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        Some(_) | None => text,
    }
}
