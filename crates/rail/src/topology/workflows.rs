//! The definitions and the schedules of one namespace together: a schedule may start a saga, and both use queues.

use std::collections::{BTreeMap, BTreeSet};

use super::sagas::{self, Sagas};
use super::schedules::{self, Schedules};
use super::{Action, Change, There};
use crate::saga_file::SagaFile;
use crate::saga_file::table::SagaTable;

/// What the files want. `None`: no file has that section, so none of its kind is pruned. Files from before these sections
/// existed must not delete what they could not name.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Workflows {
    pub(super) sagas: Option<BTreeMap<String, SagaFile>>,
    schedules: Option<Schedules>,
}

/// The deletions of a prune, and the queues that it must keep for what remains.
pub(super) struct Pruned {
    pub(super) deletions: Vec<Change>,
    /// The queues that are in use after the changes.
    pub(super) used: BTreeSet<String>,
    /// The queues that are in use until the files replace their definitions and schedules.
    pub(super) used_so_far: BTreeSet<String>,
}

impl Workflows {
    /// Adds the sections of a file.
    pub(super) fn add(
        &mut self,
        namespace: &str,
        sagas: Option<Sagas>,
        schedules: Option<Schedules>,
    ) -> Result<(), String> {
        let twice = |kind: &str, name: &str| format!("expected {kind} {namespace}/{name} once, but it is given twice");
        if let Some(Sagas(sagas)) = sagas {
            let wanted = self.sagas.get_or_insert_default();
            for (name, file) in sagas {
                if wanted.insert(name.clone(), file).is_some() {
                    return Err(twice("saga", &name));
                }
            }
        }
        if let Some(schedules) = schedules {
            let wanted = self.schedules.get_or_insert_default();
            for (name, table) in schedules {
                let table = table.checked().map_err(|wrong| format!("schedule {namespace}/{name}: {wrong}"))?;
                if wanted.insert(name.clone(), table).is_some() {
                    return Err(twice("schedule", &name));
                }
            }
        }
        Ok(())
    }

    /// Whether a file names a definition or a schedule, or has an empty section for them.
    pub(super) fn is_mentioned(&self) -> bool {
        self.sagas.is_some() || self.schedules.is_some()
    }

    /// The definitions to store, and then the schedules, which need them.
    pub(super) fn changes(&self, there: &There) -> Vec<Change> {
        let (namespace, found) = (&there.namespace.name, schedules::tables(&there.schedules));
        let sagas = self.sagas.iter().flatten().filter_map(|(name, file)| {
            sagas::change(namespace, there.sagas.iter().find(|found| found.name() == name), file)
        });
        let schedules = self.schedules.iter().flatten();
        sagas
            .chain(schedules.filter_map(|(name, table)| schedules::change(namespace, name, found.get(name), table)))
            .collect()
    }

    /// What a prune does with definitions and schedules.
    pub(super) fn pruned(&self, there: &There) -> Pruned {
        let (mut deletions, mut used, mut used_so_far) = (Vec::new(), there.used.clone(), BTreeSet::new());
        let found = schedules::tables(&there.schedules);
        let remaining = self.schedules.as_ref().unwrap_or(&found);
        for (name, table) in &found {
            if remaining.contains_key(name) {
                // The last run may have left a message in a queue that the schedule no longer names.
                used_so_far.extend(table.queues().cloned());
            } else {
                deletions.push(Action::DeleteSchedule { schedule: name.clone() });
            }
        }
        used.extend(remaining.values().flat_map(|table| table.queues().cloned()));
        for definition in &there.sagas {
            let name = definition.name();
            if self.sagas.as_ref().is_some_and(|wanted| wanted.contains_key(name)) {
                used_so_far.extend(SagaTable::of(definition).queues().cloned());
            } else if self.sagas.is_none() || remaining.values().any(|table| table.starts(name)) {
                used.extend(SagaTable::of(definition).queues().cloned());
            } else {
                deletions.push(Action::DeleteSaga { saga: name.to_owned() });
            }
        }
        for (_, file) in self.sagas.iter().flatten() {
            used.extend(SagaTable::of(&file.definition).queues().cloned());
        }
        let change = |action| Change { action, namespace: there.namespace.name.clone(), differences: Vec::new() };
        Pruned { deletions: deletions.into_iter().map(change).collect(), used, used_so_far }
    }
}
