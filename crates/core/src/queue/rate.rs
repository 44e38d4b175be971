//! How fast a queue's workers are: finished messages by busy time, measured over six buckets of 10 s (docs/semantics.md
//! "Bounds"). A queue is busy while a message is ready, and neither a pause nor a breaker stops delivery. Integers on cluster time.
//!
//! What is finished while the queue is idle does not count. Earlier versions counted it, with no time beside it: after
//! a quiet time the rate came out several times too high, and a queue took as many times more than its workers finish
//! in `max_wait`.

use crate::limits;
use crate::queue::counters::QueueRecord;
use crate::queue::settings::ConfigRecord;

/// How fast a queue's workers are.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RateRecord {
    /// Busy time is counted up to here, on cluster time.
    #[prost(uint64, tag = "1")]
    pub until_ms: u64,
    /// The last six buckets of 10 s, oldest first, without the empty ones.
    #[prost(message, repeated, tag = "2")]
    pub buckets: Vec<RateBucket>,
    /// The last measured rate: so many messages finished ...
    #[prost(uint64, tag = "3")]
    pub finished: u64,
    /// ... in so many milliseconds of busy time; 0: it was never measured.
    #[prost(uint64, tag = "4")]
    pub busy_ms: u64,
    /// Whether the queue was idle up to `until_ms`: then what is finished now does not count. Never set before
    /// [`Header::measures_busy_queues`](crate::state::header::Header::measures_busy_queues).
    #[prost(bool, tag = "5")]
    pub idle: bool,
}

/// Ten seconds of a queue.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RateBucket {
    /// Cluster time divided by [`crate::limits::RATE_BUCKET_MS`].
    #[prost(uint64, tag = "1")]
    pub bucket: u64,
    /// Messages finished.
    #[prost(uint64, tag = "2")]
    pub finished: u64,
    /// Busy time, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub busy_ms: u64,
}

/// A rate: `messages` in `time_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rate {
    messages: u64,
    time_ms: u64,
}

impl Rate {
    /// How long the workers need for so many messages, in milliseconds, rounded down.
    pub(crate) fn time_of(&self, messages: u64) -> u64 {
        divide(u128::from(messages).saturating_mul(self.time_ms.into()), self.messages)
    }

    /// How many messages the workers finish in this time, rounded down.
    pub(crate) fn messages_in(&self, time_ms: u64) -> u64 {
        divide(u128::from(time_ms).saturating_mul(self.messages.into()), self.time_ms)
    }

    /// Whether the workers need more than this time for so many messages.
    pub(crate) fn takes_longer(&self, messages: u64, time_ms: u64) -> bool {
        u128::from(messages).saturating_mul(self.time_ms.into())
            > u128::from(time_ms).saturating_mul(self.messages.into())
    }
}

fn divide(product: u128, by: u64) -> u64 {
    let quotient = product.checked_div(by.into()).unwrap_or(u128::MAX);
    u64::try_from(quotient).unwrap_or(u64::MAX)
}

/// The stretch of time in which a queue may deliver, as far as the last changes tell. The rest counts as idle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Delivering {
    /// From this cluster time on.
    pub from_ms: u64,
    /// Up to this cluster time.
    pub to_ms: u64,
}

impl Delivering {
    /// Nothing stops it.
    pub(crate) const ALWAYS: Self = Self { from_ms: 0, to_ms: u64::MAX };
    /// It is paused.
    pub(crate) const NEVER: Self = Self { from_ms: 0, to_ms: 0 };

    /// The stretch in which both may deliver.
    pub(crate) fn and(self, other: Self) -> Self {
        Self { from_ms: self.from_ms.max(other.from_ms), to_ms: self.to_ms.min(other.to_ms) }
    }
}

fn bucket_of(at_ms: u64) -> u64 {
    at_ms.checked_div(limits::RATE_BUCKET_MS).unwrap_or_default()
}

impl RateRecord {
    /// Changes a bucket. A new one is the last: time never goes back.
    fn change(&mut self, bucket: u64, change: impl FnOnce(&mut RateBucket)) {
        match self.buckets.iter_mut().find(|known| known.bucket == bucket) {
            Some(known) => change(known),
            None => {
                let mut new = RateBucket { bucket, ..RateBucket::default() };
                change(&mut new);
                self.buckets.push(new);
            }
        }
    }

