//! How the throughput of Ticketrail changes when one thing grows.

use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use ticketrail_bench::Load;
use ticketrail_bench::sdk::Calls;

use crate::args::Args;
use crate::broker::{Broker as _, CLIENTS, NODES, WINDOW, connected, through, without_errors};
use crate::deadline::{self, OVERRUN};
use crate::plot::Panel;
use crate::process::Usage;
use crate::rail::Rail;

/// Bytes of a body in the backlog. So ten million fit on a small disk three times.
const BACKLOG_BODY: usize = 256;
/// Messages of a call, where the queues grow.
const QUEUES_BATCH: usize = 16;

/// Measures both at once at each point. Each panel has a new cluster.
pub(crate) async fn all(args: &Args) -> anyhow::Result<Vec<Panel>> {
    let load = args.load();
    let both = async |rail: &Rail, load| anyhow::Ok(through(&rail.run(load, CLIENTS, CLIENTS).await?));
    let mut waiting = 0;
    let backlogs: Vec<u64> = (3..=7).map(|power| 10_u64.pow(power)).filter(|size| *size <= 10 * args.backlog).collect();
    Ok(vec![
        panel(args, "messages/s by backlog (256 B)", &backlogs, async |rail, backlog| {
            rail.run(Load::of_messages(BACKLOG_BODY, backlog - waiting), CLIENTS, 0).await?;
            waiting = backlog;
            both(rail, Load { size: BACKLOG_BODY, ..load }).await
        })
        .await?,
        panel(args, "messages/s by groups", &[1, 100, 10_000, 100_000], async |rail, groups| {
            rail.groups = groups;
            // A group delivers one message at a time. Without a limit, few groups would leave a backlog for many minutes.
            both(rail, Load { messages: groups * 2_000, warm_up: Default::default(), ..load }).await
        })
        .await?,
        panel(args, "messages/s by queues (calls of 16)", &[1, 100, 10_000], async |rail, queues| {
            calls(rail, queues, Load { batch: QUEUES_BATCH, ..load }).await
        })
        .await?,
        panel(args, "messages/s by bytes of a body", &[100, 1 << 10, 16 << 10, 256 << 10], async |rail, size| {
            both(rail, Load { size: size.try_into()?, ..load }).await
        })
        .await?,
        panel(args, "messages/s by messages of a call", &[1, 16, 256], async |rail, batch| {
            calls(rail, 1, Load { batch: batch.try_into()?, ..load }).await
        })
        .await?,
        panel(args, "messages/s by nodes", &[1, 3, 5], async |rail, nodes| {
            *rail = Rail::start(args.new_dir()?, &args.rail, nodes.try_into()?).await?;
            both(rail, load).await
        })
        .await?,
        panel(args, "sagas/s by sagas in flight (3 steps)", &[1, 32, 1_024], async |rail, count| {
            sagas(args, rail, count).await
        })
        .await?,
    ])
}

async fn panel(
    args: &Args,
    title: &'static str,
    points: &[u64],
    mut measure: impl AsyncFnMut(&mut Rail, u64) -> anyhow::Result<f64>,
) -> anyhow::Result<Panel> {
    let (mut rail, mut bars) = (Rail::start(args.new_dir()?, &args.rail, NODES).await?, Vec::new());
    for point in points {
        let rate = measure(&mut rail, *point).await.with_context(|| format!("{title}, at {point}"))?;
        println!("{title}, at {point}: {rate:.0}; the largest node has {:.0} MiB", Usage::of(rail.nodes())?.memory_mib);
        bars.push((point.to_string(), rate));
    }
    Ok(Panel { title, bars })
}

/// Messages a second with calls that go to so many queues in turn.
async fn calls(rail: &Rail, queues: u64, load: Load) -> anyhow::Result<f64> {
    let clients = connected((0..2 * CLIENTS).map(|number| rail.connect(number))).await?;
    let queues: Vec<String> = (0..queues).map(|number| format!("queue-{number}")).collect();
    let callers = |clients| Calls::spread(clients, &queues, CLIENTS * WINDOW, load.batch);
    let run = async |load: Load| {
        without_errors(deadline::run(load, callers(&clients[..CLIENTS]), callers(&clients[CLIENTS..])).await?)
    };
    // The first message creates its queue.
    run(Load::of_messages(load.size, queues.len() as u64)).await?;
    Ok(through(&run(load).await?))
}

/// Sagas a second, by `rail bench saga`.
async fn sagas(args: &Args, rail: &Rail, in_flight: u64) -> anyhow::Result<f64> {
    let mut command = Command::new(&args.rail);
    command.args(["bench", "saga", "-o", "json", "--address", &rail.addresses.join(",")]);
    command.arg(format!("--duration={}s", args.seconds)).arg(format!("--outstanding={in_flight}"));
    let printed = deadline::output(Duration::from_secs(args.seconds) + OVERRUN, command).await?;
    serde_json::from_str::<serde_json::Value>(&printed)?["sagas_per_second"].as_f64().context("expected a rate")
}
