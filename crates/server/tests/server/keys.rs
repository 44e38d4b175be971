//! Keys, as clients, KEDA, Prometheus and operators see them. The rules themselves are tested in `core`.

use std::collections::BTreeSet;
use std::time::Duration;

use ticketrail_proto::keda::external_scaler_client::ExternalScalerClient;
use ticketrail_proto::keda::{GetMetricsRequest, ScaledObjectRef};
use ticketrail_proto::kubemq::kubemq_client::KubemqClient;
use ticketrail_proto::kubemq::{QueueMessage, ReceiveQueueMessagesRequest};
use ticketrail_proto::v1;
use ticketrail_proto::v1::saga_service_client::SagaServiceClient;
use tonic::Code;

use crate::access::{self, with};
use crate::harness::*;
use crate::http::page;

const QUEUE: &str = "labels";
/// An identity whose token is its name.
const ON_CALL: &str = r#"
[identities.oncall]
tokens = ["sha256:776b17088dc5c42e637829dfb3530b7592b0dd9fba89fad9338e895c241da4b7"]
allow = [{ verbs = ["operate"], namespace = "*" }]
"#;

fn by_seller() -> v1::QueueSettings {
    v1::QueueSettings { key_by: Some("header:seller".into()), ..Default::default() }
}

fn create(settings: v1::QueueSettings) -> v1::CreateQueueRequest {
    v1::CreateQueueRequest { queue: QUEUE.into(), settings: Some(settings), ..Default::default() }
}

/// A server with the queue, once it uses the format that keys need.
async fn start(settings: v1::QueueSettings) -> Server {
    let server = Server::start().await;
    let mut admin = server.admin().await;
    until_async("a queue with keys", async || admin.create_queue(create(settings.clone())).await.is_ok()).await;
    server
}

fn of(seller: &str) -> v1::NewMessage {
    v1::NewMessage { headers: [("seller".to_owned(), seller.to_owned())].into(), ..message(seller) }
}

async fn send_for(server: &Server, sellers: &[&str]) -> Vec<v1::EnqueueResult> {
    let request = enqueue(QUEUE, sellers.iter().map(|seller| of(seller)).collect());
    server.queues().await.enqueue(request).await.expect("an enqueue").into_inner().results
}

fn sellers(deliveries: &[v1::Delivery]) -> Vec<&str> {
    deliveries.iter().map(|delivery| std::str::from_utf8(body(delivery)).expect("a text")).collect()
}

fn put(key: &str, rule: v1::KeyRule) -> v1::PutKeyRuleRequest {
    v1::PutKeyRuleRequest { queue: QUEUE.into(), key: key.into(), rule: Some(rule), ..Default::default() }
}

fn pause(key: &str, paused: bool) -> v1::PutKeyRuleRequest {
    put(key, v1::KeyRule { paused: Some(paused), ..Default::default() })
}

async fn list(server: &Server, request: v1::ListKeysRequest) -> v1::ListKeysResponse {
    let request = v1::ListKeysRequest { queue: QUEUE.into(), ..request };
    server.admin().await.list_keys(request).await.expect("a list").into_inner()
}

fn names(page: &v1::ListKeysResponse) -> Vec<&str> {
    page.keys.iter().map(|info| info.key.as_str()).collect()
}

#[tokio::test]
async fn a_waiting_receive_is_served_when_a_key_has_room_again() {
    let server = start(v1::QueueSettings { key_max_leased: Some(1), ..by_seller() }).await;
    let (mut queues, mut admin) = (server.queues().await, server.admin().await);
    let slow = v1::KeyRule { max_leased: Some(0), rate: Some(5.0), burst: Some(1), ..Default::default() };
    admin.put_key_rule(put("slow", slow)).await.expect("a rule");
    admin.put_key_rule(pause("paused", true)).await.expect("a pause");
    send_for(&server, &["big", "big", "paused"]).await;
    let first = take(&mut queues, QUEUE, 10).await;
    assert_eq!((sellers(&first), first[0].limited), (vec!["big"], true));

    let wait = || {
        let mut queues = queues.clone();
        tokio::spawn(async move { take(&mut queues, QUEUE, 10).await })
    };
    let waiting = wait();
    parked(&server, 1).await;
    settle(&mut server.queues().await, vec![ack(&first[0])]).await;
    assert_eq!(sellers(&waiting.await.expect("a receive")), ["big"]);
    let waiting = wait();
    parked(&server, 1).await;
    admin.put_key_rule(pause("paused", false)).await.expect("resumed");
    assert_eq!(sellers(&waiting.await.expect("a receive")), ["paused"]);

    send_for(&server, &["slow", "slow", "slow"]).await;
    for _ in 0..3 {
        assert_eq!(sellers(&wait().await.expect("a receive")), ["slow"]);
    }
    server.stop().await;
}

