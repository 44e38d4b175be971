//! A node: the type that owns all tasks of one replica.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use ticketrail_core::GroupId;
use ticketrail_proto::raft as pb;
use ticketrail_storage::log::RaftLog;
use ticketrail_storage::metadata::{MemMetadata, NodeMetadata as _};
use ticketrail_storage::state::{AnyState, StateStore};
use ticketrail_storage::{ClusterId, Identity};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::call::Unavailable;
use crate::call::refusals::Refusals;
use crate::call::sessions::Sessions;
use crate::config::NodeConfig;
use crate::error::{ShutdownError, StartError};
use crate::handle::Handle;
use crate::leader::batching::{Progress, Proposer};
use crate::leader::format_upgrade::FormatUpgrade;
use crate::leader::in_flight::InFlight;
use crate::leader::leadership::LeadershipTask;
use crate::leader::lease_release::LeaseReleases;
use crate::leader::proposal_queue::ProposalQueue;
use crate::leader::schedule_runner::ScheduleRunner;
use crate::leader::scheduler::{LastPass, Scheduler};
use crate::leader::stalled_sagas::{LastScan, StalledSagaScan};
use crate::leader::waiting_receives::WaitingReceives;
use crate::membership::{
    BootstrapError, IdentityCheck, MembershipRequests, Peering, PeeringConfig, RunningNode, controller,
};
use crate::peer::acknowledged_indexes::AcknowledgedIndexes;
use crate::peer::addresses::Addresses;
use crate::peer::connections::Peers;
use crate::peer::members::{Member, Members};
use crate::raft::apply_hints::ApplyHints;
use crate::raft::consensus::AppliedState;
use crate::raft::log_retention::{Keep, LogRetention};
use crate::raft::{self, RaftSettings};
use crate::raft::{Production, Runtime};
use crate::request::admission::Admission;
use crate::request::forwarding::follower::{self, ForwardingClient};
use crate::request::forwarding::leader::{ForwardServer, ForwardedCalls};
use crate::request::read::large_reads;
use crate::request::shared::Shared;
use crate::request::{backup, isolation, lease_return, session_renewal};
use crate::system::broken::Broken;
use crate::system::clock::Ahead;
use crate::system::disk::Disk;

/// One replica. It owns all tasks of the replica. End it with [`Node::shutdown`]. If it is dropped instead, its tasks end
/// soon, as after a power failure.
pub struct Node {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
    watcher: Option<JoinHandle<()>>,
    stop: watch::Sender<bool>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

impl Node {
    /// Starts a replica on its stores. `config` says who its peers are. If the stores are empty, the node founds the group,
    /// if that is its part, or waits until it is added.
    pub async fn start(
        config: NodeConfig,
        log: Arc<dyn RaftLog>,
        state: Arc<impl StateStore>,
        disk: Disk,
    ) -> Result<Node, StartError> {
        start_in_production(config, log, AnyState::new(state), disk).await
    }

