//! Two of three nodes are dead: all that the third one shows says so, and says the same.

use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ticketrail_client::{Client, Role};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::rail;

use crate::turns;

/// What a node shows, each screen asked by itself.
#[derive(Debug, PartialEq)]
struct Screens {
    /// `/readyz`.
    ready: bool,
    /// `/metrics`: whether there is a leader, its id, whether this node leads.
    metrics: (Option<u64>, Option<u64>, Option<u64>),
    /// `GetStatus`: the leader, and whether this node is one.
    status: (Option<u64>, bool),
    /// `GetCluster`: the leader, and who is alive.
    cluster: (Option<u64>, Vec<u64>),
    /// `rail cluster status`: its exit code, the leader, how many voters are alive.
    rail: (Option<i32>, Option<u64>, Option<u64>),
}

fn screens(cluster: &Cluster, at: usize) -> anyhow::Result<Screens> {
    let node = cluster.node(at)?;
    let figures = node.figures().context("expected figures")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (status, info) = runtime.block_on(async {
        let admin = Client::builder().address(node.server.url()).connect()?.admin();
        anyhow::Ok((admin.status().await?, admin.cluster().await?))
    })?;
    let said = cluster.rail(at, &["cluster", "status", "-o", "json"])?;
    let card: Value = serde_json::from_slice(&said.stdout)?;
    let alive = info.members.iter().filter(|member| member.alive).map(|member| member.node_id).collect();
    Ok(Screens {
        ready: node.readiness().0,
        metrics: (
            figures.get("ticketrail_raft_has_leader"),
            figures.get("ticketrail_raft_leader_id"),
            figures.get("ticketrail_raft_leading"),
        ),
        status: (status.leader_id, status.role == Role::Leader),
        cluster: (info.leader_id, alive),
        rail: (said.status.code(), card["leader_id"].as_u64(), card["voters_alive"].as_u64()),
    })
}

/// What all screens of the node `id` show once it is alone.
fn alone(id: u64) -> Screens {
    Screens {
        ready: false,
        metrics: (Some(0), None, Some(0)),
        status: (None, false),
        cluster: (None, vec![id]),
        rail: (Some(6), None, Some(1)),
    }
}

/// Kills two of three nodes; `leads` says whether the one that is left was the leader.
fn two_die(leads: bool) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&[])?;
    let leader = cluster.leader()?.at;
    let left = if leads { leader } else { (leader + 1) % 3 };
    let id = cluster.node(left)?.id().context("expected an id")?;
    let leader_id = cluster.node(leader)?.id();
    cluster.until("all screens to show three nodes that are well", |cluster| {
        let seen = screens(cluster, left)?;
        let well = seen.ready
            && (seen.metrics.1, seen.status.0, seen.cluster.0) == (leader_id, leader_id, leader_id)
            && seen.rail == (Some(0), leader_id, Some(3));
        Ok(well.then_some(()))
    })?;
    for at in (0..3).filter(|at| *at != left) {
        cluster.node_mut(at)?.server.kill_9()?;
    }
    let mut last = None;
    let agreed = cluster.until("all screens to show one node that is left", |cluster| {
        let seen = screens(cluster, left)?;
        let agreed = seen == alone(id);
        last = Some(seen);
        Ok(agreed.then_some(()))
    });
    agreed.with_context(|| format!("expected {:?}, but {last:?}", alone(id)))?;

    let said = cluster.rail(left, &["cluster", "status"])?;
    let text = String::from_utf8_lossy(&said.stderr).into_owned();
    ensure!(text.contains("2 of 3 voters alive") && text.contains("rail cluster members"), "{text}");
    let address = cluster.node(left)?.server.url();
    let send = ["msg", "send", "orders", "espresso", "--timeout", "1s", "--address", &address];
    let refused = Command::new(rail()?).args(send).output()?;
    let text = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(refused.status.code() == Some(6), "expected exit code 6, but {}: {text}", refused.status);
    ensure!(text.contains("majority") && !text.contains("rail dev"), "expected advice that fits, but: {text}");
    let listed = cluster.rail(left, &["queue", "ls", "--stale-ok"])?;
    ensure!(listed.status.success(), "expected a stale list, but: {}", String::from_utf8_lossy(&listed.stderr));

    cluster.start_all()?;
    cluster.until("all screens to be well again", |cluster| {
        let seen = screens(cluster, left)?;
        Ok((seen.ready && seen.rail.0 == Some(0) && seen.rail.2 == Some(3)).then_some(()))
    })?;
    cluster.stop_all()
}

#[test]
#[ignore = "needs a minute or more"]
fn a_follower_that_is_left_alone_says_so_on_all_screens() -> anyhow::Result<()> {
    let _turn = turns::together();
    two_die(false)
}

#[test]
#[ignore = "needs a minute or more"]
fn a_leader_that_is_left_alone_says_so_on_all_screens() -> anyhow::Result<()> {
    let _turn = turns::together();
    two_die(true)
}
