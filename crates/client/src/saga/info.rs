//! Where a saga is.

use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::v1;

use super::{Saga, SagaKey};
use crate::queue::Calling;
use crate::{Client, Error, FailureRecord, LeaseRecord, wire};

impl Saga {
    /// Shows where a saga is, since when, what it waits for, and its last 64 events.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let saga = client.saga("order").get("o-7001").await?;
    /// println!("{} {} since {:?}", saga.phase.as_str(), saga.status, saga.phase_since);
    /// for step in saga.steps {
    ///     println!("  {} {} {}", step.name, step.state.as_str(), step.queue);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Reason::SagaNotFound`](crate::Reason::SagaNotFound); otherwise as for every read.
    pub fn get(&self, id: impl Into<String>) -> GetCall {
        let request = v1::GetSagaRequest { saga: Some(self.key(id)), shadow: self.shadow, ..Default::default() };
        GetCall { client: self.client.clone(), request }
    }
}

/// A look at a saga; await it.
#[derive(Debug, Clone)]
#[must_use = "nothing is asked until it is awaited"]
pub struct GetCall {
    pub(super) client: Client,
    pub(super) request: v1::GetSagaRequest,
}

impl GetCall {
    /// Also returns the input and the outputs of the steps.
    pub fn with_payloads(mut self) -> Self {
        self.request.with_payloads = true;
        self
    }

    pub(super) async fn call(&self) -> Result<SagaInfo, Error> {
        match self.response().await?.saga {
            Some(saga) => Ok(SagaInfo::from_wire(saga)),
            None => Err(Error::Protocol { expected: "a saga", found: "none".to_owned() }),
        }
    }
}

impl IntoFuture for GetCall {
    type Output = Result<SagaInfo, Error>;
    type IntoFuture = Calling<SagaInfo>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.call().await })
    }
}

/// The phase of a saga.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// Its steps are carried out.
    Running,
    /// Its steps are undone.
    Compensating,
    /// All steps are done.
    Completed,
    /// All steps that were done are undone.
    Compensated,
    /// A phase that this version does not know.
    Other,
}

impl Phase {
    /// Whether the saga has ended.
    pub fn is_final(self) -> bool {
        match self {
            Phase::Completed | Phase::Compensated => true,
            Phase::Running | Phase::Compensating | Phase::Other => false,
        }
    }

    /// The phase's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Running => "running",
            Phase::Compensating => "compensating",
            Phase::Completed => "completed",
            Phase::Compensated => "compensated",
            Phase::Other => "other",
        }
    }

    pub(super) fn to_wire(self) -> v1::SagaPhase {
        match self {
            Phase::Running => v1::SagaPhase::Running,
            Phase::Compensating => v1::SagaPhase::Compensating,
            Phase::Completed => v1::SagaPhase::Completed,
            Phase::Compensated => v1::SagaPhase::Compensated,
            Phase::Other => v1::SagaPhase::Unspecified,
        }
    }

    pub(super) fn from_wire(phase: v1::SagaPhase) -> Self {
        match phase {
            v1::SagaPhase::Unspecified => Phase::Other,
            v1::SagaPhase::Running => Phase::Running,
            v1::SagaPhase::Compensating => Phase::Compensating,
            v1::SagaPhase::Completed => Phase::Completed,
            v1::SagaPhase::Compensated => Phase::Compensated,
        }
    }
}

/// Where a saga is.
#[derive(Debug, Clone, PartialEq)]
pub struct SagaInfo {
    /// Its identity.
    pub key: SagaKey,
    /// The version of its definition.
    pub version: u32,
    /// Its phase.
    pub phase: Phase,
    /// Its status, in the words of its definition.
    pub status: String,
    /// When it started.
    pub started_at: SystemTime,
    /// Since when it has been in this phase.
    pub phase_since: SystemTime,
    /// When it is cancelled if it has not reached its pivot. `None`: the pivot has begun, or the saga has ended.
    pub deadline: Option<SystemTime>,
    /// The search keys of its start. See also [`SagaDetails::payload_search_keys`](super::SagaDetails::payload_search_keys).
    pub search_keys: Vec<String>,
    /// Whether it is a shadow.
    pub shadow: bool,
    /// Its steps, in the order of the definition. A list of sagas leaves them out.
    pub steps: Vec<StepStatus>,
    /// Its last 64 events, oldest first. A list of sagas leaves them out.
    pub events: Vec<SagaEvent>,
    /// How many events are not kept any more.
    pub events_dropped: u64,
    /// Its input; empty without [`GetCall::with_payloads`].
    pub input: Bytes,
    /// The input's media type.
    pub content_type: String,
    /// The size of its input.
    pub input_bytes: u64,
    /// Who looks after steps that need a person, as its definition says.
    pub owner: String,
    /// How many steps a person has given up: their work, or their undo, was never done.
    pub given_up: u32,
}

impl SagaInfo {
    /// Whether the saga has ended.
    pub fn is_finished(&self) -> bool {
        self.phase.is_final()
    }

    /// The step with this name.
    pub fn step(&self, name: &str) -> Option<&StepStatus> {
        self.steps.iter().find(|step| step.name == name)
    }

