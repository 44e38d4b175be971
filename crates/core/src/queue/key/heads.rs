//! The heads of the returned lanes in a queue with keys.
//!
//! Keys are not served in the order of these lanes. Behind a held message, there may be millions of deleted entries. So no scan goes
//! further than [`limits::SCAN_NUMBERS`] from the head, and a timer moves the head on until it has reached a message.

use crate::fault::Fault;
use crate::ids::QueueId;
use crate::queue::index;
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::{keys, limits};

/// Entries read at one time. Those that this log entry has deleted hide the others from a shorter read.
const READ: usize = 16;

/// Moves each head to its first message, or by one step towards it.
pub(crate) fn advance(txn: &mut Txn<'_>, queue: QueueId) -> Result<(), Fault> {
    let mut lags = false;
    for lane in txn.existing_queue(queue)?.record.lanes.clone().iter().filter(|lane| lane.returned > 0) {
        let Ok(priority) = u8::try_from(lane.priority) else { continue };
        let (head, key) = (lane.returned_head, |number| keys::returned(queue, priority, number));
        if txn.overlay.get(&key(head))?.is_some() {
            continue;
        }
        let end = head.saturating_add(limits::SCAN_NUMBERS);
        let found = txn.overlay.scan(&key(head), &key(end), READ)?;
        let first = found.first().map_or(Ok(end), |(key, _)| keys::last_number(key))?;
        lags |= found.is_empty();
        txn.queue_mut(queue)?.record.change_lane(priority, |lane| lane.returned_head = first);
    }
    if lags && !std::mem::replace(&mut txn.queue_mut(queue)?.record.key_counters().heads_lag, true) {
        index::set_timer(txn, Timer::LaneHeads { due: txn.header.cluster_ms.saturating_add(1), queue });
    }
    Ok(())
}

/// The timer has fired.
pub(crate) fn fire(txn: &mut Txn<'_>, queue: QueueId) -> Result<(), Fault> {
    if txn.queue(queue)?.is_none() {
        return Ok(());
    }
    txn.queue_mut(queue)?.record.key_counters().heads_lag = false;
    advance(txn, queue)
}
