//! Messages: to send, as received, and with their state and history.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ticketrail_proto::v1;

use crate::given_empty::GivenEmpty;
use crate::saga::SagaDelivery;
use crate::topic::EventHeader;
use crate::{DeliveryLimit, Error, KeyHold, Pause, wire};

/// A message to send: a body with its options.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NewMessage {
    wire: v1::NewMessage,
    empty: GivenEmpty,
}

impl NewMessage {
    /// A message with this body, up to 1 MiB.
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self::from_wire(v1::NewMessage { body: body.into(), ..Default::default() })
    }

    /// A message with `body` as JSON, and the content type `application/json`.
    ///
    /// # Errors
    /// [`Error::Config`] if `body` cannot be serialized as JSON.
    pub fn json<T: serde::Serialize>(body: &T) -> Result<Self, Error> {
        Ok(Self::new(wire::json("a body that can be written as JSON", body)?).content_type("application/json"))
    }

    /// The body's media type, such as `application/json`; at most 256 bytes.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        self.wire.content_type = content_type.into();
        self
    }

    /// The message's type, such as `order.placed`; at most 256 bytes.
    pub fn message_type(mut self, message_type: impl Into<String>) -> Self {
        self.wire.r#type = message_type.into();
        self
    }

    /// Adds a tag, which [`Queue::peek`](crate::Queue::peek) can filter by. At most 64 tags; a key or value has at most
    /// 256 bytes.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.wire.tags.insert(key.into(), value.into());
        self
    }

    /// Adds a header, such as `traceparent`, which connects the spans of traces. At most 16 KiB of names
    /// and values together.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.wire.headers.insert(name.into(), value.into());
        self
    }

    /// Connects a reply to its request; at most 256 bytes.
    pub fn correlation_id(mut self, id: impl Into<String>) -> Self {
        self.wire.correlation_id = id.into();
        self
    }

    /// The queue for replies; at most 256 bytes.
    pub fn reply_to(mut self, queue: impl Into<String>) -> Self {
        self.wire.reply_to = queue.into();
        self
    }

    /// The message becomes ready this long after it is enqueued, at most 366 days. Replaces `available_at`.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.wire.available = Some(v1::new_message::Available::Delay(wire::to_duration(delay)));
        self
    }

    /// The message becomes ready at this time, at most 366 days ahead. A past time means now. Replaces `delay`.
    pub fn available_at(mut self, at: SystemTime) -> Self {
        self.wire.available = Some(v1::new_message::Available::AvailableAt(at.into()));
        self
    }

    /// The group, 1 to 256 bytes: the messages of a group are received one after the other, in order.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.wire.group = self.empty.note("a group", group.into());
        self
    }

    /// The priority, 0 to 9; 9 is the highest. Default 4. Within a group, the order of the group comes first.
    pub fn priority(mut self, priority: u8) -> Self {
        self.wire.priority = Some(priority.into());
        self
    }

    /// Your own key for this message, such as an order number; 1 to 256 bytes. While the queue remembers it, another
    /// message with the same key is not added. Its sender gets the first message's id, and
    /// [`Sent::first`](crate::Sent::first) says what became of that message.
    pub fn dedup(mut self, dedup_id: impl Into<String>) -> Self {
        self.wire.dedup_id = self.empty.note("a dedup id", dedup_id.into());
        self
    }

    /// Removes its dedup id.
    pub fn without_dedup(mut self) -> Self {
        self.wire.dedup_id.clear();
        self
    }

    /// The message expires this long after it first becomes ready, 1 ms to 366 days. If `expires_at` is set too, the
    /// earlier time counts. Default: the queue's.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.wire.ttl = Some(wire::to_duration(ttl));
        self
    }

    /// The message expires at this time, which must be after it first becomes ready.
    pub fn expires_at(mut self, at: SystemTime) -> Self {
        self.wire.expires_at = Some(at.into());
        self
    }

    /// The message is dead-lettered after this many failures, 1 to 100; 0: no limit. Default: the queue's.
    pub fn max_attempts(mut self, attempts: u32) -> Self {
        self.wire.retry.get_or_insert_default().max_attempts = Some(attempts);
        self
    }

    /// Replaces the queue's backoff. The backoff after the n-th failure is between half and the whole of min(cap, base
    /// * 2^n). 1 ms to 1 day.
    pub fn backoff(mut self, base: Duration, cap: Duration) -> Self {
        let retry = self.wire.retry.get_or_insert_default();
        retry.backoff_base = Some(wire::to_duration(base));
        retry.backoff_cap = Some(wire::to_duration(cap));
        self
    }

    /// How the message is retried. Replaces all earlier retry options of this message.
    pub fn retry(mut self, retry: MessageRetry) -> Self {
        let MessageRetry { max_attempts, backoff_base, backoff_cap } = retry;
        let [backoff_base, backoff_cap] = [backoff_base, backoff_cap].map(|time| time.map(wire::to_duration));
        self.wire.retry = Some(v1::RetryPolicy { max_attempts, backoff_base, backoff_cap });
        self
    }

    /// The dead-letter queue, in the same namespace. Default: the queue's.
    pub fn dead_letter_queue(mut self, queue: impl Into<String>) -> Self {
        self.wire.dead_letter_queue = queue.into();
        self
    }

    /// A delayed message takes its position in its group at once, and later messages of the group wait for it. By default it joins
    /// its group when it becomes ready.
    pub fn reserve_position(mut self) -> Self {
        self.wire.reserve_position = true;
        self
    }

    /// Its body.
    pub fn body(&self) -> &Bytes {
        &self.wire.body
    }

    pub(crate) fn from_wire(wire: v1::NewMessage) -> Self {
        Self { wire, empty: GivenEmpty::default() }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        self.empty.check()
    }

    /// The message as protobuf, for tools that read or write schedules. It has no headers of the current trace.
    pub fn into_proto(self) -> v1::NewMessage {
        self.wire
    }

    /// For a send.
    pub(crate) fn into_wire(self) -> Result<v1::NewMessage, Error> {
        self.check()?;
        let wire = self.wire;
        #[cfg(feature = "opentelemetry")]
        let wire = v1::NewMessage { headers: crate::trace::with_span(wire.headers), ..wire };
        Ok(wire)
    }
}

