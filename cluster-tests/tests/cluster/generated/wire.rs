//! Calls with requests and replies as bytes.

use bytes::{Buf as _, BufMut as _};
use futures::StreamExt as _;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::request::Method;

/// Leaves messages as they are.
#[derive(Debug, Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let mut message = vec![0; buffer.remaining()];
        buffer.copy_to_slice(&mut message);
        Ok(Some(message))
    }
}

/// Calls a method, and returns its first reply; empty where a stream ends without one.
pub(crate) async fn call(channel: Channel, method: &Method, requests: Vec<Vec<u8>>) -> Result<Vec<u8>, Status> {
    let path = PathAndQuery::try_from(method.path.as_str()).map_err(|error| Status::cancelled(error.to_string()))?;
    let mut grpc = Grpc::new(channel).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let requests = Request::new(futures::stream::iter(requests));
    let mut replies = grpc.streaming(requests, path, Raw).await?.into_inner();
    replies.next().await.unwrap_or(Ok(Vec::new()))
}
