//! A saga's past, and where the target disagrees with it. All numbers are those of the version that it leaves.

use std::collections::BTreeSet;

use super::foresight::Reader;
use super::progress::Progress;
use super::stage::{FUTURE, NEVER, PAST, Stage, Times};
use super::{Versions, missed, undos};
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definition::{SagaDefinition, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;

/// A step whose condition will not be evaluated, or not again.
pub(super) struct Decision {
    pub at: At,
    pub stage: Stage,
    /// When its undo matters.
    pub undo: Times,
    /// Whether it has failed or was withdrawn, and certainly had no effect.
    pub is_void: bool,
    was_given_up: bool,
}

/// The outer and inner steps that are decided. Those that are stuck on their condition or path, the `unreadable`, are not.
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
        let withdrawn = if is_running { Steps::NONE } else { marks.cancelled };
        let ended = if is_running { marks.done } else { marks.ended() | withdrawn };
        let without_effect = (marks.failed | withdrawn).without(marks.effective());
        for at in (steps | withdrawn).iter().map(|step| At { step, item }).filter(|at| !unreadable.contains(at)) {
            let stage = match at.step {
                step if marks.skipped.has(step) => Stage::Skipped,
                step if early.has(step) => Stage::Early { has_failed: marks.failed.has(step) },
                step if ended.has(step) => Stage::Ended,
                _ if record.open(at).is_some_and(|open| open.stuck) && !record.is_halted_at(at) => Stage::Stuck,
                step => Stage::UnderWay { was_attempted: progress.unanswered.has(step) },
            };
            let undo = match at.step {
                step if missed::ended_undos(record.marks(), item, marks).has(step) => PAST,
                step if undos::in_doubt(marks).has(step) => FUTURE,
                step if is_confirmed || marks.skipped.has(step) || without_effect.has(step) => NEVER,
                _ => FUTURE,
            };
            let is_void = without_effect.has(at.step) && stage != Stage::Skipped;
            decisions.push(Decision { at, stage, undo, is_void, was_given_up: marks.given_up.has(at.step) });
        }
    }
    Ok(decisions)
}

impl Reader<'_, '_> {
    /// Whether the target's condition may have decided a step otherwise.
    pub(super) fn decides_otherwise(
        &mut self,
        &Decision { at, stage, is_void, was_given_up, .. }: &Decision,
    ) -> Result<bool, Fault> {
        let Versions { source, target, .. } = self.versions;
        let steps = source.definition.step(at.step).zip(self.versions.in_target(at.step));
        let Some((old, (number, new))) = steps else { return Ok(false) };
        if old.when == new.when {
            // With an undo, a step in doubt has yet to fail.
            let may_wait = !matches!(stage, Stage::Early { .. })
                && !old.when.is_empty()
                && !undos::gained(self.versions).is_empty();
            return Ok(may_wait && self.decide(target, number, at.item)? == Err(Undecided::NotKnown));
        }
        let was_skipped = stage == Stage::Skipped;
        Ok(match self.decide(target, number, at.item)? {
            // An empty list is skipped although it is wanted.
            Ok(true) if was_skipped && old.kind() == StepKind::Each => {
                !self.saga.list(self.txn, at.step)?.is_ok_and(|(_, items)| items.is_empty())
            }
            // It may have failed on its condition.
            Ok(true) if was_given_up || is_void => self.decide(source, at.step, at.item)? != Ok(true),
            answer => answer != Ok(!was_skipped),
        })
    }

    /// The parts of the definition, other than steps, with which the saga may have gone otherwise since its start.
    pub(super) fn past_parts(&self) -> Vec<String> {
        let (old, new) = (&self.versions.source.definition, &self.versions.target.definition);
        let deadline = old.deadline_ms != new.deadline_ms;
        // An event may have come already, and have become a dead letter.
        let cancel = |definition: &SagaDefinition| definition.events.clone().unwrap_or_default().cancel;
        let events = cancel(old) != cancel(new) || !event_meanings(new).is_subset(&event_meanings(old));
        let review = self.saga.has_begun_pivot() && review_terms(old) != review_terms(new);
        let parts = [("`deadline`", deadline), ("`events`", events), ("`review`", review)];
        parts.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
    }

    /// Whether the target starts on another event, so that it may never have started the saga.
    pub(super) fn starts_otherwise(&self) -> bool {
        let start = |plan: &Plan| plan.definition.events.clone().unwrap_or_default().start;
        start(&self.versions.source) != start(&self.versions.target)
    }

    /// Whether a step has ended early, and its condition reads one that is still to come. Any change of the future may change its answer.
    pub(super) fn is_in_suspense(&mut self, decision: &Decision) -> Result<bool, Fault> {
        Ok(matches!(decision.stage, Stage::Early { .. })
            && self.decide(&self.versions.source, decision.at.step, None)? == Err(Undecided::NotKnown))
    }
}

/// Each type of event that ends a step, with what it does and to which step. The pivot does not accept one early.
fn event_meanings(definition: &SagaDefinition) -> BTreeSet<(&String, &'static str, &str, bool)> {
    let of_steps = definition.steps.iter().flat_map(|step| {
        [(&step.done_on, "done"), (&step.fail_on, "fail")]
            .map(|(kind, does)| (kind, does, step.name.as_str(), step.pivot))
    });
    of_steps.filter(|(kind, ..)| !kind.is_empty()).collect()
}

/// The time of steps from the pivot on, and the status that events may inherit after it.
pub(super) fn review_terms(definition: &SagaDefinition) -> (Option<u64>, &str) {
    definition.review.as_ref().map_or((None, ""), |review| (review.after_ms, review.status.as_str()))
}
