//! Counts and times gRPC calls by method and code, where they enter the server. Their traces begin and end here, too.

use std::collections::HashMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use axum::http::{HeaderMap, Request, Response};
use bytes::Buf;
use http_body::{Body, Frame, SizeHint};
use prost::Message as _;
use prost_types::FileDescriptorSet;
use ticketrail_node::Clock;
use ticketrail_storage::histogram::Histogram;
use tonic::Code;
use tower::{Layer, Service};

use super::page::{Family, Labels};
use crate::connections::{Calling, Whence};
use crate::traces::{CallTrace, Counts, Traces};

/// The upper bounds of the histogram, 250 µs to 60 s. A call that waits for one sync takes a few milliseconds; a
/// receive that waits takes up to a minute.
const MICROS: [u64; 15] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000, 20_000_000,
    60_000_000,
];
/// The label for all methods that the server does not have.
const OTHER: &str = "_other";
/// The gRPC codes; each index is the code's number.
const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// The calls since the process started. The list of methods is fixed, so that no caller can add a series.
#[derive(Debug)]
pub(crate) struct Calls {
    clock: Clock,
    begun: AtomicU64,
    ended: AtomicU64,
    methods: Vec<Method>,
    /// The index of each method, by its path `/package.Service/Method`.
    paths: HashMap<String, usize>,
    /// `None`: there is no collector.
    traces: Option<Traces>,
}

#[derive(Debug)]
struct Method {
    service: String,
    method: String,
    /// Whether the client sends a stream of requests.
    is_stream: bool,
    codes: [AtomicU64; CODES.len()],
    micros: Histogram,
}

impl Method {
    fn new(service: &str, method: &str, is_stream: bool) -> Self {
        Self {
            service: service.to_owned(),
            method: method.to_owned(),
            is_stream,
            codes: [const { AtomicU64::new(0) }; CODES.len()],
            micros: Histogram::new(&MICROS),
        }
    }

    fn labels(&self) -> Labels {
        vec![("grpc_service", self.service.clone()), ("grpc_method", self.method.clone())]
    }
}

impl Calls {
    /// Starts at zero, for the methods in `descriptors` (encoded `FileDescriptorSet`s).
    pub(crate) fn new(clock: Clock, descriptors: &[&[u8]], traces: Option<Traces>) -> Result<Self, prost::DecodeError> {
        // The first entry is for all unknown methods.
        let mut calls = Self {
            clock,
            begun: AtomicU64::new(0),
            ended: AtomicU64::new(0),
            methods: vec![Method::new(OTHER, OTHER, false)],
            paths: HashMap::new(),
            traces,
        };
        for encoded in descriptors {
            for file in FileDescriptorSet::decode(*encoded)?.file {
                for service in &file.service {
                    let name = format!("{}.{}", file.package(), service.name());
                    for method in &service.method {
                        calls.paths.insert(format!("/{name}/{}", method.name()), calls.methods.len());
                        calls.methods.push(Method::new(&name, method.name(), method.client_streaming()));
                    }
                }
            }
        }
        Ok(calls)
    }

    /// How many spans of calls were sent and dropped. `None`: there is no collector.
    pub(super) fn spans(&self) -> Option<&Counts> {
        self.traces.as_ref().map(Traces::counts)
    }

    /// The metrics of these calls.
    pub(super) fn families(&self) -> [Family; 3] {
        let handled = self.methods.iter().flat_map(|method| {
            method.codes.iter().zip(CODES).filter_map(|(count, code)| {
                let count = count.load(Ordering::Relaxed);
                let mut labels = method.labels();
                labels.push(("grpc_code", code.to_owned()));
                (count > 0).then_some((labels, count))
            })
        });
        let durations = self.methods.iter().map(|method| (method.labels(), method.micros.read()));
        let ended = self.ended.load(Ordering::Relaxed);
        [
            Family::gauge(
                "ticketrail_grpc_calls_in_progress",
                "gRPC calls in progress, including streams and waiting receives.",
                self.begun.load(Ordering::Relaxed).saturating_sub(ended),
            ),
            Family::counters(
                "ticketrail_grpc_calls",
                "Completed gRPC calls, by code; CANCELLED: the caller disconnected.",
                handled,
            ),
            Family::histograms(
                "ticketrail_grpc_call_duration_seconds",
                "Time from a gRPC call's arrival to the end of its response, including a receive's wait and a stream's lifetime.",
                1e6,
                durations.filter(|(_, reading)| reading.count() > 0),
            ),
        ]
    }

