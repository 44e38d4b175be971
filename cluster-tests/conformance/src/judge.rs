//! What the server says has happened. The judge calls the nodes directly, and uses no SDK.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use serde_json::Value;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient as Admin;
use ticketrail_proto::v1::cluster_service_client::ClusterServiceClient as Clusters;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient as Commits;
use ticketrail_proto::v1::dead_letter_service_client::DeadLetterServiceClient as DeadLetters;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient as Queues;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient as Sagas;
use ticketrail_proto::v1::schedule_service_client::ScheduleServiceClient as Schedules;
use ticketrail_proto::v1::settlement::Verdict;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient as Topics;
use tokio::runtime::Runtime;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Response, Status};

use crate::wait::{same, until};

/// The time of one attempt.
const ATTEMPT: Duration = Duration::from_secs(3);

/// The codes that say neither yes nor no.
const UNDECIDED: [Code; 5] =
    [Code::Unavailable, Code::Unknown, Code::Cancelled, Code::DeadlineExceeded, Code::Internal];

/// Connections to the nodes of a cluster.
pub(crate) struct Nodes {
    channels: Vec<Channel>,
    current: AtomicUsize,
    token: Option<String>,
    runtime: Arc<Runtime>,
}

impl Nodes {
    pub(crate) fn encrypted(runtime: &Arc<Runtime>, nodes: &[String], ca: &[u8], token: &str) -> anyhow::Result<Self> {
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
        let endpoint = |node| Endpoint::from_shared(format!("https://{node}"))?.tls_config(tls.clone());
        Ok(Self::of(runtime, nodes.iter().map(endpoint).collect::<Result<_, _>>()?, Some(token)))
    }

    pub(crate) fn plain(runtime: &Arc<Runtime>, url: String) -> anyhow::Result<Self> {
        Ok(Self::of(runtime, vec![Endpoint::from_shared(url)?], None))
    }

    fn of(runtime: &Arc<Runtime>, endpoints: Vec<Endpoint>, token: Option<&str>) -> Self {
        let _entered = runtime.enter();
        let connect = |endpoint: Endpoint| endpoint.connect_timeout(ATTEMPT).timeout(ATTEMPT).connect_lazy();
        let channels = endpoints.into_iter().map(connect).collect();
        let token = token.map(|token| format!("Bearer {token}"));
        Self { channels, current: AtomicUsize::new(0), token, runtime: Arc::clone(runtime) }
    }

    pub(crate) fn cluster_id(&self) -> anyhow::Result<String> {
        Ok(self.status()?.cluster_id)
    }

    pub(crate) fn seal(&self) -> anyhow::Result<()> {
        let seal = v1::SealClusterRequest { cluster_id: self.cluster_id()?, validate_only: false };
        self.call(seal, async |channel, request| Clusters::new(channel).seal_cluster(request).await).map(drop)
    }

    /// The index of a node that is a follower now.
    pub(crate) fn follower(&self) -> anyhow::Result<usize> {
        let mut at = 0;
        until("a follower", || {
            at = (at + 1) % self.channels.len();
            let (channels, runtime) = (vec![self.channels[at].clone()], Arc::clone(&self.runtime));
            let node = Self { channels, current: AtomicUsize::new(0), token: self.token.clone(), runtime };
            same("its role", node.status()?.role(), v1::NodeRole::Follower).map(|()| at)
        })
    }

    fn status(&self) -> anyhow::Result<v1::GetStatusResponse> {
        self.call(v1::GetStatusRequest {}, async |channel, request| Admin::new(channel).get_status(request).await)
    }

    /// Sends `message` to one node after the other, until one says yes or no.
    fn call<M: Clone, R>(
        &self,
        message: M,
        send: impl AsyncFn(Channel, Request<M>) -> Result<Response<R>, Status>,
    ) -> anyhow::Result<R> {
        let answer = until("an answer to the judge", || {
            let (at, mut request) = (self.current.load(Ordering::Relaxed), Request::new(message.clone()));
            if let Some(token) = &self.token {
                request.metadata_mut().insert("authorization", token.parse()?);
            }
            let attempt = async { tokio::time::timeout(ATTEMPT, send(self.channels[at].clone(), request)).await };
            match self.runtime.block_on(attempt).unwrap_or_else(|_| Err(Status::deadline_exceeded("silence"))) {
                Err(status) if UNDECIDED.contains(&status.code()) => {
                    self.current.store((at + 1) % self.channels.len(), Ordering::Relaxed);
                    Err(status.into())
                }
                answer => Ok(answer),
            }
        });
        Ok(answer??.into_inner())
    }
}

