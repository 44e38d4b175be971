//! `cargo xtask test`: builds all test programs once, runs them side by side, and counts the results.
//!
//! - [`programs`]: builds the test programs; [`lanes`]: which of them run at the same time;
//! - [`counted`]: runs one, and counts its results.

mod counted;
mod lanes;
mod programs;

use std::ffi::OsString;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

pub(crate) use self::counted::follow;
use self::lanes::Lane;
use self::programs::Program;
use crate::libtest::{Reader, Tally};
use crate::packages;
use crate::report::Report;
use crate::sdks::{self, Sdk, Sdks};
use crate::workspace::{Profile, RAIL_BIN, Workspace};

/// How long the output may stay open after a test program has ended. If it takes longer, a test has left a process behind.
pub(crate) const STRAGGLERS: Duration = Duration::from_secs(5);

/// The argument that selects all packages for cargo.
const WORKSPACE: &str = "--workspace";

/// Builds and runs all tests, and prints the summary line.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    let mut report = Report::default();
    let sdks = Sdks::prepare(workspace, &Sdk::ALL, &mut report);
    add_all_tests(workspace, sdks, &mut report);
    Ok(report.finish())
}

/// Adds the steps that build and run all tests of the workspace and of `sdks` to `report`.
pub(crate) fn add_all_tests(workspace: &Workspace, sdks: Sdks<'_>, report: &mut Report) {
    let selection = [WORKSPACE.to_owned()];
    let Some(suite) = Suite::build(workspace, &selection, true, report) else { return };
    suite.run_all(report);
    if let Some(rail) = sdks::build_rail(workspace, report) {
        sdks::add_tests(sdks, &rail, true, report);
    }
}

/// Test programs that are built, and what they need to run.
pub(crate) struct Suite<'a> {
    workspace: &'a Workspace,
    /// The arguments that select the packages for cargo.
    selection: &'a [String],
    programs: Vec<Program>,
    /// The variables that tell tests where `rail` and the installed packages are.
    variables: Vec<(&'static str, OsString)>,
}

impl<'a> Suite<'a> {
    /// Builds the tests that `selection` names, as a step of `report`. With `outside`, also builds `rail` and installs the packages
    /// for tests that drive it from outside. `None`: the build failed.
    pub(crate) fn build(
        workspace: &'a Workspace,
        selection: &'a [String],
        outside: bool,
        report: &mut Report,
    ) -> Option<Self> {
        let mut variables = Vec::new();
        let programs = report.step("build", || {
            let programs = programs::build(workspace, selection)?;
            if outside {
                variables.push((RAIL_BIN, workspace.build_rail(Profile::Dev)?.into()));
            }
            Ok(programs)
        })?;
        if outside {
            report.step("packages", || {
                let installed = packages::ensure(workspace);
                variables.extend(installed.folders.into_iter().map(|(name, folder)| (name, folder.into())));
                // They tell why tests will be skipped.
                if skips_are_failures() && !installed.problems.is_empty() {
                    return Err(installed.problems.join("\n"));
                }
                installed.problems.iter().for_each(|problem| eprintln!("tests will be skipped: {problem}"));
                Ok(())
            });
        }
        Some(Suite { workspace, selection, programs, variables })
    }

    /// Runs all programs and the doc tests, side by side, as a step of `report`.
    pub(crate) fn run_all(&self, report: &mut Report) {
        let mut docs = self.workspace.cargo("test");
        docs.args(self.selection).args(["--doc", "--no-fail-fast", "--"]);
        let programs = self.programs.iter().map(|program| (program.name.as_str(), program.command()));
        let jobs = programs.chain([(lanes::DOC_TESTS, docs)]).collect();
        let mut parts = Vec::new();
        report.tests("tests", || {
            let mut all = Tally::default();
            for (name, took, tally) in lanes::run(jobs, |name, command| self.run_quietly(name, command)) {
                parts.push((name.to_owned(), took));
                all.add(tally);
            }
            Ok(all)
        });
        report.break_down(parts);
    }

    /// Runs the program `name`, and shows its output as it comes. `args` are for libtest; `sizes` tell tests how large they are.
    pub(crate) fn run_one(&self, name: &str, args: &[&str], sizes: &[(&str, String)]) -> Result<Tally, String> {
        let program = self.programs.iter().find(|program| program.name == name);
        let mut command =
            program.ok_or_else(|| format!("expected the test program {name}, but it is not built"))?.command();
        self.count(name, command.args(args).envs(sizes.iter().cloned()), &mut std::io::stdout())
    }

    /// Runs a program, and shows its output at its end, so that it does not mix with that of others.
    fn run_quietly<'n>(&self, name: &'n str, command: Command) -> (&'n str, Duration, Tally) {
        let (begun, mut output) = (Instant::now(), Vec::new());
        let tally = self.count(name, &mut Lane::of(name).prepare(command), &mut output);
        let tally = tally.unwrap_or_else(Tally::failure).of(name);
        println!("-- {name}{}", String::from_utf8_lossy(&output));
        (name, begun.elapsed(), tally)
    }

    fn count(&self, name: &str, command: &mut Command, out: &mut dyn std::io::Write) -> Result<Tally, String> {
        command.arg("--show-output").envs(self.variables.iter().cloned());
        let reader = Reader::new(skips_are_failures());
        // Programs without a test are never run. Doc tests cannot be listed beforehand, and many crates have none.
        let may_be_empty = name == lanes::DOC_TESTS && !self.selection.iter().any(|arg| arg == WORKSPACE);
        counted::counted(command, out, if may_be_empty { reader.or_empty() } else { reader }, STRAGGLERS)
    }
}

/// Whether a skipped test counts as a failure, as it does in CI.
pub(crate) fn skips_are_failures() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}
