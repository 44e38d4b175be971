//! A planned switchover under load, and the way back. The clients know the addresses of both clusters, and never restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, Queue};
use ticketrail_cluster_tests::archive::{Archive, json};
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_proto::v1;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use tokio::runtime::Runtime;

use crate::turns;

/// One in each Raft group.
const NAMESPACES: [&str; 2] = ["shop", "depot@2"];
/// Calls and leases outlast a switchover, however busy the machine is.
const PATIENCE: Duration = Duration::from_secs(300);

/// Sends the numbers from 0 on to a queue of its own.
struct Sender {
    queue: Queue,
    acknowledged: AtomicU64,
    stop: AtomicBool,
}

impl Sender {
    async fn run(self: Arc<Self>, streams: bool) -> anyhow::Result<()> {
        let producer = streams.then(|| self.queue.producer());
        while !self.stop.load(Ordering::SeqCst) {
            let body = self.count().to_string();
            match &producer {
                Some(producer) => drop(producer.send(body).await?.await?),
                None => drop(self.queue.send(body).await?),
            }
            self.acknowledged.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    }

    fn count(&self) -> u64 {
        self.acknowledged.load(Ordering::SeqCst)
    }

    /// The queue must hold each acknowledged number once, and nothing else.
    async fn check(&self) -> anyhow::Result<()> {
        let mut next = 0;
        loop {
            let deliveries = self.queue.receive().max(100).wait(Duration::ZERO).lease(PATIENCE).await?.deliveries;
            if deliveries.is_empty() {
                ensure!(next == self.count(), "expected {} messages, but got {next}", self.count());
                return Ok(());
            }
            for delivery in deliveries {
                ensure!(
                    delivery.message.body == next.to_string(),
                    "expected {next}, but got {:?}",
                    delivery.message.body
                );
                next += 1;
            }
        }
    }
}

fn until_all_send(cluster: &Cluster, senders: &[Arc<Sender>]) -> anyhow::Result<()> {
    senders.iter().try_for_each(|sender| {
        let wanted = sender.count() + 20;
        cluster.until("more messages", |_| Ok((sender.count() >= wanted).then_some(())))
    })
}

/// Each node must be ready, and refuse changes in each Raft group because of the seal.
fn check_sealed(cluster: &Cluster, runtime: &Runtime) -> anyhow::Result<()> {
    for (node, namespace) in cluster.nodes.iter().flat_map(|node| NAMESPACES.map(|namespace| (node, namespace))) {
        let messages = vec![v1::NewMessage::default()];
        let request =
            v1::EnqueueRequest { namespace: namespace.into(), queue: "late".into(), messages, ..Default::default() };
        let mut client = runtime.block_on(QueueServiceClient::connect(node.server.url()))?;
        cluster.until("a refusal", |_| {
            let refusal =
                runtime.block_on(client.enqueue(request.clone())).err().context("a sealed node took a message")?;
            Ok((refusal.message().contains("sealed") && node.readiness().0).then_some(()))
        })?;
    }
    Ok(())
}

/// Follows the how-to, and leaves `old` running.
fn switch(archive: &Archive, old: &Cluster, new: &mut Cluster) -> anyhow::Result<()> {
    let (id, data) = (old.node(0)?.cluster().context("expected an id")?, new.node(0)?.server.data_dir());
    let archiver = archive.archiver(&old.addresses(), old.beside("archiver.log"))?;
    old.until("a base", |_| Ok(archiver.log().contains("took the base").then_some(())))?;
    let hand_over = |flags: &[&str]| {
        json(archive.command("hand-over")?.args(["--address", &old.addresses().join(",")]).args(flags))
    };
    // The work between a cancelled hand-over and the next must arrive too.
    for flags in [&[][..], &["--cancel"], &[]] {
        hand_over(flags)?;
    }
    json(archive.command("promote")?.args(["--cluster-id", &id, "--data-dir"]).arg(data))?;
    ensure!(hand_over(&["--cancel"]).is_err_and(|error| error.to_string().contains("was promoted")));
    new.restart(0)?;
    new.start_all()?;
    new.until("three voters", |new| Ok(new.nodes.iter().all(|node| node.readiness().0).then_some(())))?;
    archiver.stop()
}

#[test]
#[ignore = "needs a minute or more"]
fn a_switchover_under_load_loses_and_doubles_nothing_in_either_direction() -> anyhow::Result<()> {
    let _turn = turns::together();
    let (mut east, mut west, runtime) = (Cluster::start(&[])?, Cluster::of(3, &[])?, Runtime::new()?);
    let archive = Archive::in_folder(&east.beside("archive"))?;
    let addresses = [east.addresses(), west.addresses()].concat();
    let connect =
        || runtime.block_on(async { Client::builder().addresses(addresses.clone()).timeout(PATIENCE).connect() });
    let (worker, idle) = (connect()?, connect()?);
    let leased = runtime.block_on(async {
        worker.admin().add_raft_group(2).await?;
        worker.queue("slow").send("roast").await?;
        worker.queue("slow").receive().wait(Duration::from_secs(20)).lease(PATIENCE).await
    })?;
    let waiting = runtime.spawn(async move {
        while idle.queue("rare").receive().wait(Duration::from_secs(20)).await?.deliveries.is_empty() {}
        anyhow::Ok(())
    });
    let (mut senders, mut tasks) = (Vec::new(), Vec::new());
    for (namespace, name) in NAMESPACES.into_iter().flat_map(|namespace| [(namespace, "calls"), (namespace, "stream")])
    {
        let queue = connect()?.in_namespace(namespace).queue(name);
        let sender = Arc::new(Sender { queue, acknowledged: AtomicU64::new(0), stop: AtomicBool::new(false) });
        tasks.push(runtime.spawn(sender.clone().run(name == "stream")));
        senders.push(sender);
    }
    until_all_send(&east, &senders)?;

    switch(&archive, &east, &mut west)?;
    until_all_send(&west, &senders)?;
    runtime.block_on(async {
        leased.deliveries.into_iter().next().context("expected a delivery")?.ack().await?;
        worker.queue("rare").send("truffle").await.map(drop).context("send to the successor")
    })?;
    west.until("the idle worker", |_| Ok(waiting.is_finished().then_some(())))?;
    runtime.block_on(waiting)??;
    check_sealed(&east, &runtime)?;
    east.kill_all()?;
    east.start_all()?;
    check_sealed(&east, &runtime)?;

    east.kill_all()?;
    east.nodes.iter().try_for_each(|node| node.wipe())?;
    switch(&archive, &west, &mut east)?;
    until_all_send(&east, &senders)?;
    check_sealed(&west, &runtime)?;
    senders.iter().for_each(|sender| sender.stop.store(true, Ordering::SeqCst));
    for (sender, task) in senders.iter().zip(tasks) {
        runtime.block_on(task)??;
        runtime.block_on(sender.check())?;
    }
    Ok(())
}
