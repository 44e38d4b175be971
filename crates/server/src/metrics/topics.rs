//! What topics with a retention keep, from the replicated state. Only the leader reports it.

use std::collections::BTreeSet;

use anyhow::bail;
use ticketrail_core::command::TopicRef;
use ticketrail_core::query::KeptEvents;
use ticketrail_core::{Answer, Query, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::Freshness;

use super::page::Family;

/// The most topics with their own series: those that have missed events, and then the first ones by name.
const SERIES: usize = 500;

/// A topic with a retention.
pub(super) type Kept = (TopicRef, KeptEvents);

/// Reads the topics with a retention in these namespaces.
pub(super) async fn read(node: &Handle, namespaces: &BTreeSet<String>) -> anyhow::Result<Vec<Kept>> {
    let mut topics: Vec<Kept> = Vec::new();
    for namespace in namespaces {
        let mut after = String::new();
        loop {
            let query = Query::Topics { namespace: namespace.clone(), after, limit: limits::PAGE };
            let (answer, _) = node.query(query, Freshness::StaleOk).await?;
            let Answer::Topics(page) = answer else { bail!("expected topics, but got {answer:?}") };
            let next = page.get(limits::PAGE - 1).map(|last| last.name.name.clone());
            topics.extend(page.into_iter().filter_map(|info| Some((info.name, info.kept?))));
            let Some(next) = next else { break };
            after = next;
        }
    }
    topics.sort_by_key(|(_, kept)| kept.missed == 0);
    topics.truncate(SERIES);
    Ok(topics)
}

pub(super) fn families(topics: &[Kept]) -> Vec<Family> {
    let samples = |value: fn(&KeptEvents) -> u64| {
        topics.iter().map(move |(TopicRef { namespace, name }, kept)| {
            (vec![("namespace", namespace.clone()), ("topic", name.clone())], value(kept))
        })
    };
    let gauges = |name, help, value| Family::gauges(name, help, samples(value));
    vec![
        gauges(
            "ticketrail_topic_kept_events",
            "Events that a topic keeps. Reported by the leader only, for 500 topics with a retention in namespaces that have a queue.",
            |kept| kept.events,
        ),
        gauges("ticketrail_topic_kept_bytes", "Bytes of these events, as the retention counts them.", |kept| {
            kept.bytes
        }),
        gauges(
            "ticketrail_topic_subscriptions_behind",
            "Subscriptions of a topic that are still catching up.",
            |kept| kept.behind as u64,
        ),
        Family::counters(
            "ticketrail_topic_missed_events",
            "Events that the retention removed before a catch-up or a replay had read them, counted once for each subscription.",
            samples(|kept| kept.missed),
        ),
    ]
}
