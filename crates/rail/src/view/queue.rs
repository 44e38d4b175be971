//! How queues are printed.

use serde::Serialize;
use serde_json::{Map, Value};
use ticketrail_client::{LimitKind, Pause, QueueConfig, QueueCounters, QueueInfo};

use super::hold::{LimitView, held_by, limits};
use super::key::KeyStatsView;
use super::ms;
use super::queue_workers::WorkersView;
use crate::connect::Scope;
use crate::output::{Card, Row, millis, short, timestamp};
use crate::settings::SETTINGS;

/// A queue in a list, with only the most important fields.
#[derive(Debug, Serialize)]
pub(crate) struct QueueLine {
    namespace: String,
    name: String,
    ready: u64,
    leased: u64,
    delayed: u64,
    blocked: u64,
    oldest_ready_age_ms: Option<u64>,
    dead_letters: u64,
    bytes: u64,
    rate: Option<f64>,
    groups_blocked: u64,
    owner: String,
    paused: bool,
    closed: bool,
    /// Whether the breaker of a dependency is not closed.
    held: bool,
    /// Whether messages are ready, and no worker asks for them.
    no_worker: bool,
    key_by: String,
    /// Whether messages are ready, and their keys hold all of them.
    held_by_keys: bool,
    #[serde(skip)]
    oldest: String,
    /// The name to show in a table.
    #[serde(skip)]
    shown: String,
}

impl QueueLine {
    /// A row for a queue in a list of `scope`.
    pub(crate) fn new(queue: &QueueInfo, scope: Scope) -> Self {
        let oldest = queue.stats.oldest_ready_age;
        Self {
            shown: marked(queue, scope),
            namespace: queue.namespace.clone(),
            name: queue.name.clone(),
            ready: queue.stats.ready,
            leased: queue.stats.leased,
            delayed: queue.stats.delayed,
            blocked: queue.stats.blocked,
            oldest_ready_age_ms: oldest.map(millis),
            dead_letters: queue.dead_letters,
            bytes: queue.stats.bytes,
            rate: queue.stats.rate,
            groups_blocked: queue.stats.groups_blocked,
            owner: queue.settings.owner.clone().unwrap_or_default(),
            paused: queue.pause.is_some(),
            closed: queue.closed,
            held: is_held(queue),
            no_worker: queue.has_no_worker(),
            key_by: queue.settings.key_by.clone().unwrap_or_default(),
            held_by_keys: queue.stats.is_held_by_keys(),
            oldest: oldest.map(short).unwrap_or_default(),
        }
    }
}

impl Row for QueueLine {
    const COLUMNS: &'static [&'static str] = &["NAME", "READY", "LEASED", "DELAYED", "BLOCKED", "OLDEST", "DEAD"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.shown.clone(),
            self.ready.to_string(),
            self.leased.to_string(),
            self.delayed.to_string(),
            self.blocked.to_string(),
            self.oldest.clone(),
            self.dead_letters.to_string(),
        ]
    }
}

/// Whether a queue delivers probes at most, because the breaker of a dependency is not closed.
fn is_held(queue: &QueueInfo) -> bool {
    queue.limits.iter().any(|limit| limit.kind == LimitKind::Breaker)
}

/// A queue's name in a list of `scope`, marked with what keeps messages from coming in or going out.
pub(crate) fn marked(queue: &QueueInfo, scope: Scope) -> String {
    let marks = [
        (queue.pause.is_some(), "paused"),
        (is_held(queue), "held"),
        (queue.stats.is_held_by_keys(), "keys held"),
        (queue.closed, "closed"),
        (queue.stats.groups_blocked > 0, "stuck group"),
        (queue.has_no_worker(), "no worker"),
    ];
    let marks: Vec<_> = marks.into_iter().filter_map(|(is_so, mark)| is_so.then_some(mark)).collect();
    let name = scope.name(&queue.namespace, &queue.name);
    if marks.is_empty() { name } else { format!("{name} ({})", marks.join(", ")) }
}

/// A queue with all its fields.
#[derive(Debug, Serialize)]
pub(crate) struct QueueCard {
    namespace: String,
    name: String,
    id: u64,
    created_at: String,
    closed: bool,
    pause: Option<PauseView>,
    limits: Vec<LimitView>,
    dead_letters: u64,
    settings: Map<String, Value>,
    #[serde(skip)]
    said: QueueConfig,
    stats: StatsView,
    #[serde(flatten)]
    workers: WorkersView,
}

