//! `Tick`: fires the timers that are due, and goes on with long jobs, in bounded pieces.

use bytes::Bytes;

use crate::effect::Effect;
use crate::fault::{Error, Fault, broken};
use crate::feature::Feature;
use crate::keys::{self, Key, Tag};
use crate::limits::TickShare;
use crate::planted::{Bug, is_planted};
use crate::queue::{
    dedup, dedup_timers, freeze, group_move, key, message_ttl, pause_and_close, redrive, retained_outcomes, retry,
    sweep,
};
use crate::reply::Answered;
use crate::session::request_token;
use crate::state::Txn;
use crate::state::header::Header;
use crate::state::transaction::Share;
use crate::state::view::View;
use crate::time::Timestamp;
use crate::time::timer::Timer;
use crate::topic::event_id;
use crate::{limits, saga, session};

/// Fires the timers that are due, and goes on with sweeps and group moves. Also carries the time if there is no other
/// command.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Tick {}

/// Timers were fired.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Ticked {
    /// How many.
    #[prost(uint32, tag = "1")]
    pub fired: u32,
}

/// Session timers that one tick fires. Each may end a session, which may have a record for each of its outcomes.
const TICK_SESSIONS: usize = 100;

/// Carries out a `Tick`.
pub(crate) fn run(txn: &mut Txn<'_>) -> Result<Answered, Error> {
    request_token::drop_old(txn);
    freeze::rewind(&mut txn.header);
    let mut fired = fire_sessions(txn)?;
    for kind in TimerKind::ALL {
        fire(txn, kind, &mut fired)?;
    }
    let swept = sweep::run(txn)?;
    let moves = group_move::run(txn)?;
    if fired.more || swept || moves {
        txn.effects.push(Effect::TickAgain);
    }
    Ok(Answered::Ticked(Ticked { fired: fired.fired }))
}

struct Fired {
    fired: u32,
    more: bool,
}

impl Fired {
    fn count(&mut self) {
        self.fired = self.fired.saturating_add(1);
    }
}

/// Timers that take turns with those of the other kinds, however many are due. Each kind has keys of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerKind {
    /// On cluster time: those of queues and topics, and of sagas that are older than the rule.
    OfQueues,
    /// On cluster time: those of sagas.
    OfSagas,
    /// What the steps of sagas may take, on the lease clock.
    SagaLimits,
}

impl TimerKind {
    /// All kinds, in the order in which a tick fires them.
    pub const ALL: [Self; 3] = [Self::OfQueues, Self::SagaLimits, Self::OfSagas];

    /// The keys of those that are due.
    pub(super) fn due(self, header: &Header) -> (Key, Key) {
        let early_ms = if is_planted(Bug::EarlyTimer) { 1_500 } else { 0 };
        let now = header.cluster_ms.saturating_add(early_ms);
        match self {
            TimerKind::OfQueues => keys::timers_until(Tag::Timer, now),
            TimerKind::OfSagas => keys::timers_until(Tag::SagaTimer, now),
            TimerKind::SagaLimits => keys::saga_limits_until(header.lease_ms),
        }
    }

    /// The key of the last one that has fired.
    pub(crate) fn done(self, header: &mut Header) -> &mut Bytes {
        match self {
            TimerKind::OfQueues => &mut header.timers_done,
            TimerKind::OfSagas => &mut header.saga_timers_done,
            TimerKind::SagaLimits => &mut header.saga_limits_done,
        }
    }
}

/// What one kind of work may write before the next one has its turn. Versions before that rule let each fill the entry.
fn share(txn: &Txn<'_>, of: TickShare) -> Share {
    txn.share(if txn.header.has(Feature::FairTimers) { of } else { TickShare { keys: usize::MAX, bytes: usize::MAX } })
}

fn fire(txn: &mut Txn<'_>, kind: TimerKind, fired: &mut Fired) -> Result<(), Fault> {
    let share =
        share(txn, if kind == TimerKind::OfQueues { limits::TICK_TIMERS_SHARE } else { limits::TICK_SAGAS_SHARE });
    let (first, to) = kind.due(&txn.header);
    let from = start(kind.done(&mut txn.header), first);
    let due = txn.overlay.scan(&from, &to, limits::TICK_TIMERS)?;
    fired.more |= due.len() == limits::TICK_TIMERS;
    for (key, value) in due {
        if txn.has_used(share) {
            fired.more = true;
            break;
        }
        kind.done(&mut txn.header).clone_from(&key);
        fire_one(txn, kind, &key, &value)?;
        fired.count();
    }
    Ok(())
}

/// Deletes a timer, and does what it was set for. One that waits for a frozen queue stays.
pub(super) fn fire_one(txn: &mut Txn<'_>, kind: TimerKind, key: &[u8], value: &[u8]) -> Result<(), Fault> {
    if freeze::stops_timer(txn, kind, key, value)? {
        return Ok(());
    }
    txn.overlay.delete(key.to_vec());
    match kind {
        TimerKind::OfQueues | TimerKind::OfSagas => fire_timer(txn, key, value),
        TimerKind::SagaLimits => saga::clock::fire_limit(txn, key),
    }
}

