//! An inbox in a file.

mod log;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use tokio::sync::{mpsc, oneshot};

use self::log::Log;
use super::table::{KEEP, MAX_BYTES};
use super::{Inbox, InboxError, Record};
use crate::retry;

/// The most changes that are synced together.
const BATCH: usize = 256;

/// An inbox in a file, for one process. Every change is on disk before a call goes on, so the inbox survives a crash of the
/// process and of the machine.
///
/// All records are in memory too, at most 1 GiB. Records are forgotten after 30 days. The file is at most about twice as
/// large as its records. Beside it stand `NAME.lock`, and for a moment `NAME.new`.
///
/// ```no_run
/// use ticketrail_client::saga::FileInbox;
///
/// # fn example() -> Result<(), ticketrail_client::saga::inbox::InboxError> {
/// let inbox = FileInbox::open("payments.inbox")?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct FileInbox {
    /// `None`: it is being dropped.
    changes: Option<mpsc::Sender<Change>>,
    writer: Option<JoinHandle<()>>,
    answers_checks: bool,
}

/// Options for a [`FileInbox`].
#[derive(Debug, Clone)]
#[must_use = "nothing is opened yet"]
pub struct FileInboxBuilder {
    path: PathBuf,
    keep: Duration,
    max_bytes: u64,
    answers_checks: bool,
}

impl FileInboxBuilder {
    /// How long records are kept. Make it longer than the longest saga, and than a message can wait for a worker: what is
    /// forgotten is not undone, and can have its effect again. Default 30 days.
    pub fn keep(mut self, keep: Duration) -> Self {
        self.keep = keep;
        self
    }

    /// The maximum size of all records, in bytes. Past it, new calls are refused. Default 1 GiB.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Lets restored sagas [rely on this inbox](Inbox::answers_checks). Set it only if a worker on another machine gets this very
    /// file: an empty one would pass a refunded step as never undone. By default, such sagas wait for an operator.
    pub fn answers_checks(mut self) -> Self {
        self.answers_checks = true;
        self
    }

    /// Opens the inbox. If there is no file, it is created.
    ///
    /// # Errors
    /// [`InboxError`] if the file is damaged, or if another process has it open.
    pub fn open(self) -> Result<FileInbox, InboxError> {
        let mut log = Log::open(&self.path, self.keep, self.max_bytes, retry::wall())?;
        let (changes, mut waiting) = mpsc::channel(BATCH);
        let writer = std::thread::Builder::new().name("inbox".to_owned()).spawn(move || {
            while let Some(first) = waiting.blocking_recv() {
                let more = std::iter::from_fn(|| waiting.try_recv().ok()).take(BATCH - 1);
                make(&mut log, std::iter::once(first).chain(more));
            }
        });
        let writer = writer.map_err(|error| InboxError::File { path: self.path, error })?;
        Ok(FileInbox { changes: Some(changes), writer: Some(writer), answers_checks: self.answers_checks })
    }
}

impl FileInbox {
    /// Opens an inbox. If there is no file, it is created.
    ///
    /// # Errors
    /// [`InboxError`] if the file is damaged, or if another process has it open.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, InboxError> {
        Self::builder(path).open()
    }

    /// Returns a builder with more options.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ticketrail_client::saga::FileInbox;
    /// # fn example() -> Result<(), ticketrail_client::saga::inbox::InboxError> {
    /// let inbox = FileInbox::builder("payments.inbox").keep(Duration::from_secs(90 * 86_400)).open()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(path: impl AsRef<Path>) -> FileInboxBuilder {
        FileInboxBuilder { path: path.as_ref().to_owned(), keep: KEEP, max_bytes: MAX_BYTES, answers_checks: false }
    }
}

impl Drop for FileInbox {
    fn drop(&mut self) {
        // Without a sender the writer ends, and frees the lock.
        self.changes = None;
        if let Some(writer) = self.writer.take() {
            // If it panicked, it has said so itself.
            let _ = writer.join();
        }
    }
}

/// A change that waits for the writer.
struct Change {
    key: String,
    change: Box<dyn FnOnce(Option<Record>, SystemTime) -> Record + Send>,
    made: oneshot::Sender<Result<(), InboxError>>,
}

/// Makes changes, and answers all of them once they are on disk.
fn make(log: &mut Log, changes: impl Iterator<Item = Change>) {
    let now = retry::wall();
    let mut made = Vec::new();
    for Change { key, change, made: answer } in changes {
        match log.change(key, now, change) {
            Ok(()) => made.push(answer),
            // The caller may have gone.
            Err(error) => drop(answer.send(Err(error))),
        }
    }
    match log.sync(now) {
        Ok(()) => made.into_iter().for_each(|answer| drop(answer.send(Ok(())))),
        Err(error) => made.into_iter().for_each(|answer| drop(answer.send(Err(log.error(&error))))),
    }
}

impl Inbox for FileInbox {
    async fn change<T, F>(&self, key: &str, change: F) -> Result<T, InboxError>
    where
        T: Send + 'static,
        F: FnOnce(Option<Record>, SystemTime) -> (Record, T) + Send + 'static,
    {
        // What the change tells waits here until the record is on disk.
        let told = Arc::new(Mutex::new(None));
        let change = {
            let told = Arc::clone(&told);
            Box::new(move |record: Option<Record>, now: SystemTime| {
                let (record, value) = change(record, now);
                *told.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
                record
            })
        };
        let (made, answer) = oneshot::channel();
        let writer = self.changes.as_ref().ok_or(InboxError::Closed)?;
        writer.send(Change { key: key.to_owned(), change, made }).await.map_err(|_| InboxError::Closed)?;
        answer.await.map_err(|_| InboxError::Closed)??;
        told.lock().unwrap_or_else(PoisonError::into_inner).take().ok_or(InboxError::Closed)
    }

    fn answers_checks(&self) -> bool {
        self.answers_checks
    }
}
