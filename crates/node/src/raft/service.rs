//! Answers the Raft messages of the other members.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{Fatal, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendResult, StreamAppendError, VoteRequest};
use openraft::{AsyncRuntime, Raft};
use parking_lot::Mutex;
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::raft_service_server::RaftService;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::apply_hints::ApplyHints;
use super::failover::Failover;
use super::log::LogStorage;
use super::plausibility::LocalState;
use super::receive::Receiver;
use super::runtime::Runtime;
use super::state_machine::StateMachine;
use super::types::{LogId, Types, Vote};
use super::wire;
use crate::peer::connections::Peers;
use crate::peer::handshake::WarningLimiter;
use crate::system::random::Random;

/// The service of one group.
pub(crate) struct Service<R: AsyncRuntime> {
    pub(crate) raft: Raft<Types<R>, StateMachine<R>>,
    pub(crate) messages: Arc<PeerMessages>,
    pub(crate) receiver: Arc<Receiver>,
    pub(crate) hints: Arc<ApplyHints>,
    pub(crate) log: LogStorage,
    /// How long an append may wait for its sync before this node refuses heartbeats.
    pub(crate) longest_sync: Duration,
    /// Whether enough other members recognise this disk. Until then this node promises nothing.
    pub(crate) cleared: watch::Receiver<bool>,
    /// The source of Raft's random numbers during a call.
    pub(crate) random: Random,
}

/// Checks the messages of peers before they are used.
pub(crate) struct PeerMessages {
    pub(crate) peers: Arc<Peers>,
    /// Reads what this node knows now.
    pub(crate) known: Arc<dyn Fn() -> LocalState + Send + Sync>,
    pub(crate) failover: Arc<Failover>,
    pub(crate) warnings: WarningLimiter,
}

impl PeerMessages {
    /// Checks the header and reads a message with `read`, which gets the sender's id and what this node knows. Returns the
    /// sender's id too.
    pub(super) fn take<T>(
        &self,
        header: Option<&pb::Header>,
        read: impl FnOnce(u64, &LocalState) -> Result<T, Status>,
    ) -> Result<(u64, T), Status> {
        let from = header.map_or(0, |header| header.from);
        let taken = self.peers.check(header).and_then(|from| read(from, &(self.known)()));
        if let Err(refusal) = &taken
            && self.warnings.is_new(&from.to_string(), self.peers.now())
        {
            tracing::warn!(node = from, reason = refusal.message(), "rejected a message from a peer");
        }
        Ok((from, taken?))
    }

    fn append<R: AsyncRuntime>(
        &self,
        mut request: pb::AppendRequest,
    ) -> Result<(u64, AppendEntriesRequest<Types<R>>), Status> {
        self.take(request.header.take().as_ref(), |from, known| {
            let request = wire::append_from::<R>(request)?;
            known.check_append(from, &request)?;
            self.failover.heard(request.vote);
            Ok(request)
        })
    }

    fn vote<R: AsyncRuntime>(
        &self,
        mut request: pb::VoteRequest,
        own: Vote,
    ) -> Result<(u64, VoteRequest<Types<R>>), Status> {
        self.take(request.header.take().as_ref(), |from, known| {
            let asked = wire::vote_request_from::<R>(request, own)?;
            known.check_vote_request(from, &asked)?;
            Ok(asked)
        })
    }
}

/// The answers to a stream of entries.
pub(crate) type Answers = Pin<Box<dyn Stream<Item = Result<pb::AppendResponse, Status>> + Send>>;

impl<R: Runtime> Service<R> {
    /// Runs a call into Raft with random numbers of its own.
    fn enter<F: Future + Send>(&self, asked: F) -> impl Future<Output = F::Output> + Send {
        R::enter(|| self.random.seed(), asked)
    }

    /// Commits the entries up to the `last` one of a snapshot, if the log has those and more. openraft then skips the snapshot. It would
    /// otherwise move its record of the log's writes back to that entry, against one of its own assertions.
    async fn commit_from_log(&self, vote: Vote, last: Option<LogId>) -> Result<(), Status> {
        let own = self.raft.metrics().borrow_watched().last_log_index;
        if own > last.map(|last| last.index) {
            let heartbeat = AppendEntriesRequest { vote, prev_log_id: last, entries: Vec::new(), leader_commit: last };
            // If the log differs or the term is over, openraft accepts no entry by it, and the snapshot takes its usual course.
            let _ = self.enter(self.raft.append_entries(heartbeat)).await.map_err(|error| stopped::<R>(&error))?;
        }
        Ok(())
    }

    fn own_vote(&self) -> Vote {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// openraft answers a heartbeat without waiting for the disk. But a node whose disk hangs must not count for its leader's quorum, or
    /// both would stay ready while nothing can commit.
    fn ensure_syncing(&self) -> Result<(), Status> {
        let waited = self.log.unsynced_for();
        if waited > self.longest_sync {
            return Err(Status::unavailable(format!("this node has waited {waited:?} for its disk to sync the log")));
        }
        Ok(())
    }

    fn ensure_cleared(&self) -> Result<(), Status> {
        if *self.cleared.borrow() {
            Ok(())
        } else {
            Err(Status::unavailable("this node is starting: it waits until a majority of the members know its disk"))
        }
    }
}

/// The answer to entries or to a heartbeat. Unless their term is over, this node has heard from a leader.
fn answer_leader<R: AsyncRuntime>(peers: &Peers, from: u64, result: AppendResult<Types<R>>) -> pb::AppendResponse {
    let result = result.map_err(StreamAppendError::from);
    if !matches!(result, Err(StreamAppendError::HigherVote(_))) {
        peers.note_led();
    }
    wire::append_result(peers.header(from), &result)
}

fn stopped<R: AsyncRuntime>(error: &RaftError<Types<R>>) -> Status {
    Status::unavailable(format!("raft has stopped: {error}"))
}

fn fatal<R: AsyncRuntime>(error: &Fatal<Types<R>>) -> Status {
    Status::unavailable(format!("raft has stopped: {error}"))
}

#[tonic::async_trait]
impl<R: Runtime> RaftService for Service<R> {
    type StreamAppendStream = Answers;

