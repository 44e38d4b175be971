//! Room for a copy in the queue of a subscription. Nothing stops a copy once its event is accepted: the queue drops older
//! messages, or goes over its bound.

use crate::fault::{Fault, broken};
use crate::ids::{Place, QueueId};
use crate::keys;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::bounds;
use crate::queue::finish;
use crate::queue::key::heads;
use crate::queue::lanes::{self, Lane, LaneKind};
use crate::queue::message::{self, StoredMessage};
use crate::queue::transition::Cause;
use crate::saga::events::binding;
use crate::state::Txn;
use crate::topic::subscription::OnFull;

/// Makes room for a copy of `size` bytes. Returns how many messages were dropped. A copy that still goes over a bound is
/// counted by the queue.
pub(crate) fn make(txn: &mut Txn<'_>, queue: QueueId, size: u64, on_full: OnFull) -> Result<u64, Fault> {
    let mut shed = 0;
    while is_full(txn, queue, size)? {
        // An event may have many subscriptions, and its entry must not become too large.
        let may_shed = on_full == OnFull::Shed && shed < limits::SHED_FOR_COPY && !txn.is_nearly_full();
        // A saga misses no event.
        let may_shed = may_shed && (!binding::is_bound_by_id(txn, queue)? || is_planted(Bug::SagaEventShed));
        let oldest = if may_shed { oldest_ready(txn, queue)? } else { None };
        let Some(oldest) = oldest else {
            let record = &mut txn.queue_mut(queue)?.record;
            record.over_bound = record.over_bound.saturating_add(1);
            break;
        };
        finish::run(txn, &oldest, Cause::Shed)?;
        shed = shed.saturating_add(1);
    }
    Ok(shed)
}

fn is_full(txn: &mut Txn<'_>, queue: QueueId, size: u64) -> Result<bool, Fault> {
    let queue = txn.existing_queue(queue)?;
    Ok(bounds::exceeded_capacity(&queue.config, &queue.record, size).is_some())
}

/// The message that has been ready longest; of several, one with the lowest priority. It is the first of its lane. `None`: there
/// is none, it is behind too many deleted entries, or it belongs to a saga, which waits for it: then the queue goes over its bound.
fn oldest_ready(txn: &mut Txn<'_>, queue: QueueId) -> Result<Option<StoredMessage>, Fault> {
    let record = txn.existing_queue(queue)?.record.clone();
    let mut oldest: Option<(u64, Place)> = None;
    for lanes_of_priority in &record.lanes {
        let Ok(priority) = u8::try_from(lanes_of_priority.priority) else { continue };
        for (kind, count) in
            [(LaneKind::Returned, lanes_of_priority.returned), (LaneKind::Fresh, lanes_of_priority.fresh)]
        {
            if count == 0 {
                continue;
            }
            let lane: Lane = (priority, kind);
            let first = match lanes::first(txn, queue, &record, lane)? {
                Some(first) => first,
                None if record.has_keys_in(lane) => return heads::advance(txn, queue).map(|()| None),
                None => return Err(lanes::ended_early(queue, lane)),
            };
            // No later scan walks over the deleted keys before it.
            txn.queue_mut(queue)?.record.move_head(lane, first.number);
            let rank = |(since_ms, place): (u64, Place)| (since_ms, place.priority, place.sequence);
            if oldest.is_none_or(|oldest| rank((first.since_ms, first.place)) < rank(oldest)) {
                oldest = Some((first.since_ms, first.place));
            }
        }
    }
    let Some((_, place)) = oldest else { return Ok(None) };
    let found = message::find_at(txn, place)?;
    let found = found.ok_or_else(|| broken("a message", &keys::message(place), "there is none, but a lane has it"))?;
    Ok(Some(found).filter(|found| found.message.saga.is_none()))
}
