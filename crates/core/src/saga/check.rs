//! What is wrong with a definition. Each rejection names the field, and says what to do.

use std::collections::BTreeSet;

use prost::Message;

use crate::limits;
use crate::names::{Namespace, QueueName, TopicName, control_character};
use crate::queue::{enqueue, settings};
use crate::refs::SagaKey;
use crate::rejection::{Rejection, invalid};
use crate::saga::definition::{SagaDefinition, SagaStep, StepKind};
use crate::saga::expressions::Expressions;
use crate::saga::graph::Graph;
use crate::saga::steps::Steps;
use crate::saga::{check_items, events};

type Checked = Result<(), Rejection>;

/// Checks a namespace's name.
pub(crate) fn namespace(name: &str) -> Checked {
    Namespace::parse(name).map(drop).map_err(|e| invalid("namespace", e.to_string()))
}

/// Checks the identity of a saga.
pub(crate) fn key(key: &SagaKey) -> Checked {
    namespace(&key.namespace)?;
    name("definition", &key.definition)?;
    let (len, most) = (key.id.len(), limits::NAME_BYTES);
    if !(1..=most).contains(&len) {
        return Err(invalid("id", format!("expected 1 to {most} bytes, but got {len}")));
    }
    readable("id", &key.id)
}

/// Checks an id that people will read.
pub(crate) fn readable(field: &str, id: &str) -> Checked {
    match control_character(id) {
        Some(odd) => Err(invalid(field, format!("expected no control characters, but it has {odd:?}; remove it"))),
        None => Ok(()),
    }
}

/// Checks a definition.
pub(crate) fn definition(definition: &SagaDefinition) -> Checked {
    name("name", &definition.name)?;
    let (count, most) = (definition.steps.len(), limits::SAGA_STEPS);
    if !(1..=most).contains(&count) {
        return Err(invalid("steps", format!("expected 1 to {most} steps, but got {count}")));
    }
    let (bytes, most) = (definition.encoded_len(), limits::SAGA_DEFINITION_BYTES);
    if bytes > most {
        return Err(invalid(
            "definition",
            format!("expected at most {most} bytes, but got {bytes}; shorten its texts"),
        ));
    }
    time("deadline", Some(definition.deadline_ms))?;
    time("retention", definition.retention_ms)?;
    let (shortest, longest) = (limits::SAGA_TIME_MIN_MS, limits::SAGA_ID_RETENTION_MS);
    settings::check_range("id_retention", definition.id_retention_ms, shortest, longest)?;
    if let Some(cancelled) = &definition.cancelled {
        text("cancelled.status", &cancelled.status)?;
        publish("cancelled.publish", &cancelled.publish)?;
    }
    if let Some(review) = &definition.review {
        text("review.status", &review.status)?;
        text("review.owner", &review.owner)?;
        optional_name("review.queue", &review.queue)?;
        time("review.after", review.after_ms)?;
    }
    check_items::run(definition)?;
    for (number, step) in (0u32..).zip(&definition.steps) {
        let field = |name: &str| definition.field(number, name);
        names(definition, number, step, &field)?;
        kind(step, &field)?;
        times(step, &field)?;
    }
    events::check::definition(definition)?;
    let graph = Graph::of(definition);
    order(definition, &graph)?;
    Expressions::of(definition)?.check(definition, &graph)
}

/// Checks a definition that a client sends. What has been stored before these rules goes on.
pub(crate) fn incoming(definition: &SagaDefinition) -> Checked {
    self::definition(definition)?;
    for (number, step) in (0u32..).zip(&definition.steps) {
        let field = |name: &str| definition.field(number, name);
        let mut named = BTreeSet::new();
        if let Some(again) = step.after.iter().flat_map(|after| &after.steps).find(|name| !named.insert(name.as_str()))
        {
            let reason = format!("expected each step once, but {again:?} is there again; remove it");
            return Err(invalid(&field("after"), reason));
        }
        queue(&field("queue"), &step.queue)?;
        queue(&field("undo"), &step.undo)?;
    }
    definition.review.as_ref().map_or(Ok(()), |review| queue("review.queue", &review.queue))
}

