//! Errors when a node starts or stops.

use crate::membership::BootstrapError;
use crate::raft::RaftStartError;

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Raft could not start.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
    /// The disk belongs to another node or has lost data, or its log does not replay to the state that the node had.
    #[error("{0}")]
    Disk(String),
    /// The files beside the stores cannot be read.
    #[error(transparent)]
    Peering(#[from] BootstrapError),
}

/// Why a node did not stop cleanly. Acknowledged changes are safe all the same.
#[derive(Debug, thiserror::Error)]
pub enum ShutdownError {
    /// The applied state was not flushed. The next start replays the log.
    #[error("expected to flush the applied state, but {0}; the next start replays the log")]
    Flush(String),
    /// The replica was already broken.
    #[error("expected a healthy replica, but {0}")]
    Broken(String),
}
