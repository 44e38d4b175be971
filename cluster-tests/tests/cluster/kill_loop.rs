//! One node, killed with -9 again and again under load: nothing acknowledged is lost, nothing is enqueued or finished twice.
//!
//! `TICKETRAIL_TEST_SERVER_KILLS` says how often, 5 by default.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use ticketrail_cluster_tests::load::{Load, Plan};
use ticketrail_cluster_tests::replay;
use ticketrail_cluster_tests::server::Server;
use ticketrail_cluster_tests::size::size;

use crate::turns;

/// How long a consumer has a message: after a kill, what was on its way to one comes again this much later.
const LEASE: Duration = Duration::from_secs(2);

#[test]
fn calls_outlive_kills() -> anyhow::Result<()> {
    let _alone = turns::alone();
    outlives_kills(Plan { callers: 4, receivers: 3, lease: LEASE, ..Plan::of("calls") }, 50)
}

#[test]
fn streams_outlive_kills() -> anyhow::Result<()> {
    let _alone = turns::alone();
    outlives_kills(Plan { streamers: 3, unconfirmed: 128, consumers: 2, lease: LEASE, ..Plan::of("streams") }, 500)
}

/// Kills the node each time that `between` more messages are acknowledged; at the end what clients were told must be what is
/// there, and the log must give the state again.
fn outlives_kills(plan: Plan, between: u64) -> anyhow::Result<()> {
    let kills: u32 = size("TICKETRAIL_TEST_SERVER_KILLS", 5)?;
    let dir = tempfile::tempdir()?;
    let mut server = Server::start(dir.path(), &[])?;
    let (addresses, queue) = ([server.url()], plan.queue.clone());
    let load = Load::start(&addresses, plan)?;
    let mut outages = Vec::new();
    for _ in 0..kills {
        load.until_more(between)?;
        server.kill_9()?;
        let killed = Instant::now();
        server.restart()?;
        // One may have been acknowledged before the kill, and its reply read after it.
        load.until_more(2).context("wait for the first write")?;
        outages.push(killed.elapsed());
    }
    let tally = load.finish()?;
    let sent = tally.acknowledged();
    let status = server.stop()?;
    ensure!(status.success(), "expected a clean stop, but {status}:\n{}", server.log());
    let replay = replay::check_dir(&server.data_dir())?;
    outages.sort();
    println!(
        "{queue}: {kills} kills, {sent} acknowledged, {} redelivered, {} replayed, lost 0, finished twice 0; write outage median \
         {} ms, longest {} ms; {} entries with {} requests replayed to the same hash {:016x}",
        tally.redelivered,
        tally.replayed,
        outages.get(outages.len() / 2).map_or(0, Duration::as_millis),
        outages.last().map_or(0, Duration::as_millis),
        replay.entries,
        replay.requests,
        replay.clock.digest,
    );
    Ok(())
}
