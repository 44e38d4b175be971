//! Limits for what clients keep waiting: unfinished requests, unread answers, receives and streams. For the whole server, and for each
//! connection or each [`Requester`], so that no client can use up what the other clients need.

mod held;
mod partial;
mod reserve;
mod results;
mod working;

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use ticketrail_core::limits;
use ticketrail_node::call::{ROOM_GRACE, Requester};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Request, Response};

pub(crate) use self::held::{Held, Outbox};
pub use self::partial::Partial;
use self::reserve::{Reserved, Reserves};
pub(super) use self::working::{Class, RequestSize, WorkPermit};
use self::working::{PerClass, PerSize, WorkBuffer};
use super::ReadTurn;
use super::buffers::{Buffers, Pressure};
use crate::call;
use crate::status::Refusal;

/// The long polls, and the streams, that all requesters share equally however short memory is. They take about 22 MiB.
const FEW_CALLS: usize = 1_024;

/// The memory of a server for requests and answers. Clones share the same counters.
#[derive(Debug, Clone)]
pub struct Memory(Arc<ServerCounters>);

/// The counters of the whole server.
#[derive(Debug)]
struct ServerCounters {
    /// The node's memory limit, and how much it uses, in bytes.
    limit: AtomicUsize,
    used: AtomicUsize,
    /// Bytes of unsent answers that cost no other client its room: results, and what a client holds far beyond its limit.
    unsent_apart: AtomicUsize,
    /// What clients held far beyond their limits at the last report. After the limit was lowered, not all of that is in `unsent_apart`.
    far_beyond: AtomicUsize,
    /// Bytes of unsent answers.
    unsent: AtomicUsize,
    /// Bytes of unfinished requests.
    partial: AtomicUsize,
    /// Calls whose request is unfinished.
    waiting: AtomicUsize,
    /// Bytes of the requests of streams that are in progress.
    in_progress: AtomicUsize,
    reserves: Reserves,
    /// The most receives of one requester at one time.
    receives: usize,
    /// Open streams of requests, and their limit.
    streams: AtomicUsize,
    max_streams: usize,
    /// Calls in progress, and the reserve for those of light connections.
    working: PerClass,
    light: WorkBuffer,
    /// The addresses that have a connection, and the identities that have a call.
    requesters: Mutex<HashMap<Requester, Weak<RequesterCounters>>>,
}

/// The entry of a requester in the server's list. Dropping this removes it.
#[derive(Debug)]
struct Listed {
    all: Memory,
    requester: Requester,
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut requesters = self.all.0.requesters.lock();
        // The requester may have come back, with new counters.
        if requesters.get(&self.requester).is_some_and(|counters| counters.strong_count() == 0) {
            requesters.remove(&self.requester);
        }
    }
}

/// The counters of all calls of one requester.
#[derive(Debug, Default)]
struct RequesterCounters {
    /// `None`: a connection that has no address.
    listed: Option<Listed>,
    /// Bytes of unsent answers.
    unsent: AtomicUsize,
    /// Bytes of unfinished requests.
    partial: AtomicUsize,
    /// Calls whose request is unfinished.
    waiting: AtomicUsize,
    /// Bytes of the requests of streams that are in progress.
    in_progress: AtomicUsize,
    reserves: Reserves,
    /// Bytes of unsent results of large changes.
    results: AtomicUsize,
    /// Receives.
    receives: AtomicUsize,
    /// Open streams of requests.
    streams: AtomicUsize,
    /// Held by the one large compressed message that may wait for the thread that decompresses.
    inflating: tokio::sync::Mutex<()>,
    /// Held by the request with many fields that is decoded next.
    decoding: tokio::sync::Mutex<()>,
    /// Held by its one call of each size that may wait for the shared buffers. So small calls overtake large ones, and none starves.
    turn: PerSize,
    working: PerClass,
}

