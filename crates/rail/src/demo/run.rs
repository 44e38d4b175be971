//! The course of the demo: starts all processes, causes the faults, waits for the end, and audits the ledgers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use ticketrail_client::{Client, Error, MessageInfo, QueueConfig, Reason};
use ticketrail_demo::board::Board;
use ticketrail_demo::child::{self, Process};
use ticketrail_demo::course::{Course, Stuck};
use ticketrail_demo::ledger;
use ticketrail_demo::nodes::Nodes;
use ticketrail_demo::orders::{Order, orders};

use super::audit::{self, Books, Evidence};
use super::faults::{Faults, SCRIPT};
use super::producer::HURRY;
use super::report::Report;
use super::stage::Stage;
use super::tally::{STATES, Tally};
use super::worker::LEASE;
use crate::commands::msg::{State, looked_at_some};
use crate::exit::Exit;

const PRODUCERS: usize = 2;
/// How much log the nodes keep for a node that comes back. It is little, so that a node that is away for a while needs
/// a snapshot.
const RETENTION_BYTES: &str = "4 MiB";
/// Workers at each stage.
const WORKERS: usize = 2;
/// How often the ledgers are read.
const READ_EVERY: Duration = Duration::from_millis(20);
/// If no order has made progress for this time, the run ends.
const STUCK_AFTER: Duration = Duration::from_secs(45);
/// The longest backoff of a failed order. The queues' default of ten minutes would take longer than the run.
const BACKOFF_CAP: Duration = Duration::from_secs(5);
/// How long the nodes may take to apply the same entries after the last change.
const LEVEL_WITHIN: Duration = Duration::from_secs(15);

/// The settings of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    /// Orders to send.
    pub(crate) orders: usize,
    /// Orders a second; 0: as fast as possible.
    pub(crate) rate: u32,
    /// How long the nodes keep log for a node that is away.
    pub(crate) retention: Duration,
}

/// A run of the demo.
#[derive(Debug)]
pub(crate) struct Run {
    dir: PathBuf,
    pub(super) settings: Settings,
    pub(super) orders: Vec<Order>,
    pub(super) board: Board,
    pub(super) tally: Tally,
    pub(super) nodes: Nodes,
    producers: Vec<Process>,
    pub(super) workers: Vec<Worker>,
    workers_started: usize,
    pub(super) faults: Faults,
    /// Faults without effect.
    pub(super) invalid: Vec<String>,
    /// What went wrong, apart from the orders.
    pub(super) findings: Vec<String>,
}

/// A worker process.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(super) stage: Stage,
    pub(super) name: String,
    pub(super) process: Process,
}

impl Course for Run {
    fn nodes(&mut self) -> &mut Nodes {
        &mut self.nodes
    }

    fn accepted_after(&self, ns: u64) -> bool {
        self.tally.acknowledged_after(ns)
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        tokio::time::sleep(READ_EVERY).await;
        self.tally.read()?;
        self.board.show(&self.tally.counts());
        self.nodes.check()?;
        for worker in &mut self.workers {
            if let Some(status) = worker.process.ended()? {
                bail!("expected {} to work, but it ended with {status}; see its log", worker.name);
            }
        }
        Ok(())
    }
}

impl Run {
    /// Starts the nodes of a run in `dir`.
    pub(crate) fn new(dir: &Path, settings: Settings) -> anyhow::Result<Self> {
        let orders = orders(settings.orders)?;
        let retention_age = format!("{}ms", settings.retention.as_millis());
        let log = ["--log-retention-bytes", RETENTION_BYTES, "--log-retention-age", &retention_age];
        Ok(Self {
            dir: dir.to_owned(),
            settings,
            board: Board::new(orders.len(), &STATES),
            tally: Tally::new(orders.len()),
            orders,
            nodes: Nodes::launch(&std::env::current_exe()?, dir, &log)?,
            producers: Vec::new(),
            workers: Vec::new(),
            workers_started: 0,
            faults: Faults::default(),
            invalid: Vec::new(),
            findings: Vec::new(),
        })
    }

    /// Runs the demo. If this fails or is dropped, its processes go on until [`Run::end`] kills them.
    pub(crate) async fn play(&mut self) -> anyhow::Result<Report> {
        let started = Instant::now();
        self.start().await?;
        for (percent, fault) in SCRIPT {
            self.wait_for_percent(percent).await?;
            self.strike(fault).await?;
        }
        // All faults are over, so the producers may send the last orders at full speed.
        for producer in &mut self.producers {
            // This fails if the producer has sent all its orders and ended.
            let _ = producer.tell(HURRY).await;
        }
        self.wait_for_producers().await?;
        self.wait_for_the_end().await?;
        self.watch_for_late_deliveries().await?;
        self.stop_workers().await?;
        self.wait_for_level().await?;
        let books = self.look().await?;
        let unordered = self.nodes.stop().await;
        self.findings.extend(unordered);
        self.tally.read()?;
        self.board.show(&self.tally.counts());
        self.board.finish();
        self.report(books, started)
    }