macro_rules! call {
    ($judge:expr, $service:ident . $method:ident, $message:expr) => {
        $judge.nodes.call($message, async |channel, request| $service::new(channel).$method(request).await)
    };
}

/// The judge of one namespace.
pub(crate) struct Judge<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) namespace: String,
}

/// A new request id. `repeat` does no harm on a first attempt.
fn request_id() -> Option<v1::RequestId> {
    let token = Bytes::copy_from_slice(&fastrand::u128(..).to_be_bytes());
    Some(v1::RequestId { token, repeat: true, ..Default::default() })
}

pub(crate) fn duration(time: Duration) -> Option<prost_types::Duration> {
    time.try_into().ok()
}

/// JSON that the server holds.
pub(crate) fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_else(|_| format!("not JSON: {}", bytes.escape_ascii()).into())
}

/// Queues.
impl Judge<'_> {
    /// Creates a queue whose retries come at once, and which keeps the outcomes of its acks.
    pub(crate) fn queue(&self, queue: &str, settings: v1::QueueSettings) -> anyhow::Result<()> {
        let settings = v1::QueueSettings {
            backoff_base: duration(Duration::from_millis(10)),
            backoff_cap: duration(Duration::from_millis(100)),
            outcome_retention: duration(Duration::from_secs(3_600)),
            ..settings
        };
        let request = v1::CreateQueueRequest {
            request_id: request_id(),
            namespace: self.namespace.clone(),
            queue: queue.to_owned(),
            settings: Some(settings),
            ..Default::default()
        };
        call!(self, Admin.create_queue, request).map(drop)
    }

    /// Creates queues with the default settings, but for those of [`Judge::queue`].
    pub(crate) fn queues(&self, queues: &[&str]) -> anyhow::Result<()> {
        queues.iter().try_for_each(|queue| self.queue(queue, v1::QueueSettings::default()))
    }

    /// Creates a topic, and a queue of the same name that gets its events.
    pub(crate) fn topic(&self, topic: &str) -> anyhow::Result<()> {
        self.queues(&[topic])?;
        let (namespace, topic) = (self.namespace.clone(), topic.to_owned());
        let create = v1::CreateTopicRequest {
            request_id: request_id(),
            namespace: namespace.clone(),
            topic: topic.clone(),
            ..Default::default()
        };
        call!(self, Topics.create_topic, create)?;
        let queue = topic.clone();
        let subscribe =
            v1::SubscribeRequest { request_id: request_id(), namespace, topic, queue, ..Default::default() };
        call!(self, Topics.subscribe, subscribe).map(drop)
    }

    /// Enqueues a message, and returns its id.
    pub(crate) fn send(&self, queue: &str, body: impl ToString) -> anyhow::Result<String> {
        self.enqueue(queue, v1::NewMessage { body: body.to_string().into(), ..Default::default() })
    }

    /// The same for a message with more than a body.
    pub(crate) fn enqueue(&self, queue: &str, message: v1::NewMessage) -> anyhow::Result<String> {
        let request = v1::EnqueueRequest {
            request_id: request_id(),
            namespace: self.namespace.clone(),
            queue: queue.to_owned(),
            messages: vec![message],
            ..Default::default()
        };
        match call!(self, Queues.enqueue, request)?.results.pop().and_then(|result| result.outcome) {
            Some(v1::enqueue_result::Outcome::Enqueued(enqueued)) => Ok(enqueued.message_id),
            other => bail!("expected to enqueue to {queue}, but got {other:?}"),
        }
    }

    /// Waits for a message, and leases it for longer than any case takes.
    pub(crate) fn receive(&self, queue: &str) -> anyhow::Result<v1::Delivery> {
        until(&format!("a message in {queue}"), || {
            let request = v1::ReceiveRequest {
                request_id: request_id(),
                namespace: self.namespace.clone(),
                queue: queue.to_owned(),
                wait: duration(Duration::from_secs(1)),
                lease: duration(Duration::from_secs(600)),
                ..Default::default()
            };
            call!(self, Queues.receive, request)?.deliveries.pop().context("none is ready")
        })
    }

    pub(crate) fn ack(&self, delivery: &v1::Delivery) -> anyhow::Result<()> {
        self.settle(delivery, Verdict::Ack(v1::Ack::default()))
    }

    pub(crate) fn ack_with(&self, delivery: &v1::Delivery, output: &Value) -> anyhow::Result<()> {
        self.settle(delivery, Verdict::Ack(v1::Ack { output: output.to_string().into() }))
    }

    pub(crate) fn release(&self, delivery: &v1::Delivery) -> anyhow::Result<()> {
        self.settle(delivery, Verdict::Release(v1::Release::default()))
    }

    fn settle(&self, delivery: &v1::Delivery, verdict: Verdict) -> anyhow::Result<()> {
        let settlements = vec![v1::Settlement { lease_token: delivery.lease_token.clone(), verdict: Some(verdict) }];
        let request = v1::SettleRequest { request_id: request_id(), settlements, ..Default::default() };
        match call!(self, Queues.settle, request)?.results.pop().and_then(|result| result.outcome) {
            Some(v1::settle_result::Outcome::Error(error)) => {
                bail!("expected the judge's lease, but {}", error.message)
            }
            _ => Ok(()),
        }
    }

    /// Sends all dead letters of a queue back.
    pub(crate) fn redrive(&self, queue: &str) -> anyhow::Result<()> {
        let (namespace, queue) = (self.namespace.clone(), queue.to_owned());
        let request = v1::StartRedriveRequest { request_id: request_id(), namespace, queue, ..Default::default() };
        call!(self, DeadLetters.start_redrive, request).map(drop)
    }

    pub(crate) fn stats(&self, queue: &str) -> anyhow::Result<v1::QueueStats> {
        let request =
            v1::GetQueueRequest { namespace: self.namespace.clone(), queue: queue.to_owned(), ..Default::default() };
        call!(self, Admin.get_queue, request)?.queue.and_then(|queue| queue.stats).context("expected counters")
    }

    /// Waits until the counters of a queue are as `what` says.
    pub(crate) fn until_stats(
        &self,
        queue: &str,
        what: &str,
        holds: impl Fn(&v1::QueueStats) -> bool,
    ) -> anyhow::Result<v1::QueueStats> {
        until(&format!("{what} in {queue}"), || {
            let stats = self.stats(queue)?;
            let v1::QueueStats { enqueued, ready, delayed, leased, acked, failed, leases_expired, .. } = stats;
            ensure!(
                holds(&stats),
                "{enqueued} enqueued, {ready} ready, {delayed} delayed, {leased} leased, {acked} acked, {failed} failures, \
                 {leases_expired} expired leases"
            );
            Ok(stats)
        })
    }

    /// Waits until `acks` messages are acked, and fails if any attempt was lost on the way.
    pub(crate) fn acked_cleanly(&self, queue: &str, acks: u64) -> anyhow::Result<()> {
        let stats = self.until_stats(queue, &format!("{acks} acks"), |stats| stats.acked >= acks)?;
        same("acks, failures and expired leases", (stats.acked, stats.failed, stats.leases_expired), (acks, 0, 0))
    }

    fn get(&self, id: &str) -> anyhow::Result<v1::GetResponse> {
        let request =
            v1::GetRequest { namespace: self.namespace.clone(), message_id: id.to_owned(), ..Default::default() };
        call!(self, Queues.get, request)
    }

    /// A message that is not acked.
    pub(crate) fn message(&self, id: &str) -> anyhow::Result<v1::MessageInfo> {
        self.get(id)?.message.context("expected a message, but it is acked")
    }

    /// Waits until a message has had `failures` failures, and returns it.
    pub(crate) fn failed(&self, id: &str, failures: usize) -> anyhow::Result<v1::MessageInfo> {
        until(&format!("{failures} failures of a message"), || {
            let message = self.message(id)?;
            ensure!(message.history.len() >= failures, "it has had {:?}", message.history);
            Ok(message)
        })
    }

    /// Waits until a message is acked, and returns its output.
    pub(crate) fn output(&self, id: &str) -> anyhow::Result<Bytes> {
        until("an ack", || {
            let v1::GetResponse { outcome, message, .. } = self.get(id)?;
            let history = message.map(|message| message.history);
            outcome.map(|outcome| outcome.output).with_context(|| format!("its failures are {history:?}"))
        })
    }
}

