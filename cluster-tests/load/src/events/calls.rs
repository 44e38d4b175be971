//! The calls of a load of events. Each goes to any node, and is repeated until the cluster has carried it out or refused it for good.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use ticketrail_poll::pass_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_client::AdminServiceClient;
use ticketrail_proto::v1::cluster_service_client::ClusterServiceClient;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{EventLedger, EventPlan};

/// The timeout of one attempt.
const PATIENCE: Duration = Duration::from_secs(2);
/// The pause after an attempt that failed, and between two looks at something that is waited for.
pub(super) const PAUSE: Duration = Duration::from_millis(150);
/// How long a receive waits.
const WAIT: Duration = Duration::from_millis(500);
/// The first format in which cursors report gaps, and a repeated failure gives up no step.
const FORMAT: u32 = 11;
/// Longer than any jump of a clock.
pub(super) const LONG: Duration = Duration::from_secs(30 * 86_400);

/// Calls a method with a request until it is answered: `call!(calls, Client::method, request)`.
macro_rules! call {
    ($calls:expr, $client:ident :: $method:ident, $request:expr) => {{
        let request = $request;
        $calls.insist(request, |channel, request| async move { $client::new(channel).$method(request).await }).await
    }};
}
pub(super) use call;

/// One client.
pub(super) struct Calls {
    pub(super) plan: Arc<EventPlan>,
    pub(super) ledger: EventLedger,
    pub(super) rng: Rng,
    nodes: Arc<[Channel]>,
}

impl Calls {
    pub(super) fn new(plan: EventPlan, nodes: Vec<Channel>, ledger: EventLedger, rng: Rng) -> Self {
        Self { plan: Arc::new(plan), ledger, rng, nodes: nodes.into() }
    }

