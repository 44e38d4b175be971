//! What a migration foresees of the target's conditions, pauses and windows.

use super::*;

fn quoted(rest: Vec<SagaStep>) -> Vec<SagaStep> {
    [vec![plain("quote"), signal("approve")], rest].concat()
}

#[test]
fn a_retry_evaluates_a_condition_that_was_stuck_on_a_step_in_doubt() -> Done {
    let order = |car, condition| vec![car, pivot(), when(condition, plain("charge"))];
    let mut world = started(order(without_undo(courier()), "not steps.courier.failed"), ORDER)?;
    answer(&mut world, "courier.own", &unavailable())?;
    answer(&mut world, "courier.own", &rejected())?;
    shows(&world, Running, "CONFIRMED", &[("charge", Stuck)]);
    moves(&mut world, order(courier(), "steps.courier.done"))?;
    assert!(step_info(&world, "charge")?.asks_again);
    do_one(&mut world, "courier.cancel")?;
    retry(&mut world, "charge")?;
    shows(&world, Completed, "CONFIRMED", &[("charge", Skipped)]);
    Ok(())
}

#[test]
fn an_inner_step_that_is_certain_to_fail_on_an_output_is_refused() -> Done {
    let order = |inner| quoted(each("lines", "steps.quote.output.lines", vec![inner]));
    let mut world = started(order(reserve()), ORDER)?;
    answer(&mut world, "quote", &acked(r#"{"lines": [{"seller": "a"}, {"sku": "milk"}]}"#))?;
    for wrong in [when("steps.quote.output.rush", reserve()), SagaStep { key: "item.seller".into(), ..reserve() }] {
        stays(&mut world, order(wrong), MigrationCause::Unreadable, "reserve")?;
    }
    moves(&mut world, order(when("has(item.seller)", SagaStep { key: "item.seller".into(), ..reserve() }))).map(drop)
}

#[test]
fn so_is_a_step_that_reads_the_output_of_an_early_signal() -> Done {
    let mut world = started(quoted(vec![pay()]), ORDER)?;
    complete(&mut world, "approve", done(r#"{"by": "bob"}"#))?;
    stays(&mut world, quoted(vec![when("steps.approve.output.ok", pay())]), MigrationCause::Unreadable, "pay")
}

#[test]
fn a_window_that_a_live_step_gains_starts_at_the_migration() -> Done {
    let mut world = paid(vec![pay(), optional(signal("approve"))])?;
    moves(&mut world, renumbered(vec![pay(), SagaStep { window_ms: 60_000, ..optional(signal("approve")) }]))?;
    assert_eq!(step_info(&world, "approve")?.window_remaining_ms, Some(60_000));
    Ok(())
}

#[test]
fn a_pause_that_would_outlast_the_deadline_is_refused() -> Done {
    let mut world = paid(vec![pay(), signal("approve")])?;
    let order = |wait_ms| vec![pay(), signal("approve"), SagaStep { wait_ms, ..step("cool-off", "", "") }];
    let result = migrate(&mut world, SagaDefinition { deadline_ms: 86_400_000, ..definition(order(3_600_000)) })?;
    assert_eq!(result.cause, Some(MigrationCause::PastDeadline.into()), "{result:?}");
    moves(&mut world, order(60_000)).map(drop)
}

#[test]
fn a_step_for_every_saga_is_another_branch_only_of_one_that_is_switched_off() -> Done {
    let mut world = paid(vec![when("input.total > 10", pay()), signal("approve")])?;
    let order = |condition| vec![when(condition, pay()), signal("approve"), plain("invoice")];
    stays(&mut world, order("false"), MigrationCause::BranchChanged, "pay")?;
    moves(&mut world, order("input.total > 100")).map(drop)
}
