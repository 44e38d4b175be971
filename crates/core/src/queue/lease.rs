//! Leases: which worker holds which message, and the token that proves it.

use bytes::Bytes;

use crate::cluster::secret::Secret;
use crate::fault::{Error, Fault};
use crate::feature::Feature;
use crate::first_release::rules::{self as first_release, Rules};
use crate::ids::{LeaseToken, Place, PlaceRecord, QueueId};
use crate::keys::{self, Builder, Key, Tag};
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::message;
use crate::queue::message::StateRecord;
use crate::queue::receive::Handle;
use crate::rejection::{LeaseLost, Rejection, invalid};
use crate::state::Txn;

/// A lease. It copies what the ack of a plain message needs, so that the ack reads nothing else.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct LeaseRecord {
    /// [`Place::space_priority`] of the message's place.
    #[prost(uint32, tag = "1")]
    pub space_priority: u32,
    /// The log index of the grant.
    #[prost(uint64, tag = "2")]
    pub granted_index: u64,
    /// Leases ever granted on the message, this one included.
    #[prost(uint32, tag = "3")]
    pub receive_count: u32,
    /// When it ends, on the lease clock.
    #[prost(uint64, tag = "4")]
    pub deadline_ms: u64,
    /// When it was granted, on the lease clock.
    #[prost(uint64, tag = "5")]
    pub granted_lease_ms: u64,
    /// When it was granted, on cluster time.
    #[prost(uint64, tag = "6")]
    pub granted_at_ms: u64,
    /// The message's size.
    #[prost(uint64, tag = "7")]
    pub size: u64,
    /// The id of the message's body, if that is stored apart; 0: it is not.
    #[prost(uint64, tag = "8")]
    pub body: u64,
    /// Whether the message has a state record.
    #[prost(bool, tag = "9")]
    pub has_state: bool,
    /// Whether the message came from another place.
    #[prost(bool, tag = "10")]
    pub moved: bool,
    /// Failures ever recorded of the message.
    #[prost(uint64, tag = "11")]
    pub history: u64,
    /// The worker that holds it.
    #[prost(string, tag = "12")]
    pub worker: String,
    /// Whether the message has a group, a dedup id, a time to live or a policy of its own, blocks a group, or belongs to a
    /// saga. Then the end of the lease must read the message's record too.
    #[prost(bool, tag = "13")]
    pub needs_record: bool,
    /// Whether the saga of the message has withdrawn this step. The worker may finish it, but cannot extend the lease.
    #[prost(bool, tag = "14")]
    pub withdrawn: bool,
    /// When the message came to its queue, on cluster time; 0: the lease was granted in an older format.
    #[prost(uint64, tag = "15")]
    pub enqueued_at_ms: u64,
    /// As in the message's state.
    #[prost(bool, tag = "16")]
    pub has_report: bool,
    /// The key that counts it; absent: none does.
    #[prost(string, optional, tag = "17")]
    pub key: Option<String>,
    /// Whether the breakers of its queue have counted it already, because its work is [overdue](crate::queue::overdue).
    #[prost(bool, tag = "18")]
    pub signalled: bool,
    /// For how long after the deadline the worker of a withdrawn step keeps its slot.
    #[prost(uint64, tag = "19")]
    pub grace_ms: u64,
    /// Whether its saga has ended the step. The lease only holds a slot.
    #[prost(bool, tag = "20")]
    pub abandoned: bool,
    /// Whether the message belongs to a saga, and its worker answers checks.
    #[prost(bool, tag = "21")]
    pub has_inbox: bool,
    /// Whether the message is a check.
    #[prost(bool, tag = "22")]
    pub is_check: bool,
    /// How many repeats of its receive have got it too.
    #[prost(uint32, tag = "23")]
    pub repeats: u32,
    /// As in the message's state.
    #[prost(uint32, tag = "24")]
    pub unseen: u32,
    /// How many of the replies with it have certainly not arrived.
    #[prost(uint32, tag = "25")]
    pub undelivered: u32,
    /// When its worker last reported new progress, on cluster time; 0: it has not.
    #[prost(uint64, tag = "26")]
    pub progress_at_ms: u64,
}

pub(crate) fn lease_key(queue: QueueId, sequence: u64) -> Key {
    Builder::new(Tag::Lease).number(queue.0).number(sequence).0
}

/// A leased message: its place and its lease.
pub(crate) struct LeasedMessage {
    /// The message's place.
    pub place: Place,
    /// The lease.
    pub lease: LeaseRecord,
}

