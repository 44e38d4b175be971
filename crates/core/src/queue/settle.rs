//! The settlements of a commit: the holder of a lease ends or extends it.

use bytes::Bytes;

use crate::dependency::breaker_signals::{self, LeaseEnd};
use crate::effect::Effect;
use crate::empty::Empty;
use crate::failure::Failure;
use crate::fault::{Error, Fault};
use crate::ids::PlaceRecord;
use crate::planted::{Bug, is_planted};
use crate::query::{DeadReason, FailureClass, MessageState};
use crate::queue::group::Departure;
use crate::queue::key::{self, AfterLease};
use crate::queue::lease::{self, LeasedMessage};
use crate::queue::message::{MessageRecord, StateRecord, StoredMessage};
use crate::queue::report::{self, Report};
use crate::queue::retry::{self, FailedAttempt};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{dead_letter, finish, freeze, hold, index, message, message_ttl, overdue, retained_outcomes};
use crate::rejection::{Rejection, RejectionRecord, invalid};
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::{keys, limits, saga};

/// One lease to settle.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Settle {
    /// The token of the delivery, as [`crate::LeaseToken::to_bytes`] wrote it.
    #[prost(bytes = "bytes", tag = "1")]
    pub token: Bytes,
    /// The result of the work.
    #[prost(oneof = "Verdict", tags = "10, 11, 12, 13, 14, 15, 16")]
    pub verdict: Option<Verdict>,
    /// What the worker reports beside that.
    #[prost(message, optional, boxed, tag = "2")]
    pub report: Option<Box<Report>>,
}

/// What the worker says of a delivery.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Verdict {
    /// It is done: the message is deleted for good.
    #[prost(message, tag = "10")]
    Ack(Ack),
    /// It failed, and another attempt may succeed.
    #[prost(message, tag = "11")]
    Retry(Retry),
    /// It failed, and no other attempt can succeed: the message is dead-lettered at once.
    #[prost(message, tag = "12")]
    Reject(Failure),
    /// What it needs is unavailable: the message is held, and no attempt is counted.
    #[prost(message, tag = "13")]
    Unavailable(Unavailable),
    /// The worker gives the message back unfinished. Nothing is counted.
    #[prost(message, tag = "14")]
    Release(Release),
    /// The worker needs more time.
    #[prost(message, tag = "15")]
    Extend(Extend),
    /// As `Reject`. The worker also vouches that no attempt under this idempotency key had an effect, or can have one.
    #[prost(message, tag = "16")]
    NoEffect(Failure),
}

/// The work is done.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ack {
    /// The worker's output, at most 64 KiB. It is kept if the queue retains outcomes.
    #[prost(bytes = "bytes", tag = "1")]
    pub output: Bytes,
}

/// A transient failure.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Retry {
    /// The reason.
    #[prost(message, optional, tag = "1")]
    pub failure: Option<Failure>,
    /// Milliseconds until the next attempt, in place of the queue's backoff.
    #[prost(uint64, optional, tag = "2")]
    pub delay_ms: Option<u64>,
}

/// A dependency did not answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unavailable {
    /// Which of the queue's dependencies; empty: all of them. It need not be one of the queue's any more.
    #[prost(string, tag = "1")]
    pub dependency: String,
    /// What it said.
    #[prost(message, required, tag = "2")]
    pub failure: Failure,
    /// The message is held for at least this many milliseconds.
    #[prost(uint64, tag = "3")]
    pub delay_ms: u64,
}

/// The message is given back.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Release {
    /// Whether the lease goes on if a repeat of the receive has got it: the client may have asked another node, and be working on the
    /// message. A node says so at most once for each reply that it could not deliver. If none was delivered, the expiry is a release.
    #[prost(bool, tag = "1")]
    pub unless_repeated: bool,
    /// Whether the reply with the lease has certainly not reached a worker. Then it was no attempt of a saga's step.
    #[prost(bool, tag = "2")]
    pub unseen: bool,
    /// With `unless_repeated`: whether the lease also goes on for a repeat that is yet to come.
    #[prost(bool, tag = "3")]
    pub awaits_repeat: bool,
}

