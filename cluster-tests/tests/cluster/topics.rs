//! Events on three nodes: a slow subscription holds up nobody, a large event is stored once, and a leader that is killed with
//! -9 during publishes loses and doubles none.
//!
//! `TICKETRAIL_TEST_EVENTS` says how many events are published, 600 by default; `TICKETRAIL_TEST_EVENT_KILLS` how often the
//! leader is killed, 2 by default.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, EventFilter, NewEvent, OnFull, QueueConfig, Settlement};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::size::size;
use ticketrail_cluster_tests::{load, replay};
use ticketrail_poll::poll;

use crate::{commits, turns};

const TOPIC: &str = "order-events";
const PUBLISHERS: u64 = 4;
/// What a publish may take, elections included.
const PATIENCE: Duration = Duration::from_secs(60);
/// The most subscriptions of a topic.
const SUBSCRIPTIONS: usize = 64;
const MIB: u64 = 1 << 20;

async fn subscribe(client: &Client, queues: &[String]) -> anyhow::Result<()> {
    for queue in queues {
        client.admin().subscribe(TOPIC, queue, EventFilter::default(), OnFull::Grow).await?;
    }
    Ok(())
}

fn named<const N: usize>(names: [&str; N]) -> Vec<String> {
    names.map(str::to_owned).to_vec()
}

/// Publishes the numbers below `events` whose rest is `rest`, one after the other.
async fn publish(client: Client, events: u64, rest: u64, copies: u32, done: Arc<AtomicU64>) -> anyhow::Result<()> {
    for number in (0..events).filter(|number| number % PUBLISHERS == rest) {
        let event = NewEvent::new(number.to_string()).event_id(format!("event-{number}"));
        let published = client.topic(TOPIC).publish(event).await.with_context(|| format!("publish event {number}"))?;
        ensure!(!published.duplicate, "expected event {number} to be new, but it was published before");
        ensure!(published.copies == copies, "expected {copies} copies of event {number}, but {}", published.copies);
        done.fetch_add(1, Ordering::SeqCst);
    }
    Ok(())
}

/// Receives and acks until `events` are done.
async fn work(client: Client, queue: String, events: u64) -> anyhow::Result<Duration> {
    let begun = Instant::now();
    let mut acked = 0;
    while acked < events {
        let received = client.queue(&queue).receive().max(100).wait(Duration::from_secs(5)).await?;
        let done = client.settle(received.deliveries.iter().map(Settlement::ack)).await;
        acked += done.map_or(0, |batch| (batch.results.len() - batch.refused()) as u64);
    }
    Ok(begun.elapsed())
}

#[test]
fn a_slow_subscription_holds_up_nobody() -> anyhow::Result<()> {
    let _turn = turns::together();
    let events: u64 = size("TICKETRAIL_TEST_EVENTS", 600)?;
    let mut cluster = Cluster::start(&[])?;
    let (runtime, client) = load::connect(&cluster.addresses())?;
    // Nobody works on the third one, and its bound is passed at once.
    let bounded = QueueConfig::default().max_depth(10);
    runtime.block_on(client.admin().create_queue("slow", bounded))?;
    runtime.block_on(subscribe(&client, &named(["mail", "audit", "slow"])))?;
    let done = Arc::new(AtomicU64::new(0));
    let publishers: Vec<_> =
        (0..PUBLISHERS).map(|rest| runtime.spawn(publish(client.clone(), events, rest, 3, done.clone()))).collect();
    let workers = ["mail", "audit"].map(|queue| runtime.spawn(work(client.clone(), queue.to_owned(), events)));
    for publisher in publishers {
        runtime.block_on(publisher)??;
    }
    let mut took = Vec::new();
    for worker in workers {
        took.push(runtime.block_on(worker)??);
    }
    let slow = load::queue_stats(&cluster.addresses(), "slow")?;
    ensure!(slow.ready == events, "expected {events} events to wait in the slow queue, but {} do", slow.ready);
    for queue in ["mail", "audit"] {
        let stats = load::queue_stats(&cluster.addresses(), queue)?;
        let found = (stats.acked, stats.depth());
        ensure!(found == (events, 0), "expected {events} acked in {queue} and none left, but {found:?}");
    }
    println!(
        "{events} events to three queues: two were worked off in {took:?}, while {} waited in the third one, {} over its bound",
        slow.ready, slow.over_bound
    );
    cluster.stop_all()
}

#[test]
#[ignore = "needs a minute or more"]
fn a_large_event_is_stored_once_for_64_subscriptions() -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut cluster = Cluster::start(&[])?;
    let (runtime, client) = load::connect(&cluster.addresses())?;
    let queues: Vec<String> = (0..SUBSCRIPTIONS).map(|number| format!("group-{number}")).collect();
    runtime.block_on(subscribe(&client, &queues))?;
    let body = vec![7; usize::try_from(MIB)?];
    let published = runtime.block_on(client.topic(TOPIC).publish(body))?;
    ensure!(published.copies as usize == SUBSCRIPTIONS, "expected a copy for each, but {}", published.copies);
    let received = runtime.block_on(async { client.queue("group-63").receive().await })?;
    let size = received.deliveries.first().map(|delivery| delivery.message.body.len() as u64);
    ensure!(size == Some(MIB), "expected the whole event, but {size:?} bytes");
    cluster.until_level()?;
    cluster.stop_all()?;
    for dir in cluster.data_dirs() {
        let held = replay::held(&dir)?;
        println!("an event of {MIB} bytes in {SUBSCRIPTIONS} queues: {held:?} bytes in {}", dir.display());
        for (what, bytes) in [("log", held.log), ("state", held.state)] {
            ensure!(
                (MIB..MIB + MIB / 10).contains(&bytes),
                "expected the event once in the {what}, but it has {bytes} bytes"
            );
        }
    }
    Ok(())
}

#[test]
fn a_killed_leader_loses_and_doubles_no_event() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let events: u64 = size("TICKETRAIL_TEST_EVENTS", 600)?;
    let kills: u64 = size("TICKETRAIL_TEST_EVENT_KILLS", 2)?;
    let mut cluster = Cluster::start(&[])?;
    let (runtime, client) = load::connect(&cluster.addresses())?;
    let queues = named(["mail", "audit", "prices"]);
    runtime.block_on(subscribe(&client, &queues))?;
    let done = Arc::new(AtomicU64::new(0));
    let publishers: Vec<_> =
        (0..PUBLISHERS).map(|rest| runtime.spawn(publish(client.clone(), events, rest, 3, done.clone()))).collect();
    for kill in 1..=kills {
        let wanted = events * kill / (kills + 1);
        poll(PATIENCE * 5, || Ok((done.load(Ordering::SeqCst) >= wanted).then_some(())))
            .with_context(|| format!("wait for {wanted} events before kill {kill}"))?;
        cluster.fail_over()?;
    }
    for publisher in publishers {
        runtime.block_on(publisher)??;
    }
    for queue in &queues {
        runtime.block_on(commits::holds_each_once(&client, queue, events))?;
    }
    let agreed = cluster.stop_and_compare()?;
    println!(
        "{events} events to {} queues, leader killed {kills} times: lost 0, doubled 0; {} records the same on all three",
        queues.len(),
        agreed.records
    );
    Ok(())
}
