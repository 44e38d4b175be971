//! After a rollback of the cluster's disks, other entries have the indexes of those that a standby has.

use std::collections::BTreeMap;

use super::*;
use crate::replay::{Progress, Replica as _};
use crate::{Base, promotion, standby};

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

async fn end_of_archiver(world: &World) -> Error {
    tokio::time::timeout(10 * SECOND, Box::pin(world.run_archiver())).await.unwrap().unwrap_err()
}

/// Archives one more entry, and then takes a base with two seconds of work that no chunk has.
async fn take_a_base_beyond_the_chain(world: &World) {
    world.cluster.facts().skipped += DAY;
    let archiver = begun(world).await;
    world.cluster.write_to_all();
    archiver.copy(1, &mut None).await.unwrap();
    world.work(2).await;
    archiver.take_base_if_due().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_entries_that_only_a_base_has_stops_the_archiver() {
    for (term, difference) in [(2, "of term 2"), (1, "another content")] {
        let world = World::new();
        world.archived(world.work(1)).await;
        let entries = world.cluster.facts().logs[&1].len() + 1;
        take_a_base_beyond_the_chain(&world).await;
        let restored = world.restore(None).await.unwrap();
        assert_eq!(restored.0, world.cluster.states());

        world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
        world.cluster.facts().term = term;
        for (seconds, found) in [(1, "its log ends earlier"), (2, difference)] {
            world.work(seconds).await;
            says(&end_of_archiver(&world).await, &[found, "new URL"]);
            assert_eq!(world.restore(None).await.unwrap(), restored);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_the_first_base_of_an_idle_cluster_stops_the_archiver() {
    let world = World::new();
    world.work(2).await;
    world.archived(pass_async(SECOND)).await;
    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(1);
    world.work(2).await;
    says(&end_of_archiver(&world).await, &["another content"]);
}

#[tokio::test(start_paused = true)]
async fn no_chunk_or_gap_is_written_until_the_end_of_the_base_is_confirmed() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let entries = world.cluster.facts().logs[&1].len() + 1;
    take_a_base_beyond_the_chain(&world).await;
    let (archiver, tip) = (begun(&world).await, world.tip().await);
    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
    world.work(1).await;
    world.cluster.facts().has_majority = false;
    says(&archiver.copy(1, &mut None).await.unwrap_err(), &["no quorum"]);
    world.cluster.facts().has_majority = true;
    world.cluster.purge(&[0, 1]);
    world.work(3).await;
    says(&end_of_archiver(&world).await, &["another content"]);
    assert_eq!(world.tip().await, tip);
}

#[tokio::test(start_paused = true)]
async fn after_an_interruption_a_base_of_another_process_counts() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let (archiver, entries) = (begun(&world).await, world.cluster.facts().logs[&1].len() + 1);
    archiver.copy(1, &mut None).await.unwrap();
    take_a_base_beyond_the_chain(&world).await;
    let (tip, mut unsent) = (world.tip().await, None);
    // It learns of the other process's chunk.
    archiver.copy(1, &mut unsent).await.unwrap();
    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
    pass_async(10 * SECOND).await;
    world.work(3).await;
    says(&archiver.copy(1, &mut unsent).await.unwrap_err(), &["another content"]);
    assert_eq!(world.tip().await, tip);
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_waits_for_the_store_outlives_the_cluster() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let (archiver, mut unsent) = (begun(&world).await, None);
    begun(&world).await.take_base_now().await.unwrap();
    world.work(10).await;
    world.objects.faults().is_down = true;
    archiver.copy(1, &mut unsent).await.unwrap_err();
    pass_async(10 * SECOND).await;
    world.cluster.facts().has_majority = false;
    world.cluster.purge(&[0, 1]);
    world.objects.faults().is_down = false;
    archiver.copy(1, &mut unsent).await.unwrap();
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn a_stop_just_after_a_rollback_fails() {
    for (seconds, found) in [(1, "its log ends earlier"), (2, "another content")] {
        let world = World::new();
        let story = async {
            pass_async(2 * SECOND).await;
            world.work(2).await;
            pass_async(2 * SECOND + SECOND / 2).await;
            world.cluster.facts().logs.get_mut(&1).unwrap().truncate(1);
            (0..2 * seconds).for_each(|_| world.cluster.write_to_all());
        };
        let ended = archiver::run_until(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor, story).await;
        says(&ended.unwrap_err(), &[found, "new URL"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_fails_if_the_chunk_that_it_waits_for_is_from_before_a_rollback() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let (archiver, mut unsent) = (begun(&world).await, None);
    let archived = world.cluster.facts().logs[&1].len();
    world.work(2).await;
    world.objects.faults().is_down = true;
    archiver.copy(1, &mut unsent).await.unwrap_err();
    world.objects.faults().is_down = false;
    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(archived);
    world.cluster.write_to_all();
    let stores = async {
        pass_async(SECOND).await;
        archiver.copy(1, &mut unsent).await.unwrap();
    };
    says(&futures::join!(archiver.finish(), stores).0.unwrap_err(), &["its log ends earlier"]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_fails_if_a_rolled_back_raft_group_answers_only_after_the_first_was_given_up() {
    let world = World::new();
    world.cluster.add_group();
    let story = async {
        world.work(2).await;
        pass_async(2 * SECOND + SECOND / 2).await;
        let mut facts = world.cluster.facts();
        facts.logs.get_mut(&2).unwrap().truncate(1);
        facts.read_time = 60 * SECOND;
    };
    let comes_back = async {
        pass_async(8 * SECOND).await;
        world.cluster.facts().read_time = Duration::ZERO;
    };
    let stopped = archiver::run_until(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor, story);
    says(&futures::join!(stopped, comes_back).0.unwrap_err(), &["Raft group 2", "its log ends earlier"]);
    world.archiver.has_said("Raft group 1 does not answer");
}

#[tokio::test(start_paused = true)]
async fn a_base_that_follows_the_chunks_of_another_process_makes_no_further_one_due() {
    let world = World::new();
    world.cluster.add_group();
    world.archived(world.work(1)).await;
    let archiver = begun(&world).await;
    world.work(1).await;
    begun(&world).await.take_base_now().await.unwrap();
    archiver.copy(1, &mut None).await.unwrap();
    archiver.take_base_if_due().await.unwrap();
    assert_eq!(world.catalog().await.bases().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_base_from_after_a_rollback_is_abandoned() {
    for is_only_in_a_base in [false, true] {
        let world = World::new();
        world.cluster.add_group();
        world.archived(world.work(1)).await;
        if is_only_in_a_base {
            take_a_base_beyond_the_chain(&world).await;
        }
        let bases = world.catalog().await.bases().to_vec();
        world.cluster.facts().logs.get_mut(&2).unwrap().pop();
        world.cluster.facts().skipped += 2 * DAY;
        world.cluster.write(2, 1);
        let archiver = begun(&world).await;
        archiver.copy(1, &mut None).await.unwrap();
        says(&archiver.take_base_if_due().await.unwrap_err(), &["Raft group 2", "another content"]);
        assert_eq!(world.catalog().await.bases(), bases);
    }
}

#[tokio::test(start_paused = true)]
async fn another_node_is_asked_for_the_end_of_the_base_if_one_has_purged_it() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let entries = world.cluster.facts().logs[&1].len() + 1;
    take_a_base_beyond_the_chain(&world).await;
    world.cluster.facts().logs.get_mut(&1).unwrap().truncate(entries);
    world.work(4).await;
    world.cluster.purge(&[0]);
    says(&end_of_archiver(&world).await, &["another content"]);
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_one_node_confirms_the_end_of_the_base() {
    let world = World::new();
    world.archived(world.work(1)).await;
    take_a_base_beyond_the_chain(&world).await;
    let archiver = begun(&world).await;
    world.work(1).await;
    world.cluster.facts().has_majority = false;
    archiver.copy(1, &mut None).await.unwrap();
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn the_checksums_of_a_bases_last_entries_are_optional_and_sealed() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let base = world.catalog().await.bases()[0].clone();
    let decode = |json: &serde_json::Value| Base::decode(&base.name, "it", json.to_string().as_bytes());
    let mut json: serde_json::Value = serde_json::from_str(&base.encode()).unwrap();
    assert_eq!(decode(&json).unwrap().last_crc32.len(), 1);
    json["last_entries"]["crc32"]["1"] = 7.into();
    says(&decode(&json).unwrap_err(), &["its checksum is"]);
    json.as_object_mut().unwrap().remove("last_entries");
    assert_eq!(decode(&json).unwrap(), Base { last_crc32: BTreeMap::new(), ..base.clone() });
}

#[tokio::test(start_paused = true)]
async fn a_standby_of_version_030_whose_base_ends_beyond_the_chain_is_promoted() {
    let (world, mut replica) = (World::new(), Model::default());
    world.archived(world.work(1)).await;
    world.cluster.facts().skipped += DAY;
    let archiver = begun(&world).await;
    archiver.copy(1, &mut None).await.unwrap();
    // Another archiver adds a chunk that the base does not know, and that ends before it.
    world.work(1).await;
    begun(&world).await.copy(1, &mut None).await.unwrap();
    world.work(1).await;
    archiver.take_base_if_due().await.unwrap();
    let base = world.catalog().await.bases().last().unwrap().clone();
    assert!(base.link(1).unwrap().number < world.tip().await);
    Replay::from_base(&world.archive(), &mut replica, &base).await.unwrap();
    replica.save(&as_saved_by_version_030(replica.progress().unwrap())).unwrap();
    world.objects.faults().unreadable = Some(format!("{}/BASE.json", base.name));
    standby::run_until(&world.store, None, &mut replica, &Watched::new().monitor, pass_async(5 * SECOND))
        .await
        .unwrap();
    world.objects.faults().unreadable = None;

    world.promote(&mut replica, "a", false).await.unwrap();
    assert_eq!(replica.states(), world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn a_base_does_not_replace_entries_that_only_the_standby_has() {
    for ending in [Ending::Stopped, Ending::Killed] {
        let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
        world.cluster.add_group();
        world.archived(world.work(1)).await;
        standby::run_until(&world.store, None, &mut replica, &watched.monitor, pass_async(SECOND)).await.unwrap();
        let saved = replica.progress().unwrap().clone();
        take_a_base_beyond_the_chain(&world).await;
        let chains = world.catalog().await.chains();
        // The first Raft group passes the base. The second stays before its end, or reaches it unverified.
        world.cluster.write(1, 1);
        let archiver = begun(&world).await;
        archiver.copy(1, &mut None).await.unwrap();
        if ending == Ending::Killed {
            archiver.copy(2, &mut None).await.unwrap();
        }
        standby::run_until(&world.store, None, &mut replica, &watched.monitor, pass_async(SECOND)).await.unwrap();
        if ending == Ending::Killed {
            replica.save(&saved).unwrap();
        }
        let states = replica.states();
        assert_eq!(states[&1], world.cluster.states()[&1]);
        for (kept, grown) in chains.iter().zip(world.catalog().await.chains()) {
            for number in kept.chunks..grown.chunks {
                world.objects.delete(&format!("archive/{ID}/log/{}/{number:020}", kept.group).into()).await.unwrap();
            }
        }

        says(&world.promote(&mut replica, "a", false).await.unwrap_err(), &["it is missing"]);
        world.promote(&mut replica, "a", true).await.unwrap();
        assert_eq!(replica.states(), states, "{ending:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_standby_passes_damage_by_a_base_that_is_older_than_its_state() {
    let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
    world.archived(world.work(1)).await;
    standby::run_until(&world.store, None, &mut replica, &watched.monitor, pass_async(SECOND)).await.unwrap();
    let (saved, tip) = (replica.progress().unwrap().clone(), world.tip().await);
    take_a_base_beyond_the_chain(&world).await;
    world.standby(&mut replica, &watched, world.archived(world.work(2))).await;
    replica.save(&saved).unwrap();
    world.damage(&World::chunk(tip + 1)).await;
    world.archived(world.work(1)).await;
    let (mut earlier, later_states) = (replica.clone(), world.cluster.states());

    world.promote(&mut earlier, "a", false).await.unwrap();
    assert_eq!(earlier.states(), later_states);
    // A gap after the standby's last entry makes no difference.
    world.work(1).await;
    world.cluster.purge(&[0, 1]);
    begun(&world).await.copy(1, &mut None).await.unwrap();
    world.promote(&mut replica, "a", true).await.unwrap();
    assert_eq!(replica.states(), later_states);
}
