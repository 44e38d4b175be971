//! What `apply` reads: an ordered map from bytes to bytes.

use std::collections::BTreeMap;

use bytes::Bytes;

pub use crate::fault::ViewError;
use crate::state::writes::{Write, WriteSet};

/// An ordered, read-only map. Memory and RocksDB implement it.
///
/// The store must not remove keys by itself: no compaction filter, no time to live. A read that it cannot finish must fail.
pub trait View {
    /// The value under `key`, if there is one.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError>;

    /// Up to `limit` pairs with `from <= key < to`, in ascending order of their keys.
    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError>;

    /// The last `limit` pairs with `from <= key < to`, in descending order of their keys. Only queries use it.
    ///
    /// By default it reads the whole range, so a store that answers queries must have its own.
    fn scan_back(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        Ok(self.scan(from, to, usize::MAX)?.into_iter().rev().take(limit).collect())
    }
}

/// A view in memory, for tests, the simulation and the in-memory store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemView {
    map: BTreeMap<Bytes, Bytes>,
}

impl MemView {
    /// An empty state.
    pub fn new() -> Self {
        Self::default()
    }

    /// Commits `writes`, in their order.
    pub fn commit(&mut self, writes: &WriteSet) {
        for write in writes.iter() {
            match write {
                Write::Put { key, value } => {
                    self.map.insert(key.clone(), value.clone());
                }
                Write::Delete { key } => {
                    self.map.remove(key);
                }
                Write::DeleteRange { from, to } => {
                    let doomed: Vec<Bytes> = self.range(from, to).map(|(key, _)| key.clone()).collect();
                    for key in doomed {
                        self.map.remove(&key);
                    }
                }
            }
        }
    }

    /// All pairs with `from <= key < to`, ascending.
    pub fn range<'a>(
        &'a self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
        let from = Bytes::copy_from_slice(from);
        let to = Bytes::copy_from_slice(to).max(from.clone());
        self.map.range(from..to)
    }

    /// All pairs, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.map.iter()
    }

    /// How many keys there are.
    pub fn len(&self) -> usize {
        self.map.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }
}

impl View for MemView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        Ok(self.map.get(key).cloned())
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        Ok(self.range(from, to).take(limit).map(|(k, v)| (k.clone(), v.clone())).collect())
    }

    fn scan_back(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        Ok(self.range(from, to).rev().take(limit).map(|(k, v)| (k.clone(), v.clone())).collect())
    }
}
