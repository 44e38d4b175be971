//! Readings of all queues and of the cluster, which pages share.
//!
//! However many pages are open, the queues are listed at most once a second. If that takes long, because there are many, a list
//! is used for up to ten seconds.
//! Rates and charts come from a few earlier readings, kept here in a bounded memory. A task takes one every ten seconds, so
//! that the first page after a quiet night has a chart.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ticketrail_client::{Client, ClusterInfo, ClusterVersions, Error, LimitKind, Pause, QueueDetails};

use crate::clock;

/// A reading is fresh for this long.
const FRESH: Duration = Duration::from_secs(1);
/// The time between two readings that are kept.
const STEP: Duration = Duration::from_secs(10);
/// How many readings of a queue are kept: ten minutes.
const KEPT: usize = 60;
/// How many queues have a chart, the oldest ones. A reading has 40 bytes, so all of them take 5 MB.
const CHARTS: usize = 2_000;
/// A rate is measured over at most this time.
const RATE_OVER: Duration = Duration::from_secs(30);
/// Of the time, how much the readings may take: one part of so many.
const SHARE: u32 = 10;

/// The queues and the cluster at one time.
#[derive(Debug)]
pub(crate) struct Reading {
    /// The cluster, as far as the node knows it.
    pub(crate) cluster: Result<ClusterInfo, Error>,
    /// Its versions and its format.
    pub(crate) versions: ClusterVersions,
    /// The queues of all namespaces, in the order in which they were created.
    pub(crate) queues: Result<Vec<QueueRow>, Error>,
    taken: Instant,
    took: Duration,
}

impl Reading {
    /// Made-up answers, for tests.
    #[cfg(test)]
    pub(crate) fn made_up(cluster: ClusterInfo, queues: Vec<QueueRow>) -> Self {
        let versions = ClusterVersions::default();
        Self { cluster: Ok(cluster), versions, queues: Ok(queues), taken: clock::tick(), took: Duration::ZERO }
    }

    /// Whether it can still be shown.
    fn is_fresh(&self, now: Instant) -> bool {
        // What failed is tried again soon: there may be a leader by now.
        let took = if self.queues.is_ok() { self.took } else { Duration::ZERO };
        now.saturating_duration_since(self.taken) < (took * SHARE).clamp(FRESH, STEP)
    }

    /// The queues.
    pub(crate) fn queues(&self) -> Result<&[QueueRow], Error> {
        self.queues.as_deref().map_err(Clone::clone)
    }
}

/// What lists show of a queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueueRow {
    /// Its id.
    pub(crate) id: u64,
    /// Its namespace.
    pub(crate) namespace: String,
    /// Its name.
    pub(crate) name: String,
    /// Messages ready now.
    pub(crate) ready: u64,
    /// Messages delayed now.
    pub(crate) delayed: u64,
    /// Messages that wait for their group now.
    pub(crate) blocked: u64,
    /// Messages leased now.
    pub(crate) leased: u64,
    /// Messages that have ever come.
    pub(crate) arrived: u64,
    /// Messages that have ever left by themselves.
    pub(crate) finished: u64,
    /// The longest wait: of a ready message, or of a group whose first message waits for its next attempt.
    pub(crate) oldest: Option<Duration>,
    /// Groups that wait for a dead letter now.
    pub(crate) stuck_groups: u64,
    /// The goal for that age; zero: none.
    pub(crate) goal: Duration,
    /// Messages in its dead-letter queue now.
    pub(crate) dead_letters: u64,
    /// The name of that queue.
    pub(crate) dead_letter_queue: String,
    /// The pause, if it is paused.
    pub(crate) pause: Option<Pause>,
    /// The most messages that it may have; 0: no limit.
    pub(crate) most: u64,
    /// Whether it refuses enqueues.
    pub(crate) closed: bool,
    /// The dependency whose breaker holds its messages back.
    pub(crate) broken: Option<String>,
    /// Whether messages are ready, and no worker asks for them.
    pub(crate) no_worker: bool,
    /// Then: the definitions of sagas that have steps in it.
    pub(crate) waiting_sagas: Vec<String>,
    /// Messages that arrive and finish each second. `None`: there is no earlier reading.
    pub(crate) rates: Option<Rates>,
}

