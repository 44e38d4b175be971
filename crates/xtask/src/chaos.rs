//! `cargo xtask chaos`: builds `rail` and the chaos drills, and runs the drills.

use std::process::{Command, ExitCode};

use crate::packages;
use crate::workspace::{Profile, Workspace, help_or_become};

/// The help text of the program, so that showing it needs no build.
const USAGE: &str = include_str!("../../../cluster-tests/chaos/src/usage.txt");

/// Builds the program, then replaces this process with it. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    help_or_become(args, USAGE, || drills(workspace))
}

/// The command that runs the drills, built.
pub(crate) fn drills(workspace: &Workspace) -> Result<Command, String> {
    let dir = workspace.target().join("chaos");
    std::fs::create_dir_all(&dir).map_err(|error| format!("expected to make {}, but {error}", dir.display()))?;
    let rail = workspace.build_rail(Profile::Dev)?;
    let chaos = workspace.build_as_for_tests("chaos", &[])?;
    let mut command = Command::new(chaos);
    // The drill `region` finds QuickCart beside `rail`. It and `buckets` need an S3 server.
    workspace.build_as_for_tests("quickcart", &[])?;
    packages::conda(workspace)?;
    packages::expose(workspace, &mut command);
    command.arg("--rail").arg(rail).arg("--dir").arg(dir);
    Ok(command)
}
