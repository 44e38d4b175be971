//! Tells the user when a consumer or a worker gets no messages because no server delivers.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long receiving must have failed before it is reported, and how often it is reported after that.
const REPORT_AFTER: Duration = Duration::from_secs(3);
const REPORT_EVERY: Duration = Duration::from_secs(30);

/// The callback that gets the reason why no messages come.
#[derive(Clone)]
pub(crate) struct Report(Arc<dyn Fn(&str) + Send + Sync>);

impl Report {
    pub(crate) fn new(report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(report))
    }

    pub(crate) fn say(&self, why: &str) {
        (self.0)(why);
    }
}

impl std::fmt::Debug for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Report")
    }
}

impl Default for Report {
    fn default() -> Self {
        Self(Arc::new(|why| tracing::warn!(why, "cannot receive messages; retrying")))
    }
}

/// Streams or receives that failed one after the other.
#[derive(Debug, Default)]
pub(crate) struct Outage {
    /// How many.
    failures: u32,
    /// When the failure is reported next. `None`: the last one worked.
    report_at: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    /// Counts a failure at `now`. `opened`: since when the stream was open, if it was. Returns whether to report the failure.
    pub(crate) fn failed(&mut self, opened: Option<Instant>, now: Instant) -> bool {
        // An idle queue sends nothing, so a stream that lasted has worked too.
        if opened.is_some_and(|opened| now >= opened + REPORT_AFTER) {
            *self = Self::default();
        }
        self.failures = self.failures.saturating_add(1);
        let is_due = now >= *self.report_at.get_or_insert(now + REPORT_AFTER);
        if is_due {
            self.report_at = Some(now + REPORT_EVERY);
            self.is_reported = true;
        }
        is_due
    }

    pub(crate) fn failures(&self) -> u32 {
        self.failures
    }

    pub(crate) fn is_reported(&self) -> bool {
        self.is_reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::retry;

    #[test]
    fn an_outage_is_reported_and_a_lost_stream_now_and_then_is_not() {
        let begun = retry::now();
        let second = |number| begun + Duration::from_secs(number);
        let mut outage = Outage::default();
        // A server that is restarted each hour, while the queue is idle.
        for hour in 1..4 {
            assert!(!outage.failed(Some(second(3_600 * (hour - 1))), second(3_600 * hour)));
            assert_eq!(outage.failures, 1);
        }
        let reported: Vec<u64> = (1..60).filter(|after| outage.failed(None, second(10_800 + after))).collect();
        assert_eq!(reported, [3, 33]);
        assert_eq!(outage.failures, 60);
    }
}
