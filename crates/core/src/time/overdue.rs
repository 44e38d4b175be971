//! `FireTimers`: fires timers ahead of their turn.
//!
//! A `Tick` fires timers in the order of their times. So a burst in one queue would delay the timers of all others until it is
//! worked off. The leader therefore reads the timers that are due, and names those that should not wait (docs/explanation/backpressure.md).

use bytes::Bytes;

use crate::fault::{Error, Fault, broken};
use crate::keys;
use crate::limits;
use crate::records::decode;
use crate::rejection::invalid;
use crate::reply::Answered;
use crate::saga::instance::SagaRecord;
use crate::state::Txn;
use crate::state::header::Header;
use crate::state::view::View;
use crate::time::tick::{self, Ticked, TimerKind};
use crate::time::timer::Timer;

/// Fires these timers, in this order. The answer says how many of the keys were dealt with: the entry may have no room for all. A
/// timer that has fired already, or is not due, is passed over.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FireTimers {
    /// The keys of at most 1,000 timers, from [`due_timers`].
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub keys: Vec<Bytes>,
}

/// What a timer belongs to. The timers of one kind and one owner must fire in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerOwner {
    /// The queue with this id.
    Queue(u64),
    /// The topic with this id.
    Topic(u64),
    /// The sagas of the definition with this number; 0: sagas that are forgotten.
    Sagas(u64),
}

/// A page of the timers of one kind that are due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueTimers {
    /// Ticks have fired all timers up to and with this key.
    pub fired_until: Bytes,
    /// The keys of timers, in their order, and their owners.
    pub timers: Vec<(Bytes, TimerOwner)>,
}

/// At most `limit` timers that are due by the clocks in the state, and whose keys come after `after`.
pub fn due_timers(view: &dyn View, kind: TimerKind, after: &Bytes, limit: usize) -> Result<DueTimers, Fault> {
    let mut header = Header::read(view)?;
    let (first, to) = kind.due(&header);
    let fired_until = kind.done(&mut header).clone();
    let found = view.scan(&tick::start(after.max(&fired_until), first), &to, limit)?;
    let timers = found.into_iter().map(|(key, _)| owner(view, kind, &key).map(|owner| (key, owner)));
    Ok(DueTimers { timers: timers.collect::<Result<_, _>>()?, fired_until })
}

fn owner(view: &dyn View, kind: TimerKind, key: &[u8]) -> Result<TimerOwner, Fault> {
    let saga = match kind {
        TimerKind::SagaLimits => keys::last_two_numbers(key)?.0,
        TimerKind::OfQueues | TimerKind::OfSagas => {
            match Timer::parse(key).ok_or_else(|| broken("a timer", key, "it does not parse"))? {
                Timer::MessageDue { place, .. }
                | Timer::MessageTtl { place, .. }
                | Timer::DedupWindow { place, .. }
                | Timer::RetainedOutcome { place, .. } => return Ok(TimerOwner::Queue(place.queue.0)),
                Timer::Resume { queue, .. }
                | Timer::Redrive { queue, .. }
                | Timer::DedupWindows { queue, .. }
                | Timer::KeyDue { queue, .. }
                | Timer::KeyReview { queue, .. }
                | Timer::LaneHeads { queue, .. } => return Ok(TimerOwner::Queue(queue.0)),
                Timer::EventId { topic, .. } => return Ok(TimerOwner::Topic(topic)),
                Timer::UsedSagaId { .. } => return Ok(TimerOwner::Sagas(0)),
                Timer::SagaDeadline { saga, .. }
                | Timer::SagaWait { saga, .. }
                | Timer::SagaRetention { saga, .. }
                | Timer::SagaEvents { saga, .. } => saga,
            }
        }
    };
    let key = keys::saga(saga);
    let record: Option<SagaRecord> = view.get(&key)?.map(|bytes| decode("a saga", &key, bytes)).transpose()?;
    Ok(TimerOwner::Sagas(record.map_or(0, |record| record.definition)))
}

/// Carries out a `FireTimers`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &FireTimers) -> Result<Answered, Error> {
    if command.keys.len() > limits::TICK_TIMERS {
        let (limit, got) = (limits::TICK_TIMERS, command.keys.len());
        return Err(invalid("keys", format!("expected at most {limit}, but got {got}")).into());
    }
    let share = txn.share(limits::TICK_TIMERS_SHARE);
    let due = TimerKind::ALL.map(|kind| (kind, kind.due(&txn.header)));
    let mut fired = 0u32;
    for key in &command.keys {
        if txn.has_used(share) {
            break;
        }
        if let Some((kind, _)) = due.iter().find(|(_, (first, to))| (&first[..]..&to[..]).contains(&&key[..]))
            && let Some(value) = txn.overlay.get(key)?
        {
            tick::fire_one(txn, *kind, key, &value)?;
        }
        fired = fired.saturating_add(1);
    }
    Ok(Answered::Ticked(Ticked { fired }))
}
