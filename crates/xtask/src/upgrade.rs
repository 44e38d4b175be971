//! `cargo xtask upgrade`: builds the last release from the git history, and upgrades a cluster from it under load.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::chaos;
use crate::files::{failed, read};
use crate::report::Report;
use crate::workspace::{Workspace, artifacts, succeeds};

/// The help text.
pub(crate) const USAGE: &str = "\
Builds each release that has a drill in cluster-tests/releases.txt, or those that are named. Three nodes of the
release then run under a load of messages, sagas and a schedule, and are upgraded, rolled back and upgraded again while
leaders are killed. At last the upgrade is finalized, and the history checker judges the run. The release's own `rail`
and SDK are used throughout.

Needs root, and a clone with its history. A release is built once, and kept in the target folder. Ends with
`N passed, N failed`.
";

const RELEASES: &str = include_str!("../../../cluster-tests/releases.txt");

/// A program that uses the SDK. It is built with the SDK of each release.
const SDK_PROGRAM: &str = include_str!("../../../cluster-tests/chaos/examples/released-sdk.rs");

/// The programs that are built of a release.
const PROGRAMS: [&str; 2] = ["rail", "released-sdk"];

/// A line of the list of releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) name: &'static str,
    pub(crate) commit: &'static str,
    drill: &'static str,
}

/// Upgrades from the releases that `args` name, or from all, and prints the summary line.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return Ok(ExitCode::SUCCESS);
    }
    let mut report = Report::default();
    for (name, mut drill) in drills(workspace, args)? {
        report.campaign(&name, &mut drill);
    }
    Ok(report.finish())
}

/// The drills from the releases that `names` name, or from all, each with its title. All their programs are built.
pub(crate) fn drills(workspace: &Workspace, names: &[String]) -> Result<Vec<(String, Command)>, String> {
    // The releases come first: their builds leave their own `rail` in the target folder.
    let built = chosen(names)?.into_iter().map(|release| Ok((release, build(workspace, release)?)));
    let built: Vec<(Release, PathBuf)> = built.collect::<Result<_, String>>()?;
    let drill = |(release, programs): (Release, PathBuf)| {
        let mut command = chaos::drills(workspace)?;
        command.args(["--drill", release.drill, "--short", "--from"]).arg(programs);
        Ok((format!("upgrade from {}", release.name), command))
    };
    built.into_iter().map(drill).collect()
}

pub(crate) fn releases() -> impl Iterator<Item = Release> {
    RELEASES.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut words = line.split_whitespace();
        Some(Release { name: words.next()?, commit: words.next()?, drill: words.next()? })
    })
}

fn chosen(names: &[String]) -> Result<Vec<Release>, String> {
    let rolling = || releases().filter(|release| release.drill != "none");
    let named = |name: &String| {
        let known = || rolling().map(|release| release.name).collect::<Vec<_>>().join(", ");
        let release = rolling().find(|release| release.name == name);
        release.ok_or_else(|| format!("expected one of the releases {}, but got `{name}`", known()))
    };
    if names.is_empty() { Ok(rolling().collect()) } else { names.iter().map(named).collect() }
}

/// Builds the programs of a release unless they are there, and returns their folder.
fn build(workspace: &Workspace, release: Release) -> Result<PathBuf, String> {
    let folder = workspace.target().join("releases").join(release.commit);
    // It is written last, and says which SDK program was built.
    let stamp = folder.join("released-sdk.rs");
    if fs::read_to_string(&stamp).is_ok_and(|built| built == SDK_PROGRAM) {
        return Ok(folder);
    }
    eprintln!("building the release {}", release.name);
    let source = folder.join("source");
    export(workspace, release, &source)?;
    let mut cargo = workspace.cargo("build");
    // Cargo runs at today's root, with today's flags and profile, so that dependencies that are built already are used again.
    cargo.arg("--manifest-path").arg(source.join("Cargo.toml")).args(["--locked", "--workspace"]);
    cargo
        .args(PROGRAMS.into_iter().flat_map(|name| ["--bin", name]))
        .args(["--message-format", "json-render-diagnostics"]);
    for artifact in artifacts(&mut cargo, &format!("the release {}", release.name))? {
        if let Some(program) = artifact.executable {
            fs::copy(&program, folder.join(&artifact.target.name)).map_err(failed("copy", program.as_std_path()))?;
        }
    }
    fs::remove_dir_all(&source).map_err(failed("remove", &source))?;
    fs::write(&stamp, SDK_PROGRAM).map_err(failed("write", &stamp))?;
    Ok(folder)
}

