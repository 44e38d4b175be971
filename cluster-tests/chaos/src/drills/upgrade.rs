//! Drills that begin on a release, and end on the program under test. `cargo xtask upgrade` runs them.

mod clients;
mod ticker;

use std::ffi::OsString;

use anyhow::{Context as _, ensure};
use ticketrail_cluster_tests::release::features;
use ticketrail_cluster_tests::sagas;

use self::ticker::Ticker;
use crate::release::{Release, refused, succeeded};
use crate::scene::Scene;
use crate::traffic::usual;
use crate::world::USUAL;

use super::Drill;

pub(super) const ROLLING: Drill = Drill {
    number: 40,
    name: "upgrade",
    broken: "The nodes are upgraded, rolled back and upgraded again, one at a time and with leaders killed; then the upgrade is finalized.",
    holds: "The format stays until then. Each saga ends as its client was told, and a schedule has each run once. The release's \
            `rail` and SDK work throughout.",
    tools: &[],
    setup: USUAL,
    run: rolling,
};

pub(super) const STOPPED: Drill = Drill {
    number: 41,
    name: "upgrade-stopped",
    broken: "All nodes of a release that later ones cannot talk to are killed with -9, and start again with the new program.",
    holds: "The release's `rail` and SDK work before and after, and lose no message. Each saga that starts afterwards ends as its \
            client was told.",
    tools: &[],
    setup: USUAL,
    run: stopped,
};

const REPLACED: &str = "programs replaced";
const KILLED: &str = "leaders killed";
const FINALIZE: [&str; 3] = ["cluster", "finalize-upgrade", "--yes"];
/// The format of 0.2.0. A release that has it can finalize an upgrade, and has conditions and the newer cron forms.
const ORDERS_FORMAT: u64 = 10;
/// The format of 0.3.0, from which on a step can be given up.
const GIVE_UP_FORMAT: u64 = 11;

/// The program under test, as `Server::use_program` takes it.
const NEW: Vec<OsString> = Vec::new();

fn rolling(scene: &mut Scene) -> anyhow::Result<()> {
    let release = release(scene)?;
    use_program(scene, &release.program());
    scene.warm()?;
    let addresses = scene.world.cluster.addresses();
    let sagas = sagas::Load::start(&addresses, &scene.ledger(), &super::sagas::plan(128))?;
    let (ticker, sdk) = (Ticker::start(&addresses)?, release.start_sdk(&addresses)?);
    let kept = format(scene)?;
    clients::new_rail_works(scene)?;
    let (has_orders, has_give_up) = (kept >= ORDERS_FORMAT, kept >= GIVE_UP_FORMAT);
    let is_older = kept < features::NEWEST_FORMAT;
    if has_orders {
        succeeded("finalizing with nothing to do", &scene.world.cluster.rail(0, &FINALIZE)?)?;
    } else {
        refused("a call that the release lacks", &scene.world.cluster.rail(0, &FINALIZE)?, "upgrade")?;
    }

    for (what, program) in [("upgraded", NEW), ("rolled back", release.program()), ("upgraded", NEW)] {
        for at in 0..3 {
            replace(scene, at, what, program.clone())?;
            kill_leader(scene)?;
            sagas.until_more(5)?;
            if program.is_empty() && at == 1 {
                for leader in [2, 0] {
                    check_beside_an_old_node(scene, kept, leader)?;
                }
            }
        }
        if program.is_empty() {
            let schedule = clients::use_new_feature(scene)?;
            scene.world.cluster.until_level_under_load()?;
            features::giving_up_needs_finalizing(&url(scene, 2)?, has_give_up)?;
            if has_orders {
                succeeded("a feature of the release's format", &schedule)?;
            } else {
                refused("a feature of the new format", &schedule, "`rail cluster finalize-upgrade`")?;
                features::node_refuses_conditions(&url(scene, 2)?)?;
            }
            clients::released_rail_works(scene, &release)?;
        }
        ensure!(format(scene)? == kept, "expected format {kept} on the {what} nodes, but it has changed");
    }

    if is_older {
        refuse_beside_a_stopped_node(scene)?;
    }
    let follower = scene.world.cluster.follower()?;
    succeeded("finalizing", &scene.world.cluster.rail(follower, &FINALIZE)?)?;
    let newest = format(scene)?;
    ensure!(newest == features::NEWEST_FORMAT, "expected the newest format after finalizing, but it is {newest}");
    scene.say(format!("finalized: format {newest} after {kept}"));
    succeeded("a feature of the new format", &clients::use_new_feature(scene)?)?;
    features::node_stores_conditions(&url(scene, follower)?)?;
    features::giving_up_needs_finalizing(&url(scene, follower)?, true)?;
    kill_leader(scene)?;
    clients::released_rail_works(scene, &release)?;
    if is_older {
        refuse_rollback(scene, &release)?;
    }

    scene.note(format!("format {kept} to {newest}"));
    scene.note(format!("sagas: {}", sagas.finish()?));
    scene.note(format!("{} runs of the schedule", ticker.finish()?));
    scene.note(format!("released SDK: {}", sdk.finish()?));
    scene.nemesis.demand(REPLACED, 9)?;
    scene.nemesis.demand(KILLED, 10)?;
    scene.finish()
}

