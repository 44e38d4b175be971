//! A restore or a promotion leaves nothing behind that it knows of, and says why it ends.

use super::*;
use crate::chunk::{Chunk, Header};
use crate::promotion::{self, promote};
use crate::replay::{Cause, Progress, Replica as _, Until};
use crate::{EntryId, Patience, Position, RECOVERY_STEP, standby};

const OTHER: &str = "0123456789abcdef0123456789abcdef";
const THIRD: &str = "33333333333333333333333333333333";

fn options(force: bool) -> promotion::Options {
    promotion::Options::new("a".into(), 0, 20 * SECOND, force)
}

fn cause(ended: Result<Progress, Error>) -> Cause {
    ended.unwrap().end.unwrap().cause
}

impl World {
    async fn promote_with(&self, replica: &mut Model, options: &promotion::Options) -> Result<Progress, Error> {
        promote(&self.archive(), replica, options, |_| Ok(()), &Watched::new().monitor).await
    }

    async fn restore_to(&self, replica: &mut Model, until: Until, accept_loss: bool) -> Result<Progress, Error> {
        let (archive, patience) = (self.archive(), Patience::new(Patience::LIMIT, &Watched::new().monitor));
        let catalog = patience.retry(async || archive.catalog().await).await?;
        Replay::begin(&archive, replica, catalog, until, None, &patience).await?.restore(until, accept_loss).await
    }

    /// Archives some work a day later, and returns a file of that day's base.
    async fn next_day(&self) -> Path {
        self.cluster.facts().skipped += DAY;
        self.archived(self.work(3)).await;
        Path::from(format!("archive/{ID}/base/{}/state/states", self.catalog().await.bases().last().unwrap().name))
    }

    /// Begins the archive of another cluster, at this index.
    async fn add_cluster(&self, id: &str, index: u64, until_ms: u64) {
        let chain = Archive::of(&self.store, id).chain(1);
        let header = Header { last: Some(EntryId::new(1, 1, index)), until_ms, ..chain.first_header() };
        chain.create(0, Chunk { header, entries: Vec::new() }.seal().0).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_at_any_moment_is_waited_out_also_by_force() {
    let world = World::new();
    world.archived(world.work(40)).await;
    for seed in 0..30 {
        let (mut restored, mut promoted, force) = (Model::default(), Model::default(), options(true));
        world.objects.faults().chance = Some(fastrand::Rng::with_seed(seed));
        let outage = async {
            pass_async(Duration::from_millis(100 * seed)).await;
            world.objects.faults().is_down = true;
            pass_async(120 * SECOND).await;
            world.objects.faults().is_down = false;
        };
        let (one, other, ()) = futures::join!(
            world.restore_to(&mut restored, Until::End, true),
            world.promote_with(&mut promoted, &force),
            outage
        );
        assert_eq!([cause(one), cause(other)], [Cause::Archive; 2], "seed {seed}");
        assert_eq!((restored.states(), promoted.states()), (world.cluster.states(), world.cluster.states()));
    }
}

#[tokio::test(start_paused = true)]
async fn force_does_not_give_up_known_chunks_because_the_store_fails() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(true));
    world.archived(world.work(5)).await;
    Replay::resume(&world.archive(), &mut replica, &Patience::new(SECOND, &Watched::new().monitor)).await.unwrap();
    world.objects.faults().is_down = true;
    assert!(world.promote_with(&mut replica, &options).await.unwrap_err().is_of_store());
    options.accept_unread = true;
    assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Store);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_standby_is_promoted_without_its_store_with_all_that_it_had_replayed() {
    let (world, mut replica, monitor) = (World::new(), Model::default(), Watched::new().monitor);
    standby::run_until(&world.store, None, &mut replica, &monitor, world.archived(world.work(20))).await.unwrap();
    assert_eq!(replica.progress().map(|saved| saved.until_ms), world.catalog().await.until_ms());
    let mistyped = World { store: world.store.below("typo"), ..World::new() };
    says(&mistyped.promote_with(&mut replica, &options(true)).await.unwrap_err(), &["there is none"]);
    world.objects.faults().is_down = true;
    assert!(!world.promote_with(&mut replica, &options(true)).await.unwrap().is_recorded);
    world.objects.faults().is_down = false;
    assert!(promotion::record(&world.archive(), &options(false), &monitor).await.unwrap());
    assert_eq!(world.archive().promotion().await.unwrap().unwrap().standby_id, "a");
    world.archive().record_successor(OTHER).await.unwrap();
    says(&world.promote_with(&mut replica, &options(false)).await.unwrap_err(), &["a copy of", OTHER]);
}

