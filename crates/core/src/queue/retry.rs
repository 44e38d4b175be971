//! Failures and retries: the history, the attempt budget and the backoff.

use crate::empty::Empty;
use crate::failure::Failure;
use crate::fault::Fault;
use crate::feature::Feature;
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::{Place, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::query::{DeadReason, FailureClass, MessageState};
use crate::queue::key::AfterLease;
use crate::queue::lease::LeasedMessage;
use crate::queue::message::{MessageRecord, StateRecord};
use crate::queue::settings::{ConfigRecord, OnExhausted};
use crate::queue::settle::{DelayedUntil, SettleOutcome, Verdict};
use crate::queue::transition::{Cause, apply_transition};
use crate::queue::{dead_letter, finish, group, index, settle};
use crate::saga::events::binding;
use crate::saga::message_events;
use crate::state::Txn;

/// How a message is tried again. An absent field: as its queue says.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RetryPolicy {
    /// Failures until it is dead-lettered, 1 to 100; 0: without limit.
    #[prost(uint32, optional, tag = "1")]
    pub max_attempts: Option<u32>,
    /// The backoff's base in milliseconds, 1 to 1 day.
    #[prost(uint64, optional, tag = "2")]
    pub backoff_base_ms: Option<u64>,
    /// The backoff's cap in milliseconds, from the base to 1 day.
    #[prost(uint64, optional, tag = "3")]
    pub backoff_cap_ms: Option<u64>,
}

/// One failure.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct FailureRecord {
    /// The worker.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// When the lease was granted, on cluster time.
    #[prost(uint64, tag = "2")]
    pub started_at_ms: u64,
    /// When the attempt failed, on cluster time.
    #[prost(uint64, tag = "3")]
    pub failed_at_ms: u64,
    /// How it failed.
    #[prost(enumeration = "FailureClass", required, tag = "4")]
    pub class: i32,
    /// The worker's code.
    #[prost(string, tag = "5")]
    pub code: String,
    /// The worker's text.
    #[prost(string, tag = "6")]
    pub text: String,
}

pub(crate) fn failure_key(queue: QueueId, sequence: u64, number: u64) -> Key {
    Builder::new(Tag::Failure).number(queue.0).number(sequence).number(number).0
}

/// The retry policy that a message gets: its own, completed by its queue's.
pub(crate) struct Policy {
    /// The attempt budget; `None`: without limit.
    pub max_attempts: Option<u32>,
    base_ms: u64,
    cap_ms: u64,
}

impl Policy {
    /// The ceiling of the backoff after the n-th failure: min(cap, base * 2^n).
    pub(crate) fn backoff_ceiling_ms(&self, failures: u32) -> u64 {
        let doubled = 1u64.checked_shl(failures).and_then(|factor| self.base_ms.checked_mul(factor));
        doubled.unwrap_or(u64::MAX).min(self.cap_ms)
    }
}

impl ConfigRecord {
    /// The policy of a message with this policy of its own. A cap below the base is raised to the base: one of them may
    /// be the message's, and the other the queue's.
    pub(crate) fn retry_policy(&self, own: &RetryPolicy) -> Policy {
        let settings = &self.settings;
        let attempts = own.max_attempts.or(settings.max_attempts).unwrap_or(limits::ATTEMPTS_DEFAULT);
        let base_ms = own.backoff_base_ms.or(settings.backoff_base_ms).unwrap_or(limits::BACKOFF_BASE_DEFAULT_MS);
        let cap_ms = own.backoff_cap_ms.unwrap_or_else(|| self.backoff_cap_ms()).max(base_ms);
        Policy { max_attempts: Some(attempts).filter(|max| *max > 0), base_ms, cap_ms }
    }
}

/// How an attempt failed, and what the worker said of it.
pub(crate) struct FailedAttempt {
    /// How.
    pub class: FailureClass,
    /// What the worker said.
    pub failure: Failure,
    /// Whether the worker vouches for all attempts: see [`Verdict::NoEffect`].
    pub no_effect: bool,
}

impl FailedAttempt {
    /// The worker reported it.
    pub(crate) fn reported(class: FailureClass, failure: Option<&Failure>) -> Self {
        Self { class, failure: failure.cloned().unwrap_or_default(), no_effect: false }
    }

