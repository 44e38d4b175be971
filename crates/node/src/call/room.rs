//! Whether the caller of a receive has room for the reply. Messages that are acked as they are received cannot be given back.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

/// How often a room that is full is checked again. Any reply to its client or to another may free it, so nothing announces that.
pub(crate) const ROOM_EVERY: Duration = Duration::from_millis(20);

/// The longest that a call waits for room beyond its own wait. A client that reads its replies makes some in that time.
pub const ROOM_GRACE: Duration = Duration::from_secs(5);

/// The room for the reply to one receive. Its methods must not block.
pub trait ReplyRoom: Debug + Send + Sync {
    /// Whether the caller has too many unread replies for another.
    fn is_full(&self) -> bool;

    /// How long after its arrival the receive still waits for room.
    fn patience(&self) -> Duration;

    /// Counts the reply until this is dropped. The node calls it as soon as it has the reply, also if nothing polls the receive then.
    fn fill(&self, bytes: usize);
}

pub(crate) type Room = Arc<dyn ReplyRoom>;

/// A room with so many bytes left.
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
    fn is_full(&self) -> bool {
        *self.0.lock() == 0
    }

    fn patience(&self) -> Duration {
        ROOM_GRACE
    }

    fn fill(&self, bytes: usize) {
        let mut left = self.0.lock();
        *left = left.saturating_sub(bytes);
    }
}
