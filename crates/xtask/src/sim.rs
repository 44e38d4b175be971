//! `cargo xtask sim`: runs nodes and clients in a deterministic simulation.

use std::path::PathBuf;
use std::process::{Command, ExitCode};

use crate::setup::has_built_rocksdb;
use crate::workspace::{Workspace, help_or_become};

/// The help text of the program, so that showing it needs no build.
const USAGE: &str = include_str!("../../../cluster-tests/sim/src/usage.txt");

/// A library that takes twenty minutes of processor time to build.
const ROCKSDB: &str = "librocksdb-sys";

/// Builds `sim`, then replaces this process with it. Returns only if that fails.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    help_or_become(args, USAGE, || Ok(Command::new(build(workspace, &[])?)))
}

/// Builds `sim` and returns its path. If RocksDB is built, the crates of that build are used again. If not, it is left out.
pub(crate) fn build(workspace: &Workspace, args: &[&str]) -> Result<PathBuf, String> {
    if has_built_rocksdb(workspace.target()) {
        workspace.build_as_for_tests("sim", args)
    } else {
        workspace.build("sim", &[&["--package", "ticketrail-sim"], args].concat())
    }
}

/// Checks that the simulation can be built without RocksDB.
pub(crate) fn is_lean(workspace: &Workspace) -> Result<(), String> {
    let packages = workspace.packages_of(&["--package", "ticketrail-sim", "--edges", "normal,build"])?;
    if packages.iter().any(|package| package.starts_with(ROCKSDB)) {
        return Err(format!("expected ticketrail-sim to build without {ROCKSDB}, but it brings it"));
    }
    Ok(())
}
