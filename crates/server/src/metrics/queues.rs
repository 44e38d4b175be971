//! Messages and counters of each queue, from the replicated state. Only the leader reports them: a follower's values
//! would lag, and a sum over all nodes would count each message several times.
//!
//! The number of series is limited. The oldest queues have their own series, so that a new queue does not replace an
//! old one. All other queues are summed up. Counters are left out of that sum, because it would fall when a queue is
//! deleted.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::bail;
use ticketrail_core::command::{QueueRef, QueueSettings};
use ticketrail_core::query::{DependencyInfo, QueueInfo, Stats};
use ticketrail_core::{Answer, Query, QueueId, Timestamp, limits};
use ticketrail_node::call::Freshness;
use ticketrail_node::{Handle, Refused};
use tokio::sync::Mutex;

use super::page::{Family, Labels};
use super::sagas::Sagas;
use super::schedules::Runs;
use super::{dependencies, keys, sagas, schedules, topics};

/// The most queues with their own series.
const SERIES: usize = 500;
/// The most queues that are read for one page, at 20 to 50 µs each. Newer queues are left out.
const LOOKS: usize = 10_000;
/// How long the values are reused, in milliseconds, if several clients ask at about the same time.
const FRESH_MS: u64 = 1_000;
/// The label for all queues without their own series.
const OTHER: &str = "_other";

/// Reads the values of the queues, one reader at a time.
#[derive(Default)]
pub(super) struct Queues {
    last: Mutex<Option<(u64, Arc<QueueMetrics>)>>,
}

/// The values of all queues.
#[derive(Debug, Default)]
struct QueueMetrics {
    now: Timestamp,
    own: Vec<QueueInfo>,
    /// How many receives wait at each of them.
    waiting: Vec<usize>,
    /// The dependencies that they name.
    dependencies: Vec<DependencyInfo>,
    /// The sagas of their namespaces.
    sagas: Vec<Sagas>,
    /// The schedules of their namespaces.
    schedules: Vec<Runs>,
    /// The topics with a retention in their namespaces.
    topics: Vec<topics::Kept>,
    /// The sum of the other queues.
    other: Option<Stats>,
    queues: usize,
    /// Whether there are more queues than were read.
    cut: bool,
}

impl Queues {
    /// The current metrics, or those from up to a second ago. `uptime_ms` is the current time.
    pub(super) async fn families(&self, node: &Handle, uptime_ms: u64) -> anyhow::Result<Vec<Family>> {
        let mut last = self.last.lock().await;
        let figures = match &*last {
            Some((at_ms, figures)) if uptime_ms.saturating_sub(*at_ms) < FRESH_MS => figures.clone(),
            Some(_) | None => {
                let figures = Arc::new(read(node).await?);
                *last = Some((uptime_ms, figures.clone()));
                figures
            }
        };
        drop(last);
        Ok(families(&figures))
    }
}

async fn read(node: &Handle) -> anyhow::Result<QueueMetrics> {
    let (answer, _) = node.query(Query::Clock, Freshness::StaleOk).await?;
    let Answer::Clock(clock) = answer else { bail!("expected the clocks, but got {answer:?}") };
    let mut figures = QueueMetrics { now: clock.cluster, ..QueueMetrics::default() };
    let mut after: Option<QueueId> = None;
    let (mut named, mut namespaces) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let query = Query::AllQueues { after, limit: limits::PAGE };
        let (answer, _) = node.query(query, Freshness::StaleOk).await?;
        let Answer::Queues(page) = answer else { bail!("expected a page of queues, but got {answer:?}") };
        let Some(last) = page.last().map(|queue| queue.id) else { break };
        if figures.queues >= LOOKS {
            figures.cut = true;
            break;
        }
        after = Some(last);
        for queue in page {
            dependencies::name(&mut named, &queue);
            sagas::name(&mut namespaces, &queue);
            figures.add(queue);
        }
    }
    figures.dependencies = dependencies::read(node, named).await?;
    figures.schedules = schedules::read(node, &namespaces).await?;
    figures.topics = topics::read(node, &namespaces).await?;
    figures.sagas = sagas::read(node, namespaces).await?;
    figures.waiting = figures.own.iter().map(|queue| node.waiting(&queue.name)).collect();
    Ok(figures)
}

