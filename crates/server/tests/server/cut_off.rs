//! Replies that do not fit into the window of a client, which then leaves.

use std::time::Duration;

use prost::Message as _;
use ticketrail_proto::v1;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::transport::{Channel, Endpoint};

use crate::harness::*;
use crate::raw;
use crate::whole::stats;

pub(crate) fn narrow(server: &Server) -> Endpoint {
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    endpoint.initial_stream_window_size(64 << 10)
}

/// Receives from `orders`, and leaves when the reply begins.
pub(crate) async fn cut(server: &Server, id: Option<u8>) {
    let request = v1::ReceiveRequest {
        request_id: id.map(|id| v1::RequestId { token: vec![id; 16].into(), ..Default::default() }),
        lease: Some(prost_types::Duration { seconds: 4, nanos: 0 }),
        ..receive("orders", 1, Duration::from_secs(15))
    };
    let channel = narrow(server).connect().await.expect("a connection");
    raw::call(&channel, "Receive", vec![raw::framed(&request.encode_to_vec())], None).await;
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
