//! A marked saga goes on only on proof that the earlier cluster has undone none of its steps.

use proptest::prelude::{TestCaseError, prop, proptest};
use ticketrail_core::command::{
    CreateQueue, DependencyNames, DependencyRef, DependencySettings, PurgeQueue, PutDependency, QueueSettings,
    Unavailable,
};
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{Live, Skipped, Undoing};
use ticketrail_core::query::{BreakerState, HaltCause};

use super::marked::{HOUR, force, is_halted, ship};
use super::*;
use crate::sagas::histories::{cancel, complete, completed, is_refused, retry, shows};

const PAY: &str = "payment.hold";
const VOID: &str = "payment.void";
const RESERVE: &str = "stock.reserve";
const RELEASE: &str = "stock.release";

fn lines() -> Vec<SagaStep> {
    each("lines", "input.lines", vec![reserve()])
}

fn input(lines: usize) -> String {
    format!(r#"{{"total": 30, "lines": [{}]}}"#, vec![r#"{"sku": "mug", "gift": true}"#; lines].join(","))
}

fn running(steps: Vec<SagaStep>, lines: usize) -> Result<World, String> {
    Ok(World { is_modelled: false, ..started(steps, &input(lines))? })
}

fn paid(next: Vec<SagaStep>) -> Result<World, String> {
    let mut world = running([vec![pay()], next].concat(), 0)?;
    work_off(&mut world, PAY)?;
    Ok(world)
}

fn restored(next: Vec<SagaStep>) -> Result<World, String> {
    let mut world = paid(next)?;
    world.restore(0)?;
    Ok(world)
}

fn undone() -> Verdict {
    Verdict::Reject(failure("STEP_UNDONE"))
}

pub(super) fn with_inbox(name: &str, max: u32) -> Receive {
    Receive { queues: vec![queue(name)], max, lease_ms: 30_000, answers_checks: true, ..Receive::default() }
}

/// A worker with an inbox answers all that is ready. Returns the steps, with a `?` after each check.
pub(super) fn inbox(world: &mut World, name: &str, verdict: &Verdict) -> Result<Vec<String>, String> {
    let taken = deliveries(world, with_inbox(name, 1_000))?;
    settle_all(world, &taken, verdict)?;
    let steps = taken.into_iter().filter_map(|delivery| delivery.saga);
    Ok(steps.map(|of| of.message.step + if of.check { "?" } else { "" }).collect())
}

/// A worker with an inbox acks a step, and then its check.
fn prove(world: &mut World, step: &SagaStep) -> Done {
    [&step.queue, &step.undo].into_iter().try_for_each(|name| inbox(world, name, &acked("")).map(drop))
}

#[test]
fn a_refunded_order_is_not_shipped_even_if_its_pivot_was_leased() -> Done {
    let mut world = paid(vec![ship()])?;
    take(&mut world, "ship", 1)?;
    assert_eq!(world.restore(0)?.len(), 1);
    is_empty(&world, "ship");
    assert_eq!(inbox(&mut world, VOID, &undone())?, ["pay?"]);
    work_off(&mut world, VOID)?;
    shows(&world, Compensated, "CANCELLED", &[]);
    Ok(())
}

#[test]
fn a_saga_goes_on_once_its_done_steps_are_checked() -> Done {
    let mut world = restored(vec![reserve(), ship()])?;
    is_empty(&world, RESERVE);
    assert_eq!(inbox(&mut world, VOID, &acked("ignored"))?, ["pay?"]);
    assert_eq!(step_info(&world, "pay")?.output_bytes, 0);
    assert_eq!(inbox(&mut world, RESERVE, &acked(""))?, ["reserve"]);
    is_empty(&world, "ship");
    assert_eq!(inbox(&mut world, RELEASE, &acked(""))?, ["reserve?"]);
    work_off(&mut world, "ship")?;
    shows(&world, Completed, "SHIPPED", &[]);
    Ok(())
}

#[test]
fn all_items_are_checked_a_few_at_a_time() -> Done {
    let mut world = running([lines(), vec![ship()]].concat(), 40)?;
    work_off(&mut world, RESERVE)?;
    world.restore(0)?;
    for count in [16, 16, 8] {
        is_empty(&world, "ship");
        assert_eq!(inbox(&mut world, RELEASE, &acked(""))?.len(), count);
    }
    shows(&world, Running, "", &[("ship", Live)]);
    Ok(())
}

#[test]
fn the_ack_of_a_worker_without_an_inbox_is_no_proof() -> Done {
    for (steps, last) in [(vec![pay(), ship()], "ship"), (vec![pay()], "pay")] {
        let mut world = running(steps, 0)?;
        world.restore(0)?;
        work_off(&mut world, PAY)?;
        is_halted(&world, last, HaltCause::Unproven)?;
        retry(&mut world, last)?;
        work_off(&mut world, "ship")?;
        assert_eq!(info(&world)?.phase, Completed);
    }
    Ok(())
}

#[test]
fn a_check_that_no_inbox_confirms_halts_its_saga() -> Done {
    let ends: [fn(&mut World) -> Done; 4] = [
        |world| take(world, VOID, 9).map(|taken| assert_eq!(taken.len(), 0)),
        |world| inbox(world, VOID, &Verdict::Reject(failure("NO_RECORD"))).map(drop),
        |world| {
            world.play(Command::PurgeQueue(PurgeQueue { queue: Some(queue(VOID)) })).and_then(|_| world.pass(10_000))
        },
        |world| world.pass(11 * 60_000),
    ];
    for end in ends {
        let mut world = paid(vec![ship()])?;
        take(&mut world, "ship", 1)?;
        world.restore(0)?;
        end(&mut world)?;
        is_halted(&world, "ship", HaltCause::Unproven)?;
        force(&mut world)?;
        shows(&world, Compensating, "", &[("pay", Undoing)]);
    }
    Ok(())
}

#[test]
fn only_the_retry_of_an_unproven_saga_vouches_and_only_until_the_next_restore() -> Done {
    let mut world = paid(vec![reserve(), ship()])?;
    world.restore(HOUR)?;
    work_off(&mut world, VOID)?;
    for cause in [HaltCause::Deadline, HaltCause::Unproven] {
        is_halted(&world, "reserve", cause)?;
        retry(&mut world, "reserve")?;
    }
    work_off(&mut world, RESERVE)?;
    shows(&world, Running, "", &[("ship", Live)]);
    world.outage(1_000)?;
    world.restore(0)?;
    work_off(&mut world, VOID)?;
    is_halted(&world, "ship", HaltCause::Unproven)?;

    // An inbox knows better than the operator.
    retry(&mut world, "ship")?;
    is_empty(&world, "ship");
    inbox(&mut world, RELEASE, &undone())?;
    assert_eq!(info(&world)?.phase, Compensating);
    Ok(())
}

#[test]
fn an_undone_saga_whose_lost_steps_are_unknown_can_only_be_cancelled() -> Done {
    let mut world =
        restored([vec![signal("accept")], each("lines", "steps.accept.output.lines", vec![reserve()])].concat())?;
    inbox(&mut world, VOID, &undone())?;
    cancel(&mut world)?;
    world.restore(0)?;
    is_refused(&retry(&mut world, "accept")?, "SagaStepNotWaiting");
    is_halted(&world, "accept", HaltCause::Undone)?;
    force(&mut world)?;
    shows(&world, Compensating, "", &[("pay", Undoing)]);
    Ok(())
}

#[test]
fn what_only_the_lost_cluster_has_reached_is_undone_too() -> Done {
    for verdict in [Some(undone()), Some(Verdict::NoEffect(failure("DECLINED"))), None] {
        let beside = vec![pay(), SagaStep { after: after(&[]), ..step("fraud", "fraud.check", "") }];
        let mut world = running([beside, lines(), vec![courier()]].concat(), 40)?;
        world.restore(0)?;
        match &verdict {
            Some(verdict) => drop(inbox(&mut world, PAY, verdict)?),
            None => drop(force(&mut world)?),
        }
        assert_eq!(work_off(&mut world, "courier.cancel")?.len(), usize::from(verdict.is_some()));
        assert_eq!(work_off(&mut world, RELEASE)?.len(), 40);
        work_off(&mut world, VOID)?;
        assert_eq!(info(&world)?.phase, Compensated);
    }
    Ok(())
}

#[test]
fn a_fallback_that_is_skipped_here_is_undone() -> Done {
    let mut world = running(vec![courier(), when("steps.courier.failed", reserve()), ship()], 0)?;
    world.restore(0)?;
    prove(&mut world, &courier())?;
    assert_eq!(work_off(&mut world, RELEASE)?.len(), 1);
    work_off(&mut world, "ship")?;
    shows(&world, Completed, "SHIPPED", &[("reserve", Skipped)]);
    Ok(())
}

#[test]
fn an_optional_step_is_undone_only_after_a_rejection() -> Done {
    for is_answered in [true, false] {
        let mut world = running(vec![courier(), ship()], 0)?;
        world.restore(0)?;
        if is_answered {
            inbox(&mut world, "courier.own", &undone())?;
            is_halted(&world, "ship", HaltCause::Failure)?;
            retry(&mut world, "ship")?;
        } else {
            world.pass(120_000)?;
            is_halted(&world, "courier", HaltCause::Failure)?;
            retry(&mut world, "courier")?;
            complete(&mut world, "courier", StepResult::Failed(failure("NONE")))?;
        }
        shows(&world, Running, "", &[("courier", Undoing), ("ship", Live)]);
    }
    Ok(())
}

#[test]
fn a_passed_deadline_does_not_hide_that_an_optional_step_was_undone() -> Done {
    let mut world = running(vec![SagaStep { optional: true, ..reserve() }, ship()], 0)?;
    world.restore(0)?;
    let taken = deliveries(&mut world, Receive { lease_ms: HOUR, ..with_inbox(RESERVE, 1) })?;
    world.outage(16 * 60_000)?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Deadline));
    settle_all(&mut world, &taken, &undone())?;
    is_halted(&world, "ship", HaltCause::Failure)
}

