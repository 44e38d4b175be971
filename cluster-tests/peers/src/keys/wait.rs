//! How long a small key's message waits for a worker: in an otherwise empty queue, and behind the backlog of a large key.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_bench::sdk::{Calls, KEY_HEADER, Sends};
use ticketrail_bench::{Load, Measured, age};
use ticketrail_client::{Task, TaskError, Worker};
use ticketrail_poll::pass_async;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::args::Args;
use crate::broker::{CALLS, without_errors};
use crate::cluster::Cluster;
use crate::deadline::{self, OVERRUN, within};
use crate::goal::Goal;
use crate::{disk, turns};

/// How long a handler takes.
const JOB: Duration = Duration::from_millis(10);
/// The key whose wait is measured.
const SMALL: &str = "small";
/// How many jobs a backlog of any length may add to the p99 of an empty queue: the one that is running, and the large key's turn.
const MAX_JOBS_AHEAD: u32 = 2;
/// The backlog in the plain queue. All of it is worked off before the one message behind it.
const PLAIN_BACKLOG: u64 = 2_000;
/// How long the worker may go on after the last send without the backlog falling below its size.
const RESERVE: Duration = Duration::from_secs(5);

/// Measures both sides in turn, and then the plain queue.
pub(super) async fn all(args: &Args) -> anyhow::Result<Vec<Goal>> {
    let load = Load { rate: Some(args.rate), ..args.load() };
    let most_jobs = (load.warm_up + load.duration + RESERVE).div_duration_f64(JOB) as u64 * args.concurrency as u64;
    let mut sides = [
        (Cluster::keyed("an empty queue with keys", 1, args).await?, 0, no_waits(Duration::ZERO)),
        (
            Cluster::keyed(&format!("behind {} of one key", args.backlog), 1, args).await?,
            args.backlog,
            no_waits(Duration::ZERO),
        ),
    ];
    for pair in 1..=args.pairs {
        let (flooded, ..) = &mut sides[1];
        let filled = flooded.fill(args.backlog + most_jobs).await.context("fill")?;
        flooded.expect_keys(Some(1)).await?;
        eprintln!("pair {pair}: the large key has {} messages, sent at {filled:.0}/s", flooded.depth());
        disk::settle(args).await?;
        for at in turns(pair, sides.len()) {
            let (cluster, backlog, all) = &mut sides[at];
            let (waits, jobs) = sample(cluster, load, args).await.with_context(|| cluster.name.clone())?;
            let left = cluster.depth();
            ensure!(left >= *backlog, "expected a backlog of {backlog} until the end, but only {left} are left");
            eprintln!(
                "pair {pair}, {}: p50 {:.2} ms, p99 {:.2} ms; {jobs} jobs",
                cluster.name,
                waits.ms(0.5),
                waits.ms(0.99)
            );
            all.add(&waits);
        }
    }
    let [empty, flooded] = sides.map(|(cluster, _, waits)| (cluster.name, waits));
    let plain = in_a_plain_queue(args).await.context("a plain queue")?;

    println!("The wait of a small key, with {} handlers and jobs of {JOB:?}:\n", args.concurrency);
    println!("| {:<33} | messages |   p50 ms |   p99 ms | longest ms |\n|---|--:|--:|--:|--:|", "");
    for (name, waits) in [&empty, &flooded, &plain] {
        let (count, [p50, p99, longest]) =
            (waits.latency_us.len(), [0.5, 0.99, 1.0].map(|quantile| waits.ms(quantile)));
        println!("| {name:<33} | {count:>8} | {p50:>8.2} | {p99:>8.2} | {longest:>10.2} |");
    }
    let (alone, behind) = (empty.1.ms(0.99), flooded.1.ms(0.99));
    let max_added_ms = (JOB * MAX_JOBS_AHEAD).as_secs_f64() * 1_000.0;
    Ok(vec![Goal::must(
        format!(
            "p99 of the wait {}: at most {max_added_ms} ms ({MAX_JOBS_AHEAD} jobs) more than in an empty queue",
            flooded.0
        ),
        format!("{:.2} ms more ({behind:.2} and {alone:.2} ms)", behind - alone),
        behind - alone <= max_added_ms,
    )])
}

/// The wait of one message behind a short backlog, without keys.
async fn in_a_plain_queue(args: &Args) -> anyhow::Result<(String, Measured)> {
    let backlog = args.backlog.min(PLAIN_BACKLOG);
    let mut cluster = Cluster::plain(&format!("behind {backlog} in a plain queue"), &args.rail, args).await?;
    cluster.fill(backlog).await?;
    let (waits, _) = sample(&mut cluster, Load::of_messages(args.size, 1), args).await?;
    Ok((cluster.name, waits))
}

/// Latencies that count once the warm-up is over.
fn no_waits(warm_up: Duration) -> Measured {
    let begins = Instant::now() + warm_up;
    Measured::new(begins..begins)
}

/// Runs a worker until it has begun each message of the small key's `load`. Returns their waits, and the number of all jobs.
async fn sample(cluster: &mut Cluster, load: Load, args: &Args) -> anyhow::Result<(Measured, u64)> {
    let (working, sending) = (cluster.queue().await?, cluster.queue().await?);
    let (waits, (count, mut begun)) = (Arc::new(Mutex::new(no_waits(load.warm_up))), watch::channel(0));
    let recorded = Arc::clone(&waits);
    let handler = move |task: Task| {
        if task.message.headers.get(KEY_HEADER).is_some_and(|key| key == SMALL) {
            recorded.lock().unwrap_or_else(PoisonError::into_inner).record(age(&task.message.body), 1);
            count.send_modify(|count| *count += 1);
        }
        async {
            pass_async(JOB).await;
            Ok::<(), TaskError>(())
        }
    };
    let (stop, stopped) = oneshot::channel::<()>();
    let worker = Worker::builder(&working).concurrency(args.concurrency);
    let worker = async { anyhow::Ok(worker.run(handler, async { stopped.await.unwrap_or_default() }).await?) };
    let small_key = async {
        // With so many tasks, no send waits for the confirmation of an earlier one.
        let tasks = (0..CALLS).map(|_| Sends::new(sending.clone()).key(SMALL)).collect();
        let sent = without_errors(deadline::run(load, tasks, Vec::<Calls>::new()).await?)?.enqueue.messages;
        let all_begun = async { Ok(begun.wait_for(|begun| *begun >= sent).await.map(drop)?) };
        within(OVERRUN, "a handler for each message of the small key", all_begun).await?;
        drop(stop);
        anyhow::Ok(sent)
    };
    let (worked, sent) = tokio::try_join!(worker, small_key)?;
    cluster.account(sent, worked.acked).await?;
    let waits = waits.lock().unwrap_or_else(PoisonError::into_inner).clone();
    ensure!(waits.messages == sent, "expected {sent} messages of the small key, but handlers had {}", waits.messages);
    ensure!(!waits.latency_us.is_empty(), "expected a message of the small key after the warm-up, but there was none");
    Ok((waits, worked.acked))
}
