//! A small pool of connections. A connection that did not end its transaction is never used again.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls};

use super::{SILENCE, store};
use crate::saga::inbox::InboxError;
use crate::worker::Connections;

/// Names the current transaction for [`CANCEL`]. Behind a pooler, its process may serve someone else a moment later.
pub(super) const NAME: &str = "SELECT pg_backend_pid() || ' ' || extract(epoch FROM now())::numeric";
const CANCEL: &str = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid || ' ' || extract(epoch FROM xact_start)::numeric = $1";

/// A connection, and its task if the inbox has started that.
pub(super) type Link = (Client, Option<AbortHandle>);

/// Opens a connection.
pub(super) type Connect = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Result<Link, InboxError>> + Send>> + Send + Sync>;

pub(super) struct Pool {
    /// Tells workers how many handlers they can begin.
    pub(super) connections: Connections,
    connect: Arc<Connect>,
    /// Connections that are not in use.
    idle: Arc<Mutex<Vec<Link>>>,
    places: Arc<Semaphore>,
}

impl Pool {
    pub(super) fn new(connections: usize, connect: Connect) -> Self {
        let count = connections.clamp(1, Semaphore::MAX_PERMITS);
        let places = Arc::new(Semaphore::new(count));
        Self { connections: Connections::new(count), connect: Arc::new(connect), idle: Arc::default(), places }
    }

    /// Waits for a place, and returns a connection.
    pub(super) async fn take(&self) -> Result<Pooled, InboxError> {
        // This cannot fail, because the semaphore is never closed.
        let place = Arc::clone(&self.places).acquire_owned().await.ok();
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let link = match idle.filter(|(client, _)| !client.is_closed()) {
            Some(link) => link,
            None => (self.connect)().await?,
        };
        Ok(Pooled {
            link,
            connect: Arc::clone(&self.connect),
            idle: Arc::clone(&self.idle),
            is_abandoned: AtomicBool::new(false),
            _place: place,
        })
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
    connect: Arc<Connect>,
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

    /// Cancels the running statement of the transaction with this [`NAME`].
    async fn cancel(&self, name: &str) -> Result<(), InboxError> {
        // This fails if the connection requires TLS, which only `connect` knows how to set up.
        if self.client().cancel_token().cancel_query(NoTls).await.is_err() {
            let (other, _) = (self.connect)().await?;
            other.execute_typed(CANCEL, &[(&name, Type::TEXT)]).await.map_err(store)?;
        }
        Ok(())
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

/// Cancels the statement of a handler that is dropped. PostgreSQL would go on with it, and keep the transaction's locks.
pub(super) struct CancelOnDrop(Option<(Arc<Pooled>, String)>);

impl CancelOnDrop {
    pub(super) fn new(pooled: &Arc<Pooled>, name: String) -> Self {
        Self(Some((Arc::clone(pooled), name)))
    }

    /// The handler has returned.
    pub(super) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let (Some((pooled, name)), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) else {
            return;
        };
        // The cancellation must not hit the next user of the connection.
        pooled.is_abandoned.store(true, Ordering::Relaxed);
        runtime.spawn(async move {
            let cancelled = tokio::time::timeout(SILENCE, pooled.cancel(&name)).await;
            if !matches!(cancelled, Ok(Ok(()))) {
                tracing::warn!(?cancelled, "the statement of a handler that was dropped may still run");
            }
        });
    }
}