#[test]
fn a_stuck_step_shows_a_later_cancel() -> Done {
    let mut world = paid(vec![ship()])?;
    world.restore(HOUR)?;
    cancel(&mut world)?;
    work_off(&mut world, VOID)?;
    is_halted(&world, "ship", HaltCause::Cancelled)?;
    assert!(info(&world)?.events.last().is_some_and(|event| event.text.starts_with("the saga was cancelled")));
    assert_eq!(world.messages("orders.review")?.len(), 1);
    Ok(())
}

#[test]
fn signals_and_pauses_pass_neither_the_pivot_nor_the_end_before_the_checks() -> Done {
    let pause = SagaStep { wait_ms: 1_000, ..step("rest", "", "") };
    for next in [
        vec![signal("accept")],
        vec![pause, signal("accept"), pivot()],
        vec![SagaStep { pivot: true, ..signal("accept") }],
    ] {
        let mut world = restored(next)?;
        complete(&mut world, "accept", done(""))?;
        world.pass(2_000)?;
        assert_eq!(info(&world)?.phase, Running);
        inbox(&mut world, VOID, &acked(""))?;
        assert_eq!(info(&world)?.phase, Completed);
    }
    Ok(())
}

#[test]
fn a_step_that_a_call_ends_is_unproven() -> Done {
    for is_early in [true, false] {
        let mut world = restored(vec![reserve(), ship()])?;
        if is_early {
            complete(&mut world, "reserve", done(""))?;
        }
        inbox(&mut world, VOID, &acked(""))?;
        complete(&mut world, "reserve", done(""))?;
        is_halted(&world, "ship", HaltCause::Unproven)?;
    }
    Ok(())
}

