//! The archiver: an ordinary client that copies the log and takes bases. It keeps nothing but what is in the store.
//!
//! - `copying`: the next chunk of a chain; `bases`: when a base is due, and taking it; `pruning`: what is no longer needed;
//! - `history`: whether the cluster was rolled back; `checking`: whether all that can be restored;
//! - `stopping`: the last entries; `successors`: a new cluster at the address.

mod bases;
mod checking;
mod copying;
mod history;
mod pruning;
mod stopping;
mod successors;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::Pin;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use ticketrail_client::Client;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior, Sleep, interval, sleep};

#[cfg(test)]
pub(crate) use self::pruning::Pruned;
use self::successors::{Replacement, Unrecorded};
use crate::inspection::Scope;
use crate::source::{Nodes, Source};
use crate::{Archive, Base, Catalog, Error, Monitor, Store, text};

/// An idle Raft group gets an empty chunk this often, so that its time moves on.
pub const IDLE: Duration = Duration::from_secs(10);
/// The kinds of problem that an archiver reports.
pub const PROBLEMS: [&str; 4] = ["store", "cluster", "promoted", "damaged"];

/// The pause after a failure.
const AGAIN: Duration = Duration::from_secs(1);
/// How often it checks whether a base is due, or a Raft group is new.
const LOOK: Duration = Duration::from_millis(100);
/// How often it reports to the cluster, and looks for a promotion.
const REPORT: Duration = Duration::from_secs(5);

/// How to archive.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Options {
    /// The time between two chunks of a busy Raft group.
    pub every: Duration,
    /// How far back a restore can go.
    pub keep: Duration,
}

impl Options {
    /// Options with these fields.
    pub fn new(every: Duration, keep: Duration) -> Self {
        Self { every, keep }
    }
}

/// What the cluster has last said of itself, with a majority behind it.
#[derive(Debug, Clone, Default)]
struct Seen {
    time_ms: u64,
    version: String,
    entry_format: u32,
    is_sealed: bool,
}

/// The archiver of one cluster. Its tasks share one thread.
pub(crate) struct Archiver<'a, S> {
    archive: Archive,
    source: &'a S,
    options: Options,
    monitor: &'a Monitor,
    catalog: Mutex<Catalog>,
    seen: Mutex<Seen>,
    /// The Raft groups that have a chunk which the store has not confirmed.
    uploading: Mutex<BTreeSet<u32>>,
    /// The last base whose files it has uploaded. The store may complete it at any time, even after an error.
    uploaded_base: Mutex<Option<Base>>,
    /// For each Raft group, a timer that expires if it is not read again in time.
    contacts: Mutex<BTreeMap<u32, Pin<Box<Sleep>>>>,
    is_stopping: watch::Sender<bool>,
}

/// Archives the cluster of `client` until `stop`, and then what it has acknowledged by then. Dropping the future is safe at any point.
///
/// Fails if a setting is wrong, if the cluster's history no longer matches the archive, or if it stops with entries left behind. It
/// outlasts all other failures, and reports them to `monitor`.
pub fn run<'a>(
    store: &'a Store,
    client: &'a Client,
    options: Options,
    monitor: &'a Monitor,
    stop: LocalBoxFuture<'a, ()>,
) -> LocalBoxFuture<'a, Result<(), Error>> {
    // Boxed, so that the archiver is compiled in this crate and with its optimisation.
    Box::pin(async move { run_until(store, &Nodes::new(client.clone()), options, monitor, stop).await })
}

/// Takes a base of the cluster of `client` now, and reads it back. Returns it with its archive, which must exist.
pub fn take_base<'a>(
    store: &'a Store,
    client: &'a Client,
    monitor: &'a Monitor,
) -> LocalBoxFuture<'a, Result<(Archive, Base), Error>> {
    Box::pin(async move {
        let source = Nodes::new(client.clone());
        // A mistyped URL must not begin an archive that nobody continues.
        let cluster_id = source.read(1, u64::MAX).await?.cluster_id;
        Archive::find(store, Some(&cluster_id)).await?;
        store.probe().await?;
        let archiver = Archiver::begin(store, &source, Options::new(IDLE, Duration::MAX), monitor).await?;
        Ok((archiver.archive.clone(), archiver.take_base_now().await?))
    })
}

