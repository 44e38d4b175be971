//! A saga's past, and where the target disagrees with it. All numbers are those of the version that it leaves.

use std::collections::BTreeSet;

use super::foresight::Reader;
use super::progress::Progress;
use super::stage::{FUTURE, NEVER, PAST, PRESENT, Stage, Times};
use super::{Versions, missed, undos};
use crate::condition::Undecided;
use crate::fault::Fault;
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definition::{SagaDefinition, StepKind};
use crate::saga::steps::Steps;

/// The name of the event that starts a saga, among the parts of its definition.
pub(super) const START: &str = "`events.start`";

/// With what the saga may have gone otherwise so far. An inner step stands for all items.
#[derive(Default)]
pub(super) struct PastChanges {
    pub steps: Steps,
    /// Those of them that were skipped, or may have had an effect.
    pub with_effect: Steps,
    /// All steps that were skipped or may have had an effect, changed or not.
    pub effective: Steps,
    /// The steps with an edit that applies to the rest of them.
    pub present: Steps,
    /// The steps that have ended early, while their condition reads one that is still to come. Any change of the future may change its answer.
    pub in_suspense: Steps,
    /// The names of the added steps, and of the other parts of the definition that differ.
    pub others: Vec<String>,
}

/// A step whose condition will not be evaluated, or not again.
pub(super) struct Decision {
    pub at: At,
    pub stage: Stage,
    /// When the versions of it differ, apart from their conditions.
    pub edits: Times,
    /// Whether it has failed or was withdrawn, and certainly had no effect.
    is_void: bool,
    was_given_up: bool,
}

impl Reader<'_, '_> {
    /// The outer and inner steps that are decided. Those that are stuck on their condition or path, the `unreadable`, are not.
    pub(super) fn decisions(&self, progress: &Progress, unreadable: &[At]) -> Result<Vec<Decision>, Fault> {
        let saga = &*self.saga;
        let (record, is_running) = (&saga.record, saga.phase()? == SagaPhase::Running);
        let (early, is_confirmed) = (Steps(record.early), is_running && saga.has_passed_pivot());
        let mut begun = vec![(None, progress.begun, record.marks())];
        for (item, marks) in &progress.items {
            let open = record.open.iter().filter(|open| open.item == Some(*item) && !record.is_halted_at(open.at()));
            let chosen = record.wanted_steps(Some(*item)) | open.map(|open| open.step).collect();
            begun.push((Some(*item), marks.ended() | chosen, *marks));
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
                    _ => Stage::UnderWay { was_attempted: progress.unanswered.contains(&at) },
                };
                let undo = match at.step {
                    step if missed::ended_undos(record.marks(), item, marks).has(step) => PAST,
                    step if undos::in_doubt(marks).has(step) => FUTURE,
                    step if is_confirmed || marks.skipped.has(step) || without_effect.has(step) => NEVER,
                    _ => FUTURE,
                };
                let is_void = without_effect.has(at.step) && stage != Stage::Skipped;
                let edits = self.edit_times(at.step, stage, undo);
                decisions.push(Decision { at, stage, edits, is_void, was_given_up: marks.given_up.has(at.step) });
            }
        }
        Ok(decisions)
    }

    pub(super) fn past_changes(&mut self, decisions: &[Decision]) -> Result<PastChanges, Fault> {
        let is_running = self.saga.phase()? == SagaPhase::Running;
        let mut changes = PastChanges { others: self.past_parts(), ..PastChanges::default() };
        for decision in decisions {
            let step = Steps::of(decision.at.step);
            changes.effective |= step.filter(|_| !decision.is_void);
            if decision.edits.has(PAST) || self.decides_otherwise(decision)? {
                changes.steps |= step;
                changes.with_effect |= step.filter(|_| !decision.is_void);
            } else if is_running && self.is_in_suspense(decision)? {
                changes.in_suspense |= step;
            }
            changes.present |= step.filter(|_| decision.edits.has(PRESENT));
        }
        if !is_running {
            // They will never start, but the target may have run them by now.
            changes.others.extend(self.added_steps()?);
            changes.steps |= self.brought_forward(decisions);
        }
        Ok(changes)
    }

    /// The steps that have not begun, or not for all items, and that no longer wait for some step in the target.
    fn brought_forward(&self, decisions: &[Decision]) -> Steps {
        let decided: Steps =
            decisions.iter().filter(|known| known.at.item.is_none()).map(|known| known.at.step).collect();
        let all = Steps::first(self.versions.source.definition.steps.len());
        all.without(decided).filter(|step| self.versions.waits_for_less(step))
    }

    /// Whether the target's condition may have decided a step otherwise.
    fn decides_otherwise(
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
    fn past_parts(&self) -> Vec<String> {
        let (old, new) = (&self.versions.source.definition, &self.versions.target.definition);
        let deadline = old.deadline_ms != new.deadline_ms;
        // An event may have come already, and have become a dead letter.
        let (old_events, new_events) = (old.events.clone().unwrap_or_default(), new.events.clone().unwrap_or_default());
        let events = old_events.cancel != new_events.cancel || !event_meanings(new).is_subset(&event_meanings(old));
        // The target may never have started the saga.
        let start = old_events.start != new_events.start;
        let review = self.saga.has_begun_pivot() && review_terms(old) != review_terms(new);
        let parts = [("`deadline`", deadline), ("`events`", events), ("`review`", review), (START, start)];
        parts.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
    }

    fn is_in_suspense(&mut self, decision: &Decision) -> Result<bool, Fault> {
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
