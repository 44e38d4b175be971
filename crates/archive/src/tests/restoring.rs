//! What a restore and a standby do with gaps and damage.

use super::cluster::TOO_NEW;
use super::*;
use crate::{standby, text};

impl World {
    /// Lets work happen that no archiver will see.
    pub(super) async fn lose_entries(&self) {
        self.work(2).await;
        self.cluster.purge(&[0, 1]);
    }

    pub(super) async fn standby<T>(&self, replica: &mut Model, watched: &Watched, story: impl Future<Output = T>) -> T {
        beside(standby::run(&self.store, None, replica, &watched.monitor), story).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_time_that_is_not_archived_is_refused_with_the_nearest_ones() {
    let world = World::new();
    world.archived(world.work(3)).await;
    world.lose_entries().await;
    world.archived(world.work(3)).await;
    let [one, other] = world.catalog().await.windows()[..] else { panic!("expected two windows") };
    for (until_ms, place, nearest) in [
        (one.from_ms - 1, "before its start", vec![one.from_ms]),
        (one.until_ms + 1, "in a gap", vec![one.until_ms, other.from_ms]),
        (other.until_ms + 1, "after its end", vec![other.until_ms]),
    ] {
        let nearest = nearest.into_iter().map(text::time).collect::<Vec<_>>().join(" and ");
        says(&world.restore(Some(until_ms)).await.unwrap_err(), &[place, &nearest]);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_gap_nothing_newer_counts_until_a_base_is_complete_and_the_standby_waits_for_it() {
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    world.archived(world.work(3)).await;
    let before = world.restore(None).await.unwrap();
    world.lose_entries().await;
    world.objects.faults().refuses_bases = true;
    world.standby(&mut replica, &watched, world.archived(world.work(20))).await;
    assert_eq!((world.archiver.monitor.health().until_ms, watched.problems()), (Some(before.1), vec!["gap"]));
    assert_eq!((world.restore(None).await.unwrap(), replica.states()), (before.clone(), before.0));
    world.objects.faults().refuses_bases = false;
    world.standby(&mut replica, &watched, world.archived(world.work(3))).await;
    assert_eq!((watched.problems(), replica.states()), (vec![], world.cluster.states()));
}

#[tokio::test(start_paused = true)]
async fn a_base_that_no_chunk_follows_reaches_the_time_that_the_archive_reports() {
    let world = World::new();
    // The last chunk has a later time than the node that is asked before the base.
    (world.objects.faults().refuses_bases, world.cluster.facts().skipped) = (true, 60 * SECOND);
    world.archived(world.work(1)).await;
    (world.objects.faults().refuses_bases, world.cluster.facts().skipped) = (false, Duration::ZERO);
    world.archived(async {}).await;
    let catalog = world.catalog().await;
    assert!(catalog.until_ms() > Some(catalog.bases()[0].until_ms));
    assert_eq!(Some(world.restore(None).await.unwrap().1), catalog.until_ms());
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_damaged_missing_or_replaced_is_never_skipped() {
    for cause in
        ["does not match its checksum", "it is missing", "it is chunk 6", "follows another chunk", "another state"]
    {
        let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
        world.archived(world.work(8)).await;
        let (chain, path) = (world.archive().chain(1), World::chunk(5));
        let reached_ms = chain.read(4).await.unwrap().unwrap().0.header.until_ms;
        let (mut chunk, _) = chain.read(5).await.unwrap().unwrap();
        match cause {
            "does not match its checksum" => world.damage(&path).await,
            "it is missing" => world.objects.delete(&path).await.unwrap(),
            "it is chunk 6" => world.objects.copy(&World::chunk(6), &path).await.unwrap(),
            "follows another chunk" => chunk.header.previous.clear(),
            _ => chunk.entries[0].state_checksum = Some(7),
        }
        if cause.contains("another") {
            world.objects.put(&path, chunk.seal().0.into()).await.unwrap();
        }
        let error = world.restore(None).await.unwrap_err();
        says(&error, &["log/1/00000000000000000005", cause, &text::time(reached_ms)]);
        assert_eq!(error.to_string().contains("from version 0.9.0"), cause == "another state");
        assert_eq!(world.restore(Some(reached_ms)).await.unwrap().0, world.cluster.states_before(reached_ms));
        if cause == "it is missing" {
            let catalog = world.archive().checked_catalog().await.unwrap();
            assert_eq!((catalog.until_ms(), catalog.problems().len()), (Some(reached_ms), 1));
        }
        world.standby(&mut replica, &watched, pass_async(10 * SECOND)).await;
        assert_eq!((watched.problems(), watched.monitor.health().until_ms), (vec!["damaged"], Some(reached_ms)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_base_is_refused_and_an_older_one_leads_to_the_same_state() {
    for object in ["state/states", "MANIFEST.json"] {
        let world = World::new();
        let story = async {
            world.cluster.facts().skipped += DAY;
            world.work(3).await;
        };
        world.archived(story).await;
        let catalog = world.catalog().await;
        let [older, newer] = catalog.bases() else { panic!("expected two bases") };
        world.damage(&Path::from(format!("archive/{ID}/base/{}/{object}", newer.name))).await;
        says(&world.restore(None).await.unwrap_err(), &[&newer.name, object, "as it was written"]);
        let (mut replica, base) = (Model::default(), catalog.choose(None, Some(&older.name)).unwrap());
        Replay::from_base(&world.archive(), &mut replica, base).await.unwrap().run(None).await.unwrap();
        assert_eq!(replica.states(), world.cluster.states());
    }
}

#[tokio::test(start_paused = true)]
async fn a_standby_waits_for_the_archive_and_outlasts_its_store_and_its_own_restarts() {
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    let story = async {
        pass_async(5 * SECOND).await;
        world.archived(world.work(5)).await;
        world.objects.faults().is_down = true;
        pass_async(2 * SECOND).await;
        assert_eq!(watched.problems(), ["store"]);
        world.objects.faults().is_down = false;
    };
    world.standby(&mut replica, &watched, story).await;
    watched.has_said("waits for the first base");
    // Its state is ahead of what it has saved, and far behind the archive.
    world.cluster.add_group();
    world.archived(world.work(700)).await;
    world.standby(&mut replica, &watched, pass_async(2 * SECOND)).await;
    assert_eq!((watched.problems(), replica.states()), (vec![], world.cluster.states()));
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_pruning_has_overtaken_takes_a_newer_base() {
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    world.standby(&mut replica, &watched, world.archived(world.work(2))).await;
    for _ in 0..6 {
        world.cluster.facts().skipped += DAY;
        world.archived(world.work(2)).await;
    }
    world.standby(&mut replica, &watched, pass_async(3 * SECOND)).await;
    watched.has_said("it is missing");
    assert_eq!((watched.problems(), replica.states()), (vec![], world.cluster.states()));
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_is_too_old_for_an_entry_stops_before_it() {
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    let story = async {
        let before = world.cluster.states();
        world.cluster.write(1, TOO_NEW);
        world.work(3).await;
        before
    };
    let before = world.standby(&mut replica, &watched, world.archived(story)).await;
    assert_eq!((watched.problems(), replica.states()), (vec!["too_old"], before));
}

#[tokio::test(start_paused = true)]
async fn another_cluster_at_the_address_gets_its_own_archive_and_the_standby_alerts() {
    const OTHER: &str = "0123456789abcdef0123456789abcdef";
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    let story = async {
        world.work(2).await;
        pass_async(2 * SECOND).await;
        let before = world.cluster.states();
        world.cluster.facts().id = OTHER.into();
        world.work(70).await;
        before
    };
    let before = world.standby(&mut replica, &watched, world.archived(story)).await;
    assert_eq!((watched.problems(), replica.states()), (vec!["other_cluster"], before));
    says(&Archive::find(&world.store, None).await.unwrap_err(), &[ID, OTHER, "--cluster-id"]);
    let catalog = Archive::find(&world.store, Some(OTHER)).await.unwrap().catalog().await.unwrap();
    assert!(catalog.until_ms().unwrap() > world.cluster.now_ms() - 3_000);
    says(&standby::archive_of(&world.store, Some(OTHER), &replica).await.unwrap_err(), &["follows cluster", ID]);
}
