//! Who may do what, with an access file.

use std::time::Duration;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use ticketrail_client::{Client, Reason};
use ticketrail_proto::FILE_DESCRIPTOR_SET;
use ticketrail_proto::v1;
use tonic::{Code, Request, Status};

use crate::harness::*;
use crate::{http, raw};

/// The tokens are the names, and the hashes are theirs, by `printf %s shop | sha256sum`.
const FILE: &str = r#"
[identities.shop]
tokens = ["sha256:@shop"]
allow = [{ verbs = ["send"], names = "orders*" }]

[identities.kitchen]
tokens = ["sha256:@kitchen"]
allow = [{ verbs = ["receive", "read"], names = "orders*" }]

[identities.chief]
tokens = ["sha256:@chief"]
allow = [{ verbs = ["view", "read", "send", "receive", "operate", "configure", "admin"], namespace = "*" }]
"#;

const HASHES: [(&str, &str); 3] = [
    ("shop", "8d9001d32c6a703d95921a77115050f33dd823d3f1730bd35215dcbecad6dc20"),
    ("kitchen", "3171d89ad00530ffa19a244f040e9401a657903cbbbca724996b90a56df2c189"),
    ("chief", "9285827b8031a1dbe7d1d04eb8a08c8891ee424a8002cfc7dd2df3d82cbff611"),
];

pub(crate) fn file() -> String {
    HASHES.iter().fold(FILE.to_owned(), |text, (name, hash)| text.replace(&format!("@{name}"), hash))
}

/// A server that goes by this access file.
pub(crate) async fn start() -> Server {
    start_with("").await
}

/// The same with more in the file.
pub(crate) async fn start_with(more: &str) -> Server {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("access.toml");
    std::fs::write(&path, file() + more).expect("a file");
    let config = ticketrail_server::Config { access_file: path, ..config(dir.path()) };
    Server::start_in(dir, config).await
}

pub(crate) fn with<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("a header"));
    request
}

pub(crate) fn client(server: &Server, token: &str) -> Client {
    let builder = Client::builder().address(&server.address).token(token).timeout(Duration::from_secs(10));
    builder.connect().expect("an address")
}

pub(crate) fn denied<T: std::fmt::Debug>(result: Result<T, ticketrail_client::Error>) -> bool {
    result.expect_err("not allowed").reason() == Some(&Reason::PermissionDenied)
}

