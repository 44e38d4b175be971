//! A marked saga holds its events while a lost cancel may still come, and during a halt.

use ticketrail_core::command::{CreateTopic, Subscribe, TopicRef};
use ticketrail_core::query::{HaltCause, SagaEventKind};

use super::super::marked::{force, is_halted, ship};
use super::super::proof::{inbox, with_inbox};
use super::*;
use crate::sagas::histories::completed;
use crate::sagas::world::BEFORE_CHECKS;

fn announced(step: SagaStep) -> SagaStep {
    SagaStep { publish: "order-events".into(), ..step }
}

fn pause() -> SagaStep {
    SagaStep { wait_ms: 5_000, ..step("cool-off", "", "") }
}

fn approve() -> SagaStep {
    announced(signal("approve"))
}

/// Restores a cluster whose queue `news` gets the events.
fn restore(world: World) -> Result<World, String> {
    let mut world = World { is_modelled: false, ..world };
    let topic = Some(TopicRef { namespace: "shop".into(), name: "order-events".into() });
    let subscribe = Subscribe { topic: topic.clone(), queue: "news".into(), auto_create: true, ..Subscribe::default() };
    for command in
        [Command::CreateTopic(CreateTopic { topic, ..CreateTopic::default() }), Command::Subscribe(subscribe)]
    {
        world.play(command)?.map_err(|refusal| format!("{refusal:?}"))?;
    }
    world.restore(0)?;
    Ok(world)
}

fn restored(steps: Vec<SagaStep>) -> Result<World, String> {
    restore(paid(steps)?)
}

/// Takes the events, each as its step and its status.
fn news(world: &mut World) -> Result<Vec<String>, String> {
    let told = |delivery: Delivery| {
        let tags = ["step", "status"].into_iter().filter_map(|tag| delivery.content.tags.get(tag).cloned());
        Vec::from_iter(tags).join(" ")
    };
    Ok(work_off(world, "news")?.into_iter().map(told).collect())
}

/// A saga in which the step `news` has ended without a worker, in each way, and `rest` follows.
fn with_news(rest: &[SagaStep]) -> Result<Vec<World>, String> {
    let named = |step| SagaStep { name: "news".into(), ..announced(step) };
    let mut list = each("news", "input.lines", vec![when("false", plain("wrap"))]);
    list[0] = announced(list[0].clone());
    let ways = [
        (vec![named(pause())], false),
        (vec![pause(), named(step("", "", ""))], false),
        (vec![named(signal(""))], true),
        (vec![pause(), named(signal(""))], true),
        (vec![pause(), named(plain("weigh"))], true),
        ([vec![pause()], list].concat(), false),
    ];
    let play = |(steps, is_told)| {
        let mut world = restored([vec![without_undo(pay())], steps, rest.to_vec()].concat())?;
        if is_told {
            complete(&mut world, "news", done(""))?;
        }
        world.pass(6_000)?;
        is_empty(&world, "news");
        Ok(world)
    };
    ways.into_iter().map(play).collect()
}

#[test]
fn no_event_overtakes_a_lost_cancel() -> Done {
    for rest in [vec![], vec![signal("pickup")], vec![plain("pack")], vec![ship()]] {
        for mut world in with_news(&rest)? {
            cancel(&mut world)?;
            force(&mut world)?;
            assert_eq!(info(&world)?.phase, Compensated);
            is_empty(&world, "news");
        }
    }
    Ok(())
}

#[test]
fn no_step_begins_before_the_event_is_out() -> Done {
    for (next, own) in [(plain("pack"), "pack"), (ship(), "ship SHIPPED")] {
        for mut world in with_news(&[announced(next.clone())])? {
            is_halted(&world, &next.name, HaltCause::Unproven)?;
            retry(&mut world, &next.name)?;
            assert_eq!(news(&mut world)?, ["news"]);
            inbox(&mut world, &next.queue, &acked(""))?;
            assert_eq!(info(&world)?.phase, Completed);
            assert_eq!(news(&mut world)?, [own]);
        }
    }
    Ok(())
}

fn veto() -> SagaStep {
    SagaStep { window_ms: 6_000, ..optional(signal("veto")) }
}

