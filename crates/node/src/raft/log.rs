//! openraft's log storage, on a [`RaftLog`].

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::channel::oneshot;
use futures::{Stream, StreamExt as _, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{AsyncRuntime, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use ticketrail_core::GroupId;
use ticketrail_core::planted::{Bug, is_planted};
use ticketrail_storage::log::{self as store, LogRecord, RaftLog};

use super::codec::{
    entry_from_store, entry_to_store, log_id_from_store, log_id_to_store, vote_from_store, vote_to_store,
};
use super::plausibility::LocalState;
use super::read_ahead::without_proposal;
use super::types::{Entry, LogId, Types, Vote};
use crate::system::clock::{Instant, monotonic};
use crate::system::threads::BlockingWork;

/// How many payload bytes are read at once to apply entries, and the most that one append sends. Two entries of full size
/// fit.
pub(super) const READ_BYTES: usize = 2 << 20;

/// One group's part of a [`RaftLog`], as openraft sees it. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStorage {
    log: Arc<dyn RaftLog>,
    group: GroupId,
    appended: Arc<AtomicU64>,
    /// When each append that is not synced yet was made, oldest first.
    unsynced: Arc<Mutex<VecDeque<Instant>>>,
    work: BlockingWork,
}

impl LogStorage {
    pub(crate) fn new(log: Arc<dyn RaftLog>, group: GroupId) -> Self {
        Self { log, group, appended: Arc::default(), unsynced: Arc::default(), work: BlockingWork::Inline }
    }

    /// Uses the disk as `work`. Otherwise a follower that catches up would hold up the entries and heartbeats of the others.
    pub(crate) fn working_as(self, work: BlockingWork) -> Self {
        Self { work, ..self }
    }

    /// Counts its appends together with those of other groups. They share the files of the log, so the old entries of a
    /// quiet group would keep a busy group's entries on the disk.
    pub(crate) fn counted_in(self, appended: Arc<AtomicU64>) -> Self {
        Self { appended, ..self }
    }

    /// Payload bytes that all groups have appended since the start.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended.load(Ordering::Relaxed)
    }

    /// For how long the oldest append has been waiting for its sync.
    pub(crate) fn unsynced_for(&self) -> Duration {
        self.unsynced.lock().front().map_or(Duration::ZERO, |since| monotonic().saturating_duration_since(*since))
    }

    /// The index up to which the log is purged.
    pub(crate) fn purged(&self) -> Option<u64> {
        self.log.state(self.group).purged.map(|id| id.index)
    }

    /// The last entry, which may not be synced yet.
    pub(crate) fn last(&self) -> Option<LogId> {
        self.log.state(self.group).last.as_ref().map(log_id_from_store)
    }

    /// What this log shows of the node `node`. Messages of peers are checked against it.
    pub(crate) fn known(&self, node: u64) -> LocalState {
        let held = self.log.state(self.group);
        LocalState {
            node,
            term: held.vote.map(|vote| vote.leader.term).max(held.last.map(|last| last.leader.term)).unwrap_or(0),
            last: held.last.map_or(0, |last| last.index),
            // Entries that came with a snapshot are committed, but they are not in the log.
            committed: held.committed.max(held.purged).as_ref().map(log_id_from_store),
        }
    }

    /// Payload bytes in the log.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.log.held_bytes(self.group)
    }

    /// As [`RaftLog::save_checksum`].
    pub(crate) fn save_checksum(&self, checksum: store::StateChecksum) {
        self.log.save_checksum(self.group, checksum);
    }

    /// Removes log entries that a snapshot has replaced. A snapshot is installed before the log is cut. A crash between the
    /// two leaves entries of an earlier leader from `applied` on, the last entry in the state. openraft would take that for
    /// a corrupt store. If the log ends before `applied`, openraft handles it.
    ///
    /// Fails if log and state do not belong together.
    pub(crate) fn cut_replaced(&self, applied: Option<store::LogId>) -> Result<(), String> {
        let held = self.log.state(self.group);
        let Some(applied) = applied.filter(|applied| held.last.is_some_and(|last| last.index >= applied.index)) else {
            return Ok(());
        };
        let before = applied.index.saturating_sub(1);
        let records = self.log.read(self.group, before..applied.index.saturating_add(1), usize::MAX);
        let records = records.map_err(|error| error.to_string())?;
        let at = |index| records.iter().map(|record| record.id).chain(held.purged).find(|id| id.index == index);
        match at(applied.index) {
            Some(found) if found == applied => Ok(()),
            Some(found) if found < applied && held.purged < Some(found) => {
                tracing::info!("the log is cut before entry {}, which came by snapshot", applied.index);
                let last = at(before).filter(|id| id.index < applied.index);
                self.log.truncate_after(self.group, last).map_err(|error| error.to_string())?;
                self.log.purge(self.group, applied).map_err(|error| error.to_string())
            }
            found => Err(format!(
                "the raft log and the applied state are not of one history: at index {} one has {}, the other {}; \
                 treat this disk as lost: remove the member from the cluster, empty the data directory and let the node \
                 join again",
                applied.index,
                in_words(found),
                in_words(Some(applied)),
            )),
        }
    }

    pub(super) async fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let (log, group) = (self.log.clone(), self.group);
        let work = if log.is_in_memory(group, range.start) { BlockingWork::Inline } else { self.work };
        let records = work.run(move || log.read(group, range, max_bytes)).await.map_err(io::Error::other)?;
        records.into_iter().map(|record| entry_from_store(record).map_err(io::Error::other)).collect()
    }
}

fn in_words(id: Option<store::LogId>) -> String {
    id.map_or("nothing".to_owned(), |id| format!("an entry of term {} by node {}", id.leader.term, id.leader.node))
}

