//! The events of a saga that others can subscribe to. Each step with a `publish` that is done comes here, and each saga that has
//! been undone.
//!
//! An event that cannot be published never stops its saga. The timeline says so. Events that do not fit their change *overflow*: they wait
//! in the saga's record, and a timer publishes them in the next entries, whatever has become of the saga.
//!
//! A subscriber may take an event for the outcome, so a marked saga [holds](crate::saga::lost_calls) those of its steps until it goes on.

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::query::SagaEventKind;
use crate::queue::index;
use crate::refs::TopicRef;
use crate::rejection::Rejection;
use crate::saga::definition::SagaDefinition;
use crate::saga::instance::{Instance, SagaRecord};
use crate::saga::timeline::Why;
use crate::saga::{definitions, message, repeated_starts};
use crate::state::Txn;
use crate::time::timer::Timer;
use crate::topic::publish;
use crate::topic::publish::Publish;
use crate::{keys, limits};

/// The type of the event when a step is done.
const STEP_DONE: &str = "saga.step_done";
/// The type of the event when a saga has been undone.
const CANCELLED: &str = "saga.cancelled";

/// What one change of a saga has published so far. One ack can end many steps, but its entry must not become too large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Announced {
    copies: usize,
    bytes: u64,
    /// How many of the held events this change has added.
    newly_held: usize,
}

impl Announced {
    fn has_room_for(self, bytes: u64) -> bool {
        let bytes = usize::try_from(self.bytes.saturating_add(bytes)).unwrap_or(usize::MAX);
        self.copies < limits::BATCH && bytes <= limits::BATCH_BYTES
    }
}

/// An event as it was when its step ended. No later step or migration changes it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Announcement {
    #[prost(string, tag = "1")]
    topic: String,
    /// The step's name; empty: the saga has been undone.
    #[prost(string, tag = "2")]
    step: String,
    #[prost(string, tag = "3")]
    status: String,
}

/// A step is done. A shadow publishes nothing.
pub(crate) fn done(txn: &mut Txn<'_>, saga: &mut Instance, step: u32) -> Result<(), Fault> {
    let definition = saga.step(step)?;
    if definition.publish.is_empty() || saga.record.key.shadow {
        return Ok(());
    }
    let is_halted = saga.record.halt_cause().is_some();
    let is_behind = !saga.record.held_events.is_empty();
    let is_held = txn.header.has(Feature::StepChecks) && (saga.is_proving() || is_halted || is_behind);
    // A step that sets no status leaves the saga with the one that it has. That of a halt is over when the event goes out.
    let status = match definition.status.as_str() {
        "" if is_held && is_halted => saga.status_by_steps()?.to_owned(),
        "" => saga.status()?,
        own => own.to_owned(),
    };
    let event = Announcement { topic: definition.publish.clone(), step: definition.name.clone(), status };
    if is_held {
        saga.record.held_events.push(event);
        saga.announced.newly_held = saga.announced.newly_held.saturating_add(1);
        return Ok(());
    }
    send(txn, saga, event)
}

/// Publishes the held events in their order.
pub(crate) fn release(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    if saga.record.held_events.len() > std::mem::take(&mut saga.announced.newly_held) {
        saga.restart_windows(txn)?;
    }
    std::mem::take(&mut saga.record.held_events).into_iter().try_for_each(|event| send(txn, saga, event))
}

/// Drops the held events of a saga that compensates.
pub(crate) fn drop_held(txn: &Txn<'_>, saga: &mut Instance) {
    for event in std::mem::take(&mut saga.record.held_events) {
        note_unpublished(txn, &mut saga.record, Some(&saga.definition), "dropped", &event);
    }
}

/// The saga has been undone.
pub(crate) fn cancelled(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    let topic = saga.definition.cancelled.as_ref().map(|end| end.publish.clone()).unwrap_or_default();
    if topic.is_empty() || saga.record.key.shadow {
        return Ok(());
    }
    let status = saga.status()?;
    send(txn, saga, Announcement { topic, step: String::new(), status })
}

