//! `RenewSingleton`: the holder goes on.

use bytes::Bytes;

use crate::effect::Effect;
use crate::fault::Error;
use crate::keys;
use crate::refs::SingletonRef;
use crate::reply::Answered;
use crate::singleton::acquire::SingletonLease;
use crate::singleton::record::SingletonRecord;
use crate::singleton::{check_name, check_note, check_ttl};
use crate::state::Txn;

/// Renews the lease of a holder. One that is over cannot be renewed: the singleton must be acquired again, with a new epoch.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RenewSingleton {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub singleton: Option<SingletonRef>,
    /// The holder's epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// How long the lease lasts from now, in milliseconds; 0: as long as before.
    #[prost(uint64, tag = "3")]
    pub ttl_ms: u64,
    /// What the holder leaves for the next one; absent: what was left before stays.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub note: Option<Bytes>,
}

/// Carries out a `RenewSingleton`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &RenewSingleton) -> Result<Answered, Error> {
    let name = check_name(command.singleton.as_ref())?;
    if command.ttl_ms != 0 {
        check_ttl(command.ttl_ms)?;
    }
    check_note(command.note.as_deref())?;
    let mut record = SingletonRecord::held_under(txn, name, command.epoch)?;
    if command.ttl_ms != 0 {
        record.ttl_ms = command.ttl_ms;
    }
    let end_ms = txn.header.lease_ms.saturating_add(record.ttl_ms);
    if end_ms < record.end_ms {
        // Callers that wait sleep until the end that they have read.
        txn.effects.push(Effect::SingletonChanged(Box::new(name.clone())));
    }
    record.end_ms = end_ms;
    if let Some(note) = &command.note {
        record.note = note.clone();
    }
    txn.put(keys::singleton(name), &record);
    let (epoch, remaining_ms) = (record.epoch, record.ttl_ms);
    Ok(Answered::SingletonLeased(SingletonLease { singleton: name.clone(), epoch, remaining_ms, note: Bytes::new() }))
}
