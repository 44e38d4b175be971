//! Requests that have an id.

use ticketrail_core::Reply;
use ticketrail_core::RequestId;
use ticketrail_core::command::{Command, OpenSession};
use ticketrail_core::reply::{Answered, Handle, LimitReached, Received, Rejection, RequestIdOld, SessionOpened};
use ticketrail_history::format::Rid;
use ticketrail_history::rules::sessions::{Admission, Numbered, Refused, fingerprint};

use super::{Answer, Model, invalid, took_effect};

fn rejection(refused: Refused) -> Rejection {
    match refused {
        Refused::Invalid(field) => invalid(field),
        Refused::Expired => Rejection::SessionExpired(Default::default()),
        Refused::Exists => Rejection::SessionExists(Default::default()),
        Refused::Full(limit) => Rejection::SessionsFull(LimitReached { limit }),
        Refused::Old(seen_below) => Rejection::RequestIdOld(RequestIdOld { seen_below }),
        Refused::Reused => Rejection::RequestIdReused(Default::default()),
        Refused::Window(limit) => Rejection::SessionWindow(LimitReached { limit }),
    }
}

impl Model {
    pub(super) fn open_session(&mut self, open: &OpenSession) -> Answer {
        let opened = self.sessions.open(open.renew, open.session, open.share, self.index, self.clock.lease);
        opened.map(|session| Answered::SessionOpened(SessionOpened { session })).map_err(rejection)
    }

    /// A request by its session and number, or by 16 bytes of its own.
    pub(super) fn numbered(
        &mut self,
        id: RequestId,
        ordinal: u32,
        command: &Command,
        heard: Option<&Answered>,
    ) -> Result<Result<Reply, Rejection>, String> {
        let is_free = id.session == 0 && id.seq == 0;
        let rid = if is_free { Rid::token(id.token_high, id.token_low) } else { Rid::of(id.session, id.seq) };
        if is_free {
            self.tokens.insert((id.token_high, id.token_low));
        }
        let command_hash = fingerprint(&format!("{command:?}"));
        let request = Numbered { rid, seen_below: id.seen_below, command: command_hash, index: self.index };
        let now = self.clock.lease;
        match self.sessions.admit(&request, now) {
            Admission::New => {}
            Admission::Refused(refused) => return Ok(Err(rejection(refused))),
            Admission::Replay(first) => {
                self.sessions.remember(&request, None, now);
                return Ok(Ok(self.still_held(self.still_leased(Reply { replayed: true, ..first }))));
            }
        }
        let answered = match self.command(command, heard)? {
            Ok(answered) => answered,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let reply = self.reply(ordinal, answered);
        let has_effect = reply.answered.as_ref().is_some_and(took_effect);
        self.sessions.remember(&request, has_effect.then(|| reply.clone()), now);
        Ok(Ok(reply))
    }

    /// A repeated receive gives back the handles whose lease is still live, with its deadline as it is now.
    fn still_leased(&self, mut reply: Reply) -> Reply {
        if let Some(Answered::Received(Received { handles, taken, .. })) = &mut reply.answered {
            // Messages that were acked as they were received are not kept for a repeat.
            taken.clear();
            handles.retain_mut(|handle| match self.live_until(handle) {
                Some(deadline) => {
                    handle.deadline_ms = deadline;
                    true
                }
                None => false,
            });
        }
        reply
    }

    /// When the lease that a handle speaks of ends; `None` where it settles nothing any more.
    pub(crate) fn live_until(&self, handle: &Handle) -> Option<u64> {
        self.queues
            .iter()
            .filter(|queue| queue.id == Some(handle.place.queue))
            .filter_map(|queue| queue.message(handle.place.sequence))
            .filter_map(super::Message::lease)
            .find(|lease| lease.granted_index == handle.granted_index && self.clock.lease < lease.deadline)
            .map(|lease| lease.deadline)
    }
}
