//! The sweep: deletes the keys that a purge or a deleted queue has left, a bounded number with each tick.

use bytes::Bytes;

use crate::effect::Effect;
use crate::fault::{Fault, broken};
use crate::feature::Feature;
use crate::ids::{Place, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::queue::key::turns::turn_key;
use crate::queue::message::{MessageRecord, StateRecord};
use crate::queue::{finish, group_due, index, key, lanes, lease, message};
use crate::records::decode;
use crate::state::Txn;
use crate::time::timer::Timer;

/// The keys of a queue that the sweep must delete.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SweepRecord {
    /// Whether the queue was deleted.
    #[prost(bool, tag = "1")]
    pub deleted: bool,
    /// Messages below this sequence.
    #[prost(uint64, tag = "2")]
    pub below: u64,
    /// Keys of the returned lanes below this number.
    #[prost(uint64, tag = "3")]
    pub returns_below: u64,
    /// The last key visited in this space; empty: none yet.
    #[prost(bytes = "bytes", tag = "4")]
    pub cursor: Bytes,
    /// Messages from this sequence on.
    #[prost(uint64, tag = "5")]
    pub from: u64,
    /// Delayed heads below this number.
    #[prost(uint64, tag = "6")]
    pub delayed_heads_below: u64,
    /// The space that is next: 0 to 9 are the fresh lanes from priority 9 down, 10 is the deferred messages.
    #[prost(uint32, tag = "7")]
    pub space: u32,
    /// Whether the deleted queue ever had a key.
    #[prost(bool, tag = "8")]
    pub had_keys: bool,
}

pub(crate) fn sweep_key(queue: QueueId) -> Key {
    Builder::new(Tag::Sweep).number(queue.0).0
}

/// Starts a sweep. If one is under way, it begins again with the new bounds.
pub(crate) fn start(txn: &mut Txn<'_>, queue: QueueId, sweep: SweepRecord) -> Result<(), Fault> {
    let key = keys::sweep(queue);
    let under_way: Option<SweepRecord> = txn.record("a sweep", &key)?;
    let from = under_way.map_or(sweep.from, |s| s.from.min(sweep.from));
    txn.put(key, &SweepRecord { from, ..sweep });
    txn.effects.push(Effect::TickAgain);
    Ok(())
}

/// Goes on with the first sweep. Returns whether there is more to do.
pub(crate) fn run(txn: &mut Txn<'_>) -> Result<bool, Fault> {
    let (from, to) = keys::space(Tag::Sweep);
    let Some((key, value)) = txn.overlay.scan(&from, &to, 1)?.into_iter().next() else { return Ok(false) };
    let mut sweep: SweepRecord = decode("a sweep", &key, value)?;
    let queue = QueueId(keys::last_number(&key)?);
    if piece(txn, queue, &mut sweep)? {
        txn.put(keys::sweep(queue), &sweep);
        return Ok(true);
    }
    clear_ranges(txn, queue, &sweep)?;
    txn.overlay.delete(keys::sweep(queue));
    Ok(!txn.overlay.scan(&from, &to, 1)?.is_empty())
}

/// Deletes the next messages, lane by lane, and the deferred messages last. Visits a bounded number of keys, and
/// returns whether there are more.
fn piece(txn: &mut Txn<'_>, queue: QueueId, sweep: &mut SweepRecord) -> Result<bool, Fault> {
    let mut budget = limits::SCAN_KEYS;
    while let Some((priority, from, to)) = space(queue, sweep) {
        let from = if sweep.cursor.is_empty() { from } else { keys::after(&sweep.cursor) };
        let found = txn.overlay.scan(&from, &to, budget)?;
        let exhausted = found.len() < budget;
        budget = budget.saturating_sub(found.len());
        for (key, value) in found {
            if txn.is_nearly_full() {
                return Ok(true);
            }
            let sequence = keys::last_number(&key)?;
            if sweep.deleted || lease::find(txn, queue, sequence)?.is_none() {
                delete(txn, queue, sequence, priority, &key, value)?;
            }
            sweep.cursor = key;
        }
        if !exhausted {
            return Ok(true);
        }
        sweep.cursor = Bytes::new();
        sweep.space = sweep.space.saturating_add(1);
    }
    Ok(false)
}

