//! Counts the messages of a response as they are written to the connection.
//!
//! hyper takes a body's data before the client has room for it. But h2 advances a buffer only as it writes, so the buffer counts.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use http_body::{Frame, SizeHint};
use ticketrail_api::Written;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::framing::Framing;

/// The most bytes in a frame of events. Python accepts frames of megabytes, and on a slow link a ping would time out behind one.
const FRAME_BYTES: usize = 16 << 10;

/// Counts the messages of a response that has [`Written`].
pub(super) fn count(mut response: http::Response<Body>) -> http::Response<CountingBody> {
    let written = response.extensions_mut().remove();
    response.map(|body| CountingBody { body, rest: Bytes::new(), framing: Framing::messages(), written })
}

pub(super) struct CountingBody {
    body: Body,
    /// What is left of its last data.
    rest: Bytes,
    framing: Framing<5>,
    written: Option<Written>,
}

impl CountingBody {
    fn chunk(&mut self, mut bytes: Bytes) -> Chunk {
        let mut ends = VecDeque::new();
        if self.written.is_some() {
            self.rest = bytes.split_off(bytes.len().min(FRAME_BYTES));
            self.framing.pass(&bytes, |_, behind| ends.push_back(behind));
        }
        Chunk { bytes, ends, written: self.written.clone() }
    }
}

impl http_body::Body for CountingBody {
    type Data = Chunk;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, Status>>> {
        let frame = match std::mem::take(&mut self.rest) {
            rest if rest.is_empty() => Pin::new(&mut self.body).poll_frame(context),
            rest => Poll::Ready(Some(Ok(Frame::data(rest)))),
        };
        frame.map_ok(|frame| frame.map_data(|bytes| self.chunk(bytes)))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(super) struct Chunk {
    bytes: Bytes,
    /// For each message that ends in `bytes`, how many of them lie behind it.
    ends: VecDeque<usize>,
    written: Option<Written>,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(written) = &self.written {
            let ended = self.ends.partition_point(|behind| *behind >= self.bytes.len());
            self.ends.drain(..ended);
            written.add(ended);
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body::Body as _;

    use super::*;

    #[tokio::test]
    async fn a_large_event_goes_in_small_frames_and_ends_in_the_last() {
        let event = [&[0, 0, 0, 0x90, 0][..], &[7; 0x9000]].concat();
        let mut response = http::Response::new(Body::new(axum::body::Body::from(event)));
        response.extensions_mut().insert(Written::default());
        let (mut body, mut frames) = (count(response).into_body(), Vec::new());
        while !body.is_end_stream() {
            let frame = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
            frames
                .extend(frame.and_then(|frame| frame.ok()?.into_data().ok()).map(|it| (it.remaining(), it.ends.len())));
        }
        assert_eq!(frames, [(FRAME_BYTES, 0), (FRAME_BYTES, 0), (0x1005, 1)]);
    }
}
