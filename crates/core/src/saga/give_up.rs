//! Who may give up a stuck step or undo. The saga then goes on as if the step were done, so a failure that is merely repeated, or
//! arrives late, must never have that effect.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::failure::Failure;
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::query::SagaPhase;
use crate::rejection::{Rejection, SagaStepRef, StepObstacle};
use crate::saga::at::At;
use crate::saga::complete::CompleteStep;
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::saga::timeline::Why;
use crate::state::Txn;

/// Looks at a failure before it is carried out. Returns whether it is a duplicate, and refuses one that may not end the step.
pub(crate) fn screen(
    txn: &Txn<'_>,
    saga: &Instance,
    at: At,
    part: &CompleteStep,
    failure: &Failure,
    why: Why<'_>,
) -> Result<bool, Error> {
    let is_stuck = saga.is_stuck(at, part.undo)?;
    if part.give_up {
        return match is_stuck {
            true => Ok(false),
            false if saga.was_given_up(txn, at, part.undo)? => Ok(true),
            false => {
                let obstacle = StepObstacle::NotStuck.into();
                Err(Rejection::SagaStepNotWaiting(SagaStepRef { obstacle, ..saga.reference(&part.step) }).into())
            }
        };
    }
    // The failure of a stuck pivot gives up nothing: it is the missing answer, and the saga compensates.
    if !is_stuck || saga.graph.pivot.has(at.step) || !txn.header.has(Feature::ExplicitGiveUp) {
        return Ok(false);
    }
    let is_implicit = !txn.header.has(Feature::StrictGiveUp) && is_implicit_give_up(part, failure);
    match saga.record.open(at).and_then(|open| open.reported_failure) {
        reported if is_implicit => Ok(reported == Some(fingerprint(why))),
        Some(_) => Ok(true),
        None => {
            let obstacle = StepObstacle::Stuck.into();
            Err(Rejection::SagaTooLate(SagaStepRef { obstacle, ..saga.standing_at(txn, &part.step)? }).into())
        }
    }
}

/// The form that gives up a step in formats 11 and 12. `rail saga complete --fail` and the console's "Mark as failed" send the
/// operator's reason as the failure's text too. No event has this form, and no SDK's signal.
fn is_implicit_give_up(part: &CompleteStep, failure: &Failure) -> bool {
    !part.reason.is_empty() && part.reason == failure.text
}

/// What a stuck step remembers of a failure.
pub(crate) fn fingerprint(why: Why<'_>) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(why.code.as_bytes());
    // No text has this byte.
    hasher.write(&[0xff]);
    hasher.write(why.text.as_bytes());
    hasher.finish()
}

impl Instance {
    /// Remembers a failure that a call or an event has reported, if the step is stuck because of it.
    pub(crate) fn remember_failure(&mut self, txn: &Txn<'_>, at: At, why: Why<'_>) {
        if txn.header.has(Feature::ExplicitGiveUp)
            && let Some(open) = self.record.open_mut(at).filter(|open| open.stuck)
        {
            open.reported_failure = Some(fingerprint(why));
        }
    }

    fn is_stuck(&self, at: At, undo: bool) -> Result<bool, Fault> {
        Ok(if self.step(at.step)?.kind() == StepKind::Each {
            self.record.position().stuck.has(at.step) && undo == (self.phase()? == SagaPhase::Compensating)
        } else {
            self.record.open(at).is_some_and(|open| open.stuck && open.undo == undo)
        })
    }

    /// A pivot that is given up has failed. Before it only undos get stuck, and after it only steps.
    fn was_given_up(&self, txn: &Txn<'_>, at: At, undo: bool) -> Result<bool, Fault> {
        let marks = self.marks(txn, at.item)?;
        Ok(if self.graph.pivot.has(at.step) {
            !undo && marks.failed.without(marks.cancelled).has(at.step)
        } else {
            marks.given_up.has(at.step) && undo != self.graph.after_pivot().has(at.outer())
        })
    }
}
