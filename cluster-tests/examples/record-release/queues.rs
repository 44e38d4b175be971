//! Requests about queues, which every release has.

use serde_json::{Value, json};

use crate::story::{Story, bytes, items};

/// Each with its namespace. Those that [`set_up`] leaves out are made by their first message.
pub(crate) const QUEUES: [(&str, &str); 9] = [
    ("default", "orders"),
    ("default", "blocking"),
    ("default", "following"),
    ("default", "bounded"),
    ("default", "patient"),
    ("default", "dropping"),
    ("default", "brief"),
    ("kitchen", "tickets"),
    ("kitchen", "brief"),
];
pub(crate) const DEDUP_IDS: u8 = 12;
pub(crate) const HOURS: &str = "36000s";

pub(crate) fn set_up(story: &mut Story) -> anyhow::Result<()> {
    let quick =
        json!({"maxAttempts": 2, "backoffBase": "0.020s", "backoffCap": "0.200s", "outcomeRetention": "86400s"});
    let with = |more: Value| {
        let mut settings = quick.clone();
        more.as_object().into_iter().flatten().for_each(|(key, value)| settings[key] = value.clone());
        settings
    };
    let shed = json!({"rules": [{"abovePercent": 50, "belowPriority": 3}]});
    for (queue, settings) in [
        ("blocking", with(json!({"onGroupFailure": "ON_GROUP_FAILURE_BLOCK", "dedupWindow": "86400s"}))),
        (
            "following",
            with(
                json!({"onGroupFailure": "ON_GROUP_FAILURE_DEAD_LETTER_GROUP", "onExpired": "ON_EXPIRED_DEAD_LETTER"}),
            ),
        ),
        ("bounded", with(json!({"maxDepth": 6, "maxBytes": 9000, "shed": shed, "deadLetterQueue": "failed"}))),
        ("patient", json!({"backoffBase": "43200s", "backoffCap": "86400s", "ttl": "864000s", "owner": "ada"})),
        ("dropping", with(json!({"onExhausted": "ON_EXHAUSTED_DROP", "dedupWindow": "1s", "outcomeRetention": "1s"}))),
    ] {
        story.must("CreateQueue", json!({"queue": queue, "settings": settings}))?;
    }
    story.must("SetNamespace", json!({"namespace": "kitchen", "defaults": {"maxAttempts": 3, "owner": "cook"}}))?;
    Ok(())
}

pub(crate) fn request(story: &mut Story) -> anyhow::Result<()> {
    let (namespace, queue) = story.pick(&QUEUES);
    match story.dice.u8(..40) {
        0..=12 => enqueue(story, namespace, queue),
        13..=21 => {
            let dead_letters = format!("{queue}.dlq");
            let queue = if story.one_in(6) { &dead_letters } else { queue };
            receive(story, namespace, queue)
        }
        22..=29 => {
            let settlements: Vec<Value> = (0..story.dice.u8(1..4)).filter_map(|_| settlement(story)).collect();
            story.change("Settle", json!({"settlements": settlements})).map(drop)
        }
        30 => {
            let tokens = story.deliveries.iter().rev().take(2).map(|delivery| &delivery["leaseToken"]);
            let extensions: Vec<Value> = tokens.map(|token| json!({"leaseToken": token, "lease": HOURS})).collect();
            story.change("Extend", json!({"extensions": extensions})).map(drop)
        }
        31 => {
            let (namespace, message) = reference(story);
            story.change("Cancel", json!({"namespace": namespace, "messages": [message]})).map(drop)
        }
        32 | 33 => {
            let ((namespace, message), delay) = (reference(story), story.pick(&["0s", "0.300s", HOURS]));
            let reschedules = json!([{"message": message, "delay": delay}]);
            story.change("Reschedule", json!({"namespace": namespace, "reschedules": reschedules})).map(drop)
        }
        34..=36 => commit(story),
        _ => configure(story, namespace, queue),
    }
}

