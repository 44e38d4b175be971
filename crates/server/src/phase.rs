//! The phase of the server, for probes and metrics.

use std::sync::Arc;

use ticketrail_node::Handle;
use ticketrail_storage::segment::Syncs;
use tokio::sync::watch;

/// The phase of a server.
#[derive(Clone)]
pub(crate) enum Phase {
    /// There is no node yet. The text completes the sentence "it is still …".
    Starting(&'static str),
    /// The node runs.
    Running(Running),
    /// The server was asked to stop, and stops gracefully.
    Stopping(Running),
    /// The node has ended.
    Stopped,
}

/// A running node.
#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) node: Handle,
    /// Statistics of the synced writes to its log.
    pub(crate) syncs: Arc<Syncs>,
}

impl Phase {
    /// The node, if there is one now.
    pub(crate) fn running(&self) -> Option<&Running> {
        match self {
            Phase::Running(running) | Phase::Stopping(running) => Some(running),
            Phase::Starting(_) | Phase::Stopped => None,
        }
    }
}

/// Publishes the phase of the server.
pub(crate) struct Board(watch::Sender<Phase>);

impl Board {
    /// The server is starting.
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Phase::Starting("opening its data directory")))
    }

    /// A receiver that follows the phase.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Phase> {
        self.0.subscribe()
    }

    /// There is no node yet. The server is still doing `what`.
    pub(crate) fn starting(&self, what: &'static str) {
        self.0.send_replace(Phase::Starting(what));
    }

    /// The node runs.
    pub(crate) fn running(&self, running: Running) {
        self.0.send_replace(Phase::Running(running));
    }

    /// The server is stopping.
    pub(crate) fn stopping(&self) {
        self.0.send_modify(|phase| {
            if let Phase::Running(running) = phase {
                *phase = Phase::Stopping(running.clone());
            }
        });
    }

    /// The node has ended. This drops the last reference to it here.
    pub(crate) fn stopped(&self) {
        self.0.send_replace(Phase::Stopped);
    }
}
