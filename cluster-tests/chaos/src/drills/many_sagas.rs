//! Thousands of sagas at once, while one node after the other is killed.

use std::time::{Duration, Instant};

use ticketrail_cluster_tests::sagas::{Mood, Plan, Workers};
use ticketrail_poll::pass;

use crate::scene::Scene;
use crate::world::USUAL;

use super::Drill;

pub(super) const DRILL: Drill = Drill {
    number: 36,
    name: "many-sagas",
    broken: "10,000 sagas run at once, and nodes are killed with -9 meanwhile, the leader each second time. In a fifth of the sagas a \
             partner, such as the courier, refuses its step.",
    holds: "Each saga ends as its client was told, and the ledger of the partners agrees.",
    tools: &[],
    setup: USUAL,
    run,
};

/// The longest pause between two kills.
const CALM: Duration = Duration::from_secs(6);
/// So many nodes are killed at least.
const KILLS: u64 = 2;
/// A step of each third saga. Its answers wait until that many nodes are killed: on a fast machine, all sagas would end before.
const HELD: &str = "pay";

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    let sagas = if scene.options.large { 100_000 } else { scene.sized(500, 10_000) };
    // The workers begin when all sagas have started.
    scene.use_sagas(Plan {
        starters: 64,
        per_second: None,
        sagas: Some(sagas),
        input: 256,
        workers: Workers::Late,
        baskets: false,
    });
    scene.warm()?;
    scene.sagas()?.partners(Mood::Holding { step: HELD.to_owned(), undo: false });
    scene.sagas()?.until_started(sagas)?;
    let (begun, most, mut round) = (Instant::now(), scene.sagas()?.unfinished()?, 0);
    scene.say(format!("{sagas} sagas have started, {most} are unfinished"));
    loop {
        let unfinished = scene.sagas()?.unfinished()?;
        // The last ones end in calm: a kill would find nothing to disturb.
        if unfinished < most / 5 {
            break;
        }
        round += 1;
        let leader = scene.world.cluster.leader()?;
        let at = if round % 2 == 1 { leader.at } else { scene.world.cluster.follower()? };
        let name = scene.world.name(at).to_owned();
        scene.nemesis.begin("nodes killed", &name, "SIGKILL");
        scene.world.cluster.node_mut(at)?.server.kill_9()?;
        if at == leader.at {
            scene.world.until_leader_after(leader)?;
        }
        scene.nemesis.effect("nodes killed", &name, &format!("killed by signal 9, {unfinished} sagas unfinished"), 1);
        scene.say(format!("{name} is killed while {unfinished} sagas are unfinished"));
        if round == KILLS {
            scene.sagas()?.partners(Mood::Awake);
        }
        scene.world.cluster.restart(at)?;
        scene.nemesis.end("nodes killed", &name, "started again");
        pass(scene.dice.between(Duration::ZERO, scene.sized(CALM / 30, CALM)));
    }
    scene.nemesis.demand("nodes killed", KILLS)?;
    scene.drain()?;
    let took = begun.elapsed().as_secs_f64();
    scene.note(format!("{most} unfinished at once, {:.0} ended a second", most as f64 / took));
    scene.check()
}
