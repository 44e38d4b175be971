//! A server that keeps each request, and answers as a queue with one message would.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ticketrail_client::{Client, RetryPolicy};
use ticketrail_proto::v1;
use ticketrail_proto::v1::admin_service_server::{AdminService, AdminServiceServer};
use ticketrail_proto::v1::commit_service_server::{CommitService, CommitServiceServer};
use ticketrail_proto::v1::queue_service_server::{QueueService, QueueServiceServer};
use ticketrail_proto::v1::schedule_service_server::{ScheduleService, ScheduleServiceServer};
use ticketrail_proto::v1::topic_service_server::{TopicService, TopicServiceServer};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::seconds;

/// What came, the newest last, request ids taken out.
#[derive(Debug, Default)]
pub(crate) struct Came {
    pub(crate) enqueues: Vec<v1::EnqueueRequest>,
    pub(crate) receives: Vec<v1::ReceiveRequest>,
    pub(crate) settles: Vec<v1::SettleRequest>,
    pub(crate) peeks: Vec<v1::PeekRequest>,
    pub(crate) gets: Vec<v1::GetRequest>,
    pub(crate) cancels: Vec<v1::CancelRequest>,
    pub(crate) reschedules: Vec<v1::RescheduleRequest>,
    pub(crate) commits: Vec<v1::CommitRequest>,
    pub(crate) namespaces: Vec<v1::SetNamespaceRequest>,
    pub(crate) finds: Vec<v1::FindRequest>,
    pub(crate) publishes: Vec<v1::PublishRequest>,
    pub(crate) subscribes: Vec<v1::SubscribeRequest>,
    pub(crate) schedules: Vec<v1::PutScheduleRequest>,
}

/// Answers as a server would that has one message, `1.1.m4.1`, which has been acked.
#[derive(Debug, Clone, Default)]
pub(crate) struct Server(Arc<Mutex<Came>>);

type Answer<T> = Result<Response<T>, Status>;

impl Server {
    pub(crate) fn note<T>(&self, note: impl FnOnce(&mut Came) -> T) -> T {
        note(&mut self.0.lock().expect("what came"))
    }

    /// The newest of what came.
    pub(crate) fn last<T: Clone>(&self, of: impl FnOnce(&Came) -> &Vec<T>) -> T {
        self.note(|came| of(came).last().cloned()).expect("one came")
    }
}

fn late() -> v1::ItemError {
    let metadata = [("receive_count".to_owned(), "2".to_owned())].into();
    v1::ItemError { code: 9, reason: "TOO_LATE".into(), message: "too late".into(), metadata, retry_after: None }
}

fn elsewhere<T>() -> Answer<T> {
    Err(Status::unimplemented("not in these tests"))
}

/// The first message does not exist, a worker has the second one, and all others are cancelled.
fn cancelled(at: usize) -> v1::CancelResult {
    use v1::cancel_result::Outcome;
    let outcome = match at {
        0 => Outcome::NotFound(v1::NotFound {}),
        1 => Outcome::Error(late()),
        _ => Outcome::Cancelled(v1::Cancelled { message_id: "1.1.m4.1".into() }),
    };
    v1::CancelResult { outcome: Some(outcome) }
}

fn rescheduled() -> v1::RescheduleResult {
    let available_at = Some(prost_types::Timestamp { seconds: 9, nanos: 0 });
    let moved = v1::Rescheduled { message_id: "1.1.m4.1".into(), available_at };
    v1::RescheduleResult { outcome: Some(v1::reschedule_result::Outcome::Rescheduled(moved)) }
}

