//! A queue is bound to a definition if and only if the newest version of that definition names it in `events`, or it drains
//! for older sagas that are not finished.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{number, read};
use crate::keys;
use crate::refs::QueueRef;
use crate::saga::definition::SagaDefinition;
use crate::saga::definitions::DefinitionRecord;
use crate::saga::events::binding::{BindingRecord, binding_key};

/// The bindings, and the rows of definitions that they follow from.
#[derive(Default)]
pub(super) struct Bindings {
    rows: BTreeMap<Bytes, BindingRecord>,
    definitions: BTreeMap<Bytes, DefinitionRecord>,
    /// The name and the queue of each version that has `events`.
    fed: BTreeMap<(u64, u64), (String, String)>,
}

impl Bindings {
    /// Notes a row, if it is one of these.
    pub(super) fn read(&mut self, key: &Bytes, value: &Bytes) -> Result<(), String> {
        match key.first() {
            Some(b'5') => drop(self.rows.insert(key.clone(), read(key, value)?)),
            Some(b'A') => drop(self.definitions.insert(key.clone(), read(key, value)?)),
            Some(b'V') => {
                let SagaDefinition { name, events, .. } = read(key, value)?;
                let version = (number(key, 1)?, number(key, 0)?);
                self.fed.extend(events.map(|events| (version, (name, events.queue))));
            }
            Some(_) | None => {}
        }
        Ok(())
    }

    /// The name and the queue of a definition whose newest version has `events`.
    fn newest(&self, definition: &DefinitionRecord) -> Option<&(String, String)> {
        self.fed.get(&(definition.number, definition.newest.into()))
    }
}

pub(super) fn check(image: &super::Image) -> Result<(), String> {
    let bindings = &image.bindings;
    for (key, BindingRecord { queue, definition }) in &bindings.rows {
        let QueueRef { namespace, name } = queue;
        let record = bindings.definitions.get(keys::saga_definition(namespace, definition).as_slice());
        let named = record.and_then(|record| bindings.newest(record));
        let drains = record.is_some_and(|record| record.draining.iter().any(|queue| queue.name == *name));
        if *key != binding_key(queue) || named.is_some_and(|(_, queue)| queue == name) == drains {
            return Err(format!("the queue {queue:?} feeds {definition:?}, whose newest version names {named:?}"));
        }
    }
    let mut fed = bindings.definitions.values().filter_map(|record| bindings.newest(record)).count();
    for record in bindings.definitions.values() {
        for queue in &record.draining {
            let sagas = image.sagas.records.values().filter(|saga| saga.definition == record.number);
            let unfinished =
                sagas.filter(|saga| saga.oldest_version() <= queue.last_version && saga.forget_ms == 0).count();
            if unfinished == 0 || u64::try_from(unfinished) != Ok(queue.unfinished) {
                return Err(format!("{queue:?} drains for {unfinished} sagas"));
            }
            fed += 1;
        }
    }
    let (rows, counted) = (bindings.rows.len(), image.header.event_queues);
    if rows != fed || u64::try_from(rows) != Ok(counted) {
        return Err(format!(
            "{fed} definitions have events, but {rows} queues are bound and the header counts {counted}"
        ));
    }
    Ok(())
}
