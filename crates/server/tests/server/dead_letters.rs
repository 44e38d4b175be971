//! Dead letters over gRPC: their causes, and their way back.

use ticketrail_proto::v1;
use ticketrail_proto::v1::dead_letter_service_client::DeadLetterServiceClient;
use ticketrail_proto::v1::queue_service_client::QueueServiceClient;
use ticketrail_proto::v1::settlement::Verdict;
use tonic::Code;
use tonic::transport::Channel;

use crate::harness::*;

/// Sends messages to `orders`, which all fail with `code`.
async fn fail(queues: &mut QueueServiceClient<Channel>, bodies: &[&str], code: &str) {
    send(queues, "orders", bodies).await;
    let mut left = bodies.len();
    while left > 0 {
        let taken = take(queues, "orders", 100).await;
        left -= taken.len();
        let reject = |delivery| {
            let failure = v1::Reject {
                code: code.into(),
                text: format!("{code} it said"),
                no_effect: false,
                ..Default::default()
            };
            settlement(delivery, Verdict::Reject(failure))
        };
        settle(queues, taken.iter().map(reject).collect()).await;
    }
}

fn redrive(code: &str) -> v1::StartRedriveRequest {
    let filter = v1::DeadLetterFilter { code: code.into(), ..Default::default() };
    v1::StartRedriveRequest { queue: "orders.dlq".into(), filter: Some(filter), ..Default::default() }
}

async fn ended(client: &mut DeadLetterServiceClient<Channel>, number: u64) -> v1::Redrive {
    ticketrail_poll::until_some("the end of a redrive", async || {
        let list = v1::ListRedrivesRequest { queue: "orders.dlq".into(), ..Default::default() };
        let redrives = client.list_redrives(list).await.expect("redrives").into_inner().redrives;
        redrives.into_iter().find(|redrive| redrive.redrive == number && redrive.ended_at.is_some())
    })
    .await
}

#[tokio::test]
async fn one_cause_is_brought_back_and_the_others_stay() {
    let server = Server::start().await;
    let (mut client, mut queues) = (server.dead_letters().await, server.queues().await);
    fail(&mut queues, &["a", "b", "c"], "GATEWAY_503").await;
    fail(&mut queues, &["d"], "BAD_ADDRESS").await;

    let list = || v1::ListCausesRequest { queue: "orders.dlq".into(), ..Default::default() };
    let causes = client.list_causes(list()).await.expect("causes").into_inner().causes;
    let counted: Vec<_> = causes.iter().map(|cause| (cause.code.as_str(), cause.messages)).collect();
    assert_eq!(counted, [("BAD_ADDRESS", 1), ("GATEWAY_503", 3)]);
    assert_eq!((causes[1].source_queue.as_str(), causes[1].text.as_str()), ("orders", "GATEWAY_503 it said"));

    let count = client.count_redrive(redrive("GATEWAY_503")).await.expect("a count").into_inner();
    assert_eq!((count.messages, count.stayed), (3, Some(v1::Stayed::default())));
    // A message that dies after the count is not taken.
    fail(&mut queues, &["e"], "GATEWAY_503").await;
    let start = v1::StartRedriveRequest { last_sequence: count.last_sequence, ..redrive("GATEWAY_503") };
    let started = client.start_redrive(start).await.expect("a redrive").into_inner();
    let done = ended(&mut client, started.redrive).await;
    assert_eq!((done.state(), done.messages), (v1::RedriveState::Completed, 3));

    let back = take(&mut queues, "orders", 10).await;
    let bodies: Vec<_> = back.iter().filter_map(|delivery| delivery.message.as_ref()).map(|m| m.body.clone()).collect();
    assert_eq!(bodies, ["a", "b", "c"]);
    let causes = client.list_causes(list()).await.expect("causes").into_inner().causes;
    let counted: Vec<_> = causes.iter().map(|cause| (cause.code.as_str(), cause.messages)).collect();
    assert_eq!(counted, [("BAD_ADDRESS", 1), ("GATEWAY_503", 1)]);

    let discard = v1::StartRedriveRequest { discard: true, ..redrive("BAD_ADDRESS") };
    let started = client.start_redrive(discard).await.expect("a redrive").into_inner();
    assert_eq!(ended(&mut client, started.redrive).await.messages, 1);
    server.stop().await;
}

#[tokio::test]
async fn a_queue_has_one_redrive_which_can_be_cancelled() {
    let server = Server::start().await;
    let (mut client, mut queues) = (server.dead_letters().await, server.queues().await);
    fail(&mut queues, &["a", "b", "c", "d", "e"], "GATEWAY_503").await;
    let slow = v1::StartRedriveRequest { rate: 1, reason: "the gateway is back".into(), ..redrive("GATEWAY_503") };
    client.start_redrive(slow.clone()).await.expect("a redrive");
    let refused = client.start_redrive(slow).await.expect_err("another redrive");
    assert_eq!(code_and_reason(&refused), (Code::FailedPrecondition, "REDRIVE_RUNNING".into()));
    let cancel = || v1::CancelRedriveRequest { queue: "orders.dlq".into(), ..Default::default() };
    client.cancel_redrive(cancel()).await.expect("the end of the redrive");
    let cancelled = ended(&mut client, 1).await;
    assert!(cancelled.state() == v1::RedriveState::Cancelled && cancelled.messages < 5, "{cancelled:?}");
    assert_eq!(cancelled.request.expect("what it did").reason, "the gateway is back");
    let refused = client.cancel_redrive(cancel()).await.expect_err("no redrive");
    assert_eq!(code_and_reason(&refused), (Code::NotFound, "REDRIVE_NOT_FOUND".into()));
    let missing = v1::ListCausesRequest { queue: "nowhere".into(), ..Default::default() };
    let refused = client.list_causes(missing).await.expect_err("no such queue");
    assert_eq!(code_and_reason(&refused), (Code::NotFound, "QUEUE_NOT_FOUND".into()));
    server.stop().await;
}
