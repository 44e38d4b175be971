//! The operator, who follows `docs/runbooks/region-gone.md`. They see the list of stuck sagas, and the ledgers only after a counted lookup.

use bytes::Bytes;
use ticketrail_core::command::{CancelSaga, CompleteStep, RetryStep, SagaVerb, StepResult};
use ticketrail_core::query::{HaltCause, SagaInfo, SagaStepState};

use super::Outcome;
use super::shapes::PAYMENTS;
use super::story::Story;

impl Story {
    /// Decides the order if it is stuck.
    pub(super) fn operate(&mut self) -> Outcome<()> {
        let Some(saga) = self.cluster.saga()? else { return Ok(()) };
        let stuck = saga.current.iter().filter(|step| step.state == SagaStepState::Stuck);
        let Some(step) = stuck.max_by_key(|step| step.restored) else { return Ok(()) };
        let cause = saga.halted_by.filter(|_| step.restored);
        self.has_needed_proof |= cause == Some(HaltCause::Unproven) && !self.has_nothing_to_ask(&saga, &step.name);
        let goes_on = match cause {
            None | Some(HaltCause::Deadline) => true,
            Some(cause) => self.look_up(cause, &step.name),
        };
        let (what, verb) = if goes_on {
            ("retry", SagaVerb::Retry(RetryStep { step: step.name.clone(), ..RetryStep::default() }))
        } else {
            self.record_lost_steps(&saga)?;
            ("cancel by force", SagaVerb::Cancel(CancelSaga { force: true, ..CancelSaga::default() }))
        };
        self.cluster.change(&format!("stuck at {}, halted by {cause:?}: {what}", step.name), verb).map(drop)
    }

    /// Whether the saga holds an event or is at a pivot that goes to no worker, with no answer and no step to check. It could overtake a
    /// cancel that has yet to be resent, and no inbox can say otherwise.
    fn has_nothing_to_ask(&self, saga: &SagaInfo, stuck_at: &str) -> bool {
        let steps = &self.definition.steps;
        let is_done = |name: &str| saga.steps.iter().any(|step| step.name == name && step.state == SagaStepState::Done);
        let holds_event = saga.events.last().is_some_and(|event| event.text.ends_with("until it goes on"));
        !self.has_answer
            && (holds_event || steps.iter().any(|step| step.name == stuck_at && step.pivot && step.queue.is_empty()))
            && !steps.iter().any(|step| !step.undo.is_empty() && is_done(&step.name))
    }

    /// Whether the ledgers say that the order is to go on.
    fn look_up(&mut self, cause: HaltCause, stuck_at: &str) -> bool {
        self.lookups.insert(cause);
        self.has_shipped()
            || match cause {
                HaltCause::Cancelled | HaltCause::Undone | HaltCause::Migrated => false,
                HaltCause::Unproven if self.has_branches() => !PAYMENTS.iter().any(|step| self.shop.has_seen(step)),
                HaltCause::Unproven if stuck_at == PAYMENTS[1] && self.payments() > 1 => false,
                HaltCause::Unproven => {
                    !self.accounts().any(|(_, account)| account.is_refunded) && !self.shop.is_undoing()
                }
                // Either is safe.
                HaltCause::Deadline | HaltCause::Failure => self.dice.one_in(2),
            }
    }

    /// A saga that cannot know how a step ended in a lost cluster may take the other branch. The
    /// runbook has the person who vouched for such an order look at it again.
    pub(super) fn correct_payments(&mut self) {
        let may_be_unanswered = self.has_later_faults && self.shop.has_seen(PAYMENTS[0]);
        let may_differ = self.lacks_inbox(PAYMENTS[0]) || may_be_unanswered || self.has_branches();
        let looks_again = may_differ && self.lookups.contains(&HaltCause::Unproven);
        self.is_corrected = looks_again && self.has_shipped() && self.payments() != 1;
    }

    /// Completes the outer steps that only a lost cluster has done, so that a cancel by force undoes them.
    fn record_lost_steps(&mut self, saga: &SagaInfo) -> Outcome<()> {
        for step in &saga.steps {
            let is_open = matches!(step.state, SagaStepState::Pending | SagaStepState::Stuck);
            if is_open && self.shop.account(&step.name).stands() {
                let result = Some(StepResult::Done(Bytes::new()));
                let complete = CompleteStep { step: step.name.clone(), result, ..CompleteStep::default() };
                self.cluster.change(&format!("complete {}", step.name), SagaVerb::Complete(complete))?;
            }
        }
        Ok(())
    }
}
