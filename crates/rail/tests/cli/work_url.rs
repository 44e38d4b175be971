//! `rail work --url` against a web service that answers what each message says.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use ticketrail_poll::{DEADLINE, poll};
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::background::{Background, RAIL, causes, counted, path};
use crate::server::Server;

/// It answers a first attempt with the body of the request, and later ones with 204. To the body `hang` it says nothing.
struct Service {
    address: SocketAddr,
    /// When each request came, and its head.
    requests: Arc<Mutex<Vec<(Instant, String)>>>,
    must_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Service {
    fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let (requests, must_stop) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicBool::new(false)));
        let (seen, stop) = (Arc::clone(&requests), Arc::clone(&must_stop));
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !stop.load(Ordering::SeqCst)) {
                // The worker may hang up.
                let _ = match &tls {
                    Some(tls) => {
                        answer(StreamOwned::new(ServerConnection::new(Arc::clone(tls)).expect("TLS"), stream), &seen)
                    }
                    None => answer(stream, &seen),
                };
            }
        });
        Self { address, requests, must_stop, thread: Some(thread) }
    }

    fn url(&self) -> String {
        format!("http://{}/jobs?v=1", self.address)
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.must_stop.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(self.address));
        drop(self.thread.take().map(JoinHandle::join));
    }
}

fn answer(stream: impl Read + Write, seen: &Mutex<Vec<(Instant, String)>>) -> std::io::Result<()> {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    while stream.read_line(&mut head)? > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or_default()];
    stream.read_exact(&mut body)?;
    let is_first = head.contains("Rail-Receive-Count: 1\r\n");
    seen.lock().push((Instant::now(), head));
    if body == b"hang" {
        return stream.read_to_end(&mut body).map(drop);
    }
    stream.get_mut().write_all(if is_first { &body } else { b"HTTP/1.0 204 No Content\r\n\r\n" })?;
    stream.get_mut().flush()
}

/// Sends a message, and returns its id.
fn send(server: &Server, message: &Value) -> String {
    let sent = server.rail_with(&["msg", "send", "jobs", "--jsonl", "-o", "jsonl"], &format!("{message}\n"));
    sent.ends(0).json()["id"].as_str().expect("an id").to_owned()
}

fn answers(status: &str, body: &str) -> Value {
    json!({"body": format!("HTTP/1.0 {status}\r\n\r\n{body}")})
}

fn server() -> Server {
    let server = Server::start(&[]);
    let create = "queue create jobs --max-attempts 1 --backoff-base 1ms --backoff-cap 1ms --outcome-retention 1h";
    server.rail(&create.split(' ').collect::<Vec<_>>()).ends(0);
    server
}

#[test]
fn the_answer_says_what_becomes_of_the_message() {
    let (server, service) = (server(), Service::start(None));
    let mut done = answers("201 Created", "order 7");
    done["headers"] = json!({"note": "a\r\nHost: b", "order_id": "7"});
    done["content_type"] = json!("text/plain");
    let done = send(&server, &done);
    send(&server, &answers("200 OK", &"x".repeat(70_000)));
    for failure in [
        answers("422 Unprocessable Entity", "no such dish"),
        answers("500 Oops", "the oven is cold"),
        answers("302 Found\r\nLocation: /elsewhere", ""),
        answers("200 OK\r\nContent-Length: 9", "cut"),
        json!({"body": "hang"}),
    ] {
        send(&server, &failure);
    }
    std::fs::write(path(&server, "headers"), "\u{feff}X-Key: one\r\n\r\n").expect("written");
    let mut work = server.command(RAIL);
    work.args(["work", "jobs", "--url", &service.url(), "--time-limit", "2s", "--url-header-file", "headers"]);
    let worker = Background::start(&server, work.env("TICKETRAIL_URL_AUTHORIZATION", "Bearer two"));
    assert_eq!(counted(&server, "jobs", "moved_out", 5)["acked"], 2);

    let causes = causes(&server, "jobs");
    let codes: Vec<_> = causes.iter().map(|(code, _)| code).collect();
    assert_eq!(codes, ["HTTP_302", "HTTP_422", "HTTP_500", "NO_ANSWER", "TIMEOUT"]);
    assert_eq!(causes[1].1, "422 Unprocessable Entity: no such dish");
    worker.until_it_says("no such dish; the failure is permanent");
    worker.until_it_says("the oven is cold; this counts as a failed attempt");
    worker.until_it_says("acked without an output");
    let outcome = server.rail(&["msg", "get", &done, "-o", "json"]).ends(0).stdout;
    assert!(outcome.contains("\"order 7\""), "{outcome}");
    let requests = service.requests.lock();
    assert_eq!(requests.len(), 7);
    for line in [
        "POST /jobs?v=1 HTTP/1.1",
        "Content-Type: text/plain",
        &format!("Idempotency-Key: {done}"),
        "Rail-Queue: jobs",
        "Rail-Header-Note: a%0D%0AHost: b",
        "Rail-Headers: order_id=7",
        "X-Key: one",
        "Authorization: Bearer two",
    ] {
        assert!(requests[0].1.lines().any(|sent| sent == line), "expected {line} in {}", requests[0].1);
    }
}