/// Writes the tree of a release to `source`, in place of what is there.
pub(crate) fn unpack(workspace: &Workspace, release: Release, source: &Path) -> Result<(), String> {
    if source.exists() {
        fs::remove_dir_all(source).map_err(failed("remove", source))?;
    }
    fs::create_dir_all(source).map_err(failed("make", source))?;
    let archive = source.join("tree.tar");
    let mut git = Command::new("git");
    git.current_dir(workspace.root()).args(["archive", "--output"]).arg(&archive).arg(release.commit);
    succeeds(&mut git).map_err(|problem| format!("{problem}; a shallow clone needs `git fetch --unshallow`"))?;
    // Two releases have packages of the same name and version, which cargo tells apart only by the times of their files.
    succeeds(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(source))
}

/// The same, with today's profiles and with the SDK program.
fn export(workspace: &Workspace, release: Release, source: &Path) -> Result<(), String> {
    unpack(workspace, release, source)?;
    let manifest = source.join("Cargo.toml");
    let patched = with_profiles_of(&read(&manifest)?, &read(&workspace.root().join("Cargo.toml"))?)?;
    fs::write(&manifest, patched).map_err(failed("write", &manifest))?;
    let programs = source.join("crates/rail/src/bin");
    fs::create_dir_all(&programs).map_err(failed("make", &programs))?;
    fs::write(programs.join("released-sdk.rs"), SDK_PROGRAM).map_err(failed("write to", &programs))
}

/// `manifest` with the profiles of `other`. Both have their profiles at the end.
fn with_profiles_of(manifest: &str, other: &str) -> Result<String, String> {
    const FIRST: &str = "\n[profile.dev]\n";
    let ((before, _), (_, profiles)) =
        manifest.split_once(FIRST).zip(other.split_once(FIRST)).ok_or("expected [profile.dev] in each Cargo.toml")?;
    Ok([before, FIRST, profiles].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_releases_with_a_drill_are_upgraded_from_unless_some_are_named() {
        let lines = RELEASES.lines().filter(|line| !line.starts_with('#')).count();
        assert_eq!(releases().count(), lines, "each line has three words");
        let release = Release { name: "0.4.0", commit: "c6bdf80a", drill: "upgrade" };
        assert_eq!(chosen(&[]), Ok(vec![release]));
        assert_eq!(chosen(&["0.4.0".to_owned()]), Ok(vec![release]));
        assert!(chosen(&["0.3.0".to_owned()]).is_err_and(|problem| problem.contains("releases 0.4.0, but")));
    }

    #[test]
    fn each_release_has_a_fixture() {
        let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cluster-tests");
        for Release { name, .. } in releases() {
            let part = format!("fixtures/releases/{name}.tar.gz");
            assert!(tests.join(&part).exists(), "expected cluster-tests/{part}");
        }
    }

    #[test]
    fn a_release_is_built_with_the_profiles_of_today() {
        let patched = with_profiles_of("[a]\n[profile.dev]\nold\n", "[b]\n[profile.dev]\nnew\n[profile.release]\n");
        assert_eq!(patched.as_deref(), Ok("[a]\n[profile.dev]\nnew\n[profile.release]\n"));
        assert!(with_profiles_of("[a]\n", "[b]\n[profile.dev]\n").is_err());
    }
}