#[tokio::test]
async fn held_messages_say_why_and_do_not_make_keda_add_workers() {
    let server = start(v1::QueueSettings { key_max_leased: Some(2), key_max_depth: Some(6), ..by_seller() }).await;
    let (mut queues, mut admin) = (server.queues().await, server.admin().await);
    let sent = send_for(&server, &["big", "big", "big", "big", "big", "big", "big", "small"]).await;
    let full = refused(&sent[6]);
    assert_eq!(
        (&*full.reason, &*full.metadata["bound"], &*full.metadata["key"]),
        ("QUEUE_FULL", "key_max_depth", "big")
    );

    let mut scaler = ExternalScalerClient::new(server.channel().await);
    let mut work = async || {
        let trigger =
            ScaledObjectRef { scaler_metadata: [("queue".into(), QUEUE.into())].into(), ..Default::default() };
        let asked = GetMetricsRequest { scaled_object_ref: Some(trigger), metric_name: "ticketrail-messages".into() };
        scaler.get_metrics(asked).await.expect("a value").into_inner().metric_values[0].metric_value
    };
    assert_eq!(work().await, 3);
    admin.put_key_rule(pause("small", true)).await.expect("a pause");
    assert_eq!(sellers(&take(&mut queues, QUEUE, 10).await), ["big", "big"]);
    assert_eq!(work().await, 2);

    for (index, key, reason) in [(2, "big", v1::KeyHoldReason::MaxLeased), (7, "small", v1::KeyHoldReason::Paused)] {
        let request = v1::GetRequest { message_id: enqueued(&sent[index]).message_id.clone(), ..Default::default() };
        let info = queues.get(request).await.expect("a message").into_inner().message.expect("a message");
        let hold = v1::KeyHold { key: key.into(), reason: reason.into(), more_at: None };
        assert_eq!(info.key.as_deref(), Some(key));
        assert_eq!(info.held_by.and_then(|held_by| held_by.reason), Some(v1::held_by::Reason::Key(hold)));
    }
    let metrics = page(&server.http()).await;
    let value =
        |name| metrics.value(&format!("ticketrail_queue_{name}"), &[("namespace", "default"), ("queue", QUEUE)]);
    let values = ["keys", "keys_held", "keys_paused", "key_rules", "key_held_messages", "key_max_leased"].map(value);
    assert_eq!(values, [2.0, 2.0, 1.0, 1.0, 5.0, 2.0].map(Some));
    server.stop().await;
}

#[tokio::test]
async fn keys_are_listed_by_name_by_depth_or_by_their_rules() {
    let server = start(v1::QueueSettings { key_max_leased: Some(5), ..by_seller() }).await;
    let mut admin = server.admin().await;
    let request = v1::GetQueueRequest { queue: QUEUE.into(), ..Default::default() };
    assert_eq!(admin.get_queue(request).await.expect("a queue").into_inner().queue.expect("a queue").limits, []);
    send_for(&server, &["", "b", "b", "b", "ä c", "ä c"]).await;
    admin.put_key_rule(put("a", v1::KeyRule { weight: Some(4), ..Default::default() })).await.expect("a rule");

    let first = list(&server, v1::ListKeysRequest { page_size: 2, ..Default::default() }).await;
    let page_token = first.next_page_token.clone();
    let second = list(&server, v1::ListKeysRequest { page_size: 2, page_token, ..Default::default() }).await;
    assert_eq!((names(&first), names(&second), &*second.next_page_token), (vec!["", "a"], vec!["b", "ä c"], ""));
    assert_eq!(
        names(&list(&server, v1::ListKeysRequest { by_depth: true, ..Default::default() }).await),
        ["b", "ä c", "", "a"]
    );
    let rules = list(&server, v1::ListKeysRequest { rules_only: true, ..Default::default() }).await;
    let effective = rules.keys[0].effective.expect("limits");
    assert_eq!((names(&rules), effective.weight, effective.max_leased), (vec!["a"], Some(4), Some(5)));

    for had_rule in [true, false] {
        let request = v1::DeleteKeyRuleRequest { queue: QUEUE.into(), key: "a".into(), ..Default::default() };
        assert_eq!(admin.delete_key_rule(request).await.expect("no rule").into_inner().deleted, had_rule);
    }
    let missing = v1::ListKeysRequest { queue: "none".into(), ..Default::default() };
    assert_eq!(code_and_reason(&admin.list_keys(missing).await.expect_err("no queue")).1, "QUEUE_NOT_FOUND");
    server.stop().await;
}

