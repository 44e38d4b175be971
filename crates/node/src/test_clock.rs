//! What makes a node one for tests (ADR 0068). `request::test_clock` advances its clock.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::future::BoxFuture;
use ticketrail_core::QueueId;
use tokio::sync::Mutex;

/// Returns a number that names the newest work on its way to the node; `None`: there is none.
pub(crate) type Inbound = Arc<dyn Fn() -> BoxFuture<'static, Option<i64>> + Send + Sync>;

/// Says why time should not move.
pub(crate) type Check = Arc<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

/// Makes a node one for tests.
#[derive(Clone, Default)]
pub struct TestClock {
    pub(crate) inbound: Option<Inbound>,
    pub(crate) check: Option<Check>,
    /// The queues that have waited for a worker in vain. Its lock lets one call advance the clock at a time.
    pub(crate) unattended: Arc<Mutex<BTreeSet<QueueId>>>,
    /// The sum of all skips, in milliseconds.
    pub(crate) skipped_ms: Arc<AtomicU64>,
}

impl fmt::Debug for TestClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestClock").finish_non_exhaustive()
    }
}

impl TestClock {
    /// Makes time also wait for work on its way to the node, such as rows of an outbox. `newest` returns a number that names the newest
    /// such work, or `None`.
    pub fn waiting_for<F>(mut self, newest: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Option<i64>> + Send + 'static,
    {
        self.inbound = Some(Arc::new(move || Box::pin(newest())));
        self
    }

    /// Runs `check` once the node is idle, before time moves. Its error refuses the call.
    pub fn checking<F>(mut self, check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        self.check = Some(Arc::new(move || Box::pin(check())));
        self
    }
}
