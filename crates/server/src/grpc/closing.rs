//! How a client's connection closes. KubeMQ's subscribers need care, because their events have no ack.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

use super::trailers::OpenResponses;
use super::{Answer, WINDOWS, answer_boxed};
use crate::connections::{Ending, Whence};

/// How long the last bytes of a connection may take once it is cut off.
const LINGER: Duration = Duration::from_secs(1);
/// The same for a subscriber, once the server stops.
pub(crate) const SUBSCRIBER_LINGER: Duration = Duration::from_secs(5);
/// The same while the server runs. A subscriber that has missed a ping may only be busy, and nginx reads none while its client is
/// behind. If it answers after the close, the reset discards the events that it has not read.
const CATCH_UP: Duration = Duration::from_secs(3_600);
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
    whence: Option<Whence>,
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
        () = answer_boxed(WINDOWS, &mut connection, whence, Box::pin(async { _ = shutting_down.await }), answer) => false,
        () = cut => true,
    };
    if !is_cut && !is_subscriber() {
        return;
    }
    let linger = async {
        if is_subscriber() {
            _ = timeout(CATCH_UP, phase.wait_for(|phase| *phase != Phase::Serving)).await;
            sleep(SUBSCRIBER_LINGER).await;
        } else {
            sleep(LINGER).await;
        }
    };
    tokio::select! {
        () = linger => {}
        ended = connection.end(is_cut) => {
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection has failed");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tonic::body::Body;
    use tonic::codegen::http;

    use super::super::trailers::NeedsTrailers;
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_that_answers_no_ping_gets_its_status_and_time_to_read() -> io::Result<()> {
        let ((mut client, server), needs) = (tokio::io::duplex(1_000), NeedsTrailers::default());
        needs
            .learn_from(&[(http::header::USER_AGENT, "grpc-c/45.0.0".parse().expect("a value"))].into_iter().collect());
        let answer: Answer = Box::new(|_| {
            let events = futures::stream::pending::<io::Result<bytes::Bytes>>();
            async { http::Response::new(Body::new(axum::body::Body::from_stream(events))) }.boxed()
        });
        let (connection, phase) = (OpenResponses::new(Box::new(server), needs), watch::Sender::default());
        let ending = Box::pin(std::future::pending());
        let mut serving =
            tokio::spawn(serve(connection, None, ending, phase.subscribe(), Arc::new(true.into()), answer));
        // The preface, empty settings, and `POST /`.
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
        client.write_all(b"\0\0\x03\x01\x05\0\0\0\x01\x83\x86\x84").await?;
        let mut received = Vec::new();
        let end = timeout(CATCH_UP / 4, client.read_to_end(&mut received)).await;
        assert!(end.is_err(), "the server has shut down its side");
        assert!(received.windows(6).any(|header| header == [7, 0, 0, 0, 0, 0]), "no GOAWAY in {received:?}");
        assert!(received.ends_with(b"the server has ended the stream"), "{received:?}");
        assert!(timeout(CATCH_UP / 2, &mut serving).await.is_err());
        phase.send_replace(Phase::Stopped);
        Ok(timeout(2 * SUBSCRIBER_LINGER, serving).await??)
    }
}
