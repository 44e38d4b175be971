//! `Expire`: ends leases that have expired. The leader names them, and each is checked here.

use crate::dependency::breaker_signals::{self, LeaseEnd};
use crate::effect::Effect;
use crate::failure::Failure;
use crate::fault::Error;
use crate::ids::QueueId;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::lease::{self, LeasedMessage};
use crate::queue::retry::{self, FailedAttempt};
use crate::queue::settle::{self, Release, Verdict};
use crate::queue::{hold, overdue};
use crate::rejection::invalid;
use crate::reply::Answered;
use crate::state::Txn;

/// Leases that have expired, as the leader sees it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Expire {
    /// The leases, at most 1,000.
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<ExpiredLease>,
}

/// One expired lease.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExpiredLease {
    /// The queue's id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// The message's sequence.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The log index of the grant, so that a newer lease of the same message goes on.
    #[prost(uint64, tag = "3")]
    pub granted_index: u64,
}

/// Expired leases were ended.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Expired {
    /// How many of the named leases had really expired.
    #[prost(uint32, tag = "1")]
    pub count: u32,
}

/// Carries out an `Expire`. Ends as many leases as the entry has room for, and tells the leader of the others again.
pub(crate) fn run(txn: &mut Txn<'_>, command: &Expire) -> Result<Answered, Error> {
    if command.leases.len() > limits::EXPIRE_LEASES {
        let (limit, got) = (limits::EXPIRE_LEASES, command.leases.len());
        return Err(invalid("leases", format!("expected at most {limit}, but got {got}")).into());
    }
    let mut count = 0u32;
    for expired in &command.leases {
        let (queue, sequence) = (QueueId(expired.queue), expired.sequence);
        if txn.queue(queue)?.is_none() {
            continue;
        }
        let Some(lease) = lease::find(txn, queue, sequence)? else { continue };
        if lease.granted_index != expired.granted_index || lease.deadline_ms > txn.header.lease_ms {
            continue;
        }
        if txn.is_nearly_full() {
            let (granted_index, deadline_ms) = (lease.granted_index, lease.deadline_ms);
            txn.effects.push(Effect::Leased { queue, sequence, deadline_ms, granted_index });
            continue;
        }
        let mut leased = LeasedMessage { place: lease.place(queue, sequence)?, lease };
        if is_planted(Bug::KeySlotKept) {
            leased.lease.key = None;
        }
        count = count.saturating_add(1);
        if leased.lease.is_unseen() {
            settle::apply_verdict(txn, leased, &Verdict::Release(Release { unseen: true, ..Release::default() }))?;
            continue;
        }
        let breakers = breaker_signals::lease_ended(txn, &leased, LeaseEnd::Expired)?;
        if leased.lease.slot_until_ms() > txn.header.lease_ms {
            overdue::abandon(txn, leased)?;
        } else if settle::is_unwanted(txn, &leased)? {
            settle::end_unwanted(txn, &leased, &FailedAttempt::lease_expired(), false)?;
        } else if breakers.is_open {
            let record = &mut txn.queue_mut(queue)?.record;
            record.lease_expired = record.lease_expired.saturating_add(1);
            hold::run(txn, &leased, &Failure::default(), 0, breakers)?;
        } else {
            retry::back_off(txn, &leased, FailedAttempt::lease_expired(), None)?;
        }
    }
    Ok(Answered::Expired(Expired { count }))
}
