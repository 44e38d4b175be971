//! A copy of the whole state of a cluster, as a node sends it.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::v1;
use ticketrail_proto::v1::backup_response::Piece;
use ticketrail_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::{Status, Streaming};

use crate::method::service;
use crate::retry::Ended;
use crate::{Admin, Error, LogId, wire};

/// How long the server may take for one chunk. It keeps to a highest speed, so it may pause for less than a second.
const IDLE: Duration = Duration::from_secs(30);
/// What is wrong if it takes longer.
const SILENT: &str = "the server sent no more of the backup";

/// A backup on its way. [`next`](Backup::next) gives its files piece by piece. To drop it ends it.
///
/// ```no_run
/// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
/// let mut backup = client.admin().back_up(false).await?;
/// let mut held: Vec<Vec<u8>> = vec![Vec::new(); backup.info().files.len()];
/// while let Some(chunk) = backup.next().await? {
///     held[chunk.file].extend_from_slice(&chunk.data);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Backup {
    info: BackupInfo,
    raft_groups: Vec<BackupRaftGroup>,
    pieces: Streaming<v1::BackupResponse>,
    /// The file that comes now, and how many of its bytes have come.
    at: (usize, u64),
}

/// What a backup is of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupInfo {
    /// The cluster's id, in hexadecimal.
    pub cluster_id: String,
    /// The Raft id of the node that sends it.
    pub node_id: u64,
    /// The version of that node's server.
    pub version: String,
    /// The term of the last log entry whose effects are in the backup.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
    /// The cluster time of the state.
    pub cluster_time: SystemTime,
    /// The files, in the order in which they come.
    pub files: Vec<BackupFile>,
}

/// The position of a Raft group in a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupRaftGroup {
    /// Its number, from 1.
    pub number: u32,
    /// The last log entry whose effects are in the backup.
    pub last: LogId,
    /// The cluster time of its state is no later than this.
    pub cluster_time: SystemTime,
}

/// A file of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupFile {
    /// Its name: 1 to 255 of `A-Z a-z 0-9 . _ -`, and not only dots.
    pub name: String,
    /// Its size in bytes.
    pub size: u64,
}

/// The next bytes of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupChunk {
    /// The position of the file in [`BackupInfo::files`].
    pub file: usize,
    /// The bytes, at most 1 MiB. They follow those of the last chunk of this file.
    pub data: Bytes,
}

impl Admin {
    /// Asks for a copy of the whole state. A node that serves gives it, and goes on serving.
    ///
    /// With `stale_ok` it is the state of that node as it is, and no leader is needed. Otherwise it has every change
    /// that was acknowledged before the call.
    ///
    /// # Errors
    /// [`Reason::RateLimited`](crate::Reason::RateLimited) if another backup of that node is on its way; otherwise as
    /// for every read.
    pub async fn back_up(&self, stale_ok: bool) -> Result<Backup, Error> {
        let make = || v1::BackupRequest { stale_ok };
        let why = self.client().changing();
        let send = async |channel, request| {
            let mut pieces = service!(ClusterServiceClient, channel).backup(why.explain(request)).await?;
            // A node that cannot begin says so in the stream. As part of the attempt, this is tried again.
            let first = tokio::time::timeout(IDLE, pieces.get_mut().message()).await;
            let first = first.map_err(|_| Status::unavailable(SILENT))??;
            Ok(pieces.map(|pieces| (first, pieces)))
        };
        let (first, pieces) = self.client().reading().read(make, send).await?;
        let Some(Piece::Start(start)) = first.and_then(|response| response.piece) else {
            return Err(broken("the start of a backup", "something else"));
        };
        let files = start.files.into_iter().map(|file| BackupFile { name: file.name, size: file.size });
        let info = BackupInfo {
            cluster_id: start.cluster_id,
            node_id: start.node_id,
            version: start.version,
            term: start.term,
            index: start.index,
            cluster_time: wire::some_time(start.cluster_time),
            files: files.collect(),
        };
        if let Some(file) = info.files.iter().find(|file| !file.has_plain_name()) {
            return Err(broken("plain names of files", &format!("{:?}", file.name)));
        }
        let group = |group: v1::BackupRaftGroup| BackupRaftGroup {
            number: group.number,
            last: LogId::from_wire(group.last.unwrap_or_default()),
            cluster_time: wire::some_time(group.cluster_time),
        };
        Ok(Backup { info, raft_groups: start.raft_groups.into_iter().map(group).collect(), pieces, at: (0, 0) })
    }
}

impl BackupFile {
    /// Whether the name cannot lead out of a directory.
    fn has_plain_name(&self) -> bool {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        (1..=255).contains(&self.name.len())
            && self.name.bytes().all(plain)
            && self.name.bytes().any(|byte| byte != b'.')
    }
}

impl Backup {
    /// What it is of.
    pub fn info(&self) -> &BackupInfo {
        &self.info
    }

    /// The position of each Raft group.
    pub fn raft_groups(&self) -> &[BackupRaftGroup] {
        &self.raft_groups
    }

    /// The next bytes, once their checksum is verified. `None`: all files are complete.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the server stops or the connection fails. Then begin anew, with another copy.
    pub async fn next(&mut self) -> Result<Option<BackupChunk>, Error> {
        let piece = hear(&mut self.pieces).await?;
        let size = |file: usize| self.info.files.get(file).map_or(0, |file| file.size);
        while self.at.0 < self.info.files.len() && self.at.1 >= size(self.at.0) {
            self.at = (self.at.0 + 1, 0);
        }
        let (file, offset) = self.at;
        let chunk = match piece {
            None if file == self.info.files.len() => return Ok(None),
            None => {
                let last = format!("the server ended the backup after {file} of {} files", self.info.files.len());
                return Err(Error::Unavailable { last, waited: IDLE, reason: None });
            }
            Some(Piece::Start(_)) => return Err(broken("one start of a backup", "a second")),
            Some(Piece::Chunk(chunk)) => chunk,
        };
        let end = offset + chunk.data.len() as u64;
        if usize::try_from(chunk.file) != Ok(file)
            || chunk.offset != offset
            || end > size(file)
            || chunk.data.is_empty()
        {
            let found = format!("{} bytes for byte {} of file {}", chunk.data.len(), chunk.offset, chunk.file);
            return Err(broken("the next bytes of the backup", &found));
        }
        if crc32fast::hash(&chunk.data) != chunk.crc32 {
            return Err(broken("bytes as the server has read them", "another checksum"));
        }
        self.at.1 = end;
        Ok(Some(BackupChunk { file, data: chunk.data }))
    }
}

/// The next piece. `None`: the server has ended the stream without an error.
async fn hear(pieces: &mut Streaming<v1::BackupResponse>) -> Result<Option<Piece>, Error> {
    let last = match tokio::time::timeout(IDLE, pieces.message()).await {
        Ok(Ok(None)) => return Ok(None),
        Ok(Ok(Some(response))) => match response.piece {
            Some(piece) => return Ok(Some(piece)),
            None => return Err(broken("a piece of a backup", "none that this version knows")),
        },
        Ok(Err(status)) => match Ended::from_status(&status) {
            Ended::Refused(refusal) => return Err(refusal.into()),
            Ended::NotSent(text) | Ended::Unknown(text) => text,
        },
        Err(_) => SILENT.to_owned(),
    };
    Err(Error::Unavailable { last, waited: IDLE, reason: None })
}

fn broken(expected: &'static str, found: &str) -> Error {
    Error::Protocol { expected, found: format!("it has {found}") }
}
