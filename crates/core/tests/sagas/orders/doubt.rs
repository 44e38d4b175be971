//! Steps in doubt: a worker had them, and nobody knows what came of it.

use ticketrail_core::Rejection;
use ticketrail_core::command::{CompleteStep, RetryPolicy};
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Failed, GivenUp, Live, Pending, Skipped, Stuck, Undoing, Undone};
use ticketrail_core::reply::RejectionRecord;

use super::*;
use crate::sagas::histories::{cancel, complete, completed, do_one, end, is_refused, receive, retry, shows};

/// The courier's worker dies, and then the window of the step ends.
fn lose_the_courier(world: &mut World) -> Done {
    receive(world, "courier.own")?;
    world.pass(120_000)?;
    assert_eq!(step_info(world, "courier")?.state, Undoing);
    Ok(())
}

#[test]
fn the_partner_runs_at_once_if_the_courier_is_rejected() -> Done {
    let mut world = paid_order()?;
    answer(&mut world, "courier.own", &Verdict::Reject(failure("NONE_FREE")))?;
    shows(&world, Running, "", &[("courier", Failed), ("partner", Live)]);
    do_one(&mut world, "courier.partner")?;
    is_empty(&world, "courier.cancel");
    shows(&world, Completed, "CONFIRMED", &[]);
    end(&world)
}

#[test]
fn the_partner_is_skipped_if_the_courier_comes() -> Done {
    let mut world = paid_order()?;
    do_one(&mut world, "courier.own")?;
    shows(&world, Completed, "CONFIRMED", &[("partner", Skipped)]);
    end(&world)
}

#[test]
fn the_partner_waits_for_the_undo_of_a_courier_in_doubt() -> Done {
    let mut world = paid_order()?;
    lose_the_courier(&mut world)?;
    let undo = take(&mut world, "courier.cancel", 1)?;
    let partner = step_info(&world, "partner")?;
    assert_eq!((partner.state, partner.waits_for_undo), (Pending, true));
    is_empty(&world, "courier.partner");
    settle_all(&mut world, &undo, &acked(""))?;
    do_one(&mut world, "courier.partner")?;
    shows(&world, Completed, "CONFIRMED", &[("courier", Undone), ("partner", SagaStepState::Done)]);
    end(&world)
}

#[test]
fn a_deadline_during_the_undo_of_a_step_in_doubt_sends_no_second_one() -> Done {
    let mut world = paid_order()?;
    lose_the_courier(&mut world)?;
    let undo = step_info(&world, "courier")?.message;
    world.outage(15 * 60_000)?;
    shows(&world, Compensating, "", &[("courier", Undoing), ("partner", Pending), ("pay", SagaStepState::Done)]);
    assert_eq!(step_info(&world, "courier")?.message, undo);
    is_empty(&world, "payment.void");
    assert_eq!(work_off(&mut world, "courier.cancel")?.len(), 1);
    assert_eq!(work_off(&mut world, "payment.void")?.len(), 1);
    work_off(&mut world, "stock.release")?;
    is_empty(&world, "courier.partner");
    shows(&world, Compensated, "CANCELLED", &[("courier", Undone), ("partner", Pending)]);
    end(&world)
}

/// The courier may be on the way, so the order gets no second one.
#[test]
fn a_step_in_doubt_whose_undo_is_given_up_has_not_certainly_failed() -> Done {
    let mut world = paid_order()?;
    lose_the_courier(&mut world)?;
    answer(&mut world, "courier.cancel", &Verdict::Reject(failure("ON_THE_WAY")))?;
    shows(&world, Running, "NEEDS_REVIEW", &[("courier", Stuck), ("partner", Pending)]);
    let result = Some(StepResult::Failed(failure("GIVEN_UP")));
    let give_up = CompleteStep { step: "courier".into(), result, undo: true, give_up: true, ..CompleteStep::default() };
    assert_eq!(change(&mut world, SagaVerb::Complete(give_up))?, completed(false));
    shows(&world, Compensating, "", &[("courier", GivenUp), ("partner", Failed), ("pay", Undoing)]);
    is_empty(&world, "courier.partner");
    Ok(())
}

