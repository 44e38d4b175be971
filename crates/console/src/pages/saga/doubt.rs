//! Steps that may have had an effect, although no worker has reported their success.

use maud::{Markup, html};
use ticketrail_client::saga::{SagaInfo, StepState, StepStatus};
use ticketrail_client::{FailureClass, FailureRecord, Found};

use crate::look::Look;
use crate::text::{ago, why};

/// Whether an open step may have had an effect. It says nothing about an undo.
pub(crate) fn is_in_doubt(saga: &SagaInfo, step: &StepStatus) -> bool {
    let ends = ["step_unknown", "step_failed", "step_done"];
    let end = saga.events.iter().rfind(|event| event.step == step.name && ends.contains(&event.event_type.as_str()));
    let has_ended_unknown = end.is_some_and(|event| event.event_type == "step_unknown");
    // Without its events, a step that has failed counts as being in doubt.
    let may_have_run = end.is_none() && (step.lease.is_some() || step.failures > 0 || !step.past.is_empty());
    matches!(step.state, StepState::Live | StepState::Stuck) && (has_ended_unknown || may_have_run || step.failures > 0)
}

/// The latest attempt of a step that ended without a rejection.
fn attempt(step: &StepStatus) -> Option<&FailureRecord> {
    let past = step.past.iter().filter(|past| !past.undo);
    let failures = step.last_failure.iter().chain(past.flat_map(|past| past.last_failure.iter().chain(&past.in_doubt)));
    failures.into_iter().find(|failure| failure.class != FailureClass::Permanent)
}

/// Says that an open step may have had an effect, and through which attempt.
pub(crate) fn of_open(look: &Look, saga: &SagaInfo, step: &StepStatus) -> Option<Markup> {
    is_in_doubt(saga, step).then(|| warning(look, step))
}

/// The same before a step is ended. Only its message knows of an attempt that was released. If that cannot be read, there may be one.
pub(crate) async fn before_end(look: &Look, saga: &SagaInfo, step: &StepStatus) -> Option<Markup> {
    let known = of_open(look, saga, step);
    if known.is_some() || step.state != StepState::Live || step.message_id.is_empty() {
        return known;
    }
    let found = look.client.get(&step.message_id).await;
    let is_untouched = matches!(found, Ok(Found::Message(info)) if info.receive_count == 0);
    (!is_untouched).then(|| warning(look, step))
}

fn warning(look: &Look, step: &StepStatus) -> Markup {
    html! {
        strong { (step.name) " may have had an effect" } ", such as charging a card. Check with the system that it calls. "
        @if let Some(attempt) = attempt(step) { (of_attempt(look, attempt)) }
    }
}

/// Names an attempt that ended without a rejection.
pub(super) fn of_attempt(look: &Look, attempt: &FailureRecord) -> Markup {
    html! {
        "An attempt " (ago(attempt.failed_at, look.now)) " ended without a clear outcome: "
        (why(if attempt.code.is_empty() { attempt.class.as_str() } else { &attempt.code }, &attempt.text))
    }
}
