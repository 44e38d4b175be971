//! A second Raft group through all that an operator does to a cluster.

use std::process::{Command, Output, Stdio};

use anyhow::ensure;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::{Server, rail};
use ticketrail_poll::{DEADLINE, poll};

use crate::turns;

fn said(output: Output) -> anyhow::Result<String> {
    ensure!(output.status.success(), "expected success, but got {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Sends one more order to the second group, which must then hold `count`.
fn order(cluster: &Cluster, at: usize, count: usize) -> anyhow::Result<()> {
    said(cluster.rail(at, &["msg", "send", "orders", "espresso", "--namespace", "shop@2"])?)?;
    let held = said(cluster.rail(at, &["msg", "peek", "orders", "--namespace", "shop@2"])?)?;
    ensure!(held.matches("espresso").count() == count, "expected {count} orders, but got {held}");
    Ok(())
}

/// Waits until both groups have the same three voters and the same leader.
fn until_in_step(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.until("both groups in step", |cluster| {
        let shown = cluster.rail(2, &["cluster", "status", "-o", "json"])?.stdout;
        let shown: serde_json::Value = serde_json::from_slice(&shown).unwrap_or_default();
        let is_ready = (0..3).all(|at| cluster.node(at).is_ok_and(|node| node.readiness().0));
        let is_stable = shown["changing"] == false && shown["voters_alive"] == 3;
        Ok((is_ready && is_stable && shown["raft_group_leaders"]["2"] == shown["leader_id"]).then_some(()))
    })
}

#[test]
fn a_second_group_outlives_every_disk() -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut cluster = Cluster::start(&[])?;
    said(cluster.rail(1, &["cluster", "add-raft-group", "2", "--yes"])?)?;
    for at in 0..3 {
        until_in_step(&cluster)?;
        cluster.node_mut(at)?.server.kill_9()?;
        cluster.node(at)?.wipe()?;
        order(&cluster, (at + 1) % 3, at + 1)?;
        cluster.restart(at)?;
    }
    until_in_step(&cluster)?;
    let backup = cluster.beside("backup").display().to_string();
    said(cluster.rail(0, &["backup", "create", "--to", &backup])?)?;

    // The majority is lost. The last order is on the third disk, because only two nodes have taken it.
    cluster.node_mut(0)?.server.kill_9()?;
    order(&cluster, 2, 4)?;
    cluster.kill_all()?;
    (0..2).try_for_each(|at| cluster.node(at)?.wipe())?;
    ensure!(cluster.recover(2)?.contains("2, last entry: term"));
    cluster.restart(2)?;
    cluster.start_all()?;
    until_in_step(&cluster)?;
    // The others have got the group as a snapshot.
    said(cluster.rail(0, &["cluster", "remove", &cluster.node(2)?.name, "--yes"])?)?;
    order(&cluster, 0, 5)?;
    let last_but_one = cluster.rail(0, &["cluster", "remove", &cluster.node(1)?.name, "--yes"])?;
    ensure!(String::from_utf8_lossy(&last_but_one.stderr).contains("cannot shrink to one node"), "{last_but_one:?}");

    cluster.kill_all()?;
    cluster.node(0)?.wipe()?;
    let dir = cluster.node(0)?.server.data_dir();
    said(Command::new(rail()?).args(["backup", "restore", &backup, "--data-dir"]).arg(dir).output()?)?;
    cluster.restart(0)?;
    order(&cluster, 0, 4)
}

/// A node lists a group before it runs it: when the group is new, and after a restart.
#[test]
fn a_group_can_be_added_while_another_is_still_starting() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    let server = Server::start(dir.path(), &["--ballast-bytes", "0B"])?;
    let spawn = |args: &[&str]| {
        let mut command = Command::new(rail()?);
        command.arg("cluster").args(args).args(["--address", &server.url(), "--timeout", "20s"]);
        anyhow::Ok(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    };
    let mut additions = Vec::new();
    for group in ["2", "3", "4", "5"] {
        let mut addition = spawn(&["add-raft-group", group, "--yes"])?;
        poll(DEADLINE, || {
            let status = spawn(&["status", "-o", "json"])?.wait_with_output()?.stdout;
            let status: serde_json::Value = serde_json::from_slice(&status)?;
            Ok((status["raft_group_leaders"].get(group).is_some() || addition.try_wait()?.is_some()).then_some(()))
        })?;
        additions.push(addition);
    }
    additions.into_iter().try_for_each(|addition| said(addition.wait_with_output()?).map(drop))
}
