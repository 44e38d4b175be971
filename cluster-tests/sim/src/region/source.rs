//! The simulated cluster, as an archiver reads it. The SDK cannot do that here, because it has a network and a clock of its own.

use std::time::{Duration, SystemTime};

use futures::future::join_all;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use ticketrail_archive::backup::Incoming;
use ticketrail_archive::manifest::{Manifest, SavedFile};
use ticketrail_archive::simulation::{Page, Source};
use ticketrail_archive::{Entry, EntryId, Error};
use ticketrail_proto::v1;
use ticketrail_proto::v1::backup_response::Piece;
use ticketrail_proto::v1::cluster_service_client::ClusterServiceClient;
use tonic::{Response, Status};

use super::Judge;
use crate::nodes::Nodes;
use crate::rng::Rng;

/// How long a backup may take beyond the usual time of a call.
const BACKUP: Duration = Duration::from_secs(3);

pub(super) struct Cluster {
    all: Nodes,
    each: Vec<Nodes>,
    rng: Mutex<Rng>,
    judge: Judge,
}

fn unavailable(status: Status) -> Error {
    ticketrail_client::Error::Unavailable { last: status.message().to_owned(), waited: Duration::ZERO, reason: None }
        .into()
}

fn entry_id(id: v1::LogId) -> EntryId {
    EntryId::new(id.term, id.leader_id, id.index)
}

fn unix_ms(time: prost_types::Timestamp) -> u64 {
    let since = SystemTime::try_from(time).ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

impl Cluster {
    pub(super) fn new(all: Nodes, rng: Rng, judge: Judge) -> Self {
        Self { each: all.hosts.iter().map(|host| all.only(host)).collect(), all, rng: Mutex::new(rng), judge }
    }

    fn rng(&self) -> Rng {
        Rng::new(self.rng.lock().draw())
    }

    async fn read_at(&self, nodes: &Nodes, request: v1::ReadLogRequest) -> Result<Page, Error> {
        let read = |channel| async move { ClusterServiceClient::new(channel).read_log(request).await };
        let found = nodes.ask(&mut self.rng(), Duration::ZERO, read).await.map_err(unavailable)?;
        let mut page = Page::default();
        (page.cluster_id, page.version) = (found.cluster_id, found.version);
        (page.entry_format, page.groups) = (found.entry_format, found.raft_groups);
        (page.applied, page.previous) = (found.applied.map(entry_id), found.previous.map(entry_id));
        (page.previous_crc32, page.is_purged, page.has_more) = (found.previous_crc32, found.purged, found.more);
        (page.until_ms, page.confirmed_ms) = (found.complete_until.map(unix_ms), found.confirmed_at.map(unix_ms));
        for v1::LogEntry { id, kind, data, state_checksum } in found.entries {
            let mut entry = Entry::default();
            (entry.id, entry.kind, entry.data) = (entry_id(id.unwrap_or_default()), kind, data);
            entry.state_checksum = state_checksum;
            // Only the first Raft group has a witness.
            let applied =
                self.judge.truth.id(entry.id.index).map(|id| EntryId::new(id.leader.term, id.leader.node, id.index));
            if request.raft_group == 1 && applied != Some(entry.id) {
                self.judge.breach(format!("an archiver has read {}, which no node has applied", entry.id));
            }
            page.entries.push(entry);
        }
        Ok(page)
    }
}

impl Source for Cluster {
    async fn read(&self, raft_group: u32, from_index: u64) -> Result<Page, Error> {
        self.read_at(&self.all, v1::ReadLogRequest { raft_group, from_index, stale_ok: false }).await
    }

    async fn read_each(&self, raft_group: u32, from_index: u64) -> Vec<Page> {
        let request = v1::ReadLogRequest { raft_group, from_index, stale_ok: true };
        join_all(self.each.iter().map(|node| self.read_at(node, request))).await.into_iter().flatten().collect()
    }

    async fn back_up(&self) -> Result<Incoming, Error> {
        let whole = |channel| async move {
            let pieces = ClusterServiceClient::new(channel).backup(v1::BackupRequest { stale_ok: false }).await?;
            pieces.into_inner().try_collect::<Vec<_>>().await.map(Response::new)
        };
        let pieces = self.all.ask(&mut self.rng(), BACKUP, whole).await.map_err(unavailable)?;
        let (mut start, mut chunks) = (v1::BackupStart::default(), Vec::new());
        for piece in pieces.into_iter().filter_map(|response| response.piece) {
            match piece {
                Piece::Start(found) => start = found,
                Piece::Chunk(chunk) => chunks.push((chunk.file as usize, chunk.data)),
            }
        }
        let received: u64 = chunks.iter().map(|(_, data)| data.len() as u64).sum();
        let mut manifest = Manifest::default();
        manifest.cluster_id = start.cluster_id;
        manifest.files =
            start.files.into_iter().map(|file| SavedFile::new(file.name, file.size, String::new())).collect();
        if received == 0 || received != manifest.bytes() {
            return Err(unavailable(Status::unavailable("the backup has ended early")));
        }
        let group = |group: v1::BackupRaftGroup| {
            (group.number, entry_id(group.last.unwrap_or_default()), group.cluster_time.map_or(0, unix_ms))
        };
        let groups = start.raft_groups.into_iter().map(group).collect();
        Ok(Incoming::new(manifest, groups, futures::stream::iter(chunks).map(Ok).boxed()))
    }

    /// Only the console reads reports.
    async fn report(&self, _until_ms: Option<u64>, _problem: Option<&str>) {}
}
