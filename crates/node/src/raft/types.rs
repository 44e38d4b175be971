//! The types that openraft works with. Only [`Types`] depends on the runtime.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;

use bytes::Bytes;
use openraft::{AsyncRuntime, EntryPayload, OptionalSend, RaftTypeConfig, impls};
use ticketrail_core::{Rejection, Reply};

use super::leader_id::{Elected, LeaderId};
use crate::peer::members::Member;

/// openraft's type configuration for the runtime `R`. It is written by hand because openraft's macro does not support type
/// parameters.
pub(crate) struct Types<R>(PhantomData<fn() -> R>);

impl<R: AsyncRuntime> RaftTypeConfig for Types<R> {
    type D = Proposal;
    type R = Replies;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = impls::ChangeMembers<u64, Member>;
    type Payload = Payload;
    type Entry = Entry;
    type Responder<T>
        = impls::ProgressResponder<Self, T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = impls::InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type AsyncRuntime = R;
    type ErrorSource = impls::BoxedErrorSource;
}

pub(crate) type Vote = impls::Vote<LeaderId>;
pub(crate) type LogId = openraft::LogId<Elected>;
pub(crate) type Payload = EntryPayload<Proposal, Membership>;
pub(crate) type Entry = impls::Entry<Elected, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Member>;
pub(crate) type StoredMembership = openraft::StoredMembership<Elected, Membership>;
/// A snapshot with data of type `D`.
pub(crate) type Snapshot<D> = openraft::Snapshot<Elected, Membership, D>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<Elected, Membership>;

/// An encoded `ticketrail_core::Entry`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proposal(pub(crate) Bytes);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.0.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// The results of an entry, one for each of its requests.
#[derive(Debug, Default)]
pub(crate) struct Replies(pub(crate) Vec<Result<Reply, Rejection>>);

impl<R> fmt::Debug for Types<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Types")
    }
}

impl<R> Clone for Types<R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for Types<R> {}

impl<R> Default for Types<R> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<R> PartialEq for Types<R> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<R> Eq for Types<R> {}

impl<R> PartialOrd for Types<R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<R> Ord for Types<R> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl<R> Hash for Types<R> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
