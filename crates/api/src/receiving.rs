//! Receives within a client's room for replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ticketrail_node::Handle;
use ticketrail_node::call::{CallError, Deliveries, ROOM_GRACE, ReceiveCall, ReplyRoom};

use crate::status::Refusal;
use crate::transport::{Held, Share};
use crate::{call, refused};

/// Counts one reply against its client, from when the node has it until the call takes it over.
#[derive(Debug)]
struct ClientRoom {
    share: Share,
    patience: Duration,
    held: Mutex<Option<Held>>,
    /// Whether a reply has not fitted at some time.
    was_short: AtomicBool,
}

impl ClientRoom {
    fn new(share: &Share, patience: Duration) -> Arc<Self> {
        Arc::new(Self { share: share.clone(), patience, held: Mutex::default(), was_short: AtomicBool::new(false) })
    }
}

impl ReplyRoom for ClientRoom {
    fn fits(&self, bytes: usize) -> bool {
        let fits = self.share.fits(bytes);
        self.was_short.fetch_or(!fits, Ordering::Relaxed);
        fits
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    fn fill(&self, bytes: usize) {
        *self.held.lock() = Some(self.share.hold_anyway(bytes));
    }
}

/// How long a call with this `wait` may wait for room. Half of what its `deadline` leaves after the wait is kept for the reply.
fn patience(wait: Duration, deadline: Option<Duration>) -> Duration {
    wait + deadline.map_or(ROOM_GRACE, |deadline| ROOM_GRACE.min(call::wait_within(deadline).saturating_sub(wait) / 2))
}

/// Receives for the client of `share`, and waits so long for room. The caller counts the reply.
pub(crate) async fn with_patience(
    handle: &Handle,
    share: &Share,
    call: ReceiveCall,
    patience: Duration,
) -> Result<Deliveries, CallError> {
    handle.clone().replying_into(ClientRoom::new(share, patience)).receive(call).await
}

/// The same for a call that waits for room as long as its `deadline` allows.
pub(crate) async fn receive(
    handle: &Handle,
    share: &Share,
    call: ReceiveCall,
    deadline: Option<Duration>,
) -> Result<Deliveries, Refusal> {
    let (begun, patience) = (handle.now(), patience(call.wait, deadline));
    let spent = || handle.now().duration_since(begun);
    share.wait_for_room(1, ROOM_GRACE.min(patience)).await?;
    loop {
        let before = spent();
        let mut next = ReceiveCall { wait: call.wait.saturating_sub(before), ..call.clone() };
        // A repeat must be the same request.
        if call.id.is_none() {
            next.receive.max_bytes = share.max_bytes(call.receive.max_bytes);
        }
        let room = ClientRoom::new(share, patience.saturating_sub(before));
        let error = match handle.clone().replying_into(room.clone()).receive(next).await {
            Ok(found) => return Ok(Deliveries { waited: before + found.waited, ..found }),
            Err(error) => error,
        };
        // Its leases may have been released before its wait is over. A request id has had its outcome then.
        let may_go_on = call.id.is_none() && spent() < patience;
        let is_refused = matches!(error, CallError::Overloaded { .. });
        // After a change of leader, the node reports that refusal as an unknown outcome.
        let is_in_doubt = matches!(error, CallError::Unknown) && may_go_on && !call.receive.auto_ack;
        if !(room.was_short.load(Ordering::Relaxed) && (is_refused || is_in_doubt)) {
            return Err(refused::counted(handle, error));
        }
        if !may_go_on {
            return Err(Refusal::unread_answers());
        }
        share.wait_for_room(usize::MAX, patience.saturating_sub(spent())).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_for_room_leaves_time_for_the_reply() {
        let ms = Duration::from_millis;
        assert_eq!([None, Some(ms(60_000))].map(|deadline| patience(ms(2_000), deadline)), [ms(7_000); 2]);
        assert_eq!(patience(ms(2_000), Some(ms(3_000))), ms(2_425));
        assert_eq!(patience(ms(2_850), Some(ms(3_000))), ms(2_850));
    }
}
