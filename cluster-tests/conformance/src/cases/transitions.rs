//! The inbox's transitions: for each record that 0.1.0 can have written, what a step and an undo do with it.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_proto::v1::SagaStepState;

use crate::driver::Driver;
use crate::inbox::{self, Inbox, Record};
use crate::judge::{self, signal, step};
use crate::stage::{Stage, with};
use crate::wait::same;

/// The epoch of each record that is there before. It is higher than any receive count here.
const EPOCH: i64 = 40;

/// One row of the table.
struct Row {
    /// The state of the record before, with `+` if it has a result. Empty: there is none.
    before: &'static str,
    /// `step` or `undo`; `undo, yes` and `undo, no` have an `ask` handler with that answer.
    comes: &'static str,
    /// How the handler ends, if it runs.
    then: &'static str,
    /// `runs`, `runs in doubt` or `does not run`.
    handler: &'static str,
    /// `acked`, or the code of the failure.
    verdict: &'static str,
    after: &'static str,
}

const fn row([before, comes, then, handler, verdict, after]: [&'static str; 6]) -> Row {
    Row { before, comes, then, handler, verdict, after }
}

#[rustfmt::skip]
const TABLE: &[Row] = &[
    row(["",         "step",      "return",    "runs",          "acked",       "done+"]),
    row(["",         "step",      "retry",     "runs",          "CODE",        "begun"]),
    row(["",         "step",      "permanent", "runs",          "CODE",        "failed"]),
    row(["failed",   "step",      "return",    "runs",          "acked",       "done+"]),
    row(["begun",    "step",      "return",    "runs",          "acked",       "done+"]),
    row(["begun",    "step",      "permanent", "runs",          "CODE",        "begun"]),
    row(["done+",    "step",      "return",    "does not run",  "acked",       "done+"]),
    row(["undoing",  "step",      "return",    "does not run",  "STEP_UNDONE", "undoing"]),
    row(["undoing+", "step",      "return",    "does not run",  "STEP_UNDONE", "undoing+"]),
    row(["undone",   "step",      "return",    "does not run",  "STEP_UNDONE", "undone"]),
    row(["",         "undo",      "return",    "does not run",  "acked",       "undone"]),
    row(["failed",   "undo",      "return",    "does not run",  "acked",       "undone"]),
    row(["begun",    "undo",      "return",    "does not run",  "CALL_OPEN",   "undoing"]),
    row(["done+",    "undo",      "return",    "runs",          "acked",       "undone"]),
    row(["done+",    "undo",      "retry",     "runs",          "CODE",        "undoing+"]),
    row(["undoing+", "undo",      "return",    "runs",          "acked",       "undone"]),
    row(["undoing",  "undo",      "return",    "runs in doubt", "acked",       "undone"]),
    row(["undone",   "undo",      "return",    "does not run",  "acked",       "undone"]),
    row(["begun",    "undo, yes", "return",    "runs",          "acked",       "undone"]),
    row(["begun",    "undo, no",  "return",    "does not run",  "CALL_OPEN",   "undoing"]),
    row(["undoing",  "undo, no",  "return",    "does not run",  "acked",       "undone"]),
];

fn stored_output() -> Value {
    json!({"hold": "stored"})
}

fn new_output() -> Value {
    json!({"hold": "new"})
}

pub(super) fn all(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    judge.queues(&["next"])?;
    for (comes, ask) in
        [(["step", "undo"].as_slice(), None), (&["undo, yes"], Some(true)), (&["undo, no"], Some(false))]
    {
        let [charge, refund] = ["charge", "refund"].map(|queue| format!("{queue}-{}", json!(ask)));
        // The participant does not receive from the queues `nobody` and `judge`, so it gets a saga's step or its undo, never both.
        judge.define("step", vec![step("pay", &charge, "nobody"), signal("shipped")])?;
        judge.define("undo", vec![step("pay", "judge", &refund), signal("shipped")])?;
        let command = json!({"do": "participate", "steps": [charge], "undos": [refund], "postgres": inbox.settings()});
        let driver = stage.worker(with(command, json!({"ask": ask, "timeout_ms": 600_000})))?;
        let rows = || TABLE.iter().zip(1..).filter(|(row, _)| comes.contains(&row.comes));
        for (row, number) in rows() {
            row.begin(stage, &inbox, &format!("row-{number}"))?;
        }
        let context = |row: &Row| format!("{} finds {:?}", row.comes, row.before);
        for (row, number) in rows() {
            row.is_settled(stage, &format!("row-{number}")).context(context(row))?;
        }
        driver.stop()?;
        for (row, number) in rows() {
            row.check(stage, &inbox, &driver, &format!("row-{number}")).context(context(row))?;
        }
    }
    same("messages of stored commits", judge.stats("next")?.enqueued, 1)
}

impl Row {
    fn is_undo(&self) -> bool {
        self.comes != "step"
    }

    fn definition(&self) -> &'static str {
        if self.is_undo() { "undo" } else { "step" }
    }

    fn stored_result(stage: &Stage<'_>) -> Vec<u8> {
        inbox::result(&stored_output(), Some((&stage.judge.namespace, "next")))
    }

    /// Writes the record, and has the message sent.
    fn begin(&self, stage: &Stage<'_>, inbox: &Inbox<'_>, id: &str) -> anyhow::Result<()> {
        let (judge, saga) = (&stage.judge, (self.definition(), id));
        if !self.before.is_empty() {
            let result = self.before.ends_with('+').then(|| Self::stored_result(stage));
            let record = Record { state: self.before.replace('+', ""), epoch: EPOCH, result };
            inbox.write(&judge.idempotency_key(saga, "pay", "do"), &record)?;
        }
        let script =
            json!([{"then": self.then, "output": new_output(), "code": "CODE", "text": "no", "delay_ms": 3_600_000}]);
        judge.start(saga, &json!({"key": id, "attempts": script, "undo_attempts": script}))?;
        if self.is_undo() {
            judge.ack(&judge.receive("judge")?)?;
            judge.cancel(saga)?;
        }
        Ok(())
    }

    fn is_settled(&self, stage: &Stage<'_>, id: &str) -> anyhow::Result<()> {
        let (judge, saga) = (&stage.judge, (self.definition(), id));
        match self.verdict {
            "acked" if self.is_undo() => judge.step_is(saga, "pay", SagaStepState::Undone).map(drop),
            "acked" => {
                let output = judge::json(&judge.step_is(saga, "pay", SagaStepState::Done)?.output);
                same("the output", output, if self.handler == "runs" { new_output() } else { stored_output() })
            }
            code => judge.step_fails(saga, "pay", code).map(drop),
        }
    }

    fn check(&self, stage: &Stage<'_>, inbox: &Inbox<'_>, driver: &Driver, id: &str) -> anyhow::Result<()> {
        let key = stage.judge.idempotency_key((self.definition(), id), "pay", "do");
        let had_result = self.before.ends_with('+');
        let began = driver.events("began", id);
        same("handlers that ran", began.len(), usize::from(self.handler != "does not run"))?;
        if let Some(call) = began.first() {
            same("in doubt", &call["in_doubt"], self.handler == "runs in doubt")?;
            same("its own output", &call["own_output"], &json!(had_result.then(stored_output)))?;
            ensure!(self.before.is_empty() || call["epoch"] == EPOCH + 1, "expected the next epoch, but got {call}");
        }
        let asked = driver.all("asked").iter().any(|asked| asked["forward_key"] == *key);
        same("asked", asked, self.comes.contains(','))?;

        let Record { state, result, .. } = inbox.read(&key)?;
        let expected = if had_result { Self::stored_result(stage) } else { inbox::result(&new_output(), None) };
        same(
            "the record",
            (state, result),
            (self.after.replace('+', ""), self.after.ends_with('+').then_some(expected)),
        )
    }
}
