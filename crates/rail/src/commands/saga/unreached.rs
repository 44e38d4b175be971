//! Warns before a cancel by force of the steps that the lost cluster may have done, but this one has not reached.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ticketrail_client::Client;
use ticketrail_client::saga::{self, SagaInfo};

use crate::confirm::{Sure, confirm};
use crate::exit::Failure;
use crate::output;

/// Those of one definition's sagas.
#[derive(Default)]
pub(super) struct Unreached {
    /// For each version, the steps that have an undo, and whether each is a list.
    with_undo: BTreeMap<u32, BTreeMap<String, bool>>,
    steps: saga::Unreached,
    /// How many sagas keep a step.
    sagas: usize,
}

impl Unreached {
    /// Adds the steps of a saga, if it is marked.
    pub(super) async fn add(&mut self, client: &Client, saga: &SagaInfo) -> Result<(), Failure> {
        if !saga.marked {
            return Ok(());
        }
        if let Entry::Vacant(unknown) = self.with_undo.entry(saga.version) {
            let stored = client.admin().saga_definition_version(&saga.key.definition, saga.version).await?;
            let steps = stored.definition.into_proto().steps.into_iter();
            let steps = steps.filter(|step| step.steps.iter().chain([step]).any(|step| !step.undo.is_empty()));
            unknown.insert(steps.map(|step| (step.name, !step.steps.is_empty())).collect());
        }
        let found = saga::Unreached::of(saga, |name| self.with_undo.get(&saga.version)?.get(name).copied());
        self.sagas += usize::from(!found.kept.is_empty());
        self.steps.add(&found);
        Ok(())
    }

    /// Names the steps, if there are any.
    pub(super) fn warn(&self) {
        if !self.steps.undone.is_empty() {
            let steps = self.steps.undone.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            output::say(format!(
                "warning: a saga that is halted as `undone` also sends the undos of steps that it has not reached: {steps}. If one \
                 was made up for by hand, first create and pause its undo's queue, and then end it with `rail saga complete --undo`"
            ));
        }
        if self.sagas > 0 {
            let steps = self.steps.kept.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
            let of = if self.sagas == 1 { "one saga".to_owned() } else { format!("{} sagas", self.sagas) };
            output::say(format!(
                "warning: in {of}, these steps are not reached, and will not be undone: {steps}. If the lost cluster has done one, \
                 first record that with `rail saga complete`, step by step. The items of a list are undone all the \
                 same, unless it is in the output of a step that is not done"
            ));
        }
    }

    /// Names the steps, and asks whether to go on without their undos.
    pub(super) fn confirm(&self, sure: &Sure) -> Result<(), Failure> {
        self.warn();
        match (self.sagas, self.steps.undone.is_empty()) {
            (0, true) => Ok(()),
            (0, false) => confirm(sure, "Cancel, and send those undos?"),
            (1.., _) => confirm(sure, "Cancel without undoing them?"),
        }
    }
}
