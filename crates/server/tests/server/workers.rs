//! The workers of a queue, and why the message of a step is not delivered.

use std::time::Duration;

use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{Client, Consumer, DependencySettings, Pause, QueueConfig};
use ticketrail_proto::kubemq::ReceiveQueueMessagesRequest;
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;

use crate::harness::{Server, until_async};

fn connect(server: &Server) -> Client {
    Client::builder().address(format!("http://{}", server.address)).connect().expect("a client")
}

/// The name and leases of each worker, and whether it waits.
async fn workers(client: &Client, queue: &str) -> Vec<(String, u64, bool)> {
    let known = client.admin().queue_with_workers(queue).await.expect("the queue").workers.expect("the leader knows");
    known.workers.into_iter().map(|worker| (worker.name, worker.leases, worker.waiting)).collect()
}

#[tokio::test]
async fn a_queue_shows_its_workers_however_they_receive() {
    let server = Server::start().await;
    let client = connect(&server);
    // Its leases are stored next to those of `orders`.
    client.queue("before").send("x").await.expect("sent");
    client.queue("before").receive().worker("other").await.expect("received");
    let orders = client.queue("orders");
    orders.send_batch(["a", "b", "c"]).await.expect("sent");
    assert_eq!(workers(&client, "orders").await, []);

    orders.receive().max(2).worker("unary").await.expect("received");
    let request = ReceiveQueueMessagesRequest {
        client_id: "kubemq".into(),
        channel: "orders".into(),
        max_number_of_messages: 1,
        wait_time_seconds: 1,
        ..Default::default()
    };
    let taken = KubemqClient::new(server.channel().await).receive_queue_messages(request).await.expect("an answer");
    assert_eq!(taken.into_inner().messages.len(), 1);
    let stream = Consumer::builder(&orders).worker("stream").start();
    let expected = [("unary".to_owned(), 2, false), ("stream".to_owned(), 0, true), ("kubemq".to_owned(), 0, false)];
    until_async("three workers", async || workers(&client, "orders").await == expected).await;

    drop(stream);
    until_async("none waits", async || workers(&client, "orders").await.iter().all(|(_, _, waiting)| !waiting)).await;
    let listed = client.admin().list_queues().all_pages().await.expect("a list");
    let known = listed[1].workers.as_ref().expect("the leader knows");
    assert!(known.last_seen_at.is_some() && known.workers.is_empty() && !known.no_worker, "{known:?}");
    drop(client);
    server.stop().await;
}

#[tokio::test]
async fn a_step_says_what_holds_its_message_back() {
    let server = Server::start().await;
    let client = connect(&server);
    let (admin, sagas) = (client.admin(), client.saga("order"));
    client.dependency("bank").put(DependencySettings::default()).await.expect("stored");
    let settings = QueueConfig::default().dependencies(vec!["bank".into()]).max_leased(1);
    admin.create_queue("pay", settings).await.expect("created");
    let lines = Step::each("lines", "input.lines").step(Step::queue("charge", "pay"));
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(lines);
    admin.put_saga_definition(order).await.expect("stored");
    sagas.start_bytes("o-1", r#"{"lines": [1, 2]}"#).await.expect("started");
    // The saga, its page of items and the list agree.
    let held_by = async || {
        let saga = sagas.get("o-1").await.expect("the saga");
        let held_by = saga.step("charge[1]").expect("an open step").held_by.clone();
        assert_eq!(sagas.items("o-1", "lines").await.expect("items").items[1].steps[0].held_by, held_by);
        let listed = sagas.list().await.expect("a list").sagas.remove(0).current;
        assert_eq!(listed.iter().find(|step| step.name == "charge[1]").expect("a current step").held_by, held_by);
        held_by
    };
    assert_eq!(held_by().await, None);

    admin
        .pause_queue("pay", Pause { reason: "INC-42".into(), author: "kim".into(), until: None })
        .await
        .expect("paused");
    assert_eq!(held_by().await.as_deref(), Some("the queue is paused by kim: INC-42"));
    admin.resume_queue("pay").await.expect("resumed");
    client.queue("pay").receive().await.expect("received");
    assert_eq!(held_by().await.as_deref(), Some("the queue has as many leases as max_leased allows"));
    client.dependency("bank").open("down", "kim").await.expect("open");
    assert_eq!(held_by().await.as_deref(), Some("the circuit breaker of bank is open"));
    let saga = sagas.get("o-1").await.expect("the saga");
    assert_eq!(saga.step("charge[0]").expect("a leased step").held_by, None);
    server.stop().await;
}
