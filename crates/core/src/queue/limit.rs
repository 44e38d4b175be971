//! What a queue may deliver now: its own limits and those of its dependencies. `apply`, the leader and people all ask here.

use crate::dependency::record::DependencyRecord;
use crate::fault::Fault;
use crate::ids::QueueId;
use crate::query::BreakerState;
use crate::queue::credit::{CreditRecord, DispatchRate};
use crate::queue::key::rule::{self, KeyLimits};
use crate::queue::receive::Handle;
use crate::refs::DependencyRef;
use crate::state::Txn;
use crate::state::header::Header;
use crate::time::{Stamp, Timestamp, clock};

/// What may hold back the ready messages of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryLimit {
    /// What it counts.
    pub kind: LimitKind,
    /// The name of the dependency that sets it; empty: the queue itself does.
    pub dependency: String,
    /// The id of that dependency; 0: the queue itself.
    pub dependency_id: u64,
    /// How many more messages may be leased now.
    pub free: u64,
    /// The state of a breaker, open or half-open; absent for other limits.
    pub breaker: Option<BreakerState>,
    /// Since when a breaker is not closed.
    pub since: Option<Timestamp>,
    /// When there will be more; absent: when a lease ends, or when a person closes the breaker.
    pub more_at: Option<Timestamp>,
}

/// What a limit on delivery counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LimitKind {
    /// Leases at one time.
    Leases,
    /// Leases by time.
    Rate,
    /// Probes: a breaker is not closed.
    Breaker,
    /// The ready messages that their keys offer, and those without a key.
    Keys,
}

/// What a receive would find in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueLimits {
    /// Messages that are ready; 0 if delivery is paused.
    pub ready: u64,
    /// What may hold them back. Empty: nothing does.
    pub limits: Vec<DeliveryLimit>,
}

/// All limits of a queue, and how much each allows now. Empty: the queue delivers all that is ready.
pub(crate) fn all(txn: &mut Txn<'_>, id: QueueId) -> Result<Vec<DeliveryLimit>, Fault> {
    let queue = txn.existing_queue(id)?;
    let offered = queue.is_keyed().then(|| queue.record.ready.saturating_sub(queue.record.key_stats().held_messages));
    let mut limits = Vec::from_iter(offered.map(|free| DeliveryLimit::new(LimitKind::Keys, free)));
    let config = queue.config.clone();
    if !config.settings.is_limited() {
        return Ok(limits);
    }
    let (leased, credit) = (queue.record.leased, queue.record.credit);
    let header = txn.header.clone();
    limits.extend(of_leases(config.settings.max_leased(), leased));
    limits.extend(config.settings.rate().map(|rate| of_rate(rate, credit, &header)));
    for name in config.dependencies() {
        let Some(dependency) = txn.dependency(&name)? else { continue };
        limits.extend(of_dependency(&name, dependency, &header));
    }
    Ok(limits)
}

/// Whether a `max_leased` counts the leases of a queue's messages with this key.
pub(crate) fn counts_leases(txn: &mut Txn<'_>, id: QueueId, key: Option<&str>) -> Result<bool, Fault> {
    if all(txn, id)?.iter().any(|limit| limit.kind == LimitKind::Leases) {
        return Ok(true);
    }
    let Some(name) = key else { return Ok(false) };
    let rule = rule::read(txn, id, name)?;
    Ok(KeyLimits::of(&txn.existing_queue(id)?.config.settings, name, &rule).max_leased > 0)
}

fn of_dependency<'a>(
    name: &'a DependencyRef,
    dependency: &DependencyRecord,
    header: &Header,
) -> impl Iterator<Item = DeliveryLimit> + use<'a> {
    let (id, settings) = (dependency.id, dependency.settings);
    let breaker = dependency.breaker.open.as_ref().map(|open| {
        let (free, more_at_ms) = open.room(&settings, header.cluster_ms);
        DeliveryLimit {
            breaker: Some(dependency.breaker.state(header.cluster_ms)),
            since: Some(Timestamp(dependency.breaker.since_ms)),
            more_at: more_at_ms.map(Timestamp),
            ..DeliveryLimit::new(LimitKind::Breaker, free)
        }
    });
    let leases = of_leases(settings.max_leased(), dependency.leased);
    let rate = settings.rate().map(|rate| of_rate(rate, dependency.credit, header));
    let limits = breaker.into_iter().chain(leases).chain(rate);
    limits.map(move |limit| DeliveryLimit { dependency: name.name.clone(), dependency_id: id, ..limit })
}

fn of_leases(max_leased: u64, leased: u64) -> Option<DeliveryLimit> {
    (max_leased > 0).then(|| DeliveryLimit::new(LimitKind::Leases, max_leased.saturating_sub(leased)))
}

fn of_rate(rate: DispatchRate, credit: Option<CreditRecord>, header: &Header) -> DeliveryLimit {
    let credit = rate.at(credit, header.lease_ms);
    let more_at = Some(header.now().plus(rate.wait_ms(credit)));
    DeliveryLimit { more_at, ..DeliveryLimit::new(LimitKind::Rate, credit.messages()) }
}

impl DeliveryLimit {
    fn new(kind: LimitKind, free: u64) -> Self {
        Self { kind, dependency: String::new(), dependency_id: 0, free, breaker: None, since: None, more_at: None }
    }
}

/// How many messages all of these limits allow. Keys may allow more than they offered at their last review, so each is asked in its turn.
pub(crate) fn free(limits: &[DeliveryLimit]) -> usize {
    let free =
        limits.iter().filter(|limit| limit.kind != LimitKind::Keys).map(|limit| limit.free).min().unwrap_or(u64::MAX);
    usize::try_from(free).unwrap_or(usize::MAX)
}

/// Takes what `count` messages cost that were just received from a queue. `handles` are their leases.
pub(crate) fn spend(txn: &mut Txn<'_>, id: QueueId, count: usize, handles: &[Handle]) -> Result<(), Fault> {
    let config = txn.existing_queue(id)?.config.clone();
    if count == 0 || !config.settings.is_limited() {
        return Ok(());
    }
    let count = u64::try_from(count).unwrap_or(u64::MAX);
    let (now_ms, lease_ms) = (txn.header.cluster_ms, txn.header.lease_ms);
    if let Some(rate) = config.settings.rate() {
        let record = &mut txn.queue_mut(id)?.record;
        record.credit = Some(rate.at(record.credit, lease_ms).less(count));
    }
    for name in config.dependencies() {
        let dependency = txn.dependency_mut(&name)?;
        if let Some(rate) = dependency.settings.rate() {
            dependency.credit = Some(rate.at(dependency.credit, lease_ms).less(count));
        }
        dependency.breaker.send(handles.iter().map(|handle| (handle.place.queue, handle.place.sequence)), now_ms);
    }
    Ok(())
}

/// What a receive would find that the leader of `term` proposes at `now`.
pub(crate) fn at(txn: &mut Txn<'_>, id: QueueId, term: u64, now: Stamp) -> Result<QueueLimits, Fault> {
    clock::advance(&mut txn.header, term, now);
    let queue = txn.existing_queue(id)?;
    let ready = if queue.config.pause.is_some() { 0 } else { queue.record.ready };
    Ok(QueueLimits { ready, limits: all(txn, id)? })
}
