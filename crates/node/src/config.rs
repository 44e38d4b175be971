//! The settings of a node. By default a node is a cluster of its own.

use crate::membership::Peering;
use crate::raft::RaftSettings;
use crate::system::clock::Clock;
use crate::system::random::Random;
use crate::system::threads::{BlockingWork, RaftRuntime};
use crate::test_clock::TestClock;

/// The settings of a node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The node's Raft id.
    pub node_id: u64,
    /// The id of its cluster.
    pub cluster_id: [u8; 16],
    /// How often a leader sends heartbeats, in milliseconds. Must exceed the p99.9 of an fsync.
    pub heartbeat_ms: u64,
    /// The shortest election timeout, in milliseconds: a follower that hears of no leader for so long may call an election.
    pub election_min_ms: u64,
    /// The longest election timeout, in milliseconds. It is also the length of the leader's lease.
    pub election_max_ms: u64,
    /// Bytes of log that are kept for followers that were away.
    pub log_retention_bytes: u64,
    /// How long the log is kept for followers that were away, in milliseconds.
    pub log_retention_age_ms: u64,
    /// Bytes of memory of the requests that may wait to be proposed. More are refused.
    pub proposal_queue_bytes: usize,
    /// The largest body that clients may send. It decides how many receives that ack at once fit into an entry.
    pub max_body_bytes: usize,
    /// The applied state is flushed when this many bytes of writes are not on disk yet. This bounds the replay after a
    /// crash.
    pub flush_bytes: u64,
    /// The applied state is flushed when its oldest write that is not on disk yet is this old, in milliseconds.
    pub flush_age_ms: u64,
    /// Receives that may wait for messages at one time. More are refused.
    pub max_waiting_receives: usize,
    /// How long a shutdown waits for requests in flight, in milliseconds.
    pub drain_ms: u64,
    /// The highest speed at which a snapshot is sent, in bytes per second.
    pub snapshot_bytes_per_second: u64,
    /// Whether this node, while it leads, finalizes an upgrade as soon as all members run the new version.
    pub auto_finalize_upgrade: bool,
    /// How it finds and reaches its peers. `None`: it is a cluster of its own.
    pub peering: Option<Peering>,
    /// Where blocking work runs.
    pub work: BlockingWork,
    /// Where Raft runs.
    pub raft_runtime: RaftRuntime,
    /// Where time comes from.
    pub clock: Clock,
    /// Where random bytes come from.
    pub random: Random,
    /// Lets clients advance the clock. Only a node for tests has one.
    pub test_clock: Option<TestClock>,
}

impl NodeConfig {
    /// A node with the default settings.
    pub fn new(node_id: u64, cluster_id: [u8; 16]) -> Self {
        Self {
            node_id,
            cluster_id,
            heartbeat_ms: 150,
            election_min_ms: 400,
            election_max_ms: 800,
            log_retention_bytes: 2 << 30,
            log_retention_age_ms: 10 * 60_000,
            proposal_queue_bytes: 32 << 20,
            max_body_bytes: ticketrail_core::limits::BODY_BYTES,
            flush_bytes: 64 << 20,
            flush_age_ms: 30_000,
            max_waiting_receives: 100_000,
            drain_ms: 5_000,
            snapshot_bytes_per_second: 256 << 20,
            auto_finalize_upgrade: false,
            peering: None,
            work: BlockingWork::default(),
            raft_runtime: RaftRuntime::default(),
            clock: Clock::default(),
            random: Random::default(),
            test_clock: None,
        }
    }
}

impl From<&NodeConfig> for RaftSettings {
    fn from(config: &NodeConfig) -> Self {
        Self {
            node_id: config.node_id,
            heartbeat_ms: config.heartbeat_ms,
            election_min_ms: config.election_min_ms,
            election_max_ms: config.election_max_ms,
            snapshot_bytes_per_second: config.snapshot_bytes_per_second,
            work: config.work,
            clock: config.clock.clone(),
            random: config.random.clone(),
        }
    }
}

impl Default for NodeConfig {
    /// Node 1 of a cluster whose id is all zeros, for tests and trials.
    fn default() -> Self {
        Self::new(1, [0; 16])
    }
}
