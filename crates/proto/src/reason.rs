//! The stable reasons of errors. `google.rpc.ErrorInfo` carries one beside [`DOMAIN`]; so does an item's error.
//!
//! Act on these, never on an error's text. An error with a reason means that nothing happened. The exceptions are
//! [`UNKNOWN_OUTCOME`] and [`BROKEN`]: the outcome is unknown.

use tonic::Code;

/// The domain of every reason below.
pub const DOMAIN: &str = "ticketrail";

/// A reason, and what it says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Described {
    /// Its name, such as `QUEUE_FULL`.
    pub name: &'static str,
    /// The codes with which it comes. `RESOURCE_EXHAUSTED` means that waiting helps.
    pub codes: &'static [Code],
    /// What has happened, in Markdown. Each line begins with a space.
    pub meaning: &'static str,
}

impl Described {
    /// The reason with this name.
    pub fn named(name: &str) -> Option<&'static Described> {
        ALL.iter().find(|reason| reason.name == name)
    }
}

macro_rules! reasons {
    ($($(#[doc = $meaning:literal])+ $name:ident: $($code:ident)|+;)+) => {
        $(
            $(#[doc = $meaning])+
            #[doc = concat!("\n\nCode: ", stringify!($($code)|+), ".")]
            pub const $name: &str = stringify!($name);
        )+

        /// All reasons. The manual's reference of errors is generated from them.
        pub const ALL: &[Described] = &[
            $(Described {
                name: $name,
                codes: &[$(Code::$code),+],
                meaning: concat!($($meaning, "\n"),+),
            },)+
        ];
    };
}

reasons! {
    /// A field is out of range or invalid.
    INVALID: InvalidArgument;
    /// The call has no valid token or client certificate.
    UNAUTHENTICATED: Unauthenticated;
    /// The caller lacks the permission for this call.
    PERMISSION_DENIED: PermissionDenied;
    /// No such queue.
    QUEUE_NOT_FOUND: NotFound;
    /// No such schedule.
    SCHEDULE_NOT_FOUND: NotFound;
    /// No such dependency.
    DEPENDENCY_NOT_FOUND: NotFound;
    /// Queues still use the dependency.
    DEPENDENCY_IN_USE: FailedPrecondition;
    /// Too many dependencies.
    TOO_MANY_DEPENDENCIES: FailedPrecondition;
    /// No such message: it is finished, or never existed.
    MESSAGE_NOT_FOUND: NotFound;
    /// This namespace has no defaults of its own.
    NAMESPACE_NOT_FOUND: NotFound;
    /// No such topic.
    TOPIC_NOT_FOUND: NotFound;
    /// The queue is not subscribed to the topic.
    SUBSCRIPTION_NOT_FOUND: NotFound;
    /// No such member of the cluster.
    MEMBER_NOT_FOUND: NotFound;
    /// The membership change is unsafe, or is not possible now.
    CLUSTER_UNSAFE: FailedPrecondition;
    /// The queue already exists.
    QUEUE_EXISTS: AlreadyExists;
    /// The queue refuses enqueues.
    QUEUE_CLOSED: FailedPrecondition;
    /// The message would exceed a bound of the queue. `FAILED_PRECONDITION` means that it does not even fit into the
    /// empty queue, so waiting does not help.
    QUEUE_FULL: ResourceExhausted | FailedPrecondition;
    /// The lease has expired, or the token is not valid.
    LEASE_LOST: FailedPrecondition;
    /// A worker has the message, or had it: it cannot be cancelled or rescheduled any more. Or the step of a saga, or
    /// the saga itself, has ended in another way: the metadata then has the saga's `phase` and `status`.
    TOO_LATE: FailedPrecondition;
    /// The server has forgotten the outcome of this request, because the client said that it had seen it.
    REQUEST_ID_OLD: FailedPrecondition;
    /// The session holds as many outcomes as it can: raise `seen_below`.
    SESSION_WINDOW_FULL: FailedPrecondition;
    /// A different request already used this id. This one had no effect: use a new id.
    REQUEST_ID_REUSED: InvalidArgument;
    /// No such session: it was idle for too long, was closed, was evicted, or never existed. Open a new one.
    SESSION_EXPIRED: FailedPrecondition;
    /// There are too many sessions, and all of them are in use.
    TOO_MANY_SESSIONS: ResourceExhausted;
    /// The server keeps too many outcomes of requests without a session: open a session, or wait a few minutes.
    TOO_MANY_REQUEST_IDS: ResourceExhausted;
    /// Too many queues.
    TOO_MANY_QUEUES: FailedPrecondition;
    /// Too many topics.
    TOO_MANY_TOPICS: FailedPrecondition;
    /// The queue is subscribed to too many topics.
    TOO_MANY_SUBSCRIPTIONS: FailedPrecondition;
    /// The topic remembers too many event ids (`RESOURCE_EXHAUSTED`), or has too many subscriptions
    /// (`FAILED_PRECONDITION`).
    TOPIC_FULL: ResourceExhausted | FailedPrecondition;
    /// Too many schedules.
    TOO_MANY_SCHEDULES: FailedPrecondition;
    /// The last run of the schedule is unfinished, and its `overlap` does not allow another.
    RUN_UNFINISHED: FailedPrecondition;
    /// Another holder has the singleton.
    SINGLETON_HELD: FailedPrecondition;
    /// The epoch is not the singleton's current epoch, or its lease has expired.
    SINGLETON_LOST: FailedPrecondition;
    /// No such singleton: it was never acquired, or was forgotten.
    SINGLETON_NOT_FOUND: NotFound;
    /// Too many singletons.
    TOO_MANY_SINGLETONS: FailedPrecondition;
    /// The request needs a newer format than the cluster uses: an upgrade is in progress, or is not finalized.
    UPGRADING: Unavailable;
    /// Too many namespaces have defaults of their own.
    TOO_MANY_NAMESPACES: FailedPrecondition;
    /// The disk is nearly full.
    DISK_LOW: ResourceExhausted;
    /// Backpressure: calls arrive faster than the server can accept them.
    RATE_LIMITED: ResourceExhausted;
    /// The caller would exceed a quota in the access file. `FAILED_PRECONDITION` means that there are too many objects of that
    /// kind, so waiting does not help.
    QUOTA: ResourceExhausted | FailedPrecondition;
    /// Another node is the leader. The metadata may contain its Raft id, `leader`.
    NOT_LEADER: Unavailable;
    /// There is no leader, or it has lost its quorum.
    NO_QUORUM: Unavailable;
    /// The node is shutting down. With the metadata `sealed`, its cluster is sealed for a switchover. With `outage`, it cannot
    /// verify the token yet, because it lacks a key of the identity provider.
    DRAINING: Unavailable;
    /// The cluster has not been created yet.
    NOT_INITIALIZED: Unavailable;
    /// The request's metadata `ticketrail-cluster` names another cluster than the one that it has reached.
    WRONG_CLUSTER: Unavailable;
    /// The outcome is unknown: send the request again with the same id and `repeat`.
    UNKNOWN_OUTCOME: DeadlineExceeded;
    /// The node's data is damaged, and the node stops. The outcome is unknown, as with `UNKNOWN_OUTCOME`.
    BROKEN: DeadlineExceeded;
    /// A read took longer than its deadline, or a request did not arrive in full in time. Nothing happened.
    TIMEOUT: DeadlineExceeded;
    /// No such saga: it never started, or its retention has expired.
    SAGA_NOT_FOUND: NotFound;
    /// No such saga definition, or no such version.
    SAGA_DEFINITION_NOT_FOUND: NotFound;
    /// A saga with this id was started with a different input, or has ended and been forgotten.
    SAGA_EXISTS: AlreadyExists;
    /// A worker has the message of the step.
    LEASED: FailedPrecondition;
    /// The step cannot be retried: it is not stuck, and has no waiting message. Or it is the pivot, which cannot
    /// be completed before it is reached. Or it cannot be given up, because it is not stuck.
    STEP_NOT_WAITING: FailedPrecondition;
    /// The saga is being undone, so the lease of its step cannot be extended.
    SAGA_CANCELLING: FailedPrecondition;
    /// The message belongs to a saga, which alone can cancel or move it.
    SAGA_MESSAGE: FailedPrecondition;
    /// The saga step's window has expired, so its lease cannot be extended. The saga continues: finish within the
    /// lease.
    STEP_OVERDUE: FailedPrecondition;
    /// The definition has sagas that are not finished.
    SAGAS_UNFINISHED: FailedPrecondition;
    /// Too many sagas, definitions, or versions of a definition.
    SAGAS_FULL: FailedPrecondition;
    /// The dead-letter queue already has a running redrive.
    REDRIVE_RUNNING: FailedPrecondition;
    /// The dead-letter queue has no running redrive.
    REDRIVE_NOT_FOUND: NotFound;
}
