//! Tells whether an attempt's request has left the client.
//!
//! tonic reports a timeout while it connects in the same way as one while it waits for the answer. But only a connection reads the
//! body of a request, and no server acts on a request without its body.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Sent,
    Withdrawn,
}

/// The fate of one attempt's request. The connection or the caller decides it, whichever is first.
#[derive(Debug, Clone, Default)]
pub(crate) struct Departure(Arc<OnceLock<Fate>>);

impl Departure {
    /// Makes sure that the request is never sent. Returns false if it is too late for that.
    pub(crate) fn withdraw(&self) -> bool {
        self.decide(Fate::Withdrawn)
    }

    /// `body`, which counts as sent once it is read.
    pub(crate) fn guard(self, body: Body) -> Body {
        Body::new(Guarded { body, departure: self })
    }

    fn decide(&self, fate: Fate) -> bool {
        *self.0.get_or_init(|| fate) == fate
    }
}

struct Guarded {
    body: Body,
    departure: Departure,
}

impl http_body::Body for Guarded {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if !self.departure.decide(Fate::Sent) {
            return Poll::Ready(Some(Err(Status::cancelled("the request was withdrawn"))));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body::Body as _;

    use super::*;

    async fn read(mut body: Body) -> Option<Bytes> {
        std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await?.ok()?.into_data().ok()
    }

    #[tokio::test]
    async fn a_request_is_either_sent_or_withdrawn() {
        let order = |departure: &Departure| departure.clone().guard(Body::new("order".to_owned()));
        let early = Departure::default();
        let waiting = order(&early);
        assert!(early.withdraw());
        assert_eq!(read(waiting).await, None);

        let late = Departure::default();
        assert_eq!(read(order(&late)).await, Some("order".into()));
        assert!(!late.withdraw());
    }
}
