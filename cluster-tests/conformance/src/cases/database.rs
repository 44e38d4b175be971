//! The inbox tells a bad order from a bad database.

use serde_json::json;
use ticketrail_proto::v1::SagaStepState;

use super::body;
use crate::inbox::Inbox;
use crate::judge::step;
use crate::stage::{Stage, with};
use crate::wait::same;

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
        ("outage", "SELECT pg_terminate_backend(pg_backend_pid())", (3, 1)),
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
