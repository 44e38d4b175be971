//! How a client's connection closes. KubeMQ's subscribers need care, because nobody sends an event again once it is written.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::trailers::OpenResponses;
use super::{Answer, WINDOWS, answer_boxed};
use crate::connections::Ending;

/// How long the last bytes of a connection may take once it is cut off.
const LINGER: Duration = Duration::from_secs(1);
/// The same for a subscriber, however its connection ends.
pub(crate) const SUBSCRIBER_LINGER: Duration = Duration::from_secs(5);
/// The time for moving queued events into the socket.
const LAST_WRITES: Duration = Duration::from_millis(100);

/// How far the server has got with its stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Serving,
    /// The node has stopped, and calls may send the rest of their responses.
    Stopped,
    /// All calls end, and their connections close.
    CutOff,
}

/// Serves a connection, and closes it.
pub(super) async fn serve(
    mut connection: OpenResponses,
    ending: Ending,
    mut phase: watch::Receiver<Phase>,
    has_subscribed: Arc<AtomicBool>,
    answer: Answer,
) {
    let (is_subscriber, progress) = (|| has_subscribed.load(Ordering::Relaxed), connection.progress());
    let (shut_down, shutting_down) = oneshot::channel();
    let cut = async {
        ending.await;
        if is_subscriber() && *phase.borrow() != Phase::Serving {
            // This has the connection polled, so that it notices the new room in its socket.
            tokio::task::yield_now().await;
            sleep(LAST_WRITES).await;
            // A graceful shutdown sends a ping. If nginx gets to it after the close, it resets the client's stream.
            if progress.has_sent_all_trailers() {
                return;
            }
        }
        let _ = shut_down.send(());
        _ = phase.wait_for(|phase| *phase == Phase::CutOff).await;
        if is_subscriber() {
            progress.between_frames().await;
        }
    };
    let is_cut = tokio::select! {
        biased;
        () = answer_boxed(WINDOWS, &mut connection, Box::pin(async { _ = shutting_down.await }), answer) => false,
        () = cut => true,
    };
    let linger = if is_subscriber() { SUBSCRIBER_LINGER } else { LINGER };
    if (is_cut || is_subscriber())
        && let Ok(Err(error)) = timeout(linger, connection.end()).await
    {
        tracing::debug!(%error, "a connection has failed");
    }
}
