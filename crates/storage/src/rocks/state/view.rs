//! A consistent view of one generation.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{DBRawIterator, ReadOptions, ReadTier, Snapshot};
use ticketrail_core::{Family, View, ViewError, packing};

use super::buffer::{Change, WriteBuffer};
use super::generation::Generation;
use super::packs::{LastPack, PackReader, Packed};
use super::segments::{Segment, segments};

/// A scan from memory fails after so many deleted keys in a row. That takes about 0.2 ms.
const MOST_SKIPPED: u64 = 1_024;

/// Where reads may find their data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Anywhere,
    /// In the memtables and the caches. For anything else RocksDB returns the error `Incomplete`.
    Memory,
}

/// How a database is read.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a, 's> {
    /// `None`: its newest data.
    snapshot: Option<&'s Snapshot<'a>>,
    source: Source,
}

impl Reading<'_, '_> {
    pub(super) const NEWEST: Self = Self { snapshot: None, source: Source::Anywhere };

    pub(super) fn options(self) -> ReadOptions {
        let mut options = ReadOptions::default();
        self.snapshot.inspect(|snapshot| options.set_snapshot(snapshot));
        if self.source == Source::Memory {
            options.set_read_tier(ReadTier::BlockCache);
            options.set_max_skippable_internal_keys(MOST_SKIPPED);
        }
        options
    }
}

pub(super) struct RocksView<'a> {
    generation: &'a Generation,
    buffer: Arc<WriteBuffer>,
    snapshot: Snapshot<'a>,
    source: Source,
    gets: ReadOptions,
    last_pack: RefCell<Option<LastPack<'a>>>,
}

impl<'a> RocksView<'a> {
    pub(super) fn new(generation: &'a Generation) -> RocksView<'a> {
        Self::of(generation, Source::Anywhere)
    }

    pub(super) fn of(generation: &'a Generation, source: Source) -> RocksView<'a> {
        let (buffer, snapshot) = generation.snapshot();
        let gets = Reading { snapshot: Some(&snapshot), source }.options();
        RocksView { generation, buffer, snapshot, source, gets, last_pack: RefCell::default() }
    }

    fn reading(&self) -> Reading<'a, '_> {
        Reading { snapshot: Some(&self.snapshot), source: self.source }
    }

    /// `None`: the database has never had a pack.
    fn packs(&self) -> Result<Option<PackReader<'a, '_>>, ViewError> {
        let packs = self.generation.has_packs().then(|| self.generation.packs(self.reading()));
        packs.transpose().map_err(ViewError)
    }

    /// Fills `out` up to `limit`.
    fn scan_segment(
        &self,
        segment: &Segment<'_>,
        order: Order,
        limit: usize,
        out: &mut Vec<(Bytes, Bytes)>,
    ) -> Result<(), ViewError> {
        let Some(packs) = self.packs()? else { return self.scan_loose(segment, order, limit, out) };
        let (begin, room) = (out.len(), limit - out.len());
        let is_current = |key: &[u8]| self.buffer.get(key).is_none();
        let packed = packs.keys((segment.from, segment.to), order, room, is_current).map_err(ViewError)?;
        // If the packed keys are enough, no loose one behind them counts.
        let last = packed.get(room - 1).map(|last| last.key());
        let before_last = last.as_ref().map(|last| match order {
            Order::Ascending => Segment { to: last.as_ref(), ..*segment },
            Order::Descending => Segment { from: last.as_ref(), ..*segment },
        });
        self.scan_loose(before_last.as_ref().unwrap_or(segment), order, limit, out)?;
        // The packed key at index `n` is needed if at most `room - 1 - n` loose ones come before it.
        let is_needed = |(n, packed): (usize, &Packed)| {
            out.get(limit - 1 - n).is_none_or(|(loose, _)| order.compare(packed.key().as_ref(), loose).is_lt())
        };
        let needed = packed.iter().enumerate().take_while(|found| is_needed(*found)).count();
        if needed > 0 {
            packs.load(&packed[..needed], out).map_err(ViewError)?;
            out[begin..].sort_by(|(one, _), (other, _)| order.compare(one, other));
            out.truncate(limit);
        }
        Ok(())
    }

    /// The same with the loose keys and the buffer alone.
    fn scan_loose(
        &self,
        segment: &Segment<'_>,
        order: Order,
        limit: usize,
        out: &mut Vec<(Bytes, Bytes)>,
    ) -> Result<(), ViewError> {
        let mut options = self.reading().options();
        options.set_iterate_lower_bound(segment.from);
        options.set_iterate_upper_bound(segment.to);
        let family = self.generation.family(segment.family).map_err(ViewError)?;
        let mut at = self.generation.db().raw_iterator_cf_opt(family, options);
        order.begin(&mut at);
        match order {
            Order::Ascending => {
                let buffered = self.buffer.from(segment.from).take_while(|(key, _)| key.as_slice() < segment.to);
                merge(&mut at, buffered, order, limit, out);
            }
            Order::Descending => {
                let buffered = self.buffer.before(segment.to).take_while(|(key, _)| key.as_slice() >= segment.from);
                merge(&mut at, buffered, order, limit, out);
            }
        }
        at.status().map_err(|error| ViewError(String::from(error)))
    }
}

/// The direction of a scan.
#[derive(Clone, Copy)]
pub(super) enum Order {
    Ascending,
    Descending,
}

impl Order {
    pub(super) fn begin(self, at: &mut DBRawIterator<'_>) {
        match self {
            Order::Ascending => at.seek_to_first(),
            Order::Descending => at.seek_to_last(),
        }
    }

    pub(super) fn step(self, at: &mut DBRawIterator<'_>) {
        match self {
            Order::Ascending => at.next(),
            Order::Descending => at.prev(),
        }
    }

    /// Less if `one` comes first.
    fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Order::Ascending => one.cmp(other),
            Order::Descending => other.cmp(one),
        }
    }
}

