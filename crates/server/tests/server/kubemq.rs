//! KubeMQ's protocol, frame by frame: what its SDKs rely on, and what they do in bad moments. The parts:
//!
//! - [`queues`]: the edge cases of its queues, each with what KubeMQ does where we do something else;
//! - [`streams`]: many streams, silent ones, large answers, and clients that end a stream early;
//! - [`sdks`]: the habits of the SDKs that cannot be installed as packages, some of them in the bare frames of [`wire`].

mod queues;
mod sdks;
mod streams;
mod wire;

use std::time::{Duration, Instant};

use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::{
    QueueMessage, QueueMessagePolicy, QueuesDownstreamRequest, QueuesDownstreamRequestType as Type,
    QueuesDownstreamResponse, ReceiveQueueMessagesRequest, Request, StreamQueueMessagesRequest, StreamRequestType,
};
use ticketrail_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::harness::*;

/// A server whose queues have the shortest backoff. It has no jitter, so messages that are nacked together come back together.
async fn start_with_short_backoff() -> Server {
    let (server, backoff) = (Server::start().await, Duration::from_millis(1).try_into().ok());
    let defaults = Some(v1::QueueSettings { backoff_base: backoff, backoff_cap: backoff, ..Default::default() });
    let set = v1::SetNamespaceRequest { namespace: "default".into(), defaults, ..Default::default() };
    server.admin().await.set_namespace(set).await.expect("new defaults");
    server
}

/// A client that wants to hear of refused settlements, as most SDKs do.
async fn client(server: &Server) -> KubemqClient<Channel> {
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    let endpoint = endpoint.user_agent("grpc-go/1.79.0").expect("a name");
    KubemqClient::new(endpoint.connect().await.expect("a connection"))
}

struct Stream {
    requests: mpsc::Sender<QueuesDownstreamRequest>,
    answers: Streaming<QueuesDownstreamResponse>,
}

impl Stream {
    async fn open(client: &mut KubemqClient<Channel>) -> Self {
        let (requests, sent) = mpsc::channel(16);
        let answers = client.queues_downstream(ReceiverStream::new(sent)).await.expect("a stream").into_inner();
        Self { requests, answers }
    }

    async fn ask(&self, request: QueuesDownstreamRequest) {
        self.requests.send(request).await.expect("an open stream");
    }

    async fn next(&mut self) -> QueuesDownstreamResponse {
        let answer = tokio::time::timeout(DEADLINE, self.answers.message()).await.expect("an answer in time");
        answer.expect("no error").expect("an answer")
    }

    async fn poll(&mut self, channel: &str, wait: Duration) -> QueuesDownstreamResponse {
        self.ask(get(channel, wait)).await;
        self.next().await
    }
}

fn get(channel: &str, wait: Duration) -> QueuesDownstreamRequest {
    QueuesDownstreamRequest {
        request_id: "get".into(),
        client_id: "tests".into(),
        request_type_data: Type::Get.into(),
        channel: channel.into(),
        max_items: 10,
        wait_timeout: i32::try_from(wait.as_millis()).expect("a short wait"),
        ..Default::default()
    }
}

fn settle(kind: Type, of: &QueuesDownstreamResponse, sequences: &[i64]) -> QueuesDownstreamRequest {
    QueuesDownstreamRequest {
        request_id: "settle".into(),
        request_type_data: kind.into(),
        ref_transaction_id: of.transaction_id.clone(),
        sequence_range: sequences.to_vec(),
        ..Default::default()
    }
}

fn sequences(answer: &QueuesDownstreamResponse) -> Vec<i64> {
    let sequences = answer.messages.iter().map(|message| message.attributes.as_ref().expect("attributes").sequence);
    sequences.map(|sequence| i64::try_from(sequence).expect("a small number")).collect()
}

fn counts(answer: &QueuesDownstreamResponse) -> Vec<i32> {
    answer.messages.iter().map(|message| message.attributes.as_ref().expect("attributes").receive_count).collect()
}

