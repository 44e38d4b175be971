//! The Raft log in segment files. All groups share the files, and one thread writes to them.

mod committer;
mod core;
mod files;
mod frame;
mod group;
mod index;
mod open;
mod options;
mod syncs;
mod torn;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex};
use ticketrail_core::GroupId;

pub(crate) use self::files::{Writer, list};
pub(crate) use self::index::{Append, Change, Committed, Kind};
pub use self::options::LogOptions;
pub use self::syncs::Syncs;

use self::core::{Core, Marks, Op, State};
use self::group::{Budget, Counted, Located, Place, RECORD_OVERHEAD};
use crate::error::{OpenError, TREAT_AS_LOST};
use crate::log::{Done, LogError, LogId, LogRecord, LogState, RaftLog, StateChecksum, Vote, check_consecutive};

/// The Raft log of all groups in segment files.
///
/// Dropping it first writes all queued operations.
pub struct SegmentLog {
    core: Arc<Core>,
    threads: Vec<JoinHandle<()>>,
}

impl SegmentLog {
    /// Opens the log of `options`, or creates it if there is none.
    ///
    /// Refuses a log that is damaged, of another node, of a newer format, or behind its watermark.
    pub fn open(options: LogOptions) -> Result<SegmentLog, OpenError> {
        let opened = open::open(&options)?;
        let marks = Marks { path: options.watermark.clone(), written: opened.marks };
        let core = Arc::new(Core {
            segments: Arc::clone(&opened.writer.segments),
            state: Mutex::new(State { groups: opened.groups, ..State::default() }),
            queued: Condvar::new(),
            room: Condvar::new(),
            closed: Condvar::new(),
            marks: Mutex::new(marks),
            syncs: Arc::default(),
            options,
        });
        let mut log = SegmentLog { core, threads: Vec::new() };
        // To delete a file takes milliseconds, which no append should wait for. The bound is many times the usual log.
        let (unused, to_delete) = mpsc::sync_channel(1_024);
        log.spawn("log-committer", |core| committer::run(core, opened.writer, unused))?;
        log.spawn("log-deleter", |_| to_delete.into_iter().for_each(delete))?;
        log.spawn("log-watermark", mark_until_closed)?;
        Ok(log)
    }

    /// Refuses what `open` refuses, and leaves the watermark as it is.
    pub(crate) fn check(options: &LogOptions) -> Result<(), OpenError> {
        open::open(options).map(drop)
    }

    /// Measurements of its synced writes. They stay available after the log is closed.
    pub fn syncs(&self) -> Arc<Syncs> {
        Arc::clone(&self.core.syncs)
    }

    fn spawn(&mut self, name: &str, run: impl FnOnce(&Core) + Send + 'static) -> Result<(), OpenError> {
        let core = Arc::clone(&self.core);
        let thread = thread::Builder::new().name(name.into()).spawn(move || run(&core));
        let thread = thread.map_err(|error| OpenError::io("start the threads of", &self.core.options.dir, &error))?;
        self.threads.push(thread);
        Ok(())
    }

    /// Waits for room in the queue. Then `change` changes the log in memory, and returns the operation to queue.
    fn submit(
        &self,
        cost: usize,
        change: impl FnOnce(&mut State) -> Result<Option<Op>, LogError>,
    ) -> Result<(), LogError> {
        let mut state = self.core.state.lock();
        self.core.wait_for_room(&mut state, cost);
        if let Some(op) = change(&mut state)? {
            self.core.enqueue(state, op);
        }
        Ok(())
    }

    /// The position of the entry at `index`. `None`: the front of the log.
    fn locate(&self, group: GroupId, index: Option<u64>) -> Result<Place, LogError> {
        let located = self.core.state.lock().groups.get(&group).map(|held| held.locate(index));
        match (located, index) {
            (Some(Located::Here(place)), _) => Ok(place),
            (Some(Located::OnDisk), Some(index)) => {
                let found = self.core.segments.entry(group, index).map_err(damaged)?;
                found.as_ref().map(Counted::place).ok_or_else(|| missing(group, index))
            }
            (Some(Located::OnDisk), None) | (None, _) => Ok(Place { id: None, total: 0 }),
        }
    }
}

