//! A node is killed, and its log then replays to another state than the one that it served.
//!
//! There is only one program here. An entry with another body stands for an entry that is applied by other rules.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::faults::copy_dir;
use ticketrail_cluster_tests::server::{Server, rail};
use ticketrail_core::GroupId;
use ticketrail_poll::{DEADLINE, poll};
use ticketrail_storage::Identity;
use ticketrail_storage::log::{Payload, RaftLog as _};
use ticketrail_storage::segment::{LogOptions, SegmentLog};

use crate::turns;

const GROUP: GroupId = GroupId::FIRST;
const DIFFERS: &[&str] = &["of Raft group 1", "it gives another one", "start the version that ran here before"];

fn run(args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(rail()?).args(args).output()?;
    ensure!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn identity(data: &Path) -> anyhow::Result<Identity> {
    Identity::read(&data.join("IDENTITY"))?.context("expected an identity")
}

fn open_log(dir: &Path, owner: Identity) -> anyhow::Result<SegmentLog> {
    let options = LogOptions::new(dir.join("raft"), dir.join("WATERMARK"));
    Ok(SegmentLog::open(LogOptions { owner: Some(owner), ..options })?)
}

/// Whether the files of a running node have a checksum of its last entry.
fn is_covered(data: &Path) -> anyhow::Result<bool> {
    let copy = tempfile::tempdir()?;
    // The watermark comes first, so that it is not ahead of the log.
    fs::copy(data.join("WATERMARK"), copy.path().join("WATERMARK"))?;
    copy_dir(&data.join("raft"), &copy.path().join("raft"))?;
    let log = open_log(copy.path(), identity(data)?)?;
    Ok(log.checksums(GROUP).last().map(|last| last.at) == log.state(GROUP).last)
}

/// A node that got three orders, was idle, and was killed.
fn killed(dir: &Path) -> anyhow::Result<Server> {
    let mut server = Server::start(dir, &[])?;
    for body in ["mocha", "cortado", "espresso"] {
        run(&["msg", "send", "orders", body, "--address", &server.url()])?;
    }
    poll(DEADLINE, || Ok(is_covered(&server.data_dir())?.then_some(()))).context("wait for a checksum")?;
    server.kill_9()?;
    Ok(server)
}

/// Replaces a body in the log of a stopped node by one of the same length.
fn replace(server: &Server, old: &str, new: &str) -> anyhow::Result<()> {
    let log = open_log(&server.data_dir(), identity(&server.data_dir())?)?;
    let mut records = log.read(GROUP, 0..u64::MAX, usize::MAX)?;
    for record in &mut records {
        if let Payload::Normal(bytes) = &mut record.payload
            && let Some(at) = bytes.windows(old.len()).position(|part| part == old.as_bytes())
        {
            *bytes = [&bytes[..at], new.as_bytes(), &bytes[at + old.len()..]].concat().into();
        }
    }
    log.truncate_after(GROUP, None)?;
    // Dropping the log waits for this.
    log.append(GROUP, records, Box::new(|_| {}));
    Ok(())
}

fn check_serves(server: &mut Server, last: &str) -> anyhow::Result<()> {
    server.restart()?;
    let held = run(&["msg", "peek", "orders", "--address", &server.url()])?;
    ensure!(["mocha", "cortado", last].iter().all(|body| held.contains(body)), "expected three orders, but {held}");
    Ok(())
}

#[test]
fn the_node_refuses_each_start_until_its_log_replays_as_before() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    let mut server = killed(dir.path())?;
    replace(&server, "espresso", "expresso")?;
    for _ in 0..2 {
        let refusal = server.refused()?;
        refusal.check(DIFFERS)?;
        ensure!(!refusal.log.contains("raft runs"), "expected no vote before the refusal:\n{}", refusal.log);
    }
    replace(&server, "expresso", "espresso")?;
    check_serves(&mut server, "espresso")?;
    // Without its state, the node replays the whole log, and that agrees too.
    server.kill_9()?;
    fs::remove_dir_all(server.data_dir().join("sm"))?;
    check_serves(&mut server, "espresso")
}

#[test]
fn an_operator_can_accept_the_other_state() -> anyhow::Result<()> {
    let _turn = turns::together();
    let dir = tempfile::tempdir()?;
    let mut server = killed(dir.path())?;
    replace(&server, "espresso", "expresso")?;
    server.refused()?.check(DIFFERS)?;
    let (data, cluster) = (server.data_dir().display().to_string(), identity(&server.data_dir())?.cluster.to_string());
    run(&["cluster", "recover", "--accept-replay", "--data-dir", &data, "--cluster-id", &cluster, "--yes"])?;
    check_serves(&mut server, "expresso")?;
    server.kill_9()?;
    check_serves(&mut server, "expresso")
}
