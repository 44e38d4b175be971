//! Goes on with a redrive.

use std::collections::VecDeque;

use crate::fault::Fault;
use crate::first_release::leftovers;
use crate::ids::{Place, PlaceRecord, QueueId};
use crate::planted::{Bug, is_planted};
use crate::queue::dead_letter::{DeadLetterRecord, Past, put_moved};
use crate::queue::group::Departure;
use crate::queue::lanes::fresh_place;
use crate::queue::message::{self, MessageRecord, StateRecord, StoredMessage};
use crate::queue::redrive::decision::{self, Decision, Obstacle};
use crate::queue::redrive::{RedriveRecord, RedriveState, StartRedrive};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{bounds, cause, dedup, finish, group, index};
use crate::records::decode;
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::{keys, limits};

/// The timer of a redrive has fired.
pub(crate) fn fire(txn: &mut Txn<'_>, queue: QueueId, due: u64) -> Result<(), Fault> {
    let Some(record) = txn.queue(queue)?.map(|queue| &queue.record).filter(|record| record.redriving) else {
        return Ok(());
    };
    let key = keys::redrive(queue, record.last_redrive);
    let mut redrive: RedriveRecord = txn.existing("a redrive", &key)?;
    if redrive.due_ms != due {
        return Ok(());
    }
    match go_on(txn, queue, &mut redrive)? {
        Some(due) => {
            redrive.due_ms = due;
            index::set_timer(txn, Timer::Redrive { due, queue });
        }
        None => redrive.end(txn, queue, RedriveState::Completed)?,
    }
    txn.put(key, &redrive);
    Ok(())
}

impl RedriveRecord {
    /// Ends it. The caller stores the record.
    pub(crate) fn end(&mut self, txn: &mut Txn<'_>, queue: QueueId, state: RedriveState) -> Result<(), Fault> {
        txn.queue_mut(queue)?.record.redriving = false;
        self.state = state.into();
        self.ended_ms = txn.header.cluster_ms;
        self.waits_for = None;
        Ok(())
    }

    /// Uses its rate for one message. If that is used up, returns when the next message may go, on cluster time.
    fn use_rate(&mut self, now: u64) -> Option<u64> {
        let cost_us = 1_000_000u64.checked_div(self.task.rate.into())?;
        let saved_from_us = now.saturating_sub(limits::REDRIVE_BURST_MS).saturating_mul(1_000);
        let used_until_us = self.used_until_us.max(saved_from_us);
        if used_until_us > now.saturating_mul(1_000) {
            return Some(used_until_us.div_ceil(1_000));
        }
        self.used_until_us = used_until_us.saturating_add(cost_us);
        None
    }
}

/// Moves the next messages. Returns when the redrive goes on, on cluster time; `None`: it is complete.
fn go_on(txn: &mut Txn<'_>, queue: QueueId, redrive: &mut RedriveRecord) -> Result<Option<u64>, Fault> {
    let now = txn.header.cluster_ms;
    let soon = Some(now.saturating_add(1));
    redrive.waits_for = None;
    if is_planted(Bug::RedriveTwice) {
        redrive.last = txn.existing_queue(queue)?.record.last_sequence;
    }
    let part = read(txn, queue, redrive.next, redrive.last)?;
    let mut rest = VecDeque::from(part.messages);
    while let Some((place, message)) = rest.pop_front() {
        if redrive.task.max != 0 && redrive.done >= redrive.task.max {
            return Ok(None);
        }
        if txn.is_nearly_full() {
            return Ok(soon);
        }
        if let Some(found) = matching(txn, &redrive.task, place, &message)? {
            let decision = decision::of(txn, &redrive.task, &found)?;
            let (found, decision) = earlier_of_group(txn, redrive, (found, decision), &mut rest)?;
            let is_ahead = found.place != place;
            match decision {
                Decision::Stays(why) => redrive.stayed.count(why),
                Decision::Goes(to) if redrive.has_failed_again(&found.message) => {
                    // Those that had come back already are on their way here, and must be before this one.
                    if group::is_moving(txn, to, &found.message.group)? {
                        return Ok(soon);
                    }
                    redrive.stayed.count(Obstacle::GroupFailed);
                    put_last(txn, found)?;
                }
                Decision::Goes(to) if is_full(txn, &found, to)? => {
                    redrive.waits_for = Some(txn.existing_queue(to)?.config.name.clone());
                    return Ok(Some(now.saturating_add(limits::REDRIVE_PAUSE_MS)));
                }
                Decision::Goes(_) | Decision::Discarded => {
                    if let Some(due) = redrive.use_rate(now) {
                        return Ok(Some(due));
                    }
                    if let Decision::Goes(to) = decision {
                        take_back(txn, found, to)?;
                    } else {
                        finish::run(txn, &found, Cause::Cancelled)?;
                    }
                    redrive.done = redrive.done.saturating_add(1);
                }
            }
            if is_ahead {
                rest.push_front((place, message));
                continue;
            }
        }
        redrive.next = place.sequence.saturating_add(1);
    }
    redrive.next = part.next;
    Ok(soon.filter(|_| part.next <= redrive.last))
}

