//! What settings and requests may ask for, and the times of a new message. Times are milliseconds. An error names the field.

use std::ops::RangeInclusive;

const DAY: u64 = 86_400_000;
/// The longest delay, time to live and wait.
pub const DELAY: u64 = 366 * DAY;
/// The length of a lease. Extensions cannot make it longer than the longest.
pub const LEASES: RangeInclusive<u64> = 1_000..=DAY / 2;
/// The window in which failures are counted.
pub const FAILURE_WINDOWS: RangeInclusive<u64> = 1_000..=DELAY;
/// How long a dedup id is remembered.
pub const DEDUP_WINDOWS: RangeInclusive<u64> = 1_000..=30 * DAY;
/// How long the outcome of an ack is kept.
pub const RETENTIONS: RangeInclusive<u64> = 0..=7 * DAY;

fn require(holds: bool, field: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(field) }
}

/// Checks the attempt budget and the backoff, of a queue or of a message.
pub fn check_retry(tries: Option<u32>, base: Option<u64>, cap: Option<u64>) -> Result<(), &'static str> {
    require(tries.is_none_or(|tries| tries <= 100), "max_attempts")?;
    require(base.is_none_or(|base| (1..=DAY).contains(&base)), "backoff_base_ms")?;
    require(cap.is_none_or(|cap| (base.unwrap_or(1)..=DAY).contains(&cap)), "backoff_cap_ms")
}

/// Checks the rules for shedding: above so many percent, below this priority.
pub fn check_shed(mut rules: impl ExactSizeIterator<Item = (u32, u32)>) -> Result<(), &'static str> {
    require(rules.len() <= 10, "shed")?;
    rules.try_for_each(|(above, below)| {
        require(above <= 99, "shed.above_percent")?;
        require((1..=9).contains(&below), "shed.below_priority")
    })
}

/// Checks the options of a new message.
pub fn check_message(group: &str, priority: Option<u32>, dedup_id: &str, ttl: u64) -> Result<(), &'static str> {
    require(group.len() <= 256, "group")?;
    require(priority.is_none_or(|priority| priority <= 9), "priority")?;
    require(dedup_id.len() <= 256, "dedup_id")?;
    require(ttl <= DELAY, "ttl")
}

/// When a message is ready: after its delay or at its time, whichever is later.
pub fn ready_at(now: u64, delay: u64, at: u64) -> Result<u64, &'static str> {
    require(delay <= DELAY, "delay")?;
    require(at.saturating_sub(now) <= DELAY, "deliver_at")?;
    Ok((now + delay).max(at))
}

/// When a message expires: after its `ttl` or `at` its time, whichever is earlier. Without either, its queue decides. 0: not set.
pub fn expires_at(ready: u64, ttl: u64, at: u64, queue_ttl: u64) -> Option<u64> {
    match (ttl, at) {
        (0, 0) => (queue_ttl > 0).then_some(ready + queue_ttl),
        (0, _) => Some(at),
        (_, 0) => Some(ready + ttl),
        (_, _) => Some(at.min(ready + ttl)),
    }
}
