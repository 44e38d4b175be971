//! The state that a node's handles and tasks share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ticketrail_core::Fault;
use ticketrail_storage::log::RaftLog;
use tokio::sync::{Semaphore, watch};

use crate::call::refusals::Refusals;
use crate::call::sessions::Sessions;
use crate::call::{CallError, Origin, Unavailable};
use crate::config::NodeConfig;
use crate::leader::batching::Progress;
use crate::leader::in_flight::InFlight;
use crate::leader::leadership::LedTerm;
use crate::leader::lease_release::LeaseReleases;
use crate::leader::proposal_queue::ProposalQueue;
use crate::leader::scheduler::LastPass;
use crate::leader::stalled_sagas::LastScan;
use crate::leader::waiting_receives::WaitingReceives;
use crate::leader::workers::Workers;
use crate::membership::Peering;
use crate::peer::connections::Peers;
use crate::peer::members::is_quorum;
use crate::raft::SnapshotCounts;
use crate::raft::apply_hints::ApplyHints;
use crate::raft::consensus::{AppliedState, Consensus, RaftStatus};
use crate::request::admission::Admission;
use crate::request::attempt::Target;
use crate::request::forwarding::follower::ForwardingClient;
use crate::request::forwarding::leader::ForwardedCalls;
use crate::request::large_reads::LargeReads;
use crate::system::broken::Broken;
use crate::system::clock::Instant;
use crate::system::disk::Disk;

/// The state that a node's handles and tasks share.
pub(crate) struct Shared {
    pub(crate) config: NodeConfig,
    pub(crate) started: Instant,
    /// The term that it knew then.
    pub(crate) first_term: u64,
    /// The index of the first entry that this process has asked for: the one that opened its first session.
    pub(crate) first_entry: OnceLock<u64>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) state: Arc<dyn AppliedState>,
    /// The log of all groups. Only `read_log` uses it: all else goes through `consensus`.
    pub(crate) log: Arc<dyn RaftLog>,
    pub(crate) disk: Disk,
    pub(crate) broken: Arc<Broken>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) queue: Arc<ProposalQueue>,
    pub(crate) in_flight: Arc<InFlight>,
    /// Sessions for calls without a request id.
    pub(crate) sessions: Arc<Sessions>,
    /// Sessions for polls that wait at another node. Such a poll holds a request number while it waits. In the sessions
    /// of other calls it would hold back the number below which all outcomes are known.
    pub(crate) poll_sessions: Arc<Sessions>,
    pub(crate) waiting_receives: Arc<WaitingReceives>,
    pub(crate) workers: Workers,
    pub(crate) releases: Arc<LeaseReleases>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) forwarding: Arc<ForwardingClient>,
    pub(crate) served: ForwardedCalls,
    pub(crate) admission: Admission,
    pub(crate) progress: Arc<Progress>,
    pub(crate) last_pass: Arc<LastPass>,
    pub(crate) stalled_sagas: Arc<LastScan>,
    pub(crate) schedules_pass: Arc<LastPass>,
    pub(crate) peering: Peering,
    pub(crate) snapshots: SnapshotCounts,
    pub(crate) refusals: Refusals,
    /// Limits how many large queries run at one time.
    pub(crate) large_reads: LargeReads,
    /// Limits how many backups are on their way at one time.
    pub(crate) backups: Arc<Semaphore>,
    pub(crate) raft_status: watch::Receiver<RaftStatus>,
    pub(crate) lead: watch::Receiver<Option<LedTerm>>,
    /// Whether this node is isolated: see `request::isolation`.
    pub(crate) cut_off: watch::Receiver<bool>,
    pub(crate) draining: AtomicBool,
    /// Each receive of this node's own clients has a clone while it is in progress.
    pub(crate) receiving: Arc<()>,
}

impl Shared {
    /// Refuses a call if this node is broken or shutting down. Nothing has happened then.
    pub(crate) fn ensure_serving(&self) -> Result<(), CallError> {
        if let Some(reason) = self.broken.reason() {
            return Err(CallError::Broken(reason));
        }
        if self.is_draining() {
            return Err(CallError::Unavailable(Unavailable::Draining));
        }
        Ok(())
    }

    /// Whether the node is shutting down and refuses new calls.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::SeqCst)
    }

    /// Ends the receives that wait with `Draining`, and refuses later ones. A receive that is in the log still gets its messages.
    pub(crate) fn close_receives(&self) {
        self.waiting_receives.close(&Unavailable::Draining);
        self.forwarding.drain();
        self.hints.watches.close();
    }

    /// Whether a client of this node has a receive in progress.
    pub(crate) fn is_receiving(&self) -> bool {
        Arc::strong_count(&self.receiving) > 1
    }

    /// Whether clients can be served here. Four things must be true: this node leads and has applied the entries
    /// before its term, or it follows a known leader; it is not isolated; it has a session for calls without a
    /// request id; and its state has a format that is served.
    pub(crate) fn serves(&self) -> bool {
        let able = self.broken.reason().is_none() && !self.is_draining();
        able && self.reaches_leader() && self.sessions.has_any() && self.has_served_format()
    }

    /// Whether this node leads, or follows a known leader, and is not isolated.
    pub(crate) fn reaches_leader(&self) -> bool {
        (self.leads() || matches!(self.target(), Target::Remote(_))) && !self.is_cut_off()
    }

    /// Whether this process has heard from a leader. Until then Raft names the leader that it remembers from its disk, and that
    /// one may be gone, or may not reach this node.
    pub(crate) fn has_heard_a_leader(&self) -> bool {
        self.peers.led_at().is_some()
    }

    /// Whether enqueues are refused for lack of disk space. That is so when this node's disk is nearly full, or when
    /// the voters with enough space are not a quorum.
    pub(crate) fn has_no_room(&self) -> bool {
        self.disk.is_low() || !is_quorum(&self.peers.members().voters, |node| !self.peers.disk_low(node))
    }

    /// Whether this node leads and has applied the entries before its term.
    pub(crate) fn leads(&self) -> bool {
        self.lead.borrow().is_some()
    }

    /// The origin of an answer that is read here now.
    pub(crate) fn origin(&self) -> Origin {
        Origin { node: self.config.node_id, term: self.raft_status.borrow().term }
    }

    /// The origin of an outcome of `term`.
    pub(crate) fn origin_of(&self, term: u64) -> Origin {
        Origin { node: self.config.node_id, term }
    }

    /// Reports that this replica is broken.
    pub(crate) fn fault(&self, fault: &Fault) -> CallError {
        let reason = fault.to_string();
        self.broken.report(reason.clone());
        CallError::Broken(reason)
    }

    /// The error when an outcome was lost.
    pub(crate) fn unknown(&self) -> CallError {
        self.broken.reason().map_or(CallError::Unknown, CallError::Broken)
    }
}
