//! Receives that ack at once. Their messages cannot be released if the reply finds no room, so the leader proposes them only while their
//! client has some.

use std::sync::Arc;

use ticketrail_node::Handle;
use ticketrail_node::call::{CallError, Deliveries, ReceiveCall};
use tokio::task::JoinSet;

use crate::refused;
use crate::status::Refusal;
use crate::transport::Share;

/// Receives for the client of `share`.
pub(crate) async fn receive(handle: &Handle, share: &Share, call: ReceiveCall) -> Result<Deliveries, CallError> {
    if !call.receive.auto_ack {
        return handle.receive(call).await;
    }
    let (asked, share) = (share.clone(), share.clone());
    let handle = handle.clone().taking_while(Arc::new(move || asked.has_room()));
    // In a task, so that the messages also count while their stream is not polled. The task ends if the call is dropped.
    let mut task = JoinSet::from_iter([async move {
        let found = handle.receive(call).await?;
        let bytes: u64 = found.deliveries.iter().map(|delivery| delivery.content.size()).sum();
        Ok((found, share.hold_anyway(usize::try_from(bytes).unwrap_or_default())))
    }]);
    let Some(Ok(taken)) = task.join_next().await else { return Err(CallError::Unknown) };
    // From here on, the caller counts the reply.
    taken.map(|(found, _held)| found)
}

/// The refusal for a failed receive. It names the client's unread replies if they have left no room.
pub(crate) fn refusal(handle: &Handle, share: &Share, error: CallError) -> Refusal {
    let lacks_room = matches!(error, CallError::Overloaded { .. }) && !share.has_room();
    if lacks_room { Refusal::unread_answers() } else { refused::counted(handle, error) }
}
