//! The disks of the nodes. They are in memory, with a simulated speed, crashes and failures.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use ticketrail_storage::mem::{MemLog, MemState};
use ticketrail_storage::metadata::MemMetadata;

use crate::rng::Rng;
use crate::trap::Gate;
use ticketrail_poll::pass_async;

/// The content of a disk.
#[derive(Clone, Default)]
pub struct Contents {
    /// The identity of the disk.
    pub metadata: MemMetadata,
    /// The Raft log.
    pub log: Arc<MemLog>,
    /// The applied state.
    pub state: Arc<MemState>,
    /// That of the second Raft group, if there is one.
    pub second_state: Arc<MemState>,
}

/// The disk of one place.
#[derive(Default)]
pub struct Disk {
    contents: Mutex<Contents>,
    /// The shortest time for a sync, in microseconds.
    sync_from_us: AtomicU64,
    /// The longest time for a sync, in microseconds.
    sync_to_us: AtomicU64,
    /// Whether it is nearly full, so that enqueues are refused.
    low: AtomicBool,
    /// Whether it is full, so that nothing can be written.
    full: AtomicBool,
}

/// A failure of a disk. It happens once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The next sync of the log.
    Sync,
    /// The next write of the log.
    Append,
    /// The next commit of the state.
    Commit,
    /// The next flush of the state.
    Flush,
}

impl Failure {
    /// All failures.
    pub const ALL: [Failure; 4] = [Failure::Sync, Failure::Append, Failure::Commit, Failure::Flush];
}

/// How much of the unsynced data a crash has kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept {
    /// How many operations of the log were kept, and how many were unsynced.
    pub log: (usize, usize),
    /// How many commits of the state were kept, and how many were unsynced.
    pub state: (usize, usize),
}

const NO_SPACE: &str = "No space left on device (os error 28)";
const BROKEN: &str = "Input/output error (os error 5)";

impl Disk {
    /// A disk whose syncs take this long, in microseconds.
    pub fn new(sync_us: (u64, u64)) -> Self {
        let disk = Self::default();
        disk.set_speed(sync_us);
        disk.contents.lock().log.hold_syncs();
        disk
    }

    /// The content of the disk.
    pub fn contents(&self) -> Contents {
        self.contents.lock().clone()
    }

    /// Sets the shortest and the longest time for a sync, in microseconds.
    pub fn set_speed(&self, (from, to): (u64, u64)) {
        self.sync_from_us.store(from, Ordering::Relaxed);
        self.sync_to_us.store(to, Ordering::Relaxed);
    }

    /// Whether the disk is nearly full.
    pub fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }

    /// Makes the disk nearly full, or gives it space again.
    pub fn set_low(&self, low: bool) {
        self.low.store(low, Ordering::Relaxed);
    }

    /// Makes the disk full, or gives it space again.
    pub fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
        self.set_low(full);
        let reason = full.then_some(NO_SPACE);
        let contents = self.contents();
        contents.log.fail_writes(reason);
        contents.state.fail_flushes(reason);
    }

    /// Makes the disk fail soon. After a restart of the node, the disk works again.
    pub fn fail(&self, failure: Failure) {
        let contents = self.contents();
        match failure {
            Failure::Sync => contents.log.fail_next_sync(BROKEN),
            Failure::Append => contents.log.fail_writes(Some(BROKEN)),
            Failure::Commit => contents.state.fail_commits(Some(BROKEN)),
            Failure::Flush => contents.state.fail_flushes(Some(BROKEN)),
        }
    }

    /// Applies a crash. The unsynced data is lost, or the disk has happened to write the first part of it.
    pub fn crash(&self, rng: &mut Rng) -> Kept {
        let mut contents = self.contents.lock();
        let unsynced = contents.log.pending();
        let unflushed = contents.state.pending();
        let some = |rng: &mut Rng, all: usize| {
            if rng.chance(50) { 0 } else { usize::try_from(rng.below(all as u64 + 1)).unwrap_or(0) }
        };
        let kept = Kept { log: (some(rng, unsynced), unsynced), state: (some(rng, unflushed), unflushed) };
        // The state may then have entries that the log has lost. They were committed, so other nodes have them on disk.
        contents.log = Arc::new(contents.log.crash_keeping(kept.log.0));
        contents.state = Arc::new(contents.state.crash_keeping(kept.state.0));
        contents.second_state =
            Arc::new(contents.second_state.crash_keeping(kept.state.0.min(contents.second_state.pending())));
        contents.log.hold_syncs();
        drop(contents);
        if self.full.load(Ordering::Relaxed) {
            self.set_full(true);
        }
        kept
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&self) {
        self.replace(Contents::default());
    }

    /// Replaces the disk with one that has these contents.
    pub fn replace(&self, contents: Contents) {
        contents.log.hold_syncs();
        *self.contents.lock() = contents;
        self.set_full(false);
    }
}

/// Simulates the disk: syncs the log whenever a caller waits for it.
pub async fn work(disk: Arc<Disk>, log: Arc<MemLog>, gate: Gate, mut rng: Rng) {
    loop {
        let unsynced = poll_fn(|context| log.poll_unsynced(context)).await;
        let (from, to) = (disk.sync_from_us.load(Ordering::Relaxed), disk.sync_to_us.load(Ordering::Relaxed));
        pass_async(rng.micros(from, to)).await;
        if gate.passes_sync() {
            log.sync(unsynced);
        }
    }
}