impl QueueMetrics {
    fn add(&mut self, queue: QueueInfo) {
        self.queues += 1;
        if self.own.len() < SERIES {
            self.own.push(queue);
            return;
        }
        let stats = queue.stats;
        let sum = self.other.get_or_insert_default();
        sum.ready = sum.ready.saturating_add(stats.ready);
        sum.delayed = sum.delayed.saturating_add(stats.delayed);
        sum.blocked = sum.blocked.saturating_add(stats.blocked);
        sum.leased = sum.leased.saturating_add(stats.leased);
        sum.bytes = sum.bytes.saturating_add(stats.bytes);
        sum.oldest_ready_at = sum.oldest_ready_at.into_iter().chain(stats.oldest_ready_at).min();
        sum.oldest_delayed_head_at = sum.oldest_delayed_head_at.into_iter().chain(stats.oldest_delayed_head_at).min();
        sum.groups_blocked = sum.groups_blocked.saturating_add(stats.groups_blocked);
    }

    /// Gauges, with the sum of the other queues.
    fn gauges<T>(&self, value: impl Fn(&Stats) -> Option<T>) -> Vec<(Labels, T)> {
        let own = self.own.iter().map(|queue| (labels(queue), &queue.stats));
        let other = self.other.iter().map(|stats| (other(), stats));
        own.chain(other).filter_map(|(labels, stats)| value(stats).map(|value| (labels, value))).collect()
    }

    /// Counters, only for queues with their own series.
    fn counters(&self, value: impl Fn(&Stats) -> u64) -> Vec<(Labels, u64)> {
        self.own.iter().map(|queue| (labels(queue), value(&queue.stats))).collect()
    }
}

pub(super) fn labels(queue: &QueueInfo) -> Labels {
    name(&queue.name)
}

fn name(queue: &QueueRef) -> Labels {
    vec![("namespace", queue.namespace.clone()), ("queue", queue.name.clone())]
}

/// The labels of the sum. No queue can have this name.
fn other() -> Labels {
    vec![("namespace", OTHER.to_owned()), ("queue", OTHER.to_owned())]
}

/// Refusals since the process started. Each node reports the refusals of the calls that it received itself.
pub(super) fn refusals(refused: Vec<Refused>) -> Family {
    let refusals = refused.into_iter().map(|Refused { queue, reason, count }| {
        let mut labels = queue.map_or_else(other, |queue| name(&queue));
        labels.push(("reason", reason.to_owned()));
        (labels, count)
    });
    Family::counters(
        "ticketrail_refusals",
        "Messages, settlements and calls refused, by queue and reason, including those that never reached the log. Refusals \
         that concern no existing queue are counted as _other.",
        refusals,
    )
}

/// A count for one queue.
type Count = fn(&Stats) -> u64;

/// The states of a message, and how many messages of a queue are in each state.
const STATES: [(&str, Count); 4] = [
    ("ready", |stats| stats.ready),
    ("delayed", |stats| stats.delayed),
    ("leased", |stats| stats.leased),
    ("blocked", |stats| stats.blocked),
];

/// A counter: its name, its help text, and its value for one queue.
type Counter = (&'static str, &'static str, Count);

macro_rules! of_each_queue {
    ($what:literal) => {
        concat!($what, " Reported by the leader only, for the 500 oldest queues.")
    };
}

