//! `on_group_failure: dead_letter_group`: the messages behind a failed head follow it to the dead-letter queue, a
//! bounded number with each tick.

use bytes::Bytes;

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::queue::group::{advance, next_member, stored};
use crate::queue::message::StoredMessage;
use crate::queue::{dead_letter, message};
use crate::records::decode;
use crate::state::Txn;
use crate::state::header::Header;

/// A group whose messages follow its head. The [`GroupRecord`](crate::queue::group::GroupRecord) says how far they are.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct GroupMoveRecord {
    /// The queue's id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// The group.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The code of the head's failure.
    #[prost(string, tag = "3")]
    pub code: String,
}

/// The key of the nth move that has begun.
pub(crate) fn group_move_key(number: u64) -> Key {
    Builder::new(Tag::GroupMove).number(number).0
}

/// Goes on with the moves in the order in which they have begun. Returns whether there is more to do.
pub(crate) fn run(txn: &mut Txn<'_>) -> Result<bool, Fault> {
    let mut budget = limits::TICK_GROUP_MOVES;
    while let Some((key, value)) = next(|from, to| txn.overlay.scan(from, to, 1), &txn.header)? {
        let moving: GroupMoveRecord = decode("a group that follows its head", &key, value)?;
        if move_group(txn, &moving, &mut budget)? {
            return Ok(true);
        }
        let number = keys::last_number(&key)?;
        txn.overlay.delete(key.to_vec());
        txn.header.group_moves_from = number.saturating_add(1);
    }
    Ok(false)
}

/// The first move that is not complete. The scan begins after the complete ones.
pub(crate) fn next<E>(
    scan: impl FnOnce(&[u8], &[u8]) -> Result<Vec<(Bytes, Bytes)>, E>,
    header: &Header,
) -> Result<Option<(Bytes, Bytes)>, E> {
    if header.group_moves_from > header.last_group_move {
        return Ok(None);
    }
    let from = keys::group_move(header.group_moves_from);
    let to = keys::group_move(header.last_group_move.saturating_add(1));
    Ok(scan(&from, &to)?.into_iter().next())
}

/// Moves the messages of one group, as far as the budget goes. Returns whether there is more to do.
fn move_group(txn: &mut Txn<'_>, moving: &GroupMoveRecord, budget: &mut usize) -> Result<bool, Fault> {
    let GroupMoveRecord { queue, group, code } = moving;
    let queue = QueueId(*queue);
    if txn.queue(queue)?.is_none() {
        return Ok(false);
    }
    let Some(mut record) = stored(txn, queue, group)?.filter(|record| record.moves_until != 0) else {
        return Ok(false);
    };
    while let Some((position, place)) = next_member(txn, queue, group, record.visited, record.moves_until)? {
        if *budget == 0 || txn.is_nearly_full() {
            return Ok(true);
        }
        *budget = budget.saturating_sub(1);
        let found = message::find_at(txn, place)?
            .ok_or_else(|| broken("a blocked message", &keys::message(place), "there is none"))?;
        let all_moved = record.position == record.visited;
        if move_message(txn, found, code)? && all_moved {
            record.position = position;
        }
        record.visited = position;
        txn.put(keys::group(queue, group), &record);
    }
    // If all have moved, there is no member left up to the end of the move.
    let after = if record.position == record.visited { record.moves_until } else { record.position };
    advance(txn, queue, group, after)?;
    Ok(false)
}

/// Moves one message. Returns false if it stays because its queue has no name for a dead-letter queue.
fn move_message(txn: &mut Txn<'_>, found: StoredMessage, code: &str) -> Result<bool, Fault> {
    let Some(target) = dead_letter::target(txn, found.place.queue, &found.message)? else { return Ok(false) };
    dead_letter::follow_head(txn, found, &target, code)?;
    Ok(true)
}
