//! Calls that are refused, and calls whose outcome is unknown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use ticketrail_core::command::{Ack, Failure, QueueSettings, Retry, Verdict};
use ticketrail_core::reply::{Answered, EnqueueOutcome, SettleOutcome};
use ticketrail_core::{Answer, Command, Query, Rejection, RequestId, limits};
use ticketrail_node::call::{Call, CallError, Done, Freshness};
use ticketrail_node::{BlockingWork, Clock, Disk, NodeConfig};
use ticketrail_storage::disk::DiskState;
use tokio::time::Instant;

use crate::rig::{Rig, SOON, call, enqueue, enqueued, receive, settle};
use ticketrail_poll::{until, until_async};

#[tokio::test]
async fn a_full_queue_refuses_without_a_log_entry() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(3), ..QueueSettings::default() }).await;
    let session = rig.open_session().await;
    let id = |seq| RequestId { session, seq, ..RequestId::default() };
    let first = rig.call_as(id(1), false, enqueue("orders", &["one"], 0)).await.expect("room");
    rig.call(enqueue("orders", &["two", "three"], 0)).await.expect("room");
    let before = rig.handle.status().last_log_index;
    match rig.call(enqueue("orders", &["four"], 0)).await {
        Err(CallError::Rejected(Rejection::Full(full))) => {
            assert_eq!((full.bound.as_str(), full.limit, full.held), ("max_depth", 3, 3));
            assert_eq!(full.queue.name, "orders");
            assert!(full.retry_after_ms > 0);
        }
        other => panic!("expected a refusal, but got {other:?}"),
    }
    assert_eq!(rig.handle.status().last_log_index, before);
    // A repeat of a request that took effect is not refused, whether or not it is marked as a repeat.
    for repeat in [true, false] {
        let again = rig.call_as(id(1), repeat, enqueue("orders", &["one"], 0)).await.expect("the first outcome");
        assert!(again.reply.replayed);
        assert_eq!((again.reply.index, enqueued(&again.reply)), (first.reply.index, enqueued(&first.reply)));
    }
    let got = rig.receive("orders", 0).await;
    rig.ack(&got[0]).await;
    rig.call(enqueue("orders", &["four"], 0)).await.expect("room again");
    rig.stop().await;
}

/// Why the only message of a call was refused, by the leader or by `apply`.
fn refusal_of_one(outcome: Result<Done, CallError>) -> Option<Rejection> {
    match outcome.map(|done| done.reply.answered) {
        Err(CallError::Rejected(rejection)) => Some(rejection),
        Ok(Some(Answered::Committed(committed))) => match &committed.enqueued[0].outcome {
            Some(EnqueueOutcome::Enqueued(_)) => None,
            Some(EnqueueOutcome::Rejected(record)) => Some(record.rejection.clone().expect("a reason")),
            other => panic!("expected a message or a refusal, but got {other:?}"),
        },
        other => panic!("expected a commit's answer, but got {other:?}"),
    }
}

#[tokio::test]
async fn never_one_message_over_a_bound_however_many_come_at_once() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(100), ..QueueSettings::default() }).await;
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..300 {
        let handle = rig.handle.clone();
        calls.spawn(async move { call(&handle, enqueue("orders", &["x"], 0)).await });
    }
    let outcomes = calls.join_all().await;
    let refusals: Vec<_> = outcomes.into_iter().map(refusal_of_one).collect();
    let admitted = refusals.iter().filter(|refusal| refusal.is_none()).count();
    let refused = refusals.iter().filter(|refusal| matches!(refusal, Some(Rejection::Full(_)))).count();
    assert_eq!((admitted, refused), (100, 200));
    assert_eq!(rig.info("orders").await.expect("the queue").stats.depth(), 100);
    rig.stop().await;
}

/// An enqueue into "orders" of one message for each dedup id. Several are all or nothing.
fn with_dedup_ids(ids: &[&str]) -> Command {
    let Command::Commit(mut commit) = enqueue("orders", ids, 0) else { panic!("expected a commit") };
    commit.enqueue.iter_mut().zip(ids).for_each(|(part, id)| part.dedup_id = (*id).to_owned());
    commit.atomic = ids.len() > 1;
    Command::Commit(commit)
}

