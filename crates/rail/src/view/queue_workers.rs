//! How the workers of a queue are printed.

use serde::Serialize;
use ticketrail_client::{QueueInfo, QueueWorker, QueueWorkers};

use crate::output::timestamp;

/// The workers of a queue, as a part of its card.
#[derive(Debug, Default, Serialize)]
pub(crate) struct WorkersView {
    feeds_saga: Option<String>,
    no_worker: bool,
    /// With `no_worker`: the definitions that have steps in the queue.
    waiting_sagas: Vec<String>,
    /// `None`: the leader did not say.
    workers: Option<Vec<WorkerView>>,
    #[serde(skip)]
    summary: String,
}

#[derive(Debug, Serialize)]
struct WorkerView {
    name: String,
    last_seen_at: String,
    waiting: bool,
    leases: u64,
    silent_since: Option<String>,
}

impl WorkersView {
    pub(crate) fn new(queue: &QueueInfo) -> Self {
        let summary = match (&queue.feeds_saga, &queue.workers) {
            (Some(definition), _) => format!("the cluster: it feeds the saga {definition}"),
            (None, None) => "unknown: the leader did not answer".to_owned(),
            (None, Some(known)) if known.no_worker => no_worker_text(known),
            (None, Some(known)) if known.workers.is_empty() => {
                format!("none seen since {}", timestamp(known.known_since))
            }
            (None, Some(known)) => known.workers.len().to_string(),
        };
        let worker = |worker: &QueueWorker| WorkerView {
            name: worker.name.clone(),
            last_seen_at: timestamp(worker.last_seen_at),
            waiting: worker.waiting,
            leases: worker.leases,
            silent_since: worker.silent_since.map(timestamp),
        };
        Self {
            feeds_saga: queue.feeds_saga.clone(),
            no_worker: queue.has_no_worker(),
            waiting_sagas: queue.workers.as_ref().map(|known| known.waiting_sagas.clone()).unwrap_or_default(),
            workers: queue.workers.as_ref().map(|known| known.workers.iter().map(worker).collect()),
            summary,
        }
    }

    /// A summary, and a line for each worker.
    pub(crate) fn fields(&self) -> Vec<(&'static str, String)> {
        let line = |WorkerView { name, last_seen_at, waiting, leases, silent_since }: &WorkerView| {
            let name = if name.is_empty() { "(no name)" } else { name };
            let seen = if *waiting { "waiting for messages".to_owned() } else { format!("last seen {last_seen_at}") };
            let silent = silent_since.as_ref().map(|at| format!("; a handler may be hung: no progress since {at}"));
            ("  worker", format!("{name}: {leases} leased, {seen}{}", silent.unwrap_or_default()))
        };
        [("workers", self.summary.clone())].into_iter().chain(self.workers.iter().flatten().map(line)).collect()
    }
}

/// Says that a queue has no worker, and which sagas wait for one.
pub(crate) fn no_worker_text(known: &QueueWorkers) -> String {
    let seen = match known.last_seen_at {
        Some(at) => format!("the last was seen {}", timestamp(at)),
        None => format!("none was seen since {}", timestamp(known.known_since)),
    };
    match known.waiting_sagas.as_slice() {
        [] => format!("no worker is receiving ({seen})"),
        sagas => format!("no worker is receiving the steps of {} ({seen})", sagas.join(", ")),
    }
}
