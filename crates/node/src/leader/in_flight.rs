//! What the requests in flight need from each queue. With it, the leader keeps a queue's limits although `apply` has not
//! yet counted these requests, and does not propose a receive that would find no messages.
//!
//! A request's demand is the most that it can need: its messages may be duplicates, or applied already. So a refusal counts only
//! *claims*, the demands of requests that are known to be new and are not proposed yet.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_core::RequestId;
use ticketrail_core::admission::Demand;
use ticketrail_core::command::QueueRef;

/// What the requests in flight need, for all queues.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    queues: HashMap<QueueRef, Demand>,
    claims: HashMap<QueueRef, Demand>,
    /// How many requests have the same id. A repeat may be proposed before the first attempt has its outcome.
    requests: HashMap<RequestKey, usize>,
    /// How many enqueues have the same deduplication id.
    dedup_ids: HashMap<(QueueRef, String), usize>,
    /// How many leases receives may get that count for a dependency, by its id.
    leases: HashMap<u64, u64>,
    /// Dependencies for which fewer leases are on their way than before.
    freed: BTreeSet<u64>,
}

/// Identifies a request: by its session and number, or by the two halves of a 16-byte id.
type RequestKey = (u64, u64, u64, u64);

fn key_of(id: &RequestId) -> RequestKey {
    (id.session, id.seq, id.token_high, id.token_low)
}

/// What one request needs while it is in flight. Dropping it removes the request from the counts.
#[derive(Debug)]
pub(crate) struct Reservation {
    in_flight: Arc<InFlight>,
    demands: Vec<(QueueRef, Demand)>,
    claims: bool,
    request: Option<RequestKey>,
    dedup_ids: Vec<(QueueRef, String)>,
    dependencies: BTreeSet<u64>,
    leases: u64,
}

impl Reservation {
    /// Counts the demands as claims too, unless one of the dedup ids is in flight twice.
    pub(crate) fn claim(&mut self) {
        let mut inner = self.in_flight.inner.lock();
        self.claims = self.dedup_ids.iter().all(|named| inner.dedup_ids.get(named) == Some(&1));
        if self.claims {
            add(&mut inner.claims, &self.demands);
        }
    }

    /// Ends the claims, before `apply` can count the same messages.
    pub(crate) fn end_claims(&mut self) {
        if std::mem::take(&mut self.claims) {
            subtract(&mut self.in_flight.inner.lock().claims, &self.demands);
        }
    }

    /// Counts the leases that a receive may get for these dependencies too.
    pub(crate) fn with_leases(mut self, dependencies: BTreeSet<u64>, leases: u64) -> Self {
        let mut inner = self.in_flight.inner.lock();
        for id in &dependencies {
            *inner.leases.entry(*id).or_default() += leases;
        }
        drop(inner);
        (self.dependencies, self.leases) = (dependencies, leases);
        self
    }
}

impl InFlight {
    /// Counts a request until the returned reservation is dropped.
    pub(crate) fn reservation(
        self: &Arc<Self>,
        demands: Vec<(QueueRef, Demand)>,
        dedup_ids: Vec<(QueueRef, String)>,
        request: Option<RequestId>,
    ) -> Reservation {
        let request = request.as_ref().map(key_of);
        let mut inner = self.inner.lock();
        add(&mut inner.queues, &demands);
        if let Some(request) = request {
            *inner.requests.entry(request).or_default() += 1;
        }
        for named in &dedup_ids {
            *inner.dedup_ids.entry(named.clone()).or_default() += 1;
        }
        drop(inner);
        let (dependencies, leases) = (BTreeSet::new(), 0);
        Reservation { in_flight: self.clone(), demands, claims: false, request, dedup_ids, dependencies, leases }
    }

    /// How many leases of a dependency receives in flight may get.
    pub(crate) fn leases_of(&self, dependency: u64) -> u64 {
        self.inner.lock().leases.get(&dependency).copied().unwrap_or_default()
    }

    /// Whether [`Self::take_freed_leases`] would return any.
    pub(crate) fn has_freed_leases(&self) -> bool {
        !self.inner.lock().freed.is_empty()
    }

