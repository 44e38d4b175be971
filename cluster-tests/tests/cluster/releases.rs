//! What each release has left, after kill -9 or a stop, opens whole: see [`ticketrail_cluster_tests::release`].

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ticketrail_cluster_tests::release::{Caller, FIXTURES, Fixture, NODE_NAME, features};
use ticketrail_cluster_tests::server::{Server, rail};
use ticketrail_cluster_tests::{cluster, ports, replay};
use ticketrail_core::command::UseFormat;
use ticketrail_poll::{DEADLINE, poll};

use crate::turns;

fn each_release(check: fn(Fixture) -> anyhow::Result<()>) -> anyhow::Result<()> {
    let _turn = turns::together();
    let mut archives: Vec<PathBuf> =
        fs::read_dir(FIXTURES)?.map(|file| Ok(file?.path())).collect::<anyhow::Result<_>>()?;
    ensure!(archives.len() >= 3, "expected a fixture for each release, but found {archives:?}");
    archives.sort();
    archives
        .iter()
        .try_for_each(|archive| check(Fixture::unpack(archive)?).with_context(|| archive.display().to_string()))
}

/// Starts a server on what the release has left after kill -9. Returns it with its HTTP address.
pub(crate) fn start(fixture: &Fixture, extra: &[&str]) -> anyhow::Result<(Server, SocketAddr)> {
    start_in(&fixture.killed(), extra)
}

fn start_in(home: &Path, extra: &[&str]) -> anyhow::Result<(Server, SocketAddr)> {
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, ports::free()?));
    let address = http.to_string();
    let args = [&["--name", NODE_NAME, "--ballast-bytes", "0B", "--http-listen", &address], extra].concat();
    let mut server = Server::new(home, "127.0.0.1:0", args.into_iter().map(str::to_owned).collect());
    server.restart()?;
    Ok((server, http))
}

fn until_format(http: SocketAddr, group: u32, format: u32) -> anyhow::Result<()> {
    until_metric(http, &format!("ticketrail_entry_format{{group=\"{group}\"}} {format}"))
}

fn until_metric(http: SocketAddr, sample: &str) -> anyhow::Result<()> {
    poll(DEADLINE, || Ok(cluster::get(http, "/metrics")?.lines().any(|line| line == sample).then_some(())))
        .with_context(|| format!("wait for {sample}"))
}

#[test]
fn an_upgraded_cluster_keeps_its_format_until_the_upgrade_is_finalized() -> anyhow::Result<()> {
    let _turn = turns::together();
    let fixture = Fixture::unpack(&Path::new(FIXTURES).join("0.4.0.tar.gz"))?;
    let (mut server, http) = start(&fixture, &["--console", "true"])?;
    let url = server.url();
    let rail = |line: &str| {
        let output = Command::new(rail()?).args(line.split('|')).args(["--address", &url]).output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok::<_, anyhow::Error>((output.status.success(), said))
    };
    let says = |line: &str, succeeds: bool, part: &str| {
        let (succeeded, said) = rail(line)?;
        ensure!(succeeded == succeeds && said.contains(part), "expected {part:?} from {line}, but got: {said}");
        Ok(())
    };
    let (kept, newest) = (UseFormat::OLDEST_SERVED, UseFormat::newest().format);
    // The fixture has two Raft groups. The third is new, and must not be ahead of the first either.
    says("cluster|add-raft-group|3|--yes", true, "Raft group 3")?;
    ensure!(features::failure_gives_up(&url, "before")?, "expected the rules of format {kept}");
    says("cluster|status", true, &format!("{kept}; `rail cluster finalize-upgrade` switches to {newest}"))?;
    says("cluster|members", true, env!("CARGO_PKG_VERSION"))?;
    let console = cluster::get(http, "/cluster")?;
    ensure!(
        console.contains("The upgrade is not finalized") && console.contains(env!("CARGO_PKG_VERSION")),
        "{console}"
    );
    until_metric(http, "ticketrail_upgrade_pending 1")?;
    (1..=3).try_for_each(|group| until_format(http, group, kept))?;

    says("cluster|finalize-upgrade", false, "--yes")?;
    says("cluster|finalize-upgrade|--yes", true, &format!("{newest}, was {kept}"))?;
    (1..=3).try_for_each(|group| until_format(http, group, newest))?;
    until_metric(http, "ticketrail_upgrade_pending 0")?;
    ensure!(!features::failure_gives_up(&url, "after")?, "expected the rules of format {newest}");
    says("cluster|finalize-upgrade", true, "the newest already")?;
    says("audit|ls|-A", true, "finalize upgrade")?;
    ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
    replay::check_dir(&server.data_dir()).map(drop)
}

/// Three delays in the first release's fixture end within 20 s of its start, so the recorded answers would hold only on an idle
/// machine. They keep their order and stay within the hour of the kill, in which times are not compared.
fn prolong_short_delays(caller: &mut Caller) -> anyhow::Result<()> {
    let peek = json!({ "queue": "orders.dlq", "state": "MESSAGE_STATE_DELAYED" });
    let delayed = poll(DEADLINE, || Ok(Some(caller.call("Peek", &peek)?).filter(|answer| answer["error"].is_null())))?;
    let is_short =
        |message: &&Value| message["availableAt"].as_str().is_some_and(|at| at.starts_with("2100-01-01T00:01"));
    for (message, seconds) in delayed["messages"].as_array().into_iter().flatten().filter(is_short).zip(600..) {
        let later = json!({ "message": { "messageId": message["message"]["id"] }, "delay": format!("{seconds}s") });
        let answer = caller.call("Reschedule", &json!({ "reschedules": [later] }))?;
        ensure!(answer["results"][0]["rescheduled"].is_object(), "expected a later time, but got {answer}");
    }
    Ok(())
}

#[test]
fn the_log_of_a_release_gives_the_answers_that_it_gave() -> anyhow::Result<()> {
    each_release(|fixture| {
        let (mut server, http) = start(&fixture, &["--auto-finalize-upgrade", "true"])?;
        let mut caller = Caller::connect(server.url())?;
        prolong_short_delays(&mut caller)?;
        // Only with the newest format does a cluster go on with all that the first release has stored.
        until_format(http, 1, UseFormat::newest().format)?;
        fixture.compare(&mut caller)?;
        ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
        replay::check_dir(&server.data_dir()).map(drop)
    })
}

/// No request finds a format that is too old, and the last release keeps its rollback.
#[test]
fn a_data_directory_below_format_12_is_finalized_before_the_node_is_ready() -> anyhow::Result<()> {
    each_release(|fixture| {
        let stored = replay::check_dir(&fixture.stopped().join("data"))?.clock.entry_format;
        let expected = if stored < UseFormat::OLDEST_SERVED { UseFormat::newest().format } else { stored };
        for home in [fixture.killed(), fixture.stopped()] {
            let (mut server, _) = start_in(&home, &[])?;
            let mut caller = Caller::connect(server.url())?;
            let cluster = caller.call("GetCluster", &json!({}))?;
            ensure!(cluster["entryFormat"] == expected, "expected format {expected} after {stored}, but got {cluster}");
            let gives_up = features::failure_gives_up(&server.url(), "first")?;
            ensure!(gives_up == (expected == UseFormat::OLDEST_SERVED), "expected the rules of format {expected}");
            ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log());
            replay::check_dir(&server.data_dir())?;
        }
        Ok(())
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
