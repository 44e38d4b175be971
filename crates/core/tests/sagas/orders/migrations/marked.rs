//! Sagas that a restored cluster may have run further. The model does not know their checks.

use ticketrail_core::query::HaltCause;

use super::super::marked::{force, is_halted, ship};
use super::super::proof::inbox;
use super::*;

fn restored(steps: Vec<SagaStep>) -> Result<World, String> {
    let mut world = World { is_modelled: false, ..paid(steps)? };
    world.restore(0)?;
    Ok(world)
}

#[test]
fn a_halted_saga_stays_marked_and_halted_and_goes_on_in_its_new_queue() -> Done {
    let mut world = restored(vec![pay(), ship()])?;
    inbox(&mut world, VOID, &acked(""))?;
    cancel(&mut world)?;
    let version = world.store(definition(vec![behind(&["pay"], in_queue("freight", ship())), behind(&[], pay())]))?;
    let result = results(&mut world, &request(version, &["o-1"]))?.remove(0);
    assert_eq!((result.outcome(), result.halted), (MigrationOutcome::Migrated, true), "{result:?}");
    is_halted(&world, "ship", HaltCause::Cancelled)?;
    retry(&mut world, "ship")?;
    // The earlier cluster may have shipped it from the old queue.
    is_halted(&world, "ship", HaltCause::Migrated)?;
    retry(&mut world, "ship")?;
    assert!(info(&world)?.marked);
    answer(&mut world, "freight", &acked(""))?;
    shows(&world, Completed, "SHIPPED", &[]);
    Ok(())
}

#[test]
fn a_halted_saga_gains_an_undo_and_is_cancelled_by_force() -> Done {
    let mut world = restored(vec![without_undo(pay()), ship()])?;
    cancel(&mut world)?;
    assert!(moves(&mut world, vec![pay(), ship()])?.halted);
    force(&mut world)?;
    assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay"]);
    shows(&world, Compensated, "CANCELLED", &[("pay", Undone)]);
    Ok(())
}

#[test]
fn the_steps_still_to_come_are_protected_like_begun_ones() -> Done {
    let mut world = restored(vec![pay(), signal("approve"), reserve(), ship()])?;
    for (wrong, step) in [
        (vec![pay(), signal("approve"), ship()], "reserve"),
        (vec![pay(), signal("approve"), without_undo(reserve()), ship()], "reserve"),
        (vec![pay(), signal("approve"), reserve(), SagaStep { pivot: true, ..signal("ship") }], "ship"),
    ] {
        stays(&mut world, wrong, MigrationCause::Restored, step)?;
    }
    Ok(())
}

#[test]
fn so_are_those_of_a_saga_that_was_past_its_pivot_at_the_restore() -> Done {
    let mut world = restored(vec![pay(), pivot(), plain("pack"), plain("mail")])?;
    assert!(!info(&world)?.marked);
    stays(&mut world, vec![pay(), pivot(), plain("pack"), plain("letter")], MigrationCause::Restored, "mail")
}

#[test]
fn a_marked_saga_that_gains_a_step_or_a_condition_halts() -> Done {
    for next in [vec![plain("pack"), plain("weigh")], vec![when("input.total > 100", plain("pack"))]] {
        let mut world = restored(vec![pay(), signal("approve"), plain("pack"), ship()])?;
        inbox(&mut world, VOID, &acked(""))?;
        assert!(moves(&mut world, [vec![pay(), signal("approve")], next, vec![ship()]].concat())?.halted);
        is_halted(&world, "approve", HaltCause::Migrated)?;
        retry(&mut world, "approve")?;
        shows(&world, Running, "", &[("approve", Live)]);
    }
    Ok(())
}

#[test]
fn a_step_that_is_stuck_only_because_of_a_halt_has_not_begun() -> Done {
    let mut world = restored(vec![pay(), signal("approve"), ship()])?;
    inbox(&mut world, VOID, &acked(""))?;
    cancel(&mut world)?;
    assert!(moves(&mut world, vec![pay(), plain("fraud"), signal("approve"), ship()])?.halted);
    is_halted(&world, "fraud", HaltCause::Cancelled)?;
    shows(&world, Running, "NEEDS_REVIEW", &[("approve", Pending)]);
    assert_eq!(world.messages("orders.review")?.len(), 1);
    Ok(())
}

