//! Cuts the power of a chosen node at a chosen point on the way of a chosen entry. From that point on, its process writes
//! nothing, and no other node hears from it. The world then crashes its host.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::GroupId;
use ticketrail_storage::log::{Done, LogError, LogId, LogRecord, LogState, Payload, RaftLog, StateChecksum, Vote};
use ticketrail_storage::mem::MemLog;

/// The points on the way of an entry, in order. Between two stages there is one point: after the proposal is before the append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Point {
    /// The node has the call, and has not proposed it.
    Asked,
    /// The leader has proposed the entry. No log has it.
    Proposed,
    /// The entry is in the node's log, and no sync has begun.
    Appended,
    /// The sync is about to end.
    Syncing,
    /// The entry is on the node's disk, and the node does not know.
    Synced,
    /// The node knows that the entry is committed, and has not noted it.
    Committing,
    /// It has noted it.
    Committed,
    /// The entry was applied, and the state has nothing of it.
    Applying,
    /// The state has the entry.
    Applied,
    /// The node knows the answer to the call.
    Answering,
    /// The worker has the answer.
    Answered,
}

impl Point {
    /// All points.
    pub const ALL: [Point; 11] = [
        Point::Asked,
        Point::Proposed,
        Point::Appended,
        Point::Syncing,
        Point::Synced,
        Point::Committing,
        Point::Committed,
        Point::Applying,
        Point::Applied,
        Point::Answering,
        Point::Answered,
    ];

    /// The point by the stages of the entry's way.
    pub fn name(self) -> &'static str {
        match self {
            Point::Asked => "before-propose",
            Point::Proposed => "after-propose-before-append",
            Point::Appended => "after-append",
            Point::Syncing => "before-fsync",
            Point::Synced => "after-fsync",
            Point::Committing => "before-commit",
            Point::Committed => "after-commit",
            Point::Applying => "before-apply",
            Point::Applied => "after-apply",
            Point::Answering => "before-reply",
            Point::Answered => "after-reply",
        }
    }
}

/// The trap. Clones are the same trap. It is armed for one node at a time.
#[derive(Clone, Default)]
pub struct Trap(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// Whether it is armed, for a quick look.
    armed: AtomicBool,
    inner: Mutex<Option<Armed>>,
}

/// What the trap waits for.
struct Armed {
    victim: Arc<str>,
    point: Point,
    /// Bytes that only the entry has.
    mark: Bytes,
    /// The other hosts.
    others: Vec<String>,
    /// The index of the entry, once a log has it.
    index: Option<u64>,
    /// Whether the entry waits for a sync of the victim.
    unsynced: bool,
    sprung: bool,
}

impl Trap {
    /// Arms the trap. The entry is the one that has the bytes `mark`.
    pub fn arm(&self, victim: Arc<str>, point: Point, mark: Bytes, others: Vec<String>) {
        *self.0.inner.lock() = Some(Armed { victim, point, mark, others, index: None, unsynced: false, sprung: false });
        self.0.armed.store(true, Ordering::Relaxed);
    }

    /// Disarms the trap.
    pub fn disarm(&self) {
        self.0.armed.store(false, Ordering::Relaxed);
        *self.0.inner.lock() = None;
    }

    /// Whether the victim has lost its power.
    pub fn has_sprung(&self) -> bool {
        self.with(|armed| armed.sprung).unwrap_or(false)
    }

    /// The worker has the answer to its call.
    pub fn answered(&self) {
        self.with(|armed| armed.reach(Point::Answered));
    }

    /// The gate of a host.
    pub fn gate(&self, host: &Arc<str>) -> Gate {
        Gate { host: host.clone(), trap: self.clone() }
    }

    fn with<T>(&self, look: impl FnOnce(&mut Armed) -> T) -> Option<T> {
        if !self.0.armed.load(Ordering::Relaxed) {
            return None;
        }
        self.0.inner.lock().as_mut().map(look)
    }
}

impl Armed {
    /// Cuts the power if this is the point. Only a host of the simulation may call this.
    fn reach(&mut self, point: Point) {
        if self.point != point || self.sprung {
            return;
        }
        self.sprung = true;
        for other in &self.others {
            turmoil::partition_oneway(&*self.victim, &**other);
        }
    }
}

