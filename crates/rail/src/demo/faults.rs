//! The faults of the demo, and their effects.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;
use ticketrail_demo::course::{Course as _, FAULT_WITHIN, LeaderKill};
use ticketrail_demo::nodes;
use ticketrail_demo::outage;

use super::ledger::{self, ProducerLine};
use super::producer;
use super::run::Run;
use super::stage::Stage;
use super::worker::{PARK, Parked};

/// How soon the other nodes must purge the log that a stopped node needs. The time for which they keep their log is added.
const AWAY_WITHIN: Duration = Duration::from_secs(30);
/// How long after the installation of a snapshot the node's counter may show it.
const COUNTED_WITHIN: Duration = Duration::from_secs(2);

/// The faults in order. Each is due when this percentage of the orders is acknowledged, but not before the previous one is over.
pub(super) const SCRIPT: [(usize, Fault); 9] = [
    (8, Fault::KillLeader),
    (14, Fault::KillWorker(Stage::Payment)),
    (20, Fault::KillLeader),
    (28, Fault::StopNode),
    (34, Fault::KillWorker(Stage::Stock)),
    (38, Fault::StartNode),
    (55, Fault::KillLeader),
    (62, Fault::KillWorker(Stage::Payment)),
    (70, Fault::KillLeader),
];

/// One fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The leader is killed with SIGKILL and started again once another node leads.
    KillLeader,
    /// A worker is killed with SIGKILL between its ledger line and its commit.
    KillWorker(Stage),
    /// A follower is stopped gracefully.
    StopNode,
    /// The stopped node is started again, once the other nodes have purged the log that it needs.
    StartNode,
}

/// The faults that had an effect so far.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    leader_kills: Vec<LeaderKill>,
    /// The orders that killed workers were working on.
    pub(super) victims: Vec<Parked>,
    stopped: Option<Stopped>,
    absence: Option<Absence>,
}

/// A stopped node.
#[derive(Debug, Clone, Copy)]
struct Stopped {
    place: usize,
    name: &'static str,
    since: Instant,
    /// No entry of its log is above this index.
    behind: u64,
}

/// The faults that had an effect, for the report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Struck {
    /// Each time that the leader was killed with SIGKILL.
    pub(crate) leader_kills: Vec<LeaderKill>,
    /// How many there should be.
    pub(crate) leader_kills_wanted: usize,
    /// Workers killed with SIGKILL between their ledger line and their commit.
    pub(crate) worker_kills: usize,
    /// How many there should be.
    pub(crate) worker_kills_wanted: usize,
    /// Connections cut after a request was sent and before its reply was read.
    pub(crate) connections_cut: usize,
    /// How many there should be.
    pub(crate) connections_to_cut: usize,
    /// The node that was away until the others had purged the log that it needed.
    pub(crate) absence: Option<Absence>,
    /// The longest time without an acknowledged order, in milliseconds.
    pub(crate) longest_write_outage_ms: u64,
}

/// A node that was away until the others had purged the log that it needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Absence {
    /// The node.
    pub(crate) node: &'static str,
    /// How long it was away, in milliseconds.
    pub(crate) away_ms: u64,
    /// The last log entry that the node can have had when it was stopped.
    pub(crate) log_end: u64,
    /// The index up to which all other nodes, at least, had purged their logs when it was started again.
    pub(crate) purged: u64,
    /// How many snapshots it installed after that.
    pub(crate) snapshots_installed: u64,
    /// The time from its start until it had every entry that existed at its start, in milliseconds.
    pub(crate) back_ms: u64,
}

impl Faults {
    /// The faults that had an effect, with what the producers noticed of them.
    pub(super) fn struck(&self, producers: &[ProducerLine], orders: usize) -> Struck {
        let acknowledged = ledger::acknowledged_ns(producers);
        let kill = |kill: &LeaderKill| LeaderKill {
            outage_ms: outage::around_ms(&acknowledged, kill.killed_ns, kill.led_ns).unwrap_or(0),
            ..kill.clone()
        };
        let cuts = producers.iter().filter(|line| match line {
            ProducerLine::Acknowledged { cut, replayed, .. } => *cut && *replayed,
            ProducerLine::Failed { .. } => false,
        });
        let wanted = |is: fn(Fault) -> bool| SCRIPT.into_iter().filter(|(_, fault)| is(*fault)).count();
        Struck {
            leader_kills: self.leader_kills.iter().map(kill).collect(),
            leader_kills_wanted: wanted(|fault| fault == Fault::KillLeader),
            worker_kills: self.victims.len(),
            worker_kills_wanted: wanted(|fault| matches!(fault, Fault::KillWorker(_))),
            connections_cut: cuts.count(),
            connections_to_cut: producer::cuts(orders),
            absence: self.absence.clone(),
            longest_write_outage_ms: outage::longest_ms(&acknowledged),
        }
    }
}