#[test]
fn an_open_check_is_sent_again_and_still_holds_the_saga() -> Done {
    let mut world = restored(vec![pay(), ship()])?;
    assert!(!moves(&mut world, vec![behind(&["pay"], ship()), behind(&[], pay())])?.halted);
    is_empty(&world, "ship");
    assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay?"]);
    answer(&mut world, "ship", &acked(""))?;
    shows(&world, Completed, "SHIPPED", &[]);
    Ok(())
}

#[test]
fn a_step_keeps_its_message_while_a_check_is_only_sent_again() -> Done {
    let steps = |last| vec![pay(), behind(&[], plain("mail")), behind(&["pay", "mail"], last)];
    for is_leased in [false, true] {
        let mut world = World { is_modelled: false, ..started(steps(ship()), ORDER)? };
        world.restore(0)?;
        let leased = if is_leased { take(&mut world, "mail", 1)? } else { Vec::new() };
        inbox(&mut world, PAY, &acked(""))?;
        moves(&mut world, steps(SagaStep { status: "SENT".into(), ..ship() }))?;
        shows(&world, Running, "", &[("mail", Live)]);
        if is_leased {
            settle_all(&mut world, &leased, &acked(""))?
        } else {
            answer(&mut world, "mail", &acked(""))?
        }
        is_empty(&world, "ship");
        assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay?"]);
        answer(&mut world, "ship", &acked(""))?;
        shows(&world, Completed, "SENT", &[]);
    }
    Ok(())
}

#[test]
fn a_new_check_holds_a_waiting_step_and_leaves_a_leased_one_to_its_worker() -> Done {
    for is_leased in [false, true] {
        let mut world = restored(vec![without_undo(pay()), plain("label"), ship()])?;
        let leased = if is_leased { take(&mut world, "label", 1)? } else { Vec::new() };
        let version = world.store(definition(vec![pay(), plain("label"), ship()]))?;
        let moved = results(&mut world, &MigrateSaga { allow_repeats: true, ..request(version, &["o-1"]) })?;
        assert_eq!(moved[0].outcome(), MigrationOutcome::Migrated);
        if is_leased {
            settle_all(&mut world, &leased, &acked(""))?;
        }
        is_empty(&world, "label");
        is_empty(&world, "ship");
        assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay?"]);
        assert_eq!(take(&mut world, "label", 1)?.len(), usize::from(!is_leased));
    }
    Ok(())
}

#[test]
fn an_undo_that_moves_halts_the_saga_even_if_the_new_queue_acks_its_check() -> Done {
    for is_answered in [false, true] {
        let mut world = restored(vec![pay(), ship()])?;
        if is_answered {
            inbox(&mut world, VOID, &acked(""))?;
        }
        assert!(moves(&mut world, vec![undone_in("refunds", pay()), ship()])?.halted);
        is_empty(&world, VOID);
        is_empty(&world, "ship");
        assert_eq!(inbox(&mut world, "refunds", &acked(""))?, ["pay?"]);
        is_halted(&world, "ship", HaltCause::Migrated)?;
        retry(&mut world, "ship")?;
        answer(&mut world, "ship", &acked(""))?;
        shows(&world, Completed, "SHIPPED", &[]);
    }
    Ok(())
}

