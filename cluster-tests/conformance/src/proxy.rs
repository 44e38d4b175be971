//! A gRPC proxy in front of each node, which loses the answers that a case names. The node has carried the request out by then.
//! It can also change the leader hints and the node that a port leads to, and answer in the nodes' place.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, bail, ensure};
use bytes::{Bytes, BytesMut};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Either, Empty, Full, StreamBody};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_proto::v1::consume_response::Part;
use ticketrail_proto::v1::settle_result::Outcome;
use ticketrail_proto::{metadata, v1};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub(crate) use self::requests::SPOILED;
use crate::wait::until;
use crate::world::World;

/// The bytes before each gRPC message: a flag, and its length.
const PREFIX: usize = 5;
/// The call with which a client asks a hinted address for its cluster id.
const PROBE: &str = "/grpc.health.v1.Health/Check";
/// The most calls at a time on a connection, as with HAProxy.
const STREAMS: u32 = 100;

/// An answer of the proxy itself.
#[derive(Debug, Clone, Copy)]
pub(crate) enum StandIn {
    /// An HTTP status, without gRPC.
    Http(u16),
    /// A gRPC status without a reason.
    Grpc(u16),
}

/// What an answer is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// A send, a publish, a commit, or a change of a saga.
    Write,
    /// A write with several results.
    SharedWrite,
    /// `INVALID` for a write of several items.
    SharedInvalid,
    /// A receive that has leased messages.
    Deliveries,
    /// Verdicts. Extensions are none.
    Settlement,
}

/// How answers are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The connection breaks, once.
    Cut,
    /// The call stays silent, once.
    Silence,
    /// The connection breaks each time.
    CutAll,
}

/// The leader hints that clients get.
#[derive(Debug, Clone)]
pub(crate) enum Hints {
    /// Those of the nodes, with the leader's front as its address.
    Fronts,
    None,
    /// This one, on every reply.
    Fixed {
        address: String,
        cluster_id: String,
    },
}

/// What has passed the proxy.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Seen {
    /// Calls other than probes.
    pub(crate) calls: u32,
    /// Those among them on a connection where no probe had been answered.
    pub(crate) unprobed: u32,
    /// Those among them that do not say which cluster they are meant for.
    pub(crate) without_cluster_id: u32,
    pub(crate) probes: u32,
    pub(crate) probes_with_token: u32,
    /// Answers to writes.
    pub(crate) writes: u32,
    /// The results in those of them that have several.
    pub(crate) shared_results: usize,
    /// Writes of several items that do not say how many they have.
    pub(crate) uncounted: u32,
    /// The bytes of the largest request to write or to settle.
    pub(crate) largest_request: usize,
    /// Those that the proxy has refused for their size.
    pub(crate) too_large: u32,
    /// Answers that refuse the token, except to `GetCluster`: an SDK asks another node for the leader while an answer is slow.
    pub(crate) unauthenticated: u32,
    pub(crate) lost: u32,
    /// Reads of a saga that are unanswered, now and at most.
    open_waits: u32,
    pub(crate) most_open_waits: u32,
}

struct Shared {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    /// The proxy's address for the address of each node.
    fronts: BTreeMap<String, String>,
    to_lose: Mutex<Option<(Answer, Loss)>>,
    seen: Mutex<Seen>,
    size_limit: Mutex<usize>,
    /// The calls other than probes, by the address of the node that got them.
    calls_to: Mutex<BTreeMap<String, u32>>,
    is_open: watch::Sender<bool>,
    holds_writes: watch::Sender<bool>,
    holds_handshakes: watch::Sender<bool>,
    hints: Mutex<Hints>,
    /// The node that all ports lead to, instead of their own.
    diverted: watch::Sender<Option<String>>,
    /// The cluster id in the answers to probes, instead of the node's.
    shown_id: Mutex<Option<String>>,
    /// The answer to all calls, and the methods that have got it.
    stand_in: Mutex<Option<(StandIn, BTreeSet<String>)>>,
}

/// One connection of a client.
struct Connection {
    node: String,
    is_probed: AtomicBool,
    cut: Notify,
}

