//! An inbox in PostgreSQL as teams run it: behind a pooler or a firewall, and with other defaults.

use ticketrail_client::saga::inbox::{InboxError, Record, State};
use ticketrail_client::saga::{Inbox, PostgresInbox};
use ticketrail_postgres::{Database, Firewall, Pooler};

/// Counts the changes of a record.
async fn count(inbox: &PostgresInbox, key: &str) -> Result<u64, InboxError> {
    let change = |record: Option<Record>, changed_at| {
        let epoch = record.map_or(1, |record| record.epoch + 1);
        (Record { state: State::Failed, epoch, changed_at }, epoch)
    };
    inbox.change(key, change).await
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_inbox_depends_on_no_default_of_the_database_and_on_no_session() {
    let mut database = Database::start().await;
    let admin = database.connect().await;
    for sql in [
        "CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0",
        "ALTER ROLE postgres SET synchronous_commit = off",
        "ALTER ROLE postgres SET default_transaction_isolation = serializable",
    ] {
        admin.batch_execute(sql).await.expect("changed");
    }
    let latin = database.config().replace("dbname=postgres", "dbname=latin");
    let inbox = PostgresInbox::connect(&latin).expect("an inbox");
    inbox.create_table().await.expect("a table");
    let lasting = "ALTER TABLE ticketrail_inbox ADD CHECK (current_setting('synchronous_commit') = 'on')";
    let look = Database::open(&latin).await.expect("a connection");
    look.batch_execute(lasting).await.expect("changed");
    for key in ["café", "注文", "注意", "a\0b"] {
        let (one, other) = tokio::join!(count(&inbox, key), count(&inbox, key));
        assert_eq!(one.expect(key) + other.expect(key), 1 + 2, "{key}");
    }
    let kept = look.query("SELECT FROM ticketrail_inbox WHERE key = 'café'", &[]).await.expect("rows");
    assert_eq!(kept.len(), 1, "a key that the database can store is stored as it is");

    let pooler = Pooler::start(&database).await;
    let inbox = PostgresInbox::connect(&pooler.config("single")).expect("an inbox");
    inbox.create_table().await.expect("a table");
    assert_eq!(count(&inbox, "key").await.expect("a record"), 1);
    let own = Database::open(&pooler.config("single")).await.expect("a connection");
    let setting = own.query_typed_one("SHOW synchronous_commit", &[]).await.expect("a setting");
    assert_eq!(setting.get::<_, &str>(0), "off");
    let inbox = PostgresInbox::connect(&pooler.config("statement")).expect("an inbox");
    let error = count(&inbox, "key").await.expect_err("no transactions").to_string();
    assert!(error.contains("statement pooling"), "{error}");

    let (port, certificate) = database.with_tls().await;
    let url = format!("postgres://postgres@localhost:{port}?sslmode=verify-full&sslrootcert={}", certificate.display());
    assert_eq!(count(&PostgresInbox::connect(&url).expect("an inbox"), "key").await.expect("a record"), 2);

    let firewall = Firewall::start(&database, "COMMIT\0").await;
    let inbox = PostgresInbox::connect(&format!("{} sslmode=disable", firewall.config())).expect("an inbox");
    let (counted, ()) = tokio::join!(count(&inbox, "key"), async {
        firewall.has_forgotten().await;
        tokio::time::pause();
    });
    assert!(counted.expect_err("no answer").to_string().contains("silent for 15 s"));
}
