//! `cargo xtask planted`: builds known bugs into the simulation, and checks that a seed catches each.

use std::process::{Command, ExitCode};

use crate::sim;
use crate::workspace::{Workspace, help_or_become};

/// The help text of the program, so that showing it needs no build.
const USAGE: &str = include_str!("../../../cluster-tests/sim/src/planted.txt");

/// The bugs that `cargo xtask ci` checks: one in the core, one in snapshots, one in the durability of the log.
const GATE: [&str; 3] = ["repeat-runs-again", "snapshot-without-sessions", "answer-before-sync"];

/// The arguments that make cargo build the bugs in.
const WITH_BUGS: [&str; 2] = ["--features", "ticketrail-sim/planted"];

/// Checks a few bugs, and all that the tests of `core` catch. Returns an error if one is not caught.
pub(crate) fn few(workspace: &Workspace) -> Result<(), String> {
    let mut hunt = hunt(workspace)?;
    hunt.args(GATE.iter().flat_map(|bug| ["--bug", bug]));
    succeeds(hunt)?;
    // The histories of sagas and of dependencies and the golden scripts in `core` catch these.
    let mut histories = workspace.cargo("test");
    histories.args(["--workspace", "--test", "rules"]).args(WITH_BUGS).arg("planted::");
    succeeds(histories)
}

fn succeeds(mut command: Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("expected each bug to be caught, but {command:?} ended with {status}")),
        Err(error) => Err(format!("expected to start {command:?}, but it failed: {error}")),
    }
}

/// The command `sim planted`, built with the bugs.
fn hunt(workspace: &Workspace) -> Result<Command, String> {
    let mut command = Command::new(sim::build(workspace, &WITH_BUGS)?);
    command.arg("planted");
    Ok(command)
}

/// Builds `sim` with the bugs, then replaces this process with it. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    help_or_become(args, USAGE, || hunt(workspace))
}
