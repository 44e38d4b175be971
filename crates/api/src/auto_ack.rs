//! Receives that ack at once. Their messages cannot be released if the reply finds no room, so the leader proposes them only while their
//! client has some.

use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_node::Handle;
use ticketrail_node::call::{CallError, Deliveries, ReceiveCall, ReplyRoom};

use crate::refused;
use crate::status::Refusal;
use crate::transport::{Held, Share};

/// Counts one reply against its client, from when the node has it until the call takes it over.
#[derive(Debug)]
struct ClientRoom {
    share: Share,
    held: Mutex<Option<Held>>,
}

impl ReplyRoom for ClientRoom {
    fn is_full(&self) -> bool {
        !self.share.has_room()
    }

    fn fill(&self, bytes: usize) {
        *self.held.lock() = Some(self.share.hold_anyway(bytes));
    }
}

/// Receives for the client of `share`.
pub(crate) async fn receive(handle: &Handle, share: &Share, call: ReceiveCall) -> Result<Deliveries, CallError> {
    if !call.receive.auto_ack {
        return handle.receive(call).await;
    }
    let room = ClientRoom { share: share.clone(), held: Mutex::default() };
    handle.clone().replying_into(Arc::new(room)).receive(call).await
}

/// The refusal for a failed receive. It names the client's unread replies if they have left no room.
pub(crate) fn refusal(handle: &Handle, share: &Share, error: CallError) -> Refusal {
    let lacks_room = matches!(error, CallError::Overloaded { .. }) && !share.has_room();
    if lacks_room { Refusal::unread_answers() } else { refused::counted(handle, error) }
}
