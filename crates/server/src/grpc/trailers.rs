//! Ends the unfinished responses of a connection with a status before the server closes it.
//!
//! gRPC's C core, as used by Python, Ruby, PHP and C++, discards the messages that its program has not read if a stream ends without
//! trailers. hyper queues trailers behind data for which the client has no window, so they are written here. Other clients get none:
//! they may report a status in the middle of a message as `INTERNAL`, and a closed connection as `UNAVAILABLE`.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use ticketrail_api::CONNECTION_CALLS;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::sync::watch;
use tonic::codegen::http::{HeaderMap, header};

use super::framing::Framing;
use crate::connections::{Io, PREFACE};

// RFC 9113, section 6.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const PING: u8 = 6;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// `UNAVAILABLE` without a reason, so the outcome is unknown. Literal fields leave the table alone (RFC 7541, section 6.2.2).
const STATUS: &[u8] = b"\0\x0bgrpc-status\x0214\0\x0cgrpc-message\x1fthe server has ended the stream";
/// A stream stays in the set if its reset crosses its headers, so the set needs a limit.
const STREAMS: usize = 2 * CONNECTION_CALLS as usize;

/// Whether the client of a connection needs these trailers.
#[derive(Clone, Default)]
pub(super) struct NeedsTrailers(Arc<AtomicBool>);

impl NeedsTrailers {
    pub(super) fn learn_from(&self, request: &HeaderMap) {
        let agent = request.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
        if agent.is_some_and(|agent| agent.contains("grpc-c/")) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
}

/// The state of a connection after its last write.
#[derive(Default)]
pub(super) struct Progress {
    is_in_frame: AtomicBool,
    has_sent_all_trailers: AtomicBool,
}

impl Progress {
    /// Ready while no frame is partly written. It wakes no task, so poll it after whatever writes.
    pub(super) fn between_frames(&self) -> impl Future<Output = ()> {
        poll_fn(|_| if self.is_in_frame.load(Ordering::Relaxed) { Poll::Pending } else { Poll::Ready(()) })
    }

    /// Whether the client needs trailers, and has them for all responses that have begun.
    pub(super) fn has_sent_all_trailers(&self) -> bool {
        self.has_sent_all_trailers.load(Ordering::Relaxed)
    }
}

/// A connection that knows which of its responses have begun and not ended.
pub(super) struct OpenResponses {
    connection: Box<dyn Io>,
    needs_trailers: NeedsTrailers,
    unread_preface: usize,
    incoming: Framing<9>,
    outgoing: Framing<9>,
    progress: Arc<Progress>,
    streams: BTreeSet<[u8; 4]>,
    on_reset: Box<dyn Fn() + Send>,
    /// The sender of each [`ticketrail_api::ClientSignal`].
    signal: watch::Sender<bool>,
    has_read_eof: bool,
}

impl OpenResponses {
    pub(super) fn new(connection: Box<dyn Io>, needs_trailers: NeedsTrailers) -> Self {
        Self {
            connection,
            needs_trailers,
            unread_preface: PREFACE,
            incoming: Framing::frames(),
            outgoing: Framing::frames(),
            progress: Arc::default(),
            streams: BTreeSet::new(),
            on_reset: Box::new(|| {}),
            signal: watch::Sender::default(),
            has_read_eof: false,
        }
    }

    /// Calls `report` for each stream that the server resets.
    pub(super) fn on_reset(self, report: impl Fn() + Send + 'static) -> Self {
        Self { on_reset: Box::new(report), ..self }
    }

    pub(super) fn progress(&self) -> Arc<Progress> {
        self.progress.clone()
    }

    pub(super) fn signal(&self) -> watch::Sender<bool> {
        self.signal.clone()
    }

    /// Ends them all, and waits until the client has closed the connection. A client that has had a `GOAWAY` does that by itself, so
    /// the server shuts down its side only if the connection `is_cut`: nginx drops what it has buffered if it reads the end of the
    /// connection while it still owes the answer to a ping.
    pub(super) async fn end(mut self, is_cut: bool) -> io::Result<()> {
        let gets_status = self.outgoing.is_between_records() && !self.streams.is_empty() && !self.has_read_eof;
        let signal = gets_status.then_some(self.signal);
        if self.outgoing.is_between_records() {
            let [.., high, middle, low] = STATUS.len().to_be_bytes();
            let header = [high, middle, low, HEADERS, END_STREAM | END_HEADERS];
            for stream in &self.streams {
                self.connection.write_all(&[&header[..], stream, STATUS].concat()).await?;
            }
        }
        if is_cut {
            self.connection.shutdown().await?
        } else {
            self.connection.flush().await?
        }
        // A socket that is closed with unread input discards its unsent output.
        tokio::io::copy(&mut self.connection, &mut tokio::io::sink()).await?;
        // A client that had not read everything would have reset the connection.
        if let Some(signal) = signal {
            signal.send_replace(true);
        }
        Ok(())
    }

