//! One attempt at a call, at this node or at the leader: what it means for the whole call, and where the next attempt
//! goes.

use std::time::Duration;

use ticketrail_core::Rejection;
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout_at};

use crate::call::{CallError, Unavailable};
use crate::leader::proposal_queue::RequestOutcome;
use crate::raft::consensus::{RaftStatus, Role};
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// The first pause before another attempt. Each pause is twice as long as the one before it.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// The longest pause before another attempt.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// Waits until the watched value meets the condition. When the sender is gone, the node is stopping: then this waits
/// for ever, and ends with its task.
pub(crate) async fn until<T>(watched: &mut watch::Receiver<T>, is_so: impl FnMut(&T) -> bool) {
    if watched.wait_for(is_so).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// How one attempt ended.
#[derive(Debug)]
pub(crate) enum Attempt<T> {
    /// The request took effect, and this is its answer.
    Done(T),
    /// The request was rejected by the rules of the queue. Nothing happened.
    Rejected(Rejection),
    /// Nothing happened, because the node that was asked does not lead. Holds the leader's Raft id, if that node knows
    /// it.
    Elsewhere(Option<u64>),
    /// The request may have taken effect, or may still do so. It is worth another attempt, marked as a repeat.
    InDoubt,
    /// The attempt failed, and another one would not help. The error describes this attempt only: an earlier one may
    /// have had an effect.
    Failed(CallError),
}

impl<T> Attempt<T> {
    /// The attempt that ended with this outcome.
    pub(crate) fn of(resolution: RequestOutcome, done: impl FnOnce(ticketrail_core::Reply, u64) -> T) -> Self {
        match resolution {
            RequestOutcome::Replied { reply, term } => Self::Done(done(reply, term)),
            RequestOutcome::Rejected(rejection) => Self::Rejected(rejection),
            RequestOutcome::Unavailable(Unavailable::NotLeader { leader }) => Self::Elsewhere(leader),
            RequestOutcome::Unavailable(Unavailable::NoQuorum) => Self::Elsewhere(None),
            RequestOutcome::Unavailable(why @ (Unavailable::Draining | Unavailable::NotFinalized { .. })) => {
                Self::Failed(CallError::Unavailable(why))
            }
            RequestOutcome::Unknown => Self::InDoubt,
        }
    }

    pub(crate) fn map<U>(self, done: impl FnOnce(T) -> Attempt<U>) -> Attempt<U> {
        match self {
            Self::Done(answer) => done(answer),
            Self::Rejected(rejection) => Attempt::Rejected(rejection),
            Self::Elsewhere(leader) => Attempt::Elsewhere(leader),
            Self::InDoubt => Attempt::InDoubt,
            Self::Failed(error) => Attempt::Failed(error),
        }
    }
}

/// Where to make an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// At this node: it leads, or no leader is known and the call waits here for one.
    Local,
    /// At the node with this Raft id, which leads.
    Remote(u64),
    /// Nowhere, because this node has stopped.
    Stopped,
}

impl Shared {
    /// Where to make an attempt now.
    pub(crate) fn target(&self) -> Target {
        self.place_of(*self.raft_status.borrow())
    }

    fn place_of(&self, raft_status: RaftStatus) -> Target {
        match (raft_status.role, raft_status.leader) {
            (Role::Stopped, _) => Target::Stopped,
            (Role::Follower | Role::Learner, Some(leader)) if leader != self.config.node_id => Target::Remote(leader),
            (Role::Follower | Role::Learner | Role::Candidate | Role::Leader, _) => Target::Local,
        }
    }

    /// Waits until a node other than `leader` is known to lead. What this node already knew when the attempt began,
    /// `seen`, does not count.
    pub(crate) async fn superseded(&self, leader: u64, seen: RaftStatus) {
        let mut raft_status = self.raft_status.clone();
        let newer = |now: &RaftStatus| {
            let known = now.leader.is_some_and(|now| now != leader) || now.role == Role::Stopped;
            known && (now.leader, now.term) != (seen.leader, seen.term)
        };
        until(&mut raft_status, newer).await;
    }

    /// What the error of one attempt means for the whole call. With `repeat`, an earlier attempt may have had an
    /// effect.
    pub(crate) fn final_error(&self, error: CallError, repeat: bool) -> CallError {
        match error {
            CallError::Unavailable(_) | CallError::DiskLow | CallError::Overloaded { .. } if repeat => self.unknown(),
            CallError::Unavailable(_)
            | CallError::DiskLow
            | CallError::Overloaded { .. }
            | CallError::Rejected(_)
            | CallError::Unknown
            | CallError::Denied(_)
            | CallError::OverQuota(_)
            | CallError::Broken(_) => error,
        }
    }

    /// The error when the time is up and no leader could answer.
    pub(crate) fn no_leader(&self, repeat: bool) -> CallError {
        self.final_error(CallError::Unavailable(Unavailable::NoQuorum), repeat)
    }
}

/// Decides where each attempt of one call goes.
pub(crate) struct Route<'s> {
    shared: &'s Shared,
    /// The leader that the last node named.
    hint: Option<u64>,
    /// Whether the last attempt followed such a hint. The next hint is then not followed at once, so that a call does
    /// not bounce between nodes without a pause.
    followed: bool,
    pause: Duration,
    /// What this node knew of the leader when the last attempt began.
    seen: RaftStatus,
}

impl<'s> Route<'s> {
    pub(crate) fn new(shared: &'s Shared) -> Self {
        let seen = *shared.raft_status.borrow();
        Self { shared, hint: None, followed: false, pause: FIRST_PAUSE, seen }
    }

    /// Where to make the next attempt.
    pub(crate) fn target(&mut self) -> Target {
        self.seen = *self.shared.raft_status.borrow();
        let hint = self.hint.take();
        match (hint, self.shared.place_of(self.seen)) {
            (Some(leader), Target::Local | Target::Remote(_)) if self.seen.role != Role::Leader => {
                Target::Remote(leader)
            }
            (_, place) => place,
        }
    }

    /// What this node knew of the leader when the attempt began.
    pub(crate) fn seen(&self) -> RaftStatus {
        self.seen
    }

    /// Prepares the next attempt after a node that does not lead: follows its hint, or waits a little, at most until
    /// `deadline`.
    pub(crate) async fn elsewhere(&mut self, hint: Option<u64>, deadline: Instant) {
        let hint = hint.filter(|leader| *leader != self.shared.config.node_id);
        if !self.followed && hint.is_some() {
            self.hint = hint;
            self.followed = true;
            return;
        }
        self.wait(deadline).await;
    }

    /// Waits for news of the leader since the last attempt began. The wait ends after a pause, and at `deadline` at the
    /// latest.
    pub(crate) async fn wait(&mut self, deadline: Instant) {
        self.followed = false;
        let until = (self.shared.config.clock.now() + self.pause).min(deadline);
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        let mut raft_status = self.shared.raft_status.clone();
        let seen = self.seen;
        let ended = timeout_at(until, raft_status.wait_for(|now| *now != seen)).await.is_ok_and(|told| told.is_err());
        if ended {
            // Raft has stopped: no news will come.
            sleep_until(until).await;
        }
    }
}
