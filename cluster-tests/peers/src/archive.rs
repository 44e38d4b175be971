//! What an archive costs the cluster, and how fast it is replayed. `archive/usage.txt` says what is measured.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ticketrail_poll::pass_async;
use tokio::time::Instant;

use crate::args::Args;
use crate::broker::{CLIENTS, QUEUE, through};
use crate::cluster::Cluster;
use crate::deadline::until_ok;
use crate::goal::{Goal, Goals, Kind};
use crate::process::{Process, Usage};
use crate::table::{median, number};
use crate::{disk, turns};

/// The text of `--help`.
pub(crate) const USAGE: &str = include_str!("archive/usage.txt");

/// The target rate with an archiver, in percent of that without.
const ARCHIVED_OF_PLAIN: f64 = 90.0;
const MOST_MEMORY_MIB: f64 = 256.0;
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A standby that uses less processor time between two looks has replayed all.
const IDLE_SECONDS: f64 = 0.05;

/// One load on one cluster.
#[derive(Debug, Clone, Copy, Default)]
struct Written {
    rate: f64,
    messages: f64,
    /// The nodes' processor time for each message, in microseconds.
    nodes_us: f64,
}

/// The figures of one pair.
#[derive(Debug, Clone, Copy, Default)]
struct Pair {
    plain: Written,
    archived: Written,
    archiver_us: f64,
    archiver_mib: f64,
    restore_rate: f64,
    standby_mib: f64,
}

/// Measures all pairs, and prints the medians and the aims.
pub(crate) async fn run(args: &Args) -> anyhow::Result<()> {
    let mut pairs = Vec::new();
    for round in 1..=args.pairs {
        let mut pair = Pair::default();
        for side in turns(round, 2) {
            disk::settle(args).await?;
            let mut cluster = Cluster::plain("the cluster", &args.rail, args).await?;
            if side == 0 {
                pair.plain = write(&mut cluster, args).await?;
            } else {
                archive(cluster, args, &mut pair).await?;
            }
        }
        eprintln!("pair {round}: {pair:.0?}");
        pairs.push(pair);
    }
    let row = |title: &str, figure: fn(&Pair) -> f64| {
        println!("| {title:<51} | {:>9} |", number(median(pairs.iter().map(figure).collect()).unwrap_or(f64::NAN)));
    };
    println!("| {:<51} | {:>9} |\n|---|--:|", "", "Median");
    row("messages a second, without an archiver", |pair| pair.plain.rate);
    row("messages a second, with one", |pair| pair.archived.rate);
    row("messages a second in a restore", |pair| pair.restore_rate);
    row("processor µs a message: nodes, without an archiver", |pair| pair.plain.nodes_us);
    row("processor µs a message: nodes, with one", |pair| pair.archived.nodes_us);
    row("processor µs a message: the archiver", |pair| pair.archiver_us);
    let memory = |of: &str, figure: fn(&Pair) -> f64| {
        let peak = pairs.iter().map(figure).fold(0.0, f64::max);
        Goal::aim(
            format!("memory of {of}: under {MOST_MEMORY_MIB} MiB"),
            format!("up to {peak:.0} MiB"),
            peak < MOST_MEMORY_MIB,
        )
    };
    let share =
        |what, percent, rates: fn(&Pair) -> (f64, f64)| Goal::share(Kind::Aim, what, percent, pairs.iter().map(rates));
    let goals = Goals(vec![
        share("rate with an archiver, of that without", ARCHIVED_OF_PLAIN, |pair| {
            (pair.archived.rate, pair.plain.rate)
        }),
        share("rate of a restore, of the cluster's", 100.0, |pair| (pair.restore_rate, pair.archived.rate)),
        memory("the archiver", |pair| pair.archiver_mib),
        memory("the standby", |pair| pair.standby_mib),
    ]);
    print!("\n{goals}");
    Ok(())
}

async fn write(cluster: &mut Cluster, args: &Args) -> anyhow::Result<Written> {
    let before = cluster.rail.usage()?;
    let both = cluster.run(args.load(), CLIENTS, CLIENTS).await?;
    let (cpu_seconds, messages) = (cluster.rail.usage()?.cpu_seconds - before.cpu_seconds, both.ack.messages as f64);
    Ok(Written { rate: through(&both), messages, nodes_us: cpu_seconds * 1e6 / messages })
}

/// Runs the load beside an archiver, stops the cluster, and replays the archive twice.
async fn archive(mut cluster: Cluster, args: &Args, pair: &mut Pair) -> anyhow::Result<()> {
    let dir = args.new_dir()?;
    let rail = |verb: &str, more: &[&str]| {
        let mut command = Command::new(&args.rail);
        command.args(["archive", verb]).arg(dir.path().join("archive")).args(more);
        command
    };
    let into = |verb: &str| {
        let mut command = rail(verb, &["--data-dir"]);
        command.arg(dir.path().join(verb));
        command
    };
    let start = |command, log: &str| Process::start(command, &dir.path().join(log));
    let mut archiver = [start(rail("run", &["--address", &cluster.rail.addresses.join(",")]), "archiver.log")?];
    let has_passed = async |cluster: &Cluster| {
        let index = cluster.queue().await?.send("last").await?.position.index;
        until_ok("an archive of all that was sent", async || {
            let status = json(&mut rail("status", &[]))?;
            ensure!(status["restorable"].as_array().map(Vec::len) == Some(1), "expected one window in {status}");
            ensure!(
                status["raft_groups"][0]["last_index"].as_u64() >= Some(index),
                "expected entry {index} in {status}"
            );
            Ok(())
        })
        .await
    };
    has_passed(&cluster).await?;
    cluster.account(1, 0).await?;
    cluster.drain().await?;
    pair.archived = write(&mut cluster, args).await?;
    has_passed(&cluster).await?;
    cluster.account(1, 0).await?;
    archiver[0].check()?;
    pair.archiver_us = Usage::of(&archiver)?.cpu_seconds * 1e6 / pair.archived.messages;
    pair.archiver_mib = archiver[0].peak_mib().context("expected a running archiver")?;
    let depth = cluster.depth();
    drop((archiver, cluster));

    // From the first base, so that all of the load is replayed.
    let status = json(&mut rail("status", &[]))?;
    let first = status["bases"][0]["name"].as_str().context("expected a base")?;
    let begun = Instant::now();
    let restored = json(into("restore").args(["--base", first]))?;
    pair.restore_rate = pair.archived.messages / begun.elapsed().as_secs_f64();
    ensure!(restored["messages"] == depth, "expected {depth} messages in {QUEUE}, but the restore gives {restored}");

    let mut standby = [start(into("standby"), "standby.log")?];
    let mut before = f64::MIN;
    loop {
        pass_async(LOOK_EVERY).await;
        standby[0].check()?;
        let now = Usage::of(&standby)?.cpu_seconds;
        if now - std::mem::replace(&mut before, now) < IDLE_SECONDS {
            pair.standby_mib = standby[0].peak_mib().context("expected a running standby")?;
            return Ok(());
        }
    }
}

fn json(command: &mut Command) -> anyhow::Result<Value> {
    let output = command.args(["-o", "json"]).output()?;
    ensure!(
        output.status.success(),
        "expected {command:?} to succeed, but: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(serde_json::from_slice(&output.stdout)?)
}