    fn note_read(&mut self, bytes: &[u8]) {
        let preface = self.unread_preface.min(bytes.len());
        self.unread_preface -= preface;
        self.incoming.pass(&bytes[preface..], |[_, _, _, kind, flags, stream @ ..], _| {
            if kind == RST_STREAM {
                self.streams.remove(&stream);
            }
            // Frames of other kinds may follow the reset with which a client leaves.
            if matches!(kind, DATA | HEADERS | RST_STREAM) || (kind == PING && flags & ACK != 0) {
                // This fails if the connection has no subscriber.
                let _ = self.signal.send(kind == RST_STREAM);
            }
        });
    }

    fn note_written(&mut self, bytes: &[u8]) {
        self.outgoing.pass(bytes, |[_, _, _, kind, flags, stream @ ..], _| {
            if kind == RST_STREAM {
                (self.on_reset)();
            }
            if kind == RST_STREAM || (matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0) {
                self.streams.remove(&stream);
            } else if kind == HEADERS && self.needs_trailers.0.load(Ordering::Relaxed) && self.streams.len() < STREAMS {
                self.streams.insert(stream);
            }
        });
        let is_in_frame = !self.outgoing.is_between_records();
        let has_ended_all = self.streams.is_empty() && self.needs_trailers.0.load(Ordering::Relaxed);
        self.progress.is_in_frame.store(is_in_frame, Ordering::Relaxed);
        self.progress.has_sent_all_trailers.store(has_ended_all && !is_in_frame, Ordering::Relaxed);
    }
}

impl AsyncRead for OpenResponses {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
        self.has_read_eof |= buffer.filled().len() == before;
        self.note_read(&buffer.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for OpenResponses {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.connection).poll_write(context, bytes))?;
        self.note_written(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.connection).poll_write_vectored(context, slices))?;
        let mut left = count;
        for slice in slices {
            self.note_written(&slice[..left.min(slice.len())]);
            left = left.saturating_sub(slice.len());
        }
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // HTTP/2 drops its streams if a ping times out. Their trailers are still to be written.
        if self.streams.is_empty() {
            Pin::new(&mut self.connection).poll_shutdown(context)
        } else {
            self.poll_flush(context)
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, u8::try_from(payload.len()).expect("short"), kind, flags, 0, 0, 0, stream], payload].concat()
    }

    /// What follows `last`, on a connection where only stream 7 has not ended.
    async fn ending(agent: &str, last: &[u8]) -> io::Result<Vec<u8>> {
        let ((mut client, server), needs) = (tokio::io::duplex(1_000), NeedsTrailers::default());
        needs.learn_from(&HeaderMap::from_iter([(header::USER_AGENT, agent.parse().expect("a value"))]));
        let mut server = OpenResponses::new(Box::new(server), needs);
        let begun = [1, 3, 5, 7].map(|stream| frame(HEADERS, END_HEADERS, stream, &[0x88])).concat();
        let ended = [frame(HEADERS, END_STREAM | END_HEADERS, 1, &[]), frame(RST_STREAM, 0, 3, &[0; 4])].concat();
        let sent = server.write_vectored(&[&begun[..], &ended, last].map(IoSlice::new)).await?;
        client
            .write_all(&[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(RST_STREAM, 0, 5, &[0; 4])].concat())
            .await?;
        client.shutdown().await?;
        server.read_to_end(&mut Vec::new()).await?;
        server.end(true).await?;
        let mut received = Vec::new();
        client.read_to_end(&mut received).await?;
        Ok(received.split_off(sent))
    }

    #[tokio::test]
    async fn a_client_has_read_its_status_only_if_it_closes_the_connection_after_that() -> io::Result<()> {
        for has_closed_first in [false, true] {
            let ((mut client, server), needs) = (tokio::io::duplex(1_000), NeedsTrailers(Arc::new(true.into())));
            let mut server = OpenResponses::new(Box::new(server), needs);
            let signal = server.signal().subscribe();
            server.write_all(&frame(HEADERS, END_HEADERS, 1, &[0x88])).await?;
            client.shutdown().await?;
            if has_closed_first {
                server.read_to_end(&mut Vec::new()).await?;
            }
            server.end(false).await?;
            assert_eq!(*signal.borrow(), !has_closed_first);
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_cut_waits_for_the_end_of_the_frame() -> io::Result<()> {
        let ((_client, server), data) = (tokio::io::duplex(1_000), frame(DATA, 0, 7, b"abc"));
        let mut server = OpenResponses::new(Box::new(server), NeedsTrailers::default());
        for (part, is_whole) in [(&data[..10], false), (&data[10..], true)] {
            server.write_all(part).await?;
            assert_eq!(futures::poll!(Box::pin(server.progress().between_frames())).is_ready(), is_whole);
        }
        Ok(())
    }

    #[tokio::test]
    async fn only_open_streams_of_the_c_core_get_trailers_and_only_between_frames() -> io::Result<()> {
        let (python, data) = ("grpc-python/1.70.0 grpc-c/45.0.0 (linux; chttp2)", frame(DATA, 0, 7, b"abc"));
        assert_eq!(ending(python, &data).await?, frame(HEADERS, END_STREAM | END_HEADERS, 7, STATUS));
        assert!(ending(python, &data[..10]).await?.is_empty());
        assert!(ending("grpc-go/1.70.0", &data).await?.is_empty());
        Ok(())
    }
}
