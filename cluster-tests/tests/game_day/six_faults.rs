//! Six faults on three nodes that a real Prometheus watches. For each, its alert fires, and the page that the alert links to shows
//! the cause.
//!
//! An alert's cause must last for two seconds. `TICKETRAIL_TEST_GAME_DAY=full` waits as the rules say, which takes about 20 minutes.

use std::fs;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_disk::LossyDisk;
use ticketrail_poll::DEADLINE;

use crate::CALM;
use crate::outbox::Outbox;
use crate::prometheus::{Patience, Prometheus};
use crate::runbook::{Shell, retry};

/// The pages of the six faults, in the order of the alphabet.
pub(crate) const PAGES: [&str; 6] =
    ["dead-letters.md", "dependency-down.md", "disk-slow.md", "hot-group.md", "no-leader.md", "outbox-stopped.md"];

const TROUBLE: &str = "
    # Five payments find their partner answering 503.
    rail dependency put payment-gateway --breaker-pause 1h --breaker-pause-cap 1h
    rail queue create charges --dependency payment-gateway
    seq 6 | rail msg send charges --lines
    take charges --max 5 | rail msg nack - --unavailable --text 'the gateway answered 503'

    # No worker can do this order.
    rail msg send payments 'order 1'
    take payments | rail msg nack - --permanent --code NO_IBAN --text 'order 1 has no IBAN'

    # One customer has more orders than a worker can do.
    seq 150 | rail msg send orders --lines --group customer-7
    rail msg send orders 'another order' --group customer-8
    take orders --max 2 --lease 1h

    # A slow disk shows only while there are writes.
    rail topic create ticks
    rail schedule put tick '@every 1s' --topic ticks tick";

/// Three nodes. The data of a is on a disk that can be slow.
struct Rig {
    // The disk is unmounted before the cluster's directory is removed.
    disk: LossyDisk,
    cluster: Cluster,
}

impl Rig {
    fn start() -> anyhow::Result<Self> {
        let cluster = Cluster::of(3, &CALM)?;
        let (backing, dir) = (cluster.beside("backing"), cluster.node(0)?.server.data_dir());
        fs::create_dir(&backing)?;
        fs::create_dir_all(&dir)?;
        let mut rig = Self { disk: LossyDisk::mount(&backing, &dir)?, cluster };
        rig.cluster.start_all()?;
        Ok(rig)
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        // No process may use a disk when it is unmounted.
        let _ = self.cluster.kill_all();
    }
}

/// How many writes of node a took at most 100 ms, and how many there were, as the page's commands show.
fn writes(shell: &mut Shell, page: &str) -> anyhow::Result<(u64, u64)> {
    let text = shell.look(page, &[])?;
    let of = |series: &str| {
        let found = text.lines().find_map(|line| line.split_once(series)?.1.parse().ok());
        found.with_context(|| format!("expected {series}, but got:\n{text}"))
    };
    Ok((of("{le=\"0.1\"} ")?, of("_count ")?))
}

#[test]
#[ignore = "needs root and Prometheus"]
fn six_faults_are_told_and_their_runbooks_lead_to_the_cause() -> anyhow::Result<()> {
    let patience = match std::env::var("TICKETRAIL_TEST_GAME_DAY") {
        Ok(value) => {
            ensure!(value == "full", "expected TICKETRAIL_TEST_GAME_DAY=full, but got {value:?}");
            Patience::Full
        }
        Err(_) => Patience::Short,
    };
    let mut rig = Rig::start()?;
    let Rig { cluster, disk } = &mut rig;
    let mut shell = Shell::new(cluster)?;
    let mut outbox = Outbox::start(&mut shell)?;
    let nodes = cluster.nodes.iter().map(|node| node.http_address()).collect();
    let jobs = [("orders", nodes), ("shop", vec![outbox.metrics.clone()])];
    let prometheus = Prometheus::start(&cluster.beside("prometheus"), patience, &jobs)?;

    shell.until("rail cluster status", &["3 of 3 alive", "stable"])?;
    shell.stage(TROUBLE)?;
    // The relay must have been seen at work before it is missed.
    prometheus.until_true("ticketrail_outbox_shards > 0")?;
    outbox.kill_relay();
    disk.run(&"delay fsync 150..250".parse()?)?;

    let page = prometheus.until_fires("TicketrailDependencyDown", "dependency", "payment-gateway")?;
    shell.look(&page, &["payment-gateway open", "charges (held)", "the gateway answered 503"])?;

    let page = prometheus.until_fires("TicketrailDeadLetters", "queue", "payments.dlq")?;
    shell.look(&page, &["payments.dlq 1", "1 NO_IBAN … order 1 has no IBAN"])?;

    let page = prometheus.until_fires("TicketrailHotGroup", "queue", "orders")?;
    shell.look(&page, &["orders 0 2 0 149", "149 …customer-7"])?;

    let page = prometheus.until_fires("TicketrailOutboxStopped", "job", "shop")?;
    shell.look(&page, &["holder nobody", "last holder"])?;

    // On a busy machine the other disks may be slow, too, so they are no measure. But this one has new writes, and none is fast.
    let page = prometheus.until_fires("TicketrailDiskSlow", "instance", &cluster.node(0)?.http_address())?;
    let mut last = writes(&mut shell, &page)?;
    retry(DEADLINE, || {
        let (fast, all) = writes(&mut shell, &page)?;
        let (fast_before, all_before) = std::mem::replace(&mut last, (fast, all));
        ensure!(all > all_before && fast == fast_before, "expected new slow writes, but {fast} of {all} were fast");
        Ok(())
    })?;
    disk.run(&"clear".parse()?)?;

    for at in [1, 2] {
        cluster.node_mut(at)?.server.kill_9()?;
    }
    let page = prometheus.until_fires("TicketrailNoLeader", "job", "orders")?;
    shell.look(&page, &["a voter alive", "b voter silent", "c voter silent", "there is no quorum"])?;

    ensure!(shell.drilled.iter().eq(PAGES), "expected drills of {PAGES:?}, but got {:?}", shell.drilled);
    Ok(())
}
