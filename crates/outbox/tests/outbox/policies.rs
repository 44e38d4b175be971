//! An outbox with row-level security.

use crate::schema::install;
use crate::shop::{ROW, Shop};

const FORCE: &str = "ALTER TABLE ticketrail_outbox ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY";

fn url(shop: &Shop, role: &str) -> String {
    format!("{} options='-c role={role}'", shop.database.config())
}

/// The role `keeper` owns its outbox, and is no superuser.
async fn shop() -> Shop {
    let shop = Shop::open("1").await;
    shop.change("CREATE ROLE keeper; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION keeper").await;
    install(&shop, &["--database-url", &url(&shop, "keeper")]);
    shop
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_outbox_whose_rows_are_hidden_from_its_functions_locks_at_the_call() {
    let shop = shop().await;
    for (security, locks) in [("ENABLE", 0), ("FORCE", 1)] {
        shop.change(&format!("ALTER TABLE ticketrail_outbox {security} ROW LEVEL SECURITY")).await;
        shop.change("BEGIN").await;
        shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
        assert_eq!(shop.number("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'").await, locks);
        shop.change("COMMIT").await;
    }
    // The policy may apply again at the commit.
    shop.change("ALTER ROLE keeper BYPASSRLS; BEGIN").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    assert_eq!(shop.number("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'").await, 1);
    shop.change("ALTER ROLE keeper NOBYPASSRLS; COMMIT").await;
    // The commit changes no row, so a policy on changes cannot refuse it.
    shop.change("CREATE POLICY readers ON ticketrail_outbox USING (true) WITH CHECK (false)").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_commit_fails_if_a_policy_applies_to_it_but_did_not_to_its_call() {
    let shop = shop().await;
    shop.change("CREATE ROLE other; ALTER TABLE ticketrail_outbox ENABLE ROW LEVEL SECURITY").await;
    shop.change("GRANT pg_read_all_data, pg_write_all_data TO other").await;
    shop.change("ALTER FUNCTION ticketrail_outbox_commit() OWNER TO other").await;
    let error = shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect_err("no order");
    assert!(format!("{error:?}").contains("row-level security applies to other at the commit"), "{error:?}");
    install(&shop, &[]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_row_that_was_locked_at_the_call_keeps_its_id() {
    let shop = Shop::open("1").await;
    shop.change(&format!("{FORCE}; COMMIT; BEGIN ISOLATION LEVEL REPEATABLE READ")).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.database.connect().await.execute(ROW, &[&"orders", &"o-2", &"2"]).await.expect("a row");
    shop.change("COMMIT").await;
    assert_eq!(shop.number("SELECT id FROM ticketrail_outbox WHERE aggregate = 'o-1'").await, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_install_moves_the_sequence_past_rows_that_a_forced_policy_hides() {
    let shop = shop().await;
    shop.change(&format!(
        "{FORCE}; CREATE POLICY tenants ON ticketrail_outbox USING (type = current_setting('app.tenant'))"
    ))
    .await;
    shop.change("SELECT setval('ticketrail_outbox_id', 500)").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"restored"]).await.expect("a row");
    shop.change("SELECT setval('ticketrail_outbox_id', 1)").await;
    let keeper = url(&shop, "keeper");

    // It does not wait for a long transaction, since writers would wait too.
    shop.change("BEGIN; SELECT FROM ticketrail_outbox").await;
    let said = install(&shop, &["--database-url", &keeper]);
    assert!(said.contains("could not be checked"), "{said}");
    shop.change("COMMIT").await;
    assert_eq!(shop.number("SELECT last_value FROM ticketrail_outbox_id").await, 1);

    let said = install(&shop, &["--database-url", &keeper]);
    assert_eq!(shop.number("SELECT last_value FROM ticketrail_outbox_id").await, 501, "{said}");
    assert_eq!(shop.number("SELECT count(*) FROM pg_class WHERE relforcerowsecurity").await, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_role_from_which_rows_are_hidden_is_refused_until_a_policy_shows_them() {
    let shop = shop().await;
    shop.change(FORCE).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.look.execute(ROW, &[&"orders", &"o-2", &"2"]).await.expect("a row");
    let keeper = url(&shop, "keeper");
    let refuses = async |commands: &[&[&str]], policy: &str| {
        shop.change(&format!("CREATE POLICY tenants ON ticketrail_outbox {policy}")).await;
        for command in commands {
            let (code, said) = shop.start(shop.command(command).args(["--database-url", &keeper])).ended().await;
            assert!(
                code != Some(0) && said.contains("TO keeper USING (true)"),
                "{policy}, {command:?}: {code:?}: {said}"
            );
        }
        shop.change("DROP POLICY tenants ON ticketrail_outbox").await;
    };
    let commands = [&["status"][..], &["run"], &["retry"], &["move", "--resend-since", "2020-01-01T00:00:00Z"]];
    refuses(&commands, "FOR INSERT WITH CHECK (true)").await;
    refuses(&commands, "USING (current_setting('app.admin', true) = 'on')").await;
    refuses(&commands, "USING (aggregate IS NULL OR aggregate = 'o-2')").await;
    shop.change("CREATE INDEX ON ticketrail_outbox (aggregate, id)").await;
    refuses(&commands, "USING (aggregate = 'o-2')").await;
    shop.change("CREATE POLICY readers ON ticketrail_outbox FOR SELECT USING (true)").await;
    refuses(&commands[1..], "FOR INSERT WITH CHECK (true)").await;
    refuses(&commands[1..], "USING (aggregate = 'o-2')").await;
    shop.change("DROP POLICY readers ON ticketrail_outbox").await;

    shop.change("CREATE INDEX ON ticketrail_outbox (queue, id); CREATE POLICY pinned ON ticketrail_outbox USING (queue = 'orders')").await;
    shop.outbox(&["retry", "--database-url", &keeper]);
    shop.change("DROP POLICY pinned ON ticketrail_outbox").await;

    // This one shows every row, though its subquery has a filter, in a schema that the role may not use.
    shop.change(
        "CREATE SCHEMA auth; CREATE TABLE auth.members AS VALUES ('o-1', true), ('o-2', true), ('o-3', false); \
         GRANT SELECT ON auth.members TO keeper; \
         CREATE POLICY tenants ON ticketrail_outbox USING (aggregate IN (SELECT column1 FROM auth.members WHERE column2))",
    )
    .await;
    let relay = shop.relay("1s", &["--database-url", &keeper]);
    shop.all_is_published().await;
    relay.stop();
    shop.change("DELETE FROM ticketrail_outbox").await;
    shop.outbox(&["status", "--database-url", &keeper]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_role_from_which_a_partition_is_hidden_is_refused() {
    let shop = shop().await;
    shop.change(
        "SET ROLE keeper; ALTER TABLE ticketrail_outbox RENAME TO plain; \
         CREATE TABLE ticketrail_outbox (LIKE plain INCLUDING DEFAULTS) PARTITION BY LIST (queue); DROP TABLE plain; \
         CREATE TABLE own PARTITION OF ticketrail_outbox FOR VALUES IN ('own'); \
         CREATE TABLE others PARTITION OF ticketrail_outbox DEFAULT; RESET ROLE",
    )
    .await;
    install(&shop, &[]);
    shop.change(&format!("{FORCE}; CREATE POLICY tenants ON ticketrail_outbox USING (queue = 'own')")).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    let (_, said) = shop.refused(&["status", "--database-url", &url(&shop, "keeper")]);
    assert!(said.contains("limited by row-level security"), "{said}");
}
