//! Counts the bytes of an answer until they are sent.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use super::{Outbox, Share};

/// An answer whose bytes count until they are sent.
struct Counted {
    /// A frame that was taken from `inner` already.
    first: Option<Result<Frame<Bytes>, Status>>,
    inner: Body,
    outbox: Outbox,
}

/// For an answer that its service has put into `outbox`.
pub(super) fn by_service(response: http::Response<Body>, outbox: Outbox) -> http::Response<Body> {
    response.map(|inner| Body::new(Counted { first: None, inner, outbox }))
}

/// For the answer to any other read. A large one that does not fit is refused.
pub(super) async fn by_size(mut response: http::Response<Body>, share: &Share) -> http::Response<Body> {
    let first = poll_fn(|context| Pin::new(response.body_mut()).poll_frame(context)).await;
    let bytes = first.iter().flatten().filter_map(Frame::data_ref).map(Bytes::len).sum();
    let outbox = Outbox::default();
    match share.hold_if_small_or_fits(bytes) {
        Ok(held) => outbox.put(held),
        Err(refusal) => return Status::from(refusal).into_http(),
    }
    response.map(|inner| Body::new(Counted { first, inner, outbox }))
}

/// For the answer to a large change.
pub(super) async fn as_results(mut response: http::Response<Body>, share: &Share) -> http::Response<Body> {
    let first = poll_fn(|context| Pin::new(response.body_mut()).poll_frame(context)).await;
    let first = first.map(|frame| frame.map(|frame| frame.map_data(|bytes| share.unsent_results(bytes))));
    response.map(|inner| Body::new(Counted { first, inner, outbox: Outbox::default() }))
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(Pin::new(&mut self.inner).poll_frame(context)),
        };
        // This frame has everything that the service has produced so far.
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(|bytes| self.outbox.sending(bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.first.is_some() { SizeHint::default() } else { self.inner.size_hint() }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use ticketrail_core::limits;
    use tonic::codegen::Service as _;
    use tower::{Layer as _, service_fn};

    use super::*;
    use crate::transport::{Memory, TransportLayer};

    #[tokio::test]
    async fn every_read_counts_and_only_a_large_one_is_refused() {
        let memory = Memory::default();
        let layer = TransportLayer::new(memory.clone(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]).expect("services");
        let share = memory.share(None);
        let call = async |method: &str, bytes: usize| {
            let service =
                service_fn(
                    move |_| async move { Ok::<_, Infallible>(http::Response::new(Body::new("x".repeat(bytes)))) },
                );
            let request = http::Request::post(format!("/ticketrail.v1.{method}")).extension(share.clone());
            let Ok(answer) = layer.layer(service).call(request.body(Body::empty()).expect("a request")).await;
            Status::from_header_map(answer.headers()).map_or(Ok(answer), |status| Err(status.code()))
        };
        let unread = call("SagaService/ListSagas", limits::UNSENT_BYTES).await;
        assert_eq!(memory.unsent_bytes(), limits::UNSENT_BYTES);
        for read in ["SagaService/ListSagas", "TopicService/ReadEvents", "ClusterService/ReadLog"] {
            assert_eq!(call(read, 1 << 20).await.err(), Some(tonic::Code::ResourceExhausted));
            assert!(call(read, 100).await.is_ok());
        }
        assert!(call("QueueService/Enqueue", 1 << 20).await.is_ok());
        drop(unread);
        assert_eq!(memory.unsent_bytes(), 0);
    }
}
