//! What a queue refuses to take from a producer, and when to try again.

use ticketrail_core::reply::Full;
use ticketrail_history::rules::bounds::{Bounds, Newcomer, Usage};
use ticketrail_history::rules::rate::Pace;

use super::queue::{Queue, State};

impl Queue {
    /// The rate that is reckoned with at `now`: measured, or else expected.
    pub(crate) fn rate(&self, now: u64) -> Option<Pace> {
        self.drain.pace(now).or_else(|| self.expected_rate())
    }

    pub(crate) fn expected_rate(&self) -> Option<Pace> {
        Pace::expected(self.settings.expected_rate_milli.unwrap_or(0))
    }

    /// The bound that the queue would exceed with one more message; `None`: there is room.
    pub(crate) fn bound_passed(&self, newcomer: &Newcomer, now: u64) -> Option<Full> {
        let full = self.with_bounds(|bounds, held| bounds.refusal(held, newcomer, self.rate(now)))?;
        let (bound, limit, held, retry_after_ms) = (full.bound.into(), full.limit, full.held, full.again);
        Some(Full { queue: self.name.clone(), bound, limit, held, retry_after_ms, key: None })
    }

    /// Whether a dead letter of `size` bytes goes over a bound. It comes all the same.
    pub(crate) fn is_over_bound(&self, size: u64) -> bool {
        self.with_bounds(|bounds, held| bounds.by_size(held, size, None).is_some())
    }

    /// The most messages of a key without a `max_depth`.
    pub(crate) fn share(&self, bytes: u64) -> Option<u64> {
        self.with_bounds(|bounds, held| bounds.share(held, bytes))
    }

    fn with_bounds<T>(&self, look: impl FnOnce(&Bounds<'_>, &Usage) -> T) -> T {
        let rules = self.settings.shed.iter().flat_map(|shed| &shed.rules);
        let shed: Vec<(u32, u32)> = rules.map(|rule| (rule.above_percent, rule.below_priority)).collect();
        let limit = |limit: Option<u64>| limit.unwrap_or(0);
        let (max_depth, max_bytes) = (limit(self.settings.max_depth), limit(self.settings.max_bytes));
        let max_wait = limit(self.settings.max_wait_ms);
        let waiting = self.count(|state| matches!(state, State::Ready(_) | State::Blocked { .. }));
        let held = Usage { depth: self.depth(), bytes: self.bytes(), waiting };
        look(&Bounds { max_depth, max_bytes, max_wait, shed: &shed }, &held)
    }
}