/// Makes sure of what the draws may have missed.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    for (namespace, queue) in QUEUES {
        enqueue(story, namespace, queue)?;
        receive(story, namespace, queue)?;
    }
    // What the second life sends must not be forgotten while it asks.
    story.must(
        "UpdateQueue",
        json!({"queue": "dropping", "settings": {"dedupWindow": HOURS, "outcomeRetention": HOURS}}),
    )?;
    let spare = json!({"queue": "spare"});
    for method in ["PurgeQueue", "DeleteQueue"] {
        let messages = [message(story), message(story), json!({})];
        story.must("Enqueue", json!({"queue": "spare", "messages": messages}))?;
        story.must(method, spare.clone())?;
    }
    story.must("SetNamespace", json!({"namespace": "gone", "autoCreate": false}))?;
    story.must("DeleteNamespace", json!({"namespace": "gone"}))?;
    // A group of dead letters.
    let group = vec![json!({"body": bytes("in a row"), "group": "table"}); 3];
    story.must("Enqueue", json!({"queue": "row", "messages": group}))?;
    for _ in &group {
        let received = story.must("Receive", json!({"queue": "row", "wait": "0s"}))?;
        let reject = json!({"leaseToken": received["deliveries"][0]["leaseToken"], "reject": {"code": "COLD"}});
        story.must("Settle", json!({"settlements": [reject]}))?;
    }
    story.must("Enqueue", json!({"queue": "shut", "messages": [{}]}))?;
    story.must("PauseQueue", json!({"queue": "shut", "pause": {"reason": "stocktaking", "author": "ada"}}))?;
    story.must("CloseQueue", json!({"queue": "shut"})).map(drop)
}

fn message(story: &mut Story) -> Value {
    let number = story.dice.u16(..);
    let body = format!("order {number} ").repeat(if story.one_in(40) { 450 } else { story.dice.usize(1..4) });
    let mut message = json!({"body": bytes(body)});
    for (one_in, field, value) in [
        (3, "group", json!(format!("table-{}", story.dice.u8(..3)))),
        (3, "dedupId", json!(format!("order-{}", story.dice.u8(..DEDUP_IDS)))),
        (4, "priority", json!(story.dice.u8(..10))),
        (6, "delay", json!(story.pick(&["0.200s", "1s", HOURS]))),
        (8, "ttl", json!(story.pick(&["0.100s", "1s", "86400s"]))),
        // The first time is over.
        (12, "expiresAt", json!(story.pick(&["2099-01-01T00:00:00Z", "2100-02-01T00:00:00Z"]))),
        (10, "retry", json!({"maxAttempts": story.dice.u8(1..3)})),
        (20, "deadLetterQueue", json!("failed")),
        (8, "tags", json!({"table": "7"})),
        (8, "headers", json!({"card": "visa"})),
        (8, "type", json!("order")),
        (16, "contentType", json!("text/plain")),
        (16, "correlationId", json!(format!("{number}"))),
        (16, "replyTo", json!("receipts")),
    ] {
        if story.one_in(one_in) {
            message[field] = value;
        }
    }
    message
}

fn enqueue(story: &mut Story, namespace: &'static str, queue: &str) -> anyhow::Result<()> {
    let messages: Vec<Value> = (0..story.dice.u8(1..4)).map(|_| message(story)).collect();
    let request =
        json!({"namespace": namespace, "queue": queue, "messages": messages, "allOrNothing": story.one_in(5)});
    let method = if story.one_in(10) { "Produce" } else { "Enqueue" };
    let answer = story.change(method, request)?;
    let ids = items(&answer["results"]).filter_map(|result| result["enqueued"].get("messageId"));
    story.messages.extend(ids.map(|id| (namespace, id.clone())));
    Ok(())
}

fn receive(story: &mut Story, namespace: &str, queue: &str) -> anyhow::Result<()> {
    let request = json!({
        "namespace": namespace,
        "queue": queue,
        "moreQueues": if story.one_in(8) { vec!["brief"] } else { Vec::new() },
        "maxMessages": story.dice.u8(1..5),
        "maxBytes": if story.one_in(4) { story.dice.u16(40..700) } else { 0 },
        "lease": if story.one_in(6) { "1s" } else { HOURS },
        "worker": format!("cook-{}", story.dice.u8(..3)),
        "autoAck": story.one_in(10),
        "wait": "0s",
    });
    let answer = story.change("Receive", request)?;
    story.deliveries.extend(items(&answer["deliveries"]).filter(|one| one.get("leaseToken").is_some()).cloned());
    Ok(())
}

