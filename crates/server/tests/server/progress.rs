//! Seeing how orders get on: reads that wait, lists and counts by status, and histograms.

use std::time::Duration;

use futures::future::join_all;
use ticketrail_proto::v1;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::harness::*;
use crate::http::page;

/// Far longer than any of these tests takes: a wait that is not woken fails its test.
const LONG: Duration = Duration::from_secs(60);
/// A wait looks by itself after 10 s, so an answer before this time shows that it was woken.
const WOKEN: Duration = Duration::from_secs(8);

type Sagas = SagaServiceClient<Channel>;

fn key(id: &str) -> Option<v1::SagaKey> {
    Some(v1::SagaKey { namespace: String::new(), definition: "order".into(), id: id.into() })
}

/// Stores a definition with a payment, the pivot and a mail, and starts these orders.
async fn orders(server: &Server, ids: &[&str]) -> Sagas {
    let step = |name: &str, queue: &str| v1::SagaStep { name: name.into(), queue: queue.into(), ..Default::default() };
    let confirm = v1::SagaStep { pivot: true, status: "CONFIRMED".into(), ..step("confirm", "") };
    let definition = Some(v1::SagaDefinition {
        name: "order".into(),
        deadline: Some(prost_types::Duration { seconds: 900, nanos: 0 }),
        steps: vec![step("pay", "payment"), confirm, step("mail", "mail")],
        ..Default::default()
    });
    let mut client = Sagas::new(server.channel().await);
    let put = v1::PutSagaDefinitionRequest { definition, ..Default::default() };
    client.put_saga_definition(put).await.expect("a definition");
    for id in ids {
        let start = v1::StartSagaRequest { saga: key(id), input: "tea".into(), ..Default::default() };
        client.start_saga(start).await.expect("a start");
    }
    client
}

/// Acks the first message of a queue.
async fn work(server: &Server, queue: &str) {
    let mut queues = server.queues().await;
    let delivery = take(&mut queues, queue, 1).await.remove(0);
    settle(&mut queues, vec![ack(&delivery)]).await;
}

async fn wait(client: &Sagas, id: &str, wait: Duration, while_status: Option<&str>) -> Result<v1::Saga, Status> {
    let (wait, while_status) = (wait.try_into().ok(), while_status.map(str::to_owned));
    let request = v1::GetSagaRequest { saga: key(id), wait, while_status, ..Default::default() };
    Ok(client.clone().get_saga(request).await?.into_inner().saga.expect("a saga"))
}

/// Runs `waiting`, and `cause` once the server has answered a short wait that was sent after it on the same connection.
async fn woken<T>(client: &Sagas, waiting: impl Future<Output = T>, cause: impl Future<Output = ()>) -> T {
    let later = async {
        wait(client, "idle", Duration::from_millis(100), None).await.expect("the saga as it is");
        cause.await;
    };
    tokio::time::timeout(WOKEN, futures::future::join(waiting, later)).await.expect("an answer at once").0
}

#[tokio::test]
async fn a_wait_for_a_saga_ends_with_its_status_or_its_end() {
    let server = Server::start().await;
    let client = orders(&server, &["o-1", "idle"]).await;
    let confirmed = woken(&client, wait(&client, "o-1", LONG, Some("")), work(&server, "payment")).await.unwrap();
    assert_eq!((confirmed.phase(), confirmed.status.as_str()), (v1::SagaPhase::Running, "CONFIRMED"));
    // More waits than a connection has turns for reads: they must not keep the read of `woken` out.
    let crowd = join_all((0..40).map(|_| wait(&client, "o-1", LONG, None)));
    for ended in woken(&client, crowd, work(&server, "mail")).await {
        assert_eq!(ended.unwrap().phase(), v1::SagaPhase::Completed);
    }

    let missing = wait(&client, "o-9", LONG, None).await.unwrap_err();
    assert_eq!(code_and_reason(&missing), (Code::NotFound, "SAGA_NOT_FOUND".into()));
    let too_long = wait(&client, "idle", LONG * 2, None).await.unwrap_err();
    assert_eq!(
        why(&too_long).2,
        [("field", "wait"), ("limit", "60000")].map(|(key, value)| (key.into(), value.into()))
    );
    server.stop().await;
}

#[tokio::test]
async fn a_server_that_stops_sends_those_who_wait_elsewhere() {
    let server = Server::start().await;
    let client = orders(&server, &["idle"]).await;
    let refused = woken(&client, wait(&client, "idle", LONG, None), async { drop(server.stop().await) }).await;
    assert_eq!(code_and_reason(&refused.unwrap_err()), (Code::Unavailable, "DRAINING".into()));
}

