//! What runs several SDKs against the same nodes: the conformance suite, the tutorials, QuickCart and the benchmark.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use super::results::Ran;
use super::sdk::Sdk;
use super::tasks::Sdks;
use super::{Languages, RUST};
use crate::report::Report;
use crate::workspace::{GetRail, RAIL_BIN, Workspace, become_program};

/// The program that runs the suite.
pub(super) const RUNNER: &str = "conformance";

/// The driver of the Rust SDK.
const RUST_DRIVER: &str = "rust-driver";

/// Its package.
const RUST_DRIVER_PACKAGE: &str = "ticketrail-rust-driver";

/// The option of `quickcart demo` that names the folder with the workers in other languages.
pub(crate) const POLYGLOT: &str = "--polyglot";

/// The conformance suite, built.
pub(super) struct Conformance<'a> {
    sdks: &'a Sdks<'a>,
    rail: &'a Path,
    runner: PathBuf,
    /// `None`: the Rust SDK is left out.
    rust_driver: Option<PathBuf>,
}

impl<'a> Conformance<'a> {
    /// Builds the runner, and with `rust` the Rust driver, as a step of `report`. `None`: the build failed, or no SDK is left.
    pub(super) fn build(sdks: &'a Sdks<'a>, rail: &'a Path, rust: bool, report: &mut Report) -> Option<Self> {
        if !rust && sdks.usable().is_empty() {
            return None;
        }
        report.step("SDKs: build the suite", || {
            let runner = sdks.workspace.build_as_for_tests(RUNNER, &[])?;
            let rust_driver = rust.then(|| sdks.workspace.build_as_for_tests(RUST_DRIVER, &[])).transpose()?;
            Ok(Conformance { sdks, rail, runner, rust_driver })
        })
    }

    fn command(&self) -> Command {
        let mut command = self.sdks.command(&self.runner);
        command.env(RAIL_BIN, self.rail);
        command
    }

    fn drivers(&self) -> Vec<OsString> {
        drivers(self.rust_driver.as_deref(), self.sdks.usable(), &self.sdks.out())
    }

    /// Runs the cases with each driver, as a step of `report`. `options` are the runner's.
    pub(super) fn cases(&self, options: &[String], report: &mut Report) {
        let mut command = self.command();
        command.args(options).args(self.drivers());
        counted("conformance", command, report);
    }

    /// Checks that the suite fails drivers that are broken on purpose, as a step of `report`.
    pub(super) fn bites(&self, report: &mut Report) {
        let Some(driver) = &self.rust_driver else { return };
        let mut command = self.command();
        command.arg("--bites").arg(driver);
        counted("broken drivers", command, report);
    }

    /// Runs the tutorial in each language, as a step of `report`.
    pub(super) fn tutorials(&self, report: &mut Report) {
        let mut command = self.command();
        // The Java page installs the SDK, which must not end up in the user's own repository.
        let repository = self.sdks.out().join("java/try-repository");
        command.env("MAVEN_OPTS", format!("-Dmaven.repo.local={}", repository.display()));
        command.arg("--tutorial").args(self.rust_driver.as_ref().map(|_| RUST));
        command.args(self.sdks.usable().iter().map(|sdk| sdk.name()));
        counted("tutorials", command, report);
    }
}

/// `NAME=DRIVER` for each driver. `out` has the build output of `sdks`.
fn drivers(rust: Option<&Path>, sdks: &[Sdk], out: &Path) -> Vec<OsString> {
    let of = |sdk: Sdk| sdk.drivers().into_iter().map(move |(name, file)| (name, out.join(sdk.name()).join(file)));
    let all = rust.map(|driver| (RUST, driver.to_owned())).into_iter().chain(sdks.iter().copied().flat_map(of));
    all.map(|(name, driver)| OsString::from_iter([name.as_ref(), "=".as_ref(), driver.as_os_str()])).collect()
}

