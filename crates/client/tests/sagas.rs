//! What the SDK asks of the saga service, and what it makes of the answers.

#[path = "sagas/migration.rs"]
mod migration;

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use ticketrail_client::saga::{Definition, Phase, SagaPartResult, Step, StepState};
use ticketrail_client::{Client, Error, Part, Reason, RetryPolicy};
use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_server::{CommitService, CommitServiceServer};
use ticketrail_proto::v1::complete_step_request::Outcome;
use ticketrail_proto::v1::queue_service_server::{QueueService, QueueServiceServer};
use ticketrail_proto::v1::saga_service_server::{SagaService, SagaServiceServer};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

type Answer<T> = Result<Response<T>, Status>;

/// Keeps the last request of each kind, without its id, and answers with what a test has put here.
#[derive(Debug, Default)]
struct Desk {
    put: Option<v1::PutSagaDefinitionRequest>,
    deleted: Option<v1::DeleteSagaDefinitionRequest>,
    started: Option<v1::StartSagaRequest>,
    completed: Vec<v1::CompleteStepRequest>,
    retried: Option<v1::RetryStepRequest>,
    cancelled: Option<v1::CancelSagaRequest>,
    got: Option<v1::GetSagaRequest>,
    listed: Option<v1::ListSagasRequest>,
    commit: Option<v1::CommitRequest>,
    /// All requests for a migration, with their ids.
    migrated: Vec<v1::MigrateSagaRequest>,
    /// The answer to the next one.
    migration: Option<Result<Vec<v1::SagaMigration>, Status>>,
    /// What a look at a saga shows, one after the other; the last one stays.
    sagas: Vec<v1::Saga>,
    definition: v1::SagaDefinition,
}

#[derive(Debug, Clone, Default)]
struct Server(Arc<Mutex<Desk>>);

impl Server {
    fn desk<T>(&self, of: impl FnOnce(&mut Desk) -> T) -> T {
        of(&mut self.0.lock().expect("the desk"))
    }
}

fn refusal(code: Code, reason: &str, metadata: &[(&str, &str)]) -> Status {
    let mut details = ErrorDetails::new();
    let metadata = metadata.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    details.set_error_info(reason, "ticketrail", metadata.collect::<std::collections::HashMap<_, _>>());
    Status::with_error_details(code, "no", details)
}

fn position() -> Option<v1::Position> {
    Some(v1::Position { index: 5, ..Default::default() })
}

/// A method that notes its request, and answers.
macro_rules! notes {
    ($($method:ident($request:ident) -> $response:ident: |$came:ident, $desk:ident| $answer:expr;)*) => {
        #[tonic::async_trait]
        impl SagaService for Server {
            $(async fn $method(&self, request: Request<v1::$request>) -> Answer<v1::$response> {
                let $came = request.into_inner();
                self.desk(|$desk| $answer).map(Response::new)
            })*
        }
    };
}

