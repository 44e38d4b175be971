//! Starts that are resent after a restore, when their definition has got new versions since.

use ticketrail_core::RESENT_HEADER;
use ticketrail_core::query::HaltCause;

use super::super::marked::{force, is_halted, ship};
use super::super::proof::inbox;
use super::*;

const WEEK: u64 = 7 * 86_400_000;

fn first() -> Vec<SagaStep> {
    vec![pay(), plain("pack"), plain("weigh"), ship()]
}

fn restored(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = World { is_modelled: false, ..defined(definition(steps))? };
    world.restore(0)?;
    Ok(world)
}

fn resend(world: &mut World) -> Done {
    let headers = [(RESENT_HEADER.to_owned(), "true".to_owned())].into();
    change(world, SagaVerb::Start(StartSaga { input: ORDER.into(), headers, ..StartSaga::default() })).map(drop)
}

fn with_new_queue() -> SagaDefinition {
    definition(vec![in_queue("charges", pay()), plain("pack"), plain("weigh"), ship()])
}

#[test]
fn it_halts_for_each_change_that_could_repeat_work_or_hide_an_undo() -> Done {
    for (steps, named) in [
        (with_new_queue().steps, "step pay"),
        (vec![undone_in("refunds", pay()), plain("pack"), plain("weigh"), ship()], "step pay"),
        (vec![without_undo(pay()), plain("pack"), plain("weigh"), ship()], "step pay"),
        (vec![pay(), plain("wrap"), plain("weigh"), ship()], "steps pack, wrap"),
        (vec![pay(), when("input.total > 100", plain("pack")), plain("weigh"), ship()], "step pack"),
        (vec![pay(), optional(plain("pack")), plain("weigh"), ship()], "step pack"),
        (vec![pay(), plain("weigh"), plain("pack"), ship()], "steps pack, weigh"),
    ] {
        let mut world = restored(first())?;
        world.store(definition(steps))?;
        resend(&mut world)?;
        is_halted(&world, "pay", HaltCause::Migrated)?;
        is_empty(&world, PAY);
        let text = info(&world)?.events.pop().map(|event| event.text).unwrap_or_default();
        assert!(text.starts_with(&format!("a new version has changed {named}, and")), "{text}");
    }
    Ok(())
}

#[test]
fn after_a_retry_the_new_queue_proves_nothing() -> Done {
    let mut world = restored(first())?;
    world.store(with_new_queue())?;
    resend(&mut world)?;
    retry(&mut world, "pay")?;
    assert_eq!(inbox(&mut world, "charges", &Verdict::NoEffect(failure("NO")))?, ["pay"]);
    is_halted(&world, "pay", HaltCause::Failure)
}

#[test]
fn a_version_in_between_counts_although_it_is_deleted_and_the_cluster_restored_again() -> Done {
    let mut world = restored(first())?;
    world.store(with_new_queue())?;
    world.store(definition(first()))?;
    world.restore(0)?;
    world.store(SagaDefinition { deadline_ms: WEEK, ..definition(first()) })?;
    resend(&mut world)?;
    is_halted(&world, "pay", HaltCause::Migrated)
}

#[test]
fn a_gained_undo_halts_it_and_is_sent_as_a_new_one() -> Done {
    let mut world = restored(vec![reserve(), without_undo(pay()), ship()])?;
    world.store(definition(vec![reserve(), pay(), ship()]))?;
    world.store(definition(vec![behind(&["reserve"], pay()), behind(&[], reserve()), behind(&["pay"], ship())]))?;
    resend(&mut world)?;
    is_halted(&world, "reserve", HaltCause::Migrated)?;
    retry(&mut world, "reserve")?;
    for queue in [RESERVE, RELEASE, PAY, VOID] {
        assert_eq!(inbox(&mut world, queue, &acked(""))?.len(), 1, "{queue}");
    }
    force(&mut world)?;
    // Someone may have repaid the order by hand.
    shows(&world, Compensating, "NEEDS_REVIEW", &[("pay", Stuck)]);
    is_empty(&world, VOID);
    retry(&mut world, "pay")?;
    for (queue, is_new) in [(VOID, true), (RELEASE, false)] {
        let undos = work_off(&mut world, queue)?.into_iter().filter_map(|undo| undo.saga);
        assert_eq!(Vec::from_iter(undos.map(|of| of.new_undo)), [is_new], "{queue}");
    }
    Ok(())
}

