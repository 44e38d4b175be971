//! The interface of the Raft log of all groups.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;
use ticketrail_core::GroupId;

/// A leader: a term, and the node that won it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LeaderId {
    /// The term, from 1 on. 0: before any election.
    pub term: u64,
    /// The node's Raft id.
    pub node: u64,
}

/// The id of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The leader that proposed it.
    pub leader: LeaderId,
    /// Its index, from 0.
    pub index: u64,
}

/// A node's vote in elections. Of two votes of one node, the greater one is the later one. In one term, the node votes for
/// one candidate and then follows the winner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Vote {
    /// The candidate that got the vote, or the leader that the node follows.
    pub leader: LeaderId,
    /// Whether a quorum has elected it.
    pub committed: bool,
}

impl Ord for Vote {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |vote: &Self| (vote.leader.term, vote.committed, vote.leader.node);
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for Vote {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The content of an entry. The log does not interpret the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// No content, as in the first entry of a term.
    Blank,
    /// An encoded `ticketrail_core::Entry`.
    Normal(Bytes),
    /// An encoded membership.
    Membership(Bytes),
}

impl Payload {
    /// The length of the content in bytes.
    pub fn len(&self) -> usize {
        match self {
            Payload::Blank => 0,
            Payload::Normal(bytes) | Payload::Membership(bytes) => bytes.len(),
        }
    }

    /// Whether there is no content.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// One log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// Its id.
    pub id: LogId,
    /// Its content.
    pub payload: Payload,
}

/// The positions in a group's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogState {
    /// The last purged entry.
    pub purged: Option<LogId>,
    /// The last entry in the log. If the log holds none, the last purged entry.
    pub last: Option<LogId>,
    /// The vote that was saved last.
    pub vote: Option<Vote>,
    /// The committed position that was saved last. The real one may be further on.
    pub committed: Option<LogId>,
}

/// What the applied state of a group was after an entry. A replay of the log must give the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateChecksum {
    /// The entry.
    pub at: LogId,
    /// The value of [`ticketrail_core::state_checksum`].
    pub value: u64,
}

impl StateChecksum {
    /// The state after the entry `at` had the checksum `value`.
    pub fn new(at: LogId, value: u64) -> Self {
        Self { at, value }
    }
}

/// Called once, when an operation and all operations before it are synced, or have failed for good.
pub type Done = Box<dyn FnOnce(Result<(), LogError>) + Send + 'static>;

/// An error of a log. After a failed write or sync the log is poisoned: each later call fails with the same error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// A write or a sync failed, and what is on the disk is unknown. The process must end.
    #[error("expected to write the raft log, but {0}")]
    Poisoned(String),
    /// A read failed, or the data is not valid.
    #[error("expected to read the raft log, but {0}")]
    Read(String),
}

/// The Raft log of all groups on one disk. They share one stream of syncs.
///
/// Operations take effect in the order of their calls. Reads see them at once. `Done` is called in the same order, when
/// they are synced.
pub trait RaftLog: Send + Sync + 'static {
    /// The present positions in the log of `group`.
    fn state(&self, group: GroupId) -> LogState;

    /// Reads entries with `range.start <= index < range.end`, from the first one on. Stops before their content exceeds
    /// `max_bytes`, but returns at least one entry if there is one. Entries that the log does not hold are left out.
    fn read(&self, group: GroupId, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogRecord>, LogError>;

    /// Whether the entries from `index` on can be read without waiting for the disk.
    fn is_in_memory(&self, _group: GroupId, _index: u64) -> bool {
        true
    }

    /// Appends consecutive entries after the last one. A log that is empty and was never purged may start at any index. The
    /// entries can be read at once, and `done` is called when they are synced. A gap poisons the log. This may wait while
    /// too much is not synced yet.
    fn append(&self, group: GroupId, records: Vec<LogRecord>, done: Done);

    /// Saves a vote. `done` is called when it is synced.
    fn save_vote(&self, group: GroupId, vote: Vote, done: Done);

    /// Saves the committed position, after the entries that it refers to. It does not cause a sync.
    fn save_committed(&self, group: GroupId, committed: Option<LogId>);

    /// Saves a checksum of the applied state, after the entries that it covers. It replaces those of the same and of later
    /// entries. It does not cause a sync, and a log may drop it.
    fn save_checksum(&self, _group: GroupId, _checksum: StateChecksum) {}

    /// The checksums that the log has kept, oldest first. It may hold their entries no longer.
    fn checksums(&self, _group: GroupId) -> Vec<StateChecksum> {
        Vec::new()
    }

    /// Removes all entries after `last`. `None`: removes all entries. First lowers the watermark on the disk.
    fn truncate_after(&self, group: GroupId, last: Option<LogId>) -> Result<(), LogError>;

    /// Removes all entries up to and including `upto`. If that is beyond the last entry, the log is then empty and starts
    /// after `upto`.
    fn purge(&self, group: GroupId, upto: LogId) -> Result<(), LogError>;

    /// Bytes of content in the log of `group`. They decide how much of the log is kept.
    fn held_bytes(&self, group: GroupId) -> u64;
}

/// Refuses `records` if there is a gap between `last` and them, or between two of them.
pub(crate) fn check_consecutive(last: Option<LogId>, records: &[LogRecord]) -> Result<(), String> {
    let mut next = last.map(|last| last.index.saturating_add(1));
    for record in records {
        let index = record.id.index;
        if let Some(expected) = next.filter(|next| *next != index) {
            return Err(format!("entry {index} was appended where entry {expected} is next"));
        }
        next = Some(index.saturating_add(1));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_vote_of_a_node_is_the_greater() {
        let vote = |term, node, committed| Vote { leader: LeaderId { term, node }, committed };
        // The node votes for node 3, but node 1 wins. Then it votes in the next term.
        let story = [vote(1, 2, true), vote(2, 3, false), vote(2, 1, true), vote(3, 1, false), vote(3, 1, true)];
        assert!(story.is_sorted_by(|earlier, later| earlier < later), "a disk of a later vote would look rolled back");
        assert!(None < Some(story[0]));
    }
}