notes! {
    put_saga_definition(PutSagaDefinitionRequest) -> PutSagaDefinitionResponse: |came, desk| {
        desk.put = Some(v1::PutSagaDefinitionRequest { request_id: None, ..came });
        Ok(v1::PutSagaDefinitionResponse { position: position(), version: 3, unchanged: true })
    };
    get_saga_definition(GetSagaDefinitionRequest) -> GetSagaDefinitionResponse: |came, desk| {
        let definition = Some(desk.definition.clone());
        let info = v1::SagaDefinitionInfo { definition, version: came.version, unfinished: 2, ..Default::default() };
        Ok(v1::GetSagaDefinitionResponse { definition: Some(info), origin: None })
    };
    list_saga_definitions(ListSagaDefinitionsRequest) -> ListSagaDefinitionsResponse: |came, _desk| {
        let name = if came.page_token.is_empty() { "order" } else { "refund" }.to_owned();
        let definition = Some(v1::SagaDefinition { name, ..Default::default() });
        let definitions = vec![v1::SagaDefinitionInfo { definition, ..Default::default() }];
        let next_page_token = if came.page_token.is_empty() { "next".to_owned() } else { String::new() };
        Ok(v1::ListSagaDefinitionsResponse { definitions, next_page_token, origin: None })
    };
    delete_saga_definition(DeleteSagaDefinitionRequest) -> DeleteSagaDefinitionResponse: |came, desk| {
        desk.deleted = Some(v1::DeleteSagaDefinitionRequest { request_id: None, ..came });
        Err(refusal(Code::FailedPrecondition, "SAGAS_UNFINISHED", &[]))
    };
    start_saga(StartSagaRequest) -> StartSagaResponse: |came, desk| {
        desk.started = Some(v1::StartSagaRequest { request_id: None, ..came });
        let phase = v1::SagaPhase::Running.into();
        Ok(v1::StartSagaResponse { position: position(), already_started: true, phase, version: 3 })
    };
    complete_step(CompleteStepRequest) -> CompleteStepResponse: |came, desk| {
        desk.completed.push(v1::CompleteStepRequest { request_id: None, ..came });
        Ok(v1::CompleteStepResponse { position: position(), duplicate: true })
    };
    retry_step(RetryStepRequest) -> RetryStepResponse: |came, desk| {
        desk.retried = Some(v1::RetryStepRequest { request_id: None, ..came });
        Ok(v1::RetryStepResponse { position: position() })
    };
    cancel_saga(CancelSagaRequest) -> CancelSagaResponse: |came, desk| {
        desk.cancelled = Some(v1::CancelSagaRequest { request_id: None, ..came });
        let phase = v1::SagaPhase::Compensated.into();
        Ok(v1::CancelSagaResponse { position: position(), phase, never_started: true, duplicate: false })
    };
    get_saga(GetSagaRequest) -> GetSagaResponse: |came, desk| {
        desk.got = Some(came);
        let saga = if desk.sagas.len() > 1 { Some(desk.sagas.remove(0)) } else { desk.sagas.first().cloned() };
        match saga {
            Some(saga) => Ok(v1::GetSagaResponse { saga: Some(saga), ..Default::default() }),
            None => Err(refusal(Code::NotFound, "SAGA_NOT_FOUND", &[])),
        }
    };
    preview_saga(PreviewSagaRequest) -> PreviewSagaResponse: |_came, _desk| {
        Err(Status::unimplemented("no test asks for it"))
    };
    migrate_saga(MigrateSagaRequest) -> MigrateSagaResponse: |came, desk| migration::answer(came, desk);
    list_sagas(ListSagasRequest) -> ListSagasResponse: |came, desk| {
        desk.listed = Some(came);
        Ok(v1::ListSagasResponse { sagas: desk.sagas.clone(), next_page_token: "next".to_owned(), origin: None })
    };
}

#[tonic::async_trait]
impl CommitService for Server {
    async fn commit(&self, request: Request<v1::CommitRequest>) -> Answer<v1::CommitResponse> {
        use v1::saga_part_result::Outcome;
        let request = v1::CommitRequest { request_id: None, ..request.into_inner() };
        let outcomes = [
            Outcome::Started(v1::StartSagaResponse { phase: 1, version: 3, ..Default::default() }),
            Outcome::Completed(v1::CompleteStepResponse { duplicate: true, ..Default::default() }),
            Outcome::Retried(v1::RetryStepResponse::default()),
            Outcome::Cancelled(v1::CancelSagaResponse { phase: 2, ..Default::default() }),
        ];
        let mut saga: Vec<_> = outcomes.map(|outcome| v1::SagaPartResult { outcome: Some(outcome) }).into();
        saga.truncate(request.saga.len());
        let refused = request.saga.len() == 1;
        if refused && request.all_or_nothing() {
            return Err(refusal(Code::FailedPrecondition, "LEASED", &[("part", "saga"), ("index", "0")]));
        }
        if refused {
            let error = v1::ItemError { code: 9, reason: "LEASED".into(), ..Default::default() };
            saga = vec![v1::SagaPartResult { outcome: Some(Outcome::Error(error)) }];
        }
        self.desk(|desk| desk.commit = Some(request));
        Ok(Response::new(v1::CommitResponse { position: position(), saga, ..Default::default() }))
    }
}

