//! One side of a comparison: three nodes with one queue, and the account of all its messages.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::ensure;
use ticketrail_bench::sdk::{KEY_HEADER, Keys};
use ticketrail_bench::{Figures, Load};
use ticketrail_client::{Client, Queue, QueueConfig, QueueCounters};
use ticketrail_poll::pass_async;
use tokio::time::{Instant, timeout};

use crate::args::Args;
use crate::broker::{Broker as _, CLIENTS, NODES, QUEUE};
use crate::rail::Rail;

/// How often the nodes' memory and processor time are read.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The nodes are idle if together they use less than this share of a core.
const IDLE: f64 = 0.2;
/// The longest wait for idle nodes.
const PATIENCE: Duration = Duration::from_secs(30);

/// A cluster, and what its clients were told.
pub(crate) struct Cluster {
    pub(crate) name: String,
    pub(crate) rail: Rail,
    client: Client,
    size: usize,
    sent: u64,
    acked: u64,
    /// The most anonymous memory that a node had under a load, in MiB.
    pub(crate) peak_mib: f64,
}

impl Cluster {
    /// Starts `program` with a queue without keys. Its messages have the header too, so that all sides carry the same bytes.
    pub(crate) async fn plain(name: &str, program: &Path, args: &Args) -> anyhow::Result<Self> {
        let mut rail = Rail::start(args.new_dir()?, program, NODES).await?;
        rail.keys = Some(Keys::new(args.keys));
        let client = rail.connect(0).await?;
        Ok(Self { name: name.to_owned(), rail, client, size: args.size, sent: 0, acked: 0, peak_mib: 0.0 })
    }

    /// Starts a cluster whose queue has keys, and whose producers use so many of them in turn.
    pub(crate) async fn keyed(name: &str, keys: u64, args: &Args) -> anyhow::Result<Self> {
        let mut cluster = Self::plain(name, &args.rail, args).await?;
        cluster.rail.keys = Some(Keys::new(keys));
        let keyed = QueueConfig::default().key_by(format!("header:{KEY_HEADER}"));
        cluster.client.admin().update_queue(QUEUE, keyed).await?;
        Ok(cluster)
    }

    /// Its queue, on a new connection.
    pub(crate) async fn queue(&self) -> anyhow::Result<Queue> {
        Ok(self.rail.connect(0).await?.queue(QUEUE))
    }

    /// How many messages were confirmed and not acked.
    pub(crate) fn depth(&self) -> u64 {
        self.sent.saturating_sub(self.acked)
    }

    /// Sends messages until the queue has `depth` of them. Returns how many it sent in a second.
    pub(crate) async fn fill(&mut self, depth: u64) -> anyhow::Result<f64> {
        let missing = depth.saturating_sub(self.depth());
        if missing == 0 {
            return Ok(f64::NAN);
        }
        let sent = self.run(Load::of_messages(self.size, missing), CLIENTS, 0).await?.enqueue;
        Ok(sent.per_second())
    }

    /// Receives and acks all messages. Returns how many in a second.
    pub(crate) async fn drain(&mut self) -> anyhow::Result<f64> {
        let acked = self.run(Load::of_messages(self.size, self.depth()), 0, CLIENTS).await?.ack;
        ensure!(self.depth() == 0, "expected to drain {}, but {} messages are left", self.name, self.depth());
        Ok(acked.per_second())
    }

    /// Runs a load, accounts for its messages, and waits until the nodes are idle.
    pub(crate) async fn run(&mut self, load: Load, producers: usize, consumers: usize) -> anyhow::Result<Figures> {
        let figures = {
            let mut running = pin!(self.rail.run(load, producers, consumers));
            loop {
                let ended = timeout(LOOK_EVERY, &mut running).await;
                self.peak_mib = self.peak_mib.max(self.rail.usage()?.memory_mib);
                if let Ok(figures) = ended {
                    break figures?;
                }
            }
        };
        self.account(figures.enqueue.messages, figures.ack.messages).await?;
        self.rest().await?;
        Ok(figures)
    }

    /// Adds confirmed sends and acks to the account. Fails unless the queue has exactly the rest.
    pub(crate) async fn account(&mut self, sent: u64, acked: u64) -> anyhow::Result<()> {
        (self.sent, self.acked) = (self.sent + sent, self.acked + acked);
        let counters = self.counters().await?;
        let (told, counted) =
            ([self.sent, self.acked, self.depth()], [counters.enqueued, counters.acked, counters.depth()]);
        ensure!(
            told == counted && self.acked <= self.sent,
            "expected {} to count {told:?} messages as enqueued, acked and left, but it has {counters:?}",
            self.name
        );
        Ok(())
    }

    /// Fails unless so many keys have messages. `None`: unless the queue is a plain one.
    pub(crate) async fn expect_keys(&self, expected: Option<u64>) -> anyhow::Result<()> {
        let keys = self.counters().await?.keys.map(|stats| stats.keys);
        ensure!(keys == expected, "expected {expected:?} keys with messages in {}, but it has {keys:?}", self.name);
        Ok(())
    }

    async fn counters(&self) -> anyhow::Result<QueueCounters> {
        Ok(self.client.admin().queue(QUEUE).await?.stats)
    }

    /// Waits for the end of flushes and compactions. They would count against the next side.
    async fn rest(&mut self) -> anyhow::Result<()> {
        let (begun, mut before) = (Instant::now(), self.rail.usage()?);
        while begun.elapsed() < PATIENCE {
            pass_async(LOOK_EVERY).await;
            let now = self.rail.usage()?;
            self.peak_mib = self.peak_mib.max(now.memory_mib);
            if now.cpu_seconds - before.cpu_seconds < IDLE * LOOK_EVERY.as_secs_f64() {
                return Ok(());
            }
            before = now;
        }
        eprintln!("{} is still busy after {PATIENCE:?}: expect that in the next figures", self.name);
        Ok(())
    }
}
