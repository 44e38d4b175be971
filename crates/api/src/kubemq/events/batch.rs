//! Settles the leased events of a stream. The protocol has no ack, so the server must infer what its subscriber has read.
//!
//! The events of one receive are a batch. Those that are not written to the connection are released. Those that are written join the
//! stream's [`Tail`], and are acked when they leave it. If the client ends the stream, its tail is acked. If the stream breaks or the
//! server stops, the tail is released, and so is sent again.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use ticketrail_core::limits;
use ticketrail_core::query::Delivery;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};

use super::tail::{Tail, TailCount};
use crate::kubemq::work::{How, Lease, Work};
use crate::stream::Closing;

/// How often leases are extended within their length.
const RENEWALS: u32 = 4;
/// An event that was sent again so often is acked once it is written. Otherwise a subscriber whose streams are all short, and end by
/// a closed connection, would never get past its first events. This outlasts a rolling restart of five nodes.
const MAX_REPEATS: u32 = 5;

/// In the extensions of a response: the server must count its messages as they are written to the connection, and drop all clones
/// once no more can be written.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Written(watch::Sender<usize>);

impl Written {
    /// Counts so many more whole messages.
    pub fn add(&self, messages: usize) {
        self.0.send_modify(|count| *count += messages);
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<usize> {
        self.0.subscribe()
    }
}

/// In the extensions of a request to subscribe. The server must send a value whenever the client shows that its connection works, and
/// close the channel with the connection. The value is true if the client has just cancelled a call, or has read all up to its status.
#[derive(Debug, Clone)]
pub struct ClientSignal(pub watch::Receiver<bool>);

impl ClientSignal {
    /// Whether a stream that has just ended did so in order, and not because its connection broke.
    async fn has_ended_in_order(signal: Option<Self>) -> bool {
        let Some(Self(mut signal)) = signal else { return false };
        let is_cancelled = *signal.borrow_and_update();
        is_cancelled || signal.changed().await.is_ok()
    }
}

/// What decides how the events of a subscriber are settled.
pub(super) struct Subscriber {
    pub(super) is_stored: bool,
    /// A member of a group that reads nothing for the length of a lease leaves its unwritten events to the others.
    pub(super) is_member: bool,
    pub(super) written: watch::Receiver<usize>,
    pub(super) signal: Option<ClientSignal>,
}

/// The batches of all streams of a server.
#[derive(Clone, Default)]
pub(in crate::kubemq) struct Batches {
    stopping: watch::Sender<bool>,
    /// Has a receiver for each stream that may have leases.
    open: watch::Sender<()>,
    tails: TailCount,
}

impl Batches {
    /// Has all leases released, and waits for that.
    pub(in crate::kubemq) async fn finish(&self) {
        self.stopping.send_replace(true);
        self.open.closed().await;
    }

    pub(super) fn stopping(&self) -> Closing {
        Closing(self.stopping.subscribe())
    }

    /// Starts the task that settles the events of a stream. Nothing polls the stream itself while its subscriber is behind.
    pub(super) fn start(&self, work: &Work, subscriber: Subscriber) -> Settler {
        let (batches, incoming) = mpsc::channel(1);
        let settler = Settler { work: work.of_server(), is_stored: subscriber.is_stored, batches };
        let leases = Leases {
            work: work.of_server(),
            tail: Tail::new(self.tails.clone()),
            batch: Vec::new(),
            lease_ms: limits::LEASE_DEFAULT_MS,
            renew_at: work.queue.handle.now(),
            _open: self.open.subscribe(),
        };
        tokio::spawn(leases.settle(incoming, subscriber, self.stopping()));
        settler
    }
}

/// The handle of that task. Dropping it tells the task that the stream has ended.
pub(super) struct Settler {
    work: Work,
    is_stored: bool,
    batches: mpsc::Sender<Batch>,
}

impl Settler {
    /// Takes over the leases of the next `events`, which follow `position` written ones. The result is closed once each of them is
    /// written or released. `None`: they have no leases.
    pub(super) fn add(&self, events: &[Delivery], position: usize) -> Option<oneshot::Sender<()>> {
        let first = events.first().filter(|event| !event.token.is_empty())?;
        let leased = |event: &Delivery| Event {
            // A token may share its memory with the bodies of its batch.
            lease: Lease { id: event.id, token: Bytes::copy_from_slice(&event.token) },
            bytes: event.content.size(),
            // The next event of an aggregate, or of a queue that counts its leases, waits for this one's ack.
            joins_tail: self.is_stored
                && event.group.is_empty()
                && !event.limited
                && event.receive_count <= MAX_REPEATS,
        };
        let (done, in_progress) = oneshot::channel();
        let lease_ms = first.remaining_ms.max(limits::LEASE_MIN_MS);
        let batch = Batch { events: events.iter().map(leased).collect(), lease_ms, position, in_progress };
        if self.batches.try_send(batch).is_err() {
            // The server is stopping.
            self.work.queue.handle.give_back_unseen(events.iter().map(|event| event.token.clone()));
        }
        Some(done)
    }
}

struct Batch {
    events: Vec<Event>,
    lease_ms: u64,
    /// How many events of the stream come before them.
    position: usize,
    in_progress: oneshot::Receiver<()>,
}

struct Event {
    lease: Lease,
    bytes: u64,
    /// Otherwise it is acked with the rest of its batch.
    joins_tail: bool,
}

/// The leases of a stream.
struct Leases {
    work: Work,
    tail: Tail,
    /// The events that are being written.
    batch: Vec<Event>,
    lease_ms: u64,
    renew_at: Instant,
    _open: watch::Receiver<()>,
}

impl Leases {
    async fn settle(mut self, mut batches: mpsc::Receiver<Batch>, subscriber: Subscriber, mut stopping: Closing) {
        let has_ended_in_order = tokio::select! {
            biased;
            () = stopping.closed() => false,
            in_order = self.follow(&mut batches, subscriber) => in_order,
        };
        batches.close();
        if let Ok(batch) = batches.try_recv() {
            self.batch.extend(batch.events);
        }
        self.settle_all(&if has_ended_in_order { How::Ack } else { How::Release }).await;
    }

