//! Consumers: the server pushes deliveries over a stream, and they are settled over the same stream.

mod driver;
pub(crate) mod outbox;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use self::driver::Driver;
use self::outbox::Outbox;
use crate::outage::Report;
use crate::receive::Delivery;
use crate::{Error, Queue, wire};

/// The largest prefetch. The server accepts no more credits.
const PREFETCH_MAX: usize = 10_000;

/// Builds a [`Consumer`].
#[derive(Debug, Clone)]
#[must_use = "nothing is received before it is started"]
pub struct ConsumerBuilder {
    queue: Queue,
    prefetch: usize,
    batch: u32,
    lease: Option<Duration>,
    worker: String,
    also: Vec<String>,
    report: Report,
}

impl ConsumerBuilder {
    /// The maximum number of deliveries that this consumer has at one time, 1 to 10,000. It counts deliveries on their
    /// way, buffered here, and in your hands. A settled delivery makes room at once, unless as many settlements are
    /// still unanswered. Default 32.
    pub fn prefetch(mut self, deliveries: usize) -> Self {
        self.prefetch = deliveries.clamp(1, PREFETCH_MAX);
        self
    }

    /// The maximum number of deliveries in one response, 1 to 1,000. Default 1,000.
    pub fn max_batch(mut self, deliveries: u32) -> Self {
        self.batch = deliveries;
        self
    }

    /// The lease, 1 s to 12 h. Default: the queue's.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = Some(lease);
        self
    }

    /// The name of the worker, for the history; at most 256 bytes. Default: the name of this machine and the process id.
    pub fn worker(mut self, worker: impl Into<String>) -> Self {
        self.worker = worker.into();
        self
    }

    /// Receives from another queue of the namespace too. The messages of earlier queues come first. At most 15 more queues.
    pub fn also(mut self, queue: impl Into<String>) -> Self {
        self.also.push(queue.into());
        self
    }

    /// Calls `report` with the reason if no server has delivered for 3 s, and then every 30 s. Default: a warning in
    /// the log.
    pub fn report(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.report = Report::new(report);
        self
    }

    /// Starts the consumer. Must be called within a Tokio runtime.
    pub fn start(self) -> Consumer {
        let Self { queue, prefetch, batch, lease, worker, also, report } = self;
        let start = ticketrail_proto::v1::ConsumeStart {
            namespace: queue.client().namespace().to_owned(),
            queue: queue.name().to_owned(),
            lease: lease.map(wire::to_duration),
            worker,
            max_batch: batch,
            more_queues: also,
            auto_ack: false,
            fences: queue.client().fences(),
        };
        let outbox = Arc::new(Outbox::default());
        // Room for every delivery, and for the error that ends the consumer.
        let (deliver, deliveries) = mpsc::channel(prefetch + 1);
        let driver = Driver::new(queue.client().clone(), start, prefetch, Arc::clone(&outbox), deliver, report);
        Consumer { deliveries, outbox, driver: Some(tokio::spawn(driver.run())) }
    }
}

/// Receives from one queue or several over a stream. The server pushes deliveries, up to the prefetch. Settlements and
/// extensions go back on the same stream, batched.
///
/// If the connection is lost, the consumer opens a new stream to the leader. It sends unanswered settlements again with
/// their old request ids, so they have no second effect. Deliveries stay valid as long as their leases last.
///
/// [`Consumer::close`] releases the deliveries that you have not taken yet, and waits until you have settled the
/// others. Dropping the consumer does the same in the background.
///
/// ```no_run
/// # async fn example(client: ticketrail_client::Client) -> Result<(), ticketrail_client::Error> {
/// let mut consumer = client.queue("orders").consumer();
/// while let Some(delivery) = consumer.next().await? {
///     println!("working on {:?}", delivery.message.body);
///     delivery.ack().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    deliveries: mpsc::Receiver<Result<Delivery, Error>>,
    outbox: Arc<Outbox>,
    driver: Option<JoinHandle<()>>,
}

impl Consumer {
    /// Returns a builder for a consumer of `queue`.
    pub fn builder(queue: &Queue) -> ConsumerBuilder {
        ConsumerBuilder {
            queue: queue.clone(),
            prefetch: 32,
            batch: 0,
            lease: None,
            worker: wire::this_process(),
            also: Vec::new(),
            report: Report::default(),
        }
    }

    /// Waits for the next delivery. `None`: the consumer was stopped. Dropping the future loses nothing. A delivery
    /// whose lease has ended in the buffer is skipped: the server delivers its message again, maybe to another worker.
    ///
    /// # Errors
    /// [`Error::Refused`] if the server refuses for good to deliver. This error comes once; after it, the result is `None`.
    pub async fn next(&mut self) -> Result<Option<Delivery>, Error> {
        loop {
            match self.deliveries.recv().await.transpose()? {
                Some(delivery) if delivery.lease_remaining().is_zero() => drop(delivery),
                delivery => return Ok(delivery),
            }
        }
    }

    /// Waits for the next deliveries, at most `max`. An empty list: the consumer was stopped.
    ///
    /// # Errors
    /// As for [`Consumer::next`].
    pub async fn next_batch(&mut self, max: usize) -> Result<Vec<Delivery>, Error> {
        loop {
            let mut came = Vec::new();
            let stopped = self.deliveries.recv_many(&mut came, max.max(1)).await == 0;
            let mut batch = Vec::with_capacity(came.len());
            for delivery in came {
                // If an error follows, the deliveries before it are dropped, and their leases run out.
                batch.push(delivery?);
            }
            batch.retain(|delivery| !delivery.lease_remaining().is_zero());
            if stopped || !batch.is_empty() {
                return Ok(batch);
            }
        }
    }

    /// Stops receiving, and releases the deliveries that you have not taken yet: they are ready again, and no failure
    /// is counted. You can still settle the deliveries that you have.
    pub fn stop(&mut self) {
        self.outbox.stop();
        self.deliveries.close();
        while let Ok(delivery) = self.deliveries.try_recv() {
            if let Ok(delivery) = delivery {
                // There is no need to wait for the answer: if the release fails, the lease expires.
                drop(delivery.release());
            }
        }
    }

    /// Stops receiving, then waits until every delivery is settled or dropped, and every settlement is answered.
    ///
    /// # Errors
    /// If the consumer's task has ended because its runtime was shut down.
    pub async fn close(mut self) -> Result<(), Error> {
        self.stop();
        match self.driver.take() {
            Some(driver) => driver.await.map_err(|_| gone()),
            None => Ok(()),
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The error if the task has ended before it answered: its runtime was shut down, or the server refused the stream for
/// good.
pub(crate) fn gone() -> Error {
    Error::Unknown { last: "the consumer's task has ended".to_owned(), waited: Duration::ZERO }
}