/// Publishes an event now, or behind those that have overflowed.
fn send(txn: &mut Txn<'_>, saga: &mut Instance, event: Announcement) -> Result<(), Fault> {
    let Instance { number, record, definition, announced, .. } = saga;
    if !record.overflowed_events.is_empty() {
        record.overflowed_events.push(event);
    } else if announced.has_room_for(record.input_bytes) {
        publish(txn, *number, record, Some(definition), announced, event)?;
    } else if txn.header.has(Feature::OverflowedEvents) {
        record.overflowed_events.push(event);
        set_timer(txn, *number);
    } else {
        note_unpublished(txn, record, Some(definition), "too_many_at_once", &event);
    }
    Ok(())
}

/// A timer that is due now could lie behind the last one that has fired.
fn set_timer(txn: &mut Txn<'_>, saga: u64) {
    index::set_timer(txn, Timer::SagaEvents { due: txn.header.cluster_ms.saturating_add(1), saga });
}

/// Publishes as many of the overflowed events as fit. If the saga has ended, its definition may be gone.
pub(crate) fn fire(txn: &mut Txn<'_>, saga: u64) -> Result<(), Fault> {
    let mut record: SagaRecord = txn.existing("a saga", &keys::saga(saga))?;
    let definition = definitions::plan(txn, record.definition, record.version)?.map(|plan| plan.definition);
    let mut announced = Announced::default();
    while !record.overflowed_events.is_empty() && announced.has_room_for(record.input_bytes) {
        let event = record.overflowed_events.remove(0);
        publish(txn, saga, &mut record, definition.as_deref(), &mut announced, event)?;
        if txn.is_nearly_full() {
            break;
        }
    }
    if !record.overflowed_events.is_empty() {
        set_timer(txn, saga);
    }
    txn.put(keys::saga(saga), &record);
    Ok(())
}

/// Publishes an event with the saga's input as its payload.
fn publish(
    txn: &mut Txn<'_>,
    saga: u64,
    record: &mut SagaRecord,
    definition: Option<&SagaDefinition>,
    announced: &mut Announced,
    event: Announcement,
) -> Result<(), Fault> {
    let key = record.key.clone();
    let tags = [("definition", key.definition), ("status", event.status.clone()), ("step", event.step.clone())];
    let mut content = message::input(txn, saga, record)?;
    content.r#type = if event.step.is_empty() { CANCELLED } else { STEP_DONE }.to_owned();
    content.correlation_id.clone_from(&key.id);
    content.tags =
        tags.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value)).collect();
    let bytes = content.size();
    let topic = TopicRef { namespace: key.namespace, name: event.topic.clone() };
    let mut part = Publish { topic: Some(topic), aggregate_id: key.id, message: Some(content), ..Publish::default() };
    if repeated_starts::may_repeat_saga(txn, record) {
        repeated_starts::mark_published(txn, &mut part)?;
    }
    // No bound refuses it: the saga would not publish it again.
    match publish::run(txn, &part, true) {
        Ok(published) => {
            let copies = usize::try_from(published.copies).unwrap_or(usize::MAX);
            announced.copies = announced.copies.saturating_add(copies);
            announced.bytes = announced.bytes.saturating_add(bytes);
        }
        Err(Error::Rejected(why)) => {
            let code = if matches!(why, Rejection::TopicNotFound(_)) { "topic_not_found" } else { "refused" };
            note_unpublished(txn, record, definition, code, &event);
        }
        Err(Error::Fault(fault)) => return Err(fault),
    }
    Ok(())
}

fn note_unpublished(
    txn: &Txn<'_>,
    record: &mut SagaRecord,
    definition: Option<&SagaDefinition>,
    code: &str,
    event: &Announcement,
) {
    let step = definition.and_then(|definition| definition.number_of(&event.step)).map(Into::into);
    record.note(txn, SagaEventKind::NotPublished, step, Why { code, text: &event.topic });
}