async fn send(client: &mut KubemqClient<Channel>, channel: &str, bodies: &[&'static str]) {
    for body in bodies {
        let message = QueueMessage { channel: channel.into(), body: (*body).into(), ..Default::default() };
        let sent = client.send_queue_message(message).await.expect("sent").into_inner();
        assert!(!sent.is_error && !sent.message_id.is_empty() && sent.sent_at > 0, "{sent:?}");
    }
}

#[tokio::test]
async fn a_worker_can_tell_equal_items_of_a_saga_apart() {
    use ticketrail_client::saga::{Definition, Step};
    let server = Server::start().await;
    let sdk = ticketrail_client::Client::builder().address(&server.address).connect().expect("an address");
    let lines = Step::each("lines", "input.lines").step(Step::queue("reserve", "stock"));
    let order = Definition::new("order").deadline(Duration::from_secs(60)).step(lines);
    sdk.admin().put_saga_definition(order).await.expect("a definition");
    sdk.saga("order").start_bytes("o-1", r#"{"lines": ["tea", "tea"]}"#).await.expect("a start");

    let mut stream = Stream::open(&mut client(&server).await).await;
    let messages = stream.poll("stock", Duration::from_secs(10)).await.messages;
    let tag = |name: &str| messages.iter().map(|message| message.tags[name].as_str()).collect::<Vec<_>>();
    assert_eq!(tag("ticketrail-saga-id"), ["o-1", "o-1"]);
    assert_eq!(
        tag("ticketrail-idempotency-key"),
        ["default|order|reserve[0]|do|o-1", "default|order|reserve[1]|do|o-1"]
    );
    drop(stream);
    server.stop().await;
}

#[tokio::test]
async fn a_settlement_comes_before_the_next_poll_of_its_stream() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    let mut stream = Stream::open(&mut client).await;
    // Nothing is there, and there is nothing to wait for.
    let begun = Instant::now();
    let empty = stream.poll("orders", Duration::ZERO).await;
    assert!(empty.messages.is_empty() && !empty.is_error && !empty.transaction_complete, "{empty:?}");
    assert!(begun.elapsed() < Duration::from_secs(1));

    send(&mut client, "orders", &["a", "b", "c"]).await;
    let first = stream.poll("orders", Duration::from_secs(5)).await;
    let [a, b, c] = sequences(&first)[..] else { panic!("{first:?}") };
    let mut polled = first;
    for count in 2..6 {
        stream.ask(settle(Type::NAckAll, &polled, &[])).await;
        polled = stream.poll("orders", Duration::from_secs(5)).await;
        assert_eq!(counts(&polled), [count; 3], "{polled:?}");
    }
    let last = polled;
    stream.ask(settle(Type::AckRange, &last, &[a, c])).await;
    stream.ask(settle(Type::ActiveOffsets, &last, &[])).await;
    assert_eq!(stream.next().await.active_offsets, [b]);
    stream.ask(settle(Type::AckAll, &last, &[])).await;
    assert!(stream.poll("orders", Duration::ZERO).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn a_refused_settlement_is_told_to_those_that_can_bear_it() {
    let server = Server::start().await;
    let mut plain = client(&server).await;
    send(&mut plain, "orders", &["a", "b"]).await;
    let mut stream = Stream::open(&mut plain).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    let unknown = QueuesDownstreamResponse { transaction_id: "none".into(), ..Default::default() };
    for (request, says) in [
        (settle(Type::AckAll, &unknown, &[]), "not found"),
        (settle(Type::AckRange, &polled, &[]), "empty list"),
        (settle(Type::AckRange, &polled, &[999]), "999"),
        (settle(Type::ReQueueAll, &polled, &[]), "queue name"),
        (settle(Type::PollRequestTypeUnknown, &polled, &[]), "unknown"),
    ] {
        stream.ask(request).await;
        let refused = stream.next().await;
        assert!(refused.is_error && refused.error.contains(says) && refused.ref_request_id == "settle", "{refused:?}");
    }
    // The SDK for Rust takes the next answer for that of its next poll.
    let mut rust = KubemqClient::new(server.channel().await);
    let mut blind = Stream::open(&mut rust).await;
    blind.ask(settle(Type::AckAll, &unknown, &[])).await;
    assert_eq!(blind.poll("orders", Duration::ZERO).await.ref_request_id, "get");
    // Any stream can settle what another one has.
    blind.ask(settle(Type::AckAll, &polled, &[])).await;
    assert!(blind.poll("orders", Duration::ZERO).await.messages.is_empty());
    stream.ask(settle(Type::TransactionStatus, &polled, &[])).await;
    assert!(stream.next().await.transaction_complete);
    server.stop().await;
}

#[tokio::test]
async fn what_a_client_leaves_behind_comes_back() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let policy = QueueMessagePolicy { max_receive_count: 2, ..Default::default() };
    let poison =
        QueueMessage { channel: "orders".into(), body: "x".into(), policy: Some(policy), ..Default::default() };
    client.send_queue_message(poison).await.expect("sent");
    // Clients that end their streams in order cost no attempt.
    for _ in 0..4 {
        let Stream { requests, answers } = Stream::open(&mut client).await;
        requests.send(get("orders", Duration::from_secs(5))).await.expect("an open stream");
        drop(requests);
        let mut stream = Stream { requests: mpsc::channel(1).0, answers };
        assert_eq!(stream.next().await.messages.len(), 1);
        assert!(stream.answers.message().await.expect("no error").is_none(), "the stream ends");
    }
    // Those that vanish do.
    for _ in 0..2 {
        let mut stream = Stream::open(&mut client).await;
        assert_eq!(stream.poll("orders", Duration::from_secs(20)).await.messages.len(), 1);
    }
    let mut stream = Stream::open(&mut client).await;
    let dead = stream.poll("orders.dlq", Duration::from_secs(5)).await;
    assert_eq!(counts(&dead), [1], "{dead:?}");
    assert!(stream.poll("orders", Duration::ZERO).await.messages.is_empty());

    // A client that is gone before a message comes gets none.
    let gone = Stream::open(&mut client).await;
    gone.ask(get("later", Duration::from_secs(30))).await;
    drop(gone);
    send(&mut client, "later", &["a"]).await;
    let polled = stream.poll("later", Duration::from_secs(10)).await;
    assert_eq!(polled.messages.len(), 1, "{polled:?}");
    server.stop().await;
}

#[tokio::test]
async fn an_older_sdk_has_one_message_on_a_stream() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a"]).await;
    let ask = |kind: StreamRequestType, wait| StreamQueueMessagesRequest {
        stream_request_type_data: kind.into(),
        channel: "orders".into(),
        wait_time_seconds: wait,
        visibility_seconds: 30,
        ..Default::default()
    };
    for last in [StreamRequestType::RejectMessage, StreamRequestType::AckMessage] {
        let requests = [StreamRequestType::ReceiveMessage, StreamRequestType::ModifyVisibility, last];
        let requests = tokio_stream::iter(requests.map(|kind| ask(kind, 5)));
        let mut answers = client.stream_queue_message(requests).await.expect("a stream").into_inner();
        let received = answers.message().await.expect("no error").expect("an answer");
        assert_eq!(received.message.map(|message| message.body), Some("a".into()), "{}", received.error);
        for _ in 0..2 {
            let answer = answers.message().await.expect("no error").expect("an answer");
            assert!(!answer.is_error, "{answer:?}");
        }
        assert!(answers.message().await.expect("no error").is_none(), "the stream ends");
    }
    let requests = tokio_stream::iter([ask(StreamRequestType::ReceiveMessage, 1)]);
    let mut answers = client.stream_queue_message(requests).await.expect("a stream").into_inner();
    let empty = answers.message().await.expect("no error").expect("an answer");
    assert!(empty.is_error && empty.error.contains("138"), "{empty:?}");
    server.stop().await;
}

#[tokio::test]
async fn what_is_not_served_says_so() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let refused = client.send_request(Request { channel: "commands".into(), ..Default::default() }).await.unwrap_err();
    assert!(refused.code() == Code::Unimplemented && refused.message().contains("queue"), "{refused}");
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn polls_whose_answers_are_not_read_leave_the_messages_to_others() {
    let server = Server::start().await;
    let (mut reader, mut greedy) = (server.queues().await, client(&server).await);
    let body = "x".repeat(1 << 20);
    for _ in 0..120 {
        crate::harness::send(&mut reader, "orders", &[&body]).await;
    }
    let pause = v1::PauseQueueRequest { queue: "orders".into(), ..Default::default() };
    server.admin().await.pause_queue(pause).await.expect("a pause");
    let mut streams = Vec::new();
    for _ in 0..40 {
        let stream = Stream::open(&mut greedy).await;
        stream.ask(get("orders", Duration::from_secs(60))).await;
        streams.push(stream);
    }
    parked(&server, 40).await;
    let resume = v1::ResumeQueueRequest { queue: "orders".into(), ..Default::default() };
    server.admin().await.resume_queue(resume).await.expect("a resume");
    // The polls ask for all 120, but a connection may leave only 64 MiB unread.
    for left in 0..30 {
        let taken = take(&mut reader, "orders", 1).await;
        assert_eq!(taken.len(), 1, "expected 30 of 120 messages to be left, but there were {left}");
    }

    // A call is refused with a status. The stream for one message outwaits it, and is served.
    crate::harness::send(&mut reader, "others", &["one"]).await;
    let single = StreamQueueMessagesRequest {
        channel: "others".into(),
        stream_request_type_data: StreamRequestType::ReceiveMessage.into(),
        ..Default::default()
    };
    let (requests, sent) = mpsc::channel(1);
    requests.send(single).await.expect("an open stream");
    let mut answers = greedy.stream_queue_message(ReceiverStream::new(sent)).await.expect("a stream").into_inner();
    for (is_peak, timeout) in [(false, DEADLINE), (true, Duration::from_secs(4))] {
        let mut call = tonic::Request::new(ReceiveQueueMessagesRequest {
            channel: "others".into(),
            is_peak,
            ..Default::default()
        });
        call.set_timeout(timeout);
        let refused = tokio::time::timeout(DEADLINE, greedy.receive_queue_messages(call)).await.expect("a status");
        assert_eq!(refused.expect_err("a refusal").code(), Code::ResourceExhausted);
    }
    drop(streams);
    let answer = tokio::time::timeout(DEADLINE, answers.message()).await.expect("an answer in time");
    let answer = answer.expect("no error").expect("an answer");
    assert_eq!(answer.message.map(|message| message.body), Some("one".into()), "{}", answer.error);
    drop((requests, answers));
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_count_until_they_are_sent_also_behind_one_that_is_read() {
    let server = Server::start().await;
    let (mut sender, body, http) = (server.queues().await, "x".repeat(1 << 20), server.http());
    let mut stream = Stream::open(&mut client(&server).await).await;
    for _ in 0..16 {
        crate::harness::send(&mut sender, "orders", &[&body]).await;
        stream.ask(QueuesDownstreamRequest { max_items: 1, ..get("orders", DEADLINE) }).await;
    }
    let unsent = async || crate::http::page(&http).await.value("ticketrail_grpc_unsent_bytes", &[]);
    // The stream's window takes two.
    until_some("unread answers", async || unsent().await.filter(|bytes| *bytes >= f64::from(14 << 20))).await;
    for _ in 0..5 {
        stream.next().await;
    }
    let left = unsent().await;
    assert!(left >= Some(f64::from(7 << 20)), "{left:?}");
    drop(stream);
    server.stop().await;
}
