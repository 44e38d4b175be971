//! A saga's past, and where the target disagrees with it. All numbers are those of the version that it leaves.

use super::foresight::Reader;
use super::progress::Progress;
use super::stage::{Stage, Time};
use super::{Versions, missed, undos};
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definition::StepKind;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;

/// A step whose condition will not be evaluated, or not again.
pub(super) struct Decision {
    pub at: At,
    pub stage: Stage,
    /// When its undo matters.
    pub undo: Time,
    was_given_up: bool,
}

/// The outer and inner steps that are decided. Those that are stuck on their condition or path, the `unreadable`, are not. A saga that
/// compensates has no use for those that have failed without an effect.
pub(super) fn decisions(saga: &Instance, progress: &Progress, unreadable: &[At]) -> Result<Vec<Decision>, Fault> {
    let (record, is_running) = (&saga.record, saga.phase()? == SagaPhase::Running);
    let (early, is_confirmed) = (Steps(record.early), is_running && saga.has_passed_pivot());
    let mut begun = vec![(None, progress.begun, record.marks())];
    for (item, marks) in &progress.items {
        let open = record.open.iter().filter(|open| open.item == Some(*item) && !record.is_halted_at(open.at()));
        begun.push((Some(*item), marks.ended() | open.map(|open| open.step).collect(), *marks));
    }
    let mut decisions = Vec::new();
    for (item, steps, marks) in begun {
        let ended = if is_running { marks.done } else { marks.ended() };
        let without_effect = marks.failed.without(marks.effective());
        for at in steps.iter().map(|step| At { step, item }).filter(|at| !unreadable.contains(at)) {
            let stage = match at.step {
                step if marks.skipped.has(step) => Stage::Skipped,
                step if !is_running && without_effect.has(step) => continue,
                step if early.has(step) => Stage::Early,
                step if marks.succeeded().has(step) => Stage::Succeeded,
                step if ended.has(step) => Stage::Failed,
                _ => Stage::UnderWay,
            };
            let undo = match at.step {
                step if missed::ended_undos(record.marks(), item, marks).has(step) => Time::Past,
                step if undos::in_doubt(marks).has(step) => Time::Future,
                step if is_confirmed || marks.skipped.has(step) || without_effect.has(step) => Time::Never,
                _ => Time::Future,
            };
            decisions.push(Decision { at, stage, undo, was_given_up: marks.given_up.has(at.step) });
        }
    }
    Ok(decisions)
}

impl Reader<'_, '_> {
    /// Whether the target's version of a step may have gone otherwise so far.
    pub(super) fn disagrees(&mut self, decision: &Decision) -> Result<bool, Fault> {
        let Decision { at, stage, undo, was_given_up } = *decision;
        let Versions { source, target, .. } = self.versions;
        if self.versions.differ(at.step, stage, undo, Time::Past) {
            return Ok(true);
        }
        let steps = source.definition.step(at.step).zip(self.versions.in_target(at.step));
        let Some((old, (number, _))) = steps.filter(|(old, (_, new))| old.when != new.when) else { return Ok(false) };
        let was_skipped = stage == Stage::Skipped;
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
