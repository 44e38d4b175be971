//! What one attempt of a call sends: usually just a [`Method`].
//!
//! Requests and answers are boxed here, so that tonic's call and the retries around it are compiled once for all methods.

use std::any::Any;
use std::pin::Pin;

use ticketrail_proto::methods::{AnyCodec, AnyMessage, BoxedMessage, Method};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

use crate::channel::Channel;

/// The largest request and reply; the server has the same limit.
pub(crate) const MESSAGE_BYTES: usize = 16 << 20;
/// The most bytes of items in a request that the client merges. Proxies tend to refuse more than 1 MiB.
pub(crate) const MERGED_BYTES: usize = 256 << 10;

/// A client of a generated gRPC service over `channel`, with the server's limits. It is for streams.
macro_rules! service {
    ($client:ident, $channel:expr) => {
        $client::new($channel)
            .max_decoding_message_size($crate::method::MESSAGE_BYTES)
            .max_encoding_message_size($crate::method::MESSAGE_BYTES)
    };
}
pub(crate) use service;

/// The request of any method.
pub(crate) type AnyRequest = Request<BoxedMessage>;
/// A request on its way.
pub(crate) type Sending<'a> = Pin<Box<dyn Future<Output = Result<Response<AnyAnswer>, Status>> + Send + 'a>>;

/// The answer to any request, or what was read from it.
pub(crate) struct AnyAnswer(Box<dyn Any + Send>);

impl AnyAnswer {
    pub(crate) fn new(answer: impl Any + Send) -> Self {
        Self(Box::new(answer))
    }

    /// The types of the [`Sender`] say what it is.
    pub(crate) fn unbox<T: Any>(self) -> T {
        *self.0.downcast().expect("an answer of the sender's type")
    }
}

/// Sends a `Req` once, and gets a `Resp`. It is a [`Method`], or a function that does more around its call.
pub(crate) trait Sender<Req, Resp>: Send + Sync {
    /// `request` holds a `Req`, and the answer a `Resp`.
    fn send(&self, channel: Channel, request: AnyRequest) -> Sending<'_>;
}

impl<Req, Resp> Sender<Req, Resp> for Method<Req, Resp> {
    fn send(&self, channel: Channel, request: AnyRequest) -> Sending<'_> {
        any_unary(self.path, self.codec, channel, request)
    }
}

impl<Req: AnyMessage, Resp: Any + Send, F, Fut> Sender<Req, Resp> for F
where
    F: Fn(Channel, Request<Req>) -> Fut + Send + Sync,
    Fut: Future<Output = Result<Response<Resp>, Status>> + Send,
{
    fn send(&self, channel: Channel, request: AnyRequest) -> Sending<'_> {
        Box::pin(async move {
            let response = self(channel, request.map(BoxedMessage::unbox)).await?;
            Ok(response.map(AnyAnswer::new))
        })
    }
}

/// Calls `method` once.
pub(crate) async fn unary<Req: AnyMessage, Resp: Any>(
    method: Method<Req, Resp>,
    channel: Channel,
    request: Request<Req>,
) -> Result<Response<Resp>, Status> {
    Ok(method.send(channel, request.map(BoxedMessage::new)).await?.map(AnyAnswer::unbox))
}

fn any_unary(path: &'static str, codec: AnyCodec, channel: Channel, request: AnyRequest) -> Sending<'static> {
    Box::pin(async move {
        let mut grpc = service!(Grpc, channel);
        // In the words of tonic's stubs, which streams use.
        grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
        let response = grpc.unary(request, PathAndQuery::from_static(path), codec).await?;
        Ok(response.map(|message| AnyAnswer(message.into_any())))
    })
}
