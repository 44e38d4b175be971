//! The drills of the gate, in their short form, one at a time. `cargo xtask soak drills` runs all drills in the same form.

use std::process::Command;
use std::sync::{Mutex, PoisonError};

use ticketrail_cluster_tests::server::rail;

/// Drills measure, so one runs at a time. This lock is for `cargo test`; nextest has the group `timed`.
static TURN: Mutex<()> = Mutex::new(());

fn drill(name: &str) -> anyhow::Result<()> {
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    // Where what a failed drill wrote is kept.
    let dir = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("chaos");
    let output = Command::new(env!("CARGO_BIN_EXE_chaos"))
        .args(["--short", "--drill", name])
        .arg("--dir")
        .arg(dir)
        .env("TICKETRAIL_TEST_RAIL_BIN", rail()?)
        .output()?;
    let told = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    println!("{told}");
    anyhow::ensure!(output.status.success(), "expected drill {name} to pass, but {}:\n{told}", output.status);
    Ok(())
}

#[test]
#[ignore = "needs root"]
fn drill_1_kill_leader() -> anyhow::Result<()> {
    drill("kill-leader")
}

#[test]
#[ignore = "needs root"]
fn drill_9_isolated_leader() -> anyhow::Result<()> {
    drill("isolated-leader")
}

#[test]
#[ignore = "needs root"]
fn drill_31_schedules() -> anyhow::Result<()> {
    drill("schedules")
}

#[test]
#[ignore = "needs root"]
fn drill_6_saga_workers() -> anyhow::Result<()> {
    drill("saga-workers")
}
