//! The workers of a queue, through any node.

use std::time::Duration;

use ticketrail_node::MemberChange;
use ticketrail_poll::{until, until_some};

use crate::cluster::Cluster;
use crate::rig::{info, receive};

#[tokio::test]
async fn every_node_names_the_workers_and_a_new_leader_knows_only_its_own_time() {
    let mut cluster = Cluster::of(3).await;
    cluster.start_all().await;
    cluster.enqueue("orders", &["x"]).await;
    let old = cluster.leader().await;
    let follower = cluster.running[&((old + 1) % 3)].node.handle();
    follower.serving().await;
    let orders = info(&follower, "orders").await.expect("the queue");
    let orders = [(orders.id, orders.name)];
    let mut once = receive("orders", 1, 0);
    once.receive.worker = "gone".into();
    assert_eq!(follower.receive(once).await.expect("a delivery").deliveries.len(), 1);
    let polling = follower.clone();
    let poll = tokio::spawn(async move { polling.receive(receive("orders", 1, 60_000)).await });
    until("a waiting receive", || cluster.running[&old].status().waiting_receives == 1).await;
    for running in cluster.running.values() {
        let handle = running.node.handle();
        let seen = until_some("an answer", async || handle.seen_workers(&orders, true).await).await.remove(0);
        let names: Vec<_> = seen.workers.iter().map(|worker| (worker.name.as_str(), worker.is_waiting)).collect();
        assert_eq!((names, seen.last_ago), (vec![("gone", false), ("tester", true)], Some(Duration::ZERO)));
    }

    let new = (old + 2) % 3;
    // A follower notes with each heartbeat that it sees no receives.
    until("some heartbeats", || cluster.running[&new].status().uptime_ms > 1_000).await;
    let to = cluster.places[new].disk.identity().node;
    assert_eq!(follower.change_members(MemberChange::TransferLeader(Some(to))).await, Ok(to));
    until("the receive has followed", || cluster.running[&new].status().waiting_receives == 1).await;
    let leader = cluster.running[&new].node.handle();
    let seen = until_some("an answer", async || leader.seen_workers(&orders, true).await).await.remove(0);
    assert_eq!(seen.workers.iter().map(|worker| worker.name.as_str()).collect::<Vec<_>>(), ["tester"]);
    let uptime = Duration::from_millis(leader.status().uptime_ms);
    assert!(seen.known_for < uptime, "it knows of {:?}, and has run for {uptime:?}", seen.known_for);
    poll.abort();
}
