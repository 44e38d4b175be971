//! A small server: one queue in memory, with leases, sessions and streams, under the rules of the real one.

mod services;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ticketrail_client::{Client, RetryPolicy};
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_server::AdminServiceServer;
use ticketrail_proto::v1::commit_service_server::CommitServiceServer;
use ticketrail_proto::v1::queue_service_server::QueueServiceServer;
use ticketrail_proto::v1::settlement::Verdict;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Response, Status};

use crate::health::ShowsCluster;
use crate::status::TellsStatus;

/// A message of the queue.
#[derive(Debug, Clone)]
pub(crate) struct Held {
    pub(crate) body: Bytes,
    pub(crate) state: State,
    pub(crate) receive_count: u32,
    /// Only messages of sagas have a queue and a saga.
    pub(crate) queue: String,
    pub(crate) saga: Option<v1::SagaDelivery>,
    /// What came with its ack.
    pub(crate) output: Bytes,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum State {
    Ready,
    /// Ready at this time.
    Delayed(Instant),
    Leased(Instant),
    Acked,
    /// With its code.
    Dead(String),
}

/// How the answer to a unary call is lost.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Loss {
    /// The call ends with an error that says nothing of its outcome.
    Error,
    /// The call never ends.
    Silence,
}

/// What the server holds, and what it has seen.
#[derive(Default)]
pub(crate) struct Inner {
    pub(crate) messages: BTreeMap<u64, Held>,
    sessions: u64,
    enqueued: HashMap<(u64, u64), v1::ProduceResponse>,
    settled: HashMap<(u64, u64), v1::Settled>,
    pub(crate) received: HashMap<(u64, u64), (v1::ReceiveRequest, Vec<v1::Delivery>)>,
    /// How the next answer with deliveries is lost, and the next one to settlements.
    pub(crate) lose_deliveries: Option<Loss>,
    pub(crate) lose_settled: Option<Loss>,
    /// How many of the next requests to settle, and to extend, never arrive.
    pub(crate) swallow_settles: usize,
    pub(crate) swallow_extends: usize,
    /// How many settlements each unary request had.
    pub(crate) batches: Vec<usize>,
    /// Requests that came again and did not say so, or had changed.
    pub(crate) unmarked: usize,
    /// Requests that came again.
    pub(crate) repeats: usize,
    /// Names of the verdicts that took effect, in order.
    pub(crate) verdicts: Vec<String>,
    pub(crate) extensions: usize,
    /// Whether sagas are being undone, so that the leases of their steps end unless they are overdue.
    pub(crate) cancelling: bool,
    /// How many extensions were overdue.
    pub(crate) overdue: usize,
    /// Whether sagas have gone on without their steps, so that acks are refused.
    pub(crate) refuses_acks: bool,
    /// How many settlements of one request fit into the log entry.
    pub(crate) fits: Option<usize>,
    pub(crate) streams: usize,
    /// How many streams of deliveries their clients have closed.
    pub(crate) closed: usize,
    /// How many sessions, the first ones, get no more messages.
    ignored: u64,
    pub(crate) calls: usize,
    /// The largest numbers of unused credits and of leased messages at any time.
    pub(crate) most_leased: usize,
    /// As many messages are on the queue at most.
    pub(crate) depth: Option<usize>,
    /// Whether the queue takes only priorities from 5 on.
    pub(crate) sheds: bool,
    /// What a full queue says of when to try again; absent: 5 ms.
    pub(crate) retry_after: Option<Duration>,
    /// Requests that were refused because the queue was full.
    pub(crate) refused: usize,
    /// What is told of the leader; without it this one leads.
    pub(crate) leader: Option<String>,
    /// The id of its cluster, and the metadata of the probes that have asked for it.
    pub(crate) cluster: u64,
    pub(crate) probes: Vec<tonic::codegen::http::HeaderMap>,
    /// How often it was asked for its status.
    pub(crate) asked: usize,
    /// The error that receives and streams of deliveries end with.
    pub(crate) refuse: Option<Status>,
    /// The commits that came, without request ids.
    pub(crate) commits: Vec<v1::CommitRequest>,
    /// The error of the next commits.
    pub(crate) refuse_commits: Option<Status>,
    /// Whether it refuses acks with an output.
    pub(crate) is_disk_low: bool,
    /// Whether the queue has limits.
    pub(crate) limited: bool,
    /// Whether it names no dependency beside them.
    pub(crate) own_limits_only: bool,
}

