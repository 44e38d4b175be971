//! What a receive does while its caller has no room for the reply.
//!
//! A release has a price: it counts as a receive, and uses up a delivery of a rate limit. So a receive is proposed only if its reply
//! fits at that time.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::Fault;
use ticketrail_core::command::{QueueRef, Receive};
use ticketrail_core::limits::SMALL_ANSWER_BYTES;
use tokio::time::{sleep, timeout};

use super::LongPoll;
use crate::call::room::{ROOM_EVERY, Room, shrink};
use crate::call::{CallError, Deliveries, ReceiveError, Unavailable};
use crate::leader::lease_release::Repeats;
use crate::raft::consensus::AppliedState;
use crate::request::attempt::Attempt;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// The least time between a reply that did not fit and the next attempt.
const SHORTEST_RETRY: Duration = Duration::from_millis(100);
/// The most, if only a small reply fits. By then the next message may be a small one.
const LONGEST_RETRY: Duration = Duration::from_secs(1);

/// How one attempt of a receive ended.
pub(crate) type Polled = Attempt<Result<Deliveries, NoRoom>>;

/// The caller has no room for the reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NoRoom {
    /// The attempt has waited as long as it may, and was not proposed.
    Waited,
    /// It was granted leases, and they are released.
    Released,
    /// It has the leases with these tokens, but so may another attempt of its request.
    Leased(Vec<Bytes>),
}

impl LongPoll {
    /// The room that is asked before the receive is proposed. A repeat may have leases, which would expire unless it finds them.
    pub(super) fn room_to_propose(&self) -> Option<&Room> {
        self.room.as_ref().filter(|_| self.call.receive.auto_ack || !self.repeat)
    }

    /// When the receive stops waiting for room.
    pub(super) fn room_by(&self) -> Instant {
        self.begun + self.room.as_ref().map_or(Duration::ZERO, |room| room.patience())
    }
}

impl Shared {
    /// Waits until the leader may be able to serve the receive. Otherwise returns the end of the attempt.
    pub(super) async fn until_room_to_forward(&self, receiving: &LongPoll) -> Option<Polled> {
        let room = receiving.room_to_propose()?;
        ended(self.look_until(receiving.room_by(), || room.fits(1)).await)
    }

    /// Waits until a receive that was withdrawn should try again. Otherwise returns the end of the attempt.
    pub(super) async fn until_room_to_propose(&self, receiving: &mut LongPoll) -> Option<Polled> {
        let (room, by) = (receiving.room.clone()?, receiving.room_by());
        // The shorter wait lets an enqueue in flight be applied.
        let mut wait = if std::mem::take(&mut receiving.tries_small) { SHORTEST_RETRY } else { ROOM_EVERY };
        loop {
            let fits = self.look_until(by.min(self.config.clock.now() + wait), || room.fits(usize::MAX)).await;
            if fits != Ok(false) || self.config.clock.now() >= by {
                return ended(fits);
            }
            wait = if room.fits(1) {
                match self.smallest_next(receiving).await {
                    Ok(Some(bytes)) if bytes > SMALL_ANSWER_BYTES as u64 => LONGEST_RETRY,
                    Ok(bytes) => {
                        receiving.tries_small = bytes.is_some() || receiving.repeat;
                        return None;
                    }
                    Err(error) => return Some(Attempt::Failed(error)),
                }
            } else {
                SHORTEST_RETRY
            };
        }
    }

    /// Limits the next attempt to small messages, if it is proposed without room for large ones. Another receive may get the small
    /// message that this one has seen. The limit does not keep a repeat from finding its leases.
    pub(super) fn keep_small(&self, receiving: &mut LongPoll, receive: &mut Receive) {
        let room = receiving.room.as_ref();
        receiving.tries_small |=
            receiving.room_to_propose().is_none() && room.is_some_and(|room| !room.fits(usize::MAX));
        if receiving.tries_small {
            shrink(receive, room);
            receive.max_first_bytes = SMALL_ANSWER_BYTES as u64;
        }
    }

    async fn smallest_next(&self, receiving: &LongPoll) -> Result<Option<u64>, CallError> {
        let (state, queues) = (self.state.clone(), receiving.call.receive.queues.clone());
        self.config.work.run(move || smallest_next(&*state, &queues)).await.map_err(|fault| self.fault(&fault))
    }

    /// Whether a condition comes to hold `by` that time. It fails if the node closes its receives.
    pub(super) async fn look_until(&self, by: Instant, holds: impl Fn() -> bool) -> Result<bool, CallError> {
        while !holds() {
            if self.config.clock.now() >= by {
                return Ok(false);
            }
            if timeout(ROOM_EVERY, self.forwarding.drained()).await.is_ok() {
                return Err(CallError::Unavailable(Unavailable::Draining));
            }
        }
        Ok(true)
    }

    /// At the node that took the call, waits until another attempt is due.
    pub(super) async fn back_off(&self, receiving: &mut LongPoll, no_room: NoRoom) -> Result<(), ReceiveError> {
        match (no_room, receiving.call.id) {
            (NoRoom::Waited, _) => return Err(self.no_room(receiving.repeat)),
            // The caller's id has had its outcome.
            (NoRoom::Released, Some(_)) => return Err(self.no_room(false)),
            (NoRoom::Released, None) => receiving.start_over(),
            (NoRoom::Leased(_), Some(_)) => (receiving.repeat, receiving.arrival) = (true, None),
            // Only this node could repeat the request.
            (NoRoom::Leased(tokens), None) => {
                self.releases.give_back_unseen(tokens, Repeats::Over);
                receiving.start_over();
            }
        }
        let (now, by) = (self.config.clock.now(), receiving.room_by());
        let Some(room) = receiving.room.as_ref().filter(|_| now + SHORTEST_RETRY <= by) else {
            return Err(self.no_room(receiving.repeat));
        };
        sleep(SHORTEST_RETRY).await;
        let waited = self.look_until(by.min(now + LONGEST_RETRY), || room.fits(usize::MAX)).await;
        waited.map(drop).map_err(|error| self.final_error(error, receiving.repeat).into())
    }

    fn no_room(&self, in_doubt: bool) -> ReceiveError {
        let error = self.final_error(CallError::Overloaded { queued_bytes: self.queue.bytes() }, in_doubt);
        ReceiveError { error, lacks_room: !in_doubt }
    }
}

/// The bytes of the smallest among the next messages of these queues. `None`: no message is ready.
fn smallest_next(state: &dyn AppliedState, queues: &[QueueRef]) -> Result<Option<u64>, Fault> {
    let mut sizes = Vec::new();
    for queue in queues {
        if let Some(info) = state.queue(queue)?.filter(|info| info.paused.is_none() && info.stats.ready > 0) {
            // A key may get its turn only at the time of the next entry.
            sizes.push(state.next_message_bytes(info.id)?.unwrap_or(0));
        }
    }
    Ok(sizes.into_iter().min())
}

/// The end of an attempt whose wait for room has failed.
fn ended(fits: Result<bool, CallError>) -> Option<Polled> {
    match fits {
        Ok(true) => None,
        Ok(false) => Some(Attempt::Done(Err(NoRoom::Waited))),
        Err(error) => Some(Attempt::Failed(error)),
    }
}
