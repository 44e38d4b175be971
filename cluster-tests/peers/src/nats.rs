//! NATS JetStream: a stream with three replicas, and a pull consumer on a work queue.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{Config, RetentionPolicy, StorageType};
use bytes::Bytes;
use futures::stream::ReadyChunks;
use futures::{FutureExt as _, StreamExt as _};
use tempfile::TempDir;
use ticketrail_bench::{Answer, Consumer, Producer, WAIT, age};
use tokio::time::timeout;

use crate::broker::{Broker, NODES, QUEUE, WINDOW};
use crate::deadline::until_ok;
use crate::process::{Process, free_ports};

/// The name of the durable consumer that all connections share.
const WORKERS: &str = "workers";

/// A cluster.
pub(crate) struct Nats {
    urls: Vec<String>,
    nodes: Vec<Process>,
    _dir: TempDir,
}

impl Nats {
    /// Starts the nodes with their data in `dir`, and creates the stream. If it `syncs`, it does so before each confirm.
    pub(crate) async fn start(dir: TempDir, program: &Path, syncs: bool) -> anyhow::Result<Self> {
        let ports = free_ports(2 * NODES)?;
        let (clients, peers) = ports.split_at(NODES);
        let mut nodes = Vec::new();
        for (number, (client, peer)) in clients.iter().zip(peers).enumerate() {
            let home = dir.path().join(format!("nats-{number}"));
            std::fs::create_dir(&home)?;
            let file = home.join("nats.conf");
            std::fs::write(&file, config(number, *client, *peer, peers, &home.join("data"), syncs))?;
            let mut command = Command::new(program);
            command.arg("--config").arg(&file);
            nodes.push(Process::start(command, &home.join("log"))?);
        }
        let urls: Vec<String> = clients.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
        until_ok("a stream with all its replicas", async || {
            for node in &mut nodes {
                node.check()?;
            }
            make_stream(&urls[0]).await
        })
        .await?;
        Ok(Self { urls, nodes, _dir: dir })
    }

    /// Opens a connection. Connections go to the nodes in turn.
    async fn connect(&self, number: usize) -> anyhow::Result<jetstream::Context> {
        let url = &self.urls[number % self.urls.len()];
        Ok(jetstream::new(async_nats::connect(url).await.with_context(|| format!("connect to {url}"))?))
    }
}

impl Broker for Nats {
    type Producer = Publisher;
    type Consumer = Puller;

    fn nodes(&mut self) -> &mut [Process] {
        &mut self.nodes
    }

    async fn leader(&self) -> anyhow::Result<usize> {
        Ok(make_stream(&self.urls[0]).await?.trim_start_matches('n').parse()?)
    }

    async fn producer(&self, number: usize) -> anyhow::Result<Publisher> {
        Ok(Publisher(self.connect(number).await?))
    }

    async fn consumer(&self, number: usize) -> anyhow::Result<Puller> {
        let context = self.connect(number).await?;
        // The consumer has a leader of its own, which may not be elected yet after a kill.
        let consumer: PullConsumer =
            until_ok("the consumer", async || Ok(context.get_consumer_from_stream(WORKERS, QUEUE).await?)).await?;
        Ok(Puller(consumer.stream().max_messages_per_batch(WINDOW).messages().await?.ready_chunks(WINDOW)))
    }
}

/// The configuration of a node.
fn config(number: usize, client: u16, peer: u16, peers: &[u16], data: &Path, syncs: bool) -> String {
    let sync = if syncs { " sync_interval: always," } else { "" };
    let routes: Vec<String> = peers.iter().map(|port| format!("nats://127.0.0.1:{port}")).collect();
    format!(
        "server_name: n{number}\nlisten: 127.0.0.1:{client}\n\
         jetstream {{ store_dir: {data:?},{sync} max_file_store: 20GB }}\n\
         cluster {{ name: peers, listen: 127.0.0.1:{peer}, routes: [{}] }}\n",
        routes.join(", ")
    )
}

/// Creates the stream and its consumer, and returns the leader's name. Fails until all replicas exist and have caught up.
async fn make_stream(url: &str) -> anyhow::Result<String> {
    let context = jetstream::new(async_nats::connect(url).await?);
    let config = Config {
        name: QUEUE.to_owned(),
        subjects: vec![QUEUE.to_owned()],
        retention: RetentionPolicy::WorkQueue,
        storage: StorageType::File,
        num_replicas: NODES,
        ..Config::default()
    };
    let mut stream = context.get_or_create_stream(config).await?;
    let config = pull::Config {
        durable_name: Some(WORKERS.to_owned()),
        ack_policy: AckPolicy::Explicit,
        ack_wait: Duration::from_secs(60),
        // This is more than all connections have at one time, so the limit never slows them down.
        max_ack_pending: 20_000,
        ..pull::Config::default()
    };
    stream.get_or_create_consumer(WORKERS, config).await?;
    let cluster = stream.info().await?.cluster.clone().context("expected a stream in a cluster")?;
    let current = cluster.replicas.iter().filter(|replica| replica.current).count();
    ensure!(current == NODES - 1, "expected {NODES} replicas, but {cluster:?}");
    cluster.leader.context("expected a leader")
}

/// A connection for publishing.
pub(crate) struct Publisher(jetstream::Context);

impl Producer for Publisher {
    fn window(&self) -> usize {
        WINDOW
    }

    async fn send(&mut self, bodies: Vec<Bytes>) -> anyhow::Result<Answer> {
        let mut confirms = Vec::with_capacity(bodies.len());
        for body in bodies {
            confirms.push(self.0.publish(QUEUE, body).await?.into_future());
        }
        Ok(async { Ok(futures::future::try_join_all(confirms).await.map(|_| Vec::new())?) }.boxed())
    }
}

/// A connection for pulling.
pub(crate) struct Puller(ReadyChunks<pull::Stream>);

impl Consumer for Puller {
    fn window(&self) -> usize {
        WINDOW
    }

    /// NATS does not answer these acks.
    async fn receive(&mut self) -> anyhow::Result<(Vec<Duration>, Answer)> {
        let mut ages = Vec::new();
        for message in timeout(WAIT, self.0.next()).await.unwrap_or(Some(Vec::new())).context("the stream has ended")? {
            let message = message?;
            ages.push(age(&message.payload));
            message.ack().await.map_err(anyhow::Error::from_boxed)?;
        }
        Ok((ages, async { Ok(Vec::new()) }.boxed()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_ports_and_syncs_always() {
        let text = config(1, 4_001, 5_001, &[5_000, 5_001, 5_002], "/d".as_ref(), true);
        for part in [
            "server_name: n1\n",
            "\nlisten: 127.0.0.1:4001\n",
            "store_dir: \"/d\", sync_interval: always",
            "listen: 127.0.0.1:5001, routes: [nats://127.0.0.1:5000, nats://127.0.0.1:5001, nats://127.0.0.1:5002]",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}
