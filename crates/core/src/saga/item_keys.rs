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

/// A number for each key of each item: 2 bytes, big-endian. They are stored after a byte that says how many keys an item has.
pub(super) struct ItemKeys(Bytes);

impl ItemKeys {
    pub(super) fn read(txn: &Txn<'_>, saga: u64, step: u32) -> Result<Self, Fault> {
        Part::ItemKeys(step).read(txn, saga).map(Self)
    }

    fn of(&self, index: u32) -> impl Iterator<Item = &[u8; 2]> {
        let of_item = self.0.split_first().and_then(|(keys, numbers)| {
            numbers.chunks_exact(usize::from(*keys).max(1).saturating_mul(2)).nth(usize::try_from(index).ok()?)
        });
        of_item.unwrap_or_default().as_chunks().0.iter()
    }

    /// The first of the `waiting` items whose keys have the fewest `open` ones.
    pub(super) fn next(&self, open: &[u32], waiting: impl Iterator<Item = u32>) -> Option<u32> {
        let mut places = BTreeMap::<_, usize>::new();
        for key in open.iter().flat_map(|index| self.of(*index)) {
            let count = places.entry(key).or_default();
            *count = count.saturating_add(1);
        }
        waiting.min_by_key(|index| self.of(*index).filter_map(|key| places.get(key)).sum::<usize>())
    }
}

impl Instance {
    /// Stores the keys of a list that has several keys, and more items than places. Returns whether it is such a list.
    ///
    /// An item has the keys of its first steps whose `key` reads the item. Items in which that fails count as one key.
    pub(super) fn put_item_keys(&mut self, txn: &mut Txn<'_>, each: u32, count: u32) -> Result<bool, Fault> {
        let all_fit = usize::try_from(count).is_ok_and(|count| count <= limits::SAGA_OPEN_ITEMS);
        if all_fit || !txn.header.has(Feature::SagaKeys) {
            return Ok(false);
        }
        let reads_item = |step: &u32| self.expressions.path(*step).is_some_and(|path| *path.root() == Root::Item);
        let inner = self.graph.chain(each).into_iter().flat_map(|chain| chain.all.iter());
        let steps: Vec<u32> = inner.filter(reads_item).take(limits::SAGA_ITEM_KEYS).collect();
        let (mut numbers, mut stored) = (BTreeMap::new(), vec![u8::try_from(steps.len()).unwrap_or(u8::MAX)]);
        for index in 0..count {
            for step in &steps {
                let key = self.own_key(txn, At::inner(*step, Item { each, index }))?.unwrap_or_default();
                let next = u16::try_from(numbers.len()).unwrap_or(u16::MAX);
                stored.extend(numbers.entry((step, key)).or_insert(next).to_be_bytes());
            }
        }
        let items_differ = numbers.len() > steps.len();
        if items_differ {
            self.add_part(txn, Part::ItemKeys(each), stored);
        }
        Ok(items_differ)
    }
}
