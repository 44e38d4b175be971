//! Packages from PyPI: the programs that check the files in `deploy/`, and an SDK of KubeMQ.
//!
//! They contain everything they need, so the tests use no network. Each list is installed in a virtual environment of
//! its own next to the build, because their versions exclude each other. It is created again when the list changes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{MARK, empty, is_installed, run};
use crate::workspace::Workspace;

/// Packages in a virtual environment of their own.
pub(super) struct Packages {
    /// The environment variable that tells tests the folder of the programs.
    pub(super) variable: &'static str,
    /// The list, in pip's format.
    list: &'static str,
    /// The environment's folder, next to the build.
    folder: &'static str,
    /// Packages of the list whose source is unpacked into `sources` beside the programs' folder, because it has their
    /// own tests.
    sources: &'static [&'static str],
}

/// The programs that check `deploy/`.
pub(super) const DEPLOY_TOOLS: Packages = Packages {
    variable: "TICKETRAIL_TEST_DEPLOY_TOOLS",
    list: "deploy/requirements.txt",
    folder: "deploy-tools",
    sources: &[],
};

/// KubeMQ's SDK for Python.
pub(super) const KUBEMQ: Packages = Packages {
    variable: "TICKETRAIL_TEST_KUBEMQ",
    list: "cluster-tests/interop/requirements.txt",
    folder: "kubemq",
    sources: &["kubemq"],
};

/// The linter and the type checker for Python. No test uses them.
pub(super) const LINTERS: Packages =
    Packages { variable: "", list: "crates/xtask/src/lint/requirements.txt", folder: "python-linters", sources: &[] };

/// What checks and uploads a release. No test uses it.
pub(super) const RELEASE_TOOLS: Packages =
    Packages { variable: "", list: "crates/xtask/src/dist/requirements.txt", folder: "release-tools", sources: &[] };

impl Packages {
    /// Returns the folder of the programs, and installs them if needed.
    pub(super) fn ensure(&self, workspace: &Workspace) -> Result<PathBuf, String> {
        let folder = workspace.target().join(self.folder);
        self.prepare(&workspace.root().join(self.list), &folder).map_err(|problem| {
            format!(
                "expected the packages of {}, but {problem}\n  Debian, Ubuntu: sudo apt-get install python3-venv    elsewhere: \
                 Python 3.11 or later with venv and pip",
                self.list
            )
        })?;
        Ok(folder.join("bin"))
    }

    fn prepare(&self, list: &Path, folder: &Path) -> Result<(), String> {
        let wanted = fs::read_to_string(list).map_err(|error| format!("{} can't be read: {error}", list.display()))?;
        if is_installed(folder, &wanted) {
            return Ok(());
        }
        eprintln!("installing the packages of {} in {}", list.display(), folder.display());
        empty(folder)?;
        run(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
        let pip = folder.join("bin/pip");
        let quiet = ["--quiet", "--disable-pip-version-check"];
        let wheels = ["--only-binary", ":all:", "--requirement"];
        run(Command::new(&pip).arg("install").args(quiet).args(wheels).arg(list))?;
        let sources = folder.join("sources");
        for package in self.sources {
            let archive = ["--no-deps", "--no-binary", package, "--constraint"];
            run(Command::new(&pip)
                .arg("download")
                .args(quiet)
                .args(archive)
                .arg(list)
                .arg("--dest")
                .arg(&sources)
                .arg(package))?;
        }
        for archive in fs::read_dir(&sources).into_iter().flatten().flatten() {
            run(Command::new("tar")
                .arg("--extract")
                .arg("--directory")
                .arg(&sources)
                .arg("--file")
                .arg(archive.path()))?;
        }
        fs::write(folder.join(MARK), wanted).map_err(|error| format!("{} can't be written: {error}", folder.display()))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_package_has_one_version() {
        let list = include_str!("../../../../deploy/requirements.txt");
        let packages: Vec<&str> = list.lines().filter(|line| !line.starts_with('#')).collect();
        assert!(packages.len() >= 2);
        for package in packages {
            let version = package.split_once("==").map(|(_, version)| version);
            assert!(version.is_some_and(|version| version.starts_with(|c: char| c.is_ascii_digit())), "{package}");
        }
    }
}
