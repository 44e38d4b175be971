//! Replies that do not fit into the window of a client, which then leaves.

use std::time::Duration;

use prost::Message as _;
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::subscribe::EventsStoreType;
use ticketrail_proto::kubemq::{Event, EventReceive};
use ticketrail_proto::v1;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::harness::*;
use crate::whole::stats;
use crate::{events, raw};

const SUBSCRIBER: &str = "orders:client:mail";

async fn narrow(server: &Server) -> Channel {
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    endpoint.initial_stream_window_size(64 << 10).connect().await.expect("a connection")
}

/// Receives from `orders`, and leaves when the reply begins.
async fn cut(server: &Server, id: Option<u8>) {
    let request = v1::ReceiveRequest {
        request_id: id.map(|id| v1::RequestId { token: vec![id; 16].into(), ..Default::default() }),
        lease: Some(prost_types::Duration { seconds: 4, nanos: 0 }),
        ..receive("orders", 1, Duration::from_secs(15))
    };
    raw::call(&narrow(server).await, "Receive", vec![raw::framed(&request.encode_to_vec())], None).await;
    until_async("the lease has ended", async || stats(server, "orders").await.leased == 0).await;
}

#[tokio::test]
async fn a_pivot_that_was_cut_off_and_is_then_rejected_is_not_in_doubt() {
    let server = Server::start().await;
    let (mut sagas, mut queues) = (SagaServiceClient::new(server.channel().await), server.queues().await);
    let definition = Some(v1::SagaDefinition {
        name: "order".into(),
        deadline: Some(prost_types::Duration { seconds: 900, nanos: 0 }),
        steps: vec![v1::SagaStep { name: "pay".into(), queue: "orders".into(), pivot: true, ..Default::default() }],
        ..Default::default()
    });
    sagas
        .put_saga_definition(v1::PutSagaDefinitionRequest { definition, ..Default::default() })
        .await
        .expect("a definition");
    let saga = Some(v1::SagaKey { namespace: String::new(), definition: "order".into(), id: "o-1".into() });
    let start = v1::StartSagaRequest { saga: saga.clone(), input: vec![b'1'; 200_000].into(), ..Default::default() };
    sagas.start_saga(start).await.expect("a saga");
    cut(&server, None).await;
    cut(&server, Some(1)).await;
    let step = take(&mut queues, "orders", 1).await.remove(0);
    assert_eq!((step.receive_count, step.failures), (3, 0));
    settle(&mut queues, vec![settlement(&step, v1::settlement::Verdict::Reject(Default::default()))]).await;
    let got = sagas.get_saga(v1::GetSagaRequest { saga, ..Default::default() }).await.expect("a saga").into_inner();
    assert_eq!(got.saga.map(|saga| saga.phase()), Some(v1::SagaPhase::Compensated));
    server.stop().await;
}

#[tokio::test]
async fn a_message_that_is_always_cut_off_begins_to_fail() {
    let server = Server::start().await;
    send(&mut server.queues().await, "orders", &[&"x".repeat(200_000)]).await;
    for (id, failed) in [(None, 0), (None, 0), (Some(1), 0), (Some(2), 1)] {
        cut(&server, id).await;
        assert_eq!(stats(&server, "orders").await.failed, failed);
    }
    server.stop().await;
}

/// A subscriber that does not read its stored events. Its window holds seven, and a part of the eighth.
async fn stalled_subscriber(server: &Server, count: u8) -> Streaming<EventReceive> {
    let (mut client, mut admin) = (KubemqClient::new(narrow(server).await), server.admin().await);
    let subscribed = client.subscribe_to_events(events::stored("orders", "mail", EventsStoreType::StartNewOnly)).await;
    let stream = subscribed.expect("a stream").into_inner();
    admin
        .pause_queue(v1::PauseQueueRequest {
            queue: SUBSCRIBER.into(),
            pause: Some(Default::default()),
            ..Default::default()
        })
        .await
        .expect("a pause");
    let settings =
        Some(v1::QueueSettings { lease: Some(prost_types::Duration { seconds: 4, nanos: 0 }), ..Default::default() });
    admin
        .update_queue(v1::UpdateQueueRequest { queue: SUBSCRIBER.into(), settings, ..Default::default() })
        .await
        .expect("a shorter lease");
    for number in 0..count {
        let event =
            Event { channel: "orders".into(), body: vec![number; 9_000].into(), store: true, ..Default::default() };
        assert!(client.send_event(event).await.expect("an answer").into_inner().sent);
    }
    admin
        .resume_queue(v1::ResumeQueueRequest { queue: SUBSCRIBER.into(), ..Default::default() })
        .await
        .expect("a resume");
    until_async("they are leased", async || stats(server, SUBSCRIBER).await.delivered > 0).await;
    stream
}

#[tokio::test]
async fn a_disconnect_releases_the_whole_batch_of_stored_events_in_its_order() {
    let server = Server::start().await;
    drop(stalled_subscriber(&server, 20).await);
    until_async("all are ready", async || stats(&server, SUBSCRIBER).await.ready == 20).await;
    let again = take(&mut server.queues().await, SUBSCRIBER, 20).await;
    assert_eq!(again.iter().map(|one| body(one)[0]).collect::<Vec<_>>(), Vec::from_iter(0..20));
    server.stop().await;
}

#[tokio::test]
async fn stored_events_in_the_buffers_of_the_node_stay_leased_until_they_are_read() {
    let server = Server::start().await;
    let mut stream = stalled_subscriber(&server, 8).await;
    // A later lease of the same length expires meanwhile.
    send(&mut server.queues().await, "orders", &[&"x".repeat(200_000)]).await;
    cut(&server, Some(1)).await;
    let waiting = stats(&server, SUBSCRIBER).await;
    assert_eq!((waiting.acked, waiting.failed, waiting.leased), (0, 0, 8));
    for _ in 0..8 {
        stream.message().await.expect("an event");
    }
    until_async("all are acked", async || stats(&server, SUBSCRIBER).await.acked == 8).await;
    server.stop().await;
}
