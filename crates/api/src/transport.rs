//! Limits for the requests and answers of all calls, below the services:
//!
//! - `incoming`: passes each message of a request on once it has arrived completely. So a client that announces a large
//!   message and does not send it takes up only the memory of what it has sent;
//! - `decoded_size`: estimates the memory of a request once it is decoded, so that few bytes cannot take up much;
//! - `expiry`: a stream ends when its token does;
//! - `inflate`: decompresses requests, so that these limits hold for all;
//! - `memory`: limits for each connection: unfinished requests, calls in progress, unread answers, and reads at one time;
//! - `counted`: an answer counts until its bytes are sent;
//! - `buffers`: how those limits follow the node's memory;
//! - `requests`: the requests of streams count for their connection until they are answered;
//! - `spawner`: starts the work of a stream beside the calls of its connection;
//! - this file: a call ends at its client's deadline, and a request that cannot be decoded is refused like any other invalid one.

mod buffers;
mod counted;
mod decoded_size;
mod expiry;
mod incoming;
mod inflate;
mod memory;
mod read_turn;
mod requests;
mod spawner;

use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use prost::Message as _;
use prost_types::FileDescriptorSet;
use ticketrail_node::call::CallError;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tower::Layer;

use crate::access::Authenticated;
use crate::status::Refusal;
use crate::{Access, leases, parse_timeout, status};

pub use self::buffers::Pressure;
use self::decoded_size::{DecodedSize, Types};
use self::expiry::Expiring;
use self::incoming::WholeMessages;
use self::inflate::{Inflated, Inflater};
pub(crate) use self::memory::{Held, Outbox, Receiving};
pub use self::memory::{Memory, Partial, Share};
pub(crate) use self::read_turn::ReadTurn;
pub(crate) use self::requests::{InProgress, Requests, memory_with};
pub use self::spawner::Spawner;

/// The methods that need special treatment, by path.
#[derive(Debug, Default)]
struct Methods {
    /// Methods with a stream of requests.
    streaming: BTreeSet<String>,
    /// Those among them whose first request may come late.
    patient: BTreeSet<String>,
    /// Methods with one request and a stream of answers.
    watching: BTreeSet<String>,
    /// Methods whose request can ask for a long poll.
    waiting: BTreeSet<String>,
    /// Methods that only read. They may take long, so each connection runs a limited number at one time.
    reading: BTreeSet<String>,
    /// The type of each method's request.
    requests: HashMap<String, usize>,
    types: Arc<Types>,
}

/// The names of methods that only read begin with one of these.
const READS: [&str; 7] = ["Count", "Find", "Get", "List", "Peek", "Preview", "Read"];

/// The fields of a request that ask for a long poll.
const WAITS: [&str; 2] = ["wait", "WaitTimeSeconds"];

/// KubeMQ's SDKs open their streams before they have anything to ask, and some never open a second one.
const PATIENT: &str = "kubemq";

/// The most bytes in the headers of a call, beside its token.
const HEADER_BYTES: usize = 16 << 10;

/// Adds [`Transport`] to all services of a server.
#[derive(Debug, Clone)]
pub struct TransportLayer {
    memory: Memory,
    methods: Arc<Methods>,
    inflater: Arc<Inflater>,
    access: Option<Access>,
}

impl TransportLayer {
    /// For the services in `descriptors` (encoded `FileDescriptorSet`s).
    pub fn new(memory: Memory, descriptors: &[&[u8]]) -> Result<Self, prost::DecodeError> {
        let mut methods = Methods::default();
        let files: Vec<_> =
            descriptors.iter().map(|encoded| FileDescriptorSet::decode(*encoded)).collect::<Result<_, _>>()?;
        let (types, numbers) = Types::new(&files);
        methods.types = Arc::new(types);
        for file in files {
            for file in &file.file {
                for service in &file.service {
                    for method in &service.method {
                        let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                        let request = numbers.get(method.input_type()).map(|number| (path.clone(), *number));
                        methods.requests.extend(request);
                        let name = method.input_type().rsplit('.').next();
                        let request = file.message_type.iter().find(|message| Some(message.name()) == name);
                        if request
                            .is_some_and(|request| request.field.iter().any(|field| WAITS.contains(&field.name())))
                        {
                            methods.waiting.insert(path.clone());
                        }
                        if method.server_streaming() && !method.client_streaming() {
                            methods.watching.insert(path.clone());
                        }
                        if method.client_streaming() {
                            if file.package() == PATIENT {
                                methods.patient.insert(path.clone());
                            }
                            methods.streaming.insert(path);
                        } else if READS.iter().any(|reads| method.name().starts_with(reads)) {
                            methods.reading.insert(path);
                        }
                    }
                }
            }
        }
        Ok(Self { memory, methods: Arc::new(methods), inflater: Arc::default(), access: None })
    }

    /// With `access`, a call that proves an identity counts for it, and not for its address.
    pub fn with_access(self, access: Option<Access>) -> Self {
        Self { access, ..self }
    }
}

