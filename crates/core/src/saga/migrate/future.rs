//! What a saga has yet to do, and where the target would do something else. All numbers are those of the version that it leaves.

use super::Versions;
use super::foresight::Reader;
use super::past::Decision;
use super::stage::Stage;
use crate::fault::Fault;
use crate::saga::at::{At, Item};
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::steps::Steps;

/// A step that is not done, and that may go otherwise in the target.
pub(super) struct FutureChange {
    pub name: String,
    /// If it is an inner step of a list that has begun: that list, and its own number.
    in_list: Option<(u32, u32)>,
    pub how: Difference,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Difference {
    /// Only the target has it.
    Added,
    /// One version may leave out work that the other does.
    Switched,
    /// Any other, such as its queue or its place.
    Altered,
}

impl Reader<'_, '_> {
    pub(super) fn future_changes(&mut self, decisions: &[Decision]) -> Result<Vec<FutureChange>, Fault> {
        let Versions { source, target, numbers } = self.versions;
        let (done, mut changes) = (self.saga.record.marks().done, Vec::new());
        for (step, old) in (0u32..).zip(&source.definition.steps) {
            let list = source.graph.each_of(step);
            let in_list = list.filter(|each| self.saga.record.each(*each).is_some()).map(|each| (each, step));
            if !done.has(list.unwrap_or(step))
                && (in_list.is_some() || !self.skips_list_of(source, step)?)
                && let Some(how) = self.difference(step.into(), decisions)?
            {
                changes.push(FutureChange { name: old.name.clone(), in_list, how });
            }
        }
        let kept = numbers.steps(Steps::first(source.definition.steps.len()));
        for (step, new) in (0u32..).zip(&target.definition.steps).filter(|(step, _)| !kept.has(*step)) {
            let is_left_out = target.graph.each_of(step).is_some_and(|each| numbers.steps(done).has(each))
                || self.skips_list_of(target, step)?;
            let has_effect = new.kind() != StepKind::Immediate || !new.publish.is_empty() || !new.status.is_empty();
            if has_effect && !is_left_out && self.decide(target, step, None)? != Ok(false) {
                changes.push(FutureChange { name: new.name.clone(), in_list: None, how: Difference::Added });
            }
        }
        Ok(changes)
    }

    /// Whether a step is an inner one, and its list is certain to be skipped. If only one version skips it, the list itself is a change.
    fn skips_list_of(&mut self, plan: &Plan, step: u32) -> Result<bool, Fault> {
        plan.graph.each_of(step).map_or(Ok(false), |each| Ok(self.decide(plan, each, None)? == Ok(false)))
    }

    /// Whether a change applies to this item. Each item of a list takes its own branches.
    pub(super) fn affects(&mut self, change: &FutureChange, item: Item, decisions: &[Decision]) -> Result<bool, Fault> {
        let Some((each, step)) = change.in_list.filter(|(each, _)| *each == item.each) else { return Ok(true) };
        let is_open = self.saga.record.each(each).is_some_and(|each| each.open.contains(&item.index));
        Ok(is_open && self.difference(At::inner(step, item), decisions)?.is_some())
    }

    /// How the target differs in what is left of a step. An inner step without an item stands for all items.
    fn difference(&mut self, at: At, decisions: &[Decision]) -> Result<Option<Difference>, Fault> {
        let Versions { source, target, .. } = self.versions;
        let Some(old) = source.definition.step(at.step) else { return Ok(None) };
        let Some((number, new)) = self.versions.in_target(at.step) else {
            let how = if does_work(old) { Difference::Switched } else { Difference::Altered };
            return Ok((self.decide(source, at.step, at.item)? != Ok(false)).then_some(how));
        };
        let stage =
            decisions.iter().find(|decision| decision.at == at).map_or(Stage::Pending, |decision| decision.stage);
        let is_altered = stage.future_differs(old, new) || (stage < Stage::Done && self.changes_place(at.step, number));
        let of_work =
            is_altered.then_some(if is_switched(old, new) { Difference::Switched } else { Difference::Altered });
        if stage != Stage::Pending {
            return Ok(of_work.map(|_| Difference::Altered));
        }
        if old.when == new.when && of_work.is_none() {
            return Ok(None);
        }
        Ok(match (self.decide(source, at.step, at.item)?, self.decide(target, number, at.item)?) {
            (Ok(false), Ok(false)) => None,
            (Ok(true), Ok(true)) => of_work,
            _ if old.when == new.when => of_work,
            _ => Some(Difference::Switched),
        })
    }

    /// Whether the target puts a step after other unfinished steps, or on another side of the pivot. `number` is its number there.
    fn changes_place(&self, step: u32, number: u32) -> bool {
        let Versions { source, target, numbers } = self.versions;
        let unfinished = Steps::first(source.definition.steps.len()).without(self.saga.record.marks().done);
        let before = numbers.steps(source.graph.visible_to(step) & unfinished);
        let side = |plan: &Plan, step| (plan.graph.pivot.has(step), plan.graph.is_after_pivot(step));
        target.graph.visible_to(number) & numbers.steps(unfinished) != before
            || side(source, step) != side(target, number)
    }
}

/// Whether one version of a step has work of a kind that the other lacks.
fn is_switched(old: &SagaStep, new: &SagaStep) -> bool {
    (old.kind(), &old.each, old.publish.is_empty()) != (new.kind(), &new.each, new.publish.is_empty())
}

/// Whether anything outside the saga depends on a step being carried out.
fn does_work(step: &SagaStep) -> bool {
    step.kind().has_output() || step.kind() == StepKind::Each || !step.publish.is_empty()
}