impl QueueRow {
    /// What lists show of this queue.
    fn new(queue: QueueDetails) -> Self {
        let no_worker = queue.has_no_worker();
        let QueueDetails { namespace, name, id, settings, pause, closed, stats, dead_letters, limits, workers, .. } =
            queue;
        let broken = limits.into_iter().find(|limit| limit.kind == LimitKind::Breaker).map(|limit| limit.dependency);
        let dead_letter_queue = settings.dead_letter_queue.filter(|queue| !queue.is_empty());
        Self {
            id,
            ready: stats.ready,
            delayed: stats.delayed,
            blocked: stats.blocked,
            leased: stats.leased,
            arrived: stats.enqueued.saturating_add(stats.moved_in),
            finished: stats.finished(),
            oldest: stats.oldest_ready_age.max(stats.oldest_delayed_head_age),
            stuck_groups: stats.groups_blocked,
            goal: settings.age_slo.unwrap_or_default(),
            most: settings.max_depth.unwrap_or_default(),
            dead_letters,
            dead_letter_queue: dead_letter_queue.unwrap_or_else(|| format!("{name}.dlq")),
            pause,
            closed,
            broken,
            no_worker,
            waiting_sagas: workers.map(|known| known.waiting_sagas).unwrap_or_default(),
            rates: None,
            namespace,
            name,
        }
    }

    /// Messages in the queue, in any state.
    pub(crate) fn depth(&self) -> u64 {
        [self.ready, self.delayed, self.blocked, self.leased].into_iter().fold(0, u64::saturating_add)
    }
}

/// Messages a second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Rates {
    /// Messages that come.
    pub(crate) arrive: f64,
    /// Messages that leave by themselves.
    pub(crate) finish: f64,
}

/// An earlier reading of a queue.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Point {
    /// When.
    pub(crate) at: Instant,
    /// Messages in the queue.
    pub(crate) depth: u64,
    /// Messages that had ever come.
    pub(crate) arrived: u64,
    /// Messages that had ever left by themselves.
    pub(crate) finished: u64,
}

/// The earlier readings of the queues, by their ids.
#[derive(Debug, Default)]
struct History {
    last: Option<Instant>,
    queues: HashMap<u64, VecDeque<Point>>,
}

impl History {
    /// Sets the rates of the queues, and keeps the reading if it is time for one.
    fn add(&mut self, rows: &mut [QueueRow], at: Instant) {
        let is_due = self.last.is_none_or(|last| at.saturating_duration_since(last) >= STEP);
        for (place, row) in rows.iter_mut().enumerate() {
            let point = Point { at, depth: row.depth(), arrived: row.arrived, finished: row.finished };
            row.rates = self.queues.get(&row.id).and_then(|points| rates(points, &point));
            if is_due && place < CHARTS {
                let points = self.queues.entry(row.id).or_default();
                if points.len() == KEPT {
                    points.pop_front();
                }
                points.push_back(point);
            }
        }
        if is_due {
            self.last = Some(at);
            // Queues that are gone.
            self.queues.retain(|_, points| points.back().is_some_and(|point| point.at == at));
        }
    }
}

/// Messages that arrived and finished each second, since the first of `points` that is not too old.
fn rates(points: &VecDeque<Point>, now: &Point) -> Option<Rates> {
    let then = points.iter().find(|then| now.at.saturating_duration_since(then.at) <= RATE_OVER)?;
    let time = now.at.saturating_duration_since(then.at);
    let rate = |new: u64, old: u64| new.saturating_sub(old) as f64 / time.as_secs_f64();
    (time >= FRESH)
        .then(|| Rates { arrive: rate(now.arrived, then.arrived), finish: rate(now.finished, then.finished) })
}

/// The shared readings.
#[derive(Debug, Default)]
pub(crate) struct Pulse {
    latest: Mutex<Option<Arc<Reading>>>,
    history: Mutex<History>,
    /// One page reads, the others wait for what it finds.
    reading: tokio::sync::Mutex<()>,
}

