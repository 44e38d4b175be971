//! Errors: why a call failed, and whether it may have had an effect.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ticketrail_proto::{reason, v1};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::{Part, wire};

/// Why a call failed. [`Error::effect`] says whether the call may have had an effect.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The server refused the call. Nothing happened.
    #[error("{0}")]
    Refused(Refusal),
    /// No server accepted the call before its deadline. Nothing happened.
    #[error("no server accepted the call within {:?}, so nothing happened: {last}", whole_ms(.waited))]
    Unavailable {
        /// How the last attempt ended.
        last: String,
        /// How long the call was tried.
        waited: Duration,
        /// The server's reason, if it gave one.
        reason: Option<Reason>,
    },
    /// The outcome is unknown: the call may have taken effect, or may still do so.
    #[error("expected an outcome, but it is unknown: {last}; check whether it took effect before sending it again")]
    Unknown {
        /// How the last attempt ended.
        last: String,
        /// How long the call was tried.
        waited: Duration,
    },
    /// The client was given a value that is not valid. Nothing happened.
    #[error("expected {expected}, but got {got}")]
    Config {
        /// What was expected.
        expected: &'static str,
        /// The value that was given.
        got: String,
    },
    /// The server's answer is not one that this version understands.
    #[error("expected {expected} in the server's answer, but {found}; upgrade this client")]
    Protocol {
        /// What was expected.
        expected: &'static str,
        /// What the answer had instead.
        found: String,
    },
}

/// A time for people, without the digits that say nothing.
fn whole_ms(time: &Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1))
}

/// Whether a failed call had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Nothing happened. You can safely make the call again.
    Nothing,
    /// Unknown: the call may have taken effect, or may still do so.
    Unknown,
}

impl Error {
    /// Whether the call may have had an effect.
    pub fn effect(&self) -> Effect {
        match self {
            Error::Refused(_) | Error::Unavailable { .. } | Error::Config { .. } => Effect::Nothing,
            Error::Unknown { .. } | Error::Protocol { .. } => Effect::Unknown,
        }
    }

    /// The server's reason, if it gave one.
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Error::Refused(refusal) => Some(&refusal.reason),
            Error::Unavailable { reason, .. } => reason.as_ref(),
            Error::Unknown { .. } | Error::Config { .. } | Error::Protocol { .. } => None,
        }
    }

    /// The refusal, if the server refused the call.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Error::Refused(refusal) => Some(refusal),
            Error::Unavailable { .. } | Error::Unknown { .. } | Error::Config { .. } | Error::Protocol { .. } => None,
        }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Error::Refused(refusal)
    }
}

/// The text for a call that the server lacks.
const UNKNOWN_CALL: &str = "expected a server that knows this call, but it does not; upgrade it";

/// The text of the status that stands for this answer of a proxy.
pub(crate) const HTTP_413: &str = "HTTP 413 Payload Too Large";
/// What proxies say of a request that is too large: those for HTTP, and those built on gRPC. They give no reason to go by.
const TOO_LARGE: [&str; 2] = ["Payload Too Large", "message larger than max"];
/// The metadata of such a refusal.
const REFUSED_BY: (&str, &str) = ("refused_by", "proxy");

/// The server refused a whole call, or one item of a list. Nothing happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// The reason, for programs.
    pub reason: Reason,
    /// A text for people: what was expected, what came, and how to fix it.
    pub text: String,
    /// Details of the reason. [`Reason::QueueFull`]: `queue`, `bound`, `limit` and `held`, the current value, and
    /// `key` if a key is full. [`Reason::LeaseLost`] and [`Reason::TooLate`]: `receive_count`, unless the message is gone.
    /// For a part of a commit also `part` and `index`.
    pub metadata: BTreeMap<String, String>,
    /// When to try again. `None`: waiting does not help.
    pub retry_after: Option<Duration>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Refusal {}

impl Refusal {
    /// The message's receive count now, for a lost lease or a call that was too late. `None` if the message is gone.
    pub fn receive_count(&self) -> Option<u32> {
        self.metadata.get("receive_count")?.parse().ok()
    }

    /// The key that has no room, if the bound of a [`Reason::QueueFull`] is `key_max_depth`.
    pub fn key(&self) -> Option<&str> {
        self.metadata.get("key").map(String::as_str)
    }

