//! Values on their way through a step: as its input, as an earlier step's output, and as its own. Values that are refused.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use ticketrail_client::saga::{Call, MemoryInbox, Participant};
use ticketrail_client::{Error, NewEvent, NewMessage, Output};
use ticketrail_poll::until;
use ticketrail_proto::v1;

use crate::server::Server;
use crate::working::shutdown;

/// The output of a step that reads `json` as a `T` in both places and returns both, or else its verdict.
async fn round_trip<T: DeserializeOwned + Serialize + Send + 'static>(json: &str) -> String {
    let server = Server::start(Duration::from_secs(30)).await;
    let saga = Some(v1::SagaKey { namespace: "default".into(), definition: "order".into(), id: "o-1".into() });
    let outputs = [("first".to_owned(), json.to_owned().into())].into();
    let sent =
        server.put_saga("pay", json, v1::SagaDelivery { saga, step: "pay".into(), outputs, ..Default::default() });
    let step = |input: T, call: Call| async move { Output::json(&(input, call.output::<T>("first")?)) };
    let (stop, stopped) = shutdown();
    let working = tokio::spawn(Participant::new(&server.client(), MemoryInbox::new()).step("pay", step).run(stopped));
    until("a verdict", || !server.verdicts().is_empty()).await;
    stop.send(()).expect("a participant");
    working.await.expect("joined").expect("worked");
    let verdict = server.verdicts().remove(0);
    if verdict == "ack" { String::from_utf8_lossy(&server.message(sent).output).into_owned() } else { verdict }
}

#[derive(Deserialize, Serialize)]
struct Route {
    start: u8,
    end: u8,
}

#[tokio::test]
async fn the_declared_type_decides() {
    let (large, wide, time) = ("9007199254740993", "123456789012345678901234567890", r#""2026-03-29T02:30:00+05:45""#);
    let route = r#"{"start":1,"end":2}"#;
    let with_unread = format!(r#"{{"unread":[{wide},1e400],"end":2,"start":1}}"#);
    for (found, expected) in [
        (round_trip::<u64>(large).await, large),
        (round_trip::<Value>(large).await, large),
        (round_trip::<i128>(wide).await, wide),
        (round_trip::<Value>("0.50000000000000000001").await, "0.5"),
        (round_trip::<String>(time).await, time),
        (round_trip::<Route>(&with_unread).await, route),
    ] {
        assert_eq!(found, format!("[{expected},{expected}]"));
    }
    assert_eq!([round_trip::<u64>("19.99").await, round_trip::<u64>(wide).await], ["reject DECODE"; 2]);
}

#[tokio::test]
async fn an_empty_id_or_group_is_refused_however_it_is_sent() {
    let server = Server::start(Duration::from_secs(30)).await;
    let client = server.client();
    let (queue, topic, nightly) =
        (client.queue("orders"), client.topic("orders"), || client.schedule("nightly").put("@daily"));
    let assert_refused = |results: Vec<Result<(), Error>>, name: &str| {
        for result in results {
            assert_eq!(result.expect_err(name).to_string(), format!("expected {name}, but got an empty string"));
        }
    };
    for (message, name) in [(NewMessage::new("x").dedup(""), "a dedup id"), (NewMessage::new("x").group(""), "a group")]
    {
        let results = vec![
            queue.send(message.clone()).await.map(drop),
            queue.send_batch([NewMessage::new("fine"), message.clone()]).await.map(drop),
            queue.producer().send(message.clone()).await.map(drop),
            client.commit().enqueue("orders", message.clone()).send().await.map(drop),
            nightly().enqueue("orders", message).await.map(drop),
        ];
        assert_refused(results, name);
    }
    for (event, name) in
        [(NewEvent::new("x").event_id(""), "an event id"), (NewEvent::new("x").aggregate("", 0), "an aggregate id")]
    {
        let results = vec![
            topic.publish(event.clone()).await.map(drop),
            topic.publish_batch([event.clone()]).await.map(drop),
            client.commit().publish("orders", event.clone()).send().await.map(drop),
            nightly().publish("orders", event).await.map(drop),
        ];
        assert_refused(results, name);
    }
    assert_eq!(server.held(), 0);
}

#[tokio::test]
async fn an_empty_filter_does_not_discard_all_dead_letters() {
    let server = Server::start(Duration::from_secs(30)).await;
    let discard = || server.client().dead_letters("orders.dlq").discard();
    for call in [discard().code(""), discard().group(""), discard().source("")] {
        assert!(matches!(call.count().await, Err(Error::Config { .. })));
        assert!(matches!(call.await, Err(Error::Config { .. })));
    }
}

#[test]
fn a_map_whose_keys_json_cannot_hold_is_refused() {
    let refused = Output::json(&BTreeMap::from([((1, 2), "a route")])).map(drop).expect_err("no JSON");
    assert!(refused.to_string().contains("key must be a string"), "{refused}");
}
