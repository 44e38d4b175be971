//! A real leader, and followers whose consensus is a stand-in. The test tells a follower who leads. The follower reads
//! the leader's state, and the test can delay what it has applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use ticketrail_core::command::{Commit, Content, Enqueue, InitCluster, QueueRef, Receive, UseFormat};
use ticketrail_core::query::QueueInfo;
use ticketrail_core::{
    Answer, Command, DueTimers, Entry, Fault, GroupId, LogPosition, Query, Request, TimerKind, Timestamp,
};
use ticketrail_proto::raft::forward_service_server::ForwardServiceServer;
use ticketrail_storage::log::{LeaderId, LogId};
use ticketrail_storage::mem::{MemLog, MemState};
use ticketrail_storage::metadata::MemMetadata;
use ticketrail_storage::state::{AnyCheckpoint, AnyState, StateError};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::SOON;
use super::net::Net;
use crate::call::refusals::Refusals;
use crate::call::sessions::Sessions;
use crate::call::{Call, CallError, Deliveries, Done, Freshness, ReceiveCall};
use crate::leader::batching::Progress;
use crate::leader::leadership::LedTerm;
use crate::leader::lease_release::LeaseReleases;
use crate::leader::proposal_queue::ProposalQueue;
use crate::leader::scheduler::LastPass;
use crate::leader::stalled_sagas::LastScan;
use crate::leader::waiting_receives::WaitingReceives;
use crate::membership::{Peering, PeeringConfig};
use crate::peer::addresses::Addresses;
use crate::peer::connections::Peers;
use crate::peer::members::{Member, Members};
use crate::raft::SnapshotCounts;
use crate::raft::consensus::{
    AppliedState, Consensus, LogMetrics, ProposalOutcome, ProposalResult, RaftStatus, ReadRefused, Role,
};
use crate::request::admission::Admission;
use crate::request::forwarding::follower::ForwardingClient;
use crate::request::forwarding::leader::{ForwardServer, ForwardedCalls};
use crate::request::raft_groups::RaftGroups;
use crate::request::shared::Shared;
use crate::{Disk, Handle, Node, NodeConfig};

/// A leader, node 1.
pub(super) struct Leader {
    pub(super) node: Node,
    pub(super) handle: Handle,
    pub(super) log: Arc<MemLog>,
    pub(super) state: Arc<MemState>,
    server: JoinSet<()>,
}

impl Leader {
    pub(super) async fn start(net: &Net, config: NodeConfig) -> Self {
        Self::start_on(net, config, Arc::default(), Arc::default()).await
    }

    /// Starts a cluster on a state of this entry format.
    pub(super) async fn start_in(net: &Net, config: NodeConfig, format: u32) -> Self {
        Self::start_on(net, NodeConfig { auto_finalize_upgrade: false, ..config }, Arc::default(), state_in(format))
            .await
    }

    pub(super) async fn start_on(net: &Net, config: NodeConfig, log: Arc<MemLog>, state: Arc<MemState>) -> Self {
        let node = start_node(config, log.clone(), state.clone()).await;
        let handle = node.handle();
        tokio::time::timeout(SOON, handle.serving()).await.expect("a leader");
        let server = serve(net, handle.first());
        Self { node, handle, log, state, server }
    }

    /// Stops the leader as a power failure would. Returns its stores.
    pub(super) async fn crash(mut self, net: &Net) -> (Arc<MemLog>, Arc<MemState>) {
        let left = (Arc::new(self.log.crash()), Arc::new(self.state.crash()));
        net.close(&address(1));
        self.server.shutdown().await;
        self.node.shutdown().await.expect("the old node to end");
        left
    }

    pub(super) async fn stop(mut self) {
        self.server.shutdown().await;
        self.node.shutdown().await.expect("an orderly stop");
    }

    pub(super) async fn info(&self, name: &str) -> Option<QueueInfo> {
        info(&self.handle, name).await
    }
}

