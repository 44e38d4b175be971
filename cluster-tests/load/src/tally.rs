//! Counts what all clients have done.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use ticketrail_history::format::Kind;

/// How the calls of one kind ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Count {
    /// Succeeded.
    pub ok: u64,
    /// Certainly had no effect.
    pub failed: u64,
    /// Unknown outcome.
    pub unknown: u64,
}

/// Counts what all clients of a load have done.
#[derive(Debug, Default)]
pub struct Tally(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    calls: BTreeMap<Kind, Count>,
    /// Observations, by name.
    seen: BTreeMap<&'static str, u64>,
}

impl Tally {
    /// The calls, by kind.
    pub fn calls(&self) -> BTreeMap<Kind, Count> {
        self.lock().calls.clone()
    }

    /// The calls of one kind.
    pub fn of(&self, kind: Kind) -> Count {
        self.lock().calls.get(&kind).copied().unwrap_or_default()
    }

    /// How often something was observed: `messages` enqueued, `duplicates` among them, `deliveries`, `redeliveries`,
    /// `dead`, `acked`, `taken` (acked as received), `cancelled`, `rescheduled`, `children`, `leases_lost`, `overruns`,
    /// `silent`, `keys_full` (messages that the `max_depth` of their key has refused), `accepted_enqueues` (calls that added a message).
    pub fn seen(&self, name: &str) -> u64 {
        self.lock().seen.get(name).copied().unwrap_or(0)
    }

    /// All observations, by name.
    pub fn all_seen(&self) -> BTreeMap<&'static str, u64> {
        self.lock().seen.clone()
    }

    pub(crate) fn end(&self, kind: Kind, end: impl FnOnce(&mut Count)) {
        end(self.lock().calls.entry(kind).or_default());
    }

    pub(crate) fn see(&self, name: &'static str, times: usize) {
        if times > 0 {
            *self.lock().seen.entry(name).or_default() += times as u64;
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
