//! The record of a singleton: its holder, its epoch and its lease.

use bytes::Bytes;

use crate::fault::{Error, Fault};
use crate::keys::{self, Builder, Key, Tag};
use crate::planted::{Bug, is_planted};
use crate::refs::SingletonRef;
use crate::rejection::{Rejection, SingletonLost};
use crate::state::Txn;

/// A singleton, as it is stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct SingletonRecord {
    /// The last holder's word for itself.
    #[prost(string, tag = "1")]
    pub holder: String,
    /// The last holder's epoch.
    #[prost(uint64, tag = "2")]
    pub epoch: u64,
    /// When it was acquired, on cluster time.
    #[prost(uint64, tag = "3")]
    pub acquired_at_ms: u64,
    /// The end of the lease, on the lease clock; 0: it was released.
    #[prost(uint64, tag = "4")]
    pub end_ms: u64,
    /// How long the lease lasts from each renewal.
    #[prost(uint64, tag = "5")]
    pub ttl_ms: u64,
    /// What a holder has left for the next one.
    #[prost(bytes = "bytes", tag = "6")]
    pub note: Bytes,
}

pub(crate) fn singleton_key(singleton: &SingletonRef) -> Key {
    let SingletonRef { namespace, name } = singleton;
    Builder::new(Tag::Singleton).byte(u8::try_from(namespace.len()).unwrap_or(u8::MAX)).text(namespace).text(name).0
}

impl SingletonRecord {
    /// The singleton of that name; `None`: there is none.
    pub(crate) fn load(txn: &Txn<'_>, name: &SingletonRef) -> Result<Option<Self>, Fault> {
        txn.record("a singleton", &keys::singleton(name))
    }

    /// The singleton of that name, if `epoch` is the current one and its lease lasts. Once that is not so, it never is again:
    /// an epoch is given once, and a lease that is over cannot be renewed.
    pub(crate) fn held_under(txn: &Txn<'_>, name: &SingletonRef, epoch: u64) -> Result<Self, Error> {
        let record = Self::load(txn, name)?;
        let current = record.as_ref().map_or(0, |record| record.epoch);
        let passes = epoch == current || (epoch < current && is_planted(Bug::AcceptOldEpoch));
        match record {
            Some(record) if passes && record.remaining_ms(txn.header.lease_ms) > 0 => Ok(record),
            Some(_) | None => {
                Err(Rejection::SingletonLost(SingletonLost { singleton: name.clone(), epoch, current }).into())
            }
        }
    }

    /// What is left of the lease at `now` on the lease clock, in milliseconds; 0: the singleton has no holder.
    pub(crate) fn remaining_ms(&self, now: u64) -> u64 {
        self.end_ms.saturating_sub(now)
    }
}
