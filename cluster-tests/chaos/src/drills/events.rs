//! Drill 39: the leader dies while cursors copy kept events, and while events drive sagas.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use ticketrail_load::{EventLedger, EventPlan};
use ticketrail_poll::{DEADLINE, pass, poll};
use tokio::runtime::Runtime;
use tonic::transport::Endpoint;

use crate::scene::Scene;
use crate::traffic::channel;
use crate::verdict::Vacuous;
use crate::world::USUAL;

use super::Drill;

pub(super) const DRILL: Drill = Drill {
    number: 39,
    name: "events",
    broken: "The leader is killed with -9 over and over, while subscriptions catch up and get replays through small queues, and \
             while events drive sagas. Some of these events come twice, too early or too late.",
    holds: "Each kept event arrives once and in order, or is counted as missed, and each cursor ends. Each saga ends as its events \
            say, a repeat changes nothing and gives up no step, and each misplaced event is a dead letter.",
    tools: &[],
    setup: USUAL,
    run,
};

const FAULT: &str = "leaders killed among events";
/// What each round must have had, to prove anything.
const NEEDED: [&str; 7] = [
    "catch-ups",
    "replays",
    "looks at a cursor that waits",
    "events missed from the start",
    "events of sagas repeated",
    "events of sagas too early or too late",
    "failures of stuck steps repeated",
];

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    scene.warm()?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let (begun, mut round) = (Instant::now(), 0);
    while scene.goes_on(begun, round, 1) {
        round += 1;
        let ledger = start(scene, &runtime, round)?;
        for _ in 0..scene.sized(2, 5) {
            pass(scene.dice.between(Duration::from_millis(500), Duration::from_secs(2)));
            strike(scene, &ledger)?;
        }
        // If the load does not end, its ledger says what it waits for.
        let ended = poll(2 * DEADLINE, || Ok(ledger.is_done().then_some(())));
        let breaches = ledger.breaches();
        ensure!(breaches.is_empty(), "expected the ledger of events to be right, but:\n{}", breaches.join("\n"));
        ended?;
        let counts = ledger.counts();
        if let Some(what) = NEEDED.iter().find(|what| !counts.iter().any(|(it, count)| it == *what && *count > 0)) {
            bail!(Vacuous(format!("expected the events to show more, but there were no {what}")));
        }
        let counts: Vec<String> = counts.iter().map(|(what, count)| format!("{what} {count}")).collect();
        scene.say(format!("ledger: {}", counts.join(", ")));
    }
    scene.nemesis.demand(FAULT, 2)?;
    scene.finish()
}

/// Starts the load of one round, in a namespace of its own.
fn start(scene: &Scene, runtime: &Runtime, round: u32) -> anyhow::Result<EventLedger> {
    let plan = EventPlan {
        namespace: format!("events-{round}"),
        events: scene.sized(80, 300),
        readers: scene.sized(8, 12),
        orders: scene.sized(20, 100),
        length: Duration::from_secs(scene.sized(6, 20)),
        lease: Duration::from_secs(2),
    };
    let endpoints = scene.world.cluster.addresses().into_iter().map(Endpoint::from_shared);
    let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;
    let _entered = runtime.enter();
    let nodes = (0..endpoints.len()).map(|node| channel(&endpoints, 0, node)).collect();
    let ledger = EventLedger::default();
    runtime.spawn(ledger.clone().run(plan, nodes, scene.options.seed.wrapping_add(round.into())));
    Ok(ledger)
}

/// Kills the leader, and starts it again. That counts as a fault only while the load runs.
fn strike(scene: &mut Scene, ledger: &EventLedger) -> anyhow::Result<()> {
    let leader = scene.world.cluster.leader()?;
    let name = scene.world.name(leader.at).to_owned();
    scene.nemesis.begin(FAULT, &name, "SIGKILL");
    scene.world.cluster.node_mut(leader.at)?.server.kill_9()?;
    let hits = u64::from(!ledger.is_done());
    let next = scene.world.until_leader_after(leader)?;
    scene.nemesis.effect(FAULT, &name, &format!("term {} after {}", next.term, leader.term), hits);
    scene.say(format!("{name} led and is killed; {} leads in term {}", scene.world.name(next.at), next.term));
    scene.world.cluster.restart(leader.at)?;
    scene.nemesis.end(FAULT, &name, "started again");
    Ok(())
}
