//! Topics and their subscriptions in a file, and how they differ from those of the server.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use ticketrail_client::{EventFilter, OnFull, Retention, Subscription, TagCondition, TopicInfo};

use super::{Action, Change, Difference};
use crate::empty::literal;
use crate::settings::dependency::Span;
use crate::view::kept::retention_text;

/// The topics of a file, by name.
pub(super) type Topics = BTreeMap<String, TopicTable>;

/// A topic.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicTable {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dedup_window: Option<Span>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retention: Option<RetentionTable>,
    /// Its subscriptions, by queue.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    subscriptions: BTreeMap<String, SubscriptionTable>,
}

/// Which events a topic keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RetentionTable {
    max_age: Span,
    max_bytes: Size,
}

/// Bytes, as a number or as text such as `10GiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "serde_json::Value", into = "String")]
struct Size(u64);

impl TryFrom<serde_json::Value> for Size {
    type Error = String;

    fn try_from(value: serde_json::Value) -> Result<Self, String> {
        crate::parse::size(&value.as_str().map_or_else(|| value.to_string(), str::to_owned)).map(Self)
    }
}

impl From<Size> for String {
    fn from(Size(bytes): Size) -> Self {
        ticketrail_input::size_text(bytes)
    }
}

/// A subscription. Its fields are those that `rail topic show -o json` prints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SubscriptionTable {
    on_full: Full,
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "literal::list")]
    types: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<ConditionTable>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ConditionTable {
    tag: String,
    #[serde(serialize_with = "literal::list")]
    any_of: Vec<String>,
    #[serde(serialize_with = "literal::list")]
    prefixes: Vec<String>,
}

/// [`OnFull`], as files and the command line name it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Full {
    /// The queue takes it, and goes over its bound
    #[default]
    Grow,
    /// The event is refused for all subscriptions
    Refuse,
    /// The queue drops its oldest ready messages to make room
    Shed,
}

impl From<Full> for OnFull {
    fn from(choice: Full) -> Self {
        match choice {
            Full::Grow => OnFull::Grow,
            Full::Refuse => OnFull::Refuse,
            Full::Shed => OnFull::Shed,
        }
    }
}

impl SubscriptionTable {
    /// A subscription of the server. The order of alternatives means nothing, so all lists are sorted.
    fn of(Subscription { queue: _, filter, on_full }: &Subscription) -> Self {
        let condition = |condition: &TagCondition| {
            let TagCondition { tag, any_of, prefixes } = condition.clone();
            ConditionTable { tag, any_of, prefixes }
        };
        let on_full = match on_full {
            OnFull::Grow | OnFull::Other => Full::Grow,
            OnFull::Refuse => Full::Refuse,
            OnFull::Shed => Full::Shed,
        };
        let tags = filter.tags.iter().map(condition).collect();
        Self { on_full, types: filter.types.clone(), tags }.sorted()
    }

    fn sorted(mut self) -> Self {
        self.types.sort();
        for condition in &mut self.tags {
            condition.any_of.sort();
            condition.prefixes.sort();
        }
        self.tags.sort();
        self
    }

    fn filter(&self) -> EventFilter {
        let condition = |condition: &ConditionTable| {
            let ConditionTable { tag, any_of, prefixes } = condition.clone();
            TagCondition { tag, any_of, prefixes }
        };
        EventFilter { types: self.types.clone(), tags: self.tags.iter().map(condition).collect() }
    }

    /// Its settings as text for people.
    fn texts(&self) -> [(&'static str, String); 3] {
        let condition = |ConditionTable { tag, any_of, prefixes }: &ConditionTable| {
            let prefixes = prefixes.iter().map(|prefix| format!("{prefix}*"));
            let values: Vec<String> = any_of.iter().cloned().chain(prefixes).collect();
            format!("{tag}={}", values.join("|"))
        };
        let tags: Vec<String> = self.tags.iter().map(condition).collect();
        let or_any = |text: String| if text.is_empty() { "any".to_owned() } else { text };
        let on_full = OnFull::from(self.on_full).as_str().to_owned();
        [("types", or_any(self.types.join("|"))), ("tags", or_any(tags.join("; "))), ("on_full", on_full)]
    }
}

/// The topics of the server, as a file has them.
pub(super) fn tables(found: &[TopicInfo]) -> Topics {
    let table = |info: &TopicInfo| {
        let subscriptions = info.subscriptions.iter().map(|it| (it.queue.clone(), SubscriptionTable::of(it)));
        let dedup_window = Some(Span(info.dedup_window));
        let retention = info
            .kept
            .map(|kept| kept.retention)
            .map(|it| RetentionTable { max_age: Span(it.max_age), max_bytes: Size(it.max_bytes) });
        (info.name.clone(), TopicTable { dedup_window, retention, subscriptions: subscriptions.collect() })
    };
    found.iter().map(table).collect()
}

/// The wanted state of a topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Wanted {
    /// `None`: the file does not say.
    dedup_window: Option<Duration>,
    /// `None`: the file does not say.
    retention: Option<Retention>,
    subscriptions: BTreeMap<String, SubscriptionTable>,
}

impl Wanted {
    pub(super) fn read(table: TopicTable) -> Self {
        let subscriptions = table.subscriptions.into_iter().map(|(queue, table)| (queue, table.sorted()));
        let retention = table.retention.map(|it| Retention::new(it.max_age.0, it.max_bytes.0));
        Self {
            dedup_window: table.dedup_window.map(|Span(window)| window),
            retention,
            subscriptions: subscriptions.collect(),
        }
    }

    /// The queues that are to be subscribed.
    pub(super) fn queues(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.keys()
    }