/// The lease is extended.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Extend {
    /// The lease ends this many milliseconds from now, but at most 12 h after its grant; 0: the queue's lease.
    #[prost(uint64, tag = "1")]
    pub lease_ms: u64,
    /// Whether the work should have stopped, and keeps the lease only for its slot of a `max_leased`.
    #[prost(bool, tag = "2")]
    pub overdue: bool,
}

/// The result of one settlement.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SettleResult {
    /// The result.
    #[prost(oneof = "SettleOutcome", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub outcome: Option<SettleOutcome>,
}

/// The result of one settlement.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum SettleOutcome {
    /// The message is finished and deleted.
    #[prost(message, tag = "1")]
    Acked(Empty),
    /// The message is in a dead-letter queue, under its old id.
    #[prost(message, tag = "2")]
    DeadLettered(DeadLettered),
    /// The message waits for its next attempt.
    #[prost(message, tag = "3")]
    Delayed(DelayedUntil),
    /// The message is ready again.
    #[prost(message, tag = "4")]
    Readied(Empty),
    /// The lease goes on.
    #[prost(message, tag = "5")]
    Extended(Extended),
    /// Nothing happened.
    #[prost(message, tag = "6")]
    Rejected(RejectionRecord),
    /// The queue was purged during the lease: the message is gone.
    #[prost(message, tag = "7")]
    Purged(Empty),
    /// The message's time to live is over: it is gone.
    #[prost(message, tag = "8")]
    Expired(Empty),
    /// The message is gone: its attempts are used up, and the queue drops such messages. Or it belonged to a saga, which
    /// knows of the failure and goes on without it.
    #[prost(message, tag = "9")]
    Dropped(Empty),
}

/// Where a dead letter is now.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DeadLettered {
    /// Its place in the dead-letter queue.
    #[prost(message, required, tag = "1")]
    pub place: PlaceRecord,
}

/// When the next attempt is.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DelayedUntil {
    /// On cluster time, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub due_ms: u64,
}

/// A lease with a new end.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Extended {
    /// The end, on the lease clock, in milliseconds.
    #[prost(uint64, tag = "1")]
    pub deadline_ms: u64,
    /// What is left of the lease at this entry, in milliseconds.
    #[prost(uint64, tag = "2")]
    pub remaining_ms: u64,
}

/// Carries out one settlement. Checks come in this order: the verdict, the token, the lease.
pub(crate) fn run(txn: &mut Txn<'_>, part: &Settle) -> Result<SettleOutcome, Error> {
    let verdict = check(part)?;
    let mut leased = lease::prove(txn, &part.token, matches!(verdict, Verdict::Ack(_)))?;
    if let Verdict::Release(Release { unless_repeated: true, awaits_repeat, .. }) = verdict
        && (*awaits_repeat || leased.lease.repeats > 0)
    {
        return Ok(note_undelivered(txn, leased));
    }
    if let Some(report) = &part.report {
        report::keep(txn, &mut leased, report)?;
    }
    apply_verdict(txn, leased, verdict)
}

/// Counts a reply that has not arrived. The lease keeps its deadline.
fn note_undelivered(txn: &mut Txn<'_>, LeasedMessage { place, mut lease }: LeasedMessage) -> SettleOutcome {
    lease.undelivered = lease.undelivered.saturating_add(1);
    txn.put(keys::lease(place.queue, place.sequence), &lease);
    let remaining_ms = lease.deadline_ms.saturating_sub(txn.header.lease_ms);
    SettleOutcome::Extended(Extended { deadline_ms: lease.deadline_ms, remaining_ms })
}