    /// Starts another client. If it fails or does not end, that is a breach.
    pub(super) fn spawn<F>(&mut self, name: &str, client: impl FnOnce(Self) -> F) -> JoinHandle<()>
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        self.ledger.findings().unfinished.insert(name.to_owned());
        self.spawn_worker(name, client)
    }

    /// The same for one that runs until it is aborted.
    pub(super) fn spawn_worker<F>(&mut self, name: &str, client: impl FnOnce(Self) -> F) -> JoinHandle<()>
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let (name, ledger) = (name.to_owned(), self.ledger.clone());
        let (plan, nodes) = (self.plan.clone(), self.nodes.clone());
        let running = client(Self { plan, ledger: ledger.clone(), rng: self.rng.fork(), nodes });
        tokio::spawn(async move {
            if let Err(status) = running.await {
                ledger.wrong(format!(
                    "expected no refusal for {name}, but got {:?}: {}",
                    status.code(),
                    status.message()
                ));
            }
            ledger.findings().unfinished.remove(&name);
        })
    }

    pub(super) async fn insist<R: Clone, T, F>(
        &mut self,
        request: R,
        call: impl Fn(Channel, R) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        loop {
            let node = self.rng.choice(self.nodes.iter()).ok_or_else(|| Status::unavailable("there are no nodes"))?;
            match timeout(PATIENCE, call(node.clone(), request.clone())).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) if is_final(status.code()) => return Err(status),
                Ok(Err(_)) | Err(_) => pass_async(PAUSE).await,
            }
        }
    }

    pub(super) fn namespace(&self) -> String {
        self.plan.namespace.clone()
    }

    /// An id under which a request takes effect once.
    pub(super) fn request_id(&mut self) -> Option<v1::RequestId> {
        Some(v1::RequestId { token: self.rng.u128(..).to_be_bytes().to_vec().into(), ..Default::default() })
    }

    /// Lets a random time pass, of at most this length.
    pub(super) async fn dawdle(&mut self, most: Duration) {
        pass_async(most.mul_f64(self.rng.f64())).await;
    }

    pub(super) async fn until_upgraded(&mut self) -> Result<(), Status> {
        while call!(self, ClusterServiceClient::get_cluster, v1::GetClusterRequest::default())?.entry_format < FORMAT {
            pass_async(PAUSE).await;
        }
        Ok(())
    }

    /// Creates a topic, or gives it a retention of so many bytes.
    pub(super) async fn create_topic(&mut self, topic: &str, max_bytes: Option<u64>) -> Result<(), Status> {
        let request = v1::CreateTopicRequest {
            namespace: self.namespace(),
            topic: topic.to_owned(),
            dedup_window: duration(LONG),
            retention: max_bytes.map(|max_bytes| v1::Retention { max_age: duration(LONG), max_bytes }),
            ..Default::default()
        };
        call!(self, TopicServiceClient::create_topic, request).map(drop)
    }

    /// Creates a queue whose messages soon come again, however often their leases expire.
    pub(super) async fn create_queue(&mut self, queue: &str, settings: v1::QueueSettings) -> Result<(), Status> {
        let settings = v1::QueueSettings {
            max_attempts: Some(0),
            backoff_base: duration(PAUSE),
            backoff_cap: duration(WAIT),
            ..settings
        };
        let request = v1::CreateQueueRequest {
            request_id: self.request_id(),
            namespace: self.namespace(),
            queue: queue.to_owned(),
            settings: Some(settings),
            ..Default::default()
        };
        call!(self, AdminServiceClient::create_queue, request).map(drop)
    }

    /// Publishes an event. Its id keeps out the repeats of this call.
    pub(super) async fn publish(&mut self, topic: &str, event: v1::NewEvent) -> Result<(), Status> {
        let request = v1::PublishRequest {
            namespace: self.namespace(),
            topic: topic.to_owned(),
            events: vec![event],
            all_or_nothing: true,
            ..Default::default()
        };
        call!(self, TopicServiceClient::publish, request).map(drop)
    }

    /// Subscribes a queue. Returns the gap that the cluster reports.
    pub(super) async fn subscribe(
        &mut self,
        (topic, queue): (&str, &str),
        (types, on_full): (Vec<String>, v1::OnFull),
        from: Option<v1::EventPosition>,
    ) -> Result<Option<v1::Gap>, Status> {
        let request = v1::SubscribeRequest {
            request_id: self.request_id(),
            namespace: self.namespace(),
            topic: topic.to_owned(),
            queue: queue.to_owned(),
            filter: Some(v1::EventFilter { types, tags: Vec::new() }),
            on_full: on_full.into(),
            from,
        };
        Ok(call!(self, TopicServiceClient::subscribe, request)?.gap)
    }

    /// Waits until the cursor of a subscription has ended. `None`: it has none.
    pub(super) async fn ended_cursor(&mut self, (topic, queue): (&str, &str)) -> Result<Option<v1::Cursor>, Status> {
        let request = v1::GetTopicRequest { namespace: self.namespace(), topic: topic.to_owned(), stale_ok: false };
        loop {
            let all = call!(self, TopicServiceClient::get_topic, request.clone())?.subscriptions;
            let cursor = all.into_iter().find(|subscription| subscription.queue == queue).and_then(|it| it.cursor);
            let Some(running) = cursor.filter(|cursor| cursor.ended_at.is_none()) else { return Ok(cursor) };
            self.ledger.count("looks at a cursor that waits", (running.state() == v1::CursorState::QueueFull).into());
            pass_async(WAIT).await;
        }
    }

    /// Waits until a queue has no message.
    pub(super) async fn until_empty(&mut self, queue: &str) -> Result<(), Status> {
        let request =
            v1::GetQueueRequest { namespace: self.namespace(), queue: queue.to_owned(), ..Default::default() };
        loop {
            let info = call!(self, AdminServiceClient::get_queue, request.clone())?.queue;
            let stats = info.and_then(|info| info.stats).unwrap_or_default();
            if stats.ready + stats.delayed + stats.blocked + stats.leased == 0 {
                return Ok(());
            }
            pass_async(PAUSE).await;
        }
    }

    /// Receives messages, hands each to `work`, and acks them. If the acks come too late, the messages come again.
    pub(super) async fn work_once(&mut self, queue: &str, mut work: impl FnMut(&v1::Delivery)) -> Result<(), Status> {
        let request = v1::ReceiveRequest {
            request_id: self.request_id(),
            namespace: self.namespace(),
            queue: queue.to_owned(),
            max_messages: self.rng.u32(1..=8),
            wait: duration(WAIT),
            lease: duration(self.plan.lease),
            ..Default::default()
        };
        let deliveries = call!(self, QueueServiceClient::receive, request)?.deliveries;
        deliveries.iter().for_each(&mut work);
        let verdict = Some(v1::settlement::Verdict::Ack(v1::Ack::default()));
        let ack =
            |delivery: v1::Delivery| v1::Settlement { lease_token: delivery.lease_token, verdict: verdict.clone() };
        let settlements: Vec<_> = deliveries.into_iter().map(ack).collect();
        if !settlements.is_empty() {
            let request = v1::SettleRequest { request_id: self.request_id(), settlements, ..Default::default() };
            call!(self, QueueServiceClient::settle, request)?;
        }
        Ok(())
    }
}

fn is_final(code: Code) -> bool {
    matches!(code, Code::AlreadyExists | Code::FailedPrecondition | Code::InvalidArgument | Code::NotFound)
}

pub(super) fn duration(time: Duration) -> Option<prost_types::Duration> {
    time.try_into().ok()
}

pub(super) fn position(position: v1::event_position::Position) -> Option<v1::EventPosition> {
    Some(v1::EventPosition { position: Some(position) })
}
