//! A worker dies at each arrow of the inbox's states. PostgreSQL holds the commit of that arrow back until the worker is dead.

use anyhow::Context as _;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use ticketrail_proto::v1::SagaStepState;

use super::message;
use crate::driver::Driver;
use crate::inbox::{self, Inbox, Record};
use crate::judge::{self, signal, step};
use crate::stage::{Stage, with};
use crate::wait::{same, until};

/// A commit waits for lock 1 if it writes one of the `stops`. PostgreSQL must not abort it when the worker dies, even if the SDK asks for that.
const STOPS: &str = "\
    CREATE TABLE effects (key text); CREATE TABLE stops (key text, state text); \
    CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
    PERFORM set_config('client_connection_check_interval', '0', true); \
    PERFORM pg_advisory_xact_lock_shared(1) FROM stops WHERE (key, state) = (NEW.key, NEW.state); RETURN NULL; END $$; \
    CREATE CONSTRAINT TRIGGER stop AFTER INSERT OR UPDATE ON ticketrail_inbox INITIALLY DEFERRED \
    FOR EACH ROW EXECUTE FUNCTION stop()";
const STOPPED: &str = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objid = 1 AND NOT granted \
                       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// One crash.
struct Arrow {
    /// `step`, or the state of the record that an undo finds.
    from: &'static str,
    /// The row that is written last: `saga`, `do` or `undo`, and its state.
    writes: (&'static str, &'static str),
    /// How often the handler runs afterwards.
    reruns: usize,
    /// The attempt whose commit takes effect; 0: no handler runs.
    counts: u8,
}

const fn arrow(from: &'static str, writes: (&'static str, &'static str), reruns: usize, counts: u8) -> Arrow {
    Arrow { from, writes, reruns, counts }
}

const PLAIN: &[Arrow] = &[
    arrow("step", ("saga", "done"), 1, 2),
    arrow("step", ("do", "begun"), 1, 2),
    arrow("step", ("do", "failed"), 1, 2),
    arrow("step", ("do", "done"), 0, 1),
    arrow("nothing", ("do", "undone"), 0, 0),
    arrow("begun", ("do", "undoing"), 1, 2),
    arrow("done", ("do", "undoing"), 1, 2),
    arrow("done", ("undo", "done"), 1, 1),
    arrow("done", ("do", "undone"), 0, 1),
];

const IN_TRANSACTION: &[Arrow] = &[
    arrow("step", ("do", "done"), 0, 1),
    arrow("done", ("do", "undoing"), 1, 2),
    arrow("done", ("do", "undone"), 0, 1),
];

pub(super) fn all(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, name) = (&stage.judge, &stage.judge.namespace);
    let postgres = Inbox::open(stage.world).create_database(name)?;
    let inbox = Inbox::open_in(stage.world, name)?;
    inbox.execute(include_str!("../../../../crates/client/src/saga/inbox/postgres.sql"))?;
    inbox.execute(STOPS)?;
    let mut rounds = Vec::new();
    // A worker has eight handlers, so the steps and the undos of the first table get one each.
    let (steps, undos) = PLAIN.split_at(4);
    for (round, arrows, in_transaction) in [("a", steps, false), ("b", undos, false), ("c", IN_TRANSACTION, true)] {
        let [charge, refund] = ["charge", "refund"].map(|queue| format!("{queue}-{round}"));
        judge.queues(&[&charge, &refund])?;
        judge.define(&format!("step-{round}"), vec![step("pay", &charge, "nobody"), signal("shipped")])?;
        judge.define(&format!("undo-{round}"), vec![step("pay", "judge", &refund), signal("shipped")])?;
        let command =
            json!({"do": "participate", "steps": [charge], "undos": [refund], "postgres": postgres, "ask": true});
        let command = with(command, json!({"in_transaction": in_transaction, "lease_ms": stage.lease_ms()}));
        let first = stage.worker(command.clone())?;
        inbox.execute("SELECT pg_advisory_lock(1)")?;
        for (number, arrow) in arrows.iter().enumerate() {
            arrow.begin(stage, &inbox, round, &format!("{round}-{number}"))?;
        }
        until("each commit to wait", || same("commits", usize::try_from(inbox.count(STOPPED)?)?, arrows.len()))?;
        first.signal(Signal::SIGKILL)?;
        first.exits()?;
        inbox.execute("SELECT pg_advisory_unlock(1)")?;
        rounds.push((round, arrows, in_transaction, command));
    }
    for (round, arrows, in_transaction, command) in rounds {
        let second = stage.worker(command)?;
        let each = || arrows.iter().enumerate().map(|(number, arrow)| (arrow, format!("{round}-{number}")));
        let context =
            |arrow: &Arrow| format!("{} to {:?}, in a transaction: {in_transaction}", arrow.from, arrow.writes);
        each().try_for_each(|(arrow, id)| arrow.ends(stage, round, &id).context(context(arrow)))?;
        second.stop()?;
        for (arrow, id) in each() {
            let effects = in_transaction.then_some(&inbox);
            arrow.check(stage, effects, &second, round, &id).context(context(arrow))?;
        }
    }
    Ok(())
}

