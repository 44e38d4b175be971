//! "A saga in doubt is not compensated without proof."

use ticketrail_core::command::{CompleteStep, StepResult};
use ticketrail_core::query::{HaltCause, SagaPhase};

use super::{Awaits, Now, Refusal, Saga, Told, Where};

impl Saga {
    /// "A restore marks every running saga that has not begun a pivot." Returns whether it is overdue at the time `at`; `None`: it is
    /// not marked.
    pub(crate) fn is_restored(&mut self, at: u64, now: Now) -> Option<bool> {
        if self.phase != SagaPhase::Running || self.pivot_has_begun {
            return None;
        }
        self.mark();
        // "A saga that is already overdue is stuck before anything is delivered."
        let is_overdue = self.deadline.is_some_and(|deadline| deadline <= at);
        if is_overdue {
            self.turn_back(HaltCause::Deadline, now);
            self.go_on(now);
        }
        Some(is_overdue)
    }

    pub(crate) fn mark(&mut self) {
        let own = self.deadline.map_or(0, |deadline| deadline - self.started_at);
        self.marked.get_or_insert(own.max(self.definition.deadline_ms));
    }

    /// "Once the pivot is leased, today's rules apply."
    pub(crate) fn needs_proof(&self) -> bool {
        self.marked.is_some() && self.phase == SagaPhase::Running && !self.pivot_has_begun
    }

    /// "Any other failure that would compensate it, its deadline or a cancel makes it stuck."
    pub(super) fn turn_back(&mut self, cause: HaltCause, now: Now) {
        if !self.needs_proof() {
            return self.compensate(now);
        }
        if self.halted.is_none() || cause == HaltCause::Cancelled {
            self.halted = Some(cause);
        }
        self.deadline = None;
        for (name, live) in self.live.clone().into_iter().filter(|(_, live)| !live.undo) {
            match live.awaits {
                Awaits::Worker(message) if message.lease.is_some() => self.cut_lease(&name, now),
                Awaits::Worker(_) => {
                    self.unknown.insert(name.clone());
                    self.halts_at(&name);
                }
                Awaits::Signal | Awaits::Time(_) => self.halts_at(&name),
            }
        }
    }

    pub(super) fn fails_without_proof(&mut self, name: &str, now: Now) {
        self.turn_back(HaltCause::Failure, now);
        self.halts_at(name);
    }

    pub(super) fn halts_at(&mut self, name: &str) {
        self.is_stuck(name);
        self.halted_steps.insert(name.to_owned(), false);
    }

    /// All its steps are done, so it is stuck at the last one.
    pub(super) fn halts_at_its_end(&mut self) {
        if let Some(last) = self.steps().pop() {
            self.is_stuck(&last);
            self.halted_steps.insert(last, true);
        }
    }

    /// What a call is told that may not end a step at which the saga is halted.
    pub(super) fn refuse_halted(&self, call: &CompleteStep, result: &StepResult) -> Option<Told> {
        let has_ended = *self.halted_steps.get(&call.step).filter(|_| !call.undo)?;
        let is_single = self.step(&call.step).each.is_empty();
        match result {
            StepResult::Done(_) if has_ended => Some(Told::Unchanged),
            StepResult::Done(_) if is_single && self.place(&call.step) != Where::Pivot => None,
            StepResult::Failed(_) if !call.give_up => Some(Told::Unchanged),
            StepResult::Done(_) | StepResult::Failed(_) => Some(Told::Refused(Refusal::NotWaiting)),
        }
    }

    /// "A retry continues it with a full new deadline."
    pub(super) fn resume(&mut self, now: Now) {
        (self.halted, self.deadline) = (None, self.marked.map(|full| now.cluster + full));
        for (name, has_ended) in std::mem::take(&mut self.halted_steps) {
            self.stuck.remove(&name);
            if !has_ended {
                self.reached.remove(&name);
                self.not_done.remove(&name);
                self.signals.remove(&name);
            }
        }
        self.go_on(now);
    }

    /// It compensates, and "undoes only the steps that it has reached".
    pub(super) fn withdraw_halted(&mut self) {
        self.halted = None;
        for (name, has_ended) in std::mem::take(&mut self.halted_steps) {
            self.stuck.remove(&name);
            if !has_ended && !self.not_done.contains(&name) && !self.unknown.contains(&name) {
                self.withdrawn.insert(name);
            }
        }
    }
}
