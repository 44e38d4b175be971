//! The places of a worker's handlers, and how long they rest while something is unavailable.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit, watch};

use super::TaskError;
use super::job::BEGIN_TIMEOUT;
use crate::{Delivery, retry, test_clock};

/// How long a slot rests by default after a dependency was unavailable.
const REST: Duration = Duration::from_secs(1);
/// The longest rest of a slot, and the longest pause of a worker.
const REST_MAX: Duration = Duration::from_secs(60);
/// So many unavailable results in a row mean that more than a few keys are down.
const ALL_DOWN: u64 = 20;

/// The connections of a pool, as all workers count them whose handlers need one each.
#[derive(Debug, Clone)]
pub(crate) struct Connections {
    pub(super) count: usize,
    free: Arc<Semaphore>,
}

#[cfg(feature = "postgres")]
impl Connections {
    pub(crate) fn new(count: usize) -> Self {
        Self { count, free: Arc::new(Semaphore::new(count)) }
    }
}

/// The right to run one handler.
pub(super) struct Slot<'a> {
    _place: SemaphorePermit<'a>,
    connection: Option<SemaphorePermit<'a>>,
}

impl Slot<'_> {
    pub(super) fn free_connection(&mut self) {
        drop(self.connection.take());
    }
}

pub(super) struct Slots {
    free: Semaphore,
    connections: Option<Connections>,
    /// No handler starts before this time: a partner has asked for a pause.
    resume_at: watch::Sender<Instant>,
    unavailable_in_a_row: AtomicU64,
    /// That of the worker's node. If a test advances its clock, no slot rests.
    address: String,
}

impl Slots {
    pub(super) fn new(count: usize, connections: Option<Connections>, address: String) -> Self {
        let resume_at = watch::Sender::new(retry::now());
        Self { free: Semaphore::new(count), connections, resume_at, unavailable_in_a_row: AtomicU64::new(0), address }
    }

    /// Waits for a free slot. `None`: the worker pauses or gets no connection in time, so the message should go to another one.
    pub(super) async fn acquire(&self) -> Option<Slot<'_>> {
        let place = self.free.acquire().await.ok()?;
        let connection = tokio::time::timeout(BEGIN_TIMEOUT, self.connection()).await.ok()?;
        let slot = Slot { _place: place, connection };
        self.pause_left().is_zero().then_some(slot)
    }

    async fn connection(&self) -> Option<SemaphorePermit<'_>> {
        self.connections.as_ref()?.free.acquire().await.ok()
    }

    /// Waits until a connection is free, and returns how many are. It reserves none: the long poll of an idle worker would keep
    /// them from a busy one.
    pub(super) async fn free_connections(&self) -> usize {
        let _first = self.connection().await;
        self.connections.as_ref().map_or(usize::MAX, |connections| 1 + connections.free.available_permits())
    }

    /// Waits until the worker does not pause.
    pub(super) async fn resumed(&self) {
        while !self.pause_left().is_zero() {
            if self.rest(self.pause_left()).await {
                self.resume_at.send_replace(retry::now());
            }
        }
    }

    /// Waits for `time`. Returns whether a test has skipped it.
    pub(super) async fn rest(&self, time: Duration) -> bool {
        test_clock::rest(&self.address, time).await
    }

    /// Takes note of how a handler has ended, and returns how long its slot rests. `delay` is what the partner has asked for.
    pub(super) fn after(&self, delivery: &Delivery, error: Option<&TaskError>, delay: Duration) -> Duration {
        let Some(TaskError::Unavailable { pause, .. }) = error else {
            self.unavailable_in_a_row.store(0, Ordering::Relaxed);
            return Duration::ZERO;
        };
        let in_a_row = self.unavailable_in_a_row.fetch_add(1, Ordering::Relaxed) + 1;
        let rests = if delivery.holds_key {
            in_a_row >= ALL_DOWN
        } else {
            self.resume_at.send_modify(|at| *at = (retry::now() + delay.min(REST_MAX)).max(*at));
            delay.is_zero()
        };
        // A breaker slows its workers down by itself. The message that comes next may be its probe.
        let usual = if rests && !delivery.has_dependency() { REST } else { Duration::ZERO };
        pause.unwrap_or(usual).min(REST_MAX)
    }

    fn pause_left(&self) -> Duration {
        self.resume_at.borrow().saturating_duration_since(retry::now())
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_proto::v1;

    use super::*;
    use crate::Client;

    #[tokio::test]
    async fn a_held_key_slows_a_worker_only_when_everything_is_down() {
        let client = Client::builder().address("127.0.0.1:1").connect().expect("a client that makes no call");
        let [keyed, plain] = [true, false].map(|holds_key| {
            Delivery::from_wire(&client, v1::Delivery { holds_key, ..Default::default() }, retry::now())
        });
        let (slots, down) = (Slots::new(1, None, String::new()), TaskError::unavailable("down"));
        for _ in 0..2 {
            let first_rest = (1..99).find(|_| slots.after(&keyed, Some(&down), REST_MAX) == REST);
            assert_eq!(first_rest, Some(ALL_DOWN));
            assert!(slots.acquire().await.is_some());
            slots.after(&keyed, None, Duration::ZERO);
        }
        assert_eq!(slots.after(&plain, Some(&down), Duration::ZERO), REST);
        assert!(slots.acquire().await.is_some());
        slots.after(&plain, Some(&down), REST_MAX);
        assert!(slots.acquire().await.is_none());
    }
}