#[test]
fn a_halt_for_a_migration_names_its_steps_and_vouches_for_no_other_doubt() -> Done {
    let mut world = restored(vec![pay(), plain("pack"), ship()])?;
    inbox(&mut world, VOID, &Verdict::Reject(failure("NO_RECORD")))?;
    moves(&mut world, vec![pay(), plain("pack"), in_queue("freight", ship())])?;
    is_halted(&world, "pack", HaltCause::Unproven)?;
    retry(&mut world, "pack")?;
    is_halted(&world, "pack", HaltCause::Migrated)?;
    moves(&mut world, vec![pay(), in_queue("parcels", plain("pack")), in_queue("freight", ship())])?;
    let text = info(&world)?.events.pop().map(|event| event.text).unwrap_or_default();
    assert!(text.starts_with("a new version has changed steps ship, pack,"), "{text}");
    is_empty(&world, "parcels");
    retry(&mut world, "pack")?;
    inbox(&mut world, "parcels", &acked(""))?;
    // The lost cluster has shipped it.
    complete(&mut world, "ship", done(""))?;
    is_empty(&world, "freight");
    shows(&world, Completed, "SHIPPED", &[]);
    Ok(())
}

#[test]
fn a_step_that_the_lost_cluster_may_have_passed_by_proves_nothing() -> Done {
    let behind_fraud = || when("steps.fraud.done", plain("review"));
    for (fraud, fails) in [
        (when("input.total > 1000", plain("fraud")), "fraud"),
        (signal("fraud"), "fraud"),
        (when("input.total > 1000", plain("fraud")), "review"),
    ] {
        let mut world = restored(vec![pay(), plain("pack"), fraud, behind_fraud(), ship()])?;
        inbox(&mut world, VOID, &acked(""))?;
        moves(&mut world, vec![pay(), plain("pack"), plain("fraud"), behind_fraud(), ship()])?;
        retry(&mut world, "pack")?;
        for step in ["pack", "fraud"].into_iter().take_while(|step| *step != fails) {
            inbox(&mut world, step, &acked(""))?;
        }
        inbox(&mut world, fails, &Verdict::NoEffect(failure("NO")))?;
        is_halted(&world, fails, HaltCause::Failure)?;
        is_empty(&world, VOID);
    }
    Ok(())
}

#[test]
fn a_retry_gives_a_halted_saga_the_longer_deadline_of_its_new_version() -> Done {
    let mut world = restored(vec![pay(), signal("approve"), ship()])?;
    inbox(&mut world, VOID, &acked(""))?;
    cancel(&mut world)?;
    let wait_ms = 2 * definition(Vec::new()).deadline_ms;
    let steps = vec![pay(), SagaStep { wait_ms, ..step("cool-off", "", "") }, signal("approve"), ship()];
    let version = world.store(SagaDefinition { deadline_ms: 2 * wait_ms, ..definition(steps) })?;
    assert!(results(&mut world, &MigrateSaga { allow_branch_changes: true, ..request(version, &["o-1"]) })?[0].halted);
    retry(&mut world, "cool-off")?;
    is_halted(&world, "cool-off", HaltCause::Migrated)?;
    retry(&mut world, "cool-off")?;
    world.pass(wait_ms + 1_000)?;
    complete(&mut world, "approve", done(""))?;
    answer(&mut world, "ship", &acked(""))?;
    shows(&world, Completed, "SHIPPED", &[]);
    Ok(())
}

#[test]
fn a_branch_that_was_decided_since_the_restore_halts_the_saga_too() -> Done {
    let order = |invoice, card| {
        let (invoice, card) = (when(invoice, plain("invoice")), when(card, plain("card")));
        vec![without_undo(pay()), signal("approve"), invoice, card, ship()]
    };
    let mut world = restored(order("false", "true"))?;
    complete(&mut world, "approve", done(""))?;
    assert!(moves(&mut world, order("true", "false"))?.halted);
    is_halted(&world, "card", HaltCause::Migrated)?;
    is_empty(&world, "card");
    Ok(())
}

#[test]
fn so_does_a_version_that_was_rolled_back() -> Done {
    let order = |queue| vec![without_undo(pay()), in_queue(queue, plain("pack")), ship()];
    let mut world = restored(order("pack"))?;
    world.store(definition(order("parcels")))?;
    assert!(moves(&mut world, order("pack"))?.halted);
    is_halted(&world, "pack", HaltCause::Migrated)
}

#[test]
fn a_saga_that_has_passed_its_pivot_without_the_check_of_a_gained_undo_is_refused() -> Done {
    let order = |pay| vec![pay, plain("weigh"), pivot(), plain("pack")];
    let mut world = restored(order(without_undo(pay())))?;
    inbox(&mut world, "weigh", &acked(""))?;
    stays(&mut world, order(pay()), MigrationCause::Restored, "pay")
}