    /// Takes the dependencies for which receives have had their outcome. Those may have left room.
    pub(crate) fn take_freed_leases(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.inner.lock().freed)
    }

    /// What the requests in flight need from a queue.
    pub(crate) fn demand(&self, queue: &QueueRef) -> Demand {
        self.inner.lock().queues.get(queue).copied().unwrap_or_default()
    }

    /// What the requests in flight will certainly add to a queue, if it has room.
    pub(crate) fn claims(&self, queue: &QueueRef) -> Demand {
        self.inner.lock().claims.get(queue).copied().unwrap_or_default()
    }

    /// Whether a request with this id is in flight.
    pub(crate) fn has(&self, id: &RequestId) -> bool {
        self.inner.lock().requests.contains_key(&key_of(id))
    }

    /// Whether an enqueue with one of these deduplication ids is in flight.
    pub(crate) fn has_any_dedup_id(&self, dedup_ids: &[(QueueRef, String)]) -> bool {
        let inner = self.inner.lock();
        dedup_ids.iter().any(|named| inner.dedup_ids.contains_key(named))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.end_claims();
        let mut inner = self.in_flight.inner.lock();
        subtract(&mut inner.queues, &self.demands);
        if let Some(request) = &self.request {
            count_down(&mut inner.requests, request);
        }
        for named in &self.dedup_ids {
            count_down(&mut inner.dedup_ids, named);
        }
        for id in &self.dependencies {
            if let Some(leases) = inner.leases.get_mut(id) {
                *leases -= self.leases;
                if *leases == 0 {
                    inner.leases.remove(id);
                }
            }
            inner.freed.insert(*id);
        }
    }
}

fn add(totals: &mut HashMap<QueueRef, Demand>, demands: &[(QueueRef, Demand)]) {
    for (queue, demand) in demands {
        match totals.get_mut(queue) {
            Some(known) => known.add(demand),
            None => {
                totals.insert(queue.clone(), *demand);
            }
        }
    }
}

fn subtract(totals: &mut HashMap<QueueRef, Demand>, demands: &[(QueueRef, Demand)]) {
    for (queue, demand) in demands {
        if let Some(known) = totals.get_mut(queue) {
            known.subtract(demand);
            if *known == Demand::default() {
                totals.remove(queue);
            }
        }
    }
}

fn count_down<K: Eq + std::hash::Hash>(counts: &mut HashMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_core::admission::{dedup_ids, demands};
    use ticketrail_core::command::{Commit, Content, Enqueue};

    use super::*;

    fn orders() -> QueueRef {
        QueueRef { namespace: "default".into(), name: "orders".into() }
    }

    #[test]
    fn what_sets_out_counts_until_its_outcome() {
        let part = |delay_ms| Enqueue {
            message: Some(Content::default()),
            delay_ms,
            dedup_id: "o-7001".into(),
            ..Enqueue::default()
        };
        let named = [(orders(), "o-7001".to_owned())];
        let commit = Commit { queues: vec![orders()], enqueue: vec![part(0), part(5), part(0)], ..Commit::default() };
        let in_flight = Arc::new(InFlight::default());
        let id = RequestId { session: 3, seq: 4, ..RequestId::default() };
        let first = in_flight.reservation(demands(&commit), dedup_ids(&commit), Some(id));
        let second = in_flight.reservation(demands(&commit), Vec::new(), None);
        assert_eq!(in_flight.demand(&orders()), Demand { messages: 6, bytes: 0, ready: 4, requested: 0 });
        assert!(in_flight.has(&id));
        let repeat = in_flight.reservation(Vec::new(), Vec::new(), Some(id));
        assert!(in_flight.has_any_dedup_id(&named));
        drop(first);
        assert!(!in_flight.has_any_dedup_id(&named));
        assert_eq!(in_flight.demand(&orders()).messages, 3);
        assert!(in_flight.has(&id), "its repeat is on its way");
        drop(repeat);
        assert!(!in_flight.has(&id));
        drop(second);
        assert_eq!(in_flight.demand(&orders()), Demand::default());
        assert!(in_flight.inner.lock().queues.is_empty());
        let token = RequestId { token_high: 3, token_low: 4, ..RequestId::default() };
        let receive = in_flight.reservation(Vec::new(), Vec::new(), None).with_leases(BTreeSet::from([7, 8]), 3);
        assert_eq!((in_flight.leases_of(7), in_flight.has_freed_leases()), (3, false));
        drop(receive);
        assert_eq!((in_flight.leases_of(7), in_flight.take_freed_leases()), (0, BTreeSet::from([7, 8])));
        assert!(!in_flight.has_freed_leases());
        let _held = in_flight.reservation(Vec::new(), Vec::new(), Some(token));
        assert!(in_flight.has(&token) && !in_flight.has(&id));
    }
}
