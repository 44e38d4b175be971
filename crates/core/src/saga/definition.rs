//! What a saga consists of, as its author writes it.

use crate::queue::retry::RetryPolicy;
use crate::rejection::Rejection;
use crate::saga::check;

/// A saga's definition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaDefinition {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The steps, 1 to 32. Their order is the order of the text, which the status goes by.
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<SagaStep>,
    /// How long a saga may take until its pivot begins (without a pivot: until its end), in milliseconds of cluster time,
    /// 1 s to 366 days. Then it is cancelled.
    #[prost(uint64, tag = "3")]
    pub deadline_ms: u64,
    /// What a saga shows and publishes when it has been undone.
    #[prost(message, optional, tag = "4")]
    pub cancelled: Option<SagaEnd>,
    /// What happens to a step that needs a person.
    #[prost(message, optional, tag = "5")]
    pub review: Option<SagaReview>,
    /// How long a finished saga can be looked at, in milliseconds, 1 s to 366 days; absent: 7 days.
    #[prost(uint64, optional, tag = "6")]
    pub retention_ms: Option<u64>,
    /// The queue whose messages start, signal and cancel its sagas.
    #[prost(message, optional, tag = "7")]
    pub events: Option<SagaEvents>,
    /// Paths in the input, or in the output of an outer step, whose values become search keys.
    #[prost(string, repeated, tag = "8")]
    pub search: Vec<String>,
    /// For how long after a saga's end its id starts no other one, in milliseconds, 1 s to 400 days; absent: 400 days.
    #[prost(uint64, optional, tag = "9")]
    pub id_retention_ms: Option<u64>,
}

impl SagaDefinition {
    /// Checks the definition before it is proposed. [`PutSaga`](crate::command::PutSaga) takes some that this refuses, because older
    /// versions did. A rejection names the field, from `name` or `steps[0].name` on.
    pub fn check(&self) -> Result<(), Rejection> {
        check::incoming(self)
    }

    /// Whether it has a condition, items, a `wait_until` or events.
    pub(crate) fn has_expressions(&self) -> bool {
        let has_one = |step: &SagaStep| {
            let texts = [&step.when, &step.each, &step.parent, &step.wait_until, &step.done_on, &step.fail_on];
            texts.iter().any(|text| !text.is_empty())
        };
        self.events.is_some() || self.steps.iter().any(has_one)
    }

    /// Whether a step has a `key`.
    pub(crate) fn has_keys(&self) -> bool {
        self.steps.iter().any(|step| !step.key.is_empty())
    }

    /// The field of a step as its author has written it: `steps[0].when`, or `steps[0].steps[1].when` for an inner step.
    pub(crate) fn field(&self, step: u32, name: &str) -> String {
        let steps = self.steps.get(..=usize::try_from(step).unwrap_or(usize::MAX)).unwrap_or(&self.steps);
        let outer = steps.iter().filter(|step| step.parent.is_empty()).count().saturating_sub(1);
        match steps.iter().rev().take_while(|step| !step.parent.is_empty()).count().checked_sub(1) {
            Some(inner) => format!("steps[{outer}].steps[{inner}].{name}"),
            None => format!("steps[{outer}].{name}"),
        }
    }
}

