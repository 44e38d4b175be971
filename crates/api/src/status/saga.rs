//! What clients are told of rejections that are about sagas.

use ticketrail_core::Rejection;
use ticketrail_core::command::{SagaKey, SagaName};
use ticketrail_core::query::SagaPhase;
use ticketrail_core::reply::{SagaIdUsed, SagaLimit, SagaStepRef, SagasUnfinished, StepObstacle};
use ticketrail_proto::reason;
use tonic::Code;

use super::{Refusal, argument};
use crate::convert::field::timestamp_of_ms;

impl Refusal {
    fn of_saga(self, saga: &SagaKey) -> Self {
        let SagaKey { namespace, definition, id, shadow: _ } = saga;
        self.with("namespace", namespace).with("definition", definition).with("saga_id", id)
    }

    fn of_step(self, SagaStepRef { saga, step, .. }: &SagaStepRef) -> Self {
        let refusal = self.of_saga(saga);
        if step.is_empty() { refusal } else { refusal.with("step", step) }
    }

    fn of_definition(self, SagaName { namespace, name }: &SagaName) -> Self {
        self.with("namespace", namespace).with("definition", name)
    }

    /// There is no such saga.
    pub(crate) fn saga_not_found(saga: SagaKey) -> Self {
        Self::from(&Rejection::SagaNotFound(saga))
    }

    /// The refusal of a start, once it is known that the content type differs from that of the saga.
    pub(crate) fn because_of_content_type(self, known: &str, got: &str) -> Self {
        let text = format!(
            "expected the content type with which the saga started, {known:?}, but got {got:?}; use another id, or send the same \
             input with the same content type"
        );
        Self { message: text, ..self }.with("content_type", known)
    }

    /// There is no such definition, or it has no such version any more.
    pub(crate) fn saga_definition_not_found(saga: &SagaName, version: u32) -> Self {
        if version == 0 {
            return Self::from(&Rejection::SagaDefinitionNotFound(saga.clone()));
        }
        let text = format!(
            "expected version {version} of the definition {:?}, but there is none: a version is kept while it has sagas, or \
             is the newest; ask for version 0, the newest",
            saga.name
        );
        Self::new(Code::NotFound, reason::SAGA_DEFINITION_NOT_FOUND, text).of_definition(saga).with("version", version)
    }
}

/// There is no such saga.
pub(super) fn not_found(saga: &SagaKey) -> Refusal {
    let text = format!(
        "expected a saga {} {:?}, but there is none: it never started, or is finished and forgotten; see `rail saga ls {}`",
        saga.definition,
        saga.id,
        argument(&saga.namespace, &saga.definition)
    );
    Refusal::new(Code::NotFound, reason::SAGA_NOT_FOUND, text).of_saga(saga)
}

/// There is no such definition.
pub(super) fn definition_not_found(saga: &SagaName) -> Refusal {
    let text = format!(
        "expected a definition {:?} of sagas in namespace {:?}, but there is none; check the name, or store it with `rail apply`",
        saga.name, saga.namespace
    );
    Refusal::new(Code::NotFound, reason::SAGA_DEFINITION_NOT_FOUND, text).of_definition(saga)
}

/// The saga has started with another input.
pub(super) fn exists(saga: &SagaKey) -> Refusal {
    let text = format!(
        "expected the input and the content type with which saga {} {:?} started, but these are not the same; use another id, \
         or send the same ones",
        saga.definition, saga.id
    );
    Refusal::new(Code::AlreadyExists, reason::SAGA_EXISTS, text).of_saga(saga)
}

/// A saga that is forgotten has had the id.
pub(super) fn id_used(SagaIdUsed { saga, until_ms }: &SagaIdUsed) -> Refusal {
    let text = format!(
        "saga {} {:?} has ended, and its id is refused until {}, because another saga would get its idempotency keys; use a new id",
        saga.definition,
        saga.id,
        timestamp_of_ms(*until_ms)
    );
    Refusal::new(Code::AlreadyExists, reason::SAGA_EXISTS, text).of_saga(saga)
}

