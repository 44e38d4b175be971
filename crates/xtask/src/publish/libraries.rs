//! Publishes the SDKs. Each package manager uploads to its default registry, unless its own settings name another.

use std::process::Command;

use super::release::{Release, TAG};
use crate::dist::{registries, sdk};
use crate::files::{self, Scratch, output};
use crate::packages;
use crate::report::Report;
use crate::sdks::{Sdk, Sdks};
use crate::workspace::{Workspace, succeeds};

/// Runs an upload. If an earlier run has done it, the program fails and says one of `repeated`.
fn upload(command: &mut Command, repeated: &[&str]) -> Result<(), String> {
    match output(command) {
        Err(problem) if repeated.iter().any(|words| problem.contains(words)) => {
            println!("published before: {}", command.get_args().last().unwrap_or_default().display());
            Ok(())
        }
        ended => ended.map(drop),
    }
}

/// Cargo cannot upload a file, so it packs the same commit again. `dist` has built the crates.
pub(super) fn crates(workspace: &Workspace, _: &Release) -> Result<(), String> {
    sdk::CRATES.iter().try_for_each(|name| {
        upload(workspace.cargo("publish").args(["--locked", "--no-verify", "--package", name]), &["already exists on"])
    })
}

/// PyPI accepts a file again if it is the same.
pub(super) fn pypi(workspace: &Workspace, release: &Release) -> Result<(), String> {
    let mut twine = Command::new(packages::program(workspace, "twine")?);
    twine.args(["upload", "--non-interactive", "--disable-progress-bar", "--username", "__token__"]);
    succeeds(twine.args(release.artifacts(registries::is_for_pypi)))
}

pub(super) fn npm(workspace: &Workspace, release: &Release) -> Result<(), String> {
    let (sdks, project) = (toolchain(workspace, Sdk::TypeScript)?, Scratch::new("npm")?);
    let npm = |args: &[&str]| {
        let mut npm = sdks.command("npm");
        npm.args(args).current_dir(&project.0);
        npm
    };
    // npm sends a token only to the registry that it is set for, and expands the variable itself.
    let registry = output(&mut npm(&["config", "get", "registry"]))?;
    let place = registry.trim().trim_end_matches('/').split_once(':').unwrap_or_default().1;
    files::write(&project.0.join(".npmrc"), &format!("{place}/:_authToken=${{NPM_TOKEN}}\n"))?;
    files::write(&project.0.join("package.json"), "{}\n")?;
    let is_for_npm = |name: &str| {
        name.ends_with(".tgz") && ["ticketrail-client-", "ticketrail-rail-"].iter().any(|ours| name.starts_with(ours))
    };
    release.artifacts(is_for_npm).try_for_each(|package| {
        upload(npm(&["publish", "--access", "public"]).arg(package), &["cannot publish over", "EPUBLISHCONFLICT"])
    })
}

pub(super) fn maven(workspace: &Workspace, _: &Release) -> Result<(), String> {
    succeeds(&mut toolchain(workspace, Sdk::Java)?.task(Sdk::Java, "publish"))
}

/// Go finds a module in a folder by a tag with that folder as its prefix.
pub(super) fn go(workspace: &Workspace, _: &Release) -> Result<(), String> {
    succeeds(
        Command::new("git")
            .args(["push", "origin", &format!("HEAD:refs/tags/sdks/go/{TAG}")])
            .current_dir(workspace.root()),
    )
}

fn toolchain(workspace: &Workspace, sdk: Sdk) -> Result<Sdks<'_>, String> {
    let mut report = Report::default();
    let sdks = Sdks::prepare(workspace, &[sdk], &mut report);
    report.into_result().map(|()| sdks)
}
