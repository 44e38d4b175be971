//! KubeMQ subscribers whose stored events do not fit into their window.

use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::subscribe::EventsStoreType;
use ticketrail_proto::kubemq::{Event, EventReceive, Subscribe};
use ticketrail_proto::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Endpoint;
use tonic::{Code, Streaming};

use crate::cut_off::{cut, narrow};
use crate::events;
use crate::harness::*;
use crate::whole::stats;

const SUBSCRIBER: &str = "orders:client:mail";
const GROUP: &str = "orders:group:mail";

/// A subscriber that does not read its stored events. Its window holds seven, and a part of the eighth.
async fn stalled_subscriber(server: &Server, group: &str, count: u8) -> Streaming<EventReceive> {
    stalled_on(narrow(server).user_agent("grpc-c/45.0.0").expect("an agent"), server, group, count, 7).await
}

async fn stalled_on(
    endpoint: Endpoint,
    server: &Server,
    group: &str,
    count: u8,
    acked: u64,
) -> Streaming<EventReceive> {
    let queue = if group.is_empty() { SUBSCRIBER } else { GROUP };
    let (mut client, mut admin) =
        (KubemqClient::new(endpoint.connect().await.expect("a connection")), server.admin().await);
    let request = events::stored("orders", "mail", EventsStoreType::StartNewOnly);
    let subscribed = client.subscribe_to_events(Subscribe { group: group.into(), ..request }).await;
    let stream = subscribed.expect("a stream").into_inner();
    admin
        .pause_queue(v1::PauseQueueRequest {
            queue: queue.into(),
            pause: Some(Default::default()),
            ..Default::default()
        })
        .await
        .expect("a pause");
    let settings =
        Some(v1::QueueSettings { lease: Some(prost_types::Duration { seconds: 4, nanos: 0 }), ..Default::default() });
    admin
        .update_queue(v1::UpdateQueueRequest { queue: queue.into(), settings, ..Default::default() })
        .await
        .expect("a shorter lease");
    for number in 0..count {
        let event =
            Event { channel: "orders".into(), body: vec![number; 9_000].into(), store: true, ..Default::default() };
        assert!(client.send_event(event).await.expect("an answer").into_inner().sent);
    }
    admin.resume_queue(v1::ResumeQueueRequest { queue: queue.into(), ..Default::default() }).await.expect("a resume");
    until_async("the written ones are acked", async || stats(server, queue).await.acked == acked).await;
    stream
}

/// The numbers of the events that the next subscriber gets.
async fn rest(server: &Server, queue: &str) -> Vec<u8> {
    let rest = take(&mut server.queues().await, queue, 100).await;
    assert_eq!(stats(server, queue).await.failed, 0);
    rest.iter().map(|event| body(event)[0]).collect()
}

#[tokio::test]
async fn a_disconnect_releases_exactly_the_events_that_were_not_written_whole() {
    let server = Server::start().await;
    drop(stalled_subscriber(&server, "", 20).await);
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(7..20));
    server.stop().await;
}

/// Forty of its fifty events are written. The last 128 KiB reach into 15 of them, and 17 more may be buffered.
async fn stalled_grpc_js(server: &Server) -> Streaming<EventReceive> {
    let endpoint = narrow(server).initial_stream_window_size(368_000).user_agent("grpc-node-js/1.14.0");
    stalled_on(endpoint.expect("an agent"), server, "", 50, 8).await
}

#[tokio::test]
async fn after_a_stop_grpc_js_gets_again_what_its_buffer_may_have_held() {
    let server = Server::start().await;
    let _stream = stalled_grpc_js(&server).await;
    let dir = server.stop().await;
    let config = config(dir.path());
    let server = Server::start_in(dir, config).await;
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(8..50));
    server.stop().await;
}

#[tokio::test]
async fn after_a_disconnect_grpc_js_goes_on_where_its_stream_ended() {
    let server = Server::start().await;
    drop(stalled_grpc_js(&server).await);
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(40..50));
    server.stop().await;
}

