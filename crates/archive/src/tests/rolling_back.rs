//! After a rollback of the cluster's disks, other entries have the indexes of those that a standby has.

use super::*;
use crate::archiver::Archiver;
use crate::replay::{Progress, Replica as _};
use crate::{promotion, standby};

/// How a standby has ended before the rollback.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Ending {
    Stopped,
    /// Its state is ahead of its saved progress.
    Killed,
    KilledInVersion030,
}

/// What has become of the archive.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fate {
    RolledBack,
    /// It begins again before the new work.
    Replaced,
    /// It begins again after the new work, which is only in its base.
    ReplacedLate,
}

fn as_saved_by_version_030(progress: &Progress) -> Progress {
    let mut json = serde_json::to_value(progress).unwrap();
    for cursor in json["cursors"].as_object_mut().unwrap().values_mut() {
        cursor.as_object_mut().unwrap().remove("verified_before").unwrap();
    }
    serde_json::from_value(json).unwrap()
}

/// The standby has four seconds of work that the rollback removes. Then the cluster works for `seconds`.
async fn roll_back(ending: Ending, fate: Fate, seconds: u32) {
    let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
    world.archived(world.work(1)).await;
    let (tip, entries) = (world.tip().await, world.cluster.facts().logs[&1].len());
    let story = world.archived(world.work(4));
    if ending == Ending::Stopped {
        standby::run_until(&world.store, None, &mut replica, &watched.monitor, story).await.unwrap();
    } else {
        world.standby(&mut replica, &watched, story).await;
    }
    if ending == Ending::KilledInVersion030 {
        replica.save(&as_saved_by_version_030(replica.progress().unwrap())).unwrap();
    }
    let (old_states, rolled_back_ms) = (replica.states(), world.cluster.now_ms());

    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
    for number in tip + 1..=world.tip().await {
        world.objects.delete(&World::chunk(number)).await.unwrap();
    }
    if fate != Fate::RolledBack {
        world.archive().store.remove().await.unwrap();
    }
    if fate == Fate::ReplacedLate {
        world.work(seconds).await;
        world.archived(pass_async(SECOND)).await;
    } else {
        world.archived(world.work(seconds)).await;
    }

    let case = format!("{ending:?}, {fate:?}, {seconds} s");
    let mut options = promotion::Options::new("a".into(), 0, SECOND, false);
    // Without the watch, it reads the archive only once.
    options.ignore_running = true;
    let promoted = promotion::promote(&world.archive(), &mut replica, &options, |_| Ok(()), &watched.monitor).await;
    let Err(refusal) = promoted else { return assert_eq!(replica.states(), world.cluster.states(), "{case}") };
    assert!(matches!(refusal, Error::Damaged(_)), "{case}: {refusal}");
    let until_ms = world.promote(&mut replica, "a", true).await.unwrap();
    assert_eq!(replica.states(), old_states, "{case}");
    assert!(until_ms <= rolled_back_ms, "{case}: {until_ms} is after {rolled_back_ms}");
}

#[tokio::test(start_paused = true)]
async fn a_promotion_has_the_new_history_or_admits_the_loss_and_claims_no_later_time() {
    for ending in [Ending::Stopped, Ending::Killed, Ending::KilledInVersion030] {
        for fate in [Fate::RolledBack, Fate::Replaced, Fate::ReplacedLate] {
            // The new history ends before the standby's last index, at it, or after it.
            for seconds in [3, 4, 6] {
                roll_back(ending, fate, seconds).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_rollback_a_standby_follows_an_idle_cluster_into_a_new_archive() {
    let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
    standby::run_until(&world.store, None, &mut replica, &watched.monitor, world.archived(world.work(4)))
        .await
        .unwrap();
    world.archive().store.remove().await.unwrap();
    world.archived(pass_async(30 * SECOND)).await;
    let until_ms = world.promote(&mut replica, "a", false).await.unwrap();
    assert_eq!((replica.states(), Some(until_ms)), (world.cluster.states(), world.catalog().await.until_ms()));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_entries_that_only_a_base_has_stops_the_archiver() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let entries = world.cluster.facts().logs[&1].len();
    world.cluster.facts().skipped += DAY;
    let archiver = Archiver::begin(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor).await.unwrap();
    archiver.copy(1, &mut None).await.unwrap();
    world.work(2).await;
    archiver.take_base_if_due().await.unwrap();
    let restored = world.restore(None).await.unwrap();
    assert_eq!(restored.0, world.cluster.states());

    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
    world.cluster.facts().term += 1;
    for (seconds, found) in [(1, "its log ends earlier"), (2, "of term 2")] {
        world.work(seconds).await;
        let ended = tokio::time::timeout(10 * SECOND, Box::pin(world.run_archiver())).await.unwrap();
        says(&ended.unwrap_err(), &[found, "new URL"]);
        assert_eq!(world.restore(None).await.unwrap(), restored);
    }
}