    /// As [`Node::start`], but Raft runs on the runtime `R`.
    pub async fn start_on<R: Runtime>(
        config: NodeConfig,
        log: Arc<dyn RaftLog>,
        state: AnyState,
        disk: Disk,
    ) -> Result<Node, StartError> {
        let started = config.clock.now();
        let broken = Arc::new(Broken::default());
        let hints = Arc::new(ApplyHints::default());
        let (peering, identity) = place(&config)?;
        let (members, group) = watch::channel(Arc::new(Members::default()));
        let me = (config.node_id, config.cluster_id, GroupId::QUEUES);
        let ways = (peering.config().connector.clone(), Addresses::new(&peering.config().peers));
        let peers = Arc::new(Peers::new(me, config.clock.clone(), disk.clone(), ways, group.clone()));
        let acknowledged = Arc::new(AcknowledgedIndexes::default());
        let (clear, cleared) = watch::channel(false);
        let snapshots = raft::SnapshotCounts::default();
        let dependencies = raft::Dependencies {
            hints: hints.clone(),
            broken: broken.clone(),
            peers: peers.clone(),
            acknowledged: acknowledged.clone(),
            members,
            cleared,
            snapshots: snapshots.clone(),
        };
        let raft::StartedRaft { consensus, membership, raft_status, service, initialized, watcher } =
            raft::start::<R>(&RaftSettings::from(&config), log.clone(), state.clone(), dependencies).await?;
        check_disk(&identity, peering.member(), &group.borrow(), initialized)?;
        peering.attach(RunningNode {
            service,
            membership,
            raft_status: raft_status.clone(),
            members: group,
            peers: peers.clone(),
            acknowledged,
            broken: broken.clone(),
            cleared: clear,
            requests: MembershipRequests::default(),
        });
        peering.begin(initialized).await?;
        let last_log: Arc<dyn Fn() -> Option<pb::LogId> + Send + Sync> =
            Arc::new(move || log.state(GroupId::QUEUES).last.as_ref().map(raft::log_id_to_wire));
        let identity_check = IdentityCheck { peering: peering.clone(), last_log, identity };
        tracing::info!(
            node = config.node_id,
            took_us = config.clock.now().saturating_duration_since(started).as_micros(),
            applied = state.applied().last.map(|id| id.index),
            "raft runs"
        );
        let state: Arc<dyn AppliedState> = Arc::new(state);
        let applied = state.clone();
        peers.report_applied(Box::new(move || applied.applied().map(|id| id.index)));
        let queue = Arc::new(ProposalQueue::new(config.proposal_queue_bytes));
        let in_flight = Arc::new(InFlight::default());
        let (tell, lead) = watch::channel(None);
        let waiting_receives = Arc::new(WaitingReceives::new(
            config.max_waiting_receives,
            hints.clone(),
            in_flight.clone(),
            state.clone(),
            queue.clone(),
            broken.clone(),
            config.clock.clone(),
            lead.clone(),
        ));
        let releases = Arc::new(LeaseReleases::new(state.clone(), queue.clone(), in_flight.clone(), broken.clone()));
        let forwarding = Arc::new(ForwardingClient::new(config.proposal_queue_bytes, config.max_waiting_receives));
        let (tell_cut_off, cut_off) = watch::channel(false);
        let shared = Arc::new(Shared {
            started,
            consensus,
            state,
            disk,
            broken,
            hints,
            queue,
            in_flight,
            sessions: Arc::new(Sessions::new(1)),
            poll_sessions: Arc::new(Sessions::new(0)),
            waiting_receives,
            releases,
            peers,
            forwarding,
            served: ForwardedCalls::default(),
            admission: Admission::default(),
            progress: Arc::new(Progress::new(started)),
            last_pass: Arc::new(LastPass::default()),
            stalled_sagas: Arc::new(LastScan::default()),
            schedules_pass: Arc::new(LastPass::default()),
            raft_status,
            lead,
            cut_off,
            draining: AtomicBool::new(false),
            peering,
            snapshots,
            refusals: Refusals::default(),
            large_reads: large_reads(),
            backups: Arc::new(Semaphore::new(backup::AT_ONCE)),
            config,
        });
        let (stop, stopping) = watch::channel(false);
        let serving = Arc::downgrade(&shared);
        shared.peering.serve_requests(
            Arc::new(ForwardServer::new(&shared)),
            Box::new(move || serving.upgrade().is_some_and(|shared| shared.serves())),
        );
        let mut jobs = jobs(&shared, tell, &stopping);
        jobs.push(Box::pin(identity_check.run(stopping.clone())));
        jobs.push(Box::pin(isolation::run(shared.clone(), tell_cut_off, stopping.clone())));
        jobs.push(Box::pin(controller::run(shared.peering.clone(), stopping)));
        let tasks = jobs.into_iter().map(tokio::spawn).collect();
        Ok(Node { shared, tasks, watcher: Some(watcher), stop })
    }

    /// The handle through which callers reach this node.
    pub fn handle(&self) -> Handle {
        Handle::new(self.shared.clone())
    }

    /// Waits until this replica is broken, and returns the reason. The process should then end. The data on disk is still
    /// correct.
    pub async fn failed(&self) -> String {
        self.shared.broken.wait().await
    }