    /// Kills all remaining processes.
    pub(crate) async fn end(&mut self) {
        let workers = self.workers.iter_mut().map(|worker| &mut worker.process);
        for process in self.producers.iter_mut().chain(workers) {
            // This fails only if the process has ended.
            let _ = process.kill_9().await;
        }
        self.nodes.end().await;
    }

    fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::builder().addresses(self.nodes.addresses()).connect()?)
    }

    async fn start(&mut self) -> anyhow::Result<()> {
        self.nodes.serve(&self.board).await?;
        let addresses = self.nodes.addresses();
        let admin = self.client()?.admin();
        for stage in Stage::ALL {
            let settings = QueueConfig::default().lease(LEASE).backoff_cap(BACKOFF_CAP);
            admin.create_queue(stage.queue(), settings).await.context("making the queues")?;
            for _ in 0..WORKERS {
                self.start_worker(stage)?;
            }
        }
        for number in 0..PRODUCERS {
            let ledger = self.dir.join(format!("producer-{number}.jsonl"));
            self.tally.follow_producer(&ledger);
            let log = child::log(&self.dir.join(format!("producer-{number}.log")))?;
            let told = [
                ("--addresses", addresses.join(",")),
                ("--ledger", path_text(&ledger)?),
                ("--orders", self.orders.len().to_string()),
                ("--number", number.to_string()),
                ("--producers", PRODUCERS.to_string()),
                ("--rate", self.settings.rate.to_string()),
            ];
            self.producers.push(child::start(&std::env::current_exe()?, args("demo-producer", told), log)?);
        }
        let (orders, producers) = (self.orders.len(), PRODUCERS);
        let pipeline = Stage::ALL.map(Stage::queue).join(" → ");
        self.board
            .event(format_args!("{producers} producers send {orders} orders: {pipeline}, {WORKERS} workers at each"));
        Ok(())
    }

    pub(super) fn start_worker(&mut self, stage: Stage) -> anyhow::Result<()> {
        self.workers_started += 1;
        let name = format!("{stage}-worker-{}", self.workers_started);
        let ledger = self.dir.join(format!("{name}.jsonl"));
        self.tally.follow_worker(stage, &ledger);
        let log = child::log(&self.dir.join(format!("{name}.log")))?;
        let told = [
            ("--addresses", self.nodes.addresses().join(",")),
            ("--stage", stage.queue().to_owned()),
            ("--ledger", path_text(&ledger)?),
            ("--charges", path_text(&self.charges())?),
            ("--name", name.clone()),
        ];
        let process = child::start(&std::env::current_exe()?, args("demo-worker", told), log)?;
        self.workers.push(Worker { stage, name, process });
        Ok(())
    }

    fn charges(&self) -> PathBuf {
        self.dir.join("charges.jsonl")
    }

    async fn wait_for_percent(&mut self, percent: usize) -> anyhow::Result<()> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        while self.tally.acknowledged() * 100 < self.orders.len() * percent {
            self.tick().await?;
            stuck.check(self.tally.acknowledged())?;
        }
        Ok(())
    }

    async fn wait_for_producers(&mut self) -> anyhow::Result<()> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        for number in 0..self.producers.len() {
            loop {
                self.tick().await?;
                stuck.check(self.tally.acknowledged())?;
                let Some(producer) = self.producers.get_mut(number) else { break };
                let Some(status) = producer.ended()? else { continue };
                if status.code() == Some(i32::from(Exit::Usage.code())) {
                    self.invalid.push(format!("producer {number} could not cut its connections to effect"));
                } else if !status.success() {
                    bail!("expected producer {number} to send its orders, but it ended with {status}; see its log");
                }
                break;
            }
        }
        Ok(())
    }

    /// Waits until each order has passed all stages or is dead-lettered, or until no order makes progress.
    async fn wait_for_the_end(&mut self) -> anyhow::Result<()> {
        let mut stuck = Stuck::after(STUCK_AFTER);
        while !self.tally.all_ended() {
            self.tick().await?;
            if stuck.check(self.tally.counts().iter().sum()).is_err() {
                self.board.event(format_args!("no order has come on for {STUCK_AFTER:?}: giving up"));
                return Ok(());
            }
        }
        Ok(())
    }

    /// Waits for the length of one more lease. If an order were still leased, it would be delivered again in that time.
    async fn watch_for_late_deliveries(&mut self) -> anyhow::Result<()> {
        self.board.event(format_args!("all orders ended; watching one more lease, {LEASE:?}, for late deliveries"));
        let until = Instant::now() + LEASE + Duration::from_millis(500);
        while Instant::now() < until {
            self.tick().await?;
        }
        Ok(())
    }

    async fn stop_workers(&mut self) -> anyhow::Result<()> {
        for worker in &mut self.workers {
            drop(worker.process.stdin.take());
        }
        for worker in &mut self.workers {
            let ended = tokio::time::timeout(LEASE, worker.process.wait()).await;
            let status = ended.with_context(|| format!("{} did not end", worker.name))??;
            if !status.success() {
                bail!("expected {} to exit cleanly, but it ended with {status}; see its log", worker.name);
            }
        }
        self.workers.clear();
        Ok(())
    }

    /// Waits until all nodes have applied the same last entry. If they do not, that is a finding.
    async fn wait_for_level(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + LEVEL_WITHIN;
        loop {
            let (running, told) = (self.nodes.running(), self.nodes.ask().await);
            let last = told.iter().map(|(_, figures)| figures.last_log).max();
            if told.len() == running && told.iter().all(|(_, figures)| Some(figures.applied) == last) {
                return Ok(());
            }
            if Instant::now() > deadline {
                self.findings.push(format!("the nodes do not have the same entries {LEVEL_WITHIN:?} after the end"));
                return Ok(());
            }
            self.tick().await?;
        }
    }

    /// Reads the state of each stage from the cluster: its counters and its dead letters.
    async fn look(&mut self) -> anyhow::Result<BTreeMap<Stage, Books>> {
        let client = self.client()?;
        let mut books = BTreeMap::new();
        for stage in Stage::ALL {
            let stats = client.admin().queue(stage.queue()).await?.stats;
            let dead_letters = dead_letters(&client, stage, self.orders.len() + 1).await?;
            let (depth, enqueued, acked) = (stats.depth(), stats.enqueued, stats.acked);
            books.insert(stage, Books { dead_letters, depth, enqueued, acked });
        }
        Ok(books)
    }

    fn report(&mut self, books: BTreeMap<Stage, Books>, started: Instant) -> anyhow::Result<Report> {
        let undelivered = self.faults.victims.iter().filter(|victim| {
            let again = self.tally.redelivered(&victim.message, victim.receive_count);
            !again
        });
        let undelivered: Vec<String> = undelivered
            .map(|victim| format!("{} was never delivered again after its worker was killed", victim.order))
            .collect();
        let evidence = Evidence {
            orders: std::mem::take(&mut self.orders),
            producers: std::mem::take(&mut self.tally.producer_lines),
            workers: std::mem::take(&mut self.tally.worker_lines),
            charges: ledger::read_all(&self.charges())?,
            books,
        };
        let mut audit = audit::audit(&evidence);
        audit.findings.append(&mut self.findings);
        audit.findings.extend(undelivered);
        let invalid = std::mem::take(&mut self.invalid);
        let struck = self.faults.struck(&evidence.producers, evidence.orders.len());
        Ok(Report::new(evidence.orders.len(), audit, struck, invalid, started.elapsed().as_secs()))
    }
}

/// The orders in the dead-letter queue of a stage, with their message ids.
async fn dead_letters(client: &Client, stage: Stage, limit: usize) -> anyhow::Result<Vec<(String, String)>> {
    let looked = looked_at_some(client, &stage.dead_letters(), State::Any, |peek| peek, |_| true, limit).await;
    let messages = match looked {
        // This queue exists only after the first dead letter.
        Err(Error::Refused(refusal)) if refusal.reason == Reason::QueueNotFound => Vec::new(),
        looked => looked?.messages,
    };
    let order = |info: MessageInfo| {
        let order = info.message.tags.get("order").context("a dead letter without the tag `order`")?;
        Ok((order.clone(), info.message.id))
    };
    messages.into_iter().map(order).collect()
}

/// The arguments for a subcommand with its flags.
fn args<const N: usize>(verb: &str, told: [(&str, String); N]) -> Vec<String> {
    let flags = told.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
    std::iter::once(verb.to_owned()).chain(flags).collect()
}

fn path_text(path: &Path) -> anyhow::Result<String> {
    path.to_str().map(str::to_owned).with_context(|| format!("expected a path in UTF-8, but it is {}", path.display()))
}