/// The next space of a sweep: its priority (`None`: the deferred messages) and its keys. `None`: the sweep is complete.
fn space(queue: QueueId, sweep: &SweepRecord) -> Option<(Option<u8>, keys::Key, keys::Key)> {
    let (from, below) = (sweep.from, sweep.below);
    let at = u8::try_from(sweep.space).ok()?;
    match limits::PRIORITY_MAX.checked_sub(at) {
        Some(priority) => {
            Some((Some(priority), keys::fresh(queue, priority, from), keys::fresh(queue, priority, below)))
        }
        None if at == limits::PRIORITY_MAX.saturating_add(1) => {
            Some((None, keys::deferred(queue, from), keys::deferred(queue, below)))
        }
        None => None,
    }
}

fn delete(
    txn: &mut Txn<'_>,
    queue: QueueId,
    sequence: u64,
    priority: Option<u8>,
    key: &[u8],
    value: Bytes,
) -> Result<(), Fault> {
    let message: MessageRecord = decode("a message", key, value)?;
    let stored: Option<StateRecord> = txn.record("a message's state", &keys::state(queue, sequence))?;
    let state = message.state(stored, false);
    let place = match priority {
        Some(priority) => lanes::fresh_place(queue, priority, sequence),
        None => state
            .and_then(|state| Place::from_parts(queue, state.space_priority, sequence))
            .ok_or_else(|| broken("the state of a deferred message", key, format!("it is {state:?}")))?,
    };
    if let Some(due) = state.and_then(|s| s.due_ms) {
        index::drop_timer(txn, Timer::MessageDue { due, place });
        if state.is_some_and(|state| state.is_before_its_group()) {
            group_due::remove(txn, place, &message.group, due);
        }
    }
    if let Some(state) = state.filter(|state| state.keyed)
        && txn.queue(queue)?.is_some()
    {
        key::sweep(txn, place, &message.key, &state)?;
    }
    let StateRecord { has_report, history, .. } = state.unwrap_or_default();
    index::delete_message(txn, place, stored.is_some(), has_report, history, message.origin);
    message::delete_content(txn, message.body, message.shared)?;
    if message::needs_record(txn, &message) {
        finish::follow_up_swept(txn, place, &message, state)?;
    }
    Ok(())
}

/// Keys of a deleted queue that are deleted in whole ranges.
const OF_A_QUEUE: [Tag; 8] = [
    Tag::Lease,
    Tag::MessageState,
    Tag::ReturnedMessage,
    Tag::Failure,
    Tag::Group,
    Tag::GroupMember,
    Tag::DelayedHead,
    Tag::DedupId,
];

/// Those that it has only if it had keys.
const OF_KEYS: [Tag; 4] = [Tag::KeyRecord, Tag::KeyEntry, Tag::KeyTurn, Tag::KeyRule];

/// Deletes the keys that belong to no single message any more, in whole ranges. No live key is in these ranges, and
/// none will be added.
fn clear_ranges(txn: &mut Txn<'_>, queue: QueueId, sweep: &SweepRecord) -> Result<(), Fault> {
    if sweep.deleted {
        let newer = if txn.header.has(Feature::Redrives) { [Tag::Cause, Tag::Redrive].as_slice() } else { &[] };
        let reports = txn.header.has(Feature::Reports).then_some(&Tag::Report);
        let of_keys = if sweep.had_keys { OF_KEYS.as_slice() } else { &[] };
        for tag in OF_A_QUEUE.iter().chain(newer).chain(reports).chain(of_keys) {
            let (from, to) = keys::of_queue(*tag, queue);
            txn.overlay.delete_range(from, to);
        }
        return Ok(());
    }
    for priority in 0..=limits::PRIORITY_MAX {
        let key = |number| keys::returned(queue, priority, number);
        txn.overlay.delete_range(key(0), key(sweep.returns_below));
        let passed = txn.existing_queue(queue)?.record.turns(priority).passed;
        if passed > 0 {
            txn.overlay.delete_range(turn_key(queue, priority, 0), turn_key(queue, priority, passed.saturating_add(1)));
        }
    }
    txn.overlay.delete_range(keys::delayed_head(queue, 0), keys::delayed_head(queue, sweep.delayed_heads_below));
    Ok(())
}
