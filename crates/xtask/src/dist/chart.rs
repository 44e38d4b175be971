//! The package of the Helm chart.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::VERSION;
use crate::files::{expect, output};
use crate::packages;
use crate::workspace::Workspace;

const CHART: &str = "deploy/helm/ticketrail";

/// Writes the package into `dist`, and returns its path.
pub(super) fn build(workspace: &Workspace, dist: &Path) -> Result<PathBuf, String> {
    let mut helm = Command::new(packages::program(workspace, "helm")?);
    output(helm.arg("package").arg(workspace.root().join(CHART)).arg("--destination").arg(dist))?;
    Ok(dist.join(format!("ticketrail-{VERSION}.tgz")))
}

/// Lints and renders the package in `folder`. It must name this version's image, and give what the chart in the checkout gives,
/// whose dashboards and alerts are links that lead out of it.
pub(super) fn try_out(workspace: &Workspace, package: &Path, folder: &Path) -> Result<(), String> {
    let (program, chart) = (packages::program(workspace, "helm")?, workspace.root().join(CHART));
    let helm = |args: &[&str], of: &Path| {
        let mut helm = Command::new(&program);
        output(helm.args(args).arg(of).current_dir(folder))
    };
    helm(&["lint", "--strict", "--set=insecure=true"], package)?;
    expect(
        "the manifests",
        &helm(&["template", "--set=insecure=true", "ticketrail"], package)?,
        &format!("ticketrail:{VERSION}"),
    )?;
    let values = chart.join("ci/everything-values.yaml");
    let everything = ["template", "--values", &values.to_string_lossy(), "ticketrail"];
    if helm(&everything, package)? != helm(&everything, &chart)? {
        return Err(format!("expected the same manifests from the package as from {CHART}, but they differ"));
    }
    Ok(())
}
