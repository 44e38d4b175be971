//! `ReleaseSingleton`: the next holder need not wait for the end of the lease.

use crate::effect::Effect;
use crate::empty::Empty;
use crate::fault::Error;
use crate::refs::SingletonRef;
use crate::rejection::{Rejection, SingletonLost, invalid};
use crate::reply::Answered;
use crate::singleton::check_name;
use crate::singleton::record::SingletonRecord;
use crate::state::Txn;
use crate::{keys, limits};

/// Ends the lease of a holder. It is no error if the lease is over.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReleaseSingleton {
    /// Its name.
    #[prost(message, optional, tag = "1")]
    pub singleton: Option<SingletonRef>,
    /// The holder's epoch; 0: an operator takes the singleton from its holder.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// Why an operator does so.
    #[prost(string, tag = "3")]
    pub reason: String,
    /// Whether the singleton is forgotten, with the note for the next holder.
    #[prost(bool, tag = "4")]
    pub forget: bool,
}

/// Carries out a `ReleaseSingleton`.
pub(crate) fn run(txn: &mut Txn<'_>, command: &ReleaseSingleton) -> Result<Answered, Error> {
    let name = check_name(command.singleton.as_ref())?;
    if command.reason.len() > limits::NOTE_BYTES {
        let reason = format!("expected at most {} bytes, but got {}", limits::NOTE_BYTES, command.reason.len());
        return Err(invalid("reason", reason).into());
    }
    let Some(record) = SingletonRecord::load(txn, name)? else {
        return Err(Rejection::SingletonNotFound(name.clone()).into());
    };
    let (epoch, current) = (command.epoch, record.epoch);
    if epoch != 0 && epoch != current {
        return Err(Rejection::SingletonLost(SingletonLost { singleton: name.clone(), epoch, current }).into());
    }
    if command.forget {
        txn.overlay.delete(keys::singleton(name));
        txn.header.singletons = txn.header.singletons.saturating_sub(1);
    } else {
        txn.put(keys::singleton(name), &SingletonRecord { end_ms: 0, ..record });
    }
    txn.effects.push(Effect::SingletonChanged(Box::new(name.clone())));
    Ok(Answered::SingletonReleased(Empty {}))
}