const COUNTERS: [Counter; 12] = [
    ("ticketrail_messages_enqueued", of_each_queue!("Messages enqueued."), |stats| stats.enqueued),
    (
        "ticketrail_messages_delivered",
        of_each_queue!("Deliveries: leases granted, and messages acked as they were received."),
        |stats| stats.received,
    ),
    (
        "ticketrail_messages_redelivered",
        of_each_queue!("Deliveries of messages that had been leased before."),
        |stats| stats.redelivered,
    ),
    ("ticketrail_messages_acked", of_each_queue!("Messages finished."), |stats| stats.acked),
    ("ticketrail_messages_failed", of_each_queue!("Failures counted: nacks and expired leases."), |stats| stats.failed),
    (
        "ticketrail_messages_held",
        of_each_queue!("Leases that ended because a dependency was unavailable, without a failure."),
        |stats| stats.held,
    ),
    (
        "ticketrail_messages_dead_lettered",
        of_each_queue!("Messages moved to the dead-letter queue, or dropped after their last attempt."),
        |stats| stats.moved_out.saturating_add(stats.dropped),
    ),
    ("ticketrail_messages_expired", of_each_queue!("Messages dropped because their time to live ran out."), |stats| {
        stats.expired_dropped
    }),
    (
        "ticketrail_messages_deduplicated",
        of_each_queue!("Enqueues skipped because their dedup id was known."),
        |stats| stats.duplicates,
    ),
    ("ticketrail_messages_redriven", of_each_queue!("Messages redriven from a dead-letter queue."), |stats| {
        stats.redriven
    }),
    ("ticketrail_messages_purged", of_each_queue!("Messages purged."), |stats| stats.purged),
    ("ticketrail_leases_expired", of_each_queue!("Leases that expired."), |stats| stats.lease_expired),
];

/// A limit: its name, its help text, and its value for one queue. `None`: no limit.
type Bound = (&'static str, &'static str, fn(&QueueSettings) -> Option<f64>);

const BOUNDS: [Bound; 7] = [
    (
        "ticketrail_queue_max_depth",
        "The queue's max_depth; absent if it has no bound. Reported by the leader only.",
        |settings| bound(settings.max_depth),
    ),
    (
        "ticketrail_queue_max_bytes",
        "The queue's max_bytes; absent if it has no bound. Reported by the leader only.",
        |settings| bound(settings.max_bytes),
    ),
    (
        "ticketrail_queue_max_wait_seconds",
        "The queue's max_wait: the longest expected wait at which it still accepts a message; absent if the queue has no bound. Reported by the leader only.",
        |settings| bound(settings.max_wait_ms).map(|ms| ms / 1_000.0),
    ),
    (
        "ticketrail_queue_age_slo_seconds",
        "The queue's age_slo: how old its oldest ready message may be. Reported by the leader only.",
        |settings| bound(settings.age_slo_ms).map(|ms| ms / 1_000.0),
    ),
    (
        "ticketrail_queue_key_max_leased",
        "The queue's key_max_leased; absent if it has no such limit. Reported by the leader only.",
        |settings| bound(settings.key_max_leased),
    ),
    (
        "ticketrail_queue_key_rate",
        "The queue's key_rate, in messages per second; absent if it has no such limit. Reported by the leader only.",
        |settings| bound(settings.key_rate_milli).map(|milli| milli / 1_000.0),
    ),
    (
        "ticketrail_queue_key_max_depth",
        "The queue's key_max_depth; absent if it has no such bound. Reported by the leader only.",
        |settings| bound(settings.key_max_depth),
    ),
];

/// 0 means no limit.
fn bound(setting: Option<u64>) -> Option<f64> {
    setting.filter(|bound| *bound > 0).map(|bound| bound as f64)
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}

