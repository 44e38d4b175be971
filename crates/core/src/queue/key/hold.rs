//! A worker holds a key with the verdict `unavailable`. When the hold is over, one message at a time probes whether the key works again,
//! so that a key whose calls fail slowly does not take all workers.

use crate::fault::Fault;
use crate::feature::Feature;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::key::record::KeyState;
use crate::queue::lease::{LeaseRecord, LeasedMessage};
use crate::queue::settle::{self, Verdict};
use crate::state::Txn;
use crate::state::header::Header;

/// The hold of a key, or the probing that follows it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct KeyHoldRecord {
    /// When the hold ends or has ended, on cluster time.
    #[prost(uint64, tag = "1")]
    pub until_ms: u64,
    /// Whether that time had come at the key's last review.
    #[prost(bool, tag = "2")]
    pub is_probing: bool,
    /// The probes that have failed in a row.
    #[prost(uint32, tag = "3")]
    pub failed_probes: u32,
}

impl KeyHoldRecord {
    fn new(now_ms: u64, delay_ms: u64, failed_probes: u32) -> Self {
        let backoff_ms = limits::KEY_HOLD_MS.saturating_mul(2u64.saturating_pow(failed_probes));
        let hold_ms = if delay_ms > 0 { delay_ms } else { backoff_ms.min(limits::KEY_HOLD_CAP_MS) };
        Self { until_ms: now_ms.saturating_add(hold_ms), is_probing: false, failed_probes }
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

/// Tells a key the verdict on one of its messages, before the lease ends.
pub(crate) fn settled(txn: &mut Txn<'_>, leased: &LeasedMessage, verdict: &Verdict) -> Result<(), Fault> {
    let Some(name) = key_of(&txn.header, &leased.lease) else { return Ok(()) };
    let delay_ms = match verdict {
        Verdict::Unavailable(unavailable) => Some(unavailable.delay_ms),
        Verdict::Ack(_) | Verdict::Retry(_) | Verdict::Reject(_) | Verdict::NoEffect(_) => None,
        Verdict::Release(_) | Verdict::Extend(_) => return Ok(()),
    };
    let (now_ms, mut key) = (txn.header.cluster_ms, KeyState::load(txn, leased.place.queue, name)?);
    key.record.hold = match (key.record.hold.and_then(|hold| hold.at(now_ms)), delay_ms) {
        (Some(hold), None) if hold.is_probing || is_planted(Bug::KeyHoldLifted) => None,
        // During a hold, this is the answer to a call that began before it.
        (_, None) => return Ok(()),
        (Some(hold), Some(delay_ms)) if hold.is_probing => {
            Some(KeyHoldRecord::new(now_ms, delay_ms, hold.failed_probes.saturating_add(1)))
        }
        (Some(hold), Some(delay_ms)) => {
            Some(KeyHoldRecord { until_ms: hold.until_ms.max(now_ms.saturating_add(delay_ms)), ..hold })
        }
        // The key has recovered since this message was last held, so the trouble is the message's own.
        (None, Some(0)) if settle::state(txn, leased)?.holds.is_some() => return Ok(()),
        (None, Some(delay_ms)) => Some(KeyHoldRecord::new(now_ms, delay_ms, 0)),
    };
    key.review(txn)
}