#[tokio::test]
async fn duplicates_in_flight_take_no_room() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(5), ..QueueSettings::default() }).await;
    // All of one round are admitted before the first is proposed. In the second, "a" is in the queue already.
    for last in ["b", "c"] {
        let calls = ["a"; 20].into_iter().chain([last]).map(|id| rig.call(with_dedup_ids(&[id])));
        let outcomes = futures::future::join_all(calls).await;
        assert_eq!(outcomes.into_iter().find_map(refusal_of_one), None);
    }
    rig.call(with_dedup_ids(&["d"; 5])).await.expect("room for one");
    assert_eq!(rig.info("orders").await.expect("the queue").stats.depth(), 4);
    rig.stop().await;
}

#[tokio::test]
async fn a_flood_at_a_nearly_full_queue_stays_out_of_the_log() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(2), ..QueueSettings::default() }).await;
    let ids: Vec<String> = (0..20).map(|number| format!("o-{number}")).collect();
    let mut calls: Vec<_> = ids.iter().map(|id| Box::pin(rig.call(with_dedup_ids(&[id])))).collect();
    let at_once = calls.iter_mut().filter_map(|call| call.now_or_never());
    let refused = at_once.filter(|outcome| matches!(outcome, Err(CallError::Rejected(Rejection::Full(_))))).count();
    // Two have room. The next two claim it, and `apply` refuses them.
    assert_eq!(refused, 16);
    drop(calls);
    rig.stop().await;
}

/// A disk with room, and the switch that puts it into `state`.
fn disk_that_can_be(state: DiskState) -> (Arc<AtomicBool>, Disk) {
    let switch = Arc::new(AtomicBool::new(false));
    (switch.clone(), Disk::watched(move || if switch.load(Ordering::SeqCst) { state } else { DiskState::Ok }))
}

#[tokio::test]
async fn a_low_disk_refuses_enqueues_and_takes_acks() {
    let (low, disk) = disk_that_can_be(DiskState::Low);
    let rig = Rig::start_on(NodeConfig::default(), Arc::default(), Arc::default(), disk).await;
    rig.enqueue("orders", "one").await;
    low.store(true, Ordering::SeqCst);
    assert_eq!(rig.call(enqueue("orders", &["two"], 0)).await, Err(CallError::DiskLow));
    assert!(rig.handle.status().disk_low);
    let got = rig.receive("orders", 0).await;
    assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)));
    low.store(false, Ordering::SeqCst);
    rig.enqueue("orders", "two").await;
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn what_a_low_disk_still_accepts_is_bounded() {
    let (low, disk) = disk_that_can_be(DiskState::Low);
    let clock = Clock::simulated(1_700_000_000_000);
    let config = NodeConfig { clock, work: BlockingWork::Inline, ..NodeConfig::default() };
    let rig = Rig::start_on(config, Arc::default(), Arc::default(), disk).await;
    rig.enqueue("orders", "one").await;
    let delivery = rig.receive("orders", 0).await.remove(0);
    low.store(true, Ordering::SeqCst);
    let begun = Instant::now();
    // `apply` refuses all but the first, and each is in the log.
    let ack = |bytes| settle(&delivery, Verdict::Ack(Ack { output: vec![7; bytes].into() }));
    for _ in 0..limits::LOW_DISK_RECORD_BYTES / limits::OUTPUT_BYTES {
        rig.call(ack(limits::OUTPUT_BYTES)).await.expect("within the allowance");
    }
    assert_eq!(rig.call(ack(limits::OUTPUT_BYTES)).await, Err(CallError::DiskLow));
    for _ in 0..1_000 {
        rig.call(ack(limits::SMALL_RECORD_BYTES)).await.expect("a small output");
    }
    until_async("the log is purged", async || rig.handle.status().log_held_bytes < 32 << 20).await;
    assert!(begun.elapsed() < Duration::from_secs(10), "it was purged for its age");
    for is_low in [false, true] {
        low.store(is_low, Ordering::SeqCst);
        rig.call(ack(limits::OUTPUT_BYTES)).await.expect("room, and then a new allowance");
    }
    rig.stop().await;
}

