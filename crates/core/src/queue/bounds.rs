//! The bounds of a queue. They refuse producers only (docs/semantics.md "Bounds").

use crate::feature::Feature;
use crate::limits;
use crate::planted::{Bug, is_planted};
use crate::queue::counters::QueueRecord;
use crate::queue::enqueue::Enqueue;
use crate::queue::rate::{self, Delivering};
use crate::queue::settings::{ConfigRecord, QueueSettings};
use crate::rejection::Full;
use crate::state::header::Header;

/// A message that a producer wants to enqueue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IncomingMessage {
    /// The size that counts against `max_bytes`.
    pub bytes: u64,
    /// Its priority.
    pub priority: u8,
    /// Whether it is delayed first: then it does not wait for a worker yet.
    pub delayed: bool,
    /// Whether it takes the place of a message that its own commit acks. Then a bound does not refuse it.
    pub replaces_acked: bool,
    has_dedup_id: bool,
    most_dedup_ids: u64,
}

impl IncomingMessage {
    /// The message of an enqueue.
    pub(crate) fn new(part: &Enqueue, bytes: u64, delayed: bool) -> Self {
        let priority = part.priority.and_then(|priority| u8::try_from(priority).ok());
        let has_dedup_id = !part.dedup_id.is_empty();
        let priority = priority.unwrap_or(limits::PRIORITY_DEFAULT);
        Self { bytes, priority, delayed, replaces_acked: false, has_dedup_id, most_dedup_ids: limits::DEDUP_IDS }
    }

    /// The same message under the limits of a state's format.
    pub(crate) fn in_format_of(self, header: &Header) -> Self {
        if header.has(Feature::LargeBacklogs) {
            self
        } else {
            Self { most_dedup_ids: limits::DEDUP_IDS_BEFORE_FORMAT_11, ..self }
        }
    }

    /// The copy of an event.
    pub(crate) fn copy(bytes: u64, replaces_acked: bool) -> Self {
        let priority = limits::PRIORITY_DEFAULT;
        Self { bytes, priority, delayed: false, replaces_acked, has_dedup_id: false, most_dedup_ids: limits::DEDUP_IDS }
    }

    /// A message of a saga that wants to start.
    pub(crate) fn of_saga(bytes: u64) -> Self {
        Self::copy(bytes, false)
    }
}

/// Checks a message against the bounds at `now`. Returns whether it goes over one, which only a message that replaces
/// an acked one may do.
pub(crate) fn admit(
    now: u64,
    delivering: Delivering,
    config: &ConfigRecord,
    record: &QueueRecord,
    incoming: IncomingMessage,
) -> Result<bool, Full> {
    match passed_at(now, delivering, config, record, incoming) {
        None => Ok(false),
        Some(full) if !incoming.replaces_acked => Err(full),
        // An ack does not free its dedup id, so this limit holds for all.
        Some(_) => dedup_ids(config, record, incoming).map_or(Ok(true), Err),
    }
}

/// The bound that a message would exceed at `now`, if there is one. Updates a copy of the measured rate if the answer
/// depends on it.
fn passed_at(
    now: u64,
    delivering: Delivering,
    config: &ConfigRecord,
    record: &QueueRecord,
    incoming: IncomingMessage,
) -> Option<Full> {
    let exceeded_before = exceeded(config, record, incoming);
    if exceeded_before.is_none() && config.settings.max_wait_ms.is_none_or(|limit| limit == 0) {
        return None;
    }
    let mut record = record.clone();
    record.count_busy_time(now, delivering);
    exceeded(config, &record, incoming)
}

/// The bound that a message would exceed, if there is one.
pub(crate) fn exceeded(config: &ConfigRecord, record: &QueueRecord, incoming: IncomingMessage) -> Option<Full> {
    exceeded_capacity(config, record, incoming.bytes)
        .or_else(|| shed(config, record, incoming))
        .or_else(|| max_wait(config, record, incoming))
        .or_else(|| dedup_ids(config, record, incoming))
}

fn dedup_ids(config: &ConfigRecord, record: &QueueRecord, incoming: IncomingMessage) -> Option<Full> {
    full(config, "dedup_ids", incoming.most_dedup_ids, record.dedup_ids, incoming.has_dedup_id.into())
}

/// The bound on depth or bytes that a message would exceed, if there is one. Dead letters are added nevertheless.
pub(crate) fn exceeded_capacity(config: &ConfigRecord, record: &QueueRecord, bytes: u64) -> Option<Full> {
    let settings = &config.settings;
    let depth = record.depth();
    let by_depth = settings.max_depth.and_then(|limit| full(config, "max_depth", limit, depth, 1));
    if let Some(bound) = by_depth {
        let excess = depth.saturating_sub(nine_tenths(bound.limit));
        return Some(Full { retry_after_ms: retry_after(config, record, Some(excess)), ..bound });
    }
    let bound = settings.max_bytes.and_then(|limit| full(config, "max_bytes", limit, record.bytes, bytes))?;
    // The excess in messages: bytes by the mean size of the messages on the queue.
    let excess = u128::from(record.bytes.saturating_sub(nine_tenths(bound.limit)));
    let excess = excess.saturating_mul(depth.into()).checked_div(record.bytes.into());
    let excess = excess.and_then(|messages| u64::try_from(messages).ok());
    Some(Full { retry_after_ms: retry_after(config, record, excess), ..bound })
}