#[test]
fn the_answer_to_a_check_closes_no_breaker() -> Done {
    let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
    let bank = DependencyRef { namespace: "shop".into(), name: "bank".into() };
    let breaker = Some(DependencySettings { breaker_signals: Some(1), ..DependencySettings::default() });
    let dependencies = Some(DependencyNames { names: vec![bank.name.clone()] });
    let settings = Some(QueueSettings { dependencies, ..QueueSettings::default() });
    for command in [
        Command::PutDependency(PutDependency { dependency: Some(bank.clone()), settings: breaker }),
        Command::CreateQueue(CreateQueue { queue: Some(queue(VOID)), settings }),
    ] {
        world.play(command)?.map_err(|why| format!("{why:?}"))?;
    }
    define(&mut world, definition(vec![pay(), ship()]))?;
    start(&mut world, ORDER)?;
    work_off(&mut world, PAY)?;
    world.pass(120_000)?;
    world.restore(0)?;
    inbox(&mut world, VOID, &Verdict::Unavailable(Unavailable::default()))?;
    world.pass(120_000)?;
    assert_eq!(inbox(&mut world, VOID, &acked(""))?, ["pay?"]);
    let Answer::Dependencies(found) = world.ask(&Query::Dependency(bank))? else {
        return Err("expected the bank".into());
    };
    assert_ne!(found[0].breaker.state, BreakerState::Closed);
    Ok(())
}