#[tokio::test]
async fn on_a_very_low_disk_settlements_store_next_to_nothing() {
    let (low, disk) = disk_that_can_be(DiskState::VeryLow);
    let rig = Rig::start_on(NodeConfig::default(), Arc::default(), Arc::default(), disk).await;
    rig.enqueue("orders", "one").await;
    let long = "x".repeat(limits::TINY_NAME_BYTES + 1);
    for (is_low, name) in [(false, long.as_str()), (true, "short"), (true, long.as_str())] {
        low.store(is_low, Ordering::SeqCst);
        let mut asking = receive("orders", 1, 20_000);
        asking.receive.worker = name.to_owned();
        let delivery = rig.receive_call(asking).await.expect("a delivery").deliveries.remove(0);
        let failure = Some(Failure { code: name.to_owned(), text: "why".to_owned() });
        rig.settle(&delivery, Verdict::Retry(Retry { failure, delay_ms: Some(0) })).await;
    }
    let delivery = rig.receive("orders", 20_000).await.remove(0);
    let answer = rig.handle.query(Query::Get(delivery.id), Freshness::Linearizable).await.expect("an answer").0;
    let Answer::Message(Some(message)) = answer else { panic!("expected a message, but got {answer:?}") };
    let stored: Vec<_> = message.history.iter().map(|one| [&*one.worker, &*one.code, &*one.text]).collect();
    assert_eq!(stored, [[&*long, &*long, "why"], ["short", "short", ""], ["", "", ""]]);
    let ack = |bytes| settle(&delivery, Verdict::Ack(Ack { output: vec![7; bytes].into() }));
    assert_eq!(rig.call(ack(limits::TINY_RECORD_BYTES + 1)).await, Err(CallError::DiskLow));
    rig.call(ack(limits::TINY_RECORD_BYTES)).await.expect("a tiny output");
    assert_eq!(rig.info("orders").await.expect("the queue").stats.acked, 1);
    rig.stop().await;
}

#[tokio::test]
async fn a_very_low_disk_answers_true_repeats_and_stores_nothing_for_false_ones() {
    let (low, disk) = disk_that_can_be(DiskState::VeryLow);
    let rig = Rig::start_on(NodeConfig::default(), Arc::default(), Arc::default(), disk).await;
    let session = rig.open_session().await;
    let id = |seq| RequestId { session, seq, ..RequestId::default() };
    rig.call_as(id(1), false, enqueue("orders", &["one"], 0)).await.expect("an enqueue");
    low.store(true, Ordering::SeqCst);
    let repeat = rig.call_as(id(1), true, enqueue("orders", &["one"], 0)).await.expect("the first outcome");
    assert!(repeat.reply.replayed);
    // Not `DiskLow`, which would say that no attempt has had an effect, or will have one.
    assert_eq!(rig.call_as(id(2), true, enqueue("orders", &["two"], 0)).await, Err(CallError::Unknown));
    assert_eq!(rig.info("orders").await.expect("the queue").stats.enqueued, 1);
    rig.stop().await;
}

#[tokio::test]
async fn malformed_calls_are_refused_at_once() {
    let rig = Rig::start().await;
    let before = rig.handle.status().last_log_index;
    let refused = rig.receive_call(receive("orders", 0, 20_000)).await;
    assert!(matches!(&refused, Err(CallError::Rejected(Rejection::Invalid(why))) if why.field == "max"), "{refused:?}");
    let refused = rig.call(enqueue("orders", &["x"; 1_001], 0)).await;
    assert!(matches!(&refused, Err(CallError::Rejected(Rejection::Invalid(why))) if why.field == "batch"));
    assert_eq!(rig.handle.status().last_log_index, before);
    rig.stop().await;
}

