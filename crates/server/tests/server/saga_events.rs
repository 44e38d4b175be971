//! Events drive a saga: from a topic into the saga, with no worker in between.

use std::time::Duration;

use ticketrail_client::saga::Phase;
use ticketrail_client::{Client, EventFilter, NewEvent, OnFull};
use ticketrail_poll::until_async;
use ticketrail_proto::v1;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::Code;

use crate::access;
use crate::harness::*;

const EVENTS: &str = "orders.events";

fn order() -> v1::PutSagaDefinitionRequest {
    let step = |name: &str| v1::SagaStep { name: name.into(), ..Default::default() };
    let definition = v1::SagaDefinition {
        name: "order".into(),
        deadline: Some(prost_types::Duration { seconds: 900, nanos: 0 }),
        events: Some(v1::SagaEvents { queue: EVENTS.into(), start: "Placed".into(), cancel: "Cancelled".into() }),
        steps: vec![
            v1::SagaStep { queue: "pay".into(), ..step("pay") },
            v1::SagaStep { signal: true, done_on: "Approved".into(), ..step("approve") },
        ],
        ..Default::default()
    };
    v1::PutSagaDefinitionRequest { definition: Some(definition), ..Default::default() }
}

fn connect(server: &Server) -> Client {
    Client::builder().address(&server.address).connect().expect("an address")
}

async fn publish(client: &Client, id: &str, event_type: &str) {
    let event = NewEvent::new("espresso").event_type(event_type).aggregate(id, 0).header("tenant", "north");
    client.topic("orders").publish(event).await.expect("published");
}

async fn reaches(client: &Client, id: &str, phase: Phase) {
    until_async("the saga's phase", async || client.saga("order").get(id).await.is_ok_and(|saga| saga.phase == phase))
        .await;
}

#[tokio::test]
async fn events_of_a_topic_start_signal_and_cancel_sagas() {
    let server = Server::start().await;
    let (client, mut queues) = (connect(&server), server.queues().await);
    client.admin().subscribe("orders", EVENTS, EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    publish(&client, "o-1", "Placed").await;
    SagaServiceClient::new(server.channel().await).put_saga_definition(order()).await.expect("a definition");

    let pay = take(&mut queues, "pay", 1).await.remove(0);
    assert_eq!(body(&pay), b"espresso");
    assert_eq!(pay.message.as_ref().expect("a message").headers["tenant"], "north");
    settle(&mut queues, vec![ack(&pay)]).await;
    for (id, event_type) in [("o-1", "Viewed"), ("o-1", "Approved"), ("o-2", "Placed"), ("o-2", "Cancelled")] {
        publish(&client, id, event_type).await;
    }
    reaches(&client, "o-1", Phase::Completed).await;
    reaches(&client, "o-2", Phase::Compensated).await;
    let dead = client.queue("orders.events.dlq").peek().await.expect("a page").messages;
    let codes: Vec<_> = dead.into_iter().filter_map(|info| info.message.dead_letter).map(|dead| dead.code).collect();
    assert_eq!(codes, ["UNKNOWN_TYPE"]);

    // The queue is empty, so a receive that merely waited would return no messages.
    let refused = queues.receive(receive(EVENTS, 1, Duration::from_secs(5))).await.expect_err("refused");
    assert_eq!(code_and_reason(&refused), (Code::InvalidArgument, "INVALID".into()));
    let show = v1::GetQueueRequest { queue: EVENTS.into(), ..Default::default() };
    let info = server.admin().await.get_queue(show).await.expect("a queue").into_inner().queue.expect("a queue");
    assert_eq!(info.feeds_saga, "order");
    server.stop().await;
}

#[tokio::test]
async fn a_new_leader_takes_the_events_that_wait() {
    let server = Server::start().await;
    let client = connect(&server);
    // One event a second, so that the last of them are still there when the server stops.
    let settings = v1::QueueSettings { dispatch_rate: Some(1.0), dispatch_burst: Some(1), ..Default::default() };
    let create = v1::CreateQueueRequest { queue: EVENTS.into(), settings: Some(settings), ..Default::default() };
    server.admin().await.create_queue(create).await.expect("a queue");
    client.admin().subscribe("orders", EVENTS, EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    SagaServiceClient::new(server.channel().await).put_saga_definition(order()).await.expect("a definition");
    for id in ["o-1", "o-2", "o-3"] {
        publish(&client, id, "Placed").await;
    }
    drop(client);

    let dir = server.stop().await;
    let config = config(dir.path());
    let server = Server::start_in(dir, config).await;
    reaches(&connect(&server), "o-3", Phase::Running).await;
    server.stop().await;
}

#[tokio::test]
async fn to_name_a_queue_in_events_needs_receive_on_it() {
    // The hash is that of `viewer`.
    let who =
        "[identities.viewer]\ntokens = [\"sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799\"]\n";
    let allow = "allow = [{ verbs = [\"configure\", \"send\"] }, { verbs = [\"receive\"], names = \"mine\" }]";
    let server = access::start_with(&format!("{who}{allow}")).await;
    let mut sagas = SagaServiceClient::new(server.channel().await);
    let refused = sagas.put_saga_definition(access::with("viewer", order())).await.expect_err("not allowed");
    assert_eq!(refused.code(), Code::PermissionDenied);

    let mut own = order();
    own.definition.as_mut().and_then(|definition| definition.events.as_mut()).expect("events").queue = "mine".into();
    sagas.put_saga_definition(access::with("viewer", own)).await.expect("allowed");
    server.stop().await;
}
