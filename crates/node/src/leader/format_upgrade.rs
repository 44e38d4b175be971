//! Lets the cluster use what this version can do beyond older ones, as soon as all members run a version that can: their
//! programs are replaced one by one, and all replicas must agree on every change of the state.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::UseFormat;
use ticketrail_core::{Command, Fault};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue};
use crate::peer::connections::Peers;
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;

/// The pause between two looks at what the members can read.
const EVERY: Duration = Duration::from_secs(1);

/// The task that looks, in each term in which this node leads.
pub(crate) struct FormatUpgrade {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) broken: Arc<Broken>,
}

impl FormatUpgrade {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        in_each_term(self.led_term.clone(), stop, &self.broken, |_| self.upgrade()).await;
    }

    /// Proposes the newest format of this version, unless the state has it. Then there is nothing to do until the term ends.
    async fn upgrade(&self) -> Result<(), Fault> {
        let newest = UseFormat::newest();
        while !self.state.clock()?.has_newest_format {
            if !self.peers.all_can_read(newest.format) {
                sleep(EVERY).await;
                continue;
            }
            tracing::info!(
                entry_format = newest.format,
                "all members can read the newest format: the cluster uses it from now on, and no node can go back to an earlier version"
            );
            let (pending, waiting) = PendingRequest::own(Command::UseFormat(newest));
            self.queue.push_own(vec![pending]);
            // If the entry is lost with the term, the next leader proposes it again.
            let _ = waiting.outcome.await;
        }
        pending().await
    }
}
