//! Every member of a group is its head or queued behind it. A group has one head, or a reason to wait. Only heads are
//! ready, leased or delayed. Dead letters keep no order, unless the first release has put them in one.

use std::collections::{BTreeMap, BTreeSet};

use super::Image;
use crate::first_release::leftovers;
use crate::ids::{Place, QueueId};
use crate::keys::Key;
use crate::queue::group_due;
use crate::queue::message::{MessageRecord, position};

/// No entry outlasts the wait of its message.
fn check_dues(image: &Image) -> Result<(), String> {
    let waiting = image.messages.iter().filter_map(|(at, (_, message))| {
        let state = image.states.get(at).filter(|state| state.is_before_its_group())?;
        let place = Place::from_parts(QueueId(at.0), state.space_priority, at.1)?;
        Some(group_due::entry_key(place, &message.group, state.due_ms?))
    });
    let waiting: BTreeSet<Key> = waiting.collect();
    match image.group_dues.iter().find(|key| !waiting.contains(key.as_ref())) {
        Some(key) => Err(format!("no message waits to join its group under {key:?}")),
        None => Ok(()),
    }
}

pub(super) fn check(image: &Image) -> Result<(), String> {
    check_dues(image)?;
    let mut behind: BTreeSet<(u64, String, u64, u64)> = BTreeSet::new();
    let mut joined: BTreeMap<(u64, String), Vec<(u64, u64)>> = BTreeMap::new();
    let is_ordered = |message: &MessageRecord| {
        message.ordered_group().is_some() || (image.is_from_first_release && leftovers::is_ordered_dead_letter(message))
    };
    for (at, (_, message)) in image.live().filter(|(_, (_, message))| is_ordered(message)) {
        let state = image.states.get(at);
        let position = position(message, state);
        let blocked = state.is_some_and(|state| state.blocked);
        let has_record = state.is_some_and(|state| state.delayed_head != 0);
        let delayed = state.is_some_and(|state| state.due_ms.is_some());
        if has_record != (delayed && position != 0) {
            return Err(format!("message {at:?} is a delayed head: {has_record}, but its state is {state:?}"));
        }
        if let Some(number) = state.map(|state| state.delayed_head).filter(|number| *number != 0)
            && !image.delayed_heads.contains(&(at.0, number))
        {
            return Err(format!("message {at:?} is the delayed head {number}, which has no record"));
        }
        match (position, blocked) {
            (0, true) => return Err(format!("message {at:?} is blocked, but has not joined its group")),
            (0, false) if !delayed => {
                return Err(format!("message {at:?} is not delayed, but has not joined its group"));
            }
            (0, false) => {}
            (position, true) => {
                behind.insert((at.0, message.group.clone(), position, at.1));
            }
            (position, false) => joined.entry((at.0, message.group.clone())).or_default().push((position, at.1)),
        }
    }
    let positions_from = |queue: u64| image.queues.get(&queue).map_or(u64::MAX, |q| q.positions_from);
    let found: BTreeSet<(u64, String, u64, u64)> =
        image.blocked.iter().filter(|(queue, _, number, _)| *number >= positions_from(*queue)).cloned().collect();
    if behind != found {
        return Err(format!("expected {behind:?} queued behind the heads, but found {found:?}"));
    }
    for ((queue, group), heads) in &joined {
        let record = image.groups.get(&(*queue, group.clone()));
        let head = record.and_then(|record| record.head).map(|head| head.sequence);
        if heads.len() != 1 || head != heads.first().map(|(_, sequence)| *sequence) {
            return Err(format!(
                "queue {queue}: group {group:?} has the heads {heads:?}, but its record is {record:?}"
            ));
        }
    }
    for ((queue, group), record) in &image.groups {
        let Some(q) = image.queues.get(queue) else { continue };
        let key = (*queue, group.clone());
        let purged = record.head.is_some_and(|head| head.sequence < q.purged_below);
        match record.head {
            Some(_) if !purged && !joined.contains_key(&key) => {
                return Err(format!("queue {queue}: the head of group {group:?} is gone: {record:?}"));
            }
            None if !record.blocked && !image.group_moves.contains(&key) => {
                return Err(format!("queue {queue}: group {group:?} has no head and no reason to wait: {record:?}"));
            }
            Some(_) | None => {}
        }
    }
    for (queue, group, number, _) in &behind {
        if !image.groups.contains_key(&(*queue, group.clone())) {
            return Err(format!("queue {queue}: position {number} is in group {group:?}, which has no record"));
        }
    }
    for (id, q) in &image.queues {
        let blocked = image.groups.iter().filter(|((queue, _), record)| queue == id && record.blocked);
        let blocked: BTreeSet<&String> = blocked.map(|((_, group), _)| group).collect();
        if u64::try_from(blocked.len()) != Ok(q.groups_blocked) {
            return Err(format!("queue {id}: {} blocked groups counted, but found {blocked:?}", q.groups_blocked));
        }
        let waits_for = |group: &String| {
            let holds = |(_, message): &(u8, MessageRecord)| {
                message.group == *group && message.dead_letter.as_ref().is_some_and(|dead| dead.blocks == *id)
            };
            // Also if the dead letter was purged and waits for the sweep.
            image.messages.values().any(holds)
        };
        if let Some(group) = blocked.into_iter().find(|group| !waits_for(group)) {
            return Err(format!(
                "queue {id}: group {group:?} is blocked, but there is no dead letter that it waits for"
            ));
        }
    }
    Ok(())
}
