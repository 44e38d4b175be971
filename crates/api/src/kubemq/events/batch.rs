//! The leased events of one receive. Those that are written to the subscriber's connection are acked, and the others released.

use std::pin::pin;
use std::time::Duration;

use prost::Message as _;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::kubemq::work::{How, Lease, Taken, Work};
use crate::stream::Closing;

/// How often leases are extended within their length.
const RENEWALS: u32 = 4;
/// The least time between two extensions.
const SHORTEST_RENEWAL: Duration = Duration::from_millis(250);
/// When the server stops, a subscriber has this long to read the events that the transport has taken.
const LAST_EVENTS: Duration = Duration::from_secs(1);
/// grpc-js buffers up to so many events, and so many bytes behind them.
const BUFFERED_EVENTS: usize = 17;
const BUFFERED_BYTES: usize = 128 << 10;

/// What decides how the events of a subscriber are settled.
#[derive(Clone, Copy)]
pub(super) struct Subscriber {
    /// A member of a group that reads nothing for the length of a lease leaves its events to the others.
    pub(super) is_member: bool,
    /// grpc-js discards its buffer when a stream ends with any error.
    pub(super) discards_buffer: bool,
}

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

/// All batches of a server.
#[derive(Clone, Default)]
pub(in crate::kubemq) struct Batches {
    stopping: watch::Sender<bool>,
    /// Has a receiver for each batch.
    open: watch::Sender<()>,
}

impl Batches {
    /// Waits until all are settled, and tells them to hurry.
    pub(in crate::kubemq) async fn finish(&self) {
        self.stopping.send_replace(true);
        self.open.closed().await;
    }

    pub(super) fn stopping(&self) -> Closing {
        Closing(self.stopping.subscribe())
    }

    /// Settles the next `events` of a stream, all of whose earlier ones are `written`. That needs a task, because nothing polls the
    /// stream of a subscriber that is behind. `None`: they have no leases.
    pub(super) fn start(
        &self,
        events: &[Taken],
        work: &Work,
        written: &watch::Receiver<usize>,
        subscriber: Subscriber,
    ) -> Option<JoinHandle<()>> {
        let first = events.first().filter(|event| !event.lease.token.is_empty())?;
        let batch = Batch {
            work: work.of_server(),
            leases: events.iter().map(|event| event.lease.clone()).collect(),
            sizes: events.iter().map(|event| event.message.encoded_len()).collect(),
            position: *written.borrow(),
            written: written.clone(),
            renew_every: (Duration::from_millis(first.remaining_ms) / RENEWALS).max(SHORTEST_RENEWAL),
            subscriber,
            _open: self.open.subscribe(),
        };
        Some(tokio::spawn(batch.settle(self.stopping())))
    }
}

struct Batch {
    work: Work,
    /// Those that are not settled, and the sizes of their events.
    leases: Vec<Lease>,
    sizes: Vec<usize>,
    /// How many events of the stream come before them.
    position: usize,
    written: watch::Receiver<usize>,
    renew_every: Duration,
    subscriber: Subscriber,
    _open: watch::Receiver<()>,
}

impl Batch {
    async fn settle(mut self, stopping: Closing) {
        let mut stopped = pin!(async {
            stopping.clone().closed().await;
            sleep(LAST_EVENTS).await;
        });
        let (end, mut seen, mut idle_renewals) = (self.position + self.leases.len(), self.position, 0);
        while !self.subscriber.is_member || idle_renewals < RENEWALS {
            tokio::select! {
                // This also returns when the stream has ended.
                _ = self.written.wait_for(|written| *written >= end) => break,
                () = &mut stopped => break,
                () = sleep(self.renew_every) => {}
            }
            let before = std::mem::replace(&mut seen, *self.written.borrow());
            idle_renewals = if seen > before { 0 } else { idle_renewals + 1 };
            self.ack(self.safe_from_stop(), &How::Extend(0)).await;
        }
        // If every end of a stream repeated events, a subscriber with short streams would never get past them.
        let count = if *stopping.0.borrow() { self.safe_from_stop() } else { self.written() };
        self.ack(count, &How::Release).await;
    }

    /// How many of the unsettled events are written.
    fn written(&self) -> usize {
        self.written.borrow().saturating_sub(self.position).min(self.leases.len())
    }

    /// Those among them that the status of a stop cannot discard. Until all are written, the subscriber's buffer is taken to be full.
    fn safe_from_stop(&self) -> usize {
        let written = self.written();
        if written == self.leases.len() || !self.subscriber.discards_buffer {
            return written;
        }
        let mut bytes = 0;
        let before_bytes = self.sizes[..written].iter().rposition(|size| {
            bytes += size;
            bytes > BUFFERED_BYTES
        });
        before_bytes.unwrap_or(0).saturating_sub(BUFFERED_EVENTS)
    }

    /// Acks the first `count` events.
    async fn ack(&mut self, count: usize, rest: &How) {
        self.sizes.drain(..count);
        let written: Vec<_> = self.leases.drain(..count).collect();
        self.position += count;
        tokio::join!(self.work.settle_for_client(&written, &How::Ack), self.work.settle_for_client(&self.leases, rest));
    }
}
