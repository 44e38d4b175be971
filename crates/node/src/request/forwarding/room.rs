//! What a leader knows of a follower's room for acked messages.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::call::room::{ReplyRoom, Room};

/// The bytes of acked messages that may wait for one follower.
const FOLLOWER_BYTES: usize = 32 << 20;

/// The room of one stream of a follower.
#[derive(Debug, Default)]
pub(crate) struct FollowerRoom {
    /// The bytes of acked messages that the stream has not passed on yet.
    unsent: AtomicUsize,
    /// The polls whose clients have no room at the follower.
    paused: Mutex<BTreeSet<u64>>,
}

impl FollowerRoom {
    /// The room for the poll with this number.
    pub(crate) fn of_poll(self: &Arc<Self>, call: u64, patience: Duration) -> Room {
        Arc::new(PollRoom { follower: self.clone(), call, patience, bytes: AtomicUsize::new(0) })
    }

    /// Pauses these polls, and resumes all others.
    pub(super) fn pause(&self, calls: Vec<u64>) {
        *self.paused.lock() = calls.into_iter().collect();
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct PollRoom {
    follower: Arc<FollowerRoom>,
    call: u64,
    patience: Duration,
    bytes: AtomicUsize,
}

impl ReplyRoom for PollRoom {
    fn is_full(&self) -> bool {
        self.follower.unsent_bytes() >= FOLLOWER_BYTES || self.follower.paused.lock().contains(&self.call)
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    fn fill(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.follower.unsent.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for PollRoom {
    fn drop(&mut self) {
        self.follower.unsent.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}
