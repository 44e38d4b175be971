//! The payment gateway: when it answers, and what it did.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_poll::pass_async;

use super::Shared;
use crate::rng::Rng;

/// The gateway. Clones share its state.
#[derive(Clone, Default)]
pub struct Gateway(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_down: bool,
    charges: BTreeMap<String, Charge>,
}

/// What happened to a charge.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Charge {
    /// Whether it was made. The gateway makes each only once.
    pub(super) made: bool,
    /// The delivery whose ack was answered.
    pub(super) acked: Option<Attempt>,
}

/// One delivery of a charge. Later ones are greater, also after a redrive, which starts the receive count again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Attempt {
    /// When the message came into its queue: seconds and nanoseconds.
    pub(super) enqueued_at: (i64, i32),
    pub(super) receive_count: u32,
}

impl Gateway {
    pub(super) fn is_down(&self) -> bool {
        self.0.lock().is_down
    }

    /// Makes a charge, unless it was made before.
    pub(super) fn charge(&self, id: &str) {
        self.0.lock().charges.entry(id.to_owned()).or_default().made = true;
    }

    /// Notes that the queue has answered an ack. Returns the delivery whose ack was answered before, if there is one.
    pub(super) fn acked(&self, id: &str, attempt: Attempt) -> Option<Attempt> {
        self.0.lock().charges.entry(id.to_owned()).or_default().acked.replace(attempt)
    }

    /// What happened to a charge.
    pub(super) fn of(&self, id: &str) -> Charge {
        self.0.lock().charges.get(id).copied().unwrap_or_default()
    }

    /// All charges that a worker has brought.
    pub(super) fn all(&self) -> BTreeMap<String, Charge> {
        self.0.lock().charges.clone()
    }
}

/// Puts the gateway out of order again and again, until all is calm.
pub(super) async fn fail_now_and_then(shared: Shared, mut rng: Rng) {
    while !shared.is_calm() {
        pass_async(rng.millis(300, 2_000)).await;
        shared.gateway.0.lock().is_down = true;
        pass_async(rng.millis(200, 1_500)).await;
        shared.gateway.0.lock().is_down = false;
    }
}
