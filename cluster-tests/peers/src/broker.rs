//! The interface of a message broker for the measurement.

use bytes::Bytes;
use futures::future::try_join_all;
use ticketrail_bench::{Answer, Consumer, Figures, Load, Producer};
use ticketrail_poll::DEADLINE;

use crate::deadline;
use crate::process::Process;

/// The name of the queue.
pub(crate) const QUEUE: &str = "orders";
/// The number of nodes, each with a replica of the queue.
pub(crate) const NODES: usize = 3;
/// The number of producers, and of consumers. Each has a connection of its own.
pub(crate) const CLIENTS: usize = 4;
/// The most unconfirmed messages of a producer, and the most prefetched ones of a consumer.
pub(crate) const WINDOW: usize = 256;
/// The most unanswered calls of one message on a connection.
pub(crate) const CALLS: usize = 64;

/// A new cluster with one replicated queue. Dropping it ends its processes.
pub(crate) trait Broker {
    type Producer: Producer;
    type Consumer: Consumer;

    /// Its processes.
    fn nodes(&mut self) -> &mut [Process];

    /// The number of the node that leads the queue.
    async fn leader(&self) -> anyhow::Result<usize>;

    /// Opens a connection for sending. Connections go to the nodes in turn, by their `number`.
    async fn producer(&self, number: usize) -> anyhow::Result<Self::Producer>;

    /// Opens a connection for receiving.
    async fn consumer(&self, number: usize) -> anyhow::Result<Self::Consumer>;

    /// Sends each message in a request of its own, with at most [`CALLS`] unanswered on each connection. Fails if one is refused.
    async fn call(&self, load: Load) -> anyhow::Result<Figures> {
        let callers = (0..CLIENTS).map(async |number| self.producer(number).await.map(Caller));
        let callers = connected(callers).await?;
        without_errors(deadline::run(load, callers, Vec::<Self::Consumer>::new()).await?)
    }

    /// Sends from as many tasks as [`Broker::call`] has calls, each one message at a time, in the way that the client does that.
    async fn send_from_tasks(&self, load: Load) -> anyhow::Result<Figures> {
        self.call(load).await
    }

    /// Runs a load with so many producers and consumers. Fails if a message is refused.
    async fn run(&self, load: Load, producers: usize, consumers: usize) -> anyhow::Result<Figures> {
        let producers = connected((0..producers).map(|number| self.producer(number))).await?;
        let consumers = connected((0..consumers).map(|number| self.consumer(number))).await?;
        without_errors(deadline::run(load, producers, consumers).await?)
    }
}

/// Opens all `connections` at once.
pub(crate) async fn connected<C>(
    connections: impl Iterator<Item = impl Future<Output = anyhow::Result<C>>>,
) -> anyhow::Result<Vec<C>> {
    deadline::within(2 * DEADLINE, "all connections", try_join_all(connections)).await
}

/// A producer of a broker that has only one way to send.
struct Caller<P>(P);

impl<P: Producer> Producer for Caller<P> {
    fn window(&self) -> usize {
        CALLS
    }

    fn send(&mut self, bodies: Vec<Bytes>) -> impl Future<Output = anyhow::Result<Answer>> + Send {
        self.0.send(bodies)
    }
}

/// Refuses the figures of a run in which a message was refused.
pub(crate) fn without_errors(figures: Figures) -> anyhow::Result<Figures> {
    match figures.first_error() {
        Some(error) => anyhow::bail!("expected no errors, but {} messages failed: {error}", figures.errors()),
        None => Ok(figures),
    }
}

/// Messages a second that went all the way. A growing backlog does not count as throughput.
pub(crate) fn through(figures: &Figures) -> f64 {
    figures.enqueue.per_second().min(figures.ack.per_second())
}
