//! Sagas over gRPC: definitions, a saga that is done, one that is undone, and what an operator does.

use std::time::Duration;

use bytes::Bytes;
use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient;
use ticketrail_proto::v1::complete_step_request::Outcome;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::Code;
use tonic::transport::Channel;

use crate::harness::*;
use crate::http::page;

async fn sagas(server: &Server) -> SagaServiceClient<Channel> {
    SagaServiceClient::new(server.channel().await)
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

fn step(name: &str) -> v1::SagaStep {
    v1::SagaStep { name: name.into(), ..Default::default() }
}

/// Payment, the answer of a store, the point of no return, and a mail.
fn order() -> v1::SagaDefinition {
    v1::SagaDefinition {
        name: "order".into(),
        deadline: seconds(900),
        steps: vec![
            v1::SagaStep { queue: "payment".into(), undo: "payment.void".into(), status: "PAID".into(), ..step("pay") },
            v1::SagaStep { signal: true, ..step("accept") },
            v1::SagaStep { pivot: true, status: "CONFIRMED".into(), ..step("confirm") },
            v1::SagaStep { queue: "mail".into(), ..step("mail") },
        ],
        cancelled: Some(v1::SagaEnd { status: "CANCELLED".into(), publish: String::new() }),
        ..Default::default()
    }
}

fn key(id: &str) -> Option<v1::SagaKey> {
    Some(v1::SagaKey { namespace: String::new(), definition: "order".into(), id: id.into() })
}

async fn put(client: &mut SagaServiceClient<Channel>, definition: v1::SagaDefinition) -> v1::PutSagaDefinitionResponse {
    let request = v1::PutSagaDefinitionRequest { definition: Some(definition), ..Default::default() };
    client.put_saga_definition(request).await.expect("a definition").into_inner()
}

async fn start(client: &mut SagaServiceClient<Channel>, id: &str) -> v1::StartSagaResponse {
    let request = v1::StartSagaRequest {
        saga: key(id),
        input: "espresso".into(),
        search_keys: vec!["shopper-9".into()],
        ..Default::default()
    };
    client.start_saga(request).await.expect("a started saga").into_inner()
}

async fn get(client: &mut SagaServiceClient<Channel>, id: &str) -> v1::Saga {
    let request = v1::GetSagaRequest { saga: key(id), with_payloads: true, ..Default::default() };
    client.get_saga(request).await.expect("a saga").into_inner().saga.expect("a saga")
}

fn done(output: &'static str) -> v1::settlement::Verdict {
    v1::settlement::Verdict::Ack(v1::Ack { output: output.into() })
}

#[tokio::test]
async fn an_order_is_done_step_by_step() {
    let server = Server::start().await;
    let (mut client, mut queues) = (sagas(&server).await, server.queues().await);
    assert_eq!(put(&mut client, order()).await.version, 1);
    assert!(put(&mut client, order()).await.unchanged);
    let started = start(&mut client, "o-1").await;
    assert_eq!((started.phase(), started.already_started), (v1::SagaPhase::Running, false));
    assert!(start(&mut client, "o-1").await.already_started);

    let paid = take(&mut queues, "payment", 1).await.remove(0);
    assert_eq!(body(&paid), b"espresso");
    let work = paid.saga.clone().expect("the step");
    assert_eq!((work.step.as_str(), work.idempotency_key.as_str()), ("pay", "default|order|pay|do|o-1"));
    settle(&mut queues, vec![settlement(&paid, done("receipt-42"))]).await;

    let saga = get(&mut client, "o-1").await;
    assert_eq!((saga.status.as_str(), saga.input.as_ref()), ("PAID", b"espresso".as_slice()));
    assert_eq!(saga.steps[0].output.as_ref(), b"receipt-42");
    assert_eq!(saga.steps[1].state(), v1::SagaStepState::Live);
    let accept = v1::CompleteStepRequest {
        saga: key("o-1"),
        step: "accept".into(),
        outcome: Some(Outcome::Output(Bytes::from("at 7"))),
        reason: "the store has said so".into(),
        ..Default::default()
    };
    assert!(!client.complete_step(accept.clone()).await.unwrap().into_inner().duplicate);
    assert!(client.complete_step(accept).await.unwrap().into_inner().duplicate);

    let mail = take(&mut queues, "mail", 1).await.remove(0);
    let outputs = &mail.saga.as_ref().expect("the step").outputs;
    let outputs: Vec<_> = outputs.iter().map(|(step, output)| (step.as_str(), output.as_ref())).collect();
    assert_eq!(outputs, [("accept", b"at 7".as_slice()), ("pay", b"receipt-42")]);
    let late = v1::CancelSagaRequest { saga: key("o-1"), reason: "too late".into(), ..Default::default() };
    let refused = client.cancel_saga(late).await.unwrap_err();
    assert_eq!(code_and_reason(&refused), (Code::FailedPrecondition, "TOO_LATE".into()));
    settle(&mut queues, vec![ack(&mail)]).await;
    let saga = get(&mut client, "o-1").await;
    assert_eq!((saga.phase(), saga.status.as_str()), (v1::SagaPhase::Completed, "CONFIRMED"));
    let events: Vec<_> = saga.events.iter().map(|event| event.r#type.as_str()).collect();
    assert_eq!((events.first(), events.last()), (Some(&"started"), Some(&"completed")));
    server.stop().await;
}

#[tokio::test]
async fn a_cancelled_order_is_undone_with_the_output_of_its_step() {
    let server = Server::start().await;
    let (mut client, mut queues) = (sagas(&server).await, server.queues().await);
    put(&mut client, order()).await;
    start(&mut client, "o-1").await;
    let paid = take(&mut queues, "payment", 1).await.remove(0);
    settle(&mut queues, vec![settlement(&paid, done("receipt-42"))]).await;
    let cancel = v1::CancelSagaRequest { saga: key("o-1"), reason: "the shopper asked".into(), ..Default::default() };
    let cancelled = client.cancel_saga(cancel).await.unwrap().into_inner();
    assert_eq!(cancelled.phase(), v1::SagaPhase::Compensating);
    let undo = take(&mut queues, "payment.void", 1).await.remove(0);
    let work = undo.saga.as_ref().expect("the step");
    assert!(work.undo);
    assert_eq!(work.outputs.get("pay").map(Bytes::as_ref), Some(b"receipt-42".as_slice()));
    settle(&mut queues, vec![ack(&undo)]).await;
    let saga = get(&mut client, "o-1").await;
    assert_eq!((saga.phase(), saga.status.as_str()), (v1::SagaPhase::Compensated, "CANCELLED"));
    let why = saga.events.iter().find(|event| event.r#type == "cancelled").map(|event| event.text.as_str());
    assert_eq!(why, Some("the shopper asked"));
    server.stop().await;
}

#[tokio::test]
async fn sagas_that_are_undone_or_need_a_person_are_counted_by_definition() {
    let server = Server::start().await;
    let (mut client, mut queues) = (sagas(&server).await, server.queues().await);
    put(&mut client, order()).await;
    for id in ["o-1", "o-2"] {
        start(&mut client, id).await;
    }
    for paid in take(&mut queues, "payment", 2).await {
        settle(&mut queues, vec![ack(&paid)]).await;
    }
    for id in ["o-1", "o-2"] {
        let cancel = v1::CancelSagaRequest { saga: key(id), reason: "closed".into(), ..Default::default() };
        client.cancel_saga(cancel).await.expect("cancelled");
    }
    let undos = take(&mut queues, "payment.void", 2).await;
    let reject = v1::settlement::Verdict::Reject(v1::Reject {
        code: "CARD_EXPIRED".into(),
        text: String::new(),
        no_effect: false,
        ..Default::default()
    });
    settle(&mut queues, vec![ack(&undos[0]), settlement(&undos[1], reject)]).await;
    let page = page(&server.http()).await;
    let told = ["unfinished", "stuck", "completed_total", "compensated_total"]
        .map(|name| page.value(&format!("ticketrail_sagas_{name}"), &[("namespace", "default"), ("saga", "order")]));
    assert_eq!(told, [Some(1.0), Some(1.0), Some(0.0), Some(1.0)]);
    server.stop().await;
}

#[tokio::test]
async fn definitions_and_sagas_are_listed_and_refusals_have_their_reasons() {
    let server = Server::start().await;
    let mut client = sagas(&server).await;
    let missing = v1::StartSagaRequest { saga: key("o-1"), ..Default::default() };
    let refused = client.start_saga(missing.clone()).await.unwrap_err();
    assert_eq!(code_and_reason(&refused), (Code::NotFound, "SAGA_DEFINITION_NOT_FOUND".into()));
    let mut wrong = order();
    wrong.steps[3].after = Some(v1::SagaAfter { steps: vec!["nobody".into()] });
    let request = v1::PutSagaDefinitionRequest { definition: Some(wrong), ..Default::default() };
    let refused = client.put_saga_definition(request).await.unwrap_err();
    assert_eq!(why(&refused).2, [("field".to_owned(), "definition.steps[3].after".to_owned())]);

    put(&mut client, order()).await;
    for id in ["o-1", "o-2", "o-3"] {
        start(&mut client, id).await;
    }
    let refused = client.start_saga(missing).await.unwrap_err();
    assert_eq!(code_and_reason(&refused), (Code::AlreadyExists, "SAGA_EXISTS".into()));
    let mut ids = Vec::new();
    let mut page_token = String::new();
    loop {
        let request = v1::ListSagasRequest {
            definition: "order".into(),
            phase: v1::SagaPhase::Running.into(),
            page_size: 2,
            page_token,
            ..Default::default()
        };
        let page = client.list_sagas(request).await.unwrap().into_inner();
        ids.extend(page.sagas.into_iter().filter_map(|saga| saga.key).map(|key| key.id));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(ids, ["o-1", "o-2", "o-3"]);
    let by_key = v1::ListSagasRequest { search_key: "shopper-9".into(), ..Default::default() };
    assert_eq!(client.list_sagas(by_key).await.unwrap().into_inner().sagas.len(), 3);
    let listed = client.list_saga_definitions(v1::ListSagaDefinitionsRequest::default()).await.unwrap().into_inner();
    assert_eq!(listed.definitions.iter().map(|info| info.unfinished).collect::<Vec<_>>(), [3]);
    let delete = v1::DeleteSagaDefinitionRequest { name: "order".into(), ..Default::default() };
    let refused = client.delete_saga_definition(delete).await.unwrap_err();
    assert_eq!(code_and_reason(&refused), (Code::FailedPrecondition, "SAGAS_UNFINISHED".into()));
    server.stop().await;
}

#[tokio::test]
async fn a_commit_acks_a_step_and_ends_the_next_one() {
    let server = Server::start().await;
    let (mut client, mut queues) = (sagas(&server).await, server.queues().await);
    let mut commits = CommitServiceClient::new(server.channel().await);
    put(&mut client, order()).await;
    let change = |change| v1::SagaPart { change: Some(change) };
    let begin = v1::StartSagaRequest { saga: key("o-1"), ..Default::default() };
    let request = v1::CommitRequest { saga: vec![change(v1::saga_part::Change::Start(begin))], ..Default::default() };
    let begun = commits.commit(request).await.unwrap().into_inner();
    assert!(matches!(begun.saga[0].outcome, Some(v1::saga_part_result::Outcome::Started(_))), "{begun:?}");
    let paid = take(&mut queues, "payment", 1).await.remove(0);
    let accept = v1::CompleteStepRequest {
        saga: key("o-1"),
        step: "accept".into(),
        outcome: Some(Outcome::Output(Bytes::new())),
        ..Default::default()
    };
    let request = v1::CommitRequest {
        saga: vec![change(v1::saga_part::Change::Complete(accept))],
        settle: vec![ack(&paid)],
        ..Default::default()
    };
    commits.commit(request).await.unwrap();
    let saga = get(&mut client, "o-1").await;
    assert_eq!(saga.status, "CONFIRMED", "the signal was not awaited: {saga:?}");
    let unknown = v1::RetryStepRequest { saga: key("o-9"), step: "pay".into(), ..Default::default() };
    let request = v1::CommitRequest { saga: vec![change(v1::saga_part::Change::Retry(unknown))], ..Default::default() };
    let refused = commits.commit(request).await.unwrap_err();
    let (code, reason, metadata) = why(&refused);
    assert_eq!((code, reason.as_str()), (Code::NotFound, "SAGA_NOT_FOUND"));
    assert!(metadata.contains(&("part".to_owned(), "saga".to_owned())), "{metadata:?}");
    // A receive with `auto_ack` gets no message of a saga, and is told why.
    let greedy = v1::ReceiveRequest { auto_ack: true, ..receive("mail", 1, Duration::ZERO) };
    let (code, reason, _) = why(&queues.receive(greedy).await.unwrap_err());
    assert_eq!((code, reason.as_str()), (Code::FailedPrecondition, "SAGA_MESSAGE"));
    server.stop().await;
}

#[tokio::test]
async fn a_waiting_worker_gets_its_step_in_the_entry_that_makes_it_ready() {
    let server = Server::start().await;
    let (mut client, mut queues) = (sagas(&server).await, server.queues().await);
    let steps = ["pay", "mail"].map(|name| v1::SagaStep { queue: name.into(), ..step(name) }).into();
    put(&mut client, v1::SagaDefinition { steps, ..order() }).await;
    let wait_for = |queue| {
        let mut queues = queues.clone();
        tokio::spawn(async move { queues.receive(receive(queue, 1, DEADLINE)).await.expect("a step").into_inner() })
    };
    let (pay, mail) = (wait_for("pay"), wait_for("mail"));
    parked(&server, 2).await;
    let index = |position: Option<v1::Position>| position.expect("a position").index;
    let started = start(&mut client, "o-1").await;
    let pay = pay.await.expect("no panic");
    assert_eq!(index(pay.position), index(started.position));
    let settle = v1::SettleRequest { settlements: vec![ack(&pay.deliveries[0])], ..Default::default() };
    let settled = queues.settle(settle).await.expect("an ack").into_inner();
    assert_eq!(index(mail.await.expect("no panic").position), index(settled.position));
    server.stop().await;
}
