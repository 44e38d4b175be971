//! What the SDKs for Go, Java, C#, C++, Ruby and Elixir do on the wire.

use futures::{StreamExt as _, stream};
use ticketrail_proto::kubemq::{Event, QueueMessagesBatchRequest, QueuesUpstreamRequest, StreamQueueMessagesResponse};
use ticketrail_proto::v1;
use ticketrail_proto::v1::topic_service_client::TopicServiceClient;

use super::wire::{Call, Leaving};
use super::*;

const GO: &str = "grpc-go/1.82.1";
const LEAVINGS: [Leaving; 3] = [Leaving::EndsAndCancels, Leaving::Cancels, Leaving::Disconnects];

async fn client_named(server: &Server, user_agent: &str) -> KubemqClient<Channel> {
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    KubemqClient::new(endpoint.user_agent(user_agent).expect("a name").connect().await.expect("a connection"))
}

fn jobs(channel: &str, count: usize) -> Vec<QueueMessage> {
    vec![QueueMessage { channel: channel.into(), body: "job".into(), ..Default::default() }; count]
}

async fn fill(server: &Server, channel: &str, count: usize) {
    let batch = QueueMessagesBatchRequest { messages: jobs(channel, count), ..Default::default() };
    assert!(!client(server).await.send_queue_messages_batch(batch).await.expect("sent").into_inner().have_errors);
}

async fn stats(server: &Server, queue: &str) -> v1::QueueStats {
    let request = v1::GetQueueRequest { queue: queue.into(), ..Default::default() };
    let found = server.admin().await.get_queue(request).await.ok();
    found.and_then(|found| found.into_inner().queue?.stats).unwrap_or_default()
}

/// Waits until a queue has no leases. Returns how many messages were acked, and how many attempts have failed.
async fn outcome(server: &Server, queue: &str) -> (u64, u64) {
    until_async("no message is leased", async || stats(server, queue).await.leased == 0).await;
    let stats = stats(server, queue).await;
    (stats.acked, stats.failed)
}

#[tokio::test]
async fn acks_count_however_their_client_leaves() {
    let server = Server::start().await;
    // Go and C# name a transaction when they close a receiver, and C++ names none. A process that ends closes nothing.
    for (channel, user_agent, leaving, failed) in [
        ("go", GO, Leaving::EndsAndCancels, 0),
        ("csharp", "grpc-dotnet/2.66.0", Leaving::EndsAndCancels, 0),
        ("cpp", "grpc-c++/1.60.0 grpc-c/38.0.0", Leaving::Cancels, 0),
        ("java", "grpc-java-netty/1.75.0", Leaving::Disconnects, 2),
    ] {
        fill(&server, channel, 6).await;
        let mut call = Call::open(&server, "QueuesDownstream", user_agent).await;
        let earlier = QueuesDownstreamRequest { max_items: 1, ..get(channel, Duration::from_secs(5)) };
        let earlier: QueuesDownstreamResponse = call.ask(earlier).await;
        let polled: QueuesDownstreamResponse = call.ask(get(channel, Duration::from_secs(5))).await;
        assert_eq!((earlier.messages.len(), polled.messages.len()), (1, 5));
        let mut last: Vec<_> =
            sequences(&polled)[..4].iter().map(|one| settle(Type::AckRange, &polled, &[*one])).collect();
        match leaving {
            Leaving::EndsAndCancels => last.push(settle(Type::CloseByClient, &polled, &[])),
            Leaving::Cancels => last.push(settle(Type::CloseByClient, &QueuesDownstreamResponse::default(), &[])),
            Leaving::Disconnects => {}
        }
        let _left = call.leave(&last, leaving).await;
        assert_eq!(outcome(&server, channel).await, (4, failed), "{channel}");
    }
    server.stop().await;
}

#[tokio::test]
async fn the_other_streams_are_read_to_their_end_too() {
    let server = Server::start().await;
    let subscribe = v1::SubscribeRequest { topic: "events:news".into(), queue: "news".into(), ..Default::default() };
    TopicServiceClient::new(server.channel().await).subscribe(subscribe).await.expect("a subscription");
    for (round, leaving) in (1..).zip(LEAVINGS) {
        let sends = vec![QueuesUpstreamRequest { messages: jobs("jobs", 1), ..Default::default() }; 3];
        let _left = Call::open(&server, "QueuesUpstream", GO).await.leave(&sends, leaving).await;
        until_async("all are sent", async || stats(&server, "jobs").await.enqueued == 3 * round).await;

        let events = vec![Event { channel: "news".into(), body: "x".into(), ..Default::default() }; 40];
        let _left = Call::open(&server, "SendEventsStream", GO).await.leave(&events, leaving).await;
        until_async("all are published", async || stats(&server, "news").await.ready == 40 * round).await;

        let ask = |kind: StreamRequestType| StreamQueueMessagesRequest {
            stream_request_type_data: kind.into(),
            channel: "jobs".into(),
            ..Default::default()
        };
        let mut call = Call::open(&server, "StreamQueueMessage", GO).await;
        let received: StreamQueueMessagesResponse = call.ask(ask(StreamRequestType::ReceiveMessage)).await;
        assert!(received.message.is_some(), "{received:?}");
        let last = [StreamRequestType::ModifyVisibility, StreamRequestType::AckMessage].map(ask);
        let _left = call.leave(&last, leaving).await;
        assert_eq!(outcome(&server, "jobs").await, (round, 0), "{leaving:?}");
    }
    server.stop().await;
}