#[tokio::test]
async fn kubemq_clients_take_turns_by_a_tag() {
    let server = start(v1::QueueSettings { key_by: Some("tag:store".into()), ..Default::default() }).await;
    let mut client = KubemqClient::new(server.channel().await);
    for store in ["big", "big", "big", "small"] {
        let tags = [("store".to_owned(), store.to_owned())].into();
        let message = QueueMessage { channel: QUEUE.into(), body: store.into(), tags, ..Default::default() };
        assert!(!client.send_queue_message(message).await.expect("sent").into_inner().is_error);
    }
    let request = ReceiveQueueMessagesRequest {
        client_id: "kubemq".into(),
        channel: QUEUE.into(),
        max_number_of_messages: 4,
        wait_time_seconds: 10,
        ..Default::default()
    };
    let taken = client.receive_queue_messages(request).await.expect("an answer").into_inner().messages;
    assert_eq!(taken.iter().map(|message| &message.body).collect::<Vec<_>>(), ["big", "small", "big", "big"]);
    server.stop().await;
}

#[tokio::test]
async fn turning_keys_on_and_off_during_a_flood_loses_and_strands_nothing() {
    const ROUNDS: usize = 12;
    let server = start(by_seller()).await;
    let (mut queues, mut admin) = (server.queues().await, server.admin().await);
    let mut working = queues.clone();
    let worker = tokio::spawn(async move {
        let (mut acked, mut released) = (BTreeSet::new(), BTreeSet::new());
        while acked.len() < ROUNDS * 50 {
            let deliveries = take(&mut working, QUEUE, 7).await;
            assert!(!deliveries.is_empty(), "expected more than {} messages", acked.len());
            let verdict = |(number, delivery): (usize, &v1::Delivery)| {
                let id = delivery.message.as_ref().expect("a message").id.clone();
                if number == 1 && released.insert(id.clone()) {
                    return settlement(delivery, v1::settlement::Verdict::Release(v1::Release::default()));
                }
                assert!(acked.insert(id), "expected each message once");
                ack(delivery)
            };
            settle(&mut working, deliveries.iter().enumerate().map(verdict).collect()).await;
        }
        acked
    });
    let mut sent = BTreeSet::new();
    for round in 0..ROUNDS {
        let settings = match round % 3 {
            0 => v1::QueueSettings { key_max_leased: Some(3), ..by_seller() },
            _ => v1::QueueSettings { key_by: Some(String::new()), ..Default::default() },
        };
        let update = v1::UpdateQueueRequest { queue: QUEUE.into(), settings: Some(settings), ..Default::default() };
        admin.update_queue(update).await.expect("a change");
        let flood = [["big"; 49].as_slice(), &["small"]].concat();
        sent.extend(send_for(&server, &flood).await.iter().map(|result| enqueued(result).message_id.clone()));
    }
    assert_eq!(worker.await.expect("a worker"), sent);
    let request = v1::GetQueueRequest { queue: QUEUE.into(), ..Default::default() };
    let queue = admin.get_queue(request).await.expect("a queue").into_inner().queue.expect("a queue");
    assert_eq!((queue.limits, queue.stats.and_then(|stats| stats.keys)), (vec![], None));
    assert_eq!(glance(&mut queues, QUEUE, 1).await, []);
    server.stop().await;
}

#[tokio::test]
async fn a_full_key_holds_up_only_its_own_messages_of_a_producer_and_their_groups() {
    use ticketrail_client::{Client, NewMessage, Producer};
    let server = start(v1::QueueSettings { key_max_depth: Some(20), ..by_seller() }).await;
    send_for(&server, &["big"; 20]).await;
    let patient = Client::builder().address(&server.address).timeout(Duration::from_secs(3_600));
    let producer = Producer::builder(&patient.connect().expect("an address").queue(QUEUE)).unconfirmed(4).start();
    let of_seller = |seller| NewMessage::new("").header("seller", seller);
    let mut waiting = Vec::new();
    let sending = async {
        for _ in 0..20 {
            waiting.push(producer.send(of_seller("big").group("order-7")).await.expect("taken"));
        }
        producer.send(of_seller("small")).await.expect("taken").await.expect("room");
        waiting.push(producer.send(of_seller("small").group("order-7")).await.expect("taken"));
    };
    tokio::time::timeout(DEADLINE, sending).await.expect("the other key goes on");

    let mut queues = server.queues().await;
    let ready = take(&mut queues, QUEUE, 100).await;
    assert_eq!(ready.len(), 21);
    settle(&mut queues, ready.iter().map(ack).collect()).await;
    tokio::time::timeout(DEADLINE, producer.flush()).await.expect("room in time").expect("a producer");
    let sequence = |confirm: ticketrail_client::Confirm| {
        let sent = futures::FutureExt::now_or_never(confirm).expect("a result");
        sent.expect("room").sequence
    };
    let sequences: Vec<u64> = waiting.into_iter().map(sequence).collect();
    assert!(sequences.is_sorted(), "{sequences:?}");
    server.stop().await;
}

