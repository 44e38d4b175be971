//! Looks for unfinished sagas that nothing will ever move. There must be none: each is a defect. So this does not depend on the
//! timers. It names them in the log, counts them for the status, and puts them on the list of those that need a person. It repairs
//! nothing. On its way, it counts all unfinished sagas by status. Each scan also looks for silent leases.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use ticketrail_core::command::{ReviewSagas, SagaName};
use ticketrail_core::query::{SagaStatuses, StallReason, StalledSaga};
use ticketrail_core::{Command, Fault, Timestamp, limits};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue};
use crate::leader::silent_leases;
use crate::raft::apply_hints::ApplyHints;
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;
use crate::system::clock::{Clock, Instant};
use crate::system::threads::BlockingWork;

/// The pause between two scans, and before the first one of a term: after an election, many timers are due at once.
const EVERY: Duration = Duration::from_millis(limits::SAGA_STALLED_AFTER_MS);
/// Sagas that are read at one time. Each costs a handful of reads.
const PART: usize = 100;
/// The pause between two parts, so that a scan of many sagas takes its time and not that of the clients.
const PAUSE: Duration = Duration::from_millis(20);
/// Sagas that one line in the log names.
const NAMED: usize = 10;

/// What a scan has counted.
#[derive(Debug, Default)]
struct Counts {
    stalled: u64,
    statuses: BTreeMap<SagaName, SagaStatuses>,
}

impl Counts {
    /// Adds the statuses of a part of the scan.
    fn add(&mut self, part: BTreeMap<SagaName, SagaStatuses>) {
        for (saga, SagaStatuses { counted_at, sagas }) in part {
            let all = self.statuses.entry(saga).or_insert_with(|| SagaStatuses::none(counted_at));
            sagas.into_iter().for_each(|(status, more)| all.add(status, more));
        }
    }
}

/// The last scan that was completed.
#[derive(Debug, Default)]
pub(crate) struct LastScan(Mutex<Option<(Instant, Counts)>>);

impl LastScan {
    /// When it ended, and how many stalled sagas it found. `None`: none has ended in this term.
    pub(crate) fn last(&self) -> Option<(Instant, u64)> {
        self.0.lock().as_ref().map(|(ended, counts)| (*ended, counts.stalled))
    }

    /// The unfinished sagas of a definition by status. `None`: no scan of this term has found any.
    pub(crate) fn statuses(&self, saga: &SagaName) -> Option<SagaStatuses> {
        self.0.lock().as_ref()?.1.statuses.get(saga).cloned()
    }
}

/// Forgets the last scan when its term ends.
struct ForgottenWithTerm<'s>(&'s LastScan);

impl Drop for ForgottenWithTerm<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

/// The task that scans, in each term in which this node leads.
pub(crate) struct StalledSagaScan {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) last_scan: Arc<LastScan>,
    pub(crate) broken: Arc<Broken>,
    pub(crate) clock: Clock,
    pub(crate) work: BlockingWork,
}

impl StalledSagaScan {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        let lead = |_| self.hints.seal.while_unsealed(|| self.scan_again_and_again());
        in_each_term(self.led_term.clone(), stop, &self.broken, lead).await;
    }

    /// Returns only if the state is broken.
    async fn scan_again_and_again(&self) -> Result<(), Fault> {
        let _in_this_term = ForgottenWithTerm(&self.last_scan);
        let mut looked_at = Timestamp(0);
        loop {
            sleep(EVERY).await;
            let state = self.state.clone();
            looked_at = self.work.run(move || silent_leases::log(&*state, looked_at)).await?;
            let counts = self.scan().await?;
            *self.last_scan.0.lock() = Some((self.clock.now(), counts));
        }
    }

    /// Looks at all unfinished sagas, part by part.
    async fn scan(&self) -> Result<Counts, Fault> {
        let (mut from, mut counts, mut named) = (Bytes::new(), Counts::default(), Vec::new());
        loop {
            let state = self.state.clone();
            let part = self.work.run(move || state.stalled_sagas(from, PART)).await?;
            counts.stalled += part.stalled.len() as u64;
            counts.add(part.statuses);
            named.extend(part.stalled.iter().take(NAMED.saturating_sub(named.len())).map(name));
            if !part.stalled.is_empty() {
                self.review(part.stalled).await;
            }
            if part.next.is_empty() {
                break;
            }
            from = part.next;
            sleep(PAUSE).await;
        }
        if counts.stalled > 0 {
            tracing::error!(
                count = counts.stalled,
                sagas = named.join(", "),
                "expected every unfinished saga to wait for something, but some stand still: this is a bug; see them with `rail \
                 saga stuck`, and send their steps again with `rail saga retry`"
            );
        }
        Ok(counts)
    }

    async fn review(&self, stalled: Vec<StalledSaga>) {
        let sagas = stalled.into_iter().map(|stalled| stalled.saga).collect();
        let (pending, waiting) = PendingRequest::own(Command::ReviewSagas(ReviewSagas { sagas }));
        self.queue.push_own(vec![pending]);
        // Whatever its outcome: the next scan finds those that still stand.
        let _ = waiting.outcome.await;
    }
}

/// A stalled saga in a line of the log.
fn name(stalled: &StalledSaga) -> String {
    let StalledSaga { saga, step, reason } = stalled;
    let why = match reason {
        StallReason::Deadline => "its deadline has not fired".to_owned(),
        StallReason::Idle => "no step is live".to_owned(),
        StallReason::StepTime => format!("the time of step {step} has not fired"),
        StallReason::Message => format!("step {step} has no message"),
    };
    format!("{}/{} {:?} ({why})", saga.namespace, saga.definition, saga.id)
}

#[cfg(test)]
mod tests {
    use ticketrail_core::command::SagaKey;

    use super::*;

    #[test]
    fn the_parts_of_a_scan_add_up() {
        let saga = SagaName { namespace: "shop".into(), name: "order".into() };
        let statuses = |at, sagas: &[(&str, u64)]| SagaStatuses {
            counted_at: ticketrail_core::Timestamp(at),
            sagas: sagas.iter().map(|(status, sagas)| ((*status).to_owned(), *sagas)).collect(),
        };
        let mut counts = Counts::default();
        counts.add([(saga.clone(), statuses(5, &[("", 40), ("PAID", 60)]))].into());
        counts.add([(saga.clone(), statuses(25, &[("PAID", 7)]))].into());
        let scan = LastScan(Mutex::new(Some((crate::system::clock::monotonic(), counts))));
        assert_eq!(scan.statuses(&saga), Some(statuses(5, &[("", 40), ("PAID", 67)])));
    }

    #[test]
    fn a_line_says_which_saga_and_what_is_wrong() {
        let saga = SagaKey { namespace: "shop".into(), definition: "order".into(), id: "o 1".into(), shadow: false };
        let stalled = StalledSaga { saga, step: "pay".into(), reason: StallReason::Message };
        assert_eq!(name(&stalled), "shop/order \"o 1\" (step pay has no message)");
    }
}