#[test]
fn the_retry_of_a_stuck_pivot_waits_for_the_checks() -> Done {
    let mut world = paid(vec![ship()])?;
    answer(&mut world, "ship", &unavailable())?;
    answer(&mut world, "ship", &Verdict::Reject(failure("NO")))?;
    world.restore(0)?;
    retry(&mut world, "ship")?;
    is_empty(&world, "ship");
    inbox(&mut world, VOID, &acked(""))?;
    shows(&world, Running, "", &[("ship", Live)]);
    Ok(())
}

#[test]
fn a_cancel_is_too_late_only_once_the_pivot_is_leased_again() -> Done {
    let mut world = running(vec![ship()], 0)?;
    take(&mut world, "ship", 1)?;
    world.restore(0)?;
    cancel(&mut world)?;
    is_halted(&world, "ship", HaltCause::Cancelled)?;
    retry(&mut world, "ship")?;
    take(&mut world, "ship", 1)?;
    is_refused(&force(&mut world)?, "SagaTooLate");
    Ok(())
}

#[test]
fn the_signal_of_a_pivot_is_kept_but_passes_no_halt() -> Done {
    for is_early in [true, false] {
        let mut world = running(vec![pay(), SagaStep { pivot: true, ..signal("accept") }], 0)?;
        world.restore(0)?;
        if is_early {
            complete(&mut world, "accept", done("yes"))?;
        }
        work_off(&mut world, PAY)?;
        assert_eq!(complete(&mut world, "accept", done("yes"))?, completed(is_early));
        shows(&world, Running, "NEEDS_REVIEW", &[]);
        retry(&mut world, "accept")?;
        assert_eq!(info(&world)?.phase, Completed);
    }
    Ok(())
}

#[test]
fn an_overdue_undo_of_a_fallback_does_not_compensate_its_saga() -> Done {
    let mut world = running(vec![courier(), when("steps.courier.failed", reserve()), pivot()], 0)?;
    world.restore(0)?;
    prove(&mut world, &courier())?;
    deliveries(&mut world, Receive { lease_ms: HOUR, ..with_inbox(RELEASE, 1) })?;
    world.pass(12 * 60_000)?;
    shows(&world, Running, "NEEDS_REVIEW", &[]);
    Ok(())
}

