//! Drill 43: the region of the cluster vanishes while QuickCart takes orders, and a standby takes over.
//!
//! The bucket, the shop's database, the workers' inboxes and the partners are elsewhere, and survive. The steps are those of
//! docs/runbooks/region-gone.md.

mod probe;
mod shop;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use ticketrail_cluster_tests::archive::{self, Archive, Daemon, json};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::faults::SmallDisk;
use ticketrail_cluster_tests::load;
use ticketrail_s3::{Behaviour, S3};

use self::probe::Probe;
use self::shop::Shop;
use crate::scene::Scene;
use crate::verdict::Vacuous;
use crate::world::USUAL;

use super::Drill;

pub(super) const DRILL: Drill = Drill {
    number: 43,
    name: "region",
    broken: "All nodes, their disks, the archiver, the relay and the workers of QuickCart vanish. A standby is promoted. Before that, \
             the store is silent for a while.",
    holds: "At most 3 s of acknowledged work is lost, and none from before the printed time. The standby serves within 60 s. After \
            the outbox is resent, each order has ended, none is charged twice, and none is both voided and shipped.",
    tools: &[],
    setup: USUAL,
    run,
};

const STORE_ANSWERS_IN: Duration = Duration::from_millis(50);
const MOST_LOST: Duration = Duration::from_secs(3);
const SERVES_WITHIN: Duration = Duration::from_secs(60);
/// The aim for the memory of the archiver and of the standby, in MiB.
const MEMORY_AIM: u64 = 256;
/// PostgreSQL's user cannot reach the drill's directory, so the database gets a disk here. Only this drill's processes see it.
const FOR_POSTGRES: &str = "/dev/shm";

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    let s3 = S3::start()?;
    let (archive, home) = (Archive { url: s3.url("quickcart"), env: s3.env() }, scene.world.home().to_owned());
    let mut second = Cluster::of(3, &[])?;
    let data_dir = second.node(0)?.server.data_dir();
    scene.start()?;
    let first = scene.world.cluster.addresses();
    let lost = scene.world.cluster.node(0)?.cluster().context("expected a cluster")?;
    let archiver = archive.archiver(&first, home.join("archiver.log"))?;
    let standby = archive.standby(&data_dir, home.join("standby.log"))?;
    let _disk = SmallDisk::mount(Path::new(FOR_POSTGRES), 512)?;
    let mut shop = Shop::open(&home, Path::new(FOR_POSTGRES), &first)?;
    let probe = Probe::start(&first)?;
    archive.until_current().with_context(|| archiver.log())?;
    outlast_silence(&s3, &archive, &archiver)?;
    scene.say("a silent store has raised the alarm, and the archive has caught up without a gap");
    shop.take_orders()?;
    let shipped = scene.sized(15, 150);
    shop.until_shipped(shipped)?;
    scene.say(format!("warm: {shipped} orders are shipped, the archiver and the standby run"));

    let archiver_mib = archiver.peak_mib()?;
    scene.nemesis.begin("regions lost", "all", "SIGKILL, and empty disks");
    archiver.kill_9()?;
    // Just after an upload nothing would be lost, and the drill would prove nothing.
    probe.until_new_write()?;
    let (lost_at, begun) = (archive::now(), Instant::now());
    scene.world.cluster.kill_all()?;
    shop.lose_region()?;
    let acknowledged = probe.stop()?;
    scene.world.cluster.nodes.iter().try_for_each(|node| node.wipe())?;
    scene.nemesis.effect("regions lost", "all", "killed by signal 9, disks wiped", 1);

    let standby_mib = standby.peak_mib()?;
    standby.stop()?;
    let promoted = json(archive.command("promote")?.args(["--cluster-id", &lost, "--data-dir"]).arg(&data_dir))?;
    second.restart(0)?;
    json(archive.rail()?.args(["msg", "send", "first", "served", "--address", &second.node(0)?.server.url()]))?;
    let outage = begun.elapsed();
    scene.nemesis.end("regions lost", "all", "the standby is promoted");
    scene.say(format!("the promoted standby serves {} ms after the loss: {promoted}", outage.as_millis()));
    second.start_all()?;

    let found = load::drain(&second.addresses(), probe::QUEUE)?.ids;
    let missing: Vec<_> = acknowledged.iter().filter(|(key, _)| !found.contains_key(key)).map(|(_, at)| *at).collect();
    let Some(earliest) = missing.iter().min().copied() else {
        bail!(Vacuous("expected the archive to lack the last writes, but it had them all".to_owned()));
    };
    let window = lost_at.duration_since(earliest).unwrap_or_default();
    scene.say(format!(
        "lost: {} of {} writes, from the last {} ms",
        missing.len(),
        acknowledged.len(),
        window.as_millis()
    ));

    let since = promoted["resend_since"].as_str().context("expected a time to resend from")?;
    let resumed = shop.resume(&second.addresses(), since, &lost)?;
    scene.say(resumed.to_string());
    let books = shop.audit()?;
    scene.say(format!("audit: {books}"));
    scene.note(format!(
        "{} ms lost, peak memory: archiver {archiver_mib} MiB, standby {standby_mib} MiB",
        window.as_millis()
    ));
    if archiver_mib.max(standby_mib) >= MEMORY_AIM {
        scene.say(format!("large: the aim is less than {MEMORY_AIM} MiB for each"));
    }

    let early = archive::time(&promoted["restored_until"])?.duration_since(earliest).ok().filter(|by| !by.is_zero());
    ensure!(
        early.is_none(),
        "expected no loss before the printed time, but a write from {early:?} before it is missing"
    );
    ensure!(window <= MOST_LOST, "expected to lose at most {MOST_LOST:?} of work, but lost {window:?}");
    ensure!(outage <= SERVES_WITHIN, "expected the standby to serve within {SERVES_WITHIN:?}, but it took {outage:?}");
    books.judge()?;
    if resumed.retried == 0 {
        bail!(Vacuous("expected restored sagas that a cancel makes stuck, but there was none".to_owned()));
    }
    drop(shop);
    second.stop_and_compare()?;
    scene.finish_own(u64::try_from(books.orders + acknowledged.len())?, outage);
    Ok(())
}

/// Makes the store silent until the archiver's request times out, which is too long for the gate. Then the store is merely slow.
fn outlast_silence(s3: &S3, archive: &Archive, archiver: &Daemon) -> anyhow::Result<()> {
    s3.set(Behaviour::Silent)?;
    archiver.until_metric("ticketrail_archive_problem{kind=\"store\"}", |problem| problem == 1.0)?;
    s3.set(Behaviour::Delay(STORE_ANSWERS_IN))?;
    let (status, log) = (archive.until_current()?, archiver.log());
    let is_named = log.lines().any(|line| line.contains(&archive.url) && line.contains("timed out"));
    ensure!(is_named, "expected the archiver to name the silent store, but it logged:\n{log}");
    ensure!(status["restorable"].as_array().map(Vec::len) == Some(1), "expected no gap, but got {status}");
    Ok(())
}
