//! `cargo xtask sdks`: the SDKs for Go, Java, Python and TypeScript, and the conformance suite, which Rust's passes too.
//!
//! - [`sdk`]: which SDKs there are; [`tasks`]: runs their scripts; [`follow`], [`results`]: read and count what those report;
//! - [`together`]: the conformance suite, the tutorials, QuickCart and the benchmark;
//! - [`last_release`]: the pages of the last release; [`arguments`]: the command line.

mod arguments;
mod follow;
mod last_release;
mod results;
mod sdk;
mod tasks;
mod together;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use self::arguments::{Arguments, Languages, RUST, Task};
pub(crate) use self::results::Ran;
pub(crate) use self::sdk::{FOLDER, Sdk};
pub(crate) use self::tasks::Sdks;
use self::together::Conformance;
pub(crate) use self::together::{POLYGLOT, demo};
use crate::files::failed;
use crate::report::Report;
use crate::workspace::{GetRail, Profile, Workspace, become_program};
use crate::{packages, setup};

/// The help text.
pub(crate) const USAGE: &str = "\
Runs a task for the languages that are named, or for all: rust, go, java, python, typescript. Without a task, it runs
what the gate runs: lint, test, conformance, and three drivers that are broken on purpose, each of which must fail.
It ends with the time of each step and `N passed, N failed`. Cargo checks the Rust SDK, so the first three omit it.

  generate     makes each SDK's private code from proto/
  lint         formatters, linters and type checkers; fails if generated code is stale
  test         builds each SDK, and runs its unit tests
  conformance  runs the conformance suite against real nodes. It takes these options:
                 --list          names the cases
                 --case NAME     runs only this case; may be repeated
                 --kill-leaders  runs on three nodes, and kills their leader again and again
  tutorials    runs the first-saga tutorial in each language, exactly as its page says
  quickcart    runs QuickCart with workers in all languages, and its audit
  last-release runs the last release's tutorials and how-to programs against today's code; it needs the git history

  --rail PROGRAM  tests against this program instead of building one

The toolchains must be on PATH. `cargo xtask bench sdks [LANG]...` measures each SDK's throughput and failover.
";

/// The option of the suite that kills leaders.
const KILL_LEADERS: &str = "--kill-leaders";

/// A run of about a minute, slow enough for nodes and workers in five languages to share two cores.
const QUICKCART_SIZE: [&str; 4] = ["--orders", "500", "--rate", "10"];

/// Runs the task that `args` name, and prints the summary line.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let Arguments { task, languages, options, rail } = match understand(args, Arguments::parse) {
        Ok(arguments) => arguments,
        Err(code) => return Ok(code),
    };
    if options.iter().any(|option| option == "--list") {
        return become_program(Command::new(workspace.build_as_for_tests(together::RUNNER, &[])?).arg("--list"));
    }
    let rail = || match &rail {
        Some(rail) => std::fs::canonicalize(rail).map_err(failed("find", rail)),
        None => setup::ensure(workspace).and_then(|()| workspace.build_rail(Profile::Dev)),
    };
    let rail = if matches!(task, Task::Generate | Task::Lint) {
        PathBuf::new()
    } else {
        packages::install(workspace, "debian").and_then(|_| rail())?
    };
    let mut report = Report::default();
    let mut sdks = Sdks::prepare(workspace, &languages.sdks, &mut report);
    match task {
        Task::Gate => {
            sdks.lint(&mut report);
            sdks.build(&mut report);
            sdks.test(&rail, &mut report);
            add_conformance(&sdks, &rail, languages.rust, &mut report);
        }
        Task::Generate => sdks.generate(&mut report),
        Task::Lint => sdks.lint(&mut report),
        Task::Test => {
            sdks.build(&mut report);
            sdks.test(&rail, &mut report);
        }
        Task::Conformance => {
            sdks.build(&mut report);
            if let Some(suite) = Conformance::build(&sdks, &rail, languages.rust, &mut report) {
                suite.cases(&options, &mut report);
            }
        }
        Task::Tutorials => {
            if let Some(suite) = Conformance::build(&sdks, &rail, languages.rust, &mut report) {
                suite.tutorials(&mut report);
            }
        }
        Task::Quickcart => {
            sdks.build(&mut report);
            add_quickcart(&sdks, &rail, &mut report);
        }
        Task::LastRelease => last_release::add(&sdks, &rail, languages.rust, &mut report),
    }
    Ok(report.finish())
}

