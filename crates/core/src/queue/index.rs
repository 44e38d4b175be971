//! The only place that writes or deletes a key of a lane, a group's queue, a timer or a place. The lanes of
//! [keys](crate::queue::key) are changed from here, too.

use crate::effect::Effect;
use crate::fault::Fault;
use crate::ids::{Place, PlaceRecord, QueueId, Space};
use crate::query::MessageState;
use crate::queue::group::DelayedHeadRecord;
use crate::queue::group_due;
use crate::queue::key::{self, AfterLease};
use crate::queue::lane_search::LaterSteps;
use crate::queue::lanes::{LaneKind, ReturnRecord};
use crate::queue::lease::LeaseRecord;
use crate::queue::message::{MessageRecord, StateRecord, StoredMessage};
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::{keys, limits};

/// Gives the next message of `queue` its place.
pub(crate) fn next_place(txn: &mut Txn<'_>, queue: QueueId, space: Space, priority: u8) -> Result<Place, Fault> {
    let record = &mut txn.queue_mut(queue)?.record;
    record.last_sequence = record.last_sequence.saturating_add(1);
    Ok(Place { queue, space, priority, sequence: record.last_sequence })
}

/// Stores a message at its place. In the fresh space this also adds it to the fresh lane.
pub(crate) fn put_message(txn: &mut Txn<'_>, place: Place, message: &MessageRecord) -> Result<(), Fault> {
    txn.put(keys::message(place), message);
    match place.space {
        Space::Fresh => {
            let record = &mut txn.queue_mut(place.queue)?.record;
            record.change_lane(place.priority, |lane| lane.fresh = lane.fresh.saturating_add(1));
            txn.wake(place.queue);
        }
        Space::Deferred => {}
    }
    Ok(())
}

/// Stores a message's state.
pub(crate) fn put_state(txn: &mut Txn<'_>, place: Place, state: &StateRecord) {
    let state = StateRecord { space_priority: place.space_priority().into(), ..*state };
    txn.put(keys::state(place.queue, place.sequence), &state);
}

/// Makes a stored message ready: adds it at the end of the returned lane, and stores that in its state. In a queue with keys, one that
/// has none joins the empty key.
pub(crate) fn push_returned(txn: &mut Txn<'_>, place: Place, state: &mut StateRecord) -> Result<(), Fault> {
    let queue = txn.existing_queue(place.queue)?;
    let is_keyed = queue.is_keyed();
    let mut message: Option<MessageRecord> = None;
    if is_keyed || queue.record.has_ranks() {
        message = Some(txn.existing("a message that becomes ready", &keys::message(place))?);
    }
    if let Some(rank) = message.as_ref().and_then(|message| message.rank) {
        state.is_later_step = txn.queue_mut(place.queue)?.record.note_rank(rank);
    }
    add_returned(txn, place, state, is_keyed)?;
    if let Some(message) = message.filter(|_| is_keyed) {
        key::add_ready(txn, place, &message.key, LaneKind::Returned, state)?;
    } else {
        txn.wake(place.queue);
    }
    put_state(txn, place, state);
    Ok(())
}

/// Makes a new message with a key ready. Notes that in `state`, which the caller stores.
pub(crate) fn push_keyed(txn: &mut Txn<'_>, place: Place, name: &str, state: &mut StateRecord) -> Result<(), Fault> {
    state.space_priority = place.space_priority().into();
    add_returned(txn, place, state, true)?;
    key::add_ready(txn, place, name, LaneKind::Fresh, state)
}

fn add_returned(txn: &mut Txn<'_>, place: Place, state: &mut StateRecord, is_keyed: bool) -> Result<(), Fault> {
    let since_ms = txn.header.cluster_ms;
    let record = &mut txn.queue_mut(place.queue)?.record;
    record.last_return = record.last_return.saturating_add(1);
    let number = record.last_return;
    let (gets_holes, is_later_step) = (is_keyed || record.has_ranks(), state.is_later_step && !is_keyed);
    record.change_lane(place.priority, |lane| {
        if gets_holes && lane.returned == 0 {
            lane.returned_head = number;
        }
        if is_later_step {
            lane.later_steps = Some(LaterSteps::with(lane.later_steps, number));
        }
        lane.returned = lane.returned.saturating_add(1);
    });
    state.due_ms = None;
    state.return_number = Some(number);
    let space_priority = place.space_priority().into();
    let entry = ReturnRecord { space_priority, sequence: place.sequence, since_ms, is_later_step };
    txn.put(keys::returned(place.queue, place.priority, number), &entry);
    Ok(())
}