/// What goes back next: `next`, or a dead letter out of `rest` that was before it in its group. A message can die out of turn, as
/// when it expires behind the head.
fn earlier_of_group(
    txn: &mut Txn<'_>,
    redrive: &RedriveRecord,
    next: (StoredMessage, Decision),
    rest: &mut VecDeque<(Place, MessageRecord)>,
) -> Result<(StoredMessage, Decision), Fault> {
    let goes = |(found, decision): &(StoredMessage, Decision)| {
        matches!(decision, Decision::Goes(_)) && !redrive.has_failed_again(&found.message)
    };
    let message = &next.0.message;
    if message.first_position == 0 || !goes(&next) {
        return Ok(next);
    }
    let home = |message: &MessageRecord| message.origin.map(|origin| origin.queue);
    let is_earlier = |other: &MessageRecord| {
        (1..message.first_position).contains(&other.first_position)
            && other.group == message.group
            && home(other) == home(message)
    };
    let mut earlier: Vec<_> = rest.iter().enumerate().filter(|(_, (_, other))| is_earlier(other)).collect();
    earlier.sort_by_key(|(_, (_, other))| other.first_position);
    for (index, (place, other)) in earlier {
        let Some(found) = matching(txn, &redrive.task, *place, other)? else { continue };
        let decision = decision::of(txn, &redrive.task, &found)?;
        let first = (found, decision);
        if goes(&first) {
            rest.remove(index);
            return Ok(first);
        }
    }
    Ok(next)
}

/// The message at a place, if it is a dead letter that the redrive may take.
pub(crate) fn matching(
    txn: &mut Txn<'_>,
    task: &StartRedrive,
    place: Place,
    message: &MessageRecord,
) -> Result<Option<StoredMessage>, Fault> {
    let Some(dead) = &message.dead_letter else { return Ok(None) };
    let is_wanted = match &task.filter {
        Some(filter) => filter.admits(txn, place, message, dead)?,
        None => true,
    };
    if is_wanted { message::find_at(txn, place) } else { Ok(None) }
}

/// Messages of a queue, read ahead in the order of their sequences.
pub(crate) struct Part {
    pub messages: Vec<(Place, MessageRecord)>,
    /// The sequence from which to read on.
    pub next: u64,
}

/// Reads the messages from one sequence to another, over all priorities, or the first of them if there are many.
pub(crate) fn read(txn: &mut Txn<'_>, queue: QueueId, from: u64, last: u64) -> Result<Part, Fault> {
    let record = &txn.existing_queue(queue)?.record;
    let priorities: Vec<u8> = record.lanes.iter().filter_map(|lane| u8::try_from(lane.priority).ok()).collect();
    let from = from.max(record.purged_below);
    // Beside the fresh lanes there is one more range: a dead letter that was rescheduled is among the deferred messages.
    let limit = limits::SCAN_KEYS.checked_div(priorities.len().saturating_add(1)).unwrap_or_default();
    // Each range is in order. So all messages are known up to the place where the first range was cut.
    let mut known_until = last;
    let mut messages = Vec::new();
    for priority in priorities.into_iter().map(Some).chain([None]) {
        let key = |sequence| match priority {
            Some(priority) => keys::fresh(queue, priority, sequence),
            None => keys::deferred(queue, sequence),
        };
        let found = txn.overlay.scan(&key(from), &key(last.saturating_add(1)), limit)?;
        if found.len() >= limit
            && let Some((key, _)) = found.last()
        {
            known_until = known_until.min(keys::last_number(key)?);
        }
        for (key, value) in found {
            let sequence = keys::last_number(&key)?;
            let message = decode("a message", &key, value)?;
            let place = match priority {
                Some(priority) => fresh_place(queue, priority, sequence),
                None => deferred_place(txn, queue, sequence, &message)?,
            };
            messages.push((place, message));
        }
    }
    messages.retain(|(place, _): &(Place, MessageRecord)| place.sequence <= known_until);
    messages.sort_unstable_by_key(|(place, _)| place.sequence);
    Ok(Part { messages, next: known_until.saturating_add(1) })
}

