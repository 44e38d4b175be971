//! Sagas that a release has started move to a new version after the upgrade. They gain search keys, and finish.

use std::path::Path;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use ticketrail_cluster_tests::release::{Caller, FIXTURES, Fixture};
use ticketrail_cluster_tests::replay;
use ticketrail_poll::{DEADLINE, poll};

use crate::releases::start;
use crate::turns;

/// The queue of all steps that a new version adds or moves.
const QUEUE: &str = "mended";

/// Running sagas of one definition in a fixture.
struct Case {
    namespace: &'static str,
    definition: &'static str,
    /// Each id, with the search key that its input gives.
    sagas: &'static [(&'static str, Option<&'static str>)],
    /// The path in the input that is searched.
    path: &'static str,
    /// The step that moves to [`QUEUE`].
    moved: &'static str,
    /// Whether a step is added at the top, which gives all others new numbers. That is refused after the pivot.
    renumbers: bool,
}

const BASKET: Case =
    Case { namespace: "market", definition: "basket", sagas: &[], path: "input.total", moved: "/5", renumbers: false };

#[test]
fn sagas_of_0_2_0_migrate_after_the_upgrade() -> anyhow::Result<()> {
    // They wait for a signal before the pivot, and their inputs are not JSON.
    let sagas = &[("order-0", None), ("order-13", None)];
    let orders = Case { namespace: "default", definition: "order", sagas, moved: "/3", renumbers: true, ..BASKET };
    migrate_after_the_upgrade(
        "0.2.0",
        &[orders, Case { sagas: &[("basket-1", Some("2")), ("basket-3", Some("25"))], ..BASKET }],
    )
}

#[test]
fn sagas_of_0_3_0_migrate_after_the_upgrade() -> anyhow::Result<()> {
    // The first is stuck in the step that moves.
    let sagas =
        &[("basket-4", Some("27")), ("basket-5", Some("26")), ("basket-6", Some("19")), ("basket-11", Some("28"))];
    // Its items are open, and its input is stored in pages.
    let import = Case {
        definition: "import",
        sagas: &[("i-1", Some("s-2"))],
        path: "input.lines[38].seller",
        moved: "/0/steps/0",
        renumbers: true,
        ..BASKET
    };
    migrate_after_the_upgrade("0.3.0", &[Case { sagas, ..BASKET }, import])
}

fn migrate_after_the_upgrade(release: &str, cases: &[Case]) -> anyhow::Result<()> {
    let _turn = turns::together();
    let fixture = Fixture::unpack(&Path::new(FIXTURES).join(format!("{release}.tar.gz")))?;
    let (mut server, _) = start(&fixture, &[])?;
    let mut caller = Caller::connect(server.url())?;
    for case in cases {
        let mended = case.new_version(&mut caller)?;
        case.migrates_and_finishes(&mut caller, &mended).with_context(|| case.definition)?;
    }
    ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
    replay::check_dir(&server.data_dir()).map(drop)
}

