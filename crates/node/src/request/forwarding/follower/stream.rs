//! One stream to a leader: the calls that wait to be sent on it, and those that wait for their answer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_proto::raft::{self as pb, forward_reply::Outcome, forward_request::What};
use tokio::sync::{Notify, oneshot};

use super::pauses::Pauses;
use super::{ForwardLimits, Room};
use crate::leader::lease_release::{LeaseReleases, Repeats};
use crate::request::attempt::Attempt;
use crate::request::forwarding::wire;
use crate::system::clock::Instant;

/// A stream to a leader.
pub(super) struct LeaderStream {
    pub(super) leader: u64,
    inner: Mutex<StreamState>,
    filled: Notify,
    releases: Arc<LeaseReleases>,
}

struct StreamState {
    open: bool,
    /// Messages that the transport has not taken yet. Each call has at most two: the call itself, and its cancellation.
    out: VecDeque<(u64, What)>,
    calls: BTreeMap<u64, UnansweredCall>,
    pauses: Pauses,
    last: u64,
    /// Since when there has always been at least one call without an answer.
    busy_since: Instant,
}

/// A call without an answer.
struct UnansweredCall {
    sent: bool,
    owner: Owner,
    repeats: Repeats,
    _room: Room,
}

/// Who gets the answer to a call.
enum Owner {
    /// The attempt that made the call.
    Waiting(oneshot::Sender<CallAnswer>),
    /// The caller has disconnected. Leases that the call is granted are released.
    Gone,
    /// Another attempt has followed at another leader. Leases that this call is granted belong to that attempt.
    Moved,
}

/// What an attempt learns about its call.
#[derive(Debug)]
pub(super) enum CallAnswer {
    Answer(Outcome),
    /// The call was never sent.
    Unsent,
}

impl LeaderStream {
    pub(super) fn new(leader: u64, releases: Arc<LeaseReleases>, now: Instant) -> Self {
        let (out, calls, pauses) = Default::default();
        let inner = StreamState { open: true, out, calls, pauses, last: 0, busy_since: now };
        Self { leader, inner: Mutex::new(inner), filled: Notify::new(), releases }
    }

    /// Queues a call on the stream. Returns `None` if the stream is closed.
    pub(super) fn ask(
        self: &Arc<Self>,
        what: What,
        room: Room,
        bound: &ForwardLimits,
        now: Instant,
    ) -> Option<ForwardedCall> {
        let mut inner = self.inner.lock();
        if !inner.open {
            return None;
        }
        if inner.calls.is_empty() {
            inner.busy_since = now;
        }
        inner.last += 1;
        let call = inner.last;
        let (owner, answer) = oneshot::channel();
        inner.calls.insert(
            call,
            UnansweredCall { sent: false, owner: Owner::Waiting(owner), repeats: bound.repeats, _room: room },
        );
        if let Some((reply_room, _)) = &bound.reply_room {
            inner.pauses.watch(call, reply_room);
        }
        inner.out.push_back((call, what));
        drop(inner);
        self.filled.notify_one();
        Some(ForwardedCall { line: self.clone(), call, answer, repeats: bound.repeats })
    }

    /// The next message to send. `None`: the stream is closed.
    pub(super) async fn next(&self) -> Option<(u64, What)> {
        loop {
            {
                let mut inner = self.inner.lock();
                if !inner.open {
                    return None;
                }
                if let Some(pause) = inner.pauses.take_change() {
                    return Some((0, What::Pause(pause)));
                }
                while let Some((call, mut what)) = inner.out.pop_front() {
                    // A call that was withdrawn in time is skipped.
                    if let Some(out) = inner.calls.get_mut(&call) {
                        out.sent = true;
                        if let What::Poll(poll) = &mut what {
                            poll.small_only = inner.pauses.starts_small(call);
                        }
                        return Some((call, what));
                    }
                }
            }
            self.filled.notified().await;
        }
    }

    /// Withdraws a call that the transport has not taken yet. Returns false if the leader may have it.
    pub(super) fn withdraw(&self, call: u64) -> bool {
        let mut inner = self.inner.lock();
        let unsent = inner.calls.get(&call).is_some_and(|out| !out.sent);
        if unsent {
            inner.calls.remove(&call);
        }
        unsent
    }

