//! Raises the format of a Raft group where no operator has to ask for it: in a group that follows the first one, and with the
//! setting `auto_finalize_upgrade`. An upgraded cluster keeps its format, so that it can be rolled back (ADR 0057).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use ticketrail_core::command::UseFormat;
use ticketrail_core::{Command, Fault, GroupId};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::leader::leadership::{LedTerm, in_each_term};
use crate::leader::proposal_queue::{PendingRequest, ProposalQueue};
use crate::peer::connections::Peers;
use crate::raft::consensus::AppliedState;
use crate::system::broken::Broken;

/// The pause between two looks at what the members can read.
const EVERY: Duration = Duration::from_secs(1);

/// Tells the format that the leader proposes by itself, if any, while the state has the given one.
pub(crate) type DueFormat = Arc<dyn Fn(u32) -> Result<Option<UseFormat>, Fault> + Send + Sync>;

/// The task that looks, in each term in which this node leads.
pub(crate) struct FormatUpgrade {
    pub(crate) led_term: watch::Receiver<Option<LedTerm>>,
    pub(crate) state: Arc<dyn AppliedState>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) broken: Arc<Broken>,
    pub(crate) due_format: DueFormat,
}

impl FormatUpgrade {
    /// Runs until the node stops.
    pub(crate) async fn run(self, stop: watch::Receiver<bool>) {
        in_each_term(self.led_term.clone(), stop, &self.broken, |_| self.upgrade()).await;
    }

    /// Proposes each format that is due. Once the state has the newest, there is nothing to do until the term ends.
    async fn upgrade(&self) -> Result<(), Fault> {
        let Self { state, queue, peers, due_format, .. } = self;
        let mut has_advised = peers.group() != GroupId::FIRST;
        loop {
            let clock = state.clock()?;
            if clock.has_newest_format {
                return pending().await;
            }
            if clock.entry_format < UseFormat::OLDEST_SERVED {
                // The term has begun with a switch, which is not applied yet.
            } else if let Some(due) = due_format(clock.entry_format)? {
                tracing::info!(group = %peers.group(), entry_format = due.format, "switching to a newer format");
                let (pending, waiting) = PendingRequest::own(Command::UseFormat(due));
                queue.push_own(vec![pending]);
                // If the entry is lost with the term, the next leader proposes it again.
                let _ = waiting.outcome.await;
                continue;
            } else if !has_advised && peers.common_format() > Some(clock.entry_format) {
                has_advised = true;
                tracing::info!(
                    entry_format = clock.entry_format,
                    "all members are upgraded, and can still be rolled back; `rail cluster finalize-upgrade` enables the new features"
                );
            }
            sleep(EVERY).await;
        }
    }
}
