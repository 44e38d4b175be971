//! `cargo xtask ignored`: the Rust tests that `cargo test` ignores, because they need more than Rust. cargo-nextest runs them, with
//! the settings in `.config/nextest.toml`. [`junit`] reads its results.

mod junit;

use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use serde_json::Value;

use crate::files::{self, Scratch};
use crate::packages;
use crate::report::Report;
use crate::tally::Tally;
use crate::workspace::{Profile, RAIL_BIN, Workspace, succeeds};

/// The help text.
pub(crate) const USAGE: &str = "\
Installs the tools of .ci/install, and runs the Rust tests that `cargo test` ignores: those that need PostgreSQL, a
browser, another toolchain, root or minutes of time. The arguments go to `cargo nextest run`, such as a part of a
test's name. The gate runs most of these tests, and `cargo xtask soak ignored` all of them.
";

/// The parts of `.ci/install` that the gate's ignored tests need.
pub(crate) const GATE_TOOLS: [&str; 3] = ["debian", "conda", "node"];

/// The parts that the other ignored tests need as well.
const INTEROP_TOOLS: [&str; 2] = ["kubemq-python", "kubemq-rust"];

/// How many of the slowest tests the summary lists.
const SLOWEST: usize = 12;

/// The arguments of a run. They take precedence over the caller's variables: no test is retried, and all run after a failure.
const RUN: [&str; 6] =
    ["run", "--run-ignored=only", "--retries=0", "--no-fail-fast", "--no-input-handler", "--show-progress=counter"];

/// The files in which cargo describes the workspace, and nextest the programs. With them, a run needs no cargo, and so does not wait
/// for another build.
const CARGO_METADATA: &str = "cargo.json";
const BINARIES_METADATA: &str = "programs.json";

/// The file with the setting that keeps nextest's reports out of the checkout.
const STORE_SETTING: &str = "store.toml";

/// Runs the ignored tests that `args` select, and prints the summary line.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> ExitCode {
    let mut report = Report::default();
    if args.iter().any(|arg| arg == "--help" || arg == "-h") {
        print!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    add_run(workspace, args, &mut report);
    report.finish()
}

/// Adds a run of the ignored tests that `args` select to `report`.
pub(crate) fn add_run(workspace: &Workspace, args: &[String], report: &mut Report) {
    if let Some(suite) = Suite::with_all_tools(workspace, report) {
        suite.run("ignored tests", "default", |nextest| _ = nextest.args(args), report);
    }
}

/// The test programs of the workspace and `rail`, built.
pub(crate) struct Suite<'a> {
    workspace: &'a Workspace,
    nextest: PathBuf,
    /// For nextest's files.
    folder: Scratch,
    pub(crate) rail: PathBuf,
}

impl<'a> Suite<'a> {
    /// Builds the suite, as a step of `report`. `None`: the build failed.
    pub(crate) fn build(workspace: &'a Workspace, report: &mut Report) -> Option<Self> {
        report.step("build the ignored tests", || {
            let (nextest, folder) = (packages::program(workspace, "cargo-nextest")?, Scratch::new("nextest")?);
            let store = format!("store.dir = {}\n", Value::from(folder.0.to_string_lossy()));
            files::write(&folder.0.join(STORE_SETTING), &store)?;
            let metadata = files::output(workspace.cargo("metadata").arg("--format-version=1"))?;
            files::write(&folder.0.join(CARGO_METADATA), &metadata)?;
            let (mut list, listed) = (workspace.command(&nextest), folder.0.join(BINARIES_METADATA));
            list.args(["nextest", "list", "--workspace", "--list-type=binaries-only", "--message-format=json"]);
            list.args(settings(&folder)).stdout(fs::File::create(&listed).map_err(files::failed("create", &listed))?);
            succeeds(&mut list).map_err(|_| "the tests do not build; see cargo's messages above")?;
            Ok(Suite { workspace, nextest, folder, rail: workspace.build_rail(Profile::Dev)? })
        })
    }

    /// The same, after it has installed the tools of all ignored tests.
    pub(crate) fn with_all_tools(workspace: &'a Workspace, report: &mut Report) -> Option<Self> {
        let mut parts = GATE_TOOLS.into_iter().chain(INTEROP_TOOLS);
        report.step("install the tools", || parts.try_for_each(|part| packages::install(workspace, part).map(drop)))?;
        Self::build(workspace, report)
    }

    /// Runs the ignored tests with a `profile` of nextest, as the step `step` of `report`. `adjust` may add a filter and variables.
    pub(crate) fn run(&self, step: &str, profile: &str, adjust: impl FnOnce(&mut Command), report: &mut Report) {
        let mut nextest = self.workspace.command(&self.nextest);
        nextest.arg("nextest").args(RUN).args(settings(&self.folder)).args(["--color=never", "--profile", profile]);
        nextest.arg("--cargo-metadata").arg(self.folder.0.join(CARGO_METADATA));
        nextest.arg("--binaries-metadata").arg(self.folder.0.join(BINARIES_METADATA));
        packages::expose(self.workspace, nextest.env(RAIL_BIN, &self.rail));
        adjust(&mut nextest);
        let mut times = Vec::new();
        report.tests(step, || {
            let results = self.folder.0.join(profile).join("junit.xml");
            // The results of an earlier run must not pass for this one's. There may be none.
            let _ = fs::remove_file(&results);
            let ended = succeeds(&mut nextest);
            let mut all = Tally::default();
            for outcome in junit::read(&files::read(&results)?)? {
                all.add(outcome.tally());
                times.push((outcome.name, outcome.took));
            }
            if ended.is_err() && all.failed == 0 {
                return Err("nextest failed; see its messages above".to_owned());
            }
            Ok(all)
        });
        times.sort_by_key(|(_, took)| std::cmp::Reverse(*took));
        times.truncate(SLOWEST);
        report.break_down(times);
    }
}

/// The arguments that choose nextest's settings, beside the checkout's.
fn settings(folder: &Scratch) -> [String; 2] {
    [
        "--user-config-file=none".to_owned(),
        format!("--tool-config-file=xtask:{}", folder.0.join(STORE_SETTING).display()),
    ]
}
