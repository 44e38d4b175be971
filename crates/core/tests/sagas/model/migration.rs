//! A saga moves to another version. The model knows its steps by name, so there is nothing to renumber. Whether it may move is
//! not decided here: see `reachable`.

use ticketrail_core::command::{SagaDefinition, SagaStep, StepResult};
use ticketrail_core::query::SagaPhase;

use super::conditions::Unanswered;
use super::{Awaits, Now, Saga, Steps, Where, split};

impl Saga {
    /// The steps that are in any set. One that was withdrawn before any worker had it is in none.
    pub(crate) fn begun(&self) -> Steps {
        self.reached.difference(&self.withdrawn).chain(self.early.keys()).cloned().collect()
    }

    /// Whether a worker has had the step, and has not said what came of it.
    pub(crate) fn may_have_run(&self, name: &str) -> bool {
        let is_sent = self.message(name).is_some_and(|message| message.leases > 0) && !self.is_at_undo(name);
        is_sent || self.unknown.contains(name)
    }

    /// The same state in another version, gone on as far as it can. The error says why it has no meaning there.
    pub(crate) fn moved_to(&self, target: &SagaDefinition, version: u32, now: Now) -> Result<Saga, String> {
        let mut saga = Saga { definition: target.clone(), version, ..self.clone() };
        let is_gone = |name: &&String| {
            let was = self.step(name);
            !target.steps.iter().any(|is| (&is.name, &is.parent, is.kind()) == (&was.name, &was.parent, was.kind()))
        };
        if let Some(name) = self.begun().iter().find(is_gone) {
            return Err(format!("{name} has begun, but the target has no such step"));
        }
        for name in self.withdrawn.iter().filter(is_gone) {
            saga.withdrawn.remove(name);
            saga.reached.remove(name);
        }
        if let Some(name) = self.stuck.iter().find(|name| self.is_at_undo(name) != saga.is_at_undo(name)) {
            return Err(format!("{name} is stuck on the other side of the pivot"));
        }
        for name in self.begun() {
            saga.follow(&name, self.step(&name), now);
        }
        // With a new undo, a condition may be able to read whether its step has failed.
        let gains_undo = |was: &SagaStep| {
            was.undo.is_empty()
                && target
                    .steps
                    .iter()
                    .any(|is| (&is.name, &is.parent) == (&was.name, &was.parent) && !is.undo.is_empty())
        };
        if self.definition.steps.iter().any(gains_undo) {
            saga.asked_again.extend(self.unreadable.iter().cloned());
        }
        if saga.phase == SagaPhase::Compensating {
            saga.count_early_effects(now);
            saga.reopen_lists(self);
        }
        saga.go_on(now);
        Ok(saga)
    }

    /// "Attempts in the old queue then count as the new queue's."
    pub(crate) fn shares_inboxes_with(&mut self, before: &Saga) {
        for (name, mut queues) in std::mem::take(&mut self.attempted_in) {
            if queues.remove(&before.step(&name).queue) {
                queues.insert(self.step(&name).queue.clone());
            }
            self.attempted_in.insert(name, queues);
        }
    }

    /// What the target changes for a step that has begun.
    fn follow(&mut self, name: &str, was: &SagaStep, now: Now) {
        let is = self.step(name).clone();
        if !self.may_have_run(name) {
            self.attempted_in.remove(name);
        } else if is.queue != was.queue {
            self.attempted_in.entry(name.to_owned()).or_insert_with(|| [was.queue.clone()].into());
        }
        // "Its message moves, with its key, its attempts and whether it was ever leased."
        if let Some(live) = self.live.get_mut(name)
            && let Awaits::Worker(message) = &mut live.awaits
        {
            let queue = if live.undo { &is.undo } else { &is.queue };
            if message.queue != *queue {
                (message.queue, message.id) = (queue.clone(), None);
            }
        }
        // A live step that had no window gets the new one from now on.
        let may_get_window = self.phase == SagaPhase::Running && !self.pivot_has_begun && was.window_ms == 0;
        if let Some(live) = self.live.get_mut(name).filter(|live| may_get_window && !live.undo && is.window_ms > 0) {
            live.over_at.get_or_insert(now.lease + is.window_ms);
        }
        if self.unreadable.contains(name) {
            let reads = |step: &SagaStep| [&step.when, &step.each, &step.wait_until, &step.key].map(String::clone);
            if reads(&is) != reads(was) {
                self.asked_again.insert(name.to_owned());
            }
        } else if is.optional && self.place(name) == Where::AfterPivot {
            // After the pivot, an optional step that has failed counts as done.
            self.stuck.remove(name);
        }
        // "An unknown optional step gains an undo: it is undone as a step in doubt."
        let is_in_doubt = is.optional && self.unknown.contains(name) && !self.is_open(name);
        if self.phase == SagaPhase::Running && is_in_doubt && was.undo.is_empty() && self.needs_undo(name) {
            self.start_undo(name, now);
            if let Some((items, index)) = self.items.get_mut(&is.parent).zip(split(name).1) {
                items.open.insert(index);
            }
        }
    }

    /// A list that had nothing to undo, or no more, and gains an undo, waits for its turn by the rules of the target.
    fn reopen_lists(&mut self, before: &Saga) {
        for (each, items) in &before.items {
            let had_no_undo = before.inner(each).all(|step| step.undo.is_empty());
            let has_work_again =
                items.open.is_empty() && self.item_steps(each).iter().any(|step| self.needs_undo(step));
            if let Some(items) = self.items.get_mut(each).filter(|_| had_no_undo || has_work_again) {
                items.is_undoing = false;
            }
        }
    }

    /// Whether a step whose condition or path was replaced could not end in this way after a retry.
    pub(super) fn needs_retry(&self, name: &str, result: &StepResult, now: Now) -> bool {
        if !self.stuck.contains(name) || !self.asked_again.contains(name) {
            return false;
        }
        let step = self.step(name);
        let is_wanted = match self.decide(name) {
            Ok(true) if !step.each.is_empty() => self.list_of(name).map(|list| !list.is_empty()),
            Ok(true) if !step.wait_until.is_empty() => self.time_of(name, now).map(|_| true),
            Ok(true) => self.check_key(name).map(|()| true),
            decided => decided,
        };
        !matches!((is_wanted, result), (Err(Unanswered::Error), _) | (Ok(true), StepResult::Done(_)))
    }

    /// "A retry evaluates the new one." Returns whether the step was stuck on a condition or path that it no longer has.
    pub(super) fn asks_again(&mut self, name: &str, now: Now) -> bool {
        if !self.stuck.contains(name) || !self.asked_again.remove(name) {
            return false;
        }
        for steps in [&mut self.stuck, &mut self.reached, &mut self.not_done, &mut self.unreadable] {
            steps.remove(name);
        }
        self.go_on(now);
        true
    }
}
