//! Whether the caller of a receive has room for the reply. Messages that are acked as they are received cannot be given back.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The bytes of acked messages that may wait for one follower.
const FOLLOWER_BYTES: usize = 32 << 20;

/// The room for the reply to one receive.
#[derive(Clone)]
pub(crate) enum Room {
    /// The room of a client of this node, whose replies the API counts. The function must not block.
    Client(Arc<dyn Fn() -> bool + Send + Sync>),
    /// The room of the follower that has forwarded the receive.
    Follower(Arc<Unsent>),
}

/// The part of one receive in the bytes that wait for its follower. They count until this is dropped.
pub(crate) struct Unsent {
    all: Arc<AtomicUsize>,
    own: AtomicUsize,
}

impl Room {
    /// For a receive of a follower. `unsent` counts the bytes that wait for it.
    pub(crate) fn of_follower(unsent: &Arc<AtomicUsize>) -> Self {
        Self::Follower(Arc::new(Unsent { all: unsent.clone(), own: AtomicUsize::new(0) }))
    }

    pub(crate) fn is_full(&self) -> bool {
        match self {
            Self::Client(has_room) => !has_room(),
            Self::Follower(unsent) => unsent.all.load(Ordering::Relaxed) >= FOLLOWER_BYTES,
        }
    }

    /// Counts a reply as soon as it is applied. While a follower hangs, nothing polls its calls.
    pub(crate) fn fill(&self, bytes: usize) {
        if let Self::Follower(unsent) = self {
            unsent.own.fetch_add(bytes, Ordering::Relaxed);
            unsent.all.fetch_add(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.all.fetch_sub(*self.own.get_mut(), Ordering::Relaxed);
    }
}

impl fmt::Debug for Room {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Room").field("is_full", &self.is_full()).finish()
    }
}
