//! The follower's side: one stream to the leader, with many calls on it.
//!
//! Calls wait in the stream's queue until the transport takes them, so waiting calls go out together. Limits bound the
//! bytes and the number of calls over all streams. One task opens the streams, reads the answers, and closes a stream
//! that has gone silent.

mod pauses;
mod stream;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use parking_lot::Mutex;
use ticketrail_core::Request;
use ticketrail_core::admission::Cost;
use ticketrail_proto::raft::{
    self as pb, ForwardReply, ForwardRequest, forward_reply::Outcome, forward_request::What,
    forward_service_client::ForwardServiceClient,
};
use tokio::sync::{Notify, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until, timeout};
use tonic::Streaming;

use self::stream::{LeaderStream, attempt};
use super::{longest_silence, wire};
use crate::call::caller::{Caller, count_down, room_for};
use crate::call::room::{self, ROOM_EVERY};
use crate::call::{CallError, Done, Unavailable};
use crate::leader::lease_release::Repeats;
use crate::peer::connections::{MESSAGE_BYTES, PeerChannel, Peers};
use crate::raft::consensus::RaftStatus;
use crate::request::attempt::Attempt;
use crate::request::read::ReadPoint;
use crate::request::receive::Polled;
use crate::request::shared::Shared;
use crate::system::clock::Instant;

/// The least that a call counts, in bytes. By default, that allows 65,536 calls at a time.
const CALL_BYTES: usize = 512;
/// How long one attempt waits for a stream. After that it checks again who leads.
const LINE_WAIT: Duration = Duration::from_secs(2);
/// How long it may take to open a stream.
const OPEN: Duration = Duration::from_secs(2);
/// The first pause after a stream was lost or could not be opened. Each pause is twice as long as the one before it.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// The longest pause before a stream is opened again.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// How long to wait for the old leader's answer once a new leader is known. An answer that still arrives settles
/// whether the call took effect.
const LAST_WORD: Duration = Duration::from_millis(100);
/// The leader gives up this much earlier than the caller, so that its answer arrives in time.
const RESERVE: Duration = Duration::from_millis(50);

/// This node's streams to leaders, and the calls in flight on them.
pub(crate) struct ForwardingClient {
    inner: Mutex<Inner>,
    wanted: Notify,
    /// Counts the streams that were opened.
    up: watch::Sender<u64>,
    draining: watch::Sender<bool>,
    max_bytes: usize,
    max_polls: usize,
}

#[derive(Default)]
struct Inner {
    lines: BTreeMap<u64, Arc<LeaderStream>>,
    /// How many attempts wait for a stream, by leader.
    wanted: BTreeMap<u64, usize>,
    usage: Usage,
    /// The bytes that each caller has in flight.
    callers: BTreeMap<Caller, usize>,
    ended: bool,
}

/// How much is in flight, over all streams.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    bytes: usize,
    calls: usize,
    polls: usize,
}

/// Calls and polls have limits of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Call,
    Poll,
}

/// A forwarded call's share of the limits. Dropping it frees the share.
struct Room {
    forwarding: Arc<ForwardingClient>,
    kind: Kind,
    caller: Caller,
    bytes: usize,
}

impl ForwardingClient {
    /// At most `max_bytes` of requests and `max_polls` polls may be in flight at one time.
    pub(crate) fn new(max_bytes: usize, max_polls: usize) -> Self {
        Self {
            inner: Mutex::default(),
            wanted: Notify::new(),
            up: watch::Sender::new(0),
            draining: watch::Sender::new(false),
            max_bytes,
            max_polls,
        }
    }

    /// Ends the polls, because this node is shutting down.
    pub(crate) fn drain(&self) {
        self.draining.send_replace(true);
    }

    /// Calls in flight, without polls.
    pub(crate) fn calls(&self) -> usize {
        self.inner.lock().usage.calls
    }

    /// Polls that are in flight or wait at the leader.
    pub(crate) fn polls(&self) -> usize {
        self.inner.lock().usage.polls
    }

    /// Whether the node has stopped, so that there will be no more streams.
    pub(crate) fn has_ended(&self) -> bool {
        self.inner.lock().ended
    }

    /// Whether there is a stream to `leader`.
    #[cfg(test)]
    pub(super) fn has_line(&self, leader: u64) -> bool {
        self.inner.lock().lines.contains_key(&leader)
    }

