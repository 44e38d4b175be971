//! How sagas and messages get on: waits for them, counts by status, and how long they took.

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use ticketrail_core::command::{SagaKey, SagaName};
use ticketrail_core::query::{MessageInfo, SagaDefinitionInfo, SagaStatuses};
use ticketrail_core::{Answer, GroupId, Query, limits};
use tokio::time::timeout;

use super::Handle;
use crate::call::{CallError, Denied, Freshness, Guard};
use crate::raft::durations::Durations;

/// How many more sagas one caller may have counted on the spot. By default, as many as one page of a list looks at.
#[derive(Debug)]
pub struct CountBudget(u64);

impl Default for CountBudget {
    fn default() -> Self {
        Self(limits::SCAN_KEYS as u64)
    }
}

impl Handle {
    /// Waits up to `wait` until a saga has ended, or until its status is not `while_status`. It does not wait for a saga that does
    /// not exist.
    pub async fn wait_for_saga(
        &self,
        saga: &SagaKey,
        while_status: Option<&str>,
        wait: Duration,
    ) -> Result<(), CallError> {
        let query = Query::Saga { saga: saga.clone(), with_payloads: false };
        if let Some(guard) = &self.guard {
            guard.read(&query)?;
            guard.take_read(&query, self.now())?;
        }
        let shared = self.groups.find(GroupId::of_namespace(&saga.namespace)).await?;
        self.wait_while_allowed(wait, shared.saga_moved(saga, while_status), |guard| guard.read(&query)).await
    }

    /// Waits up to `wait` until a message that was just read through this handle is finished, or becomes a dead letter. Refuses if
    /// its queue keeps no outcomes.
    pub async fn wait_for_outcome(
        &self,
        message: &MessageInfo,
        freshness: Freshness,
        wait: Duration,
    ) -> Result<(), CallError> {
        let shared = self.groups.find(message.place.queue.group()).await?;
        let left = shared.message_left(message, freshness);
        self.wait_while_allowed(wait, left, |guard| guard.read_message(&message.queue)).await
    }

    /// A call that waits must not outlast its permission.
    async fn wait_while_allowed(
        &self,
        wait: Duration,
        until: impl Future<Output = Result<(), CallError>>,
        allowed: impl Fn(&dyn Guard) -> Result<(), Denied>,
    ) -> Result<(), CallError> {
        let denied = async {
            let Some(guard) = &self.guard else { return pending().await };
            loop {
                let changed = guard.rules_changed();
                if let Err(denied) = allowed(&**guard) {
                    return denied;
                }
                changed.await;
            }
        };
        tokio::select! {
            biased;
            denied = denied => Err(denied.into()),
            ended = timeout(wait.min(Duration::from_millis(limits::WAIT_MAX_MS)), until) => ended.unwrap_or(Ok(())),
        }
    }

    /// The unfinished sagas by status, for each of these definitions of one namespace, which were just read through this handle.
    ///
    /// They are counted now as far as `budget` allows. The others are as the last scan for stalled sagas has counted them, which only
    /// the leader knows: otherwise they are `None`.
    pub async fn saga_statuses(
        &self,
        definitions: &[SagaDefinitionInfo],
        budget: &mut CountBudget,
    ) -> Result<Vec<Option<SagaStatuses>>, CallError> {
        let Some(namespace) = definitions.first().map(|first| &first.namespace) else { return Ok(Vec::new()) };
        let shared = self.groups.find(GroupId::of_namespace(namespace)).await?;
        let mut fits =
            |info: &&SagaDefinitionInfo| budget.0.checked_sub(info.unfinished).map(|left| budget.0 = left).is_some();
        let few = definitions.iter().filter(|info| info.unfinished > 0).filter(&mut fits);
        let few: Vec<String> = few.map(|info| info.definition.name.clone()).collect();
        let mut counted = BTreeMap::new();
        if !few.is_empty() {
            let query = Query::SagaStatuses { namespace: namespace.clone(), definitions: few };
            let (answer, _) = shared.query_for(self.source, query, Freshness::StaleOk).await?;
            let Answer::SagaStatuses(found) = answer else { return Err(shared.unknown()) };
            counted = found;
        }
        let now = shared.state.clock().map_err(|fault| shared.fault(&fault))?.cluster;
        let statuses = definitions.iter().map(|info| {
            if info.unfinished == 0 {
                return Some(SagaStatuses::none(now));
            }
            let saga = SagaName { namespace: namespace.clone(), name: info.definition.name.clone() };
            counted.remove(&saga.name).or_else(|| shared.stalled_sagas.statuses(&saga))
        });
        Ok(statuses.collect())
    }

    /// How long the messages and sagas took that this node has seen finish as the leader. It reads the names of up to 500 queues
    /// for each Raft group, so call it where it may block.
    pub fn durations(&self) -> Durations {
        let mut all = Durations::default();
        for shared in self.groups.running() {
            shared.hints.stopwatch.read(&mut all, |queue| self.queue_name(queue));
        }
        all
    }
}
