//! The leased events of one receive. Those that are written to the subscriber's connection are acked, and the others released.

use std::pin::pin;
use std::time::Duration;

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
        is_member: bool,
    ) -> Option<JoinHandle<()>> {
        let first = events.first().filter(|event| !event.lease.token.is_empty())?;
        let batch = Batch {
            work: work.of_server(),
            leases: events.iter().map(|event| event.lease.clone()).collect(),
            position: *written.borrow(),
            written: written.clone(),
            renew_every: (Duration::from_millis(first.remaining_ms) / RENEWALS).max(SHORTEST_RENEWAL),
            is_member,
            _open: self.open.subscribe(),
        };
        Some(tokio::spawn(batch.settle(self.stopping())))
    }
}

struct Batch {
    work: Work,
    /// Those that are not settled.
    leases: Vec<Lease>,
    /// How many events of the stream come before them.
    position: usize,
    written: watch::Receiver<usize>,
    renew_every: Duration,
    /// A member of a group that reads nothing for the length of a lease leaves its events to the others.
    is_member: bool,
    _open: watch::Receiver<()>,
}

impl Batch {
    async fn settle(mut self, mut stopping: Closing) {
        let mut stopped = pin!(async {
            stopping.closed().await;
            sleep(LAST_EVENTS).await;
        });
        let (end, mut idle_renewals) = (self.position + self.leases.len(), 0);
        while !self.is_member || idle_renewals < RENEWALS {
            tokio::select! {
                // This also returns when the stream has ended.
                _ = self.written.wait_for(|written| *written >= end) => break,
                () = &mut stopped => break,
                () = sleep(self.renew_every) => {}
            }
            idle_renewals = if *self.written.borrow() > self.position { 0 } else { idle_renewals + 1 };
            self.ack_written(&How::Extend(0)).await;
        }
        self.ack_written(&How::Release).await;
    }

    async fn ack_written(&mut self, rest: &How) {
        let count = self.written.borrow().saturating_sub(self.position).min(self.leases.len());
        let written: Vec<_> = self.leases.drain(..count).collect();
        self.position += count;
        tokio::join!(self.work.settle_for_client(&written, &How::Ack), self.work.settle_for_client(&self.leases, rest));
    }
}
