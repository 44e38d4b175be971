//! Requests about topics that came with 0.2.0: retention, subscriptions from the past, and replays.

use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, pass, poll};

use crate::beyond_queues::DAYS;
use crate::orders::NAMESPACE;
use crate::story::{Story, bytes, items};

/// One topic keeps all its events, one only the last few, and one each for a second.
pub(crate) const TOPICS: [&str; 3] = ["history", "recent", "fleeting"];

/// A request about the subscription of `queue` to `topic`, with the fields of `more`.
fn about(topic: &str, queue: &str, mut more: Value) -> Value {
    (more["namespace"], more["topic"], more["queue"]) = (json!(NAMESPACE), json!(topic), json!(queue));
    more
}

fn publish(story: &mut Story, topic: &str, count: usize) -> anyhow::Result<()> {
    let (kind, aggregate) = (story.pick(&["paid", "sent"]), story.pick(&["", "o-1", "o-2"]));
    let events = vec![json!({"body": bytes("kept"), "type": kind, "aggregateId": aggregate}); count];
    story.must("Publish", json!({"namespace": NAMESPACE, "topic": topic, "events": events})).map(drop)
}

fn take(story: &mut Story, queue: &str) -> anyhow::Result<()> {
    let receive = json!({"namespace": NAMESPACE, "queue": queue, "maxMessages": 10, "autoAck": true, "wait": "0s"});
    story.change("Receive", receive).map(drop)
}

/// Waits until the cursor of a subscription is in `state`. With `is_taking`, a worker makes room meanwhile.
fn until_cursor(story: &mut Story, topic: &str, queue: &str, state: &str, is_taking: bool) -> anyhow::Result<()> {
    let state = format!("CURSOR_STATE_{state}");
    let reached = poll(DEADLINE, || {
        let shown = story.call("GetTopic", json!({"namespace": NAMESPACE, "topic": topic}))?;
        let is_there = items(&shown["subscriptions"]).any(|it| it["queue"] == queue && it["cursor"]["state"] == state);
        if is_taking && !is_there {
            take(story, queue)?;
            pass(Duration::from_millis(100));
        }
        Ok(is_there.then_some(()))
    });
    reached.with_context(|| format!("expected {state} for {queue} in {topic}"))
}

pub(crate) fn set_up(story: &mut Story) -> anyhow::Result<()> {
    for (topic, (age, size)) in TOPICS.into_iter().zip([(DAYS, 1_000_000), (DAYS, 2_000), ("1s", 1_000_000)]) {
        let retention = json!({"maxAge": age, "maxBytes": size});
        story.must("CreateTopic", json!({"namespace": NAMESPACE, "topic": topic, "retention": retention}))?;
        story.must("Subscribe", about(topic, "live", json!({"filter": {"types": ["paid"]}})))?;
    }
    Ok(())
}

pub(crate) fn request(story: &mut Story) -> anyhow::Result<()> {
    let topic = story.pick(&TOPICS);
    let from =
        story.pick(&[json!({"earliest": true}), json!({"sequence": 2}), json!({"time": "2100-01-01T00:00:00Z"})]);
    match story.dice.u8(..8) {
        0 => story.change("StartReplay", about(topic, "live", json!({"from": from}))).map(drop),
        1 | 2 => take(story, "live"),
        _ => publish(story, topic, 1),
    }
}

/// Makes the requests that are not drawn. Cursors meet full queues, and one of them waits there from then on.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    let earliest = json!({"from": {"earliest": true}});
    publish(story, "recent", 15)?;
    for (topic, queue, depth) in [("history", "slow", 10), ("recent", "overtaken", 4), ("history", "full", 3)] {
        story.must("CreateQueue", json!({"namespace": NAMESPACE, "queue": queue, "settings": {"maxDepth": depth}}))?;
        publish(story, topic, 12)?;
        story.must("Subscribe", about(topic, queue, earliest.clone()))?;
        until_cursor(story, topic, queue, "QUEUE_FULL", false)?;
    }
    publish(story, "recent", 15)?;
    until_cursor(story, "recent", "overtaken", "COMPLETED", true)?;
    until_cursor(story, "history", "slow", "COMPLETED", true)?;

    story.must("StartReplay", about("history", "slow", earliest))?;
    until_cursor(story, "history", "slow", "QUEUE_FULL", false)?;
    take(story, "slow")?;
    story.must("CancelReplay", about("history", "slow", json!({})))?;
    // Both begin before the oldest event that is kept.
    for from in [json!({"sequence": 1}), json!({"time": "2099-01-01T00:00:00Z"})] {
        story.must("StartReplay", about("recent", "overtaken", json!({"from": from, "rate": 50})))?;
        until_cursor(story, "recent", "overtaken", "COMPLETED", true)?;
    }

    let spare = |field: &str, value: Value| json!({"namespace": NAMESPACE, "topic": "spare", field: value});
    story.must("CreateTopic", spare("retention", json!({"maxAge": DAYS, "maxBytes": 10_000})))?;
    publish(story, "spare", 3)?;
    story.must("CreateTopic", spare("removeRetention", json!(true))).map(drop)
}
