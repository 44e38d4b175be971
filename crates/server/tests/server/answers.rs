//! What a client sees that takes messages of 4 MiB, as gRPC clients do unless they are told otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use ticketrail_proto::v1;
use tonic::transport::Channel;
use v1::consume_response::Part;
use v1::queue_service_client::QueueServiceClient;
use v1::settlement::Verdict;

use crate::harness::*;

type Client = QueueServiceClient<Channel>;

/// What an answer may have unless its caller says more.
const USUAL: usize = 3_584 << 10;

/// A client that nobody has told anything.
async fn plain(server: &Server) -> Client {
    QueueServiceClient::new(server.channel().await)
}

fn sized(bytes: usize) -> v1::NewMessage {
    v1::NewMessage { body: vec![7; bytes].into(), ..Default::default() }
}

async fn fill(client: &mut Client, queue: &str, count: usize, message: &v1::NewMessage) {
    let batch = (4 << 20) / (message.encoded_len() + 1);
    for first in (0..count).step_by(batch.clamp(1, 1_000)) {
        let messages = vec![message.clone(); batch.clamp(1, 1_000).min(count - first)];
        let sent = client.enqueue(enqueue(queue, messages)).await.expect("an enqueue").into_inner();
        sent.results.iter().for_each(|result| assert!(!enqueued(result).duplicate));
    }
}

fn ids(deliveries: &[v1::Delivery]) -> impl Iterator<Item = String> {
    deliveries.iter().map(|delivery| delivery.message.as_ref().expect("a message").id.clone())
}

/// Receives until nothing is there, each time as many as may be asked for: how many came in each answer.
async fn drain(client: &mut Client, request: &v1::ReceiveRequest) -> Vec<usize> {
    let (mut seen, mut counts) = (BTreeSet::new(), Vec::new());
    loop {
        let response = client.receive(request.clone()).await.expect("an answer that the client takes").into_inner();
        if response.deliveries.is_empty() {
            assert_eq!(seen.len(), counts.iter().sum::<usize>(), "each once");
            return counts;
        }
        let most = if request.max_bytes == 0 { USUAL } else { request.max_bytes as usize };
        let bytes = response.encoded_len();
        assert!(bytes <= most || response.deliveries.len() == 1, "{bytes} bytes where {most} were asked for");
        counts.push(response.deliveries.len());
        seen.extend(ids(&response.deliveries));
    }
}

#[tokio::test]
async fn all_that_is_leased_arrives() {
    let server = Server::start().await;
    let mut client = plain(&server).await;
    fill(&mut client, "large", 4, &sized(1 << 20)).await;
    assert_eq!(drain(&mut client, &receive("large", 4, Duration::ZERO)).await, [3, 1]);
    fill(&mut client, "small", 1_000, &sized(4 << 10)).await;
    assert_eq!(drain(&mut client, &receive("small", 1_000, Duration::ZERO)).await, [859, 141]);
    fill(&mut client, "taken", 4, &sized(1 << 20)).await;
    let taking = v1::ReceiveRequest { auto_ack: true, ..receive("taken", 4, Duration::ZERO) };
    assert_eq!(drain(&mut client, &taking).await, [3, 1]);
    // Who can take more says so.
    fill(&mut client, "more", 6, &sized(1 << 20)).await;
    let asking = v1::ReceiveRequest { max_bytes: 8 << 20, ..receive("more", 6, Duration::ZERO) };
    assert_eq!(drain(&mut server.queues().await, &asking).await, [6]);
    server.stop().await;
}

