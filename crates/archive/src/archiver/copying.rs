//! The next chunk of a chain.

use bytes::Bytes;

use super::history::check_history;
use super::{Archiver, IDLE, Seen};
use crate::chain::Tip;
use crate::chunk::{Chunk, Header, index_after};
use crate::source::{Page, Source};
use crate::{Error, text};

/// A chunk is closed at the first checksum after this size. With one more page, it has 16 MiB.
const FULL_BYTES: u64 = 12 << 20;
/// A replay holds the entries up to a checksum in memory. If none comes within this size, a gap and a base take their place.
const UNCHECKED_BYTES: u64 = 64 << 20;
/// What an entry counts beside its data.
const ENTRY_BYTES: u64 = 32;

/// A chunk that the store has not confirmed. It is kept, so that a store's outage causes no reads from the cluster.
pub(crate) struct Unsent {
    bytes: Bytes,
    tip: Tip,
    has_more: bool,
}

/// The header of an empty chunk that follows `tip`.
fn header_after(tip: &Tip) -> Header {
    Header {
        number: tip.number + 1,
        previous: tip.hash.clone(),
        is_gap: false,
        earlier_gap: tip.header.newest_gap(),
        ..tip.header.clone()
    }
}

impl<S: Source> Archiver<'_, S> {
    pub(super) fn tip(&self, group: u32) -> Option<Tip> {
        self.catalog.lock().tips.get(&group).cloned()
    }

    fn unsent(&self, chunk: Chunk, has_more: bool) -> Unsent {
        let (bytes, hash) = chunk.seal_compressed();
        Unsent { bytes, tip: Tip::whole(chunk.header, hash), has_more }
    }

    pub(super) fn set_tip(&self, group: u32, tip: Tip) {
        self.catalog.lock().set_tip(group, tip);
        self.publish();
    }

    /// Makes sure that a Raft group has a chain, and returns its tip.
    ///
    /// A chain begins with an empty chunk. That is written before the first group's chain shows the group, so it can take that
    /// chain's time.
    pub(super) async fn open_chain(&self, group: u32) -> Result<Tip, Error> {
        if let Some(tip) = self.tip(group) {
            return Ok(tip);
        }
        let chain = self.archive.chain(group);
        let number = match chain.last_number(None).await? {
            Some(number) => number,
            None => {
                let until_ms = self.tip(1).map_or(0, |tip| tip.header.until_ms);
                let first = Chunk { header: Header { until_ms, ..chain.first_header() }, entries: Vec::new() };
                chain.create(0, first.seal().0).await?;
                0
            }
        };
        let tip = self.archive.tip_at(group, number).await?;
        self.set_tip(group, tip.clone());
        Ok(tip)
    }

    /// Adds at most one chunk to a chain. Returns whether more entries are waiting.
    pub(crate) async fn copy(&self, group: u32, unsent: &mut Option<Unsent>) -> Result<bool, Error> {
        if unsent.is_none() {
            *unsent = self.next_chunk(group).await?;
        }
        let Some(Unsent { bytes, tip, has_more }) = unsent.as_ref() else { return Ok(false) };
        let (chain, has_more) = (self.archive.chain(group), *has_more);
        self.uploading.lock().insert(group);
        let tip = if chain.create(tip.number, bytes.clone()).await? {
            self.monitor.update(|health| health.uploaded_bytes += bytes.len() as u64);
            if tip.header.is_gap && tip.header.until_ms > 0 {
                self.monitor.update(|health| health.gaps += 1);
                self.monitor.log(&format!(
                    "warning: Raft group {group} has a gap after {}; nothing newer can be restored until the next base is complete",
                    text::time(tip.header.until_ms)
                ));
            }
            tip.clone()
        } else {
            // Another archiver was first, or the reply to an earlier attempt was lost.
            self.archive.tip_at(group, chain.end_of_run(tip.number).await).await?
        };
        *unsent = None;
        self.uploading.lock().remove(&group);
        self.set_tip(group, tip);
        Ok(has_more)
    }

    /// `None`: there is nothing to write now.
    async fn next_chunk(&self, group: u32) -> Result<Option<Unsent>, Error> {
        let mut tip = self.open_chain(group).await?;
        if let Some(end) = self.end_of_base(group).filter(|end| end.last == tip.header.last) {
            // A gap does not know the content of its last entry.
            tip.header.last_crc32 = tip.header.last_crc32.or(end.last_crc32);
        }
        let mut next = self.read_chunk(group, &tip).await?;
        self.note_contact(group).await;
        if let Some((chunk, _)) = &next
            && let Some(end) =
                self.end_of_base(group).filter(|end| index_after(end.last) > index_after(tip.header.last))
            && !self.leads_to(chunk, &end).await?
            && !chunk.header.is_gap
        {
            next = self.gap(group, &tip).await?;
        }
        Ok(next.map(|(chunk, has_more)| self.unsent(chunk, has_more)))
    }

    /// The chunk after `tip`, and whether more entries are waiting.
    async fn read_chunk(&self, group: u32, tip: &Tip) -> Result<Option<(Chunk, bool)>, Error> {
        if tip.damage.is_some() || !tip.has_begun() {
            return self.gap(group, tip).await;
        }
        let mut chunk = Chunk { header: header_after(tip), entries: Vec::new() };
        loop {
            let Some(page) = self.page(&chunk.header).await? else { return self.gap(group, tip).await };
            let header = &mut chunk.header;
            if let Some(last) = page.entries.last() {
                (header.last, header.last_crc32) = (Some(last.id), Some(crc32fast::hash(&last.data)));
            }
            header.chain_bytes += page.entries.iter().map(|entry| entry.data.len() as u64 + ENTRY_BYTES).sum::<u64>();
            (header.until_ms, header.version) = (header.until_ms.max(page.until_ms.unwrap_or(0)), page.version);
            chunk.entries.extend(page.entries);
            let bytes = header.chain_bytes - tip.header.chain_bytes;
            let Some(last) = chunk.entries.last() else {
                let is_due =
                    header.until_ms >= tip.header.until_ms + text::millis(IDLE) || self.catalog.lock().is_doubted(tip);
                return Ok(is_due.then_some((chunk, false)));
            };
            match (last.state_checksum, page.has_more) {
                (Some(_), has_more) if !has_more || bytes >= FULL_BYTES => {
                    return Ok(Some((chunk, has_more)));
                }
                // The last page came from another node, which is behind.
                (None, false) => return Ok(None),
                (None, true) if bytes >= UNCHECKED_BYTES => return self.gap(group, tip).await,
                (Some(_) | None, _) => {}
            }
        }
    }

    /// A gap from `tip` to where the cluster is now. `None`: another archiver has gone on.
    async fn gap(&self, group: u32, tip: &Tip) -> Result<Option<(Chunk, bool)>, Error> {
        let chain = self.archive.chain(group);
        if let Some(number) = chain.last_number(Some(tip.number)).await? {
            self.set_tip(group, self.archive.tip_at(group, number).await?);
            return Ok(None);
        }
        let page = self.read(group, index_after(tip.header.last)).await?;
        check_history(&tip.header, &page)?;
        if let Some(damage) = &tip.damage {
            self.monitor.log(&format!("warning: {damage}"));
        }
        let header =
            Header { is_gap: true, last: page.applied, last_crc32: None, version: page.version, ..header_after(tip) };
        Ok(page.applied.map(|_| (Chunk { header, entries: Vec::new() }, true)))
    }

    /// The entries after `header`. `None`: no node has them.
    async fn page(&self, header: &Header) -> Result<Option<Page>, Error> {
        let (group, from) = (header.group, index_after(header.last));
        let failure = match self.read(group, from).await {
            Ok(page) if !page.is_purged => return check_history(header, &page).map(|()| Some(page)),
            Ok(_) => None,
            Err(error @ Error::Cluster(_)) => Some(error),
            Err(error) => return Err(error),
        };
        // Another node may have kept more. And without a majority, the last entries before the outage still count.
        let is_usable = |page: &Page| {
            page.cluster_id == self.archive.cluster_id()
                && !page.entries.is_empty()
                && check_history(header, page).is_ok()
        };
        let pages = self.source.read_each(group, from).await.into_iter();
        match pages.filter(is_usable).max_by_key(|page| page.entries.len()) {
            Some(page) => self.open_chains(group, &page).await.map(|()| Some(page)),
            None => failure.map_or(Ok(None), Err),
        }
    }

    /// Reads from a node that is current.
    pub(super) async fn read(&self, group: u32, from: u64) -> Result<Page, Error> {
        let page = self.source.read(group, from).await?;
        if page.cluster_id != self.archive.cluster_id() {
            return Err(Error::OtherCluster(page.cluster_id));
        }
        if let Some(time_ms) = page.confirmed_ms {
            *self.seen.lock() = Seen {
                time_ms,
                version: page.version.clone(),
                entry_format: page.entry_format,
                is_sealed: page.is_sealed,
            };
        }
        self.open_chains(group, &page).await?;
        Ok(page)
    }

    /// Opens the chains of the Raft groups that a page of the first one may show.
    pub(super) async fn open_chains(&self, group: u32, page: &Page) -> Result<(), Error> {
        for added in (2..=page.groups).filter(|_| group == 1) {
            self.open_chain(added).await?;
        }
        Ok(())
    }
}