impl Pulse {
    /// A reading that is fresh.
    pub(crate) async fn read(&self, client: &Client) -> Arc<Reading> {
        if let Some(reading) = self.fresh() {
            return reading;
        }
        let _alone = self.reading.lock().await;
        if let Some(reading) = self.fresh() {
            return reading;
        }
        let begun = clock::tick();
        let admin = client.admin();
        let (cluster, mut queues) = futures::join!(admin.cluster_with_versions(), all_queues(client));
        let versions = cluster.as_ref().map(|(_, versions)| versions.clone()).unwrap_or_default();
        let cluster = cluster.map(|(cluster, _)| cluster);
        let taken = clock::tick();
        if let Ok(queues) = &mut queues {
            self.history.lock().add(queues, taken);
        }
        let reading =
            Arc::new(Reading { cluster, versions, queues, taken, took: taken.saturating_duration_since(begun) });
        *self.latest.lock() = Some(Arc::clone(&reading));
        reading
    }

    fn fresh(&self) -> Option<Arc<Reading>> {
        self.latest.lock().clone().filter(|reading| reading.is_fresh(clock::tick()))
    }

    /// The earlier readings of these queues, in their order, oldest first.
    pub(crate) fn points(&self, queues: impl IntoIterator<Item = u64>) -> Vec<Vec<Point>> {
        let history = self.history.lock();
        let points = |id| history.queues.get(&id).map(|points| points.iter().copied().collect()).unwrap_or_default();
        queues.into_iter().map(points).collect()
    }
}

/// Takes readings until the console is gone.
pub(crate) async fn keep(pulse: Weak<Pulse>, client: Client) {
    loop {
        let Some(alive) = pulse.upgrade() else { return };
        let took = alive.read(&client).await.took;
        drop(alive);
        tokio::time::sleep(STEP.max(took * SHARE)).await;
    }
}

/// All queues, page by page, so that their full descriptions are never in memory together.
async fn all_queues(client: &Client) -> Result<Vec<QueueRow>, Error> {
    let mut rows = Vec::new();
    let mut call = client.admin().list_queues().all_namespaces().page_size(1_000);
    loop {
        let page = call.clone().details().await?;
        rows.extend(page.queues.into_iter().map(QueueRow::new));
        match page.next {
            Some(token) => call = call.after(token),
            None => return Ok(rows),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u64, arrived: u64, finished: u64) -> QueueRow {
        QueueRow { id, arrived, finished, ready: arrived - finished, ..QueueRow::default() }
    }

    #[test]
    fn rates_need_an_earlier_reading_and_count_each_queue_by_itself() {
        let (mut history, begun) = (History::default(), clock::tick());
        let mut rows = [row(1, 10, 0), row(2, 0, 0)];
        history.add(&mut rows, begun);
        assert_eq!(rows[0].rates, None);
        let mut rows = [row(1, 30, 5), row(2, 0, 0)];
        history.add(&mut rows, begun + Duration::from_secs(5));
        assert_eq!(rows[0].rates, Some(Rates { arrive: 4.0, finish: 1.0 }));
        assert_eq!(rows[1].rates, Some(Rates::default()));
        assert_eq!(history.queues[&1].len(), 1, "the second reading came too early to be kept");
    }

    #[test]
    fn the_memory_is_bounded_and_forgets_queues_that_are_gone() {
        let (mut history, begun) = (History::default(), clock::tick());
        for step in 0..100 {
            let mut rows: Vec<_> = (0..2_500).map(|id| row(id, u64::from(step), 0)).collect();
            history.add(&mut rows, begun + STEP * step);
        }
        assert_eq!((history.queues.len(), history.queues[&7].len()), (CHARTS, KEPT));
        history.add(&mut [row(7, 100, 0)], begun + STEP * 100);
        assert_eq!(history.queues.len(), 1);
    }

    #[test]
    fn a_reading_that_took_long_is_used_for_longer_but_a_failed_one_is_not() {
        let mut reading = Reading::made_up(crate::pages::tests::cluster(&[true]), Vec::new());
        let after = |reading: &Reading, seconds| reading.is_fresh(reading.taken + Duration::from_secs(seconds));
        assert!(!after(&reading, 1));
        reading.took = Duration::from_secs(3);
        assert!(after(&reading, 9) && !after(&reading, 10));
        reading.queues = Err(Error::Config { expected: "a leader", got: "none".to_owned() });
        assert!(!after(&reading, 1));
    }

    #[test]
    fn after_a_long_silence_there_is_no_rate() {
        let (mut history, begun) = (History::default(), clock::tick());
        history.add(&mut [row(1, 10, 0)], begun);
        let mut later = [row(1, 1_000, 0)];
        history.add(&mut later, begun + Duration::from_secs(600));
        assert_eq!(later[0].rates, None);
    }
}