/// Checks that a queue which a saga creates has room for a dead-letter queue beside it.
pub(crate) fn queue(field: &str, name: &str) -> Checked {
    let (len, most) = (name.len(), settings::NAME_WITH_DEAD_LETTERS);
    if len <= most {
        return Ok(());
    }
    let reason = format!(
        "expected a name of at most {most} bytes, which leaves room for that of its dead-letter queue, but it has {len}; \
         shorten it"
    );
    Err(invalid(field, reason))
}

/// Checks the names in a step.
fn names(definition: &SagaDefinition, number: u32, step: &SagaStep, field: &impl Fn(&str) -> String) -> Checked {
    name(&field("name"), &step.name)?;
    if definition.number_of(&step.name) != Some(number) {
        let reason = format!("expected a name of its own, but another step is called {:?} too; rename one", step.name);
        return Err(invalid(&field("name"), reason));
    }
    optional_name(&field("queue"), &step.queue)?;
    optional_name(&field("undo"), &step.undo)?;
    text(&field("status"), &step.status)?;
    publish(&field("publish"), &step.publish)?;
    for after in step.after.iter().flat_map(|after| &after.steps) {
        if *after == step.name {
            let reason = format!("expected other steps, but {after:?} is this one; remove it");
            return Err(invalid(&field("after"), reason));
        }
        if definition.number_of(after).is_none() {
            let known: Vec<&str> = definition.steps.iter().map(|step| step.name.as_str()).collect();
            let reason =
                format!("expected names of steps, but there is no {after:?}; the steps are {}", known.join(", "));
            return Err(invalid(&field("after"), reason));
        }
        if let Some(inner) = definition.steps.iter().find(|other| other.name == *after && !other.parent.is_empty()) {
            let reason = format!("expected outer steps, but {after:?} is an inner step; name {:?}", inner.parent);
            return Err(invalid(&field("after"), reason));
        }
    }
    Ok(())
}

/// Checks that a step is of one kind, and has no field of another one.
fn kind(step: &SagaStep, field: &impl Fn(&str) -> String) -> Checked {
    let (has_queue, has_worker_or_signal) = (step.kind() == StepKind::Queue, step.kind().has_output());
    if has_queue && step.signal {
        let reason = "expected a queue or a signal, but there are both; make two steps of it";
        return Err(invalid(&field("signal"), reason));
    }
    if step.wait_ms > 0 && has_worker_or_signal {
        let reason = "expected a pause alone, but the step has a queue or a signal too; make two steps of it";
        return Err(invalid(&field("wait"), reason));
    }
    if !step.undo.is_empty() && !has_queue {
        let reason = "expected an undo only beside a queue, but this step sends nothing that could be undone; put the undo \
                      on the step that asks for this";
        return Err(invalid(&field("undo"), reason));
    }
    if step.window_ms > 0 && !has_worker_or_signal {
        let reason =
            "expected a window only beside a queue or a signal, but this step waits for neither; remove the window";
        return Err(invalid(&field("window"), reason));
    }
    if step.optional && !has_worker_or_signal {
        let reason = "expected a step with a queue or a signal, but this one can't fail; remove `optional`";
        return Err(invalid(&field("optional"), reason));
    }
    if step.optional && step.pivot {
        let reason = "expected a pivot that must succeed, but it is optional; remove one of both";
        return Err(invalid(&field("optional"), reason));
    }
    if !step.key.is_empty() && !has_queue {
        let reason =
            "expected a key only beside a queue, but this step sends no message; put the key on a step with a queue";
        return Err(invalid(&field("key"), reason));
    }
    match &step.retry {
        Some(_) if !has_queue => {
            let reason = "expected a retry policy only beside a queue, but this step has none; remove the policy";
            Err(invalid(&field("retry"), reason))
        }
        Some(retry) => enqueue::check_retry(&field("retry"), retry),
        None => Ok(()),
    }
}

fn times(step: &SagaStep, field: &impl Fn(&str) -> String) -> Checked {
    time(&field("window"), Some(step.window_ms).filter(|window| *window > 0))?;
    settings::check_range(&field("wait"), Some(step.wait_ms), 0, limits::SAGA_TIME_MAX_MS)
}