/// Schedules.
impl Judge<'_> {
    pub(crate) fn schedule(&self, name: &str) -> anyhow::Result<v1::ScheduleInfo> {
        let request = v1::GetScheduleRequest {
            namespace: self.namespace.clone(),
            schedule: name.to_owned(),
            ..Default::default()
        };
        call!(self, Schedules.get_schedule, request)?.schedule.context("expected a schedule")
    }
}

/// A step that a worker does, and undoes unless `undo` is empty.
pub(crate) fn step(name: &str, queue: &str, undo: &str) -> v1::SagaStep {
    v1::SagaStep { name: name.to_owned(), queue: queue.to_owned(), undo: undo.to_owned(), ..Default::default() }
}

/// A step that waits for a signal, and so keeps its saga open.
pub(crate) fn signal(name: &str) -> v1::SagaStep {
    v1::SagaStep { name: name.to_owned(), signal: true, ..Default::default() }
}

/// The definition and the id of a saga.
pub(crate) type SagaId<'a> = (&'a str, &'a str);

/// Sagas.
impl Judge<'_> {
    pub(crate) fn define(&self, name: &str, steps: Vec<v1::SagaStep>) -> anyhow::Result<()> {
        self.define_for(name, steps, None)
    }

    /// Stores a definition whose finished sagas and their ids are kept for `retention`.
    pub(crate) fn define_for(
        &self,
        name: &str,
        steps: Vec<v1::SagaStep>,
        retention: Option<Duration>,
    ) -> anyhow::Result<()> {
        let definition = v1::SagaDefinition {
            name: name.to_owned(),
            steps,
            deadline: duration(Duration::from_secs(3_600)),
            retention: retention.and_then(duration),
            id_retention: retention.and_then(duration),
            cancelled: Some(v1::SagaEnd { status: "CANCELLED".to_owned(), ..Default::default() }),
            ..Default::default()
        };
        let request = v1::PutSagaDefinitionRequest {
            request_id: request_id(),
            namespace: self.namespace.clone(),
            definition: Some(definition),
            ..Default::default()
        };
        call!(self, Sagas.put_saga_definition, request).map(drop)
    }

    fn key(&self, (definition, id): SagaId<'_>) -> Option<v1::SagaKey> {
        Some(v1::SagaKey { namespace: self.namespace.clone(), definition: definition.to_owned(), id: id.to_owned() })
    }

    /// The idempotency key of a step; `direction` is `do` or `undo`.
    pub(crate) fn idempotency_key(&self, (definition, id): SagaId<'_>, step: &str, direction: &str) -> String {
        format!("{}|{definition}|{step}|{direction}|{id}", self.namespace)
    }

    /// Starts a saga. Fails if its id is taken.
    pub(crate) fn start(&self, saga: SagaId<'_>, input: &Value) -> anyhow::Result<()> {
        self.start_with(saga, input, BTreeMap::new())
    }

    /// Starts a saga for each input, whose `key` is its id.
    pub(crate) fn start_all(&self, definition: &str, inputs: &[Value]) -> anyhow::Result<()> {
        let part = |input: &Value| {
            let saga = self.key((definition, input["key"].as_str().unwrap_or_default()));
            let start = v1::StartSagaRequest { saga, input: input.to_string().into(), ..Default::default() };
            v1::SagaPart { change: Some(v1::saga_part::Change::Start(start)) }
        };
        inputs.chunks(50).try_for_each(|inputs| {
            let (namespace, saga) = (self.namespace.clone(), inputs.iter().map(part).collect());
            let request = v1::CommitRequest { request_id: request_id(), namespace, saga, ..Default::default() };
            call!(self, Commits.commit, request).map(drop)
        })
    }

    /// The same as a start that is resent after a restore.
    pub(crate) fn resend(&self, saga: SagaId<'_>, input: &Value) -> anyhow::Result<()> {
        self.start_with(saga, input, [("ticketrail-resent".to_owned(), "true".to_owned())].into())
    }

    fn start_with(&self, saga: SagaId<'_>, input: &Value, headers: BTreeMap<String, String>) -> anyhow::Result<()> {
        let (saga, input) = (self.key(saga), input.to_string().into());
        let request = v1::StartSagaRequest { request_id: request_id(), saga, input, headers, ..Default::default() };
        same("already started", call!(self, Sagas.start_saga, request)?.already_started, false)
    }

    pub(crate) fn cancel(&self, saga: SagaId<'_>) -> anyhow::Result<()> {
        let request = v1::CancelSagaRequest { request_id: request_id(), saga: self.key(saga), ..Default::default() };
        call!(self, Sagas.cancel_saga, request).map(drop)
    }

    pub(crate) fn cancel_by_force(&self, saga: SagaId<'_>) -> anyhow::Result<()> {
        let request =
            v1::CancelSagaRequest { request_id: request_id(), saga: self.key(saga), force: true, ..Default::default() };
        call!(self, Sagas.cancel_saga, request).map(drop)
    }

    /// Moves a saga to another version of its definition.
    pub(crate) fn migrate(&self, (definition, id): SagaId<'_>, version: u32) -> anyhow::Result<()> {
        let request = v1::MigrateSagaRequest {
            request_id: request_id(),
            namespace: self.namespace.clone(),
            definition: definition.to_owned(),
            version,
            ids: vec![id.to_owned()],
            ..Default::default()
        };
        let result = call!(self, Sagas.migrate_saga, request)?.results.pop().context("expected a result")?;
        ensure!(result.outcome() == v1::SagaMigrationOutcome::Migrated, "expected to move {id}, but got {result:?}");
        Ok(())
    }

    /// Ends the backoff of a step, or of its undo.
    pub(crate) fn retry(&self, saga: SagaId<'_>, step: &str) -> anyhow::Result<()> {
        let (saga, step) = (self.key(saga), step.to_owned());
        let request = v1::RetryStepRequest { request_id: request_id(), saga, step, ..Default::default() };
        call!(self, Sagas.retry_step, request).map(drop)
    }

    pub(crate) fn saga(&self, saga: SagaId<'_>) -> anyhow::Result<v1::Saga> {
        let request = v1::GetSagaRequest { saga: self.key(saga), with_payloads: true, ..Default::default() };
        call!(self, Sagas.get_saga, request)?.saga.context("expected a saga")
    }

    /// Waits until a step is as `what` says.
    pub(crate) fn until_step(
        &self,
        saga: SagaId<'_>,
        step: &str,
        what: &str,
        holds: impl Fn(&v1::SagaStepStatus) -> bool,
    ) -> anyhow::Result<v1::SagaStepStatus> {
        until(&format!("{what} in the step {step} of {}", saga.1), || {
            let found = self.saga(saga)?.steps.into_iter().find(|found| found.name == step).context("no such step")?;
            ensure!(holds(&found), "it is {:?}, and its last failure {:?}", found.state(), found.last_failure);
            Ok(found)
        })
    }

    /// Waits until a step is in this state.
    pub(crate) fn step_is(
        &self,
        saga: SagaId<'_>,
        step: &str,
        state: v1::SagaStepState,
    ) -> anyhow::Result<v1::SagaStepStatus> {
        self.until_step(saga, step, &format!("{state:?}"), |found| found.state() == state)
    }

    /// Waits until a step, or its undo, has failed with this code.
    pub(crate) fn step_fails(&self, saga: SagaId<'_>, step: &str, code: &str) -> anyhow::Result<v1::SagaStepStatus> {
        self.until_step(saga, step, &format!("the failure {code}"), |found| {
            let past = found.past.iter().filter_map(|past| past.last_failure.as_ref());
            found.last_failure.iter().chain(past).any(|failure| failure.code == code)
        })
    }
}