    /// The part that caused the refusal of a whole [`Commit`](crate::Commit), or of a list sent all or nothing. `None`
    /// if no single part did.
    pub fn part(&self) -> Option<Part> {
        Part::parse(self.metadata.get("part")?, self.metadata.get("index")?)
    }

    /// Whether a proxy has refused the request for its size. The reason is then [`Reason::Invalid`].
    pub fn is_too_large_for_proxy(&self) -> bool {
        self.metadata.get(REFUSED_BY.0).is_some_and(|by| by == REFUSED_BY.1)
    }

    fn too_large_for_proxy(said: &str) -> Self {
        Self {
            code: Code::InvalidArgument,
            reason: Reason::Invalid,
            text: format!(
                "expected a request within the proxy's size limit, but it is too large ({said}); raise that limit"
            ),
            metadata: BTreeMap::from([(REFUSED_BY.0.to_owned(), REFUSED_BY.1.to_owned())]),
            retry_after: None,
        }
    }

    pub(crate) fn from_item(error: v1::ItemError) -> Self {
        Self {
            code: Code::from_i32(error.code),
            reason: Reason::parse(&error.reason),
            text: error.message,
            metadata: error.metadata,
            retry_after: error.retry_after.and_then(wire::duration),
        }
    }

    /// Reads a gRPC status with its error details.
    pub(crate) fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let (reason, mut metadata) = match details.error_info() {
            Some(info) if info.domain == reason::DOMAIN => {
                (Reason::parse(&info.reason), info.metadata.clone().into_iter().collect::<BTreeMap<_, _>>())
            }
            Some(_) | None => (Reason::None, BTreeMap::new()),
        };
        if reason == Reason::None && TOO_LARGE.iter().any(|text| status.message().contains(text)) {
            return Self::too_large_for_proxy(status.message());
        }
        if let Some(violation) = details.bad_request().and_then(|bad| bad.field_violations.first()) {
            metadata.entry("field".to_owned()).or_insert_with(|| violation.field.clone());
        }
        Self {
            code: status.code(),
            reason,
            text: match (status.code(), status.message()) {
                (Code::Unimplemented, "") => UNKNOWN_CALL.to_owned(),
                (Code::Unimplemented, said) => format!("{UNKNOWN_CALL} (it said: {said})"),
                (_, text) => text.to_owned(),
            },
            metadata,
            retry_after: details.retry_info().and_then(|info| info.retry_delay),
        }
    }
}

