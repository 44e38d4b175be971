//! The delayed messages of a group that have not joined it yet. Timers can be late, so whatever joins a group first lets in those whose
//! time has come (docs/semantics.md "Groups").

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::keys::{self, Key, Tag};
use crate::limits;
use crate::queue::group::of_group;
use crate::queue::{message, retry};
use crate::records::decode;
use crate::rejection::Full;
use crate::state::Txn;

/// The entries of a group are in the order of their timers.
pub(crate) fn entry_key(place: Place, group: &str, due: u64) -> Key {
    of_group(Tag::GroupDue, place.queue, group).number(due).byte(place.space_priority()).number(place.sequence).0
}

/// Notes that a message will join its group at `due`.
pub(crate) fn add(txn: &mut Txn<'_>, place: Place, group: &str, due: u64) {
    if txn.header.has(Feature::PositionsByDueTime) {
        txn.put(entry_key(place, group, due), &PlaceRecord::from(place));
    }
}

/// Takes that back. A message that was delayed in an older format has no entry.
pub(crate) fn remove(txn: &mut Txn<'_>, place: Place, group: &str, due: u64) {
    if txn.header.has(Feature::PositionsByDueTime) {
        txn.overlay.delete(entry_key(place, group, due));
    }
}

/// The first entries of a group whose timers are late: at most one more than the limit.
fn overdue(txn: &mut Txn<'_>, queue: QueueId, group: &str) -> Result<Vec<(Bytes, Bytes)>, Fault> {
    if group.is_empty()
        || !txn.header.has(Feature::PositionsByDueTime)
        || txn.existing_queue(queue)?.record.delayed == 0
    {
        return Ok(Vec::new());
    }
    // Earlier timers have fired, so the scan need not walk over their deleted entries.
    let from_ms = keys::first_number(&txn.header.timers_done).unwrap_or_default();
    let at = |due: u64| of_group(Tag::GroupDue, queue, group).number(due).0;
    let most = limits::GROUP_OVERDUE.saturating_add(1);
    txn.overlay.scan(&at(from_ms), &at(txn.header.cluster_ms.saturating_add(1)), most)
}

/// The refusal of a message that would have to let in more messages than one request may. Their timers will soon have fired.
pub(crate) fn exceeded(txn: &mut Txn<'_>, queue: QueueId, group: &str) -> Result<Option<Full>, Fault> {
    let limit = u64::try_from(limits::GROUP_OVERDUE).unwrap_or(u64::MAX);
    if txn.existing_queue(queue)?.record.delayed <= limit || overdue(txn, queue, group)?.len() <= limits::GROUP_OVERDUE
    {
        return Ok(None);
    }
    let queue = txn.existing_queue(queue)?.config.name.clone();
    let (bound, retry_after_ms) = ("group_overdue".into(), limits::RETRY_AFTER_MIN_MS);
    Ok(Some(Full { queue, bound, limit, held: limit, retry_after_ms, key: None }))
}

/// Lets the overdue messages of a group join it, in their order.
pub(crate) fn join_overdue(txn: &mut Txn<'_>, queue: QueueId, group: &str) -> Result<(), Fault> {
    for (key, value) in overdue(txn, queue, group)? {
        let place = message::place(&decode("the place of a delayed message", &key, value)?, &key)?;
        if let Some(state) = message::find_at(txn, place)?.and_then(|found| found.state) {
            retry::make_delayed_ready(txn, place, state)?;
        }
    }
    Ok(())
}
