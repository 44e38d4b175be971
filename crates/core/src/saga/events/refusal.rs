//! What a dead letter says of an event that was refused. Where the API has the same refusal, the code is its reason there.

use crate::failure::Failure;
use crate::limits;
use crate::rejection::{Invalid, Rejection, StepObstacle};

/// The message has a type that the definition does not name.
pub(crate) fn unknown_type(definition: &str, event_type: &str) -> Failure {
    let text =
        format!("expected a type that saga {definition:?} names, but got {event_type:?}; filter the subscription");
    failure("UNKNOWN_TYPE", text)
}

/// The message is a copy from a topic's history.
pub(crate) fn replayed() -> Failure {
    let text = "expected a new event, but this one is replayed: its saga may have run and been forgotten; discard it";
    failure("REPLAYED", text.into())
}

/// The message is a step or an undo of a saga.
pub(crate) fn step(definition: &str) -> Failure {
    let text =
        format!("expected a queue with workers, but this one feeds saga {definition:?}; give the step another queue");
    failure("EVENT_QUEUE", text)
}

/// The call was refused.
#[expect(clippy::wildcard_enum_match_arm, reason = "a change of a saga has only these rejections")]
pub(crate) fn of(rejection: &Rejection) -> Failure {
    match rejection {
        Rejection::Invalid(Invalid { field, reason }) => failure("INVALID", format!("{field}: {reason}")),
        Rejection::Full(full) => {
            let text = format!("expected room in queue {:?}, but it has reached its {}", full.queue.name, full.bound);
            failure("QUEUE_FULL", text)
        }
        Rejection::SagaNotFound(saga) => {
            let text = format!("expected a saga {:?}, but there is none; redrive this once it has started", saga.id);
            failure("SAGA_NOT_FOUND", text)
        }
        Rejection::SagaExists(saga) => {
            let text = format!("expected a new id or the same input, but saga {:?} has another input", saga.id);
            failure("SAGA_EXISTS", text)
        }
        Rejection::SagaIdUsed(used) => {
            failure("SAGA_EXISTS", format!("an earlier saga has used the id {:?}, and has ended", used.saga.id))
        }
        Rejection::SagaTooLate(at) if at.step.is_empty() => {
            let text = format!("expected a saga that can be cancelled, but {:?} is past that point", at.saga.id);
            failure("TOO_LATE", text)
        }
        Rejection::SagaTooLate(at) if at.obstacle() == StepObstacle::Stuck => {
            let text = format!(
                "expected step {:?} of saga {:?} to wait, but it is stuck already, and only an operator gives it up",
                at.step, at.saga.id
            );
            failure("TOO_LATE", text)
        }
        Rejection::SagaTooLate(at) => {
            let text = format!("expected step {:?} of saga {:?} to wait, but it has ended", at.step, at.saga.id);
            failure("TOO_LATE", text)
        }
        Rejection::SagaStepNotWaiting(at) if at.obstacle() == StepObstacle::Restored => {
            let text = format!(
                "expected step {:?} of saga {:?} to wait, but it is stuck with the code RESTORED; redrive this once it is retried",
                at.step, at.saga.id
            );
            failure("STEP_NOT_WAITING", text)
        }
        Rejection::SagaStepNotWaiting(at) if at.obstacle() == StepObstacle::Checking => {
            let text = format!(
                "expected step {:?} of saga {:?} to wait, but the checks of a restore are open",
                at.step, at.saga.id
            );
            failure("STEP_NOT_WAITING", text)
        }
        Rejection::SagaStepNotWaiting(at) => {
            let text = format!(
                "expected step {:?} of saga {:?} to wait, but it is not reached; redrive this once it is",
                at.step, at.saga.id
            );
            failure("STEP_NOT_WAITING", text)
        }
        Rejection::SagasFull(full) => {
            failure("SAGAS_FULL", format!("expected fewer than {} {}, but that limit is reached", full.limit, full.of))
        }
        _ => failure("REFUSED", "expected a call that the saga accepts, but it was refused".into()),
    }
}

fn failure(code: &str, mut text: String) -> Failure {
    while text.len() > limits::FAILURE_TEXT_BYTES {
        text.pop();
    }
    Failure { code: code.to_owned(), text }
}