/// Nodes 0 and 1 are upgraded, and node 2 is not. They must answer the same whichever leads.
fn check_beside_an_old_node(scene: &Scene, kept: u64, leader: usize) -> anyhow::Result<()> {
    let cluster = &scene.world.cluster;
    let (has_orders, is_older) = (kept >= ORDERS_FORMAT, kept < features::NEWEST_FORMAT);
    // A node that still catches up can neither lead nor tell the format.
    cluster.until_level_under_load()?;
    let moved = cluster.rail(cluster.leader()?.at, &["cluster", "transfer-leader", scene.world.name(leader)])?;
    succeeded("moving the leadership", &moved)?;
    cluster.until("the chosen leader", |cluster| Ok(cluster.leader_now().filter(|now| now.at == leader)))?;
    cluster.until_level_under_load()?;
    // A hint is probed in the background, so with hints either this node or the leader might answer.
    let finalize = |at| cluster.rail(at, &[&FINALIZE[..], &["--follow-hints", "false"]].concat());
    if is_older {
        refused("finalizing beside an old node", &finalize(0)?, &format!("({}) runs", scene.world.name(2)))?;
    }
    (0..2).try_for_each(|at| features::giving_up_needs_finalizing(&url(scene, at)?, kept >= GIVE_UP_FORMAT))?;
    if has_orders {
        if is_older {
            // An old node takes its own format for the newest, so the refusal is that of `rail`.
            let old = format!("the node that answered knows only format {kept}");
            refused("finalizing through an old node", &finalize(2)?, &old)?;
        }
        (0..3).try_for_each(|at| features::node_stores_conditions(&url(scene, at)?))
    } else {
        features::node_refuses_conditions(&url(scene, 0)?)?;
        features::node_refuses_conditions(&url(scene, 1)?)?;
        features::sdk_refuses_conditions(&url(scene, 2)?)
    }
}

fn stopped(scene: &mut Scene) -> anyhow::Result<()> {
    let release = release(scene)?;
    // That release refuses variables that it does not know.
    let without = ["env", "-u", "TICKETRAIL_PEER_SECRET", "-u", "TICKETRAIL_INSECURE"].map(OsString::from);
    use_program(scene, &[without.to_vec(), release.program()].concat());
    scene.start()?;
    let sdk = release.start_sdk(&scene.world.cluster.addresses())?;
    clients::released_rail_works(scene, &release)?;
    clients::until_released_sdk_has_acked(scene, 20)?;
    scene.world.cluster.fail_over()?;
    clients::until_released_sdk_has_acked(scene, 100)?;

    scene.nemesis.begin(REPLACED, "all", "SIGKILL");
    scene.world.cluster.kill_all()?;
    use_program(scene, &NEW);
    // The model of the history checker knows only today's rules. Sagas are judged by their partners' ledger instead.
    scene.use_sagas(super::sagas::plan(128));
    scene.start()?;
    scene.nemesis.effect(REPLACED, "all", "they serve", 3);
    scene.nemesis.end(REPLACED, "all", "upgraded");
    scene.load_with(usual(scene.options.short))?;
    clients::released_rail_works(scene, &release)?;
    kill_leader(scene)?;
    scene.sagas()?.until_more(100)?;
    // No rollback is possible, so nothing waits for an operator.
    succeeded("a feature of the newest format", &clients::use_new_feature(scene)?)?;
    scene.note(format!("format {}", format(scene)?));
    scene.note(format!("released SDK: {}", sdk.finish()?));
    scene.finish()
}

