//! Held messages: their dependency is unavailable, which is no fault of theirs. No attempt is counted.

use crate::dependency::breaker_signals::Breakers;
use crate::failure::Failure;
use crate::fault::Fault;
use crate::limits;
use crate::query::{DeadReason, FailureClass};
use crate::queue::lease::LeasedMessage;
use crate::queue::message::{MessageRecord, StateRecord};
use crate::queue::retry::{self, FailedAttempt};
use crate::queue::settle;
use crate::queue::settle::SettleOutcome;
use crate::state::Txn;

/// How often a message was held since its last other outcome.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct HoldsRecord {
    /// How often.
    #[prost(uint32, tag = "1")]
    pub count: u32,
    /// Since when, on cluster time.
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
}

/// Ends a lease, and holds its message, for `least_ms` or longer. A failed probe waits from the next probe on, so that other
/// messages go before it.
pub(crate) fn run(
    txn: &mut Txn<'_>,
    leased: &LeasedMessage,
    why: &Failure,
    least_ms: u64,
    breakers: Breakers,
) -> Result<SettleOutcome, Fault> {
    let (now, place) = (txn.header.cluster_ms, leased.place);
    let state = settle::state(txn, leased)?;
    let before = state.holds.unwrap_or(HoldsRecord { count: 0, since_ms: now });
    let holds = HoldsRecord { count: before.count.saturating_add(1), ..before };
    let mut state = StateRecord { expiries: 0, holds: Some(holds), ..state };
    let queue = txn.queue_mut(place.queue)?;
    queue.record.held = queue.record.held.saturating_add(1);
    let config = queue.config.clone();
    let message = if leased.lease.needs_record { Some(settle::message(txn, leased)?) } else { None };
    let max_hold_ms = config.settings.max_hold_ms();
    if max_hold_ms > 0 && now.saturating_sub(holds.since_ms) >= max_hold_ms {
        let failed = FailedAttempt::reported(FailureClass::Transient, Some(why));
        // People will ask what it was held for.
        retry::note(txn, leased, &mut state, &failed)?;
        return retry::give_up(txn, leased, message, state, &failed, DeadReason::Held);
    }
    let policy = config.retry_policy(&message.as_ref().and_then(MessageRecord::own_retry).unwrap_or_default());
    if let Some(outcome) = settle::end_if_expired(txn, leased, message, state)? {
        return Ok(outcome);
    }
    let ceiling = policy.backoff_ceiling_ms(holds.count).min(limits::HOLD_BACKOFF_CAP_MS);
    let backoff_ms = txn.secret().map_or(ceiling, |s| s.backoff_ms(place.queue, place.sequence, holds.count, ceiling));
    let from_now_ms = breakers.next_probe_ms.saturating_sub(now);
    retry::delay(txn, leased, state, from_now_ms.saturating_add(backoff_ms).max(least_ms))
}
