//! What queries and deliveries tell of a message.

use bytes::Bytes;

use crate::ids::{MessageId, Place, QueueId};
use crate::query::{HeldBy, MessageState, SagaDelivery, SagaMessage};
use crate::queue::message::Content;
use crate::queue::report::Report;
use crate::queue::retry::RetryPolicy;
use crate::refs::QueueRef;
use crate::time::{LeaseTime, Timestamp};

/// A page of messages.
#[derive(Debug, Clone, PartialEq)]
pub struct Page {
    /// The messages.
    pub messages: Vec<MessageInfo>,
    /// Where the next page starts; empty: this was the last.
    pub next: Bytes,
}

/// Everything about a message.
#[derive(Debug, Clone, PartialEq)]
pub struct MessageInfo {
    /// Its id.
    pub id: MessageId,
    /// Where it is now.
    pub place: Place,
    /// The queue where it is now.
    pub queue: QueueRef,
    /// What the producer sent.
    pub content: Content,
    /// When it came to this queue.
    pub enqueued_at: Timestamp,
    /// Its state.
    pub state: MessageState,
    /// Leases ever granted on it.
    pub receive_count: u32,
    /// Failures counted in its window.
    pub failures: u32,
    /// How often it was held since its last other outcome, because a dependency was unavailable.
    pub holds: u32,
    /// When it is ready, if it is delayed.
    pub due: Option<Timestamp>,
    /// The earliest time at which it is ready, if it is blocked and has a time of its own.
    pub not_before: Option<Timestamp>,
    /// Its lease, if it has one.
    pub lease: Option<LeaseInfo>,
    /// Why it is a dead letter, if it is one.
    pub dead_letter: Option<DeadLetter>,
    /// Its last 16 failures, oldest first.
    pub history: Vec<FailureInfo>,
    /// Its group; empty: none.
    pub group: String,
    /// Its key, if it has one.
    pub key: Option<String>,
    /// Its position in its group; 0: it has not joined its group yet, or has none.
    pub line: u64,
    /// Its dedup id; empty: none.
    pub dedup_id: String,
    /// When it expires.
    pub expires_at: Option<Timestamp>,
    /// Its own retry policy.
    pub retry: Option<RetryPolicy>,
    /// Its own dead-letter queue; empty: its queue's.
    pub dead_letter_queue: String,
    /// The saga to which it belongs. Then its body is the input of that saga.
    pub saga: Option<SagaMessage>,
    /// How often it has come back from a dead-letter queue.
    pub redrives: u32,
    /// Why no worker gets it. A page leaves it out.
    pub held_by: Option<HeldBy>,
    /// The last progress of its workers, and the stack trace of its last failure. A page leaves them out.
    pub report: Report,
}

/// A live lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseInfo {
    /// The queue.
    pub queue: QueueId,
    /// The message.
    pub sequence: u64,
    /// When it ends on the lease clock.
    pub deadline: LeaseTime,
    /// The log index of its grant.
    pub granted_index: u64,
    /// When it was granted.
    pub granted_at: Timestamp,
    /// When its worker last reported new progress, or else when it was granted.
    pub heard_at: Timestamp,
    /// The worker that holds it.
    pub worker: String,
}

impl LeaseInfo {
    /// Whether its handler may be hung: its worker only extends it.
    pub fn is_silent(&self, now: Timestamp) -> bool {
        now.0.saturating_sub(self.heard_at.0) >= crate::limits::SILENT_AFTER_MS
    }
}

/// Where a dead letter comes from, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// The queue that it was in.
    pub source: QueueRef,
    /// Why it was moved.
    pub reason: DeadReason,
    /// When it was moved.
    pub at: Timestamp,
    /// Leases granted in the source.
    pub receive_count: u32,
    /// Failures counted in the source.
    pub failures: u32,
    /// The code of its last failure, under which its queue counts it; empty: it is older than the causes.
    pub code: String,
}

/// Why a message was dead-lettered, with the numbers that records hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum DeadReason {
    /// The attempts were used up.
    Attempts = 1,
    /// A worker rejected it.
    Rejected = 2,
    /// Its time to live was over.
    Expired = 3,
    /// The head of its group was dead-lettered.
    Group = 4,
    /// It was held for longer than its queue's `max_hold`.
    Held = 5,
}

/// One failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureInfo {
    /// The worker.
    pub worker: String,
    /// When the lease was granted.
    pub started_at: Timestamp,
    /// When the attempt failed.
    pub failed_at: Timestamp,
    /// How it failed.
    pub class: FailureClass,
    /// The worker's code.
    pub code: String,
    /// The worker's text.
    pub text: String,
}

/// How an attempt failed, with the numbers that records hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum FailureClass {
    /// The worker said that another attempt may succeed.
    Transient = 1,
    /// The worker said that no other attempt can succeed.
    Permanent = 2,
    /// The lease expired.
    LeaseExpired = 3,
}

/// A message with its lease, as a worker receives it.
#[derive(Debug, Clone, PartialEq)]
pub struct Delivery {
    /// The message's id.
    pub id: MessageId,
    /// The queue from which it was received.
    pub queue: QueueRef,
    /// What the producer sent.
    pub content: Content,
    /// When it came to this queue.
    pub enqueued_at: Timestamp,
    /// Proof of the lease: [`crate::LeaseToken::to_bytes`].
    pub token: Bytes,
    /// What is left of the lease, in milliseconds.
    pub remaining_ms: u64,
    /// Leases ever granted on it, this one included.
    pub receive_count: u32,
    /// Failures counted in its window.
    pub failures: u32,
    /// Why it is a dead letter, if it is one.
    pub dead_letter: Option<DeadLetter>,
    /// Its group; empty: none.
    pub group: String,
    /// Its priority, 0 to 9.
    pub priority: u8,
    /// Whether its queue has keys, or limits that count leases. Then its worker should hold no message that it does not work on.
    pub limited: bool,
    /// Whether its queue has limits, but names no dependency.
    pub own_limits_only: bool,
    /// Whether a `max_leased` of its queue, its key or a dependency counts the lease.
    pub lease_counted: bool,
    /// Whether the verdict `unavailable` holds its key.
    pub holds_key: bool,
    /// What its worker gets of the saga to which it belongs.
    pub saga: Option<SagaDelivery>,
    /// What an earlier attempt has reported; empty: nothing.
    pub progress: Bytes,
    /// When it came to its first queue, if it has moved since.
    pub first_enqueued_at: Option<Timestamp>,
}