pub(super) async fn start_node(config: NodeConfig, log: Arc<MemLog>, state: Arc<MemState>) -> Node {
    let open = Arc::new(|_| Ok(AnyState::new(Arc::new(MemState::default()))));
    Node::start(config, log, (state, open), Disk::endless()).await.expect("a node")
}

/// The state of a cluster that has only been founded, in this entry format.
pub(super) fn state_in(format: u32) -> Arc<MemState> {
    let init = InitCluster { secret: vec![7; 32].into(), restored_ms: 0 };
    let requests = [Command::InitCluster(init), Command::UseFormat(UseFormat { format })].map(Request::anonymous);
    let (entry, state) = (Entry::new(Timestamp(1_700_000_000_000), requests.into()), Arc::<MemState>::default());
    let store = AnyState::new(state.clone());
    let outcome = store.read(|view| ticketrail_core::apply(view, LogPosition { term: 0, index: 0 }, &entry));
    store.commit(&outcome.expect("an outcome").writes, &store.applied()).expect("a commit");
    state
}

/// A node that does not lead.
pub(super) struct Follower {
    pub(super) handle: Handle,
    pub(super) shared: Arc<Shared>,
    raft_status: watch::Sender<RaftStatus>,
    pub(super) cut_off: watch::Sender<bool>,
    state: Arc<Behind>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
    server: JoinSet<()>,
}

impl Follower {
    /// Starts node `id`. It follows `leader` and reads its state.
    pub(super) fn start(net: &Net, config: NodeConfig, leader: &Leader) -> Self {
        let id = config.node_id;
        let (raft_status, stands) = watch::channel(following(Some(1), 1));
        let state = Arc::new(Behind { live: AnyState::new(leader.state.clone()), held: Mutex::default() });
        let cut_off = watch::Sender::new(false);
        let (tell, lead) = watch::channel(None);
        let shared = shared(net, config, (stands, lead, cut_off.subscribe()), state.clone());
        let (stop, stopping) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for task in crate::replica::spawn_tasks(&shared, tell, &stopping) {
            // They end when `stop` is set or dropped.
            tasks.spawn(async move { task.await.expect("no panic") });
        }
        // Follows the progress of the leader's `apply`.
        let (mut progress, behind) = (leader.handle.first().hints.progress(), shared.clone());
        tasks.spawn(async move {
            while progress.changed().await.is_ok() {
                behind.hints.reached();
            }
        });
        let server = if id == 2 { JoinSet::new() } else { serve(net, &shared) };
        let handle = Handle::new(RaftGroups::new(shared.clone()));
        Self { handle, shared, raft_status, cut_off, state, stop, tasks, server }
    }

    /// Sets the leader that this node believes in.
    pub(super) fn follows(&self, leader: Option<u64>, term: u64) {
        self.raft_status.send_replace(following(leader, term));
    }

    /// Stops applying, or catches up.
    pub(super) fn hold_back(&self, held: bool) {
        *self.state.held.lock() = if held { self.state.live.applied().last } else { None };
        self.shared.hints.reached();
    }

    /// Makes the node refuse calls, as during a shutdown.
    pub(super) fn drain(&self) {
        self.shared.draining.store(true, Ordering::SeqCst);
        self.shared.close_receives();
    }

    pub(super) async fn stop(mut self) {
        self.stop.send_replace(true);
        self.server.shutdown().await;
        // The task that follows the leader's progress ends with the leader.
        self.tasks.shutdown().await;
    }
}

pub(super) fn address(node: u64) -> String {
    format!("node-{node}")
}

fn following(leader: Option<u64>, term: u64) -> RaftStatus {
    RaftStatus { role: Role::Follower, term, leader, leading: None }
}

fn serve(net: &Net, shared: &Arc<Shared>) -> JoinSet<()> {
    let incoming = net.listen(&address(shared.config.node_id));
    let service = ForwardServiceServer::new(ForwardServer::new(shared));
    let mut server = JoinSet::new();
    server.spawn(async move {
        let served = tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming).await;
        served.expect("a server that goes on");
    });
    server
}

