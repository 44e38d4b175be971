//! Identifies the client of a request, so that a greedy client cannot fill the proposal queue or the stream to the leader.

use std::collections::BTreeMap;

use ticketrail_core::RequestId;

/// Where the calls of a client come from. The default is the node itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Source {
    /// The share of its identity, or else of its address.
    pub(crate) share: u32,
    /// The port that it calls from.
    pub(crate) port: u32,
}

/// A session of a client, or a connection whose calls have none. The default is the node itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Caller {
    /// The share of its identity, or else of its address.
    pub(crate) share: u32,
    /// Its number among the callers of that address.
    pub(crate) number: u64,
}

impl Caller {
    /// The caller of a request with this id.
    pub(crate) fn of(id: Option<&RequestId>) -> Self {
        // Only calls without a session of their client have a port. Session ids are random, so they hardly ever equal a port.
        let number = |id: &RequestId| if id.port == 0 { id.session } else { id.port.into() };
        id.map_or_else(Self::default, |id| Self { share: id.share, number: number(id) })
    }
}

/// A caller is modest while it takes up at most one part in this many of a limit.
const MODEST_SHARE: usize = 512;

/// How many bytes may wait in all, once a caller adds `more` to its `own`. Greedy callers must not shut out the others. So a
/// caller that has nothing waiting may pass the `limit`, and a modest one finds room even after many of those.
pub(crate) fn room_for(own: usize, more: usize, limit: usize) -> usize {
    let is_modest = own.saturating_add(more) <= limit / MODEST_SHARE;
    limit.saturating_mul(match (is_modest, own) {
        (true, _) => 3,
        (false, 0) => 2,
        (false, _) => 1,
    })
}

/// Subtracts `amount` from the count of `key`, and removes a count that reaches zero.
pub(crate) fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, amount: usize) {
    match counts.get_mut(key) {
        Some(count) if *count > amount => *count -= amount,
        Some(_) | None => _ = counts.remove(key),
    }
}
