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

/// Counts the messages of a response that has [`Written`].
pub(super) fn count(mut response: http::Response<Body>) -> http::Response<CountingBody> {
    let written = response.extensions_mut().remove();
    response.map(|body| CountingBody { body, framing: Framing::messages(), written })
}

pub(super) struct CountingBody {
    body: Body,
    framing: Framing<5>,
    written: Option<Written>,
}

impl CountingBody {
    fn chunk(&mut self, bytes: Bytes) -> Chunk {
        let mut ends = VecDeque::new();
        if self.written.is_some() {
            self.framing.pass(&bytes, |_, behind| ends.push_back(behind));
        }
        Chunk { bytes, ends, written: self.written.clone() }
    }
}

impl http_body::Body for CountingBody {
    type Data = Chunk;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Chunk>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context).map_ok(|frame| frame.map_data(|bytes| self.chunk(bytes)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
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
