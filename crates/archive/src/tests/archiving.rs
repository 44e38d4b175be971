//! What an archiver writes.

use bytes::Bytes;
use futures::TryStreamExt as _;

use super::*;
use crate::archiver::{Archiver, Pruned};

#[tokio::test(start_paused = true)]
#[ignore = "needs a minute or more"]
async fn whatever_fails_each_time_that_is_called_restorable_gives_the_live_state() {
    let (mut gaps, mut restores) = (0, 0);
    for seed in 0..40 {
        let (world, other, mut rng) = (World::new(), Watched::new(), fastrand::Rng::with_seed(seed));
        world.objects.faults().chance = Some(rng.fork());
        let story = async {
            for _ in 0..200 {
                match rng.u8(..100) {
                    0 if world.cluster.states().len() < 3 => world.cluster.add_group(),
                    1..4 => world.cluster.purge(&[0, 1]),
                    4..10 => world.cluster.purge(&[0]),
                    10..18 => world.objects.faults().is_down = rng.u8(..3) == 0,
                    18..24 => world.cluster.facts().has_majority = rng.u8(..3) > 0,
                    24..27 => world.cluster.facts().term += 1,
                    _ => (0..rng.u8(..6)).for_each(|_| world.cluster.write_to_all()),
                }
                pass_async(Duration::from_millis(rng.u64(1..900))).await;
                for watched in [&world.archiver, &other] {
                    let Some(claimed_ms) = watched.monitor.health().until_ms.filter(|_| rng.u8(..20) == 0) else {
                        continue;
                    };
                    // What an archiver reports must be in the store at that moment.
                    let faults = std::mem::take(&mut *world.objects.faults());
                    let (states, until_ms) = world.restore(None).await.unwrap();
                    assert!(until_ms >= claimed_ms && world.cluster.is_covered(&states, until_ms), "seed {seed}");
                    *world.objects.faults() = faults;
                }
            }
            (*world.objects.faults(), world.cluster.facts().has_majority) = (Default::default(), true);
            pass_async(320 * SECOND).await;
        };
        let second = archiver::run_from(&world.store, &world.cluster, OPTIONS, &other.monitor);
        beside(world.run_archiver(), beside(second, story)).await;
        let has_alerted =
            |watched: &Watched| watched.lines.lock().iter().any(|line| line.contains("as it was written"));
        assert!(!has_alerted(&world.archiver) && !has_alerted(&other), "seed {seed}: a failure was taken for damage");
        assert_eq!([world.archiver.problems(), other.problems()], [[""; 0]; 2], "seed {seed}");
        assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states(), "seed {seed}");
        let windows = world.catalog().await.windows();
        gaps += windows.len() - 1;
        for window in windows {
            let inside = rng.u64(window.from_ms..=window.until_ms.min(window.from_ms + 90_000));
            for until_ms in [window.from_ms, inside, window.until_ms] {
                let restored =
                    world.restore(Some(until_ms)).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
                assert_eq!(restored, (world.cluster.states_before(until_ms), until_ms), "seed {seed}");
                restores += 1;
            }
        }
    }
    assert!(gaps > 20 && restores > 200, "the stories are too tame: {gaps} gaps, {restores} restores");
}

