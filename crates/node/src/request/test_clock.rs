//! The clock of a node for tests, which clients can advance (ADR 0068).
//!
//! Time skips from one due event to the next. After each skip the node waits until it is [idle](idle), so that a retry is handled
//! before the next one falls due.

mod idle;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ticketrail_core::command::SkipTime;
use ticketrail_core::{Command, Effect, Timestamp};

use self::idle::Idle;
use crate::call::Call;
use crate::leader::leadership::LedTerm;
use crate::membership::ChangeError;
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;

/// How long one skip may take.
const SKIP: Duration = Duration::from_secs(10);

impl RaftGroups {
    /// Advances the clock by `by`, from the time at which the node is idle.
    pub(crate) async fn advance_clock(&self, by: Duration, patience: Duration) -> Result<Timestamp, ChangeError> {
        let (node, refuse) = (&self.first, |why: &str| Err(ChangeError::Precondition(why.to_owned())));
        let Some(test_clock) = &node.config.test_clock else {
            return refuse(
                "expected a node that was started with `rail dev --for-tests`, but this one keeps real time",
            );
        };
        if node.peers.members().nodes.len() > 1 || self.statuses().len() > 1 {
            return refuse("expected a test node that is alone and has one Raft group, but this one has more");
        }
        let mut unattended = test_clock.unattended.lock().await;
        let term =
            node.lead.borrow().clone().ok_or_else(|| ChangeError::NoLeader("it is still starting".to_owned()))?;
        let mut idle = Idle::new(node, &term, test_clock.inbound.as_ref(), patience, &mut unattended);
        let mut next = idle.wait().await?;
        if let Some(check) = &test_clock.check {
            check().await.map_err(ChangeError::Precondition)?;
        }
        let end = term.clock.now().plus(u64::try_from(by.as_millis()).unwrap_or(u64::MAX));
        while term.clock.now() < end {
            let until = next.map_or(end, |next| next.min(end));
            // Before the skip, so that the messages which it makes ready tell their workers of it.
            test_clock.skipped_ms.fetch_add(until.0.saturating_sub(term.clock.now().0), Ordering::Relaxed);
            // In a task of its own: once the state has skipped, the clock must follow, even if the client has hung up.
            let skipping = tokio::spawn(skip(Arc::clone(node), term.clone(), until));
            skipping.await.map_err(|error| ChangeError::Unknown(error.to_string()))??;
            next = idle.wait().await?;
        }
        Ok(term.clock.now())
    }

    /// How much time this node has skipped.
    pub(crate) fn skipped(&self) -> Duration {
        let clock = self.first.config.test_clock.as_ref();
        Duration::from_millis(clock.map_or(0, |clock| clock.skipped_ms.load(Ordering::Relaxed)))
    }
}

/// Moves the state's clocks, and then the leader's. In the other order, an entry in between would shorten all leases.
async fn skip(node: Arc<Shared>, term: LedTerm, until: Timestamp) -> Result<(), ChangeError> {
    let command = Command::SkipTime(SkipTime { until_ms: until.0 });
    let call = Call { command, id: None, repeat: false, timeout: SKIP, audit: None, fences: Vec::new() };
    node.call(call).await.map_err(|error| ChangeError::Precondition(error.to_string()))?;
    term.clock.skip_to(until);
    node.hints.applied(vec![Effect::ScheduleDue(until.0), Effect::TopicsDue]);
    Ok(())
}
