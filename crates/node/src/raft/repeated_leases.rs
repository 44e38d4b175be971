//! The leases that a repeated receive has got before entry format 12, as far as this replica has applied the log since its start.
//!
//! Such a lease is in two replies, so a node that cannot deliver one of them must not release it. The state records repeats only from
//! entry format 12 on. Before that, this list is all that a node knows.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use ticketrail_core::{Answer, Answered, Fault, Feature, LeaseToken, Query, Rejection, Reply, View, answer};

/// At least so many of the newest are remembered.
const REMEMBERED: usize = 50_000;

/// Whether the replies to an entry that is applied to `view` have repeats that the state does not count.
pub(super) fn has_uncounted_repeats(view: &dyn View, replies: &[Result<Reply, Rejection>]) -> Result<bool, Fault> {
    Ok(replies.iter().flatten().any(|reply| reply.replayed)
        && !matches!(answer(view, &Query::Clock)?, Answer::Clock(clock) if clock.has(Feature::NodeReleases)))
}

/// Queues and sequence numbers, in a newer and an older generation.
#[derive(Debug, Default)]
pub(crate) struct RepeatedLeases(Mutex<[BTreeSet<(u64, u64)>; 2]>);

impl RepeatedLeases {
    /// Notes the leases in a reply of `apply`. `has_uncounted`: see [`has_uncounted_repeats`].
    pub(crate) fn applied(&self, reply: &Reply, has_uncounted: bool) {
        let Some(Answered::Received(received)) = &reply.answered else { return };
        let [newer, older] = &mut *self.0.lock();
        for message in received.handles.iter().map(|handle| (handle.place.queue, handle.place.sequence)) {
            if !reply.replayed {
                newer.remove(&message);
                older.remove(&message);
            } else if has_uncounted {
                newer.insert(message);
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