    /// Reserves room for a call of `bytes`. Without room, returns how many bytes are in flight.
    fn room(self: &Arc<Self>, kind: Kind, caller: Caller, bytes: usize) -> Result<Room, usize> {
        let mut inner = self.inner.lock();
        let (usage, own) = (inner.usage, inner.callers.get(&caller).copied().unwrap_or(0));
        let (bytes, is_full) = match kind {
            Kind::Call => (bytes.max(CALL_BYTES), false),
            Kind::Poll => (bytes, usage.polls >= self.max_polls),
        };
        if is_full || (usage.bytes > 0 && usage.bytes + bytes > room_for(own, bytes, self.max_bytes)) {
            return Err(usage.bytes);
        }
        inner.callers.insert(caller, own + bytes);
        inner.usage.bytes += bytes;
        match kind {
            Kind::Call => inner.usage.calls += 1,
            Kind::Poll => inner.usage.polls += 1,
        }
        Ok(Room { forwarding: self.clone(), kind, caller, bytes })
    }

    fn is_wanted(&self, leader: u64) -> bool {
        self.inner.lock().wanted.contains_key(&leader)
    }

    /// The leaders to which attempts wait for a stream.
    fn wanted(&self) -> Vec<u64> {
        self.inner.lock().wanted.keys().copied().collect()
    }

    fn install(&self, line: &Arc<LeaderStream>) {
        self.inner.lock().lines.insert(line.leader, line.clone());
        self.up.send_modify(|count| *count += 1);
    }

    fn remove(&self, line: &Arc<LeaderStream>) {
        let mut inner = self.inner.lock();
        if inner.lines.get(&line.leader).is_some_and(|known| Arc::ptr_eq(known, line)) {
            inner.lines.remove(&line.leader);
        }
    }

    fn end(&self) {
        self.inner.lock().ended = true;
        self.up.send_modify(|count| *count += 1);
    }

    /// Ends when this node closes its receives.
    pub(crate) async fn drained(&self) {
        let mut draining = self.draining.subscribe();
        // The sender belongs to `self`, so this cannot fail.
        let _ = draining.wait_for(|draining| *draining).await;
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        let mut inner = self.forwarding.inner.lock();
        inner.usage.bytes -= self.bytes;
        count_down(&mut inner.callers, &self.caller, self.bytes);
        match self.kind {
            Kind::Call => inner.usage.calls -= 1,
            Kind::Poll => inner.usage.polls -= 1,
        }
    }
}

/// An attempt that waits for a stream.
struct WaitingForStream<'f> {
    forwarding: &'f ForwardingClient,
    leader: u64,
}

impl<'f> WaitingForStream<'f> {
    fn new(forwarding: &'f ForwardingClient, leader: u64) -> Self {
        *forwarding.inner.lock().wanted.entry(leader).or_default() += 1;
        forwarding.wanted.notify_one();
        Self { forwarding, leader }
    }
}

impl Drop for WaitingForStream<'_> {
    fn drop(&mut self) {
        count_down(&mut self.forwarding.inner.lock().wanted, &self.leader, 1);
    }
}

/// Where a call goes, and how long it may take.
pub(crate) struct ForwardLimits {
    /// The leader.
    pub(crate) leader: u64,
    /// What this node knew of the leader when the attempt began.
    pub(crate) seen: RaftStatus,
    /// Until when the call may wait for a stream.
    pub(crate) line_by: Instant,
    /// Until when the caller waits for the answer.
    pub(crate) answer_by: Instant,
    /// For a poll: the client's room, and until when the poll waits for some.
    pub(crate) reply_room: Option<(room::Room, Instant)>,
    /// For a poll: whether the client can repeat it.
    pub(crate) repeats: Repeats,
}

impl ForwardLimits {
    /// For a call that ends at `deadline`, with or without a stream.
    pub(crate) fn until(deadline: Instant, leader: u64, seen: RaftStatus) -> Self {
        Self { leader, seen, line_by: deadline, answer_by: deadline, reply_room: None, repeats: Repeats::Over }
    }
}

impl Shared {
    /// Forwards a command to the leader.
    pub(crate) async fn propose_at(
        self: &Arc<Self>,
        bound: ForwardLimits,
        request: &Request,
        repeat: bool,
    ) -> Attempt<Done> {
        let (leader, by) = (bound.leader, bound.answer_by);
        // The caller's next call may read its change here, so the leader must not hold back the commit.
        let _awaits = self.hints.progress();
        let (caller, bytes) = (Caller::of(request.id.as_ref()), Cost::of(request).memory);
        let outcome = self.exchange(bound, Kind::Call, caller, bytes, |now| {
            let request = wire::encode_request(request);
            let left = by.saturating_duration_since(now);
            let timeout_ms = millis(left.saturating_sub(RESERVE.min(left / 8)));
            What::Propose(pb::Propose { request, repeat, timeout_ms })
        });
        outcome.await.map(|outcome| wire::to_done(leader, outcome))
    }

