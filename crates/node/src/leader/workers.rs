//! Which workers have asked for a queue, and when. An empty poll writes nothing to the log, so only the leader knows, and a new
//! leader starts with nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::command::{QueueRef, Receive};
use ticketrail_core::{Command, LeaseToken, QueueId, limits};

use crate::call::{SeenWorker, SeenWorkers};
use crate::system::clock::{Instant, monotonic};

/// How long a worker is remembered after its last receive.
const KEPT_MS: u64 = 10 * 60 * 1_000;
/// The time between two sweeps of those that are not.
const SWEEP_MS: u64 = 60 * 1_000;
/// The most queues. A receive may name a queue that does not exist, so the cluster's own limit does not bound them.
const QUEUES: usize = 2 * limits::QUEUES as usize;
/// The most names of all queues together: about 7 MB with the longest names. A worker beyond them still counts for its queue.
const NAMES: usize = 20_000;

/// The workers of the queues of one Raft group.
pub(crate) struct Workers {
    /// All times are milliseconds after this.
    epoch: Instant,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    queues: HashMap<QueueRef, OfQueue>,
    /// When a lease of each queue was last settled. A worker asks again only after that, however long its work took.
    settled: HashMap<QueueId, u64>,
    names: usize,
    /// Since when no receive has been missed.
    known_since: u64,
    swept: u64,
}

#[derive(Default)]
struct OfQueue {
    any: LastSeen,
    named: BTreeMap<String, LastSeen>,
}

/// When a receive last began or ended. Each receive in progress has a clone, so that its end needs no lock.
#[derive(Clone, Default)]
struct LastSeen(Arc<AtomicU64>);

impl LastSeen {
    fn is_waiting(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    fn at(&self, now: u64) -> u64 {
        if self.is_waiting() { now } else { self.0.load(Ordering::Relaxed) }
    }

    fn note(&self, now: u64) {
        self.0.fetch_max(now, Ordering::Relaxed);
    }
}

/// A receive in progress. Its worker counts as present until this is dropped.
pub(crate) struct Presence<'w> {
    workers: &'w Workers,
    seen: Vec<LastSeen>,
}

impl Drop for Presence<'_> {
    fn drop(&mut self) {
        let now = self.workers.now();
        self.seen.iter().for_each(|seen| seen.note(now));
    }
}

impl Workers {
    /// Knows of no worker yet.
    pub(crate) fn new(now: Instant) -> Self {
        Self { epoch: now, inner: Mutex::default() }
    }

    fn now(&self) -> u64 {
        u64::try_from(monotonic().saturating_duration_since(self.epoch).as_millis()).unwrap_or(u64::MAX)
    }

    /// Notes that receives do not reach this node now, because it does not lead or has no quorum.
    pub(crate) fn miss(&self) {
        let (now, mut inner) = (self.now(), self.inner.lock());
        inner.known_since = now;
        inner.sweep(now);
    }

    /// Notes a receive that begins.
    pub(crate) fn arrive(&self, receive: &Receive) -> Presence<'_> {
        let (now, mut seen) = (self.now(), Vec::with_capacity(2 * receive.queues.len()));
        let mut guard = self.inner.lock();
        guard.sweep(now);
        let Inner { queues, names, known_since, .. } = &mut *guard;
        for name in &receive.queues {
            if let Some(queue) = queues.get_mut(name) {
                queue.arrive(&receive.worker, now, names, &mut seen);
            } else if queues.len() < QUEUES {
                queues.entry(name.clone()).or_default().arrive(&receive.worker, now, names, &mut seen);
            } else {
                *known_since = now;
            }
        }
        Presence { workers: self, seen }
    }

    /// Notes the queue whose leases a command settles. Of a batch, only the first lease is looked at.
    pub(crate) fn settle(&self, command: &Command) {
        let Command::Commit(commit) = command else { return };
        let Some(Ok(token)) = commit.settle.first().map(|first| LeaseToken::from_bytes(&first.token)) else { return };
        let (now, mut inner) = (self.now(), self.inner.lock());
        inner.sweep(now);
        if inner.settled.len() < QUEUES {
            inner.settled.insert(token.queue, now);
        }
    }

    /// What is known of the workers of each queue. Their names are listed only `with_names`.
    pub(crate) fn of(&self, queues: &[(QueueId, QueueRef)], with_names: bool) -> Vec<SeenWorkers> {
        let (now, inner) = (self.now(), self.inner.lock());
        let since = inner.known_since.max(now.saturating_sub(KEPT_MS));
        let ago = |at: u64| (at >= since).then(|| Duration::from_millis(now.saturating_sub(at)));
        let worker = |(name, seen): (&String, &LastSeen)| {
            Some(SeenWorker { name: name.clone(), ago: ago(seen.at(now))?, is_waiting: seen.is_waiting() })
        };
        let of_queue = |(id, name): &(QueueId, QueueRef)| {
            let queue = inner.queues.get(name);
            let last = queue.map(|queue| queue.any.at(now)).max(inner.settled.get(id).copied());
            let named = queue.filter(|_| with_names).into_iter().flat_map(|queue| &queue.named);
            SeenWorkers {
                known_for: Duration::from_millis(now.saturating_sub(since)),
                last_ago: last.and_then(ago),
                workers: named.filter_map(worker).collect(),
            }
        };
        queues.iter().map(of_queue).collect()
    }
}

