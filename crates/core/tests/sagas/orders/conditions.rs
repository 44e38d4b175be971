//! Steps with a `when`.

use ticketrail_core::command::{SagaChange, SagaKey, StepResult};
use ticketrail_core::condition::TimeSyntax;
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Failed, Live, Skipped, Stuck, Undone};
use ticketrail_core::reply::RejectionRecord;
use ticketrail_core::{Entry, MemView, Rejection, Request, Timestamp};

use super::*;
use crate::sagas::histories::{cancel, complete, completed, do_one, end, is_refused, retry, shows};
use crate::sagas::world::replayed;

const FREE: &str = r#"{"total": 0, "lines": [{"sku": "sample"}]}"#;

#[test]
fn a_skipped_payment_is_not_voided() -> Done {
    let mut world = started(order(), FREE)?;
    work_off(&mut world, "stock.reserve")?;
    answer(&mut world, "fraud.check", &acked(r#"{"risk": "low"}"#))?;
    shows(&world, Running, "", &[("approve", Skipped), ("pay", Skipped), ("courier", Live)]);
    is_refused(&complete(&mut world, "pay", done(""))?, "SagaTooLate");
    cancel(&mut world)?;
    is_empty(&world, "payment.hold");
    is_empty(&world, "payment.void");
    work_off(&mut world, "stock.release")?;
    shows(&world, Compensated, "CANCELLED", &[("pay", Skipped), ("courier", SagaStepState::Cancelled)]);
    end(&world)
}

/// A typo must not skip a payment.
#[test]
fn a_start_whose_input_a_condition_cannot_read_is_refused() -> Done {
    let mut world = defined(definition(order()))?;
    for (input, names) in [
        (r#"{"totl": 30, "lines": [1]}"#, "input.total"),
        (r#"{"total": null, "lines": [1]}"#, "input.total"),
        (r#"{"total": "30", "lines": [1]}"#, "input.total"),
        (r#"{"total": 0, "total": 30, "lines": [1]}"#, "each key once"),
        (r#"{"total": 30}"#, "input.lines"),
        (r#"{"total": 30, "lines": {"sku": "milk"}}"#, "input.lines"),
        (r#"{"total": 30, "lines": [{}, {"gift": "yes"}]}"#, "item.gift"),
        ("order 1", "line 1, column 1"),
    ] {
        let outcome = start(&mut world, input)?;
        let SagaOutcome::Rejected(RejectionRecord { rejection: Some(Rejection::Invalid(invalid)) }) = &outcome else {
            panic!("expected {input} to be refused, but got {outcome:?}");
        };
        assert!(invalid.reason.contains(names), "expected {names} to be named, but got {invalid:?}");
        assert_eq!(world.info(&key("o-1"))?, None);
        is_empty(&world, "fraud.check");
    }
    Ok(())
}

#[test]
fn a_missing_output_fails_the_step_that_reads_it() -> Done {
    let mut steps = order();
    steps.iter_mut().filter(|step| step.signal).for_each(|step| step.optional = true);
    let mut world = started(steps, ORDER)?;
    work_off(&mut world, "stock.reserve")?;
    work_off(&mut world, "fraud.check")?;
    shows(&world, Compensating, "", &[("approve", Failed)]);
    let events = info(&world)?.events;
    let why = events.iter().find(|event| event.step == "approve" && event.code == "CONDITION");
    assert!(why.is_some_and(|why| why.text.contains("steps.fraud.output")), "{events:?}");
    assert_eq!(work_off(&mut world, "stock.release")?.len(), 2);
    is_empty(&world, "payment.hold");
    shows(&world, Compensated, "CANCELLED", &[("lines", Undone)]);
    end(&world)
}

#[test]
fn after_the_pivot_a_condition_in_error_is_stuck_and_a_retry_does_not_ask_again() -> Done {
    let notify = when("steps.pay.output.receipt", SagaStep { optional: true, ..step("notify", "notify", "") });
    let mut world = started(vec![pay(), pivot(), notify], "{}")?;
    do_one(&mut world, "payment.hold")?;
    shows(&world, Running, "CONFIRMED", &[("notify", Stuck)]);
    retry(&mut world, "notify")?;
    do_one(&mut world, "notify")?;
    shows(&world, Completed, "CONFIRMED", &[("notify", SagaStepState::Done)]);
    end(&world)
}

#[test]
fn a_step_that_was_done_early_is_undone_whatever_its_condition_says() -> Done {
    for is_reached in [false, true] {
        let mut world = started(order(), FREE)?;
        assert_eq!(complete(&mut world, "pay", done("held by hand"))?, completed(false));
        if is_reached {
            work_off(&mut world, "stock.reserve")?;
            answer(&mut world, "fraud.check", &acked(r#"{"risk": "low"}"#))?;
            shows(&world, Running, "", &[("pay", SagaStepState::Done)]);
        }
        cancel(&mut world)?;
        assert_eq!(steps_of(&work_off(&mut world, "payment.void")?), ["pay"]);
        work_off(&mut world, "stock.release")?;
        shows(&world, Compensated, "CANCELLED", &[("pay", Undone)]);
        end(&world)?;
    }
    Ok(())
}

/// Nor does the skip spread to the step after it.
#[test]
fn a_skipped_pivot_is_passed() -> Done {
    let mut world = started(vec![reserve(), when("input.total > 0", pivot()), signal("collected")], FREE)?;
    do_one(&mut world, "stock.reserve")?;
    shows(&world, Running, "", &[("confirm", Skipped), ("collected", Live)]);
    is_refused(&cancel(&mut world)?, "SagaTooLate");
    is_refused(&complete(&mut world, "confirm", StepResult::Failed(failure("NO")))?, "SagaTooLate");
    complete(&mut world, "collected", done(""))?;
    shows(&world, Completed, "", &[]);
    end(&world)
}

#[test]
fn a_step_waits_until_a_time_in_the_input() -> Done {
    let steps = || vec![SagaStep { wait_until: "input.slot".into(), ..step("slot", "", "") }, pay()];
    let mut world = started(steps(), r#"{"slot": "2026-01-01T00:01:00Z"}"#)?;
    world.pass(59_999)?;
    shows(&world, Running, "", &[("slot", Live)]);
    world.pass(1)?;
    shows(&world, Running, "", &[("slot", SagaStepState::Done), ("pay", Live)]);
    let world = started(steps(), r#"{"slot": "2025-01-01T00:00:00Z"}"#)?;
    shows(&world, Running, "", &[("slot", SagaStepState::Done), ("pay", Live)]);
    // No deadline applies after the pivot.
    let mut world = defined(definition([pivot()].into_iter().chain(steps().into_iter().take(1)).collect()))?;
    for slot in [r#""2027-01-02T00:00:01Z""#, r#""tomorrow""#, "1767225660", "null"] {
        is_refused(&start(&mut world, &format!(r#"{{"slot": {slot}}}"#))?, "Invalid");
    }
    assert!(matches!(start(&mut world, r#"{"slot": "2027-01-02T00:00:00Z"}"#)?, SagaOutcome::Started(_)));
    Ok(())
}

#[test]
fn a_start_is_refused_if_its_deadline_would_come_before_the_end_of_a_pause() -> Done {
    let definition = definition(vec![SagaStep { wait_until: "input.slot".into(), ..step("slot", "", "") }, pivot()]);
    let (late, in_time) = (r#"{"slot": "2026-01-01T00:15:00Z"}"#, r#"{"slot": "2026-01-01T00:14:59Z"}"#);
    let mut world = defined(definition.clone())?;
    let refusal = format!("{:?}", start(&mut world, late)?);
    assert!(refusal.contains("input.slot is 0 s after the saga's deadline"), "{refusal}");
    assert!(definition.preview(late.into(), Timestamp(world.now.cluster), TimeSyntax::AsPrinted).is_err());
    let later =
        StartSaga { input: late.into(), deadline_at_ms: world.now.cluster + 16 * 60_000, ..StartSaga::default() };
    assert!(matches!(change(&mut world, SagaVerb::Start(later))?, SagaOutcome::Started(_)));
    assert!(matches!(start(&mut defined(definition)?, in_time)?, SagaOutcome::Started(_)));
    Ok(())
}

#[test]
fn a_preview_says_which_steps_an_input_would_run() {
    use ticketrail_core::query::SagaStepRuns::{Depends, No, Yes};
    let preview = |input: &'static str| definition(order()).preview(input.into(), Timestamp(0), TimeSyntax::AsPrinted);
    let steps = preview(r#"{"total": 0, "lines": [{}, {"gift": true}, {"gift": false}]}"#).unwrap();
    let steps: Vec<_> = steps.iter().map(|step| (step.name.as_str(), step.runs, step.items)).collect();
    let expected = [
        ("lines", Yes, Some(3)),
        ("reserve", Yes, Some(3)),
        ("wrap", Yes, Some(1)),
        ("fraud", Yes, None),
        ("approve", Depends, None),
        ("pay", No, None),
        ("courier", Yes, None),
        ("partner", Depends, None),
        ("confirm", Yes, None),
    ];
    assert_eq!(steps, expected);
    assert!(matches!(preview(r#"{"lines": []}"#), Err(Rejection::Invalid(invalid)) if invalid.field == "input"));
}

/// One replica has applied the whole log, and the other begins with a snapshot, on a thread that has seen nothing. The model
/// has no part in this: only their states are compared.
#[test]
fn replicas_agree_on_every_condition() -> Done {
    let world = defined(definition(vec![when("input.total > 0", pay()), pivot()]))?;
    let mut at = world.next();
    let mut start = |id: &str, input: &'static str| {
        let verb = Some(SagaVerb::Start(StartSaga { input: input.into(), ..StartSaga::default() }));
        let start = SagaChange { saga: Some(SagaKey { id: id.into(), ..key("") }), verb };
        let request = Request::anonymous(commit(vec![start], vec![], true));
        at.index += 1;
        (at, Entry::new(Timestamp(world.stamp), vec![request]))
    };
    let (head, tail) = ([start("o-1", FREE)], [start("o-2", ORDER)]);
    let snapshot: MemView = replayed(world.view.clone(), &head)?;
    let first = replayed(snapshot.clone(), &tail)?;
    assert!(first != snapshot, "the second saga has not started");
    let second = std::thread::spawn(move || replayed(snapshot, &tail)).join().map_err(|_| "a replica panics")??;
    assert!(first == second, "the replicas differ");
    Ok(())
}