#[tokio::test]
async fn a_stream_brings_all_that_is_leased() {
    let server = Server::start().await;
    let mut client = plain(&server).await;
    for (queue, count, bytes) in [("large", 4, 1 << 20), ("small", 1_000, 4 << 10)] {
        fill(&mut client, queue, count, &sized(bytes)).await;
        let start = v1::ConsumeStart { queue: queue.into(), ..Default::default() };
        let first = v1::ConsumeRequest { start: Some(start), add_credits: 1_000, ..Default::default() };
        let (requests, outgoing) = tokio::sync::mpsc::channel(1);
        requests.send(first).await.expect("taken");
        let outgoing = tokio_stream::wrappers::ReceiverStream::new(outgoing);
        let mut stream = client.consume(outgoing).await.expect("a stream").into_inner();
        let mut seen = BTreeSet::new();
        while seen.len() < count {
            let response = stream.message().await.expect("a response that the client takes").expect("more");
            assert!(response.encoded_len() <= USUAL);
            let Some(Part::Deliveries(deliveries)) = response.part else { panic!("expected deliveries") };
            seen.extend(ids(&deliveries.deliveries));
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn pages_of_messages_arrive() {
    let server = Server::start().await;
    let mut client = plain(&server).await;
    for (queue, count, bytes) in [("large", 5, 1 << 20), ("small", 1_500, 4 << 10)] {
        fill(&mut client, queue, count, &sized(bytes)).await;
        let (mut seen, mut page_token) = (BTreeSet::new(), String::new());
        loop {
            let peek = v1::PeekRequest { queue: queue.into(), page_size: 1_000, page_token, ..Default::default() };
            let page = client.peek(peek).await.expect("a page that the client takes").into_inner();
            assert!(page.encoded_len() <= USUAL && !page.messages.is_empty());
            seen.extend(page.messages.iter().map(|info| info.message.as_ref().expect("a message").id.clone()));
            page_token = page.next_page_token;
            if page_token.is_empty() {
                break;
            }
        }
        assert_eq!(seen.len(), count);
    }
    server.stop().await;
}

/// Messages that are little more than what stands around their bodies.
fn odd_ones() -> Vec<v1::NewMessage> {
    let pairs = |count: usize, name: usize, value: usize| -> BTreeMap<String, String> {
        (0..count).map(|n| (format!("{n:0>name$}"), "v".repeat(value))).collect()
    };
    vec![
        message(""),
        v1::NewMessage { headers: pairs(4_000, 4, 0), ..message("headers without values") },
        v1::NewMessage { headers: pairs(1, 4, 16_000), tags: pairs(64, 256, 256), ..message("long ones") },
        v1::NewMessage { tags: pairs(64, 2, 1), ..sized(5_000) },
        v1::NewMessage {
            group: "g".repeat(256),
            dedup_id: "d".repeat(256),
            content_type: "c".repeat(256),
            r#type: "t".repeat(256),
            correlation_id: "i".repeat(256),
            reply_to: "r".repeat(256),
            priority: Some(9),
            ..message("all fields")
        },
    ]
}

#[tokio::test]
async fn whatever_stands_around_the_bodies_counts() {
    let server = Server::start().await;
    let mut client = plain(&server).await;
    let namespace = "n".repeat(200);
    for (number, message) in odd_ones().into_iter().enumerate() {
        let queue = format!("{number}{}", "q".repeat(190));
        // Those of one group wait for each other, and one dedup id is one message.
        let each = |n: usize| match message.group.as_str() {
            "" => message.clone(),
            _ => v1::NewMessage { group: format!("{n:0>256}"), dedup_id: format!("{n:0>256}"), ..message.clone() },
        };
        let messages = (0..40).map(each).collect();
        let request = v1::EnqueueRequest { namespace: namespace.clone(), ..enqueue(&queue, messages) };
        client.enqueue(request).await.expect("an enqueue");
        // Once more as dead letters, which tell where they come from.
        for queue in [queue.clone(), format!("{queue}.dlq")] {
            for max_bytes in [1, 1_000, 10_000, 100_000] {
                let worker = "w".repeat(256);
                let receive = receive(&queue, 1_000, Duration::ZERO);
                let receive = v1::ReceiveRequest { namespace: namespace.clone(), max_bytes, worker, ..receive };
                let response = client.receive(receive).await.expect("an answer").into_inner();
                let (count, bytes) = (response.deliveries.len(), response.encoded_len() as u64);
                assert!(count == 1 || (count > 1 && bytes <= max_bytes), "{number}: {count} in {bytes} of {max_bytes}");
                let release =
                    response.deliveries.iter().map(|d| settlement(d, Verdict::Release(v1::Release::default())));
                settle(&mut client, release.collect()).await;
            }
            let all = v1::ReceiveRequest { namespace: namespace.clone(), ..receive(&queue, 1_000, Duration::ZERO) };
            let all = client.receive(all).await.expect("an answer").into_inner().deliveries;
            let reject = || {
                Verdict::Reject(v1::Reject {
                    code: "c".repeat(256),
                    text: "t".repeat(512),
                    no_effect: false,
                    ..Default::default()
                })
            };
            settle(&mut client, all.iter().map(|delivery| settlement(delivery, reject())).collect()).await;
        }
    }
    server.stop().await;
}
