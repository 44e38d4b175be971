//! Finds the [later steps](crate::queue::step_order) among the other messages of a returned lane, a queue's or a key's.
//!
//! The lane counts them and keeps a cursor, so a search passes each other message only once. They leave runs of deleted entries, which
//! the head of the lane crosses in the same bounded steps.

use std::ops::RangeInclusive;

use crate::fault::{Fault, broken};
use crate::ids::QueueId;
use crate::keys::{self, Key};
use crate::limits;
use crate::queue::key::turns::Next;
use crate::queue::lanes::{LaneChoice, LaneKind, ReturnRecord};
use crate::records::decode;
use crate::state::Txn;

/// The later steps of a returned lane that has some.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LaterSteps {
    /// How many there are.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// None has a lower number.
    #[prost(uint64, tag = "2")]
    pub cursor: u64,
}

impl LaterSteps {
    /// With one more, at the end of the lane.
    pub(crate) fn with(before: Option<Self>, number: u64) -> Self {
        let Self { count, cursor } = before.unwrap_or(Self { count: 0, cursor: number });
        Self { count: count.saturating_add(1), cursor }
    }

    /// Without the one that has this number.
    pub(crate) fn without(self, number: u64) -> Option<Self> {
        let cursor = self.cursor.saturating_add((self.cursor == number).into());
        (self.count > 1).then_some(Self { count: self.count.saturating_sub(1), cursor })
    }
}

/// The number of the first wanted entry, and that entry. If the receive has `passed` all that it may, only the number to go on from.
pub(crate) fn seek<R: prost::Message + Default>(
    txn: &Txn<'_>,
    key_of: impl Fn(u64) -> Key,
    numbers: RangeInclusive<u64>,
    passed: &mut usize,
    is_wanted: impl Fn(&R) -> bool,
) -> Result<(u64, Option<R>), Fault> {
    const WHAT: &str = "an entry of a returned lane";
    let (mut from, last) = numbers.into_inner();
    if let Some(entry) = txn.record(WHAT, &key_of(from))?.filter(&is_wanted) {
        return Ok((from, Some(entry)));
    }
    while *passed < limits::RECEIVE_TURNS {
        if from > last {
            return Err(broken(WHAT, &key_of(from), "the lane ended early"));
        }
        let end = from.saturating_add(limits::NUMBERS_PER_TURN);
        for (key, value) in txn.overlay.scan(&key_of(from), &key_of(end), limits::SCAN_KEYS)? {
            let entry = decode(WHAT, &key, value)?;
            if is_wanted(&entry) {
                return Ok((keys::last_number(&key)?, Some(entry)));
            }
        }
        (from, *passed) = (end, passed.saturating_add(1));
    }
    Ok((from, None))
}

/// If the next delivery is from a lane of the queue, finds the later step that `choice` asks for, or moves the head to a message.
pub(crate) fn locate(
    txn: &mut Txn<'_>,
    queue: QueueId,
    next: Next,
    choice: LaneChoice,
    passed: &mut usize,
) -> Result<Next, Fault> {
    let Next::Lane((priority, kind)) = next else { return Ok(next) };
    let only_later = choice == LaneChoice::OnlyLaterSteps;
    if kind == LaneKind::Fresh {
        return Ok(if only_later { Next::Nothing } else { next });
    }
    let record = &txn.existing_queue(queue)?.record;
    let (lane, last) = (record.lane(priority), record.last_return);
    let key_of = |number| keys::returned(queue, priority, number);
    if only_later {
        let Some(LaterSteps { count, cursor }) = lane.later_steps else { return Ok(Next::Nothing) };
        let numbers = cursor.max(lane.returned_head)..=last;
        let (cursor, entry) = seek(txn, key_of, numbers, passed, |entry: &ReturnRecord| entry.is_later_step)?;
        txn.queue_mut(queue)?.record.change_lane(priority, |lane| {
            lane.later_steps = Some(LaterSteps { count, cursor });
            if lane.returned == count {
                lane.returned_head = cursor;
            }
        });
        let Some(entry) = entry else { return Ok(Next::Later) };
        return Ok(Next::Step(entry.place(queue, &key_of(cursor))?, cursor));
    }
    if !(lane.returned_holed && record.has_ranks()) {
        return Ok(next);
    }
    let (head, entry) = seek(txn, key_of, lane.returned_head..=last, passed, |_: &ReturnRecord| true)?;
    txn.queue_mut(queue)?.record.move_head((priority, kind), head);
    Ok(if entry.is_some() { next } else { Next::Later })
}
