//! The leader's side: carries out the calls that followers forward.
//!
//! All calls of a stream run inside the stream itself. The transport polls the stream, and when the connection ends,
//! its calls end with it. So a closed stream is never granted a lease: an answer is either on its way to the follower
//! or was never given.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use ticketrail_core::reply::Invalid;
use ticketrail_core::{Command, Rejection, limits};
use ticketrail_proto::raft::{
    self as pb, ForwardReply, ForwardRequest, forward_reply::Outcome, forward_request::What,
    forward_service_server::ForwardService,
};
use tokio::sync::oneshot;
use tokio::time::sleep_until;
use tonic::{Request, Response, Status, Streaming};

use super::room::FollowerRoom;
use super::{sign_of_life, wire};
use crate::call::room::{ROOM_GRACE, Room};
use crate::call::{CallError, Done, ReceiveCall};
use crate::membership::ForwardReplies;
use crate::peer::connections::MESSAGE_BYTES;
use crate::raft::consensus::Role;
use crate::request::attempt::{Attempt, Target};
use crate::request::receive::{LongPoll, Polled};
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// Calls of one stream at one time.
const CALLS: usize = 200_000;
/// How long a linearizable read may wait for a quorum.
const READ: Duration = Duration::from_secs(5);
/// Bytes that an answer may have in addition to its messages.
const ENVELOPE: usize = 64 << 10;
/// After so many bytes of answers, the requests that wait go first.
const READ_AFTER: usize = 1 << 20;

/// Serves followers.
pub(crate) struct ForwardServer {
    /// A weak reference, because the node owns this service.
    shared: Weak<Shared>,
}

impl ForwardServer {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self { shared: Arc::downgrade(shared) }
    }
}

#[tonic::async_trait]
impl ForwardService for ForwardServer {
    type ForwardStream = ForwardReplies;

    async fn forward(&self, requests: Request<Streaming<ForwardRequest>>) -> Result<Response<ForwardReplies>, Status> {
        let shared = self.shared.upgrade().ok_or_else(|| Status::unavailable("this node has stopped"))?;
        let answering = Answering::new(shared, requests.into_inner());
        Ok(Response::new(Box::pin(futures::stream::unfold(answering, |mut answering| async move {
            let answer = answering.next().await?;
            Some((answer, answering))
        }))))
    }
}

/// The newest stream of each follower.
#[derive(Default)]
pub(crate) struct ForwardedCalls(Mutex<BTreeMap<u64, Weak<Calls>>>);

impl ForwardedCalls {
    /// Registers a follower's new stream, and ends its old one together with all calls on it. The follower sends those
    /// calls again on the new stream, and nothing from the old one may take effect after that.
    fn replace(&self, follower: u64, calls: &Arc<Calls>) {
        let mut streams = self.0.lock();
        streams.retain(|_, calls| calls.strong_count() > 0);
        let old = streams.insert(follower, Arc::downgrade(calls)).and_then(|old| old.upgrade());
        drop(streams);
        if let Some(old) = old {
            old.end();
        }
    }
}

/// A call that has no answer yet.
type Running = BoxFuture<'static, (u64, Outcome)>;

/// The calls of one stream.
#[derive(Default)]
struct Calls(Mutex<State>);

#[derive(Default)]
struct State {
    ended: bool,
    running: FuturesUnordered<Running>,
    /// Cancels a call whose caller has disconnected.
    cancels: BTreeMap<u64, oneshot::Sender<()>>,
    stream: Option<Waker>,
}

/// What a stream does next.
enum Next {
    Answer(u64, Outcome),
    Ended,
}

impl Calls {
    fn start(&self, call: u64, work: impl Future<Output = Outcome> + Send + 'static) {
        let (cancel, cancelled) = oneshot::channel();
        let mut state = self.0.lock();
        if state.ended {
            return;
        }
        state.cancels.insert(call, cancel);
        state.running.push(Box::pin(async move {
            tokio::select! {
                biased;
                // Dropping the work releases the leases that it is granted.
                Ok(()) = cancelled => (call, wire::unknown()),
                outcome = work => (call, outcome),
            }
        }));
    }

    /// Cancels a call whose caller has disconnected.
    fn cancel(&self, call: u64) {
        if let Some(cancel) = self.0.lock().cancels.remove(&call) {
            // This fails if the call already has its answer.
            let _ = cancel.send(());
        }
    }

    fn count(&self) -> usize {
        self.0.lock().running.len()
    }