impl Default for Memory {
    /// Without a limit on receives.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl Memory {
    /// For a node in which so many receives may wait for messages. One requester gets half of them.
    pub fn new(waiting_receives: usize) -> Self {
        Self(Arc::new(ServerCounters {
            limit: AtomicUsize::new(usize::MAX),
            used: AtomicUsize::new(0),
            unsent_apart: AtomicUsize::new(0),
            far_beyond: AtomicUsize::new(0),
            unsent: AtomicUsize::new(0),
            partial: AtomicUsize::new(0),
            waiting: AtomicUsize::new(0),
            in_progress: AtomicUsize::new(0),
            reserves: Reserves::default(),
            receives: waiting_receives.div_ceil(2),
            streams: AtomicUsize::new(0),
            max_streams: waiting_receives.max(limits::STREAMS),
            working: PerClass::default(),
            light: WorkBuffer::default(),
            requesters: Mutex::default(),
        }))
    }

    /// Reports the node's memory limit, and how much of it the node uses, in bytes. Until then it has no limit.
    pub fn observe(&self, limit: usize, used: usize) {
        self.0.limit.store(limit, Ordering::Relaxed);
        self.0.used.store(used, Ordering::Relaxed);
        self.0.far_beyond.store(self.far_beyond(limit), Ordering::Relaxed);
    }

    /// The limit that was last reported.
    pub fn limit(&self) -> Option<usize> {
        Some(self.buffers().limit).filter(|limit| *limit != usize::MAX)
    }

    /// How close the node is to that limit.
    pub fn pressure(&self) -> Pressure {
        self.buffers().pressure()
    }

    fn buffers(&self) -> Buffers {
        Buffers { limit: self.0.limit.load(Ordering::Relaxed), used: self.0.used.load(Ordering::Relaxed) }
    }

    /// A share for one connection from this address. `None`: an address of its own.
    pub fn share(&self, from: Option<IpAddr>) -> Share {
        let requester = from.map(|from| self.counters_of(Requester::at(from))).unwrap_or_default();
        let reads = Arc::new(Semaphore::new(limits::CONNECTION_READS));
        let (own, room, large, turn, light) = Default::default();
        Share(Arc::new(Connection { all: self.clone(), own, room, reads, large, turn, light }), requester)
    }

    fn counters_of(&self, requester: Requester) -> Arc<RequesterCounters> {
        let mut requesters = self.0.requesters.lock();
        requesters.get(&requester).and_then(Weak::upgrade).unwrap_or_else(|| {
            let listed = Some(Listed { all: self.clone(), requester: requester.clone() });
            let counters = Arc::new(RequesterCounters { listed, ..RequesterCounters::default() });
            requesters.insert(requester, Arc::downgrade(&counters));
            counters
        })
    }

    /// Bytes of unsent answers.
    pub fn unsent_bytes(&self) -> usize {
        self.0.unsent.load(Ordering::Relaxed) + self.0.unsent_apart.load(Ordering::Relaxed)
    }

    /// Those among them that count against the node's limit.
    fn shared_unsent(&self) -> usize {
        let within = self.unsent_bytes().saturating_sub(self.0.far_beyond.load(Ordering::Relaxed));
        self.0.unsent.load(Ordering::Relaxed).min(within)
    }

    /// Bytes of unfinished requests.
    pub fn partial_bytes(&self) -> usize {
        self.0.partial.load(Ordering::Relaxed)
    }
}

/// The share of one connection, and of the requester that a call on it counts for. Clones share the same counters.
#[derive(Debug, Clone)]
pub struct Share(Arc<Connection>, Arc<RequesterCounters>);

#[derive(Debug)]
struct Connection {
    all: Memory,
    own: ConnectionCounters,
    /// Wakes waiting calls when an answer has been sent.
    room: Notify,
    /// Limits the reads of this connection at one time.
    reads: Arc<Semaphore>,
    /// Limits the memory of the large requests that are worked on.
    large: PerClass,
    /// Held by its one call that may wait for the shared buffers. So connections take turns.
    turn: PerClass,
    /// Its part of the node's reserve.
    light: WorkBuffer,
}