    /// Shuts down in order. It hands leadership over, refuses new calls, ends long polls with `Draining`, waits for
    /// requests in flight, flushes the state, and ends every task.
    pub async fn shutdown(mut self) -> Result<(), ShutdownError> {
        let tasks = std::mem::take(&mut self.tasks);
        let watcher = self.watcher.take();
        let shared = &self.shared;
        if let Ok(node) = shared.peering.node() {
            node.step_aside().await;
        }
        shared.draining.store(true, Ordering::SeqCst);
        shared.waiting_receives.close(&Unavailable::Draining);
        shared.hints.wake_singletons();
        shared.forwarding.drain();
        self.drained().await;
        self.stop.send_replace(true);
        for task in tasks {
            if let Err(error) = task.await {
                shared.broken.report(format!("a task has panicked: {error}"));
            }
        }
        let flushed = if shared.broken.reason().is_none() {
            let state = shared.state.clone();
            shared.config.work.run(move || state.flush()).await.map_err(|e| ShutdownError::Flush(e.to_string()))
        } else {
            Ok(())
        };
        shared.consensus.stop().await;
        if let Some(watcher) = watcher {
            // This task ends with openraft.
            let _ = watcher.await;
        }
        match shared.broken.reason() {
            Some(reason) => Err(ShutdownError::Broken(reason)),
            None => flushed,
        }
    }

    /// Waits until no request is in flight, but no longer than a shutdown may take.
    async fn drained(&self) {
        let shared = &self.shared;
        let deadline = shared.config.clock.now() + Duration::from_millis(shared.config.drain_ms);
        let busy = || {
            let proposing = shared.leads() && !(shared.queue.is_empty() && shared.progress.in_flight() == 0);
            proposing || shared.forwarding.calls() > 0
        };
        while busy() && shared.broken.reason().is_none() && shared.config.clock.now() < deadline {
            sleep(Duration::from_millis(2)).await;
        }
    }
}

/// Boxed, so that Raft is compiled once in this crate and not again in each program that starts a node.
fn start_in_production(
    config: NodeConfig,
    log: Arc<dyn RaftLog>,
    state: AnyState,
    disk: Disk,
) -> BoxFuture<'static, Result<Node, StartError>> {
    Box::pin(Node::start_on::<Production>(config, log, state, disk))
}

/// The node's peering, and the identity of its disk.
fn place(config: &NodeConfig) -> Result<(Peering, Identity), StartError> {
    let identity =
        Identity { cluster: ClusterId(config.cluster_id), node: config.node_id, incarnation: 1, was_member: false };
    let peering = match &config.peering {
        Some(peering) => peering.clone(),
        None => {
            let mut metadata = MemMetadata::default();
            metadata.set_identity(identity).map_err(BootstrapError::from)?;
            let alone = PeeringConfig {
                clock: config.clock.clone(),
                random: config.random.clone(),
                work: config.work,
                ..PeeringConfig::alone()
            };
            Peering::new(alone, Box::new(metadata))?
        }
    };
    let identity = peering.identity().unwrap_or(identity);
    Ok((peering, identity))
}

/// Refuses a disk that has lost its log, or that belongs to another member.
fn check_disk(identity: &Identity, me: &Member, group: &Members, initialized: bool) -> Result<(), StartError> {
    if identity.was_member && !initialized {
        return Err(StartError::Disk(format!(
            "expected the log of {identity}, but it is empty: the disk has lost it. Empty the data directory, and the node \
             joins anew by itself under a new id"
        )));
    }
    match group.nodes.get(&identity.node) {
        // A member without a name was a cluster of its own. It gets its name when it leads.
        Some(known) if !known.name.is_empty() && me.name.is_empty() => Err(StartError::Disk(format!(
            "expected the peers of node {} ({:?}), whose disk this is, but this node was told of none: start it with the list of \
             peers that the others have, and under its name",
            identity.node, known.name
        ))),
        Some(known) if !known.name.is_empty() && known.name != me.name => Err(StartError::Disk(format!(
            "expected the disk of {:?}, but it is the one of {:?} (node {}): mount each disk where it belongs, or start \
             the node under its name",
            me.name, known.name, identity.node
        ))),
        Some(_) | None => Ok(()),
    }
}

