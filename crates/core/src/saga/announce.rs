//! The events of a saga that others can subscribe to. Each step with a `publish` that is done comes here, and each saga that has
//! been undone.
//!
//! An event never stops its saga. If it cannot be published, the timeline says so.

use crate::fault::{Error, Fault};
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
}

impl Announced {
    fn has_room_for(self, bytes: u64) -> bool {
        let bytes = usize::try_from(self.bytes.saturating_add(bytes)).unwrap_or(usize::MAX);
        self.copies < limits::BATCH && bytes <= limits::BATCH_BYTES
    }
}

/// A step is done.
pub(crate) fn done(txn: &mut Txn<'_>, saga: &mut Instance, step: u32) -> Result<(), Fault> {
    let definition = saga.step(step)?;
    let (topic, name, status) = (definition.publish.clone(), definition.name.clone(), definition.status.clone());
    // A step that sets no status leaves the saga with the one that it has.
    let status = if status.is_empty() { saga.status()? } else { status };
    publish(txn, saga, &topic, STEP_DONE, Some((step, &name)), status)
}

/// The saga has been undone.
pub(crate) fn cancelled(txn: &mut Txn<'_>, saga: &mut Instance) -> Result<(), Fault> {
    let Some(topic) = saga.definition.cancelled.as_ref().map(|end| end.publish.clone()) else { return Ok(()) };
    let status = saga.status()?;
    publish(txn, saga, &topic, CANCELLED, None, status)
}

/// Publishes an event with the saga's input as its payload. A shadow publishes nothing.
fn publish(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    topic: &str,
    event_type: &str,
    step: Option<(u32, &str)>,
    status: String,
) -> Result<(), Fault> {
    if topic.is_empty() || saga.record.key.shadow {
        return Ok(());
    }
    let number = step.map(|(number, _)| number.into());
    if !saga.announced.has_room_for(saga.record.input_bytes) {
        saga.note(txn, SagaEventKind::NotPublished, number, Why { code: "too_many_at_once", text: topic });
        return Ok(());
    }
    let key = saga.record.key.clone();
    let step = step.map(|(_, name)| name.to_owned()).unwrap_or_default();
    let tags = [("definition", key.definition), ("status", status), ("step", step)];
    let mut event = message::input(txn, saga.number, &saga.record)?;
    event.r#type = event_type.to_owned();
    event.correlation_id.clone_from(&key.id);
    event.tags =
        tags.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value)).collect();
    let bytes = event.size();
    let topic_ref = TopicRef { namespace: key.namespace, name: topic.to_owned() };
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
            saga.note(txn, SagaEventKind::NotPublished, number, Why { code, text: topic });
        }
        Err(Error::Fault(fault)) => return Err(fault),
    }
    Ok(())
}
