//! What real clients and proxies do on the HTTP port: they compress, keep connections, wait in crowds, and read headers.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use axum::http::Request;
use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use prost::Message as _;
use serde_json::{Value, json};
use ticketrail_proto::v1;
use ticketrail_server::Config;
use ticketrail_server::config::Age;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tower::ServiceExt as _;

use crate::harness::*;
use crate::{access, http};

const JSON: &str = "content-type: application/json\r\n";
const GZIP: &str = "content-type: application/json\r\ncontent-encoding: gzip\r\n";
const ENQUEUE: &str = "QueueService/Enqueue?text";
const RECEIVE: &str = "QueueService/Receive?text";
const ORDER: &str = r#"{"queue":"orders","messages":[{"body":"Käse"}]}"#;
const POLL: &[u8] = br#"{"queue":"later","wait":"60s"}"#;

/// A connection that is kept between calls.
struct Kept(BufReader<TcpStream>);

#[derive(Debug)]
struct Answer {
    head: String,
    body: Vec<u8>,
}

impl Answer {
    fn status(&self) -> u16 {
        self.head[9..12].parse().expect("a status")
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    #[track_caller]
    fn is_refusal(&self, status: u16, says: &str) {
        let error = self.json();
        assert!(
            self.status() == status && error["message"].as_str().is_some_and(|text| text.contains(says)),
            "{error}"
        );
    }
}

impl Kept {
    async fn open(server: &Server) -> Self {
        let stream = TcpStream::connect(server.http()).await.expect("a connection");
        stream.set_nodelay(true).expect("an option");
        Self(BufReader::new(stream))
    }

    /// Sends a whole request before it looks for an answer, as Python's clients do.
    async fn send(&mut self, path: &str, head: &str, body: &[u8]) {
        let length =
            if head.contains("chunked") { String::new() } else { format!("content-length: {}\r\n", body.len()) };
        let head = format!("POST /ticketrail.v1.{path} HTTP/1.1\r\nhost: localhost\r\n{length}{head}\r\n");
        self.0.write_all(&[head.as_bytes(), body].concat()).await.expect("sent");
    }

    async fn answer(&mut self) -> Answer {
        let mut answer = Answer { head: String::new(), body: Vec::new() };
        while !answer.head.ends_with("\r\n\r\n") {
            let read = tokio::time::timeout(DEADLINE, self.0.read_line(&mut answer.head)).await;
            assert_ne!(
                read.expect("in time").expect("an answer"),
                0,
                "expected an answer, but the connection has ended"
            );
        }
        answer.body.resize(answer.header("content-length").expect("a length").parse().expect("a number"), 0);
        self.0.read_exact(&mut answer.body).await.expect("a body");
        answer
    }

