//! Whether the target would keep a saga waiting beyond its deadline, which a migration does not move.

use super::foresight::Reader;
use super::result::MigrationCause::PastDeadline;
use super::result::Stop;
use crate::condition::{Read, TimeSyntax};
use crate::fault::Fault;
use crate::saga::definition::{SagaStep, StepKind};
use crate::saga::definitions::Plan;
use crate::saga::expressions::path_of;
use crate::saga::steps::Steps;

impl Reader<'_, '_> {
    /// Refuses a saga whose deadline would pass while it waits for the target's steps. `begun` has the numbers of the source.
    pub(super) fn check_deadline(&mut self, begun: Steps) -> Result<(), Stop> {
        let (versions, deadline_ms) = (self.versions, self.saga.record.deadline_ms);
        if deadline_ms == 0 {
            return Ok(());
        }
        // Its author has made room for the new waits, whatever their length, but this saga lacks that room.
        let (source, target_ms) = (&versions.source, versions.target.definition.deadline_ms);
        let is_longer = target_ms > self.saga.first_deadline_ms()
            && self.saga.record.started_ms.saturating_add(target_ms) > deadline_ms;
        let was_covered = |step: &u32| !source.graph.after_pivot().has(source.graph.each_of(*step).unwrap_or(*step));
        let is_new = |new: &SagaStep| {
            let old = source.definition.number_of(&new.name).filter(was_covered);
            is_longer && old.and_then(|old| source.definition.step(old)).is_none_or(|old| waits_otherwise(old, new))
        };
        let end_ms = self.end_of_waits(&versions.target, versions.numbers.steps(begun), is_new)?;
        if end_ms < deadline_ms || end_ms <= self.end_of_waits(&versions.source, begun, |_| false)? {
            return Ok(());
        }
        let text = "the target waits longer than the saga's own deadline allows, which would cancel it; let the saga end in its version";
        Err(PastDeadline.at("", text))
    }

    /// When the longest chain of waits ends that the deadline covers, on cluster time. A step counts as far as its wait is certain, or
    /// for as long as it could take if `may_be_long`.
    fn end_of_waits(
        &mut self,
        plan: &Plan,
        begun: Steps,
        may_be_long: impl Fn(&SagaStep) -> bool,
    ) -> Result<u64, Fault> {
        let now_ms = self.txn.header.cluster_ms;
        let mut steps = Vec::from_iter(plan.graph.all.without(plan.graph.after_pivot()).iter());
        // A step has more steps before it than any of those has.
        steps.sort_by_key(|step| plan.graph.before(*step).len());
        let mut ends: Vec<(u32, u64)> = Vec::new();
        for (number, step) in steps.into_iter().filter_map(|number| Some((number, plan.definition.step(number)?))) {
            let earlier = ends.iter().filter(|(other, _)| plan.graph.before(number).has(*other));
            let start_ms = earlier.fold(now_ms, |latest, (_, end)| latest.max(*end));
            let inner = plan.definition.steps.iter().filter(|inner| inner.parent == step.name && may_be_long(inner));
            let start_ms = inner.fold(start_ms, |end_ms, inner| end_ms.saturating_add(inner.window_ms));
            let end_ms = if begun.has(number) {
                self.end_of_running_pause(step)
            } else {
                self.end_of_wait(plan, (number, step), start_ms, may_be_long(step))?
            };
            ends.push((number, start_ms.max(end_ms)));
        }
        Ok(ends.into_iter().fold(now_ms, |latest, (_, end)| latest.max(end)))
    }

    /// 0: the step is no such pause.
    fn end_of_running_pause(&self, step: &SagaStep) -> u64 {
        let (record, Some(number)) = (&self.saga.record, self.saga.definition.number_of(&step.name)) else { return 0 };
        let kept = record.kept_pause(number).filter(|_| !record.marks().done.has(number));
        kept.or_else(|| record.open(number.into()).map(|open| open.wait_until_ms)).unwrap_or(0)
    }

    /// When a step that is still to come ends; 0: at once, for all that is known.
    fn end_of_wait(
        &mut self,
        plan: &Plan,
        (number, step): (u32, &SagaStep),
        start_ms: u64,
        may_be_long: bool,
    ) -> Result<u64, Fault> {
        let is_wait =
            step.window_ms > 0 || matches!(step.kind(), StepKind::Pause | StepKind::PauseUntil | StepKind::Signal);
        if !is_wait || !self.decide(plan, number, None)?.unwrap_or(may_be_long) {
            return Ok(0);
        }
        let unknown_ms = if may_be_long { u64::MAX } else { 0 };
        Ok(match (step.kind(), plan.expressions.path(number)) {
            (StepKind::Pause, _) => start_ms.saturating_add(step.wait_ms),
            (StepKind::PauseUntil, Some(path)) if self.knows(&[Read::Text(path.root().clone())], None)? => {
                let times = TimeSyntax::of_format(self.txn.header.entry_format());
                self.saga.read(self.txn, None, |facts| path.time_ms(times, facts))?.unwrap_or(0)
            }
            _ if step.window_ms > 0 => unknown_ms.min(start_ms.saturating_add(step.window_ms)),
            _ => unknown_ms,
        })
    }
}

/// Whether two versions of a step may wait for different times.
fn waits_otherwise(old: &SagaStep, new: &SagaStep) -> bool {
    (old.kind(), &old.when, path_of(old), old.wait_ms, old.window_ms)
        != (new.kind(), &new.when, path_of(new), new.wait_ms, new.window_ms)
}
