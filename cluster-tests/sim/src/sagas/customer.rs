//! Customers: each starts one saga, perhaps twice, perhaps cancels it, tells it what it waits for, and looks after it until it has
//! ended.

use std::time::Duration;

use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::complete_step_request::Outcome;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::{Code, Status};

use super::definitions::SIGNAL;
use super::order::Order;
use super::{Shared, is_hopeless, is_refused};
use crate::rng::Rng;

/// The pause between two looks.
const LOOK: Duration = Duration::from_millis(300);

fn failure() -> Outcome {
    Outcome::Failure(v1::StepFailure { code: "NO".to_owned(), text: String::new() })
}

/// A customer.
pub(super) struct Customer {
    /// What it shares with the others.
    pub shared: Shared,
    /// Its random numbers.
    pub rng: Rng,
    /// Its saga.
    pub saga: v1::SagaKey,
    /// The latest time for the start, in milliseconds from now.
    pub latest_ms: u64,
}

impl Customer {
    /// Lives until its saga has ended, or waits for a person who cannot help. If all is calm from the start, it changes nothing.
    pub(super) async fn run(mut self) {
        if self.shared.is_calm() {
            self.start().await;
            while let Some(saga) = self.look().await
                && !self.care(&saga).await
            {
                pass_async(LOOK).await;
            }
            return;
        }
        pass_async(self.rng.millis(0, self.latest_ms)).await;
        if self.rng.chance(6) {
            self.cancel().await;
        }
        self.start().await;
        if self.rng.chance(20) {
            self.start().await;
        }
        if self.saga.definition == "signal" && self.rng.chance(30) {
            // Early, or not: that depends on the step before.
            self.answer().await;
        }
        let mut may_cancel = self.rng.chance(40);
        while let Some(saga) = self.look().await {
            if self.care(&saga).await {
                break;
            }
            if may_cancel && self.rng.chance(25) {
                may_cancel = false;
                self.cancel().await;
            }
            pass_async(LOOK).await;
        }
        if self.rng.chance(30) {
            self.cancel().await;
        }
    }

    /// Starts the saga. A second start must find the first one.
    async fn start(&mut self) {
        let input = Order::of(&self.saga.id).map_or_else(|| self.saga.id.clone(), Order::input);
        let request = v1::StartSagaRequest { saga: Some(self.saga.clone()), input: input.into(), ..Default::default() };
        let start = |channel| {
            let request = request.clone();
            async move { SagaServiceClient::new(channel).start_saga(request).await }
        };
        let started = self.shared.nodes.insist(&mut self.rng, start).await;
        self.expect("start", started.map(drop), &[]);
    }

    /// Cancels the saga, whether it has started, runs, or has ended.
    async fn cancel(&mut self) {
        let reason = "the customer changed her mind".to_owned();
        let request = v1::CancelSagaRequest { saga: Some(self.saga.clone()), reason, ..Default::default() };
        let cancel = |channel| {
            let request = request.clone();
            async move { SagaServiceClient::new(channel).cancel_saga(request).await }
        };
        let cancelled = self.shared.nodes.insist(&mut self.rng, cancel).await;
        // Too late.
        self.expect("cancel", cancelled.map(drop), &[Code::FailedPrecondition]);
    }

    /// Ends the step that waits for the customer.
    async fn answer(&mut self) {
        let outcome = if self.rng.chance(20) { failure() } else { Outcome::Output(SIGNAL.to_owned().into()) };
        self.complete(SIGNAL, outcome).await;
    }

    /// Says how a step has ended.
    async fn complete(&mut self, step: &str, outcome: Outcome) {
        let request = v1::CompleteStepRequest {
            saga: Some(self.saga.clone()),
            step: step.to_owned(),
            outcome: Some(outcome),
            ..Default::default()
        };
        let complete = |channel| {
            let request = request.clone();
            async move { SagaServiceClient::new(channel).complete_step(request).await }
        };
        let completed = self.shared.nodes.insist(&mut self.rng, complete).await;
        // Too late, or the step has ended in another way.
        self.expect("complete", completed.map(drop), &[Code::FailedPrecondition]);
    }

    /// Sends a stuck step again.
    async fn retry(&mut self, step: &str) {
        let (saga, step) = (Some(self.saga.clone()), step.to_owned());
        let request = v1::RetryStepRequest { saga, step, ..Default::default() };
        let retry = |channel| {
            let request = request.clone();
            async move { SagaServiceClient::new(channel).retry_step(request).await }
        };
        let retried = self.shared.nodes.insist(&mut self.rng, retry).await;
        // A worker has it by now, or it has ended.
        self.expect("retry", retried.map(drop), &[Code::FailedPrecondition]);
    }

    async fn look(&mut self) -> Option<v1::Saga> {
        let request = v1::GetSagaRequest { saga: Some(self.saga.clone()), ..Default::default() };
        let get = |channel| {
            let request = request.clone();
            async move { SagaServiceClient::new(channel).get_saga(request).await }
        };
        let got = self.shared.nodes.insist(&mut self.rng, get).await;
        let saga = got.as_ref().ok().and_then(|got| got.saga.clone());
        self.expect("look", got.map(drop), &[]);
        saga
    }

    /// Does what the saga needs of a customer or an operator. Returns whether the saga has ended, or no operator can help it.
    async fn care(&mut self, saga: &v1::Saga) -> bool {
        if let v1::SagaPhase::Completed | v1::SagaPhase::Compensated = saga.phase() {
            return true;
        }
        let mut is_over = true;
        let inner = saga.steps.iter().flat_map(|step| &step.items).flat_map(|items| &items.open);
        for step in saga.steps.iter().chain(inner) {
            match step.state() {
                // One of its inner steps is.
                v1::SagaStepState::Stuck if step.items.is_some() => is_over = false,
                v1::SagaStepState::Stuck if is_hopeless(&(self.saga.id.clone(), step.name.clone())) => {}
                // The partner says no each time. If a worker has died with an earlier attempt, only a person's word counts.
                v1::SagaStepState::Stuck if is_refused(&(self.saga.id.clone(), step.name.clone())) => {
                    is_over = false;
                    self.complete(&step.name, failure()).await;
                }
                v1::SagaStepState::Stuck => {
                    is_over = false;
                    self.retry(&step.name).await;
                }
                v1::SagaStepState::Live if step.name == SIGNAL && self.rng.chance(70) => {
                    is_over = false;
                    self.answer().await;
                }
                v1::SagaStepState::Live | v1::SagaStepState::Undoing => is_over = false,
                v1::SagaStepState::Unspecified
                | v1::SagaStepState::Pending
                | v1::SagaStepState::Done
                | v1::SagaStepState::Failed
                | v1::SagaStepState::Unknown
                | v1::SagaStepState::Undone
                | v1::SagaStepState::Skipped
                | v1::SagaStepState::Cancelled
                | v1::SagaStepState::GivenUp => {}
            }
        }
        let is_on_review = saga.steps.iter().any(|step| step.state() == v1::SagaStepState::Stuck);
        is_over && is_on_review
    }

    /// Notes an answer that there must not be.
    fn expect(&self, what: &str, answered: Result<(), Status>, lawful: &[Code]) {
        let id = &self.saga.id;
        let code = answered.as_ref().map_or_else(Status::code, |()| Code::Ok);
        self.shared.tell(format_args!("{what} {id}: {code:?}"));
        if let Err(status) = answered
            && !lawful.contains(&code)
        {
            let text = format!("expected {what} of {id} to succeed, but got {code:?}: {}", status.message());
            self.shared.wrong(text);
        }
    }
}
