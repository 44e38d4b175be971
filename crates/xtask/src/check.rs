//! `cargo xtask check`: what to run before each commit.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::ExitCode;

use cargo_metadata::Metadata;

use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::workspace::{FEATURES, Workspace, git};
use crate::{arrows, lint, test, tidy};

/// The help text.
pub(crate) const USAGE: &str = "\
Checks what has changed since the last commit:

  always             cargo fmt --check, arrows, tidy, clippy
  a crate            its unit tests
  core               also whether stored records keep their tags, and each new field of a command raises its format
  an SDK in sdks/    its formatter, linter and type checker; proto/ counts for all SDKs
  another language   its linter and type checker

All other tests are left to `cargo xtask test` and `cargo xtask ci`.
";

/// The crate whose records are compared with those of the last release, and the crate whose unit tests do that.
const FORMAT_GUARD: (&str, &str) = ("ticketrail-core", "ticketrail-baselines");

/// Runs every step, even if an earlier one has failed, and prints the summary line.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    // Without renames, a file that has moved counts in both places.
    let mut changed = git(workspace.root(), &["diff", "-z", "--name-only", "--no-renames", "HEAD", "--"])?;
    changed.extend(git(workspace.root(), &["ls-files", "-z", "--others", "--exclude-standard"])?);
    eprintln!("files that have changed since the last commit: {}", changed.len());

    let mut report = Report::default();
    report.command("format", workspace.cargo("fmt").args(["--all", "--check"]));
    report.step("arrows", || arrows::check(workspace));
    report.step("tidy", || tidy::check(workspace));
    report.step("linters", || lint::check(workspace, |path| changed.iter().any(|changed| changed == path)));
    report.command("clippy", workspace.cargo_with_clippy("check").args(["--workspace", "--all-targets"]));
    Sdks::prepare(workspace, &sdks_of(&changed), &mut report).lint(&mut report);
    let metadata = workspace.metadata()?;
    let packages = packages_of(&metadata, &changed);
    if !packages.is_empty() {
        let selection = packages.iter().chain([&FEATURES]).map(|package| format!("--package={package}"));
        let args = selection.chain(["--lib", "--bins"].map(str::to_owned));
        report.tests("unit tests", || Ok(test::cargo_test(workspace, args)));
    }
    Ok(report.finish())
}

/// The packages whose unit tests the `changed` paths need. A path belongs to the innermost package around it.
fn packages_of<'a>(metadata: &'a Metadata, changed: &[String]) -> BTreeSet<&'a str> {
    let owner = |path: &String| {
        let file = Path::new(&metadata.workspace_root).join(path);
        let with_manifest = |folder: &Path| {
            metadata.workspace_packages().into_iter().find(|package| package.manifest_path == folder.join("Cargo.toml"))
        };
        file.ancestors().find_map(with_manifest).map(|package| package.name.as_str())
    };
    let mut packages: BTreeSet<&str> = changed.iter().filter_map(owner).collect();
    packages.extend(packages.contains(FORMAT_GUARD.0).then_some(FORMAT_GUARD.1));
    packages
}

/// The SDKs whose linters the `changed` paths need.
fn sdks_of(changed: &[String]) -> Vec<Sdk> {
    let is_changed =
        |sdk: &Sdk| changed.iter().any(|path| path.starts_with("proto/") || Sdk::of_path(path) == Some(*sdk));
    Sdk::ALL.into_iter().filter(is_changed).collect()
}

#[cfg(test)]
mod tests {
    use cargo_metadata::MetadataCommand;

    use super::*;

    fn owned(paths: &[&str]) -> Vec<String> {
        paths.iter().map(|path| (*path).to_owned()).collect()
    }

    #[test]
    fn paths_lead_to_their_packages() {
        let metadata = MetadataCommand::new().no_deps().exec().expect("the workspace");
        for (path, packages) in [
            ("crates/node/src/lib.rs", ["ticketrail-node"].as_slice()),
            ("crates/rail/Cargo.toml", &["ticketrail"]),
            ("cluster-tests/src/removed.rs", &["ticketrail-cluster-tests"]),
            ("cluster-tests/conformance/src/main.rs", &["ticketrail-conformance"]),
            ("cluster-tests/conformance/rust/src/main.rs", &["ticketrail-rust-driver"]),
            ("crates/core/src/command.rs", &[FORMAT_GUARD.1, FORMAT_GUARD.0]),
            ("docs/adr/README.md", &[]),
        ] {
            assert_eq!(Vec::from_iter(packages_of(&metadata, &owned(&[path]))), packages, "{path}");
        }
    }

    #[test]
    fn an_sdk_is_touched_by_its_own_files_and_by_the_protos() {
        assert_eq!(sdks_of(&owned(&["sdks/go/worker.go", "sdks/go/tasks", "sdks/java/pom.xml"])), [Sdk::Java, Sdk::Go]);
        assert_eq!(sdks_of(&owned(&["proto/ticketrail/v1/a.proto"])), Sdk::ALL);
        assert_eq!(sdks_of(&owned(&["Cargo.lock", "crates/client/src/lib.rs", "sdks/README.md"])), []);
    }
}
