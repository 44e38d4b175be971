//! The interface of a message broker for the measurement.

use futures::future::try_join_all;
use ticketrail_bench::{Consumer, Figures, Load, Producer};

use crate::process::Process;

/// The name of the queue.
pub(crate) const QUEUE: &str = "orders";
/// The number of nodes, each with a replica of the queue.
pub(crate) const NODES: usize = 3;
/// The number of producers, and of consumers. Each has a connection of its own.
pub(crate) const CLIENTS: usize = 4;
/// The most unconfirmed messages of a producer, and the most prefetched ones of a consumer.
pub(crate) const WINDOW: usize = 256;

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

    /// Runs a load with so many producers and consumers. Fails if a message is refused.
    async fn run(&self, load: Load, producers: usize, consumers: usize) -> anyhow::Result<Figures> {
        let producers = try_join_all((0..producers).map(|number| self.producer(number))).await?;
        let consumers = try_join_all((0..consumers).map(|number| self.consumer(number))).await?;
        without_errors(load.run(producers, consumers).await?)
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
