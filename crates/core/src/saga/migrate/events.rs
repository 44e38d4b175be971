//! The events that two versions publish differently. Subscribers are chosen by topic and by tags, so others may get such an event.

use crate::saga::definition::{SagaDefinition, SagaStep};

/// The name of the event of a saga that has been undone.
pub(super) const CANCELLED: &str = "cancelled.publish";

/// All that decides whether an event is published, and who gets it.
#[derive(PartialEq, Eq)]
struct Event<'a> {
    step: &'a str,
    when: &'a str,
    topic: &'a str,
    status: Status<'a>,
}

#[derive(PartialEq, Eq)]
enum Status<'a> {
    Own(&'a str),
    /// That of the review, or else of the last of these steps that is done: each with its name, its condition and its status.
    Inherited(&'a str, Vec<[&'a str; 3]>),
}

/// The names of the events that are added, removed or changed.
pub(super) fn changed(source: &SagaDefinition, target: &SagaDefinition) -> Vec<String> {
    let (old, new) = (events(source), events(target));
    let differs = |event: &&Event<'_>| !old.contains(event) || !new.contains(event);
    old.iter().chain(&new).filter(differs).map(|event| event.step.to_owned()).collect()
}

fn events(definition: &SagaDefinition) -> Vec<Event<'_>> {
    let of_steps = definition.steps.iter().map(|step| [&*step.name, &step.when, &step.publish, &step.status]);
    let of_end = definition.cancelled.iter().map(|end| [CANCELLED, "", &end.publish, &end.status]);
    let published = of_steps.chain(of_end).filter(|[_, _, topic, _]| !topic.is_empty());
    published.map(|[step, when, topic, own]| Event { step, when, topic, status: status(definition, own) }).collect()
}

fn status<'a>(definition: &'a SagaDefinition, own: &'a str) -> Status<'a> {
    if !own.is_empty() {
        return Status::Own(own);
    }
    let sets_status = |step: &&SagaStep| !step.status.is_empty();
    let steps = definition.steps.iter().filter(sets_status).map(|step| [&*step.name, &step.when, &step.status]);
    Status::Inherited(definition.review.as_ref().map_or("", |review| &review.status), steps.collect())
}
