//! All that the server says about a saga: [`SagaInfo`] and [`StepStatus`], with what was added after them.

use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Deref;

use ticketrail_proto::methods::saga_service;
use ticketrail_proto::v1;

use super::{GetCall, ListCall, SagaInfo, StepStatus};
use crate::{Error, FailureRecord, KeyHold, wire};

impl GetCall {
    /// Shows the saga with skipped steps, items, past attempts, and the reasons why its steps wait.
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// let saga = client.saga("order").get("o-7001").details().await?;
    /// for step in &saga.steps {
    ///     match &step.items {
    ///         Some(items) => println!("{}: {} of {} done", step.name, items.done, items.count),
    ///         None => println!("{}: {}", step.name, step.state_name()),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for [`Saga::get`](super::Saga::get).
    pub async fn details(self) -> Result<SagaDetails, Error> {
        match self.response().await?.saga {
            Some(saga) => Ok(SagaDetails::from_wire(saga)),
            None => Err(Error::Protocol { expected: "a saga", found: "none".to_owned() }),
        }
    }

    pub(super) async fn response(&self) -> Result<v1::GetSagaResponse, Error> {
        self.client.reading().read(|| self.request.clone(), saga_service::GET_SAGA).await
    }
}

impl ListCall {
    /// Lists the sagas with their [current steps](SagaDetails::current).
    ///
    /// ```no_run
    /// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
    /// for saga in client.saga("order").list().details().await?.sagas {
    ///     let steps: Vec<_> = saga.current.iter().map(|step| step.name.as_str()).collect();
    ///     println!("{} is at {}", saga.key.id, steps.join(", "));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for every read.
    pub async fn details(self) -> Result<SagaDetailsPage, Error> {
        let page = self.response().await?;
        let sagas = page.sagas.into_iter().map(SagaDetails::from_wire).collect();
        Ok(SagaDetailsPage { sagas, next: wire::maybe_text(page.next_page_token) })
    }

    pub(super) async fn response(&self) -> Result<v1::ListSagasResponse, Error> {
        let mut page = self.client.reading().read(|| self.request.clone(), saga_service::LIST_SAGAS).await?;
        // An older server does not know these two filters.
        let v1::ListSagasRequest { failing, status, .. } = &self.request;
        page.sagas.retain(|saga| (saga.failing || !failing) && (status.is_empty() || saga.status == *status));
        Ok(page)
    }
}

/// Where a saga is, in full. It dereferences to its [`SagaInfo`].
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SagaDetails {
    /// Its phase, status, times and events.
    pub info: SagaInfo,
    /// The priority of its messages.
    pub priority: u8,
    /// The headers of its messages; empty without [`GetCall::with_payloads`].
    pub headers: BTreeMap<String, String>,
    /// Whether a step or an undo has failed 5 times or more, and is not stuck yet.
    pub failing: bool,
    /// Its steps, in the order of the definition, without inner steps. A list of sagas leaves them out.
    pub steps: Vec<StepDetails>,
    /// Up to 4 of its open steps, those that are stuck or failing first. A list of sagas has them too.
    pub current: Vec<StepDetails>,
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

impl SagaDetails {
    /// The step with this name, or the open step of an item, such as `reserve[3]`.
    pub fn step(&self, name: &str) -> Option<&StepDetails> {
        let inner = self.steps.iter().flat_map(|step| &step.items).flat_map(|items| &items.open);
        self.steps.iter().chain(inner).find(|step| step.name == name)
    }

    pub(crate) fn from_wire(mut saga: v1::Saga) -> Self {
        let steps = StepDetails::all(take(&mut saga.steps));
        Self {
            priority: saga.priority.map_or(4, |priority| u8::try_from(priority).unwrap_or(u8::MAX)),
            headers: take(&mut saga.headers),
            failing: saga.failing,
            marked: saga.marked,
            halted_by: wire::maybe_text(take(&mut saga.halted_by)),
            payload_search_keys: take(&mut saga.payload_search_keys),
            search_gaps: take(&mut saga.search_gaps).into_iter().map(SearchGap::from_wire).collect(),
            failure: saga.failure.take().map(|v1::SagaFailure { step, code, text }| SagaFailure { step, code, text }),
            current: StepDetails::all(take(&mut saga.current)),
            info: SagaInfo {
                steps: steps.iter().map(|step| step.status.clone()).collect(),
                ..SagaInfo::from_wire(saga)
            },
            steps,
        }
    }
}

/// A saga of which nothing more is known.
impl From<SagaInfo> for SagaDetails {
    fn from(info: SagaInfo) -> Self {
        let steps = info.steps.iter().cloned().map(StepDetails::from).collect();
        Self {
            info,
            priority: 4,
            headers: BTreeMap::new(),
            failing: false,
            steps,
            current: Vec::new(),
            failure: None,
            marked: false,
            halted_by: None,
            payload_search_keys: Vec::new(),
            search_gaps: Vec::new(),
        }
    }
}

impl Deref for SagaDetails {
    type Target = SagaInfo;

    fn deref(&self) -> &SagaInfo {
        &self.info
    }
}

/// A page of sagas with their current steps.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SagaDetailsPage {
    /// The sagas, without their other steps, events and payloads.
    pub sagas: Vec<SagaDetails>,
    /// The token of the next page, for [`ListCall::after`]. `None`: this is the last page.
    pub next: Option<String>,
}

