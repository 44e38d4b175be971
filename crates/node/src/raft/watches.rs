//! Tells callers that the saga or the message that they wait for may have changed. Each has watchers of its own, so that a change
//! of one does not wake the thousands that may wait for others.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use ticketrail_core::{Effect, QueueId};
use tokio::sync::watch;

/// What a caller waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Watched {
    /// A saga, by the fingerprint of its key.
    Saga(u64),
    /// A message, by its queue and its sequence number there.
    Message(QueueId, u64),
}

impl Watched {
    /// What an effect may have changed.
    fn of(effect: &Effect) -> Option<Self> {
        if let Effect::LeaseEnded { queue, sequence, .. } | Effect::Left { queue, sequence } = effect {
            return Some(Watched::Message(*queue, *sequence));
        }
        if let Effect::SagaChanged(saga) = effect { Some(Watched::Saga(*saga)) } else { None }
    }
}

/// All that is watched in one Raft group at this node, each with the number of its watches.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    watched: Mutex<BTreeMap<Watched, (usize, watch::Sender<()>)>>,
    closed: AtomicBool,
}

impl Watches {
    /// Watches something from now on.
    pub(crate) fn watch(&self, what: Watched) -> Watch<'_> {
        let mut watched = self.watched.lock();
        let (watches, changed) = watched.entry(what).or_default();
        *watches += 1;
        Watch { all: self, what, changed: changed.subscribe() }
    }

    /// Whether nothing is watched.
    pub(crate) fn is_empty(&self) -> bool {
        self.watched.lock().is_empty()
    }

    /// Wakes the watchers of all that an entry has changed.
    pub(crate) fn wake(&self, effects: &[Effect]) {
        let watched = self.watched.lock();
        if !watched.is_empty() {
            let woken = effects.iter().filter_map(|effect| watched.get(&Watched::of(effect)?));
            woken.for_each(|(_, changed)| changed.send_replace(()));
        }
    }

    /// Anything may have changed.
    pub(crate) fn wake_all(&self) {
        self.watched.lock().values().for_each(|(_, changed)| changed.send_replace(()));
    }

    /// The node shuts down: nobody is to wait here any more.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.wake_all();
    }

    /// Whether the node shuts down.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::SeqCst)
    }
}

/// One caller's watch.
#[derive(Debug)]
pub(crate) struct Watch<'a> {
    all: &'a Watches,
    what: Watched,
    changed: watch::Receiver<()>,
}

impl Watch<'_> {
    /// Waits for a change since the watch began, or since this last returned.
    pub(crate) async fn changed(&mut self) {
        // The sender lives as long as this watch.
        let _ = self.changed.changed().await;
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut watched = self.all.watched.lock();
        let Some((watches, _)) = watched.get_mut(&self.what) else { return };
        *watches -= 1;
        if *watches == 0 {
            watched.remove(&self.what);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_change_wakes_only_those_who_wait_for_it() {
        let (all, queue) = (Watches::default(), QueueId(1));
        let watched = [Watched::Saga(7), Watched::Saga(7), Watched::Saga(8), Watched::Message(queue, 7)];
        let mut watches = watched.map(|what| all.watch(what));
        let mut woken = || watches.each_mut().map(|watch| watch.changed().now_or_never().is_some());
        drop(all.watch(Watched::Saga(7)));
        all.wake(&[Effect::SagaChanged(7), Effect::Left { queue, sequence: 8 }]);
        assert_eq!(woken(), [true, true, false, false]);
        all.wake(&[Effect::LeaseEnded { queue, sequence: 7, deadline_ms: 1 }]);
        assert_eq!(woken(), [false, false, false, true]);
        all.close();
        assert_eq!(woken(), [true; 4]);
        drop(watches);
        assert!(all.watched.lock().is_empty());
    }
}
