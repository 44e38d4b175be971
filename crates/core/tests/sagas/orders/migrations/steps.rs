//! Steps are added, removed, reordered and changed.

use MigrationCause::{KindChanged, NowRequired, OrderChanged, PivotMoved, StepRemoved, Unreadable};
use ticketrail_core::command::{CreateTopic, Subscribe, TopicRef};
use ticketrail_core::query::SagaEventKind;

use super::*;

#[test]
fn steps_that_have_not_begun_may_change_in_any_way() -> Done {
    let mut world = paid(vec![pay(), plain("pack"), plain("print"), plain("label"), signal("ship")])?;
    let result = moves(&mut world, vec![pay(), plain("pack"), plain("ship"), plain("weigh"), plain("label")])?;
    assert_eq!((result.from_version, result.started_steps.len(), info(&world)?.version), (1, 0, 2));
    for name in ["pack", "ship", "weigh", "label"] {
        do_one(&mut world, name)?;
    }
    is_empty(&world, "print");
    shows(&world, Completed, "", &[]);
    end(&world)
}

#[test]
fn steps_whose_turn_has_come_start_in_the_same_entry() -> Done {
    let mut world = paid(vec![pay(), plain("pack"), plain("label")])?;
    let steps = vec![pay(), plain("pack"), behind(&["pay"], plain("label")), behind(&[], plain("fraud"))];
    assert_eq!(moves(&mut world, steps)?.started_steps, ["label", "fraud"]);
    shows(&world, Running, "", &[("pack", Live), ("label", Live), ("fraud", Live)]);
    Ok(())
}

#[test]
fn a_begun_step_is_neither_removed_nor_renamed_nor_of_another_kind() -> Done {
    let mut world = paid(vec![pay(), plain("pack"), plain("label")])?;
    complete(&mut world, "label", done(""))?;
    stays(&mut world, vec![plain("pack"), plain("label")], StepRemoved, "pay")?;
    stays(&mut world, vec![step("charge", PAY, VOID), plain("pack"), plain("label")], StepRemoved, "pay")?;
    stays(&mut world, vec![pay(), plain("label")], StepRemoved, "pack")?;
    stays(&mut world, vec![pay(), plain("pack")], StepRemoved, "label")?;
    stays(&mut world, vec![pay(), signal("pack"), plain("label")], KindChanged, "pack")
}

#[test]
fn a_begun_step_follows_only_done_ones_unless_it_was_completed_early() -> Done {
    let mut world = paid(vec![pay(), plain("pack"), plain("label")])?;
    complete(&mut world, "label", done("early"))?;
    stays(&mut world, vec![plain("fraud"), pay(), plain("pack"), plain("label")], OrderChanged, "pay")?;
    stays(&mut world, vec![pay(), plain("fraud"), plain("pack"), plain("label")], OrderChanged, "pack")?;
    moves(&mut world, vec![pay(), plain("pack"), plain("weigh"), plain("label"), plain("ship")])?;
    do_one(&mut world, "pack")?;
    do_one(&mut world, "weigh")?;
    is_empty(&world, "label");
    assert_eq!(outputs(&work_off(&mut world, "ship")?[0])[3], "label: early");
    end(&world)
}

#[test]
fn the_pivot_moves_only_among_steps_that_have_not_begun() -> Done {
    let as_pivot = |name| SagaStep { pivot: true, ..plain(name) };
    let mut world = started(vec![plain("fraud"), plain("pack"), as_pivot("ship"), plain("mail")], ORDER)?;
    do_one(&mut world, "fraud")?;
    stays(&mut world, vec![plain("fraud"), as_pivot("pack"), plain("ship"), plain("mail")], PivotMoved, "pack")?;
    moves(&mut world, vec![plain("fraud"), plain("pack"), plain("ship"), as_pivot("mail")])?;
    do_one(&mut world, "pack")?;
    do_one(&mut world, "ship")?;
    stays(&mut world, vec![plain("fraud"), plain("pack"), plain("ship"), plain("mail")], PivotMoved, "mail")?;

    let mut world = started(vec![plain("fraud"), as_pivot("ship"), plain("mail")], ORDER)?;
    complete(&mut world, "mail", done(""))?;
    stays(&mut world, vec![plain("fraud"), plain("mail"), as_pivot("ship")], PivotMoved, "mail")
}

