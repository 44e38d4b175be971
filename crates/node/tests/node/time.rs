//! Events that depend on the clock, and wall clocks that jump.

use std::time::{Duration, Instant};

use ticketrail_core::command::{Extend, OnExpired, QueueSettings, Verdict};
use ticketrail_core::reply::SettleOutcome;

use crate::rig::{Rig, body, enqueue, enqueued, receive};
use ticketrail_poll::{until, until_async};

#[tokio::test]
async fn a_lease_that_runs_out_brings_the_message_back() {
    let rig = Rig::start().await;
    rig.enqueue("orders", "one").await;
    let mut call = receive("orders", 1, 0);
    call.receive.lease_ms = 1_000;
    let first = rig.receive_call(call).await.expect("a receive");
    let granted = first.reply.expect("an entry").at_ms;
    let second = rig.receive_call(receive("orders", 1, 20_000)).await.expect("a receive");
    let delivery = &second.deliveries[0];
    assert_eq!((delivery.receive_count, delivery.failures), (2, 1));
    let waited = second.reply.expect("an entry").at_ms - granted;
    assert!((1_000..2_500).contains(&waited), "{waited} ms");
    assert!(matches!(rig.ack(&first.deliveries[0]).await, SettleOutcome::Rejected(_)), "the first lease is void");
    assert!(matches!(rig.ack(delivery).await, SettleOutcome::Acked(_)));
    until("no lease watched", || rig.handle.status().leases_watched == 0).await;
    rig.stop().await;
}

#[tokio::test]
async fn an_extended_lease_runs_on() {
    let rig = Rig::start().await;
    rig.enqueue("orders", "one").await;
    let mut call = receive("orders", 1, 0);
    call.receive.lease_ms = 1_000;
    let got = rig.receive_call(call).await.expect("a receive").deliveries;
    let extend = Verdict::Extend(Extend { lease_ms: 30_000, overdue: false });
    assert!(matches!(rig.settle(&got[0], extend).await, SettleOutcome::Extended(_)));
    assert_eq!(rig.receive("orders", 1_600).await.len(), 0);
    assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)));
    rig.stop().await;
}

#[tokio::test]
async fn a_delayed_message_is_never_early_and_soon_there() {
    let rig = Rig::start().await;
    let sent = rig.call(enqueue("orders", &["one"], 400)).await.expect("an enqueue");
    let due = enqueued(&sent.reply)[0].available_at_ms;
    assert_eq!(due, sent.reply.at_ms + 400);
    assert_eq!(rig.receive("orders", 0).await.len(), 0);
    let got = rig.receive_call(receive("orders", 1, 20_000)).await.expect("a receive");
    let at = got.reply.expect("an entry").at_ms;
    assert!((due..due + 1_000).contains(&at), "due at {due}, there at {at}");
    rig.stop().await;
}

