//! Finds the forwarded polls whose clients lack room at this follower, so that the leader can pause them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ticketrail_proto::raft::{self as pb, forward_reply::Outcome};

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
    pub(super) fn answered(&mut self, call: u64, outcome: &Outcome) -> bool {
        let Some(room) = self.rooms.remove(&call).and_then(|room| room.upgrade()) else { return false };
        let bytes = outcome.encoded_len();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::room::TestRoom;
    use crate::request::forwarding::room::FollowerRoom;

    #[test]
    fn a_poll_without_room_starts_small_and_is_paused_at_the_next_check() {
        for bytes in [0, 100] {
            let (mut pauses, room, at_leader): (_, Room, Arc<FollowerRoom>) =
                (Pauses::default(), TestRoom::with(bytes), Arc::default());
            let fits = || [1, usize::MAX].map(|size| at_leader.of_poll(1, room.patience()).fits(size));
            pauses.watch(1, &room);
            assert!(pauses.starts_small(1));
            at_leader.keep_small(1);
            assert_eq!(fits(), [true, false]);
            pauses.check();
            if let Some(pause) = pauses.take_change() {
                at_leader.pause(pause);
            }
            assert_eq!(fits(), [bytes > 0, false]);
        }
    }
}
