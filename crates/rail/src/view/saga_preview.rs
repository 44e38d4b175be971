//! Which steps of a definition an input would run.

use serde::Serialize;
use ticketrail_client::saga::StepPreview;

use super::saga_graph::GraphStep;
use crate::output::Row;

/// A step of the graph, and whether it would run.
#[derive(Debug, Serialize)]
pub(crate) struct PreviewLine<'a> {
    #[serde(flatten)]
    step: &'a GraphStep,
    /// `yes`, `no`, or `depends` on earlier steps.
    runs: &'static str,
    /// The length of its list, or how many items certainly run an inner step.
    items: Option<u32>,
}

impl<'a> PreviewLine<'a> {
    pub(crate) fn new(step: &'a GraphStep, previews: &[StepPreview]) -> Self {
        let preview = previews.iter().find(|preview| preview.name == step.step);
        let runs = match preview.and_then(|preview| preview.runs) {
            Some(true) => "yes",
            Some(false) => "no",
            None => "depends",
        };
        Self { step, runs, items: preview.and_then(|preview| preview.items) }
    }
}

impl Row for PreviewLine<'_> {
    const COLUMNS: &'static [&'static str] = &["PLACE", "STEP", "RUNS", "ITEMS", "WORK"];

    fn cells(&self) -> Vec<String> {
        let items = self.items.map(|items| items.to_string()).unwrap_or_default();
        vec![self.step.place.to_string(), self.step.label(), self.runs.to_owned(), items, self.step.work.clone()]
    }
}
