//! A queue as the server shows it: its settings, its counters and its workers.

use std::time::{Duration, SystemTime};

use ticketrail_proto::v1;

use crate::{DeliveryLimit, KeyStats, Pause, QueueConfig, QueueWorkers, wire};

/// A queue with its settings and counters, and who works on it.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct QueueInfo {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its id. A queue that is deleted and created again has a new id.
    pub id: u64,
    /// When it was created.
    pub created_at: SystemTime,
    /// Its settings. One that was never set may be absent, and then has its default.
    pub settings: QueueConfig,
    /// The pause. `None`: the queue is not paused.
    pub pause: Option<Pause>,
    /// Whether enqueues are refused.
    pub closed: bool,
    /// Its counters.
    pub stats: QueueCounters,
    /// Messages in its dead-letter queue now.
    pub dead_letters: u64,
    /// What may hold back its ready messages now, apart from its keys: see [`QueueCounters::offered`].
    pub limits: Vec<DeliveryLimit>,
    /// The definition whose sagas its messages start, signal and cancel. Its only worker is then the cluster.
    pub feeds_saga: Option<String>,
    /// Its workers. `None`: unknown, because they were not asked for, or the leader did not answer in time.
    pub workers: Option<QueueWorkers>,
}

impl QueueInfo {
    /// Whether it is known to have no worker: see [`QueueWorkers::no_worker`].
    pub fn has_no_worker(&self) -> bool {
        self.workers.as_ref().is_some_and(|workers| workers.no_worker)
    }

    pub(crate) fn from_wire(queue: v1::QueueInfo) -> Self {
        Self {
            namespace: queue.namespace,
            name: queue.name,
            id: queue.id,
            created_at: wire::some_time(queue.created_at),
            settings: QueueConfig::from_wire(queue.settings.unwrap_or_default()),
            pause: queue.pause.map(Pause::from_wire),
            closed: queue.closed,
            stats: QueueCounters::from_wire(queue.stats.unwrap_or_default()),
            dead_letters: queue.dead_letters,
            limits: queue
                .limits
                .into_iter()
                .filter(|limit| limit.kind() != v1::LimitKind::Keys)
                .map(DeliveryLimit::from_wire)
                .collect(),
            feeds_saga: wire::maybe_text(queue.feeds_saga),
            workers: queue.workers.map(QueueWorkers::from_wire),
        }
    }
}

/// An empty queue without a name, for tests of code that shows queues.
impl Default for QueueInfo {
    fn default() -> Self {
        Self::from_wire(v1::QueueInfo::default())
    }
}

/// A page of queues with their workers.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct QueuePage {
    /// The queues.
    pub queues: Vec<QueueInfo>,
    /// Where the next page starts, for [`ListQueues::after`](crate::ListQueues::after). `None`: this is the last page.
    pub next: Option<String>,
}

