//! Streams of KubeMQ's SDKs in unusual numbers, sizes and moments.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use ticketrail_proto::kubemq::{
    QueueMessagesBatchRequest, QueuesUpstreamRequest, QueuesUpstreamResponse, ReceiveQueueMessagesRequest,
    StreamQueueMessagesResponse,
};
use ticketrail_server::Config;
use ticketrail_server::config::Age;

use super::*;
use crate::http::page;

/// What a client of gRPC accepts unless it is told otherwise.
const ANSWER_BYTES: usize = 4 << 20;

fn order(channel: &str, body: impl Into<Bytes>) -> QueueMessage {
    QueueMessage { channel: channel.into(), body: body.into(), ..Default::default() }
}

#[tokio::test]
async fn what_was_asked_is_answered_after_the_client_has_ended_its_stream() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    // The SDK for C# sends, ends its side, and then reads.
    let requests = [
        QueuesUpstreamRequest {
            request_id: "mixed".into(),
            messages: vec![order("orders", "a"), order("or ders", "b")],
        },
        QueuesUpstreamRequest { request_id: "none".into(), messages: Vec::new() },
    ];
    let mut answers = client.queues_upstream(tokio_stream::iter(requests)).await.expect("a stream").into_inner();
    let mut answered: Vec<QueuesUpstreamResponse> = Vec::new();
    while let Some(answer) = answers.message().await.expect("no error") {
        answered.push(answer);
    }
    answered.sort_by(|one, other| one.ref_request_id.cmp(&other.ref_request_id));
    let [mixed, none] = &answered[..] else { panic!("{answered:?}") };
    assert_eq!(mixed.results.iter().map(|result| result.is_error).collect::<Vec<_>>(), [false, true], "{mixed:?}");
    assert!(!mixed.is_error && none.is_error && none.results.is_empty(), "{answered:?}");

    // The asynchronous client for Python settles on a stream of its own, and waits for an answer or for the end.
    let mut polling = Stream::open(&mut client).await;
    let polled = polling.poll("orders", Duration::from_secs(5)).await;
    let settled = tokio_stream::iter([settle(Type::NAckAll, &polled, &[])]);
    let mut answers = client.queues_downstream(settled).await.expect("a stream").into_inner();
    assert_eq!(answers.message().await.expect("no error"), None);
    assert_eq!(counts(&polling.poll("orders", Duration::from_secs(5)).await), [2]);
    server.stop().await;
}

#[tokio::test]
async fn polls_of_two_threads_share_a_stream() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    let mut stream = Stream::open(&mut client).await;
    let wait =
        |channel: &str| QueuesDownstreamRequest { request_id: channel.into(), ..get(channel, Duration::from_secs(20)) };
    stream.ask(wait("slow")).await;
    stream.ask(wait("quick")).await;
    send(&mut client, "quick", &["q"]).await;
    // The first poll holds up neither the second one nor what is settled meanwhile.
    for (count, verdict) in [(1, Type::NAckAll), (2, Type::NAckAll), (3, Type::AckAll)] {
        let quick = stream.next().await;
        assert_eq!((&*quick.ref_request_id, counts(&quick)), ("quick", vec![count]), "{quick:?}");
        stream.ask(settle(verdict, &quick, &[])).await;
        stream.ask(wait("quick")).await;
    }
    send(&mut client, "slow", &["s"]).await;
    let slow = stream.next().await;
    assert_eq!((&*slow.ref_request_id, counts(&slow)), ("slow", vec![1]), "{slow:?}");
    server.stop().await;
}

#[tokio::test]
async fn a_cancelled_poll_takes_nothing() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let cancelled = Stream::open(&mut client).await;
    cancelled.ask(get("orders", Duration::from_secs(30))).await;
    parked(&server, 1).await;
    drop(cancelled);
    parked(&server, 0).await;
    send(&mut client, "orders", &["a"]).await;
    let polled = Stream::open(&mut client).await.poll("orders", Duration::from_secs(5)).await;
    assert_eq!(counts(&polled), [1], "{polled:?}");
    server.stop().await;
}

