//! Following the leader.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ticketrail_client::{Client, RetryPolicy};

use crate::proxy::Proxy;
use crate::server::{Server, client};
use ticketrail_poll::{DEADLINE, until, until_async};

const LEASE: Duration = Duration::from_secs(30);

#[tokio::test]
async fn calls_and_streams_go_where_replies_say_that_the_leader_is() {
    let (follower, leader) = (Server::start(LEASE).await, Server::start(LEASE).await);
    follower.lock().leader = Some(leader.address.to_string());
    // The leader's address is not among those that were given.
    let client = client(&[follower.address]);
    until_async("a send at the leader", async || {
        client.queue("orders").send("a").await.expect("sent");
        leader.held() > 0
    })
    .await;
    let before = follower.lock().calls;
    assert!(before > 0);
    client.queue("orders").send("b").await.expect("sent");
    let producer = client.queue("orders").producer();
    producer.send("c").await.expect("taken").await.expect("sent");
    assert_eq!(follower.lock().calls, before, "all later calls go to the leader");
    assert!(leader.held() >= 3 && leader.streams() == 1);
}

#[tokio::test]
async fn a_first_stream_waits_for_the_probe_of_the_leader() {
    let (follower, leader) = (Server::start(LEASE).await, Server::start(LEASE).await);
    follower.lock().leader = Some(leader.address.to_string());
    let producer = client(&[follower.address]).queue("orders").producer();
    producer.send("a").await.expect("taken").await.expect("sent");
    assert_eq!((follower.held(), leader.held()), (0, 1));
}

#[tokio::test]
async fn another_cluster_at_the_leaders_address_gets_one_probe_without_the_token() {
    let (follower, other) = (Server::start(LEASE).await, Server::start(LEASE).await);
    (follower.lock().cluster, other.lock().cluster) = (7_000_001, 7_000_002);
    follower.lock().leader = Some(other.address.to_string());
    let warnings = Arc::new(Mutex::new(Vec::new()));
    let heard = Arc::clone(&warnings);
    let builder = Client::builder().address(follower.address.to_string()).token("secret");
    let builder = builder.on_wrong_cluster(move |text| heard.lock().expect("warnings").push(text.to_owned()));
    let client = builder.connect().expect("an address").because("a reason");
    let orders = client.queue("orders");
    orders.send("a").await.expect("sent");
    until("a warning", || !warnings.lock().expect("warnings").is_empty()).await;
    orders.send("b").await.expect("sent");
    orders.producer().send("c").await.expect("taken").await.expect("sent");
    assert_eq!((follower.held(), other.lock().calls), (3, 0));
    let probes = other.lock().probes.clone();
    let of_transport = ["content-length", "content-type", "te", "user-agent"];
    assert!(probes.len() == 1 && probes[0].keys().all(|name| of_transport.contains(&name.as_str())), "{probes:?}");

    assert!(client.at_member(&other.address.to_string(), "7000001").await.is_none());
    assert!(client.at_member(&other.address.to_string(), "7000002").await.is_some());
    let warnings = warnings.lock().expect("warnings");
    let address = other.address.to_string();
    let parts = [address.as_str(), "7000001", "7000002"];
    assert!(warnings.len() == 1 && parts.iter().all(|part| warnings[0].contains(part)), "{warnings:?}");
}

#[tokio::test]
async fn a_client_that_follows_no_hints_stays_at_its_address() {
    let (follower, leader) = (Server::start(LEASE).await, Server::start(LEASE).await);
    follower.lock().leader = Some(leader.address.to_string());
    let builder = Client::builder().address(follower.address.to_string()).follow_hints(false);
    let client = builder.connect().expect("an address");
    client.queue("orders").producer().send("a").await.expect("taken").await.expect("sent");
    assert!(client.at_member(&leader.address.to_string(), "0").await.is_none());
    assert_eq!((follower.held(), leader.lock().probes.len()), (1, 0));
}

#[tokio::test]
async fn a_stream_opened_elsewhere_moves_to_the_leader_and_leaves_no_leases_behind() {
    let (follower, leader) = (Server::start(LEASE).await, Server::start(LEASE).await);
    follower.lock().leader = Some(leader.address.to_string());
    leader.fill(["x".to_owned()]);
    follower.fill(["x".to_owned()]);
    let mut consumer = client(&[follower.address, leader.address]).queue("orders").consumer();
    let delivery = consumer.next().await.expect("no error").expect("a delivery");
    delivery.ack().await.expect("acked");
    assert_eq!((follower.streams(), leader.streams()), (1, 1));
    until("the end of the first stream", || follower.lock().closed == 1).await;
    assert_eq!(follower.lock().most_leased, 0);
}

