//! `cargo xtask baselines`: compares the public surface with its record, and the protos with those of the last release. The program
//! in `cluster-tests/baselines` and each SDK's task `record-api` write the surface.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use crate::files::{Scratch, below, copy, failed};
use crate::packages;
use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::workspace::{Profile, Workspace, split_rail, succeeds};

/// The help text.
pub(crate) const USAGE: &str = "\
Compares the JSON output of `rail`, its export, the routes, the keys of the access file and the names in all five SDKs
with their record in cluster-tests/baselines/current, and prints any difference. It also runs `buf breaking` against
the protos of the last release. See docs/compatibility.md.

  update   rewrites that record
  release  makes today's protos and stored schema those of the last release

  --rail PROGRAM  records this program instead of building one
";

/// The record of the public surface.
const CURRENT: &str = "cluster-tests/baselines/current";

/// The image of the last release's protos. CI has no git history to build it from.
const RELEASED_PROTOS: &str = "cluster-tests/baselines/last-release/protos.binpb";

/// The strictest rules of buf: all that generated code depends on.
const BUF_RULES: &str = r#"{"version":"v2","breaking":{"use":["FILE"]}}"#;

/// Checks or records, as `args` say.
pub(crate) fn run(workspace: &Workspace, args: &[String]) -> Result<ExitCode, String> {
    let (mut report, (rail, args)) = (Report::default(), split_rail(args)?);
    match &args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        args if args.contains(&"--help") || args.contains(&"-h") => print!("{USAGE}"),
        [] => check_with(workspace, &Sdks::prepare(workspace, &Sdk::ALL, &mut report), rail, &mut report),
        ["update"] => {
            let sdks = Sdks::prepare(workspace, &Sdk::ALL, &mut report);
            if let Some(today) = surface(workspace, &sdks, rail, &mut report) {
                replace(&workspace.root().join(CURRENT), &today.0)?;
            }
        }
        ["release"] => {
            succeeds(program(workspace)?.arg("release"))?;
            let image = workspace.root().join(RELEASED_PROTOS);
            succeeds(buf(workspace)?.args(["build", "--exclude-source-info", "--output"]).arg(image))?;
        }
        _ => return Err(format!("unknown arguments `{}`; see `cargo xtask help baselines`", args.join(" "))),
    }
    report.into_result().map(|()| ExitCode::SUCCESS)
}

/// Adds the steps of the gate to `report`. They start a node and PostgreSQL.
pub(crate) fn check(workspace: &Workspace, sdks: &Sdks<'_>, report: &mut Report) {
    check_with(workspace, sdks, None, report);
}

fn check_with(workspace: &Workspace, sdks: &Sdks<'_>, rail: Option<PathBuf>, report: &mut Report) {
    report.step("buf breaking", || {
        let image = workspace.root().join(RELEASED_PROTOS);
        succeeds(buf(workspace)?.args(["breaking", "--config", BUF_RULES, "--against"]).arg(image))
    });
    if let Some(today) = surface(workspace, sdks, rail, report) {
        report.step("baselines: compare", || compare(&workspace.root().join(CURRENT), &today.0));
    }
}

/// Writes today's surface into a new folder, as steps of `report`. `None`: one of them failed.
fn surface(workspace: &Workspace, sdks: &Sdks<'_>, rail: Option<PathBuf>, report: &mut Report) -> Option<Scratch> {
    let today = report.step("baselines: rail and the Rust SDK", || {
        let today = Scratch::new("surface")?;
        let rail = rail.map_or_else(|| workspace.build_rail(Profile::Dev), Ok)?;
        succeeds(program(workspace)?.arg("surface").arg(rail).arg(describe_rust_sdk(workspace)?).arg(&today.0))?;
        Ok(today)
    })?;
    sdks.record_api(&today.0, report).then_some(today)
}

fn compare(record: &Path, today: &Path) -> Result<(), String> {
    let diff = Command::new("diff").args(["--recursive", "--new-file", "--unified=1"]).args([record, today]).output();
    let diff = diff.map_err(|error| format!("cannot run diff: {error}"))?;
    if diff.status.success() {
        return Ok(());
    }
    Err(format!(
        "the public surface differs from its record:\n{}hint: if that is intended, run `cargo xtask baselines update`",
        String::from_utf8_lossy(&[diff.stdout, diff.stderr].concat())
    ))
}

fn replace(record: &Path, today: &Path) -> Result<(), String> {
    fs::remove_dir_all(record).map_err(failed("remove", record))?;
    below(today)?.iter().try_for_each(|file| copy(&today.join(file), &record.join(file)))
}

fn program(workspace: &Workspace) -> Result<Command, String> {
    Ok(workspace.command(workspace.build_as_for_tests("baselines", &[])?))
}

fn buf(workspace: &Workspace) -> Result<Command, String> {
    let mut buf = Command::new(packages::program(workspace, "buf")?);
    buf.current_dir(workspace.root().join("proto"));
    Ok(buf)
}

/// Has rustdoc describe the SDK in JSON, and returns the path of that file.
fn describe_rust_sdk(workspace: &Workspace) -> Result<PathBuf, String> {
    let folder = workspace.target().join("baselines");
    let json = folder.join("ticketrail_client.json");
    // A file from an earlier run must not pass for a new one. There may be none.
    let _ = fs::remove_file(&json);
    let mut cargo = workspace.cargo("test");
    cargo.args(["--quiet", "--doc", "--workspace"]);
    cargo.env("RUSTDOC", workspace.root().join("cluster-tests/baselines/rustdoc-json"));
    succeeds(cargo.env("TICKETRAIL_TEST_RUSTDOC_JSON", folder)).map(|()| json)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::write;

    #[test]
    fn any_difference_fails_until_the_record_is_updated() -> Result<(), String> {
        let scratch = Scratch::new("surfaces")?;
        let [record, today] = ["record", "today"].map(|name| scratch.0.join(name));
        write(&record.join("routes.txt"), "/old\n")?;
        write(&record.join("go.txt"), "func Gone()\n")?;
        write(&today.join("routes.txt"), "/new\n")?;
        let problem = compare(&record, &today).expect_err("a difference");
        for part in ["\n-/old\n+/new\n", "\n-func Gone()\n", "cargo xtask baselines update"] {
            assert!(problem.contains(part), "{problem}");
        }
        replace(&record, &today)?;
        compare(&record, &today)
    }
}