/// The counters of a queue. Counters without "now" count since the queue was created.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueCounters {
    /// Messages ready now.
    pub ready: u64,
    /// Messages delayed now.
    pub delayed: u64,
    /// Messages blocked now: they wait for an earlier message of their group.
    pub blocked: u64,
    /// Messages leased now.
    pub leased: u64,
    /// The size of all ready, delayed, blocked and leased messages, in bytes.
    pub bytes: u64,
    /// Messages enqueued.
    pub enqueued: u64,
    /// Messages moved here from another queue.
    pub moved_in: u64,
    /// Messages acked.
    pub acked: u64,
    /// Messages moved to another queue, such as the dead-letter queue.
    pub moved_out: u64,
    /// Messages deleted because they expired.
    pub expired_dropped: u64,
    /// Messages cancelled.
    pub cancelled: u64,
    /// Messages purged.
    pub purged: u64,
    /// Messages deleted because their attempts were used up.
    pub dropped: u64,
    /// Deliveries: leases granted, and messages acked as they were received.
    pub delivered: u64,
    /// Deliveries of messages that had been leased before.
    pub redelivered: u64,
    /// Failures counted.
    pub failed: u64,
    /// Leases that expired.
    pub leases_expired: u64,
    /// Messages ever taken over a bound: dead letters, and enqueues of commits that ack as many messages.
    pub over_bound: u64,
    /// Since when the oldest ready message has been ready. `None`: none is ready.
    pub oldest_ready_at: Option<SystemTime>,
    /// How long ago that was. `None`: none is ready.
    pub oldest_ready_age: Option<Duration>,
    /// Enqueues that added nothing, because the queue remembered their dedup id.
    pub duplicates: u64,
    /// Outcomes of acks that were not kept, because there were too many.
    pub outcomes_dropped: u64,
    /// Messages that came back from a dead-letter queue; `moved_in` counts them too.
    pub redriven: u64,
    /// Dedup ids remembered now.
    pub dedup_ids: u64,
    /// Outcomes of acks kept now.
    pub outcomes: u64,
    /// Groups that wait for a dead letter now.
    pub groups_blocked: u64,
    /// Leases that ended because a dependency was unavailable. No failure was counted.
    pub held: u64,
    /// How many messages a second the workers finish while there is work: the measured rate, or else the expected rate.
    /// `None`: both are unknown.
    pub rate: Option<f64>,
    /// While the head of a group, its first message, is delayed, the group waits for it. Since when the group that has
    /// waited longest has waited so. `None`: none waits so.
    pub oldest_delayed_head_at: Option<SystemTime>,
    /// How long that group has waited. `None`: none waits so.
    pub oldest_delayed_head_age: Option<Duration>,
    /// Its keys now. `None`: the queue has none.
    pub keys: Option<KeyStats>,
}

impl QueueCounters {
    /// Messages in the queue now: ready, delayed, blocked and leased.
    pub fn depth(&self) -> u64 {
        self.ready.saturating_add(self.delayed).saturating_add(self.blocked).saturating_add(self.leased)
    }

    /// Ready messages that their keys allow now. In a queue without keys, that is all ready messages.
    pub fn offered(&self) -> u64 {
        self.ready.saturating_sub(self.keys.map_or(0, |keys| keys.held_messages))
    }

    /// Whether messages are ready, and their keys hold all of them.
    pub fn is_held_by_keys(&self) -> bool {
        self.ready > 0 && self.offered() == 0
    }

    /// Messages that have left the queue by themselves: acked, dropped, moved away or expired. Its rate is the queue's
    /// throughput.
    pub fn finished(&self) -> u64 {
        [self.acked, self.dropped, self.moved_out, self.expired_dropped].into_iter().fold(0, u64::saturating_add)
    }

    pub(crate) fn from_wire(stats: v1::QueueStats) -> Self {
        Self {
            ready: stats.ready,
            delayed: stats.delayed,
            blocked: stats.blocked,
            leased: stats.leased,
            bytes: stats.bytes,
            enqueued: stats.enqueued,
            moved_in: stats.moved_in,
            acked: stats.acked,
            moved_out: stats.moved_out,
            expired_dropped: stats.expired_dropped,
            cancelled: stats.cancelled,
            purged: stats.purged,
            dropped: stats.dropped,
            delivered: stats.delivered,
            redelivered: stats.redelivered,
            failed: stats.failed,
            leases_expired: stats.leases_expired,
            over_bound: stats.over_bound,
            oldest_ready_at: wire::maybe_time(stats.oldest_ready_at),
            oldest_ready_age: stats.oldest_ready_age.and_then(wire::duration),
            duplicates: stats.duplicates,
            outcomes_dropped: stats.outcomes_dropped,
            redriven: stats.redriven,
            dedup_ids: stats.dedup_ids,
            outcomes: stats.outcomes,
            groups_blocked: stats.groups_blocked,
            held: stats.held,
            rate: stats.rate,
            oldest_delayed_head_at: wire::maybe_time(stats.oldest_delayed_head_at),
            oldest_delayed_head_age: stats.oldest_delayed_head_age.and_then(wire::duration),
            keys: stats.keys.map(KeyStats::from_wire),
        }
    }
}