fn families(figures: &QueueMetrics) -> Vec<Family> {
    let messages = STATES.into_iter().flat_map(|(state, count)| {
        figures.gauges(|stats| Some(count(stats))).into_iter().map(move |(mut labels, count)| {
            labels.push(("state", state.to_owned()));
            (labels, count)
        })
    });
    let age = |since: Option<Timestamp>| Some(seconds(figures.now.0.saturating_sub(since?.0)));
    let flags = |flag: fn(&QueueInfo) -> bool| figures.own.iter().map(move |queue| (labels(queue), flag(queue)));
    let mut families = vec![
        Family::gauges(
            "ticketrail_queue_messages",
            "Messages by state. Reported by the leader only; queues beyond the 500 oldest are summed as _other.",
            messages,
        ),
        Family::gauges(
            "ticketrail_queue_bytes",
            "Bytes of the messages in the queue. Reported by the leader only.",
            figures.gauges(|stats| Some(stats.bytes)),
        ),
        Family::gauges(
            "ticketrail_queue_oldest_ready_age_seconds",
            "How long the oldest ready message has been ready; absent if none is. Reported by the leader only.",
            figures.gauges(|stats| age(stats.oldest_ready_at)),
        ),
        Family::gauges(
            "ticketrail_queue_oldest_delayed_head_age_seconds",
            "The longest time that any group has been waiting for its delayed head (first message); absent if none is \
             waiting. Reported by the leader only.",
            figures.gauges(|stats| age(stats.oldest_delayed_head_at)),
        ),
        Family::gauges(
            "ticketrail_queue_groups_blocked",
            "Groups blocked by one of their dead letters. Reported by the leader only.",
            figures.gauges(|stats| Some(stats.groups_blocked)),
        ),
        Family::gauges(
            "ticketrail_queue_waiting_receives",
            "Receives waiting for messages. Reported by the leader only.",
            figures.own.iter().zip(&figures.waiting).map(|(queue, waiting)| (labels(queue), *waiting)),
        ),
        Family::gauges(
            "ticketrail_queue_paused",
            "1 while delivery is stopped. Reported by the leader only.",
            flags(|queue| queue.paused.is_some()),
        ),
        Family::gauges(
            "ticketrail_queue_closed",
            "1 while enqueues are refused. Reported by the leader only.",
            flags(|queue| queue.closed),
        ),
        Family::gauge("ticketrail_queues", "Queues counted. Reported by the leader only.", figures.queues),
        Family::gauge(
            "ticketrail_queues_truncated",
            "1 if there are more queues than are counted. Reported by the leader only.",
            figures.cut,
        ),
    ];
    families.extend(BOUNDS.into_iter().map(|(name, help, value)| {
        let bound = |queue: &QueueInfo| (labels(queue), value(&queue.settings));
        Family::gauges(name, help, figures.own.iter().map(bound))
    }));
    let counters =
        COUNTERS.into_iter().map(|(name, help, value)| Family::counters(name, help, figures.counters(value)));
    families.extend(counters);
    families.extend(keys::families(&figures.own));
    families.extend(dependencies::families(&figures.dependencies));
    families.extend(sagas::families(&figures.sagas));
    families.push(schedules::family(&figures.schedules));
    families.extend(topics::families(&figures.topics));
    families
}

/// The metrics that a leader reports of one queue, one dependency, one schedule and one definition of sagas, for the reference.
#[cfg(test)]
pub(super) fn of_one_queue() -> Vec<Family> {
    use ticketrail_core::command::{DependencyRef, DependencySettings};
    use ticketrail_core::query::{BreakerInfo, BreakerState};

    let (namespace, name, then) = (String::new(), String::new(), Timestamp(0));
    let stats = Stats {
        oldest_ready_at: Some(then),
        oldest_delayed_head_at: Some(then),
        keys: Some(Default::default()),
        ..Stats::default()
    };
    let queue = QueueInfo {
        id: QueueId(1),
        name: QueueRef { namespace: namespace.clone(), name: name.clone() },
        created_at: then,
        settings: QueueSettings::default(),
        paused: None,
        closed: false,
        limits: Vec::new(),
        feeds_saga: String::new(),
        stats,
    };
    let breaker =
        BreakerInfo { state: BreakerState::Closed, since: None, probe_at: None, cause: None, by_hand: None, opened: 0 };
    let dependency = DependencyInfo {
        name: DependencyRef { namespace, name },
        settings: DependencySettings { max_leased: Some(1), ..DependencySettings::default() },
        created_at: then,
        queues: 1,
        queue_names: Vec::new(),
        leased: 0,
        breaker,
    };
    families(&QueueMetrics {
        own: vec![queue],
        waiting: vec![0],
        dependencies: vec![dependency],
        sagas: vec![sagas::of_one_definition()],
        schedules: vec![Runs::default()],
        topics: vec![topics::Kept::default()],
        ..QueueMetrics::default()
    })
}
