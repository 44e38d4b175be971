//! Holds back the heartbeats of a leader that has lost its quorum (ADR 0012).
//!
//! A follower that still hears such a leader would refuse its vote to a quorum that could elect another one. So once its lease is over,
//! the leader alternates between silence and heartbeats.
//!
//! openraft's `quorum_loss_probe_interval` would also hold back entries and cancel snapshots. But a follower that comes back may need
//! those before there is a quorum again.

use std::sync::OnceLock;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{AsyncRuntime, Instant as _, Raft, RaftMetrics};
use parking_lot::Mutex;

use super::state_machine::StateMachine;
use super::types::Types;
use crate::system::clock::Instant;

type AcknowledgedAgo = Box<dyn Fn() -> Option<Duration> + Send + Sync>;

/// Decides when a leader keeps silent.
pub(crate) struct QuorumLoss {
    lease: Duration,
    /// Set once Raft runs.
    acknowledged_ago: OnceLock<AcknowledgedAgo>,
    led: Mutex<Option<Led>>,
}

/// The newest term in which this node has led.
struct Led {
    term: u64,
    /// The time of its first heartbeat.
    since: Instant,
    /// Since when its lease has been over.
    lost_since: Option<Instant>,
}

impl QuorumLoss {
    pub(crate) fn new(lease: Duration) -> Self {
        Self { lease, acknowledged_ago: OnceLock::new(), led: Mutex::new(None) }
    }

    /// Takes the quorum's answers from `raft`.
    pub(crate) fn watch<R: AsyncRuntime>(&self, raft: &Raft<Types<R>, StateMachine<R>>) {
        let metrics = raft.metrics();
        self.acknowledged_ago.get_or_init(|| Box::new(move || acknowledged_ago::<R>(&metrics.borrow_watched())));
    }

    /// Whether a heartbeat of `term` is held back.
    pub(crate) fn is_silent(&self, term: u64, now: Instant) -> bool {
        let mut led = self.led.lock();
        let led = match &mut *led {
            Some(led) if led.term >= term => led,
            other => other.insert(Led { term, since: now, lost_since: None }),
        };
        let acknowledged = self.acknowledged_ago.get().and_then(|ago| ago());
        if now.saturating_duration_since(led.since).min(acknowledged.unwrap_or(Duration::MAX)) < self.lease {
            led.lost_since = None;
            return false;
        }
        // Not counted from the last answer: late answers to entries would keep the first silence going.
        let lost = now.saturating_duration_since(*led.lost_since.get_or_insert(now));
        // A silence lasts for a follower's lease and its longest election timeout.
        (lost.as_nanos() / (2 * self.lease).as_nanos().max(1)).is_multiple_of(2)
    }
}

/// How long ago this leader sent the last request that a quorum has answered.
pub(super) fn acknowledged_ago<R: AsyncRuntime>(metrics: &RaftMetrics<Types<R>>) -> Option<Duration> {
    let voters = metrics.membership_config.membership().get_joint_config();
    if voters.iter().all(|voters| voters.iter().eq([&metrics.id])) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.map(|at| at.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::clock::monotonic;

    const LEASE: Duration = Duration::from_millis(800);

    #[test]
    fn a_leader_without_answers_is_silent_half_of_the_time_once_its_lease_is_over() {
        let (loss, start) = (QuorumLoss::new(LEASE), monotonic());
        let is_silent = |term, ms| loss.is_silent(term, start + Duration::from_millis(ms));
        let phases = [0, 799, 800, 2_399, 2_400, 3_999, 4_000].map(|ms| is_silent(1, ms));
        assert_eq!(phases, [false, false, true, true, false, false, true]);
        assert_eq!([4_100, 4_899, 4_900].map(|ms| is_silent(2, ms)), [false, false, true], "a new term");
    }

    #[test]
    fn a_leader_that_a_quorum_answers_is_never_silent() {
        let (loss, start) = (QuorumLoss::new(LEASE), monotonic());
        loss.acknowledged_ago.get_or_init(|| Box::new(|| Some(LEASE / 2)));
        assert!((0..100).all(|step| !loss.is_silent(1, start + step * LEASE / 4)));
    }

    #[test]
    fn answers_that_are_always_late_do_not_prolong_a_silence() {
        let (loss, start) = (QuorumLoss::new(LEASE), monotonic());
        loss.acknowledged_ago.get_or_init(|| Box::new(|| Some(2 * LEASE)));
        assert_eq!([0, 1, 2, 3].map(|leases| loss.is_silent(1, start + leases * LEASE)), [false, true, true, false]);
    }
}
