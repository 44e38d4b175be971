//! The three verbs of operators, which signals use too: complete, retry, cancel. Each row of the design's table is a branch
//! here.

use ticketrail_core::command::StepResult;
use ticketrail_core::query::{HaltCause, SagaPhase};

use super::{Awaits, Now, Saga, Where, split};

/// What the caller is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Told {
    Completed {
        duplicate: bool,
    },
    /// It is over, and nothing has changed: said as a duplicate or as `TOO_LATE`.
    Over,
    /// Nothing has changed, and the design does not say how that is told: as `Over`, or as `NOT_WAITING`.
    Unchanged,
    /// There is nothing to give up: said as a duplicate or as `NOT_WAITING`.
    NotStuck,
    Retried,
    Cancelled {
        phase: SagaPhase,
        never_started: bool,
        duplicate: bool,
    },
    Refused(Refusal),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    TooLate,
    Leased,
    NotWaiting,
    Invalid,
}

impl Saga {
    pub(super) fn is_leased_now(&self, name: &str) -> bool {
        self.message(name).is_some_and(|message| message.lease.is_some())
    }

    /// `undo`: the caller speaks of the undo of the step.
    pub(super) fn complete(&mut self, name: &str, undo: bool, result: &StepResult, now: Now) -> Told {
        let is_live = self.live.get(name).is_some_and(|live| live.undo == undo);
        let is_open = self.is_open(name) && self.is_at_undo(name) == undo;
        let told = match (self.phase, undo) {
            (SagaPhase::Completed | SagaPhase::Compensated, _) => self.repeat_signal(name, undo, result, now),
            // "To complete it is `TOO_LATE`."
            (_, false) if self.skipped.contains(name) => Told::Refused(Refusal::TooLate),
            _ if !self.step(name).each.is_empty() => self.complete_each(name, undo, result),
            (SagaPhase::Running, true) if !is_open && self.has_been_in_doubt(name) => Told::Unchanged,
            (SagaPhase::Running, true) if !is_open => Told::Refused(Refusal::NotWaiting),
            // The undo comes after the step: a word about the undo waits for the step's worker, but not the other way round.
            _ if self.is_leased_now(name) && (is_live || undo) => Told::Refused(Refusal::Leased),
            _ if split(name).1.is_some() && !is_open => self.repeat_inner(name, undo, result),
            (SagaPhase::Running, false) if self.is_at_undo(name) => self.repeat_step(name, result),
            (SagaPhase::Running, false) => self.complete_step(name, result, now),
            (SagaPhase::Running | SagaPhase::Compensating, true) => self.complete_undo(name, result, now),
            (SagaPhase::Compensating, false) => self.repeat_step(name, result),
        };
        if told == (Told::Completed { duplicate: false }) {
            if self.step(name).signal && !undo && (self.reached.contains(name) || self.early.contains_key(name)) {
                self.signals.entry(name.to_owned()).or_insert(result.clone());
            }
            self.go_on(now);
        }
        told
    }

    /// Whether the undo of a step has ended while the saga runs.
    fn has_been_in_doubt(&self, name: &str) -> bool {
        self.undone.contains(name) || (self.given_up.contains(name) && !self.step(name).undo.is_empty())
    }

    /// "A repeat of a signal that was taken is a duplicate for as long as the saga is remembered, also after its end."
    fn repeat_signal(&self, name: &str, undo: bool, result: &StepResult, now: Now) -> Told {
        if !now.knows_orders || undo || !self.step(name).signal {
            return Told::Refused(Refusal::TooLate);
        }
        // A signal that a person has failed is stuck after the pivot, and may be done after all.
        let ended = if self.done.contains(name) { Some(StepResult::Done(self.output(name))) } else { None };
        match (ended.as_ref().or(self.signals.get(name)), result) {
            (Some(taken), _) if is_same(taken, result) => Told::Completed { duplicate: true },
            // It has failed without a signal, as this one would have had it.
            (None, StepResult::Failed(_)) if !self.skipped.contains(name) => Told::Over,
            (Some(_) | None, _) => Told::Refused(Refusal::TooLate),
        }
    }

