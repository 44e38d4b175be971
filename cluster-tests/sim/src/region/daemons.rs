//! Two archivers and a standby, each restarted now and then. When the region is lost, the standby is promoted, and some earlier times
//! are restored too.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_archive::replay::Replay;
use ticketrail_archive::simulation::Faulty;
use ticketrail_archive::{Archive, Error, Monitor, archiver, promotion, standby};
use ticketrail_audit::replay::clock;
use ticketrail_poll::pass_async;
use ticketrail_storage::state::StateStore as _;
use tokio::sync::watch;

use super::Judge;
use super::probe::Probe;
use super::replica::{Replayed, States};
use super::source::Cluster;
use crate::nodes::Nodes;
use crate::rng::Rng;
use crate::world::World;

const ARCHIVERS: [&str; 2] = ["archiver-0", "archiver-1"];
const STANDBY: &str = "standby";
const EVERY: Duration = Duration::from_secs(1);
const KEEP: Duration = Duration::from_secs(3_600);
/// The archivers are dead by then, so a short watch will do.
const WATCH: Duration = Duration::from_secs(3);
/// The random times that are restored in each window, beside its two ends.
const RESTORES: usize = 3;

/// Clones share everything.
#[derive(Clone)]
pub(super) struct Daemons {
    pub(super) objects: Arc<Faulty>,
    archivers: [Monitor; 2],
    is_lost: Arc<watch::Sender<bool>>,
    promoted: Arc<Mutex<Option<Result<States, String>>>>,
    probe: Probe,
    judge: Judge,
}

fn monitor(judge: &Judge, host: &'static str) -> Monitor {
    let trace = judge.trace.clone();
    Monitor::new(move |line| trace.tell(host, format_args!("{line}")))
}

impl Daemons {
    pub(super) fn start(world: &mut World<'_>, judge: &Judge, probe: &Probe) -> Self {
        let daemons = Self {
            objects: Arc::default(),
            archivers: ARCHIVERS.map(|host| monitor(judge, host)),
            is_lost: Arc::default(),
            promoted: Arc::default(),
            probe: probe.clone(),
            judge: judge.clone(),
        };
        let rng = Rng::new(world.options.seed);
        for (host, monitor) in ARCHIVERS.into_iter().zip(daemons.archivers.clone()) {
            let (daemons, nodes, rng) = (daemons.clone(), Nodes::of(world, host), rng.fork(host));
            world.add_client(host, move || daemons.clone().archive(nodes.clone(), monitor.clone(), rng.clone()));
        }
        let shared = daemons.clone();
        world.add_client(STANDBY, move || shared.clone().stand_by(rng.fork(STANDBY)));
        daemons
    }

    /// The latest time that an archiver reports as archived; 0: none.
    pub(super) fn archived_ms(&self) -> u64 {
        self.archivers.iter().filter_map(|monitor| monitor.health().until_ms).max().unwrap_or(0)
    }

    /// Ends the archivers, and begins the promotion.
    pub(super) fn lose_region(&self) {
        self.judge.count("gaps", self.archivers.iter().map(|monitor| monitor.health().gaps).sum());
        self.is_lost.send_replace(true);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.promoted.lock().is_some()
    }

    pub(super) fn take_promoted(&self) -> Result<States, String> {
        self.promoted.lock().take().ok_or("expected a promoted standby, but there is none")?
    }

    /// Runs a process for some seconds, and kills it. Returns whether the region is lost.
    async fn run_for_a_while(&self, rng: &mut Rng, process: impl Future<Output = Result<Infallible, Error>>) -> bool {
        let mut is_lost = self.is_lost.subscribe();
        let process = async {
            match process.await {
                // It cannot begin without the store.
                Err(Error::Store(_)) => pass_async(EVERY).await,
                Err(error) => {
                    self.judge
                        .breach(format!("expected the archivers and the standby to go on, but one has ended: {error}"));
                    pass_async(EVERY).await;
                }
            }
        };
        tokio::select! {
            biased;
            _ = is_lost.wait_for(|is_lost| *is_lost) => true,
            () = pass_async(rng.millis(2_000, 20_000)) => false,
            () = Box::pin(process) => false,
        }
    }

    async fn archive(self, nodes: Nodes, monitor: Monitor, mut rng: Rng) -> turmoil::Result {
        let (store, cluster) = (self.objects.store(), Cluster::new(nodes, rng.fork("cluster"), self.judge.clone()));
        let options = archiver::Options::new(EVERY, KEEP);
        while !self.run_for_a_while(&mut rng, archiver::run_from(&store, &cluster, options, &monitor)).await {}
        Ok(())
    }

    async fn stand_by(self, mut rng: Rng) -> turmoil::Result {
        let (store, monitor, mut replica) =
            (self.objects.store(), monitor(&self.judge, STANDBY), Replayed::new(&self.judge));
        while !self.run_for_a_while(&mut rng, standby::run(&store, None, &mut replica, &monitor)).await {}
        let promoted = async {
            let archive = standby::archive_of(&store, None, &replica).await?;
            let mut options = promotion::Options::new(STANDBY.to_owned(), self.judge.now_ms(), WATCH, false);
            // The region may be lost between a gap and its base.
            options.accept_loss = true;
            let until_ms = promotion::promote(&archive, &mut replica, &options, |_| Ok(()), &monitor).await?.until_ms;
            if until_ms < self.archived_ms() {
                self.judge.breach(format!(
                    "an archiver has reported {}, but the standby ends at {until_ms}",
                    self.archived_ms()
                ));
            }
            self.check_complete(&replica.states, until_ms);
            self.restore_some(&archive, &mut rng).await
        };
        let promoted =
            promoted.await.map_err(|error| format!("expected to restore what the archive reports, but got: {error}"));
        *self.promoted.lock() = Some(promoted.map(|()| replica.states));
        Ok(())
    }

    async fn restore_some(&self, archive: &Archive, rng: &mut Rng) -> Result<(), Error> {
        let catalog = archive.catalog().await?;
        for window in catalog.windows() {
            let random = [(); RESTORES].map(|()| rng.between(window.from_ms, window.until_ms));
            for until_ms in random.into_iter().chain([window.from_ms, window.until_ms]) {
                let mut replica = Replayed::new(&self.judge);
                Replay::from_base(archive, &mut replica, catalog.choose(Some(until_ms), None)?)
                    .await?
                    .run(Some(until_ms))
                    .await?;
                self.check_complete(&replica.states, until_ms);
                for reached in [1, 2].into_iter().filter_map(|group| replica.states.of(group).read(clock).ok()) {
                    if reached.cluster.0 >= until_ms {
                        self.judge.breach(format!("a restore until {until_ms} has gone on to {}", reached.cluster.0));
                    }
                }
                self.judge.count("times restored", 1);
            }
        }
        Ok(())
    }

    fn check_complete(&self, states: &States, until_ms: u64) {
        match self.probe.missing(states, until_ms) {
            Ok(0) => {}
            Ok(missing) => self
                .judge
                .breach(format!("a state until {until_ms} lacks {missing} writes that were acknowledged before")),
            Err(text) => self.judge.breach(text),
        }
    }
}
