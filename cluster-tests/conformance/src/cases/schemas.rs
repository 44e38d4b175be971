//! An install upgrades and repairs the tables, and a participant prunes them.

use serde_json::json;

use crate::inbox::Inbox;
use crate::stage::Stage;
use crate::wait::{same, until};

const RELEASED: [&str; 2] = [
    include_str!("../../../fixtures/schemas/outbox-0.3.0.sql"),
    include_str!("../../../fixtures/schemas/inbox-0.3.0.sql"),
];
const ROWS: &str = "\
    INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('orders', 'o-1', ''); \
    INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES \
    ('shop|order|pay|do|old', 'done', now() - interval '401 days'), \
    ('shop|order|pay|do|young', 'done', now() - interval '399 days'), ('|marker', 'done', now() - interval '401 days')";
/// Counts the parts that 0.3.0 lacks, and one that it has.
const PARTS: &str = "SELECT num_nonnulls(to_regclass('ticketrail_inbox_age'), to_regclass('ticketrail_outbox_home')) \
                     + count(*) FROM pg_trigger WHERE tgname = 'ticketrail_outbox_order'";

pub(super) fn upgrade(stage: &Stage<'_>) -> anyhow::Result<()> {
    let name = &stage.judge.namespace;
    let postgres = Inbox::open(stage.world).create_database(name)?;
    let (inbox, driver) = (Inbox::open_in(stage.world, name)?, stage.driver()?);
    let install = |what: &str, rows: i64| {
        driver.ask(json!({"do": "install", "postgres": postgres}))?;
        same(what, [inbox.count(PARTS)?, inbox.count("SELECT count(*) FROM ticketrail_outbox")?], [3, rows])
    };
    inbox.execute(&[RELEASED[0], RELEASED[1], ROWS].concat())?;
    install("parts and rows after an upgrade", 1)?;
    inbox.execute("DROP TABLE ticketrail_outbox_home; DROP INDEX ticketrail_inbox_age")?;
    install("parts and rows after a repair", 1)?;
    // As a migration tool does, which leaves the functions and the sequences.
    inbox.execute("DROP TABLE ticketrail_outbox")?;
    install("parts and rows after the table was dropped", 0)?;

    stage.judge.queues(&["charge"])?;
    driver.ask(json!({"do": "participate", "steps": ["charge"], "undos": [], "postgres": postgres}))?;
    until("the old record to be deleted", || same("it", inbox.read("shop|order|pay|do|old").is_ok(), false))?;
    inbox.read("shop|order|pay|do|young").and(inbox.read("|marker")).map(drop)
}