    /// Counts a call that was refused before it reached its service.
    pub(crate) fn refused(self: &Arc<Self>, path: &str, code: Code) {
        let mut call = self.begin(path, &HeaderMap::new(), None);
        call.code = code;
        drop(call);
    }

    /// Counts a call of an unknown method, for the reference.
    #[cfg(test)]
    pub(super) fn end_one(self: &Arc<Self>) {
        drop(self.begin("", &HeaderMap::new(), None));
    }

    fn begin(self: &Arc<Self>, path: &str, headers: &HeaderMap, calling: Option<Arc<Calling>>) -> Call {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let method = self.paths.get(path).copied().unwrap_or_default();
        let trace = self.traces.as_ref().map(|traces| {
            let is_stream = self.methods.get(method).is_some_and(|method| method.is_stream);
            CallTrace::begin(traces, headers, is_stream)
        });
        Call { calls: self.clone(), method, begun: self.clock.now(), code: Code::Cancelled, trace, _calling: calling }
    }
}

/// One call. It ends when this is dropped.
struct Call {
    calls: Arc<Calls>,
    method: usize,
    begun: tokio::time::Instant,
    /// The code so far. The client may disconnect before there is an answer.
    code: Code,
    trace: Option<Arc<CallTrace>>,
    /// Keeps the connection from being idle.
    _calling: Option<Arc<Calling>>,
}

impl Call {
    /// Reads the code from headers or trailers. Returns whether there was one.
    fn learn(&mut self, headers: &HeaderMap) -> bool {
        let code = headers.get("grpc-status").map(|status| Code::from_bytes(status.as_bytes()));
        self.code = code.unwrap_or(self.code);
        code.is_some()
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.calls.ended.fetch_add(1, Ordering::Relaxed);
        let Some(method) = self.calls.methods.get(self.method) else { return };
        let took = self.calls.clock.now().saturating_duration_since(self.begun);
        method.micros.record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        // The variants of `Code` have gRPC's numbers.
        if let Some(count) = method.codes.get(self.code as usize) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(trace) = &self.trace {
            trace.end(&method.service, &method.method, self.code);
        }
    }
}

/// Counts all calls that pass through.
#[derive(Debug, Clone)]
pub(crate) struct CountCalls(pub(crate) Arc<Calls>);

impl<S> Layer<S> for CountCalls {
    type Service = Counted<S>;

    fn layer(&self, inner: S) -> Counted<S> {
        Counted { inner, calls: self.0.clone() }
    }
}

/// A service whose calls are counted.
#[derive(Debug, Clone)]
pub(crate) struct Counted<S> {
    inner: S,
    calls: Arc<Calls>,
}

impl<S, Asked, Answered> Service<Request<Asked>> for Counted<S>
where
    S: Service<Request<Asked>, Response = Response<Answered>>,
    S::Future: Send + 'static,
{
    type Response = Response<CountedBody<Answered>>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Asked>) -> Self::Future {
        let whence = request.extensions().get::<Whence>().cloned();
        let calling = request.extensions_mut().remove();
        let mut call = self.calls.begin(request.uri().path(), request.headers(), calling);
        if let Some(trace) = &call.trace {
            request.extensions_mut().insert(trace.observer());
        }
        if let Some(whence) = whence {
            // tonic looks for the client's address here.
            request.extensions_mut().insert(whence.tcp);
            request.extensions_mut().insert(whence.share);
            if let Some(names) = whence.certificate {
                request.extensions_mut().insert(names);
            }
        }
        let answer = self.inner.call(request);
        Box::pin(async move {
            let response = answer.await.inspect_err(|_| call.code = Code::Internal)?;
            // An answer without a body has the code in its headers.
            let ended = call.learn(response.headers());
            let call = (!ended).then_some(call);
            Ok(response.map(|inner| CountedBody { inner, call }))
        })
    }
}

/// The body of an answer. Its trailers have the call's code.
pub(crate) struct CountedBody<B> {
    inner: B,
    call: Option<Call>,
}

impl<B: Body + Unpin> Body for CountedBody<B>
where
    B::Data: Buf,
{
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        if let Some(mut call) = self.call.take() {
            match &frame {
                Some(Ok(frame)) => match frame.trailers_ref() {
                    Some(trailers) => drop(call.learn(trailers)),
                    None => self.call = Some(call),
                },
                Some(Err(_)) => call.code = Code::Internal,
                // The answer ended without a code.
                None => call.code = Code::Unknown,
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
