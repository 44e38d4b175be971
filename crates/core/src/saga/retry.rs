//! Another try of a step that is stuck or waits.

use crate::empty::Empty;
use crate::fault::Error;
use crate::feature::Feature;
use crate::planted::{Bug, is_planted};
use crate::query::{HaltCause, MessageState, SagaEventKind};
use crate::queue::reschedule;
use crate::refs::SagaKey;
use crate::rejection::{Rejection, SagaStepRef, StepObstacle};
use crate::saga::change::existing;
use crate::saga::complete::check_reason;
use crate::saga::definition::StepKind;
use crate::saga::message::{self, Found};
use crate::saga::timeline::Why;
use crate::state::Txn;

/// Tries a step again: one that is stuck is sent again, under the same idempotency key; one whose message waits is ready at
/// once. Any other step refuses it (`SagaStepNotWaiting`). If the undo of the step is open, this is about the undo.
///
/// A step that is stuck with the code `RESTORED` stands for its whole saga, which continues with a full deadline, unless the earlier
/// cluster has undone it. If the check of a step is ready, all checks of its saga end without proof.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryStep {
    /// The step's name.
    #[prost(string, tag = "1")]
    pub step: String,
    /// Why, for the timeline; at most 512 bytes.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// Carries out another try.
pub(crate) fn run(txn: &mut Txn<'_>, key: &SagaKey, part: &RetryStep) -> Result<Empty, Error> {
    check_reason(&part.reason)?;
    let mut saga = existing(txn, key)?;
    let at = saga.named(&part.step)?;
    if saga.record.is_halted_at(at) {
        if saga.record.halt_cause() == Some(HaltCause::Undone) && !is_planted(Bug::UndoneRetried) {
            let obstacle = StepObstacle::Undone.into();
            return Err(Rejection::SagaStepNotWaiting(SagaStepRef { obstacle, ..saga.reference(&part.step) }).into());
        }
        saga.note(txn, SagaEventKind::Retried, Some(at), Why::reason(&part.reason));
        saga.resume(txn)?;
        saga.advance(txn)?;
        saga.save(txn)?;
        return Ok(Empty {});
    }
    let refused = || Error::from(Rejection::SagaStepNotWaiting(saga.reference(&part.step)));
    let has_items = saga.step(at.step)?.kind() == StepKind::Each;
    let open = saga.record.open(at).or(saga.record.check(at));
    let Some(open) = open.copied().filter(|open| !has_items || open.asks_again) else { return Err(refused()) };
    match open.message.map(|place| message::look(txn, &place)).transpose()? {
        None if open.asks_again => {
            saga.note(txn, SagaEventKind::Retried, Some(at), Why::reason(&part.reason));
            saga.close(txn, at)?;
            saga.forget_failure(txn, at)?;
            saga.advance(txn)?;
        }
        None if open.stuck => {
            saga.note(txn, SagaEventKind::Retried, Some(at), Why::reason(&part.reason));
            saga.close(txn, at)?;
            saga.start_again(txn, at, open.undo)?;
            if txn.header.has(Feature::SagaExpressions) {
                saga.advance(txn)?;
            }
        }
        Some(Found::Waiting(found)) if found.status == MessageState::Ready && saga.record.check(at).is_some() => {
            saga.note(txn, SagaEventKind::Retried, Some(at), Why::reason(&part.reason));
            saga.give_up_checks(txn)?;
            saga.advance(txn)?;
        }
        Some(Found::Waiting(found)) => {
            saga.note(txn, SagaEventKind::Retried, Some(at), Why::reason(&part.reason));
            reschedule::make_ready(txn, &found)?;
        }
        // The saga will soon hear of a purge.
        None | Some(Found::Leased(..) | Found::Purged { .. }) => return Err(refused()),
    }
    saga.save(txn)?;
    Ok(Empty {})
}
