//! The attributes of a user's transaction are honoured, or the call is refused.

use std::time::Duration;

use ticketrail_client::saga::{PostgresInbox, Transaction};
use ticketrail_client::{Client, Task, TaskError, outbox};
use ticketrail_poll::{until, until_async};
use ticketrail_postgres::Database;
use tokio_postgres::IsolationLevel;

use crate::server::Server;
use crate::working::shutdown;

async fn installed() -> (Database, tokio_postgres::Client) {
    let database = Database::start().await;
    let mut db = database.connect().await;
    outbox::install(&mut db).await.expect("tables");
    (database, db)
}

/// The first verdict on a message whose handler runs `sql` in the transaction of its marker, and its output: the isolation level.
async fn handled(inbox: PostgresInbox, sql: &'static str) -> (String, String) {
    let server = Server::start(Duration::from_secs(30)).await;
    server.fill(["1".to_owned()]);
    let handler = move |_: u8, _: Task, db: Transaction| async move {
        db.batch_execute(sql).await?;
        Ok::<String, TaskError>(db.query_one("SHOW transaction_isolation", &[]).await?.get(0))
    };
    let (stop, stopped) = shutdown();
    let working = tokio::spawn(server.client().queue("orders").worker().run_in_transaction(inbox, handler, stopped));
    until("a verdict", || !server.verdicts().is_empty()).await;
    stop.send(()).expect("a worker");
    working.await.expect("joined").expect("worked");
    let output = server.lock().messages.values().next().expect("the message").output.clone();
    (server.verdicts().remove(0), String::from_utf8_lossy(&output).into_owned())
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_handler_has_the_level_and_the_timeout_that_were_chosen() {
    let (database, db) = installed().await;
    let options = "options='-c default_transaction_isolation=serializable -c statement_timeout=1s'";
    let inbox = || PostgresInbox::connect(&format!("{} {options}", database.config())).expect("an inbox");
    let always_conflicts = "DO 'BEGIN RAISE serialization_failure; END'";
    for (inbox, sql, verdict, level) in [
        (inbox(), "", "ack", "serializable"),
        (inbox().isolation(IsolationLevel::RepeatableRead), "", "ack", "repeatable read"),
        (inbox().isolation(IsolationLevel::ReadCommitted), "", "ack", "read committed"),
        (inbox(), "SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "retry 25001", ""),
        (inbox(), "SELECT pg_sleep(30)", "retry 57014", ""),
        (inbox(), "LOCK TABLE ticketrail_outbox", "ack", "serializable"),
        (inbox(), always_conflicts, "retry 40001", ""),
    ] {
        assert_eq!(handled(inbox, sql).await, (verdict.to_owned(), level.to_owned()), "{sql}");
        db.batch_execute("DELETE FROM ticketrail_inbox").await.expect("deleted");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_lock_that_comes_after_the_snapshot_is_refused_but_not_those_of_ddl() {
    let (database, db) = installed().await;
    let tables = "CREATE TABLE seats (id int PRIMARY KEY); CREATE TABLE events (day int) PARTITION BY LIST (day)";
    db.batch_execute(tables).await.expect("tables");
    let inbox = PostgresInbox::connect(&database.config()).expect("an inbox").isolation(IsolationLevel::RepeatableRead);
    for (sql, verdict) in [
        ("LOCK TABLE seats", "retry 25001"),
        ("LOCK TABLE seats; CREATE TABLE export ()", "retry 25001"),
        ("TRUNCATE seats", "ack"),
        ("CREATE INDEX ON seats (id)", "ack"),
        ("CREATE TABLE tickets (seat int REFERENCES seats)", "ack"),
        ("CREATE TABLE monday PARTITION OF events FOR VALUES IN (1)", "ack"),
        ("TRUNCATE events", "ack"),
        ("DROP TABLE monday", "ack"),
    ] {
        assert_eq!(handled(inbox.clone(), sql).await.0, verdict, "{sql}");
        db.batch_execute("DELETE FROM ticketrail_inbox").await.expect("deleted");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_handler_that_changes_its_path_leaves_each_marker_in_the_same_inbox() {
    let (database, db) = installed().await;
    let tenant = format!("CREATE SCHEMA tenant; SET search_path = tenant; {} RESET ALL", PostgresInbox::SCHEMA);
    db.batch_execute(&tenant).await.expect("a second inbox");
    // One connection serves all messages.
    let inbox = PostgresInbox::connect(&database.config()).expect("an inbox");
    for sql in ["SET LOCAL search_path = tenant", "SET search_path = tenant", "RESET ALL; SET search_path = tenant", ""]
    {
        assert_eq!(handled(inbox.clone(), sql).await.0, "ack", "{sql}");
        let own = db.execute("DELETE FROM public.ticketrail_inbox WHERE state = 'done'", &[]).await.expect("deleted");
        let strays = db.execute("DELETE FROM tenant.ticketrail_inbox", &[]).await.expect("deleted");
        assert_eq!((own, strays), (1, 0), "{sql}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_path_to_another_inbox_is_taken_back_or_refused() {
    let (database, db) = installed().await;
    for schema in ["app", "tenant"] {
        let install = format!("CREATE SCHEMA {schema}; SET search_path = {schema}; {}", PostgresInbox::SCHEMA);
        db.batch_execute(&install).await.expect("an inbox");
    }
    let config = database.config();
    // The path of this inbox is its connection's default. That of the next is set by a statement.
    let default = PostgresInbox::connect(&format!("{config} options='-c search_path=app'")).expect("an inbox");
    let session = PostgresInbox::with_connector(1, move || {
        let config = config.clone();
        async move {
            let connection = Database::open(&config).await?;
            connection.batch_execute("SET search_path = app").await.map(|()| connection)
        }
    });
    for (inbox, sql, verdict, markers) in [
        (&default, "SET search_path = tenant", "ack", 1),
        (&default, "SET search_path = tenant; SET search_path = app", "ack", 1),
        (&default, "SET search_path = tenant; SET LOCAL search_path = app", "ack", 1),
        (&default, "SET LOCAL search_path = without_inbox", "ack", 1),
        (&default, "SET LOCAL search_path = without_inbox, app", "ack", 1),
        (&session, "RESET ALL", "retry 55000", 0),
        (&session, "SET search_path = tenant", "ack", 1),
        (&session, "SET search_path = tenant; SET LOCAL search_path = app", "ack", 1),
        (&session, "", "ack", 1),
    ] {
        assert_eq!(handled(inbox.clone(), sql).await.0, verdict, "{sql}");
        let own = db.execute("DELETE FROM app.ticketrail_inbox WHERE state = 'done'", &[]).await.expect("deleted");
        let strays = "TABLE public.ticketrail_inbox UNION TABLE tenant.ticketrail_inbox";
        assert_eq!((own, db.execute(strays, &[]).await.expect("read")), (markers, 0), "{sql}");
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_path_is_taken_back_also_with_settings_from_the_environment() {
    let mut again = std::process::Command::new(std::env::current_exe().expect("this program"));
    again
        .args(["--ignored", "--exact", "attributes::a_path_to_another_inbox_is_taken_back_or_refused"])
        .env("PGTZ", "UTC");
    let said = String::from_utf8(again.output().expect("a run").stdout).expect("text");
    assert!(said.contains("ok. 1 passed"), "{said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_timeout_cancels_the_statement_of_its_handler() {
    let (mut database, _) = installed().await;
    let (port, certificate) = database.with_tls().await;
    let url = format!("postgres://postgres@localhost:{port}?sslmode=verify-full&sslrootcert={}", certificate.display());
    let db = database.connect().await;
    let sleepers = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    for config in [database.config(), url] {
        let server = Server::start(Duration::from_secs(30)).await;
        server.fill(["1".to_owned()]);
        let handler =
            |_: u8, _: Task, db: Transaction| async move { Ok(db.batch_execute("SELECT pg_sleep(600)").await?) };
        let sleeps = until_async("its statement", async || db.execute(sleepers, &[]).await.expect("read") > 0);
        let worker = server.client().queue("orders").worker().timeout(Duration::from_secs(2));
        worker
            .run_in_transaction(PostgresInbox::connect(&config).expect("an inbox"), handler, sleeps)
            .await
            .expect("worked");
        until_async("its end", async || db.execute(sleepers, &[]).await.expect("read") == 0).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_message_is_leased_to_wait_for_a_connection() {
    let (database, _db) = installed().await;
    let server = Server::start(Duration::from_secs(30)).await;
    server.lock().limited = true;
    server.fill((0..20).map(|n| n.to_string()));
    let inbox = PostgresInbox::connect(&database.config()).expect("an inbox");
    let handler = |_: u8, _: Task, _: Transaction| async { Ok(()) };
    let all_done = until("all verdicts", || server.verdicts().len() >= 20);
    let worker = server.client().queue("orders").worker().concurrency(20);
    worker.run_in_transaction(inbox, handler, all_done).await.expect("worked");
    assert_eq!(server.most_leased(), 8);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_message_is_leased_while_another_worker_has_all_connections() {
    let (database, _db) = installed().await;
    let server = Server::start(Duration::from_secs(4)).await;
    server.lock().limited = true;
    server.fill((0..20).map(|n| n.to_string()));
    let inbox = PostgresInbox::connect(&database.config()).expect("an inbox");
    let endless = |_: u8, _: Task, _: Transaction| std::future::pending::<Result<(), TaskError>>();
    for _ in 0..2 {
        let (worker, before) = (server.client().queue("orders").worker(), server.extensions());
        tokio::spawn(worker.run_in_transaction(inbox.clone(), endless, std::future::pending()));
        until("a round of extensions", || server.extensions() >= before + 8).await;
    }
    assert_eq!(server.most_leased(), 8);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_install_hides_no_inbox_and_leaves_tables_that_are_in_use_as_they_are() {
    let (database, mut db) = installed().await;
    let old = "DROP INDEX ticketrail_inbox_age; DROP TRIGGER ticketrail_outbox_order ON ticketrail_outbox";
    db.batch_execute(&format!("{old}; CREATE SCHEMA app; SET search_path = app, public")).await.expect("older tables");
    let writer = database.connect().await;
    writer.batch_execute("BEGIN; DELETE FROM ticketrail_inbox; DELETE FROM ticketrail_outbox").await.expect("locks");
    for timeout in ["lock_timeout", "statement_timeout"] {
        db.batch_execute(&format!("SET {timeout} = '500ms'")).await.expect("a timeout");
        outbox::install(&mut db).await.expect(timeout);
        db.batch_execute(&format!("RESET {timeout}")).await.expect("no timeout");
    }
    writer.batch_execute("COMMIT").await.expect("committed");
    outbox::install(&mut db).await.expect("upgraded");
    let parts = "SELECT relnamespace::regnamespace::text FROM pg_class WHERE relname IN ('ticketrail_inbox', 'ticketrail_inbox_age')";
    let schemas: Vec<String> = db.query(parts, &[]).await.expect("parts").iter().map(|row| row.get(0)).collect();
    assert_eq!(schemas, ["public"; 2]);

    let interrupted = "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'ticketrail_inbox_age'::regclass";
    db.batch_execute(&format!("{interrupted}; {}", PostgresInbox::SCHEMA)).await.expect("rebuilt");
    assert!(db.query("SELECT FROM pg_index WHERE NOT indisvalid", &[]).await.expect("indexes").is_empty());

    let other = "CREATE ROLE billing; GRANT ALL ON SCHEMA app TO billing; SET ROLE billing";
    db.batch_execute(&format!("{other}; {}", PostgresInbox::SCHEMA)).await.expect("another service's inbox");
    db.batch_execute("DELETE FROM app.ticketrail_inbox").await.expect("its own");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_outbox_is_in_the_transaction_that_it_is_given_or_refuses() {
    let (database, mut db) = installed().await;
    let client = Client::builder().address("127.0.0.1:1").connect().expect("a client that makes no call");
    let send = async |transaction: &tokio_postgres::Transaction<'_>| {
        client.outbox(transaction).send("mail", "hello").await.map_err(|error| error.to_string())
    };

    let mut transaction = db.transaction().await.expect("a transaction");
    send(&transaction).await.expect("a row");
    let savepoint = transaction.savepoint("nested").await.expect("a savepoint");
    send(&savepoint).await.expect("a row");
    savepoint.rollback().await.expect("rolled back");
    transaction.commit().await.expect("committed");

    let read_only = db.build_transaction().read_only(true).start().await.expect("a transaction");
    assert!(send(&read_only).await.is_err_and(|error| error.contains("read-only transaction")));
    drop(read_only);

    let ended = db.transaction().await.expect("a transaction");
    ended.batch_execute("COMMIT").await.expect("committed");
    assert!(send(&ended).await.is_err_and(|error| error.contains("transaction blocks")));
    drop(ended);

    db.batch_execute("CREATE DATABASE billing").await.expect("a database");
    let mut billing = Database::open(&format!("{} dbname=billing", database.config())).await.expect("a connection");
    let elsewhere = billing.transaction().await.expect("a transaction");
    assert!(send(&elsewhere).await.is_err_and(|error| error.contains("does not exist")));

    let rows = db.query_one("SELECT count(*) FROM ticketrail_outbox", &[]).await.expect("a count");
    assert_eq!(rows.get::<_, i64>(0), 1);
}

/// Users' migrations hand these to drivers, which take such characters for placeholders.
#[test]
fn the_schemas_have_no_placeholder() {
    for schema in [outbox::SCHEMA, PostgresInbox::SCHEMA] {
        assert!(!schema.contains(['%', '?']), "{schema}");
    }
}
