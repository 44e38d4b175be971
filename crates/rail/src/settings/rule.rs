//! The rule of a key on the command line, in files and in output.

use std::collections::BTreeMap;

use clap::Args;
use serde::{Deserialize, Serialize};
use ticketrail_client::KeyRule;

use super::precision;

/// The rules of a queue, by key.
pub(crate) type Rules = BTreeMap<String, RuleTable>;

/// What a rule overrides. A pause is not a part of it: no file changes one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "Rule")]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RuleTable {
    /// How many messages the key gets in one turn, 1 to 1000 [default: 1]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u32>,
    /// The maximum number of its messages leased at once; 0: no limit [default: the queue's key-max-leased]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_leased: Option<u64>,
    /// Its delivery rate limit, in messages per second; 0: no limit [default: the queue's key-rate]
    #[arg(long, value_name = "RATE")]
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "precision::optional_rate")]
    rate: Option<f64>,
    /// The burst size of its rate limit; 0: one second's worth of messages [default: the queue's key-burst]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing_if = "Option::is_none")]
    burst: Option<u64>,
    /// The maximum number of its messages, in all states together; 0: no limit [default: the queue's key-max-depth]
    #[arg(long, value_name = "N")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_depth: Option<u64>,
}

impl RuleTable {
    /// The names of its fields.
    pub(crate) const NAMES: [&str; 5] = ["weight", "max_leased", "rate", "burst", "max_depth"];

    /// Whether it overrides nothing.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<KeyRule> for RuleTable {
    fn from(KeyRule { weight, max_leased, rate, burst, max_depth, .. }: KeyRule) -> Self {
        Self { weight, max_leased, rate, burst, max_depth }
    }
}

impl From<RuleTable> for KeyRule {
    fn from(RuleTable { weight, max_leased, rate, burst, max_depth }: RuleTable) -> Self {
        let mut rule = Self::default();
        (rule.weight, rule.max_leased, rule.rate) = (weight, max_leased, rate);
        (rule.burst, rule.max_depth) = (burst, max_depth);
        rule
    }
}
