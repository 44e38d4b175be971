//! A fourth node joins by snapshot under load, an old one leaves for good.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::load::{Load, Plan};
use ticketrail_cluster_tests::server::rail;

use crate::turns;

/// A log that is purged after a few seconds of load.
pub(crate) const SHORT_LOG: &[&str] =
    &["--log-retention-bytes", "256KiB", "--log-retention-age", "30s", "--flush-bytes", "1MiB", "--flush-age", "1s"];

#[test]
fn a_fourth_node_joins_by_snapshot_and_an_old_one_leaves() -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut cluster = Cluster::start(SHORT_LOG)?;
    let addresses = cluster.addresses();
    let plan =
        Plan { callers: 4, streamers: 2, per_second: Some(200), consumers: 1, receivers: 1, ..Plan::of("orders") };
    let load = Load::start(&addresses, Plan { body: 4_096, ..plan })?;
    let leader = cluster.leader()?;
    cluster.until("the log to be purged", |cluster| {
        let figures = cluster.node(leader.at)?.figures();
        Ok(figures.filter(|figures| figures.or_0("ticketrail_raft_purged_index") > 0).map(|_| ()))
    })?;

    let fourth = cluster.add_place("d", "d")?;
    cluster.restart(fourth)?;
    let id = cluster.node(fourth)?.id().context("expected an id")?;
    ensure!(id >= 100, "expected an id of its own, but it is {id}");
    cluster.until_members("its vote", |members| {
        members.len() == 4 && members.iter().any(|member| member.node == id && member.votes())
    })?;
    let figures = cluster.node(fourth)?.figures().context("expected figures")?;
    let installed = figures.or_0("ticketrail_snapshots_installed_total");
    ensure!(installed >= 1, "expected it to come by snapshot, but it installed {installed}");

    let leaves = (cluster.leader()?.at + 1) % 3;
    let old = cluster.node(leaves)?.id().context("expected an id")?;
    // Asked of a node that no operator told of the new one.
    let removed = cluster.rail(leaves, &["cluster", "remove", &old.to_string(), "--yes"])?;
    let said = String::from_utf8_lossy(&removed.stderr).into_owned();
    ensure!(removed.status.success() && said.contains(&format!("removed node {old}")), "{}: {said}", removed.status);
    let left = cluster.until_members("three members", |members| members.len() == 3)?;
    ensure!(left.iter().all(|member| member.votes() && member.node != old), "{left:?}");
    // It is told, and ends by itself.
    let server = &mut cluster.node_mut(leaves)?.server;
    let status = server.wait().context("wait until the removed node ends")?;
    ensure!(status.code() == Some(1), "expected exit code 1, but {status}");
    let refused = cluster.refused(leaves)?;
    refused.check(&["was removed from the cluster", "empty its data directory"])?;

    // As the message says.
    cluster.node(leaves)?.wipe()?;
    cluster.restart(leaves)?;
    let new = cluster.node(leaves)?.id().context("expected an id")?;
    ensure!(new != old && new >= 100, "expected a new id after {old}, but it is {new}");
    cluster.until_members("four members that vote", |members| {
        members.len() == 4 && members.iter().all(|member| member.votes() && member.alive)
    })?;
    let tally = load.finish()?;
    let agreed = cluster.stop_and_compare()?;
    println!(
        "under {:.0}/s a fourth node joined as {id} by {installed} snapshot, {old} was removed, its disk refused ({}), and came \
         back wiped as {new}; {} acknowledged and finished, lost 0; {} records the same on all four",
        tally.rate(),
        refused.status,
        tally.acknowledged(),
        agreed.records
    );
    Ok(())
}

/// A removal that is repeated after a lost answer meets the same refusal. The prompt makes the timing certain.
#[test]
fn a_removal_succeeds_if_the_member_has_left_since_it_was_looked_up() -> anyhow::Result<()> {
    let _turn = turns::together();
    let cluster = Cluster::start(&[])?;
    let leader = cluster.leader()?.at;
    let id = cluster.node((leader + 1) % 3)?.id().context("expected an id")?.to_string();
    let screen = tempfile::NamedTempFile::new()?;
    let shown = || std::fs::read_to_string(screen.path());
    // `rail` prompts only on a terminal, which `script` provides.
    let mut prompting = Command::new("script")
        .args(["-qec", r#""$RAIL" cluster remove "$ID" --address "$ADDRESS" --timeout 20s"#, "/dev/null"])
        .env("RAIL", rail()?)
        .env("ID", &id)
        .env("ADDRESS", cluster.node(leader)?.server.url())
        .stdin(Stdio::piped())
        .stdout(screen.reopen()?)
        .spawn()
        .context("run `script` from util-linux")?;
    let mut keyboard = prompting.stdin.take().context("expected a pipe")?;
    cluster.until("the prompt", |_| Ok(shown()?.contains("[y/N]").then_some(())))?;

    let remove = || cluster.rail(leader, &["cluster", "remove", &id, "--yes"]);
    let first = remove()?;
    ensure!(first.status.success(), "{first:?}");
    cluster.until_members("two members", |members| members.len() == 2)?;
    keyboard.write_all(b"y\n")?;
    let status = cluster.until("the second removal", |_| Ok(prompting.try_wait()?))?;
    ensure!(status.success() && shown()?.contains(&format!("removed node {id}")), "{status}: {}", shown()?);

    let late = remove()?;
    ensure!(!late.status.success(), "expected a refusal for a node that was no member at the start: {late:?}");
    Ok(())
}