/// Carries out a valid verdict on a lease.
pub(crate) fn apply_verdict(
    txn: &mut Txn<'_>,
    mut leased: LeasedMessage,
    verdict: &Verdict,
) -> Result<SettleOutcome, Error> {
    // A check calls no partner, so its answer must not close a breaker or end the hold of a key.
    let says_nothing = leased.lease.is_check && !matches!(verdict, Verdict::Extend(_) | Verdict::Unavailable(_));
    let signal = if says_nothing { &Verdict::Release(Release::default()) } else { verdict };
    let is_known = key::hold::settled(txn, &leased, signal)?;
    let breakers = breaker_signals::lease_ended(txn, &leased, LeaseEnd::settled(signal, is_known))?;
    Ok(match verdict {
        Verdict::Ack(output) => ack(txn, &leased, output)?,
        Verdict::Extend(Extend { lease_ms, overdue: true }) => {
            overdue::signal(txn, &mut leased)?;
            extend(txn, leased, *lease_ms)?
        }
        Verdict::Extend(_) if leased.lease.withdrawn => {
            return Err(saga::message_events::refuse_extension(txn, &leased)?.into());
        }
        Verdict::Extend(extend) => self::extend(txn, leased, extend.lease_ms)?,
        Verdict::Retry(_)
        | Verdict::Reject(_)
        | Verdict::NoEffect(_)
        | Verdict::Unavailable(_)
        | Verdict::Release(_)
            if is_unwanted(txn, &leased)? =>
        {
            end_unwanted(txn, &leased, &FailedAttempt::of(verdict), matches!(verdict, Verdict::Release(_)))?
        }
        Verdict::Unavailable(Unavailable { dependency: _, failure, delay_ms }) => {
            hold::run(txn, &leased, failure, *delay_ms, breakers)?
        }
        Verdict::Release(Release { unseen, .. }) => release(txn, &leased, *unseen)?,
        Verdict::Retry(retry) => {
            let failed = FailedAttempt::reported(FailureClass::Transient, retry.failure.as_ref());
            retry::back_off(txn, &leased, failed, retry.delay_ms)?
        }
        Verdict::Reject(_) | Verdict::NoEffect(_) => reject(txn, &leased, FailedAttempt::of(verdict))?,
    })
}

fn check(part: &Settle) -> Result<&Verdict, Rejection> {
    let Some(verdict) = &part.verdict else {
        return Err(invalid("verdict", "expected what became of the delivery, but there is nothing"));
    };
    part.report.as_deref().map_or(Ok(()), report::check)?;
    match verdict {
        Verdict::Ack(ack) if ack.output.len() > limits::OUTPUT_BYTES => {
            let reason = format!("expected at most {} bytes, but got {}", limits::OUTPUT_BYTES, ack.output.len());
            return Err(invalid("output", reason));
        }
        Verdict::Ack(_) | Verdict::Release(_) => {}
        Verdict::Retry(retry) => {
            check_failure(retry.failure.as_ref())?;
            check_delay(retry.delay_ms.unwrap_or(0))?;
        }
        Verdict::Reject(failure) | Verdict::NoEffect(failure) => check_failure(Some(failure))?,
        Verdict::Unavailable(unavailable) => {
            if unavailable.dependency.len() > limits::NAME_BYTES {
                let (limit, len) = (limits::NAME_BYTES, unavailable.dependency.len());
                return Err(invalid("dependency", format!("expected at most {limit} bytes, but got {len}")));
            }
            check_failure(Some(&unavailable.failure))?;
            check_delay(unavailable.delay_ms)?;
        }
        Verdict::Extend(extend) => lease::check_length(extend.lease_ms)?,
    }
    Ok(verdict)
}

fn check_delay(delay_ms: u64) -> Result<(), Rejection> {
    if delay_ms > limits::DELAY_MAX_MS {
        return Err(invalid("delay", format!("expected at most {} ms, but got {delay_ms}", limits::DELAY_MAX_MS)));
    }
    Ok(())
}

/// Checks what a worker says of a failure.
pub(crate) fn check_failure(failure: Option<&Failure>) -> Result<(), Rejection> {
    let Some(failure) = failure else { return Ok(()) };
    for (field, limit, len) in
        [("code", limits::FIELD_BYTES, failure.code.len()), ("text", limits::FAILURE_TEXT_BYTES, failure.text.len())]
    {
        if len > limit {
            return Err(invalid(field, format!("expected at most {limit} bytes, but got {len}")));
        }
    }
    Ok(())
}

/// Ends a leased message whose work is done.
pub(crate) fn ack(txn: &mut Txn<'_>, leased: &LeasedMessage, ack: &Ack) -> Result<SettleOutcome, Fault> {
    if is_planted(Bug::AckUndone) && leased.lease.receive_count > 1 {
        release(txn, leased, false)?;
        return Ok(SettleOutcome::Acked(Empty {}));
    }
    retained_outcomes::keep(txn, leased, ack)?;
    if let Some(of) = finish(txn, leased, Cause::Acked)?.and_then(|message| message.saga) {
        saga::message_events::acked(txn, leased, &of, &ack.output)?;
    }
    Ok(SettleOutcome::Acked(Empty {}))
}

