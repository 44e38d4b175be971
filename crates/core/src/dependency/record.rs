//! The record of a dependency.

use crate::dependency::breaker::BreakerRecord;
use crate::dependency::settings::DependencySettings;
use crate::keys::{Builder, Key, Tag};
use crate::queue::credit::CreditRecord;
use crate::refs::DependencyRef;

/// A dependency. An entry that changes it writes it once.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DependencyRecord {
    /// Its id. A dependency that is deleted and created again has a new id.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// When it was created, on cluster time.
    #[prost(uint64, tag = "2")]
    pub created_at_ms: u64,
    /// All settings, none absent.
    #[prost(message, required, tag = "3")]
    pub settings: DependencySettings,
    /// Queues that name it.
    #[prost(uint64, tag = "4")]
    pub queues: u64,
    /// Leases of these queues now.
    #[prost(uint64, tag = "5")]
    pub leased: u64,
    /// What its rate has saved; absent: a whole burst.
    #[prost(message, optional, tag = "6")]
    pub credit: Option<CreditRecord>,
    /// Its breaker.
    #[prost(message, required, tag = "7")]
    pub breaker: BreakerRecord,
}

pub(crate) fn dependency_key(dependency: &DependencyRef) -> Key {
    let DependencyRef { namespace, name } = dependency;
    Builder::new(Tag::Dependency).byte(u8::try_from(namespace.len()).unwrap_or(u8::MAX)).text(namespace).text(name).0
}
