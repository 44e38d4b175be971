//! KubeMQ's SDK for Rust: our tests of it in `cluster-tests/interop/rust`, and its own.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::paths;

use crate::scene::{Scene, run};

/// The folder of the programs that use the SDK.
pub(crate) fn programs() -> anyhow::Result<PathBuf> {
    paths::installed("kubemq-rust/debug")
}

#[test]
#[ignore = "needs the clients of other projects"]
fn the_sdk_for_rust_works_unmodified() -> anyhow::Result<()> {
    let programs = programs()?;
    let scene = Scene::start()?;
    scene.shorten_backoff()?;
    run(Command::new(programs.join("kubemq-interop")).arg("tests").arg(scene.grpc()?))?;
    Ok(())
}

/// Its tests for queues, from its package. They need a server, so they are marked as ignored there.
#[test]
#[ignore = "needs the clients of other projects"]
fn the_sdk_for_rust_passes_its_own_tests() -> anyhow::Result<()> {
    let programs = programs()?;
    let scene = Scene::start()?;
    let address = scene.grpc()?;
    let port = address.rsplit(':').next().context("expected a port")?;
    let told = run(Command::new(programs.join("theirs")).arg("--ignored").env("KUBEMQ_PORT", port))?;
    ensure!(told.contains("8 passed; 0 failed"), "expected 8 tests to pass; the output stands above");
    Ok(())
}