    /// Lets a receive wait for messages at the leader until `deadline`.
    pub(crate) async fn poll_at(
        self: &Arc<Self>,
        bound: ForwardLimits,
        request: &Request,
        repeat: bool,
        (deadline, auto_create): (Instant, bool),
    ) -> Polled {
        let leader = bound.leader;
        let (caller, request) = (Caller::of(request.id.as_ref()), wire::encode_request(request));
        let room_by = bound.reply_room.as_ref().map(|(_, by)| *by);
        let outcome = self.exchange(bound, Kind::Poll, caller, request.len(), |now| {
            let wait_ms = millis(deadline.saturating_duration_since(now));
            let room_ms = room_by.map(|by| millis(by.saturating_duration_since(now)));
            What::Poll(pb::Poll { request, repeat, wait_ms, auto_create, room_ms, small_only: false })
        });
        outcome.await.map(|outcome| wire::to_deliveries(leader, outcome))
    }

    /// Asks the leader up to which entry this node must have applied the log before it answers a read.
    pub(crate) async fn read_point_at(self: &Arc<Self>, bound: ForwardLimits) -> Attempt<ReadPoint> {
        let leader = bound.leader;
        let outcome = self.exchange(bound, Kind::Call, Caller::default(), 0, |_| What::ReadIndex(pb::ReadIndex {}));
        outcome.await.map(|outcome| wire::to_read_point(leader, outcome))
    }

    /// Asks the leader which workers it has seen.
    pub(crate) async fn workers_at(self: &Arc<Self>, bound: ForwardLimits, asked: pb::AskWorkers) -> Attempt<Outcome> {
        let bytes = prost::Message::encoded_len(&asked);
        self.exchange(bound, Kind::Call, Caller::default(), bytes, |_| What::Workers(asked)).await
    }

    async fn exchange(
        self: &Arc<Self>,
        bound: ForwardLimits,
        kind: Kind,
        caller: Caller,
        bytes: usize,
        what: impl FnOnce(Instant) -> What,
    ) -> Attempt<Outcome> {
        let ForwardLimits { leader, seen, answer_by, .. } = bound;
        let room = match self.forwarding.room(kind, caller, bytes) {
            Ok(room) => room,
            Err(queued_bytes) => return Attempt::Failed(CallError::Overloaded { queued_bytes }),
        };
        let line = match self.line_to(&bound).await {
            Ok(line) => line,
            Err(attempt) => return attempt,
        };
        let now = self.config.clock.now();
        let Some(mut asking) = line.ask(what(now), room, &bound, now) else {
            return Attempt::Elsewhere(None);
        };
        tokio::select! {
            biased;
            told = &mut asking.answer => attempt(told),
            () = self.forwarding.drained(), if kind == Kind::Poll => {
                Attempt::Failed(CallError::Unavailable(Unavailable::Draining))
            }
            () = self.superseded(leader, seen) => match timeout(LAST_WORD, &mut asking.answer).await {
                Ok(told) => attempt(told),
                Err(_) => asking.moved().await,
            },
            () = sleep_until(answer_by) => {
                let unsent = line.withdraw(asking.call);
                Attempt::Failed(if unsent { CallError::Unavailable(Unavailable::NoQuorum) } else { CallError::Unknown })
            }
        }
    }