pub(crate) fn jobs(
    shared: &Arc<Shared>,
    tell: watch::Sender<Option<crate::leader::leadership::LedTerm>>,
    stop: &watch::Receiver<bool>,
) -> Vec<BoxFuture<'static, ()>> {
    let peers = shared.peers.clone();
    let ahead: Ahead = Arc::new(move || peers.wall_ahead_ms());
    let leading = LeadershipTask {
        consensus: shared.consensus.clone(),
        state: shared.state.clone(),
        hints: shared.hints.clone(),
        queue: shared.queue.clone(),
        peers: shared.peers.clone(),
        broken: shared.broken.clone(),
        clock: shared.config.clock.clone(),
        random: shared.config.random.clone(),
        ahead,
        raft_status: shared.raft_status.clone(),
        tell,
    };
    let proposer = Proposer {
        queue: shared.queue.clone(),
        consensus: shared.consensus.clone(),
        lead: shared.lead.clone(),
        raft_status: shared.raft_status.clone(),
        waiting_receives: shared.waiting_receives.clone(),
        releases: shared.releases.clone(),
        progress: shared.progress.clone(),
        clock: shared.config.clock.clone(),
    };
    let scheduler = Scheduler {
        led_term: shared.lead.clone(),
        state: shared.state.clone(),
        hints: shared.hints.clone(),
        queue: shared.queue.clone(),
        progress: shared.progress.clone(),
        last_pass: shared.last_pass.clone(),
        broken: shared.broken.clone(),
        clock: shared.config.clock.clone(),
    };
    let disks = shared.clone();
    let format_upgrade = FormatUpgrade {
        led_term: shared.lead.clone(),
        state: shared.state.clone(),
        queue: shared.queue.clone(),
        peers: shared.peers.clone(),
        broken: shared.broken.clone(),
    };
    let schedule_runner = ScheduleRunner {
        has_no_room: Arc::new(move || disks.has_no_room()),
        led_term: shared.lead.clone(),
        state: shared.state.clone(),
        hints: shared.hints.clone(),
        queue: shared.queue.clone(),
        last_pass: shared.schedules_pass.clone(),
        broken: shared.broken.clone(),
        clock: shared.config.clock.clone(),
        work: shared.config.work,
    };
    let stalled_saga_scan = StalledSagaScan {
        led_term: shared.lead.clone(),
        state: shared.state.clone(),
        queue: shared.queue.clone(),
        last_scan: shared.stalled_sagas.clone(),
        broken: shared.broken.clone(),
        clock: shared.config.clock.clone(),
        work: shared.config.work,
    };
    let log_retention = LogRetention {
        keep: Keep {
            bytes: shared.config.log_retention_bytes,
            age: Duration::from_millis(shared.config.log_retention_age_ms),
        },
        flush_bytes: shared.config.flush_bytes,
        flush_age: Duration::from_millis(shared.config.flush_age_ms),
        state: shared.state.clone(),
        consensus: shared.consensus.clone(),
        broken: shared.broken.clone(),
        work: shared.config.work,
        clock: shared.config.clock.clone(),
    };
    vec![
        Box::pin(leading.run(stop.clone())),
        Box::pin(proposer.run(stop.clone())),
        Box::pin(shared.waiting_receives.clone().run(stop.clone())),
        Box::pin(scheduler.run(stop.clone())),
        Box::pin(stalled_saga_scan.run(stop.clone())),
        Box::pin(format_upgrade.run(stop.clone())),
        Box::pin(schedule_runner.run(stop.clone())),
        Box::pin(session_renewal::run(shared.clone(), stop.clone())),
        Box::pin(log_retention.run(stop.clone())),
        Box::pin(lease_return::run(shared.clone(), stop.clone())),
        Box::pin(follower::run(shared.clone(), stop.clone())),
    ]
}
