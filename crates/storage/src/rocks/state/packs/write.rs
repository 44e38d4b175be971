//! Makes packs, and takes keys out of them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use rocksdb::{ColumnFamily, WriteBatch};

use super::{FEWEST, MASK_TAG, PACK_TAG, PackId, PackReader, VALUE_BYTES, encode, slots, value};
use crate::rocks::state::buffer::Change;
use crate::rocks::state::view::Order;

/// What one batch does to packs.
pub(in crate::rocks::state) struct PackWriter<'a> {
    stored: PackReader<'a, 'a>,
    /// Each mask that was read: as it is stored, and as it will be.
    masks: BTreeMap<PackId, [u64; 2]>,
}

impl<'a> PackWriter<'a> {
    pub(in crate::rocks::state) fn new(stored: PackReader<'a, 'a>) -> Self {
        Self { stored, masks: BTreeMap::new() }
    }

    fn mask(&mut self, id: PackId) -> Result<&mut u64, String> {
        Ok(&mut match self.masks.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert([self.stored.mask(id)?; 2]),
        }[1])
    }

    /// Writes the messages in `changes`, which all have the same [`PackId`], as a pack. Returns false, and writes nothing, if the
    /// messages are too few or too large, or if the database has a key in the pack's range. `may_be_loose` gets the first and the
    /// last key of that range.
    pub(in crate::rocks::state) fn pack(
        &mut self,
        batch: &mut WriteBatch,
        changes: &[Change],
        may_be_loose: impl FnOnce(&[u8], &[u8]) -> Result<bool, String>,
    ) -> Result<bool, String> {
        let puts = changes.iter().filter_map(|(key, value)| Some((PackId::of(key.as_slice())?, value.as_deref()?)));
        let Some(((id, _), _)) = puts.clone().nth(FEWEST as usize - 1) else { return Ok(false) };
        if puts.clone().any(|(_, value)| value.len() > VALUE_BYTES)
            || *self.mask(id)? != 0
            || may_be_loose(&id.key(0), &id.key(super::SLOTS - 1))?
        {
            return Ok(false);
        }
        let mask = puts.clone().fold(0, |mask, ((_, slot), _)| mask | 1 << slot);
        let values: Vec<_> = puts.map(|(_, value)| value).collect();
        batch.put_cf(self.stored.family, id.stored(PACK_TAG), encode(mask, &values));
        *self.mask(id)? = mask;
        Ok(true)
    }

    /// Takes `key` out of its pack. Returns whether it was packed.
    pub(in crate::rocks::state) fn remove(&mut self, key: &[u8]) -> Result<bool, String> {
        let Some((id, slot)) = PackId::of(key) else { return Ok(false) };
        let mask = self.mask(id)?;
        Ok(std::mem::replace(mask, *mask & !(1 << slot)) >> slot & 1 == 1)
    }

    /// Takes out all stored keys with `from <= key < to`.
    pub(in crate::rocks::state) fn remove_range(&mut self, from: &[u8], to: &[u8]) -> Result<(), String> {
        let packed = self.stored.keys((from, to), Order::Ascending, usize::MAX, |_| true)?;
        packed.into_iter().try_for_each(|packed| self.remove(packed.key().as_ref()).map(drop))
    }

    /// Writes the masks that have changed. What is left of a pack that has too few keys goes to the column family `loose`.
    pub(in crate::rocks::state) fn finish(self, batch: &mut WriteBatch, loose: &ColumnFamily) -> Result<(), String> {
        let family = self.stored.family;
        for (id, [_, mask]) in self.masks.into_iter().filter(|(_, [before, after])| before != after) {
            if mask.count_ones() >= FEWEST {
                batch.put_cf(family, id.stored(MASK_TAG), mask.to_be_bytes());
                continue;
            }
            if mask != 0 {
                let pack = self.stored.pack(id)?;
                for slot in slots(mask) {
                    batch.put_cf(loose, id.key(slot), value(&pack, slot)?);
                }
            }
            batch.delete_cf(family, id.stored(MASK_TAG));
            batch.delete_cf(family, id.stored(PACK_TAG));
        }
        Ok(())
    }
}
