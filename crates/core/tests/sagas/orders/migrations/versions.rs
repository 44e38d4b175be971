//! Which versions are stored, and which queues bring their events.

use ticketrail_core::command::{SagaEvents, SagaName};
use ticketrail_core::event_queues;
use ticketrail_core::query::SagaFilter;

use super::*;
use crate::saga_events::shop::{self, EVENTS, Shop, event, taken};

fn stored(world: &World) -> Result<Vec<u32>, String> {
    let mut versions = Vec::new();
    for version in 1..5 {
        let saga = SagaName { namespace: "shop".into(), name: "order".into() };
        if let Answer::SagaDefinitions(found) = world.ask(&Query::SagaDefinition { saga, version })? {
            versions.extend(found.iter().map(|info| info.version));
        }
    }
    Ok(versions)
}

#[test]
fn an_older_version_is_a_target_until_its_last_saga_has_left_it() -> Done {
    let mut world = started(vec![pay()], ORDER)?;
    start_other(&mut world, key("o-2"))?;
    moves(&mut world, vec![pay(), plain("pack")])?;
    moves(&mut world, vec![pay(), plain("wrap")])?;
    assert_eq!(stored(&world)?, [1, 3]);
    assert_eq!(results(&mut world, &request(1, &["o-1"]))?[0].outcome(), MigrationOutcome::Migrated);
    assert_eq!((stored(&world)?, info(&world)?.version), (vec![1, 3], 1));
    results(&mut world, &request(3, &["o-1", "o-2"]))?;
    assert_eq!(stored(&world)?, [3]);
    assert!(world.migrate(&request(1, &["o-1"]))?.is_err());
    Ok(())
}

#[test]
fn a_saga_has_the_statuses_and_the_retention_of_its_new_version() -> Done {
    let steps = |status: &str| vec![SagaStep { status: status.into(), ..pay() }, plain("pack")];
    let mut world = paid(steps("PAYED"))?;
    migrate(&mut world, SagaDefinition { retention_ms: Some(60_000), ..definition(steps("PAID")) })?;
    let with = |status: &str| SagaFilter { namespace: "shop".into(), status: status.into(), ..SagaFilter::default() };
    assert_eq!((world.sagas_by(with("PAYED"))?, world.sagas_by(with("PAID"))?), (vec![], vec![key("o-1")]));
    do_one(&mut world, "pack")?;
    world.outage(60_000)?;
    assert_eq!(world.info(&key("o-1"))?, None);
    Ok(())
}

fn fed_by(name: &str) -> SagaDefinition {
    let order = shop::order();
    SagaDefinition { events: order.events.clone().map(|events| SagaEvents { queue: name.into(), ..events }), ..order }
}

fn place(shop: &mut Shop, queue: &str, id: &str) {
    shop.sends_to(queue, vec![event(id, "Placed", "1")]);
    shop.takes_from(&[queue]);
    shop.works("pay");
}

fn finish(shop: &mut Shop, queue: &str, id: &str) {
    shop.sends_to(queue, vec![event(id, "Approved", ""), event(id, "Delivered", "")]);
    assert_eq!((shop.takes_from(&[queue]), shop.phase(id)), (taken(2, 0, 0), Some(Completed)));
}

fn move_to(shop: &mut Shop, version: u32, id: &str) -> SagaMigration {
    let Answered::SagasMigrated(mut migrated) = shop.does(Command::MigrateSaga(request(version, &[id]))) else {
        panic!("expected a migration")
    };
    migrated.results.remove(0)
}

#[test]
fn the_old_queue_of_events_feeds_a_migrated_saga_until_it_ends() {
    for last_events in [EVENTS, "other"] {
        let mut shop = Shop::empty();
        shop.puts(fed_by(EVENTS)).expect("version 1");
        place(&mut shop, EVENTS, "o-1");
        shop.puts(fed_by("other")).expect("version 2");
        assert_eq!(move_to(&mut shop, 2, "o-1").outcome(), MigrationOutcome::Migrated);
        place(&mut shop, "other", "o-2");
        finish(&mut shop, "other", "o-2");
        assert_eq!(shop.info(EVENTS).feeds_saga, "order");
        finish(&mut shop, last_events, "o-1");
        assert_eq!(event_queues(&shop.view), Ok(vec![queue("other")]));
    }
}

#[test]
fn a_saga_that_moves_back_keeps_the_queue_of_its_older_version_draining() {
    let mut shop = Shop::empty();
    shop.puts(fed_by(EVENTS)).expect("version 1");
    place(&mut shop, EVENTS, "o-1");
    shop.puts(fed_by("other")).expect("version 2");
    place(&mut shop, "other", "o-2");
    assert_eq!(move_to(&mut shop, 1, "o-2").outcome(), MigrationOutcome::Migrated);
    finish(&mut shop, EVENTS, "o-1");
    finish(&mut shop, EVENTS, "o-2");
    assert_eq!(event_queues(&shop.view), Ok(vec![queue("other")]));
}

#[test]
fn no_saga_moves_back_to_a_version_whose_queue_has_drained() {
    let mut shop = Shop::empty();
    shop.puts(fed_by(EVENTS)).expect("version 1");
    place(&mut shop, EVENTS, "o-1");
    finish(&mut shop, EVENTS, "o-1");
    shop.puts(fed_by("other")).expect("version 2");
    place(&mut shop, "other", "o-2");
    assert_eq!(move_to(&mut shop, 1, "o-2").cause, Some(MigrationCause::EventsUnbound.into()));
}