#[derive(Clone)]
pub(crate) struct Server {
    inner: Arc<Mutex<Inner>>,
    changed: Arc<Notify>,
    lease: Duration,
    pub(crate) address: SocketAddr,
}

impl Server {
    pub(crate) async fn start(lease: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let server = Self { inner: Arc::default(), changed: Arc::default(), lease, address };
        let service = QueueServiceServer::new(server.clone());
        // Ends with the test's runtime.
        tokio::spawn(
            tonic::transport::Server::builder()
                .add_service(service)
                .add_service(CommitServiceServer::new(server.clone()))
                .add_service(AdminServiceServer::new(TellsStatus(server.clone())))
                .add_service(ShowsCluster(server.clone()))
                .serve_with_incoming(TcpListenerStream::new(listener)),
        );
        server
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("the server's state")
    }

    pub(crate) fn fill(&self, bodies: impl IntoIterator<Item = String>) {
        let mut inner = self.lock();
        for body in bodies {
            inner.put(body.into());
        }
        drop(inner);
        self.changed.notify_waiters();
    }

    /// The queue has no room, and says when to try again.
    pub(crate) fn is_full_for(&self, retry_after: Duration) {
        let mut inner = self.lock();
        (inner.depth, inner.retry_after) = (Some(0), Some(retry_after));
    }

    /// Puts a message of a saga on a queue, and returns its sequence.
    pub(crate) fn put_saga(&self, queue: &str, body: &str, saga: v1::SagaDelivery) -> u64 {
        let sequence = {
            let mut inner = self.lock();
            let sequence = inner.put(Bytes::copy_from_slice(body.as_bytes()));
            let held = inner.messages.get_mut(&sequence).expect("the message");
            held.queue = queue.to_owned();
            held.saga = Some(saga);
            sequence
        };
        self.changed.notify_waiters();
        sequence
    }

    /// The receives of the sessions that are open get no more messages.
    #[cfg(feature = "postgres")]
    pub(crate) fn ignore_open_sessions(&self) {
        let mut inner = self.lock();
        inner.ignored = inner.sessions;
    }

    /// Ends the lease of a message.
    #[cfg(feature = "postgres")]
    pub(crate) fn end_lease(&self, sequence: u64) {
        self.lock().messages.get_mut(&sequence).expect("the message").state = State::Ready;
        self.changed.notify_waiters();
    }

    /// One message.
    pub(crate) fn message(&self, sequence: u64) -> Held {
        self.lock().messages[&sequence].clone()
    }

    pub(crate) fn count(&self, state: impl Fn(&State) -> bool) -> usize {
        self.lock().messages.values().filter(|held| state(&held.state)).count()
    }

    // Each takes the lock for itself: two guards in one expression would wait for each other.
    pub(crate) fn held(&self) -> usize {
        self.lock().messages.len()
    }

    /// Bodies that stand more than once on the queue.
    pub(crate) fn doubles(&self) -> usize {
        self.lock().doubles()
    }

    pub(crate) fn most_leased(&self) -> usize {
        self.lock().most_leased
    }

    pub(crate) fn verdicts(&self) -> Vec<String> {
        self.lock().verdicts.clone()
    }

    pub(crate) fn extensions(&self) -> usize {
        self.lock().extensions
    }

    pub(crate) fn streams(&self) -> usize {
        self.lock().streams
    }

    pub(crate) fn client(&self) -> Client {
        client(&[self.address])
    }

    /// With the leader's name, where one is told.
    pub(crate) fn answer<T>(&self, message: T) -> Response<T> {
        let mut response = Response::new(message);
        let mut inner = self.lock();
        inner.calls += 1;
        if let Some(leader) = &inner.leader {
            response.metadata_mut().insert("ticketrail-leader", leader.parse().expect("a value"));
            response.metadata_mut().insert("ticketrail-cluster", inner.cluster.into());
        }
        response
    }

