//! How long the cluster has known the sagas of a definition. That is less than its newest version says if that version has raised the
//! retention or the deadline, if sagas have moved to a version with a shorter retention, or if a definition was deleted.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::refs::SagaName;
use crate::saga::definition::SagaDefinition;
use crate::saga::definitions::{self, DefinitionRecord};
use crate::state::Txn;
use crate::{keys, limits};

/// How long a cluster knows a saga.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Lifetime {
    #[prost(uint64, tag = "1")]
    deadline_ms: u64,
    /// It counts from the saga's end.
    #[prost(uint64, tag = "2")]
    pub retention_ms: u64,
}

impl Lifetime {
    pub(super) fn of(definition: &SagaDefinition) -> Self {
        let retention_ms = definition.retention_ms.unwrap_or(limits::SAGA_RETENTION_DEFAULT_MS);
        Self { deadline_ms: definition.deadline_ms, retention_ms }
    }

    pub(super) fn total_ms(self) -> u64 {
        self.deadline_ms.saturating_add(self.retention_ms)
    }

    pub(super) fn shortest(self, other: Self) -> Self {
        Self {
            deadline_ms: self.deadline_ms.min(other.deadline_ms),
            retention_ms: self.retention_ms.min(other.retention_ms),
        }
    }
}

/// Some sagas of a definition have had a shorter lifetime than its newest version gives.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ShorterLifetime {
    /// They have started before this cluster time.
    #[prost(uint64, tag = "1")]
    pub(super) before_ms: u64,
    /// The same, or the start of a recent loss of work if that is earlier: the lost sagas may have had the longer lifetime.
    #[prost(uint64, tag = "2")]
    pub(super) lost_since_ms: u64,
    /// The shortest one.
    #[prost(message, required, tag = "3")]
    pub(super) lifetime: Lifetime,
}

impl DefinitionRecord {
    /// The shorter lifetime, as long as a saga of `newest` could reach back to one that had it.
    pub(super) fn shorter_lifetime(&self, txn: &Txn<'_>, newest: &SagaDefinition) -> Option<ShorterLifetime> {
        let reach_ms = Lifetime::of(newest).total_ms().saturating_add(limits::RESEND_MS);
        self.shorter.filter(|shorter| txn.header.cluster_ms < shorter.before_ms.saturating_add(reach_ms))
    }

    /// Notes it if `next`, which is about to follow `newest`, raises the lifetime.
    pub(super) fn note_raise(&mut self, txn: &Txn<'_>, newest: &SagaDefinition, next: &SagaDefinition) {
        let (old, new) = (Lifetime::of(newest), Lifetime::of(next));
        self.shorter = self.shorter_lifetime(txn, newest);
        if old.shortest(new) != new {
            self.note_shorter(txn, newest, old, txn.header.cluster_ms);
        }
    }

    /// For a new definition. The last one that was deleted may have had its name, and has taken its sagas along.
    pub(super) fn note_deletion(&mut self, txn: &Txn<'_>, first: &SagaDefinition) {
        if txn.header.saga_deleted_ms != 0 {
            self.note_shorter(txn, first, Lifetime::default(), txn.header.saga_deleted_ms);
        }
    }

    fn note_shorter(&mut self, txn: &Txn<'_>, newest: &SagaDefinition, lifetime: Lifetime, before_ms: u64) {
        let header = &txn.header;
        if !header.has(Feature::RestoredMoments) {
            return;
        }
        let reach_ms = Lifetime::of(newest).total_ms().max(limits::RESEND_MS);
        let in_reach = header.losses.iter().filter(|loss| header.cluster_ms <= loss.until_ms.saturating_add(reach_ms));
        let lost_since_ms = in_reach.map(|loss| loss.since_ms).fold(before_ms, u64::min);
        let lifetime = self.shorter_lifetime(txn, newest).map_or(lifetime, |known| known.lifetime.shortest(lifetime));
        self.shorter = Some(ShorterLifetime { before_ms, lost_since_ms, lifetime });
    }
}

/// Notes it if sagas have moved to a `target` with a shorter retention than that of the newest version.
pub(super) fn note_move(txn: &mut Txn<'_>, name: &SagaName, target: &SagaDefinition) -> Result<(), Fault> {
    if let Some(mut known) = definitions::find(txn, &name.namespace, &name.name)?
        && let Some(newest) = definitions::plan(txn, known.number, known.newest)?
        && Lifetime::of(target).retention_ms < Lifetime::of(&newest.definition).retention_ms
    {
        known.note_shorter(txn, &newest.definition, Lifetime::of(target), txn.header.cluster_ms);
        txn.put(keys::saga_definition(&name.namespace, &name.name), &known);
    }
    Ok(())
}