fn shared(
    net: &Net,
    config: NodeConfig,
    (raft_status, lead, cut_off): (
        watch::Receiver<RaftStatus>,
        watch::Receiver<Option<LedTerm>>,
        watch::Receiver<bool>,
    ),
    state: Arc<Behind>,
) -> Arc<Shared> {
    let state: Arc<dyn AppliedState> = state;
    let (broken, hints, in_flight) = (Arc::default(), Arc::default(), Arc::default());
    let queue = Arc::new(ProposalQueue::new(config.proposal_queue_bytes));
    let waiting_receives = Arc::new(WaitingReceives::new(
        config.max_waiting_receives,
        Arc::clone(&hints),
        Arc::clone(&in_flight),
        state.clone(),
        queue.clone(),
        Arc::clone(&broken),
        config.clock.clone(),
        watch::channel(None).1,
    ));
    let releases =
        Arc::new(LeaseReleases::new(state.clone(), queue.clone(), Arc::clone(&in_flight), Arc::clone(&broken)));
    let member = |node: u64| Member {
        name: format!("kitchen-{node}"),
        peer_address: address(node),
        client_address: format!("kitchen-{node}:7450"),
    };
    let nodes: BTreeMap<u64, Member> = (1..=3).map(|node| (node, member(node))).collect();
    let voters = vec![BTreeSet::from([1, 2, 3])];
    let (_, members) = watch::channel(Arc::new(Members { voters, nodes, committed: true, ..Members::default() }));
    let identity = (config.node_id, config.cluster_id, GroupId::FIRST);
    let peers =
        Peers::new(identity, config.clock.clone(), Disk::endless(), (net.connector(), Addresses::default()), members);
    peers.note_led();
    let started = config.clock.now();
    Arc::new(Shared {
        first_term: 0,
        first_entry: std::sync::OnceLock::new(),
        started,
        consensus: Arc::new(Follows),
        state,
        log: Arc::new(MemLog::new()),
        disk: Disk::endless(),
        broken,
        hints,
        queue,
        in_flight,
        sessions: Arc::new(Sessions::new(1)),
        poll_sessions: Arc::new(Sessions::new(0)),
        waiting_receives,
        releases,
        peers: Arc::new(peers),
        forwarding: Arc::new(ForwardingClient::new(config.proposal_queue_bytes, config.max_waiting_receives)),
        served: ForwardedCalls::default(),
        workers: crate::leader::workers::Workers::new(started),
        admission: Admission::default(),
        refusals: Refusals::default(),
        large_reads: crate::request::large_reads::LargeReads::new(),
        progress: Arc::new(Progress::new(started)),
        last_pass: Arc::new(LastPass::default()),
        stalled_sagas: Arc::new(LastScan::default()),
        schedules_pass: Arc::new(LastPass::default()),
        raft_status,
        lead,
        cut_off,
        draining: AtomicBool::new(false),
        receiving: Arc::default(),
        peering: Peering::new(PeeringConfig::alone(), Box::new(MemMetadata::default())).expect("metadata in memory"),
        snapshots: SnapshotCounts::default(),
        backups: Arc::new(tokio::sync::Semaphore::new(1)),
        config,
    })
}

/// The consensus of a node that never leads.
struct Follows;

