//! A state as it would be after writes that are not committed to it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use bytes::Bytes;
use ticketrail_core::{View, ViewError, Write, WriteSet};

/// A view with writes on top of it.
pub(super) struct Overlay<'a> {
    below: &'a dyn View,
    /// The newest value of each written key. `None`: it is deleted.
    changes: BTreeMap<Bytes, Option<Bytes>>,
    /// Ranges of keys that are deleted from `below`. They are rare.
    hidden: Vec<Range<Bytes>>,
}

impl<'a> Overlay<'a> {
    pub(super) fn new(below: &'a dyn View) -> Self {
        Self { below, changes: BTreeMap::new(), hidden: Vec::new() }
    }

    pub(super) fn add(&mut self, writes: &WriteSet) {
        for write in writes.iter() {
            match write {
                Write::Put { key, value } => drop(self.changes.insert(key.clone(), Some(value.clone()))),
                Write::Delete { key } => drop(self.changes.insert(key.clone(), None)),
                Write::DeleteRange { from, to } => {
                    let range = from.clone()..to.max(from).clone();
                    self.changes.extract_if(range.clone(), |_, _| true).for_each(drop);
                    self.hidden.push(range);
                }
            }
        }
    }

    /// The end of a hidden range that has `key`.
    fn hidden_until(&self, key: &[u8]) -> Option<&Bytes> {
        self.hidden.iter().find(|range| range.start <= key && range.end > key).map(|range| &range.end)
    }

    /// Up to `limit` pairs of `below` from `from` on that are neither changed nor hidden.
    fn unchanged(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let (mut pairs, mut from, mut page_size) = (Vec::new(), Bytes::copy_from_slice(from), limit);
        while pairs.len() < limit && from < to {
            if let Some(end) = self.hidden_until(&from) {
                from = end.clone();
                continue;
            }
            let page = self.below.scan(&from, to, page_size)?;
            from = match page.last() {
                Some((last, _)) if page.len() == page_size => [&last[..], &[0]].concat().into(),
                Some(_) | None => Bytes::copy_from_slice(to),
            };
            let is_unchanged = |key: &Bytes| !self.changes.contains_key(key) && self.hidden_until(key).is_none();
            pairs.extend(page.into_iter().filter(|(key, _)| is_unchanged(key)));
            // Many deleted keys in a row must not cost a scan each.
            page_size = page_size.saturating_mul(2);
        }
        pairs.truncate(limit);
        Ok(pairs)
    }
}

impl View for Overlay<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        match self.changes.get(key) {
            Some(value) => Ok(value.clone()),
            None if self.hidden_until(key).is_some() => Ok(None),
            None => self.below.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        let changes = self.changes.range::<[u8], _>((Included(from), Excluded(to.max(from))));
        let mut pairs = self.unchanged(from, to, limit)?;
        pairs.extend(changes.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).take(limit));
        pairs.sort_by(|one, other| one.0.cmp(&other.0));
        pairs.truncate(limit);
        Ok(pairs)
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use ticketrail_core::MemView;

    use super::*;

    /// One of few keys. Some are prefixes of others.
    fn key(rng: &mut Rng) -> Bytes {
        (0..rng.usize(1..4)).map(|_| rng.u8(..4)).collect()
    }

    fn writes(rng: &mut Rng, count: usize) -> WriteSet {
        let write = |_| match rng.u8(..30) {
            0 => Write::DeleteRange { from: key(rng), to: key(rng) },
            1..12 => Write::Delete { key: key(rng) },
            _ => Write::Put { key: key(rng), value: vec![rng.u8(..)].into() },
        };
        (0..count).map(write).collect()
    }

    #[test]
    fn it_reads_as_a_state_with_the_writes_committed() {
        for seed in 0..200 {
            let (rng, mut below) = (&mut Rng::with_seed(seed), MemView::new());
            below.commit(&writes(rng, 100));
            let (mut overlay, mut committed) = (Overlay::new(&below), below.clone());
            for _ in 0..30 {
                let writes = writes(rng, 3);
                overlay.add(&writes);
                committed.commit(&writes);
                let (from, to) = (key(rng), key(rng));
                assert_eq!(overlay.get(&from), committed.get(&from), "seed {seed}");
                for limit in [0, 1, 3, usize::MAX] {
                    assert_eq!(overlay.scan(&from, &to, limit), committed.scan(&from, &to, limit), "seed {seed}");
                }
            }
        }
    }
}