/// The proxy of one case. Dropping this closes its ports and connections.
pub(crate) struct Proxy {
    shared: Arc<Shared>,
    addresses: Vec<String>,
    _listeners: JoinSet<()>,
}

impl Proxy {
    /// A port for each node.
    pub(crate) fn start(world: &World) -> anyhow::Result<Self> {
        Self::with_ports(world, world.nodes.chunks(1), Hints::Fronts)
    }

    /// One port that leads to any node that runs, and gives no hints.
    pub(crate) fn with_one_port(world: &World) -> anyhow::Result<Self> {
        Self::with_ports(world, [world.nodes.as_slice()], Hints::None)
    }

    /// Each port leads to the first of its nodes that accepts a connection.
    fn with_ports<'a>(
        world: &World,
        all: impl IntoIterator<Item = &'a [String]>,
        hints: Hints,
    ) -> anyhow::Result<Self> {
        let (mut fronts, mut ports, mut addresses) = (BTreeMap::new(), Vec::new(), Vec::new());
        for nodes in all {
            let listener = world.runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
            let front = listener.local_addr()?.to_string();
            fronts.extend(nodes.iter().map(|node| (node.clone(), front.clone())));
            addresses.push(format!("https://{front}"));
            ports.push((listener, nodes.to_vec()));
        }
        let shared = Arc::new(Shared {
            acceptor: world.acceptor.clone(),
            connector: world.connector.clone(),
            fronts,
            to_lose: Mutex::default(),
            seen: Mutex::default(),
            size_limit: Mutex::new(usize::MAX),
            calls_to: Mutex::default(),
            is_open: watch::Sender::new(true),
            holds_writes: watch::Sender::new(false),
            holds_handshakes: watch::Sender::new(false),
            hints: Mutex::new(hints),
            diverted: watch::Sender::new(None),
            shown_id: Mutex::default(),
            stand_in: Mutex::default(),
        });
        let mut listeners = JoinSet::new();
        for (listener, nodes) in ports {
            listeners.spawn_on(listen(listener, nodes, Arc::clone(&shared)), world.runtime.handle());
        }
        Ok(Self { shared, addresses, _listeners: listeners })
    }

    /// Its addresses, as an SDK wants them.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    pub(crate) fn give(&self, hints: Hints) {
        *self.shared.hints.lock() = hints;
    }

    /// Closes all connections. New ones go to `node`.
    pub(crate) fn lead_to(&self, node: &str) {
        self.shared.diverted.send_replace(Some(node.to_owned()));
    }

    pub(crate) fn answer_probes_with(&self, cluster_id: &str) {
        *self.shared.shown_id.lock() = Some(cluster_id.to_owned());
    }

    /// Closes all connections, and answers all calls like this. `None`: the nodes answer again.
    pub(crate) fn answer_with(&self, stand_in: Option<StandIn>) {
        *self.shared.stand_in.lock() = stand_in.map(|stand_in| (stand_in, BTreeSet::new()));
        self.shared.diverted.send_if_modified(|_| stand_in.is_some());
    }

    /// The methods that have got that answer.
    pub(crate) fn answered_itself(&self) -> BTreeSet<String> {
        self.shared.stand_in.lock().clone().map(|(_, methods)| methods).unwrap_or_default()
    }

    /// How many calls other than probes have gone to `node`.
    pub(crate) fn calls_to(&self, node: &str) -> u32 {
        self.shared.calls_to.lock().get(node).copied().unwrap_or(0)
    }

    /// Answers larger requests to write or to settle with HTTP 413, as nginx does.
    pub(crate) fn limit_size(&self, bytes: usize) {
        *self.shared.size_limit.lock() = bytes;
    }

    /// Loses the next such answer.
    pub(crate) fn lose(&self, answer: Answer, loss: Loss) {
        *self.shared.to_lose.lock() = Some((answer, loss));
    }

    /// Waits until that has happened.
    pub(crate) fn has_lost(&self) -> anyhow::Result<()> {
        until("an answer to lose", || {
            let to_lose = *self.shared.to_lose.lock();
            ensure!(to_lose.is_none(), "none came for {to_lose:?}");
            Ok(())
        })
    }

    /// While it holds them, the answers to writes wait in the proxy.
    pub(crate) fn hold_writes(&self, holds: bool) {
        self.shared.holds_writes.send_replace(holds);
    }

    /// While it holds them, new connections are accepted, and then stay silent.
    pub(crate) fn hold_handshakes(&self, holds: bool) {
        self.shared.holds_handshakes.send_replace(holds);
    }

    /// While it is not open, it closes all connections, and new ones before their handshake.
    pub(crate) fn set_open(&self, is_open: bool) {
        self.shared.is_open.send_replace(is_open);
    }

    pub(crate) fn seen(&self) -> Seen {
        *self.shared.seen.lock()
    }
}