fn half_open(range: impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}

impl<R: AsyncRuntime> RaftLogReader<Types<R>> for LogStorage {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(half_open(range), usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let entries = self.read(start..end, READ_BYTES).await?;
        // If the first entries were purged in the meantime there is a gap. The entries after it must not be sent.
        Ok(if entries.first().is_some_and(|first| first.log_id.index > start) { Vec::new() } else { entries })
    }

    /// openraft calls this only for the entries that it is about to apply.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = Result<Entry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let log = self.clone();
        let chunks = stream::try_unfold(half_open(range), move |rest| {
            let log = log.clone();
            async move {
                let chunk = log.read(rest.clone(), READ_BYTES).await?;
                let next = chunk.last().map(|entry| entry.log_id.index.saturating_add(1));
                Ok::<_, io::Error>(next.map(|next| (chunk, next..rest.end.max(next))))
            }
        });
        chunks.flat_map(|chunk| {
            let (entries, error) = match chunk {
                Ok(entries) => (entries, None),
                Err(error) => (Vec::new(), Some(error)),
            };
            stream::iter(entries.into_iter().map(without_proposal).map(Ok).chain(error.map(Err)))
        })
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.log.state(self.group).vote.as_ref().map(vote_from_store))
    }
}

impl<R: AsyncRuntime> RaftLogStorage<Types<R>> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types<R>>, io::Error> {
        let state = self.log.state(self.group);
        Ok(LogState {
            last_purged_log_id: state.purged.as_ref().map(log_id_from_store),
            last_log_id: state.last.as_ref().map(log_id_from_store),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (done, saved) = oneshot::channel();
        let done: store::Done = Box::new(move |result| {
            // When the process stops, the receiver may be gone.
            let _ = done.send(result);
        });
        self.log.save_vote(self.group, vote_to_store(vote), done);
        if is_planted(Bug::VoteNotSynced) {
            return Ok(());
        }
        match saved.await {
            Ok(result) => result.map_err(io::Error::other),
            Err(oneshot::Canceled) => Err(io::Error::other("expected the vote to be saved, but the log was closed")),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.log.save_committed(self.group, committed.as_ref().map(log_id_to_store));
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.log.state(self.group).committed.as_ref().map(log_id_from_store))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types<R>>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<LogRecord> = entries.into_iter().map(entry_to_store).collect();
        let bytes: usize = records.iter().map(|record| record.payload.len()).sum();
        self.appended.fetch_add(bytes as u64, Ordering::Relaxed);
        let done: store::Done = if is_planted(Bug::AnswerBeforeSync) {
            callback.io_completed(Ok(()));
            Box::new(|_| {})
        } else {
            let unsynced = self.unsynced.clone();
            unsynced.lock().push_back(monotonic());
            Box::new(move |result| {
                unsynced.lock().pop_front();
                callback.io_completed(result.map_err(io::Error::other));
            })
        };
        self.log.append(self.group, records, done);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let (log, group, last) = (self.log.clone(), self.group, last.as_ref().map(log_id_to_store));
        self.work.run(move || log.truncate_after(group, last)).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let (log, group) = (self.log.clone(), self.group);
        self.work.run(move || log.purge(group, log_id_to_store(&upto))).await.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_storage::log::{LeaderId, Payload};
    use ticketrail_storage::mem::MemLog;

    use super::*;

    fn id(term: u64, index: u64) -> store::LogId {
        store::LogId { leader: LeaderId { term, node: term }, index }
    }

    /// A log with entries of `terms`, from index 1 on. The first entry is purged.
    fn log(terms: &[u64]) -> LogStorage {
        let log = LogStorage::new(Arc::new(MemLog::new()), GroupId::FIRST);
        let records = (1..).zip(terms).map(|(index, term)| LogRecord { id: id(*term, index), payload: Payload::Blank });
        log.log.append(GroupId::FIRST, records.collect(), Box::new(|_| {}));
        log.log.purge(GroupId::FIRST, id(terms[0], 1)).unwrap();
        log
    }

    fn range(log: &LogStorage) -> (Option<store::LogId>, Option<store::LogId>) {
        let state = log.log.state(GroupId::FIRST);
        (state.purged, state.last)
    }

    #[test]
    fn entries_that_a_snapshot_replaced_are_cut() {
        for applied in 2..=5 {
            // The entries of term 4 were never committed. Those of the leader that sent the snapshot replace them.
            let log = log(&[1, 4, 4, 4, 4]);
            log.cut_replaced(Some(id(5, applied))).unwrap();
            assert_eq!(range(&log), (Some(id(5, applied)), Some(id(5, applied))), "applied up to {applied}");
        }
    }

    #[test]
    fn a_log_of_the_same_history_is_kept() {
        for applied in [None, Some(id(1, 1)), Some(id(1, 2)), Some(id(2, 3)), Some(id(5, 4)), Some(id(5, 9))] {
            let log = log(&[1, 1, 2]);
            log.cut_replaced(applied).unwrap();
            assert_eq!(range(&log), (Some(id(1, 1)), Some(id(2, 3))), "applied up to {applied:?}");
        }
    }

    #[test]
    fn another_history_is_refused_and_kept() {
        // A later leader has every applied entry, and purged entries were applied. So neither state can belong to this log.
        for (applied, other) in [(id(3, 2), "term 4"), (id(2, 1), "term 1")] {
            let log = log(&[1, 4, 4]);
            let refused = log.cut_replaced(Some(applied)).unwrap_err();
            assert!(refused.contains("one history") && refused.contains(other), "{refused}");
            assert_eq!(range(&log), (Some(id(1, 1)), Some(id(4, 3))));
        }
    }
}
