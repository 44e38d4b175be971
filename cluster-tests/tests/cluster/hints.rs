//! Leader hints whose address leads to another cluster, and clusters that give none.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;
use ticketrail_client::{Client, Role};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::server::{self, Server};
use ticketrail_poll::DEADLINE;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::{metadata, v1};
use tokio::runtime::Runtime;

use crate::turns;

/// Three nodes, which all advertise the address of a fourth that is a cluster of its own.
fn beside_another_cluster() -> anyhow::Result<(Cluster, Server, TempDir)> {
    let dir = tempfile::tempdir()?;
    let other = Server::start(dir.path(), &["--ballast-bytes", "0B"])?;
    let cluster = Cluster::start(&["--advertise-client", &other.url().replace("http://", "")])?;
    Ok((cluster, other, dir))
}

/// Runs a command that must succeed, and returns its stdout and stderr.
fn rail(cluster: &Cluster, at: usize, args: &[&str]) -> anyhow::Result<[String; 2]> {
    let output = cluster.rail(at, args)?;
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    ensure!(output.status.success(), "{args:?}: expected success, but {}: {stderr}", output.status);
    Ok([stdout, stderr])
}

async fn ready(url: &str, queue: &str) -> anyhow::Result<u64> {
    let request = v1::GetQueueRequest { queue: queue.to_owned(), ..Default::default() };
    let answer = AdminServiceClient::connect(url.to_owned()).await?.get_queue(request).await?.into_inner();
    Ok(answer.queue.and_then(|queue| queue.stats).context("expected counters")?.ready)
}

#[test]
fn rail_changes_and_shows_only_the_cluster_that_it_was_given() -> anyhow::Result<()> {
    let _turn = turns::together();
    let (mut cluster, other, _dir) = beside_another_cluster()?;
    let (runtime, at) = (Runtime::new()?, cluster.follower()?);
    runtime.block_on(async {
        Client::builder().address(other.url()).connect()?.queue("jobs").send("theirs").await.map(drop)
    })?;
    let counts = |cluster: &Cluster| {
        let ours = cluster.node(at)?.server.url();
        runtime.block_on(async { anyhow::Ok([ready(&ours, "jobs").await?, ready(&other.url(), "jobs").await?]) })
    };
    rail(&cluster, at, &["msg", "send", "jobs", "ours"])?;
    rail(&cluster, at, &["msg", "send", "jobs", "ours", "--follow-hints", "false"])?;
    assert_eq!(counts(&cluster)?, [2, 1]);
    rail(&cluster, at, &["queue", "purge", "jobs", "--yes"])?;
    cluster.until("the purge", |cluster| Ok((counts(cluster)? == [0, 1]).then_some(())))?;

    // A node that knows no leader makes `rail` ask the other members.
    let id = cluster.node(at)?.cluster().context("expected an id")?;
    for member in (0..3).filter(|member| *member != at) {
        cluster.node_mut(member)?.server.kill_9()?;
    }
    let status = |cluster: &Cluster, follow: &str| {
        let output = cluster.rail(at, &["cluster", "status", "--follow-hints", follow])?;
        let [shown, said] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        ensure!(shown.contains(&id), "expected the cluster {id}, but got {shown}{said}");
        Ok((output.status.success(), said))
    };
    cluster.until("a warning without a leader", |cluster| {
        let (has_leader, said) = status(cluster, "true")?;
        Ok((!has_leader && said.contains(&format!("warning: expected the cluster {id} at "))).then_some(()))
    })?;
    let (_, said) = status(&cluster, "false")?;
    ensure!(!said.contains("warning: expected the cluster"), "expected no probe, but: {said}");
    Ok(())
}

/// The hint in a node's reply.
async fn hint(url: String) -> anyhow::Result<[Option<String>; 2]> {
    let answer = AdminServiceClient::connect(url).await?.get_status(v1::GetStatusRequest {}).await?;
    Ok([metadata::LEADER, metadata::CLUSTER].map(|key| Some(answer.metadata().get(key)?.to_str().ok()?.to_owned())))
}

#[test]
fn a_hint_has_the_clusters_id_and_leads_a_client_to_the_leader() -> anyhow::Result<()> {
    let _turn = turns::together();
    let (cluster, runtime) = (Cluster::start(&[])?, Runtime::new()?);
    let follower = cluster.node(cluster.follower()?)?;
    cluster.until("a hint", |cluster| {
        let leader = cluster.node(cluster.leader()?.at)?.server.url().replace("http://", "");
        let node = cluster.node(cluster.follower()?)?;
        Ok((runtime.block_on(hint(node.server.url()))? == [Some(leader), node.cluster()]).then_some(()))
    })?;
    let client = runtime.block_on(async { Client::builder().address(follower.server.url()).connect() })?;
    cluster.until("an answer of the leader", |_| {
        Ok((runtime.block_on(client.admin().status())?.role == Role::Leader).then_some(()))
    })
}

#[test]
fn without_hints_a_follower_serves_every_kind_of_call() -> anyhow::Result<()> {
    let _turn = turns::together();
    let (mut cluster, runtime) = (Cluster::start(&["--leader-hints", "false"])?, Runtime::new()?);
    let at = cluster.follower()?;
    let url = cluster.node(at)?.server.url();
    for url in cluster.addresses() {
        assert_eq!(runtime.block_on(hint(url))?, [None, None]);
    }
    let client = runtime.block_on(async { Client::builder().address(url).timeout(DEADLINE).connect() })?;
    let (orders, polled) = (client.queue("orders"), client.queue("polled"));
    let (producer, mut consumer) = runtime.block_on(async { (orders.producer(), orders.consumer()) });
    let mut work = |body: &'static str| {
        runtime.block_on(async {
            producer.send(body).await?.await?;
            let delivery = tokio::time::timeout(DEADLINE, consumer.next()).await??.context("expected a delivery")?;
            assert_eq!(delivery.message.body, body);
            delivery.ack().await?;
            let poll = async { polled.receive().wait(Duration::from_secs(20)).await };
            let (received, _) = tokio::try_join!(poll, async { polled.send(body).await })?;
            let [delivery] = &received.deliveries[..] else { anyhow::bail!("expected one delivery, but {received:?}") };
            client.commit().ack(delivery).send().await?;
            anyhow::Ok(())
        })
    };
    work("at first")?;
    let backup = cluster.beside("backup").display().to_string();
    rail(&cluster, at, &["backup", "create", "--to", &backup])?;
    let verified = Command::new(server::rail()?).args(["backup", "verify", &backup]).output()?;
    ensure!(verified.status.success(), "expected a whole backup, but {verified:?}");
    rail(&cluster, at, &["queue", "pause", "polled", "--reason", "a test"])?;
    rail(&cluster, at, &["queue", "resume", "polled"])?;
    rail(&cluster, at, &["singleton", "ls"])?;

    let leader = cluster.leader()?.at;
    let third = (0..3).find(|node| ![at, leader].contains(node)).context("expected three nodes")?;
    rail(&cluster, at, &["cluster", "transfer-leader", &cluster.node(third)?.name])?;
    work("after a transfer")?;
    cluster.node_mut(third)?.server.stop()?;
    work("after the leader has stopped")
}
