//! RabbitMQ: a quorum queue with three members, publisher confirms and manual acks.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures::stream::ReadyChunks;
use futures::{FutureExt as _, StreamExt as _};
use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection};
use tempfile::TempDir;
use ticketrail_bench::{Answer, Consumer, Producer, WAIT, age};
use ticketrail_poll::DEADLINE;
use tokio::time::timeout;

use crate::broker::{Broker, NODES, QUEUE, WINDOW};
use crate::deadline::{self, until_ok, within};
use crate::process::{Process, free_ports};

/// Where Debian's package has the programs. Those in `/usr/sbin` change to another user.
const PROGRAMS: &str = "/usr/lib/rabbitmq/bin";
/// AMQP's delivery mode of a message that is to be stored.
const PERSISTENT: u8 = 2;

/// A cluster.
pub(crate) struct RabbitMq {
    ports: Vec<u16>,
    nodes: Vec<Process>,
    /// Erlang's name service and its port. Without one of ours, RabbitMQ would leave one behind.
    epmd: (Process, u16),
    dir: TempDir,
}

impl RabbitMq {
    /// Starts the nodes with their data in `dir`, and creates the queue.
    pub(crate) async fn start(dir: TempDir) -> anyhow::Result<Self> {
        ensure!(
            Path::new(PROGRAMS).is_dir(),
            "expected RabbitMQ in {PROGRAMS}, but it is missing: `apt-get install rabbitmq-server`, or leave it out of --sides"
        );
        let ports = free_ports(2 * NODES + 1)?;
        let mut epmd = Command::new("epmd");
        epmd.args(["-address", "127.0.0.1", "-port", &ports[2 * NODES].to_string()]);
        let epmd = (Process::start(epmd, &dir.path().join("epmd.log"))?, ports[2 * NODES]);
        let config = "cluster_formation.peer_discovery_backend = classic_config\n\
                      cluster_formation.classic_config.nodes.1 = n0@localhost\n\
                      cluster_formation.classic_config.nodes.2 = n1@localhost\n\
                      cluster_formation.classic_config.nodes.3 = n2@localhost\n\
                      cluster_formation.discovery_retry_limit = 1\n";
        std::fs::write(dir.path().join("rabbitmq.conf"), config)?;
        let mut cluster = Self { ports, nodes: Vec::new(), epmd, dir };
        for number in 0..NODES {
            let log = cluster.dir.path().join(format!("n{number}.log"));
            cluster.nodes.push(Process::start(cluster.command("rabbitmq-server", number), &log)?);
            until_ok("a node of RabbitMQ", async || {
                cluster.nodes[number].check()?;
                cluster.connect(number).await
            })
            .await?;
        }
        let mut quorum = FieldTable::default();
        quorum.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        within(deadline::START, "a quorum queue", async {
            let link = cluster.connect(0).await?;
            Ok(link.channel.queue_declare(QUEUE.into(), QueueDeclareOptions::durable(), quorum).await?)
        })
        .await?;
        until_ok("a queue with all its members", async || cluster.leader().await).await?;
        Ok(cluster)
    }

    fn command(&self, program: &str, node: usize) -> Command {
        let (mut command, dir) = (Command::new(Path::new(PROGRAMS).join(program)), self.dir.path());
        command
            .current_dir(dir)
            .envs(["HOME", "RABBITMQ_MNESIA_BASE", "RABBITMQ_LOG_BASE"].map(|name| (name, dir)))
            .env("RABBITMQ_CONFIG_FILE", dir.join("rabbitmq.conf"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", dir.join("plugins"))
            .env("RABBITMQ_NODENAME", format!("n{node}@localhost"))
            .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
            .env("RABBITMQ_NODE_PORT", self.ports[node].to_string())
            .env("RABBITMQ_DIST_PORT", self.ports[NODES + node].to_string())
            .env("ERL_EPMD_PORT", self.epmd.1.to_string())
            .env("ERL_FLAGS", "-kernel inet_dist_use_interface {127,0,0,1}")
            // Then the script becomes the server, so that a kill reaches the server.
            .env("RUNNING_UNDER_SYSTEMD", "true");
        command
    }

    async fn connect(&self, number: usize) -> anyhow::Result<Link> {
        let url = format!("amqp://127.0.0.1:{}/%2f", self.ports[number % NODES]);
        let connection = Connection::connect(&url, Default::default()).await?;
        Ok(Link { channel: connection.create_channel().await?, _connection: connection })
    }
}

impl Broker for RabbitMq {
    type Producer = Link;
    type Consumer = Subscriber;

    fn nodes(&mut self) -> &mut [Process] {
        &mut self.nodes
    }

    async fn leader(&self) -> anyhow::Result<usize> {
        let mut status = self.command("rabbitmq-queues", 0);
        status.args(["quorum_status", QUEUE]);
        let table = deadline::output(DEADLINE, status).await?;
        ensure!(table.matches("follower").count() == NODES - 1, "expected {NODES} members, but got {table}");
        let leader = table.lines().find(|line| line.contains("leader")).unwrap_or_default();
        (0..NODES).find(|node| leader.contains(&format!("n{node}@"))).context("expected a leader")
    }

    async fn producer(&self, number: usize) -> anyhow::Result<Link> {
        let link = self.connect(number).await?;
        link.channel.confirm_select(Default::default()).await?;
        Ok(link)
    }

    async fn consumer(&self, number: usize) -> anyhow::Result<Subscriber> {
        let link = self.connect(number).await?;
        link.channel.basic_qos(WINDOW.try_into()?, Default::default()).await?;
        let deliveries =
            link.channel.basic_consume(QUEUE.into(), "".into(), Default::default(), Default::default()).await?;
        Ok(Subscriber { deliveries: deliveries.ready_chunks(WINDOW), _link: link })
    }
}

/// A connection with one channel.
pub(crate) struct Link {
    channel: Channel,
    _connection: Connection,
}

impl Producer for Link {
    fn window(&self) -> usize {
        WINDOW
    }

    async fn send(&mut self, bodies: Vec<Bytes>) -> anyhow::Result<Answer> {
        let mut confirms = Vec::with_capacity(bodies.len());
        for body in bodies {
            let stored = BasicProperties::default().with_delivery_mode(PERSISTENT);
            confirms
                .push(self.channel.basic_publish("".into(), QUEUE.into(), Default::default(), &body, stored).await?);
        }
        let confirms = futures::future::try_join_all(confirms);
        Ok(async {
            Ok(confirms.await?.iter().filter(|confirm| !confirm.is_ack()).map(|_| anyhow::anyhow!("a nack")).collect())
        }
        .boxed())
    }
}

/// A connection for receiving.
pub(crate) struct Subscriber {
    deliveries: ReadyChunks<lapin::Consumer>,
    _link: Link,
}

impl Consumer for Subscriber {
    fn window(&self) -> usize {
        WINDOW
    }

    /// One ack settles the whole batch. AMQP does not answer it.
    async fn receive(&mut self) -> anyhow::Result<(Vec<Duration>, Answer)> {
        let came = timeout(WAIT, self.deliveries.next())
            .await
            .unwrap_or(Some(Vec::new()))
            .context("the consumer has ended")?;
        let deliveries = came.into_iter().collect::<Result<Vec<_>, _>>()?;
        let ages = deliveries.iter().map(|delivery| age(&delivery.data)).collect();
        if let Some(last) = deliveries.last() {
            last.ack(lapin::options::BasicAckOptions { multiple: true }).await?;
        }
        Ok((ages, async { Ok(Vec::new()) }.boxed()))
    }
}
