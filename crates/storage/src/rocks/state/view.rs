//! A consistent view of one generation.

use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{DBRawIterator, ReadOptions, Snapshot};
use ticketrail_core::{Family, View, ViewError};

use super::buffer::{Change, WriteBuffer};
use super::generation::Generation;
use super::segments::{Segment, segments};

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
        segment: &Segment<'_>,
        order: Order,
        limit: usize,
        out: &mut Vec<(Bytes, Bytes)>,
    ) -> Result<(), ViewError> {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot);
        options.set_iterate_lower_bound(segment.from);
        options.set_iterate_upper_bound(segment.to);
        let family = self.generation.family(segment.family).map_err(ViewError)?;
        let mut at = self.generation.db().raw_iterator_cf_opt(family, options);
        match order {
            Order::Ascending => {
                at.seek_to_first();
                let buffered = self.buffer.from(segment.from).take_while(|(key, _)| key.as_slice() < segment.to);
                merge(&mut at, buffered, order, limit, out);
            }
            Order::Descending => {
                at.seek_to_last();
                let buffered = self.buffer.before(segment.to).take_while(|(key, _)| key.as_slice() >= segment.from);
                merge(&mut at, buffered, order, limit, out);
            }
        }
        at.status().map_err(|error| ViewError(String::from(error)))
    }
}

/// The direction of a scan.
#[derive(Clone, Copy)]
enum Order {
    Ascending,
    Descending,
}

/// Fills `out` up to `limit` from the stored pairs and the buffered changes. A change hides the stored pair of its key.
fn merge<'b>(
    at: &mut DBRawIterator<'_>,
    buffered: impl Iterator<Item = &'b Change>,
    order: Order,
    limit: usize,
    out: &mut Vec<(Bytes, Bytes)>,
) {
    let is_due = |key: &[u8], stored: &[u8]| match order {
        Order::Ascending => key <= stored,
        Order::Descending => key >= stored,
    };
    let mut buffered = buffered.map(|(key, value)| (key.as_slice(), value)).peekable();
    while out.len() < limit {
        let stored = at.item();
        let first = buffered.next_if(|(key, _)| stored.is_none_or(|(stored, _)| is_due(key, stored)));
        match (first, stored) {
            (Some((key, value)), _) => out.extend(value.clone().map(|value| (Bytes::copy_from_slice(key), value))),
            (None, Some((key, value))) => out.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))),
            (None, None) => break,
        }
        // A step may walk over many deleted keys, so none is taken in vain.
        if out.len() < limit && stored.is_some_and(|(stored, _)| first.is_none_or(|(key, _)| key == stored)) {
            match order {
                Order::Ascending => at.next(),
                Order::Descending => at.prev(),
            }
        }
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
                self.scan_family(&segment, Order::Ascending, limit, &mut out)?;
            }
        }
        Ok(out)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let mut out = Vec::new();
        for segment in segments(from, to).rev() {
            if out.len() < limit {
                self.scan_family(&segment, Order::Descending, limit, &mut out)?;
            }
        }
        Ok(out)
    }
}
