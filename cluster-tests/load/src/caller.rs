//! One client. It makes one call at a time, retries it, and records it.

mod admin;

use std::future::Future;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ticketrail_history::Recorder;
use ticketrail_history::format::{
    Answer, Call, CancelOutcome, Delivery, EnqueueOutcome, EnqueuePart, Kind, NewMessage, NewTime, Op, Output,
    QueueName, Refusal, Reply, Rid, Settle, SettleOutcome, Stats, Target, TimeOutcome, Token, Verdict, body,
    fingerprint,
};
use ticketrail_proto::reason;
use ticketrail_proto::v1;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::attempt::Ended;
use crate::meter::Meter;
use crate::methods::{
    cancel, commit, enqueue, extend, get_queue, open_session, publish, receive, reschedule, settle, subscribe,
};
use crate::plan::Plan;
use crate::publisher::{NewEvent, REGION, Subscription};
use crate::tally::Tally;
use crate::wire;
use ticketrail_poll::pass_async;

/// Creates the channel from a client to a node. Both numbers start at 0. It is called where the client runs.
pub type Dial = Arc<dyn Fn(u32, usize) -> Channel + Send + Sync>;

/// The timeouts for calls.
#[derive(Debug, Clone)]
pub struct Patience {
    /// The timeout of an attempt. The wait of a receive is added.
    pub attempt: Duration,
    /// The timeout of a call, over all its attempts. The wait of a receive is added.
    pub whole: Duration,
    /// The pause between two attempts.
    pub pause: Range<Duration>,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            attempt: Duration::from_secs(2),
            whole: Duration::from_secs(20),
            pause: Duration::from_millis(20)..Duration::from_millis(200),
        }
    }
}

/// What all clients of a load share.
pub(crate) struct Shared {
    pub(crate) recorder: Recorder,
    pub(crate) tally: Tally,
    /// Ticks at each successful enqueue.
    pub(crate) writes: Meter,
    dial: Dial,
    nodes: usize,
    /// The next client name for the history.
    names: AtomicU32,
    /// The next value for a message.
    values: AtomicU64,
}

impl Shared {
    pub(crate) fn new(recorder: Recorder, dial: Dial, nodes: usize) -> Self {
        Self {
            recorder,
            tally: Tally::default(),
            writes: Meter::default(),
            dial,
            nodes,
            names: AtomicU32::new(1),
            values: AtomicU64::new(1),
        }
    }
}

/// A client. It records each call, and whether it succeeded, failed, or has an unknown outcome. After an unknown
/// outcome, it continues with a new name and a new session.
pub struct Caller {
    shared: Arc<Shared>,
    name: u32,
    channels: Vec<Channel>,
    /// The node that it calls. After a failure, it changes to the next one.
    at: usize,
    session: Option<Session>,
    patience: Patience,
    /// The percentage of changes that use a request id without a session.
    free: u8,
    rng: fastrand::Rng,
}

struct Session {
    id: u64,
    next: u64,
}

/// A delivery with its lease.
#[derive(Debug, Clone)]
pub struct Held {
    /// The delivery, as the history records it.
    pub delivery: Delivery,
    /// The lease token.
    pub token: Bytes,
    /// When the receive was sent. The lease counts from here.
    pub since: Instant,
}

/// What to do with one lease.
#[derive(Debug, Clone)]
pub struct Part {
    /// The lease token.
    pub token: Bytes,
    /// The verdict.
    pub verdict: Verdict,
    /// The output for an ack. Empty: none.
    pub output: Bytes,
}

/// The parts of one commit.
#[derive(Debug, Clone, Default)]
pub struct Parts {
    /// Leases to settle.
    pub settle: Vec<Part>,
    /// Messages to cancel.
    pub cancel: Vec<Target>,
    /// Messages to reschedule.
    pub reschedule: Vec<NewTime>,
    /// Messages to enqueue: queue, message and body.
    pub enqueue: Vec<(String, NewMessage, Bytes)>,
}

impl Part {
    fn recorded(&self) -> Settle {
        let out = Output { h: fingerprint(&self.output), n: self.output.len() as u64 };
        let out = (self.verdict == Verdict::Ack && !self.output.is_empty()).then_some(out);
        Settle { tok: Token::of(&self.token), how: self.verdict, out }
    }
}

