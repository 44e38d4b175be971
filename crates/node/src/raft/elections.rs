//! When this node may start an election, and how it hands leadership over.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{AsyncRuntime, Raft, ServerState};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::state_machine::StateMachine;
use super::types::Types;

/// How often a leader repeats its offer to the next one.
const OFFER_EVERY: Duration = Duration::from_millis(400);

/// Turns openraft's elections on and off.
pub(crate) struct Elections<R: AsyncRuntime> {
    raft: Raft<Types<R>, StateMachine<R>>,
    permission: Mutex<Permission>,
}

#[derive(Debug, Default)]
struct Permission {
    is_allowed: bool,
    /// How many handovers are in progress.
    handovers: usize,
}

/// A handover in progress. Dropping it ends it.
struct Handover<'a, R: AsyncRuntime>(&'a Elections<R>);

impl<R: AsyncRuntime> Drop for Handover<'_, R> {
    fn drop(&mut self) {
        self.0.update(|permission| permission.handovers -= 1);
    }
}

impl<R: AsyncRuntime> Elections<R> {
    /// Elections start out forbidden.
    pub(crate) fn new(raft: Raft<Types<R>, StateMachine<R>>) -> Self {
        Self { raft, permission: Mutex::default() }
    }

    /// Allows or forbids this node to start elections.
    pub(crate) fn allow(&self, is_allowed: bool) {
        self.update(|permission| permission.is_allowed = is_allowed);
    }

    /// Offers leadership to `node` for as long as this node leads.
    ///
    /// If `node` is dead or behind, the other voters elect a leader after their timeouts. openraft would let this node campaign at the
    /// same time, and with the longest log it would win. So it may only do that once the caller has given up and dropped the future.
    pub(crate) async fn hand_over(&self, node: u64) {
        self.update(|permission| permission.handovers += 1);
        let _handover = Handover(self);
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_watched().state == ServerState::Leader {
            // `node` refuses while it lacks the leader's last entry. Under load that happens again and again.
            if self.raft.trigger().transfer_leader(node).await.is_err() {
                return;
            }
            let _ = timeout(OFFER_EVERY, metrics.changed()).await;
        }
    }

    fn update(&self, change: impl FnOnce(&mut Permission)) {
        let mut permission = self.permission.lock();
        change(&mut permission);
        self.raft.runtime_config().elect(permission.is_allowed && permission.handovers == 0);
    }
}