impl From<Bytes> for NewMessage {
    fn from(body: Bytes) -> Self {
        Self::new(body)
    }
}

impl From<Vec<u8>> for NewMessage {
    fn from(body: Vec<u8>) -> Self {
        Self::new(body)
    }
}

impl From<String> for NewMessage {
    fn from(body: String) -> Self {
        Self::new(body)
    }
}

impl From<&str> for NewMessage {
    fn from(body: &str) -> Self {
        Self::new(Bytes::copy_from_slice(body.as_bytes()))
    }
}

/// A message in a queue.
#[derive(Debug, Clone, PartialEq)]
pub struct Message {
    /// The message's id, such as `1.17.m4.1043`. It stays the same when the message is moved.
    pub id: String,
    /// The namespace of its queue.
    pub namespace: String,
    /// The queue that it is in, or was received from.
    pub queue: String,
    /// When it was added to that queue.
    pub enqueued_at: SystemTime,
    /// The body.
    pub body: Bytes,
    /// The body's media type.
    pub content_type: String,
    /// The message's type, as the producer set it.
    pub message_type: String,
    /// Tags.
    pub tags: BTreeMap<String, String>,
    /// Headers.
    pub headers: BTreeMap<String, String>,
    /// Connects a reply to its request.
    pub correlation_id: String,
    /// The queue for replies.
    pub reply_to: String,
    /// Why it is a dead letter. `None`: it is not one.
    pub dead_letter: Option<DeadLetter>,
    /// Its group; empty: none.
    pub group: String,
    /// Its priority, 0 to 9; 9 is the highest.
    pub priority: u32,
    /// The event that this is a copy of. `None`: the message was enqueued, not published.
    pub event: Option<EventHeader>,
}

impl Message {
    pub(crate) fn from_wire(message: Option<v1::Message>) -> Self {
        let message = message.unwrap_or_default();
        Self {
            id: message.id,
            namespace: message.namespace,
            queue: message.queue,
            enqueued_at: wire::some_time(message.enqueued_at),
            body: message.body,
            content_type: message.content_type,
            message_type: message.r#type,
            tags: message.tags,
            headers: message.headers,
            correlation_id: message.correlation_id,
            reply_to: message.reply_to,
            dead_letter: message.dead_letter.map(DeadLetter::from_wire),
            group: message.group,
            priority: message.priority,
            event: message.event.map(EventHeader::from_wire),
        }
    }
}

/// Where a dead letter came from, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The namespace of the queue that it came from.
    pub source_namespace: String,
    /// The queue that it came from.
    pub source_queue: String,
    /// Why it was dead-lettered.
    pub reason: DeadLetterReason,
    /// When it was dead-lettered.
    pub dead_lettered_at: SystemTime,
    /// How often it was leased in that queue.
    pub receive_count: u32,
    /// Failures counted in that queue.
    pub failures: u32,
    /// The code of its last failure, as [`DeadLetters::causes`](crate::DeadLetters::causes) counts it; empty: it is from before those
    /// counts.
    pub code: String,
}

