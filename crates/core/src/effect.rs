//! Effects: the hints that `apply` gives the leader.

use crate::failure::Failure;
use crate::ids::QueueId;
use crate::refs::{DependencyRef, QueueRef, SagaName, SingletonRef};

/// A hint for the leader. Nothing depends on it for correctness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Messages of this queue are ready: serve the receives that wait.
    Wake(QueueId),
    /// The queues that name the dependency with this id may deliver more than before.
    Room(u64),
    /// A lease was granted or extended.
    Leased {
        /// The queue.
        queue: QueueId,
        /// The message.
        sequence: u64,
        /// When it ends on the lease clock, in milliseconds.
        deadline_ms: u64,
        /// The log index of its grant.
        granted_index: u64,
    },
    /// A lease is over, or has a new deadline.
    LeaseEnded {
        /// The queue.
        queue: QueueId,
        /// The message.
        sequence: u64,
        /// The deadline that it had, on the lease clock.
        deadline_ms: u64,
    },
    /// A timer was set: something is due at this cluster time.
    Due(u64),
    /// The timer that was set for this cluster time should not wait for others to gather.
    Punctual(u64),
    /// A schedule is due at this cluster time.
    ScheduleDue(u64),
    /// A cursor or the retention of a topic has work ahead: see [`next_topic_job`](crate::next_topic_job).
    TopicsDue,
    /// Messages are ready in this queue, which feeds a saga: propose a `TakeEvents`.
    EventsReady(Box<QueueRef>),
    /// There is more to do: propose another `Tick` at once.
    TickAgain,
    /// The Raft group was sealed, or unsealed. Followers need this hint, too.
    Sealed(bool),
    /// This singleton was acquired or released, or its lease was shortened. Followers need this hint, too: callers wait there.
    SingletonChanged(Box<SingletonRef>),
    /// The breaker of a dependency has opened or closed by itself, which the leader logs for people.
    BreakerChanged(Box<BreakerChange>),
    /// A message of this queue was acked, so many milliseconds after it came there. The leader keeps a histogram of these times.
    Acked(QueueId, u64),
    /// A message has left its queue in another way than by the end of a lease. Followers need this hint, too.
    Left {
        /// The queue.
        queue: QueueId,
        /// The message.
        sequence: u64,
    },
    /// The phase or the status of the saga with this [fingerprint](crate::command::SagaKey::fingerprint) may have changed.
    /// Followers need this hint, too.
    SagaChanged(u64),
    /// A saga has passed a point, so many milliseconds after the beginning of that span. The leader keeps histograms of these times.
    SagaTook(Box<SagaSpan>, u64),
}

/// How a breaker has changed by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BreakerChange {
    /// The dependency.
    pub dependency: DependencyRef,
    /// What the last signal said. `None`: a probe has succeeded, and the breaker is closed.
    pub opened: Option<Failure>,
}

/// A span in the lives of the sagas of a definition.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SagaSpan {
    /// The definition.
    pub saga: SagaName,
    /// The span.
    pub kind: SagaSpanKind,
}

/// From where to where a saga is timed.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SagaSpanKind {
    /// From its start until it has passed its pivot.
    Pivot,
    /// From its start until it is completed.
    Completed,
    /// From its start until it is compensated.
    Compensated,
    /// From the beginning of this step until it is done.
    Step(String),
}
