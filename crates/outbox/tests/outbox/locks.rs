//! The locks that a transaction takes at its commit: they order its rows, and make no transaction fail.

use ticketrail_outbox::Locks;
use ticketrail_poll::until_async;
use ticketrail_postgres::Database;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::schema::RELEASED;

const WAITING: &str = "SELECT count(*) FROM pg_locks WHERE NOT granted";

/// A database with an outbox, an order, and lines that are checked at the commit, as all of Django's foreign keys are.
async fn open() -> (Database, [Client; 3]) {
    let database = Database::start().await;
    let clients = [database.connect().await, database.connect().await, database.connect().await];
    run(&clients[0], ticketrail_client::outbox::SCHEMA).await;
    let tables = "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1); \
                  CREATE TABLE lines (of_order int REFERENCES orders DEFERRABLE INITIALLY DEFERRED)";
    run(&clients[0], tables).await;
    (database, clients)
}

async fn run(client: &Client, sql: &str) {
    client.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

async fn count(client: &Client, sql: &str) -> i64 {
    client.query_one(sql, &[]).await.expect("a number").get(0)
}

/// `aggregate` is SQL.
fn send(aggregate: &str, body: &str) -> String {
    format!("INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('orders', {aggregate}, '{body}');")
}

async fn bodies(client: &Client) -> String {
    let sql = "SELECT string_agg(body, ' ' ORDER BY id) FROM ticketrail_outbox";
    client.query_one(sql, &[]).await.expect("bodies").get(0)
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_follow_the_commits_and_keep_their_order_within_a_transaction() {
    let (_database, [first, second, look]) = open().await;
    run(&first, &["BEGIN;", &send("'a'", "1"), &send("NULL", "2")].concat()).await;
    run(&second, &["BEGIN;", &send("'b'", "x")].concat()).await;
    run(&first, &["SAVEPOINT s;", &send("'c'", "never"), "ROLLBACK TO s;", &send("'b'", "3")].concat()).await;
    // As Django's tests and some imports do. It must not take the locks early.
    run(&first, "SET CONSTRAINTS ALL IMMEDIATE; UPDATE ticketrail_outbox SET type = 'changed'").await;
    run(&second, &[&send("'a'", "y"), "COMMIT"].concat()).await;
    run(&first, "COMMIT").await;
    assert_eq!(bodies(&look).await, "x y 1 2 3");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_keeps_its_id_unless_it_is_overtaken_in_its_aggregate() {
    let (_database, [first, second, look]) = open().await;
    run(&first, &["BEGIN;", &send("'a'", "1")].concat()).await;
    run(&second, &[send("'b'", "2"), send("NULL", "3")].concat()).await;
    run(&first, &[&send("'b'", "4"), &send("NULL", "5"), "COMMIT"].concat()).await;
    assert_eq!(count(&look, "SELECT count(*) FROM ticketrail_outbox WHERE body = id::text").await, 5);
    for level in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"] {
        run(&look, "DELETE FROM ticketrail_outbox").await;
        run(&first, &format!("BEGIN ISOLATION LEVEL {level}; {}", send("'a'", "late"))).await;
        run(&second, &send("'a'", "early")).await;
        run(&first, "COMMIT").await;
        assert_eq!(bodies(&look).await, "early late", "{level}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn nested_inserts_and_a_second_outbox_keep_the_order() {
    let (_database, [first, second, look]) = open().await;
    let schema = ticketrail_client::outbox::SCHEMA;
    run(&look, &format!("CREATE SCHEMA billing; SET search_path = billing; {schema} RESET search_path")).await;
    let billed = |body| send("'a'", body).replace("INTO ", "INTO billing.");
    run(&look, &format!("CREATE FUNCTION ship() RETURNS void LANGUAGE sql AS $$ {} $$", send("'a'", "shipped"))).await;
    let paid = send("'a'", "paid").replace(';', " RETURNING id");
    for level in ["READ COMMITTED", "REPEATABLE READ"] {
        run(&look, "DELETE FROM ticketrail_outbox; DELETE FROM billing.ticketrail_outbox").await;
        run(&first, &format!("BEGIN ISOLATION LEVEL {level}; WITH row AS ({paid}) SELECT ship() FROM row")).await;
        run(&first, &billed("late")).await;
        run(&second, &[send("'a'", "created"), billed("early")].concat()).await;
        run(&first, "COMMIT").await;
        assert_eq!(bodies(&look).await, "created paid shipped", "{level}");
        run(&look, "SET search_path = billing").await;
        assert_eq!(bodies(&look).await, "early late", "{level}");
        run(&look, "RESET search_path").await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_commit_waits_only_for_one_of_the_same_aggregate() {
    let (_database, [first, second, look]) = open().await;
    // A cursor `WITH HOLD` runs its query after all deferred triggers, so the first commit stops there.
    run(&look, "SELECT pg_advisory_lock(7)").await;
    run(&second, &["BEGIN;", &send("'a'", "second")].concat()).await;
    let stop = "DECLARE stop CURSOR WITH HOLD FOR SELECT pg_advisory_xact_lock(7)";
    run(&first, &["BEGIN;", &send("'a'", "first"), stop].concat()).await;
    let waiting = |number| {
        until_async("a commit waits", {
            let look = &look;
            async move || count(look, WAITING).await == number
        })
    };
    let then = async {
        waiting(1).await;
        let others = "INSERT INTO ticketrail_outbox (queue, aggregate, body) SELECT 'mail', n, '' FROM generate_series(1, 1000) n";
        run(&look, &format!("SET lock_timeout = '1s'; {others}")).await;
        run(&look, "DELETE FROM ticketrail_outbox").await;
        tokio::join!(run(&second, "COMMIT"), async {
            waiting(2).await;
            run(&look, "SELECT pg_advisory_unlock(7)").await;
        });
    };
    tokio::join!(run(&first, "COMMIT"), then);
    assert_eq!(bodies(&look).await, "first second");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_deferred_check_that_waits_for_another_writer_is_no_deadlock() {
    let (_database, [first, second, look]) = open().await;
    run(&second, "BEGIN; SELECT FROM orders FOR UPDATE").await;
    run(&first, &["BEGIN;", &send("'a'", "line"), "INSERT INTO lines VALUES (1)"].concat()).await;
    tokio::join!(run(&first, "COMMIT"), async {
        until_async("the check waits", async || count(&look, WAITING).await == 1).await;
        run(&second, &[&send("'a'", "order"), "COMMIT"].concat()).await;
    });
    assert_eq!(bodies(&look).await, "order line");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn serializable_writers_do_not_conflict_through_the_outbox() {
    let (_database, clients) = open().await;
    for round in 0..8 {
        for client in &clients {
            run(client, &["BEGIN ISOLATION LEVEL SERIALIZABLE;", &send("'a'", &round.to_string())].concat()).await;
        }
        let [first, second, third] = clients.each_ref().map(|client| run(client, "COMMIT"));
        tokio::join!(first, second, third);
    }
    assert_eq!(count(&clients[0], "SELECT count(*) FROM ticketrail_outbox").await, 24);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn two_transactions_may_write_more_aggregates_than_postgres_has_locks() {
    let (_database, [first, second, look]) = open().await;
    let all = |series: &str| {
        format!(
            "BEGIN; INSERT INTO ticketrail_outbox (queue, aggregate, body) SELECT 'mail', n, '' FROM generate_series({series}) n"
        )
    };
    run(&first, &all("1, 20000")).await;
    run(&second, &all("1000, 1, -1")).await;
    tokio::join!(run(&first, "COMMIT"), run(&second, "COMMIT"));
    let disorder = "SELECT count(*) FROM (SELECT abs(aggregate::int - lag(aggregate::int) OVER (ORDER BY id)) AS step \
                    FROM ticketrail_outbox) AS steps WHERE step > 1";
    assert!(count(&look, disorder).await <= 1, "only where one transaction follows the other");
    let accounted = "SELECT pg_sequence_last_value('ticketrail_outbox_id') \
                     - pg_sequence_last_value('ticketrail_outbox_renumbered')";
    assert_eq!(
        [count(&look, "SELECT count(*) FROM ticketrail_outbox").await, count(&look, accounted).await],
        [21_000; 2]
    );
}

/// Whether a second writer of an aggregate waits for an open transaction.
async fn is_locked_at_call(first: &Client, second: &Client) -> bool {
    run(first, &["BEGIN;", &send("'a'", "first")].concat()).await;
    let result = second.batch_execute(&["SET lock_timeout = 50;", &send("'a'", "second")].concat()).await;
    run(first, "COMMIT").await;
    result.inspect_err(|error| assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE), "{error:?}")).is_err()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_upgraded_outbox_locks_at_the_call_until_its_owner_changes_that() {
    let (_database, [first, second, look]) = open().await;
    assert!(!is_locked_at_call(&first, &second).await);
    run(&look, &["DROP SCHEMA public CASCADE; CREATE SCHEMA public;", RELEASED].concat()).await;
    for _ in 0..2 {
        run(&look, ticketrail_client::outbox::SCHEMA).await;
        assert!(is_locked_at_call(&first, &second).await);
    }
    // As with 0.3.0, a row keeps its id, and no check is left for the commit.
    let own = format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {}", send("'a'", "kept"));
    run(&first, &own).await;
    let id = "SELECT id FROM ticketrail_outbox WHERE body = 'kept'";
    let before = count(&first, id).await;
    run(&second, &send("'b'", "other")).await;
    run(&first, "COMMIT").await;
    assert_eq!(count(&look, id).await, before);
    run(&first, &[&own, "TRUNCATE ticketrail_outbox; COMMIT"].concat()).await;

    for (locks, is_at_call) in [(Locks::AtCommit, false), (Locks::AtCall, true), (Locks::AtCommit, false)] {
        run(&look, &locks.add_to(ticketrail_client::outbox::SCHEMA)).await;
        run(&look, &["DROP INDEX ticketrail_outbox_waiting;", ticketrail_client::outbox::SCHEMA].concat()).await;
        assert_eq!(is_locked_at_call(&first, &second).await, is_at_call, "{locks:?}");
    }
    assert_eq!(bodies(&look).await, "second first first second first");

    // As a restore of an old dump does, which leaves the parts that it does not know.
    let known = "DROP TABLE ticketrail_outbox, ticketrail_outbox_home; DROP SEQUENCE ticketrail_outbox_id; \
                 DROP FUNCTION ticketrail_outbox_insert, ticketrail_outbox_shards;";
    run(&look, &[known, RELEASED, ticketrail_client::outbox::SCHEMA].concat()).await;
    let writer = "CREATE ROLE app; GRANT USAGE ON SCHEMA public TO app; GRANT INSERT ON ticketrail_outbox TO app; \
                  REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC; SET ROLE app";
    run(&first, writer).await;
    assert!(is_locked_at_call(&first, &second).await);
}
