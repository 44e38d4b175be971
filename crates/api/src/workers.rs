//! The workers of queues, and which queues lack one. The leader knows who has asked; the state knows who holds leases.
//!
//! - `sagas`: which queues belong to sagas. `waits`: why the message of a step is not delivered.
//!
//! All of this is advice beside an answer that the caller has been allowed. So it is read without the caller's guard, and what
//! cannot be read is left out.

mod sagas;
pub(crate) mod waits;

use std::collections::BTreeMap;
use std::time::Duration;

use ticketrail_core::command::QueueRef;
use ticketrail_core::query::{Clock, LeaseInfo, QueueInfo};
use ticketrail_core::{Answer, GroupId, Query, QueueId, limits};
use ticketrail_node::Handle;
use ticketrail_node::call::{Freshness, SeenWorkers};
use ticketrail_proto::v1;

use self::sagas::SagaQueues;
pub(crate) use self::sagas::{HIDDEN, flag_definitions, may_view_definition};
use crate::convert::field::timestamp_of_ms;

/// How long messages must have been ready, with no sign of a worker, until their queue has none.
const NO_WORKER_AFTER: Duration = Duration::from_millis(limits::NO_WORKER_AFTER_MS);
/// The most leases that are counted for the workers of one queue.
const LEASES: usize = 10 * limits::PAGE;

/// A look at the queues of one Raft group.
struct Look {
    node: Handle,
    clock: Clock,
}

impl Look {
    async fn new(handle: &Handle, group: GroupId) -> Option<Self> {
        let node = handle.unguarded().in_raft_group(group);
        let Ok((Answer::Clock(clock), _)) = node.query(Query::Clock, Freshness::StaleOk).await else { return None };
        Some(Self { node, clock })
    }

    async fn read(&self, query: Query) -> Option<Answer> {
        self.node.query(query, Freshness::StaleOk).await.ok().map(|(answer, _)| answer)
    }

    async fn queue(&self, namespace: &str, name: &str) -> Option<QueueInfo> {
        let queue = QueueRef { namespace: namespace.to_owned(), name: name.to_owned() };
        let Answer::Queue(info) = self.read(Query::Queue(queue)).await? else { return None };
        info
    }

    /// Whether messages have been ready for a while, and no worker holds one. Only then does it matter who has asked.
    fn is_neglected(&self, queue: &QueueInfo) -> bool {
        let waited = queue.stats.oldest_ready_at.map_or(0, |at| self.clock.cluster.0.saturating_sub(at.0));
        let is_for_workers = queue.paused.is_none() && queue.feeds_saga.is_empty();
        is_for_workers && queue.stats.offered() > 0 && queue.stats.leased == 0 && waited >= limits::NO_WORKER_AFTER_MS
    }

    /// The names of those of `queues` that have no worker. The leader is asked only if one may have none.
    async fn without_worker(&self, queues: impl IntoIterator<Item = &QueueInfo>) -> Vec<String> {
        let neglected: Vec<_> = queues.into_iter().filter(|queue| self.is_neglected(queue)).map(identity).collect();
        let mut names = Vec::new();
        for part in neglected.chunks(limits::PAGE) {
            let seen = self.node.seen_workers(part, false).await.unwrap_or_default();
            names.extend(
                part.iter().zip(&seen).filter(|(_, seen)| is_silent(seen)).map(|((_, queue), _)| queue.name.clone()),
            );
        }
        names
    }

    /// The live leases of a queue.
    async fn leases(&self, queue: &QueueInfo) -> Vec<LeaseInfo> {
        let (mut found, mut after) = (Vec::new(), (QueueId(queue.id.0.saturating_sub(1)), u64::MAX));
        let mut left = usize::try_from(queue.stats.leased).unwrap_or(LEASES).min(LEASES);
        while left > 0 {
            let limit = left.min(limits::PAGE);
            let Some(Answer::Leases(page)) = self.read(Query::Leases { after: Some(after), limit }).await else {
                break;
            };
            let last = page.last().filter(|last| last.queue == queue.id).map(|last| (last.queue, last.sequence));
            found.extend(page.into_iter().filter(|lease| lease.queue == queue.id && lease.deadline > self.clock.lease));
            let Some(last) = last else { break };
            (after, left) = (last, left - limit);
        }
        found
    }

    fn ms_before(&self, ago: Duration) -> u64 {
        self.clock.cluster.0.saturating_sub(u64::try_from(ago.as_millis()).unwrap_or(u64::MAX))
    }

