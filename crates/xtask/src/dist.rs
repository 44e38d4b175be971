//! `cargo xtask dist`: makes what a release publishes, and tries each part outside the checkout.
//!
//! - [`program`], [`image`], [`chart`], [`sdk`]: one part each; [`dockerfile`]: the configuration of the image;
//! - [`notices`], [`sbom`]: what the artifacts contain; [`registries`]: what registries demand of them;
//! - [`languages`]: tries the SDKs in `sdks/`;
//! - [`pgo`]: builds `rail`; [`node`]: a node to try a program with.

mod chart;
mod dockerfile;
pub(crate) mod image;
mod languages;
pub(crate) mod node;
pub(crate) mod notices;
mod pgo;
mod program;
pub(crate) mod registries;
pub(crate) mod sbom;
pub(crate) mod sdk;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use self::notices::Notices;
use crate::files::{self, Scratch, failed, output};
use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::tally::Tally;
use crate::workspace::Workspace;

/// The help text.
pub(crate) const USAGE: &str = "\
Makes these in `dist` in the target folder, and publishes nothing: an archive with an optimised `rail` and its
completions, the container image, the Helm package, the packages of the five SDKs, a wheel and an npm package with
`rail`, an SBOM of each, and SHA256SUMS. Then it tries each outside the checkout, and ends with `N passed, N failed`.
The trials from a git URL take the last commit. It needs Debian or a derivative, but no Docker; for the toolchains,
see `cargo xtask help sdks`.
To run the image it needs root or user namespaces; without them that step is skipped, and with CI=true it fails.
`rail` gets profile-guided optimisation, so its Rust code is compiled twice, and RocksDB once more. That needs
llvm-profdata: the one that LLVM_PROFDATA names, or else rustup's `llvm-tools`, which it installs.

  --rail PROGRAM  packs this program instead of building one
  --only-rail     only builds `rail`, and prints its path
  --notices DIR   only writes the licence, the notices and the SBOM of `rail` into DIR
";

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(crate) const SUMS: &str = "SHA256SUMS";

/// Runs every step that does not need one that has failed, and prints the summary line.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let rail = match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => pgo::build(workspace)?,
        ["--only-rail"] => {
            println!("{}", pgo::build(workspace)?.display());
            return Ok(ExitCode::SUCCESS);
        }
        ["--rail", program] => fs::canonicalize(program).map_err(failed("find", Path::new(program)))?,
        ["--notices", folder] => return Notices::write(workspace, Path::new(folder)).map(|_| ExitCode::SUCCESS),
        ["-h" | "--help"] => {
            print!("{USAGE}");
            return Ok(ExitCode::SUCCESS);
        }
        _ => {
            eprintln!(
                "expected `--rail PROGRAM`, `--only-rail`, `--notices DIR` or no argument, but got `{}`; see `cargo xtask help dist`",
                args.join(" ")
            );
            return Ok(ExitCode::from(crate::EXIT_USAGE));
        }
    };
    let dist = workspace.target().join("dist");
    if dist.exists() {
        fs::remove_dir_all(&dist).map_err(failed("remove", &dist))?;
    }
    fs::create_dir_all(&dist).map_err(failed("create", &dist))?;
    let (outside, mut report) = (Scratch::new("dist")?, Report::default());
    let folder = |name: &str| outside.0.join(name);

    let notices = Notices::write(workspace, &folder("notices"))?;
    let archive = report.step("make the archive", || program::build(workspace, &rail, &notices, &dist));
    let image = report.step("make the image", || {
        let archive = dist.join(image::file_name(image::architecture()?));
        image::build(workspace, &rail, &notices, &archive, &sbom::beside(&dist, &archive)).map(|()| archive)
    });
    let chart = report.step("make the Helm package", || chart::build(workspace, &dist));
    let crates = report.step("make the crates", || sdk::build(workspace, &dist));
    let mut sdks = Sdks::prepare(workspace, &Sdk::ALL, &mut report);
    sdks.package(&rail, &notices.folder, &dist, &mut report);
    report.step("make the SBOMs", || registries::write_sboms(workspace, &notices, &dist));
    report.step("make the checksums", || write_sums(&dist));

    trial(&mut report, "checksums", || output(Command::new("sha256sum").args(["--check", SUMS]).current_dir(&dist)));
    trial(&mut report, "SBOMs", || registries::check_sboms(workspace, &dist));
    trial(&mut report, "notices", || registries::check_notices(&dist));
    trial(&mut report, "PyPI's rules", || registries::check_for_pypi(workspace, &dist));
    trial(&mut report, "SDK: dependencies and files", || sdk::check(workspace));
    let unpack = |archive: PathBuf| program::Unpacked::of(&archive, &folder("archive"));
    let unpacked = archive.and_then(|archive| report.step("archive: unpack", || unpack(archive)));
    let node = unpacked.as_ref().and_then(|unpacked| try_archive(&mut report, unpacked));
    if let Some(image) = image {
        try_image(&mut report, &image, &folder("image"));
    }
    if let Some(chart) = chart {
        trial(&mut report, "Helm package: lint and render", || chart::try_out(workspace, &chart, &outside.0));
    }
    if let (Some(node), Some(())) = (node, crates) {
        let try_out = |example: PathBuf| sdk::try_out(&example, &node.address);
        trial(&mut report, "SDK: from the crates", || try_out(sdk::from_crates(workspace, &dist, &folder("crates"))?));
        trial(&mut report, "SDK: from a git URL", || try_out(sdk::from_git(workspace, &folder("git"))?));
    }
    if let Some(unpacked) = &unpacked {
        languages::try_out(workspace, sdks, unpacked, [&dist, &outside.0], &mut report);
    }
    println!("the files of {VERSION}: {}", dist.display());
    Ok(report.finish())
}