/// Where the process of a host asks at each point whether it may go on.
#[derive(Clone)]
pub struct Gate {
    /// The host.
    pub host: Arc<str>,
    trap: Trap,
}

impl Gate {
    /// Whether the process has power.
    pub fn is_on(&self) -> bool {
        !self.trap.with(|armed| armed.sprung && armed.victim == self.host).unwrap_or(false)
    }

    /// The process is at this point with the call. If it loses its power here, it can neither write nor send any more.
    pub fn reach_call(&self, point: Point) {
        self.passes(point, |_| true);
    }

    /// Whether the process goes on after this point with all entries up to `index`.
    pub fn passes_index(&self, point: Point, index: Option<u64>) -> bool {
        self.passes(point, |armed| armed.index.is_some_and(|wanted| index >= Some(wanted)))
    }

    fn passes(&self, point: Point, is_it: impl FnOnce(&Armed) -> bool) -> bool {
        self.trap.with(|armed| {
            if armed.victim == self.host && is_it(armed) {
                armed.reach(point);
            }
        });
        self.is_on()
    }

    /// Whether the process appends these records.
    fn passes_proposed(&self, records: &[LogRecord]) -> bool {
        self.trap.with(|armed| {
            let Some(record) = records.iter().find(|record| has(&record.payload, &armed.mark)) else { return };
            armed.index = Some(record.id.index);
            armed.unsynced |= armed.victim == self.host;
            // The leader is the first to append it, whichever node is the victim.
            armed.reach(Point::Proposed);
        });
        self.is_on()
    }

    /// Whether the process syncs its log.
    pub fn passes_sync(&self) -> bool {
        self.passes(Point::Syncing, |armed| armed.unsynced)
    }
}

fn has(payload: &Payload, mark: &Bytes) -> bool {
    matches!(payload, Payload::Normal(bytes) if bytes.windows(mark.len().max(1)).any(|part| part == mark))
}

/// The log of a node. It asks the gate before and after each write.
pub struct GatedLog {
    /// The log.
    pub log: Arc<MemLog>,
    /// The gate of its host.
    pub gate: Gate,
}

impl RaftLog for GatedLog {
    fn state(&self, group: GroupId) -> LogState {
        self.log.state(group)
    }

    fn read(&self, group: GroupId, range: std::ops::Range<u64>, max_bytes: usize) -> Result<Vec<LogRecord>, LogError> {
        if !self.gate.is_on() {
            // It may lack entries that the node takes for appended.
            return Err(LogError::Read("the node has no power".to_owned()));
        }
        self.log.read(group, range, max_bytes)
    }

    fn append(&self, group: GroupId, records: Vec<LogRecord>, done: Done) {
        if !self.gate.passes_proposed(&records) {
            return;
        }
        let (gate, last) = (self.gate.clone(), records.last().map(|record| record.id.index));
        let done: Done = Box::new(move |result| {
            if gate.passes_index(Point::Synced, last) {
                done(result);
            }
        });
        self.log.append(group, records, done);
        self.gate.passes_index(Point::Appended, last);
    }

    fn save_vote(&self, group: GroupId, vote: Vote, done: Done) {
        if self.gate.is_on() {
            self.log.save_vote(group, vote, done);
        }
    }

    fn save_committed(&self, group: GroupId, committed: Option<LogId>) {
        let index = committed.map(|committed| committed.index);
        if self.gate.passes_index(Point::Committing, index) {
            self.log.save_committed(group, committed);
            self.gate.passes_index(Point::Committed, index);
        }
    }

    fn save_checksum(&self, group: GroupId, checksum: StateChecksum) {
        if self.gate.is_on() {
            self.log.save_checksum(group, checksum);
        }
    }

    fn checksums(&self, group: GroupId) -> Vec<StateChecksum> {
        self.log.checksums(group)
    }

    fn truncate_after(&self, group: GroupId, last: Option<LogId>) -> Result<(), LogError> {
        if self.gate.is_on() { self.log.truncate_after(group, last) } else { Ok(()) }
    }

    fn purge(&self, group: GroupId, upto: LogId) -> Result<(), LogError> {
        if self.gate.is_on() { self.log.purge(group, upto) } else { Ok(()) }
    }

    fn held_bytes(&self, group: GroupId) -> u64 {
        self.log.held_bytes(group)
    }
}
