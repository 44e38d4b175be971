//! Rejections: answers that say why nothing happened. They are the same on every replica.

use crate::empty::Empty;
use crate::refs::{DependencyRef, QueueRef, SagaKey, SagaName, ScheduleRef, SingletonRef, TopicRef};

/// A rejection, as it is stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RejectionRecord {
    /// The rejection.
    #[prost(
        oneof = "Rejection",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 30, 31, 32, 33, 34, 35, 36, 37, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 55, 56, 57, 60, 61, 62, 63"
    )]
    pub rejection: Option<Rejection>,
}

/// Why nothing happened.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Rejection {
    /// The cluster has no secret yet.
    #[prost(message, tag = "1")]
    NotInitialized(Empty),
    /// A field is outside its limits.
    #[prost(message, tag = "2")]
    Invalid(Invalid),
    /// There is no such queue.
    #[prost(message, tag = "3")]
    QueueNotFound(QueueRef),
    /// There is a queue of this name already.
    #[prost(message, tag = "4")]
    QueueExists(QueueRef),
    /// The queue refuses enqueues.
    #[prost(message, tag = "5")]
    QueueClosed(QueueRef),
    /// The queue has reached a bound.
    #[prost(message, tag = "6")]
    Full(Full),
    /// The lease is over, or the token was never valid.
    #[prost(message, tag = "7")]
    LeaseLost(LeaseLost),
    /// The outcome of this request is forgotten, because the client said that it had seen it.
    #[prost(message, tag = "8")]
    RequestIdOld(RequestIdOld),
    /// The session holds too many outcomes; the client must raise `seen_below` first.
    #[prost(message, tag = "9")]
    SessionWindow(LimitReached),
    /// Another request has used this id.
    #[prost(message, tag = "10")]
    RequestIdReused(Empty),
    /// There is no such session, or it was idle for too long.
    #[prost(message, tag = "11")]
    SessionExpired(Empty),
    /// There is no room for another session of this caller's share.
    #[prost(message, tag = "12")]
    SessionsFull(LimitReached),
    /// There are too many queues.
    #[prost(message, tag = "13")]
    QueuesFull(LimitReached),
    /// The entry was full. The leader puts the request into the next one, so clients never see this.
    #[prost(message, tag = "14")]
    EntryFull(Empty),
    /// A part of an atomic commit was rejected, and so the whole commit.
    #[prost(message, tag = "15")]
    PartRefused(PartRefused),
    /// A worker has the message, or had it: it cannot be cancelled or rescheduled any more.
    #[prost(message, tag = "16")]
    TooLate(LeaseLost),
    /// There is no such message.
    #[prost(message, tag = "17")]
    MessageNotFound(Empty),
    /// There are too many outcomes of requests without a session.
    #[prost(message, tag = "18")]
    RequestIdsFull(LimitReached),
    /// The namespace has no defaults of its own.
    #[prost(message, tag = "19")]
    NamespaceNotFound(QueueRef),
    /// Too many namespaces have defaults of their own.
    #[prost(message, tag = "20")]
    NamespacesFull(LimitReached),
    /// There is a session with this id already. The node draws another id, so clients never see this.
    #[prost(message, tag = "21")]
    SessionExists(Empty),
    /// The Raft group is sealed for a switchover.
    #[prost(message, tag = "22")]
    Sealed(Empty),
    /// There is no such topic.
    #[prost(message, tag = "30")]
    TopicNotFound(TopicRef),
    /// The topic has reached a limit.
    #[prost(message, tag = "31")]
    TopicFull(TopicFull),
    /// There are too many topics.
    #[prost(message, tag = "32")]
    TopicsFull(LimitReached),
    /// The queue is not subscribed to the topic.
    #[prost(message, tag = "33")]
    SubscriptionNotFound(QueueRef),
    /// The queue is subscribed to too many topics.
    #[prost(message, tag = "34")]
    QueueTopicsFull(LimitReached),
    /// There is no such schedule.
    #[prost(message, tag = "35")]
    ScheduleNotFound(ScheduleRef),
    /// There are too many schedules.
    #[prost(message, tag = "36")]
    SchedulesFull(LimitReached),
    /// The last run of this schedule is unfinished, and its `overlap` allows no other one beside it.
    #[prost(message, tag = "37")]
    RunUnfinished(ScheduleRef),
    /// There is no such saga.
    #[prost(message, tag = "40")]
    SagaNotFound(SagaKey),
    /// There is no such definition of a saga.
    #[prost(message, tag = "41")]
    SagaDefinitionNotFound(SagaName),
    /// There is a saga with this key already, and its input is another one.
    #[prost(message, tag = "42")]
    SagaExists(SagaKey),
    /// A saga that is forgotten has had this key.
    #[prost(message, tag = "53")]
    SagaIdUsed(SagaIdUsed),
    /// The saga, its pivot or the step has ended: it cannot be completed or cancelled any more.
    #[prost(message, tag = "43")]
    SagaTooLate(SagaStepRef),
    /// A worker has the message of this step.
    #[prost(message, tag = "44")]
    SagaStepLeased(SagaStepRef),
    /// The step cannot be tried again: it is not stuck, and has no message that waits. Or it is the pivot, which cannot be
    /// completed before it is reached.
    #[prost(message, tag = "45")]
    SagaStepNotWaiting(SagaStepRef),
    /// The message belongs to a saga that is being undone: its lease cannot be extended.
    #[prost(message, tag = "46")]
    SagaCancelling(SagaStepRef),
    /// The message belongs to a saga, which alone can cancel or move it.
    #[prost(message, tag = "47")]
    SagaMessage(SagaStepRef),
    /// The definition has sagas that are not finished.
    #[prost(message, tag = "48")]
    SagasUnfinished(SagasUnfinished),
    /// There are too many sagas, definitions or versions of a definition.
    #[prost(message, tag = "49")]
    SagasFull(SagaLimit),
    /// The time for the step of a saga is over: its lease cannot be extended. The saga goes on.
    #[prost(message, tag = "50")]
    SagaStepOverdue(SagaStepRef),
    /// The queue has a redrive that is running.
    #[prost(message, tag = "51")]
    RedriveRunning(RedriveRef),
    /// The queue has no redrive that is running.
    #[prost(message, tag = "52")]
    RedriveNotFound(QueueRef),
    /// Another holder has the singleton.
    #[prost(message, tag = "60")]
    SingletonHeld(SingletonHeld),
    /// The holder has lost the singleton.
    #[prost(message, tag = "61")]
    SingletonLost(SingletonLost),
    /// There is no such singleton.
    #[prost(message, tag = "62")]
    SingletonNotFound(SingletonRef),
    /// There are too many singletons.
    #[prost(message, tag = "63")]
    SingletonsFull(LimitReached),
    /// There is no such dependency.
    #[prost(message, tag = "55")]
    DependencyNotFound(DependencyRef),
    /// Queues name the dependency.
    #[prost(message, tag = "56")]
    DependencyInUse(DependencyInUse),
    /// There are too many dependencies.
    #[prost(message, tag = "57")]
    DependenciesFull(LimitReached),
}

