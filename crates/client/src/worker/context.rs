//! What a worker and a running handler tell each other.

use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::TaskError;

/// The longest hold that a handler can ask for. The server takes no more.
const DELAY_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// The link between a handler of [`Worker::run_with_context`](crate::Worker::run_with_context) and its worker.
#[derive(Debug, Clone)]
pub struct TaskContext(watch::Sender<State>);

#[derive(Debug)]
struct State {
    must_stop: bool,
    lease_ends: Instant,
    delay: Duration,
    /// The failure that vouches for all attempts.
    no_effect: Option<TaskError>,
    replayed: bool,
}

impl TaskContext {
    /// Waits until the handler is asked to stop: its time is over, or the drain time is, or its lease is lost and the worker
    /// [stops for that](crate::Worker::stop_when_lost). If the handler then succeeds within its
    /// [grace period](crate::Worker::grace), the message is acked. Otherwise it is settled as if the handler had been dropped.
    pub async fn stop_requested(&self) {
        // This cannot fail: `self` has the sender.
        let _ = self.0.subscribe().wait_for(|state| state.must_stop).await;
    }

    /// When the lease ends if it is not extended any more. Once it is lost, this is in the past.
    pub fn lease_ends(&self) -> Instant {
        self.0.borrow().lease_ends
    }

    /// Says how long the partner has asked to be left alone, at most 366 days. If the handler then returns
    /// [`TaskError::Unavailable`](crate::TaskError::Unavailable), its message is held for at least this long. The worker also
    /// starts no other handler in that time, or for 60 s if it is longer.
    pub fn retry_after(&self, delay: Duration) {
        self.0.send_modify(|state| state.delay = delay.min(DELAY_MAX));
    }

    /// A permanent failure that vouches for all attempts of a saga's step: see
    /// [`Delivery::no_effect`](crate::Delivery::no_effect). Return it from the handler unchanged.
    pub fn no_effect(&self, code: impl Into<String>, text: impl ToString) -> TaskError {
        let error = TaskError::permanent(code, text);
        self.0.send_modify(|state| state.no_effect = Some(error.clone()));
        error
    }

    /// Whether the task is a replayed event: see [`Delivery::replayed`](crate::Delivery::replayed).
    pub fn is_replayed(&self) -> bool {
        self.0.borrow().replayed
    }

    /// Whether this is the failure that [`TaskContext::no_effect`] has made.
    pub(super) fn vouches_for(&self, error: &TaskError) -> bool {
        self.0.borrow().no_effect.as_ref() == Some(error)
    }

    pub(super) fn new(lease_ends: Instant) -> Self {
        Self(watch::Sender::new(State {
            must_stop: false,
            lease_ends,
            delay: Duration::ZERO,
            no_effect: None,
            replayed: false,
        }))
    }

    pub(super) fn set_replayed(&self, replayed: bool) {
        self.0.send_modify(|state| state.replayed = replayed);
    }

    pub(super) fn request_stop(&self) {
        self.0.send_modify(|state| state.must_stop = true);
    }

    pub(super) fn set_lease_ends(&self, ends: Instant) {
        self.0.send_modify(|state| state.lease_ends = ends);
    }

    /// What the handler has given to [`TaskContext::retry_after`]; zero: nothing.
    pub(super) fn delay(&self) -> Duration {
        self.0.borrow().delay
    }
}
