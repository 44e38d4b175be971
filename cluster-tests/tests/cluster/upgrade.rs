//! A data directory of an old version opens, answers as that version did, and goes on. `fixtures/make-data-dir.sh` wrote it.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ticketrail_cluster_tests::replay;
use ticketrail_cluster_tests::server::{Server, rail};

use crate::turns;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster-tests/fixtures/first-format.tar.gz");

/// Runs `rail`, and returns what it prints as JSON.
fn ask(server: &Server, line: &str) -> anyhow::Result<Value> {
    let output =
        Command::new(rail()?).args(line.split(' ')).args(["-o", "json", "--address", &server.url()]).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Today's name of a key that the old `rail` has printed.
fn renamed(key: &str) -> &str {
    match key {
        "due_at" => "available_at",
        "line" => "group_position",
        "at" => "dead_lettered_at",
        key => key,
    }
}

/// Whether `new` says all that `old` says. It may have more fields.
fn includes(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(_), Value::Object(old)) => old.iter().all(|(field, old)| {
            new.get(renamed(field)).is_some_and(|new| match field.as_str() {
                // The lease runs on from the moment at which the server leads.
                "remaining_ms" => {
                    new.as_i64().zip(old.as_i64()).is_some_and(|(new, old)| (0..60_000).contains(&(old - new)))
                }
                _ => includes(new, old),
            })
        }),
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| includes(new, old))
        }
        _ => new == old,
    }
}

#[test]
fn a_data_directory_of_the_first_format_answers_the_same() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    ensure!(Command::new("tar").args(["-xzf", FIXTURE]).current_dir(&dir).status()?.success(), "expected {FIXTURE}");
    let read = |name: &str| fs::read_to_string(dir.path().join(name));
    let mut server = Server::start(dir.path(), &[])?;
    for queue in ["orders", "orders.dlq"] {
        let old: Value = serde_json::from_str(&read(&format!("{queue}.json"))?)?;
        let new = ask(&server, &format!("msg peek {queue} --state any"))?;
        ensure!(includes(&new, &old), "expected {old:#}, but got {new:#}");
    }
    ask(&server, &format!("msg ack {}", read("lease-token")?.trim()))?;

    // The old version had no redrive.
    ask(&server, "dlq redrive orders --yes").with_context(|| server.log())?;
    let received = ask(&server, "msg receive orders --max 10")?;
    let bodies: Vec<_> = received.as_array().into_iter().flatten().filter_map(|one| one["body"].as_str()).collect();
    ensure!(
        bodies == ["urgent", "blocked", "dead", &"large".repeat(2_000)],
        "expected four messages, but {received:#}"
    );

    ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
    // This version makes the same state of the old entries, byte for byte.
    replay::check_dir(&server.data_dir()).map(drop)
}
