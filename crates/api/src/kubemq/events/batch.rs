//! The leased events of one receive, until they are acked or released.
//!
//! Nothing polls the stream of a subscriber that does not read. So a task settles what is left when the stream or the server ends.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use ticketrail_proto::kubemq::QueueMessage;
use tokio::sync::oneshot;

use crate::kubemq::work::{How, Lease, Taken, Work};
use crate::leases::OnTheWay;
use crate::transport::Held;

/// The unsettled events of a subscriber.
pub(super) struct Batch {
    work: Work,
    leases: OnTheWay,
    /// `None`: the server shuts down.
    events: Arc<Mutex<Option<Events>>>,
    _alive: oneshot::Sender<()>,
}

#[derive(Default)]
struct Events {
    /// Each counts as unsent. The first one goes next.
    ready: VecDeque<(Taken, Held)>,
    /// Those that the transport has got.
    given: Vec<Lease>,
}

impl Batch {
    pub(super) fn new(work: Work, leases: OnTheWay) -> Self {
        let (events, (alive, dropped)) = (Arc::new(Mutex::new(Some(Events::default()))), oneshot::channel());
        let batch = Self { work: work.clone(), leases: leases.clone(), events: events.clone(), _alive: alive };
        tokio::spawn(async move {
            let handle = &work.queue.handle;
            let _delay = handle.delay_shutdown();
            tokio::select! {
                _ = dropped => {}
                () = handle.receives_closed() => {}
            }
            let Events { ready, mut given } = events.lock().take().unwrap_or_default();
            let unsent = leases.take_unsent();
            given.retain(|lease| !unsent.contains(&lease.token));
            handle.give_back(unsent);
            work.give_back(ready.iter().map(|(taken, _)| taken));
            drop(ready);
            // Boxed, because this task waits for as long as its subscriber listens.
            Box::pin(work.settle_for_client(&given, &How::Ack)).await;
        });
        batch
    }

    /// Adds an event that was received.
    pub(super) fn push(&self, taken: Taken, held: Held) {
        match &mut *self.events.lock() {
            Some(events) => events.ready.push_back((taken, held)),
            None => self.work.give_back([&taken]),
        }
    }

    /// The next event for the transport.
    pub(super) fn next(&self) -> Option<(QueueMessage, Held)> {
        let mut events = self.events.lock();
        let Events { ready, given } = events.as_mut()?;
        let (Taken { lease, message, .. }, held) = ready.pop_front()?;
        self.leases.add([lease.token.clone()]);
        given.push(lease);
        Some((message, held))
    }

    /// Acks the events that the transport has got, once it has sent them.
    pub(super) async fn ack(&self) {
        self.leases.sent().await;
        let delay = self.work.queue.handle.delay_shutdown();
        let sent = self.events.lock().as_mut().map(|events| std::mem::take(&mut events.given)).unwrap_or_default();
        if !sent.is_empty() {
            let work = self.work.clone();
            // This goes on if the client leaves now. It has them.
            let _ = tokio::spawn(async move {
                work.settle_for_client(&sent, &How::Ack).await;
                drop(delay);
            })
            .await;
        }
    }
}