/// Where a step is, in full. It dereferences to its [`StepStatus`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepDetails {
    /// Its name, its state and its live message.
    pub status: StepStatus,
    /// Whether its condition was false, or its list was empty. Its state is [`Other`](super::StepState::Other).
    pub skipped: bool,
    /// Whether it was withdrawn before any worker had it. Its state is [`Failed`](super::StepState::Failed).
    pub cancelled: bool,
    /// Whether it is a signal.
    pub signal: bool,
    /// Whether its condition waits for the undo of an optional step whose outcome is unknown.
    pub waits_for_undo: bool,
    /// The failed attempts of its messages that have ended: of the step, and of its undo.
    pub past: Vec<PastAttempts>,
    /// The progress of its items; only for a [`Step::each`](super::Step::each) that has begun.
    pub items: Option<ItemProgress>,
    /// Whether its message is ready, and no worker asks for its queue.
    pub no_worker: bool,
    /// Why its queue does not deliver its message, such as a pause, a circuit breaker, a limit or its key.
    pub held_by: Option<String>,
    /// What holds the key of its ready message. `None`: nothing does.
    pub key_hold: Option<KeyHold>,
    /// What the workers of its live message have last reported; empty without [`GetCall::with_payloads`].
    pub progress: bytes::Bytes,
    /// Whether it is stuck with the code `RESTORED`: see [`SagaDetails::halted_by`].
    pub restored: bool,
    /// Whether it is stuck on a condition or a path that a migration has mended. A retry evaluates it again, also for a step with `each`.
    pub asks_again: bool,
}

impl StepDetails {
    /// The name of its state: `skipped`, `cancelled`, or that of its [`StepState`](super::StepState).
    pub fn state_name(&self) -> &'static str {
        match (self.skipped, self.cancelled) {
            (true, _) => "skipped",
            (false, true) => "cancelled",
            (false, false) => self.state.as_str(),
        }
    }

    pub(super) fn all(steps: Vec<v1::SagaStepStatus>) -> Vec<Self> {
        steps.into_iter().map(Self::from_wire).collect()
    }

    fn from_wire(mut step: v1::SagaStepStatus) -> Self {
        Self {
            skipped: step.state() == v1::SagaStepState::Skipped,
            cancelled: step.state() == v1::SagaStepState::Cancelled,
            signal: step.signal,
            waits_for_undo: step.waits_for_undo,
            past: take(&mut step.past).into_iter().map(PastAttempts::from_wire).collect(),
            items: step.items.take().map(ItemProgress::from_wire),
            no_worker: step.no_worker,
            restored: step.restored,
            asks_again: step.asks_again,
            progress: take(&mut step.progress),
            held_by: wire::maybe_text(take(&mut step.held_by)),
            key_hold: step.key_hold.take().map(KeyHold::from_wire),
            status: StepStatus::from_wire(step),
        }
    }
}

/// A step of which nothing more is known.
impl From<StepStatus> for StepDetails {
    fn from(status: StepStatus) -> Self {
        Self { status, ..Self::from_wire(v1::SagaStepStatus::default()) }
    }
}

impl Deref for StepDetails {
    type Target = StepStatus;

    fn deref(&self) -> &StepStatus {
        &self.status
    }
}

/// The failed attempts of a step, or of an undo, that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastAttempts {
    /// Whether they are those of the undo.
    pub undo: bool,
    /// How many attempts failed.
    pub failures: u64,
    /// The last of them.
    pub last_failure: Option<FailureRecord>,
    /// Its stack trace; empty without [`GetCall::with_payloads`].
    pub stack_trace: String,
    /// The latest earlier attempt of the step that was not rejected, and so may have had an effect. It needs format 11.
    pub in_doubt: Option<FailureRecord>,
}

impl PastAttempts {
    fn from_wire(past: v1::SagaPastAttempts) -> Self {
        let v1::SagaPastAttempts { undo, failures, last_failure, stack_trace, in_doubt } = past;
        let [last_failure, in_doubt] = [last_failure, in_doubt].map(|failure| failure.map(FailureRecord::from_wire));
        Self { undo, failures, last_failure, stack_trace, in_doubt }
    }
}

/// The progress of a [`Step::each`](super::Step::each). [`Saga::items`](super::Saga::items) shows each item.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ItemProgress {
    /// The length of its list.
    pub count: u32,
    /// How many items have begun.
    pub begun: u32,
    /// How many items are done.
    pub done: u32,
    /// How many items are undone.
    pub undone: u32,
    /// The open steps of its items, with names such as `reserve[3]`.
    pub open: Vec<StepDetails>,
}

impl ItemProgress {
    fn from_wire(items: v1::SagaItems) -> Self {
        let v1::SagaItems { count, begun, done, undone, open } = items;
        Self { count, begun, done, undone, open: StepDetails::all(open) }
    }
}