#[tokio::test]
async fn the_sdk_for_ruby_hears_of_each_settlement() {
    let server = Server::start().await;
    let endpoint = Channel::from_shared(format!("http://{}", server.address)).expect("an address");
    let endpoint = endpoint.user_agent("grpc-ruby/1.66.0").expect("a name");
    let mut client = KubemqClient::new(endpoint.connect().await.expect("a connection"));
    send(&mut client, "orders", &["a", "b"]).await;
    let mut stream = Stream::open(&mut client).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    // It waits for ten seconds if there is no answer.
    let first = sequences(&polled)[0];
    for (request, is_complete) in
        [(settle(Type::AckRange, &polled, &[first]), false), (settle(Type::AckAll, &polled, &[]), true)]
    {
        stream.ask(request).await;
        let done = stream.next().await;
        assert!(!done.is_error && done.ref_request_id == "settle", "{done:?}");
        assert_eq!(done.transaction_complete, is_complete, "{done:?}");
    }
    server.stop().await;
}

/// Receives the message of a poll that waits, and acks it.
async fn work(stream: &mut Stream) -> Bytes {
    let polled = stream.next().await;
    let [message] = &polled.messages[..] else { panic!("{polled:?}") };
    stream.ask(settle(Type::AckAll, &polled, &[])).await;
    // The next answer comes after the settlement.
    assert!(stream.poll("nothing", Duration::ZERO).await.messages.is_empty());
    message.body.clone()
}

