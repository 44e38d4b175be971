//! `cargo xtask planted`: builds known bugs into the simulation, and checks that a seed catches each.

use std::process::{Command, ExitCode};

use crate::sim;
use crate::workspace::{Workspace, help_or_become};

/// The help text of the program, so that showing it needs no build.
const USAGE: &str = include_str!("../../../cluster-tests/sim/src/planted.txt");

/// The arguments that make cargo build the bugs in. The build for tests has them anyway.
const WITH_BUGS: [&str; 2] = ["--features", "ticketrail-sim/planted"];

/// The command `sim planted`, built with the bugs.
pub(crate) fn hunt(workspace: &Workspace) -> Result<Command, String> {
    let mut command = Command::new(sim::build(workspace, &WITH_BUGS)?);
    command.arg("planted");
    Ok(command)
}

/// Builds `sim` with the bugs, then replaces this process with it. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    help_or_become(args, USAGE, || hunt(workspace))
}