#[test]
fn a_saga_that_was_undone_in_another_version_halts_and_also_undoes_the_other_branch() -> Done {
    let order = |by_card| vec![reserve(), signal("approve"), when(by_card, pay()), ship()];
    let mut world = started(order("true"), ORDER)?;
    do_one(&mut world, RESERVE)?;
    world.is_modelled = false;
    world.restore(0)?;
    moves(&mut world, order("false"))?;
    inbox(&mut world, RELEASE, &Verdict::Reject(failure("STEP_UNDONE")))?;
    is_halted(&world, "approve", HaltCause::Undone)?;
    force(&mut world)?;
    assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay"]);
    Ok(())
}

#[test]
fn a_pause_alone_takes_no_saga_past_its_pivot_before_a_lost_undo_is_added_again() -> Done {
    let pause = || SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") };
    let mut world = restored(vec![without_undo(pay()), pause(), pivot(), plain("pack")])?;
    world.pass(6_000)?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Unproven));
    moves(&mut world, vec![pay(), pause(), pivot(), plain("pack")])?;
    inbox(&mut world, VOID, &Verdict::Reject(failure("STEP_UNDONE")))?;
    assert_eq!(info(&world)?.phase, Compensating);
    is_empty(&world, "pack");

    // Once a worker has answered, the operator has had the time to repeat what was lost.
    let mut world = restored(vec![without_undo(pay()), plain("weigh"), pause(), pivot(), plain("pack")])?;
    inbox(&mut world, "weigh", &acked(""))?;
    world.pass(6_000)?;
    assert_eq!(inbox(&mut world, "pack", &acked(""))?, ["pack"]);
    Ok(())
}

#[test]
fn nor_does_a_signal_or_a_pause_that_is_the_pivot_and_no_saga_completes_without_a_worker() -> Done {
    let pause = || SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") };
    for (next, is_signalled) in [
        (vec![SagaStep { pivot: true, ..pause() }, plain("pack")], false),
        (vec![pause(), signal("approve"), pivot(), plain("pack")], true),
        (vec![pause(), SagaStep { pivot: true, ..signal("approve") }, plain("pack")], true),
        (vec![pause()], false),
    ] {
        let mut world = restored([vec![without_undo(pay())], next].concat())?;
        if is_signalled {
            complete(&mut world, "approve", done(""))?;
        }
        world.pass(6_000)?;
        let halted = info(&world)?;
        assert_eq!((halted.phase, halted.halted_by), (Running, Some(HaltCause::Unproven)));
        is_empty(&world, "pack");
        let stuck = halted.steps.iter().find(|step| step.state == Stuck).ok_or("expected a stuck step")?;
        retry(&mut world, &stuck.name)?;
        world.pass(6_000)?;
        inbox(&mut world, "pack", &acked(""))?;
        assert_eq!(info(&world)?.phase, Completed);
    }
    Ok(())
}

#[test]
fn that_holds_before_a_worker_has_done_any_step() -> Done {
    let pause = || SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") };
    for first in [vec![], vec![signal("approve")]] {
        let steps = [first.clone(), vec![pause(), pivot(), plain("pack")]].concat();
        let mut world = World { is_modelled: false, ..started(steps, ORDER)? };
        if !first.is_empty() {
            complete(&mut world, "approve", done(""))?;
        }
        world.restore(0)?;
        world.pass(6_000)?;
        is_halted(&world, &pivot().name, HaltCause::Unproven)?;
        cancel(&mut world)?;
        force(&mut world)?;
        is_empty(&world, "pack");
        assert_eq!(info(&world)?.phase, Compensated);
    }
    Ok(())
}

