//! Changing sagas: complete a step, retry it, cancel the saga.

use std::future::IntoFuture;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;
use ticketrail_proto::v1::complete_step_request::Outcome;

use super::start::{StartCall, Started};
use super::{Phase, Saga};
use crate::call::Attempt;
use crate::hook::{Operation, Outgoing};
use crate::queue::Calling;
use crate::settle::no_outcome;
use crate::{Client, Error, Position, Refusal, wire};

impl Saga {
    /// Ends a step that no worker has: a signal arrives, or an operator skips the step. With [`undo`](CompleteCall::undo),
    /// this ends the undo of the step. Without [`output`](CompleteCall::output) or [`failure`](CompleteCall::failure), the
    /// step is done with an empty output.
    ///
    /// A step that is not reached yet ends as soon as it is reached, and its queue gets no message. The pivot cannot be
    /// completed before it is reached.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let orders = client.saga("order");
    /// orders.complete("o-7001", "store-accepts").output("12 minutes").await?;
    /// orders.complete("o-7002", "store-accepts").failure("CLOSED", "we close at 22:00").await?;
    /// orders.complete("o-7003", "notify").reason("told her by phone").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::Leased`](crate::Reason::Leased) while a worker has the step's message;
    /// [`Reason::TooLate`](crate::Reason::TooLate) if the step has ended in another way, or was skipped: see
    /// [`Refusal::saga_phase`] and [`Refusal::saga_status`];
    /// [`Reason::StepNotWaiting`](crate::Reason::StepNotWaiting) for the pivot before it is reached;
    /// [`Reason::SagaNotFound`](crate::Reason::SagaNotFound); otherwise as for every change.
    pub fn complete(&self, id: impl Into<String>, step: impl Into<String>) -> CompleteCall {
        let request = v1::CompleteStepRequest {
            saga: Some(self.key(id)),
            step: step.into(),
            outcome: Some(Outcome::Output(Bytes::new())),
            shadow: self.shadow,
            ..Default::default()
        };
        CompleteCall { client: self.client.clone(), request: Ok(request) }
    }

    /// Gives up a stuck step, as an operator: the saga goes on without it, or compensates if it is the pivot. With
    /// [`undo`](CompleteCall::undo), this gives up its stuck undo. `reason` is for the saga's events; at most 512 bytes.
    /// [`failure`](CompleteCall::failure) records another code than `GIVEN_UP`.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.saga("order").give_up("o-7001", "notify", "the number does not exist").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::StepNotWaiting`](crate::Reason::StepNotWaiting) if the step is not stuck;
    /// [`Reason::PermissionDenied`](crate::Reason::PermissionDenied) without the permission `operate`; otherwise as for every change.
    pub fn give_up(&self, id: impl Into<String>, step: impl Into<String>, reason: impl Into<String>) -> CompleteCall {
        let reason = reason.into();
        self.complete(id, step).failure("GIVEN_UP", &reason).reason(reason).set(|request| request.give_up = true)
    }

    /// Sends a stuck step again, under its old idempotency key, or ends its backoff. While the saga compensates, this is
    /// the undo of the step. `reason` is for the saga's events; at most 512 bytes.
    ///
    /// If the step is [stuck after a restore](super::StepStatus::restored), its whole saga continues, with a full new deadline.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.saga("order").retry("o-7001", "authorise-payment", "the gateway is back").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::StepNotWaiting`](crate::Reason::StepNotWaiting) if the step is neither stuck nor in backoff; otherwise as for
    /// every change.
    pub fn retry(&self, id: impl Into<String>, step: impl Into<String>, reason: impl Into<String>) -> RetryCall {
        let request = v1::RetryStepRequest {
            saga: Some(self.key(id)),
            step: step.into(),
            reason: reason.into(),
            shadow: self.shadow,
            ..Default::default()
        };
        RetryCall { client: self.client.clone(), request }
    }