fn must(caller: &mut Caller, method: &str, request: &Value) -> anyhow::Result<Value> {
    let answer = caller.call(method, request)?;
    ensure!(answer["error"].is_null(), "expected {method} to succeed for {request}, but got {answer}");
    Ok(answer)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Case {
    /// Checks that the sagas still run. Returns the request that stores the new version with `search`.
    fn new_version(&self, caller: &mut Caller) -> anyhow::Result<Value> {
        let stored = must(caller, "GetSagaDefinition", &json!({"namespace": self.namespace, "name": self.definition}))?;
        let mut put =
            json!({"namespace": self.namespace, "definition": self.mend(&stored["definition"]["definition"])?});
        put["definition"]["search"] = json!([self.path, "steps.thank.output.receipt"]);
        for (id, _) in self.sagas {
            let saga = self.get(caller, id)?;
            ensure!(
                saga["version"] == 1 && saga["phase"] == "SAGA_PHASE_RUNNING",
                "expected a running saga, but got {saga}"
            );
        }
        Ok(put)
    }

    fn mend(&self, definition: &Value) -> anyhow::Result<Value> {
        let mut mended = definition.clone();
        mended["steps"].pointer_mut(self.moved).context("expected the step that moves")?["queue"] = json!(QUEUE);
        let steps = mended["steps"].as_array_mut().context("expected steps")?;
        steps.push(json!({"name": "thank", "queue": QUEUE}));
        if self.renumbers {
            steps[0]["after"] = json!({});
            if let Some(pivot) = steps.iter().position(|step| step["pivot"] == true) {
                steps[pivot]["after"] = json!({"steps": ["screen", steps[pivot - 1]["name"]]});
            }
            steps.insert(0, json!({"name": "screen", "queue": QUEUE}));
        }
        Ok(mended)
    }

    /// Some of the stored steps have had attempts.
    fn migration(&self, version: &Value) -> Value {
        let ids: Vec<_> = self.sagas.iter().map(|(id, _)| id).collect();
        json!({"namespace": self.namespace, "definition": self.definition, "version": version, "ids": ids,
            "allowRepeats": true})
    }

    fn migrates_and_finishes(&self, caller: &mut Caller, put: &Value) -> anyhow::Result<()> {
        let version = must(caller, "PutSagaDefinition", put)?["version"].clone();
        let answer = must(caller, "MigrateSaga", &self.migration(&version))?;
        let moved = items(&answer["results"]).filter(|result| result["outcome"] == "SAGA_MIGRATION_OUTCOME_MIGRATED");
        ensure!(moved.count() == self.sagas.len(), "expected all sagas to move, but got {answer}");
        for (id, key) in self.sagas {
            key.map_or(Ok(()), |key| self.finds(caller, key, id))?;
            let saga = poll(DEADLINE, || self.advance(caller, id)).with_context(|| format!("finish {id}"))?;
            ensure!(saga["version"] == version, "expected version {version}, but got {saga}");
            self.finds(caller, &format!("receipt of {id}"), id)?;
        }
        Ok(())
    }

    /// Does what a saga waits for. No worker reads the old queue of the step that has moved. Returns the saga once it is completed.
    fn advance(&self, caller: &mut Caller, id: &str) -> anyhow::Result<Option<Value>> {
        let saga = self.get(caller, id)?;
        for step in items(&saga["steps"]) {
            let mut request = json!({"saga": self.key(id), "step": step["name"]});
            let is_stuck = step["state"] == "SAGA_STEP_STATE_STUCK";
            if step["queue"].is_null()
                && step["items"].is_null()
                && (is_stuck || step["state"] == "SAGA_STEP_STATE_LIVE")
            {
                request["output"] = json!(BASE64_STANDARD.encode("yes"));
                must(caller, "CompleteStep", &request)?;
            } else if is_stuck {
                must(caller, "RetryStep", &request)?;
            }
        }
        for queue in [QUEUE, "charge"] {
            let receive = json!({"namespace": self.namespace, "queue": queue, "maxMessages": 100, "wait": "0s"});
            for delivery in items(&caller.call("Receive", &receive)?["deliveries"]) {
                let of = delivery["saga"]["saga"]["id"].as_str().context("expected a message of a saga")?;
                let output = BASE64_STANDARD.encode(json!({"receipt": format!("receipt of {of}")}).to_string());
                let ack = json!({"leaseToken": delivery["leaseToken"], "ack": {"output": output}});
                must(caller, "Settle", &json!({"settlements": [ack]}))?;
            }
        }
        Ok((saga["phase"] == "SAGA_PHASE_COMPLETED").then_some(saga))
    }

    fn finds(&self, caller: &mut Caller, key: &str, id: &str) -> anyhow::Result<()> {
        let found = must(caller, "ListSagas", &json!({"namespace": self.namespace, "searchKey": key}))?;
        let ids: Vec<_> = items(&found["sagas"]).map(|saga| &saga["key"]["id"]).collect();
        ensure!(ids == [id], "expected {key:?} to find {id}, but got {ids:?}");
        Ok(())
    }

    fn get(&self, caller: &mut Caller, id: &str) -> anyhow::Result<Value> {
        Ok(must(caller, "GetSaga", &json!({"saga": self.key(id)}))?["saga"].take())
    }

    fn key(&self, id: &str) -> Value {
        json!({"namespace": self.namespace, "definition": self.definition, "id": id})
    }
}
