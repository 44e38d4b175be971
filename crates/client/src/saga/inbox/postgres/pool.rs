//! A small pool of connections. A connection that did not end its transaction is never used again.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio_postgres::Client;

use crate::saga::inbox::InboxError;

/// A connection, and its task if the inbox has started that.
pub(super) type Link = (Client, Option<AbortHandle>);

/// Opens a connection.
pub(super) type Connect = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<Link, InboxError>> + Send>> + Send + Sync>;

pub(super) struct Pool {
    connect: Connect,
    /// Connections that are not in use.
    idle: Arc<Mutex<Vec<Link>>>,
    places: Arc<Semaphore>,
}

impl Pool {
    pub(super) fn new(connections: usize, connect: Connect) -> Self {
        let places = Arc::new(Semaphore::new(connections.clamp(1, Semaphore::MAX_PERMITS)));
        Self { connect, idle: Arc::default(), places }
    }

    /// Waits for a place, and returns a connection.
    pub(super) async fn take(&self) -> Result<Pooled, InboxError> {
        // Nobody closes the semaphore. Without a place, there would merely be one connection more.
        let place = Arc::clone(&self.places).acquire_owned().await.ok();
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let link = match idle.filter(|(client, _)| !client.is_closed()) {
            Some(link) => link,
            None => (self.connect)().await?,
        };
        Ok(Pooled { link, idle: Arc::clone(&self.idle), is_abandoned: AtomicBool::new(false), _place: place })
    }
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").field("free", &self.places.available_permits()).finish_non_exhaustive()
    }
}

/// A connection in use. Dropping it closes it.
pub(super) struct Pooled {
    link: Link,
    idle: Arc<Mutex<Vec<Link>>>,
    is_abandoned: AtomicBool,
    _place: Option<OwnedSemaphorePermit>,
}

impl Pooled {
    pub(super) fn client(&self) -> &Client {
        &self.link.0
    }

    /// Ends a connection that has gone silent or cannot write, and those that are not in use: they lead to the same server.
    pub(super) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Relaxed);
        if let Some(task) = &self.link.1 {
            task.abort();
        }
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    /// Lets others use the connection. Its transaction must have ended.
    pub(super) fn give_back(self) {
        if !self.is_abandoned.load(Ordering::Relaxed) {
            self.idle.lock().unwrap_or_else(PoisonError::into_inner).push(self.link);
        }
    }
}

impl std::fmt::Debug for Pooled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pooled").finish_non_exhaustive()
    }
}