impl Consensus for Follows {
    fn propose(&self, _leader: LeaderId, _entry: Bytes) -> BoxFuture<'_, ProposalOutcome> {
        Box::pin(async { ProposalOutcome(Box::pin(async { ProposalResult::NotLeader })) })
    }

    fn read_index(&self) -> BoxFuture<'_, Result<(), ReadRefused>> {
        Box::pin(async { Err(ReadRefused::NotLeader { leader: None }) })
    }

    fn acknowledged_ago(&self) -> Option<Duration> {
        None
    }

    fn log_metrics(&self) -> LogMetrics {
        LogMetrics::default()
    }

    fn appended_bytes(&self) -> u64 {
        0
    }

    fn held_bytes(&self) -> u64 {
        0
    }

    fn take_snapshot(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn purge(&self, _index: u64) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// The leader's state, whose news a test can hold back.
struct Behind {
    live: AnyState,
    held: Mutex<Option<LogId>>,
}

impl AppliedState for Behind {
    fn answer(&self, query: &Query) -> Result<Answer, Fault> {
        self.live.answer(query)
    }

    fn next_due(&self) -> Result<Option<Timestamp>, Fault> {
        self.live.next_due()
    }

    fn next_timer_of_data(&self) -> Result<Option<Timestamp>, Fault> {
        self.live.next_timer_of_data()
    }

    fn due_timers(&self, kind: TimerKind, after: &bytes::Bytes, limit: usize) -> Result<DueTimers, Fault> {
        self.live.due_timers(kind, after, limit)
    }

    fn next_schedule(&self) -> Result<Option<Timestamp>, Fault> {
        self.live.next_schedule()
    }

    fn event_queues(&self) -> Result<Vec<ticketrail_core::command::QueueRef>, Fault> {
        self.live.event_queues()
    }

    fn feeds_saga(&self, queue: &ticketrail_core::command::QueueRef) -> Result<bool, Fault> {
        self.live.feeds_saga(queue)
    }

    fn next_message_bytes(&self, queue: ticketrail_core::QueueId) -> Result<Option<u64>, Fault> {
        self.live.next_message_bytes(queue)
    }

    fn next_topic_job(&self, disk_low: bool) -> Result<Option<Timestamp>, Fault> {
        self.live.next_topic_job(disk_low)
    }

    fn applied(&self) -> Option<LogId> {
        let held = *self.held.lock();
        held.or_else(|| self.live.applied().last)
    }

    fn flushed(&self) -> Option<LogId> {
        self.live.flushed().last
    }

    fn empty_cache(&self) {}

    fn unflushed_bytes(&self) -> u64 {
        0
    }

    fn flush(&self) -> Result<(), StateError> {
        Ok(())
    }

    fn checkpoint(&self) -> Result<AnyCheckpoint, StateError> {
        self.live.checkpoint()
    }
}

pub(super) fn node(id: u64) -> NodeConfig {
    NodeConfig::new(id, [7; 16])
}

pub(super) async fn call(handle: &Handle, command: Command) -> Result<Done, CallError> {
    handle.call(Call { command, id: None, repeat: false, timeout: SOON, audit: None, fences: Vec::new() }).await
}

pub(super) fn queue(name: &str) -> QueueRef {
    QueueRef { namespace: "default".into(), name: name.into() }
}

pub(super) fn enqueue(name: &str, body: &str) -> Command {
    let content = Content { body: Bytes::copy_from_slice(body.as_bytes()), ..Content::default() };
    let enqueue = vec![Enqueue { message: Some(content), ..Enqueue::default() }];
    Command::Commit(Commit { queues: vec![queue(name)], enqueue, auto_create: true, ..Commit::default() })
}

pub(super) fn receive(name: &str, wait_ms: u64) -> ReceiveCall {
    let receive = Receive { queues: vec![queue(name)], max: 1, worker: "tester".into(), ..Receive::default() };
    ReceiveCall { receive, id: None, repeat: false, wait: Duration::from_millis(wait_ms), auto_create: true }
}

pub(super) fn bodies(deliveries: &Deliveries) -> Vec<&[u8]> {
    deliveries.deliveries.iter().map(|delivery| &delivery.content.body[..]).collect()
}

pub(super) async fn info(handle: &Handle, name: &str) -> Option<QueueInfo> {
    let answer = handle.query(Query::Queue(queue(name)), Freshness::Linearizable).await.expect("an answer").0;
    let Answer::Queue(info) = answer else { panic!("expected a queue, but got {answer:?}") };
    info
}