    fn produce_one(&self, request: v1::ProduceRequest) -> v1::ProduceResponse {
        use v1::produce_response::Outcome;
        let id = request.request_id.expect("a request id");
        let mut inner = self.lock();
        if let Some(known) = inner.enqueued.get(&(id.session_id, id.seq)).cloned() {
            inner.repeats += 1;
            inner.unmarked += usize::from(!id.repeat);
            return known;
        }
        let outcome = if request.messages.iter().any(|message| message.r#type == "bad") {
            Outcome::Error(error(3, "INVALID"))
        } else {
            let first_sequence = inner.messages.len() as u64 + 1;
            let mut results = Vec::new();
            for message in &request.messages {
                let waiting = inner.messages.values().filter(|held| held.state != State::Acked).count();
                let sheds = inner.sheds && message.priority.is_none_or(|priority| priority < 5);
                let full = inner.depth.is_some_and(|depth| waiting >= depth);
                let outcome = if full || sheds {
                    v1::enqueue_result::Outcome::Error(inner.full(if full { "max_depth" } else { "shed" }))
                } else {
                    let sequence = inner.put(message.body.clone());
                    let message_id = format!("1.1.m4.{sequence}");
                    v1::enqueue_result::Outcome::Enqueued(v1::Enqueued { message_id, sequence, ..Default::default() })
                };
                results.push(v1::EnqueueResult { outcome: Some(outcome) });
            }
            let is_enqueued =
                |r: &v1::EnqueueResult| matches!(r.outcome, Some(v1::enqueue_result::Outcome::Enqueued(_)));
            let all = results.iter().all(is_enqueued);
            inner.refused += usize::from(!all);
            if let (false, Some(v1::enqueue_result::Outcome::Error(error))) =
                (results.iter().any(is_enqueued), results.first().and_then(|first| first.outcome.clone()))
            {
                // Then the leader refuses the request without a log entry, and keeps nothing of it.
                Outcome::Error(error)
            } else if all {
                Outcome::Enqueued(v1::EnqueuedRange {
                    first_message_id: format!("1.1.m4.{first_sequence}"),
                    first_sequence,
                    count: results.len() as u32,
                    available_at: None,
                })
            } else {
                Outcome::Results(v1::EnqueueResults { results })
            }
        };
        let response = v1::ProduceResponse {
            session_id: id.session_id,
            seq: id.seq,
            position: None,
            outcome: Some(outcome.clone()),
        };
        if !matches!(outcome, Outcome::Error(_)) {
            inner.enqueued.insert((id.session_id, id.seq), response.clone());
        }
        drop(inner);
        self.changed.notify_waiters();
        response
    }

    fn settle(&self, request: v1::SettleRequest) -> v1::Settled {
        use v1::settle_result::Outcome;
        let id = request.request_id.expect("a request id");
        let mut inner = self.lock();
        if let Some(known) = inner.settled.get(&(id.session_id, id.seq)).cloned() {
            inner.repeats += 1;
            inner.unmarked += usize::from(!id.repeat);
            return known;
        }
        let mut results = Vec::new();
        for (number, part) in request.settlements.into_iter().enumerate() {
            if inner.fits.is_some_and(|fits| number >= fits) {
                results.push(v1::SettleResult { outcome: Some(Outcome::Error(error(8, "RATE_LIMITED"))) });
                continue;
            }
            let is_late = inner.refuses_acks && matches!(part.verdict, Some(Verdict::Ack(_)));
            let Some(held) = inner.leased(&part.lease_token).filter(|_| !is_late) else {
                results.push(v1::SettleResult { outcome: Some(Outcome::Error(error(9, "LEASE_LOST"))) });
                continue;
            };
            let (state, name, outcome) = match part.verdict.expect("a verdict") {
                Verdict::Ack(ack) => {
                    held.output = ack.output;
                    (State::Acked, "ack".to_owned(), Outcome::Acked(v1::Acked {}))
                }
                Verdict::Retry(retry) => {
                    let delay = retry.delay.and_then(|delay| Duration::try_from(delay).ok());
                    let state = delay.map_or(State::Ready, |delay| State::Delayed(Instant::now() + delay));
                    (state, format!("retry {}", retry.code), Outcome::Delayed(v1::Delayed::default()))
                }
                Verdict::Reject(reject) => {
                    let name = format!("reject {}", reject.code);
                    (State::Dead(reject.code), name, Outcome::DeadLettered(v1::DeadLettered::default()))
                }
                Verdict::Release(_) => (State::Ready, "release".to_owned(), Outcome::Ready(v1::Ready {})),
                Verdict::Unavailable(unavailable) => {
                    let name = format!("unavailable {}", unavailable.dependency);
                    (State::Ready, name, Outcome::Delayed(v1::Delayed::default()))
                }
                Verdict::Extend(_) => panic!("the SDK extends leases with `ExtendRequest`"),
            };
            held.state = state;
            inner.verdicts.push(name);
            results.push(v1::SettleResult { outcome: Some(outcome) });
        }
        let response = v1::SettleResponse { position: None, results };
        let outcome = Some(v1::settled::Outcome::Response(response));
        let settled = v1::Settled { session_id: id.session_id, seq: id.seq, outcome };
        inner.settled.insert((id.session_id, id.seq), settled.clone());
        drop(inner);
        self.changed.notify_waiters();
        settled
    }

