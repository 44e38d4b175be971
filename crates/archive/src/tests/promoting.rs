//! When a standby may take over.

use super::*;
use crate::archiver::Archiver;
use crate::promotion::{self, promote};
use crate::replay::Replica as _;

impl World {
    pub(super) async fn promote(&self, replica: &mut Model, standby_id: &str, force: bool) -> Result<u64, Error> {
        let options = promotion::Options::new(standby_id.into(), self.cluster.now_ms(), 20 * SECOND, force);
        Ok(promote(&self.archive(), replica, &options, |_| Ok(()), &Watched::new().monitor).await?.until_ms)
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_still_archives_is_not_replaced_unless_by_force_and_then_alerts() {
    let (world, mut replica) = (World::new(), Model::default());
    let story = async {
        // Even an idle cluster shows that it is alive.
        says(&world.promote(&mut replica, "a", false).await.unwrap_err(), &[ID, "still growing"]);
        assert_eq!(world.archive().promotion().await.unwrap(), None);
        world.promote(&mut replica, "a", true).await.unwrap();
        world.work(6).await;
    };
    world.archived(story).await;
    assert_eq!(world.archiver.problems(), ["promoted"]);
    assert_eq!(world.restore(None).await.unwrap().0, world.cluster.states(), "its late work can be recovered");
}

#[tokio::test(start_paused = true)]
async fn the_same_directory_can_repeat_its_promotion_and_another_is_refused() {
    let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
    world.standby(&mut replica, &watched, world.archived(world.work(2))).await;
    let mut other = replica.clone();
    world.archived(world.work(3)).await;
    let until_ms = world.promote(&mut replica, "a", false).await.unwrap();
    assert_eq!((replica.states(), until_ms), world.restore(None).await.unwrap());
    let begun_ms = world.cluster.now_ms();
    assert_eq!((world.promote(&mut replica, "a", false).await.unwrap(), world.cluster.now_ms()), (until_ms, begun_ms));
    says(&world.promote(&mut other, "b", false).await.unwrap_err(), &["another data directory"]);
    world.standby(&mut other, &watched, pass_async(SECOND)).await;
    assert_eq!(watched.problems(), ["promoted"]);
    assert_eq!(world.promote(&mut other, "b", true).await.unwrap(), until_ms);
    assert_eq!(world.archive().promotion().await.unwrap().unwrap().standby_id, "a");
}

#[tokio::test(start_paused = true)]
async fn a_standby_that_has_all_entries_of_a_base_ends_at_its_time_without_installing_it() {
    let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
    world.standby(&mut replica, &watched, world.archived(world.work(2))).await;
    for _ in 0..2 {
        pass_async(SECOND / 10).await;
        let archiver = Archiver::begin(&world.store, &world.cluster, OPTIONS, &world.archiver.monitor).await.unwrap();
        archiver.take_base_now().await.unwrap();
    }
    let catalog = world.catalog().await;
    let archived_ms = catalog.until_ms().unwrap();
    assert!(catalog.chains()[0].until_ms < archived_ms, "only a base has that time");
    assert_eq!(world.promote(&mut replica, "a", false).await.unwrap(), archived_ms);
    assert_eq!(replica.progress().unwrap().base, catalog.bases()[0].name);
}

#[tokio::test(start_paused = true)]
async fn of_two_promotions_at_once_one_wins() {
    let (world, mut one, mut other) = (World::new(), Model::default(), Model::default());
    world.archived(world.work(2)).await;
    let (one, other) = futures::join!(world.promote(&mut one, "a", false), world.promote(&mut other, "b", false));
    assert!(one.is_ok() != other.is_ok(), "{one:?}, {other:?}");
}

#[tokio::test(start_paused = true)]
async fn damage_or_a_store_that_is_down_needs_force_and_the_time_is_the_one_reached() {
    for is_down in [false, true] {
        let (world, mut replica, watched) = (World::new(), Model::default(), Watched::new());
        world.standby(&mut replica, &watched, world.archived(world.work(2))).await;
        let (before, next) = (replica.states(), world.tip().await + 1);
        world.archived(world.work(3)).await;
        world.damage(&World::chunk(next)).await;
        world.objects.faults().is_down = is_down;
        world.promote(&mut replica, "a", false).await.unwrap_err();
        let until_ms = world.promote(&mut replica, "a", true).await.unwrap();
        assert_eq!(replica.states(), before);
        assert!(world.cluster.is_covered(&before, until_ms));
    }
}

#[tokio::test(start_paused = true)]
async fn a_promotion_that_its_caller_refuses_is_not_recorded() {
    let world = World::new();
    world.archived(world.work(1)).await;
    let (options, wrong) =
        (promotion::Options::new("a".into(), 0, SECOND, true), || Error::Disk("the clock is behind".into()));
    promote(&world.archive(), &mut Model::default(), &options, |_| Err(wrong()), &world.archiver.monitor)
        .await
        .unwrap_err();
    assert_eq!(world.archive().promotion().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_stall_does_not_use_up_the_watch() {
    let (world, mut replica) = (World::new(), Model::default());
    world.archived(world.work(2)).await;
    let mut promoting = Box::pin(world.promote(&mut replica, "a", false));
    assert!(tokio::time::timeout(SECOND, &mut promoting).await.is_err(), "it is watching");
    // Neither the promotion nor an archiver runs, as if both waited for the store.
    pass_async(30 * SECOND).await;
    let archiving = async {
        pass_async(3 * SECOND).await;
        world.archived(world.work(2)).await;
    };
    let (promoted, ()) = futures::future::join(promoting, Box::pin(archiving)).await;
    says(&promoted.unwrap_err(), &["still growing"]);
}
