//! openraft's state machine: `ticketrail_core::apply` on a state store.
//!
//! Entries are applied on a thread of their own, because that may take long or wait for the disk, and Raft must go on. But to hand a small
//! entry over and back costs more than to apply it. So those are first tried in place, within a budget and from memory alone.

use std::collections::VecDeque;
use std::error::Error;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::{Stream, TryStreamExt as _};
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{AsyncRuntime, EntryPayload, OptionalSend};
use ticketrail_core::command::EntryError;
use ticketrail_core::{Effect, LogPosition, View, WriteSet, state_checksum};
use ticketrail_storage::log::StateChecksum;
use ticketrail_storage::state::{AnyState, Applied, StateError};

use super::budget::Budgeted;
use super::codec::{log_id_from_store, log_id_to_store, stored_membership_from_bytes, stored_membership_to_bytes};
use super::log::LogStorage;
use super::read_ahead::Proposals;
use super::snapshot::{FlushBuilder, SnapshotData, meta};
use super::types::{Entry, LogId, Replies, Snapshot, SnapshotMeta, StoredMembership, Types};
use crate::raft::apply_hints::ApplyHints;
use crate::system::broken::Broken;
use crate::system::threads::{BlockingWork, Worker, WorkerError};

/// Entries applied in one batch.
const CHUNK_ENTRIES: usize = 64;
/// A batch is closed once it has this many payload bytes.
const CHUNK_BYTES: usize = 4 << 20;
/// A batch is tried in place if it has at most so many entries,
const SMALL_ENTRIES: usize = 8;
/// and so many payload bytes.
const SMALL_BYTES: usize = 16 << 10;
/// After a try in vain, so many batches get none. The next ones are probably alike.
const UNTRIED: u32 = 8;

/// Whether a batch of so many entries and payload bytes is tried in place.
pub(super) fn is_small(entries: usize, bytes: usize) -> bool {
    entries <= SMALL_ENTRIES && bytes <= SMALL_BYTES
}

/// An entry, and who waits for its replies.
type Pending<R> = (Entry, Option<ApplyResponder<Types<R>>>);

/// The applied state of one group, as openraft sees it.
pub(crate) struct StateMachine<R: AsyncRuntime> {
    applier: Applier,
    log: LogStorage,
    /// How many more batches go to the worker without a try in place.
    untried: u32,
    worker: Worker<Chunk<R>>,
    work: BlockingWork,
    broken: Arc<Broken>,
}

/// A batch of entries to apply. `done` gets the result.
struct Chunk<R: AsyncRuntime> {
    entries: VecDeque<Pending<R>>,
    done: oneshot::Sender<Result<(), ApplyError>>,
}

/// An entry could not be applied, so this replica is broken.
#[derive(Debug, thiserror::Error)]
#[error("expected to apply entry {index}, but {reason}")]
struct ApplyError {
    index: u64,
    reason: String,
}

/// A committed entry that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}. Nothing is lost. Keep the data directory: start this node with the newest version of Ticketrail that \
     has run in this cluster"
)]
pub(super) struct Unreadable(pub(super) EntryError);

impl<R: AsyncRuntime> StateMachine<R> {
    pub(crate) fn new(
        store: AnyState,
        log: LogStorage,
        hints: Arc<ApplyHints>,
        broken: Arc<Broken>,
        work: BlockingWork,
    ) -> Result<Self, WorkerError> {
        hints.seal.load(&store);
        let applier = Applier { store, hints };
        let worker = Worker::new(work, "apply", {
            let (applier, log) = (applier.clone(), log.clone());
            move |chunk: Chunk<R>| {
                let result = applier.apply_all(chunk.entries, &log);
                // openraft waits for each batch, unless it has stopped.
                let _ = chunk.done.send(result);
            }
        })?;
        Ok(Self { applier, log, untried: 0, worker, work, broken })
    }

    /// Applies a range of entries, in batches.
    async fn apply_range(&mut self, entries: Vec<Pending<R>>) -> Result<(), io::Error> {
        let end = entries.last().map_or(0, |(entry, _)| entry.log_id.index.saturating_add(1));
        let mut proposals = Proposals::new(self.log.clone(), end);
        let mut chunk = VecDeque::new();
        let mut bytes = 0;
        for (entry, responder) in entries {
            let entry = proposals.restore(entry).await?;
            bytes += match &entry.payload {
                EntryPayload::Normal(proposal) => proposal.0.len(),
                EntryPayload::Blank | EntryPayload::Membership(_) => 0,
            };
            chunk.push_back((entry, responder));
            if chunk.len() >= CHUNK_ENTRIES || bytes >= CHUNK_BYTES {
                self.apply_chunk(std::mem::take(&mut chunk), std::mem::take(&mut bytes)).await?;
            }
        }
        if chunk.is_empty() { Ok(()) } else { self.apply_chunk(chunk, bytes).await }
    }

