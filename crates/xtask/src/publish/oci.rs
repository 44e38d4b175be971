//! Publishes the image for all architectures under one tag, and a chart whose default is that image.

use std::path::Path;
use std::process::Command;

use super::release::{ARCHITECTURES, Release};
use super::variable;
use crate::dist::{VERSION, image};
use crate::files::{self, Scratch, failed};
use crate::packages;
use crate::workspace::{Workspace, succeeds};

/// The line of the chart's values that names the image.
const DEFAULT_IMAGE: &str = "\n  repository: ticketrail\n";

pub(super) fn publish(workspace: &Workspace, release: &Release) -> Result<(), String> {
    let (registry, scratch) = (variable("OCI_REGISTRY"), Scratch::private("oci")?);
    let (registry, folder) = (registry.trim_end_matches('/'), &scratch.0);
    let host = registry.split('/').next().unwrap_or_default();
    // The login is kept in the scratch folder alone.
    let program = |name: &str| {
        let mut command = Command::new(packages::program(workspace, name)?);
        command
            .current_dir(folder)
            .env("DOCKER_CONFIG", folder)
            .env("HELM_REGISTRY_CONFIG", folder.join("config.json"));
        Ok::<_, String>(command)
    };
    let password = folder.join("password");
    files::write(&password, &variable("OCI_PASSWORD"))?;
    let password = std::fs::File::open(&password).map_err(failed("read", &password))?;
    let login = ["auth", "login", host, "--username", &variable("OCI_USERNAME"), "--password-stdin"];
    succeeds(program("crane")?.args(login).stdin(password))?;

    let repository = format!("{registry}/ticketrail");
    let mut index = program("crane")?;
    index.args(["index", "append", "--tag", &format!("{repository}:{VERSION}")]);
    for architecture in ARCHITECTURES {
        files::unpack(&release.files[&image::file_name(architecture)], &folder.join(architecture))?;
        let tag = format!("{repository}:{VERSION}-{architecture}");
        succeeds(program("crane")?.args(["push", architecture, &tag]))?;
        index.args(["--manifest", &tag]);
    }
    succeeds(&mut index)?;

    let chart = format!("ticketrail-{VERSION}.tgz");
    files::unpack(release.files.get(&chart).ok_or_else(|| format!("expected {chart}, but there is none"))?, folder)?;
    name_image(&folder.join("ticketrail/values.yaml"), &repository)?;
    succeeds(program("helm")?.args(["package", "ticketrail"]))?;
    // As crane and Docker do by themselves.
    let plain = host.starts_with("127.0.0.1:").then_some("--plain-http");
    succeeds(program("helm")?.args(["push", &chart, &format!("oci://{registry}/charts")]).args(plain))
}

fn name_image(values: &Path, repository: &str) -> Result<(), String> {
    let text = files::read(values)?;
    files::expect("the chart's values", &text, DEFAULT_IMAGE)?;
    files::write(values, &text.replacen(DEFAULT_IMAGE, &format!("\n  repository: {repository}\n"), 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_chart_names_the_published_image() {
        let folder = Scratch::new("values").expect("a folder");
        let values = folder.0.join("values.yaml");
        files::write(&values, include_str!("../../../../deploy/helm/ticketrail/values.yaml")).expect("a file");
        name_image(&values, "registry.example.com/ticketrail").expect("the default image");
        assert!(files::read(&values).expect("a file").contains("\n  repository: registry.example.com/ticketrail\n"));
    }
}
