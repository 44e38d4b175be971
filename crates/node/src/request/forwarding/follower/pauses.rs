//! Finds the forwarded polls whose clients lack room at this follower, so that the leader can pause them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use prost::Message as _;
use ticketrail_proto::raft::{self as pb, forward_reply::Outcome};

use crate::call::room::{ReplyRoom, Room};
use crate::request::forwarding::wire;
use crate::request::receive::NoRoom;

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
        self.paused.no_reserve.extend(lacks_room.then_some(call));
        lacks_room
    }

    /// Counts the answer to a call against its room, if it has one. Returns whether there is a change to send.
    pub(super) fn answered(&mut self, call: u64, outcome: &mut Outcome) -> bool {
        let Some(room) = self.rooms.remove(&call).and_then(|room| room.upgrade()) else { return false };
        if let Some(no_room) = past_pause(outcome, &room) {
            *outcome = wire::of_no_room(no_room);
        }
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
                paused.no_reserve.extend((!room.has_reserve()).then_some(*call));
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

/// The leases that a leader of 0.3.0 has sent although they do not fit. It would go on sending them. Steps of sagas may use the reserve.
fn past_pause(outcome: &Outcome, room: &Room) -> Option<NoRoom> {
    let Outcome::Polled(pb::Polled { honours_pauses: false, messages, .. }) = outcome else { return None };
    // Messages that were acked have no token.
    if messages.first()?.token.is_empty() || room.fits(messages.iter().map(pb::PolledMessage::encoded_len).sum()) {
        return None;
    }
    let is_kept = messages.iter().any(|message| message.saga.is_some()) && room.has_reserve();
    (!is_kept).then(|| NoRoom::Leased(messages.iter().map(|message| wire::token_of(&message.token)).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::room::TestRoom;
    use crate::request::forwarding::room::FollowerRoom;

    #[test]
    fn without_a_reserve_steps_are_paused_or_else_dropped() {
        let saga = Some(Default::default());
        let step =
            pb::PolledMessage { token: "token".into(), content: vec![0; 200].into(), saga, ..Default::default() };
        for honours_pauses in [false, true] {
            let outcome =
                Outcome::Polled(pb::Polled { honours_pauses, messages: vec![step.clone()], ..Default::default() });
            let is_dropped = |room: Room| past_pause(&outcome, &room).is_some();
            assert_eq!([0, 100].map(|bytes| is_dropped(TestRoom::with(bytes))), [!honours_pauses, false]);
        }
        for bytes in [0, 100] {
            let (mut pauses, room, at_leader): (_, Room, Arc<FollowerRoom>) =
                (Pauses::default(), TestRoom::with(bytes), Arc::default());
            pauses.watch(1, &room);
            assert!(pauses.starts_small(1));
            at_leader.keep_small(1);
            assert!(!at_leader.of_poll(1, room.patience()).has_reserve());
            pauses.check();
            at_leader.pause(pauses.take_change().expect("a pause"));
            assert_eq!(at_leader.of_poll(1, room.patience()).has_reserve(), bytes > 0);
        }
    }

    #[test]
    fn only_leased_bodies_from_an_older_leader_are_dropped_if_they_do_not_fit() {
        let is_dropped = |honours_pauses, token: &'static str, bytes| {
            let message =
                pb::PolledMessage { token: token.into(), content: vec![0; bytes].into(), ..Default::default() };
            let mut outcome =
                Outcome::Polled(pb::Polled { honours_pauses, messages: vec![message], ..Default::default() });
            let (mut pauses, room): (_, Room) = (Pauses::default(), TestRoom::with(100));
            pauses.watch(1, &room);
            pauses.answered(1, &mut outcome);
            outcome == wire::of_no_room(NoRoom::Leased(vec![token.into()]))
        };
        assert!(is_dropped(false, "token", 200));
        for (honours_pauses, token, bytes) in [(true, "token", 200), (false, "", 200), (false, "token", 50)] {
            assert!(!is_dropped(honours_pauses, token, bytes));
        }
    }
}