#[test]
fn a_signal_may_overtake_a_lost_cancel_so_it_takes_no_saga_past_its_pivot() -> Done {
    let steps = vec![signal("approve"), pivot(), plain("pack")];
    let mut world = World { is_modelled: false, ..started(steps, ORDER)? };
    world.restore(0)?;
    complete(&mut world, "approve", done(""))?;
    is_halted(&world, &pivot().name, HaltCause::Unproven)?;
    retry(&mut world, &pivot().name)?;
    assert_eq!(inbox(&mut world, "pack", &acked(""))?, ["pack"]);
    Ok(())
}

#[test]
fn an_optional_signal_outlasts_its_window_until_it_can_have_been_resent() -> Done {
    let veto = || SagaStep { optional: true, window_ms: 5_000, ..signal("veto") };
    let ship = || SagaStep { when: "steps.veto.failed".into(), pivot: true, ..plain("ship") };
    for (pay, is_resent) in [(pay(), true), (pay(), false), (without_undo(pay()), true), (without_undo(pay()), false)] {
        let has_check = !pay.undo.is_empty();
        let mut world = restored(vec![pay, veto(), ship()])?;
        world.pass(6_000)?;
        assert_eq!(info(&world)?.halted_by, Some(HaltCause::Unproven));
        if is_resent {
            complete(&mut world, "veto", done(""))?;
        }
        retry(&mut world, if is_resent { "ship" } else { "veto" })?;
        if has_check {
            inbox(&mut world, VOID, &acked(""))?;
        }
        world.pass(6_000)?;
        if is_resent {
            is_empty(&world, "ship");
        } else {
            assert_eq!(inbox(&mut world, "ship", &acked(""))?, ["ship"]);
        }
        assert_eq!(info(&world)?.phase, Completed);
    }
    Ok(())
}

#[test]
fn the_retry_of_such_a_halt_vouches_for_no_step() -> Done {
    let veto = SagaStep { optional: true, window_ms: 5_000, ..signal("veto") };
    let mut world = restored(vec![without_undo(pay()), veto, step("reserve", "reserve", "release"), plain("pack")])?;
    world.pass(6_000)?;
    retry(&mut world, "veto")?;
    world.pass(6_000)?;
    inbox(&mut world, "reserve", &acked(""))?;
    // Its check, which a saga with an unproven step does not get.
    assert_eq!(world.messages("release")?.len(), 1);
    inbox(&mut world, "release", &rejected())?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Unproven));
    Ok(())
}

#[test]
fn a_chosen_signal_stays_chosen_in_a_second_migration_while_a_halt_or_a_check_has_closed_it() -> Done {
    for is_halted in [true, false] {
        let order = |limit: u32| {
            let transfer = SagaStep { pivot: !is_halted, ..signal("transfer") };
            let card = when(&format!("input.total <= {limit}"), plain("card"));
            let last = SagaStep { pivot: is_halted, ..ship() };
            vec![pay(), card, when(&format!("input.total > {limit}"), transfer), last]
        };
        let mut world = World { is_modelled: false, ..paid(order(10))? };
        moves(&mut world, order(100))?;
        world.restore(0)?;
        if is_halted {
            cancel(&mut world)?;
        }
        let searchable = SagaDefinition { search: vec!["input.total".into()], ..definition(order(100)) };
        assert_eq!(migrate(&mut world, searchable)?.outcome(), MigrationOutcome::Migrated);
        if is_halted {
            retry(&mut world, "transfer")?;
        }
        inbox(&mut world, VOID, &acked(""))?;
        let states = Vec::from_iter(info(&world)?.steps.iter().map(|step| step.state));
        assert_eq!(states[1..], [Skipped, Live, Pending], "halted: {is_halted}");
    }
    Ok(())
}

