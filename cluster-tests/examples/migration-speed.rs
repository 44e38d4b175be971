//! Measures a migration on three nodes: how its time grows with the number of sagas, and what another client notices of it.
//!
//! `migration-speed RAIL [SAGAS]` moves that many sagas, by default 10,000, and then ten times as many in a new cluster. Each saga has
//! paid, and waits in a wrong queue. It gains an undo and a search key, and its message moves. The exit code is 1 if a limit is missed.
//!
//! A disk's delays change from one minute to the next. So the migration works in turns, with a rest as long after each, and the other
//! client's sends during the turns are compared with those during the rests.

use std::ffi::OsString;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use futures::future::try_join_all;
use ticketrail_client::saga::{Definition, Migration, MigrationOutcome, Phase, Step};
use ticketrail_client::{Client, Consumer, NewMessage};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load::connect;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Ten times the sagas may take this many times as long.
const MOST_GROWTH: f64 = 12.0;
/// The other client's p99 may be this many times what it is during the rests.
const MOST_SLOWDOWN: f64 = 2.0;
/// Sagas that are started at one time.
const AT_ONCE: usize = 500;
/// The other client sends this often, without waiting for its earlier answers.
const SEND_EVERY: Duration = Duration::from_millis(2);
/// How long it sends to warm up.
const WARM_UP: Duration = Duration::from_secs(5);
/// After this time, a turn of the migration begins no further page.
const TURN: Duration = Duration::from_secs(2);

/// The result of one run.
struct Measured {
    took: Duration,
    /// The other client's p99 during the migration, as a multiple of that during the rests.
    slowdown: f64,
}

fn main() -> anyhow::Result<()> {
    let args: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (rail, sagas): (_, usize) = match args.as_slice() {
        [rail] => (rail, 10_000),
        [rail, sagas] => (rail, sagas.to_string_lossy().parse().context("read the number of sagas")?),
        _ => bail!("expected RAIL [SAGAS]"),
    };
    let (few, many) = (measure(rail, sagas)?, measure(rail, sagas * 10)?);
    let (growth, slowdown) = (many.took.div_duration_f64(few.took), few.slowdown.max(many.slowdown));
    println!("ten times the sagas take {growth:.1} times as long; the limit is {MOST_GROWTH}");
    println!("the other client's p99 is at most {slowdown:.2} times that at rest; the limit is {MOST_SLOWDOWN}");
    ensure!(growth <= MOST_GROWTH && slowdown <= MOST_SLOWDOWN, "expected both figures within their limits");
    Ok(())
}

fn measure(rail: &OsString, sagas: usize) -> anyhow::Result<Measured> {
    let mut cluster = Cluster::of(3, &[])?;
    cluster.nodes.iter_mut().for_each(|node| node.server.use_program(vec![rail.clone()]));
    cluster.start_all()?;
    let (runtime, client) = connect(&cluster.addresses())?;
    // With threads of its own, so that it does not wait for the operator's.
    let (others_runtime, other) = connect(&cluster.addresses())?;
    runtime.block_on(fill(&client, sagas))?;
    let (stop, stopped) = oneshot::channel();
    let sending = others_runtime.spawn(send_until(other, stopped));
    ticketrail_poll::pass(WARM_UP);
    let began = Instant::now();
    let turns = runtime.block_on(migrate(&client, sagas))?;
    drop(stop);
    let sends = others_runtime.block_on(sending)??.into_iter().filter(|send| send.start >= began);
    let (during, resting): (Vec<_>, Vec<_>) =
        sends.partition(|send| turns.iter().any(|turn| turn.contains(&send.start)));
    let (p99_resting, p99_during) = (p99(&resting)?, p99(&during)?);
    let took: Duration = turns.iter().map(|turn| turn.end - turn.start).sum();
    println!(
        "{sagas} sagas: {took:.2?}, {:.0} a second; the other client's p99: {p99_resting:.1?} of {} sends at rest, \
         {p99_during:.1?} of {} during",
        sagas as f64 / took.as_secs_f64(),
        resting.len(),
        during.len()
    );
    Ok(Measured { took, slowdown: p99_during.div_duration_f64(p99_resting) })
}

