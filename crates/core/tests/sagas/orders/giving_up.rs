//! Each way to report a failure, at each way for a step to be stuck.

use ticketrail_core::command::CompleteStep;
use ticketrail_core::query::SagaStepState::{GivenUp, Stuck};

use super::*;
use crate::sagas::histories::{cancel, completed, do_one, is_refused, retry};
use crate::sagas::world::{ORDERS_FORMAT, STRICT_GIVE_UP_FORMAT};

/// A failure as an SDK or a webhook reports it.
fn report(step: &str, undo: bool) -> CompleteStep {
    let result = Some(StepResult::Failed(failure("DECLINED")));
    CompleteStep { step: step.into(), result, undo, ..CompleteStep::default() }
}

/// A failure as `rail saga complete --fail` sends it.
fn from_rail(step: &str, undo: bool, reason: &str) -> CompleteStep {
    let result = Some(StepResult::Failed(Failure { code: "DECLINED".into(), text: reason.into() }));
    CompleteStep { result, reason: reason.into(), ..report(step, undo) }
}

fn explicit(step: &str, undo: bool) -> CompleteStep {
    CompleteStep { give_up: true, ..report(step, undo) }
}

fn call(world: &mut World, call: CompleteStep) -> Result<SagaOutcome, String> {
    change(world, SagaVerb::Complete(call))
}

/// The last format in which a failure from `rail` gives up a stuck step.
const IMPLICIT: UseFormat = UseFormat { format: STRICT_GIVE_UP_FORMAT - 1 };

fn started_in(format: UseFormat, steps: Vec<SagaStep>, input: &str) -> Result<World, String> {
    let mut world = World::in_format(format)?;
    define(&mut world, definition(steps))?;
    start(&mut world, input)?;
    Ok(world)
}