#[tokio::test]
async fn a_viewer_cannot_count_dead_letters_by_their_tags() {
    let viewer =
        "[identities.viewer]\ntokens = [\"sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799\"]\n";
    let server = start_with(&format!("{viewer}allow = [{{ verbs = [\"view\"] }}]")).await;
    client(&server, "shop").queue("orders").send("x").await.expect("sent");
    let (path, head) = (
        "/ticketrail.v1.DeadLetterService/CountRedrive",
        "authorization: Bearer viewer\r\ncontent-type: application/json\r\n",
    );
    for (filter, status) in [(r#"{"code": "E"}"#, 200), (r#"{"tags": {"card": "4111"}}"#, 403)] {
        let body = format!(r#"{{"queue": "orders", "filter": {filter}}}"#);
        let head = format!("{head}content-length: {}\r\n", body.len());
        let answer = http::ask_with(&server.http(), "POST", path, &head, &body).await;
        assert_eq!(answer.status, status, "{}", answer.body);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_call_in_json_with_an_unknown_token_is_counted() {
    let server = start().await;
    let (path, head) = ("/ticketrail.v1.AdminService/GetQueue", "authorization: Bearer thief\r\n");
    assert_eq!(http::ask_with(&server.http(), "POST", path, head, "").await.status, 401);
    let page = http::ask_with(&server.http(), "GET", "/metrics", "authorization: Bearer chief\r\n", "").await.body;
    assert!(page.contains(r#"grpc_method="GetQueue",grpc_code="UNAUTHENTICATED"} 1"#), "{page}");
    server.stop().await;
}

#[tokio::test]
async fn no_call_is_open_to_strangers() {
    let server = start().await;
    let channel = server.channel().await;
    let files = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("descriptions");
    let mut calls = 0;
    for file in files.file.iter().filter(|file| ["ticketrail.v1", "kubemq", "externalscaler"].contains(&file.package()))
    {
        for service in &file.service {
            for method in &service.method {
                let path = format!("{}.{}/{}", file.package(), service.name(), method.name());
                let status = raw::status(raw::call_path(&channel, &path, vec![raw::framed(&[])], None).await).await;
                calls += 1;
                if path == "kubemq.kubemq/Ping" {
                    // KubeMQ's clients never send a token with it.
                    assert_eq!(status.code(), Code::Ok);
                    continue;
                }
                assert_eq!(code_and_reason(&status), (Code::Unauthenticated, "UNAUTHENTICATED".into()), "{path}");
            }
        }
    }
    assert!(calls > 60, "{calls}");
    let json = http::ask_with(&server.http(), "POST", "/ticketrail.v1.QueueService/Enqueue", JSON, "{}").await;
    assert!(json.status == 401 && json.body.contains("unauthenticated"), "{json:?}");
    // Probes need no token: Kubernetes has none.
    assert_eq!(http::get(&server.http(), "/readyz").await.status, 200);
    server.stop().await;
}

#[tokio::test]
async fn metrics_have_the_names_of_queues_so_they_want_a_token() {
    let server = start().await;
    client(&server, "chief").queue("secret-plans").send("x").await.expect("everything is allowed");
    let metrics = async |token: &str| {
        let head = if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
        http::ask_with(&server.http(), "GET", "/metrics", &head, "").await
    };
    for (token, status) in [("", 401), ("nobody", 401), ("shop", 403)] {
        let answer = metrics(token).await;
        assert!(answer.status == status && answer.body.contains("open_metrics"), "{token}: {answer:?}");
        assert!(!answer.body.contains("secret-plans"), "{token}: {answer:?}");
    }
    let answer = metrics("chief").await;
    assert!(answer.status == 200 && answer.body.contains("secret-plans"), "{answer:?}");
    std::fs::write(server.dir.path().join("access.toml"), format!("open_metrics = true\n{}", file())).expect("a file");
    until_async("everybody may read them", async || metrics("").await.status == 200).await;
    server.stop().await;
}

const JSON: &str = "content-type: application/json\r\ncontent-length: 2\r\n";

#[tokio::test]
async fn everybody_does_their_own_work_and_no_more() {
    let server = start().await;
    let [shop, kitchen, chief] = ["shop", "kitchen\n", "chief"].map(|token| client(&server, token));
    let sent = shop.queue("orders").send("espresso").await.expect("its own queue");
    assert!(denied(shop.queue("payments").send("x").await));
    assert!(denied(shop.queue("orders").receive().await));
    assert!(denied(kitchen.queue("orders").send("x").await));
    assert!(denied(shop.admin().queues().await) && denied(kitchen.admin().queues().await));
    assert!(denied(kitchen.admin().back_up(false).await.map(drop)), "a backup has the messages of others, too");
    chief.admin().back_up(false).await.expect("everything is allowed");
    let received = kitchen.queue("orders").receive().await.expect("its own work");
    let order = &received.deliveries[0];

    // Of a commit, all happens or nothing: the ack is its own, the other queue is not.
    assert!(denied(kitchen.commit().ack(order).enqueue("payments", "x").send().await));
    let secret = chief.queue("payments").send("x").await.expect("everything is allowed");
    let unseen = kitchen.get(secret.message_id.clone()).await.expect_err("another queue");
    assert_eq!(unseen.reason(), Some(&Reason::MessageNotFound), "{unseen}");
    assert!(denied(shop.cancel(secret.message_id).await));
    kitchen.get(sent.message_id).await.expect("its own queue");
    kitchen.commit().ack(order).send().await.expect("the lease is as it was");
    let queues = chief.admin().queues().await.expect("everything is allowed");
    let waiting: Vec<_> =
        queues.iter().map(|queue| (queue.name.as_str(), queue.stats.ready + queue.stats.leased)).collect();
    assert_eq!(waiting, [("orders", 0), ("payments", 1)]);
    server.stop().await;
}

#[tokio::test]
async fn the_console_asks_for_a_token_and_allows_what_it_allows() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("access.toml");
    std::fs::write(&path, file()).expect("a file");
    let config = ticketrail_server::Config { access_file: path, console: true, ..config(dir.path()) };
    let server = Server::start_in(dir, config).await;
    client(&server, "chief").queue("orders").send("espresso").await.expect("everything is allowed");
    let page = async |login: &str| {
        let head = if login.is_empty() { String::new() } else { format!("authorization: Basic {login}\r\n") };
        http::ask_with(&server.http(), "GET", "/queue?name=orders", &head, "").await
    };
    // `ann:nobody`, `ann:kitchen` and `ann:chief`
    for stranger in ["", "YW5uOm5vYm9keQ=="] {
        let asked = page(stranger).await;
        assert!(asked.status == 401 && asked.body.contains("rail token"), "{asked:?}");
    }
    let worker = page("YW5uOmtpdGNoZW4=").await;
    assert!(worker.status == 403 && worker.body.contains("may view"), "{worker:?}");
    let chief = page("YW5uOmNoaWVm").await;
    assert!(chief.status == 200 && chief.body.contains("orders"), "{chief:?}");
    assert!(chief.body.contains(">chief</span>") && !chief.body.contains("Sign out"), "{chief:?}");
    let head = "authorization: Basic YW5uOmNoaWVm\r\n";
    let question = http::ask_with(&server.http(), "GET", "/do/pause-queue?name=orders", head, "").await;
    assert!(question.status == 200 && question.body.contains("rail queue pause"), "{question:?}");
    server.stop().await;
}

#[tokio::test]
async fn the_console_shows_a_viewer_neither_payload_keys_nor_a_way_to_migrate() {
    use ticketrail_client::saga::{Definition, Step};

    let viewer =
        "[identities.viewer]\ntokens = [\"sha256:d35ca5051b82ffc326a3b0b6574a9a3161dee16b9478a199ee39cd803ce5b799\"]\n";
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("access.toml");
    std::fs::write(&path, format!("{}{viewer}allow = [{{ verbs = [\"view\"] }}]", file())).expect("a file");
    let config = ticketrail_server::Config { access_file: path, console: true, ..config(dir.path()) };
    let server = Server::start_in(dir, config).await;
    let chief = client(&server, "chief");
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(Step::signal("accept"));
    let order = order.search("input.customer");
    chief.admin().put_saga_definition(order.clone()).await.expect("stored");
    chief.saga("order").start("o-1", &serde_json::json!({ "customer": "ann-4711" })).await.expect("started");
    chief.admin().put_saga_definition(order.step(Step::instant("confirm"))).await.expect("stored");
    for (token, may) in [("chief", true), ("viewer", false)] {
        let head = format!("authorization: Bearer {token}\r\n");
        let page = async |path: &str| http::ask_with(&server.http(), "GET", path, &head, "").await;
        let saga = page("/saga?definition=order&id=o-1").await;
        assert_eq!(saga.status, 200, "{saga:?}");
        assert_eq!([saga.body.contains("ann-4711"), saga.body.contains("/sagas/migrate")], [may; 2], "{saga:?}");
        assert_eq!(page("/search?q=ann-4711").await.status, 303, "{token} finds the saga");
    }
    server.stop().await;
}

#[tokio::test]
async fn a_receive_that_waits_ends_when_its_token_is_taken_back() {
    let server = start().await;
    let mut queues = server.queues().await;
    let wait = Some(prost_types::Duration { seconds: 60, nanos: 0 });
    let receive = v1::ReceiveRequest { queue: "orders".into(), wait, ..Default::default() };
    let waiting = tokio::spawn(async move { queues.receive(with("kitchen", receive)).await });
    until_async("it waits", async || {
        let page = http::ask_with(&server.http(), "GET", "/metrics", "authorization: Bearer chief\r\n", "").await;
        page.body.contains("\nticketrail_waiting_receives{group=\"1\"} 1\n")
    })
    .await;
    let (_, hash) = HASHES.iter().find(|(name, _)| name.contains("kitchen")).expect("a token");
    std::fs::write(server.dir.path().join("access.toml"), file().replace(hash, &"0".repeat(64))).expect("a file");
    assert_eq!(waiting.await.expect("no panic").expect_err("a refusal").code(), Code::PermissionDenied);
    server.stop().await;
}

#[tokio::test]
async fn a_token_that_is_taken_back_stops_working_on_open_streams_too() {
    let server = start().await;
    let path = server.dir.path().join("access.toml");
    let mut queues = server.queues().await;
    let (requests, sent) = tokio::sync::mpsc::channel(8);
    let produce = |seq| v1::ProduceRequest {
        request_id: Some(v1::RequestId { seq, ..Default::default() }),
        queue: "orders".into(),
        messages: vec![message("x")],
        ..Default::default()
    };
    requests.send(produce(1)).await.expect("a stream");
    let stream = with("shop", tokio_stream::wrappers::ReceiverStream::new(sent));
    let mut answers = queues.produce(stream).await.expect("known").into_inner();
    answers.message().await.expect("an answer").expect("open");

    // A file that is not valid changes nothing.
    std::fs::write(&path, "identities = 7").expect("a file");
    let says = async |valid: u8| {
        let line = format!("\nticketrail_file_valid{{setting=\"access_file\"}} {valid}\n");
        let head = "authorization: Bearer chief\r\n";
        until_async(&line, async || {
            http::ask_with(&server.http(), "GET", "/metrics", head, "").await.body.contains(&line)
        })
        .await;
    };
    says(0).await;
    assert!(queues.enqueue(with("shop", enqueue("orders", vec![message("x")]))).await.is_ok());
    std::fs::write(&path, file().replace(HASHES[0].1, &"0".repeat(64))).expect("a file");
    let refused = |status: &Status| [Code::Unauthenticated, Code::PermissionDenied].contains(&status.code());
    until_async("the token is unknown", async || {
        queues.enqueue(with("shop", enqueue("orders", vec![message("x")]))).await.is_err_and(|status| refused(&status))
    })
    .await;
    says(1).await;
    requests.send(produce(2)).await.expect("a stream");
    let ended = answers.message().await;
    let item = ended.as_ref().ok().and_then(|answer| answer.as_ref()).map(|answer| format!("{answer:?}"));
    assert!(
        ended.as_ref().is_err_and(refused) || item.as_ref().is_some_and(|item| item.contains("PERMISSION_DENIED")),
        "{ended:?}"
    );
    let kitchen = client(&server, "kitchen");
    kitchen.queue("orders").receive().await.expect("others go on");
    server.stop().await;
}