/// The place of a deferred message. Its state has the priority, which its key has not.
fn deferred_place(txn: &Txn<'_>, queue: QueueId, sequence: u64, message: &MessageRecord) -> Result<Place, Fault> {
    let key = keys::state(queue, sequence);
    let state: StateRecord = match &message.first_state {
        Some(first) => **first,
        None => txn.existing("the state of a deferred message", &key)?,
    };
    message::place(&PlaceRecord { queue: queue.0, space_priority: state.space_priority, sequence }, &key)
}

/// Whether a bound of the destination holds up a message. It does not hold up one for which its group waits.
fn is_full(txn: &mut Txn<'_>, found: &StoredMessage, to: QueueId) -> Result<bool, Fault> {
    let queue = txn.existing_queue(to)?;
    let over = bounds::exceeded_capacity(&queue.config, &queue.record, found.message.size).is_some();
    Ok(over && found.message.dead_letter.as_ref().is_none_or(|dead| dead.blocks != to.0))
}

/// Moves a dead letter to a queue, as a message like any other. It keeps its id, its history, its dedup id and its policy.
fn take_back(txn: &mut Txn<'_>, found: StoredMessage, to: QueueId) -> Result<(), Fault> {
    let (place, size) = (found.place, found.message.size);
    apply_transition(&mut txn.queue_mut(place.queue)?.record, place.queue, Some(found.status), Cause::MovedOut, size)?;
    let past = Past::read(txn, &found)?;
    finish::remove(txn, &found)?;
    if let Some(group) = leftovers::group_of_dead_letter(txn, &found.message) {
        group::leave(txn, place, group, Departure::Finished)?;
    }
    let origin = found.message.origin_or(place);
    let mut position = None;
    if let Some(dead) = &found.message.dead_letter {
        cause::leave(txn, place, dead)?;
        position = return_to_group(txn, dead, to, &found.message.group)?;
    }
    if !found.message.dedup_id.is_empty() {
        dedup::resume(txn, &found.message.dedup_id, origin)?;
    }
    let queue = txn.queue_mut(to)?;
    if bounds::exceeded_capacity(&queue.config, &queue.record, size).is_some() {
        queue.record.over_bound = queue.record.over_bound.saturating_add(1);
    }
    queue.record.redriven = queue.record.redriven.saturating_add(1);
    let now = txn.header.cluster_ms;
    // An expiry that is over would end the message at once, although a person wants it back.
    let expires_at_ms = found.message.dead_letter.as_ref().map(|dead| dead.expires_at_ms).filter(|at| *at > now);
    if let Some(due) = expires_at_ms {
        index::set_timer(txn, Timer::MessageTtl { due, place: message::place(&origin, &keys::message(place))? });
    }
    let message = MessageRecord {
        enqueued_at_ms: now,
        expires_at_ms: expires_at_ms.unwrap_or_default(),
        origin: Some(origin),
        dead_letter: None,
        position: position.unwrap_or_default(),
        redrives: found.message.redrives.saturating_add(1),
        redriven_from: place.queue.0,
        ..found.message
    };
    put_moved(txn, to, place.priority, message, past)?;
    Ok(())
}

/// Puts a dead letter behind all others of its queue. The message that it had followed has died again and is behind it, but must be
/// before it in the next redrive.
fn put_last(txn: &mut Txn<'_>, found: StoredMessage) -> Result<(), Fault> {
    let (place, size) = (found.place, found.message.size);
    apply_transition(&mut txn.queue_mut(place.queue)?.record, place.queue, Some(found.status), Cause::MovedOut, size)?;
    let past = Past::read(txn, &found)?;
    finish::remove(txn, &found)?;
    let message = MessageRecord { origin: Some(found.message.origin_or(place)), ..found.message };
    put_moved(txn, place.queue, place.priority, message, past)?;
    Ok(())
}

/// The position that a message takes as the head of the group that waits for it; `None`: it joins at the end. A group that waits in
/// another queue goes on without it.
fn return_to_group(txn: &mut Txn<'_>, dead: &DeadLetterRecord, to: QueueId, group: &str) -> Result<Option<u64>, Fault> {
    let position = group::position_of_returning_head(txn, dead, to, group)?;
    if position.is_none() {
        group::unblock(txn, dead, group)?;
    }
    Ok(position)
}