    /// Spreads busy time over its buckets.
    fn add_busy(&mut self, from_ms: u64, to_ms: u64) {
        let mut from_ms = from_ms;
        while from_ms < to_ms {
            let bucket = bucket_of(from_ms);
            let end_ms = bucket.saturating_add(1).saturating_mul(limits::RATE_BUCKET_MS).min(to_ms);
            let busy_ms = end_ms.saturating_sub(from_ms);
            self.change(bucket, |counted| counted.busy_ms = counted.busy_ms.saturating_add(busy_ms));
            from_ms = end_ms;
        }
    }

    /// Measures the rate from the buckets, if they hold enough.
    fn measure(&mut self) {
        let finished = self.buckets.iter().map(|bucket| bucket.finished).fold(0, u64::saturating_add);
        let busy_ms = self.buckets.iter().map(|bucket| bucket.busy_ms).fold(0, u64::saturating_add);
        let is_measured = self.busy_ms > 0 || finished >= limits::RATE_FINISHED;
        if is_measured && busy_ms >= limits::RATE_BUSY_MS {
            self.finished = finished;
            self.busy_ms = busy_ms;
        }
    }
}

impl QueueRecord {
    /// Counts busy time up to `now`. Must be called before the queue changes.
    pub(crate) fn count_busy_time(&mut self, now: u64, delivering: Delivering) {
        let is_busy = self.ready > 0;
        let rate = self.rate.get_or_insert_with(|| RateRecord { until_ms: now, ..RateRecord::default() });
        if now <= rate.until_ms {
            return;
        }
        let oldest = bucket_of(now).saturating_sub(limits::RATE_BUCKETS.saturating_sub(1));
        if is_busy {
            let from_ms = rate.until_ms.max(oldest.saturating_mul(limits::RATE_BUCKET_MS));
            rate.add_busy(from_ms.max(delivering.from_ms), now.min(delivering.to_ms));
        }
        rate.until_ms = now;
        rate.buckets.retain(|bucket| bucket.bucket >= oldest);
        rate.measure();
    }

    /// Notes whether the queue is idle up to `now`. Must be called before busy time is counted up to then.
    pub(crate) fn note_idle(&mut self, now: u64, delivering: Delivering) {
        let is_busy = self.ready > 0 && delivering.from_ms < now && now <= delivering.to_ms;
        match &mut self.rate {
            Some(rate) if now > rate.until_ms => rate.idle = !is_busy,
            // Changed at this very time before, when it was noted.
            Some(_) => {}
            None => self.rate = Some(RateRecord { until_ms: now, idle: true, ..RateRecord::default() }),
        }
    }

    /// Counts a finished message. Busy time must be counted up to now.
    pub(crate) fn count_finished(&mut self) {
        if let Some(rate) = self.rate.as_mut().filter(|rate| !rate.idle) {
            let now = bucket_of(rate.until_ms);
            rate.change(now, |bucket| bucket.finished = bucket.finished.saturating_add(1));
            rate.measure();
        }
    }
}

/// The measured rate, or else the expected one.
pub(crate) fn known(config: &ConfigRecord, record: &QueueRecord) -> Option<Rate> {
    if let Some(rate) = record.rate.as_ref().filter(|rate| rate.busy_ms > 0) {
        let measured = Rate { messages: rate.finished, time_ms: rate.busy_ms };
        let lowest = Rate { messages: 1, time_ms: limits::RATE_LOWEST_MS };
        return Some(if lowest.takes_longer(rate.finished, rate.busy_ms) { measured } else { lowest });
    }
    let expected = config.settings.expected_rate_milli.filter(|milli| *milli > 0)?;
    Some(Rate { messages: expected, time_ms: 1_000_000 })
}

/// The same at `now`, in thousandths of a message a second, rounded down.
pub(crate) fn known_milli(
    config: &ConfigRecord,
    record: &QueueRecord,
    now: u64,
    delivering: Delivering,
) -> Option<u64> {
    let mut record = record.clone();
    record.count_busy_time(now, delivering);
    known(config, &record).map(|rate| rate.messages_in(1_000_000))
}
