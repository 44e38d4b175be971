//! The keys that have undos or later steps in a queue that also has earlier steps. A receive with `later_steps_first` serves them out of
//! line, since a begun saga would otherwise wait for a new one of every other key.

use crate::fault::Fault;
use crate::ids::QueueId;
use crate::limits;
use crate::query::KeyHoldReason;
use crate::queue::key::record::KeyState;
use crate::state::Txn;

/// Notes that a key has got such a step. If too many keys have, the one that was noted first waits for its turn.
pub(super) fn note(txn: &mut Txn<'_>, queue: QueueId, name: &str) -> Result<(), Fault> {
    let names = &mut txn.queue_mut(queue)?.record.later_step_keys;
    if !names.iter().any(|known| known == name) {
        if names.len() >= limits::LATER_STEP_KEYS {
            names.remove(0);
        }
        names.push(name.to_owned());
    }
    Ok(())
}

/// The next of these keys that can deliver a later step of this priority. They take turns among themselves.
pub(super) fn next(txn: &mut Txn<'_>, queue: QueueId, priority: u8) -> Result<Option<KeyState>, Fault> {
    for name in txn.existing_queue(queue)?.record.later_step_keys.clone() {
        let key = KeyState::load(txn, queue, &name)?;
        let room = key.room(txn.header.lease_ms);
        let with_steps = || key.record.lanes.iter().filter(|lanes| lanes.later_steps.is_some());
        let names = &mut txn.queue_mut(queue)?.record.later_step_keys;
        // A key that may be held for long is dropped, so that not every receive reads it.
        if with_steps().next().is_none() || key.record.hold.is_some() || room == Err(KeyHoldReason::Paused) {
            names.remove(0);
            continue;
        }
        names.rotate_left(1);
        if room.is_ok() && with_steps().any(|lanes| lanes.priority() == priority && lanes.turn != 0) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