#[tonic::async_trait]
impl QueueService for Server {
    async fn enqueue(&self, request: Request<v1::EnqueueRequest>) -> Answer<v1::EnqueueResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let all_or_nothing = request.all_or_nothing;
        let result = |message: &v1::NewMessage| {
            let duplicate = !message.dedup_id.is_empty();
            let enqueued = v1::Enqueued { message_id: "1.1.m4.1".into(), duplicate, ..Default::default() };
            v1::EnqueueResult { outcome: Some(v1::enqueue_result::Outcome::Enqueued(enqueued)) }
        };
        let results = request.messages.iter().map(result).collect();
        self.note(|came| came.enqueues.push(request));
        if all_or_nothing {
            let mut details = ErrorDetails::new();
            let part = [("part", "enqueue"), ("index", "1")].map(|(name, value)| (name.to_owned(), value.to_owned()));
            details.set_error_info("QUEUE_CLOSED", "ticketrail", part);
            return Err(Status::with_error_details(Code::FailedPrecondition, "closed", details));
        }
        Ok(Response::new(v1::EnqueueResponse { position: Some(v1::Position::default()), results }))
    }

    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Answer<v1::ReceiveResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let leased = !request.auto_ack;
        let message = v1::Message { id: "1.1.m4.1".into(), group: "g".into(), priority: 9, ..Default::default() };
        let delivery = v1::Delivery {
            message: Some(message),
            lease_token: if leased { vec![7; 37].into() } else { Default::default() },
            lease_remaining: leased.then_some(prost_types::Duration { seconds: 30, nanos: 0 }),
            receive_count: 3,
            failures: 1,
            saga: None,
            limited: false,
            ..Default::default()
        };
        self.note(|came| came.receives.push(request));
        let position = Some(v1::Position { index: 5, ..Default::default() });
        Ok(Response::new(v1::ReceiveResponse { deliveries: vec![delivery], position, ..Default::default() }))
    }

    async fn settle(&self, request: Request<v1::SettleRequest>) -> Answer<v1::SettleResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let outcomes = [
            v1::settle_result::Outcome::Acked(v1::Acked {}),
            v1::settle_result::Outcome::Expired(v1::Expired {}),
            v1::settle_result::Outcome::Dropped(v1::Dropped {}),
        ];
        let results = request.settlements.iter().zip(outcomes);
        let results = results.map(|(_, outcome)| v1::SettleResult { outcome: Some(outcome) }).collect();
        self.note(|came| came.settles.push(request));
        Ok(Response::new(v1::SettleResponse { position: Some(v1::Position::default()), results }))
    }

    async fn extend(&self, _: Request<v1::ExtendRequest>) -> Answer<v1::ExtendResponse> {
        elsewhere()
    }

    async fn peek(&self, request: Request<v1::PeekRequest>) -> Answer<v1::PeekResponse> {
        let info = v1::MessageInfo {
            state: v1::MessageState::Blocked.into(),
            group_position: 4,
            dedup_id: "d".into(),
            expires_at: Some(prost_types::Timestamp { seconds: 9, nanos: 0 }),
            retry: Some(v1::RetryPolicy { max_attempts: Some(2), ..Default::default() }),
            dead_letter_queue: "morgue".into(),
            ..Default::default()
        };
        self.note(|came| came.peeks.push(request.into_inner()));
        Ok(Response::new(v1::PeekResponse { messages: vec![info], ..Default::default() }))
    }

    async fn get(&self, request: Request<v1::GetRequest>) -> Answer<v1::GetResponse> {
        self.note(|came| came.gets.push(request.into_inner()));
        let outcome = v1::Outcome { message_id: "1.1.m4.1".into(), output: "42".into(), ..Default::default() };
        Ok(Response::new(v1::GetResponse { outcome: Some(outcome), ..Default::default() }))
    }

    async fn cancel(&self, request: Request<v1::CancelRequest>) -> Answer<v1::CancelResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let results = (0..request.messages.len()).map(cancelled).collect();
        self.note(|came| came.cancels.push(request));
        Ok(Response::new(v1::CancelResponse { position: Some(v1::Position::default()), results }))
    }

    async fn reschedule(&self, request: Request<v1::RescheduleRequest>) -> Answer<v1::RescheduleResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let results = request.reschedules.iter().map(|_| rescheduled()).collect();
        self.note(|came| came.reschedules.push(request));
        Ok(Response::new(v1::RescheduleResponse { position: Some(v1::Position::default()), results }))
    }

    type ProduceStream = tokio_stream::Empty<Result<v1::ProduceResponse, Status>>;

    async fn produce(&self, _: Request<Streaming<v1::ProduceRequest>>) -> Answer<Self::ProduceStream> {
        elsewhere()
    }

    type ConsumeStream = tokio_stream::Empty<Result<v1::ConsumeResponse, Status>>;

    async fn consume(&self, _: Request<Streaming<v1::ConsumeRequest>>) -> Answer<Self::ConsumeStream> {
        elsewhere()
    }

    async fn close_session(&self, _: Request<v1::CloseSessionRequest>) -> Answer<v1::CloseSessionResponse> {
        Ok(Response::new(v1::CloseSessionResponse::default()))
    }

    async fn open_session(&self, _: Request<v1::OpenSessionRequest>) -> Answer<v1::OpenSessionResponse> {
        Ok(Response::new(v1::OpenSessionResponse { session_id: 7, window: 1_024, ..Default::default() }))
    }
}

