//! The reschedules of a commit: a message becomes ready at another time, before a receiver gets it.

use crate::empty::Empty;
use crate::fault::{Error, Fault};
use crate::first_release::rules::Rules;
use crate::ids::{Place, PlaceRecord, QueueId, Space};
use crate::keys;
use crate::query::MessageState;
use crate::queue::cancel::Target;
use crate::queue::enqueue::Enqueued;
use crate::queue::message::{self, MessageRecord, StateRecord, StoredMessage};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{cancel, enqueue, group, group_due, index, retry};
use crate::rejection::{Rejection, RejectionRecord, invalid};
use crate::state::Txn;
use crate::time::timer::Timer;

/// A message, and its new time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reschedule {
    /// The message.
    #[prost(message, optional, tag = "1")]
    pub target: Option<Target>,
    /// Milliseconds until it is ready; 0: at once.
    #[prost(uint64, tag = "2")]
    pub delay_ms: u64,
    /// When it is ready, on cluster time; 0: by the delay. The later of the two counts.
    #[prost(uint64, tag = "3")]
    pub deliver_at_ms: u64,
}

/// The result of one reschedule.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RescheduleResult {
    /// The result.
    #[prost(oneof = "RescheduleOutcome", tags = "1, 2")]
    pub outcome: Option<RescheduleOutcome>,
}

/// The result of one reschedule.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum RescheduleOutcome {
    /// The message has a new time.
    #[prost(message, tag = "1")]
    Rescheduled(Enqueued),
    /// Nothing happened.
    #[prost(message, tag = "2")]
    Rejected(RejectionRecord),
}

/// Carries out one reschedule. Also returns the queue that it changed.
pub(crate) fn run(txn: &mut Txn<'_>, part: &Reschedule) -> Result<(Enqueued, QueueId), Error> {
    let now = txn.header.cluster_ms;
    enqueue::check_times(part.delay_ms, part.deliver_at_ms, now)?;
    let found = cancel::find_waiting(txn, part.target.as_ref())?;
    let found = found.ok_or(Rejection::MessageNotFound(Empty {}))?;
    let due = now.saturating_add(part.delay_ms).max(part.deliver_at_ms);
    if found.message.is_expired(due) {
        let expires = found.message.expires_at_ms;
        let got = match txn.rules {
            Rules::FirstRelease => due.to_string(),
            Rules::Current => enqueue::other_than(expires, due),
        };
        let reason = format!("expected a time before the message expires, at {expires}, but got {got}");
        return Err(invalid("deliver_at", reason).into());
    }
    let queue = found.place.queue;
    let id = found.message.origin_or(found.place);
    if due > now {
        delay(txn, found, due)?;
    } else {
        make_ready(txn, &found)?;
    }
    Ok((Enqueued { place: id, available_at_ms: due, ..Enqueued::default() }, queue))
}

/// Makes a message ready that no worker has.
pub(crate) fn make_ready(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<(), Fault> {
    let state = found.state.unwrap_or_default();
    match found.status {
        MessageState::Ready | MessageState::Leased => Ok(()),
        MessageState::Blocked => {
            index::put_state(txn, found.place, &StateRecord { not_before_ms: 0, ..state });
            Ok(())
        }
        MessageState::Delayed => {
            if let Some(due) = state.due_ms {
                index::drop_timer(txn, Timer::MessageDue { due, place: found.place });
            }
            if state.is_before_its_group() {
                state.due_ms.into_iter().for_each(|due| group_due::remove(txn, found.place, &found.message.group, due));
                group_due::join_overdue(txn, found.place.queue, &found.message.group)?;
            }
            retry::make_delayed_ready(txn, found.place, state)
        }
    }
}

/// Lets a message that no worker has wait until `due`.
pub(crate) fn delay(txn: &mut Txn<'_>, found: StoredMessage, due: u64) -> Result<(), Fault> {
    let state = found.state.unwrap_or_default();
    match found.status {
        MessageState::Leased => Ok(()),
        MessageState::Blocked => {
            index::put_state(txn, found.place, &StateRecord { not_before_ms: due, ..state });
            Ok(())
        }
        MessageState::Delayed => {
            if let Some(before) = state.due_ms {
                index::drop_timer(txn, Timer::MessageDue { due: before, place: found.place });
                if state.is_before_its_group() {
                    group_due::remove(txn, found.place, &found.message.group, before);
                    group_due::add(txn, found.place, &found.message.group, due);
                }
            }
            index::put_state(txn, found.place, &StateRecord { due_ms: Some(due), ..state });
            index::set_timer(txn, Timer::MessageDue { due, place: found.place });
            Ok(())
        }
        MessageState::Ready => {
            index::leave(txn, &found)?;
            let place = leave_fresh_lane(txn, &found)?;
            let queue = place.queue;
            let record = &mut txn.queue_mut(queue)?.record;
            apply_transition(record, queue, Some(MessageState::Ready), Cause::Rescheduled, 0)?;
            let position = found.position();
            let grouped = message::ordered_group(txn, &found.message).is_some();
            index::delay(txn, place, StateRecord { position, grouped, ..state }, due)
        }
    }
}

/// Stores a message of the fresh lane under a new key, which no receive scans: its old key is its place in that lane.
fn leave_fresh_lane(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<Place, Fault> {
    let before = found.place;
    if found.state.is_some_and(|state| state.return_number.is_some()) {
        return Ok(before);
    }
    let place = Place { space: Space::Deferred, ..before };
    let origin = found.message.origin_or(before);
    let message = MessageRecord { origin: Some(origin), ..found.message.clone() };
    txn.overlay.delete(keys::message(before));
    index::put_message(txn, place, &message)?;
    index::put_moved(txn, origin, place);
    if let Some(group) = message::ordered_group(txn, &message) {
        group::replace_head(txn, PlaceRecord::from(before), place, group)?;
    }
    Ok(place)
}
