//! Starts the work of a stream where the calls of its connection run. So it counts for that connection.

use std::sync::Arc;

use futures::future::BoxFuture;
use tonic::Request;

/// Starts work beside the calls of one connection. The work goes on after the connection has closed.
#[derive(Clone)]
pub struct Spawner(Arc<dyn Fn(BoxFuture<'static, ()>) + Send + Sync>);

impl Spawner {
    /// The server puts this into the extensions of each request.
    pub fn new(spawn: impl Fn(BoxFuture<'static, ()>) + Send + Sync + 'static) -> Self {
        Self(Arc::new(spawn))
    }

    /// The spawner of the connection that `request` came over. Without a spawner, the work gets a task of its own.
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        request.extensions().get().cloned().unwrap_or_else(|| Self::new(|work| drop(tokio::spawn(work))))
    }

    /// Starts `work`.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        (self.0)(Box::pin(work));
    }
}
