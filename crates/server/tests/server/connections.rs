//! Connections that nobody uses, and those beside them.

use std::time::Duration;

use ticketrail_proto::v1;
use ticketrail_server::Config;
use ticketrail_server::config::Age;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::*;
use crate::http::page;

/// A figure of the port for clients.
async fn figure(server: &Server, name: &str, more: &[(&str, &str)]) -> f64 {
    let labels = [&[("port", "clients")], more].concat();
    page(&server.http()).await.value(name, &labels).unwrap_or_else(|| panic!("expected {name}"))
}

#[tokio::test]
async fn silent_connections_make_room_for_each_other_and_not_for_a_caller() {
    let server = Server::start_with(|config| Config { max_connections: 20, ..config }).await;
    let mut client = server.queues().await;
    send(&mut client, "orders", &["a"]).await;
    let mut silent = Vec::new();
    for n in 0..400 {
        silent.push(TcpStream::connect(&server.address).await.expect("a connection"));
        if n % 40 == 0 {
            send(&mut client, "orders", &["b"]).await;
        }
    }
    until_async("room", async || figure(&server, "ticketrail_connections", &[]).await <= 20.0).await;
    assert_eq!(figure(&server, "ticketrail_connections_accepted_total", &[]).await, 401.0, "the caller kept its own");
    let made_room = [("reason", "made_room")];
    assert!(figure(&server, "ticketrail_connections_closed_total", &made_room).await >= 380.0);
    // The first of them is over; how, is the network's affair.
    let mut rest = Vec::new();
    let end = silent[0].read_to_end(&mut rest);
    tokio::time::timeout(DEADLINE, end).await.expect("an end").unwrap_or_default();
    assert_eq!(take(&mut client, "orders", 100).await.len(), 11);
    server.stop().await;
}

#[tokio::test]
async fn a_connection_without_calls_ends_and_its_client_comes_back() {
    let idle = |config| Config { connection_idle_timeout: Age::secs(1), ..config };
    let server = Server::start_with(idle).await;
    let (mut client, mut waiting) = (server.queues().await, server.queues().await);
    send(&mut client, "orders", &["a"]).await;
    let parked = tokio::spawn(async move { take(&mut waiting, "later", 1).await.len() });
    let ended = [("reason", "idle")];
    until_async("the end of an idle connection", async || {
        figure(&server, "ticketrail_connections_closed_total", &ended).await >= 1.0
    })
    .await;
    // The count rises before GOAWAY is sent, and tonic cancels a call that begins between that frame and the end of the connection.
    until_async("its socket is closed", async || figure(&server, "ticketrail_connections", &[]).await <= 1.0).await;
    // A client that was told to go away connects anew by itself.
    send(&mut client, "later", &["b"]).await;
    assert_eq!(parked.await.expect("no panic"), 1, "a receive that waits is a call");
    server.stop().await;
}

#[tokio::test]
async fn more_callers_than_connections_are_refused_at_once() {
    let server = Server::start_with(|config| Config { max_connections: 2, ..config }).await;
    let mut waiting = Vec::new();
    for _ in 0..2 {
        let mut client = server.queues().await;
        waiting.push(tokio::spawn(async move { take(&mut client, "orders", 1).await }));
    }
    until_async("two callers", async || {
        figure(&server, "ticketrail_connections", &[]).await >= 2.0
            && page(&server.http()).await.value("ticketrail_waiting_receives", &[("group", "1")]) == Some(2.0)
    })
    .await;
    let mut third = TcpStream::connect(&server.address).await.expect("a connection");
    let read = tokio::time::timeout(Duration::from_secs(15), third.read(&mut [0; 1])).await.expect("an end");
    assert_eq!(read.unwrap_or_default(), 0);
    waiting.iter().for_each(|task| task.abort());
    let mut client = until_some("room for a caller", async || {
        let endpoint =
            tonic::transport::Channel::from_shared(format!("http://{}", server.address)).expect("an address");
        let channel = endpoint.connect().await.ok()?;
        let mut client = v1::queue_service_client::QueueServiceClient::new(channel);
        client.enqueue(enqueue("orders", vec![message("a")])).await.is_ok().then_some(client)
    })
    .await;
    assert_eq!(take(&mut client, "orders", 1).await.len(), 1);
    server.stop().await;
}

/// A frame of HTTP/2 (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("short").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[tokio::test]
async fn a_client_that_ignores_the_limit_of_calls_is_cut_off() {
    const PATH: &[u8] = b"/ticketrail.v1.QueueService/Enqueue";
    let server = Server::start().await;
    let stream = TcpStream::connect(&server.address).await.expect("a connection");
    let (mut answers, mut requests) = stream.into_split();
    // POST, http, and the path: RFC 7541, sections 6.1 and 6.2.2.
    let head = [&[0x83, 0x86, 0x04, u8::try_from(PATH.len()).expect("short")], PATH].concat();
    let mut sent = [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), frame(4, 0, 0, &[])].concat();
    for call in 0..5_000 {
        // The calls begin, and do not end.
        sent.extend(frame(1, 4, 2 * call + 1, &head));
    }
    // Writing fails if the server closes the connection before it has read everything.
    let writing = tokio::spawn(async move {
        let _ = requests.write_all(&sent).await;
        requests
    });
    let mut answer = Vec::new();
    let ended = tokio::time::timeout(Duration::from_secs(30), answers.read_to_end(&mut answer)).await;
    assert!(ended.is_ok(), "expected the server to close the connection, but it has answered {} bytes", answer.len());
    drop(writing.await);
    send(&mut server.queues().await, "orders", &["a"]).await;
    server.stop().await;
}
