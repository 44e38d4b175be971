//! Turns the leases that a receive was granted into its reply, once that fits into its caller's room.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::limits::SMALL_ANSWER_BYTES;
use ticketrail_core::query::Delivery;
use ticketrail_core::reply::{Answered, Handle, Received, SettleOutcome};
use ticketrail_core::{Fault, Reply, RequestId};
use tokio::time::timeout;

use super::{LongPoll, NoRoom, Polled};
use crate::call::Deliveries;
use crate::call::room::{ROOM_GRACE, Room};
use crate::leader::lease_release::LeaseReleases;
use crate::leader::proposal_queue::{ReplyReceiver, RequestOutcome};
use crate::raft::consensus::Role;
use crate::request::attempt::Attempt;
use crate::request::read::FEW;
use crate::request::shared::Shared;

/// About what a message's id, token and counters add to a reply.
const DELIVERY_BYTES: usize = 160;

/// The messages of some leases.
enum Read {
    /// They count against the room now.
    Fit(Vec<Delivery>),
    /// They were dropped again. `lease` is what is left of the shortest lease.
    TooLarge { room: Room, bytes: usize, lease: Duration, tokens: Vec<Bytes> },
}

impl Read {
    fn within(room: Option<Room>, deliveries: Vec<Delivery>) -> Self {
        let Some(room) = room.filter(|_| !deliveries.is_empty()) else { return Self::Fit(deliveries) };
        let bytes = deliveries.iter().map(bytes_of).sum();
        if room.fits(bytes) {
            room.fill(bytes);
            return Self::Fit(deliveries);
        }
        let lease = deliveries.iter().map(|delivery| delivery.remaining_ms).min().unwrap_or_default();
        let tokens = deliveries.into_iter().map(|delivery| delivery.token).collect();
        Self::TooLarge { room, bytes, lease: Duration::from_millis(lease), tokens }
    }
}

fn bytes_of(delivery: &Delivery) -> usize {
    let outputs: usize = delivery.saga.iter().flat_map(|saga| &saga.outputs).map(|output| output.output.len()).sum();
    usize::try_from(delivery.content.size()).unwrap_or_default() + outputs + DELIVERY_BYTES
}

/// Whether a release has left some of its leases to a repeat.
fn keeps_leases(release: &Reply) -> bool {
    let Some(Answered::Committed(committed)) = &release.answered else { return false };
    committed.settled.iter().any(|part| matches!(part.outcome, Some(SettleOutcome::Extended(_))))
}

impl Shared {
    /// Makes the lease tokens, and reads large bodies. If the receiver disconnects meanwhile, or makes no room, its leases are released.
    pub(super) async fn deliver_leased(
        &self,
        receiving: &LongPoll,
        reply: Reply,
        mut received: Received,
        (term, waited): (u64, Duration),
    ) -> Polled {
        let mut unread =
            Unread { handles: received.handles.clone(), id: receiving.call.id, releases: self.releases.clone() };
        let mut room_by = None;
        let tokens = loop {
            match self.read_leased(received, receiving.room.clone()).await {
                Ok(Read::Fit(deliveries)) => {
                    unread.handed_out();
                    let origin = self.origin_of(term);
                    return Attempt::Done(Ok(Deliveries { deliveries, reply: Some(reply), origin, waited }));
                }
                Ok(Read::TooLarge { tokens, .. }) if reply.replayed => break tokens,
                // It has asked for a small reply. A wait would only keep the message from other workers.
                Ok(Read::TooLarge { tokens, bytes, .. }) if receiving.tries_small && bytes > SMALL_ANSWER_BYTES => {
                    break tokens;
                }
                Ok(Read::TooLarge { room, bytes, lease, tokens }) => {
                    // Most of the lease is for the work.
                    let longest = self.config.clock.now() + ROOM_GRACE.min(lease / 4);
                    let by = *room_by.get_or_insert(longest.min(receiving.room_by()));
                    let is_over = self.look_until(by, || room.fits(bytes) || !self.leads_in(term)).await;
                    if is_over != Ok(true) || !self.leads_in(term) {
                        break tokens;
                    }
                    received = unread.handles.clone().into();
                }
                Err(fault) => return Attempt::Failed(self.fault(&fault)),
            }
        };
        // Only the leader that granted the leases knows that no other attempt has them.
        let release = if !reply.replayed && self.leads_in(term) { unread.release() } else { None };
        if release.is_none() && unread.id.is_some() {
            self.releases.keep_for_repeat(tokens.iter().cloned());
        }
        unread.handed_out();
        let is_released = match release {
            Some(release) => {
                matches!(timeout(ROOM_GRACE, release.outcome).await, Ok(Ok(RequestOutcome::Replied { reply, .. })) if !keeps_leases(&reply))
            }
            None => false,
        };
        Attempt::Done(Err(if is_released { NoRoom::Released } else { NoRoom::Leased(tokens) }))
    }

    fn leads_in(&self, term: u64) -> bool {
        let status = *self.raft_status.borrow();
        (status.role, status.term) == (Role::Leader, term)
    }

    /// The room is checked where the bodies are read, because nothing may poll this receive for a long time after that.
    async fn read_leased(&self, received: Received, room: Option<Room>) -> Result<Read, Fault> {
        let (state, is_quick) = (self.state.clone(), received.handles.len() <= FEW);
        let read = move || state.deliveries(received).map(|deliveries| Read::within(room, deliveries));
        if is_quick { read() } else { self.config.work.run(read).await }
    }
}

/// Leases that were granted, and whose messages are not yet returned. Dropping it releases them.
struct Unread {
    handles: Vec<Handle>,
    id: Option<RequestId>,
    releases: Arc<LeaseReleases>,
}

impl Unread {
    fn handed_out(mut self) {
        self.handles.clear();
    }

    /// Proposes their release, unless a repeat has got them meanwhile: its client may be working on the messages.
    fn release(&mut self) -> Option<ReplyReceiver> {
        self.releases.release(self.id, std::mem::take(&mut self.handles))
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        self.release();
    }
}
