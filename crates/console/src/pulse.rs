//! Readings of the cluster and of all queues that a person may view, which the pages of that person share.
//!
//! However many pages are open, the queues are listed at most once a second. If that takes long, because there are many, a list
//! is used for up to ten seconds.
//! Rates and charts come from earlier readings. A task takes one every ten seconds, so that the first page after a quiet night has a
//! chart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use ticketrail_client::{Client, ClusterInfo, Error, LimitKind, Pause, QueueInfo};
use tokio::task::AbortHandle;

use crate::clock;
use crate::history::{History, STEP};
use crate::problem::is_denied;

/// A reading is fresh for this long.
const FRESH: Duration = Duration::from_secs(1);
/// Of the time, how much the readings may take: one part of so many.
const SHARE: u32 = 10;

/// The queues and the cluster at one time.
#[derive(Debug)]
pub(crate) struct Reading {
    /// The cluster, as far as the node knows it.
    pub(crate) cluster: Result<ClusterInfo, Error>,
    /// The queues of all namespaces, in the order in which they were created.
    pub(crate) queues: Result<Vec<QueueRow>, Error>,
    /// The namespaces that the person may view.
    pub(crate) namespaces: BTreeSet<String>,
    /// Why those without a queue may be missing among them.
    pub(crate) namespaces_error: Option<Error>,
    taken: Instant,
    took: Duration,
}

impl Reading {
    /// Made-up answers, for tests.
    #[cfg(test)]
    pub(crate) fn made_up(cluster: ClusterInfo, queues: Vec<QueueRow>) -> Self {
        let namespaces = queues.iter().map(|row| row.namespace.clone()).collect();
        Self {
            cluster: Ok(cluster),
            queues: Ok(queues),
            namespaces,
            namespaces_error: None,
            taken: clock::tick(),
            took: Duration::ZERO,
        }
    }

    /// Whether it can still be shown.
    fn is_fresh(&self, now: Instant) -> bool {
        // What failed is tried again soon: there may be a leader by now.
        let took = if self.queues.is_ok() { self.took } else { Duration::ZERO };
        now.saturating_duration_since(self.taken) < (took * SHARE).clamp(FRESH, STEP)
    }

    /// Whether the person may view a namespace other than this one.
    pub(crate) fn has_others(&self, namespace: &str) -> bool {
        self.namespaces.iter().any(|name| name != namespace)
    }

