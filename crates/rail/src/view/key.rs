//! How keys are printed.

use std::time::SystemTime;

use serde::Serialize;
use ticketrail_client::command_line::key_text;
use ticketrail_client::{KeyInfo, KeyRule, KeyStats};

use super::hold::{HoldView, hold_text};
use super::ms;
use crate::output::{Card, Row, millis, timestamp};

/// The keys of a queue, summed up.
#[derive(Debug, Serialize)]
pub(super) struct KeyStatsView {
    keys: u64,
    held_keys: u64,
    held_messages: u64,
    rules: u64,
    paused_keys: u64,
}

impl KeyStatsView {
    pub(super) fn new(KeyStats { keys, held_keys, held_messages, rules, paused_keys, .. }: KeyStats) -> Self {
        Self { keys, held_keys, held_messages, rules, paused_keys }
    }

    /// Its lines in the card of a queue.
    pub(super) fn fields(&self) -> [(&'static str, String); 2] {
        let Self { keys, held_keys, held_messages, rules, paused_keys } = self;
        [
            ("keys", format!("{keys} with messages, {held_keys} held, {rules} with a rule, {paused_keys} paused")),
            ("held by their keys", held_messages.to_string()),
        ]
    }
}

/// A rule, or what applies to a key.
#[derive(Debug, Serialize)]
struct RuleView {
    weight: Option<u32>,
    max_leased: Option<u64>,
    rate: Option<f64>,
    burst: Option<u64>,
    max_depth: Option<u64>,
    paused: bool,
}

impl RuleView {
    fn new(KeyRule { weight, max_leased, rate, burst, max_depth, paused, .. }: KeyRule) -> Self {
        Self { weight, max_leased, rate, burst, max_depth, paused: paused.unwrap_or(false) }
    }

    /// The limits that it has, with their values.
    fn limits(&self) -> impl Iterator<Item = (&'static str, String)> {
        let text = |count: Option<u64>| count.map(|count| count.to_string());
        let all = [
            ("max_leased", text(self.max_leased)),
            ("rate", self.rate.map(|rate| rate.to_string())),
            ("burst", text(self.burst)),
            ("max_depth", text(self.max_depth)),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// The limits that are not 0, such as `max_leased 5, rate 2.5`.
    fn limits_text(&self) -> String {
        let set = self.limits().filter(|(_, value)| value != "0");
        set.map(|(name, value)| format!("{name} {value}")).collect::<Vec<_>>().join(", ")
    }

    /// The names of its fields.
    fn names(&self) -> String {
        let names = self.weight.map(|_| "weight").into_iter().chain(self.limits().map(|(name, _)| name));
        names.chain(self.paused.then_some("paused")).collect::<Vec<_>>().join(", ")
    }
}

/// One key, with its counts and its limits.
#[derive(Debug, Serialize)]
pub(crate) struct KeyLine {
    key: String,
    depth: u64,
    ready: u64,
    leased: u64,
    oldest_ready_at: Option<String>,
    oldest_ready_age_ms: Option<u64>,
    hold: Option<HoldView>,
    rule: Option<RuleView>,
    effective: RuleView,
    #[serde(skip)]
    held: Option<String>,
}

impl KeyLine {
    /// `now`: the time of the cluster, if it is known.
    pub(crate) fn new(info: KeyInfo, now: Option<SystemTime>) -> Self {
        let age = now.zip(info.oldest_ready_at).map(|(now, since)| now.duration_since(since).unwrap_or_default());
        Self {
            depth: info.depth,
            ready: info.ready,
            leased: info.leased,
            oldest_ready_at: info.oldest_ready_at.map(timestamp),
            oldest_ready_age_ms: age.map(millis),
            hold: info.hold.as_ref().map(HoldView::new),
            rule: info.rule.map(RuleView::new),
            effective: RuleView::new(info.effective),
            held: info.hold.as_ref().map(hold_text),
            key: info.key,
        }
    }

    fn weight(&self) -> String {
        self.effective.weight.unwrap_or(1).to_string()
    }
}

impl Row for KeyLine {
    const COLUMNS: &'static [&'static str] =
        &["KEY", "MESSAGES", "READY", "LEASED", "OLDEST", "HELD", "WEIGHT", "LIMITS", "RULE"];

    fn cells(&self) -> Vec<String> {
        vec![
            key_text(&self.key),
            self.depth.to_string(),
            self.ready.to_string(),
            self.leased.to_string(),
            ms(self.oldest_ready_age_ms),
            self.hold.as_ref().map(HoldView::cell).unwrap_or_default(),
            self.weight(),
            self.effective.limits_text(),
            self.rule.as_ref().map(RuleView::names).unwrap_or_default(),
        ]
    }
}

impl Card for KeyLine {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let limits = self.effective.limits_text();
        vec![
            ("key", key_text(&self.key)),
            ("delivery", self.held.as_ref().map_or_else(|| "on".to_owned(), |held| format!("held: the key {held}"))),
            ("messages", self.depth.to_string()),
            ("ready", self.ready.to_string()),
            ("leased", self.leased.to_string()),
            ("oldest ready", ms(self.oldest_ready_age_ms)),
            ("weight", self.weight()),
            ("limits", if limits.is_empty() { "none".to_owned() } else { limits }),
            ("its rule sets", self.rule.as_ref().map_or_else(|| "nothing".to_owned(), RuleView::names)),
        ]
    }
}