impl DeadLetter {
    pub(crate) fn from_wire(dead: v1::DeadLetter) -> Self {
        let reason = DeadLetterReason::from_wire(dead.reason());
        Self {
            source_namespace: dead.source_namespace,
            source_queue: dead.source_queue,
            reason,
            dead_lettered_at: wire::some_time(dead.dead_lettered_at),
            receive_count: dead.receive_count,
            failures: dead.failures,
            code: dead.code,
        }
    }
}

/// Why a message was dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeadLetterReason {
    /// The attempts were used up.
    Attempts,
    /// A worker rejected it.
    Rejected,
    /// It expired, and its queue dead-letters expired messages.
    Expired,
    /// An earlier message of its group was dead-lettered, and the queue dead-letters the whole group.
    Group,
    /// A dependency was unavailable for longer than the queue's `max_hold`.
    Held,
    /// A reason that this version does not know.
    Other,
}

impl DeadLetterReason {
    pub(crate) fn from_wire(reason: v1::DeadLetterReason) -> Self {
        match reason {
            v1::DeadLetterReason::Unspecified => DeadLetterReason::Other,
            v1::DeadLetterReason::Attempts => DeadLetterReason::Attempts,
            v1::DeadLetterReason::Rejected => DeadLetterReason::Rejected,
            v1::DeadLetterReason::Expired => DeadLetterReason::Expired,
            v1::DeadLetterReason::Group => DeadLetterReason::Group,
            v1::DeadLetterReason::Held => DeadLetterReason::Held,
        }
    }

    pub(crate) fn to_wire(self) -> v1::DeadLetterReason {
        match self {
            DeadLetterReason::Attempts => v1::DeadLetterReason::Attempts,
            DeadLetterReason::Rejected => v1::DeadLetterReason::Rejected,
            DeadLetterReason::Expired => v1::DeadLetterReason::Expired,
            DeadLetterReason::Group => v1::DeadLetterReason::Group,
            DeadLetterReason::Held => v1::DeadLetterReason::Held,
            DeadLetterReason::Other => v1::DeadLetterReason::Unspecified,
        }
    }

    /// The reason's name.
    pub fn as_str(self) -> &'static str {
        match self {
            DeadLetterReason::Attempts => "attempts",
            DeadLetterReason::Rejected => "rejected",
            DeadLetterReason::Expired => "expired",
            DeadLetterReason::Group => "group",
            DeadLetterReason::Held => "held",
            DeadLetterReason::Other => "other",
        }
    }
}

/// The state of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MessageState {
    /// It waits for its time.
    Delayed,
    /// It waits for a worker.
    Ready,
    /// It waits for an earlier message of its group.
    Blocked,
    /// A worker has it.
    Leased,
}

impl MessageState {
    /// All states.
    pub const ALL: [MessageState; 4] =
        [MessageState::Ready, MessageState::Delayed, MessageState::Blocked, MessageState::Leased];

    /// The state's name.
    pub fn as_str(self) -> &'static str {
        match self {
            MessageState::Delayed => "delayed",
            MessageState::Ready => "ready",
            MessageState::Blocked => "blocked",
            MessageState::Leased => "leased",
        }
    }

    pub(crate) fn to_wire(self) -> v1::MessageState {
        match self {
            MessageState::Delayed => v1::MessageState::Delayed,
            MessageState::Ready => v1::MessageState::Ready,
            MessageState::Blocked => v1::MessageState::Blocked,
            MessageState::Leased => v1::MessageState::Leased,
        }
    }

    pub(crate) fn from_wire(state: v1::MessageState) -> Option<Self> {
        match state {
            v1::MessageState::Unspecified => None,
            v1::MessageState::Delayed => Some(MessageState::Delayed),
            v1::MessageState::Ready => Some(MessageState::Ready),
            v1::MessageState::Blocked => Some(MessageState::Blocked),
            v1::MessageState::Leased => Some(MessageState::Leased),
        }
    }
}