/// A redrive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RedriveRef {
    /// The dead-letter queue.
    #[prost(message, required, tag = "1")]
    pub queue: QueueRef,
    /// Its number in that queue.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// A singleton that a holder has.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SingletonHeld {
    /// The singleton.
    #[prost(message, required, tag = "1")]
    pub singleton: SingletonRef,
    /// The holder's word for itself.
    #[prost(string, tag = "2")]
    pub holder: String,
    /// The holder's epoch.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
    /// What is left of its lease, in milliseconds.
    #[prost(uint64, tag = "4")]
    pub remaining_ms: u64,
}

/// A singleton that its holder has lost.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SingletonLost {
    /// The singleton.
    #[prost(message, required, tag = "1")]
    pub singleton: SingletonRef,
    /// The epoch of that holder.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// The current epoch. If it is the same, the lease is over; 0: there is no such singleton.
    #[prost(uint64, tag = "3")]
    pub current: u64,
}

/// A dependency that queues name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DependencyInUse {
    /// The dependency.
    #[prost(message, required, tag = "1")]
    pub dependency: DependencyRef,
    /// How many queues name it.
    #[prost(uint64, tag = "2")]
    pub queues: u64,
}

/// A step of a saga.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaStepRef {
    /// The saga.
    #[prost(message, required, tag = "1")]
    pub saga: SagaKey,
    /// The step's name; empty: it is about the whole saga.
    #[prost(string, tag = "2")]
    pub step: String,
    /// The saga's [phase](crate::query::SagaPhase), if the call came too late; 0: it is not told.
    #[prost(int32, tag = "3")]
    pub phase: i32,
    /// Its status then.
    #[prost(string, tag = "4")]
    pub status: String,
    /// What stood in the way, where the kind of rejection does not say it.
    #[prost(enumeration = "StepObstacle", tag = "5")]
    pub obstacle: i32,
}

/// What keeps a call from ending a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StepObstacle {
    /// The kind of rejection says it.
    Unspecified = 0,
    /// The step is stuck, and the call is a failure that does not give it up.
    Stuck = 1,
    /// The call gives up a step that is not stuck.
    NotStuck = 2,
    /// The step is stuck with the code `RESTORED`, and only a retry or a cancel by force ends that.
    Restored = 3,
    /// The same, but the earlier cluster has undone its saga, so only a cancel by force ends that.
    Undone = 4,
    /// The step is the pivot of a restored saga whose checks are open.
    Checking = 5,
}

/// The id of a saga that is forgotten.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaIdUsed {
    /// The saga.
    #[prost(message, required, tag = "1")]
    pub saga: SagaKey,
    /// When its id is free again, on cluster time.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

