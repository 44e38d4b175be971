//! Runs each release's own tests and examples of an SDK against today's SDK and server. Baselines check names; this checks behaviour.

mod rust;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::results::Ran;
use super::sdk::{FOLDER, Sdk};
use super::tasks::Sdks;
use crate::files::{failed, read};
use crate::report::Report;
use crate::tally::Tally;
use crate::upgrade::{self, Release};
use crate::workspace::RAIL_BIN;

/// The file of an SDK that lists the tests of releases which may fail today, as `RELEASE NAME KIND: why`.
const LIST: &str = "differences.txt";

/// Why a test may fail: it asks for a wrong result, or it tests what is not public.
const KINDS: [&str; 2] = ["correction:", "private:"];

/// Adds steps for each release that has SDKs to `report`.
pub(super) fn add(sdks: &Sdks<'_>, rail: &Path, with_rust: bool, report: &mut Report) {
    let baselines = sdks.workspace.root().join("cluster-tests/baselines/releases");
    let with_sdks = || upgrade::releases().filter(|release| baselines.join(release.name).join(FOLDER).is_dir());
    if with_rust {
        report.tests("SDKs: the releases' tests of Rust", || rust::run(sdks.workspace, with_sdks(), rail));
    }
    for release in with_sdks() {
        sdks.each(&format!("the tests of {}", release.name), report, |sdk| {
            run(sdks, sdk, release, rail).unwrap_or_else(Tally::failure).of(&format!("{FOLDER}/{}", sdk.name()))
        });
    }
}

fn run(sdks: &Sdks<'_>, sdk: Sdk, release: Release, rail: &Path) -> Result<Tally, String> {
    let listed = read(&sdks.workspace.root().join(FOLDER).join(sdk.name()).join(LIST))?;
    let listed = listed_for(&listed, release.name)?;
    // Not in the target folder, where a build tool would find the settings of today's checkout above it.
    let tree = std::env::temp_dir().join(format!("ticketrail-{}-{}-{}", std::process::id(), release.name, sdk.name()));
    upgrade::unpack(sdks.workspace, release, &tree)?;
    let mut command = sdks.task(sdk, "test-release");
    command.arg(&tree).env(RAIL_BIN, rail);
    let ran = Ran::of(command, |_| {});
    fs::remove_dir_all(&tree).map_err(failed("remove", &tree))?;
    ran.succeeded()?;
    let tally = judge(&ran.lines, &listed);
    if !tally.is_clean() {
        println!("-- {FOLDER}/{}\n{}", sdk.name(), ran.lines.join("\n"));
    }
    Ok(tally)
}

/// The names that `list` has for a release.
fn listed_for<'a>(list: &'a str, release: &str) -> Result<BTreeSet<&'a str>, String> {
    let mut names = BTreeSet::new();
    for line in list.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [of, name, kind, _, ..] if KINDS.contains(&kind) => names.extend((of == release).then_some(name)),
            _ => return Err(format!("expected `RELEASE NAME {} why` in {LIST}, but got `{line}`", KINDS.join("|"))),
        }
    }
    Ok(names)
}

/// A test passes if it is the same as in its release. One that is `listed` must differ, and is not counted.
fn judge(lines: &[String], listed: &BTreeSet<&str>) -> Tally {
    let named = |word: &str| lines.iter().filter_map(|line| line.strip_prefix(word)).collect::<BTreeSet<_>>();
    let (same, differing) = (named("same "), named("differs "));
    let mut tally = Tally { passed: same.difference(&differing).count() as u64, ..Tally::default() };
    for name in differing.difference(listed) {
        tally.add(Tally::failure(format!(
            "expected {name} to pass as in its release; fix the SDK, or list it in {LIST}"
        )));
    }
    for name in listed.difference(&differing) {
        tally.add(Tally::failure(format!("expected {name} to differ, as {LIST} says, but it does not")));
    }
    if tally.passed == 0 {
        tally.add(Tally::failure("expected a line `same NAME` for a test that passed, but got none".to_owned()));
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_fails_unless_it_is_listed_and_so_does_a_stale_entry() {
        let list = "# Why.\n0.2.0 b correction: it lost a digit\n0.3.0 c private: it reads a field\n";
        let counts = |lines: &str, release| {
            let lines: Vec<_> = lines.split(',').map(str::to_owned).collect();
            judge(&lines, &listed_for(list, release).expect("a list")).counts()
        };
        assert_eq!(counts("same a,noise,differs b", "0.2.0"), (1, 0, 0));
        assert_eq!(counts("same a,differs b,differs c", "0.2.0"), (1, 1, 0));
        assert_eq!(counts("same a,same c", "0.3.0"), (2, 1, 0));
        assert_eq!(counts("differs b", "0.2.0"), (0, 1, 0), "nothing has passed");
    }

    #[test]
    fn an_entry_needs_its_kind_and_a_reason() {
        for line in ["0.2.0 b", "0.2.0 b correction:", "0.2.0 b flaky: it fails now and then"] {
            assert!(listed_for(line, "0.3.0").is_err_and(|problem| problem.contains(line)), "{line}");
        }
    }
}