macro_rules! reasons {
    ($($(#[$doc:meta])* $variant:ident = $name:ident;)*) => {
        /// A stable reason, for programs.
        #[derive(Debug, Clone, PartialEq, Eq, Hash)]
        pub enum Reason {
            $($(#[$doc])* $variant,)*
            /// The server gave no reason.
            None,
            /// A reason that this version does not know.
            Other(String),
        }

        impl Reason {
            /// The reason with this name, as logs and other clients have it.
            pub fn parse(text: &str) -> Self {
                match text {
                    $(reason::$name => Reason::$variant,)*
                    "" => Reason::None,
                    other => Reason::Other(other.to_owned()),
                }
            }

            /// The reason's name, such as `LEASE_LOST`; empty if the server gave none.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Reason::$variant => reason::$name,)*
                    Reason::None => "",
                    Reason::Other(other) => other,
                }
            }
        }
    };
}

reasons! {
    /// A value is outside its limits, or makes no sense.
    Invalid = INVALID;
    /// The server does not know who calls: there is no token, or it is unknown.
    Unauthenticated = UNAUTHENTICATED;
    /// The caller may not do this.
    PermissionDenied = PERMISSION_DENIED;
    /// There is no such queue.
    QueueNotFound = QUEUE_NOT_FOUND;
    /// There is no such schedule.
    ScheduleNotFound = SCHEDULE_NOT_FOUND;
    /// The last run of the schedule is unfinished, and its `overlap` allows no other one.
    RunUnfinished = RUN_UNFINISHED;
    /// The dead-letter queue has a redrive that is running.
    RedriveRunning = REDRIVE_RUNNING;
    /// The dead-letter queue has no redrive that is running.
    RedriveNotFound = REDRIVE_NOT_FOUND;
    /// There is no such dependency.
    DependencyNotFound = DEPENDENCY_NOT_FOUND;
    /// Queues name the dependency.
    DependencyInUse = DEPENDENCY_IN_USE;
    /// There are too many dependencies.
    TooManyDependencies = TOO_MANY_DEPENDENCIES;
    /// There is no such message: it is finished, or never existed.
    MessageNotFound = MESSAGE_NOT_FOUND;
    /// A worker has the message, or had it: it cannot be cancelled or rescheduled any more. Or the step of a saga, or the
    /// saga itself, has ended in another way.
    TooLate = TOO_LATE;
    /// This namespace has no defaults of its own.
    NamespaceNotFound = NAMESPACE_NOT_FOUND;
    /// There is no such topic.
    TopicNotFound = TOPIC_NOT_FOUND;
    /// The queue is not subscribed to the topic.
    SubscriptionNotFound = SUBSCRIPTION_NOT_FOUND;
    /// The cluster has no such member.
    MemberNotFound = MEMBER_NOT_FOUND;
    /// The membership change would do harm, or is not possible now.
    ClusterUnsafe = CLUSTER_UNSAFE;
    /// The queue exists already.
    QueueExists = QUEUE_EXISTS;
    /// The queue refuses enqueues.
    QueueClosed = QUEUE_CLOSED;
    /// The enqueue would pass a limit of the queue.
    QueueFull = QUEUE_FULL;
    /// The lease has ended, or the token is not valid. Another worker may have the message. Never retried.
    LeaseLost = LEASE_LOST;
    /// The server has forgotten the outcome of this request.
    RequestIdOld = REQUEST_ID_OLD;
    /// The session has too many outcomes that the client has not confirmed.
    SessionWindowFull = SESSION_WINDOW_FULL;
    /// Another request has used this request id.
    RequestIdReused = REQUEST_ID_REUSED;
    /// The session has ended.
    SessionExpired = SESSION_EXPIRED;
    /// There are too many sessions.
    TooManySessions = TOO_MANY_SESSIONS;
    /// The server keeps too many outcomes of requests without a session.
    TooManyRequestIds = TOO_MANY_REQUEST_IDS;
    /// There are too many queues.
    TooManyQueues = TOO_MANY_QUEUES;
    /// There are too many topics.
    TooManyTopics = TOO_MANY_TOPICS;
    /// The queue is subscribed to too many topics.
    TooManySubscriptions = TOO_MANY_SUBSCRIPTIONS;
    /// The topic has too many subscriptions, or remembers too many event ids.
    TopicFull = TOPIC_FULL;
    /// There are too many schedules.
    TooManySchedules = TOO_MANY_SCHEDULES;
    /// Another holder has the singleton.
    SingletonHeld = SINGLETON_HELD;
    /// The epoch is not the current one of the singleton, or its lease is over. Stop the work that needs it.
    SingletonLost = SINGLETON_LOST;
    /// There is no such singleton: it was never acquired, or was forgotten.
    SingletonNotFound = SINGLETON_NOT_FOUND;
    /// There are too many singletons.
    TooManySingletons = TOO_MANY_SINGLETONS;
    /// The request needs a newer format than the cluster uses: an upgrade is in progress, or is not finalized.
    Upgrading = UPGRADING;
    /// Too many namespaces have their own defaults.
    TooManyNamespaces = TOO_MANY_NAMESPACES;
    /// The disk is nearly full.
    DiskLow = DISK_LOW;
    /// Calls come faster than the server accepts them.
    RateLimited = RATE_LIMITED;
    /// The client would pass a quota of the server's access file.
    Quota = QUOTA;
    /// Another node is the leader.
    NotLeader = NOT_LEADER;
    /// There is no leader, or the leader has lost its quorum.
    NoQuorum = NO_QUORUM;
    /// The node is shutting down.
    Draining = DRAINING;
    /// The cluster is not founded yet.
    NotInitialized = NOT_INITIALIZED;
    /// The outcome is unknown.
    UnknownOutcome = UNKNOWN_OUTCOME;
    /// The node's data is damaged, and the node stops.
    Broken = BROKEN;
    /// A read took longer than its deadline, or the server did not get the whole request in time.
    Timeout = TIMEOUT;
    /// There is no such saga: it never started, or its retention is over.
    SagaNotFound = SAGA_NOT_FOUND;
    /// There is no such definition of a saga.
    SagaDefinitionNotFound = SAGA_DEFINITION_NOT_FOUND;
    /// A saga with this id has started with another input.
    SagaExists = SAGA_EXISTS;
    /// A worker has the message of the step.
    Leased = LEASED;
    /// The step cannot be tried again: it is not stuck, and has no message that waits. Or it is the pivot, which cannot be
    /// completed before it is reached.
    StepNotWaiting = STEP_NOT_WAITING;
    /// The saga is being undone, so the lease of its step cannot be extended.
    SagaCancelling = SAGA_CANCELLING;
    /// The time for a step of a saga is over, so its lease cannot be extended. The saga goes on.
    StepOverdue = STEP_OVERDUE;
    /// The message belongs to a saga, which alone can cancel or move it.
    SagaMessage = SAGA_MESSAGE;
    /// The definition has sagas that are not finished.
    SagasUnfinished = SAGAS_UNFINISHED;
    /// There are too many sagas, definitions, or versions of a definition.
    SagasFull = SAGAS_FULL;
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn details_of_a_status_become_a_refusal() {
        let mut details = ErrorDetails::new();
        details.set_error_info("QUEUE_FULL", "ticketrail", [("queue".to_owned(), "orders".to_owned())]);
        details.set_retry_info(Some(Duration::from_millis(1_200)));
        let status = Status::with_error_details(Code::ResourceExhausted, "queue is full", details);
        let refusal = Refusal::from_status(&status);
        assert_eq!(refusal.reason, Reason::QueueFull);
        assert_eq!(refusal.code, Code::ResourceExhausted);
        assert_eq!(refusal.retry_after, Some(Duration::from_millis(1_200)));
        assert_eq!(refusal.metadata.get("queue").map(String::as_str), Some("orders"));
        assert_eq!(refusal.to_string(), "queue is full");
    }

    #[test]
    fn the_field_of_a_bad_request_is_kept() {
        let mut details = ErrorDetails::new();
        details.set_error_info("INVALID", "ticketrail", std::collections::HashMap::<String, String>::new());
        details.add_bad_request_violation("messages[3].body", "at most 1048576 bytes");
        let status = Status::with_error_details(Code::InvalidArgument, "too large", details);
        let refusal = Refusal::from_status(&status);
        assert_eq!(refusal.reason, Reason::Invalid);
        assert_eq!(refusal.metadata.get("field").map(String::as_str), Some("messages[3].body"));
    }

    #[test]
    fn a_foreign_or_broken_detail_is_no_reason() {
        let mut details = ErrorDetails::new();
        details.set_error_info("QUEUE_FULL", "example.com", std::collections::HashMap::<String, String>::new());
        let foreign = Status::with_error_details(Code::ResourceExhausted, "quota", details);
        assert_eq!(Refusal::from_status(&foreign).reason, Reason::None);
        let broken = Status::with_details(Code::Unavailable, "x", bytes::Bytes::from_static(b"\xff\xff\xff"));
        assert_eq!(Refusal::from_status(&broken).reason, Reason::None);
    }

    #[test]
    fn an_items_error_becomes_a_refusal() {
        let item = v1::ItemError {
            code: 9,
            reason: "LEASE_LOST".to_owned(),
            message: "the lease is over".to_owned(),
            metadata: BTreeMap::from([("receive_count".to_owned(), "3".to_owned())]),
            retry_after: None,
        };
        let refusal = Refusal::from_item(item);
        assert_eq!(refusal.code, Code::FailedPrecondition);
        assert_eq!(refusal.reason, Reason::LeaseLost);
        assert_eq!(refusal.receive_count(), Some(3));
    }

    #[test]
    fn reasons_read_back_as_written() {
        for name in ["QUEUE_FULL", "LEASE_LOST", "NOT_LEADER", "BROKEN", "A_NEWER_ONE", ""] {
            assert_eq!(Reason::parse(name).as_str(), name);
        }
    }
}
