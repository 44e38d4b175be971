//! Samples of the state's digest, by which monitoring sees whether replicas agree.
//!
//! Busy replicas are hardly ever at the same entry when they are asked. So each keeps the digest at the first entry of each minute.
//! The leader's stamp on the entry says which one that is, so all replicas choose the same entry.

use parking_lot::Mutex;
use ticketrail_core::Fault;

use crate::raft::consensus::AppliedState;

/// The time between two samples, in milliseconds. It is longer than the usual time between two scrapes.
const EVERY_MS: u64 = 60_000;

/// The rolling hash of all writes up to a log entry. Two replicas with the same `index` must have the same `digest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateDigest {
    /// The index of the entry.
    pub index: u64,
    /// The hash.
    pub digest: u64,
}

/// The newest sample, with the number of its minute.
#[derive(Debug, Default)]
pub(crate) struct DigestSampler(Mutex<Option<(u64, StateDigest)>>);

impl DigestSampler {
    /// Takes a sample if the entry that was just applied to `state` is the first of its minute.
    pub(crate) fn applied(&self, proposed_at_ms: u64, state: &impl AppliedState) -> Result<(), Fault> {
        let minute = proposed_at_ms / EVERY_MS;
        if self.0.lock().is_none_or(|(sampled, _)| sampled != minute) {
            let clock = state.clock()?;
            *self.0.lock() = Some((minute, StateDigest { index: clock.index, digest: clock.digest }));
        }
        Ok(())
    }

    /// The newest sample. `None`: no entry was applied since the start.
    pub(crate) fn newest(&self) -> Option<StateDigest> {
        self.0.lock().map(|(_, sample)| sample)
    }
}
