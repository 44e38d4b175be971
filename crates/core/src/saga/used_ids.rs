//! The ids of sagas that have ended. Idempotency keys are made of a saga's name and id, so a second saga with both would get the results
//! of the first from each partner that honours them. A hash of the id therefore outlasts the saga, and also its definition.

use std::hash::Hasher as _;

use siphasher::sip128::{Hash128, Hasher128 as _, SipHasher13};

use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::queue::index;
use crate::refs::SagaKey;
use crate::rejection::{Rejection, SagaIdUsed};
use crate::saga::instance::{SagaRecord, counted};
use crate::state::Txn;
use crate::time::timer::Timer;

/// 96 bits of a hash of a saga's key. Among a billion ids, a new one is mistaken for a used one less than once in 10^19 starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IdHash {
    pub high: u64,
    pub low: u32,
}

impl IdHash {
    fn of(saga: &SagaKey) -> Self {
        let texts = [&saga.namespace, &saga.definition, &saga.id];
        let mut hasher = SipHasher13::new();
        hasher.write(&texts.into_iter().fold(Builder(vec![saga.shadow.into()]), |all, text| counted(all, text)).0);
        let Hash128 { h1, h2 } = hasher.finish128();
        Self { high: h1, low: u32::try_from(h2 >> 32).unwrap_or_default() }
    }

    /// The key of its record, whose value is the cluster time until which the id is refused.
    pub(crate) fn key(self) -> Key {
        let mut key = Builder::new(Tag::UsedSagaId).number(self.high).0;
        key.extend_from_slice(&self.low.to_be_bytes());
        key
    }

    fn refused_until_ms(self, txn: &Txn<'_>) -> Result<Option<u64>, Fault> {
        txn.overlay.get(&self.key())?.map(|until| keys::last_number(&until)).transpose()
    }
}

/// Refuses the id of a new saga if an earlier one has had it.
pub(crate) fn check(txn: &Txn<'_>, saga: &SagaKey) -> Result<(), Error> {
    match IdHash::of(saga).refused_until_ms(txn)? {
        Some(until_ms) if txn.header.cluster_ms < until_ms => {
            Err(Rejection::SagaIdUsed(SagaIdUsed { saga: saga.clone(), until_ms }).into())
        }
        Some(_) | None => Ok(()),
    }
}

/// Notes the id of a saga that has ended. One that was cancelled before its start has done nothing under that id.
pub(crate) fn remember(txn: &mut Txn<'_>, saga: &mut SagaRecord, retention_ms: Option<u64>) {
    if saga.input == 0 || saga.has_noted_id || !txn.header.has(Feature::UsedSagaIds) {
        return;
    }
    saga.has_noted_id = true;
    let due = saga.phase_since_ms.saturating_add(retention_ms.unwrap_or(limits::SAGA_ID_RETENTION_MS));
    if due > txn.header.cluster_ms {
        let hash = IdHash::of(&saga.key);
        txn.overlay.put(hash.key(), due.to_be_bytes().to_vec());
        index::set_timer(txn, Timer::UsedSagaId { due, hash });
    }
}

/// The time of an id is over. A later saga may have used it again by now.
pub(crate) fn fire(txn: &mut Txn<'_>, hash: IdHash, due: u64) -> Result<(), Fault> {
    if hash.refused_until_ms(txn)? == Some(due) {
        txn.overlay.delete(hash.key());
    }
    Ok(())
}
