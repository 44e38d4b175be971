//! Turns the leases that a receive was granted into its reply, once that fits into its caller's room.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::query::Delivery;
use ticketrail_core::reply::{Handle, Received};
use ticketrail_core::{Fault, Reply, RequestId};

use super::LongPoll;
use crate::call::Deliveries;
use crate::call::room::{ROOM_GRACE, Room};
use crate::leader::lease_release::LeaseReleases;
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
    TooLarge { room: Room, bytes: usize, lease: Duration },
}

impl Read {
    fn within(room: Option<Room>, deliveries: Vec<Delivery>) -> Self {
        let Some(room) = room else { return Self::Fit(deliveries) };
        let bytes = deliveries.iter().map(bytes_of).sum();
        if room.fits(bytes) {
            room.fill(bytes);
            return Self::Fit(deliveries);
        }
        let lease = deliveries.iter().map(|delivery| delivery.remaining_ms).min().unwrap_or_default();
        Self::TooLarge { room, bytes, lease: Duration::from_millis(lease) }
    }
}

fn bytes_of(delivery: &Delivery) -> usize {
    let outputs: usize = delivery.saga.iter().flat_map(|saga| &saga.outputs).map(|output| output.output.len()).sum();
    usize::try_from(delivery.content.size()).unwrap_or_default() + outputs + DELIVERY_BYTES
}

impl Shared {
    /// Makes the lease tokens, and reads large bodies. If the receiver disconnects meanwhile, or makes no room, its leases are released.
    pub(super) async fn deliver_leased(
        &self,
        receiving: &LongPoll,
        reply: Reply,
        mut received: Received,
        (term, waited): (u64, Duration),
    ) -> Attempt<Deliveries> {
        let unread =
            Unread { handles: received.handles.clone(), id: receiving.call.id, releases: self.releases.clone() };
        let mut room_by = None;
        loop {
            match self.read_leased(received, receiving.room.clone()).await {
                Ok(Read::Fit(deliveries)) => {
                    unread.handed_out();
                    let origin = self.origin_of(term);
                    return Attempt::Done(Deliveries { deliveries, reply: Some(reply), origin, waited });
                }
                Ok(Read::TooLarge { room, bytes, lease }) => {
                    // Most of the lease is for the work.
                    let longest = self.config.clock.now() + ROOM_GRACE.min(lease / 4);
                    let by = *room_by.get_or_insert(longest.min(receiving.begun + room.patience()));
                    if let Err(error) = self.until_fits(&room, bytes, by).await {
                        return Attempt::Failed(error);
                    }
                    received = unread.handles.clone().into();
                }
                Err(fault) => return Attempt::Failed(self.fault(&fault)),
            }
        }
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
}

impl Drop for Unread {
    fn drop(&mut self) {
        if !self.handles.is_empty() {
            self.releases.release_through_leader(self.id, std::mem::take(&mut self.handles));
        }
    }
}
