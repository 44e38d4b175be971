//! Keys: the messages of one seller, store or tenant take turns with those of others, and have limits of their own
//! (docs/reference/key-rules.md). Not to be confused with the [keys](crate::keys) under which records are stored.
//!
//! A message with a key never enters the fresh lane, where only the first message can be delivered. It is stored in the deferred space.
//! While it is ready, it has an entry in its queue's returned lane, for peeks, shedding and the age of the oldest message, and
//! another in a lane of its key, for deliveries.
//!
//! - [`source`]: which key a message has; [`rule`]: what applies to a key; [`settings`]: which settings go with keys;
//! - [`record`]: what a key has, and its review after each change; [`lanes`]: its ready messages;
//! - [`turns`]: the keys in line, and the next delivery; [`counters`]: the sums in the queue's record;
//! - [`heads`]: the holes that deliveries leave in the returned lanes; [`info`]: what queries show;
//! - [`hold`]: a key that is unavailable; [`review`]: how changed settings reach held keys;
//! - this file: what the rest of the queue tells a key.

pub(crate) mod counters;
pub(crate) mod heads;
pub(crate) mod hold;
pub(crate) mod info;
pub(crate) mod lanes;
pub(crate) mod later_steps;
pub(crate) mod record;
pub(crate) mod review;
pub(crate) mod rule;
pub(crate) mod settings;
pub(crate) mod source;
pub(crate) mod turns;

use self::record::KeyState;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::{Place, QueueId};
use crate::queue::bounds;
use crate::queue::lanes::LaneKind;
use crate::queue::message::StateRecord;
use crate::rejection::Full;
use crate::state::Txn;

fn change(
    txn: &mut Txn<'_>,
    queue: QueueId,
    name: &str,
    change: impl FnOnce(&mut Txn<'_>, &mut KeyState) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut key = KeyState::load(txn, queue, name)?;
    change(txn, &mut key)?;
    key.review(txn)
}

/// A message that is not ready enters the queue.
pub(crate) fn add_waiting(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<(), Fault> {
    change(txn, queue, name, |_, key| {
        key.record.depth = key.record.depth.saturating_add(1);
        Ok(())
    })
}

/// A message has become ready, and has just been added to the returned lane. Notes its entry in `state`. The key counts a message
/// whose state is not `keyed` yet as a new one.
pub(crate) fn add_ready(
    txn: &mut Txn<'_>,
    place: Place,
    name: &str,
    kind: LaneKind,
    state: &mut StateRecord,
) -> Result<(), Fault> {
    change(txn, place.queue, name, |txn, key| {
        key.record.depth = key.record.depth.saturating_add((!state.keyed).into());
        state.keyed = true;
        key.push(txn, place, kind, state)
    })
}

/// A ready message leaves its lane, other than by a delivery.
pub(crate) fn remove_ready(txn: &mut Txn<'_>, place: Place, name: &str, state: &StateRecord) -> Result<(), Fault> {
    change(txn, place.queue, name, |txn, key| key.take(txn, place.priority, state.key_lane(), state.key_entry))
}

/// A message that is not leased has left the queue.
pub(crate) fn remove_waiting(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<(), Fault> {
    change(txn, queue, name, |_, key| key.count_ended())
}

/// What becomes of a message whose lease ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AfterLease {
    /// It will be delivered again.
    Stays,
    /// It leaves the queue.
    Leaves,
}

/// A lease has ended.
pub(crate) fn end_lease(txn: &mut Txn<'_>, place: Place, name: &str, after: AfterLease) -> Result<(), Fault> {
    change(txn, place.queue, name, |_, key| {
        key.count_lease_ended(place.sequence)?;
        match after {
            AfterLease::Stays => Ok(()),
            AfterLease::Leaves => key.count_ended(),
        }
    })
}

/// The sweep deletes a purged message. Its key has forgotten it, but its entry is still there, and perhaps the key's outdated record.
pub(crate) fn sweep(txn: &mut Txn<'_>, place: Place, name: &str, state: &StateRecord) -> Result<(), Fault> {
    if state.return_number.is_some() {
        txn.overlay.delete(lanes::entry_key(place.queue, name, place.priority, state.key_lane(), state.key_entry));
    }
    let key = KeyState::load(txn, place.queue, name)?;
    if key.was_outdated { key.review(txn) } else { Ok(()) }
}

/// The refusal of one more message of so many bytes by the `max_depth` of a key, if it is reached. A key without one may hold as much as the queue has
/// free, so that there is always room for another key.
pub(crate) fn exceeded_depth(txn: &mut Txn<'_>, queue: QueueId, name: &str, bytes: u64) -> Result<Option<Full>, Fault> {
    let has_shares = txn.header.has(Feature::KeyShares);
    let found = txn.existing_queue(queue)?;
    let settings = &found.config.settings;
    let free = bounds::free(settings, &found.record, bytes).filter(|_| has_shares && !settings.key_by().is_empty());
    // No key holds more than the whole queue.
    let free = free.filter(|free| *free <= found.record.depth());
    if !found.is_keyed() || (settings.key_max_depth() == 0 && found.record.key_rules() == 0 && free.is_none()) {
        return Ok(None);
    }
    let key = KeyState::load(txn, queue, name)?;
    let limit = match (key.limits.max_depth, free) {
        (0, Some(free)) if key.rule.max_depth.is_none() => free.max(1),
        (limit, _) => limit,
    };
    let full = bounds::full(&txn.existing_queue(queue)?.config, "key_max_depth", limit, key.record.depth, 1);
    Ok(full.map(|full| Full { key: Some(name.to_owned()), ..full }))
}
