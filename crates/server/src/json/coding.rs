//! Compressed requests and answers: `content-encoding` and `accept-encoding`.

use std::io::{Read, Write as _};

use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use flate2::write::GzEncoder;
use tonic::Code;

use super::error::Failure;

/// The codings that a request may have.
const ACCEPTED: &str = "gzip, deflate";
/// A smaller answer is not worth compressing, in bytes.
const WORTHWHILE: usize = 1 << 10;

/// How a request is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coding {
    Identity,
    Gzip,
    Deflate,
}

/// The items of a header that is a list. It may come in several lines.
fn items(headers: &HeaderMap, name: header::HeaderName) -> Vec<String> {
    let lines = headers.get_all(name).into_iter().map(|line| String::from_utf8_lossy(line.as_bytes()).to_lowercase());
    let list = lines.collect::<Vec<_>>().join(",");
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

impl Coding {
    /// The coding that the headers of a request name.
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Failure> {
        let mut named = items(headers, header::CONTENT_ENCODING);
        named.retain(|name| name != "identity");
        match named.join(", ").as_str() {
            "" => Ok(Coding::Identity),
            "gzip" | "x-gzip" => Ok(Coding::Gzip),
            "deflate" => Ok(Coding::Deflate),
            other => {
                let text = format!("expected one of the content-encodings {ACCEPTED} and identity, but got {other:?}");
                let failure = Failure::new(Code::Unimplemented, text).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE);
                Err(failure.with_header(header::ACCEPT_ENCODING, ACCEPTED))
            }
        }
    }

    /// Decompresses a body. `None`: it has more than `most` bytes then, and was not read to its end.
    pub(super) fn unpack(self, body: &Bytes, most: usize) -> Result<Option<Bytes>, Failure> {
        let (name, reader): (_, Box<dyn Read>) = match self {
            // Connect's clients send a message without fields as no bytes, whatever the header says.
            Coding::Gzip if !body.is_empty() => ("gzip", Box::new(MultiGzDecoder::new(&body[..]))),
            Coding::Deflate if !body.is_empty() => ("deflate", Box::new(ZlibDecoder::new(&body[..]))),
            Coding::Identity | Coding::Gzip | Coding::Deflate => return Ok((body.len() <= most).then(|| body.clone())),
        };
        let mut plain = Vec::new();
        reader.take(most as u64 + 1).read_to_end(&mut plain).map_err(|_| {
            let text = format!(
                "expected a request compressed with {name}, as its content-encoding says, but it is not, or it is damaged or truncated"
            );
            Failure::new(Code::InvalidArgument, text)
        })?;
        Ok((plain.len() <= most).then(|| plain.into()))
    }

    /// Whether the answer to a request with this coding is compressed. Most clients accept that by default. But as with gRPC, only a
    /// client that compresses its own requests needs it.
    pub(super) fn wants_gzip(self, headers: &HeaderMap) -> bool {
        let accepts = |item: &String| {
            let (name, weight) = item.split_once(';').unwrap_or((item, ""));
            let is_refused = weight.trim().strip_prefix("q=").is_some_and(|weight| weight.parse() == Ok(0.0_f32));
            name.trim() == "gzip" && !is_refused
        };
        self != Coding::Identity && items(headers, header::ACCEPT_ENCODING).iter().any(accepts)
    }
}

/// An answer in gzip. `None`: it is too small for that.
pub(super) fn gzip(answer: &[u8]) -> Option<Vec<u8>> {
    if answer.len() < WORTHWHILE {
        return None;
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    // Writing to memory cannot fail.
    encoder.write_all(answer).and_then(|()| encoder.finish()).ok()
}
