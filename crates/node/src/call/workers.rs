//! What the leader has seen of the workers of a queue. Times are ages, so that the clocks of two nodes need not agree.

use std::time::Duration;

/// What the leader has seen of the workers of one queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenWorkers {
    /// For how long it has seen every receive: since it began to lead, and 10 minutes at most.
    pub known_for: Duration,
    /// How long ago a worker last asked for messages or settled one. Zero while one waits. `None`: not within `known_for`.
    pub last_ago: Option<Duration>,
    /// The workers, by name, if they were asked for.
    pub workers: Vec<SeenWorker>,
}

/// A worker that has asked for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeenWorker {
    /// What it calls itself.
    pub name: String,
    /// How long ago its last receive ended. Zero while it waits.
    pub ago: Duration,
    /// Whether a receive of it is in progress.
    pub is_waiting: bool,
}
