//! Definitions of sagas in a file, and how they differ from those of the server.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use ticketrail_client::saga::Definition;
use ticketrail_input::Mistake;
use ticketrail_input::document::{self, Node};

use super::{Action, Change, Difference, compare};
use crate::saga_file::SagaFile;
use crate::saga_file::table::{SagaTable, StepTable};

/// The definitions of a file, by name.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Sagas(pub(super) BTreeMap<String, SagaFile>);

impl Serialize for Sagas {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, file)| (name, SagaTable::of(&file.definition))))
    }
}

/// Serde only notes that the section is there. [`Sagas::read`] reads it, and keeps the lines.
impl<'de> Deserialize<'de> for Sagas {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<String, IgnoredAny>::deserialize(deserializer).map(|_| Self::default())
    }
}

impl Sagas {
    /// The section `sagas` of a table. `None`: it has none.
    pub(super) fn read(table: &Node) -> Result<Option<Self>, Mistake> {
        let Some(document::Value::Table(entries)) = table.entry("sagas").map(|entry| &entry.node.value) else {
            return Ok(None);
        };
        let read = entries.iter().map(|entry| Ok((entry.key.clone(), SagaFile::named(entry)?)));
        read.collect::<Result<_, _>>().map(|sagas| Some(Self(sagas)))
    }

    /// The definitions of the server, as a file has them. `None`: there are none.
    pub(super) fn of(found: &[Definition]) -> Option<Self> {
        let files = found.iter().map(|definition| (definition.name().to_owned(), SagaFile::from(definition.clone())));
        (!found.is_empty()).then(|| Self(files.collect()))
    }
}

/// The change that turns the definition that was found into the wanted one.
pub(super) fn change(namespace: &str, found: Option<&Definition>, file: &SagaFile) -> Option<Change> {
    let (found, wanted) = (found.map(SagaTable::of), SagaTable::of(&file.definition));
    if found.as_ref() == Some(&wanted) {
        return None;
    }
    let settings = ["deadline", "retention", "id_retention", "events", "cancelled", "review", "search"];
    let mut differences = compare::differences(&settings, found.as_ref(), &wanted);
    let (from, to) = (found.as_ref().map(|found| names(&found.steps)), Some(names(&wanted.steps)));
    if from != to {
        differences.push(Difference { setting: "steps", from, to });
    }
    if let Some(found) = &found {
        let before = |step: &StepTable| found.all_steps().find(|before| before.name == step.name);
        differences.extend(wanted.all_steps().filter_map(|step| step_difference(before(step), step)));
    }
    let action = Action::PutSaga { file: Box::new(file.clone()), is_new: found.is_none() };
    Some(Change { action, namespace: namespace.to_owned(), differences })
}

/// The names of steps in their order, such as `[lines [reserve, wrap], pay]`.
fn names(steps: &[StepTable]) -> String {
    let name = |step: &StepTable| match step.steps.as_slice() {
        [] => step.name.clone(),
        inner => format!("{} {}", step.name, names(inner)),
    };
    format!("[{}]", steps.iter().map(name).collect::<Vec<_>>().join(", "))
}

/// The keys in which a step differs. Its inner steps are compared by themselves.
fn step_difference(found: Option<&StepTable>, wanted: &StepTable) -> Option<Difference> {
    let (before, after) = (compare::keys(found), compare::keys(Some(wanted)));
    let own = |keys: &Map<String, Value>, other: &Map<String, Value>| {
        let mut keys = keys.clone();
        keys.retain(|key, value| key != "name" && key != "steps" && other.get(key) != Some(value));
        keys
    };
    let (from, to) = (own(&before, &after), own(&after, &before));
    let text = |keys: Map<String, Value>| match keys.is_empty() {
        true => wanted.name.clone(),
        false => format!("{} {}", wanted.name, compare::text(&Value::Object(keys))),
    };
    (from != to).then(|| Difference { setting: "step", from: found.map(|_| text(from)), to: Some(text(to)) })
}