fn order(pay: Step, shipping: &str) -> Definition {
    Definition::new("order").deadline(Duration::from_secs(86_400)).step(pay).step(Step::queue("ship", shipping).pivot())
}

/// Starts the sagas with version 1, does their first step, and stores version 2.
async fn fill(client: &Client, sagas: usize) -> anyhow::Result<()> {
    let (admin, orders, pay) = (client.admin(), client.saga("order"), Step::queue("pay", "pay"));
    admin.put_saga_definition(order(pay.clone(), "shiping")).await?;
    let mut consumer = Consumer::builder(&client.queue("pay")).prefetch(AT_ONCE).start();
    for first in (0..sagas).step_by(AT_ONCE) {
        let start = |id: usize| {
            let input = serde_json::json!({ "customer": format!("c-{}", id / 3), "note": "x".repeat(200) });
            orders.start(format!("o-{id}"), &input).into_future()
        };
        let mut left = try_join_all((first..sagas.min(first + AT_ONCE)).map(start)).await?.len();
        while left > 0 {
            let batch = consumer.next_batch(AT_ONCE).await?;
            left = left.saturating_sub(batch.len());
            try_join_all(batch.into_iter().map(|delivery| delivery.ack().into_future())).await?;
        }
    }
    consumer.close().await?;
    admin.put_saga_definition(order(pay.undo("refund"), "shipping").search("input.customer")).await?;
    Ok(())
}

/// Lists the running sagas, and moves them page by page. Returns its turns.
async fn migrate(client: &Client, sagas: usize) -> anyhow::Result<Vec<Range<Instant>>> {
    let (migration, running) = (Migration::new("order", 2), client.saga("order").list().phase(Phase::Running));
    let (mut moved, mut next) = (0, Some(String::new()));
    let (mut turns, mut began) = (Vec::new(), Instant::now());
    while let Some(token) = next {
        let page = running.clone().page_size(u32::try_from(Migration::BATCH)?).after(token).await?;
        let ids: Vec<String> = page.sagas.into_iter().map(|saga| saga.key.id).collect();
        let results = client.admin().migrate_sagas(&migration, ids).await?;
        moved += results.iter().filter(|saga| saga.outcome == MigrationOutcome::Migrated).count();
        next = page.next;
        if next.is_none() || began.elapsed() >= TURN {
            turns.push(began..Instant::now());
            ticketrail_poll::pass_async(began.elapsed()).await;
            began = Instant::now();
        }
    }
    ensure!(moved == sagas, "expected {sagas} sagas to move, but {moved} did");
    Ok(turns)
}

/// Sends at a steady rate until the sender of `stopped` is dropped. Returns when each send began and ended.
async fn send_until(client: Client, mut stopped: oneshot::Receiver<()>) -> anyhow::Result<Vec<Range<Instant>>> {
    let (mut sends, mut ticks) = (JoinSet::new(), tokio::time::interval(SEND_EVERY));
    loop {
        tokio::select! {
            _ = &mut stopped => break,
            _ = ticks.tick() => {}
        }
        let (queue, began) = (client.queue("plain"), Instant::now());
        sends.spawn(async move { queue.send(NewMessage::new("x")).await.map(|_| began..Instant::now()) });
    }
    Ok(sends.join_all().await.into_iter().collect::<Result<_, _>>()?)
}

fn p99(sends: &[Range<Instant>]) -> anyhow::Result<Duration> {
    let mut sorted: Vec<Duration> = sends.iter().map(|send| send.end - send.start).collect();
    sorted.sort_unstable();
    sorted.get(sorted.len() * 99 / 100).copied().context("expected the other client to send, but it had no time")
}
