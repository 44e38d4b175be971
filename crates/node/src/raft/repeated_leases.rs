//! The leases that a repeated receive has got, as far as this replica has applied the log since its start.
//!
//! Such a lease is in two replies, so a node that cannot deliver one of them must not release it. The state records repeats only from
//! entry format 12 on. Before that, this list is all that a node knows.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ticketrail_core::{Answered, LeaseToken, Reply};

/// At least so many of the newest are remembered.
const REMEMBERED: usize = 50_000;

/// Queues and sequence numbers, in a newer and an older generation.
#[derive(Debug, Default)]
pub(crate) struct RepeatedLeases(Mutex<[BTreeSet<(u64, u64)>; 2]>);

impl RepeatedLeases {
    /// Notes the leases in a reply of `apply`.
    pub(crate) fn applied(&self, reply: &Reply) {
        let Some(Answered::Received(received)) = &reply.answered else { return };
        let [newer, older] = &mut *self.0.lock();
        for message in received.handles.iter().map(|handle| (handle.place.queue, handle.place.sequence)) {
            if reply.replayed {
                newer.insert(message);
            } else {
                newer.remove(&message);
                older.remove(&message);
            }
        }
        if newer.len() >= REMEMBERED {
            *older = std::mem::take(newer);
        }
    }

    /// Whether the lease with this token is one of them.
    pub(crate) fn has(&self, token: &[u8]) -> bool {
        let Ok(LeaseToken { queue, sequence, .. }) = LeaseToken::from_bytes(token) else { return false };
        self.0.lock().iter().any(|generation| generation.contains(&(queue.0, sequence)))
    }
}