/// The step or the saga has ended, or the pivot has begun.
pub(super) fn too_late(at: &SagaStepRef) -> Refusal {
    // Only the newer formats record where the saga stood.
    let phase = SagaPhase::try_from(at.phase).ok().map(phase_name);
    let stands = match (phase, at.status.as_str()) {
        (None, _) => String::new(),
        (Some(phase), "") => format!(" (the saga is {phase})"),
        (Some(phase), status) => format!(" (the saga is {phase}, with the status {status:?})"),
    };
    let text = if at.step.is_empty() {
        format!(
            "expected a saga before its point of no return, but {} {:?} has passed it, or has ended{stands}",
            at.saga.definition, at.saga.id
        )
    } else if at.obstacle() == StepObstacle::Stuck {
        format!(
            "expected a step that waits, but step {:?} of {} {:?} is stuck already{stands}; a failure leaves it so, and only \
             an operator gives it up (`give_up`, or --give-up)",
            at.step, at.saga.definition, at.saga.id
        )
    } else {
        format!(
            "expected a step that has not ended, but step {:?} of {} {:?} has, or its saga has{stands}; if you mean its undo, \
             say so (`undo`, or --undo); see `rail saga show`",
            at.step, at.saga.definition, at.saga.id
        )
    };
    let refusal = Refusal::new(Code::FailedPrecondition, reason::TOO_LATE, text).of_step(at);
    let known = [("phase", phase.unwrap_or_default()), ("status", at.status.as_str())];
    known
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .fold(refusal, |refusal, (name, value)| refusal.with(name, value))
}

/// The names of phases are for programs, so they never change.
fn phase_name(phase: SagaPhase) -> &'static str {
    match phase {
        SagaPhase::Running => "running",
        SagaPhase::Compensating => "compensating",
        SagaPhase::Completed => "completed",
        SagaPhase::Compensated => "compensated",
    }
}

/// A worker has the message of the step.
pub(super) fn step_leased(at: &SagaStepRef) -> Refusal {
    let text = format!(
        "expected a step that no worker has, but a worker has the message of step {:?}; let it finish, or wait until \
         its lease ends",
        at.step
    );
    Refusal::new(Code::FailedPrecondition, reason::LEASED, text).of_step(at)
}

/// The step cannot be tried again.
pub(super) fn step_not_waiting(at: &SagaStepRef) -> Refusal {
    let text = match at.obstacle() {
        StepObstacle::NotStuck => format!(
            "expected a stuck step to give up, but step {:?} is not stuck; if you mean its undo, say so (`undo`, or --undo)",
            at.step
        ),
        StepObstacle::Restored => format!(
            "expected a step that waits, but step {:?} is stuck with the code RESTORED; check what happened after the restored \
             moment, then continue the saga with `rail saga retry`, or undo it with `rail saga cancel --force`",
            at.step
        ),
        StepObstacle::Checking => format!(
            "expected a step that waits, but after a restore the pivot {:?} does so only once workers have checked the steps before \
             it; start the workers, and send this again",
            at.step
        ),
        StepObstacle::Undone => format!(
            "expected a saga that can go on, but the lost cluster has begun to undo {:?}; finish that with `rail saga cancel --force`",
            at.saga.id
        ),
        StepObstacle::Unspecified | StepObstacle::Stuck => format!(
            "expected a step, or an undo, that is stuck or waits, but step {:?} has none; see `rail saga show`",
            at.step
        ),
    };
    Refusal::new(Code::FailedPrecondition, reason::STEP_NOT_WAITING, text).of_step(at)
}

/// The saga is being undone.
pub(super) fn cancelling(at: &SagaStepRef) -> Refusal {
    let text = "expected a running saga, but it is being undone: the lease can't be extended; finish within it";
    Refusal::new(Code::FailedPrecondition, reason::SAGA_CANCELLING, text).of_step(at)
}

/// The time of the step is over.
pub(super) fn step_overdue(at: &SagaStepRef) -> Refusal {
    let text = format!(
        "expected a step that still has time, but the time for step {:?} is over: the lease can't be extended; finish within \
         it, and the saga continues",
        at.step
    );
    Refusal::new(Code::FailedPrecondition, reason::STEP_OVERDUE, text).of_step(at)
}

/// The message belongs to a saga.
pub(super) fn message(at: &SagaStepRef) -> Refusal {
    let text = format!(
        "expected a message that is not part of a saga, but it belongs to step {:?} of {} {:?}: only an ack after the work \
         moves that on, so \
         receive it without `auto_ack`, or use `rail saga cancel`, `complete` or `retry`",
        at.step, at.saga.definition, at.saga.id
    );
    Refusal::new(Code::FailedPrecondition, reason::SAGA_MESSAGE, text).of_step(at)
}

