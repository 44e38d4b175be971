//! The pace of a wait that is made of several reads.

use std::time::{Duration, Instant};

use crate::retry;

/// The longest time for which a server is asked to hold one read. Proxies cut calls that are silent for a minute.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// The least time between the first two reads. It grows by half with each read.
const PAUSE: Duration = Duration::from_millis(50);
/// The most to which it grows.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A server holds each read until there is news. An older server answers at once, and then the pauses keep the reads apart.
#[derive(Debug)]
pub(crate) struct Pace {
    began: Instant,
    timeout: Duration,
    last_read: Instant,
    pause: Duration,
}

impl Pace {
    /// Begins a wait of this length, with its first read.
    pub(crate) fn begin(timeout: Duration) -> Self {
        let began = retry::now();
        Self { began, timeout, last_read: began, pause: PAUSE }
    }

    fn left(&self) -> Duration {
        self.timeout.saturating_sub(retry::now().saturating_duration_since(self.began))
    }

    /// For how long the server may hold the next read.
    pub(crate) fn hold(&self) -> Duration {
        self.left().min(HOLD_MAX)
    }

    /// The last read has brought something new, so the next one is due at once.
    pub(crate) fn had_news(&mut self) {
        self.pause = Duration::ZERO;
    }

    /// Waits until the next read is due. Returns false if the time is over.
    pub(crate) async fn goes_on(&mut self) -> bool {
        let left = self.left();
        if left.is_zero() {
            return false;
        }
        let pause = (self.last_read + self.pause).saturating_duration_since(retry::now());
        tokio::time::sleep(pause.min(left)).await;
        self.last_read = retry::now();
        self.pause = (self.pause * 3 / 2).clamp(PAUSE, PAUSE_MAX);
        true
    }
}
