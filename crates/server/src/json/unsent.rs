//! Holds an answer until its client has read it.
//!
//! The services find room for an answer in protobuf. In JSON it can be six times as large, and it may be too late to refuse it. So an
//! answer that has grown much waits in compressed form.

use std::io::{self, Cursor, Read as _};

use axum::body::Body;
use bytes::Bytes;
use flate2::bufread::GzDecoder;
use futures::stream;
use ticketrail_api::{OnTheWay, Share};

use super::coding;

/// About what the HTTP library takes of a body before the client reads any. Compression saves nothing of that.
const BUFFERED_BYTES: usize = 512 << 10;
/// The HTTP library gets so many bytes at a time.
const PIECE_BYTES: usize = 32 << 10;

/// What the HTTP library has not taken of an answer.
enum Rest {
    Plain(Bytes),
    Packed(Box<GzDecoder<Cursor<Bytes>>>, Share),
}

impl Rest {
    fn take(&mut self, bytes: usize) -> io::Result<Bytes> {
        match self {
            Self::Plain(rest) => Ok(rest.split_to(bytes)),
            Self::Packed(rest, share) => {
                let mut piece = vec![0; bytes];
                rest.read_exact(&mut piece)?;
                Ok(share.unsent(piece.into()))
            }
        }
    }
}

/// The body with an `answer` that had `protobuf_bytes` before it was translated. It counts for `share`. If it is dropped before its last
/// piece, its `leases` are released.
pub(super) fn body(share: Share, answer: Bytes, protobuf_bytes: usize, leases: Option<OnTheWay>) -> Body {
    let bytes = answer.len();
    // Base64 adds a third.
    let has_grown = bytes > protobuf_bytes / 2 * 3 + BUFFERED_BYTES;
    let mut rest = match has_grown.then(|| coding::gzip(&answer)).flatten() {
        Some(packed) => Rest::Packed(Box::new(GzDecoder::new(Cursor::new(share.unsent(packed.into())))), share),
        None => Rest::Plain(share.unsent(answer)),
    };
    Body::from_stream(stream::iter((0..bytes).step_by(PIECE_BYTES).map(move |taken| {
        let left = bytes - taken;
        // The library knows the length, so it asks for nothing after the last piece.
        if let Some(leases) = leases.as_ref().filter(|_| left <= PIECE_BYTES) {
            leases.mark_sent();
        }
        rest.take(left.min(PIECE_BYTES))
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_that_has_grown_takes_no_more_room_than_before_and_arrives_whole() {
        let (share, answer) = (Share::default(), Bytes::from(r"\u0001".repeat(200_000)));
        for (protobuf_bytes, held) in [(200_000, 1..=200_000), (900_000, 1_200_000..=1_200_000)] {
            let body = body(share.clone(), answer.clone(), protobuf_bytes, None);
            assert!(held.contains(&share.bytes()), "{}", share.bytes());
            assert!(axum::body::to_bytes(body, usize::MAX).await.expect("a body") == answer);
            assert_eq!(share.bytes(), 0);
        }
    }
}
