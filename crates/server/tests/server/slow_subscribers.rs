//! KubeMQ subscribers of stored events that are slow, or whose streams break.

use std::io;

use ticketrail_client::{Client, NewEvent};
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::subscribe::EventsStoreType;
use ticketrail_proto::kubemq::{Event, EventReceive, Subscribe};
use ticketrail_proto::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Streaming};

use crate::cut_off::cut;
use crate::events;
use crate::harness::*;
use crate::whole::stats;

const SUBSCRIBER: &str = "orders:client:mail";
const GROUP: &str = "orders:group:mail";
/// A subscriber's window holds seven events of this size, and a part of the eighth.
const EVENT_BYTES: usize = 9_000;
const WINDOW_BYTES: u32 = 64 << 10;

/// A subscriber behind a proxy.
struct Subscriber {
    stream: Streaming<EventReceive>,
    /// Aborting it breaks the connection.
    proxy: JoinHandle<io::Result<()>>,
    /// What the server has sent.
    sent: watch::Receiver<Vec<u8>>,
    _client: KubemqClient<Channel>,
}

impl Subscriber {
    async fn start(server: &Server, group: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = format!("http://{}", listener.local_addr().expect("an address"));
        let upstream = TcpStream::connect(&server.address).await.expect("a connection");
        let (record, sent) = watch::channel(Vec::new());
        let proxy = tokio::spawn(relay(listener, upstream, record));
        let endpoint = Endpoint::from_shared(address).expect("an address").initial_stream_window_size(WINDOW_BYTES);
        let endpoint = endpoint.user_agent("grpc-c/45.0.0").expect("an agent");
        let mut client = KubemqClient::new(endpoint.connect().await.expect("a connection"));
        let request = events::stored("orders", "mail", EventsStoreType::StartNewOnly);
        let subscribed = client.subscribe_to_events(Subscribe { group: group.into(), ..request }).await;
        Self { stream: subscribed.expect("a stream").into_inner(), proxy, sent, _client: client }
    }

    /// One that has been sent as many of `count` events as fit into its window, and has read none. They are one batch, with leases of 4 s.
    async fn stalled(server: &Server, group: &str, count: u8) -> Self {
        let queue = if group.is_empty() { SUBSCRIBER } else { GROUP };
        let (subscriber, mut admin) = (Self::start(server, group).await, server.admin().await);
        let pause =
            v1::PauseQueueRequest { queue: queue.into(), pause: Some(Default::default()), ..Default::default() };
        admin.pause_queue(pause).await.expect("a pause");
        let lease = Some(prost_types::Duration { seconds: 4, nanos: 0 });
        let settings = Some(v1::QueueSettings { lease, ..Default::default() });
        let update = v1::UpdateQueueRequest { queue: queue.into(), settings, ..Default::default() };
        admin.update_queue(update).await.expect("a shorter lease");
        publish(server, count, EVENT_BYTES).await;
        admin
            .resume_queue(v1::ResumeQueueRequest { queue: queue.into(), ..Default::default() })
            .await
            .expect("a resume");
        let bytes = (usize::from(count) * EVENT_BYTES).min(WINDOW_BYTES as usize);
        until_async("the events are sent", async || subscriber.sent.borrow().len() >= bytes).await;
        subscriber
    }

    /// The numbers of the next events.
    async fn read(&mut self, count: usize) -> Vec<u8> {
        let mut numbers = Vec::new();
        for _ in 0..count {
            let event = tokio::time::timeout(DEADLINE, self.stream.message()).await.expect("an event in time");
            numbers.push(event.expect("no error").expect("an event").body[0]);
        }
        numbers
    }
}

/// Forwards one connection until the server closes it.
async fn relay(listener: TcpListener, mut server: TcpStream, sent: watch::Sender<Vec<u8>>) -> io::Result<()> {
    let mut client = listener.accept().await?.0;
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
    let requests = async {
        let _ = tokio::io::copy(&mut from_client, &mut to_server).await;
        let _ = to_server.shutdown().await;
        std::future::pending::<io::Result<()>>().await
    };
    let responses = async {
        let mut buffer = vec![0; 1 << 16];
        while let count @ 1.. = from_server.read(&mut buffer).await? {
            sent.send_modify(|sent| sent.extend_from_slice(&buffer[..count]));
            to_client.write_all(&buffer[..count]).await?;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        ended = requests => ended,
        ended = responses => ended,
    }
}

/// Publishes events that are numbered from 0.
async fn publish(server: &Server, count: u8, bytes: usize) {
    let mut client = KubemqClient::new(server.channel().await);
    for number in 0..count {
        let event =
            Event { channel: "orders".into(), body: vec![number; bytes].into(), store: true, ..Default::default() };
        assert!(client.send_event(event).await.expect("an answer").into_inner().sent);
    }
}

/// The numbers of the events that the next subscriber gets.
async fn rest(server: &Server, queue: &str) -> Vec<u8> {
    let rest = take(&mut server.queues().await, queue, 100).await;
    assert_eq!(stats(server, queue).await.failed, 0);
    rest.iter().map(|event| body(event)[0]).collect()
}

async fn until_settled(server: &Server) {
    until_async("no event is leased", async || stats(server, SUBSCRIBER).await.leased == 0).await;
}

async fn start_again(dir: tempfile::TempDir) -> Server {
    let config = config(dir.path());
    Server::start_in(dir, config).await
}

#[tokio::test]
async fn a_cancel_releases_exactly_the_events_that_were_not_written_whole() {
    let server = Server::start().await;
    let Subscriber { stream, proxy, _client, .. } = Subscriber::stalled(&server, "", 20).await;
    drop(stream);
    until_settled(&server).await;
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(7..20));
    proxy.abort();
    server.stop().await;
}

