//! What tells the newest format from that of the last release.

use anyhow::{bail, ensure};
use serde_json::{Value, json};

use super::Caller;

/// The format of entries that the program under test switches to.
pub const NEWEST_FORMAT: u64 = *ticketrail_core::command::ENTRY_FORMATS.end() as u64;

/// Whether a failure without `give_up` gives up a stuck step at `url`, as it does before format 13. It starts a saga with the new `id`.
pub fn failure_gives_up(url: &str, id: &str) -> anyhow::Result<bool> {
    let mut caller = Caller::connect(url.to_owned())?;
    let mut must = |method: &str, request: Value| {
        let answer = caller.call(method, &request)?;
        ensure!(answer["error"].is_null(), "expected {method} to succeed at {url}, but got {answer}");
        Ok(answer)
    };
    let steps = json!([{"name": "confirm", "pivot": true}, {"name": "paid", "signal": true}]);
    must("PutSagaDefinition", json!({"definition": {"name": "invoice", "deadline": "600s", "steps": steps}}))?;
    let saga = json!({"definition": "invoice", "id": id});
    must("StartSaga", json!({"saga": saga}))?;
    // The first one makes the step stuck.
    for reason in ["no funds", "written off"] {
        let failure = json!({"code": "DECLINED", "text": reason});
        must("CompleteStep", json!({"saga": saga, "step": "paid", "failure": failure, "reason": reason}))?;
    }
    let found = must("GetSaga", json!({"saga": saga}))?;
    match found["saga"]["steps"][1]["state"].as_str() {
        Some("SAGA_STEP_STATE_GIVEN_UP") => Ok(true),
        Some("SAGA_STEP_STATE_STUCK") => Ok(false),
        _ => bail!("expected a step that is stuck or given up, but got {found}"),
    }
}