/// Some delivery, which the story forgets.
fn delivery(story: &mut Story) -> Option<Value> {
    let nth = story.dice.choice(0..story.deliveries.len())?;
    Some(story.deliveries.swap_remove(nth))
}

fn settlement(story: &mut Story) -> Option<Value> {
    let delivery = delivery(story)?;
    let failure = json!({"code": story.pick(&["NO_MILK", "BURNT", ""]), "text": "it went wrong"});
    // The backoff of a queue with the usual settings grows with each failure.
    let backs_off_briefly = delivery["failures"].as_u64().unwrap_or(0) < 3;
    let (verdict, value) = match story.dice.u8(..10) {
        0..=2 => ("ack", json!({"output": bytes("served")})),
        3..=5 if backs_off_briefly => ("retry", failure),
        3..=6 => ("retry", json!({"code": "LATER", "delay": story.pick(&["0s", "0.100s", HOURS])})),
        7 => ("release", json!({})),
        _ => ("reject", failure),
    };
    Some(json!({"leaseToken": delivery["leaseToken"], verdict: value}))
}

/// A message by its id or its dedup id, with its namespace.
fn reference(story: &mut Story) -> (&'static str, Value) {
    let recent = story.messages.len().saturating_sub(30)..story.messages.len();
    match story.dice.choice(recent).filter(|_| !story.one_in(3)) {
        Some(nth) => (story.messages[nth].0, json!({"messageId": story.messages[nth].1})),
        None => {
            let (namespace, queue) = story.pick(&QUEUES);
            (namespace, json!({"dedup": {"queue": queue, "dedupId": format!("order-{}", story.dice.u8(..DEDUP_IDS))}}))
        }
    }
}

fn commit(story: &mut Story) -> anyhow::Result<()> {
    let ack = delivery(story).map(|delivery| json!({"leaseToken": delivery["leaseToken"], "ack": {}}));
    let enqueue = json!({"queue": story.pick(&["bounded", "bounded", "orders"]), "message": message(story)});
    let mut request = json!({"settle": Vec::from_iter(ack), "enqueue": [enqueue]});
    if story.one_in(3) {
        // In the first release, this field meant the opposite.
        request["allOrNothing"] = json!(story.is_first_release);
        request["cancel"] = json!([reference(story).1]);
        request["reschedule"] = json!([{"message": reference(story).1, "delay": "0.100s"}]);
    }
    story.change("Commit", request).map(drop)
}

fn configure(story: &mut Story, namespace: &str, queue: &str) -> anyhow::Result<()> {
    let mut request = json!({"namespace": namespace, "queue": queue});
    let methods: &[&str] = match story.dice.u8(..6) {
        0 => {
            request["settings"] = json!({"lease": HOURS, "runbookUrl": format!("runbook-{}", story.dice.u8(..))});
            &["UpdateQueue"]
        }
        1 => {
            request["queue"] = json!("brief");
            if story.one_in(2) { &["PurgeQueue"] } else { &["DeleteQueue"] }
        }
        2 => &["CloseQueue", "Enqueue", "ReopenQueue"],
        3 => &["PauseQueue", "Receive", "ResumeQueue"],
        4 => {
            request = json!({"namespace": story.pick(&["kitchen", "bar"]), "autoCreate": true});
            &["SetNamespace"]
        }
        _ => {
            request =
                json!({"namespace": story.pick(&["kitchen", "bar"]), "defaults": {"maxDepth": story.dice.u8(50..)}});
            &["SetNamespace"]
        }
    };
    methods.iter().try_for_each(|method| match *method {
        "Enqueue" => story.change(method, json!({"namespace": namespace, "queue": queue, "messages": [{}]})).map(drop),
        "Receive" => receive(story, namespace, queue),
        _ => story.change(method, request.clone()).map(drop),
    })
}
