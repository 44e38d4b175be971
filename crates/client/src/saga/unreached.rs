//! What a cancel by force does with the steps that a marked saga has not reached. The lost cluster may have done them.
//!
//! `rail` and the console both warn of them.

use std::collections::BTreeSet;

use super::{SagaInfo, StepState};

/// The type of the event with which a step begins.
const STARTED: &str = "step_started";

/// The names of unreached steps that have an undo.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unreached {
    /// Those that stay as they are.
    pub kept: BTreeSet<String>,
    /// Those of a saga that is halted as `undone`. The server takes them for unknown, and so undoes them.
    pub undone: BTreeSet<String>,
}

impl Unreached {
    /// Those of one saga. `is_list` answers for the steps that have an undo, or an inner step with one.
    pub fn of(saga: &SagaInfo, is_list: impl Fn(&str) -> Option<bool>) -> Self {
        let has_cause_undone = saga.halted_by.as_deref() == Some("undone");
        let mut found = Self::default();
        for step in saga.steps.iter().filter(|_| saga.marked) {
            let Some(is_list) = is_list(&step.name) else { continue };
            // A step at which the saga has halted may never have had a message.
            let is_halted = step.state == StepState::Stuck || (has_cause_undone && step.state == StepState::Unknown);
            let has_begun = saga.events.iter().any(|event| event.step == step.name && event.event_type == STARTED);
            if step.state == StepState::Pending || (is_halted && !has_begun) {
                let names = if has_cause_undone && !is_list { &mut found.undone } else { &mut found.kept };
                names.insert(step.name.clone());
            }
        }
        found
    }

    /// Adds those of another saga.
    pub fn add(&mut self, other: &Self) {
        self.kept.extend(other.kept.iter().cloned());
        self.undone.extend(other.undone.iter().cloned());
    }
}
