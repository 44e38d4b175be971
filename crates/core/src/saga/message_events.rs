//! What a queue tells a saga of its messages.

use bytes::Bytes;

use crate::fault::Fault;
use crate::feature::Feature;
use crate::ids::{Place, PlaceRecord};
use crate::keys;
use crate::planted::{Bug, is_planted};
use crate::query::{FailureClass, SagaPhase};
use crate::queue::lease::{self, LeasedMessage};
use crate::queue::message::StateRecord;
use crate::queue::retry::{FailedAttempt, FailureRecord};
use crate::queue::{report, settle};
use crate::rejection::Rejection;
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::message::StepOfMessage;
use crate::saga::outcome::Effect;
use crate::saga::timeline::Why;
use crate::saga::{clock, message};
use crate::state::Txn;

/// The saga that waits for the message at `place`. `None`: the step has ended without it, or the saga is gone.
fn waiting(txn: &Txn<'_>, place: Place, of: &StepOfMessage) -> Result<Option<Instance>, Fault> {
    let record: Option<SagaRecord> = txn.record("a saga", &keys::saga(of.saga))?;
    let place = Some(PlaceRecord::from(place));
    let waits = |record: &SagaRecord| of.open_in(record).is_some_and(|open| open.message == place);
    record.filter(waits).map(|record| Instance::of(txn, of.saga, record)).transpose()
}

/// A worker has acked a message.
pub(crate) fn acked(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    of: &StepOfMessage,
    output: &Bytes,
) -> Result<(), Fault> {
    let Some(mut saga) = waiting(txn, leased.place, of)? else { return Ok(()) };
    if of.check {
        saga.end_check(txn, of.at(), Ok(()))?;
    } else {
        saga.note_worker();
        saga.done_with(txn, of.at(), output, Why::default())?;
        if leased.lease.has_inbox {
            saga.check_acked(txn, of.at())?;
        } else if !is_planted(Bug::PlainAckProves) {
            saga.note_unproven(txn, of.at())?;
        }
    }
    if !is_planted(Bug::AckMovesLater) {
        saga.advance(txn)?;
    }
    saga.save(txn)
}

/// An attempt has failed, of any message. It may be tried again.
pub(crate) fn attempt_failed(txn: &mut Txn<'_>, leased: &LeasedMessage, failure: FailureRecord) -> Result<(), Fault> {
    if !(leased.lease.needs_record && txn.header.has(Feature::StepAttempts)) {
        return Ok(());
    }
    let Some(of) = settle::message(txn, leased)?.saga else { return Ok(()) };
    let Some(mut saga) = waiting(txn, leased.place, &of)? else { return Ok(()) };
    if let Some(check) = saga.record.check_mut(of.at()) {
        check.failures = check.failures.saturating_add(1);
        return saga.save(txn);
    }
    let stack_trace = report::read(txn, leased.place, leased.lease.has_report)?.stack_trace_of(leased.lease.history);
    saga.count_attempt(txn, of.at(), of.undo, failure, stack_trace)?;
    saga.save(txn)
}

/// A worker has not acked a message, and it will not be tried again. If the worker has rejected the first attempt, the step
/// certainly had no effect; nor had it if the worker vouches for all attempts.
pub(crate) fn failed(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    of: &StepOfMessage,
    failed: &FailedAttempt,
) -> Result<(), Fault> {
    let is_rejected = failed.class == FailureClass::Permanent;
    let effect = if failed.no_effect {
        Effect::NoneAtAll
    } else if is_rejected {
        Effect::Rejected { was_attempted: leased.lease.receive_count.saturating_sub(leased.lease.unseen) > 1 }
    } else {
        Effect::Unknown
    };
    let code = match (failed.failure.code.as_str(), failed.class) {
        // Only a rejection answers a check. This one was purged during its lease, or held for `max_hold`.
        _ if of.check && !is_rejected => "overdue",
        ("", FailureClass::LeaseExpired) => "lease_expired",
        (code, _) => code,
    };
    let why = Why { code, text: &failed.failure.text };
    if leased.lease.has_inbox || of.undo {
        return ended(txn, leased.place, of, effect, why);
    }
    let Some(mut saga) = waiting(txn, leased.place, of)? else { return Ok(()) };
    saga.fail_without_inbox(txn, of.at(), effect, why)?;
    saga.advance(txn)?;
    saga.save(txn)
}