    /// What a verdict other than an ack says. A release counts as transient.
    pub(crate) fn of(verdict: &Verdict) -> Self {
        match verdict {
            Verdict::Reject(failure) => Self::reported(FailureClass::Permanent, Some(failure)),
            Verdict::NoEffect(failure) => {
                Self { no_effect: true, ..Self::reported(FailureClass::Permanent, Some(failure)) }
            }
            Verdict::Retry(retry) => Self::reported(FailureClass::Transient, retry.failure.as_ref()),
            Verdict::Unavailable(unavailable) => Self::reported(FailureClass::Transient, Some(&unavailable.failure)),
            Verdict::Ack(_) | Verdict::Release(_) | Verdict::Extend(_) => Self::reported(FailureClass::Transient, None),
        }
    }

    /// The lease expired.
    pub(crate) fn lease_expired() -> Self {
        Self::reported(FailureClass::LeaseExpired, None)
    }

    /// What is kept of it.
    pub(crate) fn record(&self, txn: &Txn<'_>, leased: &LeasedMessage) -> FailureRecord {
        FailureRecord {
            worker: leased.lease.worker.clone(),
            started_at_ms: leased.lease.granted_at_ms,
            failed_at_ms: txn.header.cluster_ms,
            class: self.class.into(),
            code: self.failure.code.clone(),
            text: self.failure.text.clone(),
        }
    }
}

/// Counts a failure within its window and adds it to the history. Returns the message's new state, which is not stored
/// yet.
pub(crate) fn count(txn: &mut Txn<'_>, leased: &LeasedMessage, failed: &FailedAttempt) -> Result<StateRecord, Fault> {
    let place = leased.place;
    let mut state = settle::state(txn, leased)?;
    let now = txn.header.cluster_ms;
    let queue = txn.queue_mut(place.queue)?;
    queue.record.failed = queue.record.failed.saturating_add(1);
    if failed.class == FailureClass::LeaseExpired {
        queue.record.lease_expired = queue.record.lease_expired.saturating_add(1);
        state.expiries = state.expiries.saturating_add(1);
    } else {
        state.expiries = 0;
    }
    // A tumbling window: the first failure opens it, and after its end the count begins again.
    let window_ms = queue.config.settings.failure_window_ms();
    if state.failures == 0 || (window_ms != 0 && now.saturating_sub(state.window_ms) >= window_ms) {
        state.failures = 0;
        state.window_ms = now;
    }
    state.failures = state.failures.saturating_add(1);
    state.holds = None;
    note(txn, leased, &mut state, failed)?;
    Ok(state)
}

/// Adds a failure to the history of a message.
pub(crate) fn note(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    state: &mut StateRecord,
    failed: &FailedAttempt,
) -> Result<(), Fault> {
    let (place, record) = (leased.place, failed.record(txn, leased));
    txn.put(keys::failure(place.queue, place.sequence, state.history), &record);
    if let Some(oldest) = state.history.checked_sub(limits::HISTORY) {
        txn.overlay.delete(keys::failure(place.queue, place.sequence, oldest));
    }
    state.history = state.history.saturating_add(1);
    message_events::attempt_failed(txn, leased, record)
}

/// Counts a failure that another attempt may mend. The message is delayed by `delay_ms`, or by the backoff, unless its
/// attempts are used up.
pub(crate) fn back_off(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    failed: FailedAttempt,
    delay_ms: Option<u64>,
) -> Result<SettleOutcome, Fault> {
    let state = count(txn, leased, &failed)?;
    let place = leased.place;
    let config = txn.existing_queue(place.queue)?.config.clone();
    let message = if leased.lease.needs_record { Some(settle::message(txn, leased)?) } else { None };
    let retry = message.as_ref().and_then(MessageRecord::own_retry).unwrap_or_default();
    let policy = config.retry_policy(&retry);
    let budget = policy.max_attempts.map(|max| max.saturating_add(is_planted(Bug::DeadLetterLate).into()));
    if budget.is_some_and(|max| state.failures >= max) {
        return give_up(txn, leased, message, state, &failed, DeadReason::Attempts);
    }
    if let Some(outcome) = settle::end_if_expired(txn, leased, message, state)? {
        return Ok(outcome);
    }
    let first_expiry = failed.class == FailureClass::LeaseExpired && state.expiries == 1;
    let delay_ms = match delay_ms {
        Some(delay_ms) => delay_ms,
        None if first_expiry => 0,
        None => {
            let ceiling = policy.backoff_ceiling_ms(state.failures);
            txn.secret().map_or(ceiling, |secret| match txn.rules {
                Rules::FirstRelease => first_release::backoff_ms(&secret, place, state.failures, ceiling),
                Rules::Current => secret.backoff_ms(place.queue, place.sequence, state.failures, ceiling),
            })
        }
    };
    delay(txn, leased, state, delay_ms)
}