#[tokio::test]
async fn a_producer_fails_the_messages_of_a_full_key_that_it_cannot_keep() {
    use ticketrail_client::{Client, NewMessage, Producer};
    let server = start(v1::QueueSettings { key_max_depth: Some(1), ..by_seller() }).await;
    send_for(&server, &["big"]).await;
    let client = Client::builder().address(&server.address).timeout(Duration::from_secs(5));
    let queue = client.connect().expect("an address").queue(QUEUE);
    // Three messages may wait, until their timeout.
    let producer = Producer::builder(&queue).unconfirmed_bytes(1_000).start();
    let mut confirms = Vec::new();
    for _ in 0..20 {
        confirms.push(producer.send(NewMessage::new("").header("seller", "big")).await.expect("taken"));
    }
    producer.send(NewMessage::new("").header("seller", "small")).await.expect("taken").await.expect("room");
    for confirm in confirms {
        let error = tokio::time::timeout(DEADLINE, confirm).await.expect("a result").expect_err("a full key");
        assert_eq!(error.refusal().and_then(|refusal| refusal.key()), Some("big"), "{error}");
    }
    producer.close().await.expect("closed");
    server.stop().await;
}

#[tokio::test]
async fn a_step_says_that_its_key_holds_it() {
    use ticketrail_client::saga::{Definition, Step};
    let server = start(by_seller()).await;
    let client = ticketrail_client::Client::builder().address(&server.address).connect().expect("an address");
    let lines = Step::each("lines", "input.lines").step(Step::queue("print", QUEUE).key("item.seller"));
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(lines);
    client.admin().put_saga_definition(order).await.expect("a definition");
    server.admin().await.put_key_rule(pause("42", true)).await.expect("a pause");
    client
        .saga("order")
        .start_bytes("o-1", r#"{"lines": [{"seller": "acme"}, {"seller": 42}]}"#)
        .await
        .expect("a start");

    let saga = v1::SagaKey { definition: "order".into(), id: "o-1".into(), ..Default::default() };
    let request = v1::GetSagaRequest { saga: Some(saga), ..Default::default() };
    let saga = SagaServiceClient::new(server.channel().await).get_saga(request).await.expect("a saga").into_inner();
    let open = saga.saga.expect("a saga").steps.remove(0).items.expect("items").open;
    assert_eq!(open.iter().map(|step| step.held_by.as_str()).collect::<Vec<_>>(), ["", "its key \"42\" is paused"]);
    server.stop().await;
}

#[tokio::test]
async fn an_operator_may_pause_a_key_but_not_change_its_limits() {
    let server = access::start_with(ON_CALL).await;
    let mut admin = server.admin().await;
    until_async("a queue with keys", async || admin.create_queue(with("chief", create(by_seller()))).await.is_ok())
        .await;
    let limit = || put("acme", v1::KeyRule { rate: Some(2.5), ..Default::default() });
    let delete = || v1::DeleteKeyRuleRequest { queue: QUEUE.into(), key: "acme".into(), ..Default::default() };
    let list = v1::ListKeysRequest { queue: QUEUE.into(), ..Default::default() };
    admin.put_key_rule(with("oncall", pause("acme", true))).await.expect("a pause");
    let denied = [
        admin.put_key_rule(with("oncall", limit())).await.map(drop),
        admin.delete_key_rule(with("oncall", delete())).await.map(drop),
        admin.list_keys(with("shop", list)).await.map(drop),
        admin.put_key_rule(with("kitchen", pause("acme", false))).await.map(drop),
    ];
    assert_eq!(denied.map(|result| result.expect_err("no permission").code()), [Code::PermissionDenied; 4]);

    for _ in 0..2 {
        admin.put_key_rule(with("chief", limit())).await.expect("a rule");
    }
    admin.delete_key_rule(with("chief", delete())).await.expect("deleted");
    let log = admin.list_audit_records(with("chief", v1::ListAuditRecordsRequest::default())).await.expect("a log");
    let records = log.into_inner().records;
    assert_eq!(
        records.iter().map(|record| (&*record.action, &*record.details)).collect::<Vec<_>>(),
        [
            ("delete key rule", "key=\"acme\""),
            ("put key rule", "key=\"acme\" rate=2.5"),
            ("pause key", "key=\"acme\""),
            ("create queue", "key_by=\"header:seller\""),
        ]
    );
    server.stop().await;
}
