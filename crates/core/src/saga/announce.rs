//! The events of a saga that others can subscribe to. Each step with a `publish` that is done comes here, and each saga that has
//! been undone.
//!
//! An event that cannot be published never stops its saga. The timeline says so.
//!
//! A subscriber may take an event for the outcome, so a marked saga [holds](crate::saga::lost_calls) those of its steps until it goes on.

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::limits;
use crate::query::SagaEventKind;
use crate::refs::TopicRef;
use crate::rejection::Rejection;
use crate::saga::instance::Instance;
use crate::saga::timeline::Why;
use crate::saga::{message, repeated_starts};
use crate::state::Txn;
use crate::topic::publish;
use crate::topic::publish::Publish;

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
    // A restore can put many steps into one change that the earlier cluster has ended one by one.
    let is_behind = !saga.record.held_events.is_empty() || (saga.record.restored.is_some() && is_full(saga));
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
    publish(txn, saga, STEP_DONE, event)
}

/// Publishes the held events in their order, as many as this change has room for.
pub(crate) fn release(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    if saga.record.held_events.len() > std::mem::take(&mut saga.announced.newly_held) {
        saga.restart_windows(txn)?;
    }
    while !saga.record.held_events.is_empty() && !is_full(saga) {
        let event = saga.record.held_events.remove(0);
        publish(txn, saga, STEP_DONE, event)?;
    }
    Ok(())
}

/// Whether this change has no room for another event.
pub(crate) fn is_full(saga: &Instance) -> bool {
    !saga.announced.has_room_for(saga.record.input_bytes)
}

/// Drops the held events of a saga that compensates.
pub(crate) fn drop_held(txn: &Txn<'_>, saga: &mut Instance) {
    for Announcement { topic, step, .. } in std::mem::take(&mut saga.record.held_events) {
        let number = saga.definition.number_of(&step).map(Into::into);
        saga.note(txn, SagaEventKind::NotPublished, number, Why { code: "dropped", text: &topic });
    }
}

/// The saga has been undone.
pub(crate) fn cancelled(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    let topic = saga.definition.cancelled.as_ref().map(|end| end.publish.clone()).unwrap_or_default();
    if topic.is_empty() || saga.record.key.shadow {
        return Ok(());
    }
    let status = saga.status()?;
    publish(txn, saga, CANCELLED, Announcement { topic, step: String::new(), status })
}

/// Publishes an event with the saga's input as its payload.
fn publish(txn: &mut Txn<'_>, saga: &mut Instance, event_type: &str, event: Announcement) -> Result<(), Fault> {
    let Announcement { topic, step, status } = event;
    let number = saga.definition.number_of(&step).map(Into::into);
    if is_full(saga) {
        saga.note(txn, SagaEventKind::NotPublished, number, Why { code: "too_many_at_once", text: &topic });
        return Ok(());
    }
    let key = saga.record.key.clone();
    let tags = [("definition", key.definition), ("status", status), ("step", step)];
    let mut event = message::input(txn, saga.number, &saga.record)?;
    event.r#type = event_type.to_owned();
    event.correlation_id.clone_from(&key.id);
    event.tags =
        tags.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value)).collect();
    let bytes = event.size();
    let topic_ref = TopicRef { namespace: key.namespace, name: topic.clone() };
    let mut part = Publish { topic: Some(topic_ref), aggregate_id: key.id, message: Some(event), ..Publish::default() };
    if repeated_starts::may_repeat_saga(txn, &saga.record) {
        repeated_starts::mark_published(txn, &mut part)?;
    }
    // No bound refuses it: the saga would not publish it again.
    match publish::run(txn, &part, true) {
        Ok(published) => {
            let copies = usize::try_from(published.copies).unwrap_or(usize::MAX);
            saga.announced.copies = saga.announced.copies.saturating_add(copies);
            saga.announced.bytes = saga.announced.bytes.saturating_add(bytes);
        }
        Err(Error::Rejected(why)) => {
            let code = if matches!(why, Rejection::TopicNotFound(_)) { "topic_not_found" } else { "refused" };
            saga.note(txn, SagaEventKind::NotPublished, number, Why { code, text: &topic });
        }
        Err(Error::Fault(fault)) => return Err(fault),
    }
    Ok(())
}
