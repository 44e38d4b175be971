//! A saga's past, and where the target disagrees with it. All numbers are those of the version that it leaves.

use super::Versions;
use super::foresight::Reader;
use super::progress::Progress;
use super::stage::Stage;
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::saga::at::At;
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;

/// A step whose condition will not be evaluated, or not again.
pub(super) struct Decision {
    pub at: At,
    pub stage: Stage,
    was_skipped: bool,
    was_given_up: bool,
}

/// The outer and inner steps that are decided. Those that are stuck on their condition or path, the `unreadable`, are not.
pub(super) fn decisions(saga: &Instance, progress: &Progress, unreadable: &[At]) -> Vec<Decision> {
    let record = &saga.record;
    let mut begun = vec![(None, progress.begun, record.marks())];
    for (item, marks) in &progress.items {
        let open = record.open.iter().filter(|open| open.item == Some(*item) && !record.is_halted_at(open.at()));
        begun.push((Some(*item), marks.ended() | open.map(|open| open.step).collect(), *marks));
    }
    let mut decisions = Vec::new();
    for (item, steps, marks) in begun {
        for at in steps.iter().map(|step| At { step, item }).filter(|at| !unreadable.contains(at)) {
            let stage = match at.step {
                step if Steps(record.early).has(step) => Stage::Early,
                step if marks.done.has(step) => Stage::Done,
                _ => Stage::UnderWay,
            };
            let (was_skipped, was_given_up) = (marks.skipped.has(at.step), marks.given_up.has(at.step));
            decisions.push(Decision { at, stage, was_skipped, was_given_up });
        }
    }
    decisions
}

impl Reader<'_, '_> {
    /// Whether the target's version of a step may have gone otherwise so far.
    pub(super) fn disagrees(&mut self, decision: &Decision) -> Result<bool, Fault> {
        let Decision { at, stage, was_skipped, was_given_up } = *decision;
        let Versions { source, target, .. } = self.versions;
        let Some((old, (number, new))) = source.definition.step(at.step).zip(self.versions.in_target(at.step)) else {
            return Ok(false);
        };
        if !was_skipped && stage.past_differs(old, new) {
            return Ok(true);
        }
        if old.when == new.when {
            return Ok(false);
        }
        Ok(match self.decide(target, number, at.item)? {
            // An empty list is skipped although it is wanted.
            Ok(true) if was_skipped && old.kind() == StepKind::Each => {
                !self.saga.list(self.txn, at.step)?.is_ok_and(|(_, items)| items.is_empty())
            }
            // It may have been stuck on its condition.
            Ok(true) if was_given_up => self.decide(source, at.step, at.item)? != Ok(true),
            answer => answer != Ok(!was_skipped),
        })
    }

    /// Whether a step has ended early, and its condition reads one that is still to come. Any change of the future may change its answer.
    pub(super) fn is_in_suspense(&mut self, decision: &Decision) -> Result<bool, Fault> {
        Ok(decision.stage == Stage::Early
            && self.decide(&self.versions.source, decision.at.step, None)? == Err(Undecided::NotKnown))
    }
}
