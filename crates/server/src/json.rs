//! Every unary call as JSON over HTTP, such as `POST /ticketrail.v1.QueueService/Enqueue`, in the form that the [Connect protocol]
//! defines. So `curl` works, and Connect's clients do.
//!
//! There is no table of calls here: a request is translated by the descriptions that gRPC reflection has, goes through the same services
//! as a gRPC call, and its answer is translated back. Connect's client for Node sends protobuf unless it is told otherwise: that goes
//! through as it is.
//!
//! [Connect protocol]: https://connectrpc.com/docs/protocol/#unary-request

mod bytes_as_text;
mod error;
mod hints;
mod openapi;
mod places;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::{BufMut as _, Bytes, BytesMut};
use futures::stream;
use http_body::Body as _;
use parking_lot::Mutex;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions};
use serde_json::Value;
use ticketrail_api::{Access, MESSAGE_BYTES};
use ticketrail_proto::{FILE_DESCRIPTOR_SET, metadata};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codegen::{Service as _, http};
use tonic::{Code, Status};
use tower::util::BoxCloneService;

use self::error::Failure;
use self::places::Places;
use crate::connections::Whence;
use crate::metrics::calls::Calls;
use crate::traces;

/// The services behind this, as gRPC calls them.
pub(crate) type Grpc = BoxCloneService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The package whose calls are served.
const PACKAGE: &str = "ticketrail.v1.";
/// The content type of requests and answers in JSON, and of all errors.
const JSON: &str = "application/json";
/// The content type of requests and answers in protobuf.
const PROTO: &str = "application/proto";
/// The query that asks for bodies as text: `POST /ticketrail.v1.QueueService/Enqueue?text`.
const TEXT: &str = "text";
/// Requests up to this size, in bytes, are read at any time.
const SMALL: usize = 64 << 10;
/// How many larger ones are read at one time. Each may take up [`MESSAGE_BYTES`].
const LARGE_AT_ONCE: usize = 4;
/// The most values in a request. Each takes up to a kilobyte once it is read, though it may be sent in two bytes.
const VALUES: usize = 100_000;
/// JSON up to this size, in bytes, is translated at once. More would keep other calls waiting.
const QUICK: usize = 8 << 10;
/// How many larger requests are translated at one time, each in a thread of its own.
const TRANSLATED_AT_ONCE: usize = 2;
/// How long a client may take to send its request.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Translates calls. It answers `UNAVAILABLE` before the services are there, and after they have stopped.
pub(crate) struct Json {
    pool: DescriptorPool,
    grpc: Mutex<Option<Grpc>>,
    /// Calls at one time. The other half of the port's connections is for probes.
    calls: Places,
    large: Semaphore,
    translated: Semaphore,
    access: Option<Access>,
    /// Counts the calls of unknown callers, which do not reach the services.
    counted: Arc<Calls>,
    /// The description of all calls, once it was asked for.
    openapi: OnceLock<Bytes>,
}