    /// Cancels a saga: its steps are undone. An id that is not known yet is recorded, and a later start with it does
    /// nothing. `reason` is for the saga's events; at most 512 bytes.
    ///
    /// A saga that a restore has [marked](super::SagaInfo::marked) is not undone. It gets stuck, and its [`Cancelled::phase`] is
    /// [`Phase::Running`]: see [`CancelCall::force`].
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.saga("order").cancel("o-7001", "the shopper changed her mind").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::TooLate`](crate::Reason::TooLate) once a worker has had the pivot, or the saga has succeeded;
    /// [`Reason::SagaDefinitionNotFound`](crate::Reason::SagaDefinitionNotFound) if the definition is not stored; otherwise as for
    /// every change.
    pub fn cancel(&self, id: impl Into<String>, reason: impl Into<String>) -> CancelCall {
        let request = v1::CancelSagaRequest {
            saga: Some(self.key(id)),
            reason: reason.into(),
            shadow: self.shadow,
            ..Default::default()
        };
        CancelCall { client: self.client.clone(), request }
    }
}

/// The end of a step; set its options, then await it, or give it to a [`Commit`](crate::Commit).
#[derive(Debug, Clone)]
#[must_use = "nothing happens until it is awaited"]
pub struct CompleteCall {
    client: Client,
    request: Result<v1::CompleteStepRequest, Error>,
}

impl CompleteCall {
    fn set(mut self, set: impl FnOnce(&mut v1::CompleteStepRequest)) -> Self {
        if let Ok(request) = &mut self.request {
            set(request);
        }
        self
    }

    /// The step is done, with this output; at most 64 KiB.
    pub fn output(self, output: impl Into<Bytes>) -> Self {
        self.set(|request| request.outcome = Some(Outcome::Output(output.into())))
    }

    /// The step is done, with `output` as JSON; at most 64 KiB. If it cannot be written as JSON, the call fails.
    pub fn output_json<T: Serialize + ?Sized>(self, output: &T) -> Self {
        match wire::json("a value that can be written as JSON", output) {
            Ok(output) => self.output(output),
            Err(error) => Self { request: Err(error), ..self },
        }
    }

    /// The step has failed, and had no effect. Code at most 256 bytes, text 512. A step after the pivot is then stuck, and stays so
    /// if the failure is repeated: see [`Saga::give_up`].
    pub fn failure(self, code: impl Into<String>, text: impl Into<String>) -> Self {
        let failure = v1::StepFailure { code: code.into(), text: text.into() };
        self.set(|request| request.outcome = Some(Outcome::Failure(failure)))
    }

    /// It is the undo of the step that has ended, not the step. [`Reason::StepNotWaiting`](crate::Reason::StepNotWaiting) if
    /// the saga does not compensate.
    pub fn undo(self) -> Self {
        self.set(|request| request.undo = true)
    }

    /// Why, for the saga's events; at most 512 bytes.
    pub fn reason(self, reason: impl Into<String>) -> Self {
        self.set(|request| request.reason = reason.into())
    }
}

impl IntoFuture for CompleteCall {
    type Output = Result<Completed, Error>;
    type IntoFuture = Calling<Completed>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let request = self.request?;
            let make = |attempt: Attempt| v1::CompleteStepRequest {
                request_id: Some(attempt.id),
                fences: self.client.fences(),
                ..request.clone()
            };
            let read = |response: v1::CompleteStepResponse| {
                Ok(Ok(Completed { duplicate: response.duplicate, position: Position::from_wire(response.position) }))
            };
            let outgoing = Outgoing::of_saga(Operation::Signal, request.saga.as_ref());
            self.client
                .hooks
                .send(outgoing, |_| {
                    self.client.changing().change(Duration::ZERO, make, saga_service::COMPLETE_STEP, read)
                })
                .await
        })
    }
}

/// A new attempt of a step; await it, or give it to a [`Commit`](crate::Commit).
#[derive(Debug, Clone)]
#[must_use = "nothing happens until it is awaited"]
pub struct RetryCall {
    client: Client,
    request: v1::RetryStepRequest,
}

impl IntoFuture for RetryCall {
    type Output = Result<Position, Error>;
    type IntoFuture = Calling<Position>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let make = |attempt: Attempt| v1::RetryStepRequest {
                request_id: Some(attempt.id),
                fences: self.client.fences(),
                ..self.request.clone()
            };
            let read = |response: v1::RetryStepResponse| Ok(Ok(Position::from_wire(response.position)));
            self.client.changing().change(Duration::ZERO, make, saga_service::RETRY_STEP, read).await
        })
    }
}

/// The cancel of a saga; await it, or give it to a [`Commit`](crate::Commit).
#[derive(Debug, Clone)]
#[must_use = "nothing happens until it is awaited"]
pub struct CancelCall {
    client: Client,
    request: v1::CancelSagaRequest,
}

impl CancelCall {
    /// Undoes the saga even if a restore has [marked](super::SagaInfo::marked) it. Make sure first that its pivot did not run after
    /// the restored moment. Only the steps that it has reached are undone, and the items of its lists. This needs the permission
    /// `operate`.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// client.saga("order").cancel("o-7001", "the warehouse has not shipped it").force().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn force(mut self) -> Self {
        self.request.force = true;
        self
    }
}

impl IntoFuture for CancelCall {
    type Output = Result<Cancelled, Error>;
    type IntoFuture = Calling<Cancelled>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let make = |attempt: Attempt| v1::CancelSagaRequest {
                request_id: Some(attempt.id),
                fences: self.client.fences(),
                ..self.request.clone()
            };
            let read = |response: v1::CancelSagaResponse| {
                let position = Position::from_wire(response.position);
                Ok(Ok(Cancelled::from_wire(&response, position)))
            };
            let outgoing = Outgoing::of_saga(Operation::Cancel, self.request.saga.as_ref());
            self.client
                .hooks
                .send(outgoing, |_| {
                    self.client.changing().change(Duration::ZERO, make, saga_service::CANCEL_SAGA, read)
                })
                .await
        })
    }
}

/// A step that has ended, or will end as soon as it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Completed {
    /// Whether it had ended like this before. Then nothing has changed.
    pub duplicate: bool,
    /// The log position of the change.
    pub position: Position,
}

/// A saga that is being undone, or was cancelled before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cancelled {
    /// Its phase. [`Phase::Running`]: a restore has marked it, so it is stuck instead.
    pub phase: Phase,
    /// Whether no saga with this id has started. The cancel is remembered, and a later start does nothing.
    pub never_started: bool,
    /// Whether it was being undone before, had been, or is stuck because of an earlier cancel. Then nothing has changed.
    pub duplicate: bool,
    /// The log position of the change.
    pub position: Position,
}

impl Cancelled {
    fn from_wire(response: &v1::CancelSagaResponse, position: Position) -> Self {
        let v1::CancelSagaResponse { never_started, duplicate, .. } = *response;
        Self { phase: Phase::from_wire(response.phase()), never_started, duplicate, position }
    }
}

impl Refusal {
    /// The saga's phase, if a signal or a cancel was [too late](crate::Reason::TooLate). `None`: the server did not say.
    pub fn saga_phase(&self) -> Option<Phase> {
        let name = self.metadata.get("phase")?;
        let known = [Phase::Running, Phase::Compensating, Phase::Completed, Phase::Compensated];
        Some(known.into_iter().find(|phase| phase.as_str() == name).unwrap_or(Phase::Other))
    }

    /// The saga's status, if a signal or a cancel was [too late](crate::Reason::TooLate). `None`: it has none, or the server did
    /// not say.
    pub fn saga_status(&self) -> Option<&str> {
        self.metadata.get("status").map(String::as_str)
    }
}

/// One change of a saga, for [`Commit::saga`](crate::Commit::saga): a [`StartCall`], [`CompleteCall`], [`RetryCall`] or
/// [`CancelCall`].
#[derive(Debug, Clone)]
pub struct SagaPart(pub(crate) Result<v1::SagaPart, Error>);

impl SagaPart {
    fn new(change: Result<v1::saga_part::Change, Error>) -> Self {
        Self(change.map(|change| v1::SagaPart { change: Some(change) }))
    }
}

impl From<StartCall> for SagaPart {
    fn from(call: StartCall) -> Self {
        Self::new(call.into_wire().map(v1::saga_part::Change::Start))
    }
}

impl From<CompleteCall> for SagaPart {
    fn from(call: CompleteCall) -> Self {
        Self::new(call.request.map(v1::saga_part::Change::Complete))
    }
}

impl From<RetryCall> for SagaPart {
    fn from(call: RetryCall) -> Self {
        Self::new(Ok(v1::saga_part::Change::Retry(call.request)))
    }
}

impl From<CancelCall> for SagaPart {
    fn from(call: CancelCall) -> Self {
        Self::new(Ok(v1::saga_part::Change::Cancel(call.request)))
    }
}

/// The result of one change of a saga in a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SagaPartResult {
    /// The saga has started, or had started before.
    Started(Started),
    /// The step has ended, or will end as soon as it is reached.
    Completed(Completed),
    /// The step is tried again.
    Retried(Position),
    /// The saga is being undone, or was cancelled before.
    Cancelled(Cancelled),
}

impl SagaPartResult {
    pub(crate) fn from_wire(result: v1::SagaPartResult, position: Position) -> Result<Result<Self, Refusal>, Error> {
        use v1::saga_part_result::Outcome;
        Ok(Ok(match result.outcome {
            Some(Outcome::Started(response)) => SagaPartResult::Started(Started::from_wire(response, position)),
            Some(Outcome::Completed(response)) => {
                SagaPartResult::Completed(Completed { duplicate: response.duplicate, position })
            }
            Some(Outcome::Retried(_)) => SagaPartResult::Retried(position),
            Some(Outcome::Cancelled(response)) => SagaPartResult::Cancelled(Cancelled::from_wire(&response, position)),
            Some(Outcome::Error(error)) => return Ok(Err(Refusal::from_item(error))),
            None => return Err(no_outcome()),
        }))
    }
}
