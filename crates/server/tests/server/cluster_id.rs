//! Clients can check which cluster they have reached, without a token.

use ticketrail_proto::{metadata, v1};
use ticketrail_server::Config;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::harness::*;

/// The id in the answer to a health check.
async fn probe(server: &Server) -> String {
    let answer =
        HealthClient::new(server.channel().await).check(HealthCheckRequest::default()).await.expect("an answer");
    answer.metadata().get(metadata::CLUSTER).expect("an id").to_str().expect("a text").to_owned()
}

fn enqueue_in(cluster: &str) -> Request<v1::EnqueueRequest> {
    let mut request = Request::new(enqueue("orders", vec![message("a")]));
    request.metadata_mut().insert(metadata::CLUSTER, cluster.parse().expect("a value"));
    request
}

#[tokio::test]
async fn a_request_that_is_meant_for_another_cluster_has_no_effect() {
    let server = Server::start().await;
    let id = probe(&server).await;
    let status = server.admin().await.get_status(v1::GetStatusRequest {}).await.expect("a status").into_inner();
    assert_eq!(id, status.cluster_id);

    let mut queues = server.queues().await;
    for other in ["0".repeat(32), id[1..].to_owned(), "f".repeat(4_000)] {
        let refusal = queues.enqueue(enqueue_in(&other)).await.expect_err("another cluster");
        let details = vec![("cluster_id".to_owned(), id.clone())];
        assert_eq!(why(&refusal), (Code::Unavailable, "WRONG_CLUSTER".to_owned(), details));
    }
    queues.enqueue(enqueue_in(&id)).await.expect("an enqueue");
    assert_eq!(take(&mut queues, "orders", 10).await.len(), 1);
    server.stop().await;
}

#[tokio::test]
async fn the_cluster_is_checked_before_the_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let access_file = dir.path().join("access.toml");
    let hash = "a".repeat(64);
    let allow = r#"[{ verbs = ["send"], namespace = "*" }]"#;
    std::fs::write(&access_file, format!("[identities.shop]\ntokens = [\"sha256:{hash}\"]\nallow = {allow}\n"))
        .expect("a file");
    let server = Server::start_with(|config| Config { access_file, ..config }).await;
    let mut queues = server.queues().await;
    for (cluster, reason) in [("0".repeat(32), "WRONG_CLUSTER"), (probe(&server).await, "UNAUTHENTICATED")] {
        let refusal = queues.enqueue(enqueue_in(&cluster)).await.expect_err("a refusal");
        assert_eq!(code_and_reason(&refusal).1, reason);
    }
    server.stop().await;
}
