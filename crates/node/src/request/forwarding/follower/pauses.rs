//! Finds the forwarded polls whose clients lack room at this follower, so that the leader can pause them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ticketrail_proto::raft as pb;

use crate::call::room::{ReplyRoom, Room};

/// All rooms are checked after so many bytes of messages, and so many more for each room, since a check then takes longer.
const CHECK_BYTES: usize = 1 << 20;
const CHECK_BYTES_EACH: usize = 128;

/// The polls of one stream.
#[derive(Default)]
pub(super) struct Pauses {
    /// Weak, because a room counts its reply for as long as it lives.
    rooms: BTreeMap<u64, Weak<dyn ReplyRoom>>,
    paused: pb::Pause,
    /// Whether `paused` has changed since it was last sent.
    is_unsent: bool,
    unchecked_bytes: usize,
}

impl Pauses {
    pub(super) fn watch(&mut self, call: u64, room: &Room) {
        self.rooms.insert(call, Arc::downgrade(room));
    }

    /// Whether a poll that is sent now must say that its client lacks room. The leader may answer it before the next check.
    pub(super) fn starts_small(&mut self, call: u64) -> bool {
        let lacks_room = self.rooms.get(&call).and_then(Weak::upgrade).is_some_and(|room| !room.fits(usize::MAX));
        self.paused.small_only.extend(lacks_room.then_some(call));
        lacks_room
    }

    /// Counts the answer to a call against its room, if it has one. Returns whether there is a change to send.
    pub(super) fn answered(&mut self, call: u64, bytes: impl FnOnce() -> usize) -> bool {
        let Some(room) = self.rooms.remove(&call).and_then(|room| room.upgrade()) else { return false };
        let bytes = bytes();
        room.fill(bytes);
        self.unchecked_bytes += bytes;
        self.unchecked_bytes >= CHECK_BYTES + CHECK_BYTES_EACH * self.rooms.len() && self.check()
    }

    /// Checks all rooms. Returns whether there is a change to send.
    pub(super) fn check(&mut self) -> bool {
        let mut paused = pb::Pause::default();
        self.rooms.retain(|call, room| {
            let Some(room) = room.upgrade() else { return false };
            if !room.fits(usize::MAX) {
                if room.fits(1) { &mut paused.small_only } else { &mut paused.calls }.push(*call);
            }
            true
        });
        self.is_unsent |= paused != self.paused;
        (self.paused, self.unchecked_bytes) = (paused, 0);
        self.is_unsent
    }

    pub(super) fn any(&self) -> bool {
        self.paused != pb::Pause::default()
    }

    /// The paused polls, if the leader does not know them yet.
    pub(super) fn take_change(&mut self) -> Option<pb::Pause> {
        std::mem::take(&mut self.is_unsent).then(|| self.paused.clone())
    }
}
