//! Tells callers that a singleton has changed. Each singleton has watchers of its own, so that a change of one does not wake the
//! thousands that may wait for others.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_core::command::SingletonRef;
use tokio::sync::{OwnedMutexGuard, watch};

/// The singletons that are watched at this node. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct WatchedSingletons(Arc<Mutex<BTreeMap<SingletonRef, Watched>>>);

#[derive(Debug, Default)]
struct Watched {
    watches: usize,
    changed: watch::Sender<()>,
    /// Held by the caller that is next to acquire the singleton.
    line: Arc<tokio::sync::Mutex<()>>,
}

impl WatchedSingletons {
    /// Watches a singleton from now on.
    pub(crate) fn watch(&self, name: SingletonRef) -> SingletonWatch {
        let mut all = self.0.lock();
        let watched = all.entry(name.clone()).or_default();
        watched.watches += 1;
        SingletonWatch { all: self.clone(), name, changed: watched.changed.subscribe(), line: watched.line.clone() }
    }

    /// Whether no singleton is watched.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// This singleton has changed.
    pub(crate) fn wake(&self, name: &SingletonRef) {
        if let Some(watched) = self.0.lock().get(name) {
            watched.changed.send_replace(());
        }
    }

    /// Any singleton may have changed.
    pub(crate) fn wake_all(&self) {
        self.0.lock().values().for_each(|watched| watched.changed.send_replace(()));
    }
}

/// Notifies each time a singleton may have been acquired or released in this node's applied state, or its lease shortened, and when
/// the node shuts down. A lease that ends by itself is not notified.
#[derive(Debug)]
pub struct SingletonWatch {
    all: WatchedSingletons,
    name: SingletonRef,
    changed: watch::Receiver<()>,
    line: Arc<tokio::sync::Mutex<()>>,
}

impl SingletonWatch {
    /// Forgets the changes so far. Call this before reading the singleton.
    pub fn mark_unchanged(&mut self) {
        self.changed.mark_unchanged();
    }

    /// Waits for a change. Dropping the future loses none.
    pub async fn changed(&mut self) {
        // The sender lives as long as this watch.
        let _ = self.changed.changed().await;
    }

    /// Waits until all earlier callers have left the line of this singleton. Dropping the guard leaves it.
    pub(crate) fn first_in_line(&self) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        self.line.clone().lock_owned()
    }
}

impl Drop for SingletonWatch {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        let Some(watched) = all.get_mut(&self.name) else { return };
        watched.watches -= 1;
        if watched.watches == 0 {
            all.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_change_wakes_the_watchers_of_its_singleton_alone() {
        let name = |name: &str| SingletonRef { namespace: "default".into(), name: name.into() };
        let all = WatchedSingletons::default();
        let mut watches = ["relay", "relay", "report"].map(|watched| all.watch(name(watched)));
        let mut woken = || watches.each_mut().map(|watch| watch.changed().now_or_never().is_some());
        drop(all.watch(name("relay")));
        all.wake(&name("relay"));
        assert_eq!(woken(), [true, true, false]);
        all.wake_all();
        assert_eq!(woken(), [true; 3]);
        drop(watches);
        assert!(all.0.lock().is_empty());
    }
}