#[tokio::test]
async fn a_call_whose_outcome_is_late_is_in_doubt_and_happens_once() {
    let rig = Rig::start().await;
    let session = rig.open_session().await;
    rig.log.hold_syncs();
    let id = RequestId { session, seq: 1, ..RequestId::default() };
    let command = enqueue("orders", &["one"], 0);
    let timeout = Duration::from_millis(50);
    let late = rig
        .handle
        .call(Call { command: command.clone(), id: Some(id), repeat: false, timeout, audit: None, fences: Vec::new() })
        .await;
    assert_eq!(late, Err(CallError::Unknown));
    rig.log.release_syncs();
    let again = rig.call_as(id, true, command).await.expect("an outcome");
    assert!(again.reply.replayed);
    assert_eq!(rig.info("orders").await.expect("the queue").stats.enqueued, 1);
    rig.stop().await;
}

/// How many log entries may be in flight at one time.
const IN_FLIGHT: usize = 2;

#[tokio::test]
async fn too_much_that_waits_is_refused_and_what_waits_can_be_taken_back() {
    let config = NodeConfig { proposal_queue_bytes: 10_000, ..NodeConfig::default() };
    let rig = Rig::start_with(config).await;
    // After this call, the node has a session for calls without a request id.
    rig.enqueue("others", "one").await;
    rig.log.hold_syncs();
    let body = "x".repeat(4_000);
    let mut calls = tokio::task::JoinSet::new();
    // As many entries as may be in flight. One of them may be a `Tick` of the node itself.
    while rig.handle.status().entries_in_flight < IN_FLIGHT {
        let (handle, command) = (rig.handle.clone(), enqueue("orders", &[&body], 0));
        calls.spawn(async move { call(&handle, command).await });
        let expected = calls.len().min(IN_FLIGHT);
        until("another entry on its way", || rig.handle.status().entries_in_flight >= expected).await;
    }
    let admitted = calls.len() as u64;
    let timeout = Duration::from_millis(100);
    let waits = Call {
        command: enqueue("orders", &[&body, &body], 0),
        id: None,
        repeat: false,
        timeout,
        audit: None,
        fences: Vec::new(),
    };
    let waiting = tokio::spawn({
        let handle = rig.handle.clone();
        async move { handle.call(waits).await }
    });
    until("bytes that wait", || rig.handle.status().queued_bytes > 8_000).await;
    let refused = rig.call(enqueue("orders", &[&body], 0)).await;
    assert!(matches!(refused, Err(CallError::Overloaded { queued_bytes }) if queued_bytes > 8_000), "{refused:?}");
    let taken_back = waiting.await.expect("no panic");
    assert!(matches!(taken_back, Err(CallError::Overloaded { .. })), "{taken_back:?}");
    rig.log.release_syncs();
    assert!(calls.join_all().await.iter().all(Result::is_ok));
    assert_eq!(rig.info("orders").await.expect("the queue").stats.enqueued, admitted);
    rig.stop().await;
}

#[tokio::test]
async fn a_committed_entry_that_cannot_be_read_breaks_the_replica() {
    let rig = Rig::start().await;
    rig.log.fail_reads(Some("the disk said EIO"));
    let outcome = rig.call(enqueue("orders", &["one"], 0)).await;
    assert!(matches!(outcome, Err(CallError::Broken(_) | CallError::Unknown)), "{outcome:?}");
    let reason = tokio::time::timeout(SOON, rig.node.failed()).await.expect("a reason");
    assert!(reason.contains("EIO"), "{reason}");
    assert!(rig.node.shutdown().await.is_err());
}

#[tokio::test]
async fn a_failed_fsync_breaks_the_replica_and_acknowledges_nothing() {
    let rig = Rig::start().await;
    rig.log.fail_next_sync("the disk said EIO");
    let outcome = rig.call(enqueue("orders", &["one"], 0)).await;
    assert!(matches!(outcome, Err(CallError::Broken(_) | CallError::Unknown)), "{outcome:?}");
    let reason = tokio::time::timeout(SOON, rig.node.failed()).await.expect("a reason");
    assert!(reason.contains("EIO"), "{reason}");
    let refused = rig.call(enqueue("orders", &["two"], 0)).await;
    assert!(matches!(refused, Err(CallError::Broken(_))), "{refused:?}");
    assert!(rig.node.shutdown().await.is_err());
}
