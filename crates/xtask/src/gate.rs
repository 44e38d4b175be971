//! `cargo xtask ci`: which steps the gate runs, and which of them side by side (ADR 0049).
//!
//! ```text
//! ┬─ cargo xtask test: build ─┬─ run ─ ignored tests ─┬─ the SDKs' unit tests ─ baselines ─┬─ conformance ─┐
//! ├─ install the tools ───────┼┄ lints ┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄│┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┘               │
//! │                           └┄ simulations ┄┄┄┄┄┄┄┄┄│┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┘
//! └┄ SDKs: lints, build ┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┘                 ┄ at the lowest priority
//! ```

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, ScopedJoinHandle};

use crate::ignored::{GATE_TOOLS, Suite};
use crate::report::Report;
use crate::sdks::{self, Ran, Sdk, Sdks};
use crate::workspace::Workspace;
use crate::{arrows, baselines, deny, dist, lint, packages, sim, site, tidy};

/// The help text.
pub(crate) const USAGE: &str = "\
Runs `cargo xtask test`, and then the rest: the ignored tests, the unit tests of the SDKs in sdks/, and the conformance
suite. Beside them it runs cargo fmt --check, arrows, tidy, clippy, rustdoc, lint, deny, site and baselines, and checks
the SDK's packages, the notices, and the builds without RocksDB. Warnings are errors. It needs root.

A step that fails counts as one failure, and the others still run. It ends with the time of each step and of the
slowest tests, and the line `N passed, N failed`.
";

/// Runs every step, even if another has failed, and prints the summary line.
pub(crate) fn run(workspace: &Workspace) -> ExitCode {
    let mut report = Report::default();
    let sdks = &Sdks::prepare(workspace, &Sdk::ALL, &mut report);
    thread::scope(|threads| {
        let (tests_are_built, wait_for_build) = sync_channel(1);
        let testing = threads.spawn(|| reported(|report| readme_tests(workspace, tests_are_built, report)));
        let building = threads.spawn(|| {
            at_lowest_priority(|report| {
                let mut built = sdks.clone();
                built.lint(report);
                built.build(report);
                built
            })
        });
        for part in GATE_TOOLS {
            report.step(&format!("install {part}"), || packages::install(workspace, part));
        }
        // Only one cargo can build at a time, and the tests go first. An error means that they have ended.
        let _ = wait_for_build.recv();
        let suite = Arc::new(Suite::build(workspace, &mut report));
        let rail = suite.as_ref().as_ref().map(|suite| suite.rail.clone());
        let linting = threads.spawn(move || {
            at_lowest_priority(|report| {
                rail.inspect(|rail| sdks::build_conformance(sdks, rail, report));
                lints(workspace, report);
            })
        });
        let simulating = threads.spawn({
            let suite = Arc::clone(&suite);
            move || {
                at_lowest_priority(|report| {
                    suite.iter().for_each(|suite| suite.run("simulations", "simulations", |_| {}, report))
                })
            }
        });
        join(testing, &mut report);
        suite.iter().for_each(|suite| suite.run("ignored tests", "gate", |_| {}, &mut report));
        let built = join(building, &mut report);
        suite.iter().for_each(|suite| built.test(&suite.rail, &mut report));
        baselines::check(workspace, sdks, &mut report);
        join(linting, &mut report);
        suite.iter().for_each(|suite| sdks::add_conformance(&built, &suite.rail, true, &mut report));
        join(simulating, &mut report);
    });
    report.finish()
}

/// Runs the README's test command, and sends to `built` once its first test program starts.
fn readme_tests(workspace: &Workspace, built: SyncSender<()>, report: &mut Report) {
    let mut command = workspace.cargo("xtask");
    command.arg("test");
    let show = |line: &str| {
        println!("{line}");
        if line.starts_with("running ") {
            // Only the first one is waited for.
            let _ = built.try_send(());
        }
    };
    report.tests("cargo xtask test", || Ok(Ran::of(command, show).tally()));
}

/// Checks the workspace and the pages.
fn lints(workspace: &Workspace, report: &mut Report) {
    report.quiet_command("format", workspace.cargo("fmt").args(["--all", "--check"]));
    report.step("arrows", || arrows::check(workspace));
    report.step("tidy", || tidy::check(workspace));
    report.quiet_command("clippy", workspace.cargo_with_clippy("check").args(["--workspace", "--all-targets"]));
    let mut doc = workspace.cargo_with_clippy("doc");
    doc.args(["--workspace", "--no-deps"]).env("RUSTDOC", workspace.root().join(".cargo/rustdoc-check"));
    report.quiet_command("rustdoc", &mut doc);
    report.step("linters", || lint::check(workspace, |_| true));
    report.step("simulation without RocksDB", || sim::is_lean(workspace));
    report.step("packages of the SDK", || dist::sdk::check(workspace));
    report.step("licences", || deny::check(workspace));
    report.step("notices", || dist::notices::check(workspace));
    // It must be possible to install the command line without a C++ compiler, and to build the simulation without RocksDB.
    let lean = ["--no-default-features", "--package"];
    report.quiet_command("rail without server", workspace.cargo("check").args(lean).arg("ticketrail"));
    report.quiet_command("storage without RocksDB", workspace.cargo("check").args(lean).arg("ticketrail-storage"));
    report.step("site", || site::check(workspace));
}

/// Runs `steps` with a report of their own.
fn reported<T>(steps: impl FnOnce(&mut Report) -> T) -> (T, Report) {
    let mut report = Report::default();
    (steps(&mut report), report)
}

/// The same, in the processor time that others leave. On Linux a priority belongs to a thread, and passes to the programs that the
/// thread starts.
fn at_lowest_priority<T>(steps: impl FnOnce(&mut Report) -> T) -> (T, Report) {
    if let Err(error) = rustix::process::setpriority_process(None, 19) {
        eprintln!("cannot lower the priority of a thread: {error}");
    }
    reported(steps)
}

/// Waits for a thread, and adds its steps to `report`.
fn join<T>(thread: ScopedJoinHandle<'_, (T, Report)>, report: &mut Report) -> T {
    let (result, steps) = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    report.add(steps);
    result
}
