//! The keys of a list's items share its places. Otherwise the items of a held key would take them all, and the other keys would wait.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::condition::Root;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::limits;
use crate::saga::at::{At, Item};
use crate::saga::instance::Instance;
use crate::saga::parts::Part;
use crate::state::Txn;

/// A number for the key of each item: 2 bytes, big-endian.
pub(super) struct ItemKeys(Bytes);

impl ItemKeys {
    pub(super) fn read(txn: &Txn<'_>, saga: u64, step: u32) -> Result<Self, Fault> {
        Part::ItemKeys(step).read(txn, saga).map(Self)
    }

    fn of(&self, index: u32) -> Option<&[u8]> {
        self.0.chunks_exact(2).nth(usize::try_from(index).ok()?)
    }

    /// The first of the `waiting` items whose key has the fewest `open` ones.
    pub(super) fn next(&self, open: &[u32], waiting: impl Iterator<Item = u32>) -> Option<u32> {
        let mut places = BTreeMap::<_, usize>::new();
        for index in open {
            let count = places.entry(self.of(*index)).or_default();
            *count = count.saturating_add(1);
        }
        waiting.min_by_key(|index| places.get(&self.of(*index)))
    }
}

impl Instance {
    /// Stores the keys of a list that has several keys, and more items than places. Returns whether it is such a list.
    ///
    /// The key of an item is that of its first step whose `key` reads the item. Items in which that fails count as one key.
    pub(super) fn put_item_keys(&mut self, txn: &mut Txn<'_>, each: u32, count: u32) -> Result<bool, Fault> {
        let all_fit = usize::try_from(count).is_ok_and(|count| count <= limits::SAGA_OPEN_ITEMS);
        if all_fit || !txn.header.has(Feature::SagaKeys) {
            return Ok(false);
        }
        let reads_item = |step: &u32| self.expressions.path(*step).is_some_and(|path| *path.root() == Root::Item);
        let Some(step) = self.graph.chain(each).and_then(|chain| chain.all.iter().find(reads_item)) else {
            return Ok(false);
        };
        let (mut numbers, mut stored) = (BTreeMap::new(), Vec::new());
        for index in 0..count {
            let key = self.own_key(txn, At::inner(step, Item { each, index }))?.unwrap_or_default();
            let next = u16::try_from(numbers.len()).unwrap_or(u16::MAX);
            stored.extend(numbers.entry(key).or_insert(next).to_be_bytes());
        }
        if numbers.len() > 1 {
            self.add_part(txn, Part::ItemKeys(each), stored);
        }
        Ok(numbers.len() > 1)
    }
}
