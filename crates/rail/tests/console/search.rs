//! Sagas that are found by the `search` of their definition.

use std::time::Duration;

use axum::http::StatusCode;
use serde_json::json;
use ticketrail_client::saga::{Definition, Step};

use crate::sagas::says;
use crate::site::Site;

async fn shop() -> Site {
    let site = Site::open().await;
    let order = Definition::new("order").deadline(Duration::from_secs(900)).step(Step::signal("pay"));
    let order = order.search("input.customer").search("input.gift").search("steps.pay.output.id");
    site.client.admin().put_saga_definition(order).await.expect("stored");
    site
}

#[tokio::test]
async fn a_saga_shows_the_keys_from_its_payloads_and_why_one_is_missing() {
    let site = shop().await;
    let orders = site.client.saga("order");
    orders.start("o-1", &json!({ "customer": "<b>ann", "gift": true })).await.expect("started");
    assert_eq!(site.get("/search?q=p-77").await.0, StatusCode::OK);
    orders.complete("o-1", "pay").output(r#"{"id": "p-77"}"#).await.expect("paid");
    assert_eq!(site.get("/search?q=p-77").await.0, StatusCode::SEE_OTHER, "the only saga opens");
    let (_, page) = site.get("/saga?definition=order&id=o-1").await;
    says(&page, &["/search?q=%3Cb%3Eann", "/search?q=p-77", "<code>input.gift</code>: it is a boolean"]);
    says(&site.get("/sagas?definition=order").await.1, &["<code>input.customer</code>, <code>input.gift</code>"]);
}

#[tokio::test]
async fn spaces_count_if_a_key_has_them_and_are_dropped_otherwise() {
    let site = shop().await;
    for (place, customer) in ["ann", "ann", " ann", " ann", " ", " "].into_iter().enumerate() {
        site.client.saga("order").start(format!("o-{place}"), &json!({ "customer": customer })).await.expect("started");
    }
    let found = async |text: &str| {
        let (_, page) = site.get(&format!("/search?q={text}")).await;
        (0..6).filter(|place| page.contains(&format!("id=o-{place}"))).collect::<Vec<_>>()
    };
    assert_eq!(found("ann").await, [0, 1]);
    assert_eq!(found("+ann").await, [2, 3]);
    assert_eq!(found("+").await, [4, 5]);
    assert_eq!(found("ann%09").await, [0, 1]);
    assert_eq!(found(&format!("ann{}", "+".repeat(300))).await, [0, 1]);
    assert_eq!(found("Ann").await, [0; 0]);
    assert_eq!(site.get("/search?q=++").await.0, StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn a_customer_with_many_orders_has_a_link_to_all_of_them() {
    let site = shop().await;
    let start = async |number: u32| {
        site.client.saga("order").start(format!("o-{number}"), &json!({ "customer": "ann" })).await.expect("started");
    };
    futures::future::join_all((0..120).map(start)).await;
    start(120).await;
    says(&site.get("/search?q=ann").await.1, &["/sagas?key=ann"]);
    says(&site.get("/sagas?key=ann").await.1, &["id=o-120"]);
}