    fn extend(&self, request: v1::ExtendRequest) -> v1::LeasesExtended {
        use v1::extend_result::Outcome;
        let id = request.request_id.expect("a request id");
        let lease = self.lease;
        let mut inner = self.lock();
        let mut results = Vec::new();
        for part in request.extensions {
            inner.extensions += 1;
            inner.overdue += usize::from(part.overdue);
            if inner.cancelling && !part.overdue {
                results.push(v1::ExtendResult { outcome: Some(Outcome::Error(error(9, "SAGA_CANCELLING"))) });
                continue;
            }
            let outcome = match inner.leased(&part.lease_token) {
                Some(held) => {
                    held.state = State::Leased(Instant::now() + lease);
                    Outcome::Extended(v1::Extended { lease_remaining: lease.try_into().ok() })
                }
                None => Outcome::Error(error(9, "LEASE_LOST")),
            };
            results.push(v1::ExtendResult { outcome: Some(outcome) });
        }
        let outcome = Some(v1::leases_extended::Outcome::Response(v1::ExtendResponse { position: None, results }));
        v1::LeasesExtended { session_id: id.session_id, seq: id.seq, outcome }
    }

    /// One look for the messages of a unary receive. A repeat gets those of the first answer that are still leased.
    fn look(&self, request: &v1::ReceiveRequest) -> Option<Vec<v1::Delivery>> {
        let id = request.request_id.as_ref().expect("a request id");
        let command = v1::ReceiveRequest { request_id: None, wait: None, ..request.clone() };
        let mut inner = self.lock();
        if id.session_id <= inner.ignored {
            return None;
        }
        if let Some((first, deliveries)) = inner.received.get(&(id.session_id, id.seq)).cloned() {
            inner.repeats += 1;
            inner.unmarked += usize::from(!id.repeat || first != command);
            let still_leased = |delivery: v1::Delivery| {
                let State::Leased(until) = inner.leased(&delivery.lease_token)?.state else { return None };
                let lease_remaining = until.saturating_duration_since(Instant::now()).try_into().ok();
                Some(v1::Delivery { lease_remaining, ..delivery })
            };
            return Some(deliveries.into_iter().filter_map(still_leased).collect());
        }
        drop(inner);
        let deliveries = self.lease(request.max_messages as usize, 0)?.deliveries;
        self.lock().received.insert((id.session_id, id.seq), (command, deliveries.clone()));
        Some(deliveries)
    }

    async fn answer_unless<T>(&self, loss: Option<Loss>, message: T) -> Result<Response<T>, Status> {
        match loss {
            None => Ok(self.answer(message)),
            Some(Loss::Error) => Err(Status::unavailable("the answer is lost")),
            Some(Loss::Silence) => std::future::pending().await,
        }
    }

