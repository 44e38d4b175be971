//! `PurgeQueue`: every message that is not leased is gone at once. Later ticks delete the keys.

use crate::fault::Error;
use crate::queue::sweep::SweepRecord;
use crate::queue::{Removed, cause, find, sweep};
use crate::refs::QueueRef;
use crate::reply::Answered;
use crate::state::Txn;

/// Removes all messages that are not leased. A leased message may still be acked; any other end counts as purged.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PurgeQueue {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub queue: Option<QueueRef>,
}

/// Carries out a `PurgeQueue`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &PurgeQueue) -> Result<Answered, Error> {
    let id = find(txn, command.queue.as_ref())?;
    let record = &mut txn.queue_mut(id)?.record;
    let count = record.ready.saturating_add(record.delayed).saturating_add(record.blocked);
    record.purged = record.purged.saturating_add(count);
    (record.ready, record.delayed, record.blocked) = (0, 0, 0);
    record.bytes = record.leased_bytes;
    let from = std::mem::replace(&mut record.purged_below, record.last_sequence.saturating_add(1));
    record.empty_lanes();
    record.keys.iter_mut().for_each(|counters| counters.purge());
    record.positions_from = record.last_position.saturating_add(1);
    record.delayed_heads_from = record.last_delayed_head.saturating_add(1);
    let purged = SweepRecord {
        from,
        below: record.purged_below,
        returns_below: record.last_return.saturating_add(1),
        delayed_heads_below: record.delayed_heads_from,
        ..SweepRecord::default()
    };
    cause::clear(txn, id)?;
    sweep::start(txn, id, purged)?;
    Ok(Answered::QueuePurged(Removed { count }))
}