#[tokio::test(start_paused = true)]
async fn force_passes_a_bucket_that_is_gone_but_no_mistyped_one() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(true));
    let monitor = Watched::new().monitor;
    standby::run_until(&world.store, None, &mut replica, &monitor, world.archived(world.work(2))).await.unwrap();
    world.objects.faults().lacks_bucket = true;
    assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Store);
    let mistyped = Archive::of(&world.store.below("typo"), ID);
    let refused = promotion::promote(&mistyped, &mut replica, &options, |_| Ok(()), &monitor).await;
    says(&refused.unwrap_err(), &["NoSuchBucket", "has followed"]);
    options.accept_unread = true;
    assert_eq!(cause(promotion::promote(&mistyped, &mut replica, &options, |_| Ok(()), &monitor).await), Cause::Store);
}

#[tokio::test(start_paused = true)]
async fn each_reader_passes_a_hole_by_the_newest_base_that_is_whole() {
    let (world, mut behind) = (World::new(), Model::default());
    world.standby(&mut behind, &Watched::new(), world.archived(world.work(2))).await;
    let hole = World::chunk(world.tip().await + 1);
    world.archived(world.work(3)).await;
    let (older, newest) = (world.next_day().await, world.next_day().await);
    world.objects.delete(&hole).await.unwrap();
    world.damage(&newest).await;
    for start in [Model::default(), behind] {
        let [mut restored, mut promoted, mut following] = [start.clone(), start.clone(), start];
        assert_eq!(cause(world.restore_to(&mut restored, Until::End, false).await), Cause::Archive);
        assert_eq!(cause(world.promote_with(&mut promoted, &options(false)).await), Cause::Archive);
        world.standby(&mut following, &Watched::new(), pass_async(10 * SECOND)).await;
        assert!([restored, promoted, following].iter().all(|replica| replica.states() == world.cluster.states()));
    }
    world.damage(&older).await;
    world.restore_to(&mut Model::default(), Until::End, false).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn what_lies_behind_a_gap_is_left_only_if_the_loss_is_accepted() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
    world.archived(world.work(3)).await;
    world.lose_entries().await;
    world.objects.faults().refuses_bases = true;
    world.archived(world.work(3)).await;
    says(&world.restore_to(&mut replica, Until::End, false).await.unwrap_err(), &["a gap", "left behind"]);
    assert_eq!(cause(world.restore_to(&mut replica, Until::End, true).await), Cause::Gap);
    // The gap may hide the end of this seal.
    replica.seals.insert(1, 3);
    (options.ignore_running, options.without_store) = (true, true);
    says(&world.promote_with(&mut replica, &options).await.unwrap_err(), &["a gap", "left behind"]);
    options.accept_loss = true;
    assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Gap);
}