/// Of the queue service, only sessions.
macro_rules! sessions {
    ($($method:ident($request:ty) -> $response:ident;)*) => {
        #[tonic::async_trait]
        impl QueueService for Server {
            $(async fn $method(&self, _: Request<$request>) -> Answer<v1::$response> {
                Err(Status::unimplemented("not in these tests"))
            })*

            type ProduceStream = tokio_stream::Empty<Result<v1::ProduceResponse, Status>>;

            async fn produce(&self, _: Request<Streaming<v1::ProduceRequest>>) -> Answer<Self::ProduceStream> {
                Err(Status::unimplemented("not in these tests"))
            }

            type ConsumeStream = tokio_stream::Empty<Result<v1::ConsumeResponse, Status>>;

            async fn consume(&self, _: Request<Streaming<v1::ConsumeRequest>>) -> Answer<Self::ConsumeStream> {
                Err(Status::unimplemented("not in these tests"))
            }

            async fn open_session(&self, _: Request<v1::OpenSessionRequest>) -> Answer<v1::OpenSessionResponse> {
                Ok(Response::new(v1::OpenSessionResponse { session_id: 7, window: 1_024, ..Default::default() }))
            }
        }
    };
}

sessions! {
    enqueue(v1::EnqueueRequest) -> EnqueueResponse;
    receive(v1::ReceiveRequest) -> ReceiveResponse;
    settle(v1::SettleRequest) -> SettleResponse;
    extend(v1::ExtendRequest) -> ExtendResponse;
    peek(v1::PeekRequest) -> PeekResponse;
    get(v1::GetRequest) -> GetResponse;
    cancel(v1::CancelRequest) -> CancelResponse;
    reschedule(v1::RescheduleRequest) -> RescheduleResponse;
    close_session(v1::CloseSessionRequest) -> CloseSessionResponse;
}

/// A client in the namespace `shop`, and its server.
async fn shop() -> (Client, Server) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let server = Server::default();
    // Ends with the test's runtime.
    let serving = tonic::transport::Server::builder()
        .add_service(QueueServiceServer::new(server.clone()))
        .add_service(CommitServiceServer::new(server.clone()))
        .add_service(SagaServiceServer::new(server.clone()));
    tokio::spawn(serving.serve_with_incoming(TcpListenerStream::new(listener)));
    let policy = RetryPolicy { timeout: Duration::from_secs(5), ..RetryPolicy::default() };
    (Client::builder().address(address).namespace("shop").retry(policy).connect().expect("a client"), server)
}

fn key(id: &str) -> Option<v1::SagaKey> {
    Some(v1::SagaKey { namespace: "shop".into(), definition: "order".into(), id: id.into() })
}

/// A saga whose steps have these states.
fn saga(phase: v1::SagaPhase, status: &str, steps: &[(&str, v1::SagaStepState)]) -> v1::Saga {
    let step = |(name, state): &(&str, v1::SagaStepState)| v1::SagaStepStatus {
        name: (*name).to_owned(),
        state: (*state).into(),
        ..Default::default()
    };
    let steps = steps.iter().map(step).collect();
    v1::Saga { key: key("o-1"), phase: phase.into(), status: status.into(), steps, version: 3, ..Default::default() }
}

