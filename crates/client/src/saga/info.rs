//! Where a saga is.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::time::SystemTime;

use bytes::Bytes;
use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::{Saga, SagaKey, StepStatus};
use crate::queue::Calling;
use crate::{Client, Error, wire};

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

    pub(super) async fn response(&self) -> Result<v1::GetSagaResponse, Error> {
        self.client.reading().read(|| self.request.clone(), saga_service::GET_SAGA).await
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
#[non_exhaustive]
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
    /// The search keys of its start. See also [`SagaInfo::payload_search_keys`].
    pub search_keys: Vec<String>,
    /// Whether it is a shadow.
    pub shadow: bool,
    /// Its steps, in the order of the definition, without inner steps. A list of sagas leaves them out.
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
    /// The priority of its messages.
    pub priority: u8,
    /// The headers of its messages; empty without [`GetCall::with_payloads`].
    pub headers: BTreeMap<String, String>,
    /// Whether a step or an undo has failed 5 times or more, and is not stuck yet.
    pub failing: bool,
    /// Up to 4 of its open steps, those that are stuck or failing first. A list of sagas has them too.
    pub current: Vec<StepStatus>,
    /// Why it is being undone, or was. `None`: it is not, or it began to compensate before format 11.
    pub failure: Option<SagaFailure>,
    /// Whether a restore has marked it, and its pivot is not done. It may have gone further, or been undone, after the
    /// restored moment. So it goes on, or is undone, only on proof from its workers, and otherwise gets stuck with the code
    /// `RESTORED`.
    pub marked: bool,
    /// Why a marked saga is halted: `deadline`, `cancelled`, `failure`, `unproven`, `migrated` or `undone`. No step starts until an operator
    /// [retries](super::Saga::retry) it or [cancels it by force](super::CancelCall::force).
    pub halted_by: Option<String>,
    /// The keys that the [`search`](super::Definition::search) of its definition has given; empty without
    /// [`GetCall::with_payloads`].
    pub payload_search_keys: Vec<String>,
    /// The paths of that `search` that gave no key, or not all of their keys. A list of sagas leaves them out.
    pub search_gaps: Vec<SearchGap>,
}

impl SagaInfo {
    /// Whether the saga has ended.
    pub fn is_finished(&self) -> bool {
        self.phase.is_final()
    }

    /// The step with this name, or the open step of an item, such as `reserve[3]`.
    pub fn step(&self, name: &str) -> Option<&StepStatus> {
        let inner = self.steps.iter().flat_map(|step| &step.items).flat_map(|items| &items.open);
        self.steps.iter().chain(inner).find(|step| step.name == name)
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
            steps: StepStatus::all(saga.steps),
            events: saga.events.into_iter().map(SagaEvent::from_wire).collect(),
            events_dropped: saga.events_dropped,
            input: saga.input,
            content_type: saga.content_type,
            input_bytes: saga.input_bytes,
            owner: saga.owner,
            given_up: saga.given_up,
            priority: saga.priority.map_or(4, |priority| u8::try_from(priority).unwrap_or(u8::MAX)),
            headers: saga.headers,
            failing: saga.failing,
            current: StepStatus::all(saga.current),
            failure: saga.failure.map(|v1::SagaFailure { step, code, text }| SagaFailure { step, code, text }),
            marked: saga.marked,
            halted_by: wire::maybe_text(saga.halted_by),
            payload_search_keys: saga.payload_search_keys,
            search_gaps: saga.search_gaps.into_iter().map(SearchGap::from_wire).collect(),
        }
    }
}

/// A running saga without a name or steps, for tests of code that shows sagas.
impl Default for SagaInfo {
    fn default() -> Self {
        Self { phase: Phase::Running, ..Self::from_wire(v1::Saga::default()) }
    }
}

/// A path of a definition's [`search`](super::Definition::search) that gave no key, or not all of its keys.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchGap {
    /// The path.
    pub path: String,
    /// Why, such as `it is a boolean`. It never quotes the value.
    pub reason: String,
}

impl SearchGap {
    fn from_wire(gap: v1::SagaSearchGap) -> Self {
        Self { path: gap.path, reason: gap.reason }
    }
}

/// What has made a saga compensate.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaFailure {
    /// The step that failed; empty: the saga was cancelled, or its deadline passed.
    pub step: String,
    /// The code of the step's failure, such as the handler's, or `window`. Without a step: `cancelled` or `deadline`.
    pub code: String,
    /// The text of that failure, or the reason of the cancel.
    pub text: String,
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
