//! A view that fails once much has been read. The size of an entry does not say how much work it is: a tick of a few bytes may fire a
//! thousand timers. So `apply` is tried with a budget, and a result that has exceeded it is dropped.

use std::cell::Cell;

use bytes::Bytes;
use ticketrail_core::{View, ViewError};

/// The records that may be read for an entry. To apply one with so many takes about a millisecond.
const RECORDS: usize = 256;
/// Each so many bytes of a value count as one more record. A saga may parse its input for each of its conditions.
const RECORD_BYTES: usize = 128;

/// Reads another view, within the budget.
pub(super) struct Budgeted<'a> {
    view: &'a dyn View,
    /// `None`: a read has failed.
    left: Cell<Option<usize>>,
}

impl<'a> Budgeted<'a> {
    /// Runs `read`. `None`: it has exceeded the budget, or `view` has failed.
    pub(super) fn run<T>(view: &'a dyn View, read: impl FnOnce(&dyn View) -> T) -> Option<T> {
        let budgeted = Self { view, left: Cell::new(Some(RECORDS)) };
        let result = read(&budgeted);
        budgeted.left.get().map(|_| result)
    }

    /// `read` gets the records that are left, and returns how many it has used.
    fn spend<T>(&self, read: impl FnOnce(usize) -> Result<(T, usize), ViewError>) -> Result<T, ViewError> {
        let spent = || ViewError("the budget is spent".into());
        let left = self.left.take().ok_or_else(spent)?;
        let (found, used) = read(left)?;
        self.left.set(Some(left.checked_sub(used).ok_or_else(spent)?));
        Ok(found)
    }
}

fn records(value: &Bytes) -> usize {
    1 + value.len() / RECORD_BYTES
}

impl View for Budgeted<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.spend(|_| {
            let value = self.view.get(key)?;
            let used = value.as_ref().map_or(1, records);
            Ok((value, used))
        })
    }

    fn scan(&self, from: &[u8], to: &[u8], limit: usize) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
        self.spend(|left| {
            // A scan that this cuts short has found more than is left, and fails.
            let found = self.view.scan(from, to, limit.min(left + 1))?;
            let used = 1 + found.iter().map(|(_, value)| records(value)).sum::<usize>();
            Ok((found, used))
        })
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::{MemView, Write};

    use super::*;

    fn view(count: usize, value_bytes: usize) -> MemView {
        let put = |at| Write::Put { key: format!("k{at:04}").into(), value: vec![7; value_bytes].into() };
        let mut view = MemView::new();
        view.commit(&(0..count).map(put).collect());
        view
    }

    #[test]
    fn a_scan_is_whole_or_has_no_result() {
        for count in [0, 1, RECORDS - 1, RECORDS, RECORDS + 1, 4 * RECORDS] {
            let view = view(count, 1);
            let found = Budgeted::run(&view, |view| view.scan(b"k", b"l", usize::MAX));
            assert_eq!(found, (count < RECORDS).then(|| view.scan(b"k", b"l", usize::MAX)), "{count}");
        }
    }

    #[test]
    fn an_ignored_failure_still_drops_the_result() {
        let read = |view: &dyn View, times| (0..times).filter(|_| view.get(b"k0000").is_ok()).count();
        assert_eq!(Budgeted::run(&view(1, 1), |view| read(view, RECORDS)), Some(RECORDS));
        assert_eq!(Budgeted::run(&view(1, 1), |view| read(view, RECORDS + 1)), None);
        assert_eq!(Budgeted::run(&view(1, RECORDS * RECORD_BYTES), |view| read(view, 1)), None);
    }
}