fn after_pivot(format: UseFormat, steps: Vec<SagaStep>) -> Result<World, String> {
    started_in(format, [vec![pivot()], steps, vec![step("ship", "ship", "")]].concat(), r#"{"lines": [1]}"#)
}

/// A saga with a stuck step or undo, and whether a reported failure has made it so.
struct Case {
    world: World,
    step: &'static str,
    undo: bool,
    is_reported: bool,
}

fn cases(format: UseFormat) -> Result<Vec<Case>, String> {
    let after_pivot = |steps| after_pivot(format, steps);
    let mut cases = Vec::new();
    let mut add = |world, step, undo, is_reported| cases.push(Case { world, step, undo, is_reported });
    let lines = || each("lines", "input.lines", vec![step("pack", "pack", "")]);
    for (steps, name) in
        [(vec![signal("paid")], "paid"), (vec![step("bill", "bill", "")], "bill"), (lines(), "pack[0]")]
    {
        let mut world = after_pivot(steps)?;
        call(&mut world, report(name, false))?;
        add(world, name, false, true);
    }
    let mut world = after_pivot(vec![step("bill", "bill", ""), signal("paid")])?;
    call(&mut world, report("paid", false))?;
    do_one(&mut world, "bill")?;
    add(world, "paid", false, true);

    let mut world = after_pivot(vec![SagaStep { window_ms: 5_000, ..signal("paid") }])?;
    world.pass(6_000)?;
    add(world, "paid", false, false);

    let mut world = after_pivot(vec![step("bill", "bill", "")])?;
    answer(&mut world, "bill", &Verdict::Reject(failure("NO")))?;
    add(world, "bill", false, false);

    let unreadable = when("steps.bill.output.due", SagaStep { optional: true, ..signal("paid") });
    let no_list = each("lines", "steps.bill.output", vec![step("pack", "pack", "")]);
    for (steps, name) in [(vec![unreadable], "paid"), (no_list, "lines")] {
        let mut world = after_pivot([vec![step("bill", "bill", "")], steps].concat())?;
        do_one(&mut world, "bill")?;
        add(world, name, false, false);
    }
    for is_reported in [true, false] {
        let mut world = started_in(format, vec![pay(), signal("approve")], "{}")?;
        do_one(&mut world, "payment.hold")?;
        cancel(&mut world)?;
        match is_reported {
            true => drop(call(&mut world, report("pay", true))?),
            false => answer(&mut world, "payment.void", &Verdict::Reject(failure("NO")))?,
        }
        add(world, "pay", true, is_reported);
    }
    Ok(cases)
}

#[test]
fn a_repeated_or_late_failure_changes_nothing() -> Done {
    for Case { mut world, step, undo, is_reported } in cases(UseFormat::newest())? {
        assert_eq!(step_info(&world, step)?.state, Stuck, "{step}");
        let before = info(&world)?;
        let with_reason = CompleteStep { reason: "webhook".into(), ..report(step, undo) };
        for failure in [report(step, undo), with_reason, from_rail(step, undo, "written off")] {
            let outcome = call(&mut world, failure)?;
            match is_reported {
                true => assert_eq!(outcome, completed(true), "{step}"),
                false => is_refused(&outcome, "SagaTooLate"),
            }
            assert_eq!(info(&world)?, before);
        }
    }
    Ok(())
}

#[test]
fn an_operator_gives_up_a_stuck_step_explicitly_or_before_format_13_with_a_failure() -> Done {
    type Form = fn(&str, bool) -> CompleteStep;
    let implicit: Form = |step, undo| from_rail(step, undo, "written off");
    for (format, form) in [(UseFormat::newest(), explicit as Form), (IMPLICIT, explicit), (IMPLICIT, implicit)] {
        for Case { mut world, step, undo, .. } in cases(format)? {
            assert_eq!(call(&mut world, form(step, undo))?, completed(false), "{step}");
            assert_eq!(step_info(&world, step)?.state, GivenUp, "{step}");
            assert_eq!(call(&mut world, explicit(step, undo))?, completed(true), "{step}");
            is_refused(&call(&mut world, explicit(step, !undo))?, "SagaStepNotWaiting");
        }
    }
    Ok(())
}

#[test]
fn a_script_that_repeats_its_failure_through_rail_gives_up_nothing() -> Done {
    for (format, is_early) in [IMPLICIT, UseFormat::newest()].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut world = after_pivot(format, vec![step("bill", "bill", ""), signal("paid")])?;
        if is_early {
            call(&mut world, from_rail("paid", false, "no funds"))?;
        }
        do_one(&mut world, "bill")?;
        assert_eq!(call(&mut world, from_rail("paid", false, "no funds"))?, completed(is_early));
        assert_eq!(call(&mut world, from_rail("paid", false, "no funds"))?, completed(true));
        let stuck = info(&world)?.events.pop().ok_or("no event")?;
        assert_eq!((stuck.code.as_str(), stuck.text.as_str()), ("DECLINED", "no funds"));
        is_empty(&world, "ship");
    }
    Ok(())
}

#[test]
fn only_a_stuck_step_is_given_up() -> Done {
    let mut world = after_pivot(UseFormat::newest(), vec![signal("paid")])?;
    let before = info(&world)?;
    for step in ["confirm", "paid", "ship"] {
        is_refused(&call(&mut world, explicit(step, false))?, "SagaStepNotWaiting");
    }
    assert_eq!(info(&world)?, before);
    call(&mut world, report("paid", false))?;
    retry(&mut world, "paid")?;
    is_refused(&call(&mut world, explicit("paid", false))?, "SagaStepNotWaiting");
    Ok(())
}

#[test]
fn the_older_format_gives_up_on_any_failure_until_the_upgrade() -> Done {
    for is_upgraded in [false, true] {
        let mut world = World::in_format(UseFormat { format: ORDERS_FORMAT })?;
        define(&mut world, definition(vec![pivot(), signal("paid"), step("ship", "ship", "")]))?;
        start(&mut world, "{}")?;
        call(&mut world, report("paid", false))?;
        if is_upgraded {
            world.play(Command::UseFormat(UseFormat::newest()))?.map_err(|refusal| format!("{refusal:?}"))?;
        }
        call(&mut world, report("paid", false))?;
        assert_eq!(step_info(&world, "paid")?.state, if is_upgraded { Stuck } else { GivenUp });
    }
    Ok(())
}
