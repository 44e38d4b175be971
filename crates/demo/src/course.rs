//! The steps that each demo takes: it waits for orders, kills the leader, and starts a node again.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::ensure;
use serde::Serialize;

use crate::clock::monotonic_ns;
use crate::nodes::{self, Leader, Nodes};

/// If a fault has had no effect after this time, it counts as failed.
pub const FAULT_WITHIN: Duration = Duration::from_secs(30);
/// If no other node leads after this time, the killed leader is started again anyway.
const LEADER_WITHIN: Duration = Duration::from_secs(10);

/// A running demo.
#[expect(async_fn_in_trait, reason = "a demo is never spawned, so its futures need not be `Send`")]
pub trait Course {
    /// Its cluster.
    fn nodes(&mut self) -> &mut Nodes;

    /// Whether an order was accepted after this time of [`monotonic_ns`].
    fn accepted_after(&self, ns: u64) -> bool;

    /// Waits a moment, reads the ledgers, shows the progress, and checks that all processes are alive that should be.
    async fn tick(&mut self) -> anyhow::Result<()>;

    /// The leader, once all running nodes agree on it. `None`: they did not agree in time.
    async fn leader(&mut self, within: Duration) -> anyhow::Result<Option<Leader>> {
        let started = Instant::now();
        while started.elapsed() < within {
            if let Some(leader) = nodes::leader(&self.nodes().ask().await, self.nodes().running()) {
                return Ok(Some(leader));
            }
            self.tick().await?;
        }
        Ok(None)
    }

    /// Starts a node that has ended. Waits until it is ready, at most [`FAULT_WITHIN`] from `since`.
    async fn restart(&mut self, place: usize, since: Instant) -> anyhow::Result<()> {
        let name = self.nodes().node(place).name;
        self.nodes().node(place).relaunch()?;
        while !self.nodes().node(place).is_ready() {
            ensure!(since.elapsed() < FAULT_WITHIN, "expected {name} to serve within {FAULT_WITHIN:?}; see its log");
            self.tick().await?;
        }
        Ok(())
    }

    /// Kills the leader, starts it again once another node leads, and waits until orders are accepted again. The inner
    /// error says why the kill proves nothing.
    async fn kill_leader(&mut self) -> anyhow::Result<Result<LeaderKill, String>> {
        let Some(old) = self.leader(FAULT_WITHIN).await? else {
            return Ok(Err("no leader was there to be killed".to_owned()));
        };
        let node = self.nodes().node(old.place).name;
        let (killed_ns, killed) = (monotonic_ns(), Instant::now());
        let was_alive = self.nodes().node(old.place).kill_9().await?;
        ensure!(was_alive, "expected node {node} to be alive when it was killed, but it had ended by itself");
        let new = self.leader(LEADER_WITHIN).await?;
        // Replies that came earlier may have been on their way when the old leader was killed.
        let led_ns = monotonic_ns();
        self.restart(old.place, killed).await?;
        let Some(new) = new.filter(|new| new.figures.term > old.figures.term) else {
            return Ok(Err(format!("no other node led after leader {node} was killed")));
        };
        while !self.accepted_after(led_ns) {
            if killed.elapsed() > FAULT_WITHIN {
                return Ok(Err(format!("no order was accepted after leader {node} was killed")));
            }
            self.tick().await?;
        }
        let (next, old_term, new_term) = (self.nodes().node(new.place).name, old.figures.term, new.figures.term);
        Ok(Ok(LeaderKill { node, next, old_term, new_term, killed_ns, led_ns, outage_ms: 0 }))
    }
}

/// One kill of the leader with SIGKILL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct LeaderKill {
    /// The node that was killed.
    pub node: &'static str,
    /// The node that became the leader.
    pub next: &'static str,
    /// The term before the kill.
    pub old_term: u64,
    /// The term after the kill.
    pub new_term: u64,
    /// When the leader was killed.
    #[serde(skip)]
    pub killed_ns: u64,
    /// When another node was seen to lead.
    #[serde(skip)]
    pub led_ns: u64,
    /// The longest time without an accepted order around the kill, in milliseconds. The report fills it in.
    pub outage_ms: u64,
}

impl fmt::Display for LeaderKill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = (self.led_ns - self.killed_ns) / 1_000_000;
        write!(f, "leader {} killed with -9, {} leads after {ms} ms", self.node, self.next)
    }
}

/// Detects that a count of orders does not move any more.
#[derive(Debug)]
pub struct Stuck {
    after: Duration,
    count: usize,
    since: Instant,
}

impl Stuck {
    /// The count may stand still for this long.
    pub fn after(after: Duration) -> Self {
        Self { after, count: 0, since: Instant::now() }
    }

    /// Takes the count of this moment. Fails if it has stood still for too long.
    pub fn check(&mut self, count: usize) -> anyhow::Result<()> {
        if count != self.count {
            (self.count, self.since) = (count, Instant::now());
        }
        ensure!(self.since.elapsed() <= self.after, "expected orders to come on, but for {:?} none did", self.after);
        Ok(())
    }
}