#[tokio::test]
async fn after_a_broken_connection_the_written_events_come_again() {
    let server = Server::start().await;
    let subscriber = Subscriber::stalled(&server, "", 20).await;
    subscriber.proxy.abort();
    until_settled(&server).await;
    let mut again = rest(&server, SUBSCRIBER).await;
    again.sort_unstable();
    assert_eq!(again, Vec::from_iter(0..20));
    server.stop().await;
}

#[tokio::test]
async fn after_a_stop_the_events_of_the_last_16_mib_come_again() {
    let server = Server::start().await;
    let mut subscriber = Subscriber::start(&server, "").await;
    publish(&server, 18, 1 << 20).await;
    assert_eq!(subscriber.read(18).await, Vec::from_iter(0..18));
    until_async("the oldest are acked", async || stats(&server, SUBSCRIBER).await.acked == 2).await;
    let server = start_again(server.stop().await).await;
    let again = rest(&server, SUBSCRIBER).await;
    assert_eq!((again[0], again.len() as u64 + stats(&server, SUBSCRIBER).await.ready), (2, 16));
    server.stop().await;
}

#[tokio::test]
async fn a_subscriber_whose_streams_all_break_gets_past_its_first_events() {
    let server = Server::start().await;
    for stream in 1..=6 {
        let mut subscriber = Subscriber::start(&server, "").await;
        if stream == 1 {
            publish(&server, 1, 1).await;
        }
        assert_eq!(subscriber.read(1).await, [0]);
        subscriber.proxy.abort();
        until_settled(&server).await;
        assert_eq!(stats(&server, SUBSCRIBER).await.acked, u64::from(stream == 6), "stream {stream}");
    }
    server.stop().await;
}

#[tokio::test]
async fn an_event_that_was_sent_does_not_hold_up_its_aggregate() {
    let server = Server::start().await;
    let mut subscriber = Subscriber::start(&server, "").await;
    let orders = Client::builder().address(&server.address).connect().expect("an address").topic("orders");
    for version in 1..=3_u8 {
        orders.publish(NewEvent::new(vec![version]).aggregate("order-7", version.into())).await.expect("published");
    }
    assert_eq!(subscriber.read(3).await, [1, 2, 3]);
    subscriber.proxy.abort();
    server.stop().await;
}

#[tokio::test]
async fn a_stop_sends_no_long_tail_of_released_events() {
    let server = Server::start().await;
    let (mut subscriber, address) = (Subscriber::stalled(&server, "", 40).await, server.address.clone());
    let reading = async {
        until_async("the port is closed", async || TcpStream::connect(&address).await.is_err()).await;
        let mut count = 0;
        while let Ok(Some(_)) = subscriber.stream.message().await {
            count += 1;
        }
        count
    };
    let (_dir, count) = tokio::join!(server.stop(), reading);
    assert!((7..=8).contains(&count), "{count} events");
}

#[tokio::test]
async fn a_proxy_gets_nothing_to_answer_after_the_status_of_a_stop() -> io::Result<()> {
    let server = Server::start().await;
    let mut subscriber = Subscriber::start(&server, "").await;
    publish(&server, 3, EVENT_BYTES).await;
    subscriber.read(3).await;
    server.stop().await;
    subscriber.proxy.await??;
    let sent = subscriber.sent.borrow();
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
    let member = Subscriber::stalled(&server, "mail", 10).await;
    until_async("the release", async || stats(&server, GROUP).await.ready == 3).await;
    assert_eq!(rest(&server, GROUP).await, [7, 8, 9]);
    // The events in its buffer follow when it is killed.
    member.proxy.abort();
    assert_eq!(rest(&server, GROUP).await, Vec::from_iter(0..7));
    server.stop().await;
}

#[tokio::test]
async fn a_stop_releases_the_batch_and_ends_the_blocked_stream_with_a_status() {
    let server = Server::start().await;
    let mut subscriber = Subscriber::stalled(&server, "", 20).await;
    let dir = server.stop().await;
    assert_eq!(subscriber.read(7).await, Vec::from_iter(0..7));
    // tonic reports that the eighth event is cut off, and leaves the status in the trailers.
    subscriber.stream.message().await.expect_err("the end");
    let trailers = subscriber.stream.trailers().await.expect("no error").expect("trailers").into_headers();
    let status = tonic::Status::from_header_map(&trailers).expect("a status");
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "the server has ended the stream"));
    let server = start_again(dir).await;
    assert_eq!(rest(&server, SUBSCRIBER).await, Vec::from_iter(0..20));
    server.stop().await;
}

#[tokio::test]
async fn events_that_may_not_have_been_read_stay_leased() {
    let server = Server::start().await;
    // Three are written, and the next batch does not fit.
    let mut subscriber = Subscriber::stalled(&server, "", 3).await;
    publish(&server, 1, 200_000).await;
    // A later lease of the same length expires meanwhile.
    send(&mut server.queues().await, "orders", &[&"x".repeat(200_000)]).await;
    cut(&server, Some(1)).await;
    let waiting = stats(&server, SUBSCRIBER).await;
    assert_eq!((waiting.acked, waiting.failed, waiting.leased), (0, 0, 4));
    assert_eq!(subscriber.read(4).await, [0, 1, 2, 0]);
    drop(subscriber.stream);
    until_async("all are acked", async || stats(&server, SUBSCRIBER).await.acked == 4).await;
    subscriber.proxy.abort();
    server.stop().await;
}
