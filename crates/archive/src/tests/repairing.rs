//! How an archiver finds damage, and gets past it.

use super::*;
use crate::Base;
use crate::archiver::Pruned;

fn object(base: &Base, name: &str) -> Path {
    Path::from(format!("archive/{ID}/base/{}/{name}", base.name))
}

/// Makes seven bases, of which four are too old.
async fn a_week(world: &World) {
    let days = async {
        for _ in 0..6 {
            world.cluster.facts().skipped += DAY;
            world.work(3).await;
        }
    };
    world.archived(days).await;
}

#[tokio::test(start_paused = true)]
async fn any_missing_or_damaged_object_raises_the_alert_and_the_lag_until_a_new_base_is_complete() {
    let names = ["chunk", "last chunk", "state/states", "MANIFEST.json", "BASE.json"];
    for (name, is_missing) in names.into_iter().flat_map(|name| [(name, true), (name, false)]) {
        let world = World::new();
        let story = async {
            world.work(20).await;
            let number = if name == "chunk" { 5 } else { world.tip().await };
            let before = world.archive().chain(1).tip_at(number - 1).await.unwrap().header;
            let (path, until_ms) = match name.ends_with("chunk") {
                true => (World::chunk(number), Some(before.until_ms)),
                false => (object(&world.catalog().await.bases()[0], name), None),
            };
            match is_missing {
                true => world.objects.delete(&path).await.unwrap(),
                false => world.damage(&path).await,
            }
            world.objects.faults().refuses_bases = true;
            world.work(16).await;
            world.archiver.has_said(path.as_ref());
            assert_eq!(world.archiver.problems(), ["damaged", "store"], "{path}");
            assert_eq!(world.archiver.monitor.health().until_ms, until_ms, "{path}");
            assert_eq!(world.archive().checked_catalog().await.unwrap().until_ms(), until_ms, "{path}");
            world.objects.faults().refuses_bases = false;
            world.work(20).await;
        };
        world.archived(story).await;
        assert_eq!((world.restore(None).await.unwrap().0, world.archiver.problems()), (world.cluster.states(), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_finds_a_replaced_chunk_and_its_times_count_again_once_it_is_put_back() {
    let world = World::new();
    world.archived(world.work(8)).await;
    let (chain, path) = (world.archive().chain(1), World::chunk(5));
    let (whole, (mut other, _)) = (chain.get(5).await.unwrap().unwrap(), chain.read(5).await.unwrap().unwrap());
    other.header.previous.clear();
    world.objects.put(&path, other.seal().0.into()).await.unwrap();
    world.archived(world.work(1)).await;
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    assert_eq!(world.archiver.monitor.health().damages, 1);
    let catalog = world.archive().checked_catalog().await.unwrap();
    assert_eq!((catalog.bases().len(), catalog.windows().len(), catalog.problems().len()), (2, 2, 0));
    world.objects.put(&path, whole.into()).await.unwrap();
    assert_eq!(world.archive().checked_catalog().await.unwrap().windows().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_keeps_losing_everything_gets_ever_fewer_bases() {
    let world = World::new();
    let story = async {
        for _ in 0..600 {
            world.store.remove().await.unwrap();
            world.work(1).await;
        }
        let backups = world.cluster.facts().backups;
        assert!((3..=12).contains(&backups), "{backups}");
        pass_async(600 * SECOND).await;
    };
    world.archived(story).await;
    assert_eq!((world.restore(None).await.unwrap().0, world.archiver.problems()), (world.cluster.states(), vec![]));
}

#[tokio::test(start_paused = true)]
async fn the_checks_of_a_growing_chain_cost_a_few_requests_a_second() {
    let world = World::new();
    world.archived(world.work(1_000)).await;
    let requests = world.objects.faults().requests;
    assert!(requests < 8_000, "{requests}");
}

#[tokio::test(start_paused = true)]
async fn pruning_keeps_the_last_good_base_however_old() {
    let world = World::new();
    a_week(&world).await;
    let catalog = world.catalog().await;
    for base in &catalog.bases()[1..] {
        world.damage(&object(base, "state/states")).await;
    }
    for _ in 0..8 {
        begun(&world).await.prune(&mut Pruned::default()).await.unwrap();
    }
    assert_eq!(world.catalog().await.bases(), catalog.bases());
}

#[tokio::test(start_paused = true)]
async fn refused_deletes_are_a_problem_of_the_store_and_harm_nothing() {
    let world = World::new();
    a_week(&world).await;
    world.objects.faults().refuses_deletes = true;
    let story = async {
        world.work(10).await;
        assert_eq!(world.archiver.problems(), ["store"]);
        world.archiver.has_said("warning: pruning: ");
        assert_eq!(world.catalog().await.bases().len(), 7);
        world.objects.faults().refuses_deletes = false;
        world.work(10).await;
    };
    world.archived(story).await;
    assert_eq!((world.catalog().await.bases().len(), world.archiver.problems()), (3, vec![]));
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn a_requested_base_needs_no_archiver_and_comes_after_a_gap() {
    let world = World::new();
    for bases in 1..=2 {
        world.cluster.add_group();
        world.work(2).await;
        world.cluster.purge(&[0, 1]);
        begun(&world).await.take_base_now().await.unwrap();
        assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
        world.archived(world.work(2)).await;
        assert_eq!(world.catalog().await.bases().len(), bases);
    }
}

#[tokio::test(start_paused = true)]
async fn an_object_that_the_store_keeps_refusing_is_damage_unless_it_refuses_all() {
    for name in ["chunk", "last chunk", "state/states", "MANIFEST.json", "BASE.json", "all"] {
        let world = World::new();
        world.archived(world.work(8)).await;
        let path = match name {
            "chunk" => World::chunk(5),
            "last chunk" => World::chunk(world.tip().await),
            "all" => Path::from("archive"),
            _ => object(&world.catalog().await.bases()[0], name),
        };
        world.objects.faults().unreadable = Some(path.to_string());
        world.archived(world.work(15)).await;
        assert_eq!(world.cluster.facts().backups, if name == "all" { 1 } else { 2 }, "{name}");
        if name != "all" {
            assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states(), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn lost_chains_are_a_problem_and_the_new_base_follows_a_chunk_that_exists() {
    let world = World::new();
    let story = async {
        pass_async(10 * SECOND).await;
        world.archive().store.below("log").remove().await.unwrap();
        assert_eq!(world.catalog().await.problems().len(), 1);
        pass_async(5 * SECOND).await;
    };
    world.archived(story).await;
    let catalog = world.archive().checked_catalog().await.unwrap();
    assert_eq!((catalog.bases().len(), catalog.problems()), (2, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_base_is_a_current_problem_only_if_none_is_newer() {
    let world = World::new();
    a_week(&world).await;
    let whole = world.catalog().await;
    for (base, counts) in [(whole.bases().first(), (1, 0)), (whole.bases().last(), (2, 1))] {
        world.objects.put(&object(base.unwrap(), "BASE.json"), b"damaged".to_vec().into()).await.unwrap();
        let catalog = world.catalog().await;
        assert_eq!((catalog.problems().len(), catalog.current_problems().len()), counts);
    }
}

#[tokio::test(start_paused = true)]
async fn the_newest_base_is_replaced_even_if_the_one_before_it_is_recent() {
    for is_unreadable in [true, false] {
        let world = World::new();
        world.archived(world.work(2)).await;
        let path = object(&begun(&world).await.take_base_now().await.unwrap(), "BASE.json");
        let story = async {
            match is_unreadable {
                true => world.objects.faults().unreadable = Some(path.to_string()),
                false => world.damage(&path).await,
            }
            world.work(40).await;
        };
        world.archived(story).await;
        assert_eq!(world.cluster.facts().backups, 3);
        assert_eq!(world.catalog().await.current_problems(), [""; 0]);
        assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states());
    }
}
