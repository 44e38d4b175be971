//! What is wrong with the steps of a definition that run for each item, or until a time in the data.

use crate::limits;
use crate::rejection::{Rejection, invalid};
use crate::saga::definition::{SagaDefinition, SagaStep, StepKind};

/// Checks how steps are nested, and the fields that only some of them may have.
pub(crate) fn run(definition: &SagaDefinition) -> Result<(), Rejection> {
    let mut lists = 0usize;
    // The `each` whose inner steps may follow.
    let mut outer: Option<&SagaStep> = None;
    for (number, step) in (0u32..).zip(&definition.steps) {
        let wrong = |(field, reason): (&str, &str)| invalid(&definition.field(number, field), reason);
        alone(step).map_err(wrong)?;
        if !step.parent.is_empty() {
            if outer.is_none_or(|outer| outer.name != step.parent) {
                let reason = "expected inner steps only in a step with `each`, but theirs has none; name the list";
                return Err(wrong(("name", reason)));
            }
            inner(step).map_err(wrong)?;
            continue;
        }
        outer = Some(step).filter(|step| step.kind() == StepKind::Each);
        if outer.is_none() {
            continue;
        }
        if definition.step(number.saturating_add(1)).is_none_or(|next| next.parent != step.name) {
            return Err(wrong(("steps", "expected the steps to run for each item, but there are none; add them")));
        }
        lists = lists.saturating_add(1);
        if lists > limits::SAGA_LISTS {
            let reason = format!("expected at most {} steps with `each`, but there are more", limits::SAGA_LISTS);
            return Err(wrong(("each", &reason)));
        }
    }
    Ok(())
}

/// A field, and what is wrong with it.
type Wrong = (&'static str, &'static str);

/// Checks that a list, or a time, is all that a step has to do.
fn alone(step: &SagaStep) -> Result<(), Wrong> {
    let does_more = !step.queue.is_empty() || step.signal || step.wait_ms > 0;
    if !step.each.is_empty() && (does_more || !step.wait_until.is_empty()) {
        let reason = "expected only inner steps beside `each`, but the step has a queue, a signal or a pause too; put the \
                      queue on an inner step";
        return Err(("each", reason));
    }
    if !step.each.is_empty() && step.pivot {
        return Err(("pivot", "expected a single step as the pivot, but this one has `each`; add a pivot after it"));
    }
    if !step.wait_until.is_empty() && does_more {
        let reason = "expected a pause alone, but the step has a queue, a signal or `wait` too; make two steps of it";
        return Err(("wait_until", reason));
    }
    Ok(())
}

fn inner(step: &SagaStep) -> Result<(), Wrong> {
    let outer_only = "expected none on an inner step, but there is one; put it on the step with `each`, or after it";
    match step.kind() {
        StepKind::Each => {
            Err(("each", "expected no list within an item, but this inner step has one; flatten the list"))
        }
        StepKind::Signal | StepKind::Pause | StepKind::PauseUntil | StepKind::Immediate => {
            Err(("queue", "expected a queue, as every inner step needs one, but there is none"))
        }
        StepKind::Queue if step.after.is_some() => {
            Err(("after", "expected none, since inner steps run one after the other, but there is one; remove it"))
        }
        StepKind::Queue if step.pivot => Err(("pivot", outer_only)),
        StepKind::Queue if !step.status.is_empty() => Err(("status", outer_only)),
        StepKind::Queue if !step.publish.is_empty() => Err(("publish", outer_only)),
        StepKind::Queue => Ok(()),
    }
}
