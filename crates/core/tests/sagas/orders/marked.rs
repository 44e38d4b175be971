//! Sagas after a restore. The earlier cluster went on for a while, and nobody knows what it did with them.
//! These are the rules of format 11, to which `proof` adds.

use ticketrail_core::RESENT_HEADER;
use ticketrail_core::command::{CancelSaga, CompleteStep, SagaChange};
use ticketrail_core::query::HaltCause;
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Cancelled, Live, Pending, Stuck, Undoing, Undone, Unknown};

use super::*;
use crate::sagas::histories::{cancel, complete, completed, do_one, end, is_refused, receive, retry, settle, shows};
use crate::sagas::world::BEFORE_CHECKS;

pub(super) const HOUR: u64 = 3_600_000;
/// The deadline of the definition.
const DEADLINE: u64 = 15 * 60_000;

pub(super) fn ship() -> SagaStep {
    SagaStep { pivot: true, status: "SHIPPED".into(), ..step("ship", "ship", "") }
}

fn started(steps: Vec<SagaStep>, input: &str) -> Result<World, String> {
    let mut world = World::in_format(BEFORE_CHECKS)?;
    define(&mut world, definition(steps))?;
    start(&mut world, input)?;
    Ok(world)
}

/// An order that is paid, and whose next step waits.
fn paid(next: Vec<SagaStep>) -> Result<World, String> {
    let mut world = started([vec![pay()], next].concat(), ORDER)?;
    do_one(&mut world, "payment.hold")?;
    Ok(world)
}

fn restore(world: &mut World, later_ms: u64) -> Done {
    world.restore(later_ms)?;
    world.outage(later_ms)
}

pub(super) fn force(world: &mut World) -> Result<SagaOutcome, String> {
    change(world, SagaVerb::Cancel(CancelSaga { reason: "checked".into(), force: true }))
}

/// The saga is stuck at a step with the code `RESTORED`, and its payment stands.
#[track_caller]
pub(super) fn is_halted(world: &World, step: &str, cause: HaltCause) -> Done {
    shows(world, Running, "NEEDS_REVIEW", &[(step, Stuck)]);
    let info = info(world)?;
    let event = info.events.iter().rfind(|event| event.step == step).ok_or("expected an event")?;
    assert_eq!((info.halted_by, info.deadline, event.code.as_str()), (Some(cause), None, "RESTORED"));
    is_empty(world, "payment.void");
    Ok(())
}

#[test]
fn an_overdue_saga_whose_pivot_may_have_run_is_not_compensated() -> Done {
    let mut world = paid(vec![ship()])?;
    let key = |world: &World| Ok::<_, String>(world.messages("ship")?.remove(0).saga.map(|of| of.idempotency_key()));
    let lost = key(&world)?;
    // No tick has run yet, and the pivot is gone from its queue.
    assert!(world.restore(HOUR)?[0].overdue);
    is_halted(&world, "ship", HaltCause::Deadline)?;
    is_empty(&world, "ship");
    world.outage(HOUR)?;

    retry(&mut world, "ship")?;
    assert_eq!(info(&world)?.deadline.map(|at| at.0), Some(world.now.cluster + DEADLINE));
    assert_eq!(key(&world)?, lost, "the participant answers from its record");
    do_one(&mut world, "ship")?;
    shows(&world, Completed, "SHIPPED", &[]);
    is_empty(&world, "payment.void");
    end(&world)
}

#[test]
fn a_saga_that_may_have_been_undone_at_its_deadline_waits_for_an_operator() -> Done {
    let mut world = paid(vec![reserve(), courier(), ship()])?;
    restore(&mut world, HOUR)?;
    world.outage(30 * 24 * HOUR)?;
    world.pass(60_000)?;
    is_halted(&world, "reserve", HaltCause::Deadline)?;
    is_empty(&world, "stock.reserve");

    // No worker of this cluster had `reserve`, but it is undone. The steps after it were not reached.
    force(&mut world)?;
    shows(&world, Compensating, "", &[("reserve", Undoing), ("courier", Pending)]);
    do_one(&mut world, "stock.release")?;
    do_one(&mut world, "payment.void")?;
    shows(&world, Compensated, "CANCELLED", &[("pay", Undone), ("reserve", Undone)]);
    end(&world)
}