impl LeaseRecord {
    /// Until when it holds its slot, on the lease clock.
    pub(crate) fn slot_until_ms(&self) -> u64 {
        self.deadline_ms.saturating_add(self.grace_ms)
    }

    /// Whether none of the replies with it has arrived.
    pub(crate) fn is_unseen(&self) -> bool {
        self.undelivered > self.repeats
    }

    /// Whether the result of its work still counts at this time.
    fn is_live(&self, now_ms: u64) -> bool {
        self.deadline_ms > now_ms && !self.abandoned
    }

    /// The message's place in `queue`.
    pub(crate) fn place(&self, queue: QueueId, sequence: u64) -> Result<Place, Fault> {
        let place = PlaceRecord { queue: queue.0, space_priority: self.space_priority, sequence };
        message::place(&place, &keys::lease(queue, sequence))
    }
}

/// Checks how long a lease is asked for; 0: as long as the queue says.
pub(crate) fn check_length(lease_ms: u64) -> Result<(), Rejection> {
    let (low, high) = (limits::LEASE_MIN_MS, limits::LEASE_MAX_MS);
    if lease_ms != 0 && !(low..=high).contains(&lease_ms) {
        return Err(invalid("lease", format!("expected {low} to {high} ms, but got {lease_ms}")));
    }
    Ok(())
}

/// The token of a lease, as a delivery carries it.
pub(crate) fn token(secret: &Secret, queue: QueueId, sequence: u64, receive_count: u32, granted_index: u64) -> Bytes {
    let hash = secret.token(queue, sequence, receive_count, granted_index);
    LeaseToken { group: queue.group(), queue, sequence, hash }.to_bytes().into()
}

/// The lease of a message, if it has one.
pub(crate) fn find(txn: &Txn<'_>, queue: QueueId, sequence: u64) -> Result<Option<LeaseRecord>, Fault> {
    txn.record("a lease", &keys::lease(queue, sequence))
}

/// The lease that was granted with `handle`, as it is now, if it is still live.
pub(crate) fn live(txn: &mut Txn<'_>, handle: &Handle) -> Result<Option<LeaseRecord>, Fault> {
    let queue = QueueId(handle.place.queue);
    if txn.queue(queue)?.is_none() {
        return Ok(None);
    }
    let now = txn.header.lease_ms;
    let lease = find(txn, queue, handle.place.sequence)?;
    Ok(lease.filter(|l| l.granted_index == handle.granted_index && l.is_live(now)))
}

/// Notes that a repeated receive has got this lease.
pub(crate) fn note_repeat(txn: &mut Txn<'_>, handle: &Handle, lease: LeaseRecord) {
    if txn.header.has(Feature::NodeReleases) {
        txn.put(
            keys::lease(QueueId(handle.place.queue), handle.place.sequence),
            &LeaseRecord { repeats: lease.repeats.saturating_add(1), ..lease },
        );
    }
}

/// The message whose lease `token` proves. An expired lease settles nothing, even if no entry has ended it yet. One that only
/// holds a slot takes every verdict but an ack.
pub(crate) fn prove(txn: &mut Txn<'_>, token: &[u8], is_ack: bool) -> Result<LeasedMessage, Error> {
    if txn.rules == Rules::FirstRelease {
        first_release::check_lease_token(token)?;
    }
    let token = LeaseToken::from_bytes(token).map_err(|e| invalid("lease_token", e.to_string()))?;
    let LeaseToken { group, queue, sequence, hash } = token;
    let lost = |receive_count| Error::from(Rejection::LeaseLost(LeaseLost { receive_count }));
    if group != queue.group() || txn.queue(queue)?.is_none() {
        return Err(lost(None));
    }
    let Some(lease) = find(txn, queue, sequence)? else {
        let state: Option<StateRecord> = txn.record("a message's state", &keys::state(queue, sequence))?;
        let purged = txn.queue(queue)?.is_some_and(|q| sequence < q.record.purged_below);
        return Err(lost(state.filter(|_| !purged).map(|s| s.receive_count)));
    };
    let proven =
        txn.secret().is_some_and(|s| s.token(queue, sequence, lease.receive_count, lease.granted_index) == hash);
    let proven = proven || is_planted(Bug::AcceptOldToken);
    let now_ms = txn.header.lease_ms;
    let expired = if is_ack { !lease.is_live(now_ms) } else { lease.slot_until_ms() <= now_ms };
    let expired = expired && !is_planted(Bug::AcceptExpiredToken);
    if !proven || expired {
        return Err(lost(Some(lease.receive_count)));
    }
    Ok(LeasedMessage { place: lease.place(queue, sequence)?, lease })
}
