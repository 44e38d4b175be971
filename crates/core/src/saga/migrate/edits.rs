//! All that differs between versions of a definition, apart from `search` and `id_retention`, which change nothing that a saga does.

use super::{Versions, record};
use crate::saga::definition::{SagaDefinition, SagaStep};

/// The names of what differs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct Edits {
    /// The first steps that are added, removed, changed, reordered, or moved in the text.
    #[prost(string, repeated, tag = "1")]
    pub steps: Vec<String>,
    /// The other fields, as a file names them.
    #[prost(string, repeated, tag = "2")]
    fields: Vec<String>,
}

impl Edits {
    /// Adds the differences between two more versions.
    pub(super) fn add(&mut self, versions: &Versions) {
        let (source, target) = (&*versions.source.definition, &*versions.target.definition);
        let is_edited = |step: &&SagaStep| source.step_named(&step.name) != target.step_named(&step.name);
        let edited = source.steps.iter().chain(&target.steps).filter(is_edited).map(|step| &step.name);
        // A plan has the `after` of its steps only in its graph.
        let has_moved = |step| {
            let number = versions.numbers.step(step);
            number.is_some_and(|new| versions.changes_line(step, new) || versions.changes_place(step, new))
        };
        let moved = (0u32..).zip(&source.steps).filter(|(step, _)| has_moved(*step)).map(|(_, step)| &step.name);
        record::add_names(&mut self.steps, edited.chain(moved));

        let SagaDefinition {
            deadline_ms,
            cancelled,
            review,
            retention_ms,
            events,
            name: _,
            steps: _,
            search: _,
            id_retention_ms: _,
        } = source;
        for (field, differs) in [
            ("deadline", *deadline_ms != target.deadline_ms),
            ("cancelled", *cancelled != target.cancelled),
            ("review", *review != target.review),
            ("retention", *retention_ms != target.retention_ms),
            ("events", *events != target.events),
        ] {
            if differs && !self.fields.iter().any(|known| known == field) {
                self.fields.push(field.to_owned());
            }
        }
    }

    /// The same for people. `None`: nothing differs.
    pub(super) fn describe(&self) -> Option<String> {
        let fields = self.fields.iter().map(|field| format!("`{field}`"));
        let parts = Vec::from_iter(fields.chain(record::list_names(&self.steps)));
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}
