//! The cluster, as an archiver sees it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use parking_lot::Mutex;
use ticketrail_client::{Client, LogEntry, LogPage};
use tokio::time::timeout;

use crate::backup::Incoming;
use crate::chunk::{Entry, EntryId};
use crate::{Error, text};

/// How long one member may take when all are asked.
const PATIENCE: Duration = Duration::from_secs(3);

/// As [`LogPage`], with times in milliseconds.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the fields are those of `LogPage`")]
pub struct Page {
    pub cluster_id: String,
    pub version: String,
    pub entry_format: u32,
    pub groups: u32,
    pub applied: Option<EntryId>,
    pub previous: Option<EntryId>,
    pub previous_crc32: Option<u32>,
    pub is_purged: bool,
    pub entries: Vec<Entry>,
    pub has_more: bool,
    pub until_ms: Option<u64>,
    pub confirmed_ms: Option<u64>,
    pub is_sealed: bool,
}

impl From<LogPage> for Page {
    fn from(page: LogPage) -> Self {
        let entry =
            |LogEntry { id, kind, data, state_checksum, .. }| Entry { id: id.into(), kind, data, state_checksum };
        Self {
            cluster_id: page.cluster_id,
            version: page.version,
            entry_format: page.entry_format,
            groups: page.raft_groups,
            applied: page.applied.map(Into::into),
            previous: page.previous.map(Into::into),
            previous_crc32: page.previous_crc32,
            is_purged: page.purged,
            entries: page.entries.into_iter().map(entry).collect(),
            has_more: page.more,
            until_ms: page.complete_until.map(text::unix_ms),
            confirmed_ms: page.confirmed_at.map(text::unix_ms),
            is_sealed: page.sealed,
        }
    }
}

/// What an archiver asks of a cluster.
#[expect(async_fn_in_trait, reason = "an archiver runs on one thread")]
pub trait Source {
    /// Reads from a node that a majority has confirmed as current.
    async fn read(&self, group: u32, from: u64) -> Result<Page, Error>;

    /// Reads from each node that answers, as it is.
    async fn read_each(&self, group: u32, from: u64) -> Vec<Page>;

    /// Begins a backup that has all that was acknowledged.
    async fn back_up(&self) -> Result<Incoming, Error>;

    /// Tells each node that answers how far the archive is.
    async fn report(&self, until_ms: Option<u64>, problem: Option<&str>);
}

/// A real cluster.
pub(crate) struct Nodes {
    client: Client,
    /// A connection to each member that has answered the last time, by its address.
    members: Mutex<BTreeMap<String, Client>>,
}

impl Nodes {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, members: Mutex::default() }
    }

    /// Makes a call at each member, and at the configured address: the members' own addresses may be out of reach.
    async fn at_each<T>(&self, call: impl AsyncFn(&Client) -> Result<T, ticketrail_client::Error>) -> Vec<T> {
        let cluster = timeout(PATIENCE, self.client.admin().cluster()).await.ok().and_then(Result::ok);
        let known = self.members.lock().clone();
        let addresses: Vec<String> = match &cluster {
            Some(cluster) => cluster.members.iter().map(|member| member.client_address.clone()).collect(),
            None => known.keys().cloned().collect(),
        };
        let ask = async |address: String| {
            let member = match known.get(&address) {
                Some(member) => member.clone(),
                None => self.client.at_member(&address, &cluster.as_ref()?.cluster_id).await?,
            };
            let answer = call(&member).await.ok()?;
            Some(((address, member), answer))
        };
        let each = join_all(addresses.into_iter().map(|address| timeout(PATIENCE, ask(address))));
        let (each, configured) = futures::join!(each, timeout(PATIENCE, call(&self.client)));
        let (members, mut answers): (BTreeMap<_, _>, Vec<T>) = each.into_iter().filter_map(|asked| asked.ok()?).unzip();
        *self.members.lock() = members;
        answers.extend(configured.ok().and_then(Result::ok));
        answers
    }
}

impl Source for Nodes {
    async fn read(&self, group: u32, from: u64) -> Result<Page, Error> {
        Ok(self.client.admin().read_log(group, from, false).await?.into())
    }

    async fn read_each(&self, group: u32, from: u64) -> Vec<Page> {
        let pages = self.at_each(async |node| node.admin().read_log(group, from, true).await).await;
        pages.into_iter().map(Into::into).collect()
    }

    async fn back_up(&self) -> Result<Incoming, Error> {
        let Page { is_sealed, groups, .. } = self.read(1, u64::MAX).await?;
        if !is_sealed {
            return Ok(self.client.admin().back_up(false).await?.into());
        }
        // A sealed cluster gives only stale backups, so their positions must show that they are current.
        let mut applied = BTreeMap::new();
        for group in 1..=groups {
            applied.insert(group, self.read(group, u64::MAX).await?.applied.map_or(0, |id| id.index));
        }
        let incoming: Incoming = self.client.admin().back_up(true).await?.into();
        for (group, index) in applied {
            if !incoming.groups.iter().any(|(number, last, _)| *number == group && last.index >= index) {
                return Err(Error::Conflict(format!(
                    "expected a backup with entry {index} of Raft group {group}, but its node is behind"
                )));
            }
        }
        Ok(incoming)
    }

    async fn report(&self, until_ms: Option<u64>, problem: Option<&str>) {
        let until = until_ms.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
        self.at_each(async |node| node.admin().report_archive(until, problem).await).await;
    }
}
