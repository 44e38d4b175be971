//! The cancel of a saga.

use crate::fault::Error;
use crate::planted::{Bug, is_planted};
use crate::query::{HaltCause, SagaEventKind, SagaPhase};
use crate::refs::SagaKey;
use crate::saga::change::find;
use crate::saga::complete::check_reason;
use crate::saga::instance::Instance;
use crate::saga::start::{create, newest};
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::saga::used_ids;
use crate::state::Txn;

/// Cancels a saga: its steps are undone. It is no error if it is being undone, or has been. `SagaTooLate` from the first
/// lease of the pivot on. A saga that was never started is recorded as cancelled, and a later start does nothing.
///
/// A saga that a restore has marked gets stuck instead, and stays `Running`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CancelSaga {
    /// Why, for the timeline; at most 512 bytes.
    #[prost(string, tag = "1")]
    pub reason: String,
    /// Whether an operator undoes a marked saga too. It passes over no pivot that has begun since the restore.
    #[prost(bool, tag = "2")]
    pub force: bool,
}

/// A saga that was cancelled.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SagaCancelled {
    /// Its phase now.
    #[prost(enumeration = "SagaPhase", tag = "1")]
    pub phase: i32,
    /// Whether it never started. The cancel is remembered, and a later start does nothing.
    #[prost(bool, tag = "2")]
    pub never_started: bool,
    /// Whether it was being undone before, had been, or is stuck because of an earlier cancel. Then nothing has changed.
    #[prost(bool, tag = "3")]
    pub duplicate: bool,
}

/// Carries out a cancel.
pub(crate) fn run(txn: &mut Txn<'_>, key: &SagaKey, part: &CancelSaga) -> Result<SagaCancelled, Error> {
    check_reason(&part.reason)?;
    let (number, known) = find(txn, key)?;
    let mut saga = match number.map(|number| Instance::load(txn, number)).transpose()?.flatten() {
        Some(saga) => saga,
        // Nothing of it has begun, so it ends at once. A late start finds it cancelled.
        None => {
            used_ids::check(txn, key)?;
            let plan = newest(txn, &known, key)?;
            create(txn, key, known, plan)?
        }
    };
    let is_late = match saga.phase()? {
        SagaPhase::Running if saga.has_lost_pivot() => false,
        SagaPhase::Running => saga.has_begun_pivot() && !is_planted(Bug::PivotCancelled),
        SagaPhase::Completed => !is_planted(Bug::CancelAfterEnd),
        SagaPhase::Compensating | SagaPhase::Compensated => return Ok(saga.cancelled(true)),
    };
    if is_late {
        return Err(saga.too_late(txn, "")?.into());
    }
    if !part.force && matches!(saga.record.halt_cause(), Some(HaltCause::Cancelled | HaltCause::Undone)) {
        return Ok(saga.cancelled(true));
    }
    saga.note(txn, SagaEventKind::Cancelled, None, Why::reason(&part.reason));
    if part.force {
        saga.compensate_by_force(txn)?;
    } else {
        saga.compensate_or_halt(txn, HaltCause::Cancelled)?;
    }
    saga.advance(txn)?;
    let cancelled = saga.cancelled(false);
    saga.save(txn)?;
    Ok(cancelled)
}

impl Instance {
    fn cancelled(&self, duplicate: bool) -> SagaCancelled {
        SagaCancelled { phase: self.record.phase, never_started: self.record.input == 0, duplicate }
    }

    /// Whether the point of no return is passed, or may be: a worker has had the pivot.
    pub(crate) fn has_begun_pivot(&self) -> bool {
        self.record.pivot_begun || self.has_passed_pivot()
    }

    /// Whether its pivot is done.
    pub(crate) fn has_passed_pivot(&self) -> bool {
        !(self.graph.pivot & Steps(self.record.done)).is_empty()
    }
}