async fn listen(listener: TcpListener, nodes: Vec<String>, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        let (mut diverted, shared) = (shared.diverted.subscribe(), Arc::clone(&shared));
        let nodes = diverted.borrow_and_update().clone().map_or_else(|| nodes.clone(), |node| vec![node]);
        connections.spawn(async move {
            let mut is_open = shared.is_open.subscribe();
            // However it ends, the client sees a closed connection.
            tokio::select! {
                biased;
                _ = is_open.wait_for(|is_open| !is_open) => {}
                _ = diverted.changed() => {}
                _ = relay(client, &nodes, Arc::clone(&shared)) => {}
            }
        });
        while connections.try_join_next().is_some() {}
    }
}

/// Passes the calls of one connection on, until either side ends it, or it is cut.
async fn relay(client: TcpStream, nodes: &[String], shared: Arc<Shared>) -> anyhow::Result<()> {
    shared.holds_handshakes.subscribe().wait_for(|holds| !holds).await?;
    // The node comes first, so that a dead one looks like one: no handshake, and nothing sent.
    let (node, upstream) = connect_to_any(nodes).await?;
    upstream.set_nodelay(true)?;
    client.set_nodelay(true)?;
    let upstream = shared.connector.connect(ServerName::try_from("localhost")?, upstream).await?;
    let (sender, upstream) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(upstream)).await?;
    let client = shared.acceptor.accept(client).await?;
    let connection = Arc::new(Connection { node, is_probed: AtomicBool::new(false), cut: Notify::new() });
    let service = hyper::service::service_fn(|request| {
        forward(request, sender.clone(), Arc::clone(&shared), Arc::clone(&connection))
    });
    let mut serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    serving.max_concurrent_streams(STREAMS);
    tokio::select! {
        _ = upstream => {}
        _ = serving.serve_connection(TokioIo::new(client), service) => {}
        () = connection.cut.notified() => {}
    }
    Ok(())
}

async fn connect_to_any(nodes: &[String]) -> anyhow::Result<(String, TcpStream)> {
    for node in nodes {
        if let Ok(stream) = TcpStream::connect(node).await {
            return Ok((node.clone(), stream));
        }
    }
    bail!("expected one of {nodes:?} to run")
}

