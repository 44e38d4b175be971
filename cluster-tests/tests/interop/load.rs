//! Each client sends and receives while leaders die. Each message whose send was acknowledged must be delivered.
//!
//! `TICKETRAIL_TEST_INTEROP_SECONDS` says how long they send, and `TICKETRAIL_TEST_INTEROP_KILL_EVERY` how many seconds pass
//! between two kills; 0: no leader is killed.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::cluster::{Cluster, Node};
use ticketrail_cluster_tests::paths::repository;
use ticketrail_cluster_tests::size::size;
use ticketrail_poll::pass;

use crate::{node, python, rust};

/// A client's program.
struct Running {
    name: &'static str,
    child: Child,
    /// What it prints.
    log: PathBuf,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
#[ignore = "needs the clients of other projects"]
fn acknowledged_messages_are_delivered_though_leaders_die() -> anyhow::Result<()> {
    let (python, packages, rust) = (python::programs()?, node::installed()?, rust::programs()?);
    let seconds: u64 = size("TICKETRAIL_TEST_INTEROP_SECONDS", 12)?;
    let every = Duration::from_secs(size("TICKETRAIL_TEST_INTEROP_KILL_EVERY", 5)?);
    let mut cluster = Cluster::start(&[])?;
    let grpc: Vec<_> = cluster.addresses().iter().map(|url| url.trim_start_matches("http://").to_owned()).collect();
    let http: Vec<_> = cluster.nodes.iter().map(Node::http_address).collect();
    let scripts = cluster.beside("node");
    fs::create_dir_all(&scripts)?;
    node::install_programs(&scripts, &packages)?;

    let length = seconds.to_string();
    let mut of_python = Command::new(python.join("python3"));
    of_python.arg(repository("cluster-tests/interop/load.py")).args([&length, "load-python"]).args(&grpc);
    let mut of_rust = Command::new(rust.join("kubemq-interop"));
    of_rust.args(["load", &length, "load-rust"]).args(&grpc);
    let of_node = |kind: &str, addresses: &[String]| {
        let mut command = Command::new("node");
        command.args(["load.js", kind, &length, &format!("load-{kind}")]).args(addresses).current_dir(&scripts);
        command
    };
    let mut clients = Vec::new();
    for (name, mut command) in [
        ("python", of_python),
        ("rust", of_rust),
        ("kubemq", of_node("kubemq", &grpc)),
        ("connect", of_node("connect", &http)),
    ] {
        // A message that a dead connection holds comes back soon.
        let made = cluster.rail(0, &["queue", "create", &format!("load-{name}"), "--lease", "5s"])?;
        ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        let log = cluster.beside(&format!("{name}.log"));
        let out = File::options().create(true).append(true).open(&log)?;
        let errors = out.try_clone()?;
        command.stdin(Stdio::null()).stdout(out).stderr(errors);
        let child = command.spawn().with_context(|| format!("start {command:?}"))?;
        clients.push(Running { name, child, log });
    }

    let begun = Instant::now();
    let mut kills = 0;
    while !every.is_zero() && begun.elapsed() + every < Duration::from_secs(seconds) {
        pass(every);
        let leader = cluster.leader()?.at;
        cluster.node_mut(leader)?.server.kill_9()?;
        cluster.leader().context("wait for another leader")?;
        cluster.restart(leader)?;
        kills += 1;
    }
    ensure!(kills > 0 || every.is_zero(), "expected a leader to be killed within {seconds} s, but none was");
    for client in &mut clients {
        let status = client.child.wait()?;
        let told = fs::read_to_string(&client.log)?;
        println!("{}, {kills} leaders killed: {}", client.name, told.lines().last().unwrap_or_default());
        ensure!(status.success(), "expected each message of {} to be delivered, but {status}:\n{told}", client.name);
    }
    Ok(())
}