    async fn stream_append(&self, request: Request<Streaming<pb::AppendRequest>>) -> Result<Response<Answers>, Status> {
        let mut requests = request.into_inner();
        // The first request tells who sends, and whether to serve the stream at all.
        let Some(first) = requests.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        self.ensure_cleared()?;
        let (from, first) = self.messages.append::<R>(first)?;
        // An invalid message ends the stream. Later messages are not read.
        let broken = Arc::new(Mutex::new(None));
        let (messages, ending) = (self.messages.clone(), broken.clone());
        let rest = requests.map(move |request| Ok::<_, Status>(messages.append::<R>(request?)?.1)).scan(
            // openraft drops its input when that has ended.
            self.messages.failover.opened(first.vote),
            move |_, request| {
                let request = request.map_err(|status| *ending.lock() = Some(status)).ok();
                futures::future::ready(request)
            },
        );
        let input = futures::stream::iter([first]).chain(rest).boxed();
        let results: Pin<Box<dyn Stream<Item = Result<AppendResult<Types<R>>, Fatal<Types<R>>>> + Send>> =
            Box::pin(self.enter(async { self.raft.stream_append(input) }).await);
        let (peers, hints) = (self.messages.peers.clone(), self.hints.clone());
        let answers = results.map(move |result| match result {
            Ok(result) => Ok(pb::AppendResponse {
                commit_can_wait: !hints.is_awaited(),
                ..answer_leader::<R>(&peers, from, result)
            }),
            Err(error) => Err(fatal::<R>(&error)),
        });
        let last = futures::stream::once(async move { broken.lock().take() }).filter_map(futures::future::ready);
        Ok(Response::new(answers.chain(last.map(Err)).boxed()))
    }

    async fn append(&self, request: Request<pb::AppendRequest>) -> Result<Response<pb::AppendResponse>, Status> {
        self.ensure_cleared()?;
        let (from, request) = self.messages.append::<R>(request.into_inner())?;
        let result = self.enter(self.raft.append_entries(request)).await.map_err(|error| stopped::<R>(&error))?;
        if result.is_ok() {
            self.ensure_syncing()?;
        }
        Ok(Response::new(answer_leader::<R>(&self.messages.peers, from, result)))
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        self.ensure_cleared()?;
        let (from, asked) = self.messages.vote::<R>(request.into_inner(), self.own_vote())?;
        let response = self.enter(self.raft.vote(asked)).await.map_err(|error| stopped::<R>(&error))?;
        Ok(Response::new(wire::vote_response(self.messages.peers.header(from), &response)))
    }

    async fn pre_vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        self.ensure_cleared()?;
        let (from, asked) = self.messages.vote::<R>(request.into_inner(), self.own_vote())?;
        let response = self.enter(self.raft.pre_vote(asked)).await.map_err(|error| stopped::<R>(&error))?;
        Ok(Response::new(wire::vote_response(self.messages.peers.header(from), &response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        self.ensure_cleared()?;
        let mut request = request.into_inner();
        let (from, asked) = self.messages.take(request.header.take().as_ref(), |from, known| {
            let asked = wire::transfer_from::<R>(request)?;
            known.check_transfer(from, &asked)?;
            Ok(asked)
        })?;
        let result = self.enter(self.raft.handle_transfer_leader(asked)).await.map_err(|error| fatal::<R>(&error))?;
        Ok(Response::new(wire::transferred::<R>(self.messages.peers.header(from), result)))
    }

    async fn probe_leader(
        &self,
        request: Request<pb::ProbeLeaderRequest>,
    ) -> Result<Response<pb::ProbeLeaderResponse>, Status> {
        let pb::ProbeLeaderRequest { header, leader } = request.into_inner();
        let (from, leader) = self.messages.take(header.as_ref(), |_, _| Ok(wire::leader_from(leader)?))?;
        Ok(Response::new(self.messages.failover.answer(&self.raft, from, leader)))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotFrame>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        if !*self.cleared.borrow() {
            return Err(Status::unavailable("this node is starting"));
        }
        let staged = self.receiver.receive(&self.messages, request.into_inner()).await?;
        let from = staged.vote.leader_id.node_id;
        let at = staged.snapshot.meta.clone();
        self.commit_from_log(staged.vote, at.last_log_id).await?;
        let installed = self.enter(self.raft.install_full_snapshot(staged.vote, staged.snapshot)).await;
        let response = installed.map_err(|error| fatal::<R>(&error))?;
        if response.vote == staged.vote {
            tracing::info!(snapshot = %at, "installed a snapshot");
            self.receiver.installed();
        }
        let (header, vote) = (self.messages.peers.header(from), Some(wire::vote(&response.vote)));
        Ok(Response::new(pb::SnapshotResponse { header, vote }))
    }
}