#[tonic::async_trait]
impl CommitService for Server {
    async fn commit(&self, request: Request<v1::CommitRequest>) -> Answer<v1::CommitResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        let enqueued = v1::Enqueued { message_id: "1.2.m4.1".into(), ..Default::default() };
        let enqueued = v1::EnqueueResult { outcome: Some(v1::enqueue_result::Outcome::Enqueued(enqueued)) };
        let dropped = v1::SettleResult { outcome: Some(v1::settle_result::Outcome::Dropped(v1::Dropped {})) };
        let mut response = v1::CommitResponse {
            position: Some(v1::Position { index: 5, ..Default::default() }),
            settled: request.settle.iter().map(|_| dropped.clone()).collect(),
            rescheduled: request.reschedule.iter().map(|_| rescheduled()).collect(),
            published: request.publish.iter().map(|_| published(2)).collect(),
            ..Default::default()
        };
        if request.all_or_nothing == Some(false) {
            let full = v1::ItemError { code: 8, reason: "QUEUE_FULL".into(), ..Default::default() };
            let full = v1::EnqueueResult { outcome: Some(v1::enqueue_result::Outcome::Error(full)) };
            response.cancelled = (0..request.cancel.len()).map(cancelled).collect();
            response.enqueued = request.enqueue.iter().map(|_| full.clone()).collect();
        } else {
            response.cancelled = request.cancel.iter().map(|_| cancelled(2)).collect();
            response.enqueued = request.enqueue.iter().map(|_| enqueued.clone()).collect();
        }
        self.note(|came| came.commits.push(request));
        Ok(Response::new(response))
    }
}

fn published(copies: u32) -> v1::PublishResult {
    let published = v1::Published { copies, duplicate: false };
    v1::PublishResult { outcome: Some(v1::publish_result::Outcome::Published(published)) }
}

/// Answers as a server would that has one topic, `order-events`, with one subscription.
#[tonic::async_trait]
impl TopicService for Server {
    async fn create_topic(&self, request: Request<v1::CreateTopicRequest>) -> Answer<v1::CreateTopicResponse> {
        let created = request.into_inner().topic != "order-events";
        Ok(Response::new(v1::CreateTopicResponse { created, ..Default::default() }))
    }

    async fn delete_topic(&self, _: Request<v1::DeleteTopicRequest>) -> Answer<v1::DeleteTopicResponse> {
        Ok(Response::new(v1::DeleteTopicResponse { subscriptions: 1, ..Default::default() }))
    }

    async fn get_topic(&self, request: Request<v1::GetTopicRequest>) -> Answer<v1::GetTopicResponse> {
        let v1::GetTopicRequest { namespace, topic: name, .. } = request.into_inner();
        let condition = v1::TagCondition { tag: "region".into(), any_of: vec!["eu".into()], ..Default::default() };
        let filter = Some(v1::EventFilter { types: vec![], tags: vec![condition] });
        let mail = v1::Subscription { queue: "mail".into(), filter, on_full: v1::OnFull::Shed.into(), cursor: None };
        let topic = Some(v1::TopicInfo { namespace, name, dedup_window: seconds(60), ..Default::default() });
        Ok(Response::new(v1::GetTopicResponse { topic, subscriptions: vec![mail], origin: None }))
    }

    async fn list_topics(&self, request: Request<v1::ListTopicsRequest>) -> Answer<v1::ListTopicsResponse> {
        let (name, next) = if request.into_inner().page_token.is_empty() { ("a", "next") } else { ("b", "") };
        let topics = vec![v1::TopicInfo { name: name.into(), ..Default::default() }];
        Ok(Response::new(v1::ListTopicsResponse { topics, next_page_token: next.into(), origin: None }))
    }

    async fn subscribe(&self, request: Request<v1::SubscribeRequest>) -> Answer<v1::SubscribeResponse> {
        self.note(|came| came.subscribes.push(request.into_inner()));
        Ok(Response::new(v1::SubscribeResponse { created: true, ..Default::default() }))
    }

    async fn read_events(&self, _: Request<v1::ReadEventsRequest>) -> Answer<v1::ReadEventsResponse> {
        Err(tonic::Status::unimplemented("the topic keeps no events"))
    }

    async fn start_replay(&self, _: Request<v1::StartReplayRequest>) -> Answer<v1::StartReplayResponse> {
        Err(tonic::Status::unimplemented("the topic keeps no events"))
    }

    async fn count_replay(&self, _: Request<v1::StartReplayRequest>) -> Answer<v1::CountReplayResponse> {
        Err(tonic::Status::unimplemented("the topic keeps no events"))
    }

