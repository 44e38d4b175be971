//! The Raft log in memory.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use ticketrail_core::GroupId;

use crate::log::{Done, LogError, LogId, LogRecord, LogState, RaftLog, StateChecksum, Vote};

/// The Raft log of all groups in memory. It keeps a live part, and a synced part that survives a crash. It has no threads:
/// everything, callbacks included, runs on the caller's thread.
///
/// An append or a vote is synced at once, together with all operations before it. A test can hold syncs back. Then
/// operations wait in order until the test syncs some of them, fails them, or crashes the log.
#[derive(Default)]
pub struct MemLog {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    live: Groups,
    durable: Groups,
    /// Operations that are in `live` and not yet in `durable`.
    pending: VecDeque<(Op, Option<Done>)>,
    /// They are no operations, so that tests need not count them. A crash keeps those of entries that stay committed.
    checksums: BTreeMap<GroupId, Vec<StateChecksum>>,
    held: bool,
    /// Woken when an operation waits for a sync.
    syncer: Option<Waker>,
    fail_next: Option<String>,
    fail_writes: Option<String>,
    fail_reads: Option<String>,
    poisoned: Option<String>,
    /// Callbacks to call, in order.
    due: VecDeque<(Done, Result<(), LogError>)>,
    delivering: bool,
}

impl MemLog {
    /// An empty log.
    pub fn new() -> MemLog {
        MemLog::default()
    }

    /// From now on, nothing is synced until the test asks for it.
    pub fn hold_syncs(&self) {
        self.inner.lock().held = true;
    }

    /// Syncs everything that was held back. From now on, syncs happen at once again.
    pub fn release_syncs(&self) {
        let mut inner = self.inner.lock();
        inner.held = false;
        let pending = inner.pending.len();
        inner.sync(pending);
        drop(inner);
        self.deliver();
    }

    /// How many operations are not synced.
    pub fn pending(&self) -> usize {
        self.inner.lock().pending.len()
    }

    /// Waits until an operation waits for a sync. Returns how many operations that sync would include. Only one task may
    /// use this: the one that plays the disk while syncs are held back.
    pub fn poll_unsynced(&self, context: &mut Context<'_>) -> Poll<usize> {
        let mut inner = self.inner.lock();
        if inner.pending.iter().any(|(_, done)| done.is_some()) {
            return Poll::Ready(inner.pending.len());
        }
        inner.syncer = Some(context.waker().clone());
        Poll::Pending
    }

    /// Syncs the next `count` operations, or as many as there are, and calls their callbacks.
    pub fn sync(&self, count: usize) {
        self.inner.lock().sync(count);
        self.deliver();
    }

    /// Lets the next sync fail with `reason`. Every call after it fails too.
    pub fn fail_next_sync(&self, reason: &str) {
        self.inner.lock().fail_next = Some(reason.to_string());
    }

    /// From now on, each write fails with `reason`, and the first one poisons the log. `None`: writes work again.
    pub fn fail_writes(&self, reason: Option<&str>) {
        self.inner.lock().fail_writes = reason.map(str::to_string);
    }

    /// From now on, each read fails with `reason`. `None`: reads work again.
    pub fn fail_reads(&self, reason: Option<&str>) {
        self.inner.lock().fail_reads = reason.map(str::to_string);
    }

    /// The log that a restart finds after a power failure: the synced part. Waiting callbacks are dropped with `self`.
    pub fn crash(&self) -> MemLog {
        self.crash_keeping(0)
    }

    /// As [`MemLog::crash`], but the disk also happened to keep the next `count` operations.
    pub fn crash_keeping(&self, count: usize) -> MemLog {
        let inner = self.inner.lock();
        let mut groups = inner.durable.clone();
        for (op, _) in inner.pending.iter().take(count) {
            op.apply(&mut groups);
        }
        let mut checksums = inner.checksums.clone();
        for (group, kept) in &mut checksums {
            let committed = groups.get(group).and_then(|group| group.committed);
            kept.retain(|checksum| Some(checksum.at) <= committed);
        }
        MemLog { inner: Mutex::new(Inner { live: groups.clone(), durable: groups, checksums, ..Inner::default() }) }
    }

    /// Carries out `op`. With `done`, it must be synced.
    fn submit(&self, op: Op, done: Option<Done>) -> Result<(), LogError> {
        let mut inner = self.inner.lock();
        if inner.poisoned.is_none()
            && let Err(reason) = inner.fail_writes.clone().map_or(Ok(()), Err).and_then(|()| op.check(&inner.live))
        {
            inner.poison(reason);
        }
        let result = match inner.poisoned.clone() {
            Some(reason) => {
                let error = LogError::Poisoned(reason);
                inner.due.extend(done.map(|done| (done, Err(error.clone()))));
                Err(error)
            }
            None => {
                op.apply(&mut inner.live);
                let wants_sync = done.is_some();
                inner.pending.push_back((op, done));
                if wants_sync && !inner.held {
                    let pending = inner.pending.len();
                    inner.sync(pending);
                } else if wants_sync && let Some(syncer) = inner.syncer.take() {
                    syncer.wake();
                }
                Ok(())
            }
        };
        drop(inner);
        self.deliver();
        result
    }

    /// Calls the waiting callbacks in order, without holding the lock. If another call is already doing this, it leaves
    /// them to that one.
    fn deliver(&self) {
        let mut inner = self.inner.lock();
        if inner.delivering {
            return;
        }
        inner.delivering = true;
        while let Some((done, result)) = inner.due.pop_front() {
            drop(inner);
            done(result);
            inner = self.inner.lock();
        }
        inner.delivering = false;
    }
}

