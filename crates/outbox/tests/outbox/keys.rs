//! The relay in front of a queue with keys.

use std::time::Duration;

use serde_json::{Value, json};
use ticketrail_client::saga::{Definition, Step};
use ticketrail_client::{NewMessage, QueueConfig};
use ticketrail_poll::{until_async, until_some};

use crate::shop::{ROW, Shop, by_aggregate};

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_full_key_delays_its_own_rows_and_loses_none() {
    let shop = Shop::open("1").await;
    let keyed = QueueConfig::default().key_by("group").key_max_depth(2);
    shop.client.admin().create_queue("labels", keyed).await.expect("a queue");
    for (seller, body) in [("big", "1"), ("big", "2"), ("big", "3"), ("big", "4"), ("small", "1")] {
        shop.look.execute(ROW, &[&"labels", &seller, &body]).await.expect("a row");
    }
    let relay = shop.relay("1s", &[]);
    let is_held_up = |status: &Value| status["waiting"] == 2 && status["first_held_up"][0]["reason"].is_string();
    let status =
        until_some("the full key holds up its own rows", async || Some(shop.status()).filter(is_held_up)).await;
    assert_eq!((&status["waiting"], &status["refused"]), (&2.into(), &0.into()), "{status}");
    assert!(status["first_held_up"][0]["reason"].as_str().is_some_and(|reason| reason.contains("big")), "{status}");

    let mut arrived = Vec::new();
    until_async("all rows have arrived", async || {
        arrived.extend(shop.drain("labels").await);
        arrived.len() == 5
    })
    .await;
    assert_eq!(by_aggregate(&arrived), [("big", vec!["1", "2", "3", "4"]), ("small", vec!["1"])].into());
    shop.all_is_published().await;
    relay.stop();
}

/// A shop whose queue `labels` takes one message of each seller.
async fn marketplace() -> Shop {
    let shop = Shop::open("1").await;
    let keyed = QueueConfig::default().key_by("header:seller").key_max_depth(1);
    shop.client.admin().create_queue("labels", keyed).await.expect("a queue");
    shop
}

/// Waits until a row of the aggregate `last` is published. Returns the aggregates of all published rows.
async fn published_up_to(shop: &Shop, last: &str) -> Vec<String> {
    let sql = "SELECT aggregate FROM ticketrail_outbox WHERE published_at IS NOT NULL ORDER BY id";
    until_some("the last row is published", async || {
        let all: Vec<String> = shop.look.query(sql, &[]).await.expect("rows").iter().map(|row| row.get(0)).collect();
        all.iter().any(|aggregate| aggregate == last).then_some(all)
    })
    .await
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_full_key_with_more_rows_than_a_pass_holds_up_only_their_aggregates() {
    let shop = marketplace().await;
    shop.change(
        r#"INSERT INTO ticketrail_outbox (queue, aggregate, body, headers)
           VALUES ('labels', 'a', '1', '{"seller": "big"}'), ('labels', 'b', '1', '{"seller": "big"}');
           INSERT INTO ticketrail_outbox (queue, body, headers)
           SELECT 'labels', repeat('x', 40000), '{"seller": "big"}' FROM generate_series(1, 2000);
           INSERT INTO ticketrail_outbox (queue, aggregate, body, headers)
           VALUES ('labels', 'b', '2', '{"seller": "other"}'), ('labels', 'c', '1', '{"seller": "small"}')"#,
    )
    .await;
    let relay = shop.relay("15s", &[]);
    assert_eq!(published_up_to(&shop, "c").await, ["a", "c"]);

    let mut arrived = Vec::new();
    until_async("the aggregates are complete", async || {
        arrived.extend(shop.drain("labels").await.into_iter().filter(|row| !row.aggregate.is_empty()));
        arrived.len() >= 4
    })
    .await;
    assert_eq!(by_aggregate(&arrived), [("a", vec!["1"]), ("b", vec!["1", "2"]), ("c", vec!["1"])].into());
    relay.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn sends_and_starts_of_an_sdk_pass_a_full_key() {
    let mut shop = marketplace().await;
    let step = Step::queue("print", "labels").key("input.seller");
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(step);
    shop.client.admin().put_saga_definition(order).await.expect("a definition");
    let transaction = shop.look.transaction().await.expect("a transaction");
    let outbox = shop.client.outbox(&transaction);
    for (group, seller) in [("a", "big"), ("b", "big"), ("c", "small")] {
        outbox.send("labels", NewMessage::new("").group(group).header("seller", seller)).await.expect("a row");
    }
    for (id, seller) in [("d", "huge"), ("e", "huge"), ("f", "other")] {
        let start = shop.client.saga("order").start_bytes(id, json!({ "seller": seller }).to_string());
        outbox.saga(start).await.expect("a row");
    }
    transaction.commit().await.expect("committed");
    let relay = shop.relay("15s", &[]);
    assert_eq!(published_up_to(&shop, "f").await, ["a", "c", "d", "f"]);
    relay.stop();
}