impl<S> Layer<S> for TransportLayer {
    type Service = Transport<S>;

    fn layer(&self, inner: S) -> Transport<S> {
        Transport { inner, layer: self.clone() }
    }
}

/// A service with these limits. It takes the [`Share`] of the caller's connection from the request's extensions. A call
/// without one gets a share of its own.
#[derive(Debug, Clone)]
pub struct Transport<S> {
    inner: S,
    layer: TransportLayer,
}

impl<S> Service<http::Request<Body>> for Transport<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let mut share = request.extensions_mut().remove::<Share>().unwrap_or_else(|| self.layer.memory.share(None));
        let access = self.layer.access.as_ref();
        let caller = access.and_then(|access| access.caller(request.headers(), request.extensions().get()));
        let caller = caller.map(|caller| caller.calling(request.uri().path()));
        // A stranger counts for its address, until its service refuses it.
        if let Some(identity) = caller.as_ref().and_then(Authenticated::identity) {
            share = share.for_identity(&identity.name);
        }
        request.extensions_mut().insert(share.clone());
        // Clients accept compressed answers by default. But only a client that compresses its own requests needs them.
        if !request.headers().contains_key("grpc-encoding") {
            request.headers_mut().remove("grpc-accept-encoding");
        }
        let Methods { streaming, patient, watching, waiting, reading, requests, types } = &*self.layer.methods;
        let path = request.uri().path();
        if !requests.contains_key(path) {
            let text = "expected a method that this version of the server has: compare its name with the .proto files";
            return Box::pin(async move { Ok(Status::unimplemented(text).into_http()) });
        }
        let (streams, reads, is_patient) = (streaming.contains(path), reading.contains(path), patient.contains(path));
        let (watches, may_wait) = (watching.contains(path), waiting.contains(path));
        let size = || requests.get(path).map(|number| DecodedSize::new(types.clone(), *number));
        let is_compressed = request.headers().get("grpc-encoding").is_some_and(|encoding| encoding == "gzip");
        let (size, inflated) = (size(), is_compressed.then(|| (size(), self.layer.inflater.clone())));
        if streams && let Some(size) = &size {
            request.extensions_mut().insert(size.expected_class());
        }
        // `self.inner` was polled until it was ready, so this call uses it, and the next call gets the clone.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        let most = request.headers().get("grpc-timeout").and_then(|text| parse_timeout(text.to_str().ok()?));
        let answer = async move {
            if let Some(caller) = &caller {
                caller.await_key(caller.key_wait(most)).await;
            }
            if let Err(refusal) = check_headers(request.headers(), caller.as_ref()) {
                return Ok(Status::from(refusal).into_http());
            }
            let mut expiry = caller.filter(|_| streams || watches).and_then(expiry::lapse);
            // This comes before the request is read, so that a waiting call uses no memory.
            let turn = reads.then(ReadTurn::default);
            if let Some(turn) = &turn {
                turn.take(&share).await;
                request.extensions_mut().insert(turn.clone());
            }
            let (head, body) = request.into_parts();
            let mut messages = WholeMessages::new(body, share.clone(), size);
            if is_patient {
                messages = messages.may_begin_silent();
            }
            // The service does not start before the first message has arrived.
            let working = if streams { None } else { messages.begun().await };
            // The size of a compressed request is not known yet.
            let may_be_large =
                working.as_ref().is_some_and(memory::WorkPermit::is_large) || (is_compressed && !streams);
            if may_be_large && let Err(refusal) = share.check_results() {
                return Ok(Status::from(refusal).into_http());
            }
            let is_translated = head.extensions.get::<leases::Translated>().is_some();
            let (mut working, body) = match inflated {
                Some((size, inflater)) => {
                    let mut messages = Inflated::new(messages, size, inflater, share.clone());
                    (if streams { None } else { Box::pin(messages.begun(working)).await }, Body::new(messages))
                }
                None => (working, Body::new(messages)),
            };
            if (may_wait || reads)
                && let Some(working) = &mut working
            {
                working.leave_shared_buffers();
            }
            let body = match expiry.take_if(|_| streams) {
                Some(expiry) => Expiring::requests(body, expiry),
                None => body,
            };
            let mut response = inner.call(http::Request::from_parts(head, body)).await?;
            if let Some(expiry) = expiry {
                response = response.map(|body| Expiring::answers(body, expiry));
            }
            if let Some(refused) = response.extensions().get::<Status>().and_then(status::unreadable) {
                // Other headers of the response stay. This cannot fail: all values come from a valid status.
                let _ = refused.add_header(response.headers_mut());
            }
            let response = match response.extensions_mut().remove::<Outbox>() {
                Some(outbox) => counted::by_service(response, outbox),
                None if reads && !watches => counted::by_size(response, &share).await,
                None if may_be_large && !watches => counted::as_results(response, &share).await,
                None => response,
            };
            // The body is cut into pieces after its bytes are counted, so that it counts until the last piece is sent.
            Ok(if is_translated { response } else { leases::keep(response) })
        };
        Box::pin(async move {
            let Some(most) = most else { return answer.await };
            // The services answer a little earlier. But a call may have waited before its service began.
            timeout(most, answer).await.unwrap_or_else(|_| {
                let late = if reads { Refusal::read_timeout(most) } else { CallError::Unknown.into() };
                Ok(Status::from(late).into_http())
            })
        })
    }
}

