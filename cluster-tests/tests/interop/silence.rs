//! Clients that hold a message, say nothing for a long time, and then go on.
//!
//! `TICKETRAIL_TEST_INTEROP_SILENCE` says for how many seconds: one in the gate, 300 in `cargo xtask interop`.

use std::process::Command;
use std::thread;
use std::time::Duration;

use ticketrail_client::QueueConfig;
use ticketrail_cluster_tests::paths::repository;
use ticketrail_cluster_tests::size::size;

use crate::scene::{Scene, run};
use crate::{python, rust};

#[tokio::test]
#[ignore = "needs the clients of other projects"]
async fn clients_go_on_after_a_long_silence() -> anyhow::Result<()> {
    let (python, rust) = (python::programs()?, rust::programs()?);
    let seconds: u64 = size("TICKETRAIL_TEST_INTEROP_SILENCE", 1)?;
    let scene = Scene::start()?;
    let admin = scene.client()?.admin();
    let mut of_python = Command::new(python.join("python3"));
    // It imports the file beside it, and would leave a compiled one there.
    of_python.arg(repository("cluster-tests/interop/silence.py")).env("PYTHONDONTWRITEBYTECODE", "1");
    let mut of_rust = Command::new(rust.join("kubemq-interop"));
    of_rust.arg("silence");
    let mut clients = [("silence-python", of_python), ("silence-rust", of_rust)];
    for (channel, command) in &mut clients {
        let lease = Duration::from_secs(seconds + 60);
        admin.create_queue(channel, QueueConfig::default().lease(lease)).await?;
        command.arg(seconds.to_string()).arg(channel).arg(scene.grpc()?);
    }
    thread::scope(|scope| {
        let running = clients.iter_mut().map(|(_, command)| scope.spawn(move || run(command)));
        let running: Vec<_> = running.collect();
        running.into_iter().try_for_each(|client| client.join().expect("no panic").map(drop))
    })
}