#[tokio::test(start_paused = true)]
async fn a_store_that_lets_an_object_be_created_twice_is_refused() {
    let world = World::new();
    world.objects.faults().ignores_conditions = true;
    says(&world.run_archiver().await.unwrap_err(), &["s3://orders/archive", "If-None-Match"]);
    assert_eq!(world.store.list(None).try_collect::<Vec<_>>().await.unwrap(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_down_is_named_costs_the_cluster_nothing_and_leaves_no_gap() {
    let world = World::new();
    let story = async {
        world.objects.faults().is_down = true;
        world.work(2).await;
        let (reads, until_ms) = (world.cluster.facts().reads, world.archiver.monitor.health().until_ms);
        world.work(30).await;
        assert_eq!(world.cluster.facts().reads, reads);
        assert_eq!(world.cluster.facts().report, Some((until_ms, Some("store".to_owned()))));
        world.objects.faults().is_down = false;
        world.work(6).await;
    };
    world.archived(story).await;
    world.archiver.has_said(&format!("expected to write s3://orders/archive/{ID}/log/1/"));
    assert_eq!((world.archiver.problems(), world.catalog().await.windows().len()), (vec![], 1));
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    assert_eq!(world.cluster.facts().backups, 1);
}

#[tokio::test(start_paused = true)]
async fn a_base_that_keeps_failing_is_tried_ever_more_rarely_and_leaves_nothing() {
    let world = World::new();
    world.objects.faults().refuses_bases = true;
    world.archived(pass_async(600 * SECOND)).await;
    assert!((2..=11).contains(&world.cluster.facts().backups));
    assert_eq!((world.archiver.monitor.health().until_ms, world.archiver.problems()), (None, vec!["store"]));
    assert_eq!(world.archive().bases().folders().await.unwrap(), [""; 0]);
    says(&world.restore(None).await.unwrap_err(), &["expected a complete base"]);
}

#[tokio::test(start_paused = true)]
async fn a_base_whose_manifest_met_a_conflict_does_not_count() {
    let world = World::new();
    world.objects.faults().conflicts_on_manifests = true;
    world.archived(world.work(2)).await;
    world.archiver.has_said("MANIFEST.json, but it is neither free nor there");
    assert_eq!(world.archiver.monitor.health().until_ms, None);
}

#[tokio::test(start_paused = true)]
async fn the_other_nodes_are_asked_before_a_gap_is_written() {
    for (nodes, gaps) in [(&[0][..], 0), (&[0, 1], 1)] {
        let world = World::new();
        world.archived(world.work(2)).await;
        world.work(2).await;
        world.cluster.purge(nodes);
        world.archived(world.work(2)).await;
        assert_eq!(
            (world.archiver.monitor.health().gaps, world.catalog().await.bases().len() as u64),
            (gaps, gaps + 1)
        );
        assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_entries_before_a_majority_is_lost_are_archived_and_the_lag_grows() {
    let world = World::new();
    let story = async {
        world.cluster.write(1, 7);
        world.cluster.facts().has_majority = false;
        let lost_ms = world.cluster.now_ms();
        pass_async(60 * SECOND).await;
        lost_ms
    };
    let lost_ms = world.archived(story).await;
    assert_eq!(world.restore(None).await.unwrap(), (world.cluster.states(), lost_ms));
    assert_eq!((world.archiver.problems(), world.archiver.monitor.health().until_ms), (vec!["cluster"], Some(lost_ms)));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_was_rolled_back_stops_the_archiver() {
    for (terms, writes, found) in [(1, 0, "its log ends earlier"), (1, 9, "of term 2"), (0, 9, "another content")] {
        let world = World::new();
        world.archived(world.work(3)).await;
        let (before, tip) = (world.cluster.states(), world.tip().await);
        world.cluster.facts().logs.get_mut(&1).unwrap().truncate(2);
        world.cluster.facts().term += terms;
        (0..writes).for_each(|_| world.cluster.write(1, 5));
        says(&world.run_archiver().await.unwrap_err(), &[found, "rolled back", "new URL"]);
        assert_eq!((world.restore(None).await.unwrap().0, world.tip().await), (before, tip));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_keeps_its_time_moving_and_cuts_no_other_back() {
    let world = World::new();
    let story = async {
        world.cluster.add_group();
        for _ in 0..600 {
            world.cluster.write(1, 1);
            pass_async(SECOND).await;
        }
    };
    world.archived(story).await;
    let (states, until_ms) = world.restore(None).await.unwrap();
    assert_eq!(states, world.cluster.states());
    assert!(world.cluster.now_ms() - until_ms <= 11_000);
    let catalog = world.catalog().await;
    assert_eq!(
        (catalog.bases().len(), catalog.bases()[0].groups.len()),
        (1, 1),
        "the group replays from an empty state"
    );
    assert!((60..=63).contains(&catalog.chains()[1].chunks), "{:?}", catalog.chains());
}

#[tokio::test(start_paused = true)]
async fn a_base_is_taken_after_an_upgrade_and_after_a_day() {
    let world = World::new();
    let story = async {
        world.cluster.facts().version = "0.10.0".into();
        world.work(3).await;
        // The next answer comes from a node that is not upgraded yet.
        world.cluster.facts().version = "0.9.0".into();
        world.work(3).await;
        world.cluster.facts().skipped += DAY;
    };
    world.archived(story).await;
    world.archiver.has_said("the cluster was upgraded");
    world.archiver.has_said("a day old");
    assert_eq!(world.catalog().await.bases().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_last_chunk_becomes_a_gap() {
    let world = World::new();
    world.archived(world.work(3)).await;
    world.damage(&World::chunk(world.tip().await)).await;
    assert_eq!(world.catalog().await.problems().len(), 1);
    world.archived(world.work(3)).await;
    world.archiver.has_said("does not match its checksum");
    assert_eq!(
        (world.restore(None).await.unwrap().0, world.catalog().await.windows().len()),
        (world.cluster.states(), 2)
    );
}

#[tokio::test(start_paused = true)]
async fn pruning_keeps_what_a_restore_needs_and_touches_nothing_else() {
    let world = World::new();
    let foreign =
        ["0123456789abcdef0123456789abcdef/base/20200101T000000Z-1/STARTED".to_owned(), format!("{ID}/base/mine/a")];
    let abandoned = format!("{ID}/base/20200101T000000Z-1/STARTED");
    for name in foreign.iter().chain([&abandoned]) {
        world.store.create(name, Bytes::new()).await.unwrap();
    }
    let prune = async || {
        let archiver = Archiver::begin(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor).await.unwrap();
        archiver.prune(&mut Pruned::default()).await.unwrap();
        world.catalog().await
    };
    let days = async {
        for _ in 0..6 {
            world.cluster.facts().skipped += DAY;
            world.work(3).await;
        }
    };
    world.archived(days).await;
    // Time that passes without an archiver ages nothing.
    let oldest_ms = world.catalog().await.until_ms().unwrap() - 2 * crate::text::millis(DAY);
    world.cluster.facts().skipped += 30 * DAY;
    assert_eq!(prune().await.bases().len(), 3);
    assert_eq!(world.restore(Some(oldest_ms)).await.unwrap().0, world.cluster.states_before(oldest_ms));
    assert!(world.archive().chain(1).read(5).await.unwrap().is_none());
    assert!(!world.store.exists(&abandoned).await.unwrap());
    for name in &foreign {
        assert!(world.store.exists(name).await.unwrap(), "{name}");
    }
    world.archived(world.work(3)).await;
    assert_eq!(prune().await.bases().len(), 2, "all but the newest are too old");
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_long_chain_is_found_in_few_requests_and_beyond_a_hole() {
    let world = World::new();
    let chain = world.archive().chain(1);
    for number in (70..3_000).chain(3_001..5_432) {
        chain.create(number, Bytes::new()).await.unwrap();
    }
    world.objects.faults().requests = 0;
    assert_eq!(
        [chain.last_number(None).await.unwrap(), chain.last_number(Some(5_431)).await.unwrap()],
        [Some(5_431), None]
    );
    assert!(world.objects.faults().requests < 60);
    assert_eq!(chain.last_number(Some(2_999)).await.unwrap(), Some(5_431));
    for unreadable in [1_070, 1_076, 5_431] {
        world.objects.faults().unreadable = Some(World::chunk(unreadable).to_string());
        assert_eq!(chain.last_number(None).await.unwrap(), Some(5_431), "{unreadable}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_archiver_that_starts_during_an_outage_alerts_and_waits() {
    let world = World::new();
    world.objects.faults().is_down = true;
    let story = async {
        world.work(60).await;
        assert_eq!(world.archiver.problems(), ["store"]);
        world.objects.faults().is_down = false;
    };
    world.archived(story).await;
    assert_eq!((world.restore(None).await.unwrap().0, world.archiver.problems()), (world.cluster.states(), vec![]));
}

async fn stopped_after(world: &World, story: impl Future<Output = ()>) -> Result<(), Error> {
    let options = Options::new(archiver::IDLE, DAY);
    Box::pin(archiver::run_until(&world.store, &world.cluster, options, &world.archiver.monitor, story)).await
}

#[tokio::test(start_paused = true)]
async fn a_stop_archives_all_that_was_acknowledged_also_past_a_gap() {
    for purged in [&[][..], &[0, 1]] {
        let world = World::new();
        let story = async {
            world.work(2).await;
            world.cluster.add_group();
            world.work(1).await;
            world.cluster.purge(purged);
        };
        let begun_ms = world.cluster.now_ms();
        stopped_after(&world, story).await.unwrap();
        assert!(world.cluster.now_ms() < begun_ms + 5_000, "it does not wait for the next chunk's turn");
        assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_compares_the_histories_while_it_waits_for_a_slow_cluster() {
    let world = World::new();
    world.cluster.add_group();
    let begun_ms = world.cluster.now_ms();
    let story = async {
        pass_async(2 * SECOND).await;
        world.cluster.facts().read_time = 4 * SECOND;
    };
    stopped_after(&world, story).await.unwrap();
    assert_eq!((world.cluster.now_ms() - begun_ms) / 1_000, 2 + 3 * 4, "two ends, and the second comparison");
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_a_raft_group_that_only_another_archiver_has_seen() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let (archiver, mut unsent) = (begun(&world).await, None);
    world.work(1).await;
    world.objects.faults().is_down = true;
    archiver.copy(1, &mut unsent).await.unwrap_err();
    world.objects.faults().is_down = false;
    world.cluster.add_group();
    begun(&world).await.copy(1, &mut None).await.unwrap();
    archiver.copy(1, &mut unsent).await.unwrap();
    world.cluster.facts().read_time = SECOND;
    let mut stop = Box::pin(archiver.finish());
    assert!(tokio::time::timeout(10 * SECOND, &mut stop).await.is_err(), "the second group's entry is not archived");
    archiver.copy(2, &mut None).await.unwrap();
    stop.await.unwrap();
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn a_stop_fails_only_if_entries_are_known_to_be_left_behind() {
    for (is_down, has_majority) in [(true, true), (true, false), (false, false)] {
        let world = World::new();
        let story = async {
            world.work(2).await;
            world.objects.faults().is_down = is_down;
            world.work(10).await;
            world.cluster.facts().has_majority = has_majority;
        };
        let ended = stopped_after(&world, story).await;
        assert_eq!(ended.is_err(), is_down);
        match ended {
            Ok(()) => world.archiver.has_said("may lack its last entries"),
            Err(error) => says(&error, &["nothing after 2027-"]),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_are_compressed() {
    let world = World::new();
    world.archived(async { (0..100).for_each(|_| world.cluster.write_to_all()) }).await;
    assert_eq!(world.archive().chain(1).get(world.tip().await).await.unwrap().unwrap()[11], 2);
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    assert_eq!(world.catalog().await.windows().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_promotion_raises_no_alert_while_the_cluster_is_sealed() {
    let world = World::new();
    world.archive().store.create("PROMOTED", Bytes::new()).await.unwrap();
    for is_sealed in [true, false] {
        world.cluster.facts().is_sealed = is_sealed;
        world.archived(pass_async(10 * SECOND)).await;
        assert_eq!(world.archiver.lines.lock().iter().any(|line| line.contains("was promoted")), !is_sealed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_takes_over_the_address_is_recorded_as_the_successor_but_an_old_one_is_not() {
    const NEW: &str = "0123456789abcdef0123456789abcdef";
    let world = World::new();
    let story = async {
        for id in [NEW, ID] {
            world.cluster.facts().id = id.into();
            world.work(4).await;
        }
    };
    world.archived(story).await;
    assert!(world.store.exists(&format!("{ID}/successors/{NEW}")).await.unwrap());
    assert!(!world.store.exists(&format!("{NEW}/successors/{ID}")).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_stop_archives_a_successor_with_a_shorter_log_that_has_just_taken_the_address() {
    const NEW: &str = "0123456789abcdef0123456789abcdef";
    let world = World::new();
    let story = async {
        world.work(12).await;
        let mut facts = world.cluster.facts();
        facts.id = NEW.into();
        facts.logs.get_mut(&1).unwrap().truncate(2);
    };
    stopped_after(&world, story).await.unwrap();
    assert!(world.store.exists(&format!("{ID}/successors/{NEW}")).await.unwrap());
    assert_eq!(Archive::of(&world.store, NEW).catalog().await.unwrap().bases().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_outlasts_one_answer_from_another_cluster() {
    let world = World::new();
    let story = async {
        world.work(2).await;
        world.cluster.facts().id = "0123456789abcdef0123456789abcdef".into();
    };
    let leads_back = async {
        pass_async(2 * SECOND + SECOND / 20).await;
        world.cluster.facts().id = ID.into();
    };
    futures::join!(stopped_after(&world, story), leads_back).0.unwrap();
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn a_stop_warns_if_the_cluster_falls_silent_before_the_histories_are_compared() {
    let world = World::new();
    let story = async {
        pass_async(2 * SECOND).await;
        world.cluster.facts().read_time = SECOND;
    };
    let falls_silent = async {
        pass_async(2 * SECOND + SECOND / 2).await;
        world.cluster.facts().read_time = 60 * SECOND;
    };
    futures::join!(stopped_after(&world, story), falls_silent).0.unwrap();
    world.archiver.has_said("a rollback would go unnoticed");
}

#[tokio::test(start_paused = true)]
async fn a_stop_records_a_successor_that_no_longer_answers() {
    const NEW: &str = "0123456789abcdef0123456789abcdef";
    let world = World::new();
    let story = async {
        world.work(5).await;
        world.objects.faults().is_down = true;
        world.cluster.facts().id = NEW.into();
        world.work(15).await;
        world.cluster.facts().has_majority = false;
        pass_async(5 * SECOND).await;
        world.objects.faults().is_down = false;
    };
    stopped_after(&world, story).await.unwrap();
    assert!(world.store.exists(&format!("{ID}/successors/{NEW}")).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_stop_before_the_store_has_answered_waits_for_it_or_fails() {
    let world = World::new();
    world.objects.faults().is_down = true;
    says(&stopped_after(&world, world.work(2)).await.unwrap_err(), &["the newest work cannot be restored"]);
    let comes_back = async {
        pass_async(10 * SECOND).await;
        world.objects.faults().is_down = false;
    };
    futures::join!(stopped_after(&world, world.work(2)), comes_back).0.unwrap();
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    world.cluster.facts().has_majority = false;
    stopped_after(&world, world.work(2)).await.unwrap();
}
