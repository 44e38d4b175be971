//! Ends a stream when its token expires.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use ticketrail_oidc::Invalid;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;

use crate::status::Refusal;

/// A stream ends this much before its token. A client then opens another one with its next token, whereas a request that is refused on
/// an open stream fails for good.
const MARGIN: Duration = Duration::from_secs(2);

/// The timer of a stream whose token has this lifetime.
pub(super) fn timer(lifetime: Duration) -> Sleep {
    sleep(lifetime.saturating_sub(MARGIN))
}

/// A body that ends with `UNAUTHENTICATED` when a timer fires.
pub(super) struct Expiring {
    /// `None`: it has ended.
    inner: Option<Body>,
    expiry: Pin<Box<Sleep>>,
    end: fn(Status) -> Result<Frame<Bytes>, Status>,
}

impl Expiring {
    /// A stream of requests. Its service answers those that it has read, and then ends the call. So the error is true of each request
    /// that is left without an answer: nothing has happened.
    pub(super) fn requests(inner: Body, expiry: Sleep) -> Body {
        Body::new(Self { inner: Some(inner), expiry: Box::pin(expiry), end: Err })
    }

    /// A stream of answers to a single request.
    pub(super) fn answers(inner: Body, expiry: Sleep) -> Body {
        let end = |status: Status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        };
        // A refusal has no body, and its status must stay in the only frame of headers.
        if inner.is_end_stream() {
            return inner;
        }
        Body::new(Self { inner: Some(inner), expiry: Box::pin(expiry), end })
    }
}

impl HttpBody for Expiring {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let Some(inner) = &mut this.inner else { return Poll::Ready(None) };
        if this.expiry.as_mut().poll(context).is_ready() {
            this.inner = None;
            return Poll::Ready(Some((this.end)(Refusal::unauthenticated(Invalid::Expired.to_string()).into())));
        }
        Pin::new(inner).poll_frame(context)
    }
}