#[tokio::test]
async fn all_that_is_said_of_a_start_goes_out() {
    let (client, server) = shop().await;
    let at = SystemTime::UNIX_EPOCH + Duration::from_secs(9);
    let orders = client.saga("order");
    let started = orders.start("o-1", &["espresso"]).search_key("alice").search_key("table-7").deadline_at(at).await;
    let started = started.expect("started");
    assert_eq!((started.already_started, started.phase, started.version), (true, Phase::Running, 3));
    assert_eq!(started.position.index, 5);
    let expected = v1::StartSagaRequest {
        saga: key("o-1"),
        input: r#"["espresso"]"#.into(),
        content_type: "application/json".into(),
        search_keys: vec!["alice".into(), "table-7".into()],
        deadline: Some(at.into()),
        ..Default::default()
    };
    assert_eq!(server.desk(|desk| desk.started.take()), Some(expected));
    orders.shadow().start_bytes("o-1", "x").content_type("text/plain").await.expect("started");
    let shadow = server.desk(|desk| desk.started.take()).expect("a start");
    assert_eq!((shadow.shadow, shadow.input.as_ref(), shadow.content_type.as_str()), (true, &b"x"[..], "text/plain"));
}

#[tokio::test]
async fn an_input_that_is_no_json_is_not_sent() {
    let (client, server) = shop().await;
    let no_json = std::collections::BTreeMap::from([([1, 2], 3)]);
    let call = client.saga("order").start("o-1", &no_json).search_key("alice");
    assert!(matches!(call.clone().await, Err(Error::Config { .. })));
    assert!(matches!(client.commit().saga(call).send().await, Err(Error::Config { .. })));
    assert!(server.desk(|desk| desk.started.is_none() && desk.commit.is_none()));
}

#[tokio::test]
async fn steps_end_are_tried_again_and_sagas_are_cancelled() {
    let (client, server) = shop().await;
    let orders = client.saga("order");
    assert!(orders.complete("o-1", "accept").reason("by phone").await.expect("completed").duplicate);
    orders.complete("o-1", "accept").output_json(&12).await.expect("completed");
    orders.shadow().complete("o-1", "accept").failure("CLOSED", "at ten").await.expect("completed");
    let request = |outcome| {
        let (saga, step, outcome) = (key("o-1"), "accept".into(), Some(outcome));
        v1::CompleteStepRequest { saga, step, outcome, ..Default::default() }
    };
    let failure = v1::StepFailure { code: "CLOSED".into(), text: "at ten".into() };
    let expected = [
        v1::CompleteStepRequest { reason: "by phone".into(), ..request(Outcome::Output("".into())) },
        request(Outcome::Output("12".into())),
        v1::CompleteStepRequest { shadow: true, ..request(Outcome::Failure(failure)) },
    ];
    assert_eq!(server.desk(|desk| std::mem::take(&mut desk.completed)), expected);

    assert_eq!(orders.retry("o-1", "pay", "it is back").await.expect("retried").index, 5);
    let retried = server.desk(|desk| desk.retried.take()).expect("a retry");
    assert_eq!((retried.saga, retried.step.as_str(), retried.reason.as_str()), (key("o-1"), "pay", "it is back"));

    let done = orders.cancel("o-1", "changed her mind").await.expect("cancelled");
    assert_eq!((done.phase, done.never_started, done.duplicate), (Phase::Compensated, true, false));
    let cancelled = server.desk(|desk| desk.cancelled.take()).expect("a cancel");
    assert_eq!((cancelled.saga, cancelled.reason.as_str()), (key("o-1"), "changed her mind"));
}

#[tokio::test]
async fn a_commit_changes_sagas_too() {
    let (client, server) = shop().await;
    let orders = client.saga("order");
    let all = client
        .commit()
        .saga(orders.start("o-2", &1))
        .saga(orders.complete("o-1", "courier").output("pick-up"))
        .saga(orders.retry("o-1", "pay", "again"))
        .saga(orders.cancel("o-3", "too late"));
    let done = all.send().await.expect("done");
    let [
        SagaPartResult::Started(started),
        SagaPartResult::Completed(completed),
        SagaPartResult::Retried(at),
        SagaPartResult::Cancelled(cancelled),
    ] = done.sagas.as_slice()
    else {
        panic!("one result for each: {:?}", done.sagas);
    };
    assert_eq!((started.version, completed.duplicate, cancelled.phase), (3, true, Phase::Compensating));
    assert_eq!((started.position, *at), (done.position, done.position));
    let sent = server.desk(|desk| desk.commit.take()).expect("a commit");
    assert!(sent.saga.iter().all(|part| part.change.is_some()));

    let skip = || client.commit().saga(orders.complete("o-1", "courier"));
    let error = skip().send().await.expect_err("leased");
    let refusal = error.refusal().expect("a refusal");
    assert_eq!((&refusal.reason, refusal.part()), (&Reason::Leased, Some(Part::Saga(0))));
    let each = skip().send_each().await.expect("a result for each");
    assert_eq!((each.refused(), &each.sagas[0].as_ref().expect_err("leased").reason), (1, &Reason::Leased));
}

