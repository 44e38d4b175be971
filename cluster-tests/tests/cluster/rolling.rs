//! One node after the other restarted by SIGTERM under load: who uses the SDK with all addresses sees no error.
//!
//! `TICKETRAIL_TEST_ROLLS` says how often around, 1 by default.

use std::time::{Duration, Instant};

use anyhow::ensure;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load::{Load, Plan, queue_stats};
use ticketrail_cluster_tests::size::size;

use crate::turns;

/// An orderly stop takes no longer.
const STOP: Duration = Duration::from_secs(20);

#[test]
fn no_client_sees_a_rolling_restart() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let rolls: u32 = size("TICKETRAIL_TEST_ROLLS", 1)?;
    let mut cluster = Cluster::start(&[])?;
    let addresses = cluster.addresses();
    let plan =
        Plan { callers: 8, streamers: 4, per_second: Some(300), consumers: 2, receivers: 2, ..Plan::of("orders") };
    let load = Load::start(&addresses, plan)?;
    load.until_more(300)?;
    let (mut stops, mut outages) = (Vec::new(), Vec::new());
    for _ in 0..rolls {
        // As a StatefulSet does it: from the last to the first, each ready again before the next one goes.
        for at in (0..3).rev() {
            let led = cluster.leader()?.at == at;
            load.longest_gap();
            let begun = Instant::now();
            let status = cluster.node_mut(at)?.server.stop()?;
            let took = begun.elapsed();
            let log = cluster.node(at)?.server.log_of_this_life();
            ensure!(status.success(), "expected a clean stop, but {status}:\n{log}");
            ensure!(took <= STOP, "expected a stop within {STOP:?}, but it took {took:?}:\n{log}");
            cluster.restart(at)?;
            cluster.until("the node to be ready", |cluster| Ok(cluster.node(at)?.readiness().0.then_some(())))?;
            load.until_more(75)?;
            let outage = load.longest_gap();
            println!(
                "{at} restarted{}: gone after {} ms, ready after {} ms; write outage {} ms",
                if led { ", which led" } else { "" },
                took.as_millis(),
                begun.elapsed().as_millis(),
                outage.as_millis()
            );
            stops.push(took);
            outages.push(outage);
        }
    }
    let tally = load.finish()?;
    ensure!(tally.leases_lost == 0, "expected each ack in time, but {} came too late", tally.leases_lost);
    println!(
        "{} restarts by SIGTERM under load: {} sends and {} acks, all OK, {} redelivered, lost 0, doubled 0; longest stop {} ms, \
         longest write outage {} ms",
        stops.len(),
        tally.acknowledged(),
        tally.finished.len(),
        tally.redelivered,
        stops.iter().max().map_or(0, Duration::as_millis),
        outages.iter().max().map_or(0, Duration::as_millis)
    );
    Ok(())
}

/// A message that is leased while its node stops must reach a consumer or be released. Otherwise its lease would expire, which
/// counts as a failure and can make it a dead letter.
#[test]
fn a_graceful_stop_lets_no_lease_expire() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let mut cluster = Cluster::start(&[])?;
    let addresses = cluster.addresses();
    let lease = Duration::from_secs(20);
    let plan = Plan { streamers: 2, per_second: Some(1_000), consumers: 8, lease, ..Plan::of("orders") };
    let load = Load::start(&addresses, plan)?;
    for _ in 0..6 {
        load.until_more(500)?;
        let at = cluster.leader()?.at;
        cluster.node_mut(at)?.server.stop()?;
        cluster.restart(at)?;
        cluster.until("the node to be ready", |cluster| Ok(cluster.node(at)?.readiness().0.then_some(())))?;
    }
    load.finish()?;
    let expired = queue_stats(&addresses, "orders")?.leases_expired;
    ensure!(expired == 0, "expected no lease to expire, but {expired} have");
    Ok(())
}