/// Dead-letters a message that will not be tried again, or drops it if its queue's `on_exhausted` says so.
pub(crate) fn give_up(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    message: Option<MessageRecord>,
    state: StateRecord,
    failed: &FailedAttempt,
    reason: DeadReason,
) -> Result<SettleOutcome, Fault> {
    let message = match message {
        Some(message) => message,
        None => settle::message(txn, leased)?,
    };
    if message.saga.is_some() {
        return end_step(txn, leased, message, state, failed);
    }
    let feeds_saga = binding::is_bound_by_id(txn, leased.place.queue)?;
    match txn.existing_queue(leased.place.queue)?.config.settings.on_exhausted() {
        OnExhausted::Drop if !feeds_saga => {
            finish::run(txn, &settle::stored(leased, message, state), Cause::Dropped)?;
            return Ok(SettleOutcome::Dropped(Empty {}));
        }
        OnExhausted::Drop | OnExhausted::DeadLetter => {}
    }
    match dead_letter::target(txn, leased.place.queue, &message)? {
        Some(target) => dead_letter::run(txn, settle::stored(leased, message, state), &target, reason),
        None => back_off_at_cap(txn, leased, state),
    }
}

/// Ends the message of a saga that will not be tried again. It is no dead letter: the saga decides what follows.
pub(crate) fn end_step(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    message: MessageRecord,
    state: StateRecord,
    failed: &FailedAttempt,
) -> Result<SettleOutcome, Fault> {
    let of = message.saga;
    finish::run(txn, &settle::stored(leased, message, state), Cause::Dropped)?;
    if let Some(of) = of {
        message_events::failed(txn, leased, &of, failed)?;
    }
    Ok(SettleOutcome::Dropped(Empty {}))
}

/// Delays a dead letter that failed for good by the longest backoff: it stays in its queue.
pub(crate) fn back_off_at_cap(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    state: StateRecord,
) -> Result<SettleOutcome, Fault> {
    let cap = txn.existing_queue(leased.place.queue)?.config.backoff_cap_ms();
    delay(txn, leased, state, cap)
}

/// Ends a lease, and makes its message ready in `delay_ms`.
pub(crate) fn delay(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    mut state: StateRecord,
    delay_ms: u64,
) -> Result<SettleOutcome, Fault> {
    if delay_ms == 0 {
        return settle::make_ready(txn, leased, state);
    }
    if state.failures > 0 && txn.header.has(Feature::OptionalFailureWindows) {
        state.window_ms = state.window_ms.saturating_add(delay_ms);
    }
    let LeasedMessage { place, lease } = leased;
    let due = txn.header.cluster_ms.saturating_add(delay_ms);
    let record = &mut txn.queue_mut(place.queue)?.record;
    apply_transition(record, place.queue, Some(MessageState::Leased), Cause::BackedOff, lease.size)?;
    index::delete_lease(txn, *place, lease, AfterLease::Stays)?;
    index::delay(txn, *place, state, due)?;
    Ok(SettleOutcome::Delayed(DelayedUntil { due_ms: due }))
}

/// A delayed message is due. If the message has left that state, or is due at another time, the timer does nothing.
pub(crate) fn fire_due(txn: &mut Txn<'_>, place: Place, due: u64) -> Result<(), Fault> {
    let Some(queue) = txn.queue(place.queue)? else { return Ok(()) };
    if place.sequence < queue.record.purged_below {
        return Ok(());
    }
    let state: Option<StateRecord> = txn.record("a message's state", &keys::state(place.queue, place.sequence))?;
    match state.filter(|s| s.due_ms == Some(due)) {
        Some(state) => make_delayed_ready(txn, place, state),
        None => Ok(()),
    }
}

/// Makes a delayed message ready, or queues it behind the head of its group.
pub(crate) fn make_delayed_ready(txn: &mut Txn<'_>, place: Place, mut state: StateRecord) -> Result<(), Fault> {
    if state.grouped {
        return group::due(txn, place, state);
    }
    let record = &mut txn.queue_mut(place.queue)?.record;
    apply_transition(record, place.queue, Some(MessageState::Delayed), Cause::Due, 0)?;
    index::push_returned(txn, place, &mut state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::settings;

    #[test]
    fn backoff_ceilings_double_up_to_the_cap() {
        let config = ConfigRecord { settings: settings::defaults(), ..ConfigRecord::default() };
        let policy = config.retry_policy(&RetryPolicy::default());
        let ceilings: Vec<u64> = (1..=11).map(|n| policy.backoff_ceiling_ms(n) / 1_000).collect();
        assert_eq!(ceilings, [2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600]);
        assert_eq!(policy.backoff_ceiling_ms(u32::MAX), 600_000);
    }
}