impl Json {
    /// `calls` may be in progress at one time. With `access`, requests of strangers are not translated.
    pub(crate) fn new(
        calls: usize,
        access: Option<Access>,
        counted: Arc<Calls>,
    ) -> Result<Self, prost_reflect::DescriptorError> {
        let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET)?;
        Ok(Self {
            pool,
            grpc: Mutex::default(),
            calls: Places::new(calls),
            large: Semaphore::new(LARGE_AT_ONCE),
            translated: Semaphore::new(TRANSLATED_AT_ONCE),
            access,
            counted,
            openapi: OnceLock::new(),
        })
    }

    /// From now on, calls go to these services. `None`: they have stopped.
    pub(crate) fn serve(&self, grpc: Option<Grpc>) {
        *self.grpc.lock() = grpc;
    }

    /// The description of all calls.
    pub(crate) fn openapi(&self) -> Response {
        let document = self.openapi.get_or_init(|| openapi::document(&self.pool, PACKAGE).to_string().into());
        ([(header::CONTENT_TYPE, JSON)], document.clone()).into_response()
    }

    /// The method that a path names.
    pub(crate) fn method(&self, path: &str) -> Option<MethodDescriptor> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        let service = self.pool.get_service_by_name(service).filter(|_| service.starts_with(PACKAGE))?;
        service.methods().find(|known| known.name() == method)
    }

    /// The answer for a path that names no method. `None`: it looks like no call at all.
    pub(crate) fn no_method(&self, path: &str) -> Option<Response> {
        let text = format!("expected a call that exists, but got {path}; try {}", hints::calls_like(&self.pool, path)?);
        Some(Failure::new(Code::Unimplemented, text).with_status(StatusCode::NOT_FOUND).into_response())
    }

    /// Carries out a call.
    pub(crate) async fn call(&self, method: &MethodDescriptor, request: axum::extract::Request) -> Response {
        match self.carry_out(method, request).await {
            Ok((kind, answer)) => ([(header::CONTENT_TYPE, kind)], answer).into_response(),
            Err(failure) => failure.into_response(),
        }
    }

    /// Returns the content type of the answer, and the answer.
    async fn carry_out(
        &self,
        method: &MethodDescriptor,
        request: axum::extract::Request,
    ) -> Result<(&'static str, Bytes), Failure> {
        let (mut head, body) = request.into_parts();
        let whence = head.extensions.get::<Whence>();
        let caller = match &self.access {
            Some(access) => access.check(&head.headers, whence.and_then(|whence| whence.certificate.as_ref())),
            None => {
                let address = whence.and_then(|whence| whence.tcp.remote_addr());
                Ok(address.map(|address| address.ip().to_string()).unwrap_or_default())
            }
        };
        if let Err(refused) = &caller {
            self.counted.refused(head.uri.path(), refused.code());
        }
        // Before anything is refused: the connection closes after an answer that comes too early, and a client that still sends does
        // not see it.
        let (body, caller) = self.read(&head.headers, body, caller).await?;
        let _call = self.calls.take(caller).ok_or_else(|| {
            let text =
                "expected fewer of your calls at one time on this port; try again, or use gRPC, which has more room";
            Failure::new(Code::ResourceExhausted, text)
        })?;
        if method.is_client_streaming() || method.is_server_streaming() {
            let text = format!("expected a call with one answer, but {} is a stream: it needs gRPC", method.name());
            return Err(Failure::new(Code::Unimplemented, text));
        }
        if head.method != Method::POST {
            let text = format!("expected POST, but got {}", head.method);
            return Err(Failure::new(Code::Unimplemented, text).with_status(StatusCode::METHOD_NOT_ALLOWED));
        }
        let kind = head.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let named = kind.split(';').next().unwrap_or_default().trim();
        // A page of another site cannot send either type without being allowed to.
        let Some(kind) = [JSON, PROTO].into_iter().find(|known| named.eq_ignore_ascii_case(known)) else {
            let text = format!("expected the header content-type: {JSON} (or {PROTO}), but got {kind:?}");
            return Err(Failure::new(Code::InvalidArgument, text).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        };
        if let Some(coding) = head.headers.get(header::CONTENT_ENCODING).filter(|coding| *coding != "identity") {
            let text = format!("expected a request that is not compressed, but it has the content-encoding {coding:?}");
            return Err(Failure::new(Code::Unimplemented, text).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE));
        }
        let is_text = head.uri.query().is_some_and(|query| query.split('&').any(|part| part == TEXT));
        let asked = if kind == PROTO { body } else { self.translate(method, body, is_text).await? };
        let mut frame = BytesMut::with_capacity(5);
        frame.put_u8(0);
        frame.put_u32(u32::try_from(asked.len()).unwrap_or(u32::MAX));
        let framed = stream::iter([frame.freeze(), asked].map(Ok::<_, Infallible>));
        let mut call = http::Request::post(head.uri.path()).header(header::CONTENT_TYPE, "application/grpc");
        if let Some(limit) = time_limit(&head.headers)? {
            call = call.header("grpc-timeout", limit);
        }
        for name in [header::AUTHORIZATION.as_str(), metadata::REASON, traces::PARENT, traces::STATE] {
            if let Some(value) = head.headers.remove(name) {
                call = call.header(name, value);
            }
        }
        let body = Body::new(axum::body::Body::from_stream(framed));
        let mut call = call.body(body).map_err(|error| Failure::new(Code::InvalidArgument, error.to_string()))?;
        // The client's address and its share of the memory.
        *call.extensions_mut() = head.extensions;
        let grpc = self.grpc.lock().clone();
        let mut grpc = grpc.ok_or_else(|| {
            Failure::new(Code::Unavailable, "expected a node that serves, but this one starts or stops")
        })?;
        let Ok(answer) = grpc.call(call).await;
        let answer = unframed(answer).await?;
        Ok((kind, if kind == PROTO { answer } else { to_json(method, &answer, is_text)?.into() }))
    }

    /// Writes a request as protobuf.
    async fn translate(&self, method: &MethodDescriptor, body: Bytes, is_text: bool) -> Result<Bytes, Failure> {
        if body.len() <= QUICK {
            return Ok(to_message(method, &body, is_text)?.encode_to_vec().into());
        }
        let method = method.clone();
        // It is never closed.
        let _turn = self.translated.acquire().await.ok();
        let translated = spawn_blocking(move || to_message(&method, &body, is_text).map(|asked| asked.encode_to_vec()));
        match translated.await {
            Ok(asked) => Ok(asked?.into()),
            Err(_) => Err(Failure::new(Code::Unavailable, "expected a node that serves, but this one stops")),
        }
    }

    /// Reads a request, and returns it with its caller. Only a few large ones are in memory at one time, and none of unknown callers.
    async fn read(
        &self,
        headers: &HeaderMap,
        body: axum::body::Body,
        caller: Result<String, Status>,
    ) -> Result<(Bytes, String), Failure> {
        let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse::<usize>().ok());
        let is_small = length.is_some_and(|length| length <= SMALL);
        if !is_small {
            caller.clone()?;
        }
        // It is never closed.
        let _turn = if is_small { None } else { self.large.acquire().await.ok() };
        let most = if is_small { SMALL } else { MESSAGE_BYTES };
        match timeout(SEND_TIMEOUT, axum::body::to_bytes(body, most)).await {
            Ok(Ok(body)) => Ok((body, caller?)),
            Ok(Err(error)) => {
                let text = format!("expected at most {MESSAGE_BYTES} bytes, but: {error}");
                Err(Failure::new(Code::InvalidArgument, text))
            }
            Err(_) => {
                Err(Failure::new(Code::DeadlineExceeded, format!("expected the request within {SEND_TIMEOUT:?}")))
            }
        }
    }
}

