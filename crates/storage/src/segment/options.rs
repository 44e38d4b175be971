//! The settings of the log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::identity::Identity;
use crate::lock::DirLock;

/// Where the log is, and how much memory it may use.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// The directory of the log. Its parent must exist.
    pub dir: PathBuf,
    /// The watermark file, beside the identity.
    pub watermark: PathBuf,
    /// The node that the log belongs to. A log of another node is refused.
    pub owner: Option<Identity>,
    /// Bytes of entries that are kept in memory for readers. Entries that are not synced are kept even beyond this limit.
    pub tail_bytes: usize,
    /// A synced entry leaves memory after one or two such times. Then only a follower that was away reads it.
    pub tail_age: Duration,
    /// Bytes of operations that may wait or be in progress. Beyond that, an append waits.
    pub queue_bytes: usize,
    /// The size of one batch, in bytes. A batch has at least one operation.
    pub batch_bytes: usize,
    /// The size of one batch, in operations.
    pub batch_ops: usize,
    /// A segment is closed once it has so many bytes. A start reads and writes the newest one.
    pub segment_bytes: u64,
    /// How often the watermark is written if it has changed.
    pub watermark_every: Duration,
    /// The lock of the directory around it. The log keeps it until its files are closed.
    pub lock: Option<Arc<DirLock>>,
}

impl LogOptions {
    /// The settings for production.
    pub fn new(dir: impl Into<PathBuf>, watermark: impl Into<PathBuf>) -> LogOptions {
        LogOptions {
            dir: dir.into(),
            watermark: watermark.into(),
            owner: None,
            tail_bytes: 32 << 20,
            tail_age: Duration::from_secs(2),
            queue_bytes: 32 << 20,
            batch_bytes: 4 << 20,
            batch_ops: 4096,
            segment_bytes: 32 << 20,
            watermark_every: Duration::from_secs(1),
            lock: None,
        }
    }
}
