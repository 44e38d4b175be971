//! The log of a cluster, for an archiver.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::methods::cluster_service;
use ticketrail_proto::v1;

use crate::{Admin, Error, wire};

/// The id of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogId {
    /// The term of the leader that proposed it.
    pub term: u64,
    /// The Raft id of that leader.
    pub leader_id: u64,
    /// Its index, from 0.
    pub index: u64,
}

impl LogId {
    pub(crate) fn from_wire(v1::LogId { term, leader_id, index }: v1::LogId) -> Self {
        Self { term, leader_id, index }
    }
}

/// A log entry. Only a server can read its content.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogEntry {
    /// Its id.
    pub id: LogId,
    /// What it holds, as a number of the API's `LogEntryKind`.
    pub kind: i32,
    /// Its content.
    pub data: Bytes,
    /// The checksum of the state after it, if the node has kept one.
    pub state_checksum: Option<u64>,
}

/// Consecutive entries that a node has applied.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogPage {
    /// The cluster's id, in hexadecimal.
    pub cluster_id: String,
    /// The version of the node's server.
    pub version: String,
    /// The format of log entries that the cluster uses.
    pub entry_format: u32,
    /// How many Raft groups the cluster has.
    pub raft_groups: u32,
    /// The last entry that the node has applied.
    pub applied: Option<LogId>,
    /// The entry before the page. `None`: the node has not applied it, or does not remember it.
    pub previous: Option<LogId>,
    /// The CRC-32 of that entry's data. `None`: the node no longer has the data.
    pub previous_crc32: Option<u32>,
    /// Whether the node has purged the first entry that was asked for. Then there are no entries.
    pub purged: bool,
    /// The entries. They end at a state checksum if they have one.
    pub entries: Vec<LogEntry>,
    /// Whether more entries can be read at once.
    pub more: bool,
    /// Each change that was acknowledged before this cluster time is in the page or before it.
    pub complete_until: Option<SystemTime>,
    /// When the node asked a majority whether it was current. `None`: the read was stale.
    pub confirmed_at: Option<SystemTime>,
    /// Whether all Raft groups are sealed for a switchover.
    pub sealed: bool,
}

/// What an archiver has last reported to a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveReport {
    /// Each change that was acknowledged before this cluster time can be restored. `None`: nothing can yet.
    pub archived_until: Option<SystemTime>,
    /// What keeps the archiver from working, such as `store`.
    pub problem: Option<String>,
    /// The time since the report. An archiver reports every few seconds.
    pub age: Duration,
}

impl Admin {
    /// Reads entries of a Raft group's log, from the index `from` on. With `stale_ok`, the node answers without a majority.
    ///
    /// # Errors
    /// As for every read. It needs `admin` on all namespaces.
    pub async fn read_log(&self, raft_group: u32, from: u64, stale_ok: bool) -> Result<LogPage, Error> {
        let make = || v1::ReadLogRequest { raft_group, from_index: from, stale_ok };
        let page = self.client().reading().read(make, cluster_service::READ_LOG).await?;
        let entry = |(index, entry): (u64, v1::LogEntry)| match entry.id.filter(|id| id.index == index) {
            Some(id) => {
                let v1::LogEntry { kind, data, state_checksum, id: _ } = entry;
                Ok(LogEntry { id: LogId::from_wire(id), kind, data, state_checksum })
            }
            None => Err(Error::Protocol { expected: "consecutive entries", found: format!("it lacks entry {index}") }),
        };
        Ok(LogPage {
            cluster_id: page.cluster_id,
            version: page.version,
            entry_format: page.entry_format,
            raft_groups: page.raft_groups,
            applied: page.applied.map(LogId::from_wire),
            previous: page.previous.map(LogId::from_wire),
            previous_crc32: page.previous_crc32,
            purged: page.purged,
            entries: (from..=u64::MAX).zip(page.entries).map(entry).collect::<Result<_, _>>()?,
            more: page.more,
            complete_until: wire::maybe_time(page.complete_until),
            confirmed_at: wire::maybe_time(page.confirmed_at),
            sealed: page.sealed,
        })
    }

    /// Tells one node how far the log is archived, and what keeps the archiver from working.
    ///
    /// # Errors
    /// As for [`Admin::read_log`].
    pub async fn report_archive(&self, archived_until: Option<SystemTime>, problem: Option<&str>) -> Result<(), Error> {
        let make = || {
            let (archived_until, problem) = (archived_until.map(Into::into), problem.unwrap_or_default().to_owned());
            v1::ReportArchiveRequest { report: Some(v1::ArchiveReport { archived_until, problem, age: None }) }
        };
        self.client().reading().read(make, cluster_service::REPORT_ARCHIVE).await.map(drop)
    }

    /// What an archiver has last reported to the node that answers. `None`: none has for a day, or since that node started.
    ///
    /// # Errors
    /// As for every read.
    pub async fn archive(&self) -> Result<Option<ArchiveReport>, Error> {
        Ok(self.cluster_seen().await?.archive.map(|report| ArchiveReport {
            archived_until: wire::maybe_time(report.archived_until),
            problem: wire::maybe_text(report.problem),
            age: report.age.and_then(wire::duration).unwrap_or_default(),
        }))
    }
}
