//! A saga keeps its queue of events. A queue that the newest version no longer names *drains*: it goes on feeding the definition
//! until the sagas that had started by then have ended. That includes migrated ones, whose events may still be on their way.

use crate::fault::Error;
use crate::feature::Feature;
use crate::limits;
use crate::refs::QueueRef;
use crate::rejection::invalid;
use crate::saga::definition::SagaDefinition;
use crate::saga::definitions::{self, DefinitionRecord};
use crate::saga::events::binding;
use crate::state::Txn;

/// A queue that drains.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DrainingQueue {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The last version that named it.
    #[prost(uint32, tag = "2")]
    pub last_version: u32,
    /// Unfinished sagas that have had that version or an older one; never 0.
    #[prost(uint64, tag = "3")]
    pub unfinished: u64,
}

/// Binds the queue of the version `next`, which is about to become the newest of `record`. `before` is the previous version's queue.
pub(crate) fn rebind(
    txn: &mut Txn<'_>,
    namespace: &str,
    record: &mut DefinitionRecord,
    before: Option<&str>,
    next: &SagaDefinition,
) -> Result<(), Error> {
    let after = next.events.as_ref().map(|events| events.queue.as_str());
    let named = |name: &str| QueueRef { namespace: namespace.to_owned(), name: name.to_owned() };
    if before != after {
        match record.draining.iter().position(|queue| Some(queue.name.as_str()) == after) {
            Some(still_bound) => drop(record.draining.remove(still_bound)),
            None => after.map_or(Ok(()), |name| binding::bind(txn, named(name), &next.name))?,
        }
        match before {
            Some(name) if record.unfinished > 0 && txn.header.has(Feature::DrainingEventQueues) => {
                let (name, last_version, unfinished) = (name.to_owned(), record.newest, record.unfinished);
                record.draining.push(DrainingQueue { name, last_version, unfinished });
            }
            Some(name) => binding::unbind(txn, namespace, name),
            None => {}
        }
    }
    check(record, next)
}

fn check(record: &DefinitionRecord, next: &SagaDefinition) -> Result<(), Error> {
    if record.draining.len() > limits::SAGA_VERSIONS {
        let most = u64::try_from(limits::SAGA_VERSIONS).unwrap_or(u64::MAX);
        return Err(definitions::full("queues of events for older versions", most));
    }
    let of_steps = (0u32..).zip(&next.steps).flat_map(|(number, step)| {
        [(next.field(number, "queue"), &step.queue), (next.field(number, "undo"), &step.undo)]
    });
    for (field, name) in of_steps.chain(next.review.iter().map(|review| ("review.queue".to_owned(), &review.queue))) {
        if let Some(queue) = record.draining.iter().find(|queue| queue.name == *name) {
            let reason = format!(
                "expected a queue for workers, but {name:?} brings the events of unfinished sagas up to version {}; name another \
                 queue, or wait until they have ended",
                queue.last_version
            );
            return Err(invalid(&field, reason).into());
        }
    }
    Ok(())
}

/// Counts a saga that moves to the version `to`. `oldest` is the oldest version that it has had.
pub(crate) fn count_move(record: &mut DefinitionRecord, oldest: u32, to: u32) {
    for queue in record.draining.iter_mut().filter(|queue| (to..oldest).contains(&queue.last_version)) {
        queue.unfinished = queue.unfinished.saturating_add(1);
    }
}

/// Counts the end of a saga whose oldest version was this one. Returns the names of the queues that have drained with it, to be unbound.
pub(crate) fn count_end(record: &mut DefinitionRecord, version: u32) -> Vec<String> {
    for queue in record.draining.iter_mut().filter(|queue| version <= queue.last_version) {
        queue.unfinished = queue.unfinished.saturating_sub(1);
    }
    record.draining.extract_if(.., |queue| queue.unfinished == 0).map(|queue| queue.name).collect()
}
