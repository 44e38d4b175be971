//! Which lost sagas with its id a saga may repeat: those that the earlier cluster may still have known. An inbox gives it their results.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::limits;
use crate::saga::definition::SagaDefinition;
use crate::saga::definitions::DefinitionRecord;
use crate::saga::instance::Instance;
use crate::saga::marked::{FIRST_SENT_HEADER, RESENT_HEADER};
use crate::saga::message;
use crate::state::Txn;
use crate::time::Timestamp;

/// How long a cluster knows a saga.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct Lifetime {
    #[prost(uint64, tag = "1")]
    deadline_ms: u64,
    /// It counts from the saga's end.
    #[prost(uint64, tag = "2")]
    retention_ms: u64,
}

impl Lifetime {
    fn of(definition: &SagaDefinition) -> Self {
        let retention_ms = definition.retention_ms.unwrap_or(limits::SAGA_RETENTION_DEFAULT_MS);
        Self { deadline_ms: definition.deadline_ms, retention_ms }
    }

    fn total_ms(self) -> u64 {
        self.deadline_ms.saturating_add(self.retention_ms)
    }

    fn shortest(self, other: Self) -> Self {
        Self {
            deadline_ms: self.deadline_ms.min(other.deadline_ms),
            retention_ms: self.retention_ms.min(other.retention_ms),
        }
    }
}

/// A version has raised the retention or the deadline. That does not bring back the sagas that were forgotten under the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct RaisedLifetime {
    /// When it was stored, on cluster time.
    #[prost(uint64, tag = "1")]
    at_ms: u64,
    /// The shortest values of the versions before it that still matter.
    #[prost(message, required, tag = "2")]
    from: Lifetime,
}

impl DefinitionRecord {
    /// Its last raise, as long as a saga of `newest` could reach back beyond it.
    pub(super) fn recent_raise(&self, txn: &Txn<'_>, newest: &SagaDefinition) -> Option<RaisedLifetime> {
        let reach_ms = Lifetime::of(newest).total_ms().saturating_add(limits::RESEND_MS);
        self.raised.filter(|raised| txn.header.cluster_ms < raised.at_ms.saturating_add(reach_ms))
    }

    /// Notes it if `next`, which is about to follow `newest`, is a raise.
    pub(super) fn note_raise(&mut self, txn: &Txn<'_>, newest: &SagaDefinition, next: &SagaDefinition) {
        let (old, new) = (Lifetime::of(newest), Lifetime::of(next));
        self.raised = self.recent_raise(txn, newest);
        if txn.header.has(Feature::RestoredMoments) && old.shortest(new) != new {
            let from = self.raised.map_or(old, |raised| raised.from.shortest(old));
            self.raised = Some(RaisedLifetime { at_ms: txn.header.cluster_ms, from });
        }
    }
}

impl Instance {
    /// The earliest and the latest start of a lost saga that this one may repeat. `None`: nothing can have been lost.
    pub(crate) fn repeats(&self, txn: &Txn<'_>) -> Result<Option<(Timestamp, Timestamp)>, Fault> {
        // A migration must not change the answer: all steps of a saga use the same records of an inbox.
        let own = Lifetime { deadline_ms: self.first_deadline_ms(), retention_ms: self.first_retention_ms() };
        let earlier = self.record.raised.map_or(own, |raised| raised.from.shortest(own));
        let lost_since = self.record.restored.map_or(txn.header.lost_since_ms, |restored| restored.lost_since_ms);
        let raised_at = self.record.raised.map_or(0, |raised| raised.at_ms);
        // The earlier cluster may have had the raise at any time after the restored moment.
        let own_since = if lost_since == 0 { raised_at } else { raised_at.min(lost_since) };
        let reach = |since: &dyn Fn(Lifetime) -> u64| since(own).max(since(earlier).min(own_since));
        // The earlier cluster would have taken a start at `sent` for a duplicate of a saga that started since then. A lost saga
        // may have run until its deadline.
        let known_at = |sent: u64| {
            reach(&|life| {
                let retained = sent.saturating_sub(life.retention_ms);
                if lost_since == 0 {
                    retained
                } else {
                    retained.min(lost_since.max(sent.saturating_sub(life.total_ms())))
                }
            })
        };
        let started = self.record.started_ms;
        // A saga from the backup does not repeat a later one that has had its id since.
        let until = started.saturating_add(limits::RESTORE_CLOCK_SKEW_MS);
        let headers = self.record.restored.map(|_| message::headers(txn, self.number, &self.record)).transpose()?;
        let Some(headers) = headers.filter(|headers| headers.contains_key(RESENT_HEADER)) else {
            let (since, lost_until) = (known_at(started), txn.header.restored_ms.max(txn.header.doubt_until_ms));
            // A saga that this cluster has started and forgotten is not lost.
            let until = if lost_until > started.saturating_sub(earlier.retention_ms) { until } else { lost_until };
            return Ok((lost_until > since).then_some((Timestamp(since), Timestamp(until))));
        };
        // The outage may have lasted longer than the retention.
        let since = match headers.get(FIRST_SENT_HEADER).and_then(|ms| ms.parse::<u64>().ok()) {
            Some(sent) => known_at(sent).min(sent.saturating_sub(limits::RESTORE_CLOCK_SKEW_MS)),
            // Without that time, it repeats any saga that the restored state still knew, or has lost.
            None => reach(&|life| lost_since.saturating_sub(life.total_ms())),
        };
        // A client may take the epoch itself for no time.
        Ok(Some((Timestamp(since.min(known_at(started)).max(1)), Timestamp(until))))
    }
}