/// A message with its state and history.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct MessageInfo {
    /// The message. Its body is empty if the request left out the bodies.
    pub message: Message,
    /// Its state. `None`: a state that this version does not know.
    pub state: Option<MessageState>,
    /// Its sequence number in its current queue, from 1.
    pub sequence: u64,
    /// Its size, as the queue's limits count it, in bytes.
    pub size_bytes: u64,
    /// How often it was leased in this queue.
    pub receive_count: u32,
    /// Failures counted in the current failure window.
    pub failures: u32,
    /// How often it was held in a row, because a dependency was unavailable.
    pub holds: u32,
    /// When it becomes ready, if it is delayed. For a blocked message with a time of its own: the earliest time.
    pub available_at: Option<SystemTime>,
    /// Its lease; only if it is leased.
    pub lease: Option<LeaseRecord>,
    /// Its last 16 failures, oldest first.
    pub history: Vec<FailureRecord>,
    /// Its position in its group: the messages of a group are received in this order. `None`: it has no position yet,
    /// or no group.
    pub group_position: Option<u64>,
    /// Its dedup id; empty: none.
    pub dedup_id: String,
    /// When it expires; `None`: never.
    pub expires_at: Option<SystemTime>,
    /// Its own retry policy. `None`: that of its queue.
    pub retry: Option<MessageRetry>,
    /// Its own dead-letter queue; empty: that of its queue.
    pub dead_letter_queue: String,
    /// The step of a saga that it is for, without outputs. `None`: it belongs to no saga.
    pub saga: Option<SagaDelivery>,
    /// How often it has come back from a dead-letter queue.
    pub redrives: u32,
    /// Why no worker gets it now, although it waits for nothing of its own. `None`: nothing holds it. A peek leaves it
    /// out.
    pub held_by: Option<HeldBy>,
    /// Its key, which is empty if the message has no value for the queue's `key_by`. `None`: it has no key.
    pub key: Option<String>,
    /// The last [progress](crate::TaskContext::report_progress) that its workers have reported; empty: none. A peek leaves it out.
    pub progress: Bytes,
    /// The stack trace of its last failure; empty: none. A peek leaves it out.
    pub stack_trace: String,
}

/// Why no worker gets a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeldBy {
    /// Its queue is paused.
    Pause(Pause),
    /// The breaker of a dependency is not closed, or a limit on delivery is reached.
    Limit(DeliveryLimit),
    /// The message with this id is the first of its group, and comes before it.
    Earlier(String),
    /// A message of its group was dead-lettered. The group waits until that is gone, or is about to follow it.
    DeadLetter,
    /// Its key is paused, held, or at a limit.
    Key(KeyHold),
    /// A reason that this version does not know.
    Other,
}

impl HeldBy {
    pub(crate) fn from_wire(held_by: v1::HeldBy) -> Self {
        use v1::held_by::Reason;
        match held_by.reason {
            Some(Reason::Pause(pause)) => HeldBy::Pause(Pause::from_wire(pause)),
            Some(Reason::Limit(limit)) => HeldBy::Limit(DeliveryLimit::from_wire(limit)),
            Some(Reason::Group(first)) if first.message_id.is_empty() => HeldBy::DeadLetter,
            Some(Reason::Group(first)) => HeldBy::Earlier(first.message_id),
            Some(Reason::Key(hold)) => HeldBy::Key(KeyHold::from_wire(hold)),
            None => HeldBy::Other,
        }
    }
}

impl MessageInfo {
    pub(crate) fn from_wire(info: v1::MessageInfo) -> Self {
        let state = MessageState::from_wire(info.state());
        Self {
            message: Message::from_wire(info.message),
            state,
            sequence: info.sequence,
            size_bytes: info.size_bytes,
            receive_count: info.receive_count,
            failures: info.failures,
            holds: info.holds,
            available_at: wire::maybe_time(info.available_at.or(info.not_before)),
            lease: info.lease.map(LeaseRecord::from_wire),
            history: info.history.into_iter().map(FailureRecord::from_wire).collect(),
            group_position: (info.group_position != 0).then_some(info.group_position),
            dedup_id: info.dedup_id,
            expires_at: wire::maybe_time(info.expires_at),
            retry: info.retry.map(MessageRetry::from_wire),
            dead_letter_queue: info.dead_letter_queue,
            saga: info.saga.map(SagaDelivery::from_wire),
            redrives: info.redrives,
            held_by: info.held_by.map(HeldBy::from_wire),
            key: info.key,
            progress: info.progress,
            stack_trace: info.stack_trace,
        }
    }
}

/// How one message is retried. `None` in a field: as its queue says.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageRetry {
    /// The message is dead-lettered after this many failures, 1 to 100; 0: no limit.
    pub max_attempts: Option<u32>,
    /// The base of the backoff, 1 ms to 1 day.
    pub backoff_base: Option<Duration>,
    /// The longest backoff, up to 1 day; not less than the base.
    pub backoff_cap: Option<Duration>,
}

