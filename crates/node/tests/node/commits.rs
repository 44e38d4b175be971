//! Atomic commits at the leader: which ones it refuses without a log entry, and which ones it leaves to `apply`.

use bytes::Bytes;
use ticketrail_core::command::{Ack, Commit, Content, Enqueue, QueueSettings, Reschedule, Settle, Target, Verdict};
use ticketrail_core::query::Delivery;
use ticketrail_core::reply::{Answered, EnqueueOutcome, Part, PartRefused, RescheduleOutcome};
use ticketrail_core::{Command, Rejection, RequestId};
use ticketrail_node::call::{CallError, Done};

use crate::rig::{Rig, enqueued, queue};

/// An atomic commit that acks `acked` and enqueues a small message to each queue in `names`.
fn commit(acked: &[&Delivery], names: &[&str]) -> Command {
    let mut commit = Commit { atomic: true, auto_create: true, ..Commit::default() };
    for name in names {
        let known = commit.queues.iter().position(|known| known.name == *name);
        let number = known.unwrap_or_else(|| {
            commit.queues.push(queue(name));
            commit.queues.len() - 1
        });
        let message = Some(Content { body: Bytes::from_static(b"x"), ..Content::default() });
        commit.enqueue.push(Enqueue { queue: number as u32, message, ..Enqueue::default() });
    }
    for delivery in acked {
        commit.settle.push(Settle {
            token: delivery.token.clone(),
            verdict: Some(Verdict::Ack(Ack::default())),
            report: None,
        });
    }
    Command::Commit(commit)
}

/// The part that was refused because its queue is full, and how many messages that queue held.
fn full(outcome: Result<Done, CallError>) -> (Option<Part>, u64) {
    let Err(CallError::Rejected(Rejection::PartRefused(PartRefused { part, why: Some(why) }))) = &outcome else {
        panic!("expected a refused part, but got {outcome:?}");
    };
    match &why.rejection {
        Some(Rejection::Full(full)) => (*part, full.held),
        other => panic!("expected a full queue, but got {other:?}"),
    }
}

#[tokio::test]
async fn what_cannot_fit_is_refused_without_a_log_entry() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(2), ..QueueSettings::default() }).await;
    rig.enqueue("orders", "one").await;
    rig.create("mail", QueueSettings::default()).await;
    let before = rig.handle.status().last_log_index;
    // The first message for "orders" would fit, but the second would not.
    let refused = full(rig.call(commit(&[], &["mail", "orders", "orders"])).await);
    assert_eq!(refused, (Some(Part::Enqueue(2)), 2));
    assert_eq!(rig.handle.status().last_log_index, before);
    assert_eq!(rig.info("mail").await.expect("the queue").stats.depth(), 0, "nothing happened");
    // Only `apply` can tell whether a queue may be created, so this commit goes into the log.
    let refused = full(rig.call(commit(&[], &["post", "orders", "orders"])).await);
    assert_eq!(refused, (Some(Part::Enqueue(2)), 2));
    assert!(rig.handle.status().last_log_index > before);
    assert!(rig.info("post").await.is_none(), "nothing happened");
    rig.call(commit(&[], &["mail", "orders"])).await.expect("room for one");
    assert_eq!(full(rig.call(commit(&[], &["orders"])).await), (Some(Part::Enqueue(0)), 2));
    rig.stop().await;
}

#[tokio::test]
async fn a_commit_that_settles_is_for_the_log_to_refuse() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(1), ..QueueSettings::default() }).await;
    rig.enqueue("orders", "one").await;
    let got = rig.receive("orders", 0).await;
    let before = rig.handle.status().last_log_index;
    let refused = full(rig.call(commit(&[&got[0]], &["orders", "orders"])).await);
    assert_eq!(refused, (Some(Part::Enqueue(1)), 1));
    assert!(rig.handle.status().last_log_index > before);
    rig.call(commit(&[&got[0]], &["orders"])).await.expect("the place that the ack frees");
    assert_eq!(rig.info("orders").await.expect("the queue").stats.depth(), 1);
    rig.stop().await;
}

#[tokio::test]
async fn a_repeat_is_never_refused_for_what_it_did_itself() {
    let rig = Rig::start().await;
    rig.create("orders", QueueSettings { max_depth: Some(1), ..QueueSettings::default() }).await;
    let session = rig.open_session().await;
    let id = |seq| RequestId { session, seq, ..RequestId::default() };
    let first = rig.call_as(id(1), false, commit(&[], &["mail", "orders"])).await.expect("room");
    for repeat in [true, false] {
        let again = rig.call_as(id(1), repeat, commit(&[], &["mail", "orders"])).await.expect("the first outcome");
        assert!(again.reply.replayed);
        assert_eq!(enqueued(&again.reply), enqueued(&first.reply));
    }
    // An earlier attempt of this commit may have been proposed. So it is proposed again, and `apply` refuses it.
    let before = rig.handle.status().last_log_index;
    let refused = full(rig.call_as(id(2), true, commit(&[], &["mail", "orders"])).await);
    assert_eq!(refused, (Some(Part::Enqueue(1)), 1));
    assert!(rig.handle.status().last_log_index > before);
    rig.stop().await;
}

#[tokio::test]
async fn a_full_queue_does_not_stand_in_the_way_of_other_parts() {
    let rig = Rig::start().await;
    rig.create("full", QueueSettings { max_depth: Some(1), ..QueueSettings::default() }).await;
    rig.enqueue("full", "one").await;
    let waiting = rig.enqueue("orders", "two").await;
    let Command::Commit(enqueues) = commit(&[], &["full"]) else { panic!("a commit") };
    let target = Some(Target { id: Some(waiting.place), ..Target::default() });
    let later = Reschedule { target, delay_ms: 60_000, ..Reschedule::default() };
    let independent = Commit { reschedule: vec![later], atomic: false, ..enqueues };
    let done = rig.call(Command::Commit(independent)).await.expect("a result for each part");
    let Some(Answered::Committed(committed)) = done.reply.answered else { panic!("{done:?}") };
    assert!(matches!(committed.rescheduled[0].outcome, Some(RescheduleOutcome::Rescheduled(_))), "{committed:?}");
    assert!(matches!(committed.enqueued[0].outcome, Some(EnqueueOutcome::Rejected(_))), "{committed:?}");
    assert_eq!(rig.info("orders").await.expect("the queue").stats.delayed, 1);
    rig.stop().await;
}