/// Why delivery or a schedule is paused.
#[derive(Debug, Serialize)]
pub(crate) struct PauseView {
    reason: String,
    author: String,
    until: Option<String>,
}

impl PauseView {
    pub(crate) fn new(pause: Pause) -> Self {
        let Pause { reason, author, until } = pause;
        Self { reason, author, until: until.map(timestamp) }
    }

    /// Until when, by whom and why.
    pub(crate) fn text(&self) -> String {
        let until = self.until.as_deref().unwrap_or("resumed");
        format!("until {until} by {}: {}", self.author, self.reason)
    }
}

#[derive(Debug, Serialize)]
struct StatsView {
    ready: u64,
    delayed: u64,
    blocked: u64,
    leased: u64,
    bytes: u64,
    oldest_ready_at: Option<String>,
    oldest_ready_age_ms: Option<u64>,
    enqueued: u64,
    moved_in: u64,
    acked: u64,
    moved_out: u64,
    expired_dropped: u64,
    cancelled: u64,
    purged: u64,
    dropped: u64,
    delivered: u64,
    redelivered: u64,
    failed: u64,
    leases_expired: u64,
    over_bound: u64,
    duplicates: u64,
    outcomes_dropped: u64,
    dedup_ids: u64,
    outcomes: u64,
    groups_blocked: u64,
    held: u64,
    rate: Option<f64>,
    oldest_delayed_head_at: Option<String>,
    oldest_delayed_head_age_ms: Option<u64>,
    keys: Option<KeyStatsView>,
}

impl QueueCard {
    pub(crate) fn new(queue: QueueInfo, workers: WorkersView) -> Self {
        let limits = limits(&queue);
        let mut said = queue.settings;
        said.dead_letter_queue = Some(dead_letter_queue(&queue.name, &said));
        Self {
            dead_letters: queue.dead_letters,
            settings: SETTINGS.iter().map(|setting| setting.json(&said)).collect(),
            said,
            stats: StatsView::new(&queue.stats),
            namespace: queue.namespace,
            name: queue.name,
            id: queue.id,
            created_at: timestamp(queue.created_at),
            closed: queue.closed,
            pause: queue.pause.map(PauseView::new),
            limits,
            workers,
        }
    }
}

/// The name of a queue's dead-letter queue.
pub(crate) fn dead_letter_queue(queue: &str, settings: &QueueConfig) -> String {
    match settings.dead_letter_queue.as_deref() {
        Some(named) if !named.is_empty() => named.to_owned(),
        Some(_) | None => format!("{queue}.dlq"),
    }
}

impl StatsView {
    fn new(stats: &QueueCounters) -> Self {
        Self {
            ready: stats.ready,
            delayed: stats.delayed,
            blocked: stats.blocked,
            leased: stats.leased,
            bytes: stats.bytes,
            oldest_ready_at: stats.oldest_ready_at.map(timestamp),
            oldest_ready_age_ms: stats.oldest_ready_age.map(millis),
            enqueued: stats.enqueued,
            moved_in: stats.moved_in,
            acked: stats.acked,
            moved_out: stats.moved_out,
            expired_dropped: stats.expired_dropped,
            cancelled: stats.cancelled,
            purged: stats.purged,
            dropped: stats.dropped,
            delivered: stats.delivered,
            redelivered: stats.redelivered,
            failed: stats.failed,
            leases_expired: stats.leases_expired,
            over_bound: stats.over_bound,
            duplicates: stats.duplicates,
            outcomes_dropped: stats.outcomes_dropped,
            dedup_ids: stats.dedup_ids,
            outcomes: stats.outcomes,
            groups_blocked: stats.groups_blocked,
            held: stats.held,
            rate: stats.rate,
            oldest_delayed_head_at: stats.oldest_delayed_head_at.map(timestamp),
            oldest_delayed_head_age_ms: stats.oldest_delayed_head_age.map(millis),
            keys: stats.keys.map(KeyStatsView::new),
        }
    }
}