impl MessageRetry {
    fn from_wire(retry: v1::RetryPolicy) -> Self {
        Self {
            max_attempts: retry.max_attempts,
            backoff_base: retry.backoff_base.and_then(wire::duration),
            backoff_cap: retry.backoff_cap.and_then(wire::duration),
        }
    }
}

/// The outcome of an acked message, if its queue retains outcomes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The message's id.
    pub message_id: String,
    /// The namespace of the queue in which it was acked.
    pub namespace: String,
    /// The queue in which it was acked.
    pub queue: String,
    /// When it was acked.
    pub finished_at: SystemTime,
    /// When this outcome is deleted.
    pub kept_until: SystemTime,
    /// The output that the worker sent with its ack.
    pub output: Bytes,
    /// How often it was leased.
    pub receive_count: u32,
    /// The worker that acked it, as named in its receive.
    pub worker: String,
}

impl Outcome {
    fn from_wire(outcome: v1::Outcome) -> Self {
        Self {
            message_id: outcome.message_id,
            namespace: outcome.namespace,
            queue: outcome.queue,
            finished_at: wire::some_time(outcome.finished_at),
            kept_until: wire::some_time(outcome.kept_until),
            output: outcome.output,
            receive_count: outcome.receive_count,
            worker: outcome.worker,
        }
    }
}

/// A message in a queue, or its outcome.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    /// The message is in a queue.
    Message(Box<MessageInfo>),
    /// The message has been acked.
    Done(Outcome),
}

impl Found {
    /// The message, if it is in a queue.
    pub fn message(&self) -> Option<&MessageInfo> {
        match self {
            Found::Message(info) => Some(info),
            Found::Done(_) => None,
        }
    }

    /// The outcome, if the message has been acked.
    pub fn outcome(&self) -> Option<&Outcome> {
        match self {
            Found::Message(_) => None,
            Found::Done(outcome) => Some(outcome),
        }
    }

    pub(crate) fn from_wire(response: v1::GetResponse) -> Option<Self> {
        match (response.message, response.outcome) {
            (Some(info), _) => Some(Found::Message(Box::new(MessageInfo::from_wire(info)))),
            (None, Some(outcome)) => Some(Found::Done(Outcome::from_wire(outcome))),
            (None, None) => None,
        }
    }
}

/// A live lease, without its token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseRecord {
    /// The worker that holds it, as named in its receive.
    pub worker: String,
    /// When it was granted.
    pub granted_at: SystemTime,
    /// What was left of it when the server answered.
    pub remaining: Duration,
}

impl LeaseRecord {
    pub(crate) fn from_wire(lease: v1::Lease) -> Self {
        Self {
            worker: lease.worker,
            granted_at: wire::some_time(lease.granted_at),
            remaining: lease.remaining.and_then(wire::duration).unwrap_or_default(),
        }
    }
}

/// One failure of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureRecord {
    /// The worker that had the message.
    pub worker: String,
    /// When the lease began.
    pub started_at: SystemTime,
    /// When it failed.
    pub failed_at: SystemTime,
    /// How it failed.
    pub class: FailureClass,
    /// The worker's error code.
    pub code: String,
    /// The worker's error text.
    pub text: String,
}

impl FailureRecord {
    pub(crate) fn from_wire(failure: v1::Failure) -> Self {
        let class = match failure.class() {
            v1::FailureClass::Unspecified => FailureClass::Other,
            v1::FailureClass::Transient => FailureClass::Transient,
            v1::FailureClass::Permanent => FailureClass::Permanent,
            v1::FailureClass::LeaseExpired => FailureClass::LeaseExpired,
        };
        Self {
            worker: failure.worker,
            started_at: wire::some_time(failure.started_at),
            failed_at: wire::some_time(failure.failed_at),
            class,
            code: failure.code,
            text: failure.text,
        }
    }
}

/// How a delivery failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FailureClass {
    /// The worker reported a failure, and another attempt may succeed.
    Transient,
    /// The worker rejected the message.
    Permanent,
    /// The lease expired.
    LeaseExpired,
    /// A class that this version does not know.
    Other,
}

impl FailureClass {
    /// The class's name.
    pub fn as_str(self) -> &'static str {
        match self {
            FailureClass::Transient => "transient",
            FailureClass::Permanent => "permanent",
            FailureClass::LeaseExpired => "lease_expired",
            FailureClass::Other => "other",
        }
    }
}
