//! Leases in answers that are on their way. If a client disconnects, the leases that were not sent to it are released.
//!
//! The node releases the leases of a call that is dropped. But a call can be over before its answer is sent: the client
//! may disconnect just then, or while the answer waits for room in the client's flow-control window. So the leases stay
//! with the body of the answer. They count as sent when the transport asks for the data that follows them. The leases are those of
//! messages, or that of a singleton.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use ticketrail_core::reply::SingletonLease;
use ticketrail_node::Handle;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Response, Status};

use crate::stream::Outgoing;

/// The transport gets this many bytes at a time, one HTTP/2 frame. It asks for the next piece when it has had room for
/// the last one.
const PIECE: usize = 16 << 10;

/// With a request id or in another protocol, a reply that is cut off counts as a failure once its message has had so many deliveries
/// without one. The message may be too large for the client or its proxy, and must become a dead letter in the end.
pub(crate) const FREE_CUTS: u32 = 3;

/// In the extensions of a request: its answer is sent on in another protocol. [`OnTheWay`] then stays in those of the response.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Translated;

/// The leases in an answer that is on its way. When the last clone is dropped, the leases that were not sent are released.
#[derive(Clone)]
#[non_exhaustive]
pub struct OnTheWay(Arc<Leases>);

impl fmt::Debug for OnTheWay {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("OnTheWay").finish_non_exhaustive()
    }
}

struct Leases {
    handle: Handle,
    unsent: Mutex<Unsent>,
}

#[derive(Default)]
struct Unsent {
    /// Those of messages.
    tokens: Vec<Bytes>,
    /// Whether the request can be repeated.
    is_repeatable: bool,
    /// Whether the transport has the last piece.
    may_have_arrived: bool,
    singleton: Option<SingletonLease>,
}

impl OnTheWay {
    /// An empty list.
    pub(crate) fn new(handle: Handle) -> Self {
        Self(Arc::new(Leases { handle, unsent: Mutex::default() }))
    }

    /// Adds the leases of the next message.
    pub(crate) fn add(&self, tokens: impl IntoIterator<Item = Bytes>) {
        // A message that was acked as it was received has no lease, and its token is empty.
        self.0.lock().tokens.extend(tokens.into_iter().filter(|token| !token.is_empty()));
    }

    /// Notes that the request has an id, with which a repeat gets the same leases.
    pub(crate) fn expect_repeat(&self) {
        self.0.lock().is_repeatable = true;
    }

    /// Notes that the client may have all that were added.
    pub fn mark_sent(&self) {
        *self.0.lock() = Unsent::default();
    }

    /// Adds the lease of a singleton.
    pub(crate) fn add_singleton(&self, lease: SingletonLease) {
        self.0.lock().singleton = Some(lease);
    }

    /// Ends a frame after each of the `responses` that has leases. tonic would join all that are ready, and a client could get the
    /// first one whole while their frame counts as unsent.
    pub(crate) fn one_per_frame<T: 'static>(&self, mut responses: Outgoing<T>) -> Outgoing<T> {
        let (leases, mut ends_frame) = (self.clone(), false);
        Box::pin(futures::stream::poll_fn(move |context| {
            if std::mem::take(&mut ends_frame) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let next = ready!(responses.as_mut().poll_next(context));
            ends_frame = !leases.0.lock().tokens.is_empty();
            Poll::Ready(next)
        }))
    }

    /// Attaches the leases to their response.
    pub(crate) fn leave_with<T>(self, mut response: Response<T>) -> Response<T> {
        response.extensions_mut().insert(self);
        response
    }
}

impl Leases {
    fn lock(&self) -> std::sync::MutexGuard<'_, Unsent> {
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Leases {
    fn drop(&mut self) {
        let Unsent { tokens, is_repeatable, may_have_arrived, singleton } = std::mem::take(&mut *self.lock());
        match (is_repeatable, may_have_arrived) {
            (true, true) => {}
            (true, false) => self.handle.keep_for_repeat(tokens),
            (false, true) => self.handle.give_back(tokens),
            (false, false) => self.handle.give_back_unseen(tokens),
        }
        if let Some(lease) = singleton {
            self.handle.give_back_singleton(lease);
        }
    }
}

/// Wraps the body of a response, so that it keeps its leases until they are sent.
pub(crate) fn keep(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<OnTheWay>() {
        Some(leases) => response.map(|body| Body::new(Sending { body, rest: Bytes::new(), has_left: false, leases })),
        None => response,
    }
}

/// The body of an answer with leases.
struct Sending {
    body: Body,
    /// The unsent rest of the last frame from `body`.
    rest: Bytes,
    /// Whether that frame had data. If so, it contains the leases that were added before it.
    has_left: bool,
    leases: OnTheWay,
}

impl http_body::Body for Sending {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.rest.is_empty() {
            if std::mem::take(&mut self.has_left) {
                self.leases.mark_sent();
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => (self.rest, self.has_left) = (data, true),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                other => return Poll::Ready(other),
            }
        }
        let piece = self.rest.len().min(PIECE);
        if piece == self.rest.len() {
            self.leases.0.lock().may_have_arrived = true;
        }
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::default()
    }
}