#[test]
fn what_a_proxy_answers_by_itself_is_retried() {
    let (server, service) = (server(), Service::start(None));
    server.rail(&["queue", "update", "jobs", "--max-attempts", "2"]).ends(0);
    for status in ["401 Unauthorized", "403 Forbidden", "404 Not Found", "408 Request Timeout"] {
        send(&server, &answers(status, ""));
    }
    let _worker = Background::rail(&server, &["work", "jobs", "--url", &service.url()]);
    assert_eq!(counted(&server, "jobs", "acked", 4)["failed"], 4);
}

#[test]
#[ignore = "needs a minute or more"]
fn a_slow_request_is_logged_and_goes_on() {
    let (server, service) = (server(), Service::start(None));
    let id = send(&server, &json!({"body": "hang"}));
    let worker = Background::rail(&server, &["work", "jobs", "--url", &service.url()]);
    let line = format!("{id}: no response from {} after 60s", service.address);
    poll(Duration::from_secs(60) + DEADLINE, || Ok(worker.said().contains(&line).then_some(()))).expect("a log line");
    assert_eq!(counted(&server, "jobs", "leased", 1)["failed"], 0);
}

#[test]
fn retry_after_holds_the_message_for_all_workers_and_counts_no_failure() {
    let (server, service) = (server(), Service::start(None));
    let dates = "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\nRetry-After: Sun, 06 Nov 1994 08:49:38 GMT";
    let _workers = [(); 2].map(|()| Background::rail(&server, &["work", "jobs", "--url", &service.url()]));
    for (status, count) in [("429 Slow Down\r\nRetry-After: 1", 1), (&format!("503 Away\r\n{dates}"), 2)] {
        send(&server, &answers(status, ""));
        let stats = counted(&server, "jobs", "acked", count);
        assert_eq!((stats["held"].as_u64(), stats["failed"].as_u64()), (Some(count), Some(0)));
        let requests = std::mem::take(&mut *service.requests.lock());
        assert!((requests[1].0 - requests[0].0).as_millis() >= 950, "{status}");
    }
}

#[test]
fn a_worker_posts_no_other_message_before_retry_after() {
    let (server, service) = (server(), Service::start(None));
    send(&server, &answers("429 Slow Down\r\nRetry-After: 1", ""));
    send(&server, &answers("200 OK", ""));
    let _worker = Background::rail(&server, &["work", "jobs", "--url", &service.url()]);
    counted(&server, "jobs", "acked", 2);
    let requests = service.requests.lock();
    assert!((requests[1].0 - requests[0].0).as_millis() >= 950);
}

#[test]
fn retry_after_holds_only_the_key_of_its_message() {
    let (server, service) = (Server::start(&[]), Service::start(None));
    server.rail(&["queue", "create", "jobs", "--key-by", "header:seller"]).ends(0);
    let of = |seller: &str, status| {
        let mut message = answers(status, "");
        message["headers"] = json!({"seller": seller});
        send(&server, &message);
    };
    let _worker = Background::rail(&server, &["work", "jobs", "--url", &service.url()]);
    of("acme", "429 Slow Down\r\nRetry-After: 3600");
    counted(&server, "jobs", "held", 1);
    of("acme", "200 OK");
    of("other", "200 OK");
    counted(&server, "jobs", "acked", 1);
    assert!(service.requests.lock()[1].1.contains("Rail-Header-Seller: other"));
}

#[test]
fn an_overdue_request_leaves_the_rest_of_its_limit_to_others() {
    let (server, service) = (Server::start(&[]), TcpListener::bind("127.0.0.1:0").expect("a port"));
    service.set_nonblocking(true).expect("set");
    server.rail(&["queue", "create", "jobs", "--max-leased", "2"]).ends(0);
    let url = format!("http://{}/", service.local_addr().expect("an address"));
    let _worker = Background::rail(&server, &["work", "jobs", "--url", &url, "--time-limit", "200ms"]);
    let _open = ["first", "second"].map(|body| {
        send(&server, &json!({"body": body}));
        poll(DEADLINE, || Ok(service.accept().ok())).expect("a request")
    });
    assert_eq!(counted(&server, "jobs", "leased", 2)["ready"], 0);
}

