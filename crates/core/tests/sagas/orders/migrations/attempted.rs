//! Work that a worker of the old queue may have done is not sent to the new one unasked.

use super::super::marked::{force, ship};
use super::super::proof::inbox;
use super::*;

/// A step or its undo is stuck as `MOVED`, and goes to its new queue only with a retry.
#[track_caller]
fn waits_for_a_retry(world: &mut World, step: &str, new_queue: &str) -> Done {
    let info = info(world)?;
    let event = info.events.iter().rfind(|event| event.step == step).ok_or("expected an event")?;
    assert_eq!((step_info(world, step)?.state, event.code.as_str()), (Stuck, "MOVED"));
    is_empty(world, new_queue);
    assert_eq!(world.messages("orders.review")?.len(), 1);
    retry(world, step)?;
    assert_eq!(steps_of(&work_off(world, new_queue)?), [step]);
    Ok(())
}

/// What the worker of the old queue does with a message before the migration.
const ATTEMPTS: [fn(&mut World, &str, &str) -> Done; 4] = [
    |world, queue, _| receive(world, queue).and_then(|_| world.pass(90_000)),
    |world, queue, _| answer(world, queue, &unavailable()),
    |world, queue, _| answer(world, queue, &unavailable()).and_then(|()| answer(world, queue, &rejected())),
    |world, queue, step| {
        answer(world, queue, &unavailable())?;
        answer(world, queue, &rejected())?;
        retry(world, step).map(drop)
    },
];

#[test]
fn an_undo_that_was_attempted_in_its_old_queue_gets_stuck() -> Done {
    for attempt in ATTEMPTS {
        let mut world = paid(vec![pay(), signal("approve")])?;
        cancel(&mut world)?;
        attempt(&mut world, VOID, "pay")?;
        let result = moves(&mut world, renumbered(vec![undone_in("refunds", pay()), signal("approve")]))?;
        assert_eq!((result.attempted_steps, result.moved_steps), (vec!["pay".into()], vec![]));
        is_empty(&world, VOID);
        waits_for_a_retry(&mut world, "pay", "refunds")?;
        shows(&world, Compensated, "CANCELLED", &[]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn so_does_a_required_step_from_the_pivot_on() -> Done {
    let orders = [vec![pay(), ship()], vec![pay(), pivot(), plain("ship")]];
    for (attempt, mut steps) in ATTEMPTS.into_iter().flat_map(|attempt| orders.clone().map(|steps| (attempt, steps))) {
        let mut world = paid(steps.clone())?;
        attempt(&mut world, "ship", "ship")?;
        steps.iter_mut().filter(|step| step.name == "ship").for_each(|step| step.queue = "freight".into());
        assert_eq!(moves(&mut world, steps)?.attempted_steps, ["ship"]);
        is_empty(&world, "ship");
        waits_for_a_retry(&mut world, "ship", "freight")?;
        assert_eq!(info(&world)?.phase, Completed);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn an_earlier_step_moves_and_is_reported() -> Done {
    let mut world = started(vec![pay(), ship()], ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    let result = moves(&mut world, vec![in_queue("cards", pay()), ship()])?;
    assert_eq!((result.attempted_steps, result.moved_steps), (vec!["pay".into()], vec!["pay".into()]));
    Ok(())
}

#[test]
fn an_undo_that_no_worker_has_had_keeps_its_reason_for_being_stuck() -> Done {
    let mut world = paid(vec![pay(), signal("approve")])?;
    cancel(&mut world)?;
    world.pass(86_400_000)?;
    shows(&world, Compensating, "NEEDS_REVIEW", &[("pay", Stuck)]);
    assert_eq!(moves(&mut world, vec![undone_in("refunds", pay()), signal("approve")])?.attempted_steps, [""; 0]);
    assert!(info(&world)?.events.iter().all(|event| event.code != "MOVED"));
    Ok(())
}

#[test]
fn an_open_undo_that_may_have_run_before_the_restore_gets_stuck() -> Done {
    let mut world = World { is_modelled: false, ..paid(vec![pay(), signal("approve")])? };
    cancel(&mut world)?;
    world.restore(0)?;
    assert_eq!(moves(&mut world, vec![undone_in("refunds", pay()), signal("approve")])?.attempted_steps, ["pay"]);
    waits_for_a_retry(&mut world, "pay", "refunds")
}

#[test]
fn so_does_one_whose_turn_comes_later() -> Done {
    let ends: [fn(&mut World) -> Done; 2] = [
        |world| inbox(world, RELEASE, &Verdict::Reject(failure("STEP_UNDONE"))).map(drop),
        |world| force(world).map(drop),
    ];
    for ends in ends {
        let mut world = World { is_modelled: false, ..paid(vec![pay(), reserve(), ship()])? };
        answer(&mut world, RESERVE, &acked(""))?;
        world.restore(0)?;
        moves(&mut world, renumbered(vec![undone_in("refunds", pay()), reserve(), ship()]))?;
        ends(&mut world)?;
        work_off(&mut world, RELEASE)?;
        waits_for_a_retry(&mut world, "pay", "refunds")?;
        shows(&world, Compensated, "CANCELLED", &[]);
    }
    Ok(())
}
