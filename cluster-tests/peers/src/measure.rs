//! All measurements of one cluster, in their order.

use std::pin::pin;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::stream::unfold;
use futures::{StreamExt as _, future};
use ticketrail_bench::{Load, Measured, Producer, body};
use ticketrail_poll::{DEADLINE, due, poll_async};
use tokio::time::{Instant, timeout};

use crate::args::Args;
use crate::broker::{Broker, CLIENTS, NODES, through};
use crate::deadline::{self, until_ok, within};
use crate::disk;
use crate::process::{Process, Usage};
use crate::scheduling::Scheduling;
use crate::table::{Run, median};

/// Messages a second while a leader is killed.
const FAILOVER_RATE: u32 = 300;

/// Measures a new cluster, and stops it.
pub(crate) async fn all(mut broker: impl Broker, args: &Args) -> anyhow::Result<Run> {
    let load = args.load();
    // Latencies come first. The compactions after another measurement would distort them.
    let mut latencies = latencies(&broker, args).await?;
    latencies.extend(entry_cost(&mut broker, args).await.context("the cost of an entry")?);
    if args.latency {
        return Ok(latencies);
    }
    let before = Usage::of(broker.nodes())?;
    let both = broker.run(load, CLIENTS, CLIENTS).await.context("both at once")?;
    let after = Usage::of(broker.nodes())?;
    let fixed = Load::of_messages(args.size, args.messages);
    let enqueue = broker.run(fixed, CLIENTS, 0).await.context("enqueue")?.enqueue;
    let drain = broker.run(fixed, 0, CLIENTS).await.context("drain")?.ack;
    ensure!(
        drain.messages >= args.messages,
        "expected to drain {} messages, but got {}",
        args.messages,
        drain.messages
    );
    let calls = calls(&broker, Load::of_messages(args.size, args.messages.div_ceil(3))).await?;
    let tasks = broker.send_from_tasks(fixed).await.context("single sends")?.enqueue;
    broker.run(fixed, 0, CLIENTS).await.context("drain after single sends")?;
    let bodies = both.enqueue.messages as f64 * (args.size * NODES) as f64;
    let mut run = vec![
        ("both at once /s", through(&both)),
        ("confirmed meanwhile /s", both.enqueue.per_second()),
        ("enqueue /s", enqueue.per_second()),
        ("drain /s", drain.per_second()),
        ("single sends of 256 tasks /s", tasks.per_second()),
        ("calls of one message /s", calls.per_second()),
        ("processor µs a message", (after.cpu_seconds - before.cpu_seconds) * 1e6 / both.ack.messages as f64),
        ("write amplification", (after.written_bytes - before.written_bytes) / bodies),
        ("memory MiB", after.memory_mib),
    ];
    run.extend(latencies);
    let mut outages = Vec::new();
    for _ in 0..args.kills {
        outages.push(kill_leader(&mut broker, load).await.context("kill the leader")?);
    }
    run.extend(median(outages).map(|seconds| ("leader killed: no write for s", seconds)));
    if args.backlog > 0 {
        let filled = broker.run(Load::of_messages(args.size, args.backlog), CLIENTS, 0).await.context("fill")?;
        run.push(("backlog: enqueue /s", filled.enqueue.per_second()));
        run.push(("backlog: memory MiB", Usage::of(broker.nodes())?.memory_mib));
        let behind = broker.run(load, CLIENTS, CLIENTS).await?;
        run.push(("backlog: both at once /s", through(&behind)));
        run.push(("backlog: % of that without", 100.0 * through(&behind) / through(&both)));
        run.push(("backlog: confirmed meanwhile /s", behind.enqueue.per_second()));
        broker.nodes().iter_mut().for_each(Process::kill);
        let killed = Instant::now();
        broker.nodes().iter_mut().try_for_each(Process::restart)?;
        serves(&broker, 0).await?;
        run.push(("backlog: restart after kill -9, s", killed.elapsed().as_secs_f64()));
    }
    Ok(run)
}

