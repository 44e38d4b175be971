//! A redrive while its leader is killed with -9 and new messages fail: it moves exactly what was counted, in the order of the groups,
//! and nothing twice.
//!
//! `TICKETRAIL_TEST_DEAD_LETTERS` says how many dead letters, 3,000 by default.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_client::{
    Client, DeadLetters, NewMessage, OnGroupFailure, QueueConfig, Redrive, RedriveState, Settlement,
};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load;
use ticketrail_cluster_tests::size::size;
use ticketrail_poll::poll;

use crate::turns;

const ORDERS: &str = "orders";
const DEAD: &str = "orders.dlq";
const GATEWAY: &str = "GATEWAY_503";
/// Messages of one group.
const OF_GROUP: u64 = 20;
/// What a call may take, elections included.
const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn a_redrive_moves_what_was_counted_though_its_leader_is_killed() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let messages: u64 = size("TICKETRAIL_TEST_DEAD_LETTERS", 3_000)?;
    let mut cluster = Cluster::start(&[])?;
    let (runtime, client) = load::connect(&cluster.addresses())?;
    let continuing = QueueConfig::default().on_group_failure(OnGroupFailure::Continue);
    runtime.block_on(client.admin().create_queue(ORDERS, continuing))?;
    // Every third one has another cause.
    runtime.block_on(fail(&client, 0..messages))?;
    let wanted: Vec<u64> = (0..messages).filter(|number| is_of_gateway(*number)).collect();

    let dead = client.dead_letters(DEAD);
    let rate = u32::try_from((messages / 8).clamp(200, 2_000))?;
    let redrive = dead.redrive().code(GATEWAY).rate(rate);
    let count = runtime.block_on(redrive.count())?;
    ensure!(count.messages == wanted.len() as u64, "expected a count of {}, but got {count:?}", wanted.len());
    let begun = Instant::now();
    let number = runtime.block_on(redrive.last_sequence(count.last_sequence).into_future())?;

    // New failures of the same kind, and the death of the leader, in the middle.
    let moved = || runtime.block_on(find(&dead, number)).map(|redrive| redrive.messages);
    poll(PATIENCE, || Ok((moved()? > count.messages / 4).then_some(())))?;
    runtime.block_on(fail(&client, messages..messages + OF_GROUP))?;
    let leader = cluster.leader()?;
    cluster.node_mut(leader.at)?.server.kill_9()?;
    let at_kill = moved()?;
    let done = poll(PATIENCE * 4, || {
        Ok(Some(runtime.block_on(find(&dead, number))?).filter(|redrive| redrive.state != RedriveState::Running))
    })?;
    let took = begun.elapsed();
    cluster.restart(leader.at)?;
    ensure!(
        done.messages == count.messages && done.stayed.total() == 0 && at_kill < count.messages,
        "expected {} moved, and the leader to die before the end, but it died at {at_kill}: {done:?}",
        count.messages
    );

    let back = runtime.block_on(received(&client))?;
    let mut sorted = back.clone();
    sorted.sort_unstable();
    ensure!(sorted == wanted, "expected {} messages, each once, but got {}", wanted.len(), back.len());
    let mut last = BTreeMap::new();
    for number in back {
        let before = last.insert(number / OF_GROUP, number);
        ensure!(before.is_none_or(|before| before < number), "{number} came after {before:?} of its group");
    }
    let left = load::queue_stats(&cluster.addresses(), DEAD)?.depth();
    let expected = messages - wanted.len() as u64 + OF_GROUP;
    ensure!(left == expected, "expected {expected} dead letters to stay, but {left} did");
    println!(
        "{messages} dead letters, {} of them moved back at {rate}/s in {:.1} s, leader killed after {at_kill}; each once, in \
         order; {left} stayed",
        count.messages,
        took.as_secs_f64()
    );
    cluster.until_level()?;
    cluster.stop_all()
}

fn is_of_gateway(number: u64) -> bool {
    !number.is_multiple_of(3)
}

async fn find(dead: &DeadLetters, number: u64) -> anyhow::Result<Redrive> {
    let found = dead.redrives().await?.into_iter().find(|redrive| redrive.number == number);
    found.context("expected the redrive to be remembered")
}

/// Sends numbers, group by group, and has all of them fail.
async fn fail(client: &Client, numbers: std::ops::Range<u64>) -> anyhow::Result<()> {
    let queue = client.queue(ORDERS);
    let all: Vec<u64> = numbers.collect();
    for numbers in all.chunks(500) {
        let message = |number: &u64| {
            let group = format!("customer {}", number / OF_GROUP);
            NewMessage::new(number.to_string()).group(group)
        };
        let batch = queue.send_batch(numbers.iter().map(message)).await?;
        ensure!(batch.results.iter().all(Result::is_ok), "expected all of a batch on the queue");
    }
    let mut left = all.len();
    while left > 0 {
        // What the redrive has brought back meanwhile stays.
        let received = queue.receive().max(1_000).lease(PATIENCE).wait(Duration::from_secs(1)).await?;
        let mut settlements = Vec::new();
        for delivery in &received.deliveries {
            let number: u64 = std::str::from_utf8(&delivery.message.body)?.parse()?;
            if all.contains(&number) {
                let code = if is_of_gateway(number) { GATEWAY } else { "BAD_ADDRESS" };
                settlements.push(Settlement::reject(delivery, code, ""));
                left -= 1;
            } else {
                settlements.push(Settlement::release(delivery));
            }
        }
        client.settle(settlements).await?;
    }
    Ok(())
}

/// Receives and acks all orders, in their order.
async fn received(client: &Client) -> anyhow::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    loop {
        let received = client.queue(ORDERS).receive().max(1_000).wait(Duration::from_millis(500)).await?;
        if received.deliveries.is_empty() {
            return Ok(numbers);
        }
        for delivery in &received.deliveries {
            numbers.push(std::str::from_utf8(&delivery.message.body)?.parse()?);
        }
        client.settle(received.deliveries.iter().map(Settlement::ack).collect::<Vec<_>>()).await?;
    }
}
