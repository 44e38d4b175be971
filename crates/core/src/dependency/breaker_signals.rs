//! What the end of a lease tells the dependencies of its queue.

use crate::dependency::breaker::{Moment, Said};
use crate::dependency::key_outage::KeyOutageRecord;
use crate::effect::{BreakerChange, Effect};
use crate::failure::Failure;
use crate::fault::Fault;
use crate::queue::key;
use crate::queue::lease::LeasedMessage;
use crate::queue::settle::{Unavailable, Verdict};
use crate::state::Txn;

/// How a lease has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LeaseEnd<'a> {
    /// The worker has settled it.
    Settled(&'a Verdict),
    /// The same, but the verdict only says again that its key is unavailable. One key must not open a breaker for all.
    KeyStillUnavailable(&'a Verdict),
    /// It has expired.
    Expired,
}

impl<'a> LeaseEnd<'a> {
    /// The end by a verdict, which `is_known` if it only says again that its key is unavailable.
    pub(crate) fn settled(verdict: &'a Verdict, is_known: bool) -> Self {
        if is_known { Self::KeyStillUnavailable(verdict) } else { Self::Settled(verdict) }
    }
}

/// What the dependencies of a queue say to the end of a lease, once they have heard of it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Breakers {
    /// Whether one of their breakers is not closed.
    pub is_open: bool,
    /// If the lease was a probe and has failed: when the next probe goes, on cluster time. Else 0.
    pub next_probe_ms: u64,
}

/// Tells the dependencies of a queue how one of its leases has ended.
pub(crate) fn lease_ended(txn: &mut Txn<'_>, leased: &LeasedMessage, end: LeaseEnd<'_>) -> Result<Breakers, Fault> {
    let mut breakers = Breakers::default();
    let config = txn.existing_queue(leased.place.queue)?.config.clone();
    let at = Moment { now_ms: txn.header.cluster_ms, index: txn.at.index };
    let expired = Failure { code: "lease_expired".into(), text: String::new() };
    let has_key = key::hold::key_of(&txn.header, &leased.lease).is_some();
    for name in config.dependencies() {
        if leased.lease.signalled && txn.dependency(&name)?.is_some_and(|it| it.breaker.open.is_none()) {
            continue;
        }
        let verdict = match end {
            LeaseEnd::Expired => None,
            LeaseEnd::Settled(verdict) | LeaseEnd::KeyStillUnavailable(verdict) => Some(verdict),
        };
        let said = match verdict {
            None => Said::Unavailable(&expired),
            Some(Verdict::Ack(_)) => Said::Works,
            Some(Verdict::Unavailable(Unavailable { dependency, failure, delay_ms: _ })) => {
                if dependency.is_empty() || *dependency == name.name {
                    Said::Unavailable(failure)
                } else {
                    Said::Nothing
                }
            }
            Some(Verdict::Retry(_) | Verdict::Reject(_) | Verdict::NoEffect(_)) => Said::Answers,
            Some(Verdict::Release(_)) => Said::Nothing,
            Some(Verdict::Extend(_)) => return Ok(breakers),
        };
        let dependency = txn.dependency_mut(&name)?;
        let (id, settings) = (dependency.id, dependency.settings);
        let was_open = dependency.breaker.open.is_some();
        if let Said::Unavailable(why) = said
            && has_key
            && !was_open
            && leased.lease.granted_index > dependency.breaker.changed_index
        {
            let outage = &mut dependency.breaker.key_outage;
            *outage = Some(KeyOutageRecord::after(outage.take(), why, at.now_ms));
            if matches!(end, LeaseEnd::KeyStillUnavailable(_)) {
                continue;
            }
        }
        let was_probe = dependency.breaker.is_probe(leased.lease.granted_index);
        let has_room = dependency.breaker.hear(&settings, leased, said, at);
        if let Some(open) = &dependency.breaker.open {
            breakers.is_open = true;
            if was_probe {
                breakers.next_probe_ms = breakers.next_probe_ms.max(open.probe_at_ms.unwrap_or_default());
            }
        }
        let opened = dependency.breaker.open.as_ref().map(|open| open.cause.clone().unwrap_or_default());
        if has_room {
            txn.effects.push(Effect::Room(id));
        }
        if opened.is_some() != was_open {
            txn.effects.push(Effect::BreakerChanged(Box::new(BreakerChange { dependency: name, opened })));
        }
    }
    Ok(breakers)
}
