//! Releases messages that were leased to a receiver which has disconnected. They are ready again at once, and no failure is
//! counted. Singletons are released in the same way.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::command::{Commit, Release, ReleaseSingleton, Settle, Verdict};
use ticketrail_core::reply::{Handle, SingletonLease};
use ticketrail_core::{Command, Feature, RequestId, limits};
use tokio::sync::Notify;
use tokio::time::timeout_at;

use crate::leader::in_flight::InFlight;
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, ReplyReceiver};
use crate::raft::consensus::AppliedState;
use crate::raft::repeated_leases::RepeatedLeases;
use crate::system::broken::Broken;
use crate::system::clock::{Instant, monotonic};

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
    repeated: Arc<RepeatedLeases>,
    /// Tokens of leases that another node granted. They are released through the leader.
    tokens: Mutex<Vec<(Bytes, Release)>>,
    /// Tokens that are released later, each at its time. `None`: this node shuts down.
    kept: Mutex<Option<BTreeSet<(Instant, Bytes)>>>,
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
        repeated: Arc<RepeatedLeases>,
        broken: Arc<Broken>,
    ) -> Self {
        let (tokens, singletons) = (Mutex::default(), Mutex::default());
        Self {
            state,
            queue,
            in_flight,
            broken,
            repeated,
            tokens,
            kept: Mutex::new(Some(BTreeSet::new())),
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
        let (unseen, awaits_repeat) = (self.has_node_releases(), id.is_some_and(|id| self.in_flight.has(&id)));
        if awaits_repeat && !unseen {
            return None;
        }
        let tokens = self.tokens_of(id, handles);
        if tokens.is_empty() {
            return None;
        }
        tracing::debug!(count = tokens.len(), "releases the leases of a receiver that has gone");
        let release = Release { unless_repeated: unseen && id.is_some(), unseen, awaits_repeat };
        let (pending, waiting) = PendingRequest::own(commit(tokens.into_iter().map(|token| (token, release))));
        self.queue.push_own(vec![pending]);
        Some(waiting)
    }

    fn tokens_of(&self, id: Option<RequestId>, handles: Vec<Handle>) -> Vec<Bytes> {
        let deliveries = self.state.deliveries(handles.into()).unwrap_or_else(|fault| {
            self.broken.report(fault.to_string());
            Vec::new()
        });
        deliveries
            .into_iter()
            .map(|delivery| delivery.token)
            .filter(|token| id.is_none() || !self.repeated.has(token))
            .collect()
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

    /// Reports such a reply, and leaves its leases to a repeat. Before format 12, their expiry counts as a failure all the same.
    pub(crate) fn keep_for_repeat(&self, tokens: impl IntoIterator<Item = Bytes>) {
        if self.has_node_releases() {
            self.push(tokens, Release { unless_repeated: true, unseen: true, awaits_repeat: true });
        }
    }

    /// Releases a lease of such a reply after a `delay`, unless a repeat has got it by then.
    pub(crate) fn give_back_after(&self, token: &[u8], delay: Duration) {
        let token = Bytes::copy_from_slice(token);
        match &mut *self.kept.lock() {
            Some(kept) if kept.len() < WAITING => _ = kept.insert((monotonic() + delay, token)),
            Some(_) | None => self.give_back_unseen([token], Repeats::Possible),
        }
        self.given.notify_one();
    }

    /// Releases the leases that are kept, because this node shuts down.
    pub(crate) fn stop_keeping(&self) {
        let kept = self.kept.lock().take();
        self.give_back_unseen(kept.into_iter().flatten().map(|(_, token)| token), Repeats::Possible);
    }

    /// Waits until leases are handed in, or until some have been kept long enough.
    async fn changed(&self) {
        let first = self.kept.lock().as_ref().and_then(|kept| kept.first().map(|(until, _)| *until));
        let Some(first) = first else { return self.given.notified().await };
        // Either is a reason to look again.
        let _ = timeout_at(first, self.given.notified()).await;
    }

    fn give_back_due(&self) {
        if let Some(kept) = &mut *self.kept.lock() {
            while kept.first().is_some_and(|(until, _)| *until <= monotonic()) {
                self.give_back_unseen(kept.pop_first().map(|(_, token)| token), Repeats::Possible);
            }
        }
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

    /// The next leases to release through the leader, as one command. Waits until there are some. `catch_up` waits until this node has
    /// applied all that is committed, and says whether it has.
    pub(crate) async fn next<F: Future<Output = bool>>(&self, catch_up: impl Fn() -> F) -> Command {
        loop {
            self.is_returning.store(true, Ordering::SeqCst);
            self.give_back_due();
            if let Some(release) = self.singletons.lock().pop() {
                tracing::debug!(epoch = release.epoch, "has the singleton of a caller that has gone released");
                return Command::ReleaseSingleton(release);
            }
            let mut tokens: Vec<_> = {
                let mut waiting = self.tokens.lock();
                let many = waiting.len().min(limits::BATCH);
                waiting.drain(..many).collect()
            };
            if !tokens.is_empty() {
                let is_checked_by_apply = self.has_node_releases();
                let is_behind = !is_checked_by_apply
                    && tokens.iter().any(|(_, release)| release.unless_repeated)
                    && !catch_up().await;
                tokens.retain(|(token, release)| !(release.unless_repeated && (is_behind || self.repeated.has(token))));
                if !is_checked_by_apply {
                    tokens.iter_mut().for_each(|(_, release)| *release = Release::default());
                }
                if tokens.is_empty() {
                    continue;
                }
                tracing::debug!(count = tokens.len(), "has the leases of a receiver that has gone released");
                return commit(tokens);
            }
            self.is_returning.store(false, Ordering::SeqCst);
            self.changed().await;
        }
    }

    pub(crate) fn has_node_releases(&self) -> bool {
        has_node_releases(&*self.state)
    }
}

/// Whether `apply` knows which leases were repeated, and which were never seen.
pub(crate) fn has_node_releases(state: &dyn AppliedState) -> bool {
    state.clock().is_ok_and(|clock| clock.has(Feature::NodeReleases))
}

fn commit(releases: impl IntoIterator<Item = (Bytes, Release)>) -> Command {
    let settle = |(token, release)| Settle { token, verdict: Some(Verdict::Release(release)), report: None };
    Command::Commit(Commit { settle: releases.into_iter().map(settle).collect(), ..Commit::default() })
}
