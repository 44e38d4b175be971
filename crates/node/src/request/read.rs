//! Reads. A stale read shows this node's state as it is. A linearizable read shows every change that was acknowledged
//! before the read began.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::planted::{Bug, is_planted};
use ticketrail_core::{Answer, Query, Rejection};
use tokio::time::{sleep, timeout_at};

use crate::call::caller::Source;
use crate::call::{CallError, Freshness, Origin, Unavailable};
use crate::leader::scheduler::IDLE;
use crate::raft::consensus::ReadRefused;
use crate::request::attempt::{Attempt, Route, Target};
use crate::request::forwarding::follower::ForwardLimits;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// How long a linearizable read may wait: for a leader, and until this node has applied what the leader had.
const WAIT: Duration = Duration::from_secs(5);
/// The pause before this node asks again whether a quorum confirms it as the leader.
const AGAIN: Duration = Duration::from_millis(20);
/// By how much the `Tick` of an idle leader may be late on a healthy cluster.
const TICK_LATE: Duration = Duration::from_secs(1);
/// Up to this many messages are read on the caller's thread. Each takes about 10 µs.
pub(crate) const FEW: usize = 32;

/// The point that a node must have applied before it may answer a linearizable read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadPoint {
    /// The index of the log entry. `None`: the log is empty.
    pub(crate) index: Option<u64>,
    /// The leader, confirmed by a quorum.
    pub(crate) origin: Origin,
}

fn is_small(query: &Query) -> bool {
    match query {
        Query::Clock
        | Query::AddedRaftGroups
        | Query::Locker(_)
        | Query::Queue(_)
        | Query::QueueById(_)
        | Query::Get(_)
        | Query::GetByDedupId { .. }
        | Query::Outcome(_)
        | Query::OutcomeByDedupId { .. }
        | Query::FirstMessage { .. }
        | Query::Validate(_)
        | Query::Namespace(_)
        | Query::Topic(_)
        | Query::Schedule(_)
        | Query::Limits { .. }
        | Query::RequestSeen { .. }
        | Query::TokenSeen { .. }
        | Query::Saga { .. }
        | Query::SagaDefinition { .. }
        | Query::Singleton(_)
        | Query::Fences { .. } => true,
        Query::Deliver(received) => received.handles.len() <= FEW,
        Query::Count(census) => census.among.is_empty(),
        Query::ValidateAll(commands) => commands.len() <= FEW,
        // They may look at many messages or records before they find one, or list up to 1,000 causes.
        Query::Peek { .. }
        | Query::Within(..)
        | Query::NamespacesInUse
        | Query::Find { .. }
        | Query::Sagas { .. }
        | Query::SagaItems { .. }
        | Query::SagaStatuses { .. }
        | Query::Causes(_)
        | Query::Keys { .. }
        | Query::Events { .. }
        | Query::CountReplay(_)
        | Query::Migration { .. }
        | Query::Redrives { .. }
        | Query::CountRedrive { .. }
        | Query::AuditRecords { .. } => false,
        // It reads the names of many queues.
        Query::Dependency(_) => false,
        Query::Queues { limit, .. }
        | Query::AllQueues { limit, .. }
        | Query::Namespaces { limit, .. }
        | Query::Topics { limit, .. }
        | Query::Schedules { limit, .. }
        | Query::Dependencies { limit, .. }
        | Query::DueSchedules { limit, .. }
        | Query::Leases { limit, .. }
        | Query::SagaDefinitions { limit, .. }
        | Query::StalledSagas { limit, .. }
        | Query::Singletons { limit, .. } => *limit <= FEW,
    }
}

impl Shared {
    /// Answers a query of the node itself.
    pub(crate) async fn query(
        self: &Arc<Self>,
        query: Query,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        self.answer_query(Source::default(), query, freshness).await
    }

    /// Answers a query of a client. A sealed group has no current answer about its work, which a successor may be continuing.
    pub(crate) async fn query_for(
        self: &Arc<Self>,
        source: Source,
        query: Query,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        let passes_seal = freshness == Freshness::StaleOk
            || matches!(
                query.parts().0,
                Query::Clock | Query::AddedRaftGroups | Query::Locker(_) | Query::AuditRecords { .. }
            );
        let answered = self.answer_query(source, query, freshness).await?;
        // Only now has this node applied a seal that was set before the call.
        if !passes_seal && self.state.clock().map_err(|fault| self.fault(&fault))?.seal != 0 {
            return Err(CallError::Rejected(Rejection::Sealed(Default::default())));
        }
        Ok(answered)
    }

    async fn answer_query(
        self: &Arc<Self>,
        source: Source,
        query: Query,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        if let Some(reason) = self.broken.reason() {
            return Err(CallError::Broken(reason));
        }
        // From here on, this node asks its leader not to hold back commit notices.
        let progress = self.hints.progress();
        match freshness {
            Freshness::Linearizable => {
                self.in_reach(self.read_index()).await.unwrap_or_else(|| Err(self.no_leader(false)))?;
            }
            Freshness::StaleOk => {}
        }
        let mut answer = self.read(source, query).await?;
        // The clocks in the state stand still between log entries.
        let since_ms = || {
            let since = self.config.clock.now().saturating_duration_since(*progress.borrow());
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
        };
        if let Answer::Singletons(found) = &mut answer {
            let ran_ms = self.lease_clock_ran_ms(since_ms())?;
            found.iter_mut().for_each(|info| info.remaining_ms = info.remaining_ms.saturating_sub(ran_ms));
        }
        if let Answer::Clock(clock) = &mut answer {
            // A caller that computes an age needs the current time.
            let now = match &*self.lead.borrow() {
                Some(lead) => lead.clock.now(),
                // The time of the last applied entry, plus the time since then. It is behind the leader's clock by
                // about as long as that entry took to get here.
                None => ticketrail_core::Timestamp(clock.cluster.0.saturating_add(since_ms())),
            };
            clock.cluster = clock.cluster.max(now);
        }
        Ok((answer, self.origin()))
    }

