//! Keys: the messages of a queue take turns by seller, store or tenant, and each key has its own limits.

mod list;
pub(crate) mod rule;

use std::time::SystemTime;

use ticketrail_proto::v1;

pub use self::list::{KeyInfo, KeyPage, ListKeys};
pub use self::rule::KeyRule;
use crate::wire;

/// The keys of a queue, summed up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyStats {
    /// Keys that have messages.
    pub keys: u64,
    /// Keys that have ready messages and are held.
    pub held_keys: u64,
    /// Ready messages beyond what their keys allow now. [`QueueCounters::ready`](crate::QueueCounters::ready) counts them too.
    pub held_messages: u64,
    /// Keys that have a rule.
    pub rules: u64,
    /// Keys that are paused.
    pub paused_keys: u64,
}

impl KeyStats {
    pub(crate) fn from_wire(stats: v1::KeyStats) -> Self {
        let v1::KeyStats { keys, held_keys, held_messages, rules, paused_keys } = stats;
        Self { keys, held_keys, held_messages, rules, paused_keys }
    }
}

/// Why the messages of a key are not delivered now.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyHold {
    /// The key. For a step of a saga, it is left empty unless the caller may view the step's queue.
    pub key: String,
    /// The reason.
    pub reason: KeyHoldReason,
    /// When its rate allows the next message, or its pause or hold ends. `None`: it waits for a lease to end, or for an operator.
    pub more_at: Option<SystemTime>,
}

impl KeyHold {
    pub(crate) fn from_wire(hold: v1::KeyHold) -> Self {
        let reason = match hold.reason() {
            v1::KeyHoldReason::Paused => KeyHoldReason::Paused,
            v1::KeyHoldReason::MaxLeased => KeyHoldReason::MaxLeased,
            v1::KeyHoldReason::Rate => KeyHoldReason::Rate,
            v1::KeyHoldReason::Unavailable => KeyHoldReason::Unavailable,
            v1::KeyHoldReason::Unspecified => KeyHoldReason::Other,
        };
        Self { key: hold.key, reason, more_at: wire::maybe_time(hold.more_at) }
    }
}

/// What holds a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum KeyHoldReason {
    /// An operator has paused it.
    Paused,
    /// It has as many leases as it may have.
    MaxLeased,
    /// It has reached its rate limit.
    Rate,
    /// A reason that this version does not know.
    Other,
    /// A worker has settled one of its messages as unavailable.
    Unavailable,
}

impl KeyHoldReason {
    /// The reason's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::MaxLeased => "max_leased",
            Self::Rate => "rate",
            Self::Unavailable => "unavailable",
            Self::Other => "other",
        }
    }

    /// What is true of the key, in words, as in `is paused`.
    pub fn text(self) -> &'static str {
        match self {
            Self::Paused => "is paused",
            Self::MaxLeased => "has as many leases as it may have",
            Self::Rate => "has reached its rate limit",
            Self::Unavailable => "is reported unavailable by a worker",
            Self::Other => "is held",
        }
    }
}
