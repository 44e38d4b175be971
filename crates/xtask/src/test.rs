//! `cargo xtask test`, the README's test command: `cargo test --workspace`, with its results added up.

use std::process::ExitCode;

use crate::report::Report;
use crate::sdks::Ran;
use crate::tally::Tally;
use crate::workspace::Workspace;

/// The help text.
pub(crate) const USAGE: &str = "\
Installs g++, make and libclang if they are missing, runs `cargo test --workspace`, and ends with `N passed, N failed`.
Tests that need more, such as PostgreSQL, a browser, root or minutes of time, are ignored with that reason.
`cargo xtask ignored` runs them, and so does the gate.
";

/// Runs all tests that are not ignored, and prints the summary line.
pub(crate) fn run(workspace: &Workspace) -> ExitCode {
    let mut report = Report::default();
    report.tests("cargo test --workspace", || Ok(cargo_test(workspace, ["--workspace".to_owned()])));
    report.finish()
}

/// Runs `cargo test` with `args`, shows its output, and counts its results.
pub(crate) fn cargo_test(workspace: &Workspace, args: impl IntoIterator<Item = String>) -> Tally {
    let mut cargo = workspace.cargo("test");
    cargo.args(args).args(["--no-fail-fast", "--color=never"]);
    let ran = Ran::of(cargo, |line| println!("{line}"));
    count(&ran.lines, ran.succeeded())
}

/// Adds up cargo's lines `test result: ok. 3 passed; 0 failed; …`. If the build fails or a test program crashes, no such line has
/// the failure, so `ended` counts too.
fn count(lines: &[String], ended: Result<(), String>) -> Tally {
    let sum = |word: &str| -> u64 {
        let results = lines.iter().filter_map(|line| line.strip_prefix("test result: "));
        results.filter_map(|result| result.split_once(word)?.0.rsplit(' ').next()?.parse::<u64>().ok()).sum()
    };
    let failed_test = |line: &String| Some(line.strip_prefix("test ")?.strip_suffix(" ... FAILED")?.to_owned());
    let failures = lines.iter().filter_map(failed_test).collect();
    let mut tally = Tally { passed: sum(" passed;"), failed: sum(" failed;"), skipped: 0, failures };
    if let Err(problem) = ended
        && tally.failed == 0
    {
        tally.add(Tally::failure(problem));
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: &str = "test result: ok. 40 passed; 0 failed; 2 ignored; 0 measured";

    fn lines(lines: &[&str]) -> Vec<String> {
        lines.iter().map(|line| (*line).to_owned()).collect()
    }

    #[test]
    fn the_results_of_all_programs_are_added_up() {
        let printed = lines(&[PASSED, "test a::b ... FAILED", "test result: FAILED. 3 passed; 1 failed; 0 ignored"]);
        let tally = count(&printed, Err("exit status: 101".to_owned()));
        assert_eq!(tally, Tally { passed: 43, failed: 1, skipped: 0, failures: vec!["a::b".to_owned()] });
    }

    #[test]
    fn a_crash_counts_as_a_failure() {
        assert_eq!(count(&lines(&[PASSED]), Ok(())).counts(), (40, 0, 0));
        assert_eq!(count(&lines(&[PASSED]), Err("SIGABRT".to_owned())).counts(), (40, 1, 0));
    }
}
