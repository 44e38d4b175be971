//! What KEDA asks.

use ticketrail_client::Client;
use ticketrail_proto::keda::external_scaler_client::ExternalScalerClient;
use ticketrail_proto::keda::{GetMetricsRequest, ScaledObjectRef};
use tonic::Code;
use tonic::transport::Channel;

use crate::access;
use crate::harness::*;

/// A trigger as KEDA sends it, with all that is in its metadata.
fn trigger(pairs: &[(&str, &str)]) -> ScaledObjectRef {
    let own = [("scalerAddress", "ticketrail.ticketrail.svc:50000"), ("queue", "orders")];
    let pairs = own.iter().chain(pairs);
    ScaledObjectRef {
        name: "kitchen".into(),
        namespace: "shop".into(),
        scaler_metadata: pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    }
}

async fn messages(scaler: &mut ExternalScalerClient<Channel>, trigger: ScaledObjectRef) -> i64 {
    let spec = scaler.get_metric_spec(trigger.clone()).await.expect("a metric").into_inner().metric_specs.remove(0);
    assert_eq!((spec.target_size, spec.target_size_float), (4, 4.0));
    let asked = GetMetricsRequest { scaled_object_ref: Some(trigger), metric_name: spec.metric_name.clone() };
    let value = scaler.get_metrics(asked).await.expect("a value").into_inner().metric_values.remove(0);
    assert_eq!(value.metric_name, spec.metric_name);
    value.metric_value
}

#[tokio::test]
async fn keda_learns_how_much_work_a_queue_has() {
    let server = Server::start().await;
    let client = Client::builder().address(&server.address).connect().expect("an address");
    let mut scaler = ExternalScalerClient::new(server.channel().await);
    let missing = scaler.is_active(trigger(&[])).await.expect_err("no such queue");
    assert_eq!(code_and_reason(&missing), (Code::NotFound, "QUEUE_NOT_FOUND".into()));

    for _ in 0..6 {
        client.queue("orders").send("soup").await.expect("sent");
    }
    let received = client.queue("orders").receive().await.expect("received").deliveries;
    let later = std::time::Duration::from_secs(3_600);
    client.queue("orders").send(ticketrail_client::NewMessage::new("dessert").delay(later)).await.expect("sent");
    let leased = i64::try_from(received.len()).expect("few");
    assert!(leased > 0);
    for (pairs, expected) in
        [(vec![], 6), (vec![("countLeased", "false")], 6 - leased), (vec![("countDelayed", "true")], 7)]
    {
        let pairs: Vec<_> = pairs.into_iter().chain([("messagesPerWorker", "4")]).collect();
        assert_eq!(messages(&mut scaler, trigger(&pairs)).await, expected, "{pairs:?}");
    }

    let wrong = scaler.get_metric_spec(trigger(&[("queueName", "orders")])).await.expect_err("an unknown key");
    assert_eq!(code_and_reason(&wrong), (Code::InvalidArgument, "INVALID".into()));
    assert!(wrong.message().contains("queueName") && wrong.message().contains("messagesPerWorker"), "{wrong}");
    let asked = GetMetricsRequest { scaled_object_ref: Some(trigger(&[])), metric_name: "cpu".into() };
    assert_eq!(scaler.get_metrics(asked).await.expect_err("another metric").code(), Code::InvalidArgument);
    server.stop().await;
}

#[tokio::test]
async fn keda_is_told_at_once_when_there_is_work() {
    let server = Server::start().await;
    let client = Client::builder().address(&server.address).connect().expect("an address");
    client.admin().create_queue("orders", ticketrail_client::QueueConfig::default()).await.expect("a queue");
    let mut scaler = ExternalScalerClient::new(server.channel().await);
    let mut told = scaler.stream_is_active(trigger(&[])).await.expect("a stream").into_inner();
    assert!(!told.message().await.expect("told").expect("open").result);
    client.queue("orders").send("soup").await.expect("sent");
    assert!(told.message().await.expect("told").expect("open").result);
    let delivery = client.queue("orders").receive().await.expect("received").deliveries.remove(0);
    delivery.ack().await.expect("acked");
    assert!(!told.message().await.expect("told").expect("open").result);
    let stopping = server.begin_stop();
    let ended = told.message().await.expect_err("the end");
    assert_eq!(code_and_reason(&ended), (Code::Unavailable, "DRAINING".into()));
    stopping.wait().await;
}

#[tokio::test]
async fn keda_needs_a_token_that_may_view_the_queue() {
    let server = access::start().await;
    access::client(&server, "shop").queue("orders").send("soup").await.expect("its own queue");
    let mut scaler = ExternalScalerClient::new(server.channel().await);
    for (token, expected) in [
        ("", Code::Unauthenticated),
        ("nobody", Code::Unauthenticated),
        ("shop", Code::PermissionDenied),
        // A secret often ends with a new line.
        ("chief\n", Code::Ok),
    ] {
        let asked = scaler.is_active(trigger(&[("tokenFromEnv", token)])).await;
        let code = asked.as_ref().map_or_else(|status| status.code(), |_| Code::Ok);
        assert_eq!(code, expected, "{token:?}: {asked:?}");
    }
    // The token in the header counts, as for all services.
    let mut request = tonic::Request::new(trigger(&[]));
    request.metadata_mut().insert("authorization", "Bearer chief".parse().expect("a header"));
    assert!(scaler.is_active(request).await.expect("known").into_inner().result);
    server.stop().await;
}
