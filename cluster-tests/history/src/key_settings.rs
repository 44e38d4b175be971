//! What the settings and the rules of a queue allow each of its keys (`docs/reference/key-rules.md`).

use std::collections::BTreeMap;

use crate::format::{KeyRule, RuleChange, Settings};

/// A message, in the unit of credit. A rate in thousandths of a message a second adds that many units each millisecond.
pub(crate) const MESSAGE: u64 = 1_000_000;

/// The settings of a queue that are about keys, and its rules.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct KeySettings {
    /// Empty: it has none.
    pub(crate) key_by: String,
    /// The `key_…` limits: `max_leased`, `rate`, `burst` and `max_depth`.
    pub(crate) defaults: [u64; 4],
    pub(crate) rules: BTreeMap<String, KeyRule>,
}

/// What applies to one key. A limit of 0 is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limits {
    pub(crate) weight: u32,
    pub(crate) max_leased: u64,
    pub(crate) rate: Option<KeyRate>,
    pub(crate) max_depth: u64,
    pub(crate) paused: bool,
}

/// The rate of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRate {
    /// In thousandths of a message a second; not 0.
    pub(crate) milli: u64,
    /// In messages; not 0.
    pub(crate) burst: u64,
}

/// What a key had saved at a time on the lease clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Credit {
    pub(crate) saved: u64,
    pub(crate) at: u64,
}

impl KeySettings {
    /// Takes over the settings that `changes` has.
    pub(crate) fn update(&mut self, changes: &Settings) {
        if let Some(key_by) = &changes.key_by {
            self.key_by.clone_from(key_by);
        }
        let changed = [changes.key_max_leased, changes.key_rate, changes.key_burst, changes.key_max_depth];
        for (limit, change) in self.defaults.iter_mut().zip(changed) {
            *limit = change.unwrap_or(*limit);
        }
    }

    /// Changes a rule, and deletes one that says nothing. Returns whether it differs now.
    pub(crate) fn put(&mut self, change: &RuleChange) -> bool {
        let (old, new) = (self.rules.remove(&change.k).unwrap_or_default(), change.rule);
        let kept = if change.replace { KeyRule::default() } else { old };
        let rule = KeyRule {
            weight: new.weight.or(kept.weight),
            max_leased: new.max_leased.or(kept.max_leased),
            rate: new.rate.or(kept.rate),
            burst: new.burst.or(kept.burst),
            max_depth: new.max_depth.or(kept.max_depth),
            paused: new.paused.or(old.paused).filter(|paused| *paused),
        };
        if rule != KeyRule::default() {
            self.rules.insert(change.k.clone(), rule);
        }
        rule != old
    }

    /// What applies to a key. The empty key has only the limits of its own rule.
    pub(crate) fn limits(&self, key: &str) -> Limits {
        let rule = self.rules.get(key).copied().unwrap_or_default();
        let [max_leased, rate, burst, max_depth] = if key.is_empty() { [0; 4] } else { self.defaults };
        let (milli, burst) = (rule.rate.unwrap_or(rate), rule.burst.unwrap_or(burst));
        Limits {
            weight: rule.weight.unwrap_or(1),
            max_leased: rule.max_leased.unwrap_or(max_leased),
            rate: (milli > 0).then(|| KeyRate { milli, burst: if burst > 0 { burst } else { milli.div_ceil(1_000) } }),
            max_depth: rule.max_depth.unwrap_or(max_depth),
            paused: rule.paused.is_some(),
        }
    }
}

impl KeyRate {
    /// A whole burst, in the unit of credit.
    pub(crate) fn full(self) -> u64 {
        self.burst * MESSAGE
    }

    /// What is saved at `now` on the lease clock. Without a credit, it is a whole burst.
    pub(crate) fn saved(self, credit: Option<Credit>, now: u64) -> u64 {
        let grown =
            |credit: Credit| credit.saved.saturating_add(now.saturating_sub(credit.at).saturating_mul(self.milli));
        credit.map_or(u64::MAX, grown).min(self.full())
    }
}
