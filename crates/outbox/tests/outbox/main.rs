//! `rail outbox run` between a real PostgreSQL and a real Ticketrail server: what arrives, whatever is killed.

mod hosting;
mod keys;
mod locks;
mod policies;
mod resend;
mod schema;
mod shop;
mod test_node;

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use ticketrail_client::{EventFilter, OnFull, QueueConfig};
use ticketrail_poll::{pass_async, until_async};
use ticketrail_postgres::Database;
use tokio::task::{LocalSet, spawn_local};

use crate::shop::{ROW, Shop, by_aggregate};

/// As short as the server allows.
const DEDUP_WINDOW: Duration = Duration::from_secs(1);

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_transaction_that_commits_late_is_not_left_out_and_one_that_is_rolled_back_is() {
    let shop = Shop::open("1").await;
    let relay = shop.relay("1s", &[]);
    let [mut late, mut undone] = [shop.database.connect().await, shop.database.connect().await];
    late.batch_execute("SET synchronous_commit = off").await.expect("set");
    let late = late.transaction().await.expect("a transaction");
    late.execute(ROW, &[&"orders", &"o-1", &"drawn first"]).await.expect("a row");
    let synchronous: String = late.query_one("SHOW synchronous_commit", &[]).await.expect("a setting").get(0);
    assert_eq!(synchronous, "on", "a row that PostgreSQL could still lose must not be sent");
    let undone = undone.transaction().await.expect("a transaction");
    undone.execute(ROW, &[&"orders", &"o-2", &"never was"]).await.expect("a row");
    shop.look.execute(ROW, &[&"orders", &"o-3", &"committed first"]).await.expect("a row");
    let published = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NOT NULL";
    until_async("the later row is published", async || shop.number(published).await == 1).await;

    // A second transaction about the order commits first, and its row stays in the table, so that only the ids give the order.
    let said = relay.stop();
    assert!(said.contains("outbox: works under epoch 1"), "{said}");
    let second = shop.database.connect().await;
    second.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.expect("a transaction");
    second.execute(ROW, &[&"orders", &"o-1", &"drawn last"]).await.expect("a row");
    second.batch_execute("COMMIT").await.expect("committed");
    undone.rollback().await.expect("rolled back");
    late.commit().await.expect("committed");
    let _relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    let arrived = shop.drain("orders").await;
    let expected = [("o-1", vec!["drawn last", "drawn first"]), ("o-3", vec!["committed first"])];
    assert_eq!(by_aggregate(&arrived), expected.into());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_is_sent_once_though_its_relay_died_before_the_mark_and_none_ran_until_the_dedup_window_was_over() {
    let shop = Shop::open("1").await;
    let settings = QueueConfig::default().dedup_window(DEDUP_WINDOW);
    shop.client.admin().create_queue("orders", settings).await.expect("a queue");
    let mut other = shop.database.connect().await;
    for number in ["1", "2", "3"] {
        shop.look.execute(ROW, &[&"orders", &"o-1", &number]).await.expect("a row");
    }
    // While another transaction has locked the rows, the relay cannot mark them.
    let lock = other.transaction().await.expect("a transaction");
    lock.execute("SELECT FROM ticketrail_outbox FOR UPDATE", &[]).await.expect("locked");
    let relay = shop.relay("1s", &[]);
    relay.says("row 1 is sent, but another transaction has locked it: it is marked later (3 such rows)").await;
    relay.kill();
    let connected = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'rail outbox'";
    until_async("its connections are over", async || shop.number(connected).await == 0).await;
    lock.rollback().await.expect("rolled back");
    let waiting = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NULL";
    assert_eq!(shop.number(waiting).await, 3);

    let mut arrived = shop.drain("orders").await;
    let first = arrived.first().expect("a message").event_id.clone();
    pass_async(DEDUP_WINDOW).await;
    until_async("the queue has forgotten the event id", async || {
        let sent = shop.client.queue("orders").send("after the window").dedup(&first).await.expect("sent");
        !sent.duplicate
    })
    .await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"4"]).await.expect("a row");
    let relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    relay.stop();
    let probe = shop.client.queue("orders").receive().await.expect("the test's own message").deliveries.remove(0);
    assert_eq!(&probe.message.body[..], b"after the window");
    probe.ack().await.expect("acked");
    arrived.extend(shop.drain("orders").await);
    assert_eq!(by_aggregate(&arrived), [("o-1", vec!["1", "2", "3", "4"])].into());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_that_postgres_takes_for_unsent_is_not_added_again() {
    let shop = Shop::open("1").await;
    let relay = shop.relay("1s", &[]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    // As after a return to an older state.
    shop.look.execute("UPDATE ticketrail_outbox SET published_at = NULL", &[]).await.expect("changed");
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
    shop.all_is_published().await;
    relay.stop();
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1", "2"])].into());
}

/// A service that places orders: four transactions each, of which every fifth is rolled back. It goes on when
/// PostgreSQL fails.
async fn place_orders(database: String, first: u32, orders: u32) {
    let mut client = None;
    for order in first..first + orders {
        let aggregate = format!("o-{order}");
        let mut step = 0;
        while step < 4 {
            let db = match client.take() {
                Some(db) => db,
                None => {
                    let opened = async || Database::open(&database).await.ok();
                    ticketrail_poll::until_some("PostgreSQL answers", opened).await
                }
            };
            let end = if (order + step) % 5 == 0 { "ROLLBACK" } else { "COMMIT" };
            let body = format!("{step:04} {end}");
            let done: Result<(), tokio_postgres::Error> = async {
                db.batch_execute("BEGIN").await?;
                db.execute(ROW, &[&"orders", &aggregate, &body]).await?;
                db.batch_execute(end).await
            }
            .await;
            if done.is_ok() {
                client = Some(db);
            }
            // Otherwise the outcome may be unknown, and the table says it in the end.
            step += 1;
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn whatever_is_killed_each_committed_row_arrives_once_and_in_order() {
    LocalSet::new().run_until(kill_one_after_the_other()).await;
}

async fn kill_one_after_the_other() {
    let mut shop = Shop::open("2").await;
    // Two machines.
    let mut relays = [shop.relay("1s", &[]), shop.relay("1s", &[])];
    let writers: Vec<_> = (0..4).map(|n| spawn_local(place_orders(shop.database.config(), n * 1_000, 300))).collect();
    let published = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NOT NULL";
    for round in 0..8 {
        let before = shop.number(published).await;
        let is_over = || writers.iter().all(|writer| writer.is_finished());
        let went_on = async || shop.number(published).await > before + 150 || is_over();
        until_async("the relays go on", went_on).await;
        match round % 4 {
            0 => relays.iter_mut().for_each(|relay| std::mem::replace(relay, shop.relay("1s", &[])).kill()),
            1 => std::mem::replace(&mut relays[round / 4], shop.relay("1s", &[])).kill(),
            2 => shop.restart_postgres().await,
            _ => shop.restart_ticketrail().await,
        }
    }
    for writer in writers {
        writer.await.expect("joined");
    }
    shop.all_is_published().await;
    relays.into_iter().for_each(|relay| drop(relay.stop()));

    let arrived = shop.drain("orders").await;
    let rows = shop.look.query("SELECT event_id::text, body FROM ticketrail_outbox", &[]).await.expect("rows");
    let committed: BTreeSet<(String, String)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
    assert!(
        committed.len() > 2_000 && committed.iter().all(|(_, body)| body.ends_with("COMMIT")),
        "{}",
        committed.len()
    );
    let messages: BTreeSet<_> = arrived.iter().map(|one| (one.event_id.clone(), one.body.clone())).collect();
    assert_eq!(messages, committed);
    assert_eq!(arrived.len(), committed.len(), "each of them once");
    for (aggregate, bodies) in by_aggregate(&arrived) {
        assert!(bodies.is_sorted(), "{aggregate}: {bodies:?}");
    }
    println!("{} rows arrived once, {} messages", committed.len(), arrived.len());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_second_relay_waits_and_goes_on_at_once_when_the_first_is_stopped() {
    let shop = Shop::open("1").await;
    let first = shop.relay("1h", &[]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    let second = shop.relay("1h", &[]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
    shop.all_is_published().await;
    assert!(first.stop().contains("works under epoch 1"));
    shop.look.execute(ROW, &[&"orders", &"o-1", &"3"]).await.expect("a row");
    shop.all_is_published().await;
    assert!(second.stop().contains("works under epoch 2"));
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1", "2", "3"])].into());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_stood_still_sends_nothing_that_another_one_has_sent() {
    let shop = Shop::open("1").await;
    let mut other = shop.database.connect().await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    let lock = other.transaction().await.expect("a transaction");
    lock.execute("SELECT FROM ticketrail_outbox FOR UPDATE", &[]).await.expect("locked");
    let first = shop.relay("1s", &[]);
    first.says("row 1 is sent, but another transaction has locked it").await;
    first.signal(Signal::SIGSTOP);
    let second = shop.relay("1s", &[]);
    second.says("row 1 is sent, but another transaction has locked it").await;
    for number in ["2", "3"] {
        shop.look.execute(ROW, &[&"orders", &"o-1", &number]).await.expect("a row");
    }
    first.signal(Signal::SIGCONT);
    lock.rollback().await.expect("rolled back");
    shop.all_is_published().await;
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1", "2", "3"])].into());
    first.stop();
    second.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn what_is_refused_holds_up_no_other_queue_and_is_not_overtaken() {
    let shop = Shop::open("1").await;
    let admin = shop.client.admin();
    let small = QueueConfig::default().max_depth(3);
    admin.create_queue("small", small).await.expect("a queue");
    for number in 0..10 {
        for queue in ["small", "large"] {
            let aggregate = format!("o-{}", number % 2);
            shop.look.execute(ROW, &[&queue, &aggregate, &number.to_string()]).await.expect("a row");
        }
    }
    let bad = "INSERT INTO ticketrail_outbox (queue, body, tags) \
               VALUES ('large', 'bad tag', jsonb_build_object('key', repeat('x', 300)))";
    shop.look.execute(bad, &[]).await.expect("a row");
    let event = "INSERT INTO ticketrail_outbox (topic, type, aggregate, body, tags) \
                 VALUES ('events', 'order.placed', 'o-1', jsonb_build_object('total', 12), '{\"region\": \"eu\"}')";
    shop.look.execute(event, &[]).await.expect("a row");
    let relay = shop.relay("1s", &[]);
    let waiting = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NULL AND error IS NULL";
    until_async("only the full queue and the missing topic wait", async || shop.number(waiting).await == 7 + 1).await;
    assert_eq!(shop.drain("large").await.len(), 10);
    let status = shop.status();
    assert_eq!((&status["waiting"], &status["refused"]), (&8.into(), &1.into()));
    let error = status["first_refused"][0]["error"].as_str().expect("an error");
    assert!(error.starts_with("tags") && error.contains("256"), "{error}");
    let reason = |to: &str| {
        let held_up = status["first_held_up"].as_array().expect("a list");
        held_up.iter().find(|row| row["to"] == to).expect(to)["reason"].as_str().expect("text").to_owned()
    };
    assert!(reason("queue small").contains("full"), "{status}");
    assert!(reason("topic events").contains("topic"), "{status}");

    // Each of them can be mended.
    admin.create_topic("events", None).await.expect("a topic");
    admin.create_queue("mail", QueueConfig::default()).await.expect("a queue");
    admin.subscribe("events", "mail", EventFilter::default(), OnFull::Grow).await.expect("subscribed");
    shop.look.execute("UPDATE ticketrail_outbox SET tags = '{}' WHERE error IS NOT NULL", &[]).await.expect("changed");
    shop.outbox(&["retry"]);
    let mut arrived = Vec::new();
    until_async("the small queue has had all", async || {
        arrived.extend(shop.drain("small").await);
        arrived.len() == 10
    })
    .await;
    let expected = [("o-0", vec!["0", "2", "4", "6", "8"]), ("o-1", vec!["1", "3", "5", "7", "9"])];
    assert_eq!(by_aggregate(&arrived), expected.into());
    shop.all_is_published().await;
    assert_eq!(shop.drain("large").await[0].body, "bad tag");
    let events = shop.drain("mail").await;
    assert_eq!((&*events[0].aggregate, &*events[0].body), ("o-1", r#"{"total": 12}"#));
    let said = relay.stop();
    assert!(
        said.contains("queue small takes no more rows") && said.contains("topic events takes no more rows"),
        "{said}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_million_old_rows_slow_nothing_down_and_are_purged() {
    let shop = Shop::open("1").await;
    // As a backup brings them back: rows first, and then the key and the trigger.
    let old = "ALTER TABLE ticketrail_outbox DISABLE TRIGGER USER, DROP CONSTRAINT ticketrail_outbox_pkey; \
               INSERT INTO ticketrail_outbox (id, shard, queue, body, created_at, published_at) \
               SELECT number, 0, 'orders', 'old', now() - interval '9 days', now() - interval '8 days' \
               FROM generate_series(1, 1000000) AS number; \
               SELECT setval('ticketrail_outbox_id', 1000000); \
               ALTER TABLE ticketrail_outbox ENABLE TRIGGER USER, ADD PRIMARY KEY (id); ANALYZE ticketrail_outbox";
    shop.look.batch_execute(old).await.expect("old rows");
    let new = "INSERT INTO ticketrail_outbox (queue, aggregate, body) \
               SELECT 'orders', 'o-' || number % 1000, repeat('x', 200) FROM generate_series(1, 20000) AS number";
    shop.look.batch_execute(new).await.expect("new rows");
    let reads = "SELECT seq_tup_read FROM pg_stat_user_tables WHERE relname = 'ticketrail_outbox'";
    let before = shop.number(reads).await;
    let begun = Instant::now();
    let relay = shop.relay("5m", &["--keep", "30d"]);
    shop.all_is_published().await;
    let took = begun.elapsed();
    relay.stop();
    println!("20,000 rows beside a million old ones: {:.0} rows a second", 20_000.0 / took.as_secs_f64());
    assert_eq!(shop.number(reads).await, before, "no statement has read the whole table");
    assert_eq!(shop.number("SELECT count(*) FROM ticketrail_outbox").await, 1_020_000);

    // The relay itself purges, too.
    let relay = shop.relay("1s", &["--keep", "8d"]);
    let left = "SELECT count(*) FROM (SELECT FROM ticketrail_outbox ORDER BY id LIMIT 20001) AS first";
    until_async("the first rows are deleted", async || {
        shop.number("SELECT min(id) FROM ticketrail_outbox").await > 10_000
    })
    .await;
    relay.stop();
    shop.outbox(&["purge", "--older-than", "7d"]);
    assert_eq!(shop.number(left).await, 20_000);
}

/// What a program gets from the address, as HTTP/1.0.
fn get(address: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: relay\r\n\r\n").expect("written");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    answer
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_lag_is_a_metric_and_grows_while_nothing_arrives() {
    let shop = Shop::open("1").await;
    assert!(shop.outbox(&["install"]).stderr.ends_with(b"already exists, with shards: 1\n"));
    let address = format!("127.0.0.1:{}", ticketrail_demo::ports::free().expect("a free port"));
    let relay = shop.relay("1s", &["--metrics", &address]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    let metrics = get(&address);
    for line in ["lag_seconds 0.0", "waiting_rows 0", "published_total 1", "shards 1"] {
        assert!(metrics.contains(&format!("\nticketrail_outbox_{line}\n")), "{line} in {metrics}");
    }
    // What `deploy/` asks for is there.
    let asked = concat!(
        include_str!("../../../../deploy/prometheus/rules.yaml"),
        include_str!("../../../../deploy/grafana/queues.json")
    );
    let words = asked.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
    let names: BTreeSet<&str> = words.filter(|word| word.starts_with("ticketrail_outbox_")).collect();
    assert!(
        names.len() >= 3 && names.iter().all(|name| metrics.contains(&format!("\n{name} "))),
        "{names:?}: {metrics}"
    );
    let missing =
        "INSERT INTO ticketrail_outbox (topic, body, created_at) VALUES ('none', 'x', now() - interval '1 hour')";
    shop.look.execute(missing, &[]).await.expect("a row");
    let metrics = get(&address);
    let lag = metrics.lines().find_map(|line| line.strip_prefix("ticketrail_outbox_lag_seconds ")).expect("a lag");
    assert!((3_600.0..3_700.0).contains(&lag.parse::<f64>().expect("a number")), "{lag}");
    relay.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_body_that_no_server_takes_holds_up_no_other_row() {
    let shop = Shop::open("1").await;
    let large = "INSERT INTO ticketrail_outbox (queue, body) VALUES ('orders', repeat('x', 16777217)); \
                 INSERT INTO ticketrail_outbox (queue, body, headers) \
                 VALUES ('orders', 'x', jsonb_build_object('key', repeat('x', 16777217)))";
    shop.change(large).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"after"]).await.expect("a row");
    let relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["after"])].into());
    relay
        .says("row 1 to queue orders is permanently refused: body: expected at most 16777216 bytes, but got 16777217")
        .await;
    relay.stop();
    let status = shop.status();
    assert_eq!(status["refused"], 2);
    let error = status["first_refused"][1]["error"].as_str().expect("an error");
    assert!(error.contains("at most 16777216 bytes"), "{error}");
    let (code, said) = shop.refused(&["retry", "999"]);
    assert_eq!(code, Some(4), "{said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_database_has_one_home_and_moves_only_on_purpose() {
    let shop = Shop::open("1").await;
    let relay = shop.relay("1s", &[]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    for other in [["--namespace", "staging"], ["--singleton", "other"]] {
        let (code, said) = shop.relay("1s", &other).ended().await;
        assert_eq!(code, Some(5), "{said}");
        assert!(said.contains("those of this database go to namespace default"), "{said}");
        assert!(said.contains("`rail outbox move`"), "{said}");
    }
    let (code, said) = shop.refused(&["move"]);
    assert_eq!(code, Some(5), "{said}");
    assert!(said.contains("process ") && said.contains("stop all of them first"), "{said}");
    relay.stop();
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
    shop.outbox(&["move"]);
    let relay = shop.relay("1s", &["--namespace", "staging"]);
    shop.all_is_published().await;
    relay.stop();
    assert_eq!(shop.status()["home"]["namespace"], "staging");
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1"])].into());
    let staged = shop.client.in_namespace("staging").queue("orders").receive().await.expect("a message").deliveries;
    assert_eq!(&staged[0].message.body[..], b"2");
}

/// How many rows the statements have read from the table and from its indexes.
const READS: &str = "SELECT seq_tup_read::bigint + (SELECT sum(idx_tup_read)::bigint FROM pg_stat_user_indexes \
                     WHERE relname = 'ticketrail_outbox') FROM pg_stat_user_tables WHERE relname = 'ticketrail_outbox'";

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_burst_after_the_statistics_were_made_is_sent_as_fast_as_any() {
    let shop = Shop::open("1").await;
    // PostgreSQL must not make new ones meanwhile.
    shop.change("ALTER TABLE ticketrail_outbox SET (autovacuum_enabled = off)").await;
    let write = async |rows: u32, published_at: &str| {
        let sql = format!(
            "INSERT INTO ticketrail_outbox (queue, aggregate, body, published_at) \
             SELECT 'orders', 'o-' || number % 1000, 'x', {published_at} FROM generate_series(1, {rows}) AS number"
        );
        shop.change(&sql).await;
    };
    // A relay that loses its lease reads the burst again, so the lease outlasts the pauses below.
    let relay = shop.relay("5m", &[]);
    // The statistics say that no row waits. Then there are many more rows than they say, or a few beside many old ones.
    for (old, burst) in [(5_000, 30_000), (100_000, 9_000)] {
        write(old, "now()").await;
        shop.change("ANALYZE ticketrail_outbox").await;
        let settled = async || {
            let reads = shop.number(READS).await;
            pass_async(Duration::from_millis(1_100)).await;
            (shop.number(READS).await == reads).then_some(reads)
        };
        relay.signal(Signal::SIGSTOP);
        let before = ticketrail_poll::until_some("the reads are counted", settled).await;
        write(burst, "NULL").await;
        relay.signal(Signal::SIGCONT);
        shop.all_is_published().await;
        relay.signal(Signal::SIGSTOP);
        let reads = ticketrail_poll::until_some("the reads are counted", settled).await - before;
        relay.signal(Signal::SIGCONT);
        println!("{burst} rows beside {old}: {reads} reads");
        assert!(reads < 20 * i64::from(burst), "{reads} reads for {burst} rows");
    }
    relay.stop();
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_locked_row_holds_up_no_other() {
    let shop = Shop::open("1").await;
    let mut other = shop.database.connect().await;
    for (aggregate, number) in [("o-1", "1"), ("o-2", "1"), ("o-1", "2")] {
        shop.look.execute(ROW, &[&"orders", &aggregate, &number]).await.expect("a row");
    }
    let lock = other.transaction().await.expect("a transaction");
    lock.execute("SELECT FROM ticketrail_outbox WHERE id = 1 FOR UPDATE", &[]).await.expect("locked");
    let relay = shop.relay("1s", &[]);
    let waiting = "SELECT count(*) FROM ticketrail_outbox WHERE published_at IS NULL";
    until_async("the others are marked", async || shop.number(waiting).await == 1).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"3"]).await.expect("a row");
    until_async("later rows, too", async || {
        shop.number(
            "SELECT max(id) FROM ticketrail_outbox \
        WHERE published_at IS NOT NULL",
        )
        .await
            == 4
    })
    .await;
    // The next relay knows it as well.
    relay.kill();
    let relay = shop.relay("1s", &[]);
    relay.says("row 1 is sent, but another transaction has locked it").await;
    lock.rollback().await.expect("rolled back");
    shop.all_is_published().await;
    relay.stop();
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1", "2", "3"]), ("o-2", vec!["1"])].into());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_number_of_shards_changes_in_order() {
    let shop = Shop::open("1").await;
    let relay = shop.relay("1s", &[]);
    relay.says("works under epoch 1").await;
    let (code, said) = shop.refused(&["install", "--shards", "4"]);
    assert_eq!(code, Some(5), "{said}");
    relay.stop();
    let write = async |number: &str| {
        for aggregate in 0..20 {
            shop.look.execute(ROW, &[&"orders", &format!("o-{aggregate}"), &number]).await.expect("a row");
        }
    };
    write("1").await;
    shop.outbox(&["install", "--shards", "4"]);
    write("2").await;
    let shards = "SELECT count(DISTINCT shard) FROM ticketrail_outbox";
    assert_eq!(shop.number(shards).await, 4);
    let apart = "SELECT count(*) FROM (SELECT FROM ticketrail_outbox \
                 GROUP BY aggregate HAVING count(DISTINCT shard) > 1) AS apart";
    assert_eq!(shop.number(apart).await, 0, "an aggregate has one shard");
    let relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    relay.stop();
    let arrived = shop.drain("orders").await;
    assert!(by_aggregate(&arrived).values().all(|bodies| *bodies == ["1", "2"]), "{arrived:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_says_what_is_wrong_with_the_database() {
    let shop = Shop::open("1").await;
    let role = format!("{} options='-c role=relay'", shop.database.config());
    let refused = |verb: &str| shop.refused(&[verb, "--database-url", &role]);
    shop.change("CREATE ROLE relay; GRANT SELECT ON ticketrail_outbox TO relay").await;
    let (code, said) = refused("run");
    assert_eq!(code, Some(7), "{said}");
    assert!(said.contains("GRANT UPDATE ON ticketrail_outbox TO relay"), "{said}");
    // Only the purge needs the right to delete rows.
    shop.change(
        "GRANT UPDATE ON ticketrail_outbox TO relay; GRANT SELECT, INSERT, UPDATE ON ticketrail_outbox_home TO relay",
    )
    .await;
    let relay = shop.relay("1s", &["--database-url", &role]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    relay.says("old rows stay in the table").await;

    // As on a replica: it must not send what it cannot mark.
    relay.stop();
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
    let replica = format!("{} options='-c default_transaction_read_only=on'", shop.database.config());
    let relay = shop.relay("1s", &["--database-url", &replica]);
    relay.says("name the primary").await;
    relay.stop();
    assert_eq!(shop.drain("orders").await.len(), 1);

    // Once it has worked, it waits for what is missing.
    let relay = shop.relay("1s", &["--database-url", &role]);
    shop.all_is_published().await;
    shop.change("ALTER TABLE ticketrail_outbox RENAME TO elsewhere").await;
    relay.says("the database has none").await;
    let (code, said) = refused("status");
    assert_eq!(code, Some(4), "{said}");
    shop.change("ALTER TABLE elsewhere RENAME TO ticketrail_outbox").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"3"]).await.expect("a row");
    shop.all_is_published().await;
    shop.change("ALTER TABLE ticketrail_outbox RENAME COLUMN headers TO heads").await;
    relay.says("lacks the column headers").await;
    let (code, said) = shop.refused(&["status"]);
    assert_eq!(code, Some(5), "{said}");
    assert!(said.contains("lacks the column headers"), "{said}");
    relay.stop();

    shop.change("DROP TABLE ticketrail_outbox; CREATE TABLE ticketrail_outbox (payload text)").await;
    for verb in ["install", "status", "run"] {
        let (code, said) = shop.refused(&[verb]);
        assert_eq!(code, Some(5), "{verb}: {said}");
        assert!(said.contains("none of its columns") && said.contains("rename it"), "{said}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_says_what_it_waits_for() {
    let mut shop = Shop::open("1").await;
    let first = shop.relay("1s", &[]);
    first.says("works under epoch 1").await;
    shop.change("CREATE DATABASE second").await;
    let second = shop.database.config().replace("dbname=postgres", "dbname=second");
    shop.outbox(&["install", "--database-url", &second]);
    let other = shop.relay("1s", &["--database-url", &second]);
    other.says("works under epoch 1; if that is the relay of another database").await;
    let lost = shop.relay("1s", &["--address", "127.0.0.1:1"]);
    lost.says("waiting for Ticketrail").await;
    shop.stop_ticketrail();
    first.says("waiting for Ticketrail").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_purge_finds_old_rows_behind_younger_ones() {
    let shop = Shop::open("1").await;
    shop.change(
        "INSERT INTO ticketrail_outbox (queue, body) SELECT 'orders', 'x' FROM generate_series(1, 30000); \
         UPDATE ticketrail_outbox SET published_at = now() - CASE WHEN id > 25000 THEN interval '8 days' ELSE '0' END",
    )
    .await;
    shop.outbox(&["purge", "--older-than", "7d"]);
    assert_eq!(shop.number("SELECT count(*) FROM ticketrail_outbox").await, 25_000);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_database_may_ask_for_tls() {
    let mut shop = Shop::open("1").await;
    let (port, certificate) = shop.database.with_tls().await;
    let url = format!("postgres://postgres@localhost:{port}/postgres");
    let status = |variables: &[(&str, &str)]| {
        let mut command = shop.command(&["status", "--database-url", &url]);
        let output = command.env("HOME", shop.database.folder()).envs(variables.iter().copied()).output().expect("ran");
        (output.status.code(), String::from_utf8(output.stderr).expect("text"))
    };
    assert_eq!(status(&[]), (Some(0), String::new()));
    let (code, said) = status(&[("PGSSLMODE", "disable")]);
    assert!(code == Some(6) && said.contains("sslmode=require"), "{said}");
    let (code, said) = status(&[("PGSSLMODE", "verify-full")]);
    assert!(code == Some(2) && said.contains("PGSSLROOTCERT"), "{said}");
    let (code, said) = status(&[("PGSSLROOTCERT", "system")]);
    assert!(code == Some(6) && said.contains("not from an authority"), "{said}");
    let certificate = certificate.to_str().expect("text");
    let (code, said) = status(&[("PGSSLMODE", "require"), ("SSL_CERT_FILE", certificate)]);
    assert!(code == Some(0) && said.starts_with("warning: sslmode=require accepts any certificate"), "{said}");
    assert_eq!(status(&[("PGSSLROOTCERT", "system"), ("SSL_CERT_FILE", certificate)]), (Some(0), String::new()));
}
