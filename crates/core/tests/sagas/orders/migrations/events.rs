//! Marked sagas halt before they publish an event by themselves, since a cancel may have been lost.

use ticketrail_core::command::{CreateTopic, Subscribe, TopicRef};
use ticketrail_core::query::HaltCause;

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
fn a_step_that_ends_by_itself_halts_and_publishes_once_after_the_retry() -> Done {
    for (steps, stuck) in [
        (vec![pay(), announced(pause())], "cool-off"),
        (vec![without_undo(pay()), announced(pause())], "cool-off"),
        (vec![without_undo(pay()), pause(), announced(step("announce", "", ""))], "announce"),
    ] {
        let mut world = restored([steps, vec![plain("pack")]].concat())?;
        world.pass(6_000)?;
        assert_eq!(info(&world)?.halted_by, Some(HaltCause::Unproven), "{stuck}");
        is_empty(&world, "news");
        retry(&mut world, stuck)?;
        if world.messages(VOID).is_ok_and(|checks| !checks.is_empty()) {
            inbox(&mut world, VOID, &acked(""))?;
        }
        inbox(&mut world, "pack", &acked(""))?;
        assert_eq!((info(&world)?.phase, world.messages("news")?.len()), (Completed, 1), "{stuck}");
    }
    Ok(())
}

#[test]
fn it_needs_no_retry_once_a_worker_has_answered() -> Done {
    let mut world = restored(vec![pay(), announced(pause()), plain("pack")])?;
    inbox(&mut world, VOID, &acked(""))?;
    world.pass(6_000)?;
    assert_eq!((info(&world)?.halted_by, world.messages("news")?.len()), (None, 1));
    Ok(())
}

#[test]
fn an_event_that_a_migration_adds_to_a_running_pause_halts_too() -> Done {
    let mut world = restored(vec![without_undo(pay()), pause(), plain("pack")])?;
    moves(&mut world, vec![without_undo(pay()), announced(pause()), plain("pack")])?;
    world.pass(6_000)?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Migrated));
    is_empty(&world, "news");
    Ok(())
}