/// How many more messages `max_depth` and `max_bytes` let in, if they have the mean size, or this one if it is larger.
/// `None`: any number. Bytes are not counted by key, so this estimate holds only once half of `max_bytes` is used.
pub(crate) fn free(settings: &QueueSettings, record: &QueueRecord, bytes: u64) -> Option<u64> {
    let (depth, max_depth, max_bytes) = (record.depth(), settings.max_depth(), settings.max_bytes());
    let by_depth = (max_depth > 0).then(|| max_depth.saturating_sub(depth));
    let free_bytes = max_bytes.saturating_sub(record.bytes);
    let mean_bytes = record.bytes.checked_div(depth).filter(|_| max_bytes > 0 && free_bytes <= record.bytes);
    let by_bytes = mean_bytes.and_then(|mean| free_bytes.checked_div(mean.max(bytes)));
    by_depth.into_iter().chain(by_bytes).min()
}

/// `shed`: above a share of `max_depth`, messages below a priority are refused.
fn shed(config: &ConfigRecord, record: &QueueRecord, incoming: IncomingMessage) -> Option<Full> {
    let max_depth = config.settings.max_depth.filter(|limit| *limit > 0)?;
    let depth = record.depth();
    let rules = config.settings.shed.iter().flat_map(|shed| &shed.rules);
    let rules = rules.filter(|rule| u32::from(incoming.priority) < rule.below_priority);
    let limit = rules.map(|rule| percent(max_depth, rule.above_percent)).find(|limit| depth >= *limit)?;
    Some(refusal(config, "shed", limit, depth))
}

/// `max_wait`: a message is refused if it would wait too long for a worker.
fn max_wait(config: &ConfigRecord, record: &QueueRecord, incoming: IncomingMessage) -> Option<Full> {
    let max_wait_ms = config.settings.max_wait_ms.filter(|limit| *limit > 0 && !incoming.delayed)?;
    let rate = rate::known(config, record)?;
    let waiting = record.ready.saturating_add(record.blocked);
    let with_this = waiting.saturating_add(1);
    if !rate.takes_longer(with_this, max_wait_ms) {
        return None;
    }
    let excess = waiting.saturating_sub(nine_tenths(rate.messages_in(max_wait_ms)));
    let retry_after_ms = retry_after(config, record, Some(excess));
    Some(Full { retry_after_ms, ..refusal(config, "max_wait", max_wait_ms, rate.time_of(with_this)) })
}

fn nine_tenths(limit: u64) -> u64 {
    percent(limit, 90)
}

fn percent(limit: u64, percent: u32) -> u64 {
    let share = u128::from(limit).saturating_mul(percent.into()).checked_div(100).unwrap_or_default();
    u64::try_from(share).unwrap_or(u64::MAX)
}

/// How long the queue's workers need for the excess, in milliseconds.
fn retry_after(config: &ConfigRecord, record: &QueueRecord, excess: Option<u64>) -> u64 {
    match (rate::known(config, record), excess) {
        (Some(rate), Some(excess)) => {
            rate.time_of(excess).clamp(limits::RETRY_AFTER_MIN_MS, limits::RETRY_AFTER_MAX_MS)
        }
        (Some(_) | None, _) => limits::RETRY_AFTER_MS,
    }
}

/// The refusal of `more` messages or bytes beside those that are `held`, if they exceed the limit; 0: there is none.
pub(crate) fn full(config: &ConfigRecord, bound: &str, limit: u64, held: u64, more: u64) -> Option<Full> {
    let most = limit.saturating_add(u64::from(is_planted(Bug::OneOverBound)));
    (limit > 0 && more > 0 && held.saturating_add(more) > most).then(|| refusal(config, bound, limit, held))
}

fn refusal(config: &ConfigRecord, bound: &str, limit: u64, held: u64) -> Full {
    let queue = config.name.clone();
    Full { queue, bound: bound.into(), limit, held, retry_after_ms: limits::RETRY_AFTER_MS, key: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_on_dedup_ids_rises_with_state_format_12() {
        let part = Enqueue { dedup_id: "order-1".to_owned(), ..Enqueue::default() };
        let limit = |format, dedup_ids| {
            let incoming = IncomingMessage::new(&part, 1, false).in_format_of(&Header { format, ..Header::default() });
            let record = QueueRecord { dedup_ids, ..QueueRecord::default() };
            exceeded(&ConfigRecord::default(), &record, incoming).map(|full| full.limit)
        };
        assert_eq!([limit(11, 9_999_999), limit(11, 10_000_000)], [None, Some(10_000_000)]);
        assert_eq!([limit(12, 99_999_999), limit(12, 100_000_000)], [None, Some(100_000_000)]);
    }
}
