//! What a leader knows of a follower's room for messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_core::limits;
use ticketrail_proto::raft as pb;

use crate::call::room::{ReplyRoom, Room};

/// The bytes of messages that may wait for one follower.
const FOLLOWER_BYTES: usize = 32 << 20;

/// The room of one stream of a follower.
#[derive(Debug, Default)]
pub(crate) struct FollowerRoom {
    /// The bytes of messages that the stream has not passed on yet.
    unsent: AtomicUsize,
    /// The polls whose clients lack room at the follower, each with the most bytes that fit.
    paused: Mutex<BTreeMap<u64, usize>>,
}

impl FollowerRoom {
    /// The room for the poll with this number.
    pub(crate) fn of_poll(self: &Arc<Self>, call: u64, patience: Duration) -> Room {
        Arc::new(PollRoom { follower: self.clone(), call, patience, bytes: AtomicUsize::new(0) })
    }

    fn keeps_up(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) < FOLLOWER_BYTES
    }

    /// Allows a poll only a small reply until the next [`Self::pause`].
    pub(super) fn keep_small(&self, call: u64) {
        self.paused.lock().entry(call).or_insert(limits::SMALL_ANSWER_BYTES);
    }

    /// Pauses these polls, and resumes all others.
    pub(super) fn pause(&self, pb::Pause { calls, small_only, no_reserve: _ }: pb::Pause) {
        let small_only = small_only.into_iter().map(|call| (call, limits::SMALL_ANSWER_BYTES));
        *self.paused.lock() = small_only.chain(calls.into_iter().map(|call| (call, 0))).collect();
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
    fn fits(&self, bytes: usize) -> bool {
        self.follower.keeps_up() && self.follower.paused.lock().get(&self.call).is_none_or(|most| bytes <= *most)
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