#[test]
fn a_lost_signal_makes_a_marked_saga_stuck() -> Done {
    for (window_ms, cause) in [(0, HaltCause::Deadline), (30_000, HaltCause::Failure)] {
        let mut world = paid(vec![SagaStep { window_ms, ..signal("accept") }, pivot()])?;
        restore(&mut world, 1_000)?;
        world.pass(30_000)?;
        world.outage(HOUR)?;
        is_halted(&world, "accept", cause)?;

        // The signal is sent again. It is recorded, but the saga does not pass its pivot on its own.
        assert_eq!(complete(&mut world, "accept", done("yes"))?, completed(false));
        is_halted(&world, "confirm", cause)?;
        is_refused(&complete(&mut world, "confirm", done(""))?, "SagaStepNotWaiting");
        retry(&mut world, "confirm")?;
        shows(&world, Completed, "CONFIRMED", &[]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn a_late_cancel_that_is_sent_again_makes_a_marked_saga_stuck() -> Done {
    let mut world = paid(vec![ship()])?;
    restore(&mut world, 1_000)?;
    for duplicate in [false, true] {
        let SagaOutcome::Cancelled(told) = cancel(&mut world)? else { return Err("expected a cancel's answer".into()) };
        assert_eq!((told.phase(), told.duplicate), (Running, duplicate));
        is_halted(&world, "ship", HaltCause::Cancelled)?;
    }
    let result = Some(StepResult::Failed(failure("NO")));
    let give_up = CompleteStep { step: "ship".into(), result, give_up: true, ..CompleteStep::default() };
    is_refused(&change(&mut world, SagaVerb::Complete(give_up))?, "SagaStepNotWaiting");
    is_halted(&world, "ship", HaltCause::Cancelled)?;
    end(&world)
}

#[test]
fn a_worker_learns_which_lost_sagas_this_one_may_repeat() -> Done {
    const WEEK: u64 = 7 * 24 * HOUR;
    let definition = SagaDefinition { retention_ms: Some(HOUR), ..definition(vec![pay()]) };
    let life = definition.deadline_ms + HOUR;
    let mut world = defined(definition)?;
    world.is_modelled = false;
    world.outage(5 * WEEK)?;
    // How long before its own start that reaches.
    let reach = |world: &mut World, id: &str, headers: &[(&str, String)]| {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        let start = SagaVerb::Start(StartSaga { input: ORDER.into(), headers, ..StartSaga::default() });
        let change = SagaChange { saga: Some(key(id)), verb: Some(start) };
        world.play(commit(vec![change], vec![], true))?.map_err(|refusal| format!("{refusal:?}"))?;
        let step =
            work_off(world, "payment.hold")?.pop().and_then(|delivery| delivery.saga).ok_or("expected a step")?;
        let started_at = step.started_at.ok_or("expected a start")?;
        let ends_before_start = step.repeats_until.map(|until| until.0 + HOUR <= started_at.0);
        assert_eq!(ends_before_start, step.repeats_since.map(|_| id == "after the retention"), "{id}");
        assert!(step.repeats_until.is_none_or(|until| until.0 <= started_at.0 + 60_000), "{id}");
        Ok::<_, String>(step.repeats_since.map(|since| started_at.0 - since.0))
    };
    assert_eq!(reach(&mut world, "never restored", &[])?, None);
    let resent = || (RESENT_HEADER, "true".to_owned());
    assert_eq!(reach(&mut world, "resent, never restored", &[resent()])?, Some(world.now.cluster - 1));
    let moment = world.now.cluster;
    restore(&mut world, 1_000)?;
    assert_eq!(reach(&mut world, "after a restore", &[])?, Some(HOUR));
    // A lost saga may have run for these minutes. One that this cluster has started since is no twin.
    world.outage(HOUR + 5 * 60_000)?;
    assert_eq!(reach(&mut world, "after the retention", &[])?, Some(world.now.cluster - moment));
    world.outage(HOUR)?;
    assert_eq!(reach(&mut world, "long after it", &[])?, None);
    assert_eq!(reach(&mut world, "resent", &[resent()])?, Some(world.now.cluster - moment + life));
    for (id, age, expected) in [("an old row", 4 * WEEK, 4 * WEEK + HOUR), ("a new row", 0, life)] {
        let first_sent = ("ticketrail-first-sent", (world.now.cluster - age).to_string());
        assert_eq!(reach(&mut world, id, &[resent(), first_sent])?, Some(expected), "{id}");
    }
    restore(&mut world, 1_000)?;
    world.outage(4 * WEEK)?;
    assert_eq!(reach(&mut world, "restored twice", &[resent()])?, Some(world.now.cluster - moment + life));
    let moment = world.now.cluster;
    restore(&mut world, 1_000)?;
    assert_eq!(reach(&mut world, "restored much later", &[resent()])?, Some(world.now.cluster - moment + life));
    Ok(())
}

#[test]
fn each_message_has_the_checksum_of_the_whole_input() -> Done {
    let checksum = |world: &mut World, queue: &str| {
        let step = work_off(world, queue)?.pop().and_then(|delivery| delivery.saga);
        step.map(|step| step.input_checksum).ok_or_else(|| "expected a step".to_owned())
    };
    let mut seen = std::collections::BTreeSet::new();
    // The longer inputs are stored in pages, and differ only in the last.
    for (padding, customer) in [(0, 1), (0, 2), (40_000, 1), (40_000, 2)] {
        let input = format!(r#"{{"lines": [{{"sku": "mug"}}], {}"customer": {customer}}}"#, " ".repeat(padding));
        let mut world = super::started([each("lines", "input.lines", vec![reserve()]), vec![pay()]].concat(), &input)?;
        let of_item = checksum(&mut world, "stock.reserve")?;
        assert_eq!(checksum(&mut world, "payment.hold")?, of_item);
        assert!(seen.insert(of_item), "{padding}, {customer}");
    }
    // Inboxes store it: the upper half of XXH3.
    assert_eq!(checksum(&mut super::started(vec![pay()], "")?, "payment.hold")?, 0x2d06_8005);
    Ok(())
}

/// The earlier cluster started this saga after the restored moment, and may have completed it.
#[test]
fn a_saga_whose_start_is_resent_is_marked() -> Done {
    let mut world = paid(vec![ship()])?;
    restore(&mut world, 1_000)?;
    for (id, header, phase) in [("o-2", RESENT_HEADER, Running), ("o-3", "tenant", Compensated)] {
        let headers = [(header.to_owned(), "true".to_owned())].into();
        let start = SagaVerb::Start(StartSaga { input: ORDER.into(), headers, ..StartSaga::default() });
        for verb in [start, SagaVerb::Cancel(CancelSaga::default())] {
            let change = SagaChange { saga: Some(key(id)), verb: Some(verb) };
            world.play(commit(vec![change], vec![], true))?.map_err(|refusal| format!("{refusal:?}"))?;
        }
        let Answer::Saga(Some(info)) = world.ask(&Query::Saga { saga: key(id), with_payloads: false })? else {
            return Err("expected a saga".into());
        };
        assert_eq!((info.phase, info.marked), (phase, phase == Running), "{id}");
    }
    Ok(())
}

/// Nothing tells this cluster that the earlier one has undone the payment, so the list is all that an operator has.
#[test]
fn a_saga_whose_cancel_was_lost_completes_and_is_on_the_list() -> Done {
    let mut world = paid(vec![ship()])?;
    let marked: Vec<_> = world.restore(1_000)?.into_iter().map(|saga| (saga.key, saga.overdue)).collect();
    assert_eq!(marked, [(key("o-1"), false)]);
    do_one(&mut world, "ship")?;
    shows(&world, Completed, "SHIPPED", &[]);
    end(&world)
}

#[test]
fn a_marked_saga_compensates_by_itself_only_after_no_effect() -> Done {
    for next in [vec![reserve(), ship()], vec![ship()]] {
        let queue = next[0].queue.clone();
        let mut world = paid(next)?;
        restore(&mut world, 1_000)?;
        answer(&mut world, &queue, &Verdict::NoEffect(failure("SOLD_OUT")))?;
        shows(&world, Compensating, "", &[("pay", Undoing)]);
        is_empty(&world, "stock.release");
    }
    let mut world = paid(vec![reserve(), ship()])?;
    restore(&mut world, 1_000)?;
    answer(&mut world, "stock.reserve", &Verdict::Reject(failure("SOLD_OUT")))?;
    is_halted(&world, "reserve", HaltCause::Failure)
}

#[test]
fn the_first_lease_of_a_marked_pivot_counts_as_a_repeated_attempt() -> Done {
    let mut world = paid(vec![ship()])?;
    restore(&mut world, 1_000)?;
    let token = receive(&mut world, "ship")?;
    is_refused(&force(&mut world)?, "SagaTooLate");
    settle(&mut world, &token, Verdict::Reject(failure("NO")))?;
    shows(&world, Running, "NEEDS_REVIEW", &[("ship", Stuck)]);
    assert_eq!(info(&world)?.halted_by, None);
    complete(&mut world, "ship", StepResult::Failed(failure("NO")))?;
    shows(&world, Compensating, "", &[("pay", Undoing)]);
    Ok(())
}

#[test]
fn a_lease_that_was_over_at_the_backup_does_not_compensate_its_saga() -> Done {
    let once = Some(ticketrail_core::command::RetryPolicy { max_attempts: Some(1), ..Default::default() });
    let mut world = paid(vec![SagaStep { retry: once, ..reserve() }, ship()])?;
    receive(&mut world, "stock.reserve")?;
    for _ in 0..4 {
        world.stamp = world.now.cluster + 10_000;
        world.tick_once()?;
    }
    world.restore(0)?;
    is_halted(&world, "reserve", HaltCause::Failure)
}

#[test]
fn a_cancelled_saga_without_a_pivot_does_not_complete_with_its_last_ack() -> Done {
    let mut world = paid(vec![reserve()])?;
    restore(&mut world, 1_000)?;
    let token = receive(&mut world, "stock.reserve")?;
    cancel(&mut world)?;
    shows(&world, Running, "", &[("reserve", Live)]);
    settle(&mut world, &token, acked("shelf 4"))?;
    is_halted(&world, "reserve", HaltCause::Cancelled)?;
    force(&mut world)?;
    assert_eq!(work_off(&mut world, "stock.release")?[0].saga.as_ref().map(|of| of.outputs.len()), Some(2));
    Ok(())
}

#[test]
fn one_retry_continues_all_items_and_parallel_steps() -> Done {
    let stuck = [("reserve[0]", Stuck), ("reserve[1]", Stuck), ("fraud", Stuck)];
    let mut world = started(order(), ORDER)?;
    restore(&mut world, HOUR)?;
    shows(&world, Running, "NEEDS_REVIEW", &stuck);
    retry(&mut world, "reserve[1]")?;
    shows(&world, Running, "", &stuck.map(|(step, _)| (step, Live)));
    is_empty(&world, "orders.review");

    world.outage(HOUR)?;
    complete(&mut world, "fraud", done(r#"{"risk": "high"}"#))?;
    shows(&world, Running, "NEEDS_REVIEW", &[("fraud", SagaStepState::Done), ("approve", Stuck)]);
    force(&mut world)?;
    shows(&world, Compensating, "", &[("reserve[0]", Undoing), ("approve", Cancelled)]);
    Ok(())
}

#[test]
fn an_optional_step_of_a_marked_saga_is_in_doubt_even_if_no_worker_had_it() -> Done {
    let mut world = paid(vec![SagaStep { undo: String::new(), ..courier() }, ship()])?;
    restore(&mut world, 1_000)?;
    world.pass(120_000)?;
    shows(&world, Running, "", &[("courier", Unknown), ("ship", Live)]);
    Ok(())
}

#[test]
fn sagas_past_their_pivot_or_being_undone_are_not_marked() -> Done {
    let mut shipping = paid(vec![ship()])?;
    receive(&mut shipping, "ship")?;
    let mut cancelled = paid(vec![ship()])?;
    cancel(&mut cancelled)?;
    for (mut world, queue, phase) in [(shipping, "ship", Completed), (cancelled, "payment.void", Compensated)] {
        assert_eq!(world.restore(HOUR)?, []);
        do_one(&mut world, queue)?;
        assert_eq!(info(&world)?.phase, phase);
    }
    Ok(())
}
