//! The interface of a message broker for the measurement.

use std::path::Path;

use bytes::Bytes;

use crate::process::Process;

/// A new cluster of three nodes with one replicated queue. Dropping it ends its processes.
pub(crate) trait Broker: Sized {
    /// Its name in messages.
    const NAME: &'static str;
    /// A connection for sending.
    type Producer: Producer;
    /// A connection for receiving.
    type Consumer: Consumer;

    /// Starts three processes of `program` with their data in `dir`, and creates the queue.
    async fn start(dir: &Path, program: &Path) -> anyhow::Result<Self>;

    /// Its processes.
    fn nodes(&self) -> &[Process];

    /// Opens a connection for sending. `number` spreads the connections over the nodes.
    async fn producer(&self, number: usize) -> anyhow::Result<Self::Producer>;

    /// Opens a connection for receiving, with at most `prefetch` messages at one time.
    async fn consumer(&self, number: usize, prefetch: usize) -> anyhow::Result<Self::Consumer>;
}

/// Sends messages. There is no limit for unconfirmed ones.
pub(crate) trait Producer: Send + 'static {
    /// Sends a message. The returned future ends when the message is confirmed: replicated and synced.
    fn send(
        &mut self,
        body: Bytes,
    ) -> impl Future<Output = anyhow::Result<impl Future<Output = anyhow::Result<()>> + Send + 'static>> + Send;
}

/// Receives messages and acks them.
pub(crate) trait Consumer: Send + 'static {
    /// The data that an ack needs.
    type Ack: Send;

    /// Waits for the next message. If a call is dropped, there must be no later one.
    fn receive(&mut self) -> impl Future<Output = anyhow::Result<(Bytes, Self::Ack)>> + Send;

    /// Acks a message, so that the broker can delete it.
    fn ack(&mut self, ack: Self::Ack) -> impl Future<Output = anyhow::Result<()>> + Send;
}