async fn forward(
    request: Request<Incoming>,
    mut node: SendRequest<Either<Incoming, Full<Bytes>>>,
    shared: Arc<Shared>,
    connection: Arc<Connection>,
) -> anyhow::Result<Response<UnsyncBoxBody<Bytes, anyhow::Error>>> {
    let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    let is_probe = request.uri().path() == PROBE;
    shared.count(request.headers(), is_probe, &connection);
    if let Some((stand_in, methods)) = &mut *shared.stand_in.lock() {
        methods.insert(method);
        let answer = match *stand_in {
            StandIn::Http(status) => Response::builder().status(status),
            StandIn::Grpc(code) => {
                Response::builder().header("content-type", "application/grpc").header("grpc-status", code)
            }
        };
        return Ok(answer.body(Empty::new().map_err(anyhow::Error::from).boxed_unsync())?);
    }
    let (request, writes) = if requests::MERGED.contains(&method.as_str()) {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let writes = requests::writes(&method, &body);
        if !shared.admits(&head.headers, body.len(), writes) {
            let page = Full::from("<html><title>413 Request Entity Too Large</title></html>");
            let answer = Response::builder().status(413).header("content-type", "text/html");
            return Ok(answer.body(page.map_err(anyhow::Error::from).boxed_unsync())?);
        }
        head.headers.remove("content-length");
        let body = if method == "Settle" { requests::spoil(&body).unwrap_or(body) } else { body };
        (Request::from_parts(head, Either::Right(Full::new(body))), writes)
    } else {
        (request.map(Either::Left), 0)
    };
    let waiting = (method == "GetSaga").then(|| OpenWait::new(&shared));
    let (mut head, body) = node.send_request(request).await?.into_parts();
    drop(waiting);
    let is_invalid = head.headers.get("grpc-status").is_some_and(|code| code == "3");
    if is_invalid && writes > 1 && shared.loss_of(Answer::SharedInvalid, 0).is_some() {
        connection.cut.notify_one();
        return std::future::pending().await;
    }
    if is_probe {
        connection.is_probed.store(true, Ordering::SeqCst);
        if let Some(id) = &*shared.shown_id.lock() {
            head.headers.insert(metadata::CLUSTER, id.parse()?);
        }
    } else {
        shared.pass_metadata(&method, &mut head.headers)?;
    }
    // An error has only headers, and they must end the stream.
    if body.is_end_stream() {
        return Ok(Response::from_parts(head, Empty::new().map_err(anyhow::Error::from).boxed_unsync()));
    }
    let reply = Reply { method, body, unread: BytesMut::new(), shared, connection };
    let frames =
        futures::stream::try_unfold(
            reply,
            |mut reply| async move { Ok(reply.next().await?.map(|frame| (frame, reply))) },
        );
    Ok(Response::from_parts(head, StreamBody::new(frames).boxed_unsync()))
}

/// Counts a read of a saga until it is answered or cancelled.
struct OpenWait(Arc<Shared>);

impl OpenWait {
    fn new(shared: &Arc<Shared>) -> Self {
        let mut seen = shared.seen.lock();
        seen.open_waits += 1;
        seen.most_open_waits = seen.most_open_waits.max(seen.open_waits);
        Self(Arc::clone(shared))
    }
}

impl Drop for OpenWait {
    fn drop(&mut self) {
        self.0.seen.lock().open_waits -= 1;
    }
}

impl Shared {
    fn count(&self, request: &HeaderMap, is_probe: bool, connection: &Connection) {
        let mut seen = self.seen.lock();
        if is_probe {
            seen.probes += 1;
            seen.probes_with_token += u32::from(request.contains_key("authorization"));
            return;
        }
        seen.calls += 1;
        seen.unprobed += u32::from(!connection.is_probed.load(Ordering::SeqCst));
        seen.without_cluster_id += u32::from(!request.contains_key(metadata::CLUSTER));
        *self.calls_to.lock().entry(connection.node.clone()).or_default() += 1;
    }

    /// Counts a request of so many `bytes` and `writes`. Returns whether it is within the size limit.
    fn admits(&self, request: &HeaderMap, bytes: usize, writes: usize) -> bool {
        let (mut seen, fits) = (self.seen.lock(), bytes <= *self.size_limit.lock());
        let said = request.get("ticketrail-shared").and_then(|count| count.to_str().ok()?.parse().ok());
        seen.uncounted += u32::from(writes > 1 && said != Some(writes));
        seen.largest_request = seen.largest_request.max(bytes);
        seen.too_large += u32::from(!fits);
        fits
    }

    /// Replaces the node's hint, so that no client goes around the proxy.
    fn pass_metadata(&self, method: &str, headers: &mut HeaderMap) -> anyhow::Result<()> {
        if method != "GetCluster" && headers.get("grpc-status").is_some_and(|code| code == "16") {
            self.seen.lock().unauthenticated += 1;
        }
        let (leader, id) = (headers.remove(metadata::LEADER), headers.remove(metadata::CLUSTER));
        let (leader, id) = match (&*self.hints.lock(), leader) {
            (Hints::Fronts, Some(leader)) => {
                (self.fronts.get(leader.to_str()?).context("expected one of the nodes as leader")?.parse()?, id)
            }
            (Hints::Fronts, None) | (Hints::None, _) => return Ok(()),
            (Hints::Fixed { address, cluster_id }, _) => (address.parse()?, Some(cluster_id.parse()?)),
        };
        headers.insert(metadata::LEADER, leader);
        if let Some(id) = id {
            headers.insert(metadata::CLUSTER, id);
        }
        Ok(())
    }