#[test]
fn a_mended_condition_that_has_halted_the_saga_is_evaluated_at_the_retry() -> Done {
    let outer = |condition: &str| vec![plain("quote"), when(condition, plain("fee")), ship()];
    let inner = |condition: &str| {
        [vec![plain("quote")], each("lines", "input.lines", vec![when(condition, plain("fee"))]), vec![ship()]].concat()
    };
    type Order = fn(&str) -> Vec<SagaStep>;
    let orders: [(Order, &str); 2] = [(outer, "fee"), (inner, "fee[0]")];
    for (order, stuck) in orders {
        for (limit, is_charged) in [(1, true), (30, false)] {
            let steps = order("steps.quote.output.wieght > 30");
            let mut world = World { is_modelled: false, ..started(steps, r#"{"lines": [1]}"#)? };
            world.restore(0)?;
            inbox(&mut world, "quote", &acked(r#"{"weight": 2}"#))?;
            assert_eq!(info(&world)?.halted_by, Some(HaltCause::Failure));
            stays(&mut world, order("steps.quote.output.weihgt > 30"), MigrationCause::Unreadable, "fee")?;
            // The step is still undecided in a second migration.
            moves(&mut world, order("steps.quote.output.weight > 0"))?;
            moves(&mut world, renumbered(order(&format!("steps.quote.output.weight > {limit}"))))?;
            retry(&mut world, stuck)?;
            assert_eq!(info(&world)?.halted_by, Some(HaltCause::Migrated));
            retry(&mut world, stuck)?;
            assert_eq!(work_off(&mut world, "fee")?.len(), usize::from(is_charged), "{stuck} above {limit}");
            assert_eq!(world.messages("ship")?.len(), 1);
        }
    }
    Ok(())
}

#[test]
fn a_step_that_is_under_way_gets_no_key_that_would_fail_when_it_starts_again() -> Done {
    let keyed = |key: &str, step| SagaStep { key: key.into(), ..step };
    let outer = |key| vec![plain("quote"), keyed(key, ship())];
    let inner = |key| [vec![plain("quote")], each("lines", "input.lines", vec![keyed(key, plain("ship"))])].concat();
    for order in [&outer as &dyn Fn(&'static str) -> Vec<SagaStep>, &inner] {
        let mut world = World { is_modelled: false, ..started(order(""), ORDER)? };
        answer(&mut world, "quote", &acked(r#"{"zone": "north"}"#))?;
        stays(&mut world, order("steps.quote.output.region"), MigrationCause::Unreadable, "ship")?;
        moves(&mut world, order("steps.quote.output.zone"))?;
    }
    Ok(())
}

fn ending_with(bonus: SagaStep) -> Vec<SagaStep> {
    vec![without_undo(pay()), signal("approve"), behind(&["pay"], optional(bonus))]
}

/// Restores such a saga, and ends its signal. It halts at the bonus, although that has ended.
fn halt_at_the_end(world: &mut World) -> Done {
    world.restore(0)?;
    complete(world, "approve", done(""))?;
    is_halted(world, "bonus", HaltCause::Unproven)
}

#[test]
fn a_last_step_that_has_failed_stays_failed_when_its_halted_saga_moves() -> Done {
    let mut world = World { is_modelled: false, ..paid(ending_with(plain("bonus")))? };
    answer(&mut world, "bonus", &Verdict::NoEffect(failure("NO")))?;
    for field in ["points", "miles"] {
        moves(&mut world, ending_with(when(&format!("steps.pay.output.{field} > 0"), plain("bonus"))))?;
        if field == "points" {
            halt_at_the_end(&mut world)?;
        }
    }
    retry(&mut world, "bonus")?;
    retry(&mut world, "bonus")?;
    shows(&world, Completed, "", &[("bonus", Failed)]);
    Ok(())
}

#[test]
fn a_saga_that_is_halted_at_its_end_waits_for_the_undo_that_its_last_step_gains() -> Done {
    let mut world = World { is_modelled: false, ..paid(ending_with(plain("bonus")))? };
    answer(&mut world, "bonus", &unavailable())?;
    answer(&mut world, "bonus", &rejected())?;
    halt_at_the_end(&mut world)?;
    assert_eq!(moves(&mut world, ending_with(undone_in("takeback", plain("bonus"))))?.started_undos, ["bonus"]);
    answer(&mut world, "takeback", &rejected())?;
    retry(&mut world, "bonus")?;
    assert_eq!(work_off(&mut world, "takeback")?.len(), 1);
    is_halted(&world, "bonus", HaltCause::Unproven)?;
    retry(&mut world, "bonus")?;
    shows(&world, Completed, "", &[("bonus", Undone)]);
    Ok(())
}
