//! Holds an answer until its client has read it.
//!
//! The services find room for an answer in protobuf. In JSON it can be six times as large, and it may be too late to refuse it. So an
//! answer that has grown much waits in compressed form.

use std::io::{self, Cursor, Read as _};

use axum::body::Body;
use bytes::Bytes;
use flate2::bufread::GzDecoder;
use futures::stream;
use ticketrail_api::Share;

use super::coding;

/// About what the HTTP library takes of a body before the client reads any. Compression saves nothing of that.
const BUFFERED_BYTES: usize = 512 << 10;
/// So many bytes are decompressed at a time.
const PIECE_BYTES: u64 = 32 << 10;

/// The body with an `answer` that had `protobuf_bytes` before it was translated. It counts for `share`.
pub(super) fn body(share: Share, answer: Bytes, protobuf_bytes: usize) -> Body {
    // Base64 adds a third.
    let has_grown = answer.len() > protobuf_bytes / 2 * 3 + BUFFERED_BYTES;
    let Some(packed) = has_grown.then(|| coding::gzip(&answer)).flatten() else { return share.unsent(answer).into() };
    let mut plain = GzDecoder::new(Cursor::new(share.unsent(packed.into())));
    let mut next = move || -> io::Result<Option<Bytes>> {
        let mut piece = Vec::new();
        plain.by_ref().take(PIECE_BYTES).read_to_end(&mut piece)?;
        Ok((!piece.is_empty()).then(|| share.unsent(piece.into())))
    };
    Body::from_stream(stream::iter(std::iter::from_fn(move || next().transpose())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_answer_that_has_grown_takes_no_more_room_than_before_and_arrives_whole() {
        let (share, answer) = (Share::default(), Bytes::from(r"\u0001".repeat(200_000)));
        for (protobuf_bytes, held) in [(200_000, 1..=200_000), (900_000, 1_200_000..=1_200_000)] {
            let body = body(share.clone(), answer.clone(), protobuf_bytes);
            assert!(held.contains(&share.bytes()), "{}", share.bytes());
            assert!(axum::body::to_bytes(body, usize::MAX).await.expect("a body") == answer);
            assert_eq!(share.bytes(), 0);
        }
    }
}