#[test]
fn a_request_keeps_a_counted_lease_while_its_connection_is_open() {
    let (server, service) = (Server::start(&[]), TcpListener::bind("127.0.0.1:0").expect("a port"));
    service.set_nonblocking(true).expect("set");
    let request = || poll(DEADLINE, || Ok(service.accept().ok())).expect("a request");
    server.rail(&["queue", "create", "jobs", "--max-leased", "1", "--max-attempts", "1"]).ends(0);
    for body in ["first", "second"] {
        send(&server, &json!({"body": body}));
    }
    let url = format!("http://{}/", service.local_addr().expect("an address"));
    let mut worker =
        Background::rail(&server, &["work", "jobs", "--url", &url, "--time-limit", "200ms", "--drain", "200ms"]);
    let first = request();
    worker.until_it_says("it keeps its lease");
    // Longer than a worker may hang by default.
    let gave_up =
        poll(Duration::from_secs(7), || Ok((worker.has_ended().is_some() || service.accept().is_ok()).then_some(())));
    assert!(gave_up.is_err(), "{}", worker.said());
    drop(first);
    let _second = request();
    counted(&server, "jobs", "moved_out", 1);
    assert_eq!(causes(&server, "jobs")[0].0, "TIMEOUT");
    worker.signal(nix::sys::signal::Signal::SIGTERM);
    worker.ends(0);
    assert_eq!(counted(&server, "jobs", "moved_out", 1)["leased"], 0);
}

#[test]
fn the_end_of_the_drain_releases_a_counted_lease() {
    let (server, service) = (Server::start(&[]), Service::start(None));
    server.rail(&["queue", "create", "jobs", "--max-leased", "1"]).ends(0);
    send(&server, &json!({"body": "hang"}));
    let mut worker = Background::rail(&server, &["work", "jobs", "--url", &service.url(), "--drain", "200ms"]);
    counted(&server, "jobs", "leased", 1);
    worker.signal(nix::sys::signal::Signal::SIGTERM);
    worker.ends(0);
    assert_eq!(counted(&server, "jobs", "ready", 1)["failed"], 0);
}

#[test]
fn a_status_can_say_that_the_service_is_unavailable() {
    let (server, service) = (server(), Service::start(None));
    send(&server, &answers("404 Not Found", "no route"));
    let work = ["work", "jobs", "--url", &service.url(), "--url-unavailable", "404"];
    server.rail(&[&work[..], &["--no-effect", "404"]].concat()).ends(2);
    let _worker = Background::rail(&server, &work);
    assert_eq!(counted(&server, "jobs", "acked", 1)["failed"], 0);
}

#[test]
#[ignore = "needs openssl"]
fn a_service_that_cannot_be_reached_or_trusted_is_unavailable() {
    let server = server();
    let dir = server.dir.path();
    ticketrail_certificates::authority(dir, "ca");
    ticketrail_certificates::authority(dir, "other");
    ticketrail_certificates::certificate(dir, "ca", "service", "IP:127.0.0.1");
    let certificate = CertificateDer::from_pem_file(dir.join("service.pem")).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(dir.join("service.key")).expect("a key");
    let tls = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
    let service = Service::start(Some(Arc::new(tls.with_single_cert(vec![certificate], key).expect("TLS"))));
    let url = format!("https://ann:secret@{}/", service.address);
    // It has a port, and does not listen.
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let closed_url = format!("http://{}/?key=secret", closed.local_addr().expect("an address"));

    send(&server, &answers("200 OK", "done"));
    for (flags, why) in [(&[&url, "--url-ca", "other.pem"][..], "UnknownIssuer"), (&[&closed_url], "refused")] {
        let mut worker = Background::rail(&server, &[&["work", "jobs", "--url"], flags].concat());
        worker.until_it_says(why);
        worker.signal(nix::sys::signal::Signal::SIGTERM);
        worker.ends(0);
        assert!(!worker.said().contains("secret"), "{}", worker.said());
    }
    let mut work = server.command(RAIL);
    let _worker = Background::start(&server, work.args(["work", "jobs", "--url", &url]).env("SSL_CERT_FILE", "ca.pem"));
    assert_eq!(counted(&server, "jobs", "acked", 1)["failed"], 0);
    assert!(service.requests.lock()[0].1.contains("Authorization: Basic YW5uOnNlY3JldA==\r\n"));

    for (flags, why) in [
        (["--url-header", "Bearer secret"], "there is no colon"),
        (["--url-header", "Authorization: secret"], "a second one"),
        (["--url-ca", "service.key"], "service.key: it holds a private key"),
    ] {
        let mut worker = Background::rail(&server, &[&["work", "jobs", "--url", &url][..], &flags].concat());
        worker.ends(2);
        assert!(worker.said().contains(why) && !worker.said().contains("secret"), "{}", worker.said());
    }
}

#[test]
fn a_status_can_say_that_a_step_had_no_effect() {
    let (server, service) = (server(), Service::start(None));
    let definition = "{saga: pay, deadline: 1h, steps: [{name: hold, queue: hold, undo: void}]}";
    server.rail_with(&["saga", "apply", "-"], definition).ends(0);
    let _worker = Background::rail(&server, &["work", "hold", "--url", &service.url(), "--no-effect", "520"]);
    // Without the flag, the step would be retried, and then succeed.
    server.rail(&["saga", "start", "pay", "o-1", "HTTP/1.0 520 Declined\r\n\r\n", "--wait"]).ends(5);
    assert_eq!(crate::orders::states(&server, "pay o-1"), "compensated failed");
}