impl Arrow {
    fn is_undo(&self) -> bool {
        self.from != "step"
    }

    fn definition(&self, round: &str) -> String {
        format!("{}-{round}", if self.is_undo() { "undo" } else { "step" })
    }

    fn begin(&self, stage: &Stage<'_>, inbox: &Inbox<'_>, round: &str, id: &str) -> anyhow::Result<()> {
        let (judge, definition) = (&stage.judge, self.definition(round));
        let (saga, (kind, state)) = ((definition.as_str(), id), self.writes);
        judge.queues(&[id])?;
        inbox.execute(&format!(
            "INSERT INTO stops VALUES ('{}', '{state}')",
            judge.idempotency_key(saga, "pay", kind)
        ))?;
        if matches!(self.from, "begun" | "done") {
            let result = (self.from == "done").then(|| inbox::result(&json!({}), None));
            inbox.write(
                &judge.idempotency_key(saga, "pay", "do"),
                &Record { state: self.from.to_owned(), epoch: 1, result },
            )?;
        }
        let sends =
            |attempt: u8| json!({"commit": {"enqueue": [{"queue": id, "message": message(&attempt.to_string())}]}});
        let declined = json!({"then": "permanent", "code": "DECLINED", "text": "no"});
        let attempts = Value::from([if state == "failed" { declined } else { sends(1) }, sends(2)]);
        judge.start(saga, &json!({"key": id, "attempts": attempts, "undo_attempts": attempts}))?;
        if self.is_undo() {
            judge.ack(&judge.receive("judge")?)?;
            judge.cancel(saga)?;
        }
        Ok(())
    }

    fn ends(&self, stage: &Stage<'_>, round: &str, id: &str) -> anyhow::Result<()> {
        let end = if self.is_undo() { SagaStepState::Undone } else { SagaStepState::Done };
        stage.judge.step_is((&self.definition(round), id), "pay", end).map(drop)
    }

    fn check(
        &self,
        stage: &Stage<'_>,
        effects: Option<&Inbox<'_>>,
        second: &Driver,
        round: &str,
        id: &str,
    ) -> anyhow::Result<()> {
        let judge = &stage.judge;
        same("runs after the crash", second.events("began", id).len(), self.reruns)?;
        same("committed messages", judge.stats(id)?.enqueued, u64::from(self.counts > 0))?;
        if self.counts > 0 {
            let sent = judge::json(&judge.receive(id)?.message.unwrap_or_default().body);
            same("the attempt whose commit counts", &sent["key"], &json!(self.counts.to_string()))?;
        }
        let key =
            judge.idempotency_key((&self.definition(round), id), "pay", if self.is_undo() { "undo" } else { "do" });
        effects.map_or(Ok(()), |inbox| same("effects", inbox.effects(&key)?, 1))
    }
}
