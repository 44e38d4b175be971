//! A saga's past, and where the target disagrees with it. All numbers are those of the version that it leaves.

use super::Versions;
use super::foresight::Reader;
use super::progress::Progress;
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::saga::at::At;
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::steps::Steps;

/// A step whose condition will not be evaluated, or not again.
pub(super) struct Decision {
    pub at: At,
    was_wanted: bool,
    pub stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has ended before its turn, so it is never skipped.
    Early,
    UnderWay,
    Done,
}

/// A decided step that may have gone otherwise in the target.
pub(super) struct PastChange {
    /// An inner step without an item stands for all items.
    pub at: At,
    pub how: Disagreement,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disagreement {
    /// The target's condition differs, and is not known to give the same answer.
    Condition { was_wanted: bool },
    /// It is done, and has another queue, topic or list in the target.
    Work,
    /// It is early, and its condition reads a step that is still to come.
    Undecided,
    /// An earlier migration has found one of the first two.
    Earlier,
}

impl Reader<'_, '_> {
    /// The outer and inner steps that are decided. Those that are stuck on their condition or path, the `unreadable`, are not.
    pub(super) fn decisions(&mut self, progress: &Progress, unreadable: &[At]) -> Result<Vec<Decision>, Fault> {
        let record = &self.saga.record;
        let mut begun = vec![(None, progress.begun, record.marks())];
        for (item, marks) in &progress.items {
            let open = record.open.iter().filter(|open| open.item == Some(*item) && !record.is_halted_at(open.at()));
            begun.push((Some(*item), marks.ended() | open.map(|open| open.step).collect(), *marks));
        }
        let (early, mut decisions) = (Steps(record.early), Vec::new());
        for (item, steps, marks) in begun {
            for at in steps.iter().map(|step| At { step, item }).filter(|at| !unreadable.contains(at)) {
                // A step that was given up may have been stuck on its condition.
                let was_never_sent = marks.given_up.without(marks.unknown).has(at.step)
                    && matches!(
                        self.decide(&self.versions.source, at.step, item)?,
                        Ok(false) | Err(Undecided::Error(_))
                    );
                let stage = match at.step {
                    step if early.has(step) => Stage::Early,
                    step if marks.done.has(step) => Stage::Done,
                    _ => Stage::UnderWay,
                };
                decisions.push(Decision { at, was_wanted: !marks.skipped.has(at.step) && !was_never_sent, stage });
            }
        }
        Ok(decisions)
    }

    /// Where the target disagrees with these decisions, or an earlier target has.
    pub(super) fn past_changes(&mut self, decisions: &[Decision]) -> Result<Vec<PastChange>, Fault> {
        let mut changes = Vec::new();
        for decision in decisions {
            changes.extend(self.disagreement(decision)?.map(|how| PastChange { at: decision.at, how }));
        }
        let earlier = self.saga.record.changed_past().iter();
        changes.extend(earlier.map(|step| PastChange { at: step.into(), how: Disagreement::Earlier }));
        Ok(changes)
    }

    fn disagreement(&mut self, &Decision { at, was_wanted, stage }: &Decision) -> Result<Option<Disagreement>, Fault> {
        let Versions { source, target, .. } = self.versions;
        let Some((old, (number, new))) = source.definition.step(at.step).zip(self.versions.in_target(at.step)) else {
            return Ok(None);
        };
        if old.when != new.when {
            let agrees = match self.decide(target, number, at.item)? {
                // An empty list is skipped although it is wanted.
                Ok(true) if old.kind() == StepKind::Each && old.each == new.each && !was_wanted => {
                    self.saga.list(self.txn, at.step)?.is_ok_and(|(_, items)| items.is_empty())
                }
                answer => answer == Ok(was_wanted),
            };
            if !agrees {
                return Ok(Some(Disagreement::Condition { was_wanted }));
            }
        }
        Ok(match stage {
            Stage::Done if was_wanted && has_other_work(old, new) => Some(Disagreement::Work),
            Stage::Early if self.decide(target, number, None)? == Err(Undecided::NotKnown) => {
                Some(Disagreement::Undecided)
            }
            Stage::Early | Stage::UnderWay | Stage::Done => None,
        })
    }
}

/// Whether two versions of a step send other messages or events.
pub(super) fn has_other_work(old: &SagaStep, new: &SagaStep) -> bool {
    (&old.queue, &old.publish, &old.each) != (&new.queue, &new.publish, &new.each)
}
