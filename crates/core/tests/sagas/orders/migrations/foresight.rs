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
fn every_wait_counts_against_the_deadline_as_far_as_it_is_known() -> Done {
    let pause = |name, wait_ms| SagaStep { wait_ms, ..step(name, "", "") };
    let until = |path: &str| SagaStep { wait_until: path.into(), ..step("new", "", "") };
    let (deadline_ms, day_ms) = (definition(Vec::new()).deadline_ms, 86_400_000);
    let order = |first_ms, added| [vec![pause("first", first_ms), plain("quote")], added, vec![pivot()]].concat();
    let input = r#"{"slow": true, "past": "2025-01-01T00:00:00Z", "later": "2026-01-03T00:00:00Z"}"#;
    // Whether it is refused if the target has the same deadline, and if it has a longer one.
    for (added, expected) in [
        (pause("new", deadline_ms / 4), [false, false]),
        (pause("new", deadline_ms / 2), [true, true]),
        (when("input.slow", pause("new", deadline_ms / 2)), [true, true]),
        (when("not input.slow", pause("new", deadline_ms / 2)), [false, false]),
        (when("steps.quote.output.slow", pause("new", deadline_ms / 2)), [false, true]),
        (until("input.past"), [false, false]),
        (until("input.later"), [true, true]),
        (until("steps.quote.output.at"), [false, true]),
        (signal("new"), [false, true]),
        (SagaStep { window_ms: deadline_ms / 4, ..signal("new") }, [false, false]),
        (SagaStep { window_ms: deadline_ms / 4, ..plain("new") }, [false, false]),
        (SagaStep { window_ms: deadline_ms / 2, ..plain("new") }, [false, true]),
    ] {
        for (target_ms, is_refused) in [deadline_ms, 7 * day_ms].into_iter().zip(expected) {
            let mut world = started(order(deadline_ms / 2, Vec::new()), input)?;
            // The target shortens the running pause, which keeps its end.
            let target = SagaDefinition { deadline_ms: target_ms, ..definition(order(1_000, vec![added.clone()])) };
            let command = MigrateSaga { allow_branch_changes: true, ..request(world.store(target)?, &["o-1"]) };
            let result = results(&mut world, &command)?.remove(0);
            let cause = is_refused.then_some(MigrationCause::PastDeadline.into());
            assert_eq!(result.cause, cause, "{target_ms} ms, {added:?}");
        }
    }
    Ok(())
}

#[test]
fn a_wait_is_new_if_the_deadline_of_the_saga_has_not_covered_it() -> Done {
    let longer = |steps| SagaDefinition { deadline_ms: 7 * 86_400_000, ..definition(steps) };
    let is_refused = |world: &mut World, steps| {
        migrate(world, longer(steps)).map(|result| result.cause == Some(MigrationCause::PastDeadline.into()))
    };
    let mut world = started(vec![pay(), pivot(), signal("picked-up")], ORDER)?;
    assert!(is_refused(&mut world, vec![pay(), signal("picked-up"), pivot()])?, "it has moved before the pivot");
    let inspect = each("lines", "input.lines", vec![SagaStep { window_ms: 86_400_000, ..plain("inspect") }]);
    let mut with_lines = started(vec![pay(), pivot()], r#"{"lines": [1]}"#)?;
    assert!(is_refused(&mut with_lines, [vec![pay()], inspect, vec![pivot()]].concat())?, "an item may take long");

    assert!(!is_refused(&mut world, vec![pay(), pivot()])?);
    assert!(is_refused(&mut world, vec![pay(), signal("picked-up"), pivot()])?, "it keeps its first deadline");
    Ok(())
}
