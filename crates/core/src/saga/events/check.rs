//! What is wrong with the events of a definition. Each rejection names the field, and says what to do.

use std::collections::BTreeMap;

use crate::limits;
use crate::names::QueueName;
use crate::rejection::{Rejection, invalid};
use crate::saga::check::{self, readable};
use crate::saga::definition::SagaDefinition;

type Checked = Result<(), Rejection>;

/// Checks `events`, and the `done_on` and `fail_on` of each step.
pub(crate) fn definition(definition: &SagaDefinition) -> Checked {
    let mut types: Vec<(String, &str)> = Vec::new();
    if let Some(events) = &definition.events {
        queue(definition, &events.queue)?;
        types.push(("events.start".into(), &events.start));
        types.push(("events.cancel".into(), &events.cancel));
    }
    for (number, step) in (0u32..).zip(&definition.steps) {
        for (name, of) in [("done_on", &step.done_on), ("fail_on", &step.fail_on)] {
            if of.is_empty() {
                continue;
            }
            let field = definition.field(number, name);
            if !step.signal {
                let reason = "expected an event type only on a signal step, but this is another kind of step; add a step with `signal`";
                return Err(invalid(&field, reason));
            }
            if definition.events.is_none() {
                let reason = "expected a queue that brings this event, but the saga has no `events`; name one there";
                return Err(invalid(&field, reason));
            }
            types.push((field, of));
        }
    }
    types.retain(|(_, of)| !of.is_empty());
    if definition.events.is_some() && types.is_empty() {
        let reason =
            "expected an event type, but there is none; set `start` or `cancel`, or `done_on` on a signal step";
        return Err(invalid("events", reason));
    }
    meanings(&types)
}

/// Checks that each type can be that of a message, and has one meaning.
fn meanings(types: &[(String, &str)]) -> Checked {
    let mut first_use = BTreeMap::new();
    for (field, of) in types {
        let (len, most) = (of.len(), limits::FIELD_BYTES);
        if len > most {
            return Err(invalid(field, format!("expected at most {most} bytes, but got {len}")));
        }
        readable(field, of)?;
        if let Some(other) = first_use.insert(*of, field) {
            let reason = format!("expected a type with one meaning, but {other} is {of:?} too; use another type");
            return Err(invalid(field, reason));
        }
    }
    Ok(())
}

fn queue(definition: &SagaDefinition, name: &str) -> Checked {
    const FIELD: &str = "events.queue";
    QueueName::parse(name).map_err(|e| invalid(FIELD, e.to_string()))?;
    check::queue(FIELD, name)?;
    let of_steps = definition.steps.iter().flat_map(|step| [&step.queue, &step.undo]);
    if of_steps.chain(definition.review.iter().map(|review| &review.queue)).any(|other| other == name) {
        let reason =
            format!("expected a queue for events alone, but the saga also sends work to {name:?}; name another queue");
        return Err(invalid(FIELD, reason));
    }
    Ok(())
}
