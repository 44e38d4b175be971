//! The description of a load.

use std::ops::Range;
use std::time::Duration;

use crate::caller::Patience;
use crate::keys::KeyPlan;
use crate::publisher::Subscription;

/// The description of a load. The default is load L1 of the project's reliability research, scaled to two processors: a
/// mix of all operations, at a rate that does not saturate the cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The queue that producers fill. Workers enqueue into `<queue>.next` as they ack. Both have dead-letter queues.
    /// The messages in `<queue>.once` are acked as they are received.
    pub queue: String,
    /// The number of clients that enqueue. Each makes one call at a time.
    pub producers: u32,
    /// Calls a second, over all producers. `None`: each call follows the answer to the previous one.
    pub rate: Option<f64>,
    /// The number of clients that receive and settle.
    pub workers: u32,
    /// The size of a body in bytes, at least 8.
    pub body: Range<usize>,
    /// The number of messages in a call with several messages.
    pub batch: Range<usize>,
    /// The delay of a delayed message.
    pub delay: Range<Duration>,
    /// The lease for receives.
    pub lease: Duration,
    /// How long a receive waits.
    pub wait: Duration,
    /// The maximum number of messages in one receive.
    pub max: u32,
    /// How long a worker works on a message.
    pub work: Range<Duration>,
    /// The time between two checks of the queues' counters.
    pub look: Duration,
    /// A message is dead-lettered after this many failures.
    pub max_attempts: u32,
    /// The base of the backoff, and the longest backoff.
    pub backoff: (Duration, Duration),
    /// The number of groups with many messages, and of groups with few.
    pub groups: (u32, u32),
    /// The number of dedup ids. All producers share them.
    pub dedup_ids: u32,
    /// How long the queues remember a dedup id, at least 1 s.
    pub dedup_window: Duration,
    /// The time to live of messages that have one.
    pub ttl: Range<Duration>,
    /// The events that the publisher, a client of its own, publishes in a second. Three more workers receive them, each from the queue of its
    /// subscription. `None`: there is no topic.
    pub events: Option<f64>,
    /// The keys of the messages. `None`: they have none.
    pub keys: Option<KeyPlan>,
    /// How often each operation happens.
    pub mix: Mix,
    /// The timeouts for calls.
    pub patience: Patience,
}

/// Percentages. Every delivery that is left over gets a plain ack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mix {
    /// Producers' calls with several messages.
    pub batches: u8,
    /// Messages with a delay.
    pub delayed: u8,
    /// Messages in a group. Half of them are in a group with many messages.
    pub grouped: u8,
    /// Messages with their own priority.
    pub prioritized: u8,
    /// Messages with a dedup id from the shared ones.
    pub deduplicated: u8,
    /// Messages with a time to live.
    pub expiring: u8,
    /// Messages with their own retry policy.
    pub policies: u8,
    /// Producers' calls to the queue with messages that are acked as they are received.
    pub once: u8,
    /// Producers' calls after which the producer cancels one of its delayed messages.
    pub cancels: u8,
    /// Producers' calls after which the producer reschedules one of its delayed messages.
    pub reschedules: u8,
    /// Receives from two queues.
    pub pairs: u8,
    /// Acks with an output.
    pub outputs: u8,
    /// Changes with a request id without a session.
    pub free: u8,
    /// Deliveries that are acked in a commit. It also enqueues a follow-up message, and cancels or reschedules an
    /// earlier one.
    pub commits: u8,
    /// Deliveries that fail, and may be tried again.
    pub retries: u8,
    /// Deliveries that fail for good.
    pub rejects: u8,
    /// Deliveries that are released.
    pub releases: u8,
    /// Deliveries whose lease is extended first.
    pub extends: u8,
    /// Deliveries that are never settled.
    pub silent: u8,
    /// Deliveries that are acked after their lease has ended.
    pub overruns: u8,
    /// Deliveries that are acked just as their lease ends. Their worker does nothing else until then.
    pub races: u8,
}

impl Default for Mix {
    fn default() -> Self {
        Self {
            batches: 10,
            delayed: 10,
            grouped: 20,
            prioritized: 20,
            deduplicated: 5,
            expiring: 5,
            policies: 3,
            once: 5,
            cancels: 4,
            reschedules: 4,
            pairs: 15,
            outputs: 20,
            free: 5,
            commits: 10,
            retries: 6,
            rejects: 1,
            releases: 2,
            extends: 3,
            silent: 2,
            overruns: 1,
            races: 0,
        }
    }
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            queue: "orders".to_owned(),
            producers: 8,
            rate: Some(200.0),
            workers: 16,
            body: 8..1_024,
            batch: 2..8,
            delay: Duration::from_secs(1)..Duration::from_secs(5),
            lease: Duration::from_secs(5),
            wait: Duration::from_secs(2),
            max: 4,
            work: Duration::ZERO..Duration::from_millis(40),
            look: Duration::from_millis(500),
            max_attempts: 4,
            backoff: (Duration::from_millis(200), Duration::from_secs(2)),
            groups: (4, 200),
            dedup_ids: 100,
            dedup_window: Duration::from_secs(5),
            ttl: Duration::from_millis(300)..Duration::from_secs(4),
            events: None,
            keys: None,
            mix: Mix::default(),
            patience: Patience::default(),
        }
    }
}

impl Plan {
    /// The queue for follow-up messages.
    pub fn next(&self) -> String {
        format!("{}.next", self.queue)
    }

    /// The queue with messages that are acked as they are received.
    pub fn once(&self) -> String {
        format!("{}.once", self.queue)
    }

    /// The topic of the events.
    pub fn topic(&self) -> String {
        format!("{}.events", self.queue)
    }

    /// The subscriptions of the topic.
    pub fn subscriptions(&self) -> Vec<Subscription> {
        let prefixes = if self.events.is_some() { ["", "eu-", "eu-west"].as_slice() } else { &[] };
        let named = |(number, prefix): (usize, &&'static str)| Subscription {
            queue: format!("{}.events-{number}", self.queue),
            prefix,
        };
        prefixes.iter().enumerate().map(named).collect()
    }

    /// All queues except those of subscriptions. The busiest one comes first.
    pub fn queues(&self) -> Vec<String> {
        let (first, next) = (self.queue.clone(), self.next());
        let rest = [format!("{first}.dlq"), format!("{next}.dlq"), self.once()];
        [first, next].into_iter().chain(rest).collect()
    }
}
