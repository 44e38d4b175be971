//! The page about generated clients and its example programs, as their readers copy them.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::paths::{self, repository};
use ticketrail_poll::{DEADLINE, poll_async};

use crate::node;
use crate::scene::{Scene, run};

/// Where the programs say that the server is.
const SERVER: &str = "localhost:50000";

/// The most lines of an example program.
const LINES: usize = 60;

/// The page with the commands that make stubs.
pub(crate) const STUBS: &str = "without-an-sdk";

/// A page in `docs/how-to`.
pub(crate) struct Page(String);

impl Page {
    pub(crate) fn read(name: &str) -> anyhow::Result<Self> {
        let path = repository(&format!("docs/how-to/{name}.md"));
        Ok(Self(fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?))
    }

    /// The blocks of code.
    fn blocks(&self) -> impl Iterator<Item = &str> {
        let fenced = self.0.split("```").skip(1).step_by(2);
        fenced.filter_map(|block| block.split_once('\n')).map(|(_, code)| code)
    }

    /// Runs the block that makes stubs with `generator` in `folder`, with the programs in `installed`. This repository
    /// stands beside the folder, as the page says.
    pub(crate) fn make_stubs(&self, generator: &str, folder: &Path, installed: &Path) -> anyhow::Result<()> {
        let beside = folder.with_file_name("ticketrail");
        if !beside.exists() {
            symlink(fs::canonicalize(repository(""))?, beside)?;
        }
        let commands = self.blocks().find(|block| block.contains(generator));
        let commands = commands.with_context(|| format!("expected a block with `{generator}`"))?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths([installed.to_owned()].into_iter().chain(std::env::split_paths(&path)))?;
        run(Command::new("sh").args(["-e", "-c", commands]).current_dir(folder).env("PATH", path))?;
        Ok(())
    }
}

/// Copies the example programs in the repository's folder `from` into `folder`, with `server` as their server.
fn copy_programs(from: &str, folder: &Path, server: &str) -> anyhow::Result<()> {
    for entry in fs::read_dir(repository(from)).with_context(|| format!("read {from}"))? {
        let entry = entry?;
        let program = fs::read_to_string(entry.path()).with_context(|| format!("read {}", entry.path().display()))?;
        let lines = program.lines().count();
        ensure!(lines < LINES, "expected fewer than {LINES} lines in {}, but it has {lines}", entry.path().display());
        fs::write(folder.join(entry.file_name()), program.replace(SERVER, server))?;
    }
    Ok(())
}

/// A program that never ends by itself; killed when dropped.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the example programs: three orders are sent, each is packed, and each parcel is delivered.
async fn three_orders_are_delivered(scene: &Scene, start: impl Fn(&str) -> Command) -> anyhow::Result<()> {
    let logs = scene.folder("logs")?;
    let mut workers = Vec::new();
    for name in ["pack", "worker"] {
        // Node makes its output non-blocking for all programs that share it, and later tests would fail to write to it.
        let out = File::create(logs.join(name))?;
        let mut command = start(name);
        command.stdin(Stdio::null()).stderr(out.try_clone()?).stdout(out);
        workers.push(Worker(command.spawn().with_context(|| format!("start {command:?}"))?));
    }
    run(&mut start("producer"))?;
    let admin = scene.client()?.admin();
    for queue in ["orders", "parcels"] {
        let done = poll_async(DEADLINE, async || Ok((admin.queue(queue).await?.stats.acked == 3).then_some(())));
        done.await.with_context(|| {
            let said = ["pack", "worker"].map(|name| fs::read_to_string(logs.join(name)).unwrap_or_default());
            format!("wait until three messages of {queue} are done; the workers said:\n{}", said.concat())
        })?;
    }
    Ok(())
}

/// The programs of the virtual environment with gRPC's packages.
fn grpc_for_python() -> anyhow::Result<PathBuf> {
    paths::installed("conda/bin")
}

#[tokio::test]
#[ignore = "needs the clients of other projects"]
async fn the_page_about_python_works_as_it_is_written() -> anyhow::Result<()> {
    let programs = grpc_for_python()?;
    let scene = Scene::start()?;
    let folder = scene.folder("shop")?;
    Page::read(STUBS)?.make_stubs("grpc_tools.protoc", &folder, &programs)?;
    copy_programs("docs/examples/generated", &folder, &scene.grpc()?)?;
    three_orders_are_delivered(&scene, |name| {
        let mut command = Command::new(programs.join("python3"));
        command.arg(format!("{name}.py")).current_dir(&folder);
        command
    })
    .await?;

    // What the page about calls without an SDK says.
    let script = repository("cluster-tests/interop/plain.py");
    run(Command::new(programs.join("python3")).arg(script).arg(scene.grpc()?).env("PYTHONPATH", &folder))?;
    Ok(())
}

#[tokio::test]
#[ignore = "needs the clients of other projects"]
async fn the_page_about_node_works_as_it_is_written() -> anyhow::Result<()> {
    let installed = node::installed()?;
    let scene = Scene::start()?;
    let folder = scene.folder("shop")?;
    node::furnish(&folder, &installed)?;
    Page::read(STUBS)?.make_stubs("buf generate", &folder, &installed.join("node_modules/.bin"))?;
    copy_programs("cluster-tests/interop/node/shop", &folder, &scene.grpc()?)?;
    three_orders_are_delivered(&scene, |name| {
        let mut command = Command::new("node");
        command.arg(format!("{name}.js")).current_dir(&folder);
        command
    })
    .await
}