    /// Follows the stream to its end. Returns whether its tail counts as read.
    async fn follow(&mut self, batches: &mut mpsc::Receiver<Batch>, mut subscriber: Subscriber) -> bool {
        loop {
            let (idle_since, next) = (self.now(), timeout(self.tail.next_read_in(), batches.recv()));
            let next = self.renew_or(next).await;
            self.tail.add_idle(self.now().duration_since(idle_since));
            match next {
                Some(Ok(Some(batch))) => self.await_writes(batch, &mut subscriber).await,
                Some(Ok(None)) => break,
                Some(Err(_)) | None => {}
            }
            let read = self.tail.take_read();
            self.work.settle_for_client(&read, &How::Ack).await;
        }
        !self.tail.is_empty() && self.renew_until(ClientSignal::has_ended_in_order(subscriber.signal)).await
    }

    /// Waits until a batch is written, or will not be, and settles what does not join the tail.
    async fn await_writes(&mut self, batch: Batch, subscriber: &mut Subscriber) {
        let Batch { events, lease_ms, position, in_progress } = batch;
        let end = position + events.len();
        (self.batch, self.lease_ms) = (events, lease_ms);
        self.renew_at = self.renew_at.min(self.next_renewal());
        let (mut written, mut written_at) = (position, self.now());
        loop {
            let is_over = self.renew_or(until_written(&mut subscriber.written, end)).await.is_some();
            let count = *subscriber.written.borrow();
            if count > written {
                (written, written_at) = (count.min(end), self.now());
            }
            if is_over || (subscriber.is_member && self.now() >= written_at + Duration::from_millis(lease_ms)) {
                break;
            }
        }
        let mut done = Vec::new();
        for event in self.batch.drain(..written - position) {
            self.tail.add_bytes(event.bytes);
            if event.joins_tail { self.tail.push(event.lease) } else { done.push(event.lease) }
        }
        let unwritten: Vec<Lease> = self.batch.iter().map(|event| event.lease.clone()).collect();
        self.work.settle_for_client(&done, &How::Ack).await;
        self.work.settle_for_client(&unwritten, &How::Release).await;
        self.batch.clear();
        drop(in_progress);
        if written < end {
            // A member that hangs is not idle.
            self.renew_until(until_written(&mut subscriber.written, written + 1)).await;
        }
    }

    /// Waits for `future`. `None`: the leases were due first, and are renewed.
    async fn renew_or<T>(&mut self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = sleep_until(self.renew_at) => {}
            output = future => return Some(output),
        }
        self.settle_all(&How::Extend(self.lease_ms)).await;
        self.renew_at = self.next_renewal();
        None
    }

    async fn renew_until<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            if let Some(output) = self.renew_or(future.as_mut()).await {
                return output;
            }
        }
    }

    async fn settle_all(&self, how: &How) {
        let mut leases: Vec<Lease> = self.tail.leases().cloned().collect();
        leases.extend(self.batch.iter().map(|event| event.lease.clone()));
        self.work.settle_for_client(&leases, how).await;
    }

    fn next_renewal(&self) -> Instant {
        self.now() + Duration::from_millis(self.lease_ms) / RENEWALS
    }

    fn now(&self) -> Instant {
        self.work.queue.handle.now()
    }
}

/// Waits until so many events are written, or the stream has ended.
async fn until_written(written: &mut watch::Receiver<usize>, count: usize) {
    let _ = written.wait_for(|written| *written >= count).await;
}