/// Deletes an unused segment. If that fails, the next start tries again.
fn delete(path: PathBuf) {
    if let Err(error) = std::fs::remove_file(&path) {
        tracing::warn!(%error, file = %path.display(), "a purged file of the raft log could not be deleted");
    }
}

fn damaged(reason: String) -> LogError {
    LogError::Read(format!("{reason}: {TREAT_AS_LOST}"))
}

fn missing(group: GroupId, index: u64) -> LogError {
    damaged(format!("entry {index} of group {} is not on the disk", group.0))
}

/// Writes the watermarks at regular times until the log is closing.
fn mark_until_closed(core: &Core) {
    loop {
        let mut state = core.state.lock();
        if !state.closing {
            core.closed.wait_for(&mut state, core.options.watermark_every);
        }
        if state.closing || state.poisoned.is_some() {
            return;
        }
        drop(state);
        if let Err(reason) = core.write_marks() {
            core.poison(reason);
            return;
        }
    }
}

impl RaftLog for SegmentLog {
    fn state(&self, group: GroupId) -> LogState {
        self.core.state.lock().groups.get(&group).map(|held| held.state()).unwrap_or_default()
    }

    fn read(&self, group: GroupId, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogRecord>, LogError> {
        let mut out: Vec<LogRecord> = Vec::new();
        let mut budget = Budget::new(max_bytes);
        let mut next = range.start;
        loop {
            let (from_disk, removals) = {
                let state = self.core.state.lock();
                state.check()?;
                let Some(held) = state.groups.get(&group) else { return Ok(out) };
                let (start, end) = (next.max(held.held().start), range.end.min(held.held().end));
                if start >= end || (!out.is_empty() && start != next) {
                    return Ok(out);
                }
                if start >= held.tail_start() {
                    held.read_tail(start..end, &mut budget, &mut out);
                    return Ok(out);
                }
                (start..end.min(held.tail_start()), held.removals())
            };
            let read = self.core.segments.read(group, from_disk.clone(), &mut budget).map_err(damaged)?;
            let complete = read.len() as u64 == from_disk.end - from_disk.start;
            next = from_disk.start + read.len() as u64;
            out.extend(read.into_iter().map(|counted| counted.record));
            if !complete {
                if budget.is_spent() {
                    return Ok(out);
                }
                // There is a gap. Either entries were removed in the meantime, or they are lost.
                let state = self.core.state.lock();
                if state.groups.get(&group).is_none_or(|held| held.removals() == removals) {
                    return Err(missing(group, next));
                }
            }
        }
    }

    fn is_in_memory(&self, group: GroupId, index: u64) -> bool {
        self.core.state.lock().groups.get(&group).is_none_or(|held| index >= held.tail_start())
    }

    fn append(&self, group: GroupId, records: Vec<LogRecord>, done: Done) {
        let cost = records.iter().map(|record| record.payload.len() + RECORD_OVERHEAD).sum();
        let mut state = self.core.state.lock();
        self.core.wait_for_room(&mut state, cost);
        let last = state.groups.get(&group).and_then(|held| held.last());
        let checked = check_consecutive(last, &records);
        if let Err(reason) = checked
            && state.poisoned.is_none()
        {
            state.poisoned = Some(reason);
        }
        // If the log is poisoned, this append fails in the order of the calls.
        let records = match state.poisoned {
            Some(_) => Vec::new(),
            None => {
                let (records, cost) = state.groups.entry(group).or_default().append(records);
                state.tail_bytes += cost;
                records
            }
        };
        self.core.enqueue(state, Op::Append { group, records, done });
    }

    fn save_vote(&self, group: GroupId, vote: Vote, done: Done) {
        let mut state = self.core.state.lock();
        state.groups.entry(group).or_default().set_vote(vote);
        self.core.enqueue(state, Op::Vote { group, vote, done });
    }

    fn save_committed(&self, group: GroupId, committed: Option<LogId>) {
        // This position is only a hint. If the log has failed, the next call reports it.
        let _ = self.submit(0, |state| {
            state.check()?;
            state.groups.entry(group).or_default().set_committed(committed);
            // Only the latest position matters.
            if let Some(Op::Committed { group: of, committed: queued }) = state.queue.back_mut()
                && *of == group
            {
                *queued = committed;
                return Ok(None);
            }
            Ok(Some(Op::Committed { group, committed }))
        });
    }

    fn save_checksum(&self, group: GroupId, checksum: StateChecksum) {
        // If the log has failed, the next append reports it.
        let _ = self.submit(0, |state| state.check().map(|()| Some(Op::Checksum { group, checksum })));
    }

    fn checksums(&self, group: GroupId) -> Vec<StateChecksum> {
        self.core.segments.index.lock().groups.get(&group.0).map(|held| held.checksums()).unwrap_or_default()
    }

    fn truncate_after(&self, group: GroupId, last: Option<LogId>) -> Result<(), LogError> {
        let index = last.map(|last| last.index);
        let cut = self.locate(group, index)?;
        {
            let mut state = self.core.state.lock();
            self.core.wait_for_room(&mut state, 0);
        }
        // This lock is held until the truncation is queued. So no other thread can write a watermark beyond the cut in the
        // meantime. Never wait for room in the queue while holding it: the committer needs it to make room.
        let mut marks = self.core.marks.lock();
        {
            let mut state = self.core.state.lock();
            state.check()?;
            let Some(held) = state.groups.get_mut(&group) else { return Ok(()) };
            if cut.id == held.last() {
                return Ok(());
            }
            held.announce_cut(cut.id);
        }
        let mut lowered = marks.written.clone();
        if let Some(mark) = lowered.get_mut(&group)
            && mark.last.map(|last| last.index) > cut.id.map(|cut| cut.index)
        {
            mark.last = cut.id;
            if let Err(reason) = marks.write(lowered) {
                self.core.poison(reason);
            }
        }
        let mut state = self.core.state.lock();
        state.check()?;
        let Some(held) = state.groups.get_mut(&group) else { return Ok(()) };
        let (removed, freed) = held.cut(cut);
        state.tail_bytes -= freed;
        self.core.enqueue(state, Op::Truncate { group, cut: cut.id, removed });
        Ok(())
    }

    fn purge(&self, group: GroupId, upto: LogId) -> Result<(), LogError> {
        let place = self.locate(group, Some(upto.index))?;
        self.submit(0, |state| {
            state.check()?;
            let held = state.groups.entry(group).or_default();
            if !held.can_purge(upto) {
                return Ok(None);
            }
            let freed = held.purge(upto, place.total);
            state.tail_bytes -= freed;
            Ok(Some(Op::Purge { group, upto, total: held_total(state, group) }))
        })
    }

    fn held_bytes(&self, group: GroupId) -> u64 {
        self.core.state.lock().groups.get(&group).map(|held| held.held_bytes()).unwrap_or_default()
    }
}

fn held_total(state: &State, group: GroupId) -> u64 {
    state.groups.get(&group).map(|held| held.purged_total()).unwrap_or_default()
}

impl Drop for SegmentLog {
    fn drop(&mut self) {
        self.core.state.lock().closing = true;
        self.core.queued.notify_all();
        self.core.closed.notify_all();
        // The last handle may be dropped in a callback, which runs on the committer thread. The deleter ends after the committer.
        if self.threads.iter().any(|thread| thread.thread().id() == thread::current().id()) {
            return;
        }
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the raft log panicked");
            }
        }
    }
}