    pub(crate) fn from_wire(saga: v1::Saga) -> Self {
        let phase = Phase::from_wire(saga.phase());
        Self {
            key: SagaKey::from_wire(saga.key),
            version: saga.version,
            phase,
            status: saga.status,
            started_at: wire::some_time(saga.started_at),
            phase_since: wire::some_time(saga.phase_since),
            deadline: wire::maybe_time(saga.deadline),
            search_keys: saga.search_keys,
            shadow: saga.shadow,
            steps: saga.steps.into_iter().map(StepStatus::from_wire).collect(),
            events: saga.events.into_iter().map(SagaEvent::from_wire).collect(),
            events_dropped: saga.events_dropped,
            input: saga.input,
            content_type: saga.content_type,
            input_bytes: saga.input_bytes,
            owner: saga.owner,
            given_up: saga.given_up,
        }
    }
}

/// The state of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StepState {
    /// It is not reached yet, or never was.
    Pending,
    /// Its message is out, or its signal is awaited.
    Live,
    /// It is done.
    Done,
    /// It failed or was [cancelled](super::StepDetails::cancelled), and certainly had no effect.
    Failed,
    /// It ended without an answer: it may have had an effect.
    Unknown,
    /// Its undo is out.
    Undoing,
    /// It is undone.
    Undone,
    /// It needs a person: see [`Saga::retry`] and [`Saga::complete`].
    Stuck,
    /// It was stuck, and a person has given it up: a step after the pivot, or an undo.
    GivenUp,
    /// It was [skipped](super::StepDetails::skipped), or has a state that this version does not know.
    Other,
}

impl StepState {
    /// The state's name.
    pub fn as_str(self) -> &'static str {
        match self {
            StepState::Pending => "pending",
            StepState::Live => "live",
            StepState::Done => "done",
            StepState::Failed => "failed",
            StepState::Unknown => "unknown",
            StepState::Undoing => "undoing",
            StepState::Undone => "undone",
            StepState::Stuck => "stuck",
            StepState::GivenUp => "given_up",
            StepState::Other => "other",
        }
    }

    fn from_wire(state: v1::SagaStepState) -> Self {
        match state {
            v1::SagaStepState::Unspecified => StepState::Other,
            v1::SagaStepState::Skipped => StepState::Other,
            v1::SagaStepState::Cancelled => StepState::Failed,
            v1::SagaStepState::Pending => StepState::Pending,
            v1::SagaStepState::Live => StepState::Live,
            v1::SagaStepState::Done => StepState::Done,
            v1::SagaStepState::Failed => StepState::Failed,
            v1::SagaStepState::Unknown => StepState::Unknown,
            v1::SagaStepState::Undoing => StepState::Undoing,
            v1::SagaStepState::Undone => StepState::Undone,
            v1::SagaStepState::Stuck => StepState::Stuck,
            v1::SagaStepState::GivenUp => StepState::GivenUp,
        }
    }
}

/// Where a step is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepStatus {
    /// Its name.
    pub name: String,
    /// Its state.
    pub state: StepState,
    /// Since when. `None`: it is not reached, it was taken away when the saga turned round, or its event is not kept any more.
    pub since: Option<SystemTime>,
    /// The queue of its live message, or of that of its undo; empty if it waits for a signal.
    pub queue: String,
    /// The id of its live message; empty: it has none.
    pub message_id: String,
    /// How long its window still lasts. The window stands still while the cluster can commit nothing.
    pub window_remaining: Option<Duration>,
    /// Its output; empty without [`GetCall::with_payloads`].
    pub output: Bytes,
    /// When its pause is over; only if it waits for a time.
    pub wait_until: Option<SystemTime>,
    /// How many attempts of its live message have failed.
    pub failures: u64,
    /// The last of them.
    pub last_failure: Option<FailureRecord>,
    /// When its next attempt can begin; only if its live message waits for that.
    pub next_attempt_at: Option<SystemTime>,
    /// The lease of its live message; only if a worker has it.
    pub lease: Option<LeaseRecord>,
    /// The size of its output; 0: it has none.
    pub output_bytes: u64,
}

impl StepStatus {
    pub(super) fn from_wire(step: v1::SagaStepStatus) -> Self {
        let state = StepState::from_wire(step.state());
        Self {
            name: step.name,
            state,
            since: wire::maybe_time(step.since),
            queue: step.queue,
            message_id: step.message_id,
            window_remaining: step.window_remaining.and_then(wire::duration),
            output: step.output,
            wait_until: wire::maybe_time(step.wait_until),
            failures: step.failures,
            last_failure: step.last_failure.map(FailureRecord::from_wire),
            next_attempt_at: wire::maybe_time(step.next_attempt_at),
            lease: step.lease.map(LeaseRecord::from_wire),
            output_bytes: step.output_bytes,
        }
    }
}

/// One event of a saga.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SagaEvent {
    /// When.
    pub at: SystemTime,
    /// What happened: `started`, `step_started`, `step_done`, `step_failed`, `step_unknown`, `step_early`, `step_skipped`,
    /// `undo_started`, `undone`, `stuck`, `retried`, `given_up`, `cancelled`, `deadline`, `overdue`, `not_published`,
    /// `migrated`, `completed`, `compensated`. More may come.
    pub event_type: String,
    /// The step; empty: it is about the whole saga.
    pub step: String,
    /// A code, if something failed.
    pub code: String,
    /// A text for people: the reason of an operator, or the error text of a worker.
    pub text: String,
}

impl SagaEvent {
    fn from_wire(event: v1::SagaEvent) -> Self {
        let v1::SagaEvent { at, r#type, step, code, text } = event;
        Self { at: wire::some_time(at), event_type: r#type, step, code, text }
    }
}
