//! `cargo xtask baselines`: builds what the program in `cluster-tests/baselines` looks at, and runs it.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::packages;
use crate::workspace::{FEATURES, Profile, Workspace, help_or_become, succeeds};

/// The help text.
pub(crate) const USAGE: &str = "\
Compares the protos, commands, JSON output, settings, metrics, routes, error reasons, the Rust SDK and the schema of
what is stored with those of each release. Prints a line for each thing that is gone or has changed, and then exits
with 1. `cargo xtask baselines record 0.2.0` records the tree as a new release. See docs/compatibility.md.
";

/// Replaces this process with the program. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    help_or_become(args, USAGE, || program(workspace))
}

/// The step of the gate. The program prints the breaches.
pub(crate) fn check(workspace: &Workspace) -> Result<(), String> {
    succeeds(&mut program(workspace)?)
}

fn program(workspace: &Workspace) -> Result<Command, String> {
    let mut command = Command::new(workspace.build_as_for_tests("baselines", &[])?);
    command.current_dir(workspace.root()).arg("--tree").arg(workspace.root());
    command.arg("--rail").arg(workspace.build_rail(Profile::Dev)?);
    command.arg("--sdk").arg(describe_sdk(workspace)?);
    command.arg("--buf").arg(packages::program(workspace, "buf")?);
    Ok(command)
}

/// Has rustdoc describe the SDK in JSON, and returns the path of that file.
fn describe_sdk(workspace: &Workspace) -> Result<PathBuf, String> {
    let folder = workspace.target().join("baselines");
    let json = folder.join("ticketrail_client.json");
    // A file from an earlier run must not pass for a new one. There may be none.
    let _ = std::fs::remove_file(&json);
    let mut cargo = workspace.cargo("test");
    cargo.args(["--quiet", "--doc", "--package", FEATURES, "--package", "ticketrail-client"]);
    cargo.env("RUSTDOC", workspace.root().join("cluster-tests/baselines/rustdoc-json"));
    succeeds(cargo.env("TICKETRAIL_TEST_RUSTDOC_JSON", folder)).map(|()| json)
}
