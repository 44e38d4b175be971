//! The keys of a queue: their rules, their limits, and their figures.

use serde::{Deserialize, Serialize};

/// The only header that a history records: see [`More::k`](super::More::k).
pub const KEY_HEADER: &str = "tenant";
/// The `key_by` that names that header.
pub const BY_HEADER: &str = "header:tenant";
/// The `key_by` that names the group.
pub const BY_GROUP: &str = "group";

/// What one key has instead of its queue's settings. Absent: not overridden.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct KeyRule {
    /// Deliveries in one turn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Leases at one time; 0: without limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_leased: Option<u64>,
    /// Its rate, in thousandths of a message a second; 0: without limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// Its burst; 0: one second's worth of its rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
    /// Messages at most; 0: without limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_depth: Option<u64>,
    /// Whether it is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
}

/// A change of the rule of one key.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RuleChange {
    /// The key.
    pub k: String,
    /// The fields to change.
    pub rule: KeyRule,
    /// Whether absent fields, except for `paused`, are no longer overridden.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
}

impl RuleChange {
    /// The change that leaves a key without a rule.
    pub fn deletion(k: String) -> Self {
        Self { k, rule: KeyRule { paused: Some(false), ..KeyRule::default() }, replace: true }
    }
}

/// The keys of a queue, summed up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct KeyStats {
    /// Keys that have messages.
    pub keys: u64,
    /// Keys that have ready messages, and offer none.
    pub held_keys: u64,
    /// Ready messages beyond what their keys offer.
    pub held_messages: u64,
    /// Keys that have a rule.
    pub rules: u64,
    /// Keys that are paused.
    pub paused_keys: u64,
}

/// A kind of limit that a key can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyLimit {
    /// A delivery took its last slot.
    Leases,
    /// A delivery took its last credit.
    Rate,
    /// It was paused and had messages, while a receive took others.
    Pause,
    /// Its `max_depth` refused a message.
    Depth,
}

impl KeyLimit {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Leases, Self::Rate, Self::Pause, Self::Depth];

    /// What it is to reach it, as reports count it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leases => "last slots taken",
            Self::Rate => "last credits taken",
            Self::Pause => "paused keys passed over",
            Self::Depth => "messages of full keys refused",
        }
    }
}
