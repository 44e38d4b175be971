//! What each release has left after kill -9 opens whole: see [`ticketrail_cluster_tests::release`].

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::release::{Caller, FIXTURES, Fixture, NODE_NAME};
use ticketrail_cluster_tests::server::Server;
use ticketrail_cluster_tests::{cluster, ports, replay};
use ticketrail_core::command::UseFormat;
use ticketrail_poll::{DEADLINE, poll};

use crate::turns;

fn each_release(check: fn(Fixture) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut archives: Vec<PathBuf> =
        fs::read_dir(FIXTURES)?.map(|file| Ok(file?.path())).collect::<anyhow::Result<_>>()?;
    ensure!(archives.len() >= 2, "expected a fixture for each release, but found {archives:?}");
    archives.sort();
    archives
        .iter()
        .try_for_each(|archive| check(Fixture::unpack(archive)?).with_context(|| archive.display().to_string()))
}

#[test]
fn the_log_of_a_release_gives_the_answers_that_it_gave() -> anyhow::Result<()> {
    each_release(|fixture| {
        let http = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
        let args =
            ["--name", NODE_NAME, "--ballast-bytes", "0B", "--http-listen", &http.to_string()].map(str::to_owned);
        let mut server = Server::new(&fixture.killed(), "127.0.0.1:0", args.into());
        server.restart()?;
        // Only with the newest format does a cluster go on with all that the first release has stored.
        let newest = format!("ticketrail_entry_format{{group=\"1\"}} {}", UseFormat::newest().format);
        poll(DEADLINE, || Ok(cluster::get(http, "/metrics")?.lines().any(|line| line == newest).then_some(())))?;
        let mut caller = Caller::connect(server.url())?;
        fixture.compare(&mut caller)?;
        ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
        replay::check_dir(&server.data_dir()).map(drop)
    })
}

/// So replicas agree, whatever part of the log each had applied before its upgrade.
#[test]
fn the_log_of_a_release_gives_the_digest_that_it_gave() -> anyhow::Result<()> {
    each_release(|fixture| {
        let replayed = replay::check_dir(&fixture.stopped().join("data"))?;
        ensure!(replayed.requests > 500, "expected a long log, but it has {} requests", replayed.requests);
        Ok(())
    })
}
