//! What a saga has yet to do, and where the target would do something else. All numbers are those of the version that it leaves.

use super::Versions;
use super::foresight::Reader;
use super::past::{Decision, review_terms};
use super::stage::{FUTURE, Stage};
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::steps::Steps;

/// What may go otherwise in the target. An inner step stands for all items.
#[derive(Default)]
pub(super) struct FutureChanges {
    pub steps: Steps,
    /// Those of them that have not begun, and for which one version may leave out work that the other does.
    pub switched: Steps,
    /// The names of the added steps, and of the other parts of the definition that differ.
    pub others: Vec<String>,
}

impl Reader<'_, '_> {
    pub(super) fn future_changes(&mut self, decisions: &[Decision]) -> Result<FutureChanges, Fault> {
        let Versions { source, target, .. } = self.versions;
        let steps = decisions.iter().filter(|known| known.edits.has(FUTURE)).map(|known| known.at.step).collect();
        let mut changes = FutureChanges { steps, ..FutureChanges::default() };
        if self.saga.phase()? == SagaPhase::Running {
            let outer = decisions.iter().filter(|known| known.at.item.is_none()).map(|known| known.at.step).collect();
            self.add_pending(&mut changes, outer)?;
            changes.others = self.added_steps()?;
            let events = |plan: &Plan| plan.definition.events.clone().map(|events| (events.queue, events.cancel));
            changes.others.extend((events(source) != events(target)).then(|| "`events`".to_owned()));
            let has_other_review = review_terms(&source.definition) != review_terms(&target.definition);
            changes.others.extend(has_other_review.then(|| "`review`".to_owned()));
        }
        let has_other_end = source.definition.cancelled != target.definition.cancelled;
        changes.others.extend(has_other_end.then(|| "`cancelled`".to_owned()));
        Ok(changes)
    }

    /// Adds the steps of the source that have not begun, or not for all items. `decided` are the outer steps that have.
    fn add_pending(&mut self, changes: &mut FutureChanges, decided: Steps) -> Result<(), Fault> {
        let Versions { source, target, .. } = self.versions;
        for (step, old) in (0u32..).zip(&source.definition.steps) {
            let is_pending = match source.graph.each_of(step) {
                None => !decided.has(step),
                Some(each) if decided.has(each) => !self.saga.record.marks().done.has(each),
                Some(_) => !self.skips_list_of(source, step)?,
            };
            let is_switched = match self.versions.in_target(step) {
                _ if !is_pending => continue,
                None if !old.signal && self.decide(source, step, None)? == Ok(false) => continue,
                None => does_work(old) && self.decide(source, step, None)? != Ok(false),
                Some((number, new)) => {
                    let is_edited = self.edit_times(step, Stage::Pending, FUTURE).has(FUTURE);
                    if old.when == new.when && !is_edited {
                        continue;
                    }
                    match (self.decide(source, step, None)?, self.decide(target, number, None)?) {
                        // A signal that comes early is not skipped.
                        (Ok(false), Ok(false)) if is_edited && (old.signal || new.signal) => false,
                        (Ok(false), Ok(false)) => continue,
                        (Ok(true), Ok(true)) if !is_edited => continue,
                        (Ok(true), Ok(true)) => has_other_kind(old, new),
                        _ => old.when != new.when || has_other_kind(old, new),
                    }
                }
            };
            changes.steps.insert(step);
            changes.switched |= Steps::of(step).filter(|_| is_switched);
        }
        Ok(())
    }

    /// The names of the steps that only the target has, and may carry out.
    pub(super) fn added_steps(&mut self) -> Result<Vec<String>, Fault> {
        let Versions { source, target, numbers } = self.versions;
        let kept = numbers.steps(Steps::first(source.definition.steps.len()));
        let (done, mut added) = (numbers.steps(self.saga.record.marks().done), Vec::new());
        for (step, new) in (0u32..).zip(&target.definition.steps).filter(|(step, _)| !kept.has(*step)) {
            let is_left_out =
                target.graph.each_of(step).is_some_and(|each| done.has(each)) || self.skips_list_of(target, step)?;
            let has_effect = new.kind() != StepKind::Immediate || !new.publish.is_empty() || !new.status.is_empty();
            if has_effect && !is_left_out && (new.signal || self.decide(target, step, None)? != Ok(false)) {
                added.push(new.name.clone());
            }
        }
        Ok(added)
    }

    /// Whether a step is an inner one, and its list is certain to be skipped. If only one version skips it, the list itself is a change.
    fn skips_list_of(&mut self, plan: &Plan, step: u32) -> Result<bool, Fault> {
        plan.graph.each_of(step).map_or(Ok(false), |each| Ok(self.decide(plan, each, None)? == Ok(false)))
    }
}

/// Whether one version of a step has work of a kind that the other lacks.
fn has_other_kind(old: &SagaStep, new: &SagaStep) -> bool {
    (old.kind(), &old.each, old.publish.is_empty()) != (new.kind(), &new.each, new.publish.is_empty())
}

/// Whether anything outside the saga depends on a step being carried out.
fn does_work(step: &SagaStep) -> bool {
    step.kind().has_output() || step.kind() == StepKind::Each || !step.publish.is_empty()
}
