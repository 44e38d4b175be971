//! Whether the caller of a receive has room for the reply. Without room, a receive is not proposed, and leased bodies are not kept.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::Receive;
use ticketrail_core::limits::SMALL_ANSWER_BYTES;

use super::CallError;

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

/// Why a receive into a [`ReplyRoom`] has no answer.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ReceiveError {
    /// Says whether anything happened.
    pub error: CallError,
    /// Whether it was refused because its reply did not fit in time.
    pub lacks_room: bool,
}

impl From<CallError> for ReceiveError {
    fn from(error: CallError) -> Self {
        Self { error, lacks_room: false }
    }
}

/// Makes a receive ask for a small reply if no large one fits. Its request id keeps its fingerprint, so a repeat still matches.
pub(crate) fn shrink(receive: &mut Receive, room: Option<&Room>) {
    let small = SMALL_ANSWER_BYTES as u64;
    if !(1..small).contains(&receive.max_bytes) && room.is_some_and(|room| !room.fits(usize::MAX)) {
        receive.max_bytes = small;
    }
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
        ROOM_GRACE * 3
    }

    fn fill(&self, bytes: usize) {
        let mut left = self.0.lock();
        *left = if bytes >= SMALL_ANSWER_BYTES { 0 } else { *left };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receive_shrinks_to_its_room_and_never_grows() {
        let max_bytes = |room: Room| {
            [0, 9, 1 << 20].map(|max_bytes| {
                let mut receive = Receive { max_bytes, ..Receive::default() };
                shrink(&mut receive, Some(&room));
                receive.max_bytes
            })
        };
        assert_eq!(max_bytes(TestRoom::with(64 << 10)), [64 << 10, 9, 64 << 10]);
        assert_eq!(max_bytes(TestRoom::with(usize::MAX)), [0, 9, 1 << 20]);
    }
}
