//! The phases of a worker, which only ever advance.

use tokio::sync::watch;

/// The phase of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// Handlers start and run.
    Working,
    /// No more handlers start.
    Draining,
    /// Running handlers are stopped.
    Cut,
}

/// Advances the worker to `phase`, unless it is further already.
pub(super) fn advance(phases: &watch::Sender<Phase>, phase: Phase) {
    phases.send_if_modified(|now| std::mem::replace(now, phase.max(*now)) < phase);
}

/// Waits until the worker has reached `phase`.
pub(super) async fn reached(phases: &mut watch::Receiver<Phase>, phase: Phase) {
    // If this fails, the worker was dropped, and its jobs with it.
    let _ = phases.wait_for(|now| *now >= phase).await;
}
