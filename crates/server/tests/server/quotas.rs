//! How much each identity may take, with quotas in the access file.

use std::time::{Duration, Instant};

use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Client, DependencySettings, Error, QueueConfig, Reason};
use ticketrail_proto::v1;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::access::{client, file, start_with, with};
use crate::harness::*;
use crate::http;

/// The code, the quota that refused it, and whether waiting helps.
fn over(status: &Status) -> (Code, String, bool) {
    let (code, reason, metadata) = why(status);
    assert_eq!(reason, "QUOTA", "{status}");
    let quota = metadata.into_iter().find(|(key, _)| key == "quota").expect("a quota").1;
    (code, quota, status.get_error_details().retry_info().is_some())
}

/// Whether a change was refused because there are enough things of this kind.
fn too_many<T: std::fmt::Debug>(result: Result<T, Error>, quota: &str) -> bool {
    let error = result.expect_err("a quota");
    assert_eq!(error.reason(), Some(&Reason::Quota), "{error}");
    error.to_string().contains(&format!("raise {quota} under [identities.chief.quotas] in the access file"))
}

#[tokio::test]
async fn a_client_over_its_rate_waits_by_itself_and_its_neighbour_does_not() {
    let server = start_with("[identities.shop.quotas]\nrequests_per_second = 20\n").await;
    let (shop, chief) = (client(&server, "shop"), client(&server, "chief"));
    chief.queue("orders").send("first").await.expect("a queue");

    // One client does not care, and asks again and again.
    let mut queues = server.queues().await;
    let hammer = async {
        let mut refused = 0;
        loop {
            if let Err(status) = queues.enqueue(with("shop", enqueue("orders", vec![message("x")]))).await {
                assert_eq!(over(&status), (Code::ResourceExhausted, "requests_per_second".into(), true));
                refused += 1;
            }
            if refused == 200 {
                return;
            }
        }
    };
    let neighbour = async {
        let begun = Instant::now();
        for _ in 0..50 {
            chief.queue("orders").send("espresso").await.expect("no quota");
        }
        begun.elapsed()
    };
    let ((), took) = tokio::join!(hammer, neighbour);
    assert!(took < Duration::from_secs(10), "{took:?}");

    // The SDK waits as long as the server says.
    let begun = Instant::now();
    for _ in 0..30 {
        shop.queue("orders").send("espresso").await.expect("it waits for its turn");
    }
    assert!(begun.elapsed() > Duration::from_millis(400), "{:?}", begun.elapsed());
    let metrics = http::ask_with(&server.http(), "GET", "/metrics", "authorization: Bearer chief\r\n", "").await.body;
    let counted = metrics.lines().find(|line| line.starts_with("ticketrail_quota_refusals_total{"));
    assert!(
        counted.is_some_and(|line| line.contains("identity=\"shop\"") && line.contains("requests_per_second")),
        "{counted:?}"
    );
    server.stop().await;
}

#[tokio::test]
async fn bytes_have_a_rate_of_their_own() {
    let server = start_with("[identities.shop.quotas]\nbytes_per_second = \"64 KiB\"\n").await;
    let mut queues = server.queues().await;
    let large = "x".repeat(100 << 10);
    queues.enqueue(with("shop", enqueue("orders", vec![message(&large)]))).await.expect("it fits at first");
    let status = queues.enqueue(with("shop", enqueue("orders", vec![message("x")]))).await.expect_err("too many bytes");
    assert_eq!(over(&status), (Code::ResourceExhausted, "bytes_per_second".into(), true));
    client(&server, "shop").queue("orders").send(large).await.expect("it waits for its turn");
    server.stop().await;
}

#[tokio::test]
async fn long_polls_of_an_identity_are_limited_together() {
    let server = start_with("[identities.kitchen.quotas]\ncalls_at_once = 1\n").await;
    client(&server, "chief").admin().create_queue("orders", QueueConfig::default()).await.expect("created");
    let (mut one, mut other) = (server.queues().await, server.queues().await);
    let wait = async { one.receive(with("kitchen", receive("orders", 1, Duration::from_secs(30)))).await };
    let refused = async {
        let admin = client(&server, "chief").admin();
        until_async("a long poll", async || admin.status().await.expect("a status").waiting_receives == 1).await;
        let refused = other.receive(with("kitchen", receive("orders", 1, Duration::ZERO))).await;
        client(&server, "chief").queue("orders").send("espresso").await.expect("no quota");
        refused.expect_err("a second call")
    };
    let (received, refused) = tokio::join!(wait, refused);
    assert_eq!(received.expect("the first call goes on").into_inner().deliveries.len(), 1);
    assert_eq!(over(&refused), (Code::ResourceExhausted, "calls_at_once".into(), true));
    other.receive(with("kitchen", receive("orders", 1, Duration::ZERO))).await.expect("the first call has ended");
    server.stop().await;
}

async fn put_saga(chief: &Client, name: &str) -> Result<(), Error> {
    let definition = Definition::new(name).deadline(Duration::from_secs(900)).step(Step::signal("accept"));
    chief.admin().put_saga_definition(definition).await.map(drop)
}