    /// How far the lease clock has run since the last applied entry, which came `since_ms` ago.
    fn lease_clock_ran_ms(&self, since_ms: u64) -> Result<u64, CallError> {
        let Some(lead) = self.lead.borrow().clone() else {
            // Only the leader knows its outages. But if its regular entry is overdue, there was one.
            return Ok(if Duration::from_millis(since_ms) > IDLE + TICK_LATE { 0 } else { since_ms });
        };
        let state = self.state.clock().map_err(|fault| self.fault(&fault))?;
        Ok(state.lease_after(lead.leader.term, lead.clock.stamp()).since(state.lease))
    }

    /// Answers from the state as it is. A small query runs on the caller's thread, and a large one where it may block.
    async fn read(&self, source: Source, query: Query) -> Result<Answer, CallError> {
        if is_small(&query) {
            return self.state.answer(&query).map_err(|fault| self.fault(&fault));
        }
        let state = self.state.clone();
        let answer = self.large_reads.run(source, &self.config.work, move || state.answer(&query)).await;
        answer.map_err(|fault| self.fault(&fault))
    }

    /// Waits until this node has applied everything that the leader had committed before the call.
    async fn read_index(self: &Arc<Self>) -> Result<(), CallError> {
        let deadline = self.config.clock.now() + WAIT;
        let mut route = Route::new(self);
        loop {
            self.ensure_serving()?;
            let attempt = match route.target() {
                Target::Local => self.read_point_here(deadline).await,
                Target::Remote(leader) => {
                    let bound = ForwardLimits::until(deadline, leader, route.seen());
                    self.read_point_at(bound).await
                }
                Target::Stopped => return Err(self.unknown()),
            };
            match attempt {
                Attempt::Done(point) => return self.applied(point.index, deadline).await,
                Attempt::Rejected(rejection) => return Err(CallError::Rejected(rejection)),
                Attempt::Elsewhere(hint) => route.elsewhere(hint, deadline).await,
                // It is safe to ask again, because a read changes nothing.
                Attempt::InDoubt => route.wait(deadline).await,
                Attempt::Failed(CallError::Unknown) => return Err(self.no_leader(false)),
                Attempt::Failed(error) => return Err(error),
            }
            if self.config.clock.now() >= deadline {
                return Err(self.no_leader(false));
            }
        }
    }

    /// The read point, if this node leads.
    pub(crate) async fn read_point_here(&self, deadline: Instant) -> Attempt<ReadPoint> {
        let (mut lead, mut raft_status) = (self.lead.clone(), self.raft_status.clone());
        loop {
            // A read waits until this node is ready to lead. Only then are the clocks of the state in order, and a new
            // cluster may have no secret before.
            let led = lead.borrow_and_update().is_some();
            raft_status.mark_unchanged();
            match self.target() {
                Target::Local => {}
                Target::Remote(leader) => return Attempt::Elsewhere(Some(leader)),
                Target::Stopped => return Attempt::Failed(self.unknown()),
            }
            if led && is_planted(Bug::ReadWithoutIndex) {
                let index = self.state.applied().map(|id| id.index);
                return Attempt::Done(ReadPoint { index, origin: self.origin() });
            }
            if led {
                match timeout_at(deadline, self.consensus.read_index()).await {
                    Ok(Ok(())) => {
                        let index = self.state.applied().map(|id| id.index);
                        return Attempt::Done(ReadPoint { index, origin: self.origin() });
                    }
                    Ok(Err(ReadRefused::NotLeader { leader })) if leader != Some(self.config.node_id) => {
                        if leader.is_some() {
                            return Attempt::Elsewhere(leader);
                        }
                    }
                    Ok(Err(ReadRefused::Stopped)) => return Attempt::Failed(self.unknown()),
                    Ok(Err(ReadRefused::NotLeader { .. } | ReadRefused::NoQuorum)) | Err(_) => {}
                }
            }
            if self.config.clock.now() >= deadline {
                return Attempt::Failed(CallError::Unavailable(Unavailable::NoQuorum));
            }
            let changed = async {
                tokio::select! {
                    changed = lead.changed() => changed.is_ok(),
                    changed = raft_status.changed() => changed.is_ok(),
                    () = sleep(AGAIN), if led => true,
                }
            };
            match timeout_at(deadline, changed).await {
                Ok(true) => {}
                Ok(false) | Err(_) => return Attempt::Failed(CallError::Unavailable(Unavailable::NoQuorum)),
            }
        }
    }

    /// Waits until this node has applied the log up to `index`.
    async fn applied(&self, index: Option<u64>, deadline: Instant) -> Result<(), CallError> {
        let mut progress = self.hints.progress();
        loop {
            progress.mark_unchanged();
            if self.state.applied().map(|id| id.index) >= index {
                return Ok(());
            }
            match timeout_at(deadline, progress.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) | Err(_) => return Err(self.no_leader(false)),
            }
            if let Some(reason) = self.broken.reason() {
                return Err(CallError::Broken(reason));
            }
        }
    }
}
