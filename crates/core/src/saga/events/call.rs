//! The call that an event stands for: its group is the saga's id, and its type says what is to happen.

use crate::failure::Failure;
use crate::fault::Error;
use crate::queue::message::Content;
use crate::refs::SagaKey;
use crate::rejection::invalid;
use crate::saga::cancel::CancelSaga;
use crate::saga::change::{SagaChange, SagaVerb};
use crate::saga::complete::{CompleteStep, StepResult};
use crate::saga::definition::SagaDefinition;
use crate::saga::instance::Instance;
use crate::saga::start::StartSaga;
use crate::saga::{change, definitions};
use crate::state::Txn;

/// What a type means in one version of a definition.
enum Meaning<'d> {
    Start,
    Cancel,
    /// The signal step with this name is done.
    Done(&'d str),
    /// It has failed.
    Failed(&'d str),
}

impl<'d> Meaning<'d> {
    fn of(definition: &'d SagaDefinition, event_type: &str) -> Option<Self> {
        // An empty field names no type.
        let events = definition.events.as_ref().filter(|_| !event_type.is_empty())?;
        let of_steps = definition
            .steps
            .iter()
            .flat_map(|step| [(&step.done_on, Self::Done(&step.name)), (&step.fail_on, Self::Failed(&step.name))]);
        let mut all = [(&events.start, Self::Start), (&events.cancel, Self::Cancel)].into_iter().chain(of_steps);
        all.find(|(named, _)| *named == event_type).map(|(_, meaning)| meaning)
    }
}

/// The call that an event for this saga stands for. The saga's own version decides, or else the newest. `None`: neither names
/// the event's type.
pub(crate) fn of(
    txn: &Txn<'_>,
    saga: SagaKey,
    event: Content,
    priority: u8,
    enqueued_ms: u64,
) -> Result<Option<SagaChange>, Error> {
    let (number, known) = change::find(txn, &saga)?;
    let own = number.map(|number| Instance::load(txn, number)).transpose()?.flatten().map(|saga| saga.definition);
    let newest = definitions::plan(txn, known.number, known.newest)?.map(|plan| plan.definition);
    let Some(meaning) = own.iter().chain(&newest).find_map(|version| Meaning::of(version, &event.r#type)) else {
        return Ok(None);
    };
    // The body stays out of the timeline, which needs no permission to read messages.
    let reason = format!("event {}", event.r#type);
    if saga.id.is_empty() {
        let reason = "expected the saga's id as the message's group or the event's aggregate, but there is none";
        return Err(invalid("group", reason).into());
    }
    let signal = |step: &str, result| -> Result<SagaVerb, Error> {
        // In an older version, a step of this name may be a worker's. No event may stand in for that work.
        let is_work = |own: &SagaDefinition| own.steps.iter().any(|known| known.name == step && !known.signal);
        if own.as_deref().is_some_and(is_work) {
            let reason = format!("expected a signal step, but {step:?} is none in the version of this saga");
            return Err(invalid("step", reason).into());
        }
        let step = step.to_owned();
        Ok(SagaVerb::Complete(CompleteStep {
            step,
            result: Some(result),
            reason: reason.clone(),
            ..CompleteStep::default()
        }))
    };
    let verb = match meaning {
        Meaning::Start => {
            let start = StartSaga {
                input: event.body,
                content_type: event.content_type,
                headers: event.headers,
                priority: Some(priority.into()),
                ..StartSaga::default()
            };
            SagaVerb::Start(start.due_at(txn, enqueued_ms))
        }
        Meaning::Cancel => SagaVerb::Cancel(CancelSaga { reason, force: false }),
        Meaning::Done(step) => signal(step, StepResult::Done(event.body))?,
        Meaning::Failed(step) => signal(step, StepResult::Failed(Failure { code: event.r#type, text: String::new() }))?,
    };
    Ok(Some(SagaChange { saga: Some(saga), verb: Some(verb) }))
}
