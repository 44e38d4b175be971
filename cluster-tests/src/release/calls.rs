//! Calls any method over gRPC, with requests and answers as JSON. Names are today's: a release sees only the numbers.

use anyhow::Context as _;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::{Value, json};
use ticketrail_poll::DEADLINE;
use ticketrail_proto::FILE_DESCRIPTOR_SET;
use tokio::runtime::{Builder, Runtime};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

/// A connection to a server.
pub struct Caller {
    services: DescriptorPool,
    grpc: Grpc<Channel>,
    runtime: Runtime,
}

impl Caller {
    /// Connects to the server at `url`.
    pub fn connect(url: String) -> anyhow::Result<Self> {
        // Its thread answers the pings of the server between calls.
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let channel = runtime.block_on(Endpoint::from_shared(url)?.timeout(DEADLINE).connect())?;
        Ok(Self { services: DescriptorPool::decode(FILE_DESCRIPTOR_SET)?, grpc: Grpc::new(channel), runtime })
    }

    /// Calls the method with this name, of whichever service. Of a stream, it returns the first answer. A refusal is
    /// `{"error": {"code", "message"}}`, and an answer that today's messages cannot read is `null`.
    pub fn call(&mut self, method: &str, request: &Value) -> anyhow::Result<Value> {
        let services = self.services.services().filter(|service| service.package_name() == "ticketrail.v1");
        let described = services.flat_map(|service| service.methods().collect::<Vec<_>>()).find(|m| m.name() == method);
        let described = described.with_context(|| format!("expected a method {method}"))?;
        let message =
            DynamicMessage::deserialize(described.input(), request).with_context(|| format!("read {request}"))?;
        let path = format!("/{}/{method}", described.parent_service().full_name()).try_into()?;
        let answer = self.runtime.block_on(async {
            self.grpc.ready().await?;
            anyhow::Ok(self.grpc.unary(Request::new(message), path, Dynamic(described.output())).await)
        })?;
        Ok(match answer {
            Ok(answer) => serde_json::to_value(answer.into_inner())?,
            Err(status) => json!({"error": {"code": i32::from(status.code()), "message": status.message()}}),
        })
    }
}

/// Writes any message, and reads those of one type.
#[derive(Clone)]
struct Dynamic(MessageDescriptor);

impl Codec for Dynamic {
    type Encode = DynamicMessage;
    type Decode = Option<DynamicMessage>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for Dynamic {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Dynamic {
    type Item = Option<DynamicMessage>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        let bytes = bytes::Buf::copy_to_bytes(buffer, bytes::Buf::remaining(buffer));
        Ok(Some(DynamicMessage::decode(self.0.clone(), bytes).ok()))
    }
}