    async fn cancel_replay(&self, _: Request<v1::CancelReplayRequest>) -> Answer<v1::CancelReplayResponse> {
        Err(tonic::Status::unimplemented("the topic keeps no events"))
    }

    async fn unsubscribe(&self, _: Request<v1::UnsubscribeRequest>) -> Answer<v1::UnsubscribeResponse> {
        Ok(Response::new(v1::UnsubscribeResponse::default()))
    }

    async fn publish(&self, request: Request<v1::PublishRequest>) -> Answer<v1::PublishResponse> {
        let request = request.into_inner();
        let results = (0u32..).zip(&request.events).map(|(copies, _)| published(copies)).collect();
        self.note(|came| came.publishes.push(request));
        Ok(Response::new(v1::PublishResponse { position: Some(v1::Position::default()), results }))
    }
}

/// Stubs for all of a service but what these tests speak of.
macro_rules! elsewhere {
    ($($method:ident($request:ident) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl AdminService for Server {
            $(async fn $method(&self, _: Request<v1::$request>) -> Answer<v1::$response> {
                elsewhere()
            })*

            async fn set_namespace(&self, request: Request<v1::SetNamespaceRequest>) -> Answer<v1::SetNamespaceResponse> {
                let mut request = request.into_inner();
                request.request_id = None;
                self.note(|came| came.namespaces.push(request));
                Ok(Response::new(v1::SetNamespaceResponse::default()))
            }

            async fn find(&self, request: Request<v1::FindRequest>) -> Answer<v1::FindResponse> {
                let request = request.into_inner();
                let next_page_token = if request.page_token.is_empty() { "next".to_owned() } else { String::new() };
                self.note(|came| came.finds.push(request));
                let message = v1::FoundMessage {
                    message_id: "1.1.m4.1".into(),
                    queue: "orders.dlq".into(),
                    state: v1::MessageState::Ready.into(),
                    dead_letter: Some(v1::DeadLetter { code: "BAD".into(), ..Default::default() }),
                    ..Default::default()
                };
                let state = v1::FirstState::Expired.into();
                let finished = vec![v1::FinishedMessage { state, ..Default::default() }];
                let messages = vec![message];
                Ok(Response::new(v1::FindResponse { messages, finished, next_page_token, ..Default::default() }))
            }

            async fn delete_namespace(&self, _: Request<v1::DeleteNamespaceRequest>) -> Answer<v1::DeleteNamespaceResponse> {
                let mut details = ErrorDetails::new();
                details.set_error_info("NAMESPACE_NOT_FOUND", "ticketrail", [("namespace".to_owned(), "shop".to_owned())]);
                Err(Status::with_error_details(Code::NotFound, "none", details))
            }

            async fn get_namespace(&self, request: Request<v1::GetNamespaceRequest>) -> Answer<v1::GetNamespaceResponse> {
                let name = request.into_inner().namespace;
                let namespace = Some(v1::NamespaceInfo { name, auto_create: true, ..Default::default() });
                Ok(Response::new(v1::GetNamespaceResponse { namespace, origin: None }))
            }

            async fn list_namespaces(&self, request: Request<v1::ListNamespacesRequest>) -> Answer<v1::ListNamespacesResponse> {
                let token = request.into_inner().page_token;
                let name = if token.is_empty() { "lab" } else { "shop" }.to_owned();
                let info = v1::NamespaceInfo { name, configured: true, ..Default::default() };
                let next_page_token = if token.is_empty() { "next".to_owned() } else { String::new() };
                Ok(Response::new(v1::ListNamespacesResponse { namespaces: vec![info], next_page_token, origin: None }))
            }
        }
    };
}

elsewhere! {
    create_queue(CreateQueueRequest) -> CreateQueueResponse;
    update_queue(UpdateQueueRequest) -> UpdateQueueResponse;
    delete_queue(DeleteQueueRequest) -> DeleteQueueResponse;
    purge_queue(PurgeQueueRequest) -> PurgeQueueResponse;
    pause_queue(PauseQueueRequest) -> PauseQueueResponse;
    resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
    close_queue(CloseQueueRequest) -> CloseQueueResponse;
    reopen_queue(ReopenQueueRequest) -> ReopenQueueResponse;
    get_queue(GetQueueRequest) -> GetQueueResponse;
    list_queues(ListQueuesRequest) -> ListQueuesResponse;
    get_status(GetStatusRequest) -> GetStatusResponse;
    list_audit_records(ListAuditRecordsRequest) -> ListAuditRecordsResponse;
    put_key_rule(PutKeyRuleRequest) -> PutKeyRuleResponse;
    delete_key_rule(DeleteKeyRuleRequest) -> DeleteKeyRuleResponse;
    list_keys(ListKeysRequest) -> ListKeysResponse;
    validate_changes(ValidateChangesRequest) -> ValidateChangesResponse;
}

/// Has the schedule that was stored last. Its last run is unfinished.
#[tonic::async_trait]
impl ScheduleService for Server {
    async fn put_schedule(&self, request: Request<v1::PutScheduleRequest>) -> Answer<v1::PutScheduleResponse> {
        let mut request = request.into_inner();
        request.request_id = None;
        self.note(|came| came.schedules.push(request));
        let next_runs = vec![prost_types::Timestamp { seconds: 60, nanos: 0 }];
        Ok(Response::new(v1::PutScheduleResponse { position: None, created: true, next_runs }))
    }

    async fn get_schedule(&self, _: Request<v1::GetScheduleRequest>) -> Answer<v1::GetScheduleResponse> {
        let v1::PutScheduleRequest { namespace, schedule: name, settings, .. } = self.last(|came| &came.schedules);
        let run = v1::ScheduleRun {
            count: 1,
            outcome: v1::RunOutcome::Unfinished.into(),
            message_id: "1.1.m4.1".into(),
            ..Default::default()
        };
        let info = v1::ScheduleInfo { namespace, name, settings, runs: vec![run], started: 1, ..Default::default() };
        Ok(Response::new(v1::GetScheduleResponse { schedule: Some(info), origin: None }))
    }

    async fn list_schedules(&self, request: Request<v1::ListSchedulesRequest>) -> Answer<v1::ListSchedulesResponse> {
        let token = request.into_inner().page_token;
        let (name, next_page_token) = if token.is_empty() { ("a", "next") } else { ("b", "") };
        let schedules = vec![v1::ScheduleInfo { name: name.into(), ..Default::default() }];
        Ok(Response::new(v1::ListSchedulesResponse {
            schedules,
            next_page_token: next_page_token.into(),
            origin: None,
        }))
    }

    async fn trigger_schedule(&self, _: Request<v1::TriggerScheduleRequest>) -> Answer<v1::TriggerScheduleResponse> {
        let mut details = ErrorDetails::new();
        details.set_error_info("RUN_UNFINISHED", "ticketrail", [("schedule".to_owned(), "nightly".to_owned())]);
        Err(Status::with_error_details(Code::FailedPrecondition, "unfinished", details))
    }

    async fn pause_schedule(&self, request: Request<v1::PauseScheduleRequest>) -> Answer<v1::PauseScheduleResponse> {
        assert_eq!(request.into_inner().pause.map(|pause| pause.reason), Some("holidays".to_owned()));
        Ok(Response::new(v1::PauseScheduleResponse::default()))
    }

    async fn resume_schedule(&self, _: Request<v1::ResumeScheduleRequest>) -> Answer<v1::ResumeScheduleResponse> {
        Ok(Response::new(v1::ResumeScheduleResponse::default()))
    }

    async fn delete_schedule(&self, _: Request<v1::DeleteScheduleRequest>) -> Answer<v1::DeleteScheduleResponse> {
        Ok(Response::new(v1::DeleteScheduleResponse::default()))
    }

    async fn preview_schedule(
        &self,
        request: Request<v1::PreviewScheduleRequest>,
    ) -> Answer<v1::PreviewScheduleResponse> {
        let count = request.into_inner().next_runs;
        let next_runs = (0..i64::from(count)).map(|seconds| prost_types::Timestamp { seconds, nanos: 0 }).collect();
        Ok(Response::new(v1::PreviewScheduleResponse { next_runs, origin: None }))
    }
}

/// A client in the namespace `shop`, and its server.
pub(crate) async fn shop() -> (Client, Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address: SocketAddr = listener.local_addr().expect("an address");
    let server = Server::default();
    // Ends with the test's runtime.
    let serving = tonic::transport::Server::builder()
        .add_service(QueueServiceServer::new(server.clone()).max_decoding_message_size(16 << 20))
        .add_service(CommitServiceServer::new(server.clone()))
        .add_service(TopicServiceServer::new(server.clone()))
        .add_service(ScheduleServiceServer::new(server.clone()))
        .add_service(AdminServiceServer::new(server.clone()));
    tokio::spawn(serving.serve_with_incoming(TcpListenerStream::new(listener)));
    let policy = RetryPolicy { timeout: Duration::from_secs(5), wait_for_room: false, ..RetryPolicy::default() };
    let client = Client::builder().address(address.to_string()).namespace("shop").retry(policy).connect();
    (client.expect("a client"), server)
}
