//! How many messages a worker may ask for.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// Counts the deliveries of a worker.
#[derive(Debug)]
pub(super) struct Prefetch {
    counts: Mutex<Counts>,
    has_room: Notify,
}

#[derive(Debug)]
struct Counts {
    most: usize,
    /// How many can be worked on. A message that waits would take the place of another one at a queue with limits.
    at_work: usize,
    /// Whether a delivery has come, which says whether its queue has limits.
    is_known: bool,
    /// The queues that have limits.
    limited: BTreeSet<String>,
    /// Deliveries that take up room.
    held: usize,
    /// Deliveries that have made room, and whose settlement is unanswered.
    settling: usize,
}

impl Counts {
    fn prefetch(&self) -> usize {
        if self.is_known && self.limited.is_empty() { self.most } else { self.at_work }
    }

    /// How many messages to ask for now. Unanswered settlements take up no room, unless there are as many as the prefetch.
    fn wanted(&self) -> usize {
        let prefetch = self.prefetch();
        let free = prefetch.saturating_sub(self.held).min((2 * prefetch).saturating_sub(self.held + self.settling));
        // While all handlers have work, a few free places are not worth a request.
        if free >= prefetch.div_ceil(4) || self.held < self.at_work { free } else { 0 }
    }
}

impl Prefetch {
    pub(super) fn new(most: usize, at_work: usize) -> Arc<Self> {
        let counts = Counts { most, at_work, is_known: false, limited: BTreeSet::new(), held: 0, settling: 0 };
        Arc::new(Self { counts: Mutex::new(counts), has_room: Notify::new() })
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn free(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.lock();
        change(&mut counts);
        if counts.wanted() > 0 {
            self.has_room.notify_one();
        }
    }

    /// Waits until messages are wanted, and returns how many.
    pub(super) async fn wanted(&self) -> usize {
        while self.lock().wanted() == 0 {
            self.has_room.notified().await;
        }
        // Handlers tend to end together.
        tokio::task::yield_now().await;
        self.lock().wanted()
    }

    /// Whether the worker now asks for more messages than it can begin.
    pub(super) fn is_on(&self) -> bool {
        let counts = self.lock();
        counts.prefetch() > counts.at_work
    }

    /// Counts a delivery from `queue`.
    pub(super) fn take(self: &Arc<Self>, queue: &str, limited: bool) -> Place {
        let mut counts = self.lock();
        counts.is_known = true;
        counts.held += 1;
        if !limited {
            counts.limited.remove(queue);
        } else if !counts.limited.contains(queue) {
            counts.limited.insert(queue.to_owned());
        }
        Place { prefetch: Arc::clone(self), limited, is_settling: false }
    }
}

/// One delivery's place in the prefetch. Dropping it frees the place.
#[derive(Debug)]
pub(super) struct Place {
    prefetch: Arc<Prefetch>,
    limited: bool,
    is_settling: bool,
}

impl Place {
    /// Whether messages may wait in the worker for a slot.
    pub(super) fn may_prefetch(&self) -> bool {
        let counts = self.prefetch.lock();
        counts.most > counts.at_work
    }

    /// Makes room before the settlement is answered, unless the queue has limits: the next receive could overtake the
    /// settlement, and the worker would have more leases than handlers.
    pub(super) fn settles(&mut self) {
        if !self.limited && !std::mem::replace(&mut self.is_settling, true) {
            self.prefetch.free(|counts| (counts.held, counts.settling) = (counts.held - 1, counts.settling + 1));
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.prefetch.free(|counts| if self.is_settling { counts.settling -= 1 } else { counts.held -= 1 });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_queue_without_limits_gives_more_messages_than_there_are_handlers() {
        for (limited, after_one, when_it_settles) in [(false, 7, 8), (true, 3, 3)] {
            let prefetch = Prefetch::new(8, 4);
            assert_eq!(prefetch.lock().wanted(), 4, "the queue may have limits");
            let mut place = prefetch.take("orders", limited);
            assert_eq!(prefetch.lock().wanted(), after_one);
            place.settles();
            assert_eq!(prefetch.lock().wanted(), when_it_settles);
            drop(place);
            assert_eq!(prefetch.lock().wanted(), after_one + 1);
        }
    }

    #[test]
    fn unanswered_settlements_are_bounded() {
        let prefetch = Prefetch::new(2, 1);
        let mut places: Vec<_> = (0..4).map(|_| prefetch.take("orders", false)).collect();
        places.iter_mut().for_each(Place::settles);
        assert_eq!(prefetch.lock().wanted(), 0);
        places.pop();
        assert_eq!(prefetch.lock().wanted(), 1);
    }
}