impl Card for QueueCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let stats = &self.stats;
        let delivery = match &self.pause {
            Some(pause) => format!("paused {}", pause.text()),
            None => held_by(&self.limits).unwrap_or_else(|| "on".to_owned()),
        };
        let rate = stats.rate.map_or_else(|| "unknown".to_owned(), |rate| format!("{} per second", rate_text(rate)));
        let mut fields = vec![
            ("queue", self.name.clone()),
            ("namespace", self.namespace.clone()),
            ("id", self.id.to_string()),
            ("created", self.created_at.clone()),
            ("delivery", delivery),
            ("enqueues", if self.closed { "closed" } else { "open" }.to_owned()),
        ];
        fields.extend(self.workers.fields());
        fields.extend([
            ("ready", stats.ready.to_string()),
            ("leased", stats.leased.to_string()),
            ("delayed", stats.delayed.to_string()),
            ("blocked", blocked(stats)),
            ("oldest ready", ms(stats.oldest_ready_age_ms)),
            ("oldest delayed head", ms(stats.oldest_delayed_head_age_ms)),
            ("workers finish", rate),
            ("bytes", stats.bytes.to_string()),
            (
                "dead letters",
                format!("{} in {}", self.dead_letters, self.said.dead_letter_queue.as_deref().unwrap_or("-")),
            ),
            ("dedup ids", stats.dedup_ids.to_string()),
            ("outcomes kept", stats.outcomes.to_string()),
        ]);
        fields.extend(stats.keys.iter().flat_map(KeyStatsView::fields));
        let settings = SETTINGS.iter().filter(|setting| setting.name != "dead_letter_queue");
        fields.extend(settings.filter_map(|setting| Some((setting.label, setting.card_text(&self.said)?))));
        fields.extend([
            ("enqueued ever", stats.enqueued.to_string()),
            ("duplicates ever", stats.duplicates.to_string()),
            ("moved in ever", stats.moved_in.to_string()),
            ("delivered ever", stats.delivered.to_string()),
            ("redelivered ever", stats.redelivered.to_string()),
            ("acked ever", stats.acked.to_string()),
            ("failed ever", stats.failed.to_string()),
            ("held ever", stats.held.to_string()),
            ("leases expired ever", stats.leases_expired.to_string()),
            ("moved out ever", stats.moved_out.to_string()),
            ("dropped ever", stats.dropped.to_string()),
            ("expired ever", stats.expired_dropped.to_string()),
            ("cancelled ever", stats.cancelled.to_string()),
            ("purged ever", stats.purged.to_string()),
            ("taken over a bound ever", stats.over_bound.to_string()),
            ("outcomes not kept ever", stats.outcomes_dropped.to_string()),
        ]);
        fields
    }
}

fn blocked(stats: &StatsView) -> String {
    match stats.groups_blocked {
        0 => stats.blocked.to_string(),
        groups => format!("{} ({groups} groups wait for a dead letter)", stats.blocked),
    }
}

/// A rate as text for people.
pub(crate) fn rate_text(rate: f64) -> String {
    match rate {
        rate if rate >= 10.0 => format!("{rate:.0}"),
        rate if rate >= 1.0 => format!("{rate:.1}"),
        rate if rate > 0.0 => format!("{rate:.3}"),
        _ => "0".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_card_shows_all_settings_and_what_has_no_bound() {
        let settings =
            QueueConfig::default().max_depth(0).lease(Duration::from_secs(30)).ttl(Duration::ZERO).shed(vec![]);
        let mut info = QueueInfo::default();
        (info.name, info.settings, info.dead_letters) = ("orders".to_owned(), settings, 1);
        (info.stats.blocked, info.stats.groups_blocked, info.stats.rate) = (3, 2, Some(2.5));
        let card = QueueCard::new(info, WorkersView::default());
        let fields = card.fields();
        let field = |name: &str| fields.iter().find(|(field, _)| *field == name).map(|(_, text)| text.as_str());
        assert_eq!(
            (field("max depth"), field("time to live"), field("lease")),
            (Some("none"), Some("none"), Some("30s"))
        );
        assert_eq!(field("blocked"), Some("3 (2 groups wait for a dead letter)"));
        assert_eq!(field("workers finish"), Some("2.5 per second"));
        assert_eq!(field("dead letters"), Some("1 in orders.dlq"));
        let json = serde_json::to_value(&card).expect("JSON");
        assert_eq!(json["settings"]["lease_ms"], 30_000);
        assert_eq!(json["settings"]["dead_letter_queue"], "orders.dlq");
        assert_eq!(json["stats"]["rate"], 2.5);
        assert!(json["settings"].get("lease").is_none());
    }

    #[test]
    fn rates_are_short() {
        for (rate, text) in [(1_234.5, "1234"), (2.55, "2.5"), (0.016_7, "0.017"), (0.0, "0")] {
            assert_eq!(rate_text(rate), text);
        }
    }
}
