//! Drill 31: the leader dies in the second in which many schedules are due.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use ticketrail_client::{Client, RunOutcome, ScheduleInfo};
use ticketrail_poll::{DEADLINE, poll};
use tokio::runtime::Runtime;

use crate::scene::Scene;
use crate::world::USUAL;

use super::{Drill, sagas};

pub(super) const DRILL: Drill = Drill {
    number: 31,
    name: "schedules",
    broken: "The leader is killed with -9 in the second in which 1,000 schedules are due.",
    holds: "Each schedule has one run for that second, and its message is on the queue once. Each saga ends as its client was told.",
    tools: &[],
    setup: USUAL,
    run,
};

const SCHEDULES: usize = 1_000;
/// How many are stored at one time.
const AT_ONCE: usize = 50;
/// For storing them all.
const AHEAD: Duration = Duration::from_secs(20);

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    scene.use_sagas(sagas::plan(128));
    scene.warm()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let addresses = scene.world.cluster.addresses();
    let client = runtime.block_on(async { Client::builder().addresses(addresses).timeout(DEADLINE).connect() })?;
    let (begun, mut round) = (Instant::now(), 0);
    while scene.goes_on(begun, round, 1) {
        round += 1;
        strike(scene, &runtime, &client, round)?;
    }
    runtime.block_on(client.close());
    scene.nemesis.demand("leaders killed when all is due", 1)?;
    scene.finish()
}

fn strike(scene: &mut Scene, runtime: &Runtime, client: &Client, round: u32) -> anyhow::Result<()> {
    let queue = format!("runs-{round}");
    let due = next_second(runtime, client)? + AHEAD;
    let names: Vec<String> = (0..SCHEDULES).map(|number| format!("{queue}-{number}")).collect();
    for names in names.chunks(AT_ONCE) {
        let puts = names.iter().map(|name| {
            let put = client.schedule(name).put("@every 1h").start(due).enqueue(&queue, name.as_str());
            async move { put.await }
        });
        for put in runtime.block_on(futures::future::join_all(puts)) {
            ensure!(put?.next_runs.first() == Some(&due), "expected the first run at {due:?}");
        }
    }
    ensure!(next_second(runtime, client)? < due, "expected to store {SCHEDULES} schedules within {AHEAD:?}");
    poll(AHEAD + DEADLINE, || Ok((next_second(runtime, client)? > due).then_some(())))?;
    let leader = scene.world.cluster.leader()?;
    let name = scene.world.name(leader.at).to_owned();
    scene.nemesis.begin("leaders killed when all is due", &name, "SIGKILL");
    scene.world.cluster.node_mut(leader.at)?.server.kill_9()?;
    let next = scene.world.until_leader_after(leader)?;
    scene.nemesis.effect(
        "leaders killed when all is due",
        &name,
        &format!("term {} after {}", next.term, leader.term),
        1,
    );
    let enqueued = || Ok::<_, anyhow::Error>(runtime.block_on(client.admin().queue(&queue))?.stats.enqueued);
    poll(DEADLINE, || Ok((enqueued()? >= SCHEDULES as u64).then_some(()))).context("expected all runs to start")?;
    let all = runtime.block_on(client.schedules())?;
    let schedules: Vec<&ScheduleInfo> = all.iter().filter(|schedule| names.contains(&schedule.name)).collect();
    let ran: BTreeSet<&str> =
        schedules.iter().filter(|schedule| ran_once(schedule, due)).map(|schedule| &*schedule.name).collect();
    ensure!(ran.len() == SCHEDULES, "expected one run of each of {SCHEDULES} schedules, but {} have one", ran.len());
    let enqueued = enqueued()?;
    ensure!(enqueued == SCHEDULES as u64, "expected {SCHEDULES} messages, but there are {enqueued}");
    let last = schedules.iter().flat_map(|schedule| &schedule.runs).map(|run| run.at).max().context("a run")?;
    scene.say(format!(
        "{name} led, and is killed when {SCHEDULES} schedules are due: one run each, the last one {} ms late",
        last.duration_since(due).unwrap_or_default().as_millis()
    ));
    scene.world.cluster.restart(leader.at)?;
    scene.nemesis.end("leaders killed when all is due", &name, "started again");
    // The next round stores as many.
    for names in names.chunks(AT_ONCE) {
        let deletes = names.iter().map(|name| {
            let schedule = client.schedule(name);
            async move { schedule.delete().await }
        });
        runtime.block_on(futures::future::try_join_all(deletes))?;
    }
    Ok(())
}

/// Whether a schedule has one run, which was planned for this time and is on the queue.
fn ran_once(schedule: &ScheduleInfo, due: SystemTime) -> bool {
    (schedule.started, schedule.skipped, schedule.missed) == (1, 0, 0)
        && schedule.runs.iter().all(|run| run.planned_at == due && run.outcome == RunOutcome::Unfinished)
}

/// The next whole second of the cluster's clock.
fn next_second(runtime: &Runtime, client: &Client) -> anyhow::Result<SystemTime> {
    let seconds = runtime.block_on(client.preview_schedule("* * * * * *", "UTC", 1))?;
    seconds.first().copied().context("expected a next second")
}
