//! The inbox tells a bad order from a bad database, and keeps that database's isolation level.

use serde_json::json;
use ticketrail_proto::v1::SagaStepState;

use super::body;
use crate::inbox::Inbox;
use crate::judge::{signal, step};
use crate::stage::{Stage, with};
use crate::wait::{same, until};

fn define(stage: &Stage<'_>) -> anyhow::Result<()> {
    stage.judge.queues(&["reserve"])?;
    stage.judge.define("order", vec![step("reserve", "reserve", "")])
}

pub(super) fn bad_order(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    define(stage)?;
    let participate = json!({"do": "participate", "steps": ["reserve"], "undos": [], "in_transaction": true});
    let _driver = stage.worker(with(participate, json!({"postgres": inbox.settings()})))?;
    for (id, sql, failures_and_holds) in [
        ("deferred", "INSERT INTO line VALUES (7)", (1, 0)),
        ("commits", "COMMIT", (2, 0)),
        ("rolls-back", "ROLLBACK", (3, 0)),
        ("too-many-locks", "DO 'BEGIN RAISE out_of_memory; END'", (4, 0)),
        ("tenant", "SELECT set_config('search_path', 'tenant', true), set_config('role', 'pg_monitor', true)", (4, 0)),
        ("deferred-as-tenant", "DO 'BEGIN INSERT INTO line VALUES (7); SET LOCAL search_path = tenant; END'", (5, 0)),
        ("outage", "SELECT pg_terminate_backend(pg_backend_pid())", (5, 1)),
    ] {
        judge.start(("order", id), &body(id, [json!({"sql": sql}), json!({})]))?;
        judge.step_is(("order", id), "reserve", SagaStepState::Done)?;
        let stats = judge.stats("reserve")?;
        same(&format!("failures and holds after {id}"), (stats.failed, stats.held), failures_and_holds)?;
        same(&format!("effects of {id}"), inbox.effects(&judge.idempotency_key(("order", id), "reserve", "do"))?, 1)?;
    }
    judge.step_fails(("order", "deferred"), "reserve", "23503").map(drop)
}

pub(super) fn failover(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    let database = &judge.namespace;
    define(stage)?;
    let settings = inbox.create_database(database)?;
    let _driver =
        stage.worker(json!({"do": "participate", "steps": ["reserve"], "undos": [], "postgres": settings}))?;
    // Connections that are made now stay read-only, like those to a primary that has come back as a standby.
    inbox.execute(&format!("ALTER DATABASE \"{database}\" SET default_transaction_read_only = on"))?;
    inbox.execute(&format!(
        "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE datname = '{database}'"
    ))?;
    judge.start(("order", "o-1"), &body("o-1", []))?;
    // The first hold may come from a connection that was ended.
    judge.until_stats("reserve", "two holds", |stats| stats.held >= 2)?;
    inbox.execute(&format!("ALTER DATABASE \"{database}\" RESET default_transaction_read_only"))?;
    judge.acked_cleanly("reserve", 1)
}

/// Each effect reads a balance, and writes the next one. Only `SERIALIZABLE` keeps such a count right.
const BALANCE: &str = "\
    CREATE TABLE effects (key text, level text DEFAULT current_setting('transaction_isolation')); \
    CREATE TABLE account AS SELECT 0::bigint AS balance; \
    CREATE FUNCTION deposit() RETURNS trigger LANGUAGE plpgsql AS $$ \
    DECLARE found bigint := (SELECT balance FROM account); \
    BEGIN PERFORM pg_sleep(0.01); UPDATE account SET balance = found + 1; RETURN NEW; END $$; \
    CREATE TRIGGER deposit BEFORE INSERT ON effects FOR EACH ROW EXECUTE FUNCTION deposit()";

pub(super) fn isolation(stage: &Stage<'_>) -> anyhow::Result<()> {
    const ORDERS: u64 = 4;
    let (judge, name) = (&stage.judge, &stage.judge.namespace);
    let postgres = Inbox::open(stage.world).create_database(name)?;
    let inbox = Inbox::open_in(stage.world, name)?;
    inbox.execute(BALANCE)?;
    inbox.execute(&format!("ALTER DATABASE \"{name}\" SET default_transaction_isolation = serializable"))?;
    judge.queues(&["reserve", "release", "deposits"])?;
    judge.define("order", vec![step("reserve", "reserve", "release"), signal("shipped")])?;
    let ids: Vec<_> = (0..ORDERS).map(|number| format!("o-{number}")).collect();
    for id in &ids {
        judge.start(("order", id), &body(id, []))?;
        judge.send("deposits", body(id, []))?;
    }
    let participate = json!({"do": "participate", "steps": ["reserve"], "undos": ["release"], "in_transaction": true});
    let _participant = stage.worker(with(participate, json!({"postgres": postgres})))?;
    let marked = stage.worker(json!({"do": "work", "queue": "deposits", "postgres": postgres}))?;
    judge.acked_cleanly("reserve", ORDERS)?;
    ids.iter().try_for_each(|id| judge.cancel(("order", id)))?;
    for queue in ["reserve", "release", "deposits"] {
        judge.acked_cleanly(queue, ORDERS)?;
        same(&format!("holds in {queue}"), judge.stats(queue)?.held, 0)?;
    }
    // Handlers that share no row have no conflict through the inbox either.
    inbox.execute("DROP TRIGGER deposit ON effects; ALTER TABLE effects ALTER level SET DEFAULT ''")?;
    let gate = stage.gate("gate");
    ids.iter().try_for_each(|id| {
        judge.send("deposits", body("apart", [json!({"gate": gate.0, "output": {"of": id}})])).map(drop)
    })?;
    until("all handlers to run", || same("handlers", marked.events("began", "apart").len(), ids.len()))?;
    gate.open()?;
    judge.acked_cleanly("deposits", 2 * ORDERS)?;
    marked.stop()?;
    same("runs of handlers that share no row", marked.events("began", "apart").len(), ids.len())?;
    let counts = ["SELECT balance FROM account", "SELECT count(*) FROM effects WHERE level = 'serializable'"];
    let counts = [inbox.count(counts[0])?, inbox.count(counts[1])?].map(i64::unsigned_abs);
    same("the balance, and the effects at the database's level", counts, [3 * ORDERS; 2])
}