#[tokio::test]
async fn a_get_waits_for_an_outcome_if_the_queue_keeps_them() {
    let server = Server::start().await;
    let (client, mut queues) = (orders(&server, &["idle"]).await, server.queues().await);
    let settings = Some(v1::QueueSettings { outcome_retention: LONG.try_into().ok(), ..Default::default() });
    let create = v1::CreateQueueRequest { queue: "quotes".into(), settings, ..Default::default() };
    server.admin().await.create_queue(create).await.expect("a queue");
    let ids = send(&mut queues, "quotes", &["acked", "rejected", "cancelled"]).await;
    let plain = send(&mut queues, "plain", &["tea"]).await;
    let get = async |id: &String, wait: Duration| {
        let request = v1::GetRequest { message_id: id.clone(), wait: wait.try_into().ok(), ..Default::default() };
        queues.clone().get(request).await.map(tonic::Response::into_inner)
    };
    let settled = async |verdict| {
        let delivery = take(&mut queues.clone(), "quotes", 1).await.remove(0);
        settle(&mut queues.clone(), vec![settlement(&delivery, verdict)]).await;
    };

    let unanswered = get(&ids[0], Duration::from_millis(20)).await.unwrap();
    assert_eq!(unanswered.message.and_then(|info| info.message).map(|message| message.body), Some("acked".into()));
    let quote = v1::settlement::Verdict::Ack(v1::Ack { output: "42".into() });
    let answered = woken(&client, get(&ids[0], LONG), settled(quote)).await.unwrap();
    assert_eq!(answered.outcome.map(|outcome| outcome.output), Some("42".into()));

    let reject = v1::settlement::Verdict::Reject(v1::Reject { code: "NO".into(), ..Default::default() });
    let dead = woken(&client, get(&ids[1], LONG), settled(reject)).await.unwrap();
    assert!(dead.message.and_then(|info| info.message?.dead_letter).is_some());

    let which = Some(v1::message_ref::Which::MessageId(ids[2].clone()));
    let cancel = v1::CancelRequest { messages: vec![v1::MessageRef { which }], ..Default::default() };
    let cancel = async { drop(queues.clone().cancel(cancel).await.expect("a cancel")) };
    let gone = woken(&client, get(&ids[2], LONG), cancel).await.unwrap_err();
    assert_eq!(code_and_reason(&gone), (Code::NotFound, "MESSAGE_NOT_FOUND".into()));

    let refused = get(&plain[0], LONG).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert!(refused.message().contains("outcome_retention"), "{refused}");
    server.stop().await;
}

#[tokio::test]
async fn orders_are_listed_counted_and_timed() {
    let server = Server::start().await;
    let mut client = orders(&server, &["o-1", "o-2", "o-3", "o-4", "o-5"]).await;
    for queue in ["payment", "payment", "payment", "mail"] {
        work(&server, queue).await;
    }
    let cancel = v1::CancelSagaRequest { saga: key("o-5"), ..Default::default() };
    client.cancel_saga(cancel).await.expect("a cancel");

    let running = v1::SagaPhase::Running.into();
    let newest = v1::ListSagasRequest {
        phase: running,
        status: "CONFIRMED".into(),
        newest_first: true,
        page_size: 1,
        ..Default::default()
    };
    let first = client.list_sagas(newest.clone()).await.unwrap().into_inner();
    let next = v1::ListSagasRequest { page_token: first.next_page_token, ..newest };
    let second = client.list_sagas(next.clone()).await.unwrap().into_inner();
    let ids: Vec<_> = [first.sagas, second.sagas].concat().into_iter().filter_map(|saga| Some(saga.key?.id)).collect();
    assert_eq!(ids, ["o-3", "o-2"]);
    let other_order = client.list_sagas(v1::ListSagasRequest { newest_first: false, ..next }).await.unwrap_err();
    assert_eq!(why(&other_order).2, [("field".to_owned(), "page_token".to_owned())]);
    let failing = v1::ListSagasRequest { failing: true, ..Default::default() };
    assert_eq!(client.list_sagas(failing).await.unwrap().into_inner().sagas, []);

    let request = v1::GetSagaDefinitionRequest { name: "order".into(), ..Default::default() };
    let info = client.get_saga_definition(request).await.unwrap().into_inner().definition.unwrap();
    let statuses: Vec<_> = info.statuses.iter().map(|count| (count.status.as_str(), count.sagas)).collect();
    assert_eq!((statuses, info.counted_at.is_some()), (vec![("", 1), ("CONFIRMED", 2)], true));

    let page = page(&server.http()).await;
    let order = [("namespace", "default"), ("saga", "order")];
    for (name, label, expected) in [
        ("sagas_by_status", Some(("status", "CONFIRMED")), Some(2.0)),
        ("sagas_failing", None, Some(0.0)),
        ("saga_start_to_pivot_seconds_count", None, Some(3.0)),
        ("saga_start_to_end_seconds_count", Some(("phase", "completed")), Some(1.0)),
        ("saga_start_to_end_seconds_count", Some(("phase", "compensated")), Some(1.0)),
        ("saga_step_duration_seconds_count", Some(("step", "pay")), Some(3.0)),
        ("saga_step_duration_seconds_count", Some(("step", "mail")), Some(1.0)),
        ("saga_step_duration_seconds_count", Some(("step", "confirm")), None),
    ] {
        let labels: Vec<_> = order.into_iter().chain(label).collect();
        assert_eq!(page.value(&format!("ticketrail_{name}"), &labels), expected, "{name} {label:?}");
    }
    server.stop().await;
}

/// The record of a plain message is not read at its ack, and a delayed one is timed from its send all the same.
#[tokio::test]
async fn the_time_from_send_to_ack_includes_the_wait_in_the_queue() {
    let server = Server::start().await;
    let mut queues = server.queues().await;
    let available = Some(v1::new_message::Available::Delay(prost_types::Duration { seconds: 0, nanos: 300_000_000 }));
    queues.enqueue(enqueue("tea", vec![v1::NewMessage { available, ..message("green") }])).await.expect("sent");
    work(&server, "tea").await;
    let page = page(&server.http()).await;
    let value = |part: &str| {
        let name = format!("ticketrail_message_send_to_ack_seconds_{part}");
        page.value(&name, &[("namespace", "default"), ("queue", "tea")]).expect("a histogram")
    };
    assert_eq!(value("count"), 1.0);
    assert!((0.3..LONG.as_secs_f64()).contains(&value("sum")), "{}", value("sum"));
    server.stop().await;
}
