//! Packs: up to 64 neighbouring messages of a backlog in one value.
//!
//! RocksDB's work in flushes, compactions and reads grows with the number of keys far more than with their bytes. So a write-back
//! stores a run of messages as one pack, which never changes, beside a mask of those that are still there. An ack only clears a bit.
//! A key that is in no pack is *loose*: it is stored under its own name. No key is both, and a view shows no difference.
//!
//! Packs and masks are in the store's own column family, which no view shows.

mod read;
mod write;

use ticketrail_core::packing::{self, KEY_BYTES};

pub(super) use self::read::{LastPack, PackReader, Packed};
pub(super) use self::write::PackWriter;

/// The maximum number of messages in a pack. The mask has one bit for each message.
const SLOTS: u8 = 64;
/// The fewest messages in a pack. When fewer are left they become loose, so a pack takes at most four times their room.
const FEWEST: u32 = 17;
/// A larger value stays loose.
const VALUE_BYTES: usize = 8 << 10;

/// The first byte of the key of a mask, and of a pack. Its [`PackId`] follows.
const MASK_TAG: u8 = 1;
const PACK_TAG: u8 = 2;

/// The lowest key that a pack can hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PackId([u8; KEY_BYTES]);

impl PackId {
    /// The pack that can hold `key`, and the key's slot there.
    pub(super) fn of(key: &[u8]) -> Option<(PackId, u8)> {
        let mut first = <[u8; KEY_BYTES]>::try_from(key).ok().filter(|key| key[0] == packing::tag())?;
        let slot = first[KEY_BYTES - 1] % SLOTS;
        first[KEY_BYTES - 1] -= slot;
        Some((PackId(first), slot))
    }

    fn key(mut self, slot: u8) -> [u8; KEY_BYTES] {
        self.0[KEY_BYTES - 1] += slot;
        self.0
    }

    fn stored(self, tag: u8) -> [u8; KEY_BYTES + 1] {
        let mut key = [tag; KEY_BYTES + 1];
        key[1..].copy_from_slice(&self.0);
        key
    }
}

/// The range of the masks of all packs that can hold a key with `from <= key < to`. `None`: no pack can.
pub(super) fn masks_between(from: &[u8], to: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let first = from.get(..KEY_BYTES).and_then(PackId::of).map(|(id, _)| id.0);
    let low = first.as_ref().map_or(from, |first| &first[..]);
    let meets = from < to && from < &[packing::tag() + 1][..] && to > &[packing::tag()][..];
    meets.then(|| ([&[MASK_TAG], low].concat(), [&[MASK_TAG], to].concat()))
}

/// The slots of a mask, ascending.
fn slots(mask: u64) -> impl DoubleEndedIterator<Item = u8> {
    (0..SLOTS).filter(move |slot| mask >> slot & 1 == 1)
}

fn decode_mask(bytes: &[u8]) -> Result<u64, String> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| format!("the mask of a pack has {} bytes", bytes.len()))
}

/// A pack is the mask that it began with, where each value ends, and the values. Numbers are big-endian, of 8 and 4 bytes.
fn encode(mask: u64, values: &[&[u8]]) -> Vec<u8> {
    let mut pack = Vec::with_capacity(8 + values.iter().map(|value| 4 + value.len()).sum::<usize>());
    pack.extend(mask.to_be_bytes());
    let mut end = 0;
    for value in values {
        end += value.len() as u32;
        pack.extend(end.to_be_bytes());
    }
    values.iter().for_each(|value| pack.extend_from_slice(value));
    pack
}

/// The value in a slot of an encoded pack.
fn value(pack: &[u8], slot: u8) -> Result<&[u8], String> {
    let found = || {
        let (mask, rest) = pack.split_first_chunk()?;
        let mask = Some(u64::from_be_bytes(*mask)).filter(|mask| mask >> slot & 1 == 1)?;
        let (ends, values) = rest.split_at_checked(4 * mask.count_ones() as usize)?;
        let end = |at: usize| u32::from_be_bytes(ends.as_chunks().0[at]) as usize;
        let at = (mask & ((1 << slot) - 1)).count_ones() as usize;
        values.get(at.checked_sub(1).map_or(0, end)..end(at))
    };
    found().ok_or_else(|| format!("a pack of {} bytes lacks its slot {slot}", pack.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_pack_never_change_and_a_short_one_is_an_error() {
        let pack = encode(1 | 1 << 2 | 1 << 63, &[b"ab", b"", b"c"]);
        assert_eq!(pack, b"\x80\0\0\0\0\0\0\x05\0\0\0\x02\0\0\0\x02\0\0\0\x03abc");
        assert_eq!([0, 2, 63].map(|slot| value(&pack, slot).unwrap()), [&b"ab"[..], b"", b"c"]);
        assert!(value(&pack, 1).is_err());
        assert!((0..pack.len()).all(|len| value(&pack[..len], 63).is_err()));
    }
}