#[tokio::test]
async fn an_address_that_nobody_is_at_gives_way_to_the_next() {
    let server = Server::start(LEASE).await;
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").and_then(|l| l.local_addr()).expect("a port");
    let client = client(&[nobody, server.address]);
    client.queue("orders").send("a").await.expect("sent");
    let producer = client.queue("orders").producer();
    producer.send("b").await.expect("taken").await.expect("sent");
    assert_eq!(server.held(), 2);
}

/// A leader that says nothing any more and keeps its connections, a follower that does not know it yet, and a client that
/// waits for each answer for longer than any test.
async fn silent_leader() -> (Proxy, Server, Client) {
    let (leader, follower) = (Server::start(LEASE).await, Server::start(LEASE).await);
    let way = Proxy::to(leader.address, []).await;
    follower.lock().leader = Some(way.address.to_string());
    let policy = RetryPolicy { timeout: 4 * DEADLINE, attempt_timeout: 4 * DEADLINE, ..RetryPolicy::default() };
    let addresses = [way.address, follower.address].map(|address| address.to_string());
    let client = Client::builder().addresses(addresses).retry(policy).connect().expect("addresses");
    client.queue("orders").send("before").await.expect("sent");
    assert_eq!((leader.held(), follower.held()), (1, 0));
    (way, follower, client)
}

/// Makes `follower` the leader, once it has said twice that another one leads.
async fn elect(follower: &Server) {
    until("the follower to be asked who leads", || follower.lock().asked >= 2).await;
    assert_eq!(follower.held(), 0, "nobody goes elsewhere while the silent one leads");
    follower.lock().leader = None;
}

#[tokio::test]
async fn nobody_waits_for_a_silent_leader_once_another_one_leads() {
    let (way, next, client) = silent_leader().await;
    let orders = client.queue("orders");
    let producer = orders.producer();
    producer.send("over a stream").await.expect("taken").await.expect("sent");
    way.stall();
    let confirm = producer.send("over the stream").await.expect("taken");
    let calls = (0..50).map(|n| {
        let orders = orders.clone();
        tokio::spawn(async move { orders.send(format!("call {n}")).await })
    });
    let calls: Vec<_> = calls.collect();
    elect(&next).await;
    confirm.await.expect("confirmed");
    for call in calls {
        call.await.expect("no panic").expect("sent");
    }
    assert_eq!((next.held(), next.doubles()), (51, 0));
    let asked = next.lock().asked;
    assert!(asked < 20, "fifty calls ask for one answer, not {asked} times");
}

#[tokio::test]
async fn the_successor_of_a_silent_leader_is_probed_too() {
    let (way, follower, client) = silent_leader().await;
    let (other, next) = (Server::start(LEASE).await, Server::start(LEASE).await);
    other.lock().cluster = 2;
    follower.lock().leader = Some(other.address.to_string());
    way.stall();
    let sending = tokio::spawn(async move { client.queue("orders").send("after").await });
    until("a probe", || !other.lock().probes.is_empty()).await;
    follower.lock().leader = Some(next.address.to_string());
    sending.await.expect("no panic").expect("sent");
    assert_eq!((other.lock().calls, next.held()), (0, 1));
}

#[tokio::test]
async fn an_idle_stream_leaves_with_the_calls() {
    let (way, next, client) = silent_leader().await;
    let mut consumer = client.queue("orders").consumer();
    consumer.next().await.expect("no error").expect("a delivery");
    way.stall();
    let orders = client.queue("orders");
    let sending = tokio::spawn(async move { orders.send("after").await });
    elect(&next).await;
    sending.await.expect("no panic").expect("sent");
    let delivery = consumer.next().await.expect("no error").expect("a delivery");
    assert_eq!(delivery.message.body, "after");
    assert_eq!(next.streams(), 1);
}

#[tokio::test]
async fn a_slow_leader_is_waited_for() {
    let (way, next, client) = silent_leader().await;
    let orders = client.queue("orders");
    way.stall();
    let sending = tokio::spawn(async move { orders.send("late").await });
    until("the follower to be asked who leads", || next.lock().asked >= 3).await;
    assert!(!sending.is_finished(), "the follower says that the silent one leads");
    sending.abort();
}
