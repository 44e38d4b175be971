//! The Rust SDK's part: a copy of today's workspace gets a release's tests and examples in place of its own.

use std::fs;
use std::path::Path;

use super::{LIST, judge, listed_for};
use crate::files::{self, Scratch, failed, read};
use crate::sdks::results::Ran;
use crate::tally::Tally;
use crate::upgrade::{self, Release};
use crate::workspace::{FEATURES, RAIL_BIN, Workspace, git};

const CRATE: &str = "crates/client";

pub(super) fn run(
    workspace: &Workspace,
    releases: impl Iterator<Item = Release>,
    rail: &Path,
) -> Result<Tally, String> {
    let list = read(&workspace.root().join(CRATE).join("tests").join(LIST))?;
    let scratch = Scratch::new("releases-rust")?;
    let (today, released) = (scratch.0.join("today"), scratch.0.join("released"));
    for path in git(workspace.root(), &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])? {
        if workspace.root().join(&path).is_file() {
            files::copy(&workspace.root().join(&path), &today.join(&path))?;
        }
    }
    let mut all = Tally::default();
    for release in releases {
        upgrade::unpack(workspace, release, &released)?;
        update_mocks(workspace, release, &released)?;
        let mut lines = Vec::new();
        for (folder, verb, kind) in [("tests", "test", "--test"), ("examples", "build", "--example")] {
            let own = today.join(CRATE).join(folder);
            fs::remove_dir_all(&own).map_err(failed("remove", &own))?;
            fs::rename(released.join(CRATE).join(folder), &own).map_err(failed("replace", &own))?;
            for target in files::below(&own)?.iter().filter_map(|file| target_of(file)) {
                let mut cargo = workspace.cargo(verb);
                cargo.arg("--manifest-path").arg(today.join("Cargo.toml"));
                cargo.args(["--package", "ticketrail-client", "--package", FEATURES, "--all-features", kind, target]);
                // With the checkout's wrapper, the copy's crates would take the place of the checkout's in the target folder.
                cargo
                    .env("RUSTC_WORKSPACE_WRAPPER", "")
                    .env("CARGO_TARGET_DIR", workspace.target())
                    .env(RAIL_BIN, rail);
                let ran = Ran::of(cargo, |_| {});
                if ran.succeeded().is_err() {
                    println!("-- {CRATE}, {target} of {}\n{}", release.name, ran.lines.join("\n"));
                }
                lines.extend(verdicts(target, &ran.lines, ran.succeeded().is_ok()));
            }
        }
        all.add(judge(&lines, &listed_for(&list, release.name)?).of(&format!("{CRATE}, {}", release.name)));
    }
    Ok(all)
}

/// A release's mock servers implement the generated services, which grow. A diff adds what they lack, and changes no assertion.
fn update_mocks(workspace: &Workspace, release: Release, tree: &Path) -> Result<(), String> {
    let diff = workspace.root().join(CRATE).join(format!("tests/mocks/{}.diff", release.name));
    if diff.is_file() {
        // Inside another repository, git would skip these paths.
        git(tree, &["init", "--quiet"])?;
        git(tree, &["apply", &diff.to_string_lossy()])?;
    }
    Ok(())
}

/// The name of the program whose root is `file`.
fn target_of(file: &Path) -> Option<&str> {
    let file = file.to_str()?;
    file.strip_suffix("/main.rs").or_else(|| file.strip_suffix(".rs")).filter(|name| !name.contains('/'))
}

/// A line for each test that has `printed` its result. The target itself has one if it has no tests, or fails outside them.
fn verdicts(target: &str, printed: &[String], has_succeeded: bool) -> Vec<String> {
    let word = |is_same| if is_same { "same" } else { "differs" };
    let results = printed.iter().filter_map(|line| line.strip_prefix("test ")?.split_once(" ... "));
    let results: Vec<_> = results.map(|(name, result)| (name, result == "ok")).collect();
    let mut lines: Vec<_> =
        results.iter().map(|(name, is_same)| format!("{} {target}::{name}", word(*is_same))).collect();
    if results.is_empty() || (!has_succeeded && results.iter().all(|(_, is_same)| *is_same)) {
        lines.push(format!("{} {target}", word(has_succeeded)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_that_does_not_compile_or_crashes_differs() {
        let of = |printed: &str, has_succeeded| {
            verdicts("t", &printed.split(',').map(str::to_owned).collect::<Vec<_>>(), has_succeeded).join(",")
        };
        assert_eq!(of("test a ... ok,test b ... FAILED,test result: FAILED", false), "same t::a,differs t::b");
        assert_eq!(of("error[E0046]", false), "differs t");
        assert_eq!(of("test a ... ok,SIGABRT", false), "same t::a,differs t");
        assert_eq!(of("Finished", true), "same t");
        let targets = ["a.rs", "b/main.rs", "b/c.rs", "d.txt"].map(|file| target_of(Path::new(file)));
        assert_eq!(targets, [Some("a"), Some("b"), None, None]);
    }
}