/// As [`run`], from any source, and until the future is dropped.
pub async fn run_from(
    store: &Store,
    source: &impl Source,
    options: Options,
    monitor: &Monitor,
) -> Result<Infallible, Error> {
    Box::pin(run_until(store, source, options, monitor, std::future::pending())).await
}

pub(crate) async fn run_until<T: Clone>(
    store: &Store,
    source: &impl Source,
    options: Options,
    monitor: &Monitor,
    stop: impl Future<Output = T>,
) -> Result<T, Error> {
    let stop = stop.shared();
    tokio::select! {
        biased;
        error = stop.clone().then(|_| stopping::time_out(store, monitor)) => Err(error),
        ended = archive_each_cluster(store, source, options, monitor, stop.clone()) => ended,
    }
}

async fn archive_each_cluster<T>(
    store: &Store,
    source: &impl Source,
    options: Options,
    monitor: &Monitor,
    stop: impl Future<Output = T> + Clone,
) -> Result<T, Error> {
    let (mut earlier, unrecorded) = (Vec::<Archive>::new(), Unrecorded::default());
    loop {
        // While the cluster answers, it may have entries that the archive lacks, so a stop waits for the start.
        let given_up = async {
            let stopped = stop.clone().await;
            while stopping::end_of_log(1, source.read(1, u64::MAX), monitor).await.is_some() {
                sleep(AGAIN).await;
            }
            unrecorded.until_empty().await;
            stopped
        };
        let archiver = tokio::select! {
            biased;
            stopped = given_up => return Ok(stopped),
            never = unrecorded.record(monitor) => match never {},
            started = Archiver::start(store, source, options, monitor, earlier.is_empty()) => started?,
        };
        monitor.log(&format!("archives cluster {} to {store}", archiver.archive.cluster_id()));
        if let Some(old) = earlier.last()
            && earlier.iter().all(|archive| archive.cluster_id() != archiver.archive.cluster_id())
        {
            unrecorded.add(Replacement { old: old.clone(), new: archiver.archive.clone(), new_tip: archiver.tip(1) });
        }
        let finish = async {
            let stopped = stop.clone().await;
            archiver.finish().await?;
            unrecorded.until_empty().await;
            Ok(stopped)
        };
        let Err(error) = tokio::select! {
            biased;
            finished = finish => return finished,
            never = unrecorded.record(monitor) => match never {},
            ended = Box::pin(archiver.run()) => ended,
        };
        let Error::OtherCluster(id) = error else { return Err(error) };
        monitor.log(&format!("warning: another cluster answers, {id}: it gets an archive of its own"));
        // It may stop answering before its archiving has started.
        if earlier.iter().all(|archive| archive.cluster_id() != id) {
            unrecorded.add(Replacement { old: archiver.archive.clone(), new: Archive::of(store, &id), new_tip: None });
        }
        earlier.push(archiver.archive.clone());
        sleep(AGAIN).await;
    }
}

fn kind(error: &Error) -> &'static str {
    if matches!(error, Error::Cluster(_) | Error::OtherCluster(_) | Error::Diverged(_)) { "cluster" } else { "store" }
}

