//! Finds the forwarded auto-ack polls whose clients have no room at this follower, so that the leader can pause them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use crate::call::room::{ReplyRoom, Room};

/// After so many bytes of acked messages, all rooms are checked.
const CHECK_BYTES: usize = 1 << 20;

/// The auto-ack polls of one stream.
#[derive(Default)]
pub(super) struct Pauses {
    /// Weak, because a room counts its reply for as long as it lives.
    rooms: BTreeMap<u64, Weak<dyn ReplyRoom>>,
    paused: Vec<u64>,
    /// Whether `paused` has changed since it was last sent.
    is_unsent: bool,
    unchecked_bytes: usize,
}

impl Pauses {
    pub(super) fn watch(&mut self, call: u64, room: &Room) {
        self.rooms.insert(call, Arc::downgrade(room));
    }

    /// Counts the answer to a call against its room, if it has one. Returns whether there is a change to send.
    pub(super) fn answered(&mut self, call: u64, bytes: impl FnOnce() -> usize) -> bool {
        let Some(room) = self.rooms.remove(&call).and_then(|room| room.upgrade()) else { return false };
        let bytes = bytes();
        room.fill(bytes);
        self.unchecked_bytes += bytes;
        self.unchecked_bytes >= CHECK_BYTES && self.check()
    }

    /// Checks all rooms. Returns whether there is a change to send.
    pub(super) fn check(&mut self) -> bool {
        let mut paused = Vec::new();
        self.rooms.retain(|call, room| {
            let room = room.upgrade();
            paused.extend(room.as_ref().filter(|room| room.is_full()).map(|_| *call));
            room.is_some()
        });
        self.is_unsent |= paused != self.paused;
        (self.paused, self.unchecked_bytes) = (paused, 0);
        self.is_unsent
    }

    pub(super) fn any(&self) -> bool {
        !self.paused.is_empty()
    }

    /// The paused polls, if the leader does not know them yet.
    pub(super) fn take_change(&mut self) -> Option<Vec<u64>> {
        std::mem::take(&mut self.is_unsent).then(|| self.paused.clone())
    }
}