/// Checks the order of the steps, and what depends on it.
fn order(definition: &SagaDefinition, graph: &Graph) -> Checked {
    if let Some(step) = graph.all.iter().find(|step| graph.before(*step).has(*step)) {
        let in_circle = graph.before(step) & graph.behind(step);
        let reason = format!(
            "expected steps that come one after the other, but these wait for each other: {}; remove one `after`",
            named(definition, in_circle)
        );
        return Err(invalid(&definition.field(step, "after"), reason));
    }
    if let Some(second) = graph.pivot.iter().nth(1) {
        let reason = format!("expected one pivot, but these are pivots: {}; keep one", named(definition, graph.pivot));
        return Err(invalid(&definition.field(second, "pivot"), reason));
    }
    let (after, all) = (graph.after_pivot(), graph.all);
    let before = graph.pivot.iter().fold(Steps::NONE, |steps, pivot| steps | graph.before(pivot));
    let beside = all.without(before | graph.pivot | after);
    if let Some(step) = beside.iter().next().filter(|_| !graph.pivot.is_empty()) {
        let reason = format!(
            "expected each step before or after the pivot {}, but this one is beside it; name it in an `after`, or give it one",
            named(definition, graph.pivot)
        );
        return Err(invalid(&definition.field(step, "after"), reason));
    }
    if let Some(step) = (graph.undoable & (graph.pivot | after)).iter().next() {
        let reason = "expected none, since nothing is undone at or after the pivot, but there is one; remove it";
        let step = graph.chain(step).and_then(|chain| chain.undoable.iter().next()).unwrap_or(step);
        return Err(invalid(&definition.field(step, "undo"), reason));
    }
    let deadline = definition.deadline_ms;
    let is_after = |step: u32| after.has(graph.each_of(step).unwrap_or(step));
    for (number, step) in (0u32..).zip(&definition.steps).filter(|(number, _)| !is_after(*number)) {
        for (field, time) in [("window", step.window_ms), ("wait", step.wait_ms)] {
            if time > deadline {
                let reason = format!(
                    "expected at most the saga's deadline, {deadline} ms, but got {time}; shorten it, or move the deadline"
                );
                return Err(invalid(&definition.field(number, field), reason));
            }
        }
    }
    Ok(())
}

fn named(definition: &SagaDefinition, steps: Steps) -> String {
    let names = steps.iter().filter_map(|step| definition.step(step)).map(|step| step.name.as_str());
    names.collect::<Vec<_>>().join(", ")
}

fn name(field: &str, name: &str) -> Checked {
    QueueName::parse(name).map(drop).map_err(|e| invalid(field, e.to_string()))
}

fn optional_name(field: &str, text: &str) -> Checked {
    if text.is_empty() { Ok(()) } else { name(field, text) }
}

/// Checks the topic of an event.
fn publish(field: &str, topic: &str) -> Checked {
    if topic.is_empty() {
        return Ok(());
    }
    TopicName::parse(topic).map(drop).map_err(|e| invalid(field, e.to_string()))
}

fn text(field: &str, text: &str) -> Checked {
    let (len, most) = (text.len(), limits::FIELD_BYTES);
    if len > most { Err(invalid(field, format!("expected at most {most} bytes, but got {len}"))) } else { Ok(()) }
}

fn time(field: &str, ms: Option<u64>) -> Checked {
    settings::check_range(field, ms, limits::SAGA_TIME_MIN_MS, limits::SAGA_TIME_MAX_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_no_control_characters() {
        let of = |id: &str| {
            key(&SagaKey { namespace: "shop".into(), definition: "order".into(), id: id.into(), shadow: false })
        };
        assert_eq!(of("Bestellung 7|ä"), Ok(()));
        for id in ["o-7\n", "o\0-7", "\u{1b}[2J"] {
            let Err(Rejection::Invalid(invalid)) = of(id) else { panic!("expected {id:?} to be refused") };
            assert!(invalid.reason.contains("no control characters"), "{}", invalid.reason);
        }
    }
}