/// Whether nothing waits for a message once its lease ends: its queue was purged during the lease, or the step of its saga
/// is not wanted any more. Then any end but an ack is the end of the message.
pub(crate) fn is_unwanted(txn: &mut Txn<'_>, leased: &LeasedMessage) -> Result<bool, Fault> {
    Ok(leased.lease.withdrawn || is_purged(txn, leased)?)
}

fn is_purged(txn: &mut Txn<'_>, leased: &LeasedMessage) -> Result<bool, Fault> {
    Ok(leased.place.sequence < txn.existing_queue(leased.place.queue)?.record.purged_below)
}

/// Ends a message that nothing waits for any more.
pub(crate) fn end_unwanted(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    failed: &FailedAttempt,
    is_released: bool,
) -> Result<SettleOutcome, Fault> {
    // The queue counts no failure, but a saga keeps this one too: it is the one that ended the step.
    if !is_released {
        saga::message_events::attempt_failed(txn, leased, failed.record(txn, leased))?;
    }
    let (cause, outcome) = if is_purged(txn, leased)? {
        (Cause::Purged, SettleOutcome::Purged(Empty {}))
    } else {
        (Cause::Dropped, SettleOutcome::Dropped(Empty {}))
    };
    if let Some(of) = finish(txn, leased, cause)?.and_then(|message| message.saga) {
        saga::message_events::failed(txn, leased, &of, failed)?;
    }
    Ok(outcome)
}

/// Ends a leased message for good. The record of a plain message is not read, and not returned: the lease copies all that is
/// needed.
pub(crate) fn finish(txn: &mut Txn<'_>, leased: &LeasedMessage, cause: Cause) -> Result<Option<MessageRecord>, Fault> {
    let LeasedMessage { place, lease } = leased;
    let record = &mut txn.queue_mut(place.queue)?.record;
    apply_transition(record, place.queue, Some(MessageState::Leased), cause, lease.size)?;
    let message = if lease.moved || lease.needs_record { Some(self::message(txn, leased)?) } else { None };
    let origin = message.as_ref().and_then(|message| message.origin);
    index::delete_message(txn, *place, lease.has_state, lease.has_report, lease.history, origin);
    index::delete_lease(txn, *place, lease, AfterLease::Leaves)?;
    if cause == Cause::Acked && lease.enqueued_at_ms != 0 {
        txn.effects.push(Effect::Acked(place.queue, txn.header.cluster_ms.saturating_sub(lease.enqueued_at_ms)));
    }
    message::delete_content(txn, lease.body, message.as_ref().and_then(|message| message.shared))?;
    if let Some(message) = &message {
        finish::follow_up(txn, *place, message, cause, Departure::Finished)?;
    }
    Ok(message)
}

/// A leased message with all its records.
pub(crate) fn stored(leased: &LeasedMessage, message: MessageRecord, state: StateRecord) -> StoredMessage {
    let (place, lease) = (leased.place, Some(leased.lease.clone()));
    StoredMessage { place, message, state: Some(state), lease, status: MessageState::Leased }
}

/// The record of a leased message.
pub(crate) fn message(txn: &Txn<'_>, leased: &LeasedMessage) -> Result<MessageRecord, Fault> {
    txn.existing("a leased message", &keys::message(leased.place))
}

/// The state of a leased message.
pub(crate) fn state(txn: &Txn<'_>, leased: &LeasedMessage) -> Result<StateRecord, Fault> {
    let stored: Option<StateRecord> =
        txn.record("a message's state", &keys::state(leased.place.queue, leased.place.sequence))?;
    let (receive_count, keyed) = (leased.lease.receive_count, leased.lease.key.is_some());
    let mut state = StateRecord { receive_count, keyed, ..stored.unwrap_or_default() };
    // A message that joined its group at the enqueue has its position in its own record.
    if leased.lease.needs_record && !state.grouped {
        let message = message(txn, leased)?;
        state.grouped = message::ordered_group(txn, &message).is_some();
        state.position = message.position;
    }
    Ok(state)
}