/// Runs a step that counts as one test.
fn trial<T>(report: &mut Report, name: &str, work: impl FnOnce() -> Result<T, String>) -> Option<T> {
    let mut result = None;
    report.tests(name, || {
        result = Some(work()?);
        Ok(Tally { passed: 1, ..Tally::default() })
    });
    result
}

/// Returns a node that runs the program of the archive.
fn try_archive(report: &mut Report, unpacked: &program::Unpacked) -> Option<node::Node> {
    trial(report, "archive: version and completions", || unpacked.describes_itself());
    trial(report, "archive: send and receive", || unpacked.serve())
}

fn try_image(report: &mut Report, archive: &Path, folder: &Path) {
    let Some(unpacked) = trial(report, "image: digests", || image::Unpacked::of(archive, folder)) else { return };
    report.tests("image: send and receive", || match unpacked.permission() {
        Ok(permission) => unpacked.try_out(&permission).map(|()| Tally { passed: 1, ..Tally::default() }),
        Err(problem) if std::env::var("CI").is_ok_and(|ci| ci == "true") => Err(problem),
        Err(problem) => {
            eprintln!("skipped: needs root or user namespaces: {problem}");
            Ok(Tally { skipped: 1, ..Tally::default() })
        }
    });
}

/// Lists all files in `dist` and in its folders.
pub(crate) fn write_sums(dist: &Path) -> Result<(), String> {
    files::write(&dist.join(SUMS), &output(Command::new("sha256sum").args(files::below(dist)?).current_dir(dist))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_in_folders_have_checksums_too() {
        let dist = Scratch::new("sums").expect("a folder");
        let names = ["a.whl", "maven/io/client.jar", "z.tgz"];
        names.iter().for_each(|name| files::write(&dist.0.join(name), name).expect("a file"));
        write_sums(&dist.0).expect("checksums");
        let sums = files::read(&dist.0.join(SUMS)).expect("checksums");
        let line = |name| format!("{}  {name}\n", files::sha256(&dist.0.join(name)).expect("a checksum"));
        assert_eq!(sums, names.map(line).concat());
    }
}
