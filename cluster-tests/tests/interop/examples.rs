//! The examples with KubeMQ's SDKs, `docs/examples/kubemq`, as their readers run them.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use ticketrail_cluster_tests::paths::repository;

use crate::scene::{Scene, run};
use crate::{node, python, rust};

/// Runs the examples of one language: an order that cannot be carried out ends with a person, and nine jobs are done.
fn work(scene: &Scene, start: impl Fn(&str) -> Command) -> anyhow::Result<()> {
    scene.rail(&["queue", "create", "orders", "--backoff-base", "100ms"])?;
    let told = run(&mut start("orders"))?;
    let review = told.lines().find(|line| line.starts_with("needs a person: ")).unwrap_or_default();
    ensure!(review.contains("o-2"), "expected the order o-2 to need a person; the output stands above");
    ensure!(told.matches("is done").count() == 2, "expected two orders to be done; the output stands above");
    ensure!(told.matches("o-2 failed").count() == 3, "expected three attempts; the output stands above");
    let told = run(&mut start("jobs"))?;
    ensure!(told.contains("9 jobs are done"), "expected nine jobs to be done; the output stands above");
    Ok(())
}

/// An example in `docs/examples/kubemq`.
fn example(name: &str) -> std::path::PathBuf {
    repository("docs/examples/kubemq").join(name)
}

#[test]
#[ignore = "needs the clients of other projects"]
fn the_examples_for_python_work() -> anyhow::Result<()> {
    let programs = python::programs()?;
    let scene = Scene::start()?;
    let address = scene.grpc()?;
    work(&scene, |name| {
        let mut command = Command::new(programs.join("python3"));
        command.arg(example(&format!("{name}.py"))).arg(&address);
        command
    })
}

#[test]
#[ignore = "needs the clients of other projects"]
fn the_examples_for_node_work() -> anyhow::Result<()> {
    let installed = node::installed()?;
    let scene = Scene::start()?;
    let (address, folder) = (scene.grpc()?, scene.folder("examples")?);
    node::furnish(&folder, &installed)?;
    for name in ["orders.js", "jobs.js"] {
        std::fs::copy(example(name), folder.join(name))?;
    }
    work(&scene, |name| {
        let mut command = Command::new("node");
        command.arg(Path::new(&format!("{name}.js"))).arg(&address).current_dir(&folder);
        command
    })
}

#[test]
#[ignore = "needs the clients of other projects"]
fn the_examples_for_rust_work() -> anyhow::Result<()> {
    let programs = rust::programs()?;
    let scene = Scene::start()?;
    let address = scene.grpc()?;
    work(&scene, |name| {
        let mut command = Command::new(programs.join(name));
        command.args(address.split(':'));
        command
    })
}
