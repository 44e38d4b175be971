//! The rows that wait for a full key, and those behind them in their aggregates. Passes do not read them, so they hide no others.
//!
//! Order rests on one rule: a row is parked if an earlier one of its *lane*, its aggregate at its destination, is parked. To forget rows
//! between two passes is always safe, because the next pass reads them in their order. So none of this is stored.

use std::cell::LazyCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Instant;

use crate::key::{Pattern, hash};
use crate::row::{Destination, Row};

/// With this many parked rows, of about 100 bytes each, nothing more is read for their destinations.
const ROWS: usize = 500_000;
/// The most full keys. Each row is compared with all of them.
const KEYS: usize = 1_000;
/// The maximum number of full keys that the relay retries per pass. A key that is still full costs a refused commit.
const KEYS_TRIED: usize = 16;
/// How many bytes of a key's rows are tried after a refusal. It doubles with each pass, up to the cap.
const TRIED_BYTES: usize = 64 << 10;
const TRIED_BYTES_CAP: usize = 4 << 20;

/// The parked rows of a shard.
#[derive(Debug, Default)]
pub(crate) struct Parked {
    /// By id.
    rows: BTreeMap<i64, ParkedRow>,
    /// By the hash of their destination and pattern.
    keys: HashMap<u64, FullKey>,
    /// The first parked row of each lane.
    lanes: HashMap<u64, i64>,
}

#[derive(Debug)]
struct ParkedRow {
    /// `None`: it waits only for an earlier row of its lane.
    key: Option<u64>,
    lane: Option<u64>,
    bytes: usize,
}

#[derive(Debug)]
struct FullKey {
    to: Destination,
    pattern: Pattern,
    /// Its first parked row. Later ones join it.
    first: Option<i64>,
    retry_at: Instant,
    tried_bytes: usize,
}

impl Parked {
    /// Parks a row that was refused because `key` is full. Returns false if too many keys are.
    pub(crate) fn park_refused(&mut self, row: &Row, key: &str, retry_at: Instant) -> bool {
        let pattern = Pattern::new(key, row.fields().unwrap_or_default());
        let key = hash((&row.to, &pattern));
        if self.keys.len() >= KEYS && !self.keys.contains_key(&key) {
            return false;
        }
        let first = Some(row.key.id);
        self.keys.insert(key, FullKey { to: row.to.clone(), pattern, first, retry_at, tried_bytes: TRIED_BYTES });
        self.park(row, Some(key));
        true
    }

    /// Parks the rows of a batch that come after a parked one of their key or their lane, and takes them out.
    pub(crate) fn park_followers(&mut self, batch: &mut Vec<Row>) {
        if self.rows.is_empty() {
            return;
        }
        batch.retain(|row| {
            let is_after = |first: Option<i64>| first.is_some_and(|first| first <= row.key.id);
            let fields = LazyCell::new(|| row.fields());
            let has = |key: &FullKey| fields.as_ref().is_some_and(|fields| key.pattern.matches(fields));
            let key = self.keys.iter().find(|(_, key)| key.to == row.to && is_after(key.first) && has(key));
            let key = key.map(|(key, _)| *key);
            let waits = key.is_some() || is_after(lane(row).and_then(|lane| self.lanes.get(&lane).copied()));
            if waits {
                self.park(row, key);
            }
            !waits
        });
    }

    fn park(&mut self, row: &Row, key: Option<u64>) {
        let (id, lane) = (row.key.id, lane(row));
        self.rows.insert(id, ParkedRow { key, lane, bytes: row.bytes });
        if let Some(lane) = lane {
            self.lanes.entry(lane).and_modify(|first| *first = id.min(*first)).or_insert(id);
        }
    }

    /// Before a pass, forgets the first rows of the keys that are due, and the rows whose lane has become free.
    pub(crate) fn release(&mut self, now: Instant) {
        self.keys.retain(|_, key| key.first.take().is_some());
        self.lanes.clear();
        let mut budgets = self.take_due(now);
        // The rest of such a lane stays parked until it is known that the row was not refused again.
        let mut tried_lanes = HashSet::new();
        self.rows.retain(|id, row| {
            if let Some(budget) = row.key.and_then(|key| budgets.get_mut(&key)).filter(|budget| **budget > 0) {
                *budget = budget.saturating_sub(row.bytes);
                tried_lanes.extend(row.lane);
                return false;
            }
            if let Some(key) = row.key.and_then(|key| self.keys.get_mut(&key)) {
                key.first.get_or_insert(*id);
            } else if !row.lane.is_some_and(|lane| self.lanes.contains_key(&lane) || tried_lanes.contains(&lane)) {
                return false;
            }
            if let Some(lane) = row.lane {
                self.lanes.entry(lane).or_insert(*id);
            }
            true
        });
    }