/// `cargo xtask bench sdks`. Returns only if that fails, or `args` ask for help.
pub(crate) fn bench(workspace: &Workspace, rail: GetRail<'_>, args: &[String]) -> Result<ExitCode, String> {
    understand(args, Languages::parse).map_or_else(Ok, |languages| together::bench(workspace, rail, &languages))
}

/// Reads `args`. If they ask for help or make no sense, this prints the answer, and the error is the exit code.
fn understand<T>(args: &[String], parse: fn(&[String]) -> Result<T, String>) -> Result<T, ExitCode> {
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return Err(ExitCode::SUCCESS);
    }
    parse(args).map_err(|problem| {
        eprintln!("{problem}; see `cargo xtask help sdks`");
        ExitCode::from(crate::EXIT_USAGE)
    })
}

/// Builds `rail` for the tests of the SDKs, as a step of `report`.
fn build_rail(workspace: &Workspace, report: &mut Report) -> Option<PathBuf> {
    report.step("SDKs: build rail", || workspace.build_rail(Profile::Dev))
}

/// Builds the conformance suite and Rust's driver ahead of their use, as a step of `report`.
pub(crate) fn build_conformance(sdks: &Sdks<'_>, rail: &Path, report: &mut Report) {
    Conformance::build(sdks, rail, true, report);
}

/// Adds the conformance suite for `sdks`, which are built, to `report`. With `rust`, the Rust SDK takes part, and the drivers that
/// are broken on purpose. The suite holds drivers to time limits, so nothing may run beside it.
pub(crate) fn add_conformance(sdks: &Sdks<'_>, rail: &Path, rust: bool, report: &mut Report) {
    if let Some(suite) = Conformance::build(sdks, rail, rust, report) {
        suite.cases(&[], report);
        suite.bites(report);
    }
}

/// Adds the campaign of `soak` to `report`.
pub(crate) fn add_campaign(workspace: &Workspace, report: &mut Report) {
    let Some(rail) = build_rail(workspace, report) else { return };
    let mut sdks = Sdks::prepare(workspace, &Sdk::ALL, report);
    sdks.build(report);
    if let Some(suite) = Conformance::build(&sdks, &rail, true, report) {
        suite.cases(&[KILL_LEADERS, "--provider-outage=60"].map(str::to_owned), report);
        suite.tutorials(report);
    }
    add_quickcart(&sdks, &rail, report);
}

/// Adds the campaign `last-release` to `report`.
pub(crate) fn add_last_release(workspace: &Workspace, report: &mut Report) {
    let Some(rail) = build_rail(workspace, report) else { return };
    last_release::add(&Sdks::prepare(workspace, &Sdk::ALL, report), &rail, true, report);
}

/// Adds the campaign of the example shops to `report`.
pub(crate) fn add_shops(workspace: &Workspace, report: &mut Report) {
    let Some(rail) = build_rail(workspace, report) else { return };
    let mut sdks = Sdks::prepare(workspace, &Sdk::ALL, report);
    sdks.build(report);
    sdks.build_shops(report);
    sdks.test_shops(&rail, report);
    together::shops_under_kills(&sdks, &rail, report);
}

fn add_quickcart(sdks: &Sdks<'_>, rail: &Path, report: &mut Report) {
    if let Some(mut demo) = together::quickcart(sdks, rail, report) {
        report.tests("SDKs: QuickCart", || crate::demo::test(demo.args(QUICKCART_SIZE)));
    }
}
