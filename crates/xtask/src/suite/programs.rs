//! The test programs of a build.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use cargo_metadata::Artifact;

use crate::workspace::{Workspace, artifacts};

/// A test program.
#[derive(Debug)]
pub(super) struct Program {
    /// The folder of its package, and for an integration test its name too: `core`, `core/rules`.
    pub(super) name: String,
    path: PathBuf,
    package: PathBuf,
}

impl Program {
    /// The program, started as cargo starts it.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package).stdin(Stdio::null());
        command
    }

    /// Whether it lists no test. If it cannot list them, it is run, and fails there.
    fn is_empty(&self) -> bool {
        let listed = self.command().args(["--list", "--format", "terse"]).output();
        listed.is_ok_and(|listed| listed.status.success() && listed.stdout.is_empty())
    }

    fn of(artifact: Artifact) -> Option<Program> {
        let path = artifact.executable.filter(|_| artifact.profile.test)?.into_std_path_buf();
        let package = artifact.manifest_path.parent()?;
        let folder = package.file_name()?;
        let name =
            if artifact.target.is_test() { format!("{folder}/{}", artifact.target.name) } else { folder.to_owned() };
        Some(Program { name, path, package: package.into() })
    }
}

/// Builds the test programs of the packages that `selection` names. Examples are left to clippy: no test runs them.
pub(super) fn build(workspace: &Workspace, selection: &[String]) -> Result<Vec<Program>, String> {
    let mut command = workspace.cargo("test");
    command.args(selection).args(["--no-run", "--message-format", "json-render-diagnostics"]);
    if !selection.iter().any(|arg| arg.starts_with("--test=")) {
        command.arg("--tests");
    }
    let mut programs: Vec<Program> =
        artifacts(&mut command, "the tests")?.into_iter().filter_map(Program::of).collect();
    programs.retain(|program| !program.is_empty());
    programs.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(programs)
}
