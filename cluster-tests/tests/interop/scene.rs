//! The server of a test, and the programs that are run against it.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ticketrail_client::Client;
use ticketrail_cluster_tests::cluster::Cluster;
use ticketrail_cluster_tests::size::size;

/// A server of one node, or of as many as `TICKETRAIL_TEST_INTEROP_NODES` says. Clients get the address of one of them.
pub(crate) struct Scene {
    cluster: Cluster,
    /// The node that clients use: a follower, if there is one.
    at: usize,
}

impl Scene {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let nodes = size("TICKETRAIL_TEST_INTEROP_NODES", 1)?;
        let mut cluster = Cluster::of(nodes, &[])?;
        let leader = cluster.start_all()?.at;
        Ok(Self { at: (leader + 1) % cluster.nodes.len(), cluster })
    }

    /// The address for gRPC, as `HOST:PORT`.
    pub(crate) fn grpc(&self) -> anyhow::Result<String> {
        Ok(self.cluster.node(self.at)?.server.url().trim_start_matches("http://").to_owned())
    }

    /// The address for calls in JSON, as `HOST:PORT`.
    pub(crate) fn http(&self) -> anyhow::Result<String> {
        Ok(self.cluster.node(self.at)?.http_address())
    }

    /// Our own client of the same node.
    pub(crate) fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::builder().address(format!("http://{}", self.grpc()?)).connect()?)
    }

    /// Runs `rail` against the same node.
    pub(crate) fn rail(&self, args: &[&str]) -> anyhow::Result<()> {
        let ran = self.cluster.rail(self.at, args)?;
        ensure!(ran.status.success(), "rail {args:?} failed: {}", String::from_utf8_lossy(&ran.stderr));
        Ok(())
    }

    /// Gives new queues the shortest backoff. It has no jitter, so messages that are nacked together come back together.
    pub(crate) fn shorten_backoff(&self) -> anyhow::Result<()> {
        self.rail(&["namespace", "set", "default", "--backoff-base", "1ms", "--backoff-cap", "1ms"])
    }

    /// A folder for a test's files, beside those of the nodes.
    pub(crate) fn folder(&self, name: &str) -> anyhow::Result<PathBuf> {
        let folder = self.cluster.beside(name);
        std::fs::create_dir_all(&folder)?;
        Ok(folder)
    }
}

/// Runs a program, shows what it printed, and fails unless it ends well.
pub(crate) fn run(command: &mut Command) -> anyhow::Result<String> {
    let ran = command.output().with_context(|| format!("run {command:?}"))?;
    let told = [ran.stdout, ran.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
    // Behind a bar: some of these programs are tests themselves, whose results are not to be counted.
    told.lines().for_each(|line| println!("| {line}"));
    ensure!(ran.status.success(), "expected {command:?} to end well, but {}; its output stands above", ran.status);
    Ok(told)
}