    /// The keys whose turn it is, with how many bytes of each to try.
    fn take_due(&mut self, now: Instant) -> HashMap<u64, usize> {
        let mut due: Vec<_> = self.keys.iter_mut().filter(|(_, key)| key.retry_at <= now).collect();
        due.sort_unstable_by_key(|(_, key)| key.retry_at);
        let mut budgets = HashMap::new();
        for (name, key) in due.into_iter().take(KEYS_TRIED) {
            budgets.insert(*name, key.tried_bytes);
            (key.retry_at, key.tried_bytes) = (now, (key.tried_bytes * 2).min(TRIED_BYTES_CAP));
        }
        budgets
    }

    /// The ids of the parked rows, in ascending order.
    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = i64> {
        self.rows.keys().copied()
    }

    /// The destinations that a pass must leave out, because no more rows can be parked.
    pub(crate) fn overflowing(&self) -> HashSet<&Destination> {
        self.keys.values().filter(|_| self.rows.len() >= ROWS).map(|key| &key.to).collect()
    }
}

fn lane(row: &Row) -> Option<u64> {
    (!row.aggregate.is_empty()).then(|| hash((&row.to, &row.aggregate)))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// One such row is tried after a refusal.
    fn row(id: i64, seller: &str, aggregate: &str) -> Row {
        Row::for_test(id, Destination::Queue("labels".into()), aggregate, TRIED_BYTES).with_header("seller", seller)
    }

    fn passing(parked: &mut Parked, mut batch: Vec<Row>) -> Vec<i64> {
        parked.park_followers(&mut batch);
        batch.iter().map(|row| row.key.id).collect()
    }

    fn after_release(parked: &mut Parked, now: Instant) -> Vec<i64> {
        parked.release(now);
        parked.ids().collect()
    }

    #[test]
    fn a_row_of_another_key_waits_for_its_aggregate_and_no_longer() {
        let (mut parked, now) = (Parked::default(), Instant::now());
        let [soon, later] = [1, 2].map(|seconds| now + Duration::from_secs(seconds));
        assert!(parked.park_refused(&row(1, "big", "a"), "big", soon));
        let batch = vec![row(2, "big", "b"), row(3, "big", ""), row(4, "small", "a"), row(5, "small", "")];
        assert_eq!(passing(&mut parked, batch), [5]);
        assert_eq!(after_release(&mut parked, now), [1, 2, 3, 4]);
        assert_eq!(after_release(&mut parked, soon), [2, 3, 4]);
        assert_eq!(passing(&mut parked, vec![row(1, "big", "a"), row(6, "small", "a"), row(7, "big", "")]), [1]);
        assert_eq!(after_release(&mut parked, soon), [7]);
        assert!(parked.park_refused(&row(2, "big", "b"), "big", later));
        assert_eq!(passing(&mut parked, vec![row(3, "big", ""), row(4, "small", "a"), row(6, "small", "a")]), [4, 6]);
        (0..3).for_each(|_| parked.release(later));
        assert!(parked.rows.is_empty() && parked.keys.is_empty() && parked.lanes.is_empty(), "{parked:?}");
    }

    #[test]
    fn keys_and_rows_are_limited() {
        let (mut parked, now) = (Parked::default(), Instant::now());
        for (id, count) in (0..).zip(0..=KEYS) {
            assert_eq!(parked.park_refused(&row(id, &id.to_string(), ""), &id.to_string(), now), count < KEYS);
        }
        assert_eq!(after_release(&mut parked, now).len(), KEYS - KEYS_TRIED);
        assert!(parked.overflowing().is_empty());
        parked.rows = (0..).take(ROWS).map(|id| (id, ParkedRow { key: None, lane: None, bytes: 1 })).collect();
        assert_eq!(parked.overflowing().len(), 1);
    }
}
