//! The edge cases of KubeMQ's queues. Where the answer is another one than KubeMQ's, a comment says why.

use ticketrail_proto::kubemq::{
    AckAllQueueMessagesRequest, QueueMessagesBatchRequest, QueuesInfoRequest, ReceiveQueueMessagesRequest,
    ReceiveQueueMessagesResponse, Response, SendQueueMessageResult,
};
use ticketrail_proto::v1;

use super::*;

/// The queries about channels go to this name.
const REQUESTS: &str = "kubemq.cluster.internal.requests";

async fn send_with(
    client: &mut KubemqClient<Channel>,
    channel: &str,
    body: &'static str,
    policy: QueueMessagePolicy,
) -> SendQueueMessageResult {
    let message =
        QueueMessage { channel: channel.into(), body: body.into(), policy: Some(policy), ..Default::default() };
    let sent = client.send_queue_message(message).await.expect("sent").into_inner();
    assert!(!sent.is_error, "{sent:?}");
    sent
}

/// Takes messages for good, or looks at them.
async fn pull(
    client: &mut KubemqClient<Channel>,
    channel: &str,
    wait: i32,
    is_peak: bool,
) -> ReceiveQueueMessagesResponse {
    let request = ReceiveQueueMessagesRequest {
        channel: channel.into(),
        max_number_of_messages: 10,
        wait_time_seconds: wait,
        is_peak,
        ..Default::default()
    };
    client.receive_queue_messages(request).await.expect("an answer").into_inner()
}

fn bodies(messages: &[QueueMessage]) -> Vec<&[u8]> {
    messages.iter().map(|message| &*message.body).collect()
}

async fn nack(stream: &Stream, polled: &QueuesDownstreamResponse) {
    stream.ask(settle(Type::NAckAll, polled, &[])).await;
}

#[tokio::test]
async fn a_message_is_delivered_as_often_as_its_policy_says() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    let policy = QueueMessagePolicy {
        max_receive_count: 3,
        max_receive_queue: "morgue".into(),
        expiration_seconds: 600,
        ..Default::default()
    };
    let sent = send_with(&mut client, "orders", "poison", policy).await;
    let mut stream = Stream::open(&mut client).await;
    for count in 1..=3 {
        let polled = stream.poll("orders", Duration::from_secs(5)).await;
        assert_eq!(counts(&polled), [count], "{polled:?}");
        nack(&stream, &polled).await;
    }
    // The third nack has moved it, and no fourth delivery.
    assert!(stream.poll("orders", Duration::ZERO).await.messages.is_empty());
    let dead = stream.poll("morgue", Duration::ZERO).await;
    let [message] = &dead.messages[..] else { panic!("{dead:?}") };
    assert_eq!((&message.message_id, counts(&dead)), (&sent.message_id, vec![1]));
    assert_eq!(message.policy, Some(QueueMessagePolicy::default()), "it is delivered as the morgue says");
    let attributes = message.attributes.as_ref().expect("attributes");
    assert!(attributes.re_routed && attributes.re_routed_from_queue == "orders", "{attributes:?}");
    assert!(sent.expiration_at > 0 && attributes.expiration_at == sent.expiration_at, "{attributes:?}");
    server.stop().await;
}