    async fn call(&mut self, path: &str, head: &str, body: &[u8]) -> Answer {
        self.send(path, head, body).await;
        self.answer().await
    }
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(plain).and_then(|()| encoder.finish()).expect("in memory")
}

/// The bodies of the messages in `orders`.
async fn orders(server: &Server) -> Vec<String> {
    let taken = glance(&mut server.queues().await, "orders", 100).await;
    taken.iter().map(|delivery| String::from_utf8(body(delivery).to_vec()).expect("text")).collect()
}

async fn figure(server: &Server, name: &str, labels: &[(&str, &str)]) -> f64 {
    let page = http::ask_with(&server.http(), "GET", "/metrics", "authorization: Bearer chief\r\n", "").await;
    crate::exposition::Page::read(&page.body).expect("metrics").value(name, labels).expect("a figure")
}

async fn until_waiting(server: &Server, count: f64) {
    let waiting = async || figure(server, "ticketrail_waiting_receives", &[("group", "1")]).await == count;
    until_async(&format!("{count} receives that wait"), waiting).await;
}

#[tokio::test]
async fn requests_may_be_compressed_and_then_their_answers_are() {
    let server = Server::start().await;
    let mut client = Kept::open(&server).await;
    let (first, second) = ORDER.as_bytes().split_at(9);
    let mut deflated = ZlibEncoder::new(Vec::new(), Compression::fast());
    deflated.write_all(ORDER.as_bytes()).expect("in memory");
    let packed = gzip(ORDER.as_bytes());
    let chunks = [format!("{:x}\r\n", packed.len()).as_bytes(), &packed, b"\r\n0\r\n\r\n"].concat();
    for (kind, coding, body) in [
        ("json", "gzip", packed),
        ("json", "GZIP, identity", [gzip(first), gzip(second)].concat()),
        ("json", "gzip\r\ntransfer-encoding: chunked", chunks),
        ("json", "deflate", deflated.finish().expect("in memory")),
        ("json", "gzip", gzip((" ".repeat(100_000) + ORDER).as_bytes())),
        ("proto", "gzip", gzip(&enqueue("orders", vec![message("Käse")]).encode_to_vec())),
    ] {
        let head = format!("content-type: application/{kind}\r\ncontent-encoding: {coding}\r\n");
        let answer = client.call(ENQUEUE, &head, &body).await;
        assert_eq!(answer.status(), 200, "{head}: {}", answer.json());
    }
    assert_eq!(client.call("AdminService/ListQueues", GZIP, b"").await.status(), 200, "nothing is not compressed");
    let peek = br#"{"queue":"orders"}"#;
    for (head, accepted, body, is_packed) in [
        (GZIP, "br, gzip", gzip(peek), true),
        (GZIP, "br, gzip;q=0", gzip(peek), false),
        (GZIP, "zstd", gzip(peek), false),
        (JSON, "gzip", peek.to_vec(), false),
    ] {
        let mut answer =
            client.call("QueueService/Peek", &format!("{head}accept-encoding: {accepted}\r\n"), &body).await;
        assert_eq!(answer.header("content-encoding"), is_packed.then_some("gzip"), "{accepted}");
        if is_packed {
            let packed = std::mem::take(&mut answer.body);
            flate2::read::GzDecoder::new(&packed[..]).read_to_end(&mut answer.body).expect("gzip");
        }
        assert_eq!(answer.json()["messages"].as_array().map(Vec::len), Some(6));
    }
    assert_eq!(orders(&server).await, ["Käse"; 6]);
    server.stop().await;
}

#[tokio::test]
async fn a_body_that_is_too_large_or_cannot_be_read_gets_an_error_on_a_connection_that_goes_on() {
    let server = Server::start().await;
    let mut client = Kept::open(&server).await;
    let (bomb, packed) = (gzip(&[b' '; 1 << 20]).repeat(64), gzip(ORDER.as_bytes()));
    client.call(ENQUEUE, GZIP, &bomb).await.is_refusal(400, "16777216 bytes once it is decompressed");
    client.call(ENQUEUE, JSON, &vec![b' '; 17 << 20]).await.is_refusal(400, "at most 16777216 bytes");
    client.call(ENQUEUE, GZIP, &packed[..packed.len() - 4]).await.is_refusal(400, "truncated");
    client.call(ENQUEUE, GZIP, ORDER.as_bytes()).await.is_refusal(400, "compressed with gzip");
    client.call(ENQUEUE, JSON, &packed).await.is_refusal(400, "content-encoding: gzip");
    let unknown = client.call(ENQUEUE, &format!("{JSON}content-encoding: br\r\n"), &packed).await;
    unknown.is_refusal(415, "gzip, deflate");
    assert_eq!(unknown.header("accept-encoding"), Some("gzip, deflate"));
    assert_eq!(client.call(ENQUEUE, GZIP, &packed).await.status(), 200);
    assert_eq!(orders(&server).await, ["Käse"]);
    assert_eq!(figure(&server, "ticketrail_grpc_partial_bytes", &[]).await, 0.0);
    server.stop().await;
}

#[tokio::test]
async fn json_is_read_as_editors_and_shells_save_it() {
    let server = Server::start().await;
    let mut client = Kept::open(&server).await;
    let marked = format!("\u{feff}{ORDER}\r\n");
    let wide = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
    let latin: Vec<u8> = ORDER.chars().map(|letter| u8::try_from(letter).expect("Latin-1")).collect();
    for (charset, body) in [
        ("", marked.clone().into_bytes()),
        ("", wide(&marked, u16::to_le_bytes)),
        ("; charset=utf-8", wide(&marked, u16::to_be_bytes)),
        ("", wide(ORDER, u16::to_le_bytes)),
        ("; charset=utf-16", wide(ORDER, u16::to_be_bytes)),
        (";Charset=\"ISO-8859-1\"", latin.clone()),
        ("; charset=ISO-8859-1", ORDER.into()),
    ] {
        let answer = client.call(ENQUEUE, &format!("content-type: application/json{charset}\r\n"), &body).await;
        assert_eq!(answer.status(), 200, "{body:?}: {}", answer.json());
    }
    let widest: Vec<u8> = marked.chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect();
    client.call(ENQUEUE, JSON, &widest).await.is_refusal(400, "UTF-32");
    client.call(ENQUEUE, JSON, &[b"\n", &latin[..]].concat()).await.is_refusal(400, "line 2 is in another encoding");
    client.call(ENQUEUE, JSON, &wide(&marked, u16::to_le_bytes)[..21]).await.is_refusal(400, "truncated as UTF-16LE");
    assert_eq!(orders(&server).await, ["Käse"; 7]);
    server.stop().await;
}

#[tokio::test]
async fn errors_have_plain_fields_and_say_when_to_try_again() {
    let server = access::start().await;
    let mut client = Kept::open(&server).await;
    let chief = format!("{JSON}authorization: Bearer chief\r\n");
    client.call("AdminService/CreateQueue", &chief, br#"{"queue":"orders","settings":{"maxDepth":1}}"#).await;
    let order = br#"{"queue":"orders","messages":[{}],"allOrNothing":true}"#;
    assert_eq!(client.call(ENQUEUE, &chief, order).await.status(), 200);
    let full = client.call(ENQUEUE, &chief, order).await;
    let error = full.json();
    assert_eq!((full.status(), &error["reason"]), (429, &json!("QUEUE_FULL")), "{error}");
    assert_eq!(error["metadata"]["queue"], "orders");
    let after: f64 =
        error["retryAfter"].as_str().and_then(|text| text.strip_suffix('s')?.parse().ok()).expect("seconds");
    assert_eq!(full.header("retry-after"), Some(after.ceil().to_string().as_str()));
    let foreign = format!("{chief}origin: http://other.example\r\n");
    for (head, body, status, reason) in [
        (&*chief, "{", 400, "INVALID"),
        (JSON, "{}", 401, "UNAUTHENTICATED"),
        (&*foreign, "{}", 403, "PERMISSION_DENIED"),
    ] {
        let answer = client.call(ENQUEUE, head, body.as_bytes()).await;
        assert_eq!((answer.status(), &answer.json()["reason"]), (status, &json!(reason)));
        assert_eq!((answer.header("retry-after"), answer.json().get("retryAfter")), (None, None));
        assert_eq!(answer.header("www-authenticate"), (status == 401).then_some("Bearer"));
    }
    server.stop().await;
}

#[tokio::test]
async fn as_many_polls_wait_as_max_connections_says_and_they_keep_nobody_out() {
    let server = Server::start_with(|config| Config { max_connections: 600, ..config }).await;
    let mut polls = Vec::new();
    for _ in 0..600 {
        let mut poll = Kept::open(&server).await;
        poll.send(RECEIVE, JSON, POLL).await;
        polls.push(poll);
    }
    until_waiting(&server, 600.0).await;
    let mut client = Kept::open(&server).await;
    let refused = client.call(RECEIVE, JSON, POLL).await;
    refused.is_refusal(429, "calls that wait");
    assert_eq!((refused.header("retry-after"), &refused.json()["reason"]), (Some("1"), &json!("RATE_LIMITED")));
    assert_eq!(client.call(ENQUEUE, JSON, ORDER.as_bytes()).await.status(), 200);
    let taken = client.call(RECEIVE, JSON, br#"{"queue":"orders","wait":"0s"}"#).await.json();
    assert_eq!(taken["deliveries"][0]["message"]["body"], "Käse", "{taken}");
    drop(polls);
    until_waiting(&server, 0.0).await;
    server.stop().await;
}

#[tokio::test]
async fn identities_behind_one_address_have_a_share_each_on_both_ports() {
    let dir = tempfile::tempdir().expect("a directory");
    let access_file = dir.path().join("access.toml");
    std::fs::write(&access_file, access::file()).expect("a file");
    let config = Config { access_file, max_waiting_receives: 4, ..config(dir.path()) };
    let server = Server::start_in(dir, config).await;
    let (poll, mut polls) = (br#"{"queue":"orders","wait":"60s"}"#, Vec::new());
    // One identity gets three quarters. Then another one still finds a place.
    for (token, waiting) in [("kitchen", 1.0), ("kitchen", 2.0), ("kitchen", 3.0), ("chief", 4.0)] {
        if token == "chief" {
            let again = access::with("kitchen", receive("orders", 1, Duration::from_secs(60)));
            let refused = server.queues().await.receive(again).await.expect_err("it has its share");
            assert!(refused.message().contains("your identity"), "{refused}");
        }
        let mut client = Kept::open(&server).await;
        client.send(RECEIVE, &format!("{JSON}authorization: Bearer {token}\r\n"), poll).await;
        until_waiting(&server, waiting).await;
        polls.push(client);
    }
    drop(polls);
    server.stop().await;
}

#[tokio::test]
async fn a_connection_is_closed_after_the_idle_timeout_but_not_while_its_call_waits() {
    let server = Server::start_with(|config| Config { connection_idle_timeout: Age::secs(1), ..config }).await;
    let mut waiting = Kept::open(&server).await;
    waiting.send(RECEIVE, JSON, POLL).await;
    until_waiting(&server, 1.0).await;
    let (silent, mut used) = (Kept::open(&server).await, Kept::open(&server).await);
    assert_eq!(used.call(ENQUEUE, JSON, ORDER.as_bytes()).await.header("keep-alive"), Some("timeout=1"));
    for mut idle in [silent, used] {
        assert!(tokio::time::timeout(DEADLINE, idle.0.read_u8()).await.expect("an end").is_err());
    }
    assert_eq!(
        figure(&server, "ticketrail_connections_closed_total", &[("port", "http"), ("reason", "idle")]).await,
        2.0
    );
    send(&mut server.queues().await, "later", &["late"]).await;
    assert_eq!(waiting.answer().await.json()["deliveries"][0]["message"]["body"], "late");
    server.stop().await;
}

#[tokio::test]
async fn a_client_may_speak_http2() {
    let server = Server::start().await;
    let origin = format!("http://{}", server.http());
    let channel = Channel::from_shared(origin.clone()).expect("an address").connect().await.expect("a connection");
    for (page, status) in [(origin.as_str(), 200), ("http://other.example", 403)] {
        let request = Request::post(format!("{origin}/ticketrail.v1.{ENQUEUE}")).header("origin", page);
        let request = request.header("content-type", "application/json").body(tonic::body::Body::new(ORDER.to_owned()));
        assert_eq!(channel.clone().oneshot(request.expect("a request")).await.expect("an answer").status(), status);
    }
    assert_eq!(orders(&server).await, ["Käse"]);
    drop(channel);
    server.stop().await;
}

#[tokio::test]
async fn an_answer_counts_until_its_client_has_read_it() {
    let server = Server::start().await;
    let large = v1::NewMessage { body: vec![b'x'; 1 << 20].into(), ..Default::default() };
    server.queues().await.enqueue(enqueue("orders", vec![large; 3])).await.expect("an enqueue");
    let mut client = Kept::open(&server).await;
    // More than the buffers of a socket hold.
    const PEEKS: usize = 8;
    let peek = v1::PeekRequest { queue: "orders".into(), ..Default::default() }.encode_to_vec();
    for _ in 0..PEEKS {
        client.send("QueueService/Peek", "content-type: application/proto\r\n", &peek).await;
    }
    let unsent = async || figure(&server, "ticketrail_grpc_unsent_bytes", &[]).await;
    until_async("an unread answer", async || unsent().await > 3e6).await;
    for _ in 0..PEEKS {
        assert!(client.answer().await.body.len() > 3 << 20);
    }
    until_async("no unread answer", async || unsent().await == 0.0).await;
    server.stop().await;
}
