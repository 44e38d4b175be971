//! Ids after a recovery from one disk, which may lack the latest log entries. New messages and queues must not get ids
//! that the lost entries have given: a client with such an id would look at, cancel or reschedule another message. The same
//! holds for the epochs of singletons, which users store in databases of their own.

use bytes::Bytes;
use prost::Message;

use crate::fault::Fault;
use crate::ids::QueueId;
use crate::queue::counters::QueueRecord;
use crate::records::decode;
use crate::state::header::Header;
use crate::state::view::View;
use crate::state::writes::{Write, WriteSet};
use crate::{keys, limits};

/// Queues read at one time.
const PAGE: usize = 1_000;

/// The next number after a loss of entries: greater than any number that they can have given.
pub fn next_after_loss(last: u64, step: u64) -> u64 {
    let passed = last.checked_div(step).unwrap_or_default();
    passed.saturating_add(1).saturating_mul(step)
}

/// Skips the ids that the lost entries can have given.
pub fn skip_lost_ids(view: &dyn View) -> Result<WriteSet, Fault> {
    let key = keys::header();
    // A disk may have nothing yet of an added Raft group.
    let (header, is_empty) = (Header::read(view)?, view.get(&key)?.is_none());
    let last_queue = next_after_loss(header.last_queue, limits::RECOVERY_QUEUE_STEP);
    // A node of an older version would drop this field, and the replicas would differ.
    let last_epoch = match is_empty || header.knows_protection() {
        true => next_after_loss(header.last_epoch, limits::RECOVERY_QUEUE_STEP),
        false => header.last_epoch,
    };
    let mut writes = WriteSet::new();
    writes.push(put(key, Header { last_queue, last_epoch, ..header }.encode_to_vec()));
    let end = keys::after(&keys::queue(QueueId(u64::MAX)));
    let mut from = keys::queue(QueueId(0));
    loop {
        let page = view.scan(&from, &end, PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(writes) };
        from = keys::after(last);
        for (key, value) in page {
            let queue: QueueRecord = decode("a queue's counters", &key, value)?;
            let last_sequence = next_after_loss(queue.last_sequence, limits::RECOVERY_STEP);
            writes.push(put(key, QueueRecord { last_sequence, ..queue }.encode_to_vec()));
        }
    }
}

fn put(key: impl Into<Bytes>, value: Vec<u8>) -> Write {
    Write::Put { key: key.into(), value: value.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::view::MemView;

    #[test]
    fn the_next_numbers_lie_behind_all_that_may_be_lost() {
        assert_eq!(next_after_loss(0, 1_000), 1_000);
        assert_eq!(next_after_loss(999, 1_000), 1_000);
        assert_eq!(next_after_loss(1_000, 1_000), 2_000, "after a second loss");
        assert_eq!(next_after_loss(u64::MAX, 1_000), u64::MAX);
    }

    #[test]
    fn epochs_go_on_behind_all_that_may_be_lost() {
        for (format, last_epoch, expected) in [(3, 0, 0), (4, 7, limits::RECOVERY_QUEUE_STEP)] {
            let mut view = MemView::new();
            let header = Header { format, last_epoch, ..Header::default() };
            view.commit(&std::iter::once(put(keys::header(), header.encode_to_vec())).collect());
            view.commit(&skip_lost_ids(&view).unwrap());
            assert_eq!(Header::read(&view).unwrap().last_epoch, expected);
        }
    }

    #[test]
    fn an_empty_state_has_given_no_ids() {
        let mut empty = MemView::new();
        empty.commit(&skip_lost_ids(&empty).unwrap());
        let Header { last_queue, last_epoch, .. } = Header::read(&empty).unwrap();
        assert_eq!([last_queue, last_epoch], [limits::RECOVERY_QUEUE_STEP; 2]);
    }
}