    /// Waits for a stream to the leader.
    async fn line_to(&self, bound: &ForwardLimits) -> Result<Arc<LeaderStream>, Attempt<Outcome>> {
        let mut up = self.forwarding.up.subscribe();
        let mut wanting = None;
        let until = bound.line_by.min(self.config.clock.now() + LINE_WAIT);
        loop {
            up.mark_unchanged();
            {
                let inner = self.forwarding.inner.lock();
                if let Some(line) = inner.lines.get(&bound.leader) {
                    return Ok(line.clone());
                }
                if inner.ended {
                    return Err(Attempt::Failed(CallError::Unavailable(Unavailable::Draining)));
                }
            }
            if wanting.is_none() {
                wanting = Some(WaitingForStream::new(&self.forwarding, bound.leader));
            }
            tokio::select! {
                biased;
                // The sender lives as long as the node.
                _ = up.changed() => {}
                () = self.superseded(bound.leader, bound.seen) => return Err(Attempt::Elsewhere(None)),
                () = sleep_until(until) => return Err(Attempt::Elsewhere(None)),
            }
        }
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The task that keeps the streams to leaders. Runs until the node stops.
pub(crate) async fn run(shared: Arc<Shared>, mut stop: watch::Receiver<bool>) {
    let mut lines = FuturesUnordered::new();
    let mut held = BTreeSet::new();
    loop {
        for leader in shared.forwarding.wanted() {
            if held.insert(leader) {
                lines.push(hold(&shared, leader));
            }
        }
        tokio::select! {
            biased;
            // The sender lives as long as the node.
            _ = stop.wait_for(|stop| *stop) => break,
            Some(leader) = lines.next(), if !lines.is_empty() => {
                held.remove(&leader);
            }
            () = shared.forwarding.wanted.notified() => {}
        }
    }
    drop(lines);
    shared.forwarding.end();
}

/// Keeps a stream to a leader for as long as calls need it.
async fn hold(shared: &Arc<Shared>, leader: u64) -> u64 {
    let mut pause = FIRST_PAUSE;
    while shared.forwarding.is_wanted(leader) {
        match timeout(OPEN, open(shared, leader)).await {
            Ok(Ok((line, answers))) => {
                pause = FIRST_PAUSE;
                serve(shared, &line, answers).await;
            }
            Ok(Err(reason)) => tracing::debug!(leader, reason, "expected a connection to the leader"),
            Err(_) => tracing::debug!(leader, "expected a connection to the leader in time"),
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
    leader
}

/// An open stream. Dropping it closes the stream.
struct Held {
    line: Arc<LeaderStream>,
    forwarding: Arc<ForwardingClient>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.forwarding.remove(&self.line);
        self.line.cut();
    }
}

async fn open(shared: &Arc<Shared>, leader: u64) -> Result<(Held, Streaming<ForwardReply>), String> {
    let channel = shared.peers.channel(leader, PeerChannel::Forward).ok_or("it is no member, or has no address")?;
    let line = Arc::new(LeaderStream::new(leader, shared.releases.clone(), shared.config.clock.now()));
    let held = Held { line: line.clone(), forwarding: shared.forwarding.clone() };
    let mut client = ForwardServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES);
    match client.forward(requests(line, shared.peers.clone())).await {
        Ok(answers) => Ok((held, answers.into_inner())),
        Err(status) => {
            shared.peers.failed(leader, PeerChannel::Forward, &status);
            Err(status.to_string())
        }
    }
}

/// The messages that go out on a stream.
fn requests(line: Arc<LeaderStream>, peers: Arc<Peers>) -> impl Stream<Item = ForwardRequest> + Send + 'static {
    futures::stream::unfold((line, peers), |(line, peers)| async move {
        let (call, what) = line.next().await?;
        let request = ForwardRequest { header: peers.header(line.leader), call, what: Some(what) };
        Some((request, (line, peers)))
    })
}

/// Reads answers until the stream is lost or silent for too long, or until it is idle and its node no longer leads.
async fn serve(shared: &Shared, held: &Held, mut answers: Streaming<ForwardReply>) {
    let line = &held.line;
    shared.forwarding.install(line);
    let silence = longest_silence(&shared.config);
    let mut heard = shared.config.clock.now();
    let mut look = interval(silence / 4);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut resume = interval(ROOM_EVERY);
    resume.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = resume.tick(), if line.has_paused() => line.check_rooms(),
            answer = answers.message() => {
                let answer = match answer {
                    Ok(Some(answer)) => answer,
                    Ok(None) => return,
                    Err(status) => {
                        shared.peers.failed(line.leader, PeerChannel::Forward, &status);
                        return tracing::debug!(leader = line.leader, %status, "lost the connection to the leader");
                    }
                };
                match shared.peers.check(answer.header.as_ref()) {
                    Ok(from) if from == line.leader => {}
                    Ok(from) => return tracing::warn!(leader = line.leader, from, "another node than the leader answers"),
                    Err(status) => return tracing::warn!(leader = line.leader, %status, "an answer is not for this node"),
                }
                heard = shared.config.clock.now();
                if let Some(outcome) = answer.outcome {
                    line.told(answer.call, outcome);
                }
            }
            _ = look.tick() => {
                line.check_rooms();
                let leads = shared.raft_status.borrow().leader == Some(line.leader);
                match line.busy_since() {
                    Some(since) if shared.config.clock.now().saturating_duration_since(since.max(heard)) >= silence => {
                        return tracing::warn!(leader = line.leader, "the leader does not respond: closing the connection");
                    }
                    None if !leads => return,
                    Some(_) | None => {}
                }
            }
        }
    }
}
