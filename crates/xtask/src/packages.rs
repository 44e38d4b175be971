//! The tools of tests, linters and releases. `.ci/install` installs them, with each package manager's own commands.

use std::path::PathBuf;
use std::process::Command;

use crate::workspace::{Workspace, succeeds};

/// The part of `.ci/install` with the programs of `.ci/environment.yml`.
const CONDA: &str = "conda";

/// Installs a part of `.ci/install` unless it is up to date, and returns its folder.
pub(crate) fn install(workspace: &Workspace, part: &str) -> Result<PathBuf, String> {
    let mut script = workspace.command(workspace.root().join(".ci/install"));
    succeeds(script.arg(part).env("CARGO_TARGET_DIR", workspace.target()))?;
    Ok(folder(workspace).join(part))
}

/// The path of a program of `.ci/environment.yml`.
pub(crate) fn program(workspace: &Workspace, name: &str) -> Result<PathBuf, String> {
    Ok(conda(workspace)?.join("bin").join(name))
}

/// The folder of the environment that `.ci/environment.yml` describes.
pub(crate) fn conda(workspace: &Workspace) -> Result<PathBuf, String> {
    install(workspace, CONDA)
}

/// Tells a test where the tools are. They come last on PATH, so that their Python and OpenSSL do not hide the machine's.
pub(crate) fn expose(workspace: &Workspace, test: &mut Command) {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":");
    path.push(folder(workspace).join(CONDA).join("bin"));
    test.env("PATH", path).env("TICKETRAIL_TEST_TOOLS", folder(workspace));
}

fn folder(workspace: &Workspace) -> PathBuf {
    workspace.target().join("tools")
}
