//! Work that should have stopped, but still runs. Its lease goes on, so that a `max_leased` counts it, while its key, its breakers and its
//! saga go on as if the lease had ended.

use crate::dependency::breaker_signals::{self, LeaseEnd};
use crate::failure::Failure;
use crate::fault::Fault;
use crate::queue::lease::{LeaseRecord, LeasedMessage};
use crate::queue::retry::FailedAttempt;
use crate::queue::settle::{self, Unavailable, Verdict};
use crate::queue::{index, key};
use crate::saga::message_events;
use crate::state::Txn;

/// Tells the key and the breakers of a lease that its work is past the worker's timeout. The caller stores the lease.
pub(crate) fn signal(txn: &mut Txn<'_>, leased: &mut LeasedMessage) -> Result<(), Fault> {
    // The work of a withdrawn step may be in time. A hanging probe renews the probing, or its key would take more slots.
    if leased.lease.withdrawn || (leased.lease.signalled && !key::hold::is_probe(txn, leased)?) {
        return Ok(());
    }
    let failure = Failure { code: key::hold::TIMEOUT.into(), text: String::new() };
    let verdict = Verdict::Unavailable(Unavailable { failure, ..Unavailable::default() });
    let is_known = key::hold::settled(txn, leased, &verdict)?;
    breaker_signals::lease_ended(txn, leased, LeaseEnd::settled(&verdict, is_known))?;
    leased.lease.signalled = true;
    Ok(())
}

/// Ends a withdrawn step whose lease has reached its deadline, and lets the lease go on for as long as its worker has asked.
pub(crate) fn abandon(txn: &mut Txn<'_>, leased: LeasedMessage) -> Result<(), Fault> {
    let failed = FailedAttempt::lease_expired();
    message_events::attempt_failed(txn, &leased, failed.record(txn, &leased))?;
    let lease = LeaseRecord { abandoned: true, signalled: true, grace_ms: 0, ..leased.lease.clone() };
    index::replace_lease(txn, leased.place, lease, leased.lease.slot_until_ms());
    settle::message(txn, &leased)?.saga.map_or(Ok(()), |of| message_events::failed(txn, &leased, &of, &failed))
}
