//! What a server does at its start so that its first calls need not.

use std::fs;

use anyhow::Context as _;
use ticketrail_cluster_tests::server::{Server, rail};
use ticketrail_poll::{DEADLINE, poll};

use crate::turns;

#[test]
#[ignore = "needs a minute or more"]
fn a_server_reads_its_whole_program() -> anyhow::Result<()> {
    let _turn = turns::together();
    let (dir, size) = (tempfile::tempdir()?, rail()?.metadata()?.len());
    let mut server = Server::start(dir.path(), &[])?;
    let counters = format!("/proc/{}/io", server.child()?.id());
    poll(DEADLINE, || {
        let counters = fs::read_to_string(&counters)?;
        let read = counters.lines().find_map(|line| line.strip_prefix("rchar: ")).context("expected rchar")?;
        Ok((read.parse::<u64>()? >= size).then_some(()))
    })
}
