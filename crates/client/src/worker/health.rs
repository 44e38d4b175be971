//! What a worker reports about itself.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

/// The state of a worker, for a health check. See [`Worker::on_state`](crate::Worker::on_state).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WorkerState {
    /// It receives and handles messages.
    Working,
    /// Its receives fail, and it keeps trying.
    Disconnected,
    /// It cannot begin a handler: the runtime is blocked, or all handlers are past their timeout. Or a handler hangs with a lease that a
    /// limit counts.
    Stalled,
    /// It receives no more, and waits for its handlers.
    Draining,
    /// It has ended.
    Stopped,
}

impl WorkerState {
    /// The name that all SDKs give it, such as `working`.
    pub fn as_str(self) -> &'static str {
        match self {
            WorkerState::Working => "working",
            WorkerState::Disconnected => "disconnected",
            WorkerState::Stalled => "stalled",
            WorkerState::Draining => "draining",
            WorkerState::Stopped => "stopped",
        }
    }
}

/// Is called with each new state.
#[derive(Clone)]
pub(super) struct Listener(pub(super) Arc<dyn Fn(WorkerState) + Send + Sync>);

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Listener")
    }
}

/// Why a slot is taken by a handler that should not run.
#[derive(Debug, Clone, Copy)]
pub(super) enum Blockage {
    /// Its handler is past its timeout, and cannot be stopped.
    Overdue,
    /// The runtime has not begun its handler.
    NotBegun,
    /// Its handler has long been overdue, and has a counted lease. So its limit may stop a queue while other slots are free.
    Hung,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Facts {
    /// `Draining` or `Stopped`.
    ending: Option<WorkerState>,
    is_disconnected: bool,
    overdue: usize,
    not_begun: usize,
    hung: usize,
}

/// The facts from which a worker's state follows.
pub(super) struct Health {
    facts: watch::Sender<Facts>,
    concurrency: usize,
    listener: Option<Listener>,
}

impl Health {
    pub(super) fn new(concurrency: usize, listener: Option<Listener>) -> Arc<Self> {
        listener.iter().for_each(|listener| listener.0(WorkerState::Working));
        Arc::new(Self { facts: watch::Sender::default(), concurrency, listener })
    }

    fn state(&self, facts: &Facts) -> WorkerState {
        match facts.ending {
            Some(ending) => ending,
            None if facts.not_begun > 0 || facts.hung > 0 || facts.overdue >= self.concurrency => WorkerState::Stalled,
            None if facts.is_disconnected => WorkerState::Disconnected,
            None => WorkerState::Working,
        }
    }

    fn change(&self, change: impl FnOnce(&mut Facts)) {
        // The listener is called under the lock, so that it gets the states in their order.
        self.facts.send_if_modified(|facts| {
            let before = *facts;
            change(facts);
            if self.state(facts) != self.state(&before) {
                self.listener.iter().for_each(|listener| listener.0(self.state(facts)));
            }
            *facts != before
        });
    }

    pub(super) fn set_disconnected(&self, is_disconnected: bool) {
        self.change(|facts| facts.is_disconnected = is_disconnected);
    }

    pub(super) fn set_ending(&self, ending: WorkerState) {
        self.change(|facts| facts.ending = Some(ending));
    }

    /// Counts a blocked slot until the result is dropped.
    pub(super) fn block(&self, why: Blockage) -> Blocked<'_> {
        self.change(|facts| *facts.count_of(why) += 1);
        Blocked(self, why)
    }

    /// Awaits overdue work with a counted lease, which counts as hung after `limit`.
    pub(super) async fn hung_after<T>(&self, limit: Duration, mut work: impl Future<Output = T> + Unpin) -> T {
        if let Ok(result) = tokio::time::timeout(limit, &mut work).await {
            return result;
        }
        let _hung = self.block(Blockage::Hung);
        work.await
    }

    /// Waits until the worker cannot begin a handler, or until it can.
    pub(super) async fn until_stalled(&self, is_stalled: bool) {
        self.until(|facts| (self.state(&Facts { hung: 0, ..*facts }) == WorkerState::Stalled) == is_stalled).await;
    }

    /// Waits until all handlers have been past their timeout for `limit`.
    pub(super) async fn until_hung(&self, limit: Duration) {
        loop {
            self.until(|facts| facts.overdue >= self.concurrency).await;
            if tokio::time::timeout(limit, self.until(|facts| facts.overdue < self.concurrency)).await.is_err() {
                return;
            }
        }
    }

    async fn until(&self, holds: impl FnMut(&Facts) -> bool) {
        // This cannot fail: `self` has the sender.
        let _ = self.facts.subscribe().wait_for(holds).await;
    }
}

impl Drop for Health {
    fn drop(&mut self) {
        self.set_ending(WorkerState::Stopped);
    }
}

impl Facts {
    fn count_of(&mut self, why: Blockage) -> &mut usize {
        match why {
            Blockage::Overdue => &mut self.overdue,
            Blockage::NotBegun => &mut self.not_begun,
            Blockage::Hung => &mut self.hung,
        }
    }
}

/// A slot that is blocked.
pub(super) struct Blocked<'a>(&'a Health, Blockage);

impl Drop for Blocked<'_> {
    fn drop(&mut self) {
        self.0.change(|facts| *facts.count_of(self.1) -= 1);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hung_counted_lease_is_reported_and_the_worker_goes_on() {
        let health = Health::new(2, None);
        let _hung = health.block(Blockage::Hung);
        assert_eq!(health.state(&health.facts.borrow()), WorkerState::Stalled);
        assert!(tokio::time::timeout(Duration::from_secs(1), health.until_stalled(false)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_is_hung_only_while_all_its_handlers_are_overdue() {
        let states = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&states);
        let health = Health::new(2, Some(Listener(Arc::new(move |state| heard.lock().expect("a lock").push(state)))));
        let is_hung =
            async || tokio::time::timeout(Duration::from_secs(9), health.until_hung(Duration::from_secs(5))).await;
        let first = health.block(Blockage::Overdue);
        assert!(is_hung().await.is_err());
        let second = health.block(Blockage::Overdue);
        assert!(is_hung().await.is_ok());
        drop((first, second));
        drop(health);
        let states: Vec<_> = states.lock().expect("a lock").iter().map(|state| state.as_str()).collect();
        assert_eq!(states, ["working", "stalled", "working", "stopped"]);
    }
}