    /// Applies a batch with so many payload `bytes`.
    async fn apply_chunk(&mut self, mut entries: VecDeque<Pending<R>>, bytes: usize) -> Result<(), io::Error> {
        if self.untried > 0 {
            self.untried -= 1;
        } else if is_small(entries.len(), bytes) {
            self.applier.apply_in_place(&mut entries, &self.log).map_err(io::Error::other)?;
            self.untried = if entries.is_empty() { 0 } else { UNTRIED };
        }
        if !entries.is_empty() {
            self.hand_over(entries).await?;
        }
        self.applier.hints.reached();
        Ok(())
    }

    async fn hand_over(&mut self, entries: VecDeque<Pending<R>>) -> Result<(), io::Error> {
        let (done, applied) = oneshot::channel();
        self.worker.submit(Chunk { entries, done });
        match applied.await {
            Ok(applied) => applied.map_err(io::Error::other),
            Err(oneshot::Canceled) => Err(io::Error::other("expected entries to be applied, but the applier has died")),
        }
    }

    async fn install(&mut self, expected: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let checkpoint = self.work.run(move || snapshot.checkpoint()).await.map_err(io::Error::other)?;
        let found = meta(&checkpoint.applied())?;
        if found != *expected {
            return Err(io::Error::other(format!("expected the snapshot {expected}, but its data is of {found}")));
        }
        let Applier { store, hints } = self.applier.clone();
        let install = move || {
            store.install(&checkpoint)?;
            hints.reached();
            hints.seal.load(&store);
            hints.singletons.wake_all();
            hints.watches.wake_all();
            Ok::<_, StateError>(())
        };
        self.work.run(install).await.map_err(io::Error::other)
    }

    /// Reports a failure before openraft learns of it, because openraft may stop without naming the cause.
    fn reported<T>(&self, result: Result<T, io::Error>) -> Result<T, io::Error> {
        result.inspect_err(|error| self.broken.report(error.to_string()))
    }
}

/// What an entry does to a state. Nothing of it is committed yet.
pub(super) struct Evaluated {
    pub(super) writes: WriteSet,
    pub(super) applied: Applied,
    /// `None`: the entry is one of Raft's own.
    proposed_at_ms: Option<u64>,
    effects: Vec<Effect>,
    replies: Replies,
}

impl Evaluated {
    /// Evaluates `entry` on `view`. `membership` is the one of the state, and becomes the one after the entry.
    pub(super) fn of(entry: Entry, view: &dyn View, membership: &mut Bytes) -> Result<Self, Box<dyn Error>> {
        let last = Some(log_id_to_store(&entry.log_id));
        let position = LogPosition { term: entry.log_id.leader_id.term, index: entry.log_id.index };
        let (proposed_at_ms, writes, effects, replies) = match entry.payload {
            EntryPayload::Blank => Default::default(),
            EntryPayload::Membership(new) => {
                *membership = stored_membership_to_bytes(&StoredMembership::new(Some(entry.log_id), new));
                Default::default()
            }
            EntryPayload::Normal(proposal) => {
                let entry = ticketrail_core::Entry::from_bytes(proposal.0).map_err(Unreadable)?;
                let outcome = ticketrail_core::apply(view, position, &entry)?;
                (Some(entry.proposed_at_ms), outcome.writes, outcome.effects, Replies(outcome.replies))
            }
        };
        let applied = Applied { last, membership: membership.clone() };
        Ok(Self { writes, applied, proposed_at_ms, effects, replies })
    }
}

/// Applies entries.
#[derive(Clone)]
pub(super) struct Applier {
    pub(super) store: AnyState,
    pub(super) hints: Arc<ApplyHints>,
}

