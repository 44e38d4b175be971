//! `Backup`: the files of a checkpoint, in chunks.
//!
//! Unlike other streams, this one has a task. A checkpoint takes up disk space while it exists, so it must end when the
//! client stops reading. But then the transport polls nothing any more.

use std::time::Duration;

use futures::stream::unfold;
use ticketrail_node::call::Freshness;
use ticketrail_node::{Backup, BackupChunk, Handle};
use ticketrail_proto::v1;
use ticketrail_proto::v1::backup_response::Piece;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{mpsc, watch};
use tonic::Status;

use super::{Closing, Outgoing};
use crate::audit::{self, Caller, Deed};
use crate::convert::field::timestamp_of_ms;
use crate::convert::log::log_id;
use crate::status::Refusal;

/// Chunks that wait for the transport.
const CHUNKS: usize = 2;
/// How long the client may take for one chunk. It writes them to a disk, which may be slow.
const IDLE: Duration = Duration::from_secs(60);
/// The lowest speed of a client, in bytes per second, once it has used up [`IDLE`]. A slower one would keep others from their backups
/// for hours.
const SLOWEST: f64 = 256.0 * 1024.0;

type Sender = mpsc::Sender<Result<v1::BackupResponse, Status>>;

/// How a backup ends.
enum End {
    Complete,
    /// The client has hung up.
    Left,
    Failed(Refusal),
}

/// Serves a stream with the files of a backup. It begins at once, because a checkpoint may take longer than a client
/// waits for an answer.
pub(crate) fn serve(
    handle: Handle,
    freshness: Freshness,
    caller: Caller,
    closing: watch::Receiver<bool>,
) -> Outgoing<v1::BackupResponse> {
    let (sender, receiver) = mpsc::channel(CHUNKS);
    tokio::spawn(async move {
        let mut closing = Closing(closing);
        let end = tokio::select! {
            biased;
            () = closing.closed() => End::Failed(Refusal::draining()),
            () = sender.closed() => End::Left,
            // This drops the backup when it ends, and so frees its disk space.
            end = send(&handle, freshness, &caller, &sender) => end,
        };
        if let End::Failed(refusal) = end {
            // The client reads this once it has read the chunks before it. If it never does, it has hung up.
            let _ = sender.send(Err(refusal.into())).await;
        }
    });
    Box::pin(unfold(receiver, async |mut receiver| Some((receiver.recv().await?, receiver))))
}

async fn send(handle: &Handle, freshness: Freshness, caller: &Caller, sender: &Sender) -> End {
    let mut backup = match handle.back_up(freshness).await {
        Ok(backup) => backup,
        Err(error) => return End::Failed(error.into()),
    };
    // Who has a backup has all messages.
    let deed = Deed::of_backup(&backup);
    if let Freshness::Linearizable = freshness {
        audit::record(handle, &deed, caller).await;
    }
    deed.log(caller, Ok(None));
    let mut piece = Piece::Start(start(&handle.status().cluster_id, &backup));
    let (mut sent, mut waited) = (0, Duration::ZERO);
    loop {
        let begun = handle.now();
        let patience = patience(sent, waited);
        match sender.send_timeout(Ok(v1::BackupResponse { piece: Some(piece) }), patience).await {
            Ok(()) => waited += handle.now() - begun,
            Err(SendTimeoutError::Closed(_)) => return End::Left,
            Err(SendTimeoutError::Timeout(_)) => return End::Failed(Refusal::unread_backup(patience)),
        }
        piece = match backup.next().await {
            Ok(Some(BackupChunk { file, offset, data })) => {
                sent += data.len();
                let (file, crc32) = (u32::try_from(file).unwrap_or(u32::MAX), crc32fast::hash(&data));
                Piece::Chunk(v1::BackupChunk { file, offset, data, crc32 })
            }
            Ok(None) => return End::Complete,
            Err(error) => return End::Failed(error.into()),
        };
    }
}

/// How long the client may take for the next chunk, after it was waited for so long while it read `sent` bytes.
fn patience(sent: usize, waited: Duration) -> Duration {
    (IDLE + Duration::from_secs_f64(sent as f64 / SLOWEST)).saturating_sub(waited).min(IDLE)
}

fn start(cluster: &[u8], backup: &Backup) -> v1::BackupStart {
    let files = backup.files.iter().map(|file| v1::BackupFile { name: file.name.clone(), size: file.size });
    let groups = backup.groups.iter().map(|(group, last, time)| v1::BackupRaftGroup {
        number: group.0,
        last: Some(log_id(*last)),
        cluster_time: Some(timestamp_of_ms(time.0)),
    });
    v1::BackupStart {
        cluster_id: base16ct::lower::encode_string(cluster),
        node_id: backup.origin.node,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        term: backup.last.term,
        index: backup.last.index,
        cluster_time: Some(timestamp_of_ms(backup.time.0)),
        files: files.collect(),
        raft_groups: groups.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_reads_a_chunk_a_minute_is_cut_off() {
        assert_eq!(patience(0, Duration::ZERO), IDLE);
        assert_eq!(patience(1 << 20, IDLE), Duration::from_secs(4));
        // One with a slow line may go on for as long as it takes.
        assert_eq!(patience(300 << 20, Duration::from_secs(1_200)), IDLE);
    }
}