/// What is left of the lease of the first message of a poll.
async fn remaining(server: &Server, polled: &QueuesDownstreamResponse) -> Duration {
    let request = v1::GetRequest { message_id: polled.messages[0].message_id.clone(), ..Default::default() };
    let message = server.queues().await.get(request).await.expect("a message").into_inner().message;
    let remaining = message.and_then(|message| message.lease?.remaining).expect("a lease");
    remaining.try_into().expect("a duration")
}

#[tokio::test]
async fn a_slow_worker_keeps_its_messages_unless_a_lease_was_given() {
    let server = Server::start().await;
    let settings = v1::QueueSettings { lease: Duration::from_secs(59).try_into().ok(), ..Default::default() };
    let create = v1::CreateQueueRequest { queue: "set".into(), settings: Some(settings), ..Default::default() };
    server.admin().await.create_queue(create).await.expect("a queue");
    for channel in ["set", "asked", "refused", "kept"] {
        fill(&server, channel, 5).await;
    }
    let (mut client, wait) = (client(&server).await, Duration::from_secs(5));
    let mut stream = Stream::open(&mut client).await;
    let set = stream.poll("set", wait).await;
    let metadata = [("visibility_seconds".into(), "60".into())].into();
    stream.ask(QueuesDownstreamRequest { metadata, ..get("asked", wait) }).await;
    let asked = stream.next().await;
    // The worker takes these for moved, and never comes back to them.
    let refused = stream.poll("refused", wait).await;
    stream.ask(settle(Type::ReQueueAll, &refused, &[])).await;
    assert!(stream.next().await.is_error);
    let kept = stream.poll("kept", wait).await;

    // The others were polled first. If they were renewed, too, the last one would never get ahead of them.
    for other in [&set, &asked, &refused] {
        let what = format!("a renewal that leaves out {}", other.messages[0].channel);
        let lead = Duration::from_millis(2_500);
        until_async(&what, async || remaining(&server, other).await + lead < remaining(&server, &kept).await).await;
    }
    stream.ask(settle(Type::AckAll, &kept, &[])).await;
    assert_eq!(outcome(&server, "kept").await, (5, 0));
    server.stop().await;
}

#[tokio::test]
async fn the_sdk_for_ruby_is_known_by_its_library_alone() {
    let server = Server::start().await;
    fill(&server, "jobs", 1).await;
    let mut call = Call::open(&server, "QueuesDownstream", "grpc-c/29.0.0 (linux; chttp2)").await;
    let polled: QueuesDownstreamResponse = call.ask(get("jobs", Duration::from_secs(5))).await;
    let acked: QueuesDownstreamResponse = call.ask(settle(Type::AckRange, &polled, &sequences(&polled))).await;
    assert!(!acked.is_error && acked.transaction_complete && acked.ref_request_id == "settle", "{acked:?}");
    drop(call);
    server.stop().await;
}

#[tokio::test]
async fn the_sdk_for_elixir_may_leave_any_number_of_streams_open() {
    let server = Server::start().await;
    fill(&server, "jobs", 2).await;
    let client = client_named(&server, "grpc-elixir/0.11.5").await;
    let poll = async |channel| {
        let mut stream = Stream::open(&mut client.clone()).await;
        stream.ask(QueuesDownstreamRequest { max_items: 1, ..get(channel, Duration::ZERO) }).await;
        (stream.next().await, stream)
    };
    let ((held, working), (done, mut settled)) = (poll("jobs").await, poll("jobs").await);
    settled.ask(settle(Type::AckAll, &done, &[])).await;
    until_async("the ack", async || stats(&server, "jobs").await.acked == 1).await;
    let polls = stream::iter(0..ticketrail_api::CONNECTION_CALLS + 50).map(|_| poll("idle")).buffered(20);
    let left_open: Vec<_> = tokio::time::timeout(DEADLINE, polls.collect()).await.expect("an answer to each poll");
    assert_eq!(settled.answers.message().await.expect("an orderly end"), None);
    // The oldest stream still has work to do.
    working.ask(settle(Type::AckAll, &held, &[])).await;
    assert_eq!(outcome(&server, "jobs").await, (2, 0));
    drop(left_open);
    server.stop().await;
}