#[tokio::test]
async fn a_wait_ends_with_the_saga_with_its_status_or_with_its_time() {
    use v1::{SagaPhase as At, SagaStepState as Is};
    let (client, server) = shop().await;
    let orders = client.saga("order");
    let show = |sagas: Vec<v1::Saga>| server.desk(|desk| desk.sagas = sagas);
    server.desk(|desk| {
        let confirm = v1::SagaStep { name: "confirm".into(), status: "CONFIRMED".into(), ..Default::default() };
        let cancelled = Some(v1::SagaEnd { status: "CANCELLED".into(), ..Default::default() });
        desk.definition = v1::SagaDefinition { steps: vec![confirm], cancelled, ..Default::default() };
    });
    assert_eq!(orders.wait("o-1").await.expect_err("none").reason(), Some(&Reason::SagaNotFound));

    let running = || saga(At::Running, "PAID", &[("confirm", Is::Live), ("tell", Is::Pending)]);
    show(vec![running(), running(), saga(At::Completed, "CONFIRMED", &[])]);
    assert_eq!(orders.wait("o-1").await.expect("ended").expect("in time").phase, Phase::Completed);

    // Between two looks, the saga has gone on to the next status.
    show(vec![running(), saga(At::Running, "TOLD", &[("confirm", Is::Done), ("tell", Is::Done)])]);
    let passed = orders.wait("o-1").status("CONFIRMED").await.expect("passed").expect("in time");
    assert_eq!(
        (passed.status.as_str(), passed.step("confirm").map(|step| step.state)),
        ("TOLD", Some(StepState::Done))
    );

    // It cannot be confirmed any more, but it can still be cancelled.
    let undoing = || saga(At::Compensating, "PAID", &[("confirm", Is::Pending)]);
    show(vec![undoing(), saga(At::Compensated, "CANCELLED", &[])]);
    assert_eq!(
        orders.wait("o-1").status("CONFIRMED").await.expect("over").expect("in time").phase,
        Phase::Compensating
    );
    show(vec![undoing(), saga(At::Compensated, "CANCELLED", &[])]);
    let cancelled = orders.wait("o-1").status("CANCELLED").await.expect("over").expect("in time");
    assert_eq!(cancelled.phase, Phase::Compensated);

    show(vec![running()]);
    assert_eq!(orders.wait("o-1").timeout(Duration::from_millis(1)).await.expect("a look"), None);
    assert!(matches!(orders.wait("o-1").status("SHIPPED").await, Err(Error::Config { .. })));
}

