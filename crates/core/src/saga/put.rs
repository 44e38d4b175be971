//! `PutSaga`: stores a definition.

use crate::fault::Error;
use crate::rejection::invalid;
use crate::reply::Answered;
use crate::saga::definition::SagaDefinition;
use crate::saga::definitions::{self, DefinitionRecord, VersionRecord};
use crate::saga::events::draining;
use crate::saga::migrate::lost_versions;
use crate::saga::{check, kept_keys};
use crate::state::Txn;
use crate::{keys, limits};

/// Stores a definition. If it differs from the newest version, it becomes the next one. Sagas that have started keep their
/// version until they are [migrated](crate::command::MigrateSaga), and its queue of events until they end.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PutSaga {
    /// The namespace.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The definition.
    #[prost(message, optional, tag = "2")]
    pub definition: Option<SagaDefinition>,
}

/// A definition is stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SagaStored {
    /// Its version, from 1.
    #[prost(uint32, tag = "1")]
    pub version: u32,
    /// Whether it equals the version that was there before.
    #[prost(bool, tag = "2")]
    pub unchanged: bool,
}

/// Carries out a `PutSaga`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &PutSaga) -> Result<Answered, Error> {
    let definition = command.definition.as_ref();
    let definition = definition.ok_or_else(|| invalid("definition", "expected a definition, but there is none"))?;
    check::namespace(&command.namespace)?;
    check::definition(definition)?;
    let (namespace, name) = (&command.namespace, &definition.name);
    let (mut record, events_before) = match definitions::find(txn, namespace, name)? {
        Some(mut record) => {
            let newest = definitions::version(txn, record.number, record.newest)?;
            if newest.as_ref() == Some(definition) {
                return Ok(Answered::SagaStored(SagaStored { version: record.newest, unchanged: true }));
            }
            if let Some(newest) = &newest {
                record.note_raise(txn, newest, definition);
            }
            (record, newest.and_then(|newest| newest.events))
        }
        None => (add(txn, definition)?, None),
    };
    kept_keys::check_definition(txn, namespace, definition)?;
    let queue_before = events_before.as_ref().map(|events| events.queue.as_str());
    draining::rebind(txn, namespace, &mut record, queue_before, definition)?;
    lost_versions::note_version(txn, &mut record, definition)?;
    record.newest = record.newest.saturating_add(1);
    let created_ms = txn.header.cluster_ms;
    record.versions.push(VersionRecord { version: record.newest, created_ms, sagas: 0 });
    for unused in definitions::drop_unused(&mut record) {
        txn.overlay.delete(keys::saga_version(record.number, unused));
    }
    if record.versions.len() > limits::SAGA_VERSIONS {
        return Err(definitions::full("versions", u64::try_from(limits::SAGA_VERSIONS).unwrap_or(u64::MAX)));
    }
    txn.put(keys::saga_version(record.number, record.newest), definition);
    txn.put(keys::saga_definition(namespace, name), &record);
    Ok(Answered::SagaStored(SagaStored { version: record.newest, unchanged: false }))
}

/// Gives a number to a new definition.
fn add(txn: &mut Txn<'_>, first: &SagaDefinition) -> Result<DefinitionRecord, Error> {
    if txn.header.saga_definitions >= limits::SAGA_DEFINITIONS {
        return Err(definitions::full("definitions", limits::SAGA_DEFINITIONS));
    }
    txn.header.saga_definitions = txn.header.saga_definitions.saturating_add(1);
    txn.header.last_saga_definition = txn.header.last_saga_definition.saturating_add(1);
    let mut record = DefinitionRecord { number: txn.header.last_saga_definition, ..DefinitionRecord::default() };
    record.note_deletion(txn, first);
    Ok(record)
}
