//! Reads packed keys.

use bytes::Bytes;
use rocksdb::{ColumnFamily, DB, DBPinnableSlice};

use super::{MASK_TAG, PACK_TAG, PackId, decode_mask, masks_between, slots, value};
use crate::rocks::state::view::{Order, Reading};

/// A key that is in a pack.
#[derive(Clone, Copy)]
pub(in crate::rocks::state) struct Packed {
    id: PackId,
    slot: u8,
}

impl Packed {
    pub(in crate::rocks::state) fn key(self) -> impl AsRef<[u8]> {
        self.id.key(self.slot)
    }
}

/// The pack that was last asked for a key. Messages are acked in about the order in which they were sent.
pub(in crate::rocks::state) struct LastPack<'a> {
    id: PackId,
    mask: u64,
    pack: Option<DBPinnableSlice<'a>>,
}

/// The packs of a database.
#[derive(Clone, Copy)]
pub(in crate::rocks::state) struct PackReader<'a, 's> {
    pub(in crate::rocks::state) db: &'a DB,
    pub(in crate::rocks::state) family: &'a ColumnFamily,
    pub(in crate::rocks::state) reading: Reading<'a, 's>,
}

impl<'a> PackReader<'a, '_> {
    /// 0 if there is no such pack.
    pub(super) fn mask(self, id: PackId) -> Result<u64, String> {
        let mask = self.db.get_pinned_cf_opt(self.family, id.stored(MASK_TAG), &self.reading.options())?;
        mask.map_or(Ok(0), |mask| decode_mask(&mask))
    }

    pub(super) fn pack(self, id: PackId) -> Result<DBPinnableSlice<'a>, String> {
        let pack = self.db.get_pinned_cf_opt(self.family, id.stored(PACK_TAG), &self.reading.options())?;
        pack.ok_or_else(|| format!("the pack {id:?} is missing"))
    }

    /// The value of `key`, if it is packed. `last` must be of the same snapshot.
    pub(in crate::rocks::state) fn get(
        self,
        key: &[u8],
        last: &mut Option<LastPack<'a>>,
    ) -> Result<Option<Bytes>, String> {
        let Some((id, slot)) = PackId::of(key) else { return Ok(None) };
        let last = match last.take().filter(|last| last.id == id) {
            Some(same) => last.insert(same),
            None => last.insert(LastPack { id, mask: self.mask(id)?, pack: None }),
        };
        if last.mask >> slot & 1 == 0 {
            return Ok(None);
        }
        let pack = last.pack.take().map_or_else(|| self.pack(id), Ok)?;
        Ok(Some(Bytes::copy_from_slice(value(last.pack.insert(pack), slot)?)))
    }

    /// The first `limit` packed keys with `from <= key < to` that are `wanted`. This reads only masks.
    pub(in crate::rocks::state) fn keys(
        self,
        (from, to): (&[u8], &[u8]),
        order: Order,
        limit: usize,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<Packed>, String> {
        let mut found = Vec::new();
        let Some((low, high)) = masks_between(from, to) else { return Ok(found) };
        let mut options = self.reading.options();
        options.set_iterate_lower_bound(low);
        options.set_iterate_upper_bound(high);
        let mut at = self.db.raw_iterator_cf_opt(self.family, options);
        order.begin(&mut at);
        while let Some((stored, mask)) = at.item() {
            let (id, _) = PackId::of(&stored[1..]).ok_or_else(|| format!("{stored:?} is not the key of a mask"))?;
            let keys = slots(decode_mask(mask)?).map(|slot| Packed { id, slot }).filter(|packed| {
                let key = packed.key();
                (from..to).contains(&key.as_ref()) && wanted(key.as_ref())
            });
            let room = limit - found.len();
            match order {
                Order::Ascending => found.extend(keys.take(room)),
                Order::Descending => found.extend(keys.rev().take(room)),
            }
            if found.len() == limit {
                break;
            }
            order.step(&mut at);
        }
        at.status()?;
        Ok(found)
    }

    /// Adds these keys and their values to `out`. Each pack is read once.
    pub(in crate::rocks::state) fn load(self, keys: &[Packed], out: &mut Vec<(Bytes, Bytes)>) -> Result<(), String> {
        for neighbours in keys.chunk_by(|one, next| one.id == next.id) {
            let pack = self.pack(neighbours[0].id)?;
            for packed in neighbours {
                let value = Bytes::copy_from_slice(value(&pack, packed.slot)?);
                out.push((Bytes::copy_from_slice(packed.key().as_ref()), value));
            }
        }
        Ok(())
    }
}
