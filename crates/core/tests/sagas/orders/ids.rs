//! A saga's id outlasts the saga.

use ticketrail_core::command::{DeleteSaga, SagaName};
use ticketrail_core::limits::DAY_MS;

use super::*;
use crate::sagas::histories::{cancel, is_refused};

fn brief(id_retention_ms: Option<u64>) -> SagaDefinition {
    SagaDefinition { retention_ms: Some(1_000), id_retention_ms, ..definition(vec![pivot()]) }
}

#[track_caller]
fn starts(world: &mut World) -> Done {
    let outcome = start(world, "another order")?;
    assert!(matches!(outcome, SagaOutcome::Started(started) if !started.already_started), "{outcome:?}");
    Ok(())
}

#[test]
fn an_id_is_refused_for_400_days_unless_its_definition_shortens_that() -> Done {
    for (set, refused_ms) in [(None, 400 * DAY_MS), (Some(60_000), 60_000)] {
        let mut world = defined(brief(set))?;
        starts(&mut world)?;
        let end = world.now.cluster;
        world.outage(refused_ms - 1)?;
        assert_eq!(world.now.cluster, end + refused_ms - 1);
        is_refused(&start(&mut world, "another order")?, "SagaIdUsed");
        // It would be told that the saga had never started.
        is_refused(&cancel(&mut world)?, "SagaIdUsed");
        world.pass(1)?;
        starts(&mut world)?;
    }
    Ok(())
}

#[test]
fn an_id_outlasts_its_definition() -> Done {
    let mut world = started(vec![pivot()], "an order")?;
    let saga = Some(SagaName { namespace: "shop".into(), name: "order".into() });
    world.play(Command::DeleteSaga(DeleteSaga { saga }))?.map_err(|refusal| format!("{refusal:?}"))?;
    define(&mut world, brief(None))?;
    is_refused(&start(&mut world, "another order")?, "SagaIdUsed");
    Ok(())
}

#[test]
fn the_id_of_a_saga_that_ended_before_format_13_is_kept_from_then_on() -> Done {
    let mut world = World::in_format(UseFormat { format: 12 })?;
    define(&mut world, brief(None))?;
    starts(&mut world)?;
    world.pass(2_000)?;
    starts(&mut world)?;
    world.play(Command::UseFormat(UseFormat::newest()))?.map_err(|refusal| format!("{refusal:?}"))?;
    world.pass(2_000)?;
    is_refused(&start(&mut world, "a third order")?, "SagaIdUsed");
    Ok(())
}

#[test]
fn a_cancel_before_the_start_does_not_use_an_id_up() -> Done {
    let mut world = defined(brief(None))?;
    cancel(&mut world)?;
    world.pass(2_000)?;
    starts(&mut world)
}
