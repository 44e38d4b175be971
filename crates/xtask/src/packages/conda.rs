//! Programs from conda-forge for the files in `deploy/`, the site, the protos and S3: neither Debian nor PyPI has them from their
//! makers. A Python package of conda's own makers installs them, so conda itself is not needed. If that fails, micromamba is asked,
//! if it is on PATH: it may know a mirror.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use super::{MARK, empty, is_installed, run_quietly};
use crate::files;
use crate::setup::find_program;
use crate::workspace::Workspace;

/// The environment variable that tells tests the folder of the programs.
pub(super) const VARIABLE: &str = "TICKETRAIL_TEST_PROGRAMS";

/// The list of programs, one on each line: `PROGRAM PACKAGE==VERSION`.
const LIST: &str = "deploy/programs.txt";

/// The same for programs that no test needs.
const TOOLS: &str = include_str!("tools.txt");

/// Installs packages: the first argument is the folder, the others are packages.
const INSTALL: &str = "
import asyncio, sys
from rattler import VirtualPackage, install, solve

async def main(folder, *packages):
    records = await solve(['conda-forge'], list(packages), virtual_packages=VirtualPackage.detect())
    await install(records, target_prefix=folder, show_progress=False)

asyncio.run(main(*sys.argv[1:]))
";

/// The pauses before an install is tried again: a registry may be out of reach for a moment.
const PAUSES: [Duration; 3] = [Duration::from_secs(5), Duration::from_secs(15), Duration::from_secs(45)];

/// Returns the folder of the programs, and installs those that are not on PATH. `python` is the folder of the Python that
/// has the packages of `deploy/requirements.txt`.
pub(super) fn ensure(workspace: &Workspace, python: &Path) -> Result<PathBuf, String> {
    let folder = workspace.target().join("deploy-programs");
    prepare(&workspace.root().join(LIST), &folder, python).map_err(|problem| {
        format!(
            "expected the programs of {LIST}, but {problem}\n  If conda-forge can't be reached from here, put them on PATH."
        )
    })?;
    Ok(folder.join("bin"))
}

/// Returns the path of one program, and installs nothing else: not every package exists for every architecture.
pub(super) fn alone(workspace: &Workspace, name: &str, python: &Path) -> Result<PathBuf, String> {
    let list = files::read(&workspace.root().join(LIST))? + TOOLS;
    let (_, package) = programs(&list)
        .find(|(program, _)| *program == name)
        .ok_or_else(|| format!("expected {name} in {LIST}, but it is not"))?;
    let folder = workspace.target().join("programs").join(name);
    provide(&[package], &folder, python).map_err(|problem| {
        format!("expected to install {package}, but {problem}\n  If conda-forge can't be reached from here, put {name} on PATH.")
    })?;
    Ok(folder.join("bin").join(name))
}

fn prepare(list: &Path, folder: &Path, python: &Path) -> Result<(), String> {
    let list = fs::read_to_string(list).map_err(|error| format!("{} can't be read: {error}", list.display()))?;
    let missing: Vec<&str> =
        programs(&list).filter(|(program, _)| find_program(program).is_none()).map(|(_, package)| package).collect();
    provide(&missing, folder, python)
}

/// Installs the packages `missing` in `folder`, unless they are there.
pub(super) fn provide(missing: &[&str], folder: &Path, python: &Path) -> Result<(), String> {
    let wanted = missing.join("\n");
    if is_installed(folder, &wanted) {
        return Ok(());
    }
    empty(folder)?;
    if missing.is_empty() {
        fs::create_dir_all(folder).map_err(|error| format!("{} can't be made: {error}", folder.display()))?;
    } else {
        eprintln!("installing {} in {}", missing.join(", "), folder.display());
        install(missing, folder, python)?;
    }
    fs::write(folder.join(MARK), wanted).map_err(|error| format!("{} can't be written: {error}", folder.display()))
}

#[expect(clippy::disallowed_methods, reason = "nothing tells when a registry can be reached again")]
fn install(packages: &[&str], folder: &Path, python: &Path) -> Result<(), String> {
    let mut python = Command::new(python.join("python3"));
    python.args(["-c", INSTALL]);
    let micromamba = find_program("micromamba").map(|micromamba| {
        let mut command = Command::new(micromamba);
        command.args(["create", "--yes", "--channel", "conda-forge", "--prefix"]);
        command
    });
    let mut installers: Vec<Command> = [python].into_iter().chain(micromamba).collect();
    for installer in &mut installers {
        installer.arg(folder).args(packages);
    }
    let mut pauses = PAUSES.into_iter();
    loop {
        let mut problems = Vec::new();
        for installer in &mut installers {
            let Err(problem) = run_quietly(installer) else { return Ok(()) };
            problems.push(problem);
            empty(folder)?;
        }
        let problems = problems.join("\n");
        let Some(pause) = pauses.next() else { return Err(problems) };
        eprintln!("{problems}\ntrying again in {pause:?}");
        sleep(pause);
    }
}

/// The programs in a list, with their packages.
fn programs(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_program_has_a_package_of_one_version() {
        let list: Vec<_> = programs(include_str!("../../../../deploy/programs.txt")).chain(programs(TOOLS)).collect();
        assert!(list.iter().any(|(program, _)| *program == "helm"), "{list:?}");
        for (program, package) in list {
            let version = package.split_once("==").map(|(_, version)| version);
            assert!(version.is_some_and(|version| version.starts_with(|c: char| c.is_ascii_digit())), "{program}");
        }
    }
}
