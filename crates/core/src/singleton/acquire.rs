//! `AcquireSingleton`: a new holder, with a new epoch.

use bytes::Bytes;

use crate::effect::Effect;
use crate::fault::{Error, Fault};
use crate::refs::SingletonRef;
use crate::rejection::{LimitReached, Rejection, SingletonHeld, invalid};
use crate::reply::Answered;
use crate::singleton::record::SingletonRecord;
use crate::singleton::{check_name, check_ttl};
use crate::state::Txn;
use crate::{keys, limits};

/// Acquires a singleton that has no holder. A request with the name of the present holder is refused, too: two programs may
/// have the same name.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AcquireSingleton {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub singleton: Option<SingletonRef>,
    /// The holder's word for itself, for people.
    #[prost(string, tag = "2")]
    pub holder: String,
    /// How long the lease lasts, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
}

/// A singleton was acquired, or its lease renewed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SingletonLease {
    /// Its name.
    #[prost(message, required, tag = "1")]
    pub singleton: SingletonRef,
    /// The holder's epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// What is left of the lease, in milliseconds. For a repeat of the request: what is left by then.
    #[prost(uint64, tag = "3")]
    pub remaining_ms: u64,
    /// For `AcquireSingleton`: what an earlier holder has left.
    #[prost(bytes = "bytes", tag = "4")]
    pub note: Bytes,
}

impl SingletonLease {
    /// The answer to a repeat of the request.
    pub(crate) fn repeated(self, txn: &Txn<'_>) -> Result<Self, Fault> {
        let record = SingletonRecord::load(txn, &self.singleton)?.filter(|record| record.epoch == self.epoch);
        let remaining_ms = record.map_or(0, |record| record.remaining_ms(txn.header.lease_ms));
        Ok(Self { remaining_ms, ..self })
    }
}

/// Carries out an `AcquireSingleton`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &AcquireSingleton) -> Result<Answered, Error> {
    let name = check_name(command.singleton.as_ref())?;
    check_ttl(command.ttl_ms)?;
    if command.holder.len() > limits::FIELD_BYTES {
        let reason = format!("expected at most {} bytes, but got {}", limits::FIELD_BYTES, command.holder.len());
        return Err(invalid("holder", reason).into());
    }
    let now = txn.header.lease_ms;
    let note = match SingletonRecord::load(txn, name)? {
        Some(known) if known.remaining_ms(now) > 0 => {
            let remaining_ms = known.remaining_ms(now);
            let SingletonRecord { holder, epoch, .. } = known;
            let held = SingletonHeld { singleton: name.clone(), holder, epoch, remaining_ms };
            return Err(Rejection::SingletonHeld(held).into());
        }
        Some(known) => known.note,
        None if txn.header.singletons >= limits::SINGLETONS => {
            return Err(Rejection::SingletonsFull(LimitReached { limit: limits::SINGLETONS }).into());
        }
        None => {
            txn.header.singletons = txn.header.singletons.saturating_add(1);
            Bytes::new()
        }
    };
    // One count for all singletons, so that epochs also grow over the deletion of a record.
    let epoch = txn.header.last_epoch.saturating_add(1);
    txn.header.last_epoch = epoch;
    let record = SingletonRecord {
        holder: command.holder.clone(),
        epoch,
        acquired_at_ms: txn.header.cluster_ms,
        end_ms: now.saturating_add(command.ttl_ms),
        ttl_ms: command.ttl_ms,
        note: note.clone(),
    };
    txn.put(keys::singleton(name), &record);
    txn.effects.push(Effect::SingletonChanged(Box::new(name.clone())));
    let lease = SingletonLease { singleton: name.clone(), epoch, remaining_ms: command.ttl_ms, note };
    Ok(Answered::SingletonLeased(lease))
}
