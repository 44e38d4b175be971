//! The changes of an entry over a view. Reads see them, and a request's changes can be undone.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;

use crate::fault::{Fault, broken};
use crate::keys::Key;
use crate::records::decode;
use crate::state::inline_key::InlineKey;
use crate::state::view::View;
use crate::state::writes::{Write, WriteSet};

/// Changes that are not committed yet, over a view.
pub(crate) struct Overlay<'v> {
    view: &'v dyn View,
    changes: BTreeMap<InlineKey, Option<Bytes>>,
    /// Ranges deleted in this entry. A later change of a key inside them counts more.
    ranges: Vec<(Key, Key)>,
    /// The earlier change of each key that was changed since the savepoint; `None`: this entry had not changed it.
    undo: Vec<(InlineKey, Option<Option<Bytes>>)>,
    undo_ranges: usize,
    bytes: usize,
    undo_bytes: usize,
}

impl<'v> Overlay<'v> {
    /// An overlay without changes.
    pub(crate) fn new(view: &'v dyn View) -> Self {
        Self {
            view,
            changes: BTreeMap::new(),
            ranges: Vec::new(),
            undo: Vec::new(),
            undo_ranges: 0,
            bytes: 0,
            undo_bytes: 0,
        }
    }

    /// The value under `key`, with the changes.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        if let Some(change) = self.changes.get(&InlineKey::new(key)) {
            return Ok(change.clone());
        }
        if self.in_deleted_range(key) {
            return Ok(None);
        }
        Ok(self.view.get(key)?)
    }

    /// The record under `key`, with the changes. `what` names it in a fault.
    pub(crate) fn record<R: Message + Default>(&self, what: &'static str, key: &[u8]) -> Result<Option<R>, Fault> {
        self.get(key)?.map(|bytes| decode(what, key, bytes)).transpose()
    }

    /// A record that must exist; a fault if it does not.
    pub(crate) fn existing<R: Message + Default>(&self, what: &'static str, key: &[u8]) -> Result<R, Fault> {
        self.record(what, key)?.ok_or_else(|| broken(what, key, "there is none"))
    }

    /// Up to `limit` pairs with `from <= key < to`, with the changes, ascending.
    pub(crate) fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, Fault> {
        if from >= to || limit == 0 {
            return Ok(Vec::new());
        }
        let mut changes = self
            .changes
            .range(InlineKey::new(from)..InlineKey::new(to))
            .map(|(key, value)| (key.as_slice(), value))
            .peekable();
        if changes.peek().is_none() && self.ranges.is_empty() {
            return Ok(self.view.scan(from, to, limit)?);
        }
        // Deleted keys hide keys of the view, so one read of the view may not be enough.
        let mut found: Vec<(Bytes, Bytes)> = Vec::new();
        let mut start = from.to_vec();
        loop {
            let round = self.view.scan(&start, to, limit)?;
            let last_round = round.len() < limit;
            let next = round.last().map(|(key, _)| crate::keys::after(key));
            for (key, value) in round {
                while let Some((changed, change)) = changes.next_if(|(changed, _)| *changed < &key[..]) {
                    if let Some(change) = change {
                        found.push((Bytes::copy_from_slice(changed), change.clone()));
                    }
                }
                match changes.next_if(|(changed, _)| *changed == &key[..]) {
                    Some((_, Some(change))) => found.push((key, change.clone())),
                    Some((_, None)) => {}
                    None if self.in_deleted_range(&key) => {}
                    None => found.push((key, value)),
                }
            }
            if last_round {
                for (changed, change) in changes {
                    if let Some(change) = change {
                        found.push((Bytes::copy_from_slice(changed), change.clone()));
                    }
                }
                break;
            }
            if found.len() >= limit {
                break;
            }
            let Some(next) = next else { break };
            start = next;
        }
        found.truncate(limit);
        Ok(found)
    }

    /// The view without the changes. A query has none.
    pub(crate) fn unchanged(&self) -> &'v dyn View {
        self.view
    }

    /// Sets `key` to `value`.
    pub(crate) fn put(&mut self, key: Key, value: impl Into<Bytes>) {
        self.change(InlineKey::new(&key), Some(value.into()));
    }

    /// The same, but only `counted` bytes go towards the limits on writes. It is for a small record that is written again for each of its
    /// parts.
    pub(crate) fn put_part(&mut self, key: Key, value: impl Into<Bytes>, counted: usize) {
        let bytes = self.bytes.saturating_add(counted);
        self.put(key, value);
        self.bytes = bytes;
    }

    /// Removes `key`.
    pub(crate) fn delete(&mut self, key: Key) {
        self.change(InlineKey::new(&key), None);
    }

    /// Removes all keys with `from <= key < to`.
    pub(crate) fn delete_range(&mut self, from: Key, to: Key) {
        if from < to {
            let range = InlineKey::new(&from)..InlineKey::new(&to);
            let changed: Vec<InlineKey> = self.changes.range(range).map(|(key, _)| key.clone()).collect();
            for key in changed {
                self.change(key, None);
            }
            self.bytes = self.bytes.saturating_add(from.len()).saturating_add(to.len());
            self.ranges.push((from, to));
        }
    }

    fn change(&mut self, key: InlineKey, value: Option<Bytes>) {
        let size = key.as_slice().len().saturating_add(value.as_ref().map_or(0, Bytes::len));
        self.bytes = self.bytes.saturating_add(size);
        let before = self.changes.insert(key.clone(), value);
        self.undo.push((key, before));
    }

    fn in_deleted_range(&self, key: &[u8]) -> bool {
        self.ranges.iter().any(|(from, to)| from.as_slice() <= key && key < to.as_slice())
    }

    /// Begins a part that `rollback` can undo.
    pub(crate) fn savepoint(&mut self) {
        self.undo.clear();
        self.undo_ranges = self.ranges.len();
        self.undo_bytes = self.bytes;
    }

    /// Undoes all changes since the savepoint.
    pub(crate) fn rollback(&mut self) {
        while let Some((key, before)) = self.undo.pop() {
            match before {
                Some(change) => {
                    self.changes.insert(key, change);
                }
                None => {
                    self.changes.remove(&key);
                }
            }
        }
        self.ranges.truncate(self.undo_ranges);
        self.bytes = self.undo_bytes;
    }

    /// Whether a key has another value than at the savepoint.
    pub(crate) fn has_changed(&self) -> Result<bool, Fault> {
        if self.ranges.len() > self.undo_ranges {
            return Ok(true);
        }
        let mut seen = BTreeSet::new();
        // The first change of a key tells what it had at the savepoint.
        for (key, before) in self.undo.iter().filter(|(key, _)| seen.insert(key)) {
            let before = match before {
                Some(change) => change.clone(),
                None if self.in_deleted_range(key.as_slice()) => None,
                None => self.view.get(key.as_slice())?,
            };
            if self.changes.get(key) != Some(&before) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// How many keys are changed.
    pub(crate) fn keys(&self) -> usize {
        self.changes.len()
    }

    /// An upper bound of the bytes that the changes write, apart from what `put_part` leaves out.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The changes: ranges first, then keys in their order.
    pub(crate) fn into_writes(self) -> WriteSet {
        let ranges = self.ranges.into_iter().map(|(from, to)| Write::DeleteRange { from: from.into(), to: to.into() });
        let keys =
            self.changes.into_iter().map(|(key, change)| match (Bytes::copy_from_slice(key.as_slice()), change) {
                (key, Some(value)) => Write::Put { key, value },
                (key, None) => Write::Delete { key },
            });
        ranges.chain(keys).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::state::view::MemView;

    #[derive(Debug, Clone)]
    enum Step {
        Put(u8, u8),
        Delete(u8),
        DeleteRange(u8, u8),
        Savepoint,
        Rollback,
        Scan(u8, u8, usize),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0u8..48, any::<u8>()).prop_map(|(k, v)| Step::Put(k, v)),
            4 => (0u8..48).prop_map(Step::Delete),
            1 => (0u8..48, 0u8..48).prop_map(|(a, b)| Step::DeleteRange(a, b)),
            1 => Just(Step::Savepoint),
            1 => Just(Step::Rollback),
            4 => (0u8..50, 0u8..50, 0usize..40).prop_map(|(a, b, n)| Step::Scan(a, b, n)),
        ]
    }

    proptest! {
        /// An overlay reads like a map with the same changes, and its writes lead to the same map.
        #[test]
        fn reads_its_writes(
            base in proptest::collection::btree_map(0u8..48, any::<u8>(), 0..40),
            steps in proptest::collection::vec(step(), 0..60),
        ) {
            let mut view = MemView::new();
            view.commit(&base.iter().map(|(k, v)| Write::Put { key: vec![*k].into(), value: vec![*v].into() }).collect());
            let mut expected = base;
            let mut saved = expected.clone();
            let mut overlay = Overlay::new(&view);
            for step in steps {
                match step {
                    Step::Put(k, v) => {
                        overlay.put(vec![k], vec![v]);
                        expected.insert(k, v);
                    }
                    Step::Delete(k) => {
                        overlay.delete(vec![k]);
                        expected.remove(&k);
                    }
                    Step::DeleteRange(a, b) => {
                        overlay.delete_range(vec![a], vec![b]);
                        expected.retain(|k, _| !(a..b).contains(k));
                    }
                    Step::Savepoint => {
                        overlay.savepoint();
                        saved = expected.clone();
                    }
                    Step::Rollback => {
                        overlay.rollback();
                        expected = saved.clone();
                    }
                    Step::Scan(a, b, n) => {
                        let found: Vec<(u8, u8)> =
                            overlay.scan(&[a], &[b], n).unwrap().iter().map(|(k, v)| (k[0], v[0])).collect();
                        let wanted: Vec<(u8, u8)> =
                            expected.iter().filter(|(k, _)| a <= **k && **k < b).take(n).map(|(k, v)| (*k, *v)).collect();
                        prop_assert_eq!(found, wanted);
                    }
                }
                prop_assert!(overlay.has_changed().unwrap() || expected == saved);
                for k in 0u8..50 {
                    prop_assert_eq!(overlay.get(&[k]).unwrap().map(|v| v[0]), expected.get(&k).copied());
                }
            }
            let writes = overlay.into_writes();
            view.commit(&writes);
            let after: Vec<(u8, u8)> = view.iter().map(|(k, v)| (k[0], v[0])).collect();
            prop_assert_eq!(after, expected.into_iter().collect::<Vec<_>>());
        }
    }
}
