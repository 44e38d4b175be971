//! Finds the Raft group for a request, and serves what concerns all groups: sessions, and lists of all namespaces.

use std::iter::once;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{join, join_all, try_join_all};
use ticketrail_core::command::OpenSession;
use ticketrail_core::query::Scope;
use ticketrail_core::reply::Invalid;
use ticketrail_core::{Answer, Answered, Command, GroupId, Query, QueueId, Rejection, limits};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::call::caller::Source;
use crate::call::{Call, CallError, Done, Freshness, Origin, Unavailable};
use crate::peer::members::{ClusterView, RaftGroupView};
use crate::request::archivers::Archivers;
use crate::request::shared::Shared;
use crate::request::status::NodeStatus;

/// How long a request waits until a group has started here, and a session until an added group has it.
const PATIENCE: Duration = Duration::from_secs(2);

/// The Raft groups that run on this node.
pub(crate) struct RaftGroups {
    pub(crate) first: Arc<Shared>,
    added: Vec<(GroupId, OnceLock<Arc<Shared>>)>,
    started: watch::Sender<()>,
    pub(crate) archivers: Archivers,
}

impl RaftGroups {
    pub(crate) fn new(first: Arc<Shared>) -> Arc<Self> {
        let added = GroupId::added().map(|group| (group, OnceLock::new())).collect();
        Arc::new(Self { first, added, started: watch::Sender::default(), archivers: Archivers::default() })
    }

    /// Lets requests reach a group that has started.
    pub(crate) fn insert(&self, group: GroupId, shared: Arc<Shared>) {
        if self.slot(group).is_some_and(|slot| slot.set(shared).is_ok()) {
            self.started.send_replace(());
        }
    }

    fn slot(&self, group: GroupId) -> Option<&OnceLock<Arc<Shared>>> {
        self.added.iter().find(|(id, _)| *id == group).map(|(_, slot)| slot)
    }

    /// A group, if it runs here.
    pub(crate) fn get(&self, group: GroupId) -> Option<&Arc<Shared>> {
        if group == GroupId::FIRST { Some(&self.first) } else { self.slot(group)?.get() }
    }

