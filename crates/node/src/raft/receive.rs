//! Receives snapshots. The files go into a directory beside the live state, are verified and synced, and then replace it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::snapshot_frame::Piece;
use ticketrail_storage::state::{AnyIncoming, AnyState, StateError, StateFile};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::send::CHUNK_BYTES;
use super::service::PeerMessages;
use super::snapshot::{SnapshotData, meta};
use super::types::{Snapshot, Vote};
use super::wire;
use crate::peer::connections::Peers;
use crate::system::threads::BlockingWork;

/// The most files that one snapshot may have.
const FILES: usize = 100_000;
/// How long the sender may take for one chunk.
const IDLE: Duration = Duration::from_secs(10);

/// Receives snapshots, one at a time.
pub(crate) struct Receiver {
    store: AnyState,
    work: BlockingWork,
    turn: Semaphore,
    installed: Arc<AtomicU64>,
}

/// A complete snapshot that is safe on disk but does not replace the state yet.
pub(crate) struct Staged {
    pub(crate) vote: Vote,
    pub(crate) snapshot: Snapshot<SnapshotData>,
}

impl Receiver {
    pub(crate) fn new(store: AnyState, work: BlockingWork, installed: Arc<AtomicU64>) -> Self {
        Self { store, work, turn: Semaphore::new(1), installed }
    }

    /// Counts an installed snapshot.
    pub(crate) fn installed(&self) {
        self.installed.fetch_add(1, Ordering::Relaxed);
    }

    /// Receives a snapshot and makes it ready to install.
    pub(crate) async fn receive(
        &self,
        messages: &PeerMessages,
        mut frames: Streaming<pb::SnapshotFrame>,
    ) -> Result<Staged, Status> {
        let Ok(_turn) = self.turn.try_acquire() else {
            return Err(Status::resource_exhausted("expected no other incoming snapshot, but there is one"));
        };
        let (header, Piece::Start(start)) = next(&messages.peers, &mut frames).await? else {
            return Err(Status::invalid_argument("expected the start of a snapshot, but got another piece of one"));
        };
        let (from, (vote, sent)) = messages.take(Some(&header), |from, known| {
            let (vote, sent) = wire::snapshot_start_from(&start)?;
            known.check_snapshot(from, &vote, &sent)?;
            Ok((vote, sent))
        })?;
        if start.files.len() > FILES {
            let count = start.files.len();
            return Err(Status::invalid_argument(format!("expected at most {FILES} files, but got {count}")));
        }
        let files: Vec<StateFile> =
            start.files.into_iter().map(|file| StateFile { name: file.name, size: file.size }).collect();
        tracing::info!(snapshot = %sent, files = files.len(), "receiving a snapshot");
        let incoming = {
            let (store, files) = (self.store.clone(), files.clone());
            self.work.run(move || store.begin_incoming(&files)).await.map_err(|error| failed(&error))?
        };
        let incoming = self.fill(&messages.peers, &mut frames, &files, incoming).await?;
        let checkpoint = self.work.run(move || incoming.finish()).await.map_err(|error| failed(&error))?;
        let found = meta(&checkpoint.applied()).map_err(|error| Status::internal(error.to_string()))?;
        if found != sent {
            return Err(Status::data_loss(format!("expected the snapshot {sent}, but its data is of {found}")));
        }
        // Checked again, because more entries may be committed by now.
        (messages.known)().check_snapshot(from, &vote, &found)?;
        Ok(Staged { vote, snapshot: Snapshot { meta: found, snapshot: SnapshotData::Received(checkpoint) } })
    }

    /// Writes the chunks, which come in order, and checks each checksum.
    async fn fill(
        &self,
        peers: &Peers,
        frames: &mut Streaming<pb::SnapshotFrame>,
        files: &[StateFile],
        mut incoming: AnyIncoming,
    ) -> Result<AnyIncoming, Status> {
        let mut checksums: Vec<crc32fast::Hasher> = files.iter().map(|_| crc32fast::Hasher::new()).collect();
        loop {
            match next(peers, frames).await?.1 {
                Piece::Chunk(chunk) => {
                    if chunk.data.len() > CHUNK_BYTES || crc32fast::hash(&chunk.data) != chunk.crc32 {
                        return Err(Status::data_loss(format!(
                            "expected byte {} of file {} as it was read, but its checksum differs",
                            chunk.offset, chunk.file
                        )));
                    }
                    let file = usize::try_from(chunk.file).unwrap_or(usize::MAX);
                    if let Some(checksum) = checksums.get_mut(file) {
                        checksum.update(&chunk.data);
                    }
                    let written = self.work.run(move || {
                        let written = incoming.write_chunk(file, chunk.offset, &chunk.data);
                        written.map(|()| incoming)
                    });
                    incoming = written.await.map_err(|error| failed(&error))?;
                }
                Piece::End(end) => {
                    let found: Vec<u32> = checksums.into_iter().map(crc32fast::Hasher::finalize).collect();
                    if found != end.crc32 {
                        return Err(Status::data_loss("expected files as they were read, but a checksum differs"));
                    }
                    return Ok(incoming);
                }
                Piece::Start(_) => return Err(Status::invalid_argument("expected one start, but got a second")),
            }
        }
    }
}

/// Reads the next piece and its header.
async fn next(peers: &Peers, frames: &mut Streaming<pb::SnapshotFrame>) -> Result<(pb::Header, Piece), Status> {
    match timeout(IDLE, frames.message()).await {
        Ok(frame) => match frame? {
            Some(frame) => {
                peers.check(frame.header.as_ref())?;
                let empty = || Status::invalid_argument("expected a piece of a snapshot, but it is empty");
                Ok((frame.header.unwrap_or_default(), frame.piece.ok_or_else(empty)?))
            }
            None => Err(Status::aborted("expected the end of the snapshot, but the sender has stopped before it")),
        },
        Err(_) => Err(Status::deadline_exceeded(format!("expected the next chunk within {IDLE:?}, but there is none"))),
    }
}

fn failed(error: &StateError) -> Status {
    Status::internal(error.to_string())
}