#[test]
fn neither_a_first_start_nor_a_change_from_before_the_restored_moment_halts() -> Done {
    for is_resent in [false, true] {
        let mut world = restored(first())?;
        world.store(with_new_queue())?;
        if is_resent {
            world.outage(2 * WEEK)?;
            world.restore(0)?;
            resend(&mut world)?;
        } else {
            start(&mut world, ORDER)?;
        }
        assert_eq!(info(&world)?.marked, is_resent);
        shows(&world, Running, "", &[("pay", Live)]);
    }
    Ok(())
}

#[test]
fn an_older_version_counts_once_a_saga_has_moved_back_to_it() -> Done {
    let mut world = World { is_modelled: false, ..defined(definition(first()))? };
    start_other(&mut world, key("o-2"))?;
    world.store(with_new_queue())?;
    start_other(&mut world, key("o-3"))?;
    world.restore(0)?;
    assert!(results(&mut world, &request(1, &["o-3"]))?.remove(0).halted);
    resend(&mut world)?;
    is_halted(&world, "pay", HaltCause::Migrated)
}

#[test]
fn the_new_undos_of_items_wait_for_an_operator_too() -> Done {
    let order = |reserve| [each("lines", "input", vec![reserve]), vec![ship()]].concat();
    let mut world = restored(order(without_undo(reserve())))?;
    world.store(definition(order(reserve())))?;
    let headers = [(RESENT_HEADER.to_owned(), "true".to_owned())].into();
    change(&mut world, SagaVerb::Start(StartSaga { input: "[1, 2]".into(), headers, ..StartSaga::default() }))?;
    force(&mut world)?;
    is_empty(&world, RELEASE);
    for item in ["reserve[0]", "reserve[1]"] {
        retry(&mut world, item)?;
    }
    assert_eq!(work_off(&mut world, RELEASE)?.len(), 2);
    assert_eq!(info(&world)?.phase, Compensated);
    Ok(())
}

#[test]
fn a_pause_takes_it_to_its_pivot_but_not_past_it_since_its_cancel_may_be_resent_later() -> Done {
    let pause = SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") };
    // It has ended during the outage.
    let past = SagaStep { wait_until: "input.at".into(), ..step("cool-off", "", "") };
    for pause in [pause, past] {
        for (steps, stuck) in [
            (vec![pause.clone(), pivot()], pivot().name),
            (vec![SagaStep { pivot: true, ..pause.clone() }], pause.name),
        ] {
            let mut world = restored([steps, vec![plain("pack")]].concat())?;
            let (input, headers) = (r#"{"at":"1970-01-01T00:00:01Z"}"#, [(RESENT_HEADER.into(), "true".into())].into());
            change(&mut world, SagaVerb::Start(StartSaga { input: input.into(), headers, ..StartSaga::default() }))?;
            world.pass(6_000)?;
            is_halted(&world, &stuck, HaltCause::Unproven)?;
            is_empty(&world, "pack");
        }
    }
    Ok(())
}

#[test]
fn it_halts_at_a_pivot_that_follows_at_once_since_a_cancel_may_have_come_before_the_start() -> Done {
    let mut world = restored(vec![pivot(), plain("pack")])?;
    resend(&mut world)?;
    is_halted(&world, &pivot().name, HaltCause::Unproven)?;
    retry(&mut world, &pivot().name)?;
    assert_eq!(inbox(&mut world, "pack", &acked(""))?, ["pack"]);
    assert_eq!(info(&world)?.phase, Completed);
    Ok(())
}
