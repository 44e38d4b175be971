//! Sends snapshots: the files of a checkpoint one after the other, in chunks with checksums.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::raft_service_client::RaftServiceClient;
use ticketrail_proto::raft::snapshot_frame::Piece;
use ticketrail_storage::state::{AnyCheckpoint, StateError, StateFile};
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::snapshot::{SnapshotData, meta};
use super::types::{Snapshot, Vote};
use super::wire::{self, WireError};
use crate::peer::connections::GroupChannel;
use crate::peer::connections::Peers;
use crate::system::clock::Clock;
use crate::system::threads::BlockingWork;

/// Bytes in one chunk.
pub(super) const CHUNK_BYTES: usize = 1 << 20;
/// Chunks in flight.
const CHUNKS: usize = 2;
/// Snapshots sent at one time.
const AT_ONCE: usize = 2;
/// How long the receiver may take for one chunk.
const IDLE: Duration = Duration::from_secs(10);
/// How long the receiver may take to sync and install the snapshot.
const INSTALL: Duration = Duration::from_secs(120);

/// Sends snapshots. It limits how many are sent at a time, and how fast.
pub(crate) struct Sender {
    work: BlockingWork,
    clock: Clock,
    bytes_per_second: u64,
    turn: Semaphore,
    sent: Arc<AtomicU64>,
}

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    State(#[from] StateError),
    #[error("expected a checkpoint that says how far it is, but {0}")]
    Meta(std::io::Error),
    #[error("expected the receiver to take a chunk within {IDLE:?}, but it has not")]
    Stalled,
    #[error("expected the receiver to install the snapshot within {INSTALL:?}, but it has not")]
    NotInstalled,
    #[error("expected the receiver to take the snapshot, but {0}")]
    Refused(Status),
    #[error(transparent)]
    Answer(#[from] WireError),
}

impl Sender {
    pub(crate) fn new(work: BlockingWork, clock: Clock, bytes_per_second: u64, sent: Arc<AtomicU64>) -> Self {
        Self { work, clock, bytes_per_second: bytes_per_second.max(1), turn: Semaphore::new(AT_ONCE), sent }
    }

    /// Sends a snapshot. Returns the vote of the receiver once that has installed the snapshot.
    pub(super) async fn send(
        &self,
        mut client: RaftServiceClient<GroupChannel>,
        peers: &Peers,
        to: u64,
        vote: Vote,
        snapshot: Snapshot<SnapshotData>,
    ) -> Result<Vote, SendError> {
        // The semaphore is never closed, so this cannot fail.
        let _turn = self.turn.acquire().await;
        let started = self.clock.now();
        let checkpoint = self.work.run(move || snapshot.snapshot.checkpoint()).await?;
        let meta = meta(&checkpoint.applied()).map_err(SendError::Meta)?;
        let files = checkpoint.files()?;
        let bytes: u64 = files.iter().map(|file| file.size).sum();
        tracing::info!(node = to, snapshot = %meta, files = files.len(), bytes, "sending a snapshot");

        let (frames, outgoing) = mpsc::channel::<pb::SnapshotFrame>(CHUNKS);
        let frame = |piece| pb::SnapshotFrame { header: peers.header(to), piece: Some(piece) };
        let listed = files.iter().map(|file| pb::SnapshotFile { name: file.name.clone(), size: file.size }).collect();
        let start = frame(Piece::Start(wire::snapshot_start(&vote, &meta, listed)));
        let feeding = async {
            put(&frames, start).await?;
            let mut checksums = Vec::with_capacity(files.len());
            let mut sent = 0;
            for (number, file) in files.iter().enumerate() {
                let mut checksum = crc32fast::Hasher::new();
                let mut offset = 0;
                while offset < file.size {
                    let data = self.chunk(&checkpoint, file, offset).await?;
                    checksum.update(&data);
                    let crc32 = crc32fast::hash(&data);
                    sent += data.len() as u64;
                    let file = u32::try_from(number).unwrap_or(u32::MAX);
                    let chunk = pb::SnapshotChunk { file, offset, crc32, data };
                    offset += chunk.data.len() as u64;
                    put(&frames, frame(Piece::Chunk(chunk))).await?;
                    // Keeps to the highest allowed speed.
                    sleep_until(started + Duration::from_secs_f64(sent as f64 / self.bytes_per_second as f64)).await;
                }
                checksums.push(checksum.finalize());
            }
            put(&frames, frame(Piece::End(pb::SnapshotEnd { crc32: checksums }))).await?;
            drop(frames);
            Ok::<(), SendError>(())
        };
        let mut calling = Box::pin(client.snapshot(ReceiverStream::new(outgoing)));
        let answer = tokio::select! {
            answer = &mut calling => answer,
            fed = feeding => {
                fed?;
                timeout(INSTALL, calling).await.map_err(|_| SendError::NotInstalled)?
            }
        };
        let answer = answer.map_err(SendError::Refused)?.into_inner();
        if let Some(header) = &answer.header {
            peers.note(header);
        }
        let took = self.clock.now().saturating_duration_since(started);
        tracing::info!(node = to, snapshot = %meta, bytes, took_ms = took.as_millis(), "sent a snapshot");
        self.sent.fetch_add(1, Ordering::Relaxed);
        Ok(wire::vote_from(answer.vote)?)
    }

    async fn chunk(
        &self,
        checkpoint: &AnyCheckpoint,
        file: &StateFile,
        offset: u64,
    ) -> Result<bytes::Bytes, SendError> {
        let (checkpoint, name) = (checkpoint.clone(), file.name.clone());
        let chunk = self.work.run(move || checkpoint.read_chunk(&name, offset, CHUNK_BYTES)).await?;
        if chunk.is_empty() {
            let reason = format!("{} ends at byte {offset} of {}", file.name, file.size);
            return Err(SendError::State(StateError { action: "read a checkpoint of", reason }));
        }
        Ok(chunk)
    }
}

async fn put(frames: &mpsc::Sender<pb::SnapshotFrame>, frame: pb::SnapshotFrame) -> Result<(), SendError> {
    match frames.send_timeout(frame, IDLE).await {
        Ok(()) => Ok(()),
        Err(SendTimeoutError::Timeout(_)) => Err(SendError::Stalled),
        // The call has ended, and its answer says why.
        Err(SendTimeoutError::Closed(_)) => std::future::pending().await,
    }
}
