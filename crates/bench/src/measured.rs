//! Counts and latencies.

use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use tokio::time::Instant;

/// The times in bodies count from here.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A body of `size` bytes, at least 8. It begins with the time `since`, in big endian. The rest is random, so that a broker
/// gains nothing by compression.
pub fn body(size: usize, since: Instant) -> Bytes {
    let nanos = u64::try_from(since.saturating_duration_since(*EPOCH).as_nanos()).unwrap_or(u64::MAX);
    let mut body = vec![0; size.max(8)];
    fastrand::fill(&mut body[8..]);
    body[..8].copy_from_slice(&nanos.to_be_bytes());
    body.into()
}

/// How long ago the time in a body of this process is. Zero for a body without a time.
pub fn age(body: &[u8]) -> Duration {
    let since = body.first_chunk().map_or(u64::MAX, |nanos| u64::from_be_bytes(*nanos));
    EPOCH.elapsed().saturating_sub(Duration::from_nanos(since))
}

/// The measurements of one kind of operation.
#[derive(Debug, Clone)]
pub struct Measured {
    /// Latencies after the warm-up, in microseconds, with three significant digits.
    pub latency_us: Histogram<u64>,
    /// Messages that succeeded, at any time.
    pub messages: u64,
    /// Messages that were refused, or whose call failed.
    pub errors: u64,
    /// Why the first of them failed.
    pub first_error: Option<String>,
    /// From the end of the warm-up until the last message.
    pub took: Duration,
    /// From the end of the warm-up until the producers stop.
    window: Range<Instant>,
    in_window: u64,
}

impl Measured {
    /// No measurements yet. `window` lasts from the end of the warm-up until the producers stop.
    pub fn new(window: Range<Instant>) -> Self {
        let latency_us = Histogram::new(3).expect("a histogram takes up to five digits");
        Self { latency_us, messages: 0, errors: 0, first_error: None, took: Duration::ZERO, window, in_window: 0 }
    }

    /// Counts messages that have succeeded just now.
    pub fn record(&mut self, latency: Duration, messages: u64) {
        let now = Instant::now();
        self.messages += messages;
        if messages > 0 && now >= self.window.start {
            self.took = now - self.window.start;
            self.in_window += if now < self.window.end { messages } else { 0 };
            self.latency_us
                .record_n(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX), messages)
                .expect("it grows");
        }
    }

    /// Adds the measurements of another task.
    pub fn add(&mut self, other: &Measured) {
        self.latency_us += &other.latency_us;
        self.messages += other.messages;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or_else(|| other.first_error.clone());
        self.in_window += other.in_window;
        self.took = self.took.max(other.took);
    }

    /// Messages a second, between the end of the warm-up and the last message or the stop of the producers.
    pub fn per_second(&self) -> f64 {
        self.in_window as f64 / self.took.min(self.window.end - self.window.start).as_secs_f64()
    }

    /// The latency at a quantile from 0 to 1, in milliseconds.
    pub fn ms(&self, quantile: f64) -> f64 {
        self.latency_us.value_at_quantile(quantile) as f64 / 1_000.0
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_body_tells_its_age() {
        // Another test may have set the epoch by a clock that is ahead.
        advance(Duration::from_secs(3_600)).await;
        let body = body(1_024, Instant::now());
        advance(Duration::from_millis(77)).await;
        assert_eq!((body.len(), age(&body), age(b"short")), (1_024, Duration::from_millis(77), Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_counts_neither_the_warm_up_nor_the_rest_of_a_backlog() {
        let second = Duration::from_secs(1);
        let mut part = Measured::new(Instant::now() + second..Instant::now() + 3 * second);
        for latency_us in [900, 10, 20, 30] {
            part.record(Duration::from_micros(latency_us), 5);
            advance(second).await;
        }
        part.add(&part.clone());
        assert_eq!((part.messages, part.per_second(), part.ms(0.5), part.ms(1.0)), (40, 10.0, 0.02, 0.03));
    }
}
