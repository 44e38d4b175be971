//! A saga's messages have no tags and no group. So a step in a queue that takes its keys from those needs a `key`, or its messages would
//! pass every limit on keys. Whichever change would break this is refused.

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::queue::key::source::Source;
use crate::records::decode;
use crate::refs::QueueRef;
use crate::rejection::invalid;
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::definitions::{self, DefinitionRecord, VersionRecord};
use crate::state::Txn;
use crate::{keys, limits, namespace};

/// Checks a definition against the queues of its namespace.
pub(crate) fn check_definition(txn: &mut Txn<'_>, namespace: &str, definition: &SagaDefinition) -> Result<(), Error> {
    if !txn.header.has(Feature::KeptSagaKeys) {
        return Ok(());
    }
    for (number, step) in (0u32..).zip(&definition.steps).filter(|(_, step)| step.key.is_empty()) {
        for queue in queues(namespace, step) {
            let key_by = key_by(txn, &queue)?;
            if needs_own_key(&key_by) {
                let reason = format!(
                    "queue {:?} has key_by {key_by}, and a saga's messages have no tags and no group; give the step a `key`",
                    queue.name
                );
                return Err(invalid(&definition.field(number, "key"), reason).into());
            }
        }
    }
    Ok(())
}

/// Checks a new `key_by` against the definitions of a namespace. `gets_it` says which queues will have it.
pub(crate) fn check_source(
    txn: &Txn<'_>,
    namespace: &str,
    key_by: &str,
    gets_it: impl Fn(&QueueRef) -> Result<bool, Fault>,
) -> Result<(), Error> {
    if !needs_own_key(key_by) || !txn.header.has(Feature::KeptSagaKeys) {
        return Ok(());
    }
    let (from, to) = keys::prefix(&keys::saga_definition(namespace, ""));
    for (key, value) in txn.overlay.scan(&from, &to, usize::try_from(limits::SAGA_DEFINITIONS).unwrap_or(usize::MAX))? {
        let known: DefinitionRecord = decode("a saga's definition", &key, value)?;
        let may_run = |it: &&VersionRecord| it.version == known.newest || (it.sagas > 0 && known.unfinished > 0);
        for VersionRecord { version, .. } in known.versions.iter().rev().filter(may_run) {
            let SagaDefinition { name: saga, steps, .. } =
                definitions::version(txn, known.number, *version)?.unwrap_or_default();
            for step in steps.iter().filter(|step| step.key.is_empty()) {
                for queue in queues(namespace, step) {
                    if gets_it(&queue)? {
                        let reason = format!(
                            "step {:?} in version {version} of saga {saga:?} sends to queue {:?} without a `key`, and a saga's messages \
                             have no tags and no group; use header:NAME until that version is replaced and its sagas are gone",
                            step.name, queue.name
                        );
                        return Err(invalid("key_by", reason).into());
                    }
                }
            }
        }
    }
    Ok(())
}

/// The queues of a step and of its undo.
fn queues(namespace: &str, step: &SagaStep) -> impl Iterator<Item = QueueRef> {
    let names = [&step.queue, &step.undo].into_iter().filter(|name| !name.is_empty());
    names.map(|name| QueueRef { namespace: namespace.to_owned(), name: name.clone() })
}

/// The `key_by` that a queue has, or will inherit.
fn key_by(txn: &mut Txn<'_>, queue: &QueueRef) -> Result<String, Fault> {
    Ok(match txn.queue_id(queue)? {
        Some(id) => txn.existing_queue(id)?.config.settings.key_by().to_owned(),
        None => namespace::defaults(txn, &queue.namespace)?.0.key_by().to_owned(),
    })
}

fn needs_own_key(key_by: &str) -> bool {
    matches!(Source::parse(key_by), Some(Source::Tag(_) | Source::Group))
}