#[tokio::test]
async fn each_kind_of_things_has_its_quota() {
    let quotas = "[identities.chief.quotas]\nqueues = 2\ntopics = 1\nschedules = 1\nsaga_definitions = 1\ndependencies = 1\n\
                  singletons = 1\n";
    let server = start_with(quotas).await;
    let chief = client(&server, "chief");
    let admin = chief.admin();
    let none = QueueConfig::default;
    admin.create_queue("a", none()).await.expect("room");
    chief.queue("b").send("x").await.expect("room");
    assert!(too_many(admin.create_queue("c", none()).await, "queues"));
    assert!(too_many(admin.validate().create_queue("c", none()).await, "queues"));
    assert!(too_many(chief.queue("c").send("x").await, "queues"));
    chief.queue("b").send("x").await.expect("it is there already");
    admin.update_queue("a", none().max_depth(9)).await.expect("it is there already");
    // Others count, too, and what is deleted makes room.
    admin.delete_queue("a").await.expect("deleted");
    client(&server, "shop").queue("orders").send("x").await.expect("no quota");
    assert!(too_many(chief.queue("c").send("x").await, "queues"));
    admin.delete_queue("orders").await.expect("deleted");
    chief.queue("c").send("x").await.expect("room");

    admin.create_topic("sales", None).await.expect("room");
    admin.create_topic("sales", None).await.expect("it is there already");
    assert!(too_many(admin.create_topic("returns", None).await, "topics"));
    put_saga(&chief, "order").await.expect("room");
    put_saga(&chief, "order").await.expect("it is there already");
    assert!(too_many(put_saga(&chief, "return").await, "saga_definitions"));
    let limits = DependencySettings::default;
    chief.dependency("gateway").put(limits()).await.expect("room");
    assert!(too_many(chief.dependency("printer").put(limits()).await, "dependencies"));
    chief.schedule("nightly").put("@daily").enqueue("b", "x").await.expect("room");
    assert!(too_many(chief.schedule("hourly").put("@hourly").enqueue("b", "x").await, "schedules"));
    let held = chief.singleton("relay").acquire().await.expect("room");
    assert!(too_many(chief.singleton("other").acquire().await, "singletons"));
    drop(held);
    server.stop().await;
}

#[tokio::test]
async fn a_quota_holds_for_many_requests_at_one_time() {
    let server = start_with("[identities.shop.quotas]\nqueues = 5\n").await;
    let shop = client(&server, "shop");
    let sends = (0..40).map(|number| {
        let queue = shop.queue(format!("orders-{number}"));
        async move { queue.send("x").await.is_ok() }
    });
    let sent = futures::future::join_all(sends).await.into_iter().filter(|sent| *sent).count();
    let queues = client(&server, "chief").admin().queues().await.expect("a list").len();
    assert_eq!((sent, queues), (5, 5));
    server.stop().await;
}

#[tokio::test]
async fn a_commit_whose_last_part_passes_a_quota_does_nothing_and_a_new_file_lets_it_pass() {
    let server = start_with("[identities.shop.quotas]\nqueues = 1\n").await;
    let shop = client(&server, "shop");
    shop.queue("orders").send("first").await.expect("room");
    let own_dead_letters = shop.queue("orders").send("x").dead_letter_queue("orders-dead").await;
    assert_eq!(own_dead_letters.expect_err("a second queue, later").reason(), Some(&Reason::Quota));
    let commit = async || shop.commit().enqueue("orders", "second").enqueue("orders-eu", "third").send().await;
    assert_eq!(commit().await.expect_err("a second queue").reason(), Some(&Reason::Quota));
    let queues = client(&server, "chief").admin().queues().await.expect("a list");
    let ready: Vec<_> = queues.iter().map(|queue| (queue.name.as_str(), queue.stats.ready)).collect();
    assert_eq!(ready, [("orders", 1)]);

    let path = server.dir.path().join("access.toml");
    std::fs::write(&path, file() + "[identities.shop.quotas]\nqueues = 2\n").expect("a file");
    until_async("the new quota counts", async || commit().await.is_ok()).await;
    server.stop().await;
}

#[tokio::test]
async fn a_stream_goes_on_after_a_refusal() {
    let server = start_with("[identities.shop.quotas]\nrequests_per_second = 1\n").await;
    let (requests, sent) = tokio::sync::mpsc::channel(8);
    for seq in 1..=4 {
        let request_id = Some(v1::RequestId { seq, ..Default::default() });
        let messages = vec![message("x")];
        let produce = v1::ProduceRequest { request_id, queue: "orders".into(), messages, ..Default::default() };
        requests.send(produce).await.expect("a stream");
    }
    drop(requests);
    let stream = with("shop", tokio_stream::wrappers::ReceiverStream::new(sent));
    let mut answers = server.queues().await.produce(stream).await.expect("known").into_inner();
    let mut told = Vec::new();
    while let Some(answer) = answers.message().await.expect("the stream stays open") {
        told.push(format!("{answer:?}").contains("QUOTA"));
    }
    told.sort_unstable();
    assert!(told.len() == 4 && !told[0] && told[3], "{told:?}");
    server.stop().await;
}
