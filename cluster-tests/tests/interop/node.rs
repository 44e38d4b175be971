//! KubeMQ's SDK for Node, and Connect's client: the programs in `cluster-tests/interop/node`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use ticketrail_cluster_tests::paths::{self, repository};

use crate::pages::{Page, STUBS};
use crate::scene::{Scene, run};

/// The folder with `node_modules`.
pub(crate) fn installed() -> anyhow::Result<PathBuf> {
    paths::installed("node")
}

/// Makes `folder` one in which programs find the packages.
pub(crate) fn furnish(folder: &Path, installed: &Path) -> anyhow::Result<()> {
    symlink(installed.join("node_modules"), folder.join("node_modules"))?;
    fs::write(folder.join("package.json"), r#"{ "type": "module" }"#)?;
    Ok(())
}

/// Puts the programs of `cluster-tests/interop/node` into `folder`, with the stubs that Connect's client needs.
pub(crate) fn install_programs(folder: &Path, installed: &Path) -> anyhow::Result<()> {
    furnish(folder, installed)?;
    for entry in fs::read_dir(repository("cluster-tests/interop/node"))?.flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "js") {
            fs::copy(entry.path(), folder.join(entry.file_name()))?;
        }
    }
    Page::read(STUBS)?.make_stubs("buf generate", folder, &installed.join("node_modules/.bin"))
}

#[test]
#[ignore = "needs the clients of other projects"]
fn the_clients_for_node_work_unmodified() -> anyhow::Result<()> {
    let installed = installed()?;
    let scene = Scene::start()?;
    let folder = scene.folder("node")?;
    install_programs(&folder, &installed)?;
    run(Command::new("node").arg("queues.js").arg(scene.grpc()?).current_dir(&folder))?;
    // Connect's client speaks to the other port.
    run(Command::new("node").arg("connect.js").arg(scene.http()?).current_dir(&folder))?;
    Ok(())
}