fn release(scene: &Scene) -> anyhow::Result<Release> {
    scene.options.from.clone().map(Release).context("expected a release after --from; run `cargo xtask upgrade`")
}

fn url(scene: &Scene, at: usize) -> anyhow::Result<String> {
    Ok(scene.world.cluster.node(at)?.server.url())
}

fn use_program(scene: &mut Scene, program: &[OsString]) {
    scene.world.cluster.nodes.iter_mut().for_each(|node| node.server.use_program(program.to_vec()));
}

/// The format of the cluster, once all nodes have applied what is committed.
fn format(scene: &Scene) -> anyhow::Result<u64> {
    scene.world.cluster.until_level_under_load()?;
    scene.world.cluster.until("all nodes to report one format", |cluster| {
        let formats: Vec<_> = cluster.nodes.iter().map(|node| node.figures()?.get("ticketrail_entry_format")).collect();
        Ok(formats.first().copied().flatten().filter(|first| formats.iter().all(|format| *format == Some(*first))))
    })
}

/// Replaces the program of a node. The second node is killed, so that each version replays a log that the other has left.
fn replace(scene: &mut Scene, at: usize, what: &str, program: Vec<OsString>) -> anyhow::Result<()> {
    let (name, signal) = (scene.world.name(at).to_owned(), if at == 1 { "SIGKILL" } else { "SIGTERM" });
    scene.nemesis.begin(REPLACED, &name, signal);
    let server = &mut scene.world.cluster.node_mut(at)?.server;
    if at == 1 {
        server.kill_9()?;
    } else {
        ensure!(server.stop()?.success(), "expected a clean stop of {name}:\n{}", server.log_of_this_life());
    }
    server.use_program(program);
    restart(scene, at)?;
    scene.nemesis.effect(REPLACED, &name, what, 1);
    scene.nemesis.end(REPLACED, &name, "ready");
    let outage = scene.outage()?;
    scene.say(format!("{name} {what} after {signal}: no write for {} ms", outage.as_millis()));
    Ok(())
}

fn restart(scene: &mut Scene, at: usize) -> anyhow::Result<()> {
    scene.world.cluster.restart(at)?;
    scene.world.cluster.until("the node to be ready", |cluster| Ok(cluster.node(at)?.readiness().0.then_some(())))?;
    scene.world.cluster.until_members("all to be alive", |members| members.iter().all(|member| member.alive)).map(drop)
}

fn kill_leader(scene: &mut Scene) -> anyhow::Result<()> {
    let leader = scene.world.cluster.leader()?;
    let name = scene.world.name(leader.at).to_owned();
    scene.nemesis.begin(KILLED, &name, "SIGKILL");
    scene.world.cluster.node_mut(leader.at)?.server.kill_9()?;
    let next = scene.world.until_leader_after(leader)?;
    scene.nemesis.effect(KILLED, &name, &format!("term {} after {}", next.term, leader.term), 1);
    restart(scene, leader.at)?;
    scene.nemesis.end(KILLED, &name, "started again");
    let outage = scene.outage()?;
    scene.say(format!("{name} killed, {} leads: no write for {} ms", scene.world.name(next.at), outage.as_millis()));
    Ok(())
}

/// A rollback begins with a stop, and the others count that node as alive for some seconds more.
fn refuse_beside_a_stopped_node(scene: &mut Scene) -> anyhow::Result<()> {
    let (leader, at) = (scene.world.cluster.leader()?.at, scene.world.cluster.follower()?);
    scene.world.cluster.node_mut(at)?.server.kill_9()?;
    let down = format!("({}) is down", scene.world.name(at));
    refused("finalizing beside a stopped node", &scene.world.cluster.rail(leader, &FINALIZE)?, &down)?;
    restart(scene, at)?;
    scene.world.cluster.until_level_under_load()
}

/// After the switch the release refuses a disk, and does it no harm.
fn refuse_rollback(scene: &mut Scene, release: &Release) -> anyhow::Result<()> {
    let at = scene.world.cluster.follower()?;
    let server = &mut scene.world.cluster.node_mut(at)?.server;
    server.stop()?;
    server.use_program(release.program());
    scene.world.cluster.refused(at)?.check(&["format"])?;
    scene.world.cluster.node_mut(at)?.server.use_program(NEW);
    restart(scene, at)
}
