//! A backup: a checkpoint of the state that this node has applied, as for a snapshot, read in chunks. It holds back the
//! log of no follower, and the node goes on serving.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::{GroupId, LogPosition, Query, Timestamp};
use ticketrail_storage::log::LogId;
use ticketrail_storage::state::{AnyCheckpoint, StateError, StateFile};
use tokio::sync::{OwnedSemaphorePermit, TryAcquireError};
use tokio::time::sleep_until;

use crate::call::{CallError, Freshness, Origin, Unavailable};
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// Bytes in one chunk.
const CHUNK_BYTES: usize = 1 << 20;
/// Backups at one time. Each keeps the files of its checkpoint on the disk, and reads as fast as a snapshot may be
/// sent.
pub(crate) const AT_ONCE: usize = 1;

/// A copy of the state on its way to a client. While it exists, its files take up space on the disk of this node.
pub struct Backup {
    /// The last entry of the first Raft group whose effects are in it.
    pub last: LogPosition,
    /// The cluster time of the state.
    pub time: Timestamp,
    /// The node that made it.
    pub origin: Origin,
    /// Its files, by Raft group and name. Their chunks come in this order.
    pub files: Vec<StateFile>,
    /// For each Raft group: its last entry, and a time that the cluster time of its state has not passed.
    pub groups: Vec<(GroupId, LogId, Timestamp)>,
    /// For each file: its checkpoint, and its name there.
    sources: Vec<(AnyCheckpoint, String)>,
    shared: Arc<Shared>,
    started: Instant,
    sent: u64,
    /// The file that is read now, and the offset of the next chunk in it.
    at: (usize, u64),
    _turn: OwnedSemaphorePermit,
}

/// A part of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupChunk {
    /// The position of the file in the list, from 0.
    pub file: usize,
    /// Where in the file the chunk begins.
    pub offset: u64,
    /// Its bytes, at most 1 MiB.
    pub data: Bytes,
}

/// Why there is no backup, or why it ends early.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// This node cannot answer, or may not.
    #[error(transparent)]
    Call(#[from] CallError),
    /// Other backups of this node are on their way.
    #[error(
        "expected no other backup of this node in progress, but there is one: wait until it is complete, or ask another node"
    )]
    Busy,
    /// The checkpoint cannot be made or read. The live state is not affected.
    #[error(transparent)]
    State(#[from] StateError),
}

/// What the names of a Raft group's files begin with in a backup. Those of the first group have no prefix.
pub fn backup_prefix(group: GroupId) -> String {
    if group == GroupId::FIRST { String::new() } else { format!("raft-group-{group}.") }
}

impl Shared {
    async fn checkpoint(self: &Arc<Self>, freshness: Freshness) -> Result<(AnyCheckpoint, Origin), BackupError> {
        // This also waits until the node has applied what was acknowledged before the call.
        let (_, origin) = self.query(Query::Clock, freshness).await?;
        let state = self.state.clone();
        Ok((self.config.work.run(move || state.checkpoint()).await?, origin))
    }
}

impl RaftGroups {
    /// Makes a checkpoint of each group's state for a client, one after the other.
    pub(crate) async fn back_up(&self, freshness: Freshness) -> Result<Backup, BackupError> {
        let first = &self.first;
        let turn = match first.backups.clone().try_acquire_owned() {
            Ok(turn) => turn,
            Err(TryAcquireError::NoPermits | TryAcquireError::Closed) => return Err(BackupError::Busy),
        };
        let (mut checkpoint, origin) = first.checkpoint(freshness).await?;
        let time = first.state.clock().map_err(|fault| first.fault(&fault))?.cluster;
        let last = checkpoint.applied().last.unwrap_or_default();
        let (mut files, mut sources, mut groups) = (Vec::new(), Vec::new(), vec![(GroupId::FIRST, last, time)]);
        // The list is read after the first checkpoint, so it has all groups that this checkpoint knows.
        for group in self.known() {
            if group != GroupId::FIRST {
                let shared = self.find(group).await?;
                (checkpoint, _) = shared.checkpoint(freshness).await?;
                // A node that has got nothing of a group yet would give a backup that cannot be restored.
                let last = checkpoint.applied().last.ok_or(CallError::Unavailable(Unavailable::NoQuorum))?;
                groups.push((group, last, shared.state.clock().map_err(|fault| shared.fault(&fault))?.cluster));
            }
            for StateFile { name, size } in checkpoint.files()? {
                files.push(StateFile { name: backup_prefix(group) + &name, size });
                sources.push((checkpoint.clone(), name));
            }
        }
        let bytes: u64 = files.iter().map(|file| file.size).sum();
        tracing::info!(index = last.index, term = last.leader.term, files = files.len(), bytes, "starting a backup");
        Ok(Backup {
            last: LogPosition { term: last.leader.term, index: last.index },
            time,
            origin,
            files,
            groups,
            sources,
            shared: first.clone(),
            started: first.config.clock.now(),
            sent: 0,
            at: (0, 0),
            _turn: turn,
        })
    }
}

impl Backup {
    /// The next chunk, no earlier than the highest allowed speed permits. `None`: the backup is complete.
    pub async fn next(&mut self) -> Result<Option<BackupChunk>, BackupError> {
        let Self { files, at: (number, offset), .. } = self;
        while files.get(*number).is_some_and(|file| *offset >= file.size) {
            (*number, *offset) = (*number + 1, 0);
        }
        let (number, offset) = self.at;
        let Some(file) = self.files.get(number) else {
            tracing::info!(index = self.last.index, bytes = self.sent, "completed a backup");
            return Ok(None);
        };
        if self.shared.is_draining() {
            return Err(CallError::Unavailable(Unavailable::Draining).into());
        }
        let speed = self.shared.config.snapshot_bytes_per_second.max(1) as f64;
        sleep_until(self.started + Duration::from_secs_f64(self.sent as f64 / speed)).await;
        let (checkpoint, name) = self.sources[number].clone();
        let read = self.shared.config.work.run(move || checkpoint.read_chunk(&name, offset, CHUNK_BYTES));
        let data = read.await?;
        if data.is_empty() {
            let reason = format!("{} ends at byte {offset} of {}", file.name, file.size);
            return Err(StateError { action: "read a checkpoint of", reason }.into());
        }
        self.sent += data.len() as u64;
        self.at = (number, offset + data.len() as u64);
        Ok(Some(BackupChunk { file: number, offset, data }))
    }
}
