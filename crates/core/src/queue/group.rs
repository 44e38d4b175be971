//! Groups: the messages of one group are received in order. Its first unfinished message is the head, which alone can
//! be received; the others are queued behind it (docs/semantics.md "Groups").

use crate::effect::Effect;
use crate::fault::Fault;
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::planted::{Bug, is_planted};
use crate::query::MessageState;
use crate::queue::dead_letter::DeadLetterRecord;
use crate::queue::group_move::GroupMoveRecord;
use crate::queue::message::{MessageRecord, StateRecord};
use crate::queue::settings::OnGroupFailure;
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{group_due, index, message};
use crate::records::decode;
use crate::saga::events::binding;
use crate::state::Txn;

/// A group that has messages. Their order is that in which they were first ready.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct GroupRecord {
    /// The head; absent while the group waits for a dead letter, or while its messages move to the dead-letter queue.
    #[prost(message, optional, tag = "1")]
    pub head: Option<PlaceRecord>,
    /// The position of the head, or of the last one.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// Whether the group waits until a dead letter is gone.
    #[prost(bool, tag = "3")]
    pub blocked: bool,
    /// Messages up to this position follow the head to the dead-letter queue; 0: none does.
    #[prost(uint64, tag = "4")]
    pub moves_until: u64,
    /// The last position that this move has visited.
    #[prost(uint64, tag = "5")]
    pub visited: u64,
}

/// A group whose head is delayed, and so the whole group.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct DelayedHeadRecord {
    /// Since when, on cluster time.
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
}

pub(super) fn of_group(tag: Tag, queue: QueueId, group: &str) -> Builder {
    let length = u16::try_from(group.len()).unwrap_or(u16::MAX);
    let mut builder = Builder::new(tag).number(queue.0);
    builder.0.extend_from_slice(&length.to_be_bytes());
    builder.text(group)
}

pub(crate) fn group_key(queue: QueueId, group: &str) -> Key {
    of_group(Tag::Group, queue, group).0
}

/// The key of a message that is queued behind the head of its group.
pub(crate) fn group_member_key(queue: QueueId, group: &str, position: u64) -> Key {
    of_group(Tag::GroupMember, queue, group).number(position).0
}

pub(crate) fn delayed_head_key(queue: QueueId, number: u64) -> Key {
    Builder::new(Tag::DelayedHead).number(queue.0).number(number).0
}

/// Whether a message that joins now becomes the head.
pub(crate) fn is_free(txn: &mut Txn<'_>, queue: QueueId, group: &str) -> Result<bool, Fault> {
    if is_planted(Bug::GroupForgotten) {
        return Ok(true);
    }
    Ok(match stored(txn, queue, group)?.map(|record| record.head) {
        None => true,
        Some(None) => false,
        // A purge leaves the record of a group to the sweep.
        Some(Some(head)) => message::is_purged_away(txn, queue, head.sequence)?,
    })
}

/// Gives the next message that joins a group of `queue` its position.
pub(crate) fn next_position(txn: &mut Txn<'_>, queue: QueueId) -> Result<u64, Fault> {
    let record = &mut txn.queue_mut(queue)?.record;
    record.last_position = record.last_position.saturating_add(1);
    Ok(record.last_position)
}

/// Adds a message at the end of its group. `is_head` is what [`is_free`] has said.
pub(crate) fn join(txn: &mut Txn<'_>, place: Place, group: &str, position: u64, is_head: bool) {
    if is_head {
        let head = Some(PlaceRecord::from(place));
        txn.put(keys::group(place.queue, group), &GroupRecord { head, position, ..GroupRecord::default() });
    } else {
        index::queue_behind_head(txn, place, group, position);
    }
}

/// The record of a group, if it has one.
pub(crate) fn stored(txn: &Txn<'_>, queue: QueueId, group: &str) -> Result<Option<GroupRecord>, Fault> {
    txn.record("a group", &keys::group(queue, group))
}

/// Whether messages of a group are about to follow their failed head to the dead-letter queue.
pub(crate) fn is_moving(txn: &Txn<'_>, queue: QueueId, group: &str) -> Result<bool, Fault> {
    Ok(!group.is_empty() && stored(txn, queue, group)?.is_some_and(|record| record.moves_until != 0))
}