/// The saga ships 6 seconds from now, and no sooner.
#[track_caller]
fn has_full_window(world: &mut World) -> Done {
    world.pass(5_000)?;
    is_empty(world, "ship");
    world.pass(1_500)?;
    assert_eq!(inbox(world, "ship", &acked(""))?, ["ship"]);
    Ok(())
}

#[test]
fn a_window_begins_only_when_the_event_that_asks_for_its_signal_is_out() -> Done {
    let ask = announced(step("ask", "", ""));
    let steps = vec![signal("go"), ask, veto(), behind(&["go"], pay()), behind(&["veto", "pay"], ship())];
    let mut world = restore(started(steps, ORDER)?)?;
    complete(&mut world, "go", done(""))?;
    inbox(&mut world, PAY, &acked(""))?;
    world.pass(7_000)?;
    inbox(&mut world, VOID, &acked(""))?;
    is_empty(&world, "ship");
    is_halted(&world, "veto", HaltCause::Unproven)?;
    retry(&mut world, "veto")?;
    assert_eq!(news(&mut world)?, ["ask"]);
    inbox(&mut world, PAY, &acked(""))?;
    inbox(&mut world, VOID, &acked(""))?;
    has_full_window(&mut world)
}

#[test]
fn an_open_window_has_its_full_length_after_the_events_that_a_check_has_held() -> Done {
    for beside in [veto(), SagaStep { window_ms: 6_000, ..optional(plain("veto")) }] {
        for answer_ms in [4_000, 7_000, 20_000] {
            let steps = vec![announced(pay()), behind(&[], beside.clone()), behind(&["veto", "pay"], ship())];
            let mut world = restore(started(steps, ORDER)?)?;
            inbox(&mut world, PAY, &acked(""))?;
            world.pass(answer_ms)?;
            inbox(&mut world, VOID, &acked(""))?;
            assert_eq!(news(&mut world)?, ["pay"]);
            has_full_window(&mut world)?;
        }
    }
    Ok(())
}

#[test]
fn an_event_that_goes_out_at_once_extends_no_window() -> Done {
    let steps = vec![announced(plain("weigh")), behind(&[], veto()), behind(&["veto", "weigh"], ship())];
    let mut world = restore(started(steps, ORDER)?)?;
    world.pass(4_000)?;
    inbox(&mut world, "weigh", &acked(""))?;
    world.pass(2_500)?;
    assert_eq!(inbox(&mut world, "ship", &acked(""))?, ["ship"]);
    assert_eq!(news(&mut world)?, ["weigh"]);
    Ok(())
}

#[test]
fn a_retry_publishes_the_event_for_which_a_worker_waits() -> Done {
    let waits = SagaStep { window_ms: 4_000, ..plain("use") };
    let mut world = restore(started(vec![signal("go"), announced(step("placed", "", "")), waits, ship()], ORDER)?)?;
    complete(&mut world, "go", done(""))?;
    world.pass(5_000)?;
    retry(&mut world, "use")?;
    assert_eq!(news(&mut world)?, ["placed"]);
    assert_eq!(inbox(&mut world, "use", &acked(""))?, ["use"]);
    Ok(())
}

#[test]
fn the_retry_of_another_halt_leads_to_one_that_releases_the_event() -> Done {
    let mut world = restore(started(vec![approve(), plain("pack")], ORDER)?)?;
    cancel(&mut world)?;
    complete(&mut world, "approve", done(""))?;
    retry(&mut world, "pack")?;
    is_halted(&world, "pack", HaltCause::Unproven)?;
    is_empty(&world, "news");
    retry(&mut world, "pack")?;
    assert_eq!(news(&mut world)?, ["approve"]);
    Ok(())
}

#[test]
fn the_timeline_shows_that_an_event_is_held_and_dropped() -> Done {
    let mut world = restore(started(vec![approve(), plain("pack")], ORDER)?)?;
    complete(&mut world, "approve", done(""))?;
    let reason = info(&world)?.events.pop().ok_or("expected an event")?.text;
    assert!(reason.ends_with("it holds events until it goes on"), "{reason}");
    force(&mut world)?;
    let lost = info(&world)?.events.into_iter().filter(|event| event.kind == SagaEventKind::NotPublished);
    let lost = Vec::from_iter(lost.map(|event| format!("{} {} {}", event.step, event.code, event.text)));
    assert_eq!(lost, ["approve dropped order-events"]);
    Ok(())
}

