//! Waiting for a saga, or for the outcome of a message. The call waits at the node that took it, on that node's own copy of the state,
//! and writes nothing to the log. So a change of leader does not end it.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::SagaKey;
use ticketrail_core::query::{MessageInfo, SagaPhase};
use ticketrail_core::reply::Invalid;
use ticketrail_core::{Answer, Query, Rejection};
use tokio::time::timeout;

use crate::call::{CallError, Freshness, Unavailable};
use crate::raft::watches::{Watch, Watched};
use crate::request::shared::Shared;

/// How often a caller looks although it was not woken. A node that is cut off notices it by that, and so is a purge noticed.
const LOOK_EVERY: Duration = Duration::from_secs(10);

impl Shared {
    /// Returns when a saga has ended, when its status is not `while_status`, or when there is no such saga.
    pub(crate) async fn saga_moved(
        self: &Arc<Self>,
        saga: &SagaKey,
        while_status: Option<&str>,
    ) -> Result<(), CallError> {
        let mut watch = self.hints.watches.watch(Watched::Saga(saga.fingerprint()));
        let mut freshness = Freshness::Linearizable;
        loop {
            let (answer, _) = self.query(Query::Saga { saga: saga.clone(), with_payloads: false }, freshness).await?;
            let Answer::Saga(found) = answer else { return Err(self.unknown()) };
            let stays = found.is_some_and(|saga| {
                matches!(saga.phase, SagaPhase::Running | SagaPhase::Compensating)
                    && while_status.is_none_or(|status| status == saga.status)
            });
            if !stays {
                return Ok(());
            }
            freshness = self.next_look(&mut watch, Freshness::Linearizable).await?;
        }
    }

    /// Returns when a message has left its place: it is finished, or a dead letter. Refuses if its ack would leave no outcome.
    pub(crate) async fn message_left(
        self: &Arc<Self>,
        message: &MessageInfo,
        asked: Freshness,
    ) -> Result<(), CallError> {
        let place = message.place;
        let queue = self.state.queue_by_id(place.queue).map_err(|fault| self.fault(&fault))?;
        if queue.is_some_and(|queue| queue.settings.outcome_retention_ms.unwrap_or(0) == 0) {
            let reason = format!(
                "expected a queue that keeps outcomes, but {:?} does not; set its outcome_retention",
                message.queue.name
            );
            return Err(CallError::Rejected(Rejection::Invalid(Invalid { field: "wait".into(), reason })));
        }
        let mut watch = self.hints.watches.watch(Watched::Message(place.queue, place.sequence));
        // The caller has just read the message here.
        let mut freshness = Freshness::StaleOk;
        loop {
            let (answer, _) = self.query(Query::Get(message.id), freshness).await?;
            let Answer::Message(found) = answer else { return Err(self.unknown()) };
            if found.is_none_or(|found| found.place != place) {
                return Ok(());
            }
            freshness = self.next_look(&mut watch, asked).await?;
        }
    }

    /// Waits until it is worth looking again, and says how. After a hint, this node has the change already.
    async fn next_look(&self, watch: &mut Watch<'_>, unprompted: Freshness) -> Result<Freshness, CallError> {
        if self.hints.watches.is_closed() {
            return Err(CallError::Unavailable(Unavailable::Draining));
        }
        if self.hints.seal.is_sealed() {
            return Err(CallError::Rejected(Rejection::Sealed(Default::default())));
        }
        Ok(if timeout(LOOK_EVERY, watch.changed()).await.is_ok() { Freshness::StaleOk } else { unprompted })
    }
}
