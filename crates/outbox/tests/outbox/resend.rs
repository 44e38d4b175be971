//! `rail outbox move --resend-since`, after a restore has lost the newest rows.

use std::time::Duration;

use serde_json::{Value, json};
use ticketrail_client::saga::{Definition, Events, Phase, Step};
use ticketrail_client::{EventFilter, OnFull};
use ticketrail_poll::until_async;

use crate::shop::{ROW, Shop, by_aggregate};

const PUBLISHED: &str = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NOT NULL";

/// PostgreSQL's time, moved by an interval.
async fn time(shop: &Shop, by: &str) -> String {
    let sql = format!("SELECT to_json(clock_timestamp() + interval '{by}') #>> '{{}}'");
    shop.look.query_one(&sql, &[]).await.expect("a time").get(0)
}

/// Returns the exit code, the result, and what it said.
fn resend(shop: &Shop, since: &str) -> (Option<i32>, Value, String) {
    let output = shop.command(&["move", "--resend-since", since, "-o", "json"]).output().expect("ran");
    let said = String::from_utf8(output.stderr).expect("text");
    (output.status.code(), serde_json::from_slice(&output.stdout).expect(&said), said)
}

/// Writes one row for each of eight orders.
async fn write(shop: &Shop, body: &str) {
    for order in 0..8 {
        shop.look.execute(ROW, &[&"orders", &format!("o-{order}"), &body]).await.expect("a row");
    }
}