#[tokio::test]
async fn a_stop_sends_no_long_tail_of_released_events() {
    let server = Server::start().await;
    let (mut stream, address) = (stalled_subscriber(&server, "", 40).await, server.address.clone());
    let reading = async {
        until_async("the port is closed", async || TcpStream::connect(&address).await.is_err()).await;
        let mut count = 0;
        while let Ok(Some(_)) = stream.message().await {
            count += 1;
        }
        count
    };
    let (_dir, count) = tokio::join!(server.stop(), reading);
    assert!((7..=8).contains(&count), "{count} events");
}

#[tokio::test]
async fn a_proxy_gets_nothing_to_answer_after_the_status_of_a_stop() -> std::io::Result<()> {
    let (server, proxy) = (Server::start().await, TcpListener::bind("127.0.0.1:0").await?);
    let endpoint = Endpoint::from_shared(format!("http://{}", proxy.local_addr()?)).expect("an address");
    let (mut from_server, mut to_server) = TcpStream::connect(&server.address).await?.into_split();
    let relay = tokio::spawn(async move {
        let ((mut from_client, mut to_client), mut sent) = (proxy.accept().await?.0.into_split(), Vec::new());
        tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
        while let count @ 1.. = from_server.read_buf(&mut sent).await? {
            to_client.write_all(&sent[sent.len() - count..]).await?;
        }
        std::io::Result::Ok(sent)
    });
    let _stream = stalled_on(endpoint.user_agent("grpc-c/45.0.0").expect("an agent"), &server, "", 3, 3).await;
    server.stop().await;
    let sent = relay.await??;
    let (mut frames, mut last) = (&sent[..], None);
    while let [high, middle, low, kind, flags, ..] = *frames {
        last = Some((kind, flags));
        frames = &frames[9 + u32::from_be_bytes([0, high, middle, low]) as usize..];
    }
    assert_eq!(last, Some((1, 5)), "headers that end their stream");
    Ok(())
}

#[tokio::test]
async fn a_member_that_hangs_leaves_its_events_to_the_group() {
    let server = Server::start().await;
    let stream = stalled_subscriber(&server, "mail", 10).await;
    until_async("the release", async || stats(&server, GROUP).await.ready == 3).await;
    assert_eq!(rest(&server, GROUP).await, [7, 8, 9]);
    drop(stream);
    server.stop().await;
}

#[tokio::test]
async fn a_stop_settles_the_batch_and_ends_the_blocked_stream_with_a_status() {
    let server = Server::start().await;
    let mut stream = stalled_subscriber(&server, "", 20).await;
    let dir = server.stop().await;
    for number in 0..7 {
        assert_eq!(stream.message().await.expect("no error").expect("an event").body[0], number);
    }
    // tonic reports that the eighth event is cut off, and leaves the status in the trailers.
    stream.message().await.expect_err("the end");
    let trailers = stream.trailers().await.expect("no error").expect("trailers").into_headers();
    let status = tonic::Status::from_header_map(&trailers).expect("a status");
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "the server has ended the stream"));
    let config = config(dir.path());
    let server = Server::start_in(dir, config).await;
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(7..20));
    server.stop().await;
}

#[tokio::test]
async fn stored_events_in_the_buffers_of_the_node_stay_leased_until_they_are_read() {
    let server = Server::start().await;
    let mut stream = stalled_subscriber(&server, "", 8).await;
    // A later lease of the same length expires meanwhile.
    send(&mut server.queues().await, "orders", &[&"x".repeat(200_000)]).await;
    cut(&server, Some(1)).await;
    let waiting = stats(&server, SUBSCRIBER).await;
    assert_eq!((waiting.acked, waiting.failed, waiting.leased), (7, 0, 1));
    for _ in 0..8 {
        stream.message().await.expect("an event");
    }
    until_async("all are acked", async || stats(&server, SUBSCRIBER).await.acked == 8).await;
    server.stop().await;
}