#[tokio::test(start_paused = true)]
async fn a_successor_is_named_even_under_force_and_an_unrelated_cluster_is_none() {
    for (case, index, predecessor, age_ms, is_successor) in [
        ("recovered", RECOVERY_STEP + 5, None, 0, true),
        ("recorded", 5, Some(ID), 0, true),
        ("founded empty", 5, None, 0, false),
        ("promoted from another", RECOVERY_STEP + 5, Some(THIRD), 0, false),
        ("an old copy", RECOVERY_STEP + 5, None, 3_600_000, false),
    ] {
        let (world, mut options) = (World::new(), options(true));
        world.archived(world.work(2)).await;
        world.add_cluster(THIRD, 5, world.cluster.now_ms()).await;
        world.add_cluster(OTHER, index, world.cluster.now_ms() - age_ms).await;
        if let Some(id) = predecessor {
            Archive::of(&world.store, id).record_successor(OTHER).await.unwrap();
        }
        let refusal = world.promote_with(&mut Model::default(), &options).await.err();
        assert_eq!(
            refusal.inspect(|error| says(error, &[OTHER, "--ignore-successor"])).is_some(),
            is_successor,
            "{case}"
        );
        options.ignore_successor = true;
        world.promote_with(&mut Model::default(), &options).await.unwrap();
        (options.standby_id, options.ignore_successor) = ("b".into(), false);
        assert_eq!(world.promote_with(&mut Model::default(), &options).await.is_err(), is_successor, "{case}");
        let (archive, monitor) = (world.archive(), Watched::new().monitor);
        let has_rival =
            async |own| promotion::refuse_other_successors(&archive, own, &options, &monitor).await.is_err();
        assert_eq!([has_rival("new").await, has_rival(OTHER).await], [is_successor, false], "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_cluster_that_answers_again_does_not_succeed_its_successor() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.archive().record_successor(OTHER).await.unwrap();
    world.cluster.facts().id = OTHER.into();
    let story = async {
        world.cluster.facts().id = ID.into();
        world.work(3).await;
    };
    world.archived(story).await;
    world.archiver.has_said("another cluster answers");
    let refusal = world.promote_with(&mut Model::default(), &options(true)).await.unwrap_err();
    says(&refusal, &[OTHER, "has taken its place"]);
}

#[tokio::test(start_paused = true)]
async fn an_archiver_that_cannot_tell_which_cluster_came_first_records_nothing() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.cluster.facts().id = OTHER.into();
    let story = async {
        world.objects.faults().unreadable = Some(ID.into());
        world.cluster.facts().id = ID.into();
        world.work(3).await;
    };
    world.archived(story).await;
    world.archiver.has_said("another cluster answers");
    assert!(Archive::of(&world.store, OTHER).recorded_successors().await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_successor_outlasts_a_short_outage() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.cluster.facts().id = OTHER.into();
    let story = async {
        world.objects.faults().unreadable = Some(ID.into());
        world.cluster.facts().id = ID.into();
        world.work(5).await;
        world.objects.faults().unreadable = None;
        world.work(6).await;
    };
    world.archived(story).await;
    assert_eq!(Archive::of(&world.store, OTHER).recorded_successors().await.unwrap(), [ID]);
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_successor_outlasts_a_long_outage() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.cluster.facts().id = OTHER.into();
    let story = async {
        world.objects.faults().is_down = true;
        world.cluster.facts().id = ID.into();
        world.work(60).await;
        world.objects.faults().refuses_successors = true;
        world.objects.faults().is_down = false;
        let before = world.tip().await;
        world.work(60).await;
        assert!(world.tip().await > before, "archiving goes on meanwhile");
        world.objects.faults().refuses_successors = false;
        world.work(6).await;
    };
    world.archived(story).await;
    assert_eq!(Archive::of(&world.store, OTHER).recorded_successors().await.unwrap(), [ID]);
}

#[tokio::test(start_paused = true)]
async fn records_that_form_a_circle_hide_no_later_generation() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.add_cluster(OTHER, RECOVERY_STEP + 5, world.cluster.now_ms()).await;
    let other = Archive::of(&world.store, OTHER);
    world.archive().record_successor(OTHER).await.unwrap();
    other.record_successor(ID).await.unwrap();
    says(&world.promote_with(&mut Model::default(), &options(true)).await.unwrap_err(), &[OTHER]);
    assert!(other.successor(None).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn only_a_seal_in_all_groups_that_is_not_cancelled_spares_the_watch() {
    let world = World::new();
    world.cluster.add_group();
    let promote = async |seals: &[(u32, u64)]| {
        let mut replica = Model::default();
        replica.seals.extend(seals.iter().copied());
        world.promote_with(&mut replica, &options(false)).await
    };
    let story = async {
        world.archive().announce_seal(6).await.unwrap();
        world.archive().announce_seal(8).await.unwrap();
        assert!(world.archive().cancel_seal(7).await.unwrap());
        says(&promote(&[(1, 7), (2, 7)]).await.unwrap_err(), &["still growing"]);
        says(&promote(&[(1, 9)]).await.unwrap_err(), &["still growing"]);
        assert_eq!(cause(promote(&[(1, 9), (2, 9)]).await), Cause::Seal);
        assert!(!world.archive().cancel_seal(9).await.unwrap());
    };
    world.archived(story).await;
}

#[tokio::test(start_paused = true)]
async fn a_position_stops_its_group_within_a_millisecond_and_the_others_at_that_time() {
    let (world, mut replica) = (World::new(), Model::default());
    world.cluster.add_group();
    let story = async {
        world.work(2).await;
        world.cluster.write(2, 1);
        let (before, index) = (world.cluster.states(), world.cluster.facts().logs[&2].len() as u64);
        world.work(2).await;
        (before, index)
    };
    let (before, index) = world.archived(story).await;
    world.next_day().await;
    let at = |group, index| Until::Position(Position::new(group, index, 0));
    assert_eq!(cause(world.restore_to(&mut replica, at(2, index), false).await), Cause::Position);
    assert_eq!(replica.states(), before);
    for (until, place) in [(at(2, 0), "before its start"), (at(2, 999), "after its end"), (at(3, 1), "lacks")] {
        says(&world.restore_to(&mut replica, until, false).await.unwrap_err(), &[place]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_that_has_lost_its_tail_is_damaged_until_an_archiver_writes_it_anew() {
    let (world, mut replica, monitor) = (World::new(), Model::default(), Watched::new().monitor);
    standby::run_until(&world.store, None, &mut replica, &monitor, world.archived(world.work(20))).await.unwrap();
    for number in 4..=world.tip().await {
        world.objects.delete(&World::chunk(number)).await.unwrap();
    }
    says(&world.promote_with(&mut replica, &options(false)).await.unwrap_err(), &["lost its newest chunks"]);
    world.archived(world.work(2)).await;
    let mut following = replica.clone();
    world.standby(&mut following, &Watched::new(), pass_async(10 * SECOND)).await;
    assert_eq!(cause(world.promote_with(&mut replica, &options(false)).await), Cause::Archive);
    assert_eq!((replica.states(), following.states()), (world.cluster.states(), world.cluster.states()));
    assert_eq!(replica.progress().map(|progress| progress.until_ms), world.catalog().await.until_ms());
    world.archive().store.below("log").remove().await.unwrap();
    says(&world.restore_to(&mut replica, Until::End, false).await.unwrap_err(), &["lost its newest chunks"]);
}

#[tokio::test(start_paused = true)]
async fn one_unreadable_object_costs_no_work_that_can_be_read() {
    let (world, mut behind) = (World::new(), Model::default());
    world.standby(&mut behind, &Watched::new(), world.archived(world.work(2))).await;
    let chunk = World::chunk(world.tip().await + 1).to_string();
    world.archived(world.work(3)).await;
    let base = world.next_day().await.to_string();
    for (object, mut replica) in
        [(chunk, behind.clone()), (base, Model::default()), ("PROMOTED".into(), behind.clone())]
    {
        world.objects.faults().unreadable = Some(object);
        let mut following = replica.clone();
        world.standby(&mut following, &Watched::new(), pass_async(2 * Patience::LIMIT)).await;
        world.promote_with(&mut replica, &options(true)).await.unwrap();
        assert_eq!((replica.states(), following.states()), (world.cluster.states(), world.cluster.states()));
    }
    world.add_cluster(OTHER, 5, 1).await;
    world.objects.faults().unreadable = Some(OTHER.into());
    says(&world.promote_with(&mut behind, &options(false)).await.unwrap_err(), &[OTHER, "--ignore-successor"]);
    assert_eq!(cause(world.promote_with(&mut behind, &options(true)).await), Cause::Archive);
    assert_eq!(behind.states(), world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_last_chunk_hides_neither_the_clusters_nor_a_successor() {
    let world = World::new();
    world.archived(world.work(3)).await;
    world.add_cluster(OTHER, RECOVERY_STEP + 5, world.cluster.now_ms()).await;
    let last = World::chunk(world.tip().await).to_string();
    world.objects.faults().unreadable = Some(last);
    says(&Archive::find(&world.store, None).await.unwrap_err(), &[OTHER, "--cluster-id"]);
    says(&world.promote_with(&mut Model::default(), &options(true)).await.unwrap_err(), &[OTHER, "recovered"]);
}

#[tokio::test(start_paused = true)]
async fn a_new_standby_alerts_and_waits_while_the_only_base_is_damaged() {
    let (world, watched, mut replica) = (World::new(), Watched::new(), Model::default());
    world.damage(&world.next_day().await).await;
    let story = async {
        pass_async(5 * SECOND).await;
        assert_eq!(watched.problems(), ["damaged"]);
        world.archived(world.work(20)).await;
    };
    world.standby(&mut replica, &watched, story).await;
    assert_eq!((watched.problems(), replica.states()), (vec![], world.cluster.states()));
}

#[tokio::test(start_paused = true)]
async fn the_404_of_a_proxy_is_no_missing_chunk() {
    let (world, mut replica) = (World::new(), Model::default());
    world.standby(&mut replica, &Watched::new(), world.archived(world.work(2))).await;
    world.archived(world.work(3)).await;
    world.objects.faults().hides_objects = true;
    assert_eq!(world.archive().promotion().await.unwrap(), None, "what is not listed is absent");
    says(&world.promote_with(&mut replica, &options(true)).await.unwrap_err(), &["log/1/", "404 Not Found"]);
    world.objects.faults().hides_objects = false;
    assert_eq!(cause(world.promote_with(&mut replica, &options(true)).await), Cause::Archive);
    assert_eq!(replica.states(), world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn the_404_of_a_proxy_hides_no_growth_from_the_watch() {
    let (world, mut replica, options) = (World::new(), Model::default(), options(false));
    let outage = async {
        pass_async(SECOND / 10).await;
        world.objects.faults().hides_objects = true;
    };
    let story = Box::pin(futures::future::join(world.promote_with(&mut replica, &options), outage));
    says(&world.archived(story).await.0.unwrap_err(), &["still growing"]);
}

#[tokio::test(start_paused = true)]
async fn the_watch_waits_until_the_store_takes_writes() {
    let (world, mut replica, options) = (World::new(), Model::default(), options(false));
    let outage = async {
        world.objects.faults().refuses_writes = true;
        world.work(30).await;
        world.objects.faults().refuses_writes = false;
    };
    let story = Box::pin(futures::future::join(outage, world.promote_with(&mut replica, &options)));
    says(&world.archived(story).await.1.unwrap_err(), &["still growing"]);
    assert_eq!(world.archive().promotion().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_promotion_that_may_not_write_sees_what_has_happened_during_its_wait() {
    for has_rival in [false, true] {
        let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
        world.archived(world.work(2)).await;
        options.without_store = true;
        world.objects.faults().refuses_probes = true;
        let meanwhile = async {
            world.archived(world.work(5)).await;
            if has_rival {
                let other = promotion::Options::new("b".into(), 0, SECOND, false);
                promotion::record(&world.archive(), &other, &Watched::new().monitor).await.unwrap();
            }
        };
        let (ended, ()) = Box::pin(futures::future::join(world.promote_with(&mut replica, &options), meanwhile)).await;
        assert_eq!(ended.err().inspect(|error| says(error, &["another data directory"])).is_some(), has_rival);
        assert_eq!(replica.states(), world.cluster.states());
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_comes_while_the_record_fails_is_found() {
    let (world, mut replica, options) = (World::new(), Model::default(), options(true));
    world.archived(world.work(2)).await;
    world.objects.faults().refuses_writes = true;
    let meanwhile = async {
        pass_async(10 * SECOND).await;
        world.objects.faults().refuses_writes = false;
        world.add_cluster(OTHER, RECOVERY_STEP + 5, world.cluster.now_ms()).await;
        world.objects.faults().refuses_writes = true;
    };
    let (ended, ()) = Box::pin(futures::future::join(world.promote_with(&mut replica, &options), meanwhile)).await;
    says(&ended.unwrap_err(), &[OTHER, "--ignore-successor"]);
}

#[tokio::test(start_paused = true)]
async fn a_clone_that_is_promoted_during_the_watch_is_found() {
    let (world, mut replica, options) = (World::new(), Model::default(), options(false));
    world.archived(world.work(2)).await;
    let meanwhile = async {
        pass_async(10 * SECOND).await;
        promotion::record(&world.archive(), &options, &Watched::new().monitor).await.unwrap();
        world.archive().record_successor(OTHER).await.unwrap();
    };
    let (ended, ()) = Box::pin(futures::future::join(world.promote_with(&mut replica, &options), meanwhile)).await;
    says(&ended.unwrap_err(), &[OTHER, "a copy of this data directory"]);
}

#[tokio::test(start_paused = true)]
async fn a_promotion_records_only_one_cluster() {
    let (world, options) = (World::new(), options(false));
    world.archived(world.work(2)).await;
    let archive = world.archive();
    promotion::record(&archive, &options, &Watched::new().monitor).await.unwrap();
    promotion::record_cluster(&archive, THIRD, &options).await.unwrap();
    says(&promotion::record_cluster(&archive, OTHER, &options).await.unwrap_err(), &[THIRD, "a copy"]);
    promotion::record_cluster(&archive, THIRD, &options).await.unwrap();
    assert_eq!(archive.recorded_successors().await.unwrap(), [THIRD]);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_finds_the_cluster_of_a_clone() {
    let (world, options, monitor) = (World::new(), options(false), Watched::new().monitor);
    world.archived(world.work(2)).await;
    let archive = world.archive();
    promotion::record(&archive, &options, &monitor).await.unwrap();
    archive.record_successor(THIRD).await.unwrap();
    assert!(promotion::refuse_other_successors(&archive, THIRD, &options, &monitor).await.unwrap());
    archive.record_successor(OTHER).await.unwrap();
    says(&promotion::refuse_other_successors(&archive, THIRD, &options, &monitor).await.unwrap_err(), &[OTHER]);
}

#[tokio::test(start_paused = true)]
async fn of_two_clones_that_are_promoted_together_one_passes() {
    let (world, mut one, mut other) = (World::new(), Model::default(), Model::default());
    let (mut first, mut second) = (options(false), options(false));
    (first.standby_id, second.standby_id) = (promotion::attempt_id("a"), promotion::attempt_id("a"));
    world.archived(world.work(2)).await;
    let both = futures::future::join(world.promote_with(&mut one, &first), world.promote_with(&mut other, &second));
    let (one, other) = Box::pin(both).await;
    assert_ne!(one.is_ok(), other.is_ok());
    for (mut again, has_won) in [(first, one.is_ok()), (second, other.is_ok())] {
        again.standby_id = promotion::attempt_id(&again.standby_id);
        assert_eq!(world.promote_with(&mut Model::default(), &again).await.is_ok(), has_won);
    }
}

#[tokio::test(start_paused = true)]
async fn doing_without_the_store_does_not_accept_damage() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
    world.archived(world.work(2)).await;
    world.damage(&World::chunk(world.tip().await)).await;
    world.objects.faults().refuses_probes = true;
    options.without_store = true;
    assert!(world.promote_with(&mut replica, &options).await.unwrap_err().is_obstacle());
    options.accept_loss = true;
    assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Damage);
}

#[tokio::test(start_paused = true)]
async fn the_second_watch_outlasts_a_short_outage() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
    world.archived(world.work(2)).await;
    (options.without_store, options.store_timeout) = (true, 15 * SECOND);
    world.objects.faults().refuses_probes = true;
    let meanwhile = async {
        world.archived(world.work(5)).await;
        pass_async(15 * SECOND).await;
        world.objects.faults().is_down = true;
        pass_async(3 * SECOND).await;
        world.objects.faults().is_down = false;
    };
    Box::pin(futures::future::join(world.promote_with(&mut replica, &options), meanwhile)).await.0.unwrap();
    assert_eq!(replica.states(), world.cluster.states());
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_archive_hides_no_recorded_successor() {
    let world = World::new();
    world.archived(world.work(2)).await;
    world.add_cluster(OTHER, 5, world.cluster.now_ms()).await;
    world.add_cluster(THIRD, 5, world.cluster.now_ms()).await;
    world.archive().record_successor(THIRD).await.unwrap();
    for id in [OTHER, THIRD] {
        world.objects.faults().unreadable = Some(id.into());
        let refusal = world.promote_with(&mut Model::default(), &options(true)).await.unwrap_err();
        says(&refusal, &[THIRD, "has taken its place"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_that_fails_altogether_hides_no_recorded_successor() {
    let (world, mut replica) = (World::new(), Model::default());
    world.standby(&mut replica, &Watched::new(), world.archived(world.work(2))).await;
    world.archive().record_successor(OTHER).await.unwrap();
    world.add_cluster(OTHER, 5, world.cluster.now_ms()).await;
    world.objects.faults().hides_objects = true;
    says(&world.promote_with(&mut replica, &options(true)).await.unwrap_err(), &[OTHER, "has taken its place"]);
}

#[tokio::test(start_paused = true)]
async fn doing_without_the_store_does_not_waive_the_watch() {
    for object in ["BASE.json", "PROMOTED"] {
        let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
        (options.without_store, options.store_timeout) = (true, SECOND);
        world.standby(&mut replica, &Watched::new(), world.archived(world.work(2))).await;
        let story = async {
            world.objects.faults().unreadable = Some(object.into());
            world.promote_with(&mut replica, &options).await
        };
        says(&world.archived(Box::pin(story)).await.unwrap_err(), &["still growing"]);
        world.objects.faults().is_down = true;
        assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Store, "{object}");
    }
}

#[tokio::test(start_paused = true)]
async fn doing_without_the_store_does_not_pass_a_promotion_that_a_listing_shows() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
    world.standby(&mut replica, &Watched::new(), world.archived(world.work(2))).await;
    world.archive().record_successor(OTHER).await.unwrap();
    world.objects.faults().unreadable = Some("PROMOTED".into());
    options.without_store = true;
    says(&world.promote_with(&mut replica, &options).await.unwrap_err(), &[OTHER, "--ignore-promotion"]);
    options.ignore_promotion = true;
    assert_eq!(cause(world.promote_with(&mut replica, &options).await), Cause::Store);
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_promotion_counts_without_a_recorded_successor() {
    let (world, mut replica, mut options) = (World::new(), Model::default(), options(false));
    world.standby(&mut replica, &Watched::new(), world.archived(world.work(2))).await;
    promotion::record(&world.archive(), &options, &Watched::new().monitor).await.unwrap();
    world.objects.faults().unreadable = Some("PROMOTED".into());
    (options.standby_id, options.without_store) = ("b".into(), true);
    says(&world.promote_with(&mut replica, &options).await.unwrap_err(), &["lists a promotion"]);
}

#[tokio::test(start_paused = true)]
async fn the_lost_chain_of_a_group_that_the_base_lacks_is_damage() {
    let (world, mut replica) = (World::new(), Model::default());
    let story = async {
        world.cluster.add_group();
        world.work(2).await;
    };
    world.archived(story).await;
    world.archive().store.below("log/2").remove().await.unwrap();
    says(&world.restore_to(&mut replica, Until::End, false).await.unwrap_err(), &["log/2/", "it is missing"]);
    assert_eq!(cause(world.restore_to(&mut replica, Until::End, true).await), Cause::Damage);
}

#[tokio::test(start_paused = true)]
async fn a_lost_chain_that_was_begun_anew_restores_no_earlier_time() {
    let world = World::new();
    let story = async {
        world.cluster.add_group();
        world.work(2).await;
        let until_ms = world.cluster.now_ms();
        world.work(2).await;
        until_ms
    };
    let until_ms = world.archived(story).await;
    world.archive().store.below("log/2").remove().await.unwrap();
    world.cluster.purge(&[0, 1]);
    world.archived(world.work(2)).await;
    says(&world.restore(Some(until_ms)).await.unwrap_err(), &["log/2/", "it is a gap"]);
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_newest_base_stops_only_a_standby_that_may_need_it() {
    for (seconds, is_needed) in [(2, true), (70, false)] {
        let (world, mut replica) = (World::new(), Model::default());
        world.standby(&mut replica, &Watched::new(), world.archived(world.work(seconds))).await;
        world.objects.faults().unreadable = Some("BASE.json".into());
        let refusal = world.promote_with(&mut replica, &options(false)).await.err();
        assert_eq!(refusal.inspect(|error| says(error, &["BASE.json"])).is_some(), is_needed);
        assert_eq!(replica.states(), world.cluster.states());
    }
}