/// The client's `connect-timeout-ms` as gRPC writes it.
fn time_limit(headers: &HeaderMap) -> Result<Option<String>, Failure> {
    let Some(value) = headers.get("connect-timeout-ms") else { return Ok(None) };
    let ms =
        value.to_str().ok().filter(|text| (1..=10).contains(&text.len())).and_then(|text| text.parse::<u64>().ok());
    let ms = ms.ok_or_else(|| {
        Failure::new(Code::InvalidArgument, format!("expected a number in connect-timeout-ms, but got {value:?}"))
    })?;
    // gRPC has 8 digits.
    Ok(Some(if ms < 100_000_000 { format!("{ms}m") } else { format!("{}S", ms / 1_000) }))
}

/// How many values JSON has, about: its commas and opening brackets outside of texts.
fn values(body: &[u8]) -> usize {
    let (mut count, mut in_text, mut is_escaped) = (0, false, false);
    for byte in body {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_text => is_escaped = true,
            b'"' => in_text = !in_text,
            b',' | b'[' | b'{' if !in_text => count += 1,
            _ => {}
        }
    }
    count
}

fn to_message(method: &MethodDescriptor, body: &[u8], is_text: bool) -> Result<DynamicMessage, Failure> {
    let asked = method.input();
    let wrong = |at: &str, names: Option<String>, error: serde_json::Error| {
        let (name, error) = (asked.full_name(), error.to_string());
        let hint = match error.as_str() {
            duration if duration.contains("duration") => "a duration is text such as \"1.5s\"",
            bytes if is_text && bytes.contains("base64") => "with ?text, bytes are one string: put JSON in quotes, too",
            bytes if bytes.contains("base64") => "bytes are in base64, or plain text with ?text at the end of the path",
            _ => names.as_deref().unwrap_or("/openapi.json has all names and types"),
        };
        Failure::new(Code::InvalidArgument, format!("expected {name} as JSON, but{at}: {error}; {hint}"))
    };
    let values = values(body);
    if values > VALUES {
        let text = format!("expected at most {VALUES} values in a request, but got {values}; send several requests");
        return Err(Failure::new(Code::InvalidArgument, text));
    }
    let mut value = match body {
        [] => Value::Object(Default::default()),
        body => serde_json::from_slice(body).map_err(|error| wrong("", None, error))?,
    };
    if is_text {
        bytes_as_text::read(&asked, &mut value);
    }
    let mut track = serde_path_to_error::Track::new();
    let message = DynamicMessage::deserialize(asked.clone(), serde_path_to_error::Deserializer::new(value, &mut track));
    message.map_err(|error| {
        let path = track.path();
        wrong(&format!(" at {path}"), hints::names_at(&asked, &path), error)
    })
}