impl Caller {
    /// Creates client number `number`. Its random choices come from `seed`. Must be called where the client runs.
    pub(crate) fn new(shared: Arc<Shared>, number: u32, patience: Patience, free: u8, seed: u64) -> Self {
        let channels = (0..shared.nodes).map(|node| (shared.dial)(number, node)).collect();
        let name = shared.names.fetch_add(1, Ordering::Relaxed);
        let rng = fastrand::Rng::with_seed(seed);
        let at = number as usize % shared.nodes.max(1);
        Self { shared, name, channels, at, session: None, patience, free, rng }
    }

    /// The generator for its random choices.
    pub fn rng(&mut self) -> &mut fastrand::Rng {
        &mut self.rng
    }

    /// A message with a unique value, and its body.
    pub fn message(&self, bytes: usize, delay: Duration) -> (NewMessage, Bytes) {
        let v = self.shared.values.fetch_add(1, Ordering::Relaxed);
        let body = body::make(v, bytes);
        let d = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        (NewMessage { d, ..NewMessage::plain(v, fingerprint(&body), body.len() as u64) }, body.into())
    }

    /// Enqueues messages, each with its own result. Returns the results.
    pub async fn enqueue(
        &mut self,
        queue: &str,
        messages: &[(NewMessage, Bytes)],
    ) -> Result<Vec<EnqueueOutcome>, Ended> {
        let wire: Vec<_> = messages.iter().map(|(message, body)| wire::new_message(body.clone(), message)).collect();
        let m = messages.iter().map(|(message, _)| message.clone()).collect();
        let call = Call::Enqueue { q: QueueName::new("", queue), m, all: false };
        let make = |id, _| v1::EnqueueRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            messages: wire.clone(),
            ..Default::default()
        };
        let read = |response: v1::EnqueueResponse| {
            let e = response.results.into_iter().map(wire::enqueue_result).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Enqueued { e: e.clone() }), e))
        };
        let outcomes = self.change(call, Duration::ZERO, make, enqueue, read).await?;
        self.shared.writes.tick();
        let accepted = outcomes.iter().filter(|outcome| matches!(outcome, EnqueueOutcome::In { .. })).count();
        self.shared.tally.see("messages", accepted);
        self.shared.tally.see("accepted_enqueues", usize::from(accepted > 0));
        let duplicates = outcomes.iter().filter(|outcome| matches!(outcome, EnqueueOutcome::In { dup: Some(_), .. }));
        self.shared.tally.see("duplicates", duplicates.count());
        let by_key =
            |outcome: &&EnqueueOutcome| matches!(outcome, EnqueueOutcome::No(refusal) if refusal.key.is_some());
        self.shared.tally.see("keys_full", outcomes.iter().filter(by_key).count());
        Ok(outcomes)
    }

    /// Leases messages from queues, in order of preference.
    pub async fn receive(
        &mut self,
        queues: &[String],
        max: u32,
        wait: Duration,
        lease: Duration,
    ) -> Result<Vec<Held>, Ended> {
        let since = Instant::now();
        let (queue, more) = split(queues);
        let call = Call::Receive {
            q: QueueName::new("", queue),
            then: more.iter().map(|queue| QueueName::new("", queue)).collect(),
            max,
            wait: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            lease: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX),
            auto: false,
        };
        let worker = format!("client {}", self.name);
        let make = |id, left: Duration| v1::ReceiveRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            more_queues: more.to_vec(),
            max_messages: max,
            wait: Some(wire::duration(left)),
            lease: (!lease.is_zero()).then(|| wire::duration(lease)),
            worker: worker.clone(),
            ..Default::default()
        };
        let read = |response: v1::ReceiveResponse| {
            let read = |delivery| wire::delivery(delivery, !more.is_empty());
            let deliveries = response.deliveries.into_iter().map(read).collect::<Result<Vec<_>, _>>()?;
            let d = deliveries.iter().map(|(delivery, _)| delivery.clone()).collect();
            let told = wire::told(response.position, response.origin, Answer::Received { d });
            Ok((told, deliveries))
        };
        let deliveries = self.change(call, wait, make, receive, read).await?;
        let tally = &self.shared.tally;
        tally.see("deliveries", deliveries.len());
        tally.see("redeliveries", deliveries.iter().filter(|(delivery, _)| delivery.rc > 1).count());
        tally.see("dead", deliveries.iter().filter(|(delivery, _)| delivery.dead.is_some()).count());
        Ok(deliveries.into_iter().map(|(delivery, token)| Held { delivery, token, since }).collect())
    }

    /// Receives messages of a queue and acks them at once (at most once). Returns how many there were.
    pub async fn take(&mut self, queue: &str, max: u32, wait: Duration) -> Result<usize, Ended> {
        let call = Call::Receive {
            q: QueueName::new("", queue),
            then: Vec::new(),
            max,
            wait: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            lease: 0,
            auto: true,
        };
        let worker = format!("client {}", self.name);
        let make = |id, left: Duration| v1::ReceiveRequest {
            request_id: Some(id),
            queue: queue.to_owned(),
            max_messages: max,
            wait: Some(wire::duration(left)),
            worker: worker.clone(),
            auto_ack: true,
            ..Default::default()
        };
        let read = |response: v1::ReceiveResponse| {
            let d = response.deliveries.into_iter().map(|delivery| wire::taken(delivery, false));
            let d = d.collect::<Result<Vec<_>, _>>()?;
            let count = d.len();
            Ok((wire::told(response.position, response.origin, Answer::Taken { d }), count))
        };
        let count = self.change(call, wait, make, receive, read).await?;
        self.shared.tally.see("taken", count);
        Ok(count)
    }

    /// Cancels messages that no worker has, each with its own result.
    pub async fn cancel(&mut self, targets: &[Target]) -> Result<Vec<CancelOutcome>, Ended> {
        let call = Call::Cancel { c: targets.to_vec() };
        let make = |id, _| v1::CancelRequest {
            request_id: Some(id),
            messages: targets.iter().map(wire::target).collect(),
            ..Default::default()
        };
        let read = |response: v1::CancelResponse| {
            let c = response.results.into_iter().map(wire::cancel_result).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Cancelled { c: c.clone() }), c))
        };
        let outcomes = self.change(call, Duration::ZERO, make, cancel, read).await?;
        let cancelled = outcomes.iter().filter(|outcome| matches!(outcome, CancelOutcome::Cancelled { .. }));
        self.shared.tally.see("cancelled", cancelled.count());
        Ok(outcomes)
    }

    /// Reschedules messages, each with its own result.
    pub async fn reschedule(&mut self, times: &[NewTime]) -> Result<Vec<TimeOutcome>, Ended> {
        let call = Call::Reschedule { t: times.to_vec() };
        let make = |id, _| v1::RescheduleRequest {
            request_id: Some(id),
            reschedules: times.iter().map(wire::new_time).collect(),
            ..Default::default()
        };
        let read = |response: v1::RescheduleResponse| {
            let t = response.results.into_iter().map(wire::reschedule_result).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Rescheduled { t: t.clone() }), t))
        };
        let outcomes = self.change(call, Duration::ZERO, make, reschedule, read).await?;
        let moved = outcomes.iter().filter(|outcome| matches!(outcome, TimeOutcome::Moved { .. }));
        self.shared.tally.see("rescheduled", moved.count());
        Ok(outcomes)
    }

    /// Settles or extends leases, each with its own result.
    pub async fn settle(&mut self, parts: &[Part]) -> Result<Vec<SettleOutcome>, Ended> {
        let call = Call::Settle { s: parts.iter().map(Part::recorded).collect() };
        let make = |id, _| v1::SettleRequest {
            request_id: Some(id),
            settlements: parts.iter().map(wire::settlement).collect(),
            ..Default::default()
        };
        let read = |response: v1::SettleResponse| {
            let s = response.results.into_iter().map(wire::settle_result).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Settled { s: s.clone() }), s))
        };
        let outcomes = self.change(call, Duration::ZERO, make, settle, read).await?;
        self.saw(&outcomes);
        Ok(outcomes)
    }

    /// Extends leases, each with its own result. Each new lease lasts `lease` from when the change is applied.
    pub async fn extend(&mut self, tokens: &[Bytes], lease: Duration) -> Result<Vec<SettleOutcome>, Ended> {
        let how = Verdict::Extend { lease: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX) };
        let call =
            Call::Settle { s: tokens.iter().map(|token| Settle { tok: Token::of(token), how, out: None }).collect() };
        let make = |id, _| v1::ExtendRequest {
            request_id: Some(id),
            extensions: tokens
                .iter()
                .map(|token| v1::Extension {
                    lease_token: token.clone(),
                    lease: Some(wire::duration(lease)),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let read = |response: v1::ExtendResponse| {
            let s = response.results.into_iter().map(wire::extend_result).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Settled { s: s.clone() }), s))
        };
        let outcomes = self.change(call, Duration::ZERO, make, extend, read).await?;
        self.saw(&outcomes);
        Ok(outcomes)
    }

    /// Settles leases, cancels and reschedules messages, and enqueues messages, in one atomic step. Returns the results
    /// of the enqueues.
    pub async fn commit(&mut self, parts: &Parts) -> Result<Vec<EnqueueOutcome>, Ended> {
        let enqueue =
            |(queue, m, _): &(String, NewMessage, Bytes)| EnqueuePart { q: QueueName::new("", queue), m: m.clone() };
        let call = Call::Commit {
            s: parts.settle.iter().map(Part::recorded).collect(),
            c: parts.cancel.clone(),
            t: parts.reschedule.clone(),
            e: parts.enqueue.iter().map(enqueue).collect(),
            alone: false,
        };
        let make = |id, _| v1::CommitRequest {
            request_id: Some(id),
            settle: parts.settle.iter().map(wire::settlement).collect(),
            cancel: parts.cancel.iter().map(wire::target).collect(),
            reschedule: parts.reschedule.iter().map(wire::new_time).collect(),
            enqueue: parts
                .enqueue
                .iter()
                .map(|(queue, message, body)| v1::Enqueue {
                    queue: queue.clone(),
                    message: Some(wire::new_message(body.clone(), message)),
                })
                .collect(),
            ..Default::default()
        };
        let read = |response: v1::CommitResponse| {
            let s = response.settled.into_iter().map(wire::settle_result).collect::<Result<Vec<_>, _>>()?;
            let c = response.cancelled.into_iter().map(wire::cancel_result).collect::<Result<Vec<_>, _>>()?;
            let t = response.rescheduled.into_iter().map(wire::reschedule_result).collect::<Result<Vec<_>, _>>()?;
            let e = response.enqueued.into_iter().map(wire::enqueue_result).collect::<Result<Vec<_>, _>>()?;
            let answer = Answer::Committed { s: s.clone(), c, t, e: e.clone() };
            Ok((wire::told(response.position, None, answer), (s, e)))
        };
        match self.change(call, Duration::ZERO, make, commit, read).await {
            Ok((settled, enqueued)) => {
                self.shared.writes.tick();
                self.shared.tally.see("children", parts.enqueue.len());
                self.saw(&settled);
                Ok(enqueued)
            }
            Err(ended) => {
                if matches!(&ended, Ended::Refused(refusal) if refusal.why == reason::LEASE_LOST) {
                    self.shared.tally.see("leases_lost", 1);
                }
                Err(ended)
            }
        }
    }

    /// Subscribes a queue to a topic, which is created if it does not exist.
    pub async fn subscribe(&mut self, topic: &str, subscription: &Subscription) -> Result<(), Ended> {
        let prefixes = vec![subscription.prefix.to_owned()];
        let condition = v1::TagCondition { tag: REGION.to_owned(), prefixes, ..Default::default() };
        let make = |id, _| v1::SubscribeRequest {
            request_id: Some(id),
            topic: topic.to_owned(),
            queue: subscription.queue.clone(),
            filter: Some(v1::EventFilter { types: Vec::new(), tags: vec![condition.clone()] }),
            ..Default::default()
        };
        let read =
            |response: v1::SubscribeResponse| Ok((wire::told(response.position, None, Answer::Changed { q: 0 }), ()));
        self.change(Call::Topic, Duration::ZERO, make, subscribe, read).await
    }

    /// Publishes events to the plan's topic. `again`: they were published before, so no subscriber gets them.
    pub async fn publish(&mut self, plan: &Plan, events: &[NewEvent], again: bool) -> Result<(), Ended> {
        let subscriptions = if again { Vec::new() } else { plan.subscriptions() };
        let copies = |event: &NewEvent| {
            let wanted = subscriptions.iter().filter(|subscription| event.region.starts_with(subscription.prefix));
            let copy = |subscription: &Subscription| {
                let v = body::copy(event.message.v, &subscription.queue);
                let q = QueueName::new("", &subscription.queue);
                EnqueuePart { q, m: NewMessage { v, ..event.message.clone() } }
            };
            wanted.map(copy).collect::<Vec<_>>()
        };
        let call = Call::Publish { e: events.iter().flat_map(copies).collect() };
        let make = |id, _| v1::PublishRequest {
            request_id: Some(id),
            topic: plan.topic(),
            events: events.iter().map(wire::new_event).collect(),
            ..Default::default()
        };
        let read = |response: v1::PublishResponse| {
            let copies = response.results.into_iter().map(wire::copies).collect::<Result<Vec<_>, _>>()?;
            Ok((wire::told(response.position, None, Answer::Published { n: copies.iter().sum() }), ()))
        };
        self.change(call, Duration::ZERO, make, publish, read).await?;
        self.shared.writes.tick();
        self.shared.tally.see(if again { "events_again" } else { "events" }, events.len());
        Ok(())
    }

    /// The counters of a queue. `None`: there is no such queue.
    pub async fn stats(&mut self, queue: &str) -> Result<Option<Stats>, Ended> {
        let call = Call::Stats { q: QueueName::new("", queue) };
        let make = || v1::GetQueueRequest { queue: queue.to_owned(), ..Default::default() };
        let read = |response: v1::GetQueueResponse| {
            let info = response.queue.ok_or_else(|| wire::nonsense("an answer without the queue"))?;
            let stats = wire::stats(info)?;
            Ok((wire::told(None, response.origin, Answer::Stats(Some(stats))), Some(stats)))
        };
        self.read(call, make, get_queue, read, reason::QUEUE_NOT_FOUND, Answer::Stats(None)).await
    }

    /// Counts something that the client does on purpose.
    pub(crate) fn see(&self, what: &'static str) {
        self.shared.tally.see(what, 1);
    }

    fn saw(&self, outcomes: &[SettleOutcome]) {
        let lost = |outcome: &&SettleOutcome| matches!(outcome, SettleOutcome::No(refusal) if refusal.why == reason::LEASE_LOST);
        let tally = &self.shared.tally;
        tally.see("acked", outcomes.iter().filter(|outcome| matches!(outcome, SettleOutcome::Acked)).count());
        tally.see("leases_lost", outcomes.iter().filter(lost).count());
    }

    /// Makes a change, with the next number of its session or with an id without a session.
    async fn change<Req, Resp, T, Sent>(
        &mut self,
        call: Call,
        wait: Duration,
        make: impl Fn(v1::RequestId, Duration) -> Req,
        send: impl Fn(Channel, Request<Req>) -> Sent,
        read: impl Fn(Resp) -> Result<(Reply, T), Refusal>,
    ) -> Result<T, Ended>
    where
        Sent: Future<Output = Result<Response<Resp>, Status>>,
    {
        let rid = if self.rng.u8(0..100) < self.free {
            Rid::token(self.rng.u64(..), self.rng.u64(..))
        } else {
            let session = self.session().await?;
            let seq = session.next;
            session.next += 1;
            Rid::of(session.id, seq)
        };
        let make = |repeat, left| {
            let Rid { session, seq, free } = rid;
            let id = if free {
                let token = [session.to_be_bytes(), seq.to_be_bytes()].concat();
                v1::RequestId { token: token.into(), repeat, ..Default::default() }
            } else {
                // The client makes one call at a time, so all earlier ones are finished.
                v1::RequestId { session_id: session, seq, seen_below: seq, repeat, ..Default::default() }
            };
            make(id, left)
        };
        self.attempts(Some(rid), call, wait, make, send, read).await
    }

    /// The client's session. Opens one if needed.
    async fn session(&mut self) -> Result<&mut Session, Ended> {
        let session = match self.session.take() {
            Some(session) => session,
            None => {
                let make = |_, _| v1::OpenSessionRequest { renew: 0 };
                let read = |response: v1::OpenSessionResponse| {
                    let answer = Answer::Session { s: response.session_id };
                    Ok((wire::told(response.position, None, answer), response.session_id))
                };
                let id = self.attempts(None, Call::Open { renew: 0 }, Duration::ZERO, make, open_session, read).await?;
                Session { id, next: 1 }
            }
        };
        Ok(self.session.insert(session))
    }

    /// Makes a read. If it is refused with the reason `missing`, the answer `nothing` is recorded.
    async fn read<Req, Resp, T: Default, Sent>(
        &mut self,
        call: Call,
        make: impl Fn() -> Req,
        send: impl Fn(Channel, Request<Req>) -> Sent,
        read: impl Fn(Resp) -> Result<(Reply, T), Refusal>,
        missing: &'static str,
        nothing: Answer,
    ) -> Result<T, Ended>
    where
        Sent: Future<Output = Result<Response<Resp>, Status>>,
    {
        let kind = call.kind();
        let op = self.shared.recorder.invoke(self.name, None, call);
        let ended = match self.attempt(self.patience.attempt, make(), send, read).await {
            Ok((told, value)) => {
                self.answered(kind, op, told);
                return Ok(value);
            }
            Err(ended) => ended,
        };
        if matches!(&ended, Ended::Refused(refusal) if refusal.why == missing) {
            self.answered(kind, op, wire::told(None, None, nothing));
            return Ok(T::default());
        }
        // A read changes nothing, so its outcome is never in doubt.
        self.shared.recorder.fail(self.name, op, ended.clone().refusal());
        self.shared.tally.end(kind, |count| count.failed += 1);
        self.at = (self.at + 1) % self.channels.len();
        Err(ended)
    }

    /// Makes one attempt, at the current node.
    async fn attempt<Req, Resp, T, Sent>(
        &self,
        budget: Duration,
        request: Req,
        send: impl Fn(Channel, Request<Req>) -> Sent,
        read: impl Fn(Resp) -> Result<(Reply, T), Refusal>,
    ) -> Result<(Reply, T), Ended>
    where
        Sent: Future<Output = Result<Response<Resp>, Status>>,
    {
        let mut request = Request::new(request);
        request.set_timeout(budget);
        match timeout(budget, send(self.channels[self.at].clone(), request)).await {
            Ok(Ok(response)) => read(response.into_inner()).map_err(Ended::Unknown),
            Ok(Err(status)) => Err(Ended::of(&status)),
            Err(_) => Err(Ended::Unknown(Refusal::new("NO_ANSWER"))),
        }
    }

    fn answered(&self, kind: Kind, op: Op, told: Reply) {
        self.shared.recorder.ok(self.name, op, told);
        self.shared.tally.end(kind, |count| count.ok += 1);
    }

    /// Makes a call, with all its attempts.
    async fn attempts<Req, Resp, T, Sent>(
        &mut self,
        rid: Option<Rid>,
        call: Call,
        wait: Duration,
        make: impl Fn(bool, Duration) -> Req,
        send: impl Fn(Channel, Request<Req>) -> Sent,
        read: impl Fn(Resp) -> Result<(Reply, T), Refusal>,
    ) -> Result<T, Ended>
    where
        Sent: Future<Output = Result<Response<Resp>, Status>>,
    {
        let kind = call.kind();
        let op = self.shared.recorder.invoke(self.name, rid, call);
        let begun = Instant::now();
        let last = begun + self.patience.whole + wait;
        let mut in_doubt = false;
        loop {
            let left = wait.saturating_sub(begun.elapsed());
            let request = make(in_doubt, left);
            let ended = match self.attempt(self.patience.attempt + left, request, &send, &read).await {
                Ok((told, value)) => {
                    self.answered(kind, op, told);
                    return Ok(value);
                }
                Err(ended) => ended,
            };
            let over = match &ended {
                Ended::Nothing(_) => Instant::now() >= last,
                Ended::Unknown(_) => {
                    // An unused session ends by itself, so it does no harm to open another one.
                    in_doubt |= rid.is_some();
                    Instant::now() >= last
                }
                Ended::Refused(_) => {
                    // The replicated state machine has decided, so earlier attempts do not matter.
                    in_doubt = false;
                    true
                }
                Ended::NoSession(_) => {
                    self.session = None;
                    true
                }
            };
            if over {
                self.give_up(kind, op, in_doubt, ended.clone().refusal());
                return Err(ended);
            }
            self.at = (self.at + 1) % self.channels.len();
            let Range { start, end } = self.patience.pause;
            pass_async(start + end.saturating_sub(start).mul_f64(self.rng.f64())).await;
        }
    }

    fn give_up(&mut self, kind: Kind, op: Op, in_doubt: bool, why: Refusal) {
        if in_doubt {
            self.shared.recorder.info(self.name, op, why);
            self.shared.tally.end(kind, |count| count.unknown += 1);
            self.name = self.shared.names.fetch_add(1, Ordering::Relaxed);
            self.session = None;
        } else {
            self.shared.recorder.fail(self.name, op, why);
            self.shared.tally.end(kind, |count| count.failed += 1);
        }
    }
}

/// Splits a list of queues into the first one and the others.
fn split(queues: &[String]) -> (&str, &[String]) {
    queues.split_first().map_or(("", &[]), |(first, more)| (first, more))
}
