//! Nodes that are stopped, or lose power, and start again.

use ticketrail_core::RequestId;
use ticketrail_core::reply::SettleOutcome;
use ticketrail_node::{Disk, Node};
use ticketrail_poll::until;

use crate::rig::{Rig, SOON, body, empty_states, enqueue, enqueued};

/// A second election would come from a race between two threads, so the node starts many times.
#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_needs_one_election_however_long_its_vote_takes_to_sync() {
    let Rig { mut node, log, state, config, .. } = Rig::start().await;
    for start in 1..=200 {
        let before = node.handle().status().term;
        node.shutdown().await.expect("an orderly stop");
        log.hold_syncs();
        let states = (state.clone(), empty_states());
        node = Node::start(config.clone(), log.clone(), states, Disk::endless()).await.expect("a node");
        until("a vote that waits for the disk", || log.pending() > 0).await;
        log.release_syncs();
        tokio::time::timeout(SOON, node.handle().serving()).await.expect("a leader");
        assert_eq!(node.handle().status().term, before + 1, "start {start}");
    }
    node.shutdown().await.expect("an orderly stop");
}

#[tokio::test]
async fn a_repeat_after_a_restart_has_no_second_effect() {
    let rig = Rig::start().await;
    let session = rig.open_session().await;
    let id = RequestId { session, seq: 1, ..RequestId::default() };
    let first = rig.call_as(id, false, enqueue("orders", &["one"], 0)).await.expect("an enqueue");
    let rig = rig.restart().await;
    let again = rig.call_as(id, true, enqueue("orders", &["one"], 0)).await.expect("the first outcome");
    assert!(again.reply.replayed);
    assert_eq!((again.reply.index, enqueued(&again.reply)), (first.reply.index, enqueued(&first.reply)));
    assert!(again.origin.term > first.origin.term);
    assert_eq!(rig.info("orders").await.expect("the queue").stats.enqueued, 1);
    rig.stop().await;
}

#[tokio::test]
async fn what_was_acknowledged_survives_a_loss_of_power() {
    let mut rig = Rig::start().await;
    for round in 0..3 {
        for n in 0..10 {
            rig.enqueue("orders", &format!("{round}-{n}")).await;
        }
        let got = rig.receive("orders", 0).await;
        assert_eq!(body(&got[0]), format!("{round}-0"));
        let before = rig.clocks().await;
        rig = rig.crash().await;
        let after = rig.clocks().await;
        assert!(after.index > before.index && after.cluster >= before.cluster && after.lease >= before.lease);
        assert!(matches!(rig.ack(&got[0]).await, SettleOutcome::Acked(_)), "the lease is still good");
        for n in 1..10 {
            let got = rig.receive("orders", 0).await;
            assert_eq!(body(&got[0]), format!("{round}-{n}"));
            rig.ack(&got[0]).await;
        }
    }
    let stats = rig.info("orders").await.expect("the queue").stats;
    assert_eq!((stats.enqueued, stats.acked, stats.depth()), (30, 30, 0));
    rig.stop().await;
}

#[tokio::test]
async fn the_log_is_purged_once_its_effects_are_flushed() {
    let config = ticketrail_node::NodeConfig {
        log_retention_age_ms: 1,
        flush_age_ms: 100,
        ..ticketrail_node::NodeConfig::default()
    };
    let rig = Rig::start_with(config).await;
    for n in 0..20 {
        rig.enqueue("orders", &n.to_string()).await;
    }
    ticketrail_poll::until("a purged log", || rig.handle.status().purged_index.is_some()).await;
    let status = rig.handle.status();
    assert!(status.purged_index <= status.flushed_index);
    let rig = rig.crash().await;
    assert_eq!(rig.info("orders").await.expect("the queue").stats.ready, 20);
    rig.stop().await;
}

/// Otherwise a process that crashes every few seconds would replay more at each start.
#[tokio::test]
async fn what_is_replayed_after_a_crash_is_flushed_at_once() {
    let config = ticketrail_node::NodeConfig { flush_age_ms: 3_600_000, ..ticketrail_node::NodeConfig::default() };
    let rig = Rig::start_with(config).await;
    for n in 0..20 {
        rig.enqueue("orders", &n.to_string()).await;
    }
    let before = rig.clocks().await.index;
    assert!(rig.handle.status().flushed_index < Some(before));
    let rig = rig.crash().await;
    ticketrail_poll::until("a flush", || rig.handle.status().flushed_index >= Some(before)).await;
    rig.stop().await;
}
