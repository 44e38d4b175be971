//! Drill 38: the life of a StatefulSet, with the steps of docs/how-to/deploy-on-kubernetes.md.

use std::time::Instant;

use anyhow::{Context as _, ensure};

use crate::scene::Scene;
use crate::world::{PeerRoute, Setup, USUAL};

use super::{Drill, wiped_disk};

pub(super) const DRILL: Drill = Drill {
    number: 38,
    name: "stateful-set",
    broken: "Pods that know each other by name start in order. The leader's pod is lost, and a volume too. Three pods become \
             five, and three again. A rolling update follows. Each new pod has a new address.",
    holds: "No pod needs help to find the others, and clients of the SDK see no error.",
    tools: &[],
    setup: Setup { args: &["--peer-listen", "0.0.0.0:50001"], peer_route: PeerRoute::ByName, ..USUAL },
    run,
};

fn run(scene: &mut Scene) -> anyhow::Result<()> {
    for at in 0..2 {
        scene.world.cluster.spawn(at)?;
        scene.world.cluster.until("a pod that waits for the others", |cluster| {
            Ok(cluster.node(at)?.readiness().1.contains("looking for a cluster").then_some(()))
        })?;
    }
    let leader = scene.warm()?.at;
    replace(scene, leader, End::Killed)?;
    // The first pod has founded the cluster, and must not found another one.
    wiped_disk::wipe(scene, 0)?;

    let added = [scene.world.add("d")?, scene.world.add("e")?];
    scene.start()?;
    scene.say("five pods vote");
    for at in added.into_iter().rev() {
        remove(scene, at)?;
    }
    for at in (0..3).rev() {
        replace(scene, at, End::Stopped)?;
    }
    scene.world.cluster.until_members("three pods that vote", |members| {
        members.len() == 3 && members.iter().all(|member| member.votes() && member.alive)
    })?;
    scene.finish()
}

/// How a pod ends.
#[derive(Debug, Clone, Copy)]
enum End {
    Killed,
    Stopped,
}

/// Ends a pod, and starts one with the same name and volume at a new address.
fn replace(scene: &mut Scene, at: usize, end: End) -> anyhow::Result<()> {
    let (name, begun) = (scene.world.name(at).to_owned(), Instant::now());
    scene.nemesis.begin("pods replaced", &name, &format!("{end:?}"));
    let server = &mut scene.world.cluster.node_mut(at)?.server;
    match end {
        End::Killed => server.kill_9()?,
        End::Stopped => ensure!(server.stop()?.success(), "expected a clean stop:\n{}", server.log_of_this_life()),
    }
    let address = scene.world.move_name(at)?;
    scene.world.cluster.restart(at)?;
    scene.world.cluster.until("the pod to be ready", |cluster| Ok(cluster.node(at)?.readiness().0.then_some(())))?;
    scene.nemesis.effect("pods replaced", &name, &format!("now at {address}"), 1);
    scene.nemesis.end("pods replaced", &name, "ready");
    let (ready, outage) = (begun.elapsed().as_millis(), scene.outage()?.as_millis());
    scene.say(format!("{name}: {end:?}, ready at {address} after {ready} ms, no write for {outage} ms"));
    Ok(())
}

/// Removes a pod's member, as an operator does before the number of pods is lowered.
fn remove(scene: &mut Scene, at: usize) -> anyhow::Result<()> {
    let name = scene.world.name(at).to_owned();
    scene.nemesis.begin("pods removed", &name, "rail cluster remove");
    scene.world.lead_elsewhere(at)?;
    let cluster = &mut scene.world.cluster;
    let id = cluster.node(at)?.id().context("expected an id")?;
    let removed = cluster.rail(0, &["cluster", "remove", &id.to_string(), "--yes"])?;
    ensure!(
        removed.status.success(),
        "expected {name} to be removed, but {}",
        String::from_utf8_lossy(&removed.stderr)
    );
    let status = cluster.node_mut(at)?.server.wait()?;
    cluster.take_out(at)?;
    scene.nemesis.effect("pods removed", &name, &format!("id {id}; it ended with {status}"), 1);
    scene.nemesis.end("pods removed", &name, "gone");
    scene.outage().map(drop)
}
