//! The state that callers, the committer and the thread that writes watermarks share.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};
use ticketrail_core::GroupId;

use super::LogOptions;
use super::files::Segments;
use super::group::{Counted, Group};
use super::syncs::Syncs;
use crate::log::{Done, LogError, LogId, StateChecksum, Vote};
use crate::watermark::{self, Watermarks};

/// Bytes that an operation takes in the queue in addition to its entries.
const OP_OVERHEAD: usize = 64;

/// An operation that waits to be written.
pub(super) enum Op {
    Append { group: GroupId, records: Vec<Counted>, done: Done },
    Vote { group: GroupId, vote: Vote, done: Done },
    Committed { group: GroupId, committed: Option<LogId> },
    Truncate { group: GroupId, cut: Option<LogId>, removed: std::ops::Range<u64> },
    Purge { group: GroupId, upto: LogId, total: u64 },
    Checksum { group: GroupId, checksum: StateChecksum },
}

impl Op {
    pub(super) fn cost(&self) -> usize {
        match self {
            Op::Append { records, .. } => OP_OVERHEAD + records.iter().map(Counted::cost).sum::<usize>(),
            Op::Vote { .. } | Op::Committed { .. } | Op::Truncate { .. } | Op::Purge { .. } | Op::Checksum { .. } => {
                OP_OVERHEAD
            }
        }
    }

    /// How many entries it appends.
    pub(super) fn entries(&self) -> usize {
        match self {
            Op::Append { records, .. } => records.len(),
            Op::Vote { .. } | Op::Committed { .. } | Op::Truncate { .. } | Op::Purge { .. } | Op::Checksum { .. } => 0,
        }
    }

    /// Whether it is only a hint for the next start. On a busy node those go with the next write, and cost neither a switch of threads nor
    /// a system call.
    pub(super) fn can_wait(&self) -> bool {
        match self {
            Op::Committed { .. } | Op::Checksum { .. } => true,
            Op::Append { .. } | Op::Vote { .. } | Op::Truncate { .. } | Op::Purge { .. } => false,
        }
    }

    /// Whether its caller waits for a sync.
    pub(super) fn wants_sync(&self) -> bool {
        match self {
            Op::Append { .. } | Op::Vote { .. } => true,
            Op::Committed { .. } | Op::Truncate { .. } | Op::Purge { .. } | Op::Checksum { .. } => false,
        }
    }
}

/// Everything behind one mutex. The groups and the queue change together, so that the queue has the order of the calls.
#[derive(Default)]
pub(super) struct State {
    pub(super) groups: BTreeMap<GroupId, Group>,
    pub(super) queue: VecDeque<Op>,
    /// Bytes of operations that wait or are being written.
    pub(super) queued_bytes: usize,
    /// Bytes of all entries in memory, over all groups.
    pub(super) tail_bytes: usize,
    pub(super) poisoned: Option<String>,
    pub(super) closing: bool,
    /// Whether the committer will look at the queue in a moment, without being woken.
    pub(super) lingers: bool,
}

impl State {
    pub(super) fn check(&self) -> Result<(), LogError> {
        match &self.poisoned {
            Some(reason) => Err(LogError::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    /// Drops the oldest synced entries from memory until the rest fits into `tail_bytes`. The group with the most bytes
    /// goes first.
    pub(super) fn evict(&mut self, tail_bytes: usize) {
        while self.tail_bytes > tail_bytes {
            let freed = self
                .groups
                .values_mut()
                .max_by_key(|group| group.held().end - group.tail_start())
                .and_then(Group::evict);
            match freed {
                Some(freed) => self.tail_bytes -= freed,
                None => return,
            }
        }
    }
}

/// The watermark file and its content. Always take this lock before the one of the state, never after it.
pub(super) struct Marks {
    pub(super) path: PathBuf,
    pub(super) written: Watermarks,
}

pub(super) struct Core {
    pub(super) segments: Arc<Segments>,
    pub(super) options: LogOptions,
    pub(super) state: Mutex<State>,
    /// Notified when an operation was queued, or when the log is closing.
    pub(super) queued: Condvar,
    /// Notified when an operation has left the queue.
    pub(super) room: Condvar,
    /// Notified when the log is closing.
    pub(super) closed: Condvar,
    pub(super) marks: Mutex<Marks>,
    pub(super) syncs: Arc<Syncs>,
}

impl Core {
    /// Fails with `LogError::Poisoned` after any earlier failure.
    pub(super) fn check(&self) -> Result<(), LogError> {
        self.state.lock().check()
    }

    /// Lets every later call fail.
    pub(super) fn poison(&self, reason: String) {
        let mut state = self.state.lock();
        if state.poisoned.is_none() {
            tracing::error!(reason, "the raft log is poisoned; the process must end");
            state.poisoned = Some(reason);
        }
        self.room.notify_all();
    }

    /// Waits until `cost` bytes fit into the queue, or the log is poisoned. An operation that is larger than the queue
    /// waits until the queue is empty.
    pub(super) fn wait_for_room(&self, state: &mut MutexGuard<'_, State>, cost: usize) {
        while state.queued_bytes > 0
            && state.queued_bytes.saturating_add(cost) > self.options.queue_bytes
            && state.poisoned.is_none()
        {
            self.room.wait(state);
        }
    }

    /// Wakes the committer only after the unlock. Otherwise parking_lot hands it the lock while it still sleeps, and Raft's next look at
    /// the log waits for two wake-ups.
    pub(super) fn enqueue(&self, mut state: MutexGuard<'_, State>, op: Op) {
        let can_wait = state.lingers && op.can_wait();
        state.queued_bytes += op.cost();
        state.queue.push_back(op);
        drop(state);
        if !can_wait {
            self.queued.notify_one();
        }
    }

    /// Writes and syncs the watermarks if they have changed.
    pub(super) fn write_marks(&self) -> Result<(), String> {
        let mut marks = self.marks.lock();
        let now: Watermarks = self.state.lock().groups.iter().map(|(id, group)| (*id, group.mark())).collect();
        marks.write(now)
    }
}

impl Marks {
    pub(super) fn write(&mut self, marks: Watermarks) -> Result<(), String> {
        if marks == self.written {
            return Ok(());
        }
        watermark::write(&self.path, &marks)
            .map_err(|error| format!("the watermark {} could not be written: {error}", self.path.display()))?;
        self.written = marks;
        Ok(())
    }
}
