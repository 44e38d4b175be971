//! The end of a message in its queue, and what follows from it for its dedup id, its group and its schedule.

use crate::effect::Effect;
use crate::fault::Fault;
use crate::ids::Place;
use crate::keys;
use crate::queue::dedup::Ended;
use crate::queue::group::Departure;
use crate::queue::key::{self, AfterLease};
use crate::queue::message::{self, MessageRecord, StateRecord, StoredMessage};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{cause, dedup, group, index};
use crate::saga::message_events;
use crate::schedule::run;
use crate::state::Txn;
use crate::time::timer::Timer;

/// Ends a message for good, and deletes its records.
pub(crate) fn run(txn: &mut Txn<'_>, found: &StoredMessage, cause: Cause) -> Result<(), Fault> {
    let place = found.place;
    let record = &mut txn.queue_mut(place.queue)?.record;
    apply_transition(record, place.queue, Some(found.status), cause, found.message.size)?;
    remove(txn, found)?;
    message::delete_content(txn, found.message.body, found.message.shared)?;
    follow_up(txn, place, &found.message, cause, Departure::Finished)?;
    Ok(())
}

/// Takes a message out of its queue and deletes its records and its lease. What is stored apart of its content stays.
pub(crate) fn remove(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<(), Fault> {
    let place = found.place;
    let has_state = found.lease.as_ref().map_or(found.state.is_some(), |lease| lease.has_state);
    index::leave(txn, found)?;
    index::delete_message(txn, place, has_state, found.has_report(), found.history(), found.message.origin);
    match &found.lease {
        Some(lease) => index::delete_lease(txn, place, lease, AfterLease::Leaves),
        None => {
            txn.effects.push(Effect::Left { queue: place.queue, sequence: place.sequence });
            found.key().map_or(Ok(()), |name| key::remove_waiting(txn, place.queue, name))
        }
    }
}

/// What follows when a message has ended in its queue. Returns whether its group waits until the message is gone from
/// its dead-letter queue.
pub(crate) fn follow_up(
    txn: &mut Txn<'_>,
    place: Place,
    message: &MessageRecord,
    cause: Cause,
    departure: Departure<'_>,
) -> Result<bool, Fault> {
    drop_ttl_timer(txn, place, message)?;
    run::message_ended(txn, place, message, cause)?;
    if !message.dedup_id.is_empty() {
        let (id, origin) = (&message.dedup_id, message.origin_or(place));
        match cause {
            Cause::Cancelled | Cause::Purged => dedup::free(txn, id, origin)?,
            Cause::Acked if dedup::is_ack_implied(txn, message) => {}
            Cause::Acked => dedup::finish(txn, id, origin, Ended::Acked)?,
            Cause::MovedOut => dedup::finish(txn, id, origin, Ended::DeadLettered)?,
            Cause::Expired => dedup::finish(txn, id, origin, Ended::Expired)?,
            Cause::Dropped | Cause::Shed => dedup::finish(txn, id, origin, Ended::Dropped)?,
            // These causes end no message.
            Cause::Enqueued
            | Cause::EnqueuedLater
            | Cause::EnqueuedBehind
            | Cause::MovedIn
            | Cause::MovedBehind
            | Cause::Due
            | Cause::DueBehind
            | Cause::Granted
            | Cause::BackedOff
            | Cause::Returned
            | Cause::Unblocked
            | Cause::UnblockedLater
            | Cause::Rescheduled => {}
        }
    }
    if let Some(dead) = &message.dead_letter {
        cause::leave(txn, place, dead)?;
        group::unblock(txn, dead, &message.group)?;
    }
    match message::ordered_group(txn, message) {
        Some(group) => group::leave(txn, place, group, departure),
        None => Ok(false),
    }
}

/// What follows when the sweep deletes a message that was purged, or that was deleted with its queue. The purge has
/// already emptied the lanes and the groups.
pub(crate) fn follow_up_swept(
    txn: &mut Txn<'_>,
    place: Place,
    message: &MessageRecord,
    state: Option<StateRecord>,
) -> Result<(), Fault> {
    drop_ttl_timer(txn, place, message)?;
    if let Some(of) = &message.saga {
        message_events::swept(txn, place, of, state)?;
    }
    run::message_ended(txn, place, message, Cause::Purged)?;
    if let Some(dead) = &message.dead_letter {
        group::unblock(txn, dead, &message.group)?;
    }
    if !message.dedup_id.is_empty() {
        dedup::free(txn, &message.dedup_id, message.origin_or(place))?;
    }
    if txn.queue(place.queue)?.is_none() {
        return Ok(());
    }
    if let Some(group) = message::ordered_group(txn, message) {
        group::forget(txn, place, group)?;
        if let Some(state) = state.filter(|state| state.blocked) {
            index::leave_group_queue(txn, place.queue, group, message::position(message, Some(&state)));
        }
    }
    Ok(())
}

fn drop_ttl_timer(txn: &mut Txn<'_>, place: Place, message: &MessageRecord) -> Result<(), Fault> {
    if message.expires_at_ms != 0 {
        let place = message::place(&message.origin_or(place), &keys::message(place))?;
        index::drop_timer(txn, Timer::MessageTtl { due: message.expires_at_ms, place });
    }
    Ok(())
}
