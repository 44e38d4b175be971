//! A worker holds a key with the verdict `unavailable`, or with a timeout. When the hold is over, one message at a time probes whether the
//! key works again, so that a key whose calls fail slowly does not take all workers.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::key::record::KeyState;
use crate::queue::lease::{LeaseRecord, LeasedMessage};
use crate::queue::settle::Verdict;
use crate::state::Txn;
use crate::state::header::Header;

/// The code with which the SDKs retry work that has timed out.
pub(crate) const TIMEOUT: &str = "TIMEOUT";

/// The hold of a key, or the probing that follows it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyHoldRecord {
    /// When the hold ends or has ended, on cluster time.
    #[prost(uint64, tag = "1")]
    pub until_ms: u64,
    /// Whether that time had come at the key's last review.
    #[prost(bool, tag = "2")]
    pub is_probing: bool,
    /// The sequence of the message that is leased as the probe.
    #[prost(uint64, optional, tag = "3")]
    pub probe: Option<u64>,
    /// Whether a probe has failed.
    #[prost(bool, tag = "4")]
    pub probe_failed: bool,
}

impl KeyHoldRecord {
    /// How many more leases it allows.
    pub(super) fn slots(self) -> u64 {
        (self.is_probing && self.probe.is_none()).into()
    }

    /// When the hold or the probing ends.
    pub(super) fn due_ms(self) -> u64 {
        self.until_ms.saturating_add(if self.is_probing { limits::KEY_PROBING_MS } else { 0 })
    }

    /// What is left of it at a cluster time.
    pub(super) fn at(self, now_ms: u64) -> Option<Self> {
        Some(Self { is_probing: self.until_ms <= now_ms, ..self }).filter(|hold| now_ms < hold.due_ms())
    }
}

/// The key that the worker of a lease can hold. The messages of the empty key have nothing in common.
pub(crate) fn key_of<'a>(header: &Header, lease: &'a LeaseRecord) -> Option<&'a str> {
    lease.key.as_deref().filter(|name| !name.is_empty() && header.has(Feature::KeyHolds))
}

/// Whether a lease is the probe of its key.
pub(crate) fn is_probe(txn: &mut Txn<'_>, leased: &LeasedMessage) -> Result<bool, Fault> {
    let Some(name) = key_of(&txn.header, &leased.lease) else { return Ok(false) };
    let hold = KeyState::load(txn, leased.place.queue, name)?.record.hold;
    Ok(hold.is_some_and(|hold| hold.probe == Some(leased.place.sequence)))
}

/// Tells a key the verdict on one of its messages, before the lease ends. Returns whether it only says again that the key is unavailable.
pub(crate) fn settled(txn: &mut Txn<'_>, leased: &LeasedMessage, verdict: &Verdict) -> Result<bool, Fault> {
    let Some(name) = key_of(&txn.header, &leased.lease) else { return Ok(false) };
    let delay_ms = match verdict {
        Verdict::Unavailable(unavailable) => Some(unavailable.delay_ms),
        Verdict::Retry(retry) if retry.failure.as_ref().is_some_and(|failure| failure.code == TIMEOUT) => Some(0),
        Verdict::Ack(_) | Verdict::Retry(_) | Verdict::Reject(_) | Verdict::NoEffect(_) => None,
        Verdict::Release(_) | Verdict::Extend(_) => return Ok(false),
    };
    let (now_ms, mut key) = (txn.header.cluster_ms, KeyState::load(txn, leased.place.queue, name)?);
    let before = key.record.hold.and_then(|hold| hold.at(now_ms));
    key.record.hold = match (before, delay_ms) {
        (Some(hold), None) if hold.is_probing || is_planted(Bug::KeyHoldLifted) => None,
        // During a hold, this is the answer to a call that began before it.
        (_, None) => return Ok(false),
        (_, Some(delay_ms)) => {
            let hold = before.unwrap_or_default();
            let is_probe = hold.probe == Some(leased.place.sequence);
            let least_ms = if is_probe { limits::KEY_HOLD_MS } else { 0 };
            let until_ms = hold.until_ms.max(now_ms.saturating_add(delay_ms.max(least_ms)));
            Some(KeyHoldRecord { until_ms, probe_failed: hold.probe_failed || is_probe, ..hold })
        }
    };
    key.review(txn)?;
    Ok(before.is_some() && matches!(verdict, Verdict::Unavailable(_)))
}