fn to_json(method: &MethodDescriptor, answer: &[u8], is_text: bool) -> Result<Vec<u8>, Failure> {
    let broken = |error: String| {
        Failure::new(Code::Internal, format!("expected an answer that can be read, but: {error}; this is a bug"))
    };
    let answer = DynamicMessage::decode(method.output(), answer).map_err(|error| broken(error.to_string()))?;
    let mut value = answer
        .serialize_with_options(serde_json::value::Serializer, &SerializeOptions::new())
        .map_err(|error| broken(error.to_string()))?;
    if is_text {
        bytes_as_text::write(&method.output(), &mut value);
    }
    let mut text = serde_json::to_vec(&value).map_err(|error| broken(error.to_string()))?;
    // So that a shell's prompt begins on a line of its own.
    text.push(b'\n');
    Ok(text)
}

/// The message in the answer to a gRPC call.
async fn unframed(answer: http::Response<Body>) -> Result<Bytes, Failure> {
    let (head, mut body) = answer.into_parts();
    let mut bytes = BytesMut::new();
    let mut status = Status::from_header_map(&head.headers);
    while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame.map_err(Failure::from)?.into_data() {
            Ok(data) => bytes.extend_from_slice(&data),
            Err(frame) => status = frame.trailers_ref().and_then(Status::from_header_map).or(status),
        }
    }
    match status {
        // Before the message are a flag for compression, which was not asked for, and its length.
        Some(status) if status.code() == Code::Ok && bytes.len() >= 5 => Ok(bytes.split_off(5).freeze()),
        Some(status) if status.code() != Code::Ok => Err(status.into()),
        Some(_) | None => Err(Failure::new(Code::Internal, "expected an answer, but it was cut off")),
    }
}

#[cfg(test)]
mod tests {
    use super::values;

    #[test]
    fn values_are_counted_outside_of_texts() {
        assert_eq!(values(br#"{"messages":[{},{"body":"a, [b] \" , {c"}]}"#), 5);
        assert_eq!(values(b""), 0);
    }
}