    /// Where a person lands who may view nothing in `default`: in the namespace of their oldest queue, if they have one.
    pub(crate) fn home(&self) -> Option<&str> {
        let with_queue = self.queues.iter().flatten().map(|row| &row.namespace);
        with_queue.chain(&self.namespaces).next().filter(|_| !self.namespaces.contains("default")).map(String::as_str)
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
    /// Attempts that have ever failed.
    pub(crate) failed: u64,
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
    /// Whether this queue itself is one for dead letters. Their source may be deleted, or hidden from the person.
    pub(crate) holds_dead_letters: bool,
    /// The pause, if it is paused.
    pub(crate) pause: Option<Pause>,
    /// The most messages that it may have; 0: no limit.
    pub(crate) most: u64,
    /// The size of its messages.
    pub(crate) bytes: u64,
    /// The limit of that size; 0: none.
    pub(crate) max_bytes: u64,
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
    fn new(queue: QueueInfo) -> Self {
        let no_worker = queue.has_no_worker();
        let QueueInfo { namespace, name, id, settings, pause, closed, stats, dead_letters, limits, workers, .. } =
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
            failed: stats.failed,
            oldest: stats.oldest_ready_age.max(stats.oldest_delayed_head_age),
            stuck_groups: stats.groups_blocked,
            goal: settings.age_slo.unwrap_or_default(),
            most: settings.max_depth.unwrap_or_default(),
            bytes: stats.bytes,
            max_bytes: settings.max_bytes.unwrap_or_default(),
            dead_letters,
            dead_letter_queue: dead_letter_queue.unwrap_or_else(|| format!("{name}.dlq")),
            holds_dead_letters: stats.moved_in > stats.redriven,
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

    /// Which of its dead-letter queue and itself have dead letters, and how many.
    pub(crate) fn dead(&self) -> impl Iterator<Item = (&str, u64)> {
        let own = if self.holds_dead_letters { self.depth() } else { 0 };
        let both = [(self.dead_letter_queue.as_str(), self.dead_letters), (self.name.as_str(), own)];
        both.into_iter().filter(|(_, dead)| *dead > 0)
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

/// The readings that the pages of one person share.
#[derive(Debug)]
pub(crate) struct Pulse {
    latest: Mutex<Option<Arc<Reading>>>,
    history: Arc<Mutex<History>>,
    /// Whether its readings have all queues. The history forgets those that a reading lacks, so it takes no other.
    sees_all: bool,
    /// One page reads, the others wait for what it finds.
    reading: tokio::sync::Mutex<()>,
}

impl Pulse {
    pub(crate) fn new(history: Arc<Mutex<History>>, sees_all: bool) -> Self {
        Self { latest: Mutex::default(), history, sees_all, reading: tokio::sync::Mutex::default() }
    }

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
        let (cluster, mut queues, names) = futures::join!(admin.cluster(), all_queues(client), admin.namespace_names());
        let namespaces_error = names.as_ref().err().cloned();
        let with_queue = queues.iter().flatten().map(|row| row.namespace.clone());
        let mut namespaces: BTreeSet<_> = with_queue.chain(names.unwrap_or_default()).collect();
        let is_in_doubt = !self.sees_all && queues.is_ok() && !namespaces.contains("default");
        if !(is_in_doubt && may_view(&client.in_namespace("default")).await.is_err_and(|error| is_denied(&error))) {
            namespaces.insert("default".to_owned());
        }
        let taken = clock::tick();
        if let Ok(queues) = &mut queues {
            match self.sees_all {
                true => self.history.lock().add(queues, taken),
                false => self.history.lock().set_rates(queues, taken),
            }
        }
        let took = taken.saturating_duration_since(begun);
        let reading = Arc::new(Reading { cluster, queues, namespaces, namespaces_error, taken, took });
        *self.latest.lock() = Some(Arc::clone(&reading));
        reading
    }

    fn fresh(&self) -> Option<Arc<Reading>> {
        self.latest.lock().clone().filter(|reading| reading.is_fresh(clock::tick()))
    }
}

/// A task that takes readings until this is dropped.
#[derive(Debug)]
pub(crate) struct Sampler(AbortHandle);

impl Sampler {
    pub(crate) fn start(pulse: Arc<Pulse>, client: Client) -> Self {
        let task = tokio::spawn(async move {
            loop {
                let took = pulse.read(&client).await.took;
                tokio::time::sleep(STEP.max(took * SHARE)).await;
            }
        });
        Self(task.abort_handle())
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Fails if the client may view nothing in its namespace.
pub(crate) async fn may_view(client: &Client) -> Result<(), Error> {
    client.admin().list_queues().without_workers().page_size(1).await.map(drop)
}

/// All queues, page by page, so that their full descriptions are never in memory together.
async fn all_queues(client: &Client) -> Result<Vec<QueueRow>, Error> {
    let mut rows = Vec::new();
    let mut call = client.admin().list_queues().all_namespaces().page_size(1_000);
    loop {
        let page = call.clone().await?;
        for queue in page.queues {
            let has_own_work = queue.stats.enqueued > 0 || queue.stats.redriven > 0;
            let mut row = QueueRow::new(queue);
            // The counters cannot tell whether the dead letters among its own work are gone.
            if row.holds_dead_letters && has_own_work && row.depth() > 0 {
                let causes = client.in_namespace(&row.namespace).dead_letters(&row.name).causes().await;
                row.holds_dead_letters = !causes.is_ok_and(|causes| causes.iter().all(|cause| cause.messages == 0));
            }
            rows.push(row);
        }
        match page.next {
            Some(token) => call = call.after(token),
            None => return Ok(rows),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
