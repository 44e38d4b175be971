//! A wait that is made of several long polls.

use std::time::{Duration, Instant};

use crate::retry;

/// The longest time for which a server is asked to hold one read. Proxies cut calls that are silent for a minute.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// The time that is left of a wait.
#[derive(Debug)]
pub(crate) struct LongWait {
    began: Instant,
    timeout: Duration,
}

impl LongWait {
    pub(crate) fn begin(timeout: Duration) -> Self {
        Self { began: retry::now(), timeout }
    }

    /// For how long the server may hold the next read.
    pub(crate) fn hold(&self) -> Duration {
        self.timeout.saturating_sub(retry::now().saturating_duration_since(self.began)).min(HOLD_MAX)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.hold().is_zero()
    }
}