    fn complete_step(&mut self, name: &str, result: &StepResult, now: Now) -> Told {
        let place = self.place(name);
        let told = Told::Completed { duplicate: false };
        if !self.reached.contains(name) {
            // "Not reached: kept, never sent (not the pivot)."
            return match self.early.get(name) {
                _ if place == Where::Pivot => Told::Refused(Refusal::NotWaiting),
                Some(known) if is_same(known, result) => Told::Completed { duplicate: true },
                Some(_) => Told::Refused(Refusal::TooLate),
                None => {
                    let fails = matches!(result, StepResult::Failed(_));
                    let fails_saga = fails && place == Where::BeforePivot && !self.step(name).optional;
                    // A marked saga that is retried carries the step out after all.
                    if !(fails_saga && self.needs_proof()) {
                        self.early.insert(name.to_owned(), result.clone());
                    }
                    // "An early failure before the pivot fails the saga at once."
                    if fails_saga {
                        self.turn_back(HaltCause::Failure, now);
                    }
                    told
                }
            };
        }
        let (is_live, is_stuck) = (self.live.contains_key(name), self.stuck.contains(name));
        match result {
            StepResult::Done(output) if is_live || is_stuck => self.is_done(name, output.clone(), now),
            // "Stuck: a failed pivot compensates, others are given up." A person's word about the pivot is certain.
            StepResult::Failed(_) if (is_live || is_stuck) && place == Where::Pivot && !self.needs_proof() => {
                self.stuck.remove(name);
                self.unknown.remove(name);
                self.has_failed(name, true, false, now);
            }
            StepResult::Failed(_) if is_stuck => {
                self.stuck.remove(name);
                self.given_up.insert(name.to_owned());
            }
            StepResult::Failed(_) if is_live => {
                let no_effect = self.message(name).is_none_or(|message| message.leases == 0);
                self.fails(name, no_effect, now);
            }
            StepResult::Done(output) if self.done.contains(name) => {
                let known = self.outputs.get(name).cloned().unwrap_or_default();
                return match known == *output {
                    true => Told::Completed { duplicate: true },
                    false => Told::Refused(Refusal::TooLate),
                };
            }
            // Its window has ended it, so this is no repeat. But the saga knows that only if it was in the newest format.
            StepResult::Failed(_) if self.step(name).signal && !self.signals.contains_key(name) && now.knows_orders => {
                return Told::Over;
            }
            StepResult::Failed(_) if !self.done.contains(name) => return Told::Completed { duplicate: true },
            StepResult::Done(_) | StepResult::Failed(_) => return Told::Refused(Refusal::TooLate),
        }
        told
    }

    /// The saga is being undone, so a word about the step itself comes late. It changes nothing: at best it repeats what the
    /// saga knows.
    fn repeat_step(&self, name: &str, result: &StepResult) -> Told {
        let known = self.outputs.get(name).cloned().unwrap_or_default();
        match result {
            _ if self.early.get(name).is_some_and(|early| is_same(early, result)) => {
                Told::Completed { duplicate: true }
            }
            StepResult::Done(output) if self.done.contains(name) && known == *output => {
                Told::Completed { duplicate: true }
            }
            StepResult::Done(_) => Told::Refused(Refusal::TooLate),
            StepResult::Failed(_) => Told::Over,
        }
    }

    fn complete_undo(&mut self, name: &str, result: &StepResult, _now: Now) -> Told {
        let is_stuck = self.stuck.contains(name);
        if !self.needs_undo(name) {
            return Told::Over;
        }
        match result {
            StepResult::Done(_) => self.is_undone(name),
            StepResult::Failed(_) if is_stuck => {
                self.stuck.remove(name);
                self.given_up.insert(name.to_owned());
            }
            StepResult::Failed(_) => self.is_stuck(name),
        }
        Told::Completed { duplicate: false }
    }

    pub(crate) fn retry(&mut self, name: &str, now: Now) -> Told {
        if self.halted_steps.contains_key(name) {
            self.resume(now);
            return Told::Retried;
        }
        if self.asks_again(name, now) {
            return Told::Retried;
        }
        // "Sent again, same key", and "without asking again".
        let undo = self.is_at_undo(name);
        if self.step(name).each.is_empty() && self.stuck.remove(name) {
            self.reported.remove(&(name.to_owned(), undo));
            self.unreadable.remove(name);
            match undo {
                false => self.set_live(name, now),
                true => self.start_undo(name, now),
            }
            self.go_on(now);
            return Told::Retried;
        }
        match self.live.get(name).map(|live| &live.awaits) {
            Some(Awaits::Worker(message)) if message.lease.is_some() || message.is_gone => {
                Told::Refused(Refusal::NotWaiting)
            }
            // "Its backoff ends."
            Some(Awaits::Worker(_)) => Told::Retried,
            Some(Awaits::Signal | Awaits::Time(_)) | None => Told::Refused(Refusal::NotWaiting),
        }
    }

    pub(crate) fn cancel(&mut self, force: bool, now: Now) -> Told {
        let duplicate = self.phase != SagaPhase::Running || (!force && self.halted == Some(HaltCause::Cancelled));
        match self.phase {
            SagaPhase::Completed => return Told::Refused(Refusal::TooLate),
            // "Cancel is TOO_LATE."
            SagaPhase::Running if self.pivot_has_begun => return Told::Refused(Refusal::TooLate),
            SagaPhase::Running => {
                match force {
                    true => self.compensate(now),
                    false => self.turn_back(HaltCause::Cancelled, now),
                }
                self.go_on(now);
            }
            SagaPhase::Compensating | SagaPhase::Compensated => {}
        }
        Told::Cancelled { phase: self.phase, never_started: self.never_started, duplicate }
    }
}

/// "A repeat is a duplicate."
fn is_same(one: &StepResult, other: &StepResult) -> bool {
    match (one, other) {
        (StepResult::Done(one), StepResult::Done(other)) => one == other,
        (StepResult::Failed(_), StepResult::Failed(_)) => true,
        (StepResult::Done(_), StepResult::Failed(_)) | (StepResult::Failed(_), StepResult::Done(_)) => false,
    }
}
