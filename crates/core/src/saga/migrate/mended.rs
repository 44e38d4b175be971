//! A step that is stuck on a condition or path that a migration has replaced. Only a retry evaluates the new one for good. Until then,
//! nothing may end the step in a way that its present version would not accept.

use crate::condition::Undecided;
use crate::fault::{Error, Fault};
use crate::rejection::invalid;
use crate::saga::at::At;
use crate::saga::complete::StepResult;
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::state::Txn;

/// Refuses the result of a step that a retry would skip, and the failure of one that a retry would carry out.
pub(crate) fn screen(txn: &mut Txn<'_>, saga: &mut Instance, at: At, result: &StepResult) -> Result<(), Error> {
    if !saga.record.open(at).is_some_and(|open| open.asks_again) {
        return Ok(());
    }
    let outcome = match (is_wanted(txn, saga, at)?, result) {
        (Err(Undecided::Error(_)), _) | (Ok(true), StepResult::Done(_)) => return Ok(()),
        (Ok(true), StepResult::Failed(_)) => "carries it out",
        (Ok(false), _) => "skips it",
        (Err(Undecided::NotKnown), _) => "decides it later",
    };
    let name = saga.name(at)?;
    let reason = format!(
        "expected a retry first: step {name} is stuck on the condition or path of an earlier version, and the present one {outcome}"
    );
    Err(invalid("step", reason).into())
}

/// What the present condition and path come to.
fn is_wanted(txn: &mut Txn<'_>, saga: &mut Instance, at: At) -> Result<Result<bool, Undecided>, Fault> {
    let decided = saga.is_wanted(txn, at)?;
    Ok(match saga.step(at.step)?.kind() {
        _ if decided != Ok(true) => decided,
        StepKind::Each => saga.list(txn, at.step)?.map(|(_, items)| !items.is_empty()),
        StepKind::PauseUntil => saga.time(txn, at.step)?.map(|_| true),
        StepKind::Queue | StepKind::Signal | StepKind::Pause | StepKind::Immediate => {
            saga.own_key(txn, at)?.map(|_| true)
        }
    })
}
