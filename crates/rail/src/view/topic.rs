//! How topics are printed.

use serde::Serialize;
use ticketrail_client::{Cursor, EventFilter, Subscription, TagCondition, TopicInfo, TopicStats};

use super::kept::{CursorView, KeptView};
use super::ms;
use crate::output::{Card, Row, millis, timestamp};

/// A topic in a list.
#[derive(Debug, Serialize)]
pub(crate) struct TopicLine {
    namespace: String,
    name: String,
    created_at: String,
    dedup_window_ms: u64,
    subscription_count: u32,
    stats: StatsView,
}

#[derive(Debug, Serialize)]
struct StatsView {
    published: u64,
    copies: u64,
    duplicates: u64,
    refused: u64,
    shed: u64,
    event_ids: u64,
}

impl TopicLine {
    pub(crate) fn new(info: TopicInfo) -> Self {
        let TopicInfo { namespace, name, created_at, dedup_window, subscription_count, stats, .. } = info;
        let TopicStats { published, copies, duplicates, refused, shed, event_ids } = stats;
        Self {
            namespace,
            name,
            created_at: timestamp(created_at),
            dedup_window_ms: millis(dedup_window),
            subscription_count,
            stats: StatsView { published, copies, duplicates, refused, shed, event_ids },
        }
    }
}

impl Row for TopicLine {
    const COLUMNS: &'static [&'static str] =
        &["NAME", "SUBSCRIPTIONS", "PUBLISHED", "COPIES", "DUPLICATES", "REFUSED", "SHED"];

    fn cells(&self) -> Vec<String> {
        let StatsView { published, copies, duplicates, refused, shed, event_ids: _ } = &self.stats;
        let counts = [published, copies, duplicates, refused, shed];
        let mut cells = vec![self.name.clone(), self.subscription_count.to_string()];
        cells.extend(counts.map(u64::to_string));
        cells
    }
}

/// A topic with its subscriptions.
#[derive(Debug, Serialize)]
pub(crate) struct TopicCard {
    #[serde(flatten)]
    topic: TopicLine,
    /// `None`: it has no retention.
    #[serde(skip_serializing_if = "Option::is_none")]
    kept: Option<KeptView>,
    subscriptions: Vec<SubscriptionView>,
}

#[derive(Debug, Serialize)]
struct SubscriptionView {
    queue: String,
    types: Vec<String>,
    tags: Vec<ConditionView>,
    on_full: &'static str,
    /// `live`, or `behind` while it catches up.
    state: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<CursorView>,
}

#[derive(Debug, Serialize)]
struct ConditionView {
    tag: String,
    any_of: Vec<String>,
    prefixes: Vec<String>,
}

impl TopicCard {
    pub(crate) fn new(mut info: TopicInfo) -> Self {
        let subscriptions = std::mem::take(&mut info.subscriptions);
        let condition = |TagCondition { tag, any_of, prefixes }| ConditionView { tag, any_of, prefixes };
        let view = |Subscription { queue, filter: EventFilter { types, tags }, on_full }| {
            let cursor = info.cursor(&queue);
            SubscriptionView {
                queue,
                types,
                tags: tags.into_iter().map(condition).collect(),
                on_full: on_full.as_str(),
                state: if cursor.is_some_and(Cursor::is_behind) { "behind" } else { "live" },
                cursor: cursor.map(CursorView::new),
            }
        };
        let subscriptions = subscriptions.into_iter().map(view).collect();
        Self { subscriptions, kept: info.kept.map(KeptView::new), topic: TopicLine::new(info) }
    }
}

impl SubscriptionView {
    /// As in `mail: type order.placed; region=us|eu-*; on full: grow`.
    fn text(&self) -> String {
        let mut said = Vec::new();
        if !self.types.is_empty() {
            said.push(format!("type {}", self.types.join("|")));
        }
        for ConditionView { tag, any_of, prefixes } in &self.tags {
            let prefixes = prefixes.iter().map(|prefix| format!("{prefix}*"));
            let values: Vec<String> = any_of.iter().cloned().chain(prefixes).collect();
            said.push(format!("{tag}={}", values.join("|")));
        }
        if said.is_empty() {
            said.push("all events".to_owned());
        }
        let cursor =
            self.cursor.as_ref().map(|cursor| format!("; {}; {}", self.state, cursor.text())).unwrap_or_default();
        format!("{}: {}; on full: {}{cursor}", self.queue, said.join("; "), self.on_full)
    }
}

impl Card for TopicCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        let TopicLine { namespace, name, created_at, dedup_window_ms, subscription_count: _, stats } = &self.topic;
        let StatsView { published, copies, duplicates, refused, shed, event_ids } = stats;
        let mut fields = vec![
            ("topic", name.clone()),
            ("namespace", namespace.clone()),
            ("created", created_at.clone()),
            ("dedup window", ms(Some(*dedup_window_ms))),
            ("event ids", event_ids.to_string()),
            ("published ever", published.to_string()),
            ("copies ever", copies.to_string()),
            ("duplicates ever", duplicates.to_string()),
            ("refused ever", refused.to_string()),
            ("shed ever", shed.to_string()),
        ];
        fields.extend(self.kept.iter().flat_map(KeptView::fields));
        if self.subscriptions.is_empty() {
            fields.push(("subscriptions", "none".to_owned()));
        }
        fields.extend(self.subscriptions.iter().map(|subscription| ("subscription", subscription.text())));
        fields
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ticketrail_client::OnFull;

    use super::*;

    #[test]
    fn a_card_shows_what_each_queue_gets() {
        let mut info = TopicInfo::default();
        (info.namespace, info.name) = ("default".to_owned(), "order-events".to_owned());
        (info.dedup_window, info.subscription_count) = (Duration::from_secs(3_600), 2);
        info.stats = TopicStats { published: 7, copies: 9, ..TopicStats::default() };
        let filter = EventFilter::default().event_type("order.placed").tag("region", "us").tag_prefix("shop", "eu-");
        let mail = Subscription { queue: "mail".to_owned(), filter, on_full: OnFull::Grow };
        let all = Subscription { queue: "audit".to_owned(), filter: EventFilter::default(), on_full: OnFull::Refuse };
        info.subscriptions = vec![mail, all];
        let card = TopicCard::new(info);
        let fields = card.fields();
        let texts: Vec<_> = fields.iter().filter(|(name, _)| *name == "subscription").map(|(_, text)| text).collect();
        assert_eq!(texts[0], "mail: type order.placed; region=us; shop=eu-*; on full: grow");
        assert_eq!(texts[1], "audit: all events; on full: refuse");
        let json = serde_json::to_value(&card).expect("JSON");
        assert_eq!(
            (&json["stats"]["copies"], &json["subscriptions"][0]["tags"][1]["prefixes"][0]),
            (&9.into(), &"eu-".into())
        );
    }
}
