//! `cargo xtask demo`: builds `rail` and `quickcart`, and runs the demo of the order system.

use std::process::{Command, ExitCode};

use crate::workspace::{Profile, Workspace, become_program};

/// The first argument that selects the pipeline of queues, `rail demo`.
const QUEUES: &str = "queues";

/// Builds the programs, then replaces this process with the demo. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let rail = workspace.build_rail(Profile::Dev)?;
    if let Some((first, args)) = args.split_first()
        && first == QUEUES
    {
        return become_program(Command::new(rail).arg("demo").args(args));
    }
    let quickcart = workspace.build_as_for_tests("quickcart", &[])?;
    become_program(Command::new(quickcart).arg("demo").arg("--rail").arg(rail).args(args))
}