impl Inner {
    fn sync(&mut self, count: usize) {
        if let Some(reason) = self.fail_next.take() {
            self.poison(reason);
        }
        for _ in 0..count {
            let Some((op, done)) = self.pending.pop_front() else { return };
            op.apply(&mut self.durable);
            self.due.extend(done.map(|done| (done, Ok(()))));
        }
    }

    fn poison(&mut self, reason: String) {
        for (_, done) in std::mem::take(&mut self.pending) {
            self.due.extend(done.map(|done| (done, Err(LogError::Poisoned(reason.clone())))));
        }
        self.poisoned = Some(reason);
    }
}

impl RaftLog for MemLog {
    fn state(&self, group: GroupId) -> LogState {
        self.inner.lock().live.get(&group).map(Group::state).unwrap_or_default()
    }

    fn read(&self, group: GroupId, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogRecord>, LogError> {
        let inner = self.inner.lock();
        if let Some(reason) = &inner.poisoned {
            return Err(LogError::Poisoned(reason.clone()));
        }
        if let Some(reason) = &inner.fail_reads {
            return Err(LogError::Read(reason.clone()));
        }
        let Some(held) = inner.live.get(&group) else { return Ok(Vec::new()) };
        let mut records = Vec::new();
        let mut bytes = 0;
        for (_, record) in held.entries.range(range.start..range.end.max(range.start)) {
            bytes += record.payload.len();
            if bytes > max_bytes && !records.is_empty() {
                break;
            }
            records.push(record.clone());
        }
        Ok(records)
    }

    fn append(&self, group: GroupId, records: Vec<LogRecord>, done: Done) {
        // `done` tells the caller about a failure.
        let _ = self.submit(Op::Append { group, records }, Some(done));
    }

    fn save_vote(&self, group: GroupId, vote: Vote, done: Done) {
        // `done` tells the caller about a failure.
        let _ = self.submit(Op::Vote { group, vote }, Some(done));
    }

    fn save_committed(&self, group: GroupId, committed: Option<LogId>) {
        // This position is only a hint. If the log has failed, the next call reports it.
        let _ = self.submit(Op::Committed { group, committed }, None);
    }

    fn save_checksum(&self, group: GroupId, checksum: StateChecksum) {
        let mut inner = self.inner.lock();
        let kept = inner.checksums.entry(group).or_default();
        kept.truncate(kept.partition_point(|old| old.at.index < checksum.at.index));
        kept.push(checksum);
    }

    fn checksums(&self, group: GroupId) -> Vec<StateChecksum> {
        self.inner.lock().checksums.get(&group).cloned().unwrap_or_default()
    }

    fn truncate_after(&self, group: GroupId, last: Option<LogId>) -> Result<(), LogError> {
        self.submit(Op::Truncate { group, last }, None)
    }

    fn purge(&self, group: GroupId, upto: LogId) -> Result<(), LogError> {
        self.inner.lock().checksums.entry(group).or_default().retain(|checksum| checksum.at.index > upto.index);
        self.submit(Op::Purge { group, upto }, None)
    }

    fn held_bytes(&self, group: GroupId) -> u64 {
        self.inner.lock().live.get(&group).map(Group::held_bytes).unwrap_or_default()
    }
}

type Groups = BTreeMap<GroupId, Group>;

#[derive(Debug, Clone, Default)]
struct Group {
    entries: BTreeMap<u64, LogRecord>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
}

impl Group {
    fn state(&self) -> LogState {
        let last = self.entries.last_key_value().map(|(_, record)| record.id).or(self.purged);
        LogState { purged: self.purged, last, vote: self.vote, committed: self.committed }
    }

    fn held_bytes(&self) -> u64 {
        self.entries.values().map(|record| record.payload.len() as u64).sum()
    }
}

#[derive(Debug, Clone)]
enum Op {
    Append { group: GroupId, records: Vec<LogRecord> },
    Vote { group: GroupId, vote: Vote },
    Committed { group: GroupId, committed: Option<LogId> },
    Truncate { group: GroupId, last: Option<LogId> },
    Purge { group: GroupId, upto: LogId },
}

impl Op {
    /// Refuses a gap. If it were written, it would be found too late.
    fn check(&self, groups: &Groups) -> Result<(), String> {
        match self {
            Op::Append { group, records } => {
                crate::log::check_consecutive(groups.get(group).and_then(|group| group.state().last), records)
            }
            Op::Vote { .. } | Op::Committed { .. } | Op::Truncate { .. } | Op::Purge { .. } => Ok(()),
        }
    }

    fn apply(&self, groups: &mut Groups) {
        match self {
            Op::Append { group, records } => {
                let held = groups.entry(*group).or_default();
                held.entries.extend(records.iter().map(|record| (record.id.index, record.clone())));
            }
            Op::Vote { group, vote } => groups.entry(*group).or_default().vote = Some(*vote),
            Op::Committed { group, committed } => groups.entry(*group).or_default().committed = *committed,
            Op::Truncate { group, last } => {
                let keep = last.map_or(0, |last| last.index.saturating_add(1));
                groups.entry(*group).or_default().entries.split_off(&keep);
            }
            Op::Purge { group, upto } => {
                let held = groups.entry(*group).or_default();
                if held.purged.is_none_or(|purged| purged.index < upto.index) {
                    held.entries = held.entries.split_off(&upto.index.saturating_add(1));
                    held.purged = Some(*upto);
                }
            }
        }
    }
}
