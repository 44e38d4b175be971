//! Traces, sent to a collector in this process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use opentelemetry::Context;
use opentelemetry::trace::{FutureExt as _, SpanContext, TraceContextExt as _, TraceFlags};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use prost::Message as _;
use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Client, TaskError};
use ticketrail_proto::v1;
use ticketrail_proto::v1::commit_service_client::CommitServiceClient;
use ticketrail_server::Config;
use tokio::net::{TcpListener, TcpSocket};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server as Grpc;
use tonic::{Request, Response, Status};

use crate::harness::*;
use crate::http;

/// A trace that the web shop records, and the span in which it sends.
const TRACE: u128 = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736;
const SPAN: u64 = 0x00f0_67aa_0ba9_02b7;

#[derive(Debug, Clone, Default)]
struct Collector(Arc<Mutex<Vec<ExportTraceServiceRequest>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().push(request.into_inner());
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Starts a collector, and a server that sends all its traces there.
    async fn start(trace_ratio: f64) -> (Self, Server) {
        let (collector, listener) = (Self::default(), TcpListener::bind("127.0.0.1:0").await.expect("a port"));
        let trace_endpoint = format!("http://{}", listener.local_addr().expect("an address"));
        let service = Grpc::builder().add_service(TraceServiceServer::new(collector.clone()));
        tokio::spawn(service.serve_with_incoming(TcpListenerStream::new(listener)));
        let server = Server::start_with(|config| Config { trace_endpoint, trace_ratio, ..config }).await;
        (collector, server)
    }

    fn spans(&self) -> Vec<Span> {
        let requests = self.0.lock();
        let scopes = requests.iter().flat_map(|request| &request.resource_spans).flat_map(|of| &of.scope_spans);
        scopes.flat_map(|scope| scope.spans.clone()).collect()
    }

    async fn span(&self, name: &str) -> Span {
        until_some(name, async || self.spans().into_iter().find(|span| span.name == name)).await
    }
}

fn shop() -> SpanContext {
    SpanContext::new(TRACE.into(), SPAN.into(), TraceFlags::SAMPLED, true, Default::default())
}

fn traceparent() -> String {
    format!("00-{TRACE:032x}-{SPAN:016x}-01")
}

fn attributes(span: &Span) -> BTreeMap<&str, String> {
    let text = |value: &Value| {
        if let Value::StringValue(text) = value {
            return text.clone();
        }
        let Value::IntValue(number) = value else { panic!("expected a text or a number, but {value:?}") };
        number.to_string()
    };
    let pairs =
        span.attributes.iter().map(|pair| (pair.key.as_str(), pair.value.as_ref().and_then(|v| v.value.as_ref())));
    pairs.map(|(key, value)| (key, text(value.expect("a value")))).collect()
}

fn has(span: &Span, expected: &[(&str, &str)]) {
    let found = attributes(span);
    for (key, value) in expected {
        assert_eq!(found.get(key).map(String::as_str), Some(*value), "{key} in {found:?}");
    }
}

#[tokio::test]
async fn one_trace_leads_from_the_shop_over_the_queue_to_the_worker_and_on() {
    let (collector, server) = Collector::start(0.0).await;
    let client = Client::builder().address(&server.address).connect().expect("an address");
    let orders = client.queue("orders");
    let sending = async { orders.send("espresso").await };
    let sent = sending.with_context(Context::new().with_remote_span_context(shop())).await.expect("a send");

    let span = collector.span("send orders").await;
    assert_eq!(
        (span.trace_id.as_slice(), span.parent_span_id.as_slice()),
        (&TRACE.to_be_bytes()[..], &SPAN.to_be_bytes()[..])
    );
    assert!(span.links.is_empty() && span.start_time_unix_nano <= span.end_time_unix_nano, "{span:?}");
    has(
        &span,
        &[
            ("rpc.system", "grpc"),
            ("rpc.service", "ticketrail.v1.QueueService"),
            ("rpc.method", "Enqueue"),
            ("rpc.grpc.status_code", "0"),
            ("messaging.system", "ticketrail"),
            ("messaging.operation.type", "send"),
            ("messaging.destination.name", "orders"),
            ("messaging.batch.message_count", "1"),
            ("messaging.message.id", &*sent.message_id),
        ],
    );

    let (done, when_done) = tokio::sync::oneshot::channel::<()>();
    let done = Mutex::new(Some(done));
    let kitchen = client.queue("kitchen");
    let handler = move |_| {
        let (kitchen, done) = (kitchen.clone(), done.lock().take());
        async move {
            kitchen.send("one espresso").await.map_err(|error| TaskError::retry("KITCHEN", error))?;
            drop(done);
            Ok::<_, TaskError>(())
        }
    };
    let stop = async { drop(when_done.await) };
    assert_eq!(orders.worker().run(handler, stop).await.expect("work").acked, 1);

    let received = collector.span("receive orders").await;
    let [link] = received.links.as_slice() else { panic!("expected one link, but {received:?}") };
    assert_eq!((&link.trace_id, &link.span_id), (&TRACE.to_be_bytes().to_vec(), &SPAN.to_be_bytes().to_vec()));
    assert_ne!(received.trace_id, link.trace_id);
    for (name, kind, id) in [("send kitchen", "send", None), ("ack orders", "settle", Some(&*sent.message_id))] {
        let span = collector.span(name).await;
        assert_eq!(span.trace_id, link.trace_id, "{name}");
        has(&span, &[("messaging.operation.type", kind)]);
        assert!(id.is_none_or(|id| attributes(&span)["messaging.message.id"] == id), "{span:?}");
    }
    let next = take(&mut server.queues().await, "kitchen", 1).await;
    let headers = &next[0].message.as_ref().expect("a message").headers;
    assert!(headers["traceparent"].starts_with(&format!("00-{TRACE:032x}-")), "{headers:?}");
    server.stop().await;
}