    /// Those that have asked and those that hold leases, the busiest first, and then the most recent.
    fn workers(&self, seen: &SeenWorkers, leases: &[LeaseInfo]) -> Vec<v1::QueueWorker> {
        let asked =
            seen.workers.iter().map(|worker| (&worker.name, (0, self.ms_before(worker.ago), worker.is_waiting)));
        let mut all: BTreeMap<&String, (u64, u64, bool)> = asked.collect();
        for lease in leases {
            let (leases, at, _) = all.entry(&lease.worker).or_default();
            (*leases, *at) = (*leases + 1, lease.granted_at.0.max(*at));
        }
        let silent: Vec<_> = leases.iter().filter(|lease| lease.is_silent(self.clock.cluster)).collect();
        let mut all: Vec<_> = all.into_iter().collect();
        all.sort_by_key(|(_, worker)| std::cmp::Reverse(*worker));
        let worker = |(name, (leases, at, waiting)): (&String, _)| v1::QueueWorker {
            name: name.clone(),
            last_seen_at: Some(timestamp_of_ms(at)),
            waiting,
            leases,
            silent_since: silent
                .iter()
                .filter(|it| it.worker == *name)
                .map(|it| it.heard_at.0)
                .min()
                .map(timestamp_of_ms),
        };
        all.into_iter().take(limits::QUEUE_WORKERS).map(worker).collect()
    }
}

fn identity(queue: &QueueInfo) -> (QueueId, QueueRef) {
    (queue.id, queue.name.clone())
}

/// Whether no worker has asked for a while. A new leader first gives them that time to come back.
fn is_silent(seen: &SeenWorkers) -> bool {
    seen.last_ago.unwrap_or(seen.known_for) >= NO_WORKER_AFTER
}

/// Whether a queue is for dead letters, which wait for an operator. Any queue can be named as one, so its counters tell too.
fn has_dead_letters(queue: &QueueInfo) -> bool {
    queue.name.name.ends_with(".dlq") || queue.stats.moved_in > queue.stats.redriven
}

/// The workers of each queue; `None` where the leader has not answered. `with_names` is for a single queue.
pub(crate) async fn of_queues(
    handle: &Handle,
    queues: &[QueueInfo],
    with_names: bool,
) -> Vec<Option<v1::QueueWorkers>> {
    let mut all = Vec::with_capacity(queues.len());
    // A list goes from one Raft group to the next.
    for part in queues.chunk_by(|one, other| one.id.group() == other.id.group()) {
        match of_one_group(handle, part, with_names).await {
            Some(workers) => all.extend(workers.into_iter().map(Some)),
            None => all.extend(part.iter().map(|_| None)),
        }
    }
    all
}

async fn of_one_group(handle: &Handle, queues: &[QueueInfo], with_names: bool) -> Option<Vec<v1::QueueWorkers>> {
    let look = Look::new(handle, queues.first()?.id.group()).await?;
    let seen = look.node.seen_workers(&queues.iter().map(identity).collect::<Vec<_>>(), with_names).await?;
    let (mut all, mut namespaces) = (Vec::with_capacity(queues.len()), BTreeMap::new());
    for (queue, seen) in queues.iter().zip(&seen) {
        let leases = if with_names { look.leases(queue).await } else { Vec::new() };
        let mut workers = v1::QueueWorkers {
            workers: look.workers(seen, &leases),
            last_seen_at: seen.last_ago.map(|ago| timestamp_of_ms(look.ms_before(ago))),
            known_since: Some(timestamp_of_ms(look.ms_before(seen.known_for))),
            ..Default::default()
        };
        if look.is_neglected(queue) && is_silent(seen) {
            let QueueRef { namespace, name } = &queue.name;
            if !namespaces.contains_key(namespace) {
                namespaces.insert(namespace, SagaQueues::of_namespace(&look, namespace).await);
            }
            let sagas = namespaces.get(namespace)?;
            workers.waiting_sagas = sagas.definitions_with_steps_in(handle, &queue.name);
            workers.no_worker = sagas.is_for_steps(name) || !(sagas.is_for_review(name) || has_dead_letters(queue));
        }
        all.push(workers);
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_gives_workers_time_to_come_back() {
        let silent = |known_for, last_ago: Option<u64>| {
            let (known_for, last_ago) = (Duration::from_secs(known_for), last_ago.map(Duration::from_secs));
            is_silent(&SeenWorkers { known_for, last_ago, workers: Vec::new() })
        };
        assert_eq!([silent(9, None), silent(10, None)], [false, true]);
        assert_eq!([silent(600, Some(9)), silent(600, Some(10))], [false, true]);
    }
}