/// Fills `out` up to `limit` from the stored pairs and the buffered changes. A change hides the stored pair of its key.
fn merge<'b>(
    at: &mut DBRawIterator<'_>,
    buffered: impl Iterator<Item = &'b Change>,
    order: Order,
    limit: usize,
    out: &mut Vec<(Bytes, Bytes)>,
) {
    let mut buffered = buffered.map(|(key, value)| (key.as_slice(), value)).peekable();
    while out.len() < limit {
        let stored = at.item();
        let first = buffered.next_if(|(key, _)| stored.is_none_or(|(stored, _)| order.compare(key, stored).is_le()));
        match (first, stored) {
            (Some((key, value)), _) => out.extend(value.clone().map(|value| (Bytes::copy_from_slice(key), value))),
            (None, Some((key, value))) => out.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))),
            (None, None) => break,
        }
        // A step may walk over many deleted keys, so none is taken in vain.
        if out.len() < limit && stored.is_some_and(|(stored, _)| first.is_none_or(|(key, _)| key == stored)) {
            order.step(at);
        }
    }
}

impl View for RocksView<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        if let Some(value) = self.buffer.get(key) {
            return Ok(value.clone());
        }
        if key.first() == Some(&packing::tag())
            && let Some(packs) = self.packs()?
            && let Some(value) = packs.get(key, &mut self.last_pack.borrow_mut()).map_err(ViewError)?
        {
            return Ok(Some(value));
        }
        let family = self.generation.family(Family::of(key)).map_err(ViewError)?;
        let value = self.generation.db().get_pinned_cf_opt(family, key, &self.gets);
        Ok(value.map_err(|error| ViewError(String::from(error)))?.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let mut out = Vec::new();
        for segment in segments(from, to) {
            if out.len() < limit {
                self.scan_segment(&segment, Order::Ascending, limit, &mut out)?;
            }
        }
        Ok(out)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let mut out = Vec::new();
        for segment in segments(from, to).rev() {
            if out.len() < limit {
                self.scan_segment(&segment, Order::Descending, limit, &mut out)?;
            }
        }
        Ok(out)
    }
}