fn delete_returned(txn: &mut Txn<'_>, place: Place, number: u64) -> Result<(), Fault> {
    let key = keys::returned(place.queue, place.priority, number);
    if let Some(later) = txn.existing_queue(place.queue)?.record.lane(place.priority).later_steps
        && txn.existing::<ReturnRecord>("a message in the returned lane", &key)?.is_later_step
    {
        txn.queue_mut(place.queue)?.record.change_lane(place.priority, |lane| lane.later_steps = later.without(number));
    }
    txn.overlay.delete(key);
    Ok(())
}

/// Takes a later step or a message with a key out of the returned lane, wherever it is there.
pub(crate) fn leave_returned(txn: &mut Txn<'_>, place: Place, number: u64) -> Result<(), Fault> {
    delete_returned(txn, place, number)?;
    let record = &mut txn.queue_mut(place.queue)?.record;
    let end = record.last_return.saturating_add(1);
    record.change_lane(place.priority, |lane| {
        lane.take_out(LaneKind::Returned, number);
        if lane.returned == 0 {
            lane.returned_head = end;
        }
    });
    Ok(())
}

/// Takes the first message out of a lane. A message in the fresh lane keeps its key, and the head of the lane moves
/// behind it.
pub(crate) fn take_first(txn: &mut Txn<'_>, place: Place, return_number: Option<u64>) -> Result<(), Fault> {
    if let Some(number) = return_number {
        delete_returned(txn, place, number)?;
    }
    let record = &mut txn.queue_mut(place.queue)?.record;
    let (kind, number) = LaneKind::of(place, return_number);
    record.change_lane(place.priority, |lane| lane.take_first(kind, number));
    Ok(())
}