#[tokio::test]
async fn sagas_are_shown_and_listed() {
    let (client, server) = shop().await;
    let shown = v1::Saga {
        events: vec![v1::SagaEvent { r#type: "stuck".into(), step: "pay".into(), ..Default::default() }],
        input: "1".into(),
        ..saga(v1::SagaPhase::Running, "PAID", &[("pay", v1::SagaStepState::Stuck)])
    };
    server.desk(|desk| desk.sagas = vec![shown]);
    let info = client.saga("order").get("o-1").with_payloads().await.expect("shown");
    assert_eq!((info.key.id.as_str(), info.status.as_str(), info.input.as_ref()), ("o-1", "PAID", &b"1"[..]));
    assert_eq!((info.events[0].event_type.as_str(), info.steps[0].state), ("stuck", StepState::Stuck));
    let got = server.desk(|desk| desk.got.take());
    assert_eq!(got, Some(v1::GetSagaRequest { saga: key("o-1"), with_payloads: true, ..Default::default() }));

    let hour = Duration::from_secs(3_600);
    let list = client.saga("order").list().phase(Phase::Compensating).stuck().search_key("alice").older_than(hour);
    let page = list.page_size(7).after("first").await.expect("listed");
    assert_eq!((page.sagas.len(), page.next.as_deref()), (1, Some("next")));
    let expected = v1::ListSagasRequest {
        namespace: "shop".into(),
        definition: "order".into(),
        phase: v1::SagaPhase::Compensating.into(),
        stuck: true,
        search_key: "alice".into(),
        older_than: Some(prost_types::Duration { seconds: 3_600, nanos: 0 }),
        page_size: 7,
        page_token: "first".into(),
        ..Default::default()
    };
    assert_eq!(server.desk(|desk| desk.listed.take()), Some(expected));
    client.sagas().await.expect("listed");
    assert_eq!(server.desk(|desk| desk.listed.take()).map(|list| list.definition), Some(String::new()));
}

#[tokio::test]
async fn definitions_are_stored_shown_listed_and_deleted() {
    let (client, server) = shop().await;
    let admin = client.admin();
    let order = || Definition::new("order").step(Step::queue("pay", "payment"));
    let stored = admin.put_saga_definition(order()).await.expect("stored");
    assert_eq!((stored.version, stored.unchanged, stored.position.index), (3, true, 5));
    let put = server.desk(|desk| desk.put.take()).expect("a definition");
    assert_eq!((put.namespace.as_str(), put.validate_only), ("shop", false));
    assert_eq!(put.definition, Some(order().into_proto()));
    admin.validate().put_saga_definition(order()).await.expect("valid");
    assert!(server.desk(|desk| desk.put.take()).expect("a definition").validate_only);

    server.desk(|desk| desk.definition = order().into_proto());
    let info = admin.saga_definition("order").await.expect("shown");
    assert_eq!((info.definition, info.unfinished), (order(), 2));
    let all = admin.saga_definitions().await.expect("listed");
    assert_eq!(all.iter().map(|info| info.definition.name()).collect::<Vec<_>>(), ["order", "refund"]);
    let error = admin.delete_saga_definition("order").await.expect_err("sagas");
    assert_eq!(error.reason(), Some(&Reason::SagasUnfinished));
    assert_eq!(server.desk(|desk| desk.deleted.take()).map(|request| request.name), Some("order".to_owned()));
}

#[tokio::test]
async fn waits_and_filters_are_left_to_the_server() {
    let (client, server) = shop().await;
    let orders = client.saga("order");
    let at = |status| saga(v1::SagaPhase::Running, status, &[]);
    server.desk(|desk| desk.sagas = vec![at("PAID"), at("PAID"), at("SHIPPED")]);
    let moved = orders.wait("o-1").while_status("PAID").timeout(Duration::from_secs(3_600)).await.expect("a saga");
    assert_eq!(moved.expect("in time").status, "SHIPPED");
    let asked = server.desk(|desk| desk.got.take()).expect("a request");
    assert_eq!((asked.wait.map(|wait| wait.seconds), asked.while_status.as_deref()), (Some(30), Some("PAID")));

    orders.list().status("PAID").failing().newest_first().await.expect("a page");
    let asked = server.desk(|desk| desk.listed.take()).expect("a request");
    assert_eq!((asked.status.as_str(), asked.failing, asked.newest_first), ("PAID", true, true));

    let counts = orders.counts().await.expect("counts");
    assert_eq!((counts.unfinished, counts.statuses.len(), counts.counted_at), (2, 0, None));
    let all = client.admin().saga_counts().await.expect("two pages");
    assert_eq!(all.iter().map(|counts| counts.definition.as_str()).collect::<Vec<_>>(), ["order", "refund"]);
}