/// The counters of one connection.
#[derive(Debug, Default)]
struct ConnectionCounters {
    decompressed: AtomicUsize,
    unsent: AtomicUsize,
    partial: AtomicUsize,
    waiting: AtomicUsize,
    in_progress: AtomicUsize,
    reserved: AtomicUsize,
    results: AtomicUsize,
    receives: AtomicUsize,
    streams: AtomicUsize,
}

/// Adds to a counter unless the sum would exceed `most`.
fn add(count: &AtomicUsize, more: usize, most: usize) -> bool {
    let sum = |now: usize| now.checked_add(more).filter(|sum| *sum <= most);
    count.try_update(Ordering::Relaxed, Ordering::Relaxed, sum).is_ok()
}

/// Adds to the counters of a connection, its requester and the server, each with its limit, or to none of them. The
/// limits are half as large again while the connection's counter stays within `modest`.
fn add_to_all<const N: usize>(counters: [(&AtomicUsize, usize); N], more: usize, modest: usize) -> bool {
    let is_modest = counters[0].0.load(Ordering::Relaxed).saturating_add(more) <= modest;
    let most = |limit: usize| if is_modest { limit.saturating_add(limit / 2) } else { limit };
    let added = counters.iter().take_while(|(count, limit)| add(count, more, most(*limit))).count();
    if added < counters.len() {
        counters[..added].iter().for_each(|(count, _)| _ = count.fetch_sub(more, Ordering::Relaxed));
    }
    added == counters.len()
}

impl Default for Share {
    fn default() -> Self {
        Memory::default().share(None)
    }
}

