//! A record answers only for the saga that wrote it, and for its resent twin.

use std::time::Duration;

use anyhow::ensure;
use serde_json::{Value, json};
use ticketrail_proto::v1::SagaStepState as State;

use super::body;
use crate::inbox::{self, Inbox, Record};
use crate::judge::{self, SagaId, signal, step};
use crate::stage::Stage;
use crate::wait::{same, until};

pub(super) fn id_again(stage: &Stage<'_>) -> anyhow::Result<()> {
    let (judge, inbox) = (&stage.judge, Inbox::open(stage.world));
    judge.queues(&["charge", "refund"])?;
    // These sagas stay open until they are cancelled or signalled, so none is forgotten before it is judged.
    let steps = vec![step("pay", "charge", "refund"), signal("shipped")];
    judge.define_for("order", steps, Some(Duration::from_secs(1)))?;
    let postgres = inbox.settings();
    let driver =
        stage.worker(json!({"do": "participate", "steps": ["charge"], "undos": ["refund"], "postgres": postgres}))?;
    let input = |key: &str| body(key, [json!({"output": {"of": key}})]);
    let output = |saga| anyhow::Ok(judge::json(&judge.step_is(saga, "pay", State::Done)?.output)["of"].clone());
    let again = |saga, key: &str| {
        until("the earlier saga to be forgotten", || judge.start(saga, &input(key)))?;
        same("whose output the step has", output(saga)?, key)
    };
    let ship = |(definition, id): SagaId<'_>| {
        driver.ask(json!({"do": "signal", "definition": definition, "id": id, "step": "shipped"})).map(drop)
    };

    let (shipped, cancelled) = (("order", "shipped"), ("order", "cancelled"));
    again(shipped, "first")?;
    again(cancelled, "undone")?;
    ship(shipped)?;
    judge.cancel(cancelled)?;
    again(shipped, "second")?;
    ship(shipped)?;
    again(cancelled, "after an undo")?;
    judge.cancel(cancelled)?;
    judge.acked_cleanly("refund", 2)?;
    let calls = until("a step and its undo", || {
        let calls = driver.events("began", "after an undo");
        same("calls", calls.len(), 2).map(|()| calls)
    })?;
    same("the output that is undone", &calls[1]["own_output"], &json!({"of": "after an undo"}))?;
    let plain = |saga, direction| Value::from(judge.idempotency_key(saga, "pay", direction));
    same("the key of the first saga", &driver.event("began", "undone")?["idempotency_key"], &plain(cancelled, "do"))?;
    let own = calls[0]["idempotency_key"].as_str().unwrap_or_default();
    let (before, after) = own.split_once('@').unwrap_or_default();
    let is_own = before.ends_with("|pay|do") && after.trim_start_matches(char::is_numeric) == "|cancelled";
    ensure!(is_own, "expected a key with the start of the later saga, but got {own}");
    let keys = json!([calls[1]["forward_key"], calls[1]["idempotency_key"]]);
    same("the keys of its undo", keys, json!([own, own.replace("|do@", "|undo@")]))?;

    until("the second saga to be forgotten", || judge.resend(shipped, &input("twin")))?;
    // Nothing tells a twin with another input from a new saga. Its undo must not undo the second saga.
    judge.step_fails(shipped, "pay", "SAGA_ID_REUSED")?;
    judge.cancel_by_force(shipped)?;
    judge.acked_cleanly("refund", 3)?;
    until("the refused saga to be forgotten", || judge.resend(shipped, &input("second")))?;
    same("whose output a resent saga with the same input gets", output(shipped)?, "second")?;
    same("runs with that input", driver.events("began", "second").len(), 1)?;

    // A saga from a backup does not repeat a later one with its id. That started in the year 2286, and has another input.
    let restored = ("order", "restored");
    let later = Record { state: "done".to_owned(), epoch: 1, result: Some(b"1 9999999999999 1 1".to_vec()) };
    inbox.write(&judge.idempotency_key(restored, "pay", "saga"), &later)?;
    judge.resend(restored, &input("restored"))?;
    same("whose output a saga has that is older than the owner's latest", output(restored)?, "restored")?;

    // As 0.3.0 has left them, without an owner. Its workers may still do the undo, so a record that has failed is used again.
    let result = inbox::result(&json!({"of": "0.3.0"}), None);
    for (state, result, has_plain_key) in [("done", Some(result), false), ("failed", None, true)] {
        let key = judge.idempotency_key(("order", state), "pay", "do");
        inbox.write(&key, &Record { state: state.to_owned(), epoch: 1, result })?;
        inbox.execute(&format!(
            "UPDATE ticketrail_inbox SET changed_at = now() - interval '8 days' WHERE key = '{key}'"
        ))?;
        again(("order", state), state)?;
        let later = driver.event("began", state)?;
        same(&format!("whether {later} has the plain key"), later["idempotency_key"] == *key, has_plain_key)?;
    }
    same("runs of the resent saga", driver.events("began", "twin").len(), 0)
}
