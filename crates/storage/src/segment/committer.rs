//! The one thread that writes the log. Operations that were queued during the last sync form the next batch.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use ticketrail_core::GroupId;

use super::core::{Core, Op};
use super::files::Writer;
use super::index::{Append, Change, Committed, Kind};
use crate::codec::{StoredPurged, StoredRecord};
use crate::log::{Done, LogError};

/// How long after a write hints wait for the next one. A process that is killed can lose those of this time.
const LINGER: Duration = Duration::from_millis(10);

struct Committer<'a> {
    core: &'a Core,
    writer: Writer,
    /// Gets the files to delete.
    unused: SyncSender<PathBuf>,
    /// When old entries next leave memory, and the bytes of the operations since the last time.
    ages_at: Instant,
    young_bytes: usize,
}

/// Writes batches until the log is closing and the queue is empty.
pub(super) fn run(core: &Core, writer: Writer, unused: SyncSender<PathBuf>) {
    let mut committer = Committer { core, writer, unused, ages_at: Instant::now(), young_bytes: 0 };
    while let Some(ops) = committer.take() {
        let cost: usize = ops.iter().map(Op::cost).sum();
        committer.young_bytes += cost;
        let result = core.check().and_then(|()| committer.commit(&ops));
        committer.release_room(&ops, cost, &result);
        for done in ops.into_iter().filter_map(done) {
            call(core, done, &result);
        }
        // After a failed sync, the cache may have the only copy of the last frame. The next start writes it again from there.
        if result.is_ok() {
            committer.writer.uncache();
        }
    }
    // The last operations may be purges or committed positions, which do not ask for a sync. One last sync is worthwhile,
    // but no caller waits for it.
    if core.check().is_ok()
        && let Err(error) = committer.writer.sync().map_err(|error| error.to_string()).and_then(|()| core.write_marks())
    {
        tracing::warn!(error, "the raft log could not be synced at its end");
    }
}

/// Calls a callback. If it panics, the other callbacks must still be called.
fn call(core: &Core, done: Done, result: &Result<(), LogError>) {
    if catch_unwind(AssertUnwindSafe(|| done(result.clone()))).is_err() {
        core.poison("a callback of the log panicked".into());
    }
}

fn done(op: Op) -> Option<Done> {
    match op {
        Op::Append { done, .. } | Op::Vote { done, .. } => Some(done),
        Op::Committed { .. } | Op::Truncate { .. } | Op::Purge { .. } | Op::Checksum { .. } => None,
    }
}

/// The operations as they are written.
fn changes(ops: &[Op]) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut add = |group: &GroupId, kind| changes.push(Change { group: group.0, kind: Some(kind) });
    for op in ops {
        match op {
            Op::Append { group, records, .. } => {
                for counted in records {
                    let record = StoredRecord::of(&counted.record, counted.total);
                    add(group, Kind::Append(Append { index: counted.record.id.index, record }));
                }
            }
            Op::Vote { group, vote, .. } => add(group, Kind::Vote((*vote).into())),
            Op::Committed { group, committed } => {
                add(group, Kind::Committed(Committed { last: committed.map(Into::into) }))
            }
            Op::Truncate { group, removed, .. } => add(group, Kind::Truncate(removed.start)),
            Op::Purge { group, upto, total } => {
                add(group, Kind::Purge(StoredPurged { last: (*upto).into(), total: *total }))
            }
            Op::Checksum { group, checksum } => add(group, Kind::Checksum((*checksum).into())),
        }
    }
    changes
}

impl Committer<'_> {
    /// Waits for operations, and takes as many as fit into one batch. `None`: the log is closing.
    fn take(&mut self) -> Option<Vec<Op>> {
        let mut state = self.core.state.lock();
        let lingers_until = Instant::now() + LINGER;
        loop {
            let now = Instant::now();
            if now >= self.ages_at {
                state.evict(std::mem::take(&mut self.young_bytes));
                self.ages_at = now + self.core.options.tail_age;
            }
            state.lingers = now < lingers_until && !state.closing;
            if state.queue.iter().any(|op| !(state.lingers && op.can_wait())) {
                break;
            }
            if state.closing {
                return None;
            }
            let until = if state.lingers { lingers_until } else { self.ages_at };
            self.core.queued.wait_until(&mut state, until);
        }
        let options = &self.core.options;
        let mut ops = Vec::new();
        let mut bytes = 0;
        while let Some(op) = state.queue.front() {
            bytes += op.cost();
            if !ops.is_empty() && (bytes > options.batch_bytes || ops.len() >= options.batch_ops) {
                break;
            }
            ops.extend(state.queue.pop_front());
        }
        Some(ops)
    }

    fn commit(&mut self, ops: &[Op]) -> Result<(), LogError> {
        // After a panic, it is as unknown as after a failed write what is on the disk.
        match catch_unwind(AssertUnwindSafe(|| self.write(ops))) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(LogError::Poisoned(reason)),
            Err(_) => Err(LogError::Poisoned("the committer panicked".into())),
        }
    }

    fn write(&mut self, ops: &[Op]) -> Result<(), String> {
        let failed = |error| format!("a write in {} failed: {error}", self.core.options.dir.display());
        let begun = Instant::now();
        let bytes = self.writer.write(changes(ops)).map_err(failed)?;
        if ops.iter().any(Op::wants_sync) {
            self.writer.sync().map_err(failed)?;
            self.core.syncs.note(begun.elapsed(), bytes, ops.iter().map(Op::entries).sum());
        }
        self.note(ops);
        if ops.iter().any(|op| matches!(op, Op::Purge { .. })) {
            for file in self.writer.take_unused().map_err(failed)? {
                // If the deleter has ended, the next start deletes the file.
                let _ = self.unused.send(file);
            }
        }
        // The watermark must record a vote before the vote is sent to any other node.
        if ops.iter().any(|op| matches!(op, Op::Vote { .. })) {
            self.core.write_marks()?;
        }
        Ok(())
    }

    /// Records what is synced now.
    fn note(&self, ops: &[Op]) {
        let mut state = self.core.state.lock();
        for op in ops {
            match op {
                Op::Append { group, records, .. } => {
                    if let (Some(group), Some(last)) = (state.groups.get_mut(group), records.last()) {
                        group.synced(last.record.id);
                    }
                }
                Op::Vote { group, vote, .. } => {
                    if let Some(group) = state.groups.get_mut(group) {
                        group.synced_vote(*vote);
                    }
                }
                Op::Truncate { group, cut, .. } => {
                    if let Some(group) = state.groups.get_mut(group) {
                        group.cut_written(*cut);
                    }
                }
                Op::Committed { .. } | Op::Purge { .. } | Op::Checksum { .. } => {}
            }
        }
    }

    /// Frees the room that the operations took in the queue and in memory. After a failure, poisons the log.
    fn release_room(&self, ops: &[Op], cost: usize, result: &Result<(), LogError>) {
        if let Err(LogError::Poisoned(reason) | LogError::Read(reason)) = result {
            self.core.poison(reason.clone());
        }
        let mut state = self.core.state.lock();
        state.queued_bytes -= cost;
        if ops.iter().any(Op::wants_sync) {
            state.evict(self.core.options.tail_bytes);
        }
        self.core.room.notify_all();
    }
}