    /// The groups that run here, in their order.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Arc<Shared>> {
        once(&self.first).chain(self.added.iter().filter_map(|(_, slot)| slot.get()))
    }

    /// The groups that this node knows of, in their order. The last ones may still be starting.
    pub(crate) fn known(&self) -> Vec<GroupId> {
        let added = self.first.state.added_groups().map_err(|fault| self.first.fault(&fault)).unwrap_or_default();
        once(GroupId::FIRST).chain(added.iter().map(|added| GroupId(added.group))).collect()
    }

    /// A group, as soon as it runs here. Rejects a group that the cluster does not have.
    pub(crate) async fn find(&self, group: GroupId) -> Result<&Arc<Shared>, CallError> {
        match self.get(group) {
            Some(shared) => Ok(shared),
            // Boxed, because it is rare and would make the future of every call larger.
            None => (Box::pin(timeout(PATIENCE, self.wait_for(group))).await)
                .unwrap_or(Err(CallError::Unavailable(Unavailable::NoQuorum))),
        }
    }

    async fn wait_for(&self, group: GroupId) -> Result<&Arc<Shared>, CallError> {
        let mut started = self.started.subscribe();
        if !self.known().contains(&group) {
            // This node may be behind. A read has no effect, so its failure leaves nothing in doubt.
            let read = self.first.query(Query::Clock, Freshness::Linearizable).await;
            read.map_err(|_| CallError::Unavailable(Unavailable::NoQuorum))?;
        }
        let known = self.known();
        if !known.contains(&group) {
            // The successor may have added it.
            if self.first.hints.seal.is_sealed() {
                return Err(CallError::Rejected(Rejection::Sealed(Default::default())));
            }
            let reason = format!(
                "expected a Raft group of this cluster, which has {}, but got group {group}; an operator adds the next one \
                 with `rail cluster add-raft-group {}`",
                known.len(),
                known.len() + 1
            );
            return Err(CallError::Rejected(Rejection::Invalid(Invalid { field: "namespace".into(), reason })));
        }
        loop {
            if let Some(shared) = self.get(group) {
                return Ok(shared);
            }
            // The sender belongs to `self`, so this cannot fail.
            let _ = started.changed().await;
        }
    }

    /// The group that serves a command. `repeat`: an earlier attempt may have had an effect.
    pub(crate) async fn serving(&self, command: &Command, repeat: bool) -> Result<&Arc<Shared>, CallError> {
        let group = command.raft_group().map_err(CallError::Rejected)?.unwrap_or(GroupId::FIRST);
        self.find(group).await.map_err(|error| self.first.final_error(error, repeat))
    }

    /// Opens a session in all groups, under one id, so that clients need not know of groups.
    pub(crate) async fn open_session(&self, share: u32, timeout: Duration) -> Result<Done, CallError> {
        let by = self.first.config.clock.now() + timeout;
        let done = self.first.open_session(share, timeout).await?;
        if let Some(Answered::SessionOpened(opened)) = &done.reply.answered {
            let command = Command::OpenSession(OpenSession { renew: 0, session: opened.session, share: Some(share) });
            let timeout = by.saturating_duration_since(self.first.config.clock.now());
            self.in_added_groups(&Call { command, id: None, repeat: false, timeout, audit: None, fences: Vec::new() })
                .await;
        }
        Ok(done)
    }

    /// Renews or closes a session in all groups. It may have expired in those that its client does not use.
    pub(crate) async fn change_session(&self, share: u32, call: Call) -> Result<Done, CallError> {
        match join(self.first.call_for(Source { share, port: 0 }, call.clone()), self.in_added_groups(&call)).await {
            (Err(CallError::Rejected(Rejection::SessionExpired(_))), Some(done)) => Ok(done),
            (first, _) => first,
        }
    }

    /// Makes a call about a session in each added group, and returns an answer if one has succeeded. A group without a leader
    /// must not keep clients from the others. It later says that the session has expired, and the client opens another.
    async fn in_added_groups(&self, call: &Call) -> Option<Done> {
        let calls = self.known().into_iter().skip(1).map(|group| async move {
            let called = async { self.find(group).await?.call(call.clone()).await };
            timeout(PATIENCE.min(call.timeout / 2), called).await.ok()?.ok()
        });
        join_all(calls).await.into_iter().flatten().next()
    }

    /// Answers a query. One that names no group goes to `default`.
    pub(crate) async fn query(
        &self,
        source: Source,
        default: GroupId,
        query: Query,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        let (asked, scope) = query.parts();
        if let Query::AllQueues { after, limit } = *asked {
            return Box::pin(self.all_queues(source, &scope, after, limit.min(limits::PAGE), freshness)).await;
        }
        if let Query::Namespaces { limit, .. } = *asked {
            return Box::pin(self.namespaces(source, &query, limit, freshness)).await;
        }
        let group = query.raft_group().map_err(CallError::Rejected)?.unwrap_or(default);
        let shared = match self.find(group).await {
            // The first group says that there is no such message.
            Err(CallError::Rejected(_)) if matches!(query, Query::Get(_) | Query::Outcome(_)) => &self.first,
            found => found?,
        };
        shared.query_for(source, query, freshness).await
    }

    /// The queues of a later group have higher ids, so the list goes on from group to group.
    async fn all_queues(
        &self,
        source: Source,
        scope: &Scope,
        after: Option<QueueId>,
        limit: usize,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        let (mut answer, origin) =
            self.first.query_for(source, Query::AllQueues { after, limit }.within(scope), freshness).await?;
        for group in self.known().into_iter().skip(1) {
            if let Answer::Queues(page) = &mut answer
                && page.len() < limit
                && let rest = (Query::AllQueues { after, limit: limit - page.len() }).within(scope)
                && let (Answer::Queues(more), _) = self.find(group).await?.query_for(source, rest, freshness).await?
            {
                page.extend(more);
            }
        }
        Ok((answer, origin))
    }

    async fn namespaces(
        &self,
        source: Source,
        query: &Query,
        limit: usize,
        freshness: Freshness,
    ) -> Result<(Answer, Origin), CallError> {
        let ask = |group| async move { self.find(group).await?.query_for(source, query.clone(), freshness).await };
        let (mut answer, origin) = ask(GroupId::FIRST).await?;
        for (more, _) in try_join_all(self.known().into_iter().skip(1).map(ask)).await? {
            if let (Answer::Namespaces(page), Answer::Namespaces(more)) = (&mut answer, more) {
                page.extend(more);
                page.sort_by(|one, other| one.name.cmp(&other.name));
                page.truncate(limit);
            }
        }
        Ok((answer, origin))
    }

    /// What this node reports of each group, in their order.
    pub(crate) fn statuses(&self) -> Vec<NodeStatus> {
        self.known()
            .into_iter()
            .map(|group| self.get(group).map(|shared| shared.status()).unwrap_or_default())
            .collect()
    }

    /// The cluster, as this node sees it. Its membership is changing until all groups have the same voters.
    pub(crate) fn cluster(&self) -> ClusterView {
        let (mut cluster, first) = (self.first.cluster(), self.first.peers.members());
        for group in self.known() {
            let members = self.get(group).map(|shared| shared.peers.members()).unwrap_or_default();
            cluster.changing |= group != GroupId::FIRST && (!members.committed || members.voters != first.voters);
            let ClusterView { leader, members, .. } =
                self.get(group).map(|shared| shared.cluster()).unwrap_or_default();
            cluster.raft_groups.push(RaftGroupView { group, leader, members });
        }
        cluster
    }
}
