//! One atomic write to a generation's RocksDB.

use std::sync::atomic::Ordering;

use rocksdb::{ColumnFamily, WriteBatch};
use ticketrail_core::{Family, Write};

use super::{APPLIED_KEY, FORMAT, FORMAT_KEY, Generation, family};
use crate::codec;
use crate::rocks::state::buffer::Change;
use crate::rocks::state::options;
use crate::rocks::state::packs::PackWriter;
use crate::rocks::state::segments::segments;
use crate::rocks::state::view::Reading;
use crate::state::Applied;

/// Changes of keys, wherever these are stored.
pub(super) struct Batch<'a> {
    generation: &'a Generation,
    data: &'a ColumnFamily,
    body: &'a ColumnFamily,
    packs: PackWriter<'a>,
    had_packs: bool,
    batch: WriteBatch,
}

impl<'a> Batch<'a> {
    /// A batch for about `bytes` bytes.
    pub(super) fn new(generation: &'a Generation, bytes: usize) -> Result<Self, String> {
        Ok(Self {
            generation,
            data: generation.family(Family::Data)?,
            body: generation.family(Family::Body)?,
            packs: PackWriter::new(generation.packs(Reading::NEWEST)?),
            had_packs: generation.has_packs(),
            batch: WriteBatch::with_capacity_bytes(bytes),
        })
    }

    fn family(&self, of: Family) -> &'a ColumnFamily {
        match of {
            Family::Data => self.data,
            Family::Body => self.body,
        }
    }

    pub(super) fn add(&mut self, write: &Write) -> Result<(), String> {
        match write {
            Write::Put { key, value } => self.set(key, Some(value)),
            Write::Delete { key } => self.set(key, None),
            Write::DeleteRange { from, to } => {
                for segment in segments(from, to) {
                    self.batch.delete_range_cf(self.family(segment.family), segment.from, segment.to);
                }
                if self.had_packs { self.packs.remove_range(from, to) } else { Ok(()) }
            }
        }
    }

    /// Stores a loose value. `None`: deletes the key.
    pub(super) fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        let (family, was_packed) = (self.family(Family::of(key)), self.had_packs && self.packs.remove(key)?);
        match value {
            Some(value) => self.batch.put_cf(family, key, value),
            None if was_packed => {}
            None => self.batch.delete_cf(family, key),
        }
        Ok(())
    }

    /// Stores the changes of neighbouring messages as a pack. Returns false, and stores nothing, if [`PackWriter::pack`] declines.
    pub(super) fn pack(&mut self, changes: &[Change]) -> Result<bool, String> {
        let generation = self.generation;
        let is_packed =
            self.packs.pack(&mut self.batch, changes, |first, last| generation.may_hold_loose(first, last))?;
        generation.has_packs.fetch_or(is_packed, Ordering::AcqRel);
        Ok(is_packed)
    }

    /// Writes the batch, together with how far the state then is.
    pub(super) fn write(self, applied: &Applied) -> Result<(), String> {
        let Self { generation, data, packs, mut batch, .. } = self;
        packs.finish(&mut batch, data)?;
        let meta = family(&generation.db, options::META)?;
        if generation.has_packs() {
            batch.put_cf(meta, FORMAT_KEY, FORMAT.to_be_bytes());
        }
        batch.put_cf(meta, APPLIED_KEY, codec::encode_applied(applied));
        super::write(&generation.db, batch)
    }
}
