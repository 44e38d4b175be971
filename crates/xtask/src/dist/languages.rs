//! Tries the packages of the SDKs in `sdks/`: each is installed into an empty project, and runs the saga of its README.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::program::Unpacked;
use super::trial;
use crate::files::failed;
use crate::report::Report;
use crate::sdks::Sdks;
use crate::workspace::{RAIL_BIN, Workspace, succeeds};

/// Tries the packages in `dist`, and the last commit by a git URL. The projects are made in `outside`.
pub(super) fn try_out(
    workspace: &Workspace,
    mut sdks: Sdks<'_>,
    rail: &Unpacked,
    [dist, outside]: [&Path; 2],
    report: &mut Report,
) {
    sdks.add_programs(rail.folder());
    let url = format!("file://{}", workspace.root().display());
    for &sdk in sdks.usable() {
        let git = sdk.installs_from_git().then_some(("try-git", url.as_ref(), "a git URL"));
        for (task, source, what) in [("try", dist.as_os_str(), "its package")].into_iter().chain(git) {
            let folder = outside.join(format!("{}-{task}", sdk.name()));
            let name = format!("SDK for {}: from {what}", sdk.name());
            trial(report, &name, || in_an_empty_project(sdks.task(sdk, task).arg(source), rail, &folder));
        }
    }
}

/// Each trial has a node of its own, because all READMEs may use the same names and ids.
fn in_an_empty_project(task: &mut Command, rail: &Unpacked, folder: &Path) -> Result<(), String> {
    let [project, data] = ["project", "node"].map(|name| folder.join(name));
    for folder in [&project, &data] {
        fs::create_dir_all(folder).map_err(failed("create", folder))?;
    }
    let node = rail.serve_in(&data)?;
    task.arg(&project).current_dir(folder);
    succeeds(task.env("TICKETRAIL_ADDR", &node.address).env(RAIL_BIN, rail.folder().join("rail")))
}