/// Sagas of a definition that are not finished.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagasUnfinished {
    /// The definition.
    #[prost(message, required, tag = "1")]
    pub saga: SagaName,
    /// How many there are.
    #[prost(uint64, tag = "2")]
    pub unfinished: u64,
}

/// A limit on sagas that is reached.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SagaLimit {
    /// What there are too many of: `sagas`, `definitions` or `versions`.
    #[prost(string, tag = "1")]
    pub of: String,
    /// The limit.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
}

/// The first rejected part of an atomic commit, in the order in which the parts are carried out.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartRefused {
    /// The part.
    #[prost(oneof = "Part", tags = "1, 2, 3, 4, 5, 7")]
    pub part: Option<Part>,
    // 6, 8, 9: the parts to come.
    /// Why it was rejected.
    #[prost(message, optional, boxed, tag = "10")]
    pub why: Option<Box<RejectionRecord>>,
}

/// A part of a commit: its kind, and its number among the parts of this kind, from 0.
#[derive(Clone, Copy, PartialEq, Eq, prost::Oneof)]
pub enum Part {
    /// A settlement.
    #[prost(uint32, tag = "1")]
    Settle(u32),
    /// An enqueue.
    #[prost(uint32, tag = "2")]
    Enqueue(u32),
    /// A cancel.
    #[prost(uint32, tag = "3")]
    Cancel(u32),
    /// A reschedule.
    #[prost(uint32, tag = "4")]
    Reschedule(u32),
    /// An event.
    #[prost(uint32, tag = "5")]
    Publish(u32),
    /// A change of a saga.
    #[prost(uint32, tag = "7")]
    Saga(u32),
}

impl Rejection {
    /// Rejects an atomic commit because of one part.
    pub fn of_part(part: Part, why: Rejection) -> Self {
        let why = Box::new(RejectionRecord { rejection: Some(why) });
        Rejection::PartRefused(PartRefused { part: Some(part), why: Some(why) })
    }
}

/// A field that is outside its limits.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Invalid {
    /// The field, as the API names it.
    #[prost(string, tag = "1")]
    pub field: String,
    /// "expected …, but …".
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// A bound that a queue has reached.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Full {
    /// The queue.
    #[prost(message, required, tag = "1")]
    pub queue: QueueRef,
    /// `max_depth`, `max_bytes`, `shed`, `max_wait`, `dedup_ids` or `key_max_depth`.
    #[prost(string, tag = "2")]
    pub bound: String,
    /// Its value.
    #[prost(uint64, tag = "3")]
    pub limit: u64,
    /// What the queue holds; for `max_wait` the wait in milliseconds.
    #[prost(uint64, tag = "4")]
    pub held: u64,
    /// When to try again, in milliseconds from now.
    #[prost(uint64, tag = "5")]
    pub retry_after_ms: u64,
    /// For `key_max_depth`: the key.
    #[prost(string, optional, tag = "6")]
    pub key: Option<String>,
}

/// A limit that a topic has reached.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicFull {
    /// The topic.
    #[prost(message, required, tag = "1")]
    pub topic: TopicRef,
    /// `subscriptions` or `event_ids`.
    #[prost(string, tag = "2")]
    pub bound: String,
    /// Its value.
    #[prost(uint64, tag = "3")]
    pub limit: u64,
}

impl TopicFull {
    pub(crate) fn new(topic: &TopicRef, bound: &str, limit: u64) -> Self {
        Self { topic: topic.clone(), bound: bound.into(), limit }
    }
}

/// What has become of the message.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaseLost {
    /// The message's receive count now; absent: the message is gone.
    #[prost(uint32, optional, tag = "1")]
    pub receive_count: Option<u32>,
}

/// The requests whose outcomes are forgotten.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RequestIdOld {
    /// All below this number.
    #[prost(uint64, tag = "1")]
    pub seen_below: u64,
}

/// A limit that is reached.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LimitReached {
    /// Its value.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// A rejection that names a field.
pub(crate) fn invalid(field: &str, reason: impl Into<String>) -> Rejection {
    Rejection::Invalid(Invalid { field: field.into(), reason: reason.into() })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn the_last_rejections_of_each_feature_read_back() {
        let singleton = SingletonRef { namespace: "default".into(), name: "relay".into() };
        for rejection in [
            Rejection::SessionExists(Empty {}),
            Rejection::Sealed(Empty {}),
            Rejection::RunUnfinished(ScheduleRef::default()),
            Rejection::SagaStepOverdue(SagaStepRef::default()),
            Rejection::SingletonHeld(SingletonHeld { singleton, holder: "ann".into(), epoch: 7, remaining_ms: 9 }),
            Rejection::SingletonsFull(LimitReached { limit: 3 }),
        ] {
            let record = RejectionRecord { rejection: Some(rejection) };
            assert_eq!(RejectionRecord::decode(&*record.encode_to_vec()), Ok(record));
        }
    }
}