/// The sweep has deleted a message that was purged, or that was deleted with its queue. A lease that the deletion has voided
/// was a lease.
pub(crate) fn swept(
    txn: &mut Txn<'_>,
    place: Place,
    of: &StepOfMessage,
    state: Option<StateRecord>,
) -> Result<(), Fault> {
    if is_planted(Bug::PurgeUnheard) {
        return Ok(());
    }
    let was_received = state.is_some_and(|state| state.receive_count > 0);
    let was_leased = was_received || lease::find(txn, place.queue, place.sequence)?.is_some();
    ended(txn, place, of, Effect::of(was_leased), Why::code("purged"))
}

/// A receive without `answers_checks` has met a check. Its worker would take that for the undo, so the check fails.
pub(crate) fn check_unanswered(txn: &mut Txn<'_>, place: Place, of: &StepOfMessage) -> Result<(), Fault> {
    message::withdraw(txn, &place.into())?;
    ended(txn, place, of, Effect::None, Why::default())
}

/// Why the lease of a message cannot be extended: its saga waits for it no longer than the lease lasts.
pub(crate) fn refuse_extension(txn: &Txn<'_>, leased: &LeasedMessage) -> Result<Rejection, Fault> {
    let of = settle::message(txn, leased)?.saga.unwrap_or_default();
    let saga: Option<SagaRecord> = txn.record("a saga", &keys::saga(of.saga))?;
    let goes_on = saga.is_some_and(|saga| saga.phase == i32::from(SagaPhase::Running));
    // A worker that hears of a cancel may undo its work, so it must not hear of one that is none.
    let why = if goes_on { Rejection::SagaStepOverdue } else { Rejection::SagaCancelling };
    message::refuse(txn, &of, why)
}

/// A message has ended without an ack.
fn ended(txn: &mut Txn<'_>, place: Place, of: &StepOfMessage, effect: Effect, why: Why<'_>) -> Result<(), Fault> {
    let Some(mut saga) = waiting(txn, place, of)? else { return Ok(()) };
    if of.check {
        saga.end_check(txn, of.at(), Err(why))?;
    } else {
        saga.failed(txn, of.at(), effect, why)?;
    }
    saga.advance(txn)?;
    saga.save(txn)
}

/// A worker has received the message of the pivot for the first time. From now on only the pivot's own outcome counts, for
/// which there is as much time as for an undo.
pub(crate) fn pivot_leased(txn: &mut Txn<'_>, place: Place, of: &StepOfMessage) -> Result<(), Fault> {
    let is_news = |saga: &Instance| !saga.record.pivot_begun || saga.has_lost_pivot();
    let Some(mut saga) = waiting(txn, place, of)?.filter(is_news) else { return Ok(()) };
    saga.record.pivot_begun = true;
    if let Some(proof) = &mut saga.record.proof {
        proof.pivot_leased = true;
    }
    saga.end_deadline(txn);
    let time_ms = saga.time_for(of.at(), false)?;
    let until_lease_ms = time_ms.map_or(0, |time_ms| txn.header.lease_ms.saturating_add(time_ms));
    for open in saga.record.open.iter_mut().filter(|open| open.step == of.step) {
        clock::drop_timers(txn, saga.number, open);
        (open.until_lease_ms, open.kept_window_ms) = (until_lease_ms, 0);
        clock::set_limit(txn, saga.number, open);
    }
    saga.save(txn)
}

/// A worker has received the message of a step that a migration has changed after an attempt.
pub(crate) fn migrated_step_leased(txn: &mut Txn<'_>, place: Place, of: &StepOfMessage) -> Result<(), Fault> {
    let Some(mut saga) = waiting(txn, place, of)? else { return Ok(()) };
    saga.note_lease(of.at());
    saga.save(txn)
}