#[test]
fn a_failure_that_counts_as_done_stays_optional() -> Done {
    for attempts in [0, 1] {
        let mut world = started(vec![optional(plain("gift")), plain("pack")], ORDER)?;
        (0..attempts).try_for_each(|_| answer(&mut world, "gift", &unavailable()))?;
        answer(&mut world, "gift", &rejected())?;
        shows(&world, Running, "", &[("gift", [Failed, Unknown][attempts])]);
        stays(&mut world, vec![plain("gift"), plain("pack")], NowRequired, "gift")?;
    }
    let mut world = started(vec![plain("pack"), optional(plain("gift"))], ORDER)?;
    complete(&mut world, "gift", StepResult::Failed(failure("NO")))?;
    stays(&mut world, vec![plain("pack"), plain("gift")], NowRequired, "gift")
}

#[test]
fn a_live_step_that_becomes_required_fails_its_saga() -> Done {
    let mut world = paid(vec![pay(), optional(plain("gift")), plain("pack")])?;
    moves(&mut world, vec![pay(), plain("gift"), plain("pack")])?;
    answer(&mut world, "gift", &rejected())?;
    shows(&world, Compensating, "", &[("pay", Undoing)]);
    Ok(())
}

#[test]
fn the_stored_data_must_be_readable_for_the_target() -> Done {
    let mut world = started(vec![pay(), plain("pack")], ORDER)?;
    answer(&mut world, PAY, &acked(r#"{"risk": "low"}"#))?;
    for wrong in [
        vec![when("input.gift", plain("wrap"))],
        each("lines", "input.total", vec![reserve()]),
        vec![when("steps.pay.output.score > 1", plain("review"))],
    ] {
        let result = migrate(&mut world, definition([vec![pay(), plain("pack")], wrong].concat()))?;
        assert_eq!(result.cause, Some(Unreadable.into()), "{result:?}");
    }
    let to_come = when("steps.pack.output.heavy", plain("freight"));
    moves(&mut world, vec![pay(), plain("pack"), when(r#"steps.pay.output.risk == "low""#, plain("wrap")), to_come])?;
    Ok(())
}

#[test]
fn a_step_whose_condition_only_waits_has_not_begun() -> Done {
    let mut world = started(vec![courier(), when("steps.courier.failed", plain("partner")), plain("pack")], ORDER)?;
    answer(&mut world, "courier.own", &unavailable())?;
    answer(&mut world, "courier.own", &rejected())?;
    assert!(step_info(&world, "partner")?.waits_for_undo);
    assert_eq!(moves(&mut world, vec![courier(), plain("pack")])?.started_steps, ["pack"]);
    do_one(&mut world, "pack")?;
    do_one(&mut world, "courier.cancel")?;
    shows(&world, Completed, "", &[("courier", Undone)]);
    end(&world)
}

#[test]
fn what_became_of_each_step_stays_with_its_name() -> Done {
    let steps = vec![
        pay(),
        when("input.total > 100", plain("insure")),
        optional(plain("gift")),
        courier(),
        optional(plain("survey")),
        reserve(),
        signal("approve"),
        plain("pack"),
    ];
    let mut world = paid(steps.clone())?;
    answer(&mut world, "gift", &rejected())?;
    for name in ["courier.own", "survey"] {
        answer(&mut world, name, &unavailable())?;
        answer(&mut world, name, &rejected())?;
    }
    do_one(&mut world, "courier.cancel")?;
    complete(&mut world, "approve", done("yes"))?;
    let before = info(&world)?.steps;
    moves(&mut world, renumbered(steps))?;
    assert_eq!(info(&world)?.steps[1..], before);
    do_one(&mut world, RESERVE)?;
    do_one(&mut world, "pack")?;
    shows(&world, Completed, "", &[("insure", Skipped), ("gift", Failed), ("courier", Undone), ("survey", Unknown)]);
    end(&world)
}

#[test]
fn outputs_stay_with_their_names() -> Done {
    let (first, second) = (behind(&[], pay()), behind(&[], reserve()));
    let mut world = paid(vec![first.clone(), second.clone(), behind(&["pay", "reserve"], plain("pack"))])?;
    do_one(&mut world, RESERVE)?;
    moves(&mut world, vec![behind(&["pay", "reserve"], plain("pack")), first, second])?;
    let packed = work_off(&mut world, "pack")?;
    assert_eq!(outputs(&packed[0]), ["pay: of payment.hold", "reserve: of stock.reserve"]);
    end(&world)
}

#[test]
fn deadlines_windows_and_pauses_keep_their_ends() -> Done {
    let steps = |ms: u64| {
        let (pause, approve) = (SagaStep { wait_ms: ms, ..step("pause", "", "") }, optional(signal("approve")));
        vec![pause, SagaStep { window_ms: 2 * ms, ..behind(&[], approve) }, behind(&["pause", "approve"], pay())]
    };
    let mut world = started(steps(20_000), ORDER)?;
    let deadline = info(&world)?.deadline;
    world.pass(10_000)?;
    let target = SagaDefinition { deadline_ms: 3_600_000, ..definition(renumbered(steps(300_000))) };
    let command = MigrateSaga { allow_branch_changes: true, ..request(world.store(target)?, &["o-1"]) };
    assert_eq!(results(&mut world, &command)?[0].outcome(), MigrationOutcome::Migrated);
    world.pass(10_000)?;
    shows(&world, Running, "", &[("pause", SagaStepState::Done), ("approve", Live)]);
    world.pass(20_000)?;
    shows(&world, Running, "", &[("approve", Failed), ("pay", Live)]);
    assert_eq!(info(&world)?.deadline, deadline);
    world.outage(15 * 60_000)?;
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

#[test]
fn the_timeline_says_who_moved_it_and_keeps_its_names() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    let mut steps = vec![pay(), plain("pack")];
    for (identity, reason, text) in [
        ("alice", "a forgotten step", "from version 1 to 2 by alice: a forgotten step"),
        ("alice", "", "from version 2 to 3 by alice"),
        ("", "again", "from version 3 to 4: again"),
        ("", "", "from version 4 to 5"),
    ] {
        let before = info(&world)?.events;
        steps[0].after.get_or_insert_default();
        steps.insert(0, behind(&["pack"], plain(&format!("mail-{}", steps.len()))));
        let version = world.store(definition(steps.clone()))?;
        results(
            &mut world,
            &MigrateSaga { identity: identity.into(), reason: reason.into(), ..request(version, &["o-1"]) },
        )?;
        let mut events = info(&world)?.events;
        let last = events.pop().ok_or("expected an event")?;
        assert_eq!((last.kind, &*last.step, &*last.code, &*last.text), (SagaEventKind::Migrated, "", "", text));
        assert_eq!(events, before);
    }
    Ok(())
}

#[test]
fn a_done_step_publishes_nothing_again() -> Done {
    let announced = |status: &str, step| SagaStep { status: status.into(), publish: "order-events".into(), ..step };
    let mut world = defined(definition(vec![announced("PAID", pay()), plain("pack")]))?;
    let topic = Some(TopicRef { namespace: "shop".into(), name: "order-events".into() });
    let subscribe = Subscribe { topic: topic.clone(), queue: "news".into(), auto_create: true, ..Subscribe::default() };
    for command in
        [Command::CreateTopic(CreateTopic { topic, ..CreateTopic::default() }), Command::Subscribe(subscribe)]
    {
        world.play(command)?.map_err(|refusal| format!("{refusal:?}"))?;
    }
    start(&mut world, ORDER)?;
    do_one(&mut world, PAY)?;
    moves_if_allowed(&mut world, renumbered(vec![announced("CHARGED", pay()), announced("PACKED", plain("pack"))]))?;
    assert_eq!(world.messages("news")?.len(), 1);
    do_one(&mut world, "pack")?;
    assert_eq!(world.messages("news")?.len(), 2);
    end(&world)
}