/// Ticks at once, and then after each `period` at the earliest.
pub(crate) fn ticks(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

impl<'a, S: Source> Archiver<'a, S> {
    /// Begins as soon as the store and the cluster answer.
    ///
    /// Wrong credentials, a wrong bucket or an old server are mistakes that the operator wants to see at once.
    async fn start(
        store: &Store,
        source: &'a S,
        options: Options,
        monitor: &'a Monitor,
        is_first: bool,
    ) -> Result<Self, Error> {
        const TASK: &str = "starting";
        while is_first && let Err(error) = store.probe().await {
            if !store.is_outage(&error) {
                return Err(error);
            }
            monitor.problem(TASK, "store", &error);
            sleep(AGAIN).await;
        }
        loop {
            match Self::begin(store, source, options, monitor).await {
                Ok(archiver) => return Ok(archiver),
                Err(error @ Error::Cluster(ticketrail_client::Error::Refused(_))) if is_first => return Err(error),
                Err(error) => monitor.problem(TASK, kind(&error), &error),
            }
            sleep(AGAIN).await;
        }
    }

    /// Asks which cluster this is, and reads what its archive holds.
    pub(crate) async fn begin(
        store: &Store,
        source: &'a S,
        options: Options,
        monitor: &'a Monitor,
    ) -> Result<Self, Error> {
        let page = source.read(1, u64::MAX).await?;
        let archive = Archive::of(store, &page.cluster_id);
        let catalog = Mutex::new(archive.catalog_with(archive.readable_bases().await?).await?);
        let archiver = Self {
            archive,
            source,
            options,
            monitor,
            catalog,
            seen: Mutex::new(Seen { is_sealed: page.is_sealed, ..Seen::default() }),
            uploading: Mutex::default(),
            uploaded_base: Mutex::default(),
            contacts: Mutex::default(),
            is_stopping: watch::Sender::new(false),
        };
        archiver.open_chain(1).await?;
        monitor.reset();
        archiver.publish();
        Ok(archiver)
    }

    async fn run(&self) -> Result<Infallible, Error> {
        tokio::select! {
            ended = self.copy_all() => ended,
            never = self.keep_bases() => match never {},
            never = self.keep_checking(Scope::Names) => match never {},
            never = self.keep_checking(Scope::Chunks) => match never {},
            never = self.keep_checking(Scope::Files) => match never {},
            never = self.keep_pruned() => match never {},
            never = self.keep_reporting() => match never {},
            never = self.look_for_promotion() => match never {},
        }
    }

    /// Brings the monitor's figures up to date.
    fn publish(&self) {
        const TASK: &str = "keeping the archive restorable";
        let catalog = self.catalog.lock();
        let (until_ms, base_ms) = (catalog.until_ms(), catalog.bases().last().map(|base| base.time_ms));
        self.monitor.update(|health| (health.until_ms, health.base_ms) = (until_ms, base_ms));
        match catalog.open_damage().next() {
            Some(damage) => self.monitor.problem(TASK, "damaged", &format_args!("{damage}; a new base is needed")),
            None => self.monitor.fine(TASK),
        }
    }

    fn note<T>(&self, task: &str, result: &Result<T, Error>) {
        match result {
            Ok(_) => self.monitor.fine(task),
            Err(error) => self.monitor.problem(task, kind(error), error),
        }
    }

    /// Each chain has a task, so that a Raft group without a leader holds up no other.
    async fn copy_all(&self) -> Result<Infallible, Error> {
        let (mut tasks, mut running, mut look) = (FuturesUnordered::new(), Vec::new(), ticks(LOOK));
        loop {
            let new: Vec<u32> =
                self.catalog.lock().tips.keys().copied().filter(|group| !running.contains(group)).collect();
            tasks.extend(new.iter().map(|group| self.keep_copying(*group)));
            running.extend(new);
            tokio::select! {
                Some(error) = tasks.next() => return Err(error),
                _ = look.tick() => {}
            }
        }
    }

    async fn keep_copying(&self, group: u32) -> Error {
        let (task, mut unsent) = (format!("copying the log of Raft group {group}"), None);
        let mut every = ticks(self.options.every);
        loop {
            tokio::select! {
                biased;
                _ = every.tick() => {}
                () = self.hurry() => {}
            }
            let result = self.copy(group, &mut unsent).await;
            if let Err(error @ (Error::Diverged(_) | Error::OtherCluster(_))) = result {
                return error;
            }
            self.note(&task, &result);
            match result {
                Ok(true) => every.reset_immediately(),
                Ok(false) => {}
                Err(_) => every.reset_after(AGAIN),
            }
        }
    }

    async fn keep_reporting(&self) -> Infallible {
        let mut every = ticks(REPORT);
        loop {
            every.tick().await;
            let health = self.monitor.health();
            let worst = health.problems().min_by_key(|kind| *kind != "promoted");
            self.source.report(health.until_ms, worst).await;
        }
    }

    /// After a promotion it keeps uploading, so that what this cluster still does can be recovered.
    async fn look_for_promotion(&self) -> Infallible {
        const TASK: &str = "looking for a promotion";
        let mut every = ticks(REPORT);
        loop {
            every.tick().await;
            match self.archive.promotion().await {
                Ok(Some(promotion)) if !self.seen.lock().is_sealed => {
                    let at = text::time(promotion.at_ms);
                    let text = format!(
                        "a standby was promoted at {at}, but this cluster still runs: stop its workers and producers"
                    );
                    self.monitor.problem(TASK, "promoted", &text);
                }
                other => self.note(TASK, &other),
            }
        }
    }
}