impl Share {
    /// The share of the connection that `request` came over.
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get::<Share>().cloned().unwrap_or_default()
    }

    /// The share for a call on the same connection that has proven this identity. A proxy's connection carries those of many.
    pub fn for_identity(&self, name: &str) -> Self {
        Self(self.0.clone(), self.0.all.counters_of(Requester::identity(name)))
    }

    /// Whom it counts for. `None`: a connection without an address.
    pub fn requester(&self) -> Option<&Requester> {
        self.1.listed.as_ref().map(|listed| &listed.requester)
    }

    /// The bytes of this connection in all buffers.
    pub fn bytes(&self) -> usize {
        let own = &self.0.own;
        [&own.unsent, &own.partial, &own.in_progress, &own.reserved, &own.results]
            .iter()
            .map(|bytes| bytes.load(Ordering::Relaxed))
            .sum()
    }

    /// The bytes that the requests of this connection have ever been decompressed to.
    pub fn decompressed_bytes(&self) -> usize {
        self.0.own.decompressed.load(Ordering::Relaxed)
    }

    pub(super) fn add_decompressed(&self, bytes: usize) {
        self.0.own.decompressed.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn pressure(&self) -> Pressure {
        self.0.all.pressure()
    }

    /// Waits until no other message of this requester is decompressed. So requesters take turns.
    pub async fn turn_to_inflate(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.1.inflating.lock().await
    }

    /// Waits for the end of a turn of this `length`. Work on a request with many fields blocks a thread that other calls share,
    /// so the requests of one requester take such turns first, one by one.
    pub(super) fn turn_to_decode(&self, length: Duration) -> BoxFuture<'static, ()> {
        let requester = self.1.clone();
        // In a task, because a stream that is not polled would keep its turn. The task ends if the call is dropped.
        let mut task = JoinSet::from_iter([async move {
            let _turn = requester.decoding.lock().await;
            tokio::time::sleep(length).await;
        }]);
        Box::pin(async move { drop(task.join_next().await) })
    }

    /// Waits until this connection may run another read. Dropping the permit ends the read.
    pub(super) async fn permit_to_read(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed.
        self.0.reads.clone().acquire_owned().await.ok()
    }

    /// Lets a call that may have a large answer wait a little while the client has too many unread answers, and then refuses it.
    /// The wait is taken off the request's deadline, and other reads get its turn meanwhile.
    pub(crate) async fn check<T>(&self, request: &mut Request<T>, now: impl Fn() -> Instant) -> Result<(), Refusal> {
        if self.has_room() {
            return Ok(());
        }
        let (begun, longest) = (now(), ROOM_GRACE.min(call::timeout(request.metadata()) / 2));
        let turn = request.extensions().get::<ReadTurn>().cloned().unwrap_or_default();
        while !self.has_room() {
            turn.give_away();
            self.wait_for_room(longest.saturating_sub(now() - begun)).await?;
            turn.take(self).await;
        }
        if let Some(deadline) = call::deadline(request.metadata()) {
            request.set_timeout(deadline.saturating_sub(now() - begun));
        }
        Ok(())
    }

    /// Waits until another answer may start, for at most so long. Meanwhile the call counts as a long poll.
    pub(crate) async fn wait_for_room(&self, longest: Duration) -> Result<(), Refusal> {
        if self.has_room() {
            return Ok(());
        }
        let _place = self.receive().ok_or_else(Refusal::unread_answers)?;
        // Boxed, because few calls get here.
        Box::pin(tokio::time::timeout(longest, self.room())).await.map_err(|_| Refusal::unread_answers())
    }

    /// An answer that counts until it is sent.
    pub(crate) fn answer<T: prost::Message>(&self, answer: T) -> Result<Response<T>, Refusal> {
        let held = self.hold(answer.encoded_len()).ok_or_else(Refusal::unread_answers)?;
        Ok(held.with(answer))
    }

    /// Whether another answer may start. A connection with no more unread than one small answer may always start one.
    pub(crate) fn has_room(&self) -> bool {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        let [own, requester] = [&own.unsent, &requester.unsent].map(|unsent| unsent.load(Ordering::Relaxed));
        let most = all.buffers().unsent();
        let has_place = requester < most.of_requester && all.shared_unsent() < most.of_all;
        own <= limits::SMALL_ANSWER_BYTES || (own < limits::UNSENT_BYTES && has_place)
    }

    /// Whether an answer of this size may start.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        self.has_room() && (bytes <= limits::SMALL_ANSWER_BYTES || self.allows_large_answer())
    }

    /// Whether the next answer may be large. Connections are cheap, so one large answer for each would have no bound. A client that has
    /// read everything gets one even if a few others have used up the node's limit.
    fn allows_large_answer(&self) -> bool {
        let (all, most) = (self.0.all.shared_unsent(), self.0.all.buffers().unsent());
        match self.1.unsent.load(Ordering::Relaxed) {
            0..=limits::SMALL_ANSWER_BYTES => all < most.of_all * 3,
            own => own < most.ceiling_of_requester() && all < most.of_all / 2 * 3,
        }
    }

    /// Waits until another answer may start.
    pub(crate) async fn room(&self) {
        loop {
            let sent = self.0.room.notified();
            if self.has_room() {
                return;
            }
            // An answer on another connection may make room too, and that does not wake this one.
            let _ = tokio::time::timeout(AGAIN, sent).await;
        }
    }

    /// As [`add_to_all`], for one more call that waits. It also needs memory that no buffer counts.
    fn add_call<const N: usize>(&self, counters: [(&AtomicUsize, usize); N], modest: usize) -> bool {
        let [own, requester] = [0, 1].map(|at| counters[at].0.load(Ordering::Relaxed));
        let has_few = || requester < FEW_CALLS.div_ceil(self.0.all.0.requesters.lock().len().max(1));
        let has_memory = match self.0.all.pressure() {
            Pressure::Low => true,
            Pressure::High => own < modest || has_few(),
            Pressure::Critical => has_few(),
        };
        has_memory && add_to_all(counters, 1, modest)
    }

    /// Counts a receive, which may wait for messages. `None`: too many of this requester do.
    pub(crate) fn receive(&self) -> Option<Receiving> {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        let counters = [(&own.receives, usize::MAX), (&requester.receives, all.0.receives)];
        self.add_call(counters, limits::RECEIVES_MODEST).then(|| Receiving(self.clone()))
    }

    /// Counts a receive that asks for this `wait`. Without a place to wait, it still gets the messages that are ready.
    pub(crate) fn long_poll(&self, wait: Duration) -> PollPlace {
        PollPlace { place: self.receive(), asked: wait }
    }

    /// The counters of open streams, each with its limit.
    fn streams(&self) -> [(&AtomicUsize, usize); 3] {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        [(&own.streams, usize::MAX), (&requester.streams, all.0.max_streams / 2), (&all.0.streams, all.0.max_streams)]
    }

    /// Counts a stream of requests. `None`: there are too many.
    pub(super) fn open_stream(&self) -> Option<OpenStream> {
        self.add_call(self.streams(), limits::STREAMS_MODEST).then(|| OpenStream(self.clone()))
    }

    /// The counters of the requests of streams, each with its limit.
    fn in_progress(&self) -> [(&AtomicUsize, usize); 3] {
        let (Connection { all, own, .. }, requester) = (&*self.0, &*self.1);
        let most = all.buffers().in_progress();
        [
            (&own.in_progress, limits::IN_PROGRESS_BYTES),
            (&requester.in_progress, most.of_requester),
            (&all.0.in_progress, most.of_all),
        ]
    }

    /// Whether a stream may read a request while earlier ones are in progress.
    pub(super) fn may_read_ahead(&self) -> bool {
        self.0.own.in_progress.load(Ordering::Relaxed) < limits::IN_PROGRESS_BYTES_MODEST
            || self.in_progress().iter().all(|(bytes, most)| bytes.load(Ordering::Relaxed) < most / 2)
    }

    /// Counts the memory of a request of a stream. `None`: there is no room for it.
    pub(super) fn charge(&self, bytes: usize, class: Class) -> Option<Charge> {
        Some(if add_to_all(self.in_progress(), bytes, limits::IN_PROGRESS_BYTES_MODEST) {
            Charge { share: self.clone(), bytes, _reserved: None }
        } else {
            Charge { share: self.clone(), bytes: 0, _reserved: Some(self.reserve(bytes, class)?) }
        })
    }
}

