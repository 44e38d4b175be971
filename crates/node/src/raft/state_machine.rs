//! openraft's state machine: `ticketrail_core::apply` on a state store.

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
use ticketrail_storage::state::{AnyState, Applied};

use super::codec::{log_id_from_store, log_id_to_store, stored_membership_from_bytes, stored_membership_to_bytes};
use super::log::LogStorage;
use super::snapshot::{FlushBuilder, SnapshotData, meta};
use super::types::{Entry, LogId, Replies, Snapshot, SnapshotMeta, StoredMembership, Types};
use crate::raft::apply_hints::ApplyHints;
use crate::system::broken::Broken;
use crate::system::threads::{BlockingWork, Worker, WorkerError};

/// Entries applied in one batch.
const CHUNK_ENTRIES: usize = 64;
/// A batch is closed once it has this many payload bytes.
const CHUNK_BYTES: usize = 4 << 20;

/// The applied state of one group, as openraft sees it.
pub(crate) struct StateMachine<R: AsyncRuntime> {
    store: AnyState,
    hints: Arc<ApplyHints>,
    worker: Worker<Chunk<R>>,
    work: BlockingWork,
    broken: Arc<Broken>,
}

/// A batch of entries to apply. `done` gets the result.
struct Chunk<R: AsyncRuntime> {
    entries: Vec<(Entry, Option<ApplyResponder<Types<R>>>)>,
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
        let applier = Applier { store: store.clone(), hints: hints.clone() };
        let worker = Worker::new(work, "apply", move |chunk: Chunk<R>| {
            let result = applier.apply_all(chunk.entries, &log);
            // openraft waits for each batch, unless it has stopped.
            let _ = chunk.done.send(result);
        })?;
        Ok(Self { store, hints, worker, work, broken })
    }

    async fn apply_chunk(&mut self, entries: Vec<(Entry, Option<ApplyResponder<Types<R>>>)>) -> Result<(), io::Error> {
        let (done, applied) = oneshot::channel();
        self.worker.submit(Chunk { entries, done });
        let error = match applied.await {
            Ok(Ok(())) => {
                self.hints.reached();
                return Ok(());
            }
            Ok(Err(error)) => io::Error::other(error),
            Err(oneshot::Canceled) => io::Error::other("expected entries to be applied, but the applier has died"),
        };
        self.broken.report(error.to_string());
        Err(error)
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
        Ok(Self { writes, applied: Applied { last, membership: membership.clone() }, proposed_at_ms, effects, replies })
    }
}

/// Applies entries on the worker thread.
pub(super) struct Applier {
    pub(super) store: AnyState,
    pub(super) hints: Arc<ApplyHints>,
}

impl Applier {
    /// Applies a batch, and leaves a checksum of the result in `log`.
    fn apply_all<R: AsyncRuntime>(
        &self,
        entries: Vec<(Entry, Option<ApplyResponder<Types<R>>>)>,
        log: &LogStorage,
    ) -> Result<(), ApplyError> {
        let Some(last) = entries.last().map(|(entry, _)| log_id_to_store(&entry.log_id)) else { return Ok(()) };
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
        let checksum = self.store.read(|view| Ok(state_checksum(view)?));
        let checksum = checksum.map_err(|fault| ApplyError { index: last.index, reason: fault.to_string() })?;
        log.save_checksum(StateChecksum::new(last, checksum));
        Ok(())
    }

    pub(super) fn apply(&self, entry: Entry, membership: &mut Bytes) -> Result<Replies, Box<dyn Error>> {
        self.commit(self.store.read(|view| Ok(Evaluated::of(entry, view, membership)))??)
    }

    pub(super) fn commit(&self, entry: Evaluated) -> Result<Replies, Box<dyn Error>> {
        self.store.commit(&entry.writes, &entry.applied)?;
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
        let applied = self.store.applied();
        let membership = stored_membership_from_bytes(applied.membership).map_err(io::Error::other)?;
        Ok((applied.last.as_ref().map(log_id_from_store), membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types<R>>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk = Vec::new();
        let mut bytes = 0;
        while let Some((entry, responder)) = entries.try_next().await? {
            bytes += match &entry.payload {
                EntryPayload::Normal(proposal) => proposal.0.len(),
                EntryPayload::Blank | EntryPayload::Membership(_) => 0,
            };
            chunk.push((entry, responder));
            if chunk.len() >= CHUNK_ENTRIES || bytes >= CHUNK_BYTES {
                self.apply_chunk(std::mem::take(&mut chunk)).await?;
                bytes = 0;
            }
        }
        if chunk.is_empty() { Ok(()) } else { self.apply_chunk(chunk).await }
    }

    async fn get_snapshot_builder(&mut self) -> FlushBuilder {
        FlushBuilder::new(self.store.clone(), self.work)
    }

    async fn install_snapshot(&mut self, expected: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        let checkpoint = self.work.run(move || snapshot.checkpoint()).await.map_err(io::Error::other)?;
        let found = meta(&checkpoint.applied())?;
        if found != *expected {
            return Err(io::Error::other(format!("expected the snapshot {expected}, but its data is of {found}")));
        }
        self.store.install(&checkpoint).map_err(io::Error::other)?;
        self.hints.reached();
        self.hints.seal.load(&self.store);
        self.hints.singletons.wake_all();
        self.hints.watches.wake_all();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<SnapshotData>>, io::Error> {
        let flushed = self.store.flushed();
        if flushed.last.is_none() {
            return Ok(None);
        }
        Ok(Some(Snapshot { meta: meta(&flushed)?, snapshot: SnapshotData::Live(self.store.clone()) }))
    }
}
