//! Sends Raft messages to the other members.
//!
//! Entries go over a bidirectional stream. Heartbeats and votes have a connection of their own, and so do snapshots. If a
//! member does not answer, openraft gets `Unreachable`, which starts its backoff.

use std::collections::VecDeque;
use std::fmt::Display;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, future::BoxFuture};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{AsyncRuntime, OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::Mutex;
use ticketrail_proto::raft as pb;
use ticketrail_proto::raft::raft_service_client::RaftServiceClient;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use tracing::Instrument as _;

use super::commit_notices::{CommitBatches, coalesced};
use super::confirmations::{Confirmations, Round};
use super::failover::Failover;
use super::plausibility::{LocalState, SentUpTo};
use super::quorum_loss::QuorumLoss;
use super::revocable::revocable;
use super::send::{SendError, Sender};
use super::snapshot::SnapshotData;
use super::types::{Snapshot, Types, Vote};
use super::wire;
use crate::peer::acknowledged_indexes::AcknowledgedIndexes;
use crate::peer::connections::{GroupChannel, MESSAGE_BYTES, PeerChannel, Peers};
use crate::peer::members::Member;
use crate::system::clock::{Clock, Instant};

/// Payload bytes in flight to one follower.
const IN_FLIGHT_BYTES: usize = 16 << 20;
/// The least that a request counts, so that empty requests are limited as well.
const REQUEST_BYTES: usize = 1 << 10;

/// What all of this node's connections share.
pub(crate) struct PeerLinks {
    pub(crate) peers: Arc<Peers>,
    pub(crate) acknowledged: Arc<AcknowledgedIndexes>,
    /// Reads what this node knows now, to check the answers of peers.
    pub(crate) known: Arc<dyn Fn() -> LocalState + Send + Sync>,
    pub(crate) confirmations: Arc<Confirmations>,
    pub(crate) failover: Arc<Failover>,
    pub(crate) quorum_loss: Arc<QuorumLoss>,
    pub(crate) sender: Sender,
    /// The main threads, on which snapshots are sent. That is much work, and waits for the disk.
    pub(crate) main: Handle,
    pub(crate) clock: Clock,
    /// How long a follower may be silent while it owes an answer.
    pub(crate) silence: Duration,
    /// Reads up to which index this node's log is purged.
    pub(crate) purged: Arc<dyn Fn() -> Option<u64> + Send + Sync>,
}

/// Makes the connections to the members.
pub(crate) struct Network {
    pub(crate) links: Arc<PeerLinks>,
}

/// The connection to one member, for one purpose.
pub(crate) struct PeerNetwork<R> {
    target: u64,
    /// The member's name and addresses when this was made.
    member: Member,
    channel_kind: PeerChannel,
    links: Arc<PeerLinks>,
    runtime: PhantomData<fn() -> R>,
}

impl Network {
    fn way<R>(&self, target: u64, member: &Member, channel_kind: PeerChannel) -> PeerNetwork<R> {
        PeerNetwork { target, member: member.clone(), channel_kind, links: self.links.clone(), runtime: PhantomData }
    }
}

impl<R: AsyncRuntime> RaftNetworkFactory<Types<R>> for Network {
    type Network = PeerNetwork<R>;

    async fn new_client(&mut self, target: u64, node: &Member) -> PeerNetwork<R> {
        self.way(target, node, PeerChannel::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> PeerNetwork<R> {
        self.way(target, node, PeerChannel::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> PeerNetwork<R> {
        self.way(target, node, PeerChannel::Snapshot)
    }
}

impl<R: AsyncRuntime> PeerNetwork<R> {
    fn client(&self, channel_kind: PeerChannel) -> Result<RaftServiceClient<GroupChannel>, Unreachable<Types<R>>> {
        let Some(channel) = self.links.peers.channel_or(self.target, channel_kind, Some(&self.member)) else {
            return Err(Unreachable::from_string(format!("node {} has no address", self.target)));
        };
        Ok(RaftServiceClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES)
            .max_encoding_message_size(MESSAGE_BYTES))
    }

    fn header(&self) -> Option<pb::Header> {
        self.links.peers.header(self.target)
    }

    fn heard(&self, header: Option<&pb::Header>) {
        if let Some(header) = header {
            self.links.peers.note(header);
        }
    }

    /// Makes one call with a deadline, over the connection for heartbeats and votes.
    async fn call<T>(
        &self,
        option: &RPCOption,
        call: impl AsyncFnOnce(RaftServiceClient<GroupChannel>) -> Result<tonic::Response<T>, Status>,
    ) -> Result<T, RPCError<Types<R>>> {
        let client = self.client(PeerChannel::Control).map_err(RPCError::Unreachable)?;
        match timeout(option.hard_ttl(), call(client)).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(RPCError::Unreachable(self.unreachable(PeerChannel::Control, &status))),
            Err(_) => {
                let why = format!("node {} has not answered within {:?}", self.target, option.hard_ttl());
                Err(RPCError::Unreachable(Unreachable::from_string(why)))
            }
        }
    }

    fn unreachable(&self, channel_kind: PeerChannel, status: &Status) -> Unreachable<Types<R>> {
        self.links.peers.failed(self.target, channel_kind, status);
        tracing::debug!(node = self.target, ?channel_kind, %status, "a peer cannot be reached");
        Unreachable::from_string(format!("node {}: {status}", self.target))
    }

    fn nonsense(&self, error: &dyn Display) -> RPCError<Types<R>> {
        RPCError::Unreachable(Unreachable::from_string(format!("node {}: {error}", self.target)))
    }

    /// Sends a snapshot, and returns the receiver's vote. The connection stays on the runtime on which this runs first.
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot<SnapshotData>) -> Result<Vote, Unreachable<Types<R>>> {
        let (client, links) = (self.client(PeerChannel::Snapshot)?, &self.links);
        let vote = links.sender.send(client, &links.peers, self.target, vote, snapshot).await.map_err(|error| {
            if let SendError::Refused(status) = &error {
                links.peers.failed(self.target, PeerChannel::Snapshot, status);
            }
            tracing::warn!(node = self.target, %error, "a snapshot was not sent");
            Unreachable::from_string(error.to_string())
        })?;
        (links.known)().check_vote(self.target, &vote).map_err(|error| Unreachable::from_string(error.to_string()))?;
        Ok(vote)
    }

    /// Reads the answer to a request for a vote, and checks that it can be true.
    fn voted(&self, response: pb::VoteResponse) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        self.heard(response.header.as_ref());
        let response = wire::vote_response_from::<R>(response).map_err(|error| self.nonsense(&error))?;
        (self.links.known)().check_vote_response(self.target, &response).map_err(|error| self.nonsense(&error))?;
        Ok(response)
    }
}

/// Checks a follower's answer to sent entries. An answer that cannot be true counts as no answer. The same holds if the
/// follower has lost entries that it had acknowledged: with such an answer openraft would stop the leader.
fn check_answer<R: AsyncRuntime>(
    links: &PeerLinks,
    target: u64,
    result: &mut StreamAppendResult<Types<R>>,
    asked: SentRequest,
) -> Result<(), Unreachable<Types<R>>> {
    let known = (links.known)();
    known.disown::<R>(result);
    let credible = known.check_appended(target, asked.up_to, result);
    credible.map_err(|error| Unreachable::from_string(error.to_string()))?;
    if !matches!(result, Err(StreamAppendError::HigherVote(_))) {
        links.confirmations.confirm(target, asked.term, asked.round);
    }
    match result {
        Ok(last) => {
            links.acknowledged.acknowledged(target, asked.term, last.map(|last| last.index), asked.committed);
            Ok(())
        }
        Err(StreamAppendError::Conflict(at)) => {
            links.acknowledged.check_conflict(target, asked.term, at.index).map_err(Unreachable::from_string)
        }
        Err(StreamAppendError::HigherVote(_)) => Ok(()),
    }
}

/// The parts of a request that are needed to check its answer.
#[derive(Debug, Clone, Copy)]
struct SentRequest {
    term: u64,
    committed: Option<u64>,
    up_to: SentUpTo,
    round: Round,
}

impl SentRequest {
    fn of<R: AsyncRuntime>(request: &AppendEntriesRequest<Types<R>>, round: Round) -> Self {
        let committed = request.leader_commit.map(|id| id.index);
        Self { term: request.vote.leader_id.term, committed, up_to: SentUpTo::of(request), round }
    }
}

/// The requests in flight to one follower, in order.
struct Window {
    requests: Mutex<VecDeque<Sent>>,
    room: Arc<Semaphore>,
    owed: AtomicU64,
}

struct Sent {
    at: Instant,
    permits: u32,
    asked: SentRequest,
    /// The entry that the follower needs next is purged. Only a snapshot helps.
    behind: bool,
}

impl Window {
    fn new() -> Self {
        // openraft has handed over the first request before this exists.
        let owed = AtomicU64::new(1);
        Self { requests: Mutex::default(), room: Arc::new(Semaphore::new(IN_FLIGHT_BYTES)), owed }
    }

    /// Waits for room in the window, then adds a request.
    async fn push(&self, clock: &Clock, bytes: usize, asked: SentRequest, behind: bool) {
        let permits = u32::try_from(bytes.clamp(REQUEST_BYTES, IN_FLIGHT_BYTES)).unwrap_or(u32::MAX);
        // The semaphore is never closed, so this cannot fail.
        if let Ok(permit) = self.room.acquire_many(permits).await {
            permit.forget();
        }
        self.requests.lock().push_back(Sent { at: clock.now(), permits, asked, behind });
    }

    /// Removes the oldest request, because its answer has arrived.
    fn pop(&self) -> Option<Sent> {
        let sent = self.requests.lock().pop_front()?;
        self.owed.fetch_sub(1, Ordering::Relaxed);
        self.room.add_permits(usize::try_from(sent.permits).unwrap_or(0));
        Some(sent)
    }

    /// Counts another request that openraft has handed over.
    fn owe(&self) {
        self.owed.fetch_add(1, Ordering::Relaxed);
    }

    /// Stops counting a request that a later one has replaced before it was sent.
    fn forgive(&self) {
        self.owed.fetch_sub(1, Ordering::Relaxed);
    }

    /// How many requests of openraft have no answer yet, whether they were sent or not.
    fn owed(&self) -> u64 {
        self.owed.load(Ordering::Relaxed)
    }

    /// When the oldest request was sent.
    fn oldest(&self) -> Option<Instant> {
        self.requests.lock().front().map(|sent| sent.at)
    }
}

fn bytes_of<R: AsyncRuntime>(request: &AppendEntriesRequest<Types<R>>) -> usize {
    let payloads = request.entries.iter().map(|entry| match &entry.payload {
        openraft::EntryPayload::Normal(proposal) => proposal.0.len(),
        openraft::EntryPayload::Blank | openraft::EntryPayload::Membership(_) => 0,
    });
    payloads.sum()
}

/// Reads the answers of a follower.
struct Answers {
    target: u64,
    links: Arc<PeerLinks>,
    window: Arc<Window>,
    responses: Streaming<pb::AppendResponse>,
    /// Whether the follower has last said that commit notices can wait.
    can_wait: watch::Sender<bool>,
    ended: bool,
}

impl Answers {
    /// The next answer. This gives up on a follower that owes an answer and is silent for too long: a stream that hangs
    /// would keep the log from being purged.
    async fn next<R: AsyncRuntime>(&mut self) -> Option<Result<StreamAppendResult<Types<R>>, RPCError<Types<R>>>> {
        if self.ended {
            return None;
        }
        let next = self.receive().await.transpose()?;
        let result = next.and_then(|(mut result, asked)| {
            check_answer(&self.links, self.target, &mut result, asked)?;
            Ok(result)
        });
        self.ended = !matches!(result, Ok(Ok(_)));
        if result.is_err() {
            self.links.failover.stream_broke();
        }
        Some(result.map_err(RPCError::Unreachable))
    }

    async fn receive<R: AsyncRuntime>(
        &mut self,
    ) -> Result<Option<(StreamAppendResult<Types<R>>, SentRequest)>, Unreachable<Types<R>>> {
        let unreachable = |why: String| Unreachable::from_string(format!("node {}: {why}", self.target));
        let response = loop {
            match timeout(self.links.silence, self.responses.message()).await {
                Ok(Ok(Some(response))) => break response,
                Ok(Ok(None)) if self.window.owed() == 0 => return Ok(None),
                // This must be an error. If a stream ends without one, openraft takes it that the stream can go on, and
                // keeps the log for it. It may then go on with entries from before a snapshot, which are no longer in the
                // log.
                Ok(Ok(None)) => return Err(unreachable("the stream has ended before the answer".into())),
                Ok(Err(status)) => {
                    self.links.peers.failed(self.target, PeerChannel::Append, &status);
                    return Err(unreachable(status.to_string()));
                }
                Err(_) => {
                    let now = self.links.clock.now();
                    let oldest = self.window.oldest();
                    if oldest.is_some_and(|sent| now.saturating_duration_since(sent) >= self.links.silence) {
                        return Err(unreachable(format!("no answer for {:?}", self.links.silence)));
                    }
                }
            }
        };
        if let Some(header) = &response.header {
            self.links.peers.note(header);
        }
        self.can_wait.send_if_modified(|known| std::mem::replace(known, response.commit_can_wait) != *known);
        let Some(sent) = self.window.pop() else {
            return Err(unreachable("an answer to nothing".into()));
        };
        if sent.behind {
            // openraft would keep asking the log for entries that were purged. After an error it starts a new stream, with
            // a snapshot.
            return Err(unreachable("the log is purged beyond what it has".into()));
        }
        let result = wire::append_result_from(response).map_err(|error| unreachable(error.to_string()))?;
        Ok(Some((result, sent.asked)))
    }
}

impl<R: AsyncRuntime> RaftNetworkV2<Types<R>> for PeerNetwork<R> {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<AppendResult<Types<R>>, RPCError<Types<R>>> {
        let asked = SentRequest::of::<R>(&request, self.links.confirmations.round());
        // Only heartbeats come this way.
        if self.links.quorum_loss.is_silent(asked.term, self.links.clock.now()) {
            return Err(RPCError::Unreachable(Unreachable::from_string("this leader has lost its quorum")));
        }
        let request = wire::append(self.header(), request);
        let response = self.call(&option, async move |mut client| client.append(request).await).await?;
        self.heard(response.header.as_ref());
        let mut result = wire::append_result_from(response).map_err(|error| self.nonsense(&error))?;
        check_answer(&self.links, self.target, &mut result, asked).map_err(RPCError::Unreachable)?;
        Ok(result.map_err(Into::into))
    }

    fn stream_append<'s, I>(
        &'s mut self,
        mut input: I,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types<R>>, RPCError<Types<R>>>>, RPCError<Types<R>>>>
    where
        I: Stream<Item = AppendEntriesRequest<Types<R>>> + OptionalSend + Unpin + 'static,
    {
        if self.channel_kind == PeerChannel::Control {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move {
            // This comes first because openraft waits out its backoff here.
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            let mut client = self.client(self.channel_kind).map_err(RPCError::Unreachable)?;
            let window = Arc::new(Window::new());
            let (target, links, sent) = (self.target, self.links.clone(), window.clone());
            let (owed, forgiven) = (window.clone(), window.clone());
            let (input, owner) = revocable(input);
            let input = input.inspect(move |_| owed.owe());
            let (can_wait, said) = watch::channel(false);
            let input =
                coalesced(input, |request| request.entries.is_empty(), said.clone(), move || forgiven.forgive());
            let mut batches = CommitBatches::default();
            let requests = stream::iter([first]).chain(input).then(move |mut request| {
                let (links, sent, bytes) = (links.clone(), sent.clone(), bytes_of::<R>(&request));
                let asked = SentRequest::of::<R>(&request, links.confirmations.round());
                request.leader_commit =
                    batches.commit_for(request.leader_commit, &request.entries, bytes, *said.borrow());
                async move {
                    let behind = request.entries.is_empty()
                        && request.prev_log_id.is_some_and(|previous| Some(previous.index) < (links.purged)());
                    sent.push(&links.clock, bytes, asked, behind).await;
                    wire::append(links.peers.header(target), request)
                }
            });
            let opening = timeout(self.links.silence, client.stream_append(requests)).await;
            let responses = match opening {
                Ok(Ok(response)) => response.into_inner(),
                Ok(Err(status)) => return Err(RPCError::Unreachable(self.unreachable(self.channel_kind, &status))),
                Err(_) => {
                    let why = format!("node {} has not opened a stream in time", self.target);
                    return Err(RPCError::Unreachable(Unreachable::from_string(why)));
                }
            };
            let links = self.links.clone();
            let answers = Answers { target, links, window, responses, can_wait, ended: false };
            let answers = stream::unfold((answers, owner), |(mut answers, owner)| async move {
                Some((answers.next::<R>().await?, (answers, owner)))
            });
            Ok(answers.map(|answer| Ok(answer?.map_err(Into::into))).boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let request = wire::vote_request(self.header(), &request);
        let response = self.call(&option, async move |mut client| client.vote(request).await).await?;
        self.voted(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<R>>, RPCError<Types<R>>> {
        let request = wire::vote_request(self.header(), &request);
        let response = self.call(&option, async move |mut client| client.pre_vote(request).await).await?;
        self.voted(response)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types<R>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<R>>, RPCError<Types<R>>> {
        let message = wire::transfer(self.header(), &request);
        let response = self.call(&option, async move |mut client| client.transfer_leader(message).await).await?;
        self.heard(response.header.as_ref());
        let result = wire::transferred_from::<R>(&request, response).map_err(|error| self.nonsense(&error))?;
        if let Err(TransferLeaderError::VoteChanged { actual, .. }) = &result {
            (self.links.known)().check_vote(self.target, actual).map_err(|error| self.nonsense(&error))?;
        }
        Ok(result)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types<R>>, StreamingError<Types<R>>> {
        let network = Self { member: self.member.clone(), links: self.links.clone(), ..*self };
        // Dropping the set ends its task.
        let mut sending = JoinSet::new();
        sending
            .spawn_on(async move { network.send_snapshot(vote, snapshot).await }.in_current_span(), &self.links.main);
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            Some(sent) = sending.join_next() => {
                let sent = sent.unwrap_or_else(|error| Err(Unreachable::from_string(error.to_string())));
                sent.map(SnapshotResponse::new).map_err(StreamingError::Unreachable)
            }
        }
    }
}
