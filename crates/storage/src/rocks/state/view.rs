//! A consistent view of one generation.

use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ReadOptions, Snapshot};
use ticketrail_core::{Family, View, ViewError};

use super::buffer::WriteBuffer;
use super::generation::Generation;
use super::segments::segments;

pub(super) struct RocksView<'a> {
    generation: &'a Generation,
    buffer: Arc<WriteBuffer>,
    snapshot: Snapshot<'a>,
    gets: ReadOptions,
}

impl<'a> RocksView<'a> {
    pub(super) fn new(generation: &'a Generation) -> RocksView<'a> {
        let (buffer, snapshot) = generation.snapshot();
        let mut gets = ReadOptions::default();
        gets.set_snapshot(&snapshot);
        RocksView { generation, buffer, snapshot, gets }
    }

    fn scan_family(
        &self,
        family: Family,
        bounds: (&[u8], &[u8]),
        limit: usize,
        out: &mut Vec<(Bytes, Bytes)>,
    ) -> Result<(), ViewError> {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot);
        options.set_iterate_lower_bound(bounds.0);
        options.set_iterate_upper_bound(bounds.1);
        let family = self.generation.family(family).map_err(ViewError)?;
        let mut at = self.generation.db().raw_iterator_cf_opt(family, options);
        at.seek_to_first();
        let buffered = self.buffer.from(bounds.0).map(|(key, value)| (key.as_slice(), value));
        let mut buffered = buffered.take_while(|(key, _)| *key < bounds.1).peekable();
        while out.len() < limit {
            let stored = at.item();
            let first = buffered.next_if(|(key, _)| stored.is_none_or(|(stored, _)| *key <= stored));
            match (first, stored) {
                (Some((key, value)), _) => out.extend(value.clone().map(|value| (Bytes::copy_from_slice(key), value))),
                (None, Some((key, value))) => out.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))),
                (None, None) => break,
            }
            // A step may walk over many deleted keys, so none is taken in vain.
            if out.len() < limit && stored.is_some_and(|(stored, _)| first.is_none_or(|(key, _)| key == stored)) {
                at.next();
            }
        }
        at.status().map_err(|error| ViewError(String::from(error)))
    }
}

impl View for RocksView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if let Some(value) = self.buffer.get(key) {
            return Ok(value.clone());
        }
        let family = self.generation.family(Family::of(key)).map_err(ViewError)?;
        let value = self.generation.db().get_pinned_cf_opt(family, key, &self.gets);
        Ok(value.map_err(|error| ViewError(String::from(error)))?.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let mut out = Vec::new();
        for segment in segments(from, to) {
            if out.len() < limit {
                self.scan_family(segment.family, (segment.from, segment.to), limit, &mut out)?;
            }
        }
        Ok(out)
    }
}
