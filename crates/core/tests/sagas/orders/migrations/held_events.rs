//! The events of marked sagas, which wait for a worker since a cancel may have been lost.

use ticketrail_core::command::{CreateTopic, Subscribe, TopicRef};
use ticketrail_core::query::HaltCause;

use super::super::marked::force;
use super::super::proof::inbox;
use super::*;

fn announced(step: SagaStep) -> SagaStep {
    SagaStep { publish: "order-events".into(), ..step }
}

fn pause() -> SagaStep {
    SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") }
}

fn restored(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = World { is_modelled: false, ..paid(steps)? };
    let topic = Some(TopicRef { namespace: "shop".into(), name: "order-events".into() });
    let subscribe = Subscribe { topic: topic.clone(), queue: "news".into(), auto_create: true, ..Subscribe::default() };
    for command in
        [Command::CreateTopic(CreateTopic { topic, ..CreateTopic::default() }), Command::Subscribe(subscribe)]
    {
        world.play(command)?.map_err(|refusal| format!("{refusal:?}"))?;
    }
    world.restore(0)?;
    Ok(world)
}

#[test]
fn an_event_waits_for_a_check_an_ack_or_an_operator_and_is_published_once() -> Done {
    let confirm = || announced(step("announce", "", ""));
    let mut checked = restored(vec![pay(), announced(pause()), plain("pack")])?;
    let mut worked = restored(vec![without_undo(pay()), pause(), confirm(), announced(plain("pack"))])?;
    let mut halted = restored(vec![without_undo(pay()), pause(), confirm()])?;
    for world in [&mut checked, &mut worked, &mut halted] {
        world.pass(6_000)?;
        is_empty(world, "news");
    }
    inbox(&mut checked, VOID, &acked(""))?;
    assert_eq!(checked.messages("news")?.len(), 1);
    inbox(&mut checked, "pack", &acked(""))?;
    inbox(&mut worked, "pack", &acked(""))?;
    assert_eq!(info(&halted)?.halted_by, Some(HaltCause::Unproven));
    retry(&mut halted, "announce")?;
    for (world, events) in [(checked, 1), (worked, 2), (halted, 1)] {
        assert_eq!((info(&world)?.phase, world.messages("news")?.len()), (Completed, events));
    }
    Ok(())
}

#[test]
fn a_saga_whose_cancel_is_resent_publishes_nothing() -> Done {
    let mut world = restored(vec![pay(), announced(signal("approve")), plain("pack")])?;
    cancel(&mut world)?;
    inbox(&mut world, VOID, &acked(""))?;
    complete(&mut world, "approve", done(""))?;
    force(&mut world)?;
    inbox(&mut world, VOID, &acked(""))?;
    assert_eq!(info(&world)?.phase, Compensated);
    is_empty(&world, "news");
    Ok(())
}

#[test]
fn an_event_that_a_migration_adds_waits_too_and_keeps_its_step_in_the_next_version() -> Done {
    let mut world = restored(vec![without_undo(pay()), pause(), plain("pack")])?;
    moves(&mut world, vec![without_undo(pay()), announced(pause()), plain("pack")])?;
    world.pass(6_000)?;
    moves(&mut world, renumbered(vec![without_undo(pay()), announced(pause()), plain("pack")]))?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Migrated));
    retry(&mut world, "pack")?;
    is_empty(&world, "news");
    inbox(&mut world, "pack", &acked(""))?;
    assert_eq!(world.messages("news")?.len(), 1);
    Ok(())
}