/// Takes a message that is not leased out of the lane, the timers or the group's queue in which it waits. Its records
/// stay.
pub(crate) fn leave(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<(), Fault> {
    let place = found.place;
    let state = found.state.unwrap_or_default();
    match found.status {
        MessageState::Ready => leave_lanes(txn, found, &state)?,
        MessageState::Delayed => {
            if let Some(due) = state.due_ms {
                drop_timer(txn, Timer::MessageDue { due, place });
                if state.is_before_its_group() {
                    group_due::remove(txn, place, &found.message.group, due);
                }
            }
            remove_delayed_head(txn, place, state.delayed_head);
        }
        MessageState::Blocked => leave_group_queue(txn, place.queue, &found.message.group, found.position()),
        MessageState::Leased => {}
    }
    Ok(())
}

fn leave_lanes(txn: &mut Txn<'_>, found: &StoredMessage, state: &StateRecord) -> Result<(), Fault> {
    let place = found.place;
    if let Some((name, number)) = found.key().zip(state.return_number) {
        leave_returned(txn, place, number)?;
        key::remove_ready(txn, place, name, state)?;
        return key::heads::advance(txn, place.queue);
    }
    if let Some(number) = state.return_number {
        delete_returned(txn, place, number)?;
    }
    let queue = txn.queue_mut(place.queue)?;
    let (kind, number) = LaneKind::of(place, state.return_number);
    queue.record.change_lane(place.priority, |lane| lane.take_out(kind, number));
    if queue.is_keyed() { key::heads::advance(txn, place.queue) } else { Ok(()) }
}

/// Queues a message behind the head of its group.
pub(crate) fn queue_behind_head(txn: &mut Txn<'_>, place: Place, group: &str, position: u64) {
    txn.put(keys::group_member(place.queue, group, position), &PlaceRecord::from(place));
}

/// Takes a message out of the queue behind the head of its group.
pub(crate) fn leave_group_queue(txn: &mut Txn<'_>, queue: QueueId, group: &str, position: u64) {
    txn.overlay.delete(keys::group_member(queue, group, position));
}

/// Delays a message until `due`. If it is the head of a group, the whole group waits with it.
pub(crate) fn delay(txn: &mut Txn<'_>, place: Place, mut state: StateRecord, due: u64) -> Result<(), Fault> {
    if state.grouped {
        add_delayed_head(txn, place.queue, &mut state)?;
    }
    state.due_ms = Some(due);
    state.return_number = None;
    put_state(txn, place, &state);
    set_timer(txn, Timer::MessageDue { due, place });
    Ok(())
}

/// Records that the head of a group is delayed, and notes the number of that record in `state`.
fn add_delayed_head(txn: &mut Txn<'_>, queue: QueueId, state: &mut StateRecord) -> Result<(), Fault> {
    let since_ms = txn.header.cluster_ms;
    let record = &mut txn.queue_mut(queue)?.record;
    record.last_delayed_head = record.last_delayed_head.saturating_add(1);
    state.delayed_head = record.last_delayed_head;
    txn.put(keys::delayed_head(queue, state.delayed_head), &DelayedHeadRecord { since_ms });
    Ok(())
}

/// Deletes the record of a delayed head; 0: it has none.
pub(crate) fn remove_delayed_head(txn: &mut Txn<'_>, place: Place, number: u64) {
    if number != 0 {
        txn.overlay.delete(keys::delayed_head(place.queue, number));
    }
}

/// Sets a timer.
pub(crate) fn set_timer(txn: &mut Txn<'_>, timer: Timer) {
    set_timer_for(txn, timer, Vec::new());
}

/// Sets a timer with a value.
pub(crate) fn set_timer_for(txn: &mut Txn<'_>, timer: Timer, value: Vec<u8>) {
    txn.overlay.put(txn.header.timer_key(&timer), value);
    txn.effects.push(Effect::Due(timer.due()));
}

/// Deletes a timer that is due much later. One that is due soon fires and finds nothing to do: a deleted key would slow
/// the next scan, which walks over it.
pub(crate) fn drop_timer(txn: &mut Txn<'_>, timer: Timer) {
    if timer.due() > txn.header.cluster_ms.saturating_add(limits::TIMER_LAZY_MS) {
        txn.overlay.delete(txn.header.timer_key(&timer));
    }
}

/// Stores a lease.
pub(crate) fn put_lease(txn: &mut Txn<'_>, place: Place, lease: &LeaseRecord) {
    txn.put(keys::lease(place.queue, place.sequence), lease);
}

/// Ends a lease, which frees its slot of its key.
pub(crate) fn delete_lease(
    txn: &mut Txn<'_>,
    place: Place,
    lease: &LeaseRecord,
    after: AfterLease,
) -> Result<(), Fault> {
    remove_lease(txn, place, lease.deadline_ms);
    lease.key.as_ref().map_or(Ok(()), |name| key::end_lease(txn, place, name, after))
}

/// Stores a lease that goes on with another deadline. It keeps its slot.
pub(crate) fn replace_lease(txn: &mut Txn<'_>, place: Place, lease: LeaseRecord, deadline_ms: u64) {
    remove_lease(txn, place, lease.deadline_ms);
    let granted_index = lease.granted_index;
    put_lease(txn, place, &LeaseRecord { deadline_ms, ..lease });
    txn.effects.push(Effect::Leased { queue: place.queue, sequence: place.sequence, deadline_ms, granted_index });
}

fn remove_lease(txn: &mut Txn<'_>, place: Place, deadline_ms: u64) {
    let Place { queue, sequence, .. } = place;
    txn.overlay.delete(keys::lease(queue, sequence));
    txn.effects.push(Effect::LeaseEnded { queue, sequence, deadline_ms });
}

/// Deletes all records of a message but its lease and its body.
pub(crate) fn delete_message(
    txn: &mut Txn<'_>,
    place: Place,
    has_state: bool,
    has_report: bool,
    history: u64,
    origin: Option<PlaceRecord>,
) {
    txn.overlay.delete(keys::message(place));
    if has_state {
        txn.overlay.delete(keys::state(place.queue, place.sequence));
    }
    if has_report {
        txn.overlay.delete(keys::report(place.queue, place.sequence));
    }
    for number in history.saturating_sub(limits::HISTORY)..history {
        txn.overlay.delete(keys::failure(place.queue, place.sequence, number));
    }
    if let Some(origin) = origin {
        txn.overlay.delete(keys::moved(QueueId(origin.queue), origin.sequence));
    }
}

/// Stores the present place of a message that has moved.
pub(crate) fn put_moved(txn: &mut Txn<'_>, origin: PlaceRecord, place: Place) {
    txn.put(keys::moved(QueueId(origin.queue), origin.sequence), &PlaceRecord::from(place));
}