#[test]
fn a_saga_completes_only_after_the_undo_of_a_step_in_doubt() -> Done {
    let car = SagaStep { retry: Some(RetryPolicy { max_attempts: Some(1), ..RetryPolicy::default() }), ..courier() };
    let mut world = started(vec![car, pivot(), step("notify", "notify", "")], "{}")?;
    receive(&mut world, "courier.own")?;
    world.pass(30_000)?;
    do_one(&mut world, "notify")?;
    shows(&world, Running, "CONFIRMED", &[("courier", Undoing), ("confirm", SagaStepState::Done)]);
    is_refused(&cancel(&mut world)?, "SagaTooLate");
    // It gets stuck like any other undo.
    world.pass(10 * 60_000)?;
    shows(&world, Running, "NEEDS_REVIEW", &[("courier", Stuck)]);
    retry(&mut world, "courier")?;
    assert_eq!(work_off(&mut world, "courier.cancel")?.len(), 1);
    shows(&world, Completed, "CONFIRMED", &[("courier", Undone)]);
    end(&world)
}

#[test]
fn a_pivot_that_is_declined_with_no_effect_compensates() -> Done {
    let declined = failure("DECLINED");
    for is_vouched_for in [true, false] {
        let mut world = started(vec![reserve(), SagaStep { queue: "payment.charge".into(), ..pivot() }], "{}")?;
        do_one(&mut world, "stock.reserve")?;
        answer(&mut world, "payment.charge", &unavailable())?;
        if !is_vouched_for {
            answer(&mut world, "payment.charge", &Verdict::Reject(declined.clone()))?;
            shows(&world, Running, "NEEDS_REVIEW", &[("confirm", Stuck)]);
            // The word of the worker is for all attempts under the key, and a retry keeps the key.
            retry(&mut world, "confirm")?;
        }
        answer(&mut world, "payment.charge", &Verdict::NoEffect(declined.clone()))?;
        shows(&world, Compensating, "", &[("confirm", Failed), ("reserve", Undoing)]);
        do_one(&mut world, "stock.release")?;
        shows(&world, Compensated, "CANCELLED", &[]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn a_signal_that_was_taken_is_a_duplicate_after_the_end() -> Done {
    let mut world = started(vec![signal("approve"), pivot()], "{}")?;
    assert_eq!(complete(&mut world, "approve", done("by Ada"))?, completed(false));
    shows(&world, Completed, "CONFIRMED", &[]);
    assert_eq!(complete(&mut world, "approve", done("by Ada"))?, completed(true));
    let outcome = complete(&mut world, "approve", StepResult::Failed(failure("DECLINED")))?;
    let SagaOutcome::Rejected(RejectionRecord { rejection: Some(Rejection::SagaTooLate(late)) }) = outcome else {
        panic!("expected it to be too late, but got {outcome:?}");
    };
    assert_eq!((late.phase, late.status.as_str()), (Completed.into(), "CONFIRMED"));

    let mut world = started(vec![signal("approve"), pivot()], "{}")?;
    for is_repeat in [false, true] {
        assert_eq!(complete(&mut world, "approve", StepResult::Failed(failure("DECLINED")))?, completed(is_repeat));
        shows(&world, Compensated, "CANCELLED", &[("approve", Failed)]);
    }
    is_refused(&complete(&mut world, "approve", done("by Ada"))?, "SagaTooLate");

    // No signal was taken here, so none is a repeat.
    let mut world = started(vec![SagaStep { window_ms: 1_000, ..signal("approve") }, pivot()], "{}")?;
    world.pass(1_000)?;
    is_refused(&complete(&mut world, "approve", StepResult::Failed(failure("DECLINED")))?, "SagaTooLate");
    Ok(())
}

#[test]
fn a_step_keeps_its_failed_attempts() -> Done {
    let mut world = started(vec![pay(), signal("approve")], "{}")?;
    for failures in 1..=5 {
        answer(&mut world, "payment.hold", &unavailable())?;
        assert_eq!(info(&world)?.failing, failures == 5, "after {failures} failures");
    }
    do_one(&mut world, "payment.hold")?;
    assert!(!info(&world)?.failing);
    cancel(&mut world)?;
    answer(&mut world, "payment.void", &unavailable())?;
    do_one(&mut world, "payment.void")?;
    let past = step_info(&world, "pay")?.past;
    let past: Vec<_> = past.iter().map(|past| (past.undo, past.failures, past.last_failure.code.as_str())).collect();
    assert_eq!(past, [(false, 5, "503"), (true, 1, "503")]);
    shows(&world, Compensated, "CANCELLED", &[("approve", SagaStepState::Cancelled)]);
    end(&world)
}
