//! The workers of a queue.

use std::time::SystemTime;

use ticketrail_proto::v1;

use crate::wire;

/// What the leader knows of the workers of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWorkers {
    /// Whether messages have been ready for 10 s, while no worker held a lease or asked for one. Never true of a queue that is
    /// paused, feeds a saga, or is for dead letters or for the review of sagas.
    pub no_worker: bool,
    /// With `no_worker`: up to 4 definitions of sagas that have a step or an undo in this queue.
    pub waiting_sagas: Vec<String>,
    /// When a worker last asked for messages or settled one. `None`: not since `known_since`.
    pub last_seen_at: Option<SystemTime>,
    /// Since when the leader has seen every receive: its election, or 10 minutes ago.
    pub known_since: SystemTime,
    /// Up to 100 workers, those with the most leases first. A list of queues leaves them out.
    pub workers: Vec<QueueWorker>,
}

impl QueueWorkers {
    pub(crate) fn from_wire(workers: v1::QueueWorkers) -> Self {
        let worker = |v1::QueueWorker { name, last_seen_at, waiting, leases, silent_since }| QueueWorker {
            name,
            last_seen_at: wire::some_time(last_seen_at),
            waiting,
            leases,
            silent_since: wire::maybe_time(silent_since),
        };
        Self {
            no_worker: workers.no_worker,
            waiting_sagas: workers.waiting_sagas,
            last_seen_at: wire::maybe_time(workers.last_seen_at),
            known_since: wire::some_time(workers.known_since),
            workers: workers.workers.into_iter().map(worker).collect(),
        }
    }
}

/// A worker that holds a lease of a queue, or has asked for one lately.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueWorker {
    /// What it calls itself. Workers with the same name count as one.
    pub name: String,
    /// When it last asked for messages.
    pub last_seen_at: SystemTime,
    /// Whether it is waiting for messages now.
    pub waiting: bool,
    /// How many leases of this queue it holds.
    pub leases: u64,
    /// If one of those has had no new progress for 15 minutes, so that its handler may be hung: since when.
    pub silent_since: Option<SystemTime>,
}
