//! Changes that could contradict what another worker, or a lost cluster, has done.

use ticketrail_core::query::HaltCause;

use super::super::marked::{force, ship};
use super::super::proof::inbox;
use super::*;

fn restored(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = World { is_modelled: false, ..started(steps, ORDER)? };
    world.restore(0)?;
    Ok(world)
}

/// The missed undos of `o-1` in a dry run, each as `step unknown sent_to given_up`.
fn missed(world: &mut World, steps: Vec<SagaStep>) -> Result<Vec<String>, String> {
    let command = request(world.store(definition(steps))?, &["o-1"]);
    let result = world.dry_run(&command, false)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
    let undos = result.missed_undos.iter();
    Ok(undos.map(|undo| format!("{} {} {} {}", undo.step, undo.unknown, undo.sent_to, undo.given_up)).collect())
}

#[test]
fn a_step_that_may_have_failed_before_the_restore_does_not_become_required() -> Done {
    let mut world = restored(vec![pay(), optional(plain("points")), ship()])?;
    stays(&mut world, vec![pay(), plain("points"), ship()], MigrationCause::Restored, "points")
}

#[test]
fn a_step_that_has_moved_ahead_of_a_lost_payment_proves_nothing() -> Done {
    let mut world = restored(vec![signal("approve"), pay(), plain("fraud"), ship()])?;
    assert!(moves(&mut world, vec![signal("approve"), plain("fraud"), pay(), ship()])?.halted);
    retry(&mut world, "approve")?;
    complete(&mut world, "approve", done(""))?;
    inbox(&mut world, "fraud", &Verdict::NoEffect(failure("NO")))?;
    assert_eq!((info(&world)?.phase, info(&world)?.halted_by), (Running, Some(HaltCause::Failure)));
    Ok(())
}

#[test]
fn a_lost_step_goes_to_another_queue_only_after_an_operator_has_looked() -> Done {
    let mut world = restored(vec![pay(), ship()])?;
    assert!(moves(&mut world, vec![undone_in("refunds", in_queue("cards", pay())), ship()])?.halted);
    is_empty(&world, "cards");

    let mut world = restored(vec![pivot(), plain("pack")])?;
    let command = request(world.store(definition(vec![pivot(), in_queue("parcels", plain("pack"))]))?, &["o-1"]);
    let refused = results(&mut world, &MigrateSaga { allow_repeats: false, ..command.clone() })?.remove(0);
    assert_eq!((refused.cause, refused.step.as_str()), (Some(MigrationCause::MayRepeat.into()), "pack"));
    assert_eq!(results(&mut world, &command)?.remove(0).moved_steps, ["pack"]);
    Ok(())
}

#[test]
fn an_attempted_step_cannot_change_both_its_queue_and_its_undo() -> Done {
    let target = || vec![undone_in("refunds", in_queue("cards", pay())), ship()];
    let mut world = started(vec![pay(), ship()], ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    stays(&mut world, target(), MigrationCause::Attempted, "pay")?;

    for first in [in_queue("cards", pay()), undone_in("refunds", pay())] {
        let mut world = started(vec![pay(), ship()], ORDER)?;
        answer(&mut world, PAY, &unavailable())?;
        moves(&mut world, vec![first, ship()])?;
        stays(&mut world, target(), MigrationCause::Attempted, "pay")?;
    }

    let mut world = started(vec![pay(), ship()], ORDER)?;
    assert_eq!(moves(&mut world, target())?.moved_steps, ["pay"]);
    Ok(())
}

#[test]
fn a_message_that_is_renumbered_between_its_lease_and_its_delivery_names_its_own_step() -> Done {
    let mut world = World { is_modelled: false, ..paid(vec![pay(), plain("pack")])? };
    let receive = Receive { queues: vec![queue("pack")], max: 1, lease_ms: 30_000, ..Receive::default() };
    let Ok(Answered::Received(received)) = world.play(Command::Receive(receive))? else { panic!("expected a lease") };
    assert_eq!(received.records.len(), 1);
    moves(&mut world, renumbered(vec![pay(), plain("pack")]))?;
    let Answer::Deliveries(deliveries) = world.ask(&Query::Deliver(received))? else { panic!("expected a delivery") };
    assert_eq!(steps_of(&deliveries), ["pack"]);
    Ok(())
}

#[test]
fn an_undo_that_went_to_another_queue_is_reported() -> Done {
    let order = |pay| vec![reserve(), pay, signal("approve")];
    let mut world = started(order(pay()), ORDER)?;
    do_one(&mut world, RESERVE)?;
    do_one(&mut world, PAY)?;
    cancel(&mut world)?;
    do_one(&mut world, VOID)?;
    assert_eq!(missed(&mut world, order(undone_in("refunds", pay())))?, ["pay false payment.void false"]);
    do_one(&mut world, RELEASE)?;
    shows(&world, Compensated, "CANCELLED", &[]);
    assert_eq!(missed(&mut world, order(undone_in("refunds", pay())))?, ["pay false payment.void false"]);
    Ok(())
}

#[test]
fn a_marked_saga_may_have_missed_the_undo_of_a_step_that_it_has_not_reached() -> Done {
    let mut world = restored(vec![signal("approve"), without_undo(pay()), ship()])?;
    force(&mut world)?;
    assert_eq!(missed(&mut world, vec![signal("approve"), pay(), ship()])?, ["pay true  false"]);
    Ok(())
}

#[test]
fn a_saga_that_has_moved_still_knows_where_each_undo_has_gone() -> Done {
    let order = |undo| [each("lines", "input", vec![undone_in(undo, reserve())]), vec![signal("approve")]].concat();
    let mut world = started(order("first"), "[0, 0, 0]")?;
    for _ in 0..3 {
        do_one(&mut world, RESERVE)?;
    }
    cancel(&mut world)?;
    do_one(&mut world, "first")?;
    moves(&mut world, renumbered(order("second")))?;
    do_one(&mut world, "second")?;
    moves_if_allowed(&mut world, order("third"))?;
    let queues = |world: &mut World, undo| -> Result<Vec<String>, String> {
        let mut queues = Vec::from_iter(
            missed(world, order(undo))?.iter().filter_map(|undo| undo.split(' ').nth(2)).map(String::from),
        );
        queues.sort();
        Ok(queues)
    };
    assert_eq!(queues(&mut world, "third")?, ["first", "second"]);
    do_one(&mut world, "third")?;
    shows(&world, Compensated, "CANCELLED", &[]);
    assert_eq!(queues(&mut world, "third")?, ["first", "second"]);
    assert_eq!(queues(&mut world, "first")?, ["second", "third"]);
    Ok(())
}
