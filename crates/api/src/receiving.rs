//! Receives within a client's room for replies. Leased messages are released if their reply finds no room. Messages that are acked at once
//! cannot be, so the leader proposes such a receive only while its client has room.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::query::Delivery;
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
}

impl ReplyRoom for ClientRoom {
    fn is_full(&self) -> bool {
        !self.share.has_room_for_acked()
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    fn fill(&self, bytes: usize) {
        *self.held.lock() = Some(self.share.hold_anyway(bytes));
    }
}

/// How long a call with this `wait` may wait for room. Half of what its `deadline` leaves after the wait is kept for the reply.
pub(crate) fn patience(wait: Duration, deadline: Option<Duration>) -> Duration {
    wait + deadline.map_or(ROOM_GRACE, |deadline| ROOM_GRACE.min(call::wait_within(deadline).saturating_sub(wait) / 2))
}

/// One attempt for the client of `share`. The caller counts the reply.
pub(crate) async fn attempt(
    handle: &Handle,
    share: &Share,
    call: ReceiveCall,
    patience: Duration,
) -> Result<Deliveries, CallError> {
    if !call.receive.auto_ack {
        return handle.receive(call).await;
    }
    let room = ClientRoom { share: share.clone(), patience, held: Mutex::default() };
    handle.clone().replying_into(Arc::new(room)).receive(call).await
}

/// The lease tokens of these messages.
pub(crate) fn leases(deliveries: &[Delivery]) -> Vec<Bytes> {
    deliveries.iter().map(|delivery| delivery.token.clone()).filter(|token| !token.is_empty()).collect()
}

/// Counts a reply with these `leases` as unsent. If there is no room for it, they are released, and this returns `None`.
pub(crate) fn hold(handle: &Handle, share: &Share, bytes: usize, leases: Vec<Bytes>) -> Option<Held> {
    if leases.is_empty() {
        return Some(share.hold_anyway(bytes));
    }
    let held = share.hold(bytes);
    if held.is_none() {
        handle.give_back(leases);
    }
    held
}

/// Receives, and counts the reply. `convert` makes the reply, and gives its size. Without room the call waits, within its `deadline`.
pub(crate) async fn receive<T>(
    (handle, share): (&Handle, &Share),
    call: ReceiveCall,
    deadline: Option<Duration>,
    convert: impl Fn(Deliveries) -> (T, usize),
) -> Result<(T, Held), Refusal> {
    let (begun, patience) = (handle.now(), patience(call.wait, deadline));
    let left = |of: Duration| of.saturating_sub(handle.now().duration_since(begun));
    share.wait_for(Share::has_room, ROOM_GRACE.min(patience)).await?;
    loop {
        let mut next = ReceiveCall { wait: left(call.wait), ..call.clone() };
        // A repeat must be the same request.
        if call.id.is_none() {
            next.receive.max_bytes = share.max_bytes(call.receive.max_bytes);
        }
        let before = handle.now().duration_since(begun);
        let found =
            attempt(handle, share, next, left(patience)).await.map_err(|error| refusal(handle, share, error))?;
        let leases = leases(&found.deliveries);
        let (reply, bytes) = convert(Deliveries { waited: before + found.waited, ..found });
        if let Some(held) = hold(handle, share, bytes, leases) {
            return Ok((reply, held));
        }
        drop(reply);
        // A request id has had its outcome now.
        if call.id.is_some() || left(patience).is_zero() {
            return Err(Refusal::unread_answers());
        }
        share.wait_for(Share::has_room_for_large, ROOM_GRACE.min(left(patience))).await?;
    }
}

/// The refusal for a failed receive. It names the client's unread replies if they have left no room.
fn refusal(handle: &Handle, share: &Share, error: CallError) -> Refusal {
    let lacks_room = matches!(error, CallError::Overloaded { .. }) && !share.has_room_for_acked();
    if lacks_room { Refusal::unread_answers() } else { refused::counted(handle, error) }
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