/// Ends a leased message if its time to live is over; `None`: it is not. `message` is needed if the lease is `needs_record`: no
/// other message has a time to live.
pub(crate) fn end_if_expired(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    message: Option<MessageRecord>,
    state: StateRecord,
) -> Result<Option<SettleOutcome>, Fault> {
    let now = txn.header.cluster_ms;
    let Some(message) = message.filter(|message| message.is_expired(now)) else { return Ok(None) };
    if freeze::is_frozen(txn, leased.place.queue)? {
        // Its timer may have fired during the lease.
        let place = message::place(&message.origin_or(leased.place), &keys::message(leased.place))?;
        index::set_timer(txn, Timer::MessageTtl { due: message.expires_at_ms, place });
        return Ok(None);
    }
    message_ttl::end(txn, stored(leased, message, state)).map(Some)
}

/// Ends a lease, and makes the message ready at once.
pub(crate) fn make_ready(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    mut state: StateRecord,
) -> Result<SettleOutcome, Fault> {
    let LeasedMessage { place, lease } = leased;
    let record = &mut txn.queue_mut(place.queue)?.record;
    apply_transition(record, place.queue, Some(MessageState::Leased), Cause::Returned, lease.size)?;
    index::delete_lease(txn, *place, lease, AfterLease::Stays)?;
    index::push_returned(txn, *place, &mut state)?;
    Ok(SettleOutcome::Readied(Empty {}))
}

fn release(txn: &mut Txn<'_>, leased: &LeasedMessage, is_unseen: bool) -> Result<SettleOutcome, Fault> {
    if is_planted(Bug::ReleaseCounts) {
        let state = retry::count(txn, leased, &FailedAttempt::reported(FailureClass::Transient, None))?;
        return make_ready(txn, leased, state);
    }
    let unseen = leased.lease.unseen.saturating_add(u32::from(is_unseen));
    let state = StateRecord { expiries: 0, unseen, ..state(txn, leased)? };
    let message = if leased.lease.needs_record { Some(message(txn, leased)?) } else { None };
    match end_if_expired(txn, leased, message, state)? {
        Some(outcome) => Ok(outcome),
        None => make_ready(txn, leased, state),
    }
}

/// Ends a leased message that no other attempt can mend.
pub(crate) fn reject(txn: &mut Txn<'_>, leased: &LeasedMessage, failed: FailedAttempt) -> Result<SettleOutcome, Fault> {
    let message = message(txn, leased)?;
    let state = retry::count(txn, leased, &failed)?;
    if message.saga.is_some() {
        return retry::end_step(txn, leased, message, state, &failed);
    }
    match dead_letter::target(txn, leased.place.queue, &message)? {
        Some(target) => dead_letter::run(txn, stored(leased, message, state), &target, DeadReason::Rejected),
        None => retry::back_off_at_cap(txn, leased, state),
    }
}

fn extend(txn: &mut Txn<'_>, leased: LeasedMessage, lease_ms: u64) -> Result<SettleOutcome, Fault> {
    let LeasedMessage { place, mut lease } = leased;
    let lease_ms = match lease_ms {
        0 => txn.existing_queue(place.queue)?.config.lease_ms(),
        lease_ms => lease_ms,
    };
    let now = txn.header.lease_ms;
    let last = lease.granted_lease_ms.saturating_add(limits::LEASE_MAX_MS);
    let deadline_ms = now.saturating_add(lease_ms).min(last);
    let extended = Extended { deadline_ms, remaining_ms: deadline_ms.saturating_sub(now) };
    // A saga waits for a withdrawn step until the lease's deadline, so that must not move.
    let is_awaited = lease.withdrawn && !lease.abandoned;
    if is_awaited {
        lease.grace_ms = deadline_ms.saturating_sub(lease.deadline_ms);
    }
    let deadline_ms = if is_awaited || is_planted(Bug::ExtensionForgotten) { lease.deadline_ms } else { deadline_ms };
    index::replace_lease(txn, place, lease, deadline_ms);
    Ok(SettleOutcome::Extended(extended))
}