/// The definition still has sagas.
pub(super) fn unfinished(SagasUnfinished { saga, unfinished }: &SagasUnfinished) -> Refusal {
    let text = format!(
        "expected a definition whose sagas have all ended, but {unfinished} of {:?} have not; cancel them, or wait",
        saga.name
    );
    let refusal = Refusal::new(Code::FailedPrecondition, reason::SAGAS_UNFINISHED, text);
    refusal.of_definition(saga).with("unfinished", unfinished)
}

/// A limit on sagas is reached.
pub(super) fn full(SagaLimit { of, limit }: &SagaLimit) -> Refusal {
    let mend = match of.as_str() {
        "versions" => "wait until sagas of older versions are finished and forgotten",
        "definitions" => "delete some with `rail saga delete`",
        _ => "wait until finished ones are forgotten, or shorten the retention of their definitions",
    };
    let text = format!("expected room for more {of} of sagas, but there are {limit}, which is the limit; {mend}");
    Refusal::new(Code::FailedPrecondition, reason::SAGAS_FULL, text).with("of", of).with("limit", limit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::{pairs, read};

    #[test]
    fn each_rejection_of_a_saga_has_its_row() {
        let saga = SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o-1".into(), shadow: false };
        let name = SagaName { namespace: "shop".into(), name: "order".into() };
        let at = |step: &str| SagaStepRef { saga: saga.clone(), step: step.into(), ..Default::default() };
        let of_saga = [("definition", "order"), ("namespace", "shop"), ("saga_id", "o-1")];
        let of_step = [of_saga.as_slice(), &[("step", "pay")]].concat();
        let of_definition = [("definition", "order"), ("namespace", "shop")];
        let unfinished = SagasUnfinished { saga: name.clone(), unfinished: 3 };
        let (saga_data, step_data) = (pairs(&of_saga), pairs(&of_step));
        let rows = [
            (Rejection::SagaNotFound(saga.clone()), Code::NotFound, "SAGA_NOT_FOUND", saga_data.clone()),
            (
                Rejection::SagaDefinitionNotFound(name),
                Code::NotFound,
                "SAGA_DEFINITION_NOT_FOUND",
                pairs(&of_definition),
            ),
            (Rejection::SagaExists(saga.clone()), Code::AlreadyExists, "SAGA_EXISTS", saga_data.clone()),
            (Rejection::SagaTooLate(at("")), Code::FailedPrecondition, "TOO_LATE", saga_data),
            (Rejection::SagaTooLate(at("pay")), Code::FailedPrecondition, "TOO_LATE", step_data.clone()),
            (
                Rejection::SagaTooLate(SagaStepRef {
                    phase: SagaPhase::Compensated.into(),
                    status: "CANCELLED".into(),
                    ..at("pay")
                }),
                Code::FailedPrecondition,
                "TOO_LATE",
                pairs(&[
                    ("definition", "order"),
                    ("namespace", "shop"),
                    ("phase", "compensated"),
                    ("saga_id", "o-1"),
                    ("status", "CANCELLED"),
                    ("step", "pay"),
                ]),
            ),
            (Rejection::SagaStepLeased(at("pay")), Code::FailedPrecondition, "LEASED", step_data.clone()),
            (Rejection::SagaStepNotWaiting(at("pay")), Code::FailedPrecondition, "STEP_NOT_WAITING", step_data.clone()),
            (Rejection::SagaStepOverdue(at("pay")), Code::FailedPrecondition, "STEP_OVERDUE", step_data.clone()),
            (Rejection::SagaCancelling(at("pay")), Code::FailedPrecondition, "SAGA_CANCELLING", step_data.clone()),
            (Rejection::SagaMessage(at("pay")), Code::FailedPrecondition, "SAGA_MESSAGE", step_data),
            (
                Rejection::SagasUnfinished(unfinished),
                Code::FailedPrecondition,
                "SAGAS_UNFINISHED",
                pairs(&[("definition", "order"), ("namespace", "shop"), ("unfinished", "3")]),
            ),
            (
                Rejection::SagasFull(SagaLimit { of: "versions".into(), limit: 200 }),
                Code::FailedPrecondition,
                "SAGAS_FULL",
                pairs(&[("limit", "200"), ("of", "versions")]),
            ),
        ];
        for (rejection, code, reason, metadata) in rows {
            let refusal = Refusal::from(&rejection);
            assert!(refusal.message.starts_with("expected "), "{}", refusal.message);
            assert_eq!(read(refusal), (code, reason.to_owned(), metadata, None), "{rejection:?}");
        }
    }
}
