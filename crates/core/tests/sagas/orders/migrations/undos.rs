//! Undos are gained, lost and sent elsewhere.

use MigrationCause::{OrderChanged, UndoRemoved};

use super::*;

/// `new_undo` and `step_unknown` of each message.
pub(super) fn flags(deliveries: &[Delivery]) -> Vec<(bool, bool)> {
    deliveries.iter().filter_map(|delivery| delivery.saga.as_ref()).map(|of| (of.new_undo, of.step_unknown)).collect()
}

#[test]
fn an_order_that_was_paid_before_the_undo_was_added_is_refunded() -> Done {
    let mut world = paid(vec![without_undo(pay()), reserve(), signal("approve")])?;
    do_one(&mut world, RESERVE)?;
    assert_eq!(moves(&mut world, vec![pay(), reserve(), signal("approve")])?.started_undos, [""; 0]);
    cancel(&mut world)?;
    assert_eq!(flags(&work_off(&mut world, RELEASE)?), [(false, false)]);
    let voided = work_off(&mut world, VOID)?;
    assert_eq!((flags(&voided), outputs(&voided[0])), (vec![(true, false)], vec!["pay: of payment.hold".into()]));
    shows(&world, Compensated, "CANCELLED", &[("pay", Undone)]);
    end(&world)
}