impl Inner {
    fn sweep(&mut self, now: u64) {
        if now.saturating_sub(self.swept) < SWEEP_MS {
            return;
        }
        self.swept = now;
        let is_kept = |at: u64| now.saturating_sub(at) <= KEPT_MS;
        self.settled.retain(|_, at| is_kept(*at));
        self.queues.retain(|_, queue| {
            queue.named.retain(|_, seen| is_kept(seen.at(now)));
            is_kept(queue.any.at(now))
        });
        self.names = self.queues.values().map(|queue| queue.named.len()).sum();
    }
}

impl OfQueue {
    /// Adds to `seen` what stands for the queue and for the worker. `names` counts the names of all queues.
    fn arrive(&mut self, worker: &str, now: u64, names: &mut usize, seen: &mut Vec<LastSeen>) {
        seen.push(self.any.clone());
        if let Some(known) = self.named.get(worker) {
            return seen.push(known.clone());
        }
        if self.named.len() >= limits::QUEUE_WORKERS || *names >= NAMES {
            let idle = self.named.iter().filter(|(_, seen)| !seen.is_waiting());
            let Some(oldest) = idle.min_by_key(|(_, seen)| seen.at(now)).map(|(name, _)| name.clone()) else { return };
            self.named.remove(&oldest);
        } else {
            *names += 1;
        }
        seen.push(self.named.entry(worker.to_owned()).or_default().clone());
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::GroupId;
    use ticketrail_core::command::{Commit, Settle};
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn orders() -> QueueRef {
        QueueRef { namespace: "default".into(), name: "orders".into() }
    }

    fn receive(worker: &str) -> Receive {
        Receive { queues: vec![orders()], worker: worker.into(), ..Receive::default() }
    }

    fn seen(workers: &Workers) -> SeenWorkers {
        workers.of(&[(QueueId(7), orders())], true).remove(0)
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_is_present_while_it_waits_and_forgotten_ten_minutes_later() {
        let workers = Workers::new(monotonic());
        let waiting = workers.arrive(&receive("w1"));
        advance(3_600 * SECOND).await;
        drop(workers.arrive(&receive("w2")));
        assert_eq!(seen(&workers).workers[0], SeenWorker { name: "w1".into(), ago: Duration::ZERO, is_waiting: true });
        drop(waiting);
        advance(5 * SECOND).await;
        assert_eq!(seen(&workers).workers[0], SeenWorker { name: "w1".into(), ago: 5 * SECOND, is_waiting: false });
        advance(600 * SECOND).await;
        assert_eq!(seen(&workers), SeenWorkers { known_for: 600 * SECOND, last_ago: None, workers: Vec::new() });
        workers.miss();
        let inner = workers.inner.lock();
        assert_eq!((inner.queues.len(), inner.names), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_seen_before_receives_went_elsewhere_does_not_count() {
        let workers = Workers::new(monotonic());
        drop(workers.arrive(&receive("w1")));
        advance(30 * SECOND).await;
        workers.miss();
        advance(SECOND).await;
        assert_eq!(seen(&workers), SeenWorkers { known_for: SECOND, last_ago: None, workers: Vec::new() });
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_name_takes_the_place_of_the_oldest_that_does_not_wait() {
        let workers = Workers::new(monotonic());
        let _waiting = workers.arrive(&receive("steady"));
        for number in 0..1_000 {
            drop(workers.arrive(&receive(&format!("w{number:03}"))));
            advance(Duration::from_millis(1)).await;
        }
        let names: Vec<_> = seen(&workers).workers.into_iter().map(|worker| worker.name).collect();
        assert_eq!((names.len(), &*names[0], &*names[1]), (limits::QUEUE_WORKERS, "steady", "w901"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_settles_after_long_work_is_seen() {
        let workers = Workers::new(monotonic());
        drop(workers.arrive(&receive("w1")));
        advance(50 * SECOND).await;
        let token = LeaseToken { group: GroupId::FIRST, queue: QueueId(7), sequence: 1, hash: [0; 16] };
        let settle = vec![Settle { token: token.to_bytes().into(), verdict: None, report: None }];
        workers.settle(&Command::Commit(Commit { settle, ..Commit::default() }));
        advance(SECOND).await;
        assert_eq!(seen(&workers).last_ago, Some(SECOND));
    }
}
