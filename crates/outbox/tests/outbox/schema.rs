//! `rail outbox install` on a database that has some of the outbox already.

use ticketrail_poll::until_async;

use crate::shop::{ROW, Shop, by_aggregate};

pub(crate) const RELEASED: &str = include_str!("../../../../cluster-tests/fixtures/schemas/outbox-0.3.0.sql");

pub(crate) fn install(shop: &Shop, args: &[&str]) -> String {
    String::from_utf8(shop.outbox(&[&["install"], args].concat()).stderr).expect("text")
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_outbox_of_a_release_is_upgraded_in_its_own_schema_and_works_until_then() {
    let shop = Shop::open("1").await;
    shop.change("DROP SCHEMA public CASCADE; CREATE SCHEMA public").await;
    shop.change(RELEASED).await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    let relay = shop.relay("1s", &[]);
    relay.says("is that of an earlier release").await;
    shop.all_is_published().await;
    relay.stop();
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");

    let url = |options: &str| format!("{} options='{options}'", shop.database.config());
    shop.change("CREATE ROLE app; GRANT ALL ON SCHEMA public TO app; GRANT INSERT ON ticketrail_outbox TO app").await;
    let said = install(&shop, &["--database-url", &url("-c role=app")]);
    assert!(said.contains("may not upgrade it"), "{said}");
    let (_, said) = shop.refused(&["install", "--database-url", &url("-c role=app"), "--locks", "commit"]);
    assert!(said.contains("expected to change the locks"), "{said}");
    shop.change("CREATE SCHEMA other").await;
    let said = install(&shop, &["--database-url", &url("-c search_path=other,public")]);
    assert!(said.contains("is upgraded") && said.contains("pass --locks commit"), "{said}");
    let said = install(&shop, &["--database-url", &url("-c search_path=other,public"), "--locks", "commit"]);
    assert!(said.contains("locks an aggregate at the commit"), "{said}");
    assert_eq!(shop.number("SELECT count(*) FROM pg_class WHERE relnamespace = 'other'::regnamespace").await, 0);
    let said = install(&shop, &["--database-url", &url("-c role=app")]);
    assert!(said.contains("already exists"), "{said}");

    shop.change("SET ROLE app").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"3"]).await.expect("a row, with only the right to insert");
    shop.change("RESET ROLE").await;
    let _relay = shop.relay("1s", &[]);
    shop.all_is_published().await;
    assert_eq!(by_aggregate(&shop.drain("orders").await), [("o-1", vec!["1", "2", "3"])].into());
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_part_that_is_dropped_comes_back() {
    let shop = Shop::open("1").await;
    let parts = "SELECT (SELECT count(*) FROM pg_class WHERE starts_with(relname, 'ticketrail')) \
                 + (SELECT count(*) FROM pg_proc WHERE starts_with(proname, 'ticketrail')) \
                 + (SELECT count(*) FROM pg_trigger WHERE starts_with(tgname, 'ticketrail'))";
    let all = shop.number(parts).await;
    for part in [
        "TABLE ticketrail_outbox",
        "TABLE ticketrail_outbox_home",
        "SEQUENCE ticketrail_outbox_id",
        "SEQUENCE ticketrail_outbox_renumbered",
        "INDEX ticketrail_outbox_waiting",
        "FUNCTION ticketrail_outbox_shards",
        "FUNCTION ticketrail_outbox_catch_up",
        "FUNCTION ticketrail_outbox_insert CASCADE",
        "FUNCTION ticketrail_outbox_commit CASCADE",
        "TRIGGER ticketrail_outbox_defer ON ticketrail_outbox",
    ] {
        shop.change(&format!("DROP {part}")).await;
        let said = install(&shop, &[]);
        assert!(!said.contains("already exists"), "{part}: {said}");
        // Without both of its deferred triggers, the table may be one of 0.3.0.
        assert_eq!(said.contains("at the call"), part.contains("outbox_commit"), "{part}: {said}");
        install(&shop, &["--locks", "commit"]);
        assert_eq!(shop.number(parts).await, all, "{part}");
        shop.look.execute(ROW, &[&"orders", &"o-1", &part]).await.expect(part);
    }
    assert_eq!(shop.number("SELECT count(*) FROM ticketrail_outbox").await, 10);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_table_of_a_release_that_is_restored_alone_locks_at_once_and_gets_its_sequence_back() {
    let shop = Shop::open("1").await;
    shop.change(
        "DROP TRIGGER ticketrail_outbox_insert ON ticketrail_outbox; DROP TRIGGER ticketrail_outbox_defer ON ticketrail_outbox; \
         DROP TRIGGER ticketrail_outbox_order ON ticketrail_outbox; \
         INSERT INTO ticketrail_outbox (id, shard, queue, aggregate, body) VALUES (30, 0, 'orders', 'o-1', '1'); \
         CREATE TRIGGER ticketrail_outbox_insert BEFORE INSERT ON ticketrail_outbox \
             FOR EACH ROW EXECUTE FUNCTION ticketrail_outbox_insert()",
    )
    .await;
    shop.change("BEGIN").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
    assert_eq!(
        shop.number("SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()").await,
        1
    );
    shop.change("ROLLBACK").await;

    // The second install meets a complete outbox.
    for next in [31, 32] {
        shop.change("SELECT setval('ticketrail_outbox_id', 1)").await;
        install(&shop, &[]);
        shop.look.execute(ROW, &[&"orders", &"o-1", &"2"]).await.expect("a row");
        assert_eq!(shop.number("SELECT max(id) FROM ticketrail_outbox").await, next);
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn any_role_moves_a_sequence_that_is_behind_and_none_moves_it_back() {
    let shop = Shop::open("1").await;
    shop.change("CREATE ROLE clerk; SELECT setval('ticketrail_outbox_id', 29)").await;
    let next_id = async || {
        shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
        shop.number("SELECT max(id) FROM ticketrail_outbox").await
    };
    assert_eq!(next_id().await, 30);
    let url = |options: &str| format!("{} options='{options}'", shop.database.config());

    shop.change("ALTER SEQUENCE ticketrail_outbox_id RESTART WITH 30").await;
    // The sequence of a logical replica is always behind.
    let said = install(&shop, &["--database-url", &url("-c default_transaction_read_only=on")]);
    assert!(said.contains("could not be checked or repaired"), "{said}");
    let said = install(&shop, &["--database-url", &url("-c role=clerk")]);
    assert!(said.contains("is repaired"), "{said}");
    assert_eq!(next_id().await, 31);

    // An SDK runs the script alone. A temporary table of its session is not the outbox.
    let script = String::from_utf8(shop.outbox(&["install", "--print"]).stdout).expect("text");
    shop.change("ALTER SEQUENCE ticketrail_outbox_id RESTART; SET ROLE clerk").await;
    shop.change(&script).await;
    shop.change(
        "CREATE TEMP TABLE ticketrail_outbox AS SELECT 500::bigint AS id; SELECT ticketrail_outbox_catch_up(); \
         DROP TABLE pg_temp.ticketrail_outbox; RESET ROLE",
    )
    .await;
    assert_eq!(next_id().await, 32);

    shop.change("ALTER SEQUENCE ticketrail_outbox_id RESTART WITH 1000; DROP INDEX ticketrail_outbox_waiting").await;
    install(&shop, &[]);
    assert_eq!(next_id().await, 1000);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn an_outbox_whose_schema_is_renamed_stops_using_the_one_that_has_its_old_name() {
    let shop = Shop::open("1").await;
    shop.change("SELECT setval('ticketrail_outbox_id', 29)").await;
    shop.change("ALTER SCHEMA public RENAME TO shop; CREATE SCHEMA public; SET search_path = shop").await;
    assert!(install(&shop, &[]).contains("is created"));
    let url = format!("{} options='-c search_path=shop,public'", shop.database.config());
    for done in ["is repaired", "already exists"] {
        let said = install(&shop, &["--database-url", &url]);
        assert!(said.contains(done), "{said}");
    }
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    assert_eq!(shop.number("SELECT max(id) FROM ticketrail_outbox").await, 30);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_owner_can_repair_an_outbox_that_an_administrator_has_upgraded() {
    let shop = Shop::open("1").await;
    shop.change("CREATE ROLE keeper; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION keeper").await;
    shop.change(&format!("SET ROLE keeper; {RELEASED}; RESET ROLE")).await;
    assert!(install(&shop, &[]).contains("is upgraded"));
    shop.change("DROP INDEX ticketrail_outbox_waiting").await;
    let url = format!("{} options='-c role=keeper'", shop.database.config());
    let said = install(&shop, &["--database-url", &url]);
    assert!(said.contains("is repaired"), "{said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_table_that_is_moved_to_another_schema_keeps_its_parts_and_its_users_triggers() {
    let shop = Shop::open("4").await;
    shop.change(
        "CREATE TABLE seen (id bigint); \
         CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen VALUES (NEW.id); RETURN NULL; END'; \
         CREATE TRIGGER see AFTER UPDATE ON ticketrail_outbox FOR EACH ROW EXECUTE FUNCTION see(); \
         SELECT setval('ticketrail_outbox_id', 50); INSERT INTO ticketrail_outbox_home VALUES (true, 'c', 'n', 's'); \
         CREATE SCHEMA shop; ALTER TABLE ticketrail_outbox SET SCHEMA shop; SET search_path = shop",
    )
    .await;
    let url = format!("{} options='-c search_path=shop,public'", shop.database.config());
    for done in ["is repaired, with shards: 4", "already exists"] {
        let said = install(&shop, &["--database-url", &url]);
        assert!(said.contains(done), "{said}");
    }
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    assert_eq!(shop.number("SELECT count(*) FROM public.seen").await, 1);
    assert_eq!(shop.number("SELECT max(id) FROM ticketrail_outbox").await, 51);
    assert_eq!(shop.number("SELECT count(*) FROM shop.ticketrail_outbox_home").await, 1);
    assert_eq!(shop.number("SELECT count(*) FROM pg_proc WHERE proname = 'ticketrail_outbox_shards'").await, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_shards_change_in_the_tables_schema_when_another_is_first_on_the_path() {
    let shop = Shop::open("1").await;
    shop.change("CREATE SCHEMA shop").await;
    let url = format!("{} options='-c search_path=shop,public'", shop.database.config());
    install(&shop, &["--database-url", &url, "--shards", "4"]);
    assert_eq!(shop.number("SELECT public.ticketrail_outbox_shards()::bigint").await, 4);
    assert_eq!(shop.number("SELECT count(*) FROM pg_proc WHERE pronamespace = 'shop'::regnamespace").await, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_home_that_stays_behind_beside_a_view_follows_the_table_and_its_functions() {
    let shop = Shop::open("1").await;
    shop.change(
        "INSERT INTO ticketrail_outbox_home VALUES (true, 'c', 'n', 's'); \
         CREATE SCHEMA shop; ALTER TABLE ticketrail_outbox SET SCHEMA shop; \
         ALTER FUNCTION ticketrail_outbox_insert SET SCHEMA shop; ALTER FUNCTION ticketrail_outbox_commit SET SCHEMA shop; \
         CREATE VIEW ticketrail_outbox AS TABLE shop.ticketrail_outbox",
    )
    .await;
    let url = format!("{} options='-c search_path=shop,public'", shop.database.config());
    install(&shop, &["--database-url", &url]);
    assert_eq!(shop.number("SELECT count(*) FROM shop.ticketrail_outbox_home").await, 1);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_shards_of_a_moved_table_do_not_change_until_its_parts_have_followed_it() {
    let shop = Shop::open("1").await;
    shop.change(
        "CREATE ROLE mover; CREATE SCHEMA shop AUTHORIZATION mover; GRANT ALL ON SCHEMA public TO mover; \
         ALTER TABLE ticketrail_outbox SET SCHEMA shop; ALTER TABLE shop.ticketrail_outbox OWNER TO mover; \
         ALTER FUNCTION ticketrail_outbox_shards OWNER TO mover; GRANT ALL ON ticketrail_outbox_home TO mover",
    )
    .await;
    let url = format!("{} options='-c search_path=shop,public -c role=mover'", shop.database.config());
    let (_, said) = shop.refused(&["install", "--database-url", &url, "--shards", "2"]);
    assert!(said.contains("functions are in another schema"), "{said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_outbox_of_a_release_keeps_its_locks_when_its_table_is_dropped_and_made_again() {
    let shop = Shop::open("1").await;
    shop.change("DROP SCHEMA public CASCADE; CREATE SCHEMA public").await;
    shop.change(RELEASED).await;
    shop.change("DROP TABLE ticketrail_outbox").await;
    let said = install(&shop, &[]);
    assert!(said.contains("is created") && said.contains("at the call"), "{said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_relay_that_waits_for_an_install_does_not_hold_the_home() {
    let shop = Shop::open("1").await;
    let _relay = shop.relay("1m", &["--probe", "0"]);
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    shop.all_is_published().await;
    shop.change("BEGIN; LOCK TABLE ticketrail_outbox").await;
    let waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'ticketrail_outbox'::regclass";
    until_async("the relay waits", async || shop.number(waiting).await > 0).await;
    let home = shop.look.batch_execute("LOCK TABLE ticketrail_outbox_home NOWAIT; COMMIT").await;
    assert!(home.is_ok(), "{home:?}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn rows_that_are_restored_from_an_outbox_with_fewer_shards_arrive_first_and_once() {
    let shop = Shop::open("4").await;
    let rows = "INSERT INTO ticketrail_outbox (queue, aggregate, body) SELECT 'orders', $1 || n, $2 FROM generate_series(1, $3) AS n";
    // More than a relay moves in one transaction.
    shop.look.execute(rows, &[&"early-", &"1", &10_500]).await.expect("rows");
    shop.look.execute(rows, &[&"o-", &"1", &20]).await.expect("rows");
    shop.change("UPDATE ticketrail_outbox SET shard = 0").await;
    shop.look.execute(rows, &[&"o-", &"2", &20]).await.expect("rows");
    let _relay = shop.relay("1m", &[]);
    until_async("all is published", async || shop.status()["waiting"] == 0).await;
    let arrived = shop.drain("orders").await;
    assert_eq!(arrived.len(), 10_540);
    for (aggregate, bodies) in by_aggregate(&arrived).iter().filter(|(aggregate, _)| aggregate.starts_with("o-")) {
        assert_eq!(*bodies, ["1", "2"], "{aggregate}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_running_relay_moves_misplaced_rows_before_it_sends_them() {
    let shop = Shop::open("4").await;
    let rows = "INSERT INTO ticketrail_outbox (queue, aggregate, body) SELECT 'orders', 'o-' || n, '' FROM generate_series(1, 20) AS n";
    let _relay = shop.relay("1m", &[]);
    shop.change(rows).await;
    until_async("every shard has worked", async || shop.status()["waiting"] == 0).await;
    shop.change(&format!("{rows}; UPDATE ticketrail_outbox SET shard = 0 WHERE published_at IS NULL")).await;
    until_async("all is published", async || shop.status()["waiting"] == 0).await;
    assert_eq!(shop.number("SELECT count(DISTINCT (aggregate, shard)) FROM ticketrail_outbox").await, 20);
    assert_eq!(shop.drain("orders").await.len(), 40);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_role_that_may_not_upgrade_the_outbox_waits_for_no_writer() {
    let shop = Shop::open("1").await;
    shop.change("DROP SCHEMA public CASCADE; CREATE SCHEMA public").await;
    shop.change(RELEASED).await;
    shop.change("CREATE ROLE app; GRANT ALL ON SCHEMA public TO app; GRANT ALL ON ALL TABLES IN SCHEMA public TO app")
        .await;
    shop.change("BEGIN").await;
    shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    let url = format!("{} options='-c role=app'", shop.database.config());
    let (code, said) = shop.start(&mut shop.command(&["install", "--database-url", &url])).ended().await;
    assert!(code == Some(0) && said.contains("may not upgrade it"), "{code:?}: {said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_parts_follow_the_tables_to_a_new_owner_or_the_install_fails() {
    let shop = Shop::open("1").await;
    let [seller, buyer] =
        ["seller", "buyer"].map(|role| format!("{} options='-c role={role}'", shop.database.config()));
    shop.change("CREATE ROLE seller; CREATE ROLE buyer").await;
    for also in [
        "",
        "GRANT UPDATE ON ticketrail_outbox TO seller",
        "ALTER SEQUENCE ticketrail_outbox_renumbered OWNER TO buyer; GRANT ALL ON ticketrail_outbox TO seller",
        "ALTER SEQUENCE ticketrail_outbox_id OWNER TO buyer; GRANT ALL ON ticketrail_outbox TO seller",
        "GRANT ALL ON ticketrail_outbox TO seller; REVOKE ALL ON SCHEMA public FROM seller",
    ] {
        shop.change("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO seller, buyer")
            .await;
        install(&shop, &["--database-url", &seller]);
        shop.change("ALTER TABLE ticketrail_outbox OWNER TO buyer; ALTER TABLE ticketrail_outbox_home OWNER TO buyer")
            .await;
        shop.change(also).await;
        let (_, said) = shop.refused(&["install", "--database-url", &buyer]);
        assert!(said.contains("functions run as seller"), "{said}");
        shop.change("GRANT buyer TO seller").await;
        assert!(install(&shop, &["--database-url", &seller]).contains("is repaired"));
        shop.change("REVOKE buyer FROM seller").await;
        shop.look.execute(ROW, &[&"orders", &"o-1", &"1"]).await.expect("a row");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_owners_repair_waits_for_no_reader_of_the_sequence() {
    let shop = Shop::open("1").await;
    shop.change("DROP INDEX ticketrail_outbox_waiting").await;
    shop.change("BEGIN; SELECT last_value FROM ticketrail_outbox_id").await;
    let (code, said) = shop.start(&mut shop.command(&["install"])).ended().await;
    assert!(code == Some(0) && said.contains("is repaired"), "{code:?}: {said}");
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_parts_of_a_new_outbox_belong_to_the_role_that_an_event_trigger_gives_its_table_to() {
    let shop = Shop::open("1").await;
    shop.change(
        "CREATE ROLE team; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION team; \
         CREATE FUNCTION give() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN ALTER TABLE ticketrail_outbox OWNER TO team; END'; \
         CREATE EVENT TRIGGER give ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION give()",
    )
    .await;
    install(&shop, &[]);
    let theirs = "SELECT count(*) FROM pg_proc WHERE starts_with(proname, 'ticketrail') AND proowner = 'team'::regrole";
    assert_eq!(shop.number(theirs).await, 4);
}