#[test]
fn a_saga_that_may_wait_for_its_subscriber_halts_and_publishes_once_after_the_retry() -> Done {
    for mut world in with_news(&[signal("pickup")])? {
        is_halted(&world, "pickup", HaltCause::Unproven)?;
        retry(&mut world, "pickup")?;
        assert_eq!(news(&mut world)?, ["news"]);
        complete(&mut world, "pickup", done(""))?;
        assert_eq!(info(&world)?.phase, Completed);
        is_empty(&world, "news");
    }
    Ok(())
}

#[test]
fn an_open_check_holds_the_event_until_its_answer() -> Done {
    for (answer, published) in [(acked(""), 1), (Verdict::Reject(failure("STEP_UNDONE")), 0)] {
        let mut paused = restored(vec![pay(), announced(pause()), signal("pickup")])?;
        paused.pass(6_000)?;
        let mut worked = restore(started(vec![announced(pay()), signal("pickup")], ORDER)?)?;
        inbox(&mut worked, PAY, &acked(""))?;
        for mut world in [paused, worked] {
            is_empty(&world, "news");
            inbox(&mut world, VOID, &answer)?;
            assert_eq!((info(&world)?.halted_by, news(&mut world)?.len()), (None, published));
        }
    }
    Ok(())
}

#[test]
fn it_needs_no_retry_once_a_worker_has_answered() -> Done {
    let mut world = restored(vec![pay(), announced(pause()), plain("pack")])?;
    inbox(&mut world, VOID, &acked(""))?;
    world.pass(6_000)?;
    assert_eq!((info(&world)?.halted_by, world.messages("news")?.len()), (None, 1));
    Ok(())
}

#[test]
fn the_events_of_a_halt_keep_their_order_and_their_status() -> Done {
    for goes_on in [true, false] {
        let with_status = |status: &str, step| SagaStep { status: status.into(), ..step };
        let steps = vec![
            with_status("PAID", pay()),
            approve(),
            behind(&["pay"], announced(plain("weigh"))),
            behind(&["pay"], with_status("LABELLED", announced(signal("label")))),
            behind(&["approve", "weigh", "label"], ship()),
        ];
        let mut world = restored(steps)?;
        inbox(&mut world, VOID, &acked(""))?;
        let leased = deliveries(&mut world, with_inbox("weigh", 1))?;
        cancel(&mut world)?;
        settle_all(&mut world, &leased, &acked(""))?;
        complete(&mut world, "approve", done(""))?;
        complete(&mut world, "label", done(""))?;
        is_halted(&world, "ship", HaltCause::Cancelled)?;
        is_empty(&world, "news");
        if goes_on {
            retry(&mut world, "ship")?;
            inbox(&mut world, "ship", &acked(""))?;
            assert_eq!(news(&mut world)?, ["weigh PAID", "approve PAID", "label LABELLED"]);
        } else {
            force(&mut world)?;
            inbox(&mut world, VOID, &acked(""))?;
            assert_eq!((info(&world)?.phase, news(&mut world)?.len()), (Compensated, 0));
        }
    }
    Ok(())
}

#[test]
fn a_saga_of_signals_alone_takes_them_all_and_completes_only_after_a_retry() -> Done {
    for (pickup, told) in [(done(""), vec!["approve", "pickup"]), (StepResult::Failed(failure("NO")), vec!["approve"])]
    {
        let steps = vec![approve(), optional(announced(signal("pickup"))), signal("arrive")];
        let mut world = restore(started(steps, ORDER)?)?;
        for (step, result) in [("approve", done("")), ("pickup", pickup), ("arrive", done(""))] {
            assert_eq!(complete(&mut world, step, result.clone())?, completed(false), "{step}");
            assert_eq!(complete(&mut world, step, result)?, completed(true), "{step}");
        }
        is_halted(&world, "arrive", HaltCause::Unproven)?;
        is_empty(&world, "news");
        retry(&mut world, "arrive")?;
        assert_eq!(info(&world)?.phase, Completed);
        assert_eq!(news(&mut world)?, told);
    }
    Ok(())
}