fn fire_timer(txn: &mut Txn<'_>, key: &[u8], value: &[u8]) -> Result<(), Fault> {
    match Timer::parse(key).ok_or_else(|| broken("a timer", key, "it does not parse"))? {
        Timer::MessageDue { due, place } => retry::fire_due(txn, place, due),
        Timer::Resume { due, queue } => pause_and_close::fire_resume(txn, queue, due),
        Timer::MessageTtl { due, place } => message_ttl::fire(txn, place, due),
        Timer::DedupWindow { place, .. } => dedup::fire(txn, place, text(key, value)?),
        Timer::DedupWindows { due, queue, .. } => dedup::fire_all(txn, queue, due, &dedup_timers::ids(key, value)?),
        Timer::RetainedOutcome { place, .. } => retained_outcomes::fire(txn, place, value),
        Timer::EventId { topic, number, .. } => event_id::fire(txn, topic, number, text(key, value)?),
        Timer::Redrive { due, queue } => redrive::run::fire(txn, queue, due),
        Timer::KeyDue { queue, number, .. } => key::record::fire(txn, queue, number, text(key, value)?),
        Timer::KeyReview { queue, .. } => key::review::fire(txn, queue),
        Timer::LaneHeads { queue, .. } => key::heads::fire(txn, queue),
        Timer::SagaDeadline { due, saga } => saga::clock::fire_deadline(txn, saga, due),
        Timer::SagaWait { due, saga, step } => saga::clock::fire_wait(txn, saga, step, due),
        Timer::SagaRetention { due, saga } => saga::clock::fire_retention(txn, saga, due),
        Timer::UsedSagaId { due, hash } => saga::used_ids::fire(txn, hash, due),
        Timer::SagaEvents { saga, .. } => saga::announce::fire(txn, saga),
    }
}

/// The id in the value of a timer.
fn text<'a>(key: &[u8], value: &'a [u8]) -> Result<&'a str, Fault> {
    std::str::from_utf8(value).map_err(|e| broken("an id", key, e.to_string()))
}

fn fire_sessions(txn: &mut Txn<'_>) -> Result<Fired, Fault> {
    let share = share(txn, limits::TICK_SESSIONS_SHARE);
    let (first, to) = keys::session_timers_until(txn.header.lease_ms);
    let from = start(&txn.header.session_timers_done, first);
    let due = txn.overlay.scan(&from, &to, TICK_SESSIONS)?;
    let mut fired = Fired { fired: 0, more: due.len() == TICK_SESSIONS };
    for (key, _) in due {
        if txn.has_used(share) {
            fired.more = true;
            break;
        }
        let id = keys::last_number(&key)?;
        txn.overlay.delete(key.to_vec());
        txn.header.session_timers_done = key;
        session::fire_timer(txn, id)?;
        fired.count();
    }
    Ok(fired)
}

/// A scan starts behind the last fired timer, so that it walks over no deleted key twice.
pub(super) fn start(done: &Bytes, first: Key) -> Key {
    if done.is_empty() { first } else { keys::after(done) }
}

/// When the first timer is due, on cluster time. For a timer on the lease clock this assumes that the clock does not
/// stop.
pub(crate) fn next_timer(view: &dyn View, header: &Header) -> Result<Option<Timestamp>, Fault> {
    let session = first_due(view, &header.session_timers_done, Tag::SessionTimer)?;
    let of_clients = session.into_iter().chain(request_token::next_drop(&header.token_buckets));
    Ok(of_clients.map(|due| on_cluster_time(header, due)).chain(next_timer_of_data(view, header)?).min())
}

/// The same without the timers of sessions and request ids.
pub(crate) fn next_timer_of_data(view: &dyn View, header: &Header) -> Result<Option<Timestamp>, Fault> {
    let message = first_due(view, &header.timers_done, Tag::Timer)?.map(Timestamp);
    let of_saga = first_due(view, &header.saga_timers_done, Tag::SagaTimer)?.map(Timestamp);
    let limit = first_due(view, &header.saga_limits_done, Tag::SagaLimit)?.map(|due| on_cluster_time(header, due));
    Ok(message.into_iter().chain(of_saga).chain(limit).min())
}

fn first_due(view: &dyn View, done: &Bytes, tag: Tag) -> Result<Option<u64>, Fault> {
    let (from, to) = keys::space(tag);
    let found = view.scan(&start(done, from), &to, 1)?.into_iter().next();
    Ok(found.and_then(|(key, _)| keys::first_number(&key)))
}

fn on_cluster_time(header: &Header, lease_ms: u64) -> Timestamp {
    header.now().plus(lease_ms.saturating_sub(header.lease_ms))
}
