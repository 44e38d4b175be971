//! Requests that came with 0.4.0: migrations and search, the checks of marked sagas, late events, held keys, and later steps first.
//!
//! They use the namespace of [`crate::orders`], which the second life only reads.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_core::limits::{BATCH_BYTES, BODY_BYTES};
use ticketrail_poll::{DEADLINE, poll};

use crate::beyond_queues::DAYS;
use crate::orders::{NAMESPACE, enqueue, key, work};
use crate::queues::HOURS;
use crate::story::{Story, bytes, items};

/// The queue with keys that are held or paused.
pub(crate) const QUEUE: &str = "payouts";
/// The search key that all migrated sagas have.
pub(crate) const CUSTOMER: &str = "c-1";

/// Makes the requests, none of which is drawn.
pub(crate) fn finish(story: &mut Story) -> anyhow::Result<()> {
    migrate(story)?;
    check_marked_sagas(story)?;
    publish_late(story)?;
    hold_keys(story)
}

fn store(story: &mut Story, name: &str, steps: Value, search: &[&str]) -> anyhow::Result<()> {
    let definition = json!({"name": name, "deadline": DAYS, "steps": steps, "search": search});
    story.must("PutSagaDefinition", json!({"namespace": NAMESPACE, "definition": definition})).map(drop)
}

/// Leases the next message of a queue as a participant with an inbox does. Returns its token.
fn lease(story: &mut Story, queue: &str) -> anyhow::Result<Value> {
    let receive = json!({
        "namespace": NAMESPACE, "queue": queue, "lease": HOURS, "wait": "0s", "answersChecks": true, "laterStepsFirst": true,
    });
    let received = story.must("Receive", receive)?;
    let delivery = items(&received["deliveries"]).next().with_context(|| format!("expected a message in {queue}"))?;
    Ok(delivery["leaseToken"].clone())
}

fn answer(story: &mut Story, queue: &str, mut verdict: Value) -> anyhow::Result<()> {
    verdict["leaseToken"] = lease(story, queue)?;
    story.must("Settle", json!({"settlements": [verdict]})).map(drop)
}

/// Version 2 renumbers the steps, adds an undo and a search key, and corrects a queue. One saga stays in version 1.
fn migrate(story: &mut Story) -> anyhow::Result<()> {
    let (book, bill) =
        (json!({"name": "book", "queue": "book", "undo": "unbook"}), json!({"name": "bill", "queue": "bill"}));
    store(story, "trip", json!([book, bill, {"name": "mail", "queue": "mial"}]), &["input.customer"])?;
    let input = bytes(json!({"customer": CUSTOMER}).to_string());
    for id in ["running", "cancelled", "kept"] {
        story.must("StartSaga", json!({"saga": key("trip", id), "input": input}))?;
        answer(story, "book", json!({"ack": {}}))?;
        answer(story, "bill", json!({"ack": {"output": bytes(json!({"id": format!("bill-{id}")}).to_string())}}))?;
    }
    story.must("CancelSaga", json!({"saga": key("trip", "cancelled")}))?;

    let steps = json!([
        {"name": "mail", "queue": "mail", "after": {"steps": ["bill"]}},
        {"name": "book", "queue": "book", "undo": "unbook", "after": {}},
        {"name": "bill", "queue": "bill", "undo": "unbill"},
    ]);
    store(story, "trip", steps, &["input.customer", "steps.bill.output.id", "input.missing"])?;
    let ids = ["running", "cancelled"];
    let migration =
        json!({"namespace": NAMESPACE, "definition": "trip", "version": 2, "ids": ids, "reason": "a refund"});
    let migrated = story.must("MigrateSaga", migration)?;
    let moved = items(&migrated["results"]).filter(|result| result["outcome"] == "SAGA_MIGRATION_OUTCOME_MIGRATED");
    ensure!(moved.count() == ids.len(), "expected {ids:?} to move, but got {migrated}");
    Ok(())
}