impl Applier {
    /// Applies a batch, and leaves a checksum of the result in `log`.
    fn apply_all<R: AsyncRuntime>(&self, entries: VecDeque<Pending<R>>, log: &LogStorage) -> Result<(), ApplyError> {
        let Some(last) = entries.back().map(|(entry, _)| entry.log_id) else { return Ok(()) };
        let mut membership = self.store.applied().membership;
        for (entry, responder) in entries {
            let index = entry.log_id.index;
            let replies = self
                .apply(entry, &mut membership)
                .map_err(|reason| ApplyError { index, reason: reason.to_string() })?;
            if let Some(responder) = responder {
                responder.send(replies);
            }
        }
        self.save_checksum(last, log)
    }

    /// As `apply_all`, but it leaves the entries from the first one on that is much work or needs the disk.
    fn apply_in_place<R: AsyncRuntime>(
        &self,
        entries: &mut VecDeque<Pending<R>>,
        log: &LogStorage,
    ) -> Result<(), ApplyError> {
        let Some(last) = entries.back().map(|(entry, _)| entry.log_id) else { return Ok(()) };
        while let Some((entry, _)) = entries.front() {
            let index = entry.log_id.index;
            let applied = self.try_apply(entry).map_err(|reason| ApplyError { index, reason: reason.to_string() })?;
            let Some(replies) = applied else { return Ok(()) };
            if let Some((_, Some(responder))) = entries.pop_front() {
                responder.send(replies);
            }
        }
        self.save_checksum(last, log)
    }

    /// `None`: nothing has changed. If the entry cannot be applied at all, the worker finds that too, and reports it.
    fn try_apply(&self, entry: &Entry) -> Result<Option<Replies>, Box<dyn Error>> {
        // Raft's own entries do not write the state's header, so the checksum might read that from the disk.
        let EntryPayload::Normal(_) = entry.payload else { return Ok(None) };
        let mut membership = self.store.applied().membership;
        let evaluate = |view: &dyn View| Evaluated::of(entry.clone(), view, &mut membership).ok();
        match self.store.read_from_memory(|view| Budgeted::run(view, evaluate)?) {
            Some(entry) if self.store.commit_to_memory(&entry.writes, &entry.applied)? => {
                self.announce(entry).map(Some)
            }
            Some(_) | None => Ok(None),
        }
    }

    fn save_checksum(&self, last: LogId, log: &LogStorage) -> Result<(), ApplyError> {
        let checksum = self.store.read(|view| Ok(state_checksum(view)?));
        let checksum = checksum.map_err(|fault| ApplyError { index: last.index, reason: fault.to_string() })?;
        log.save_checksum(StateChecksum::new(log_id_to_store(&last), checksum));
        Ok(())
    }

    pub(super) fn apply(&self, entry: Entry, membership: &mut Bytes) -> Result<Replies, Box<dyn Error>> {
        self.commit(self.store.read(|view| Ok(Evaluated::of(entry, view, membership)))??)
    }

    pub(super) fn commit(&self, entry: Evaluated) -> Result<Replies, Box<dyn Error>> {
        self.store.commit(&entry.writes, &entry.applied)?;
        self.announce(entry)
    }

    /// Reports the effects of an entry that is committed to the state.
    fn announce(&self, entry: Evaluated) -> Result<Replies, Box<dyn Error>> {
        if let Some(proposed_at_ms) = entry.proposed_at_ms {
            self.hints.digest.applied(proposed_at_ms, &self.store)?;
            self.hints.applied(entry.effects);
        }
        Ok(entry.replies)
    }
}

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for StateMachine<R> {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = FlushBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.applier.store.applied();
        let membership = stored_membership_from_bytes(applied.membership).map_err(io::Error::other)?;
        Ok((applied.last.as_ref().map(log_id_from_store), membership))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types<R>>, io::Error>> + Unpin + OptionalSend,
    {
        let entries = entries.try_collect().await;
        let applied = self.apply_range(self.reported(entries)?).await;
        self.reported(applied)
    }

    async fn get_snapshot_builder(&mut self) -> FlushBuilder {
        FlushBuilder::new(self.applier.store.clone(), self.work)
    }

    async fn install_snapshot(&mut self, expected: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let installed = self.install(expected, snapshot).await;
        self.reported(installed)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<SnapshotData>>, io::Error> {
        let flushed = self.applier.store.flushed();
        if flushed.last.is_none() {
            return Ok(None);
        }
        Ok(Some(Snapshot { meta: meta(&flushed)?, snapshot: SnapshotData::Live(self.applier.store.clone()) }))
    }
}
