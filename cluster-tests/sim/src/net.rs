//! Connects real gRPC to the simulated network.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::{Stream, stream};
use hyper_util::rt::TokioIo;
use ticketrail_api::parse_timeout;
use ticketrail_node::{Connector, tuned};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time;
use tonic::Status;
use tonic::codegen::http::header::DATE;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri};
use tonic::codegen::{BoxFuture, Service};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;
use turmoil::net::{TcpListener, TcpStream};

use crate::links::{Link, Links};
use crate::rng::Rng;
use crate::trace::Trace;
use crate::trap::{Gate, Point};
use ticketrail_poll::pass_async;

/// How long a connection to an unreachable host may take to fail. In reality, it fails at once, or after the first
/// packet was lost.
const SYN_LOST: Duration = Duration::from_millis(900);

/// h2 forgets a reset stream after a second of real time, which changes the order in which a broken connection ends its other calls.
const RESET_STREAMS_KEPT: Duration = Duration::from_secs(3_600);

/// The host name in every request. It has no meaning, because the dialer knows the address.
const ANY: &str = "http://ticketrail";
/// The call with which a worker settles.
const SETTLE: &str = "v1.QueueService/Settle";

/// A connection that records its data in the trace.
pub struct Wire {
    stream: TcpStream,
    trace: Trace,
    /// Only where a node has called another one.
    link: Option<Arc<Link>>,
}

impl AsyncRead for Wire {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.link.as_ref().map_or(Ok(()), |link| link.check(context))?;
        Pin::new(&mut self.stream).poll_read(context, to)
    }
}

impl AsyncWrite for Wire {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        self.trace.sent(bytes.get(..written).unwrap_or(bytes));
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connected for Wire {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// The incoming connections on a port of this host.
pub async fn incoming(port: u16, trace: Trace) -> io::Result<impl Stream<Item = io::Result<Wire>>> {
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    Ok(stream::unfold((listener, trace), |(listener, trace)| async move {
        let accepted = listener.accept().await.map(|(stream, _)| Wire { stream, trace: trace.clone(), link: None });
        Some((accepted, (listener, trace)))
    }))
}

/// Opens connections from one host to others.
#[derive(Clone)]
pub struct Dialer {
    trace: Trace,
    /// Chooses how long a failure takes.
    draws: Arc<AtomicU64>,
    /// The percentage of failures that take long.
    slow_percent: u64,
    /// The host of a node that calls its peers, and the links between nodes.
    node: Option<(Arc<str>, Links)>,
}

impl Dialer {
    /// A dialer whose failures follow from `rng`.
    pub fn new(trace: Trace, mut rng: Rng, slow_percent: u64) -> Self {
        Self { trace, draws: Arc::new(AtomicU64::new(rng.draw())), slow_percent, node: None }
    }

    /// Connects the node on `host` to its peers.
    pub fn connector(&self, host: Arc<str>, links: Links) -> Connector {
        let dialer = Self { node: Some((host, links)), ..self.clone() };
        Connector::new(move |address| Ok(dialer.channel(tuned(Endpoint::from_static(ANY)), address)))
    }

    /// Connects a client to a node when the channel is first used.
    pub fn client(&self, address: &str) -> Channel {
        let endpoint = Endpoint::from_static(ANY)
            .connect_timeout(Duration::from_secs(1))
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(Duration::from_secs(2))
            .keep_alive_while_idle(true);
        self.channel(endpoint, address)
    }

    fn channel(&self, endpoint: Endpoint, address: &str) -> Channel {
        let (dialer, address) = (self.clone(), address.to_owned());
        endpoint.http2_reset_stream_duration(RESET_STREAMS_KEPT).connect_with_connector_lazy(service_fn(
            move |_: Uri| {
                let (dialer, address) = (dialer.clone(), address.clone());
                async move { dialer.dial(&address).await.map(TokioIo::new) }
            },
        ))
    }

    async fn dial(&self, address: &str) -> io::Result<Wire> {
        let to = address.split_once(':').map_or(address, |(host, _)| host);
        let link = self.node.as_ref().map(|(from, links)| links.open(from, to)).transpose()?;
        match TcpStream::connect(address).await {
            Ok(stream) => Ok(Wire { stream, trace: self.trace.clone(), link }),
            Err(error) => {
                let draw = self.draws.fetch_add(1, Ordering::Relaxed);
                if Rng::new(draw).chance(self.slow_percent) {
                    pass_async(SYN_LOST).await;
                }
                Err(error)
            }
        }
    }
}

/// A service that records its calls in the trace. Its answers have a fixed date, because hyper would otherwise read the
/// wall clock.
#[derive(Clone)]
pub struct Observed<S> {
    service: S,
    gate: Gate,
    trace: Trace,
}

impl<S> Observed<S> {
    /// Wraps the `service` of the host behind `gate`.
    pub fn new(service: S, gate: Gate, trace: Trace) -> Self {
        Self { service, gate, trace }
    }
}

impl<S, Asked, Answered> Service<Request<Asked>> for Observed<S>
where
    S: Service<Request<Asked>, Response = Response<Answered>>,
    S::Future: Send + 'static,
    Answered: Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = BoxFuture<S::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Asked>) -> Self::Future {
        let (gate, trace) = (self.gate.clone(), self.trace.clone());
        let path = request.uri().path().trim_start_matches("/ticketrail.").to_owned();
        let host = self.gate.host.clone();
        trace.tell(&host, format_args!("is asked {path}"));
        let timeout = request.headers().get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?));
        if path == SETTLE {
            gate.reach_call(Point::Asked);
        }
        let serving = self.service.call(request);
        // This applies the timeout itself. tonic would answer at the same moment, but outside of this layer, and so
        // with the date of the wall clock.
        let serving = time::timeout(timeout.unwrap_or(Duration::MAX), serving);
        Box::pin(async move {
            let mut response = match serving.await {
                Ok(served) => served?,
                Err(_) => Status::cancelled("Timeout expired").into_http(),
            };
            if path == SETTLE {
                gate.reach_call(Point::Answering);
            }
            let status = response.headers().get("grpc-status").and_then(|value| value.to_str().ok()).unwrap_or("-");
            trace.tell(&host, format_args!("answers {path} {status}"));
            response.headers_mut().insert(DATE, HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT"));
            Ok(response)
        })
    }
}
