//! The server renews the leases of a worker whose stream is open.
//!
//! KubeMQ has no leases: a worker keeps its messages while it is connected, and its SDKs cannot ask for more time. A long lease would do
//! the same, but the messages of a server that dies would be away for all of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::{Commit, Extend, QueueRef, Settle, Verdict};
use ticketrail_core::query::Query;
use ticketrail_core::reply::SettleOutcome;
use ticketrail_core::{Answer, limits};
use ticketrail_node::call::Freshness;
use tokio::time::Instant;

use super::transaction::Transactions;
use super::work::{Lease, TIMEOUT, Work};
use crate::call;
use crate::status::Refusal;

/// The lease that is renewed. A queue with any other lease has got it from an operator, and that counts.
const LEASE: Duration = Duration::from_millis(limits::LEASE_DEFAULT_MS);
/// How long a worker keeps a message at most. A worker that hangs stays connected, and must not hold its messages for ever.
const KEEP: Duration = Duration::from_secs(3_600);
/// How often a stream looks for leases to renew.
pub(super) const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The time from a poll until its leases are due. Most polls are settled sooner, and are never renewed.
const FIRST_RENEWAL: Duration = Duration::from_secs(3);
/// The time from one renewal to the next. The rest of the lease is for further attempts, while the cluster has no leader.
const RENEW_EVERY: Duration = Duration::from_secs(20);

/// When the leases of a transaction are renewed.
pub(super) struct Renewal {
    pub(super) queue: QueueRef,
    next: Instant,
    /// No lease lasts beyond this.
    until: Instant,
}

impl Renewal {
    /// For leases with so much time left. `None`: they are longer than the default.
    pub(super) fn new(queue: QueueRef, remaining: Duration, now: Instant) -> Option<Self> {
        (remaining <= LEASE).then(|| Self { queue, next: now + FIRST_RENEWAL, until: now + KEEP })
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next <= now && now + LEASE <= self.until
    }

    /// Notes a renewal. Returns when the leases are over.
    pub(super) fn renewed(&mut self, now: Instant) -> Instant {
        self.next = now + RENEW_EVERY;
        now + LEASE
    }
}

/// The leases of a transaction that are to be renewed now, by their sequences.
pub(super) struct Due {
    pub(super) transaction: String,
    pub(super) queue: QueueRef,
    pub(super) leases: BTreeMap<u64, Lease>,
}

/// Renews leases. What fails is due again at the next check.
pub(super) async fn renew(work: Work, open: Arc<Transactions>, due: Vec<Due>) {
    // The worker has not asked for this, so neither its permissions nor its quotas count.
    if let Err(Refusal { message, .. }) = try_renew(&work.of_server(), &open, &due).await {
        tracing::debug!(error = message, "the leases of a worker were not renewed");
    }
}

async fn try_renew(work: &Work, open: &Transactions, due: &[Due]) -> Result<(), Refusal> {
    let mut leases = Vec::new();
    for Due { transaction, queue, leases: of_transaction } in due {
        if has_own_lease(work, queue).await? {
            open.stop_renewing(transaction, of_transaction.keys().copied());
            continue;
        }
        for (sequence, lease) in of_transaction {
            leases.push((transaction, *sequence, lease));
        }
    }
    for batch in leases.chunks(limits::BATCH) {
        let verdict = Some(Verdict::Extend(Extend { lease_ms: limits::LEASE_DEFAULT_MS, overdue: false }));
        let settle = batch.iter().map(|(_, _, lease)| Settle {
            token: lease.token.clone(),
            verdict: verdict.clone(),
            report: None,
        });
        let commit = Commit { settle: settle.collect(), ..Commit::default() };
        let committed = work.commit(commit, TIMEOUT).await?;
        let now = work.queue.handle.now();
        for ((transaction, sequence, _), result) in batch.iter().zip(committed.settled) {
            if matches!(result.outcome, Some(SettleOutcome::Extended(_))) {
                open.renewed(transaction, now);
            } else {
                open.stop_renewing(transaction, [*sequence]);
            }
        }
    }
    Ok(())
}

async fn has_own_lease(work: &Work, queue: &QueueRef) -> Result<bool, Refusal> {
    let asked = call::ask(&work.queue.handle, Query::Queue(queue.clone()), Freshness::StaleOk, TIMEOUT).await?;
    let Answer::Queue(found) = asked.0 else { return Err(Refusal::mismatch("a queue")) };
    Ok(found.and_then(|queue| queue.settings.lease_ms).is_some_and(|lease_ms| lease_ms != limits::LEASE_DEFAULT_MS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn leases_are_renewed_in_good_time_for_an_hour() {
        let polled = Instant::now();
        assert!(Renewal::new(QueueRef::default(), LEASE * 2, polled).is_none(), "that would shorten them");
        let mut renewal = Renewal::new(QueueRef::default(), LEASE, polled).expect("the default lease");
        let mut ends = polled + LEASE;
        for now in (0..2_000).map(|check| polled + CHECK_EVERY * check) {
            if renewal.is_due(now) {
                assert!(ends - now >= LEASE - RENEW_EVERY);
                ends = renewal.renewed(now);
            }
        }
        assert!((KEEP - RENEW_EVERY..=KEEP).contains(&(ends - polled)), "{:?}", ends - polled);
    }
}