#[test]
fn a_gained_undo_is_sent_even_after_those_of_earlier_steps() -> Done {
    let steps = |pay| vec![step("book", "book", "unbook"), reserve(), pay, signal("approve")];
    let mut world = started(steps(without_undo(pay())), ORDER)?;
    ["book", RESERVE, PAY].into_iter().try_for_each(|name| do_one(&mut world, name))?;
    cancel(&mut world)?;
    do_one(&mut world, RELEASE)?;
    assert_eq!(moves(&mut world, renumbered(steps(pay())))?.started_undos, ["pay"]);
    do_one(&mut world, "unbook")?;
    shows(&world, Compensating, "", &[("book", Undone), ("reserve", Undone), ("pay", Undoing)]);
    do_one(&mut world, VOID)?;
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

#[test]
fn gained_undos_are_sent_in_reverse() -> Done {
    let steps = |pay, reserve| vec![step("book", "book", "unbook"), pay, reserve, signal("approve")];
    let mut world = started(steps(without_undo(pay()), without_undo(reserve())), ORDER)?;
    ["book", PAY, RESERVE].into_iter().try_for_each(|name| do_one(&mut world, name))?;
    cancel(&mut world)?;
    assert_eq!(moves(&mut world, steps(pay(), reserve()))?.started_undos, ["reserve"]);
    is_empty(&world, VOID);
    [RELEASE, VOID, "unbook"].into_iter().try_for_each(|name| do_one(&mut world, name))?;
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

#[test]
fn a_step_that_was_completed_early_is_undone_once_it_has_an_undo() -> Done {
    let steps = |pay| vec![reserve(), signal("approve"), pay];
    let mut world = started(steps(without_undo(pay())), ORDER)?;
    do_one(&mut world, RESERVE)?;
    complete(&mut world, "pay", done("by phone"))?;
    cancel(&mut world)?;
    assert_eq!(moves(&mut world, steps(pay()))?.started_undos, ["pay"]);
    assert_eq!(outputs(&work_off(&mut world, VOID)?[0]), ["reserve: of stock.reserve", "pay: by phone"]);
    do_one(&mut world, RELEASE)?;
    end(&world)
}

#[test]
fn an_unknown_optional_step_that_gains_an_undo_is_undone_while_the_saga_runs() -> Done {
    let mut world = started(vec![without_undo(courier()), plain("pack")], ORDER)?;
    answer(&mut world, "courier.own", &unavailable())?;
    answer(&mut world, "courier.own", &rejected())?;
    assert_eq!(moves(&mut world, vec![courier(), plain("pack")])?.started_undos, ["courier"]);
    do_one(&mut world, "pack")?;
    shows(&world, Running, "", &[("courier", Undoing)]);
    assert_eq!(flags(&work_off(&mut world, "courier.cancel")?), [(true, true)]);
    shows(&world, Completed, "", &[("courier", Undone)]);
    end(&world)
}

#[test]
fn a_step_that_certainly_had_no_effect_gets_no_undo() -> Done {
    let steps = |pay| vec![reserve(), pay];
    let mut world = started(steps(without_undo(pay())), ORDER)?;
    do_one(&mut world, RESERVE)?;
    answer(&mut world, PAY, &rejected())?;
    assert_eq!(moves(&mut world, steps(pay()))?.started_undos, [""; 0]);
    do_one(&mut world, RELEASE)?;
    shows(&world, Compensated, "CANCELLED", &[("pay", Failed)]);
    end(&world)
}

#[test]
fn an_undo_is_new_only_if_its_step_may_have_run_before_the_move() -> Done {
    let elsewhere = SagaStep { undo: "refunds".into(), ..pay() };
    let steps = |pay, reserve| vec![pay, signal("approve"), reserve, signal("ship")];
    let mut world = paid(steps(pay(), without_undo(reserve())))?;
    moves(&mut world, steps(elsewhere.clone(), reserve()))?;
    moves(&mut world, renumbered(steps(elsewhere, reserve())))?;
    complete(&mut world, "approve", done(""))?;
    assert_eq!(flags(&work_off(&mut world, RESERVE)?), [(false, false)]);
    cancel(&mut world)?;
    assert_eq!(flags(&work_off(&mut world, RELEASE)?), [(false, false)]);
    assert_eq!(flags(&work_off(&mut world, "refunds")?), [(true, false)]);
    end(&world)
}

#[test]
fn a_step_keeps_an_undo_that_it_needs_or_has_had() -> Done {
    let steps = |pay| vec![reserve(), pay, signal("approve")];
    let mut world = started(steps(pay()), ORDER)?;
    do_one(&mut world, RESERVE)?;
    let token = receive(&mut world, PAY)?;
    stays(&mut world, steps(without_undo(pay())), UndoRemoved, "pay")?;
    settle(&mut world, &token, acked(""))?;
    stays(&mut world, steps(without_undo(pay())), UndoRemoved, "pay")?;
    cancel(&mut world)?;
    stays(&mut world, steps(without_undo(pay())), UndoRemoved, "pay")?;
    do_one(&mut world, VOID)?;
    stays(&mut world, steps(without_undo(pay())), UndoRemoved, "pay")
}

#[test]
fn a_step_that_cannot_need_its_undo_may_lose_it() -> Done {
    let steps = vec![when("input.total > 100", pay()), courier(), signal("approve"), reserve()];
    let mut world = started(steps.clone(), ORDER)?;
    answer(&mut world, "courier.own", &rejected())?;
    moves(&mut world, steps.into_iter().map(without_undo).collect())?;
    cancel(&mut world)?;
    shows(&world, Compensated, "CANCELLED", &[("pay", Skipped), ("courier", Failed), ("reserve", Pending)]);
    end(&world)
}

#[test]
fn an_undo_that_has_begun_gets_no_step_behind_it_that_needs_its_own() -> Done {
    let approve = behind(&["pay", "reserve"], signal("approve"));
    let mut world = paid(vec![pay(), behind(&[], reserve()), approve.clone()])?;
    do_one(&mut world, RESERVE)?;
    cancel(&mut world)?;
    let result = migrate(&mut world, definition(vec![pay(), reserve(), approve.clone()]))?;
    assert_eq!(result.cause, Some(OrderChanged.into()), "{result:?}");
    do_one(&mut world, RELEASE)?;
    moves(&mut world, vec![pay(), reserve(), approve])?;
    do_one(&mut world, VOID)?;
    end(&world)
}
