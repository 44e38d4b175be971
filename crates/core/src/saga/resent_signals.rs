//! Signals that a [marked](crate::saga::marked) saga takes although it does not wait for them now. The earlier cluster may have taken
//! them, and whoever resends them does so only once.

use crate::fault::{Error, Fault};
use crate::query::{HaltCause, SagaEventKind};
use crate::saga::at::At;
use crate::saga::complete::{CompleteStep, StepCompleted, StepResult};
use crate::saga::definition::StepKind;
use crate::saga::instance::{Instance, add};
use crate::saga::outcome::Effect;
use crate::saga::steps::Steps;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// Whether a call is such a signal: one for the pivot, or a failure that the cause `unproven`, `migrated` or `deadline` would hide.
pub(super) fn is_kept(saga: &Instance, at: At, part: &CompleteStep, result: &StepResult) -> Result<bool, Fault> {
    if part.undo || part.give_up || !saga.is_proving() || saga.step(at.step)?.kind() != StepKind::Signal {
        return Ok(false);
    }
    let is_pivot = saga.graph.pivot.has(at.step);
    Ok(match (saga.record.halt_cause(), result) {
        (None, _) => is_pivot && saga.record.open(at).is_none(),
        (Some(cause), StepResult::Done(_)) => is_pivot && cause != HaltCause::Undone,
        (Some(cause), StepResult::Failed(_)) => {
            let matters = is_pivot || saga.fails_saga(at)? || saga.record.is_halted_at(at);
            matches!(cause, HaltCause::Unproven | HaltCause::Migrated | HaltCause::Deadline)
                && matters
                && !Steps(saga.record.done).has(at.step)
        }
    })
}

/// Keeps an output until the step's turn. A failure ends an optional step, and otherwise halts the saga at once.
pub(super) fn keep(
    txn: &mut Txn<'_>,
    mut saga: Instance,
    at: At,
    result: &StepResult,
    why: Why<'_>,
) -> Result<StepCompleted, Error> {
    if Steps(saga.record.early).has(at.step) {
        if *result != StepResult::Done(saga.output(txn, at)?) {
            return Err(saga.too_late(txn, &saga.name(at)?)?.into());
        }
        return Ok(StepCompleted { duplicate: true });
    }
    match result {
        StepResult::Done(output) => {
            saga.note(txn, SagaEventKind::StepEarly, Some(at), why);
            saga.put_output(txn, at, output)?;
            add(&mut saga.record.early, Steps::of(at.step));
        }
        StepResult::Failed(_) => {
            if saga.step(at.step)?.optional {
                // After a retry, the step would wait for a signal that does not come again.
                saga.failed(txn, at, Effect::Rejected { was_attempted: false }, why)?;
            } else {
                saga.note(txn, SagaEventKind::StepEarly, Some(at), why);
                saga.record.set_halt(None);
                saga.halt(txn, HaltCause::Failure)?;
            }
            saga.advance(txn)?;
            saga.remember_failure(txn, at, why);
        }
    }
    saga.save(txn)?;
    Ok(StepCompleted { duplicate: false })
}