    fn poll(&self, context: &mut Context<'_>) -> Poll<Next> {
        let mut state = self.0.lock();
        if state.ended {
            return Poll::Ready(Next::Ended);
        }
        match state.running.poll_next_unpin(context) {
            Poll::Ready(Some((call, outcome))) => {
                state.cancels.remove(&call);
                Poll::Ready(Next::Answer(call, outcome))
            }
            Poll::Ready(None) | Poll::Pending => {
                state.stream = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }

    /// Drops all calls. Leases in answers that were not sent are released.
    fn end(&self) {
        let mut state = self.0.lock();
        state.ended = true;
        let State { running, stream, .. } = std::mem::take(&mut *state);
        state.ended = true;
        drop(state);
        drop(running);
        if let Some(stream) = stream {
            stream.wake();
        }
    }
}

/// One stream of a follower.
struct Answering {
    shared: Arc<Shared>,
    requests: Streaming<ForwardRequest>,
    follower: Option<u64>,
    calls: Arc<Calls>,
    room: Arc<FollowerRoom>,
    /// The bytes of answers since all requests were last read.
    answered: usize,
    next_sign: Instant,
}

impl Drop for Answering {
    fn drop(&mut self) {
        self.calls.end();
    }
}

impl Answering {
    fn new(shared: Arc<Shared>, requests: Streaming<ForwardRequest>) -> Self {
        let next_sign = shared.config.clock.now();
        Self { shared, requests, follower: None, calls: Arc::default(), room: Arc::default(), answered: 0, next_sign }
    }

    /// The next answer. `None`: the stream has ended.
    async fn next(&mut self) -> Option<Result<ForwardReply, Status>> {
        loop {
            // Answers go first, but a steady flow of messages must not keep their pause from being read.
            let urgent = if self.answered >= READ_AFTER { self.requests.message().now_or_never() } else { None };
            if urgent.is_none() && self.answered >= READ_AFTER {
                self.answered = 0;
            }
            let busy = self.calls.count() > 0;
            let request = match urgent {
                Some(request) => request,
                None => tokio::select! {
                    biased;
                    next = std::future::poll_fn(|context| self.calls.poll(context)) => return Some(match next {
                        Next::Answer(call, outcome) => Ok(self.answer(call, Some(outcome))),
                        Next::Ended => Err(Status::aborted("a newer stream of the same node has taken over")),
                    }),
                    request = self.requests.message() => request,
                    () = sleep_until(self.next_sign), if busy => return Some(Ok(self.answer(0, None))),
                },
            };
            if let Err(status) = self.take(request.ok()??) {
                return Some(Err(status));
            }
        }
    }

    fn answer(&mut self, call: u64, outcome: Option<Outcome>) -> ForwardReply {
        self.next_sign = self.shared.config.clock.now() + sign_of_life(&self.shared.config);
        self.answered += outcome.as_ref().map_or(0, Outcome::encoded_len);
        let header = self.follower.and_then(|follower| self.shared.peers.header(follower));
        ForwardReply { header, call, outcome }
    }

    fn take(&mut self, request: ForwardRequest) -> Result<(), Status> {
        let from = self.shared.peers.check(request.header.as_ref())?;
        match self.follower {
            None => {
                self.follower = Some(from);
                self.shared.served.replace(from, &self.calls);
            }
            Some(known) if known == from => {}
            Some(known) => {
                let text = format!("expected a stream of node {known} alone, but node {from} speaks on it");
                return Err(Status::invalid_argument(text));
            }
        }
        if self.calls.count() == 0 {
            self.next_sign = self.shared.config.clock.now() + sign_of_life(&self.shared.config);
        }
        let (call, shared) = (request.call, self.shared.clone());
        match request.what {
            Some(What::Cancel(_)) => self.calls.cancel(call),
            Some(What::Pause(pause)) => self.room.pause(pause),
            Some(_) if self.calls.count() >= CALLS => {
                let queued_bytes = shared.queue.bytes();
                let full: Attempt<Done> = Attempt::Failed(CallError::Overloaded { queued_bytes });
                self.calls.start(call, async move { wire::of_done(full) });
            }
            Some(What::Propose(propose)) => {
                self.calls.start(call, async move { wire::of_done(propose_for(&shared, propose).await) });
            }
            Some(What::Workers(asked)) => {
                self.calls.start(call, async move { wire::of_workers(shared.workers_for(asked)) });
            }
            Some(What::Poll(poll)) => {
                if poll.small_only {
                    self.room.keep_small(call);
                }
                let room = self.room.of_poll(call, patience_of(&poll));
                self.calls.start(call, poll_for(shared, poll, room));
            }
            Some(What::ReadIndex(_)) => self.calls.start(call, async move {
                let deadline = shared.config.clock.now() + READ;
                let attempt = match not_here(&shared) {
                    Some(refused) => refused,
                    None => shared.read_point_here(deadline).await,
                };
                wire::of_read_point(attempt)
            }),
            None => {
                let text = "expected a call that this node knows, but it is of a newer version; upgrade this node";
                let refused: Attempt<Done> = Attempt::Rejected(invalid("call", text.into()));
                self.calls.start(call, async move { wire::of_done(refused) });
            }
        }
        Ok(())
    }
}

/// The refusal if this node cannot serve the call. Nothing has happened then.
fn not_here<T>(shared: &Shared) -> Option<Attempt<T>> {
    if let Err(error) = shared.ensure_serving() {
        return Some(Attempt::Failed(error));
    }
    let raft_status = *shared.raft_status.borrow();
    match (shared.target(), raft_status.role) {
        (Target::Remote(leader), _) => Some(Attempt::Elsewhere(Some(leader))),
        (Target::Local, Role::Leader) => None,
        (Target::Local, Role::Follower | Role::Learner | Role::Candidate | Role::Stopped) | (Target::Stopped, _) => {
            Some(Attempt::Elsewhere(None))
        }
    }
}

async fn propose_for(shared: &Arc<Shared>, propose: pb::Propose) -> Attempt<Done> {
    if let Some(refused) = not_here(shared) {
        return refused;
    }
    let pb::Propose { request, repeat, timeout_ms } = propose;
    let request = match wire::decode_request(request) {
        Ok(request) => request,
        Err(reason) => return Attempt::Rejected(invalid("request", reason)),
    };
    let deadline = shared.config.clock.now() + Duration::from_millis(timeout_ms.min(limits::HOUR_MS));
    let Some(command) = &request.command else { return Attempt::Rejected(invalid("request", NO_COMMAND.into())) };
    let admitted = match shared.admit(command, request.id.as_ref(), repeat) {
        Ok(admitted) => admitted,
        Err(error) => return Attempt::Failed(error),
    };
    shared.propose_here(request, None, repeat, admitted, deadline).await
}

const NO_COMMAND: &str = "expected a command, but there is none";

fn patience_of(poll: &pb::Poll) -> Duration {
    let longest = Duration::from_millis(poll.wait_ms.min(limits::WAIT_MAX_MS)) + ROOM_GRACE;
    poll.room_ms.map_or(longest, |ms| longest.min(Duration::from_millis(ms)))
}

async fn poll_for(shared: Arc<Shared>, poll: pb::Poll, room: Room) -> Outcome {
    let outcome = wire::of_deliveries(receive_for(&shared, poll, room).await);
    let size = outcome.encoded_len();
    if size + ENVELOPE > MESSAGE_BYTES {
        shared.releases.give_back(wire::tokens(outcome));
        let reason = format!("expected messages of at most {MESSAGE_BYTES} bytes together, but got {size}");
        return wire::of_deliveries(Attempt::Rejected(invalid("max_bytes", reason)));
    }
    outcome
}

async fn receive_for(shared: &Arc<Shared>, poll: pb::Poll, room: Room) -> Polled {
    if let Some(refused) = not_here(shared) {
        return refused;
    }
    let pb::Poll { request, repeat, wait_ms, auto_create, .. } = poll;
    let request = match wire::decode_request(request) {
        Ok(request) => request,
        Err(reason) => return Attempt::Rejected(invalid("request", reason)),
    };
    let (Some(id), Some(Command::Receive(receive))) = (request.id, request.command) else {
        let reason = "expected a receive with a request id, but got something else";
        return Attempt::Rejected(invalid("request", reason.into()));
    };
    if let Err(error) = Shared::check_receive(&receive) {
        return Attempt::Failed(error);
    }
    let wait = Duration::from_millis(wait_ms.min(limits::WAIT_MAX_MS));
    let begun = shared.config.clock.now();
    let call = ReceiveCall { receive, id: Some(id), repeat, wait, auto_create };
    shared.receive_here(&mut LongPoll::new(call, begun).within(Some(room)), begun + wait).await
}

fn invalid(field: &str, reason: String) -> Rejection {
    Rejection::Invalid(Invalid { field: field.into(), reason })
}
