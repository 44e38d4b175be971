//! The leased events of one receive, until they have been written to the subscriber's connection.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{sleep, timeout};

use crate::kubemq::work::{How, Lease, Taken, Work};
use crate::leases::OnTheWay;

/// Events that leave the transport's buffers within this time count as written even if their stream ends then. A subscriber may
/// disconnect as soon as it has its last event.
const PROMPT: Duration = Duration::from_millis(20);
/// The least time between two extensions.
const SHORTEST_RENEWAL: Duration = Duration::from_millis(250);

/// Dropping it releases all its events, in their order: some that the transport has taken may still be in its buffers.
pub(super) struct Batch {
    work: Work,
    leases: Vec<Lease>,
    on_the_way: OnTheWay,
    /// Has a receiver for each event that is still in a buffer.
    buffered: watch::Sender<()>,
    /// A task, because nothing polls the stream of a subscriber that is behind.
    _renewal: JoinSet<()>,
}

impl Batch {
    /// `None`: these events have no leases.
    pub(super) fn of(events: &[Taken], work: &Work, on_the_way: &OnTheWay) -> Option<Self> {
        let first = events.first().filter(|event| !event.lease.token.is_empty())?;
        let every = Duration::from_millis(first.remaining_ms / 4).max(SHORTEST_RENEWAL);
        let leases: Vec<_> = events.iter().map(|event| event.lease.clone()).collect();
        let _renewal = JoinSet::from_iter([renew(work.clone(), leases.clone(), every)]);
        Some(Self {
            work: work.clone(),
            leases,
            on_the_way: on_the_way.clone(),
            buffered: watch::Sender::new(()),
            _renewal,
        })
    }

    /// To be kept with the bytes of each event.
    pub(super) fn marker(&self) -> watch::Receiver<()> {
        self.buffered.subscribe()
    }

    /// Acks the events once they are written. The transport must have all of them, and must be what polls this.
    pub(super) async fn ack_when_written(self) {
        self.on_the_way.sent().await;
        // These tasks go on if the client leaves.
        let late = tokio::spawn(async move {
            if timeout(PROMPT, self.buffered.closed()).await.is_err() {
                return Some(self);
            }
            self.ack().await;
            None
        });
        if let Ok(Some(batch)) = late.await {
            batch.buffered.closed().await;
            // The transport also drops the bytes of a stream that has ended, but does not poll that again.
            yield_now().await;
            let _ = tokio::spawn(batch.ack()).await;
        }
    }

    async fn ack(mut self) {
        self.work.settle_for_client(&std::mem::take(&mut self.leases), &How::Ack).await;
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        // Otherwise those would be released twice.
        self.on_the_way.mark_sent();
        self.work.queue.handle.give_back(self.leases.drain(..).map(|lease| lease.token));
    }
}

async fn renew(work: Work, leases: Vec<Lease>, every: Duration) {
    loop {
        sleep(every).await;
        work.settle_for_client(&leases, &How::Extend(0)).await;
    }
}