#[tokio::test]
async fn a_message_whose_attempts_are_used_up_is_never_deleted() {
    let server = start_with_short_backoff().await;
    let settings = v1::QueueSettings { max_attempts: Some(2), ..Default::default() };
    let create = v1::CreateQueueRequest { queue: "jobs".into(), settings: Some(settings), ..Default::default() };
    server.admin().await.create_queue(create).await.expect("a queue");
    let mut client = client(&server).await;
    // KubeMQ deletes such a message if its policy names no other channel.
    send_with(&mut client, "orders", "a", QueueMessagePolicy { max_receive_count: 1, ..Default::default() }).await;
    // Without a number KubeMQ delivers it 1,024 times; here its channel says how often.
    send(&mut client, "jobs", &["b"]).await;
    let mut stream = Stream::open(&mut client).await;
    for (channel, times) in [("orders", 1), ("jobs", 2)] {
        for _ in 0..times {
            let polled = stream.poll(channel, Duration::from_secs(5)).await;
            assert_eq!(polled.messages.len(), 1, "{polled:?}");
            nack(&stream, &polled).await;
        }
        assert!(stream.poll(channel, Duration::ZERO).await.messages.is_empty());
        let dead = stream.poll(&format!("{channel}.dlq"), Duration::ZERO).await;
        assert_eq!(dead.messages.len(), 1, "{dead:?}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_nack_gets_the_backoff_of_its_queue() {
    let (server, hour) = (Server::start().await, Duration::from_secs(3_600).try_into().ok());
    let settings = Some(v1::QueueSettings { backoff_base: hour, backoff_cap: hour, ..Default::default() });
    let create = v1::CreateQueueRequest { queue: "orders".into(), settings, ..Default::default() };
    server.admin().await.create_queue(create).await.expect("a queue");
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a", "b", "c"]).await;
    let single =
        [StreamRequestType::ReceiveMessage, StreamRequestType::RejectMessage].map(|kind| StreamQueueMessagesRequest {
            stream_request_type_data: kind.into(),
            channel: "orders".into(),
            ..Default::default()
        });
    let mut answers = client.stream_queue_message(tokio_stream::iter(single)).await.expect("a stream").into_inner();
    while let Some(answer) = answers.message().await.expect("no error") {
        assert!(!answer.is_error, "{answer:?}");
    }
    let mut stream = Stream::open(&mut client).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    assert_eq!(bodies(&polled.messages), [b"b", b"c"]);
    stream.ask(settle(Type::NAckRange, &polled, &sequences(&polled)[..1])).await;
    // What a client gives back as it closes has not failed, and does not wait.
    stream.ask(settle(Type::CloseByClient, &polled, &[])).await;
    assert_eq!(bodies(&stream.poll("orders", Duration::ZERO).await.messages), [b"c"]);
    let stats = crate::whole::stats(&server, "orders").await;
    assert_eq!((stats.delayed, stats.failed), (2, 2));
    server.stop().await;
}

#[tokio::test]
async fn a_moved_message_keeps_what_its_sender_gave_it() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let policy = QueueMessagePolicy { max_receive_count: 2, max_receive_queue: "morgue".into(), ..Default::default() };
    let letter = QueueMessage {
        channel: "inbox".into(),
        // Nearly as long as it may be: there must be room for what a move adds.
        metadata: "m".repeat(15_900),
        policy: Some(policy.clone()),
        ..Default::default()
    };
    let sent = client.send_queue_message(letter).await.expect("sent").into_inner();
    let mut stream = Stream::open(&mut client).await;
    let mut from = "inbox";
    // The second time it stays in its channel, as a new message.
    for to in ["archive", "archive"] {
        let polled = stream.poll(from, Duration::from_secs(5)).await;
        let request = QueuesDownstreamRequest { re_queue_channel: to.into(), ..settle(Type::ReQueueAll, &polled, &[]) };
        stream.ask(request).await;
        let moved = stream.poll(to, Duration::from_secs(5)).await;
        let [message] = &moved.messages[..] else { panic!("{moved:?}") };
        assert_eq!((&message.message_id, &message.policy), (&sent.message_id, &Some(policy.clone())));
        let attributes = message.attributes.as_ref().expect("attributes");
        // KubeMQ forgets where it came from.
        assert_eq!((attributes.receive_count, &*attributes.re_routed_from_queue), (1, from), "{attributes:?}");
        stream
            .ask(QueuesDownstreamRequest { request_type_data: Type::CloseByClient.into(), ..Default::default() })
            .await;
        from = to;
    }
    assert!(stream.poll("inbox", Duration::ZERO).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn a_range_is_settled_up_to_an_unknown_number() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a", "b", "c"]).await;
    let mut stream = Stream::open(&mut client).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    let [a, b, c] = sequences(&polled)[..] else { panic!("{polled:?}") };
    stream.ask(settle(Type::AckRange, &polled, &[a, 999, b])).await;
    let refused = stream.next().await;
    assert!(refused.is_error && refused.error.contains("999"), "{refused:?}");
    stream.ask(settle(Type::ActiveOffsets, &polled, &[])).await;
    assert_eq!(stream.next().await.active_offsets, [b, c]);
    stream.ask(settle(Type::AckAll, &polled, &[])).await;
    // All are settled: there is nothing left to settle, and nothing to count.
    for kind in [Type::AckAll, Type::NAckAll, Type::ActiveOffsets] {
        stream.ask(settle(kind, &polled, &[])).await;
        let refused = stream.next().await;
        assert!(refused.is_error && refused.error.contains("completed"), "{refused:?}");
    }
    // What is acked as it is delivered cannot be settled later.
    send(&mut client, "orders", &["d"]).await;
    stream.ask(QueuesDownstreamRequest { auto_ack: true, ..get("orders", Duration::from_secs(5)) }).await;
    let taken = stream.next().await;
    assert!(taken.transaction_complete && taken.messages.len() == 1, "{taken:?}");
    stream.ask(settle(Type::NAckAll, &taken, &[])).await;
    assert!(stream.next().await.is_error);
    assert!(stream.poll("orders", Duration::ZERO).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn each_message_of_a_poll_has_its_own_end() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a", "b", "c"]).await;
    let mut stream = Stream::open(&mut client).await;
    let polled = stream.poll("orders", Duration::from_secs(5)).await;
    let [a, b, c] = sequences(&polled)[..] else { panic!("{polled:?}") };
    stream.ask(settle(Type::AckRange, &polled, &[a])).await;
    stream.ask(settle(Type::NAckRange, &polled, &[b])).await;
    let to = QueuesDownstreamRequest { re_queue_channel: "late".into(), ..settle(Type::ReQueueRange, &polled, &[c]) };
    stream.ask(to).await;
    for (channel, left) in [("orders", b"b"), ("late", b"c")] {
        assert_eq!(bodies(&stream.poll(channel, Duration::from_secs(5)).await.messages), [left], "{channel}");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_delay_ends_when_it_is_due_and_what_expires_is_gone() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let begun = Instant::now();
    let policy = QueueMessagePolicy { delay_seconds: 1, expiration_seconds: 60, ..Default::default() };
    let sent = send_with(&mut client, "later", "a", policy).await;
    let second = 1_000_000_000;
    assert_eq!((sent.delayed_to, sent.expiration_at), (sent.sent_at + second, sent.sent_at + 61 * second));
    send_with(&mut client, "soon", "b", QueueMessagePolicy { expiration_seconds: 1, ..Default::default() }).await;

    let mut stream = Stream::open(&mut client).await;
    assert!(stream.poll("later", Duration::ZERO).await.messages.is_empty());
    let polled = stream.poll("later", Duration::from_secs(20)).await;
    assert_eq!(bodies(&polled.messages), [b"a"]);
    assert!(begun.elapsed() > Duration::from_millis(900), "{:?}", begun.elapsed());
    assert_eq!(polled.messages[0].attributes.as_ref().expect("attributes").delayed_to, 0, "that is over");

    // KubeMQ counts it in the answer to the next pull. Here it expires by itself, without one.
    until_async("one expired message", async || {
        let listed = ask(&mut client, "list-channels", "channel_search", "soon").await;
        String::from_utf8_lossy(&listed.body).contains("\"expired\":1")
    })
    .await;
    let pulled = pull(&mut client, "soon", 0, false).await;
    assert!(!pulled.is_error && pulled.messages.is_empty() && pulled.messages_expired == 0, "{pulled:?}");
    assert!(stream.poll("soon.dlq", Duration::ZERO).await.messages.is_empty(), "it has not failed");
    server.stop().await;
}

#[tokio::test]
async fn without_messages_a_client_waits_as_long_as_it_says() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let mut stream = Stream::open(&mut client).await;
    // Almost: the clocks of a busy machine are not that exact.
    let second = Duration::from_millis(900);
    // The SDK for C++ sends seconds where milliseconds belong.
    for wait in [Duration::from_secs(1), Duration::from_millis(5)] {
        let begun = Instant::now();
        let empty = stream.poll("nothing", wait).await;
        assert!(!empty.is_error && empty.messages.is_empty() && !empty.transaction_id.is_empty(), "{empty:?}");
        assert!(begun.elapsed() > second, "{:?}", begun.elapsed());
    }
    let begun = Instant::now();
    assert!(pull(&mut client, "nothing", 1, false).await.messages.is_empty());
    assert!(begun.elapsed() > second, "{:?}", begun.elapsed());
    // KubeMQ takes 0 for one second. Its users complain about that.
    let begun = Instant::now();
    for is_peak in [false, true].repeat(10) {
        let empty = pull(&mut client, "nothing", 0, is_peak).await;
        assert!(!empty.is_error && empty.messages.is_empty() && empty.is_peak == is_peak, "{empty:?}");
    }
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    server.stop().await;
}

#[tokio::test]
async fn a_look_changes_nothing() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    send_with(&mut client, "orders", "a", QueueMessagePolicy { max_receive_count: 1, ..Default::default() }).await;
    for _ in 0..3 {
        let seen = pull(&mut client, "orders", 0, true).await;
        assert_eq!((seen.messages_received, bodies(&seen.messages)), (1, vec![&b"a"[..]]));
        assert_eq!(seen.messages[0].attributes.as_ref().expect("attributes").receive_count, 0);
    }
    let taken = pull(&mut client, "orders", 0, false).await;
    assert_eq!(taken.messages[0].attributes.as_ref().expect("attributes").receive_count, 1);
    assert!(pull(&mut client, "orders", 0, true).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn ack_all_takes_what_waits_and_answers_at_once() {
    let server = start_with_short_backoff().await;
    let mut client = client(&server).await;
    send(&mut client, "orders", &["a", "b", "c"]).await;
    let mut stream = Stream::open(&mut client).await;
    stream.ask(QueuesDownstreamRequest { max_items: 1, ..get("orders", Duration::from_secs(5)) }).await;
    let held = stream.next().await;
    let ack_all = |channel: &str| AckAllQueueMessagesRequest {
        channel: channel.into(),
        wait_time_seconds: 60,
        ..Default::default()
    };
    let begun = Instant::now();
    for (channel, affected) in [("orders", 2), ("orders", 0), ("unknown", 0)] {
        let acked = client.ack_all_queue_messages(ack_all(channel)).await.expect("an answer").into_inner();
        assert!(!acked.is_error && acked.affected_messages == affected, "{channel}: {acked:?}");
    }
    // KubeMQ always waits for the whole time.
    assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
    // What another client works on is left to it.
    nack(&stream, &held).await;
    assert_eq!(bodies(&stream.poll("orders", Duration::from_secs(5)).await.messages), [b"a"]);
    server.stop().await;
}

/// Asks about channels for queues; `tag` has the name.
async fn ask(client: &mut KubemqClient<Channel>, what: &str, tag: &str, name: &str) -> Response {
    let tags = [("channel_type", "queues"), (tag, name)].map(|(tag, value)| (tag.to_owned(), value.to_owned()));
    let request = Request { channel: REQUESTS.into(), metadata: what.into(), tags: tags.into(), ..Default::default() };
    client.send_request(request).await.expect("an answer").into_inner()
}

#[tokio::test]
async fn a_channel_needs_no_creation_and_only_a_known_one_is_deleted() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    // An SDK reads JSON, also where there is nothing.
    let none = ask(&mut client, "list-channels", "channel_search", "").await;
    assert!(none.executed && none.error.is_empty() && &*none.body == b"[]", "{none:?}");
    // The words for which `kubemq-celery` looks.
    let unknown = ask(&mut client, "delete-channel", "channel", "orders").await;
    assert!(!unknown.executed && unknown.error.contains("not found"), "{unknown:?}");
    send(&mut client, "orders", &["a"]).await;
    let request = QueuesInfoRequest { queue_name: "unknown;orders".into(), ..Default::default() };
    let info = client.queues_info(request).await.expect("an answer").into_inner().info.expect("channels");
    assert_eq!((info.total_queue, info.waiting, &*info.queues[0].name), (1, 1, "orders"), "{info:?}");
    for what in ["create-channel", "create-channel", "delete-channel"] {
        let done = ask(&mut client, what, "channel", "orders").await;
        assert!(done.executed && done.error.is_empty(), "{what}: {done:?}");
    }
    assert!(pull(&mut client, "orders", 0, true).await.messages.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn a_refusal_has_the_number_that_kubemq_gives_it() {
    let server = Server::start().await;
    let mut client = client(&server).await;
    let to = |channel: &str| QueueMessage { channel: channel.into(), body: "x".into(), ..Default::default() };
    let with = |policy| QueueMessage { policy: Some(policy), ..to("orders") };
    let policy = QueueMessagePolicy::default();
    let mut messages: Vec<_> =
        ["", "orders*", "orders>", "or ders", "orders."].map(|name| (to(name), "Error 120")).into();
    messages.extend([
        (QueueMessage { body: "".into(), ..to("orders") }, "Error 110"),
        (QueueMessage { metadata: "m".repeat(16_000), ..to("orders") }, "expected metadata"),
        (with(QueueMessagePolicy { expiration_seconds: -1, ..policy.clone() }), "Error 133"),
        (with(QueueMessagePolicy { expiration_seconds: i32::MAX, ..policy.clone() }), "Error 133"),
        (with(QueueMessagePolicy { max_receive_count: -1, ..policy.clone() }), "Error 134"),
        // KubeMQ allows 1,024.
        (with(QueueMessagePolicy { max_receive_count: 101, ..policy.clone() }), "Error 134"),
        (with(QueueMessagePolicy { delay_seconds: -1, ..policy.clone() }), "Error 135"),
        // KubeMQ refuses those three: a client without a name, a message of tags alone, and more than half a day.
        (to("orders"), ""),
        (QueueMessage { body: "".into(), tags: [("a".into(), "b".into())].into(), ..to("orders") }, ""),
        (with(QueueMessagePolicy { delay_seconds: 86_400, expiration_seconds: 86_400, ..policy }), ""),
    ]);
    let (messages, says): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
    // What is refused holds up nothing else.
    let batch = QueueMessagesBatchRequest { batch_id: "b-1".into(), messages };
    let answer = client.send_queue_messages_batch(batch).await.expect("an answer").into_inner();
    assert_eq!((&*answer.batch_id, answer.have_errors, answer.results.len()), ("b-1", true, says.len()));
    for (result, says) in answer.results.iter().zip(says) {
        assert!(result.is_error != says.is_empty() && result.error.starts_with(says), "{says}: {result:?}");
    }
    let empty = client.send_queue_messages_batch(QueueMessagesBatchRequest::default()).await.expect_err("empty");
    assert_eq!(empty.code(), Code::InvalidArgument, "{empty}");

    let pulled = pull(&mut client, "or ders", 0, false).await;
    assert!(pulled.is_error && pulled.error.starts_with("Error 120"), "{pulled:?}");
    let mut stream = Stream::open(&mut client).await;
    let refused = stream.poll("or ders", Duration::ZERO).await;
    assert!(refused.is_error && refused.error.starts_with("Error 120"), "{refused:?}");
    let lease = [("visibility_seconds".into(), "0".into())].into();
    stream.ask(QueuesDownstreamRequest { metadata: lease, ..get("orders", Duration::ZERO) }).await;
    let refused = stream.next().await;
    assert!(refused.is_error && refused.error.starts_with("Error 127"), "{refused:?}");
    // The stream is still there.
    assert_eq!(stream.poll("orders", Duration::from_secs(5)).await.messages.len(), 2);
    server.stop().await;
}
