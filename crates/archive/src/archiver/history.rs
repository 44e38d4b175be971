//! Whether the cluster still has the history that the archive has. After a rollback of its disks, other entries have the same indexes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use tokio::time::{sleep, timeout};

use super::Archiver;
use crate::Error;
use crate::base::BaseGroup;
use crate::chain::Tip;
use crate::chunk::{Chunk, Header, index_after};
use crate::source::{Page, Source};

/// A rollback keeps the cluster away for longer than this.
const INTERRUPTION: Duration = Duration::from_secs(5);
/// How long a chunk waits for the bases to be read again.
const BASES_PATIENCE: Duration = Duration::from_secs(2);
/// How long a base waits for a read that a majority confirms.
const MAJORITY_PATIENCE: Duration = Duration::from_secs(5);

/// Fails unless the node that gave `page` has the entry at which `header` ends, as far as that can be told.
pub(super) fn check_history(header: &Header, page: &Page) -> Result<(), Error> {
    let Some(last) = header.last else { return Ok(()) };
    let has_other_data = page.previous_crc32.zip(header.last_crc32).is_some_and(|(one, other)| one != other);
    let found = match page.previous {
        Some(found) if found != last => format!("it has {found}"),
        Some(_) if has_other_data => "that entry has another content there".to_owned(),
        None if page.confirmed_ms.is_some() && index_after(page.applied) <= last.index => {
            "its log ends earlier".to_owned()
        }
        Some(_) | None => return Ok(()),
    };
    let group = header.group;
    Err(Error::Diverged(format!(
        "expected Raft group {group} to have {last}, as in the archive, but {found}: the cluster's disks were rolled back. The \
         archive keeps the earlier history; archive this one to a new URL"
    )))
}

impl<S: Source> Archiver<'_, S> {
    /// Notes that a Raft group has been read. The first time and after an interruption, it reads the bases again: another process may
    /// have completed one before a rollback. A store that fails to give them does not hold up the chain.
    pub(super) async fn note_contact(&self, group: u32) {
        let timer = Box::pin(sleep(self.options.every.saturating_add(INTERRUPTION)));
        let previous = self.contacts.lock().insert(group, timer);
        if previous.is_none_or(|timer| timer.now_or_never().is_some()) {
            // A stop waits for the chunk that has just been read.
            self.uploading.lock().insert(group);
            let _ = timeout(BASES_PATIENCE, self.reread_bases()).await;
            self.uploading.lock().remove(&group);
        }
    }

    /// The header of a chunk that would end where the newest base does. If the base is ahead of its chain, a replay passes over the
    /// entries in between, so only the archiver can notice that a chunk is from after a rollback.
    pub(super) fn end_of_base(&self, group: u32) -> Option<Header> {
        let (catalog, uploaded) = (self.catalog.lock(), self.uploaded_base.lock());
        let base = catalog.bases().iter().chain(&*uploaded).max_by_key(|base| base.time_ms)?;
        let (last, last_crc32) = (Some(base.group(group)?.last), base.last_crc32.get(&group).copied());
        Some(Header { group, last, last_crc32, ..Header::default() })
    }

    /// Whether a chunk that was just read is known to be of the history that has `end`. Fails if it is of another one.
    pub(super) async fn leads_to(&self, chunk: &Chunk, end: &Header) -> Result<bool, Error> {
        let Some(entry) = chunk.entries.iter().find(|entry| index_after(Some(entry.id)) == index_after(end.last))
        else {
            return self.has_entry(end).await;
        };
        let (previous, previous_crc32) = (Some(entry.id), Some(crc32fast::hash(&entry.data)));
        check_history(end, &Page { previous, previous_crc32, ..Page::default() }).map(|()| true)
    }

    /// Whether a node has the entry at which `end` ends. `false`: it is purged. Fails if the cluster has another one there.
    async fn has_entry(&self, end: &Header) -> Result<bool, Error> {
        let (group, from) = (end.group, index_after(end.last));
        let failure = match self.read(group, from).await {
            Ok(page) if page.is_purged && page.previous.is_none() => None,
            Ok(page) => return check_history(end, &page).map(|()| true),
            Err(error @ Error::Cluster(_)) => Some(error),
            Err(error) => return Err(error),
        };
        let pages = self.source.read_each(group, from).await;
        match pages.iter().find(|page| page.cluster_id == self.archive.cluster_id() && page.previous.is_some()) {
            Some(page) => check_history(end, page).map(|()| true),
            None => failure.map_or(Ok(false), Err),
        }
    }

    /// Fails if the cluster does not continue these chains and the newest base. Silence is no failure: the backup or chunk that
    /// is under way may be all that is left of the cluster. Returns whether it has answered for each.
    pub(super) async fn check_ends(&self, tips: &BTreeMap<u32, Tip>) -> Result<bool, Error> {
        let ends = tips.iter().flat_map(|(group, tip)| [Some(tip.header.clone()), self.end_of_base(*group)]).flatten();
        let check = async |end: Header| match timeout(MAJORITY_PATIENCE, self.has_entry(&end)).await {
            Ok(Err(error @ Error::Diverged(_))) => Err(error),
            Ok(Ok(_)) => Ok(true),
            Ok(Err(_)) | Err(_) => Ok(false),
        };
        try_join_all(ends.filter(|end| end.last.is_some()).map(check)).await.map(|answered| !answered.contains(&false))
    }

    /// The CRC-32 of each last entry that a node still has. A base is worth keeping without them.
    pub(super) async fn last_crc32(&self, groups: &[BaseGroup]) -> BTreeMap<u32, u32> {
        let read = async |&BaseGroup { number, last, .. }: &BaseGroup| {
            let pages = match timeout(MAJORITY_PATIENCE, self.source.read(number, last.index + 1)).await {
                Ok(Ok(page)) => vec![page],
                Ok(Err(_)) | Err(_) => self.source.read_each(number, last.index + 1).await,
            };
            let follows = |page: &&Page| page.cluster_id == self.archive.cluster_id() && page.previous == Some(last);
            Some((number, pages.iter().filter(follows).find_map(|page| page.previous_crc32)?))
        };
        join_all(groups.iter().map(read)).await.into_iter().flatten().collect()
    }
}