    /// How this answer is lost. `None`: it passes.
    fn loss_of(&self, answer: Answer, results: usize) -> Option<Loss> {
        let (mut to_lose, mut seen) = (self.to_lose.lock(), self.seen.lock());
        seen.writes += u32::from(answer == Answer::Write);
        let is_shared = results > 1;
        seen.shared_results += if is_shared { results } else { 0 };
        let (_, loss) =
            to_lose.filter(|(wanted, _)| *wanted == answer || (is_shared && *wanted == Answer::SharedWrite))?;
        seen.lost += 1;
        to_lose.take_if(|_| loss != Loss::CutAll);
        Some(loss)
    }
}

/// A reply on its way to the client.
struct Reply {
    method: String,
    body: Incoming,
    unread: BytesMut,
    shared: Arc<Shared>,
    connection: Arc<Connection>,
}

impl Reply {
    /// The next whole message, or the trailers. It never returns one that is lost.
    async fn next(&mut self) -> anyhow::Result<Option<Frame<Bytes>>> {
        loop {
            if let Some(message) = take_message(&mut self.unread) {
                let (method, reply) = (&self.method, &message[PREFIX..]);
                let answer = about(method, reply);
                match answer.and_then(|answer| self.shared.loss_of(answer, results_of_write(method, reply))) {
                    None if answer == Some(Answer::Write) => {
                        self.shared.holds_writes.subscribe().wait_for(|holds| !holds).await?;
                        return Ok(Some(Frame::data(message)));
                    }
                    None => return Ok(Some(Frame::data(message))),
                    Some(Loss::Cut | Loss::CutAll) => self.connection.cut.notify_one(),
                    Some(Loss::Silence) => {}
                }
                return std::future::pending().await;
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            match frame?.into_data() {
                Ok(data) => self.unread.extend_from_slice(&data),
                Err(trailers) if self.method == "Check" => return Ok(Some(trailers)),
                Err(mut trailers) => {
                    trailers
                        .trailers_mut()
                        .map(|headers| self.shared.pass_metadata(&self.method, headers))
                        .transpose()?;
                    return Ok(Some(trailers));
                }
            }
        }
    }
}

/// Takes the first message, with its prefix, if all of it is there.
fn take_message(unread: &mut BytesMut) -> Option<Bytes> {
    let len = PREFIX + u32::from_be_bytes(unread.get(1..PREFIX)?.try_into().ok()?) as usize;
    (unread.len() >= len).then(|| unread.split_to(len).freeze())
}

/// How many messages, events or starts a reply of `method` has results for.
fn results_of_write(method: &str, reply: &[u8]) -> usize {
    match method {
        "Enqueue" => v1::EnqueueResponse::decode(reply).map_or(0, |reply| reply.results.len()),
        "Publish" => v1::PublishResponse::decode(reply).map_or(0, |reply| reply.results.len()),
        "Commit" => v1::CommitResponse::decode(reply).map_or(0, |reply| reply.saga.len()),
        _ => 0,
    }
}

/// What a reply of `method` is about.
fn about(method: &str, reply: &[u8]) -> Option<Answer> {
    let is_verdict = |result: &v1::SettleResult| !matches!(result.outcome, Some(Outcome::Extended(_)));
    match method {
        "Enqueue" | "Produce" | "Publish" | "Commit" | "StartSaga" | "CompleteStep" | "CancelSaga" => {
            Some(Answer::Write)
        }
        "Receive" => v1::ReceiveResponse::decode(reply).ok()?.deliveries.first().map(|_| Answer::Deliveries),
        "Settle" => {
            v1::SettleResponse::decode(reply).ok()?.results.iter().any(is_verdict).then_some(Answer::Settlement)
        }
        "Consume" => match v1::ConsumeResponse::decode(reply).ok()?.part? {
            Part::Deliveries(_) => Some(Answer::Deliveries),
            Part::Settled(_) => Some(Answer::Settlement),
            Part::Extended(_) | Part::Drained(_) => None,
        },
        _ => None,
    }
}