/// The memory of a request of a stream.
#[derive(Debug)]
pub(super) struct Charge {
    share: Share,
    bytes: usize,
    _reserved: Option<Reserved>,
}

impl Drop for Charge {
    fn drop(&mut self) {
        for (bytes, _) in self.share.in_progress() {
            bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

/// A stream of requests that counts until it is dropped.
#[derive(Debug)]
pub(super) struct OpenStream(Share);

impl Drop for OpenStream {
    fn drop(&mut self) {
        for (streams, _) in self.0.streams() {
            streams.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A receive at work.
#[derive(Debug)]
pub(crate) struct Receiving(Share);

impl Drop for Receiving {
    fn drop(&mut self) {
        self.0.0.own.receives.fetch_sub(1, Ordering::Relaxed);
        self.0.1.receives.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A receive, with or without a place to wait.
#[derive(Debug)]
pub(crate) struct PollPlace {
    place: Option<Receiving>,
    asked: Duration,
}

impl PollPlace {
    pub(crate) fn has_place(&self) -> bool {
        self.place.is_some()
    }

    /// How long it may wait.
    pub(crate) fn wait(&self) -> Duration {
        if self.has_place() { self.asked } else { Duration::ZERO }
    }

    /// Whether it is refused after it has `found` these messages: it has none, and could not wait for any.
    pub(crate) fn is_refused<T>(&self, found: &[T]) -> bool {
        found.is_empty() && self.wait() < self.asked
    }
}

/// How often a connection checks whether other connections have made room.
const AGAIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
