//! A backlog costs disk, not memory, and a restart does not read it.
//!
//! `TICKETRAIL_TEST_BACKLOG` says how many messages, 20,000 by default; `TICKETRAIL_TEST_RAIL_BIN` may name a release build.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::faults::anonymous_mib;
use ticketrail_cluster_tests::load;
use ticketrail_cluster_tests::server::Server;
use ticketrail_cluster_tests::size::size;
use ticketrail_poll::poll;

use crate::turns;

const QUEUE: &str = "backlog";
const BODY: usize = 1 << 10;
/// Far more than it takes; the figure is printed.
const RESTART: Duration = Duration::from_secs(30);

#[test]
#[ignore = "needs a minute or more"]
fn a_backlog_is_not_kept_in_memory_and_not_read_at_a_restart() -> anyhow::Result<()> {
    let _alone = turns::alone();
    let messages: u64 = size("TICKETRAIL_TEST_BACKLOG", 20_000)?;
    let dir = tempfile::tempdir()?;
    let mut server = Server::start(dir.path(), &[])?;
    let empty_mib = anonymous_mib(server.child()?)?;
    let addresses = [server.url()];
    let filled = load::fill(&addresses, QUEUE, messages, BODY)?;
    let full_mib = anonymous_mib(server.child()?)?;
    let ready = load::queue_stats(&addresses, QUEUE)?.ready;
    ensure!(ready == messages, "expected {messages} waiting, but {ready}");

    server.kill_9()?;
    let begun = Instant::now();
    server.restart()?;
    let serving = begun.elapsed();
    load::one_message(&addresses, QUEUE)?;
    let served = begun.elapsed();
    let restarted_mib = anonymous_mib(server.child()?)?;
    println!(
        "{ready} waiting, filled at {:.0}/s; anonymous memory {empty_mib} MiB empty, {full_mib} MiB full, {restarted_mib} MiB \
         restarted; after -9 ready in {} ms, a send, a receive and an ack done in {} ms",
        ready as f64 / filled.as_secs_f64(),
        serving.as_millis(),
        served.as_millis(),
    );
    ensure!(served < RESTART, "expected to serve within {RESTART:?}, but it took {served:?}");
    // Memtables, log tail and caches have fixed sizes, 260 MiB at most together; the backlog must not stand beside them.
    ensure!(full_mib < 512, "expected memory that does not grow with the backlog, but it is {full_mib} MiB");
    ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
    Ok(())
}

#[test]
#[ignore = "needs a minute or more"]
fn a_quiet_node_gives_the_memory_of_a_burst_back() -> anyhow::Result<()> {
    let _together = turns::together();
    let dir = tempfile::tempdir()?;
    let mut server = Server::start(dir.path(), &["--flush-age", "1s"])?;
    let addresses = [server.url()];
    load::one_message(&addresses, "first")?;
    let before = anonymous_mib(server.child()?)?;
    // The workers read what was flushed, so the block cache fills too.
    load::fill(&addresses, QUEUE, 40_000, 2 * BODY)?;
    load::drain(&addresses, QUEUE)?;
    let (busy, most) = (anonymous_mib(server.child()?)?, before + before / 2);
    ensure!(busy > most, "expected a burst that takes memory, but {before} MiB became {busy}");
    let mut now = busy;
    poll(Duration::from_secs(120), || {
        now = anonymous_mib(server.child()?)?;
        Ok((now <= most).then_some(()))
    })
    .with_context(|| format!("expected {before} MiB to be at most {most} after a burst, but they are {now}"))?;
    println!("{before} MiB before a burst, {busy} at its end, {now} afterwards");
    Ok(())
}