/// Runs a program that ends with `N passed, N failed`, and shows its output as it comes.
fn counted(name: &str, command: Command, report: &mut Report) {
    report.tests(&format!("SDKs: {name}"), || Ok(Ran::of(command, |line| println!("{line}")).tally().of(name)));
}

/// Runs each example shop while its processes are killed, and audits its ledger, as a step of `report`.
pub(super) fn shops_under_kills(sdks: &Sdks<'_>, rail: &Path, report: &mut Report) {
    report.command("SDKs: the shops' audit can fail", sdks.command("python3").arg("cluster-tests/shops/test_audit.py"));
    let mut command = sdks.command("python3");
    command.arg("cluster-tests/shops/soak.py").arg("--rail").arg(rail);
    for sdk in sdks.usable() {
        let launcher = sdks.out().join(sdk.name()).join("shop");
        command.arg(OsString::from_iter([sdk.name().as_ref(), "=".as_ref(), launcher.as_os_str()]));
    }
    counted("shops under kills", command, report);
}

/// Builds QuickCart, as a step of `report`, and returns its demo with workers in all languages. `None`: one of them is missing.
pub(super) fn quickcart(sdks: &Sdks<'_>, rail: &Path, report: &mut Report) -> Option<Command> {
    if sdks.usable() != Sdk::ALL {
        eprintln!("skipped: QuickCart in all languages, which needs all SDKs");
        return None;
    }
    let quickcart = report.step("SDKs: build QuickCart", || sdks.workspace.build_as_for_tests("quickcart", &[]))?;
    let mut command = sdks.command(quickcart);
    command.arg("demo").arg("--rail").arg(rail).arg(POLYGLOT).arg(sdks.out());
    Some(command)
}

/// Builds the SDKs, then replaces this process with QuickCart's demo in all languages. Returns only if that fails.
pub(crate) fn demo(workspace: &Workspace, rail: &Path, args: &[&String]) -> Result<ExitCode, String> {
    let mut report = Report::default();
    let mut sdks = Sdks::prepare(workspace, &Sdk::ALL, &mut report);
    sdks.build(&mut report);
    let demo = quickcart(&sdks, rail, &mut report);
    report.into_result()?;
    let mut demo = demo.ok_or(format!("expected the toolchains of all SDKs for {POLYGLOT}, but one is missing"))?;
    // Paths in the arguments are the caller's.
    let here = std::env::current_dir().map_err(|error| format!("expected a working directory, but {error}"))?;
    become_program(demo.current_dir(here).args(args))
}

/// Builds optimised programs, then replaces this process with the benchmark of the SDKs. Returns only if that fails.
pub(super) fn bench(workspace: &Workspace, rail: GetRail<'_>, languages: &Languages) -> Result<ExitCode, String> {
    let mut report = Report::default();
    let mut sdks = Sdks::prepare(workspace, &languages.sdks, &mut report);
    sdks.build(&mut report);
    report.into_result()?;
    let rail = rail()?;
    let optimised = || workspace.build(RUST_DRIVER, &["--package", RUST_DRIVER_PACKAGE, "--profile=release-lto"]);
    let rust_driver = languages.rust.then(optimised).transpose()?;
    let suite =
        Conformance { sdks: &sdks, rail: &rail, runner: workspace.build_as_for_tests(RUNNER, &[])?, rust_driver };
    become_program(suite.command().arg("--bench").args(suite.drivers()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_languages_have_six_drivers() {
        let all = [
            "rust=debug/rust-driver",
            "java=out/java/driver",
            "typescript=out/typescript/driver",
            "python=out/python/driver",
            "python-asyncio=out/python/driver-asyncio",
            "go=out/go/driver",
        ];
        assert_eq!(drivers(Some(Path::new("debug/rust-driver")), &Sdk::ALL, Path::new("out")), all);
        assert_eq!(drivers(None, &[Sdk::Go], Path::new("out")), ["go=out/go/driver"]);
    }
}
