//! Serves each connection in its own task, so that an idle one can be closed gracefully.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::StreamExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::incoming::{Connection, Incoming};
use super::line::Line;
use super::overflow;

/// Ends when a connection should finish its calls and then close.
pub(crate) type Ending = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A connection of any kind. hyper is compiled again for each type of connection, so it gets them in a box.
pub(crate) trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<C: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for C {}

/// Serves each connection with `serve` until `stop` ends. Then it waits until all connections have finished their
/// calls. Dropping the future closes them at once. Busy connections run on the threads of `overflow`.
pub(crate) async fn each<F>(
    mut incoming: Incoming,
    overflow: Handle,
    stop: impl Future<Output = ()>,
    serve: impl Fn(Connection, Ending) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let (tell, told) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut stop = pin!(stop);
    loop {
        tokio::select! {
            () = &mut stop => break,
            Some(Ok(mut connection)) = incoming.next() => {
                let (line, mut told) = (connection.line.clone(), told.clone());
                let (gone, cut) = (connection.gone.take(), Cut(line.clone()));
                let ending = Box::pin(async move {
                    tokio::select! {
                        // This cannot fail: the sender lives longer, or the server has ended.
                        _ = told.wait_for(|told| *told) => {
                            // The kernel goes on sending the ends of the responses after the process has exited.
                            line.unsent_limit.store(u32::MAX, Ordering::Relaxed);
                        }
                        _ = async { gone?.await.ok() } => {}
                        () = line.idled() => {}
                    }
                });
                let serving = overflow::run(serve(connection, ending), cut.0.clone(), overflow.clone());
                connections.spawn(async move {
                    let _cut = cut;
                    serving.await;
                });
                // Each new connection begins on the main threads. Many at once would hold up the open ones.
                tokio::task::yield_now().await;
            }
            Some(_) = connections.join_next() => {}
        }
    }
    // Closes the listener, so that new clients do not wait for an answer that never comes.
    drop(incoming);
    tell.send_replace(true);
    while connections.join_next().await.is_some() {}
}

/// Runs a connection of hyper until it closes. After `ending`, `shut_down` lets it finish its calls first.
pub(crate) async fn until_closed<C>(serving: C, ending: Ending, shut_down: fn(Pin<&mut C>))
where
    C: Future<Output = hyper::Result<()>>,
{
    let mut serving = pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => ended,
        () = ending => {
            shut_down(serving.as_mut());
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection has failed");
    }
}

/// Closes a connection that is still open when its task ends.
struct Cut(Arc<Line>);

impl Drop for Cut {
    fn drop(&mut self) {
        self.0.cut();
    }
}