#[tokio::test]
async fn many_delayed_messages_and_leases_come_back_together() {
    let rig = Rig::start().await;
    let bodies = vec!["x"; 1_000];
    for _ in 0..3 {
        rig.call(enqueue("later", &bodies, 300)).await.expect("a batch");
        rig.call(enqueue("orders", &bodies, 0)).await.expect("a batch");
        let mut call = receive("orders", 1_000, 0);
        call.receive.lease_ms = 1_000;
        assert_eq!(rig.receive_call(call).await.expect("a receive").deliveries.len(), 1_000);
    }
    until_async("all of them to be ready", async || {
        let later = rig.info("later").await.expect("the queue").stats;
        let orders = rig.info("orders").await.expect("the queue").stats;
        later.ready == 3_000 && orders.ready == 3_000
    })
    .await;
    let orders = rig.info("orders").await.expect("the queue").stats;
    assert_eq!((orders.lease_expired, rig.handle.status().leases_watched), (3_000, 0));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_timers_in_one_queue_does_not_hold_up_another_queue() {
    const BATCHES: u64 = 30;
    let rig = Rig::simulated().await;
    // The dead letters show in which order the timers have fired.
    for (name, ttl_ms) in [("burst", 60_000), ("other", 120_000)] {
        let (on_expired, dead_letter_queue) = (Some(OnExpired::DeadLetter.into()), Some("expired".to_owned()));
        let settings =
            QueueSettings { ttl_ms: Some(ttl_ms), on_expired, dead_letter_queue, ..QueueSettings::default() };
        rig.create(name, settings).await;
    }
    for _ in 0..BATCHES {
        rig.call(enqueue("burst", &["burst"; 1_000], 0)).await.expect("a batch");
    }
    rig.enqueue("other", "other").await;
    rig.clock().jump(600_000);
    let rig = rig.restart().await;
    let expired = async || rig.info("expired").await.map_or(0, |info| info.stats.ready);
    until_async("all of them to expire", async || expired().await == BATCHES * 1_000 + 1).await;
    let mut first = Vec::new();
    for _ in 0..BATCHES / 3 {
        first.extend(rig.receive_call(receive("expired", 1_000, 0)).await.expect("a receive").deliveries);
    }
    assert!(first.iter().any(|delivery| body(delivery) == "other"), "it has waited for most of the burst");
    rig.stop().await;
}

#[tokio::test]
async fn a_wall_clock_that_leaps_moves_neither_leases_nor_cluster_time_back() {
    let rig = Rig::start().await;
    rig.enqueue("orders", "one").await;
    // The clocks show the stamp of the last entry, so the stopwatch must start before that entry.
    let before = Instant::now();
    let got = rig.receive("orders", 0).await;
    let mut last = rig.clocks().await;
    let began = (before, last);
    for leap in [3_600_000, -7_200_000, 3_600_000, 86_400_000] {
        rig.clock().jump(leap);
        for n in 0..20 {
            rig.enqueue("other", &n.to_string()).await;
            let now = rig.clocks().await;
            assert!(now.cluster >= last.cluster && now.lease >= last.lease);
            last = now;
        }
    }
    let passed = u64::try_from(began.0.elapsed().as_millis()).expect("a short time");
    assert!(last.cluster.since(began.1.cluster) <= passed + passed / 20 + 5);
    assert!(last.lease.since(began.1.lease) <= passed + passed / 20 + 5);
    assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)), "60 s of lease have not gone by");
    rig.stop().await;
}

#[tokio::test]
async fn a_leap_between_two_lives_moves_cluster_time_and_no_lease() {
    let rig = Rig::start().await;
    rig.enqueue("orders", "one").await;
    rig.call(enqueue("later", &["one"], 3_000_000)).await.expect("an enqueue");
    let got = rig.receive("orders", 0).await;
    let before = rig.clocks().await;
    rig.clock().jump(3_600_000);
    let rig = rig.restart().await;
    assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)), "the lease clock stood still");
    let after = rig.clocks().await;
    assert!(after.cluster.since(before.cluster) >= 3_600_000);
    assert!(after.lease.since(before.lease) < 10_000);
    assert_eq!(rig.receive("later", 20_000).await.len(), 1, "it was due within that hour");
    rig.clock().jump(-7_200_000);
    let rig = rig.restart().await;
    rig.enqueue("orders", "two").await;
    assert!(rig.clocks().await.cluster >= after.cluster, "time never goes back");
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_frozen_leader_moves_cluster_time_and_no_lease() {
    const HOUR_MS: u64 = 3_600_000;
    let rig = Rig::simulated().await;
    rig.enqueue("orders", "one").await;
    rig.call(enqueue("later", &["one"], HOUR_MS / 2)).await.expect("an enqueue");
    let mut call = receive("orders", 1, 0);
    call.receive.lease_ms = 1_000;
    let got = rig.receive_call(call).await.expect("a receive").deliveries;
    let before = rig.clocks().await;
    // No task runs meanwhile.
    tokio::time::advance(Duration::from_millis(HOUR_MS)).await;
    let sent = rig.call(enqueue("other", &["one"], 0)).await.expect("an enqueue");
    assert!(sent.reply.at_ms >= before.cluster.0 + HOUR_MS, "cluster time is right at once");
    assert!(rig.clocks().await.lease.since(before.lease) <= 2 * rig.config.heartbeat_ms);
    assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)));
    assert_eq!(rig.receive("later", 1_000).await.len(), 1, "it was due within that hour");
    rig.stop().await;
}

#[tokio::test]
async fn an_idle_leader_keeps_the_clocks_going() {
    let rig = Rig::start().await;
    let first = rig.clocks().await;
    until_async("the clocks to move on by themselves", async || {
        let now = rig.clocks().await;
        now.index > first.index + 1 && now.cluster.since(first.cluster) >= 5_000
    })
    .await;
    rig.stop().await;
}