#[tokio::test]
async fn five_hundred_streams_get_a_message_each() {
    const STREAMS: usize = 500;
    let server = Server::start().await;
    let mut sender = client(&server).await;
    let mut streams = Vec::new();
    // The SDK for Elixir opens a stream for each poll, and leaves it open for minutes.
    for _ in 0..STREAMS / 100 {
        let mut client = client(&server).await;
        for _ in 0..100 {
            let stream = Stream::open(&mut client).await;
            stream.ask(QueuesDownstreamRequest { max_items: 1, ..get("orders", Duration::from_secs(30)) }).await;
            streams.push(stream);
        }
    }
    parked(&server, STREAMS as u64).await;
    let orders = (0..STREAMS).map(|number| order("orders", number.to_string())).collect();
    let batch = QueueMessagesBatchRequest { messages: orders, ..Default::default() };
    assert!(!sender.send_queue_messages_batch(batch).await.expect("sent").into_inner().have_errors);
    let done: BTreeSet<_> = join_all(streams.iter_mut().map(work)).await.into_iter().collect();
    assert_eq!(done.len(), STREAMS);
    drop(streams);
    assert!(Stream::open(&mut sender).await.poll("orders", Duration::from_secs(1)).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn a_silent_stream_outlives_connections_without_one() {
    let idle = |config| Config { connection_idle_timeout: Age::secs(1), ..config };
    let server = Server::start_with(idle).await;
    let (mut with_stream, mut without) = (client(&server).await, client(&server).await);
    let mut stream = Stream::open(&mut with_stream).await;
    send(&mut without, "orders", &["a"]).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    let labels = [("port", "clients"), ("reason", "idle")];
    until_async("the end of an idle connection", async || {
        page(&server.http()).await.value("ticketrail_connections_closed_total", &labels).unwrap_or(0.0) >= 1.0
    })
    .await;
    // What the client has received is still its own.
    stream.ask(settle(Type::ActiveOffsets, &polled, &[])).await;
    assert_eq!(stream.next().await.active_offsets, sequences(&polled));
    stream.ask(settle(Type::AckAll, &polled, &[])).await;
    assert!(stream.poll("orders", Duration::ZERO).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn answers_fit_into_what_clients_accept() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    for _ in 0..8 {
        let large = order("orders", vec![7; 1 << 20]);
        assert!(!client.send_queue_message(large).await.expect("sent").into_inner().is_error);
    }
    // A client that accepts no more would see none of these messages, and have them.
    let mut stream = Stream::open(&mut client).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    assert!(polled.messages.len() == 3 && polled.encoded_len() < ANSWER_BYTES, "{}", polled.encoded_len());
    for is_peak in [true, false] {
        let request = ReceiveQueueMessagesRequest {
            channel: "orders".into(),
            max_number_of_messages: 1_000,
            is_peak,
            ..Default::default()
        };
        let pulled = client.receive_queue_messages(request).await.expect("an answer").into_inner();
        assert!(pulled.messages.len() == 3 && pulled.encoded_len() < ANSWER_BYTES, "{}", pulled.encoded_len());
    }
    server.stop().await;
}

#[tokio::test]
async fn a_server_that_stops_says_so_on_its_streams() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a"]).await;
    let mut stream = Stream::open(&mut client).await;
    assert_eq!(stream.poll("orders", Duration::from_secs(5)).await.messages.len(), 1);
    let (_requests, silent) = tokio::sync::mpsc::channel(1);
    let mut upstream = client
        .queues_upstream(tokio_stream::wrappers::ReceiverStream::new(silent))
        .await
        .expect("a stream")
        .into_inner();
    let stopping = server.begin_stop();
    // After an error, SDKs connect anew. After an orderly end, they would stay on this connection.
    assert_eq!(stream.answers.message().await.expect_err("the server stops").code(), Code::Unavailable);
    assert_eq!(upstream.message().await.expect_err("the server stops").code(), Code::Unavailable);
    stopping.wait().await;
}

/// A stream of an older SDK, with one message.
struct Single {
    requests: mpsc::Sender<StreamQueueMessagesRequest>,
    answers: Streaming<StreamQueueMessagesResponse>,
}

impl Single {
    /// Opens one, and receives a message with this lease.
    async fn receive(client: &mut KubemqClient<Channel>, channel: &str, visibility_seconds: i32) -> Self {
        let (requests, sent) = mpsc::channel(16);
        let answers = client.stream_queue_message(ReceiverStream::new(sent)).await.expect("a stream").into_inner();
        let mut stream = Self { requests, answers };
        let request = StreamQueueMessagesRequest {
            channel: channel.into(),
            visibility_seconds,
            wait_time_seconds: 20,
            ..asking(StreamRequestType::ReceiveMessage)
        };
        let received = stream.ask(request).await;
        assert!(!received.is_error && received.message.is_some(), "{received:?}");
        stream
    }

    async fn ask(&mut self, request: StreamQueueMessagesRequest) -> StreamQueueMessagesResponse {
        self.requests.send(request).await.expect("an open stream");
        self.next().await.expect("an answer")
    }

    /// The next answer; `None`: the server has ended the stream.
    async fn next(&mut self) -> Option<StreamQueueMessagesResponse> {
        tokio::time::timeout(DEADLINE, self.answers.message()).await.expect("an answer in time").expect("no error")
    }
}

fn asking(kind: StreamRequestType) -> StreamQueueMessagesRequest {
    StreamQueueMessagesRequest { stream_request_type_data: kind.into(), ..Default::default() }
}

#[tokio::test]
async fn an_older_sdk_hears_what_went_wrong() {
    use StreamRequestType::{AckMessage, ReceiveMessage, ResendMessage, SendModifiedMessage};
    let server = Server::start().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a"]).await;
    // It has worked for too long, and another client gets the message.
    let mut late = Single::receive(&mut client, "orders", 1).await;
    let over = late.next().await.expect("an answer");
    assert!(over.is_error && over.error.starts_with("Error 129"), "{over:?}");
    assert_eq!(late.next().await, None, "the stream ends");

    let mut stream = Single::receive(&mut client, "orders", 0).await;
    for (request, says) in [
        (asking(ReceiveMessage), "Error 128"),
        (StreamQueueMessagesRequest { ref_sequence: 999, ..asking(AckMessage) }, "Error 125"),
        (StreamQueueMessagesRequest { visibility_seconds: 43_201, ..asking(AckMessage) }, "Error 127"),
        (asking(ResendMessage), "Error 120"),
        (asking(SendModifiedMessage), "Error 110"),
    ] {
        let refused = stream.ask(request).await;
        assert!(refused.is_error && refused.error.starts_with(says), "{says}: {refused:?}");
    }
    // The message is still its own. Another one takes its place, and goes on to a third channel.
    let modified = Some(order("modified", "b"));
    let sent =
        stream.ask(StreamQueueMessagesRequest { modified_message: modified, ..asking(SendModifiedMessage) }).await;
    assert!(!sent.is_error && stream.next().await.is_none(), "{sent:?}");
    let mut stream = Single::receive(&mut client, "modified", 30).await;
    let moved = stream.ask(StreamQueueMessagesRequest { channel: "moved".into(), ..asking(ResendMessage) }).await;
    assert!(!moved.is_error && stream.next().await.is_none(), "{moved:?}");
    let mut polling = Stream::open(&mut client).await;
    for (channel, left) in [("orders", 0), ("modified", 0), ("moved", 1)] {
        assert_eq!(polling.poll(channel, Duration::ZERO).await.messages.len(), left, "{channel}");
    }
    server.stop().await;
}
