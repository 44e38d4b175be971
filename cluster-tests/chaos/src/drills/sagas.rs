//! Drills whose load is sagas. The faults are those of other drills.

use ticketrail_cluster_tests::sagas::{Plan, Workers};

use crate::scene::Scene;

use super::{Drill, black_hole, full_disk, isolated_leader, kill_all, kill_leader, rolling_restart};

/// What must hold for the sagas, whatever the fault.
pub(super) const HOLDS: &str = "Each saga ends as its client was told. No partner did a step twice, none has something left that was \
                                undone, and nothing is undone from the pivot on.";

pub(super) const KILL_LEADER: Drill =
    with_sagas("sagas-kill-leader", kill_leader::DRILL, |scene| run(scene, 128, kill_leader::DRILL));

pub(super) const KILL_ALL: Drill =
    with_sagas("sagas-kill-all", kill_all::DRILL, |scene| run(scene, 128, kill_all::DRILL));

pub(super) const ISOLATED_LEADER: Drill =
    with_sagas("sagas-isolated", isolated_leader::DRILL, |scene| run(scene, 128, isolated_leader::DRILL));

pub(super) const ROLLING_RESTART: Drill =
    with_sagas("sagas-restarts", rolling_restart::DRILL, |scene| run(scene, 128, rolling_restart::DRILL));

/// While disks are low, no saga starts. Those that run go on, although each ack sends a message.
pub(super) const FULL_DISK: Drill =
    with_sagas("sagas-full-disk", full_disk::DRILL, |scene| run(scene, 128, full_disk::DRILL));

/// Large inputs, so that the log is soon purged behind the follower that is away.
pub(super) const BLACK_HOLE: Drill =
    with_sagas("sagas-black-hole", black_hole::DRILL, |scene| run(scene, 16 << 10, black_hole::DRILL));

/// A third of the sagas have conditions, items and steps in doubt.
pub(super) const BASKETS: Drill = Drill {
    name: "sagas-baskets",
    holds: "Each saga ends as its client was told. The steps of items are undone if and only if their saga is, an optional step in doubt \
            always is, a skipped step reaches no worker, and a declined pivot needs no operator.",
    run: |scene| {
        scene.use_sagas(Plan { baskets: true, ..plan(128) });
        (kill_leader::DRILL.run)(scene)
    },
    ..kill_leader::DRILL
};

/// The same drill under a load of sagas.
const fn with_sagas(name: &'static str, drill: Drill, run: fn(&mut Scene) -> anyhow::Result<()>) -> Drill {
    Drill { name, holds: HOLDS, run, ..drill }
}

fn run(scene: &mut Scene, input: usize, drill: Drill) -> anyhow::Result<()> {
    scene.use_sagas(plan(input));
    (drill.run)(scene)
}

/// The usual sagas, with inputs of this size in bytes.
pub(super) fn plan(input: usize) -> Plan {
    Plan { starters: 4, per_second: Some(30), sagas: None, input, workers: Workers::Own, baskets: false }
}
