//! "Only an operator gives up a step", from format 11 on.

use ticketrail_core::command::{CompleteStep, Failure, StepResult};
use ticketrail_core::query::SagaPhase;

use super::verbs::{Refusal, Told};
use super::{Now, Saga, Where};

impl Saga {
    /// A call that ends a step or its undo.
    pub(crate) fn hear(&mut self, call: &CompleteStep, result: &StepResult, now: Now) -> Told {
        if let Some(told) = self.refuse_halted(call, result) {
            return told;
        }
        if !call.undo && self.needs_retry(&call.step, result, now) {
            return Told::Refused(Refusal::Invalid);
        }
        let StepResult::Failed(failure) = result else { return self.complete(&call.step, call.undo, result, now) };
        let text = if call.reason.is_empty() { &failure.text } else { &call.reason };
        let report = Failure { code: failure.code.clone(), text: text.clone() };
        let key = (call.step.clone(), call.undo);
        let is_stuck = self.is_stuck_at(&call.step, call.undo);
        let is_operators = !now.gives_up_strictly && !call.reason.is_empty() && call.reason == failure.text;
        if call.give_up && !is_stuck {
            return Told::NotStuck;
        }
        if now.gives_up_explicitly && !call.give_up && is_stuck && self.place(&call.step) != Where::Pivot {
            match self.reported.get(&key) {
                Some(first) if !is_operators || *first == report => return Told::Completed { duplicate: true },
                None if !is_operators => return Told::Refused(Refusal::TooLate),
                Some(_) | None => {}
            }
        }
        let told = self.complete(&call.step, call.undo, result, now);
        let is_early = self.early.contains_key(&call.step) && !self.reached.contains(&call.step) && !call.undo;
        if told == (Told::Completed { duplicate: false }) && (now.gives_up_explicitly || is_early) {
            self.reported.insert(key, report);
        }
        told
    }

    fn is_stuck_at(&self, name: &str, undo: bool) -> bool {
        match (self.step(name).each.is_empty(), self.phase) {
            (true, _) => self.stuck.contains(name) && self.is_at_undo(name) == undo,
            (false, SagaPhase::Compensating) => undo && self.has_stuck_item(name) && self.items[name].is_undoing,
            (false, SagaPhase::Running | SagaPhase::Completed | SagaPhase::Compensated) => {
                !undo && self.stuck.contains(name)
            }
        }
    }
}