/// How a message left its queue, which decides how its group goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure<'a> {
    /// The next message becomes the head.
    Finished,
    /// It failed and is a dead letter now: the queue's `on_group_failure` decides. The messages behind it may follow under
    /// the code of its failure.
    Failed { code: &'a str },
}

/// A message has left its queue. If it was the head of its group, the group goes on without it. Returns whether the
/// group waits until that message is gone from its dead-letter queue.
pub(crate) fn leave(txn: &mut Txn<'_>, place: Place, group: &str, departure: Departure<'_>) -> Result<bool, Fault> {
    let queue = place.queue;
    let Some(record) = stored(txn, queue, group)? else { return Ok(false) };
    if record.head != Some(PlaceRecord::from(place)) {
        return Ok(false);
    }
    let (policy, code) = match departure {
        Departure::Finished => (OnGroupFailure::Continue, ""),
        Departure::Failed { code } => (on_failure(txn, queue)?, code),
    };
    match policy {
        OnGroupFailure::Continue => advance(txn, queue, group, record.position)?,
        OnGroupFailure::Block => {
            txn.put(keys::group(queue, group), &GroupRecord { head: None, blocked: true, ..record });
            let counted = &mut txn.queue_mut(queue)?.record.groups_blocked;
            *counted = counted.saturating_add(1);
            return Ok(true);
        }
        OnGroupFailure::DeadLetterGroup => {
            let Some((next, _)) = next_member(txn, queue, group, record.position, u64::MAX)? else {
                txn.overlay.delete(keys::group(queue, group));
                return Ok(false);
            };
            let moves_until = txn.existing_queue(queue)?.record.last_position;
            // There is no member before the next one, so no scan needs to look there again.
            let position = next.saturating_sub(1);
            let moving = GroupRecord { head: None, position, moves_until, visited: position, ..record };
            txn.put(keys::group(queue, group), &moving);
            txn.header.last_group_move = txn.header.last_group_move.saturating_add(1);
            let to_move = GroupMoveRecord { queue: queue.0, group: group.to_owned(), code: code.to_owned() };
            txn.put(keys::group_move(txn.header.last_group_move), &to_move);
            txn.effects.push(Effect::TickAgain);
        }
    }
    Ok(false)
}

/// What a queue does with a group whose head has failed. Among the events of a saga, a cancel that came too late must not hold up
/// the signal behind it.
pub(crate) fn on_failure(txn: &mut Txn<'_>, queue: QueueId) -> Result<OnGroupFailure, Fault> {
    if binding::is_bound_by_id(txn, queue)? {
        return Ok(OnGroupFailure::Continue);
    }
    Ok(txn.existing_queue(queue)?.config.settings.on_group_failure())
}

/// Makes the first member after `position` the head. Deletes the record of an empty group.
pub(super) fn advance(txn: &mut Txn<'_>, queue: QueueId, group: &str, position: u64) -> Result<(), Fault> {
    let Some((position, place)) = next_member(txn, queue, group, position, u64::MAX)? else {
        txn.overlay.delete(keys::group(queue, group));
        return Ok(());
    };
    index::leave_group_queue(txn, queue, group, position);
    let head = Some(PlaceRecord::from(place));
    txn.put(keys::group(queue, group), &GroupRecord { head, position, ..GroupRecord::default() });
    let state: StateRecord = txn.existing("the state of a blocked message", &keys::state(queue, place.sequence))?;
    let due = state.not_before_ms;
    let mut state = StateRecord { blocked: false, not_before_ms: 0, ..state };
    let now = txn.header.cluster_ms;
    let record = &mut txn.queue_mut(queue)?.record;
    if due > now {
        apply_transition(record, queue, Some(MessageState::Blocked), Cause::UnblockedLater, 0)?;
        return index::delay(txn, place, state, due);
    }
    apply_transition(record, queue, Some(MessageState::Blocked), Cause::Unblocked, 0)?;
    index::push_returned(txn, place, &mut state)
}