/// One step of a saga. Its fields say of which [kind](SagaStep::kind) it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaStep {
    /// Its name, unique in the definition.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The steps that it comes after; absent: the step above it.
    #[prost(message, optional, tag = "2")]
    pub after: Option<SagaAfter>,
    /// The queue whose worker carries it out; empty: none.
    #[prost(string, tag = "3")]
    pub queue: String,
    /// The queue whose worker undoes it; empty: there is nothing to undo. Only for a queue step before the pivot.
    #[prost(string, tag = "4")]
    pub undo: String,
    /// Whether it waits for a [`CompleteStep`](crate::command::CompleteStep) instead of a worker.
    #[prost(bool, tag = "5")]
    pub signal: bool,
    /// Whether it is the point of no return.
    #[prost(bool, tag = "6")]
    pub pivot: bool,
    /// The saga's status once this step is done; empty: the status does not change.
    #[prost(string, tag = "7")]
    pub status: String,
    /// The topic that gets an event when this step is done; empty: none.
    #[prost(string, tag = "8")]
    pub publish: String,
    /// How long a queue step or a signal step may take, in milliseconds of the lease clock, 1 s to 366 days; 0: as long as
    /// the saga, and after the pivot as long as the review's `after_ms`.
    #[prost(uint64, tag = "9")]
    pub window_ms: u64,
    /// The step is done after this time, in milliseconds of cluster time, up to 366 days; 0: it is no pause.
    #[prost(uint64, tag = "10")]
    pub wait_ms: u64,
    /// Whether the steps after it go on if it fails.
    #[prost(bool, tag = "11")]
    pub optional: bool,
    /// Attempts and backoff of its messages, in place of those of the queue. The attempts do not count for an undo, the
    /// pivot and the steps after it.
    #[prost(message, optional, tag = "12")]
    pub retry: Option<RetryPolicy>,
    /// The condition under which it is carried out; empty: always.
    #[prost(string, tag = "13")]
    pub when: String,
    /// The path of a list, for each of whose items its inner steps run; empty: it has none.
    #[prost(string, tag = "14")]
    pub each: String,
    /// The step whose inner step it is; empty: it is an outer step. Inner steps stand straight after their outer step.
    #[prost(string, tag = "15")]
    pub parent: String,
    /// The path of the time at which it is done; empty: it is no such pause.
    #[prost(string, tag = "16")]
    pub wait_until: String,
    /// The type of the event that completes a signal step; empty: none.
    #[prost(string, tag = "17")]
    pub done_on: String,
    /// The type of the event that fails it; empty: none.
    #[prost(string, tag = "18")]
    pub fail_on: String,
    /// The path of the key of its messages, in queues with `key_by`; empty: the headers of the start give the key.
    #[prost(string, tag = "19")]
    pub key: String,
}

/// What a step does when it is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepKind {
    /// It sends a message, and a worker's ack ends it.
    Queue,
    /// It waits for a [`CompleteStep`](crate::command::CompleteStep), or for an event.
    Signal,
    /// It waits for `wait_ms`.
    Pause,
    /// It waits until the time at `wait_until`.
    PauseUntil,
    /// It runs its inner steps for each item of a list.
    Each,
    /// It is done at once.
    Immediate,
}

impl SagaStep {
    /// Its kind. A definition whose step has the fields of two kinds is refused.
    pub fn kind(&self) -> StepKind {
        let kinds = [
            (!self.each.is_empty(), StepKind::Each),
            (!self.queue.is_empty(), StepKind::Queue),
            (self.signal, StepKind::Signal),
            (self.wait_ms > 0, StepKind::Pause),
            (!self.wait_until.is_empty(), StepKind::PauseUntil),
        ];
        kinds.into_iter().find(|(is, _)| *is).map_or(StepKind::Immediate, |(_, kind)| kind)
    }
}

impl StepKind {
    /// Whether a worker or a client ends such a step, with an output or a failure.
    pub(crate) fn has_output(self) -> bool {
        match self {
            StepKind::Queue | StepKind::Signal => true,
            StepKind::Pause | StepKind::PauseUntil | StepKind::Each | StepKind::Immediate => false,
        }
    }
}

/// The events that drive the sagas of a definition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaEvents {
    /// The queue that has them. The group of a message is the id of its saga.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// The type of the event that starts a saga; empty: none.
    #[prost(string, tag = "2")]
    pub start: String,
    /// The type of the event that cancels one; empty: none.
    #[prost(string, tag = "3")]
    pub cancel: String,
}

/// The steps that a step comes after.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaAfter {
    /// Their names; none: the step starts with the saga.
    #[prost(string, repeated, tag = "1")]
    pub steps: Vec<String>,
}

/// The end of a saga that was undone.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaEnd {
    /// Its status; empty: the status does not change.
    #[prost(string, tag = "1")]
    pub status: String,
    /// The topic that gets an event; empty: none.
    #[prost(string, tag = "2")]
    pub publish: String,
}

/// Steps that need a person: an undo, the pivot, or a step after it, that has failed for too long.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaReview {
    /// The status of a saga while an undo or the pivot is stuck; empty: the status does not change.
    #[prost(string, tag = "1")]
    pub status: String,
    /// Who looks after it.
    #[prost(string, tag = "2")]
    pub owner: String,
    /// The queue that gets a message for each such step; empty: none.
    #[prost(string, tag = "3")]
    pub queue: String,
    /// For how long the step is tried before, in milliseconds of the lease clock, 1 s to 366 days; absent: 24 hours.
    #[prost(uint64, optional, tag = "4")]
    pub after_ms: Option<u64>,
}