#[test]
fn a_step_that_may_have_ended_otherwise_decides_no_payment() -> Done {
    let quote = || step("quote", "quote", "");
    let mut world =
        running(vec![SagaStep { optional: true, window_ms: 5_000, ..quote() }, when("steps.quote.done", pay())], 0)?;
    world.restore(0)?;
    world.pass(6_000)?;
    is_halted(&world, "pay", HaltCause::Unproven)?;
    retry(&mut world, "pay")?;
    shows(&world, Completed, "", &[("pay", Skipped)]);

    let mut world = running(vec![quote(), when("steps.quote.output.ok", pay())], 0)?;
    world.restore(0)?;
    answer(&mut world, "quote", &acked(r#"{"ok": true}"#))?;
    is_halted(&world, "pay", HaltCause::Unproven)
}

#[test]
fn no_effect_is_no_proof_for_a_step_that_the_lost_cluster_may_have_skipped() -> Done {
    let mut world = restored(vec![courier(), when("steps.courier.done", reserve()), ship()])?;
    inbox(&mut world, VOID, &acked(""))?;
    prove(&mut world, &courier())?;
    inbox(&mut world, RESERVE, &Verdict::NoEffect(failure("NO")))?;
    is_halted(&world, "reserve", HaltCause::Failure)
}

#[test]
fn an_unproven_or_overdue_saga_hears_of_a_failed_signal() -> Done {
    for later_ms in [0, HOUR] {
        let mut world = paid(vec![signal("accept"), ship()])?;
        world.restore(later_ms)?;
        work_off(&mut world, VOID)?;
        assert_eq!(complete(&mut world, "accept", StepResult::Failed(failure("NO")))?, completed(false));
        is_halted(&world, "accept", HaltCause::Failure)?;
    }
    Ok(())
}

#[test]
fn a_pause_keeps_its_end_while_proof_is_lacking() -> Done {
    for pivot in [false, true] {
        let mut world = restored(vec![SagaStep { wait_ms: 20_000, pivot, ..step("rest", "", "") }])?;
        let until = world.now.cluster + 20_000;
        world.pass(10_000)?;
        work_off(&mut world, VOID)?;
        retry(&mut world, "rest")?;
        assert_eq!(step_info(&world, "rest")?.wait_until.map(|at| at.0), Some(until));
    }
    Ok(())
}

#[test]
fn a_list_that_no_cluster_can_have_wanted_is_not_undone() -> Done {
    let mut steps = [vec![pay()], lines()].concat();
    steps[1].when = "input.total > 100".into();
    let mut world = running(steps, 2)?;
    world.restore(0)?;
    force(&mut world)?;
    shows(&world, Compensating, "", &[("pay", Undoing)]);
    Ok(())
}

#[test]
fn a_resent_start_goes_on_only_on_proof() -> Done {
    let mut world = defined(definition(vec![pay(), ship()]))?;
    world.is_modelled = false;
    let headers = [(ticketrail_core::RESENT_HEADER.to_owned(), "true".to_owned())].into();
    change(&mut world, SagaVerb::Start(StartSaga { input: ORDER.into(), headers, ..StartSaga::default() }))?;
    work_off(&mut world, PAY)?;
    is_halted(&world, "ship", HaltCause::Unproven)?;
    Ok(())
}

#[test]
fn the_inbox_of_a_step_does_not_speak_for_an_undo_without_one() -> Done {
    for mut world in [running(vec![pay(), ship()], 0)?, paid(vec![ship()])?] {
        world.restore(0)?;
        inbox(&mut world, PAY, &acked(""))?;
        assert_eq!(take(&mut world, VOID, 1)?.len(), 0);
        is_halted(&world, "ship", HaltCause::Unproven)?;
    }
    Ok(())
}

#[test]
fn a_rejection_without_an_inbox_neither_refunds_nor_ships() -> Done {
    let mut world = restored(vec![step("quote", "quote", ""), ship()])?;
    inbox(&mut world, VOID, &acked(""))?;
    answer(&mut world, "quote", &Verdict::NoEffect(failure("SOLD_OUT")))?;
    is_halted(&world, "quote", HaltCause::Failure)?;

    let mut world = running(vec![courier(), ship()], 0)?;
    world.restore(0)?;
    answer(&mut world, "courier.own", &Verdict::Reject(failure("CANCELLED")))?;
    is_halted(&world, "ship", HaltCause::Unproven)
}

#[test]
fn a_fallback_without_an_undo_is_not_skipped_unasked() -> Done {
    let post = || when("steps.courier.failed", step("post", "post", ""));
    for (steps, stuck) in [(vec![courier(), post(), ship()], "post"), (vec![courier(), ship(), post()], "ship")] {
        let mut world = running(steps, 0)?;
        world.restore(0)?;
        prove(&mut world, &courier())?;
        is_halted(&world, stuck, HaltCause::Unproven)?;
    }
    Ok(())
}

#[test]
fn a_saga_that_has_taken_the_signal_of_its_pivot_does_not_compensate_unasked() -> Done {
    let mut world = restored(vec![SagaStep { pivot: true, ..signal("accept") }])?;
    complete(&mut world, "accept", done(""))?;
    inbox(&mut world, VOID, &undone())?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Undone));
    Ok(())
}

#[test]
fn an_operator_can_continue_a_saga_whose_undos_nobody_serves() -> Done {
    let mut world = restored(vec![reserve(), ship()])?;
    retry(&mut world, "pay")?;
    is_halted(&world, "reserve", HaltCause::Unproven)?;
    retry(&mut world, "reserve")?;
    inbox(&mut world, RESERVE, &acked(""))?;
    shows(&world, Running, "", &[("ship", Live)]);
    Ok(())
}