/// The first member that is queued after position `after`, up to and with position `to`.
pub(super) fn next_member(
    txn: &mut Txn<'_>,
    queue: QueueId,
    group: &str,
    after: u64,
    to: u64,
) -> Result<Option<(u64, Place)>, Fault> {
    // Purged members wait for the sweep. No other scan visits them.
    let first = after.saturating_add(1).max(txn.existing_queue(queue)?.record.positions_from);
    let (from, to) = (keys::group_member(queue, group, first), keys::after(&keys::group_member(queue, group, to)));
    let Some((key, value)) = txn.overlay.scan(&from, &to, 1)?.into_iter().next() else { return Ok(None) };
    let position = keys::last_number(&key)?;
    let place: PlaceRecord = decode("the place of a blocked message", &key, value)?;
    Ok(Some((position, message::place(&place, &key)?)))
}

/// A dead letter is gone. If a group has waited for that, it goes on.
pub(crate) fn unblock(txn: &mut Txn<'_>, dead: &DeadLetterRecord, group: &str) -> Result<(), Fault> {
    let queue = QueueId(dead.blocks);
    if dead.blocks == 0 || txn.queue(queue)?.is_none() {
        return Ok(());
    }
    let Some(record) = stored(txn, queue, group)?.filter(|record| record.blocked) else { return Ok(()) };
    let counted = &mut txn.queue_mut(queue)?.record.groups_blocked;
    *counted = counted.saturating_sub(1);
    advance(txn, queue, group, record.position)
}

/// Ends the wait of a group for a dead letter that comes back, and returns the position that it takes again, before all
/// others. `None`: the group does not wait for it any more.
pub(crate) fn position_of_returning_head(
    txn: &mut Txn<'_>,
    dead: &DeadLetterRecord,
    queue: QueueId,
    group: &str,
) -> Result<Option<u64>, Fault> {
    if dead.blocks != queue.0 {
        return Ok(None);
    }
    let Some(record) = stored(txn, queue, group)?.filter(|record| record.blocked) else { return Ok(None) };
    let counted = &mut txn.queue_mut(queue)?.record.groups_blocked;
    *counted = counted.saturating_sub(1);
    Ok(Some(record.position))
}

/// A delayed message of a group is due. If it has a position already, it is the head.
pub(crate) fn due(txn: &mut Txn<'_>, place: Place, mut state: StateRecord) -> Result<(), Fault> {
    let queue = place.queue;
    if state.position != 0 {
        index::remove_delayed_head(txn, place, state.delayed_head);
        state.delayed_head = 0;
    } else {
        let message: MessageRecord = txn.existing("a delayed message", &keys::message(place))?;
        state.due_ms.into_iter().for_each(|due| group_due::remove(txn, place, &message.group, due));
        state.position = next_position(txn, queue)?;
        let is_head = is_free(txn, queue, &message.group)?;
        join(txn, place, &message.group, state.position, is_head);
        if !is_head {
            let record = &mut txn.queue_mut(queue)?.record;
            apply_transition(record, queue, Some(MessageState::Delayed), Cause::DueBehind, 0)?;
            index::put_state(txn, place, &StateRecord { due_ms: None, blocked: true, ..state });
            return Ok(());
        }
    }
    let record = &mut txn.queue_mut(queue)?.record;
    apply_transition(record, queue, Some(MessageState::Delayed), Cause::Due, 0)?;
    index::push_returned(txn, place, &mut state)
}

/// The sweep deletes a purged head. Its group's record goes too, unless a newer message is the head by now.
pub(crate) fn forget(txn: &mut Txn<'_>, place: Place, group: &str) -> Result<(), Fault> {
    if stored(txn, place.queue, group)?.is_some_and(|record| record.head == Some(PlaceRecord::from(place))) {
        txn.overlay.delete(keys::group(place.queue, group));
    }
    Ok(())
}

/// The head of a group has a new place.
pub(crate) fn replace_head(txn: &mut Txn<'_>, before: PlaceRecord, place: Place, group: &str) -> Result<(), Fault> {
    if let Some(record) = stored(txn, place.queue, group)?.filter(|record| record.head == Some(before)) {
        txn.put(keys::group(place.queue, group), &GroupRecord { head: Some(place.into()), ..record });
    }
    Ok(())
}