    /// The changes that turn the topic that was found into this one. With `prune`, subscriptions that are not wanted end.
    pub(super) fn changes(&self, namespace: &str, topic: &str, found: Option<&TopicInfo>, prune: bool) -> Vec<Change> {
        let change = |action, differences| Change { action, namespace: namespace.to_owned(), differences };
        let topic = topic.to_owned();
        let mut changes = Vec::new();
        let text = ticketrail_input::duration_text;
        let known_window = found.map(|info| info.dedup_window);
        let new_window = self.dedup_window.filter(|window| Some(*window) != known_window);
        if found.is_none() || new_window.is_some() {
            let difference = new_window.map(|to| Difference {
                setting: "dedup_window",
                from: known_window.map(text),
                to: Some(text(to)),
            });
            let action =
                Action::SetTopic { topic: topic.clone(), dedup_window: self.dedup_window, is_new: found.is_none() };
            changes.push(change(action, difference.into_iter().collect()));
        }
        let known_retention = found.and_then(|info| info.kept).map(|kept| kept.retention);
        if let Some(retention) = self.retention.filter(|wanted| Some(*wanted) != known_retention) {
            let (from, to) = (Some(retention_text(known_retention)), Some(retention_text(Some(retention))));
            let difference = Difference { setting: "retention", from, to };
            changes.push(change(Action::SetRetention { topic: topic.clone(), retention }, vec![difference]));
        }
        let known = found.map(|info| info.subscriptions.as_slice()).unwrap_or_default();
        for (queue, wanted) in &self.subscriptions {
            let before = known.iter().find(|it| it.queue == *queue).map(SubscriptionTable::of);
            if before.as_ref() == Some(wanted) {
                continue;
            }
            let (is_new, before) = (before.is_none(), before.unwrap_or_default().texts());
            let pairs = before.into_iter().zip(wanted.texts()).filter(|(from, to)| from != to);
            let difference =
                |((setting, from), (_, to))| Difference { setting, from: (!is_new).then_some(from), to: Some(to) };
            let differences = pairs.map(difference).collect();
            let (topic, queue, filter) = (topic.clone(), queue.clone(), wanted.filter());
            changes.push(change(
                Action::Subscribe { topic, queue, filter, on_full: wanted.on_full.into(), is_new },
                differences,
            ));
        }
        if prune {
            let unwanted = known.iter().filter(|it| !self.subscriptions.contains_key(&it.queue));
            let end = |it: &Subscription| Action::Unsubscribe { topic: topic.clone(), queue: it.queue.clone() };
            changes.extend(unwanted.map(|it| change(end(it), Vec::new())));
        }
        changes
    }
}

#[cfg(test)]
mod tests {

    use super::super::ChangeLine;
    use super::*;
    use crate::output::Row as _;

    const FILE: &str = r#"
        [order-events]
        dedup_window = "2h"

        [order-events.subscriptions.audit]

        [order-events.subscriptions.mail]
        types = ["order.placed", "order.cancelled"]
        tags = [{ tag = "region", any_of = ["us"], prefixes = ["eu-"] }]
        on_full = "shed"
    "#;

    fn wanted() -> Wanted {
        let mut topics: Topics = toml::from_str(FILE).expect("TOML");
        Wanted::read(topics.remove("order-events").expect("a topic"))
    }

    fn found(subscriptions: Vec<Subscription>) -> TopicInfo {
        let mut info = TopicInfo::default();
        (info.namespace, info.name) = ("shop".into(), "order-events".into());
        (info.dedup_window, info.subscriptions) = (Duration::from_secs(3_600), subscriptions);
        info
    }

    fn said(changes: &[Change]) -> Vec<String> {
        changes.iter().map(|change| ChangeLine::new(change).cells().join(" ")).collect()
    }

    #[test]
    fn a_missing_topic_is_made_with_its_subscriptions() {
        let expected = [
            "create topic shop/order-events dedup_window 2h",
            "create subscription shop/order-events -> audit with the defaults",
            "create subscription shop/order-events -> mail types order.cancelled|order.placed, tags region=us|eu-*, \
             on_full shed",
        ];
        assert_eq!(said(&wanted().changes("shop", "order-events", None, true)), expected);
    }

    #[test]
    fn only_what_differs_is_changed() {
        let subscription = |queue: &str, filter| Subscription { queue: queue.into(), filter, on_full: OnFull::Shed };
        let filter = EventFilter::default().event_type("order.placed").event_type("order.cancelled");
        let region = TagCondition { tag: "region".into(), any_of: vec!["us".into()], prefixes: vec!["eu-".into()] };
        let mail = subscription("mail", EventFilter { tags: vec![region], ..filter });
        let there =
            found(vec![mail, subscription("audit", EventFilter::default()), subscription("old", Default::default())]);
        let expected = [
            "change topic shop/order-events dedup_window 1h -> 2h",
            "change subscription shop/order-events -> audit on_full shed -> grow",
            "delete subscription shop/order-events -> old it gets no more events",
        ];
        assert_eq!(said(&wanted().changes("shop", "order-events", Some(&there), true)), expected);
        assert_eq!(said(&wanted().changes("shop", "order-events", Some(&there), false)), expected[..2]);
        // What is exported is no difference.
        let exported = toml::to_string(&tables(std::slice::from_ref(&there))).expect("TOML");
        let mut topics: Topics = toml::from_str(&exported).expect("TOML");
        let same = Wanted::read(topics.remove("order-events").expect("a topic"));
        assert_eq!(same.changes("shop", "order-events", Some(&there), true), []);
    }
}