/// A call keeps its headers while it waits for its request. So the room for a large token serves nothing else, and no stranger.
fn check_headers(headers: &http::HeaderMap, caller: Option<&Authenticated>) -> Result<(), Refusal> {
    // HTTP/2 counts 32 bytes for each field.
    let all: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
    if all <= HEADER_BYTES {
        return Ok(());
    }
    caller.map(Authenticated::admit).transpose()?;
    let others = all - headers.get(http::header::AUTHORIZATION).map_or(0, http::HeaderValue::len);
    if others > HEADER_BYTES { Err(Refusal::headers_too_large(HEADER_BYTES, others)) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::convert::Infallible;
    use std::future::poll_fn;
    use std::time::Duration;

    use http_body::Body as _;
    use tonic_types::StatusExt as _;
    use tower::service_fn;

    use super::incoming::tests::Pieces;
    use super::*;

    /// Answers once the first message of a request has come, or has failed to.
    async fn first(request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        let mut body = request.into_body();
        poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await;
        Ok(http::Response::new(Body::empty()))
    }

    #[tokio::test]
    async fn calls_in_progress_hold_up_further_ones_and_long_polls_do_not() {
        let memory = Memory::default();
        memory.observe(1 << 30, 0);
        let layer = TransportLayer::new(memory.clone(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]).expect("services");
        let (share, hangs) =
            (memory.share(None), |_| std::future::pending::<Result<http::Response<Body>, Infallible>>());
        for (method, holds_up) in [("Enqueue", true), ("Receive", false)] {
            let mut calls = Vec::new();
            for _ in 0..5_000 {
                let request =
                    http::Request::post(format!("/ticketrail.v1.QueueService/{method}")).extension(share.clone());
                let request = request.body(Body::new(Pieces([vec![0; 5].into()].into(), true)));
                let mut call = layer.layer(service_fn(hangs)).call(request.expect("a request"));
                assert!(futures::poll!(&mut call).is_pending());
                calls.push(call);
            }
            assert_eq!(memory.partial_bytes() > 0, holds_up, "{method}");
        }
    }

    #[tokio::test]
    async fn reads_that_have_given_their_turn_away_hold_up_no_others() {
        let memory = Memory::default();
        memory.observe(1 << 30, 0);
        let layer = TransportLayer::new(memory.clone(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]).expect("services");
        let (share, mut calls) = (memory.share(None), Vec::new());
        let waits = |request: http::Request<Body>| {
            request.extensions().get::<ReadTurn>().expect("a turn").give_away();
            std::future::pending::<Result<http::Response<Body>, Infallible>>()
        };
        for _ in 0..5_000 {
            let request = http::Request::post("/ticketrail.v1.QueueService/Peek").extension(share.clone());
            let request = request.body(Body::new(Pieces([vec![0; 5].into()].into(), true)));
            let mut call = layer.layer(service_fn(waits)).call(request.expect("a request"));
            assert!(futures::poll!(tokio::task::unconstrained(&mut call)).is_pending());
            calls.push(call);
        }
        assert_eq!(memory.partial_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_at_its_deadline_and_says_whether_it_may_have_had_an_effect() {
        let layer = TransportLayer::new(Memory::default(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]).expect("services");
        for (method, reason) in [("Enqueue", "UNKNOWN_OUTCOME"), ("Peek", "TIMEOUT")] {
            let request =
                http::Request::post(format!("/ticketrail.v1.QueueService/{method}")).header("grpc-timeout", "5m");
            let request = request.body(Body::new(Pieces(VecDeque::new(), false))).expect("a request");
            let Ok(answer) = layer.layer(service_fn(first)).call(request).await;
            let status = Status::from_header_map(answer.headers()).expect("a status");
            assert_eq!(
                (status.code(), status.get_details_error_info().expect("a reason").reason),
                (tonic::Code::DeadlineExceeded, reason.to_owned())
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn streams_of_kubemq_may_begin_late() {
        let layer = TransportLayer::new(Memory::default(), &[ticketrail_proto::FILE_DESCRIPTOR_SET]);
        let layer = layer.expect("the descriptions of the services");
        let call = |path: &str| {
            let silent = Body::new(Pieces(VecDeque::new(), false));
            let request = http::Request::post(path).body(silent).expect("a request");
            tokio::time::timeout(Duration::from_secs(3_600), layer.layer(service_fn(first)).call(request))
        };
        for method in ["QueuesUpstream", "QueuesDownstream", "StreamQueueMessage"] {
            assert!(call(&format!("/kubemq.kubemq/{method}")).await.is_err(), "expected {method} to wait");
        }
        assert!(call("/ticketrail.v1.QueueService/Consume").await.is_ok(), "expected an end after 30 s");
    }
}