#[test]
fn a_saga_whose_checks_are_given_up_halts_although_it_was_vouched_for() -> Done {
    let mut world = paid(vec![reserve(), ship()])?;
    work_off(&mut world, RESERVE)?;
    world.restore(0)?;
    inbox(&mut world, RELEASE, &Verdict::Reject(failure("NO_RECORD")))?;
    retry(&mut world, "ship")?;
    retry(&mut world, "pay")?;
    is_halted(&world, "ship", HaltCause::Unproven)?;
    retry(&mut world, "ship")?;
    shows(&world, Running, "", &[("ship", Live)]);
    Ok(())
}

#[test]
fn a_purged_or_overdue_check_halts_a_saga_although_it_was_vouched_for() -> Done {
    let ends: [fn(&mut World) -> Done; 4] = [
        |world| {
            assert_eq!(deliveries(world, with_inbox(VOID, 1))?.len(), 1);
            world.play(Command::PurgeQueue(PurgeQueue { queue: Some(queue(VOID)) })).and_then(|_| world.pass(60_000))
        },
        |world| {
            let taken = deliveries(world, with_inbox(VOID, 1))?;
            world.play(Command::PurgeQueue(PurgeQueue { queue: Some(queue(VOID)) })).map(drop)?;
            settle_all(world, &taken, &Verdict::Release(ticketrail_core::command::Release::default()))
        },
        |world| {
            world.play(Command::PurgeQueue(PurgeQueue { queue: Some(queue(VOID)) })).and_then(|_| world.pass(10_000))
        },
        |world| world.pass(11 * 60_000),
    ];
    for end in ends {
        let mut world = paid(vec![reserve(), ship()])?;
        work_off(&mut world, RESERVE)?;
        take(&mut world, "ship", 1)?;
        world.restore(0)?;
        inbox(&mut world, RELEASE, &Verdict::Reject(failure("NO_RECORD")))?;
        retry(&mut world, "ship")?;
        end(&mut world)?;
        is_halted(&world, "ship", HaltCause::Unproven)?;
        retry(&mut world, "ship")?;
        shows(&world, Running, "", &[("ship", Live)]);
    }
    Ok(())
}

proptest! {
    #[test]
    fn the_invariants_hold_and_the_saga_ends_whatever_follows_a_restore(
        has_keys: bool,
        acts in prop::collection::vec((0u8..24, 0usize..8), 1..30),
    ) {
        play_to_the_end(has_keys, &acts).map_err(TestCaseError::fail)?;
    }
}

fn play_to_the_end(has_keys: bool, acts: &[(u8, usize)]) -> Done {
    let mut steps = order();
    steps[1].key = "item.sku".into();
    steps.pop();
    steps.push(ship());
    let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
    let settings = Some(QueueSettings { key_by: has_keys.then(|| "header:seller".into()), ..QueueSettings::default() });
    world
        .play(Command::CreateQueue(CreateQueue { queue: Some(queue(RESERVE)), settings }))?
        .map_err(|why| format!("{why:?}"))?;
    define(&mut world, definition(steps))?;
    start(&mut world, &input(3))?;
    let mending = [(0, 0), (0, 1), (0, 2), (14, 0)].into_iter().cycle().take(200);
    for (act, pick) in acts.iter().copied().chain([(23, 0)]).chain(mending) {
        let saga = info(&world)?;
        if matches!(saga.phase, Completed | Compensated) {
            return Ok(());
        }
        let step = saga.current.iter().cycle().nth(pick).ok_or("expected an open step")?;
        let low_risk = r#"{"risk": "low"}"#;
        match act {
            0..=13 => {
                let taken = deliveries(
                    &mut world,
                    Receive { answers_checks: !(8..=9).contains(&act), ..with_inbox(&step.queue, 1) },
                )?;
                let verdict = match act {
                    _ if taken.is_empty() => continue,
                    10 => undone(),
                    11 => Verdict::NoEffect(failure("NO")),
                    12 => unavailable(),
                    13 => continue,
                    _ => acked(low_risk),
                };
                settle_all(&mut world, &taken, &verdict)?;
            }
            14..=16 => drop(retry(&mut world, &step.name)?),
            17 => drop(complete(&mut world, &step.name, done(low_risk))?),
            18 => drop(if pick < 3 { force(&mut world)? } else { cancel(&mut world)? }),
            19..=22 => drop(world.restore(if pick == 0 { HOUR } else { 0 })?),
            _ => world.pass(130_000)?,
        }
    }
    Err(format!("expected the saga to end:\n{}", world.transcript.join("\n")))
}