#[tokio::test]
async fn all_steps_of_a_saga_are_in_the_trace_of_its_start() {
    let (collector, server) = Collector::start(0.0).await;
    let client = Client::builder().address(&server.address).connect().expect("an address");
    let order = Definition::new("order").deadline(Duration::from_secs(60));
    let order = order.step(Step::queue("reserve", "stock")).step(Step::queue("pay", "payment"));
    client.admin().put_saga_definition(order).await.expect("a definition");
    let orders = client.saga("order");
    let starting = async { orders.start("o-1", "espresso").await };
    starting.with_context(Context::new().with_remote_span_context(shop())).await.expect("a start");

    let ended = async { drop(orders.wait("o-1").await) };
    let worker = client.queue("stock").worker().also("payment");
    assert_eq!(worker.run(|_| async { Ok::<_, TaskError>(()) }, ended).await.expect("work").acked, 2);
    for name in ["start order", "ack stock", "ack payment"] {
        assert_eq!(collector.span(name).await.trace_id, TRACE.to_be_bytes(), "{name}");
    }
    has(
        &collector.span("start order").await,
        &[("ticketrail.saga.definition", "order"), ("ticketrail.saga.id", "o-1")],
    );
    server.stop().await;
}

#[tokio::test]
async fn what_nobody_traces_is_left_alone_and_a_commit_has_a_span_for_each_part() {
    let (collector, server) = Collector::start(0.0).await;
    let mut client = server.queues().await;
    send(&mut client, "orders", &["not traced"]).await;
    let delivery = take(&mut client, "orders", 1).await.remove(0);
    assert!(glance(&mut client, "orders", 1).await.is_empty());

    let enqueue = |queue: &str| v1::Enqueue { queue: queue.into(), message: Some(message("next")) };
    let settle = vec![ack(&delivery)];
    let mut commit = Request::new(v1::CommitRequest {
        settle,
        enqueue: vec![enqueue("stock"), enqueue("payment"), enqueue("stock")],
        ..Default::default()
    });
    commit.metadata_mut().insert("traceparent", traceparent().parse().expect("a header"));
    CommitServiceClient::new(server.channel().await).commit(commit).await.expect("a commit");
    server.stop().await;

    // The server has sent all its spans before it stopped.
    let spans = collector.spans();
    let call = spans.iter().find(|span| span.name == "ticketrail.v1.CommitService/Commit").expect("the call");
    assert_eq!(call.parent_span_id, SPAN.to_be_bytes());
    let mut parts: Vec<_> = spans.iter().filter(|span| span.parent_span_id == call.span_id).collect();
    parts.sort_by_key(|span| span.name.clone());
    let names: Vec<_> = parts.iter().map(|span| span.name.as_str()).collect();
    assert_eq!(names, ["ack orders", "send payment", "send stock"]);
    has(parts[2], &[("messaging.batch.message_count", "2")]);
    assert_eq!(spans.len(), 4, "{spans:?}");
}

#[tokio::test]
async fn no_secret_is_in_a_trace() {
    let (collector, server) = Collector::start(1.0).await;
    let mut client = server.queues().await;
    let mut sent = Request::new(enqueue("orders", vec![message("card 4929-1234")]));
    sent.metadata_mut().insert("authorization", "Bearer hush-5678".parse().expect("a header"));
    client.enqueue(sent).await.expect("an enqueue");
    let delivery = take(&mut client, "orders", 1).await.remove(0);
    let failed = v1::Reject {
        code: "CARD".into(),
        text: "card 4929-1234 is refused".into(),
        no_effect: false,
        ..Default::default()
    };
    settle(&mut client, vec![settlement(&delivery, v1::settlement::Verdict::Reject(failed))]).await;
    assert!(settle(&mut client, vec![ack(&delivery)]).await.len() == 1, "a lease that is lost");
    server.stop().await;

    let refused = collector.span("ack orders").await;
    has(&refused, &[("error.type", "LEASE_LOST")]);
    for name in ["send orders", "receive orders", "reject orders"] {
        collector.span(name).await;
    }
    let bytes: Vec<u8> = collector.0.lock().iter().flat_map(|request| request.encode_to_vec()).collect();
    let holds = |secret: &[u8]| bytes.windows(secret.len()).any(|window| window == secret);
    assert!(holds(b"orders"), "expected the names of queues");
    for secret in [&b"4929"[..], b"hush", &delivery.lease_token] {
        assert!(!holds(secret), "{secret:?}");
    }
}

#[tokio::test]
async fn a_collector_that_is_gone_or_hangs_holds_nothing_up() {
    let closed = TcpSocket::new_v4().expect("a socket");
    closed.bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
    // Takes connections, and never reads from them.
    let silent = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    for (address, is_counted) in [(closed.local_addr(), true), (silent.local_addr(), false)] {
        let address = address.expect("an address");
        let change = |config| Config { trace_endpoint: format!("http://{address}"), trace_ratio: 1.0, ..config };
        let server = Server::start_with(change).await;
        let mut client = server.queues().await;
        for _ in 0..100 {
            send(&mut client, "orders", &["espresso"]).await;
        }
        if is_counted {
            until_async("dropped spans", async || {
                let page = http::page(&server.http()).await;
                page.value("ticketrail_trace_spans_total", &[("outcome", "dropped")])
                    .is_some_and(|count| count >= 100.0)
            })
            .await;
        }
        let begun = Instant::now();
        server.stop().await;
        assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
    }
}