    /// Notes that no attempt waits for this call any more. Returns false if the call already has its answer.
    fn leave(&self, call: u64, owner: Owner) -> bool {
        let mut inner = self.inner.lock();
        let Some(out) = inner.calls.get_mut(&call) else { return false };
        let gone = matches!(owner, Owner::Gone) && matches!(out.owner, Owner::Waiting(_));
        let unsent = !out.sent;
        out.owner = owner;
        if unsent {
            inner.calls.remove(&call);
        } else if gone {
            inner.out.push_back((call, What::Cancel(pb::Cancel {})));
            drop(inner);
            self.filled.notify_one();
        }
        true
    }

    pub(super) fn has_paused(&self) -> bool {
        self.inner.lock().pauses.any()
    }

    /// Tells the leader if other polls than before lack room.
    pub(super) fn check_rooms(&self) {
        if self.inner.lock().pauses.check() {
            self.filled.notify_one();
        }
    }

    /// Passes an answer of the leader on to its attempt.
    pub(super) fn told(&self, call: u64, outcome: Outcome) {
        if self.inner.lock().pauses.answered(call, &outcome) {
            self.filled.notify_one();
        }
        // The call counts as in flight until its leases are handed on, because a shutdown waits for both.
        let Some(UnansweredCall { owner, repeats, _room, .. }) = self.inner.lock().calls.remove(&call) else { return };
        let unread = match owner {
            Owner::Waiting(owner) => match owner.send(CallAnswer::Answer(outcome)) {
                Err(CallAnswer::Answer(outcome)) => outcome,
                Ok(()) | Err(CallAnswer::Unsent) => return,
            },
            Owner::Gone => outcome,
            Owner::Moved => return,
        };
        give_back(&self.releases, unread, repeats);
    }

    /// Closes the stream. The outcome of every call that was sent is then unknown.
    pub(super) fn cut(&self) {
        let mut inner = self.inner.lock();
        inner.open = false;
        inner.out.clear();
        let calls = std::mem::take(&mut inner.calls);
        drop(inner);
        self.filled.notify_one();
        for out in calls.into_values() {
            match out.owner {
                Owner::Waiting(owner) if !out.sent => {
                    // This fails if the attempt has ended. Then no answer is needed.
                    let _ = owner.send(CallAnswer::Unsent);
                }
                Owner::Waiting(_) | Owner::Gone | Owner::Moved => {}
            }
        }
    }

    /// Since when there has always been at least one call without an answer. `None`: there is none now.
    pub(super) fn busy_since(&self) -> Option<Instant> {
        let inner = self.inner.lock();
        (!inner.calls.is_empty()).then_some(inner.busy_since)
    }
}

/// A call on a stream. Dropping it cancels the call at the leader.
pub(super) struct ForwardedCall {
    line: Arc<LeaderStream>,
    repeats: Repeats,
    pub(super) call: u64,
    pub(super) answer: oneshot::Receiver<CallAnswer>,
}

impl ForwardedCall {
    /// Leaves this call for another attempt at another leader. Leases that it may still be granted belong to that
    /// attempt. If the answer has already come, this returns it.
    pub(super) async fn moved(&mut self) -> Attempt<Outcome> {
        if self.line.withdraw(self.call) {
            Attempt::Elsewhere(None)
        } else if self.line.leave(self.call, Owner::Moved) {
            Attempt::InDoubt
        } else {
            // The answer is arriving now, or the stream is closed.
            attempt((&mut self.answer).await)
        }
    }
}

impl Drop for ForwardedCall {
    fn drop(&mut self) {
        self.answer.close();
        if let Ok(CallAnswer::Answer(unread)) = self.answer.try_recv() {
            give_back(&self.line.releases, unread, self.repeats);
        } else if !self.line.is_moved(self.call) {
            self.line.leave(self.call, Owner::Gone);
        }
    }
}

impl LeaderStream {
    fn is_moved(&self, call: u64) -> bool {
        self.inner.lock().calls.get(&call).is_some_and(|out| matches!(out.owner, Owner::Moved))
    }
}

/// Releases the leases in an answer that no attempt reads.
fn give_back(releases: &LeaseReleases, unread: Outcome, repeats: Repeats) {
    let tokens = match (unread, repeats) {
        // These were kept for a repeat.
        (Outcome::Refused(pb::Refused { no_room: Some(kept), .. }), Repeats::Over) => kept.tokens,
        (unread, _) => wire::tokens(unread),
    };
    releases.give_back_unseen(tokens, repeats);
}

pub(super) fn attempt(told: Result<CallAnswer, oneshot::error::RecvError>) -> Attempt<Outcome> {
    match told {
        Ok(CallAnswer::Answer(outcome)) => Attempt::Done(outcome),
        Ok(CallAnswer::Unsent) => Attempt::Elsewhere(None),
        Err(_) => Attempt::InDoubt,
    }
}