#[test]
fn such_a_saga_without_events_completes_by_itself() -> Done {
    let mut world = restore(started(vec![signal("approve")], ORDER)?)?;
    complete(&mut world, "approve", done(""))?;
    assert_eq!(info(&world)?.phase, Completed);
    Ok(())
}

#[test]
fn a_held_event_outlasts_a_migration_and_another_restore() -> Done {
    let mut world = restored(vec![without_undo(pay()), approve(), plain("pack")])?;
    complete(&mut world, "approve", done(""))?;
    moves_if_allowed(&mut world, renumbered(vec![without_undo(pay()), signal("approve"), plain("pack")]))?;
    world.restore(0)?;
    retry(&mut world, "pack")?;
    is_halted(&world, "pack", HaltCause::Migrated)?;
    is_empty(&world, "news");
    retry(&mut world, "pack")?;
    assert_eq!(news(&mut world)?, ["approve"]);
    Ok(())
}

#[test]
fn an_event_that_a_migration_adds_to_a_running_pause_halts_too() -> Done {
    let mut world = restored(vec![without_undo(pay()), pause(), plain("pack")])?;
    moves(&mut world, vec![without_undo(pay()), announced(pause()), plain("pack")])?;
    world.pass(6_000)?;
    assert_eq!(info(&world)?.halted_by, Some(HaltCause::Migrated));
    is_empty(&world, "news");
    Ok(())
}

/// A restored saga with a large input, which has got these signals. Each publishes, and `shipped` is a pivot.
fn overfull(signals: &[&str], rest: Vec<SagaStep>) -> Result<World, String> {
    let steps = signals.iter().map(|name| announced(SagaStep { pivot: *name == "shipped", ..signal(name) }));
    let mut world = restore(started(steps.chain(rest).collect(), &"x".repeat(1_000_000))?)?;
    for name in signals {
        complete(&mut world, name, done(""))?;
    }
    Ok(world)
}

#[test]
fn events_that_do_not_fit_the_entry_of_a_retry_follow_by_themselves() -> Done {
    for signals in [["a", "b", "c", "d", "shipped"], ["shipped", "a", "b", "c", "d"]] {
        let mut world = overfull(&signals, vec![optional(signal("rating")), announced(step("closed", "", ""))])?;
        retry(&mut world, "shipped")?;
        assert_eq!(news(&mut world)?, signals[..4]);
        assert_eq!(complete(&mut world, "rating", StepResult::Failed(failure("NO")))?, completed(false));
        assert_eq!(info(&world)?.phase, Completed);
        world.pass(10)?;
        assert_eq!(news(&mut world)?, [signals[4], "closed"]);
    }
    Ok(())
}

#[test]
fn a_cancel_drops_no_event_that_has_been_released() -> Done {
    let signals = ["a", "b", "c", "d", "e", "f"];
    let mut world = overfull(&signals, vec![ship()])?;
    retry(&mut world, "ship")?;
    force(&mut world)?;
    assert_eq!(info(&world)?.phase, Compensated);
    assert_eq!(news(&mut world)?, signals[..4]);
    world.pass(10)?;
    assert_eq!(news(&mut world)?, signals[4..]);
    Ok(())
}

#[test]
fn a_saga_that_an_older_format_has_marked_holds_its_events_from_the_upgrade_on() -> Done {
    let mut world = World::in_format(BEFORE_CHECKS)?;
    define(&mut world, definition(vec![approve(), announced(signal("label")), plain("pack")]))?;
    start(&mut world, ORDER)?;
    let mut world = restore(world)?;
    cancel(&mut world)?;
    complete(&mut world, "approve", done(""))?;
    assert_eq!(news(&mut world)?, ["approve"]);
    world.play(Command::UseFormat(UseFormat::newest()))?.map_err(|refusal| format!("{refusal:?}"))?;
    complete(&mut world, "label", done(""))?;
    is_empty(&world, "news");
    retry(&mut world, "pack")?;
    assert_eq!(news(&mut world)?, ["label"]);
    Ok(())
}
