//! Why no worker gets a message. It is worked out for each query, and never stored.

use crate::fault::Fault;
use crate::ids::MessageId;
use crate::keys;
use crate::query::answer::id_of;
use crate::query::{DeliveryLimit, LimitKind, MessageState};
use crate::queue::key::info::{self, KeyHold};
use crate::queue::message::{self, StoredMessage};
use crate::queue::pause_and_close::Pause;
use crate::queue::{group, limit};
use crate::state::Txn;

/// Why no worker gets a message that waits for nothing of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeldBy {
    /// Its queue is paused.
    Pause(Pause),
    /// The breaker of a dependency is not closed, or a limit on delivery is reached.
    Limit(DeliveryLimit),
    /// Its key is paused, or has reached a limit.
    Key(KeyHold),
    /// The first message of its group is not finished. `None`: that was dead-lettered, and the group waits until it is
    /// gone, or is about to follow it.
    Group(Option<MessageId>),
}

/// What holds the key of a message, if the message is ready.
pub(crate) fn key_hold(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<Option<KeyHold>, Fault> {
    let name = found.key().filter(|_| found.status == MessageState::Ready);
    name.map_or(Ok(None), |name| info::hold(txn, found.place.queue, name))
}

/// Why no worker gets this message. `None`: a worker has it, it waits for its time, or the next worker gets it in its
/// turn.
pub(crate) fn held_by(txn: &mut Txn<'_>, found: &StoredMessage) -> Result<Option<HeldBy>, Fault> {
    let queue = found.place.queue;
    match found.status {
        MessageState::Ready => {
            if let Some(pause) = &txn.existing_queue(queue)?.config.pause {
                return Ok(Some(HeldBy::Pause(pause.clone())));
            }
            if let Some(hold) = key_hold(txn, found)? {
                return Ok(Some(HeldBy::Key(hold)));
            }
            let reached =
                limit::all(txn, queue)?.into_iter().filter(|limit| limit.free == 0 && limit.kind != LimitKind::Keys);
            // A breaker says more than a limit that it makes superfluous.
            let first = reached.min_by_key(|limit| match limit.kind {
                LimitKind::Breaker => 0,
                LimitKind::Leases => 1,
                LimitKind::Rate | LimitKind::Keys => 2,
            });
            Ok(first.map(HeldBy::Limit))
        }
        MessageState::Blocked => {
            let group = &found.message.group;
            let head = group::stored(txn, queue, group)?.and_then(|record| record.head);
            let head = head.map(|head| message::place(&head, &keys::group(queue, group))).transpose()?;
            let head = head.map(|head| message::find_at(txn, head)).transpose()?.flatten();
            Ok(Some(HeldBy::Group(head.map(|head| id_of(head.place, &head.message)).transpose()?)))
        }
        MessageState::Delayed | MessageState::Leased => Ok(None),
    }
}
