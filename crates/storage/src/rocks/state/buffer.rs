//! The newest writes of a state, before RocksDB gets them. Most messages are acked within milliseconds. RocksDB would keep
//! each message, its lease and their two deletions until a compaction. Here a deletion replaces what it deletes.

use std::sync::Arc;

use bytes::Bytes;
use ticketrail_core::{InlineKey, WriteSet};

/// A key and its newest value. `None`: it is deleted.
pub(super) type Change = (InlineKey, Option<Bytes>);

/// A page is split when it has more changes.
const PAGE_CHANGES: usize = 128;
/// What a change counts beside its key and value, in bytes. That is more than its memory, because it also limits the
/// number of keys, and so the time, of one write to RocksDB.
const CHANGE_BYTES: usize = 384;
/// The changes of an entry with a few calls count less than this, in bytes.
const SMALL_ENTRY_BYTES: usize = 16 << 10;

/// An ordered map of changes. A clone shares the pages, so a slow reader never delays the writer.
#[derive(Clone, Default)]
pub(super) struct WriteBuffer {
    /// In the order of their keys. No page is empty.
    pages: Vec<Arc<Vec<Change>>>,
    bytes: usize,
    /// How many puts and deletions it was ever given.
    puts: usize,
    deletions: usize,
    /// How many entries they came from, and what they counted.
    entries: usize,
    given_bytes: usize,
}

fn size((key, value): &Change) -> usize {
    CHANGE_BYTES + key.as_slice().len() + value.as_ref().map_or(0, Bytes::len)
}

/// What some changes count, in bytes.
pub(super) fn size_of_all(changes: &[Change]) -> usize {
    changes.iter().map(size).sum()
}

impl WriteBuffer {
    /// The same buffer with only these of its changes, in their order.
    pub(super) fn with_only(&self, changes: &[Change]) -> WriteBuffer {
        let pages = changes.chunks(PAGE_CHANGES / 2).map(|page| Arc::new(page.to_vec())).collect();
        WriteBuffer { pages, bytes: size_of_all(changes), ..*self }
    }

    /// What all changes count, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// From how many bytes on it is full, if it may have `most`. The next entry waits for a write-back, so small ones are better where
    /// large ones save nothing.
    pub(super) fn limit(&self, most: usize) -> usize {
        if self.only_grows() || self.has_small_entries() { most / 6 } else { most }
    }

    /// Whether `writes` fit below that limit, even if they replace nothing.
    pub(super) fn has_room(&self, writes: &WriteSet, most: usize) -> bool {
        self.bytes + writes.bytes() + writes.len() * CHANGE_BYTES <= self.limit(most)
    }

    /// Whether few keys are deleted, as while a backlog grows. Then nothing is gained by holding the changes back.
    fn only_grows(&self) -> bool {
        self.deletions < self.puts / 8
    }

    /// Whether its entries were small on average, as at a low rate. Then few messages are in flight, and a small buffer holds them.
    fn has_small_entries(&self) -> bool {
        self.given_bytes < self.entries * SMALL_ENTRY_BYTES
    }

    /// All changes, page by page.
    pub(super) fn pages(&self) -> impl Iterator<Item = &[Change]> {
        self.pages.iter().map(|page| page.as_slice())
    }

    /// The change of `key`, if there is one.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        let key = InlineKey::new(key);
        let (page, at) = self.find(&key);
        self.pages.get(page)?.get(at).filter(|change| change.0 == key).map(|change| &change.1)
    }

    /// The changes from `key` on.
    pub(super) fn from(&self, key: &[u8]) -> impl Iterator<Item = &Change> {
        let (page, at) = self.find(&InlineKey::new(key));
        self.pages[page..].iter().flat_map(|page| page.iter()).skip(at)
    }

    /// The changes before `key`, the last one first.
    pub(super) fn before(&self, key: &[u8]) -> impl Iterator<Item = &Change> {
        let (page, at) = self.find(&InlineKey::new(key));
        let on_its_page = self.pages.get(page).into_iter().flat_map(move |page| &page[..at]);
        self.pages[..page].iter().flat_map(|page| page.iter()).chain(on_its_page).rev()
    }

    /// Adds the changes of an entry. Each replaces an earlier change of its key.
    pub(super) fn extend(&mut self, changes: impl Iterator<Item = Change>) {
        let (mut page, mut at) = (0, 0);
        self.entries += 1;
        for change in changes {
            self.bytes += size(&change);
            self.given_bytes += size(&change);
            self.puts += usize::from(change.1.is_some());
            self.deletions += usize::from(change.1.is_none());
            // The keys of an entry come in order, and most are neighbours.
            if !self.belongs_at(page, at, &change.0) {
                (page, at) = self.find(&change.0);
            }
            if self.pages.is_empty() {
                self.pages.push(Arc::default());
            }
            let changes = Arc::make_mut(&mut self.pages[page]);
            match changes.get_mut(at) {
                Some(old) if old.0 == change.0 => self.bytes -= size(&std::mem::replace(old, change)),
                Some(_) | None => changes.insert(at, change),
            }
            at += 1;
            if changes.len() > PAGE_CHANGES {
                let upper = changes.split_off(PAGE_CHANGES / 2);
                self.pages.insert(page + 1, Arc::new(upper));
            }
        }
    }

    /// The page that `key` belongs to, and its position there.
    fn find(&self, key: &InlineKey) -> (usize, usize) {
        let page = self.pages.partition_point(|page| page[0].0 <= *key).saturating_sub(1);
        (page, self.pages.get(page).map_or(0, |page| page.partition_point(|change| change.0 < *key)))
    }

    /// Whether `find` would certainly return this position.
    fn belongs_at(&self, page: usize, at: usize, key: &InlineKey) -> bool {
        let Some(changes) = self.pages.get(page) else { return false };
        let follows = at.checked_sub(1).and_then(|before| changes.get(before)).is_some_and(|before| before.0 < *key);
        follows
            && match changes.get(at) {
                Some(next) => next.0 >= *key,
                None => self.pages.get(page + 1).is_none_or(|next| next[0].0 > *key),
            }
    }
}