/// The latencies at the low rate, beside those of the disk.
async fn latencies(broker: &impl Broker, args: &Args) -> anyhow::Result<Run> {
    let low = Load { rate: Some(args.rate), ..args.load() };
    let mut run = disk::syncs(args).await?;
    let paced = broker.run(low, CLIENTS, CLIENTS).await.context("at a low rate")?;
    let calls = calls(broker, low).await?;
    run.extend([
        ("confirm p50 ms", paced.enqueue.ms(0.5)),
        ("confirm p99 ms", paced.enqueue.ms(0.99)),
        ("confirm p99 / p50", paced.enqueue.ms(0.99) / paced.enqueue.ms(0.5)),
        ("deliver p50 ms", paced.delivery.ms(0.5)),
        ("deliver p99 ms", paced.delivery.ms(0.99)),
        ("one call p50 ms", calls.ms(0.5)),
        ("one call p99 ms", calls.ms(0.99)),
    ]);
    Ok(run)
}

/// What all nodes spend on a message that has a log entry to itself, their background work included.
async fn entry_cost(broker: &mut impl Broker, args: &Args) -> anyhow::Result<Run> {
    let low = Load { rate: Some(args.rate), warm_up: Duration::ZERO, ..args.load() };
    let nodes: Vec<u32> = broker.nodes().iter().map(Process::id).collect();
    let before = Scheduling::of(nodes.clone())?;
    let sent = broker.run(low, 1, 0).await?.enqueue.messages;
    let cost = Scheduling::of(nodes)?.since(&before);
    broker.run(Load::of_messages(args.size, sent), 0, CLIENTS).await?;
    Ok(vec![
        ("one entry: processor µs", cost.cpu_micros / sent as f64),
        ("one entry: context switches", cost.switches / sent as f64),
    ])
}

/// Sends with one call for each message, and then empties the queue.
async fn calls(broker: &impl Broker, load: Load) -> anyhow::Result<Measured> {
    let sent = broker.call(load).await.context("calls")?.enqueue;
    // Those of the warm-up are not counted as sent.
    let due = load.rate.map(|rate| (load.warm_up + load.duration).as_secs() * u64::from(rate));
    let waiting = Load::of_messages(load.size, due.unwrap_or(load.messages));
    broker.run(waiting, 0, CLIENTS).await.context("drain after calls")?;
    Ok(sent)
}

/// Kills the leader and starts it again. Returns the seconds until another node has confirmed a message.
async fn kill_leader(broker: &mut impl Broker, load: Load) -> anyhow::Result<f64> {
    let steady = Load { rate: Some(FAILOVER_RATE), warm_up: Duration::ZERO, duration: Duration::from_secs(1), ..load };
    broker.run(steady, 1, 1).await?;
    let leader = until_ok("a leader", async || broker.leader().await).await?;
    let mut producer = within(DEADLINE, "a connection", broker.producer(leader + 1)).await?;
    timeout(DEADLINE, first_confirm(&mut producer)).await.context("wait for a confirm before the kill")?;
    broker.nodes()[leader].kill();
    let killed = Instant::now();
    timeout(DEADLINE, first_confirm(&mut producer)).await.context("wait for a confirm")?;
    let outage = killed.elapsed();
    broker.nodes()[leader].restart()?;
    serves(broker, leader).await?;
    Ok(outage.as_secs_f64())
}

/// Waits until a message is confirmed over a new connection to a node.
async fn serves(broker: &impl Broker, node: usize) -> anyhow::Result<()> {
    let attempt = async || {
        first_confirm(&mut broker.producer(node).await?).await;
        anyhow::Ok(())
    };
    let confirmed = async || Ok(timeout(Duration::from_secs(5), attempt()).await.ok().and_then(Result::ok));
    poll_async(deadline::START, confirmed).await.context("wait for a confirm")
}

/// Sends messages at a steady rate until any of them is confirmed.
async fn first_confirm(producer: &mut impl Producer) {
    let sent = unfold((producer, Instant::now()), async |(producer, at)| {
        let answer = producer.send(vec![body(0, due(Some(at)).await)]).await;
        Some((async { answer?.await }, (producer, at + Duration::from_secs(1) / FAILOVER_RATE)))
    });
    pin!(sent)
        .buffer_unordered(usize::MAX)
        .any(|refused| future::ready(refused.is_ok_and(|refused| refused.is_empty())))
        .await;
}
