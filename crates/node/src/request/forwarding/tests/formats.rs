//! States of older formats, and peers that run older releases.

use ticketrail_core::command::UseFormat;
use ticketrail_proto::raft as pb;
use ticketrail_storage::log::LogId;
use ticketrail_storage::mem::MemLog;
use ticketrail_storage::state::{AnyState, Applied};

use super::rig::{start_node, state_in};
use super::*;
use crate::request::old_cluster;

const NEWEST: u32 = UseFormat::newest().format;

/// What a node of release 0.`minor`.0 says about itself.
fn header(from: u64, minor: u32, entry_format: u32) -> pb::Header {
    pb::Header { from, version: Some(pb::Version { major: 0, minor, patch: 0 }), entry_format, ..pb::Header::default() }
}

#[tokio::test(start_paused = true)]
async fn a_state_below_format_12_is_finalized_before_the_node_serves() {
    for format in [3, 8, 11] {
        let leader = Leader::start_in(&Net::default(), simulated(), format).await;
        assert_eq!(leader.handle.first().entry_format(), Ok(NEWEST));
        leader.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn format_12_is_kept_until_the_upgrade_is_finalized() {
    let (_net, leader, follower) = pair_in(12).await;
    let check = || follower.shared.check_format(NEWEST, follower.shared.config.clock.now() + SOON);
    call(&follower.handle, enqueue("orders", "milk")).await.expect("an enqueue");
    pass_async(Duration::from_secs(10)).await;
    assert_eq!(check().await, Err(CallError::Unavailable(Unavailable::NotFinalized { needs: NEWEST, uses: 12 })));
    leader.handle.finalize_upgrade(SOON).await.expect("a switch");
    assert_eq!(check().await, Ok(()));
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_switch_an_old_state_beside_an_older_member() {
    for (minor, entry_format, remedy) in [(4, 12, "`rail cluster finalize-upgrade`"), (3, 11, "stop every node")] {
        let log = Arc::<MemLog>::default();
        // No election ends before the peer is heard.
        log.hold_syncs();
        let starting = tokio::spawn(start_node(simulated(), log.clone(), state_in(11)));
        until("the first sync", || log.pending() > 0).await;
        while !starting.is_finished() {
            log.sync(1);
            tokio::task::yield_now().await;
        }
        let node = starting.await.expect("no panic");
        node.handle().first().peers.note(&header(2, minor, entry_format));
        log.release_syncs();
        let reason = timeout(SOON, node.failed()).await.expect("a refusal");
        assert!(reason.starts_with(&format!("node 2 runs 0.{minor}.0")) && reason.contains(remedy), "{reason}");
        assert_eq!(node.handle().first().entry_format(), Ok(11));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_begins_to_serve_when_it_applies_the_switch() {
    let net = Net::default();
    let mut leader = Leader::start(&net, simulated()).await;
    // The follower reads this state.
    leader.state = state_in(11);
    let follower = Follower::start(&net, NodeConfig { node_id: 2, ..simulated() }, &leader);
    let handle = follower.handle.clone();
    let serving = tokio::spawn(async move { handle.serving().await });
    until("a session", || follower.shared.sessions.has_any()).await;
    pass_async(Duration::from_secs(1)).await;
    assert!(!serving.is_finished());

    let switched = AnyState::new(state_in(NEWEST)).checkpoint().expect("a checkpoint");
    AnyState::new(leader.state.clone()).install(&switched).expect("an installation");
    follower.shared.hints.reached();
    timeout(Duration::from_secs(1), serving).await.expect("a follower that serves").expect("no panic");
    follower.stop().await;
    leader.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_an_old_state_serves_nobody_and_ends_if_its_leader_is_older() {
    let net = Net::default();
    let mut leader = Leader::start(&net, simulated()).await;
    // The follower reads this state, and counts as having applied all that the leader has.
    leader.state = state_in(11);
    let store = AnyState::new(leader.state.clone());
    let applied = Applied { last: Some(LogId { index: 1 << 40, ..LogId::default() }), ..store.applied() };
    store.commit(&ticketrail_core::WriteSet::new(), &applied).expect("a commit");
    let follower = Follower::start(&net, NodeConfig { node_id: 2, ..simulated() }, &leader);
    let refuse = || timeout(SOON, old_cluster::refuse(follower.shared.clone()));

    let no_quorum = CallError::Unavailable(Unavailable::NoQuorum);
    assert_eq!(call(&follower.handle, enqueue("orders", "milk")).await, Err(no_quorum.clone()));
    assert_eq!(follower.handle.receive(receive("orders", 0)).await, Err(no_quorum));
    assert!(leader.info("orders").await.is_none() && !follower.shared.serves());
    assert!(refuse().await.is_err(), "a leader of this version switches the format by itself");

    follower.shared.peers.note(&header(1, 4, 12));
    refuse().await.expect("a refusal");
    let reason = follower.shared.broken.reason().expect("a reason");
    assert!(reason.starts_with("node 1 runs 0.4.0, and the upgrade to 0.4.0 was never finalized"), "{reason}");
    follower.stop().await;
    leader.stop().await;
}