impl Run {
    /// Causes a fault, and waits until it has had an effect.
    pub(super) async fn strike(&mut self, fault: Fault) -> anyhow::Result<()> {
        match fault {
            Fault::KillLeader if self.tally.all_acknowledged() => {
                self.invalid.push("a kill of the leader found no producer at work".to_owned());
                Ok(())
            }
            Fault::KillLeader => {
                match self.kill_leader().await? {
                    Ok(kill) => {
                        self.board.event(&kill);
                        self.faults.leader_kills.push(kill);
                    }
                    Err(why) => self.invalid.push(why),
                }
                Ok(())
            }
            Fault::KillWorker(stage) => self.kill_worker(stage).await,
            Fault::StopNode => self.stop_node().await,
            Fault::StartNode => self.start_node().await,
        }
    }

    /// Stops a follower gracefully.
    async fn stop_node(&mut self) -> anyhow::Result<()> {
        let Some(leader) = self.leader(FAULT_WITHIN).await? else {
            self.invalid.push("no leader was there when a node was to be stopped".to_owned());
            return Ok(());
        };
        let place = (leader.place + 1) % nodes::COUNT;
        let node = self.nodes.node(place);
        let name = node.name;
        let stopped = node.stop().await;
        self.findings.extend(nodes::not_in_order(name, stopped));
        let since = Instant::now();
        // The stopped node cannot have more entries than the others have now.
        let told = self.nodes.ask().await;
        let behind = told.iter().map(|(_, figures)| figures.last_log).max().context("no other node answers")?;
        self.board.event(format_args!("node {name} stopped; its log ends before entry {behind} at the latest"));
        self.faults.stopped = Some(Stopped { place, name, since, behind });
        Ok(())
    }

    /// Starts the stopped node again, once the others have purged the log that it needs. It then has to install a snapshot.
    async fn start_node(&mut self) -> anyhow::Result<()> {
        let Some(Stopped { place, name, since, behind }) = self.faults.stopped.take() else { return Ok(()) };
        let deadline = since + AWAY_WITHIN + self.settings.retention;
        let purged = loop {
            let (told, running) = (self.nodes.ask().await, self.nodes.running());
            let purged = told.iter().map(|(_, figures)| figures.purged).min().filter(|_| told.len() == running);
            if let Some(purged) = purged.filter(|purged| *purged > behind) {
                break purged;
            }
            if Instant::now() > deadline {
                self.invalid.push(format!("the others have not purged the log that node {name} needs"));
                break purged.unwrap_or(0);
            }
            self.tick().await?;
        };
        let away = since.elapsed();
        self.board.event(format_args!(
            "node {name} was away for {} ms, and the others have purged their logs up to entry {purged}: it starts again",
            away.as_millis()
        ));
        let started = Instant::now();
        let there = self.nodes.ask().await.iter().map(|(_, figures)| figures.last_log).max().unwrap_or(0);
        self.restart(place, started).await?;
        let deadline = Instant::now() + FAULT_WITHIN;
        let mut caught_up = None;
        let figures = loop {
            let told = self.nodes.ask().await;
            let found = told.into_iter().find(|(asked, _)| *asked == place).map(|(_, figures)| figures);
            if let Some(figures) = found.filter(|figures| figures.applied >= there) {
                // The counter shows a snapshot only a moment after its installation.
                let since: Instant = *caught_up.get_or_insert_with(Instant::now);
                if figures.installed > 0 || since.elapsed() > COUNTED_WITHIN {
                    break figures;
                }
            }
            if Instant::now() > deadline {
                self.findings.push(format!("node {name} did not catch up within {FAULT_WITHIN:?}"));
                break found.unwrap_or_default();
            }
            self.tick().await?;
        };
        let back = started.elapsed();
        if figures.installed == 0 {
            self.invalid.push(format!("node {name} installed no snapshot"));
        }
        self.board.event(format_args!(
            "node {name} has caught up after {} ms; snapshots installed: {}",
            back.as_millis(),
            figures.installed
        ));
        self.faults.absence = Some(Absence {
            node: name,
            away_ms: millis(away),
            log_end: behind,
            purged,
            snapshots_installed: figures.installed,
            back_ms: millis(back),
        });
        Ok(())
    }

    /// Makes a worker stop between its ledger line and its commit, kills it there, and starts another worker. If the
    /// worker does not stop, this tries the next one.
    async fn kill_worker(&mut self, stage: Stage) -> anyhow::Result<()> {
        let deadline = Instant::now() + FAULT_WITHIN;
        loop {
            let place = self.workers.iter().position(|worker| worker.stage == stage);
            let mut worker = self.workers.remove(place.context("no worker at that stage")?);
            let parked = worker.process.halt_and_kill::<Parked>(PARK).await?;
            self.start_worker(stage)?;
            let name = &worker.name;
            if let Some(parked) = parked {
                let order = &parked.order;
                self.board
                    .event(format_args!("{name} killed with -9 between its ledger line for {order} and its commit"));
                self.faults.victims.push(parked);
                return Ok(());
            }
            self.board.event(format_args!("{name} did not stop between its ledger line and its commit: once more"));
            if Instant::now() > deadline {
                self.invalid.push("no worker could be killed between its ledger line and its commit".to_owned());
                return Ok(());
            }
        }
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
