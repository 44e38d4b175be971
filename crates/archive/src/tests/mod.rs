//! The archiver, the replay and the promotion together, with a model of a cluster, a store that fails, and paused time.

mod archiving;
mod cluster;
mod handing_over;
mod promoting;
mod reading;
mod repairing;
mod restoring;
mod rolling_back;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStoreExt as _;
use object_store::path::Path;
use parking_lot::Mutex;
use ticketrail_poll::pass_async;

use self::cluster::{Cluster, ID, Model, States};
use crate::archiver::{self, Archiver, Options};
use crate::replay::Replay;
use crate::simulation::Faulty;
use crate::{Archive, Catalog, Error, Monitor, Store};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const OPTIONS: Options = Options { every: SECOND, keep: DAY };

/// A monitor that keeps its log.
struct Watched {
    monitor: Monitor,
    lines: Arc<Mutex<Vec<String>>>,
}

impl Watched {
    fn new() -> Self {
        let lines = Arc::new(Mutex::new(Vec::new()));
        let log = lines.clone();
        Self { monitor: Monitor::new(move |line| log.lock().push(line.to_owned())), lines }
    }

    fn problems(&self) -> Vec<&'static str> {
        let mut kinds: Vec<_> = self.monitor.health().problems().collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }

    #[track_caller]
    fn has_said(&self, text: &str) {
        let lines = self.lines.lock();
        assert!(lines.iter().any(|line| line.contains(text)), "expected {text:?} in {lines:#?}");
    }
}

struct World {
    cluster: Cluster,
    objects: Arc<Faulty>,
    store: Store,
    archiver: Watched,
}

/// Runs `story` while a task runs that must not end.
async fn beside<T>(task: impl Future<Output = Result<Infallible, Error>>, story: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        Err(error) = Box::pin(task) => panic!("expected it to go on, but: {error}"),
        told = Box::pin(story) => told,
    }
}

async fn begun(world: &World) -> Archiver<'_, Cluster> {
    Archiver::begin(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor).await.unwrap()
}

impl World {
    fn new() -> Self {
        let objects = Arc::new(Faulty::default());
        Self { cluster: Cluster::new(), store: objects.store(), objects, archiver: Watched::new() }
    }

    fn archive(&self) -> Archive {
        Archive::of(&self.store, ID)
    }

    async fn catalog(&self) -> Catalog {
        self.archive().catalog().await.unwrap()
    }

    async fn run_archiver(&self) -> Result<Infallible, Error> {
        archiver::run_from(&self.store, &self.cluster, OPTIONS, &self.archiver.monitor).await
    }

    /// Runs an archiver during `story`, and for two seconds before and after it.
    async fn archived<T>(&self, story: impl Future<Output = T>) -> T {
        let whole = async {
            pass_async(2 * SECOND).await;
            let told = story.await;
            pass_async(2 * SECOND).await;
            told
        };
        beside(self.run_archiver(), whole).await
    }

    /// Writes to each Raft group twice a second.
    async fn work(&self, seconds: u32) {
        for _ in 0..2 * seconds {
            self.cluster.write_to_all();
            pass_async(SECOND / 2).await;
        }
    }

    /// The restored states, and the time until which they are said to be complete.
    async fn restore(&self, until_ms: Option<u64>) -> Result<(States, u64), Error> {
        let (catalog, mut replica) = (self.catalog().await, Model::default());
        let mut replay = Replay::from_base(&self.archive(), &mut replica, catalog.choose(until_ms, None)?).await?;
        replay.run(until_ms).await?;
        let until_ms = replay.progress().until_ms;
        Ok((replica.states(), until_ms))
    }

    /// The object of a chunk of the first Raft group.
    fn chunk(number: u64) -> Path {
        Path::from(format!("archive/{ID}/log/1/{number:020}"))
    }

    async fn tip(&self) -> u64 {
        self.archive().chain(1).last_number(None).await.unwrap().unwrap()
    }

    /// Changes one bit of an object.
    async fn damage(&self, path: &Path) {
        let mut bytes = self.objects.get(path).await.unwrap().bytes().await.unwrap().to_vec();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        self.objects.put(path, bytes.into()).await.unwrap();
    }
}

#[track_caller]
fn says(error: &Error, parts: &[&str]) {
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "expected {parts:?} in: {error}");
}
