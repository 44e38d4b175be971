//! `cargo xtask ci`: all checks that a change must pass.

use std::process::ExitCode;

use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::suite;
use crate::workspace::Workspace;
use crate::{arrows, baselines, deny, dist, lint, sim, site, tidy};

/// Runs every step, even if an earlier one has failed, and prints the summary line.
pub(crate) fn run(workspace: &Workspace) -> Result<ExitCode, String> {
    let mut report = Report::default();
    report.command("format", workspace.cargo("fmt").args(["--all", "--check"]));
    report.step("arrows", || arrows::check(workspace));
    report.step("tidy", || tidy::check(workspace));
    report.step("linters", || lint::check(workspace));
    let sdks = Sdks::prepare(workspace, &Sdk::ALL, &mut report);
    sdks.lint(&mut report);
    baselines::check_sdks(workspace, &sdks, &mut report);
    report.step("simulation without RocksDB", || sim::is_lean(workspace));
    report.step("packages of the SDK", || dist::sdk::check(workspace));
    report.step("licences", || deny::check(workspace));
    report.step("notices", || dist::notices::check(workspace));
    // It must be possible to install the command line without a C++ compiler, and to build the simulation without RocksDB.
    let lean = ["--no-default-features", "--package"];
    report.command("rail without server", workspace.cargo("check").args(lean).arg("ticketrail"));
    report.command("storage without RocksDB", workspace.cargo("check").args(lean).arg("ticketrail-storage"));
    let clippy = ["--workspace", "--all-targets", "--", "-D", "warnings"];
    report.command("clippy", workspace.cargo("clippy").args(clippy));
    let mut doc = workspace.cargo("doc");
    // This does not set RUSTFLAGS, because that would compile RocksDB again.
    report.command("docs", doc.args(["--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings"));
    suite::add_all_tests(workspace, sdks, &mut report);
    report.step("baselines", || baselines::check(workspace));
    report.step("site", || site::check(workspace));
    Ok(report.finish())
}
