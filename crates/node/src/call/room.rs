//! Whether the caller of a receive has room for the reply. Without room, a receive is not proposed, and leased bodies are not read.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::Receive;

/// How often a room that is full is checked again. Any reply to its client or to another may free it, so nothing announces that.
pub(crate) const ROOM_EVERY: Duration = Duration::from_millis(20);

/// The longest that a call waits for room beyond its own wait. A client that reads its replies makes some in that time.
pub const ROOM_GRACE: Duration = Duration::from_secs(5);

/// The room for the reply to one receive. Its methods must not block.
pub trait ReplyRoom: Debug + Send + Sync {
    /// Whether the caller's unread replies leave room for one of this size.
    fn fits(&self, bytes: usize) -> bool;

    /// How long after its arrival the receive still waits for room.
    fn patience(&self) -> Duration;

    /// Counts the reply until this is dropped. The node calls it as soon as it has the reply, also if nothing polls the receive then.
    fn fill(&self, bytes: usize);
}

pub(crate) type Room = Arc<dyn ReplyRoom>;

/// The bytes that must fit before a receive is proposed. Messages that are acked at once cannot be given back, whatever their size.
pub(crate) fn needed_for(receive: &Receive) -> usize {
    if receive.auto_ack { usize::MAX } else { 1 }
}

/// A room for replies of up to so many bytes. A large reply fills it.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct TestRoom(pub(crate) parking_lot::Mutex<usize>);

#[cfg(test)]
impl TestRoom {
    pub(crate) fn with(bytes: usize) -> Arc<Self> {
        Arc::new(Self(bytes.into()))
    }
}

#[cfg(test)]
impl ReplyRoom for TestRoom {
    fn fits(&self, bytes: usize) -> bool {
        bytes <= *self.0.lock()
    }

    fn patience(&self) -> Duration {
        ROOM_GRACE
    }

    fn fill(&self, bytes: usize) {
        let mut left = self.0.lock();
        *left = if bytes >= ticketrail_core::limits::SMALL_ANSWER_BYTES { 0 } else { *left };
    }
}