/// The check of one marked saga is acked, that of another finds its step undone, and that of a third stays open.
fn check_marked_sagas(story: &mut Story) -> anyhow::Result<()> {
    let steps = json!([{"name": "lend", "queue": "lend", "undo": "unlend"}, {"name": "sign", "signal": true}]);
    store(story, "loan", steps, &[])?;
    let verdicts = [Some(json!({"ack": {}})), None, Some(json!({"reject": {"code": "STEP_UNDONE"}}))];
    for (id, verdict) in ["proven", "unanswered", "undone"].into_iter().zip(verdicts) {
        story.must("StartSaga", json!({"saga": key("loan", id), "headers": {"ticketrail-resent": "true"}}))?;
        answer(story, "lend", json!({"ack": {}}))?;
        match verdict {
            Some(verdict) => answer(story, "unlend", verdict)?,
            None => drop(lease(story, "unlend")?),
        }
    }
    Ok(())
}

/// The events of one saga overflow their entry. Two marked sagas hold theirs during a check, and one of these checks stays open.
fn publish_late(story: &mut Story) -> anyhow::Result<()> {
    story.must("CreateTopic", json!({"namespace": NAMESPACE, "topic": "news"}))?;
    story.must("Subscribe", json!({"namespace": NAMESPACE, "topic": "news", "queue": "readers"}))?;
    let large_events = BATCH_BYTES / BODY_BYTES + 1;
    let steps = (0..large_events).map(|number| json!({"name": format!("page-{number}"), "publish": "news"}));
    store(story, "paper", steps.collect(), &[])?;
    story.must("StartSaga", json!({"saga": key("paper", "large"), "input": bytes(vec![b'x'; BODY_BYTES])}))?;

    let steps = json!([
        {"name": "print", "queue": "print", "undo": "unprint"},
        {"name": "sell", "signal": true, "publish": "news"},
        {"name": "close", "signal": true},
    ]);
    store(story, "leaflet", steps, &[])?;
    for id in ["released", "held"] {
        story.must("StartSaga", json!({"saga": key("leaflet", id), "headers": {"ticketrail-resent": "true"}}))?;
        answer(story, "print", json!({"ack": {}}))?;
        story.must("CompleteStep", json!({"saga": key("leaflet", id), "step": "sell", "output": bytes("sold")}))?;
    }
    answer(story, "unprint", json!({"ack": {}}))?;
    lease(story, "unprint")?;

    let (expected, mut enqueued) = ((large_events + 1).to_string(), Value::Null);
    let arrived = poll(DEADLINE, || {
        let mut shown = story.call("GetQueue", json!({"namespace": NAMESPACE, "queue": "readers"}))?;
        enqueued = shown["queue"]["stats"]["enqueued"].take();
        Ok((enqueued == expected).then_some(()))
    });
    arrived.with_context(|| format!("expected {expected} events, but got {enqueued}"))
}

/// A worker holds one key, another's work is overdue, a third is paused for a time, and one command sets two rules.
fn hold_keys(story: &mut Story) -> anyhow::Result<()> {
    let settings = json!({"keyBy": "header:seller", "keyMaxLeased": 1});
    story.must("CreateQueue", json!({"namespace": NAMESPACE, "queue": QUEUE, "settings": settings}))?;
    let payouts = |seller: &str| json!(vec![json!({"body": bytes("a payout"), "headers": {"seller": seller}}); 2]);
    enqueue(story, QUEUE, payouts("ann"))?;
    work(story, QUEUE, json!({"unavailable": {"code": "THROTTLED", "delay": HOURS}}))?;
    enqueue(story, QUEUE, payouts("bob"))?;
    let extension = json!({"leaseToken": lease(story, QUEUE)?, "lease": HOURS, "overdue": true});
    story.call("Extend", json!({"extensions": [extension]}))?;
    let about =
        json!({"namespace": NAMESPACE, "queue": QUEUE, "key": "cem", "rule": {"paused": true}, "pauseFor": HOURS});
    story.must("PutKeyRule", about)?;
    let more = json!([{"key": "eve", "rule": {"weight": 2}}]);
    let rules = json!({"namespace": NAMESPACE, "queue": QUEUE, "key": "dee", "rule": {"maxLeased": 2}, "replace": true, "more": more});
    story.must("PutKeyRule", rules).map(drop)
}