    /// Never ends while `left` is above zero, and counts it down.
    async fn swallow(&self, left: impl FnOnce(&mut Inner) -> &mut usize) {
        let is_swallowed = {
            let mut inner = self.lock();
            let left = left(&mut inner);
            std::mem::replace(left, left.saturating_sub(1)) > 0
        };
        if is_swallowed {
            std::future::pending::<()>().await;
        }
    }

    /// Leases as many as `max`.
    fn lease(&self, max: usize, stamp: u64) -> Option<v1::Deliveries> {
        let lease = self.lease;
        let mut inner = self.lock();
        let mut deliveries = Vec::new();
        let (limited, own_limits_only, now) = (inner.limited, inner.own_limits_only, Instant::now());
        for (sequence, held) in &mut inner.messages {
            if deliveries.len() >= max {
                break;
            }
            match held.state {
                State::Leased(until) | State::Delayed(until) if until < now => {}
                State::Ready => {}
                State::Leased(_) | State::Delayed(_) | State::Acked | State::Dead(_) => continue,
            }
            held.state = State::Leased(now + lease);
            held.receive_count += 1;
            let (id, queue) = (format!("1.1.m4.{sequence}"), held.queue.clone());
            let message = v1::Message { id, queue, body: held.body.clone(), ..Default::default() };
            deliveries.push(v1::Delivery {
                message: Some(message),
                lease_token: token(*sequence, held.receive_count),
                lease_remaining: lease.try_into().ok(),
                receive_count: held.receive_count,
                failures: 0,
                saga: held.saga.clone(),
                limited,
                own_limits_only,
                ..Default::default()
            });
        }
        let leased = inner.messages.values().filter(|held| matches!(held.state, State::Leased(at) if at >= now));
        let leased = leased.count();
        inner.most_leased = inner.most_leased.max(leased);
        (!deliveries.is_empty()).then_some(v1::Deliveries { deliveries, position: None, stamp })
    }
}

impl Inner {
    fn full(&self, bound: &str) -> v1::ItemError {
        let retry_after = self.retry_after.unwrap_or(Duration::from_millis(5)).try_into().ok();
        let metadata = [("bound".to_owned(), bound.to_owned())].into();
        v1::ItemError { retry_after, metadata, ..error(8, "QUEUE_FULL") }
    }

    fn put(&mut self, body: Bytes) -> u64 {
        let sequence = self.messages.len() as u64 + 1;
        let (queue, saga, output) = (String::new(), None, Bytes::new());
        self.messages.insert(sequence, Held { body, state: State::Ready, receive_count: 0, queue, saga, output });
        sequence
    }

    /// The message that a token leases, if the lease is live.
    fn leased(&mut self, token: &Bytes) -> Option<&mut Held> {
        let (sequence, count) = token.split_at(8);
        let sequence = u64::from_be_bytes(sequence.try_into().ok()?);
        let count = u32::from_be_bytes(count.try_into().ok()?);
        let held = self.messages.get_mut(&sequence)?;
        let live = matches!(held.state, State::Leased(until) if until >= Instant::now());
        (live && held.receive_count == count).then_some(held)
    }

    /// Bodies that stand more than once on the queue.
    pub(crate) fn doubles(&self) -> usize {
        let bodies: BTreeSet<_> = self.messages.values().map(|held| held.body.clone()).collect();
        self.messages.len() - bodies.len()
    }
}

fn token(sequence: u64, receive_count: u32) -> Bytes {
    [&sequence.to_be_bytes()[..], &receive_count.to_be_bytes()[..]].concat().into()
}

fn error(code: i32, reason: &str) -> v1::ItemError {
    v1::ItemError { code, reason: reason.to_owned(), message: "no".to_owned(), ..Default::default() }
}

/// A client of `addresses` that is quick to try again.
pub(crate) fn client(addresses: &[SocketAddr]) -> Client {
    let policy = RetryPolicy {
        timeout: Duration::from_secs(20),
        attempt_timeout: Duration::from_secs(2),
        backoff_base: Duration::from_millis(1),
        backoff_cap: Duration::from_millis(20),
        ..RetryPolicy::default()
    };
    let addresses = addresses.iter().map(SocketAddr::to_string);
    Client::builder().addresses(addresses).retry(policy).connect().expect("addresses")
}
