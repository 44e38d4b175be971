//! Moves the cursors of subscriptions, and removes the events that topics need not keep.
//!
//! It sleeps until a topic has work, and then proposes one `AdvanceTopics` after the other. Only one is in flight, so the requests of
//! clients wait for at most one of them. All progress is in the state, where a new leader finds it.

use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::AdvanceTopics;
use ticketrail_core::{Command, Fault};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue, RequestOutcome};
use crate::raft::apply_hints::ApplyHints;
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;

/// The longest sleep while work is ahead. Cluster time may run a little faster than the clock that measures the sleep, and
/// nothing announces room on the disks.
const NAP: Duration = Duration::from_secs(1);
/// The pause after a proposal that has failed.
const AGAIN: Duration = Duration::from_millis(50);

/// The task that does so, in each term in which this node leads.
pub(crate) struct TopicRunner {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) broken: Arc<Broken>,
    /// Whether the disks are nearly full.
    pub(crate) has_no_room: Arc<dyn Fn() -> bool + Send + Sync>,
}

impl TopicRunner {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        let task = &self;
        let lead = |term: LedTerm| task.hints.seal.while_unsealed(move || task.lead(term.clone()));
        in_each_term(self.led_term.clone(), stop, &self.broken, lead).await;
    }

    /// Works until the term ends. It returns only if the state is broken.
    async fn lead(&self, term: LedTerm) -> Result<(), Fault> {
        loop {
            let Some(due) = self.state.next_topic_job((self.has_no_room)())? else {
                self.hints.topics_due().await;
                continue;
            };
            match due.since(term.clock.now()) {
                0 => self.advance().await,
                wait_ms => tokio::select! {
                    biased;
                    () = self.hints.topics_due() => {}
                    () = sleep(Duration::from_millis(wait_ms).min(NAP)) => {}
                },
            }
        }
    }

    async fn advance(&self) {
        let (pending, waiting) =
            PendingRequest::own(Command::AdvanceTopics(AdvanceTopics { disk_low: (self.has_no_room)() }));
        self.queue.push_own(vec![pending]);
        match waiting.outcome.await.unwrap_or(RequestOutcome::Unknown) {
            RequestOutcome::Replied { .. } => {}
            RequestOutcome::Rejected(_) | RequestOutcome::Unavailable(_) | RequestOutcome::Unknown => {
                sleep(AGAIN).await
            }
        }
    }
}
