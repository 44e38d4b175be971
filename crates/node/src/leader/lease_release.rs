//! Releases messages that were leased to a receiver which has disconnected. They are ready again at once, and no failure is
//! counted. Singletons are released in the same way.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::command::{Commit, Release, ReleaseSingleton, Settle, Verdict};
use ticketrail_core::reply::{Handle, SingletonLease};
use ticketrail_core::{Command, RequestId, limits};
use tokio::sync::Notify;

use crate::leader::in_flight::InFlight;
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, ReplyReceiver};
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;

/// Tokens, and singletons, that may wait to be released through the leader. Leases beyond that are left to expire.
const WAITING: usize = 100_000;

/// Whether another attempt of a receive may deliver the leases that this one could not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repeats {
    /// Its request id is known elsewhere. The leases that a repeat has got stay.
    Possible,
    /// Only this node could repeat it, and will not.
    Over,
}

impl Repeats {
    /// For a receive that has arrived with this request id.
    pub(crate) fn of(id: Option<RequestId>) -> Self {
        if id.is_some() { Self::Possible } else { Self::Over }
    }
}

/// Where leases are handed in to be released.
pub(crate) struct LeaseReleases {
    state: Arc<dyn AppliedState>,
    queue: Arc<ProposalQueue>,
    in_flight: Arc<InFlight>,
    broken: Arc<Broken>,
    /// Tokens of leases that another node granted. They are released through the leader.
    tokens: Mutex<Vec<(Bytes, Release)>>,
    singletons: Mutex<Vec<ReleaseSingleton>>,
    given: Notify,
    /// Whether the command that [`next`](Self::next) returned last is still in progress.
    is_returning: AtomicBool,
}

impl LeaseReleases {
    pub(crate) fn new(
        state: Arc<dyn AppliedState>,
        queue: Arc<ProposalQueue>,
        in_flight: Arc<InFlight>,
        broken: Arc<Broken>,
    ) -> Self {
        let (tokens, singletons) = (Mutex::default(), Mutex::default());
        Self {
            state,
            queue,
            in_flight,
            broken,
            tokens,
            singletons,
            given: Notify::new(),
            is_returning: AtomicBool::new(false),
        }
    }

    /// Proposes to release leases that this node granted to the request `id`. If the proposal is lost, the leases expire,
    /// which counts as a failure. A repeat of the request that has the leases, or is in flight, keeps them.
    pub(crate) fn release(&self, id: Option<RequestId>, handles: Vec<Handle>) -> Option<ReplyReceiver> {
        if handles.is_empty() {
            return None;
        }
        let awaits_repeat = id.is_some_and(|id| self.in_flight.has(&id));
        let deliveries = self.state.deliveries(handles.into()).unwrap_or_else(|fault| {
            self.broken.report(fault.to_string());
            Vec::new()
        });
        let tokens: Vec<Bytes> = deliveries.into_iter().map(|delivery| delivery.token).collect();
        if tokens.is_empty() {
            return None;
        }
        tracing::debug!(count = tokens.len(), "releases the leases of a receiver that has gone");
        let release = Release { unless_repeated: id.is_some(), unseen: true, awaits_repeat };
        let (pending, waiting) = PendingRequest::own(commit(tokens.into_iter().map(|token| (token, release))));
        self.queue.push_own(vec![pending]);
        Some(waiting)
    }

    /// Queues leases to be released soon. Their receiver may have seen them.
    pub(crate) fn give_back(&self, tokens: impl IntoIterator<Item = Bytes>) {
        self.push(tokens, Release::default());
    }

    /// The same for a reply that has certainly not arrived.
    pub(crate) fn give_back_unseen(&self, tokens: impl IntoIterator<Item = Bytes>, repeats: Repeats) {
        self.push(
            tokens,
            Release { unless_repeated: repeats == Repeats::Possible, unseen: true, awaits_repeat: false },
        );
    }

    /// Reports such a reply, and leaves its leases to a repeat.
    pub(crate) fn keep_for_repeat(&self, tokens: impl IntoIterator<Item = Bytes>) {
        self.push(tokens, Release { unless_repeated: true, unseen: true, awaits_repeat: true });
    }

    fn push(&self, tokens: impl IntoIterator<Item = Bytes>, release: Release) {
        let mut waiting = self.tokens.lock();
        let room = WAITING.saturating_sub(waiting.len());
        waiting.extend(tokens.into_iter().take(room).map(|token| (token, release)));
        let any = !waiting.is_empty();
        drop(waiting);
        if any {
            self.given.notify_one();
        }
    }

    /// Queues a singleton to be released soon. Its epoch keeps this from taking it from a later holder.
    pub(crate) fn give_back_singleton(&self, SingletonLease { singleton, epoch, .. }: SingletonLease) {
        let mut waiting = self.singletons.lock();
        if waiting.len() < WAITING {
            waiting.push(ReleaseSingleton { singleton: Some(singleton), epoch, ..ReleaseSingleton::default() });
        }
        drop(waiting);
        self.given.notify_one();
    }

    /// Whether leases wait to be released through the leader, or are being released.
    pub(crate) fn is_busy(&self) -> bool {
        let are_waiting = !self.tokens.lock().is_empty() || !self.singletons.lock().is_empty();
        are_waiting || self.is_returning.load(Ordering::SeqCst)
    }

    /// The next leases to release through the leader, as one command. Waits until there are some.
    pub(crate) async fn next(&self) -> Command {
        loop {
            self.is_returning.store(true, Ordering::SeqCst);
            if let Some(release) = self.singletons.lock().pop() {
                tracing::debug!(epoch = release.epoch, "has the singleton of a caller that has gone released");
                return Command::ReleaseSingleton(release);
            }
            let tokens: Vec<_> = {
                let mut waiting = self.tokens.lock();
                let many = waiting.len().min(limits::BATCH);
                waiting.drain(..many).collect()
            };
            if !tokens.is_empty() {
                tracing::debug!(count = tokens.len(), "has the leases of a receiver that has gone released");
                return commit(tokens);
            }
            self.is_returning.store(false, Ordering::SeqCst);
            self.given.notified().await;
        }
    }
}

fn commit(releases: impl IntoIterator<Item = (Bytes, Release)>) -> Command {
    let settle = |(token, release)| Settle { token, verdict: Some(Verdict::Release(release)), report: None };
    Command::Commit(Commit { settle: releases.into_iter().map(settle).collect(), ..Commit::default() })
}
