//! Runs `sdks/LANG/tasks`, the one interface between this program and an SDK.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::results::Ran;
use super::sdk::{FOLDER, Sdk};
use crate::report::Report;
use crate::setup::find_program;
use crate::tally::Tally;
use crate::workspace::{RAIL_BIN, Workspace};

/// The environment variable that tells `tasks` where to keep its tools and what it builds.
const OUT: &str = "TICKETRAIL_TEST_SDK_OUT";

/// How many SDKs run a task at the same time. Each compiler uses more than one core, but not all the time.
const AT_ONCE: usize = 2;

/// SDKs whose toolchains are there.
#[derive(Clone)]
pub(crate) struct Sdks<'a> {
    pub(super) workspace: &'a Workspace,
    usable: Vec<Sdk>,
    /// A folder that comes first on PATH.
    programs: Option<PathBuf>,
}

impl<'a> Sdks<'a> {
    /// The SDKs in `wanted`. One whose toolchain is not on PATH is left out, and is a failure in `report`.
    pub(crate) fn prepare(workspace: &'a Workspace, wanted: &[Sdk], report: &mut Report) -> Self {
        let (usable, missing): (Vec<Sdk>, Vec<Sdk>) =
            wanted.iter().partition(|sdk| find_program(sdk.toolchain()).is_some());
        for sdk in missing {
            let problem = format!("`{}` not found; CONTRIBUTING.md lists the toolchains", sdk.toolchain());
            report.tests("SDKs: toolchains", || Ok(failure(sdk, &problem)));
        }
        Sdks { workspace, usable, programs: None }
    }

    /// Those whose build or packing has not failed.
    pub(crate) fn usable(&self) -> &[Sdk] {
        &self.usable
    }

    /// The folder with one folder of build output for each SDK.
    pub(super) fn out(&self) -> PathBuf {
        self.workspace.target().join(FOLDER)
    }

    /// Puts the programs in `folder` on PATH of all later commands.
    pub(crate) fn add_programs(&mut self, folder: &Path) {
        self.programs = Some(folder.into());
    }

    /// A call of `program` at the root.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.workspace.command(program);
        if let Some(folder) = &self.programs {
            let path = std::env::var_os("PATH").unwrap_or_default();
            command.env("PATH", [folder.as_os_str(), &path].join(OsStr::new(":")));
        }
        command
    }

    /// A call of the task `task` of `sdk`.
    pub(crate) fn task(&self, sdk: Sdk, task: &str) -> Command {
        let mut command = self.command(self.workspace.root().join(FOLDER).join(sdk.name()).join("tasks"));
        command.arg(task).env(OUT, self.out().join(sdk.name()));
        command
    }

    pub(super) fn generate(&self, report: &mut Report) {
        self.each("generate", report, |sdk| outcome(sdk, self.task(sdk, "generate")));
    }

    /// Runs the linters and type checkers, as a step of `report`.
    pub(crate) fn lint(&self, report: &mut Report) {
        self.each("lint", report, |sdk| outcome(sdk, self.task(sdk, "lint")));
    }

    /// Writes the public names into `folder`, as a step of `report`. Returns whether all SDKs have done so.
    pub(crate) fn record_api(&self, folder: &Path, report: &mut Report) -> bool {
        let recorded = self.each("record-api", report, |sdk| {
            let mut command = self.task(sdk, "record-api");
            command.arg(folder);
            outcome(sdk, command)
        });
        recorded == Sdk::ALL
    }

    /// Builds the SDKs, their drivers and QuickCart's workers, as a step of `report`.
    pub(crate) fn build(&mut self, report: &mut Report) {
        self.usable = self.each("build", report, |sdk| outcome(sdk, self.task(sdk, "build")));
    }

    /// Runs the unit tests of what is built, as a step of `report`.
    pub(crate) fn test(&self, rail: &Path, report: &mut Report) {
        self.counted("unit tests", "test", rail, report);
    }

    /// Builds the example shops, as a step of `report`.
    pub(super) fn build_shops(&mut self, report: &mut Report) {
        self.usable = self.each("build the shops", report, |sdk| outcome(sdk, self.task(sdk, "build-shop")));
    }

    /// Runs their tests, and those that need whole frameworks, as a step of `report`.
    pub(super) fn test_shops(&self, rail: &Path, report: &mut Report) {
        self.counted("tests of the shops", "test-shop", rail, report);
    }

    /// Runs a task that ends with `N passed, N failed`.
    fn counted(&self, step: &str, task: &str, rail: &Path, report: &mut Report) {
        self.each(step, report, |sdk| {
            let mut command = self.task(sdk, task);
            command.env(RAIL_BIN, rail);
            let ran = Ran::of(command, |_| {});
            // The output is shown at its end, so that it does not mix with that of others.
            println!("-- {FOLDER}/{}\n{}", sdk.name(), ran.lines.join("\n"));
            ran.tally().of(&format!("{FOLDER}/{}", sdk.name()))
        });
    }

    /// Writes the packages into `dist`, as a step of `report`. Some have the program `rail`, and the files in `notices`.
    pub(crate) fn package(&mut self, rail: &Path, notices: &Path, dist: &Path, report: &mut Report) {
        self.usable = self.each("make the packages", report, |sdk| {
            let mut command = self.task(sdk, "package");
            command.arg(dist).env(RAIL_BIN, rail).env("TICKETRAIL_NOTICES", notices);
            outcome(sdk, command)
        });
    }

    /// Runs `work` for each SDK, as the step `name` of `report`. Returns those without a failure or a skipped test.
    pub(super) fn each(&self, name: &str, report: &mut Report, work: impl Fn(Sdk) -> Tally + Sync) -> Vec<Sdk> {
        let (mut fine, mut parts) = (Vec::new(), Vec::new());
        if self.usable.is_empty() {
            return fine;
        }
        report.tests(&format!("SDKs: {name}"), || {
            let timed = |sdk| {
                let begun = Instant::now();
                (work(sdk), begun.elapsed())
            };
            let mut all = Tally::default();
            for (sdk, (tally, took)) in side_by_side(&self.usable, timed) {
                fine.extend(tally.is_clean().then_some(sdk));
                parts.push((sdk.name().to_owned(), took));
                all.add(tally);
            }
            Ok(all)
        });
        report.break_down(parts);
        fine
    }
}

