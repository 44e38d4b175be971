//! KubeMQ's SDK for Python: our tests of it in `cluster-tests/interop/queues.py`, and its own.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, EventFilter, OnFull};
use ticketrail_cluster_tests::paths::{self, repository};
use ticketrail_poll::until_ok;

use crate::scene::{Scene, run};

/// The programs of the virtual environment with the SDK.
pub(crate) fn programs() -> anyhow::Result<PathBuf> {
    paths::installed("kubemq-python/bin")
}

#[tokio::test]
#[ignore = "needs the clients of other projects"]
async fn the_sdk_for_python_works_unmodified() -> anyhow::Result<()> {
    /// One test expects two messages that were nacked one after the other in a single poll, but each has its own backoff.
    const RUN: &str = "import sys, queues; queues.TESTS.remove(queues.a_nack_brings_a_message_back_at_once); queues.main(sys.argv[1])";
    let programs = programs()?;
    let scene = Scene::start()?;
    scene.shorten_backoff()?;
    let folder = repository("cluster-tests/interop");
    run(Command::new(programs.join("python3")).args(["-B", "-c", RUN]).arg(scene.grpc()?).current_dir(folder))?;

    // Other clients see the same queues.
    let orders = scene.client()?.admin().queue("orders").await?.stats;
    ensure!((orders.enqueued, orders.acked) == (1, 1), "expected one order, sent and done, but there are {orders:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs the clients of other projects"]
async fn events_of_the_sdk_for_python_reach_those_who_subscribe() -> anyhow::Result<()> {
    let programs = programs()?;
    let scene = Scene::start()?;
    let admin = scene.client()?.admin();
    // A server that dies leaves the queues of its subscribers behind, and their singletons run out.
    admin.subscribe("events:news", "events:news:client:dead", EventFilter::default(), OnFull::Shed).await?;
    let listeners = Client::builder().address(format!("http://{}", scene.grpc()?)).namespace("kubemq").connect()?;
    let dead = listeners.singleton("events:news:client:dead:dead");
    let held = dead.acquire().await?;
    dead.release("its server has died").await?;
    drop(held);
    let script = repository("cluster-tests/interop/events.py");
    run(Command::new(programs.join("python3")).arg(script).arg(scene.grpc()?))?;

    // Only a subscriber to events that are stored has a queue while it is away.
    until_ok("the queues of the others are gone", async || {
        let queues: Vec<String> = admin.queues().await?.into_iter().map(|queue| queue.name).collect();
        ensure!(queues == ["orders:client:ledger"], "expected one queue, but there are {queues:?}");
        Ok(())
    })
    .await
}

/// Its tests for queues and events, from its package. The one for a wrong token (`test_error_scenarios.py`) is left out: it passes
/// with every server that asks for no token, so it says nothing here.
#[test]
#[ignore = "needs the clients of other projects"]
fn the_sdk_for_python_passes_its_own_tests() -> anyhow::Result<()> {
    const FILES: [&str; 4] =
        ["test_sync_queues.py", "test_async_queues.py", "test_sync_pubsub.py", "test_async_pubsub.py"];
    /// It subscribes to stored events of the past, and they are not kept.
    const LEFT_OUT: &str =
        "tests/integration/test_async_pubsub.py::TestAsyncPubSubClientSubscription::test_subscribe_to_events_store";
    let programs = programs()?;
    let scene = Scene::start()?;
    let sources = programs.with_file_name("sources");
    let source = fs::read_dir(&sources)?.flatten().map(|entry| entry.path()).find(|path| path.is_dir());
    let source = source.with_context(|| format!("expected the source of the SDK in {}", sources.display()))?;
    let folder = scene.folder("kubemq")?;
    fs::create_dir_all(folder.join("tests/integration"))?;
    // They know only one address.
    let files = ["pyproject.toml", "tests/__init__.py", "tests/conftest.py", "tests/integration/__init__.py"];
    let tests = FILES.map(|name| format!("tests/integration/{name}"));
    for name in files.into_iter().chain(tests.iter().map(String::as_str)) {
        let text = fs::read_to_string(source.join(name)).with_context(|| format!("read {name} of the SDK"))?;
        fs::write(folder.join(name), text.replace("localhost:50000", &scene.grpc()?))?;
    }
    let pytest = ["-m", "pytest", "-p", "no:cacheprovider", "--maxfail", "100", "-m", "integration"];
    let told = run(Command::new(programs.join("python3"))
        .args(pytest)
        .args(["--deselect", LEFT_OUT])
        .args(tests)
        .current_dir(&folder))?;
    // Without a server they are skipped, and all is well.
    let summary = told.lines().rev().find(|line| line.contains(" passed")).unwrap_or_default();
    ensure!(summary.contains("31 passed") && !summary.contains("skipped"), "expected 31 tests to pass, but: {summary}");
    Ok(())
}
