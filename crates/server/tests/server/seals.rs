//! A sealed cluster, as its clients see it.

use std::time::Duration;

use ticketrail_client::{Client, QueueConfig, Reason};
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::{Event, QueueMessage};
use ticketrail_proto::v1;
use tonic::Code;

use crate::access::{client, start_with};
use crate::harness::*;
use crate::http::{ask_with, get};

#[tokio::test]
async fn only_an_admin_seals_and_only_the_cluster_that_is_meant() {
    let server = start_with("").await;
    let [chief, shop] = ["chief", "shop"].map(|name| client(&server, name).admin());
    let id = chief.cluster().await.expect("shown").cluster_id;
    assert_eq!(shop.seal(&id).await.expect_err("no admin").reason(), Some(&Reason::PermissionDenied));
    assert_eq!(chief.seal("").await.expect_err("no id").reason(), Some(&Reason::Invalid));
    assert_eq!(chief.check_seal(&id).await.expect("checked").number, 0);
    let seal = chief.seal(&id).await.expect("sealed").number;
    assert_eq!(shop.unseal(&id, seal).await.expect_err("no admin").reason(), Some(&Reason::PermissionDenied));
    assert_eq!(chief.unseal(&id, seal - 1).await.expect_err("too old").reason(), Some(&Reason::ClusterUnsafe));
    assert_eq!(chief.check_seal(&id).await.expect("checked").number, seal);
}

#[tokio::test]
async fn each_protocol_refuses_changes_and_a_repeat_gets_its_first_outcome() {
    let server = Server::start().await;
    let client = Client::builder().address(&server.address).connect().expect("a client");
    let (id, mut queues) = (client.admin().cluster().await.expect("shown").cluster_id, server.queues().await);
    let order = |token: u8, repeat| v1::EnqueueRequest {
        request_id: Some(v1::RequestId { token: vec![token; 16].into(), repeat, ..Default::default() }),
        ..enqueue("orders", vec![message("espresso")])
    };
    queues.enqueue(order(1, false)).await.expect("sent");
    let mut idle = queues.clone();
    let waiting = tokio::spawn(async move { idle.receive(receive("rare", 1, Duration::from_secs(20))).await });
    parked(&server, 1).await;
    let seal = client.admin().seal(&id).await.expect("sealed").number;

    let sealed = (Code::Unavailable, "DRAINING".to_owned(), vec![("sealed".to_owned(), "true".to_owned())]);
    assert_eq!(why(&waiting.await.expect("joined").expect_err("ended")), sealed);
    assert_eq!(why(&queues.receive(receive("rare", 1, Duration::ZERO)).await.expect_err("refused")), sealed);
    assert_eq!(why(&queues.enqueue(order(2, false)).await.expect_err("refused")), sealed);
    for repeat in [false, true] {
        let position = queues.enqueue(order(1, repeat)).await.expect("known").into_inner().position;
        assert!(position.is_some_and(|position| position.replayed));
    }
    assert_eq!(why(&queues.enqueue(order(3, true)).await.expect_err("the successor may have it")).1, "UNKNOWN_OUTCOME");

    let mut kubemq = KubemqClient::new(server.channel().await);
    let message =
        QueueMessage { client_id: "tests".into(), channel: "orders".into(), body: "tea".into(), ..Default::default() };
    let event = Event { client_id: "tests".into(), channel: "news".into(), body: "tea".into(), ..Default::default() };
    let (path, head) =
        ("/ticketrail.v1.AdminService/PurgeQueue", "content-type: application/json\r\ncontent-length: 19\r\n");
    for answer in [
        format!("{:?}", kubemq.send_queue_message(message).await),
        format!("{:?}", kubemq.send_event(event).await),
        ask_with(&server.http(), "POST", path, head, r#"{"queue": "orders"}"#).await.body,
    ] {
        assert!(answer.contains("is sealed"), "{answer}");
    }
    let metrics = get(&server.http(), "/metrics").await.body;
    assert!(!metrics.contains("ticketrail_queue_messages"), "{metrics}");

    client.admin().unseal(&id, seal).await.expect("unsealed");
    assert_eq!(take(&mut queues, "orders", 10).await.len(), 1);
    client.schedule("often").put("@every 1s").enqueue("runs", "now").await.expect("a schedule");
    assert_eq!(take(&mut queues, "runs", 1).await.len(), 1, "the leader's tasks run again");
}

#[tokio::test]
async fn only_stale_reads_are_answered_and_no_wait_lasts() {
    let server = Server::start().await;
    let admin = Client::builder().address(&server.address).connect().expect("a client").admin();
    let settings = QueueConfig::default().outcome_retention(Duration::from_secs(60));
    admin.create_queue("orders", settings).await.expect("created");
    let mut queues = server.queues().await;
    let message_id = send(&mut queues, "orders", &["espresso"]).await.remove(0);
    let read = v1::GetRequest { message_id, ..Default::default() };
    let stale = v1::GetRequest { stale_ok: true, ..read.clone() };
    let wait = v1::GetRequest { wait: Duration::from_secs(20).try_into().ok(), ..stale.clone() };
    let id = admin.cluster().await.expect("shown").cluster_id;

    let (waited, sealed) = tokio::join!(queues.get(wait), admin.seal(&id));
    sealed.expect("sealed");
    assert_eq!(why(&waited.expect_err("ended")).1, "DRAINING");
    assert_eq!(why(&queues.get(read).await.expect_err("refused")).1, "DRAINING");
    queues.get(stale).await.expect("answered");
    server.admin().await.get_status(v1::GetStatusRequest::default()).await.expect("answered");
    admin.back_up(true).await.expect("begun");
}

#[tokio::test]
async fn a_sealed_leader_is_not_serving_and_leaves_unknown_sessions_and_raft_groups_to_its_successor() {
    let server = Server::start().await;
    let admin = Client::builder().address(&server.address).connect().expect("a client").admin();
    let id = admin.cluster().await.expect("shown").cluster_id;
    admin.seal(&id).await.expect("sealed");

    let status = server.admin().await.get_status(v1::GetStatusRequest::default()).await.expect("answered").into_inner();
    assert_eq!((status.role(), status.serving), (v1::NodeRole::Leader, false));
    let mut queues = server.queues().await;
    let renewal = v1::OpenSessionRequest { renew: u64::MAX };
    assert_eq!(why(&queues.open_session(renewal).await.expect_err("refused")).1, "DRAINING");
    let order = v1::EnqueueRequest { namespace: "shop@2".into(), ..enqueue("orders", vec![message("espresso")]) };
    assert_eq!(why(&queues.enqueue(order).await.expect_err("refused")).1, "DRAINING");
}
