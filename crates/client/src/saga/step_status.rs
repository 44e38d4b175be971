//! Where a step of a saga is.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::v1;

use crate::{FailureRecord, KeyHold, LeaseRecord, wire};

/// The state of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StepState {
    /// It is not reached yet, or never was.
    Pending,
    /// Its message is out, or its signal is awaited.
    Live,
    /// It is done.
    Done,
    /// It failed, and certainly had no effect.
    Failed,
    /// It ended without an answer: it may have had an effect.
    Unknown,
    /// Its undo is out.
    Undoing,
    /// It is undone.
    Undone,
    /// It needs a person: see [`Saga::retry`](super::Saga::retry) and [`Saga::complete`](super::Saga::complete).
    Stuck,
    /// It was stuck, and a person has given it up: a step after the pivot, or an undo.
    GivenUp,
    /// Its condition was false, or its list was empty.
    Skipped,
    /// It was withdrawn before any worker had it, so it had no effect.
    Cancelled,
    /// A state that this version does not know.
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
            StepState::Skipped => "skipped",
            StepState::Cancelled => "cancelled",
            StepState::Other => "other",
        }
    }

    fn from_wire(state: v1::SagaStepState) -> Self {
        match state {
            v1::SagaStepState::Unspecified => StepState::Other,
            v1::SagaStepState::Skipped => StepState::Skipped,
            v1::SagaStepState::Cancelled => StepState::Cancelled,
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
#[non_exhaustive]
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
    /// Its output; empty without [`GetCall::with_payloads`](super::GetCall::with_payloads).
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
    /// What the workers of its live message have last reported; empty without [`GetCall::with_payloads`](super::GetCall::with_payloads).
    pub progress: Bytes,
    /// Whether it is stuck with the code `RESTORED`: see [`SagaInfo::halted_by`](super::SagaInfo::halted_by).
    pub restored: bool,
    /// Whether it is stuck on a condition or a path that a migration has mended. A retry evaluates it again, also for a step with `each`.
    pub asks_again: bool,
}

/// A pending step without a name, for tests of code that shows sagas.
impl Default for StepStatus {
    fn default() -> Self {
        Self { state: StepState::Pending, ..Self::from_wire(v1::SagaStepStatus::default()) }
    }
}

impl StepStatus {
    pub(super) fn all(steps: Vec<v1::SagaStepStatus>) -> Vec<Self> {
        steps.into_iter().map(Self::from_wire).collect()
    }

    fn from_wire(step: v1::SagaStepStatus) -> Self {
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
            signal: step.signal,
            waits_for_undo: step.waits_for_undo,
            past: step.past.into_iter().map(PastAttempts::from_wire).collect(),
            items: step.items.map(ItemProgress::from_wire),
            no_worker: step.no_worker,
            held_by: wire::maybe_text(step.held_by),
            key_hold: step.key_hold.map(KeyHold::from_wire),
            progress: step.progress,
            restored: step.restored,
            asks_again: step.asks_again,
        }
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
    /// Its stack trace; empty without [`GetCall::with_payloads`](super::GetCall::with_payloads).
    pub stack_trace: String,
    /// The latest earlier attempt of the step that was not rejected, and so may have had an effect.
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
    pub open: Vec<StepStatus>,
}

impl ItemProgress {
    fn from_wire(items: v1::SagaItems) -> Self {
        let v1::SagaItems { count, begun, done, undone, open } = items;
        Self { count, begun, done, undone, open: StepStatus::all(open) }
    }
}
