//! The owner of the nodes. It kills or freezes the leader when cases ask for it, and all the time if the run does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::faults;
use ticketrail_poll::pass;

/// The time from the end of one kill to the next.
const BETWEEN_KILLS: Duration = Duration::from_secs(5);
/// How long a request for an outage waits for the other SDKs' requests, so that one outage serves all SDKs.
const GATHER: Duration = Duration::from_secs(8);
const PAUSE: Duration = Duration::from_millis(25);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// kill -9.
    Kill,
    /// SIGSTOP: its connections stay open.
    Freeze,
}

/// The former leader stays away until all who have asked for that have dropped this.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outage(Arc<()>);

struct Wish {
    fault: Fault,
    since: Instant,
    granted: SyncSender<Outage>,
}

#[derive(Default)]
struct Shared {
    wishes: Mutex<Vec<Wish>>,
    /// Counts the start and the end of each outage, so it is odd during one.
    changes: AtomicU32,
    is_over: AtomicBool,
}

pub(crate) struct Nemesis {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<anyhow::Result<()>>>,
}

impl Nemesis {
    pub(crate) fn start(mut cluster: Cluster, sdks: usize, kill_leaders: bool) -> Self {
        let shared = Arc::<Shared>::default();
        let theirs = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            let ended = theirs.haunt(&mut cluster, sdks, kill_leaders);
            // This ends the wait of each case.
            theirs.is_over.store(true, Ordering::SeqCst);
            theirs.wishes.lock().clear();
            ended
        });
        Self { shared, thread: Some(thread) }
    }

    /// Returns once this has happened to the leader.
    pub(crate) fn strike(&self, fault: Fault) -> anyhow::Result<Outage> {
        let (granted, outage) = sync_channel(1);
        let mut wishes = self.shared.wishes.lock();
        anyhow::ensure!(!self.shared.is_over.load(Ordering::SeqCst), "expected nodes, but they have failed");
        wishes.push(Wish { fault, since: Instant::now(), granted });
        drop(wishes);
        outage.recv().context("expected an outage, but the nodes have failed")
    }

    /// The result of `probe` while the cluster had a leader throughout. A call whose deadline falls into an election rightly
    /// ends in another way.
    pub(crate) fn undisturbed<T>(&self, mut probe: impl FnMut() -> T) -> T {
        let changes = || self.shared.changes.load(Ordering::SeqCst);
        loop {
            let before = changes();
            if before.is_multiple_of(2) || self.shared.is_over.load(Ordering::SeqCst) {
                let found = probe();
                if changes() == before {
                    return found;
                }
            }
            pass(PAUSE);
        }
    }

    /// Stops the nodes, and returns how many outages there were. Fails if a node did not come back from one.
    pub(crate) fn finish(&mut self) -> anyhow::Result<u32> {
        self.shared.is_over.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.join().map_err(|_| anyhow!("the nemesis has panicked"))??;
        }
        Ok(self.shared.changes.load(Ordering::SeqCst) / 2)
    }
}

impl Drop for Nemesis {
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

impl Shared {
    fn haunt(&self, cluster: &mut Cluster, sdks: usize, kill_leaders: bool) -> anyhow::Result<()> {
        let mut calm_since = Instant::now();
        while !self.is_over.load(Ordering::SeqCst) {
            let wishes = self.due(sdks);
            let kill_is_due = kill_leaders && calm_since.elapsed() > BETWEEN_KILLS;
            match wishes.first().map(|wish| wish.fault).or(kill_is_due.then_some(Fault::Kill)) {
                Some(fault) => {
                    self.outage(cluster, fault, wishes)?;
                    calm_since = Instant::now();
                }
                None => pass(PAUSE),
            }
        }
        Ok(())
    }

    /// The wishes for the same fault as the oldest one, once each SDK has one or that has waited long enough.
    fn due(&self, sdks: usize) -> Vec<Wish> {
        let mut wishes = self.wishes.lock();
        let oldest = wishes.first().filter(|oldest| wishes.len() >= sdks || oldest.since.elapsed() > GATHER);
        let Some(fault) = oldest.map(|oldest| oldest.fault) else { return Vec::new() };
        wishes.extract_if(.., |wish| wish.fault == fault).collect()
    }

    fn outage(&self, cluster: &mut Cluster, fault: Fault, wishes: Vec<Wish>) -> anyhow::Result<()> {
        let at = cluster.leader()?.at;
        self.changes.fetch_add(1, Ordering::SeqCst);
        match fault {
            Fault::Kill => cluster.node_mut(at)?.server.kill_9()?,
            Fault::Freeze => faults::signal(cluster.node_mut(at)?.server.child()?, Signal::SIGSTOP)?,
        }
        let outage = Outage::default();
        for wish in wishes {
            let _ = wish.granted.send(outage.clone());
        }
        while Arc::strong_count(&outage.0) > 1 {
            pass(PAUSE);
        }
        match fault {
            Fault::Kill => cluster.leader().and_then(|_| cluster.restart(at))?,
            Fault::Freeze => faults::signal(cluster.node_mut(at)?.server.child()?, Signal::SIGCONT)?,
        }
        cluster.until_level_under_load()?;
        self.changes.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}