/// Runs a task that is no test. Its output is shown only if it fails.
fn outcome(sdk: Sdk, command: Command) -> Tally {
    let ran = Ran::of(command, |_| {});
    let Err(problem) = ran.succeeded() else { return Tally::default() };
    eprintln!("-- {FOLDER}/{}\n{}", sdk.name(), ran.lines.join("\n"));
    failure(sdk, &problem)
}

fn failure(sdk: Sdk, problem: &str) -> Tally {
    Tally::failure(format!("{FOLDER}/{}: {problem}", sdk.name()))
}

/// Runs `work` for each of `sdks`, [`AT_ONCE`] at a time. The results are in the order of [`Sdk::ALL`].
fn side_by_side<R: Send>(sdks: &[Sdk], work: impl Fn(Sdk) -> R + Sync) -> Vec<(Sdk, R)> {
    let waiting = Mutex::new(sdks.iter().copied());
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let drain = || std::iter::from_fn(next).map(|sdk| (sdk, work(sdk))).collect::<Vec<_>>();
    let mut results: Vec<(Sdk, R)> = std::thread::scope(|scope| {
        let lanes = [(); AT_ONCE].map(|()| scope.spawn(drain));
        lanes
            .into_iter()
            .flat_map(|lane| lane.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    results.sort_by_key(|(sdk, _)| *sdk);
    results
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Condvar;
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_other_sdks_run_one_after_the_other_beside_a_slow_one() {
        let (ended, changed) = (Mutex::new(0), Condvar::new());
        let results = side_by_side(&Sdk::ALL, |sdk| {
            let mut ended = ended.lock().expect("a lock");
            if sdk == Sdk::ALL[0] {
                let waited = changed.wait_timeout_while(ended, Duration::from_secs(60), |ended| *ended < 3);
                ended = waited.expect("a lock").0;
            }
            *ended += 1;
            changed.notify_all();
            (*ended, format!("{:?}", std::thread::current().id()))
        });
        let order: Vec<_> = results.iter().map(|(sdk, (place, _))| (*sdk, *place)).collect();
        assert_eq!(order, Sdk::ALL.into_iter().zip([4, 1, 2, 3]).collect::<Vec<_>>());
        assert_eq!(results.iter().map(|(_, (_, thread))| thread).collect::<BTreeSet<_>>().len(), AT_ONCE);
    }
}
