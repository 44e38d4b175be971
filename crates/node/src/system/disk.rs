//! Whether the disk is nearly full. The caller of this crate measures it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ticketrail_storage::disk::DiskState;

/// Tells whether the disk is nearly full. It is asked for each enqueue, so it must answer from memory.
#[derive(Clone)]
pub struct Disk {
    state: Arc<dyn Fn() -> DiskState + Send + Sync>,
    /// The bytes that were added since there last was room. All Raft groups share the count.
    added: Arc<AtomicUsize>,
}

impl Disk {
    /// Calls `state` each time.
    pub fn watched(state: impl Fn() -> DiskState + Send + Sync + 'static) -> Self {
        Self { state: Arc::new(state), added: Arc::default() }
    }

    /// For a store that is not on a disk. It is never full.
    pub fn endless() -> Self {
        Self::watched(|| DiskState::Ok)
    }

    /// Whether the disk is nearly full.
    pub(crate) fn is_low(&self) -> bool {
        (self.state)() >= DiskState::Low
    }

    /// Whether the disk has gone on filling, although it takes no new messages.
    pub(crate) fn is_very_low(&self) -> bool {
        (self.state)() >= DiskState::VeryLow
    }

    /// Counts `bytes` that are added although there is no room, unless that makes more than `most`. Returns whether they were counted.
    pub(crate) fn try_add(&self, bytes: usize, most: usize) -> bool {
        let sum = |added: usize| Some(added + bytes).filter(|sum| *sum <= most);
        self.added.try_update(Ordering::Relaxed, Ordering::Relaxed, sum).is_ok()
    }

    /// There is room again, so the count begins anew.
    pub(crate) fn has_room_again(&self) {
        self.added.store(0, Ordering::Relaxed);
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Disk({:?})", (self.state)())
    }
}