async fn relay_all(shop: &Shop) {
    let relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    relay.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_restored_cluster_gets_each_lost_row_once_and_in_order() {
    let mut shop = Shop::open("1").await;
    let order = Definition::new("order").deadline(Duration::from_secs(3_600)).step(Step::signal("paid"));
    shop.client.admin().put_saga_definition(order).await.expect("stored");
    shop.client.admin().subscribe("news", "readers", EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    let event = "INSERT INTO ticketrail_outbox (topic, aggregate, body) VALUES ('news', 'n', $1)";
    let (mut connection, sagas) = (shop.database.connect().await, shop.client.saga("order"));

    write(&shop, "old").await;
    relay_all(&shop).await;
    let since = time(&shop, "0").await;
    // In two turns, so that the singleton's note does not name them all.
    write(&shop, "kept").await;
    shop.look.execute(event, &[&"kept"]).await.expect("a row");
    let transaction = connection.transaction().await.expect("begun");
    for id in ["paid", "unpaid"] {
        shop.client.outbox(&transaction).saga(sagas.start(id, "mug")).await.expect("a row");
    }
    shop.client.outbox(&transaction).saga(sagas.complete("paid", "paid")).await.expect("a row");
    transaction.commit().await.expect("committed");
    relay_all(&shop).await;
    write(&shop, "in the note").await;
    relay_all(&shop).await;
    shop.back_up();

    write(&shop, "lost").await;
    shop.look.execute(event, &[&"lost"]).await.expect("a row");
    let transaction = connection.transaction().await.expect("begun");
    shop.client.outbox(&transaction).saga(sagas.start("lost", "mug")).await.expect("a row");
    for id in ["unpaid", "lost"] {
        shop.client.outbox(&transaction).saga(sagas.complete(id, "paid")).await.expect("a row");
    }
    transaction.commit().await.expect("committed");
    relay_all(&shop).await;
    let lost = shop.status()["home"]["cluster"].as_str().expect("an id").to_owned();
    shop.restore().await;
    write(&shop, "new").await;
    // The published rows still have the shard of before.
    shop.outbox(&["install", "--shards", "2"]);

    let (code, result, said) = resend(&shop, &since);
    assert_eq!((code, &result["resent"], &result["may_be_purged"]), (Some(0), &json!(32), &json!(false)), "{said}");
    assert_eq!(result["went_to"]["cluster"], lost);
    let split = "SELECT count(*) FROM (SELECT FROM ticketrail_outbox WHERE published_at IS NULL \
                 GROUP BY aggregate HAVING count(DISTINCT shard) > 1) AS split";
    assert_eq!(shop.number(split).await, 0, "two relays would share the rows of an aggregate");
    let (code, result, said) = resend(&shop, &since);
    assert_eq!((code, &result["resent"]), (Some(0), &json!(0)), "a second run finds it done: {said}");
    // Back to the singleton that has the note.
    shop.outbox(&["install", "--shards", "1"]);
    relay_all(&shop).await;

    let (code, said) = shop.refused(&["move", "--resend-since", &since, "--cluster-id", &lost]);
    assert!(code == Some(2) && said.contains("nothing was changed"), "{said}");
    assert_eq!(resend(&shop, &since).1["resent"], 40, "without the id, the cluster must drop them all");
    relay_all(&shop).await;

    let arrived = shop.drain("orders").await;
    let orders = by_aggregate(&arrived);
    assert!(orders.len() == 8 && orders.values().all(|rows| rows == &["old", "kept", "in the note", "lost", "new"]));
    assert_eq!(by_aggregate(&shop.drain("readers").await), [("n", vec!["kept", "lost"])].into());
    for id in ["paid", "unpaid", "lost"] {
        assert_eq!(shop.client.saga("order").get(id).await.expect("a saga").phase, Phase::Completed, "{id}");
    }
    assert_eq!(shop.status()["refused"], 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_resend_changes_all_rows_or_none_and_says_what_it_cannot_bring_back() {
    let shop = Shop::open("1").await;
    // More than one statement takes, and many with the same time.
    shop.change(
        "INSERT INTO ticketrail_outbox (queue, body, published_at) \
         SELECT 'orders', 'soup', now() - interval '2 hours' + n / 7000 * interval '1 s' FROM generate_series(1, 12000) AS n; \
         INSERT INTO ticketrail_outbox (queue, body, error) VALUES ('orders', 'tea', 'too late')",
    )
    .await;
    let since = time(&shop, "-3 hours").await;
    for (wrong, cause) in [("2026-12-24 18:00", "zone"), (&time(&shop, "1 hour").await, "ahead of PostgreSQL's clock")]
    {
        let (code, said) = shop.refused(&["move", "--resend-since", wrong]);
        assert!(code == Some(2) && said.contains(cause), "{said}");
    }

    // It is killed while it waits for a row of its second statement.
    let mut connection = shop.database.connect().await;
    let lock = connection.transaction().await.expect("begun");
    let newest = "SELECT FROM ticketrail_outbox WHERE id = 12000 FOR UPDATE";
    lock.execute(newest, &[]).await.expect("locked");
    let killed = shop.start(&mut shop.command(&["move", "--resend-since", &since]));
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    until_async("it waits for the row", async || shop.number(waiting).await == 1).await;
    killed.kill();
    lock.rollback().await.expect("rolled back");
    let running = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'rail outbox'";
    until_async("its connection ends", async || shop.number(running).await == 0).await;
    assert_eq!(shop.number(PUBLISHED).await, 12_000);

    let (code, result, said) = resend(&shop, &since);
    assert_eq!((code, &result["resent"], &result["refused"]), (Some(0), &json!(12_000), &json!(1)), "{said}");
    assert!(said.contains("can arrive twice") && said.contains("`rail outbox retry`"), "{said}");
    assert!(!said.contains("PURGED"), "no row was ever deleted: {said}");
    assert_eq!(shop.number(PUBLISHED).await, 0);

    shop.change(
        "UPDATE ticketrail_outbox SET published_at = now() - interval '2 hours' WHERE id = 1; \
         UPDATE ticketrail_outbox SET published_at = now() WHERE id = 2",
    )
    .await;
    shop.outbox(&["purge", "--older-than", "1h"]);
    let (code, result, said) = resend(&shop, &since);
    assert_eq!((code, &result["resent"], &result["may_be_purged"]), (Some(3), &json!(1), &json!(true)), "{said}");
    assert!(said.contains("MAY HAVE BEEN PURGED"), "{said}");

    let relay = shop.relay("1s", &["--rate", "5"]);
    until_async("the relay works", async || shop.number(PUBLISHED).await > 0).await;
    let (code, said) = shop.refused(&["move", "--resend-since", &since]);
    assert!(code == Some(5) && said.contains("stop all of them first"), "{said}");
    relay.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_saga_that_a_lost_row_starts_is_marked() {
    let mut shop = Shop::open("1").await;
    let order = Definition::new("order").deadline(Duration::from_secs(3_600)).step(Step::signal("paid"));
    shop.client.admin().put_saga_definition(order.events(Events::new("placed").start("Placed"))).await.expect("stored");
    shop.client.admin().subscribe("news", "placed", EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    let start = async |shop: &Shop, id: &str| {
        let mut connection = shop.database.connect().await;
        let transaction = connection.transaction().await.expect("begun");
        shop.client.outbox(&transaction).saga(shop.client.saga("order").start(id, "mug")).await.expect("a row");
        let event = "INSERT INTO ticketrail_outbox (topic, type, aggregate, body) VALUES ('news', 'Placed', $1, 'mug')";
        transaction.execute(event, &[&format!("{id}-event")]).await.expect("a row");
        transaction.commit().await.expect("committed");
    };
    let since = time(&shop, "0").await;
    shop.back_up();
    start(&shop, "published").await;
    relay_all(&shop).await;
    // The relay may have sent these just before it died. They come after more rows than one statement takes.
    shop.change("INSERT INTO ticketrail_outbox (queue, body) SELECT 'bulk', 'x' FROM generate_series(1, 10000)").await;
    start(&shop, "waiting").await;
    shop.restore().await;
    assert_eq!(resend(&shop, &since).1["resent"], 2);
    shop.change("DELETE FROM ticketrail_outbox WHERE queue = 'bulk' AND headers ? 'ticketrail-resent'").await;
    assert_eq!(shop.number("SELECT count(*) FROM ticketrail_outbox").await, 4);
    let dated = "SELECT count(*) FROM ticketrail_outbox \
                 WHERE abs((headers ->> 'ticketrail-first-sent')::bigint - extract(epoch FROM created_at) * 1000) <= 1";
    assert_eq!(shop.number(dated).await, 4);
    start(&shop, "new").await;
    relay_all(&shop).await;

    let sagas = shop.client.saga("order");
    for (id, phase) in [("published", Phase::Running), ("waiting", Phase::Running), ("new", Phase::Compensated)] {
        for id in [id.to_owned(), format!("{id}-event")] {
            until_async("the saga starts", async || sagas.get(&id).await.is_ok()).await;
            assert_eq!(sagas.cancel(&id, "too late").await.expect("a cancel").phase, phase, "{id}");
        }
    }
}
