//! Work that a worker of the old queue may have done changes its queue only if the operator allows that.

use ticketrail_core::command::Release;

use super::super::marked::{force, ship};
use super::undos::flags;
use super::*;

/// Tries to move `o-1` without allowing repeats. Returns the step for which it is refused, after it has moved it all the same.
#[track_caller]
fn may_repeat(world: &mut World, steps: Vec<SagaStep>) -> Result<Option<String>, String> {
    let command = request(world.store(definition(steps))?, &["o-1"]);
    let result = results(world, &MigrateSaga { allow_repeats: false, ..command.clone() })?.remove(0);
    if result.outcome() == MigrationOutcome::Migrated {
        return Ok(None);
    }
    assert_eq!(result.cause, Some(MigrationCause::MayRepeat.into()), "{result:?}");
    assert_eq!(results(world, &command)?.remove(0).outcome(), MigrationOutcome::Migrated);
    Ok(Some(result.step))
}

type Attempt = fn(&mut World, &str, &str) -> Done;

/// What the worker of a queue does with a step that then waits for another attempt.
const UNANSWERED: [Attempt; 3] = [
    |world, queue, _| receive(world, queue).and_then(|_| world.pass(90_000)),
    |world, queue, _| answer(world, queue, &unavailable()),
    |world, queue, _| answer(world, queue, &Verdict::Release(Release::default())),
];

/// The same for one that gets stuck, and that an operator may have retried.
const STUCK: [Attempt; 3] = [
    |world, queue, _| answer(world, queue, &unavailable()).and_then(|()| answer(world, queue, &rejected())),
    |world, queue, step| UNANSWERED[2](world, queue, step).and_then(|()| world.pass(86_400_000)),
    |world, queue, step| STUCK[1](world, queue, step).and_then(|()| retry(world, step).map(drop)),
];

fn cancelled() -> Result<World, String> {
    let mut world = paid(vec![pay(), signal("approve")])?;
    cancel(&mut world)?;
    Ok(world)
}

fn refunding() -> Vec<SagaStep> {
    vec![undone_in("refunds", pay()), signal("approve")]
}

#[test]
fn an_undo_that_the_old_worker_may_have_done_does_not_move_unasked() -> Done {
    assert_eq!(may_repeat(&mut cancelled()?, refunding())?, None);
    for attempt in UNANSWERED.into_iter().chain(STUCK) {
        let mut world = cancelled()?;
        attempt(&mut world, VOID, "pay")?;
        assert_eq!(may_repeat(&mut world, renumbered(refunding()))?.as_deref(), Some("pay"));
    }
    Ok(())
}

#[test]
fn nor_does_a_step_on_either_side_of_the_pivot() -> Done {
    for (steps, attempts) in [
        (vec![pay(), optional(plain("ship")), pivot()], UNANSWERED.to_vec()),
        (vec![pay(), ship()], [UNANSWERED, STUCK].concat()),
        (vec![pay(), pivot(), plain("ship")], [UNANSWERED, STUCK].concat()),
    ] {
        let moved =
            |step: &SagaStep| if step.name == "ship" { in_queue("freight", step.clone()) } else { step.clone() };
        let target = || steps.iter().map(moved).collect();
        assert_eq!(may_repeat(&mut paid(steps.clone())?, target())?, None);
        for attempt in attempts {
            let mut world = paid(steps.clone())?;
            attempt(&mut world, "ship", "ship")?;
            assert_eq!(may_repeat(&mut world, target())?.as_deref(), Some("ship"));
        }
    }
    Ok(())
}

#[test]
fn a_step_that_was_rejected_at_once_or_keeps_its_queue_moves() -> Done {
    let mut world = paid(vec![pay(), pivot(), plain("mail")])?;
    answer(&mut world, "mail", &rejected())?;
    assert_eq!(may_repeat(&mut world, vec![pay(), pivot(), in_queue("post", plain("mail"))])?, None);

    let mut world = started(vec![pay(), ship()], ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    assert_eq!(may_repeat(&mut world, vec![pay(), in_queue("freight", ship())])?, None);
    Ok(())
}

#[test]
fn the_lost_cluster_may_have_run_any_undo() -> Done {
    let after_restore = |world: World, target| {
        let mut world = World { is_modelled: false, ..world };
        world.restore(0)?;
        may_repeat(&mut world, target)
    };
    let order = || vec![pay(), signal("approve")];
    for world in [started(order(), ORDER)?, paid(order())?, cancelled()?] {
        assert_eq!(after_restore(world, refunding())?.as_deref(), Some("pay"));
    }
    let confirmed = paid(vec![pay(), pivot(), signal("approve")])?;
    let target = vec![undone_in("refunds", pay()), pivot(), signal("approve")];
    assert_eq!(after_restore(confirmed, target)?.as_deref(), Some("pay"));
    Ok(())
}

#[test]
fn that_includes_the_undos_of_items_that_only_the_lost_cluster_has_begun() -> Done {
    let order = |undo| {
        [vec![signal("approve")], each("lines", "input", vec![undone_in(undo, reserve())]), vec![pay(), ship()]]
            .concat()
    };
    let mut world = World { is_modelled: false, ..started(order(RELEASE), "[1, 2]")? };
    world.restore(0)?;
    complete(&mut world, "pay", done(""))?;
    force(&mut world)?;
    is_empty(&world, RELEASE);
    assert_eq!(may_repeat(&mut world, order("putback"))?.as_deref(), Some("reserve"));
    work_off(&mut world, VOID)?;
    assert_eq!(flags(&work_off(&mut world, "putback")?), [(true, true); 2]);
    Ok(())
}

#[test]
fn and_the_undo_of_a_step_that_a_worker_holds_at_a_forced_cancel() -> Done {
    let mut world = World { is_modelled: false, ..started(vec![pay(), signal("approve")], ORDER)? };
    world.restore(0)?;
    let receive = Receive { queues: vec![queue(PAY)], max: 1, lease_ms: 30_000, ..Receive::default() };
    world.play(Command::Receive(receive))?.map_err(|refusal| format!("{refusal:?}"))?;
    force(&mut world)?;
    shows(&world, Compensating, "", &[("pay", Live)]);
    assert_eq!(may_repeat(&mut world, refunding())?.as_deref(), Some("pay"));
    Ok(())
}

#[test]
fn the_refusal_names_each_step_and_item() -> Done {
    let order = |mail, stock| {
        let mut lines = each("lines", "input", vec![in_queue(stock, reserve())]);
        lines[0].after = after(&[]);
        [vec![in_queue(mail, plain("mail"))], lines].concat()
    };
    let mut world = started(order("mail", RESERVE), "[1]")?;
    for queue in ["mail", RESERVE] {
        answer(&mut world, queue, &unavailable())?;
    }
    let command = request(world.store(definition(order("post", "store")))?, &["o-1"]);
    let text = results(&mut world, &MigrateSaga { allow_repeats: false, ..command })?.remove(0).text;
    assert!(text.starts_with("mail, reserve[0] would go to a new queue"), "{text}");
    Ok(())
}

#[test]
fn someone_may_have_made_up_for_an_undo_that_a_restored_saga_gains() -> Done {
    for is_cancelled in [false, true] {
        let mut world = started(vec![reserve(), without_undo(pay()), signal("approve")], ORDER)?;
        do_one(&mut world, RESERVE)?;
        do_one(&mut world, PAY)?;
        if is_cancelled {
            cancel(&mut world)?;
        }
        world.is_modelled = false;
        world.restore(0)?;
        assert_eq!(may_repeat(&mut world, vec![reserve(), pay(), signal("approve")])?.as_deref(), Some("pay"));
    }
    Ok(())
}

#[test]
fn a_saga_that_cannot_halt_is_refused_for_a_version_that_was_rolled_back() -> Done {
    let confirmed = |queue| vec![pay(), pivot(), in_queue(queue, plain("mail"))];
    for (world, lost, target, step) in [
        (paid(confirmed("mail"))?, confirmed("post"), confirmed("mail"), "mail"),
        (cancelled()?, refunding(), vec![pay(), signal("approve")], "pay"),
    ] {
        let mut world = World { is_modelled: false, ..world };
        world.restore(0)?;
        world.store(definition(lost))?;
        assert_eq!(may_repeat(&mut world, target)?.as_deref(), Some(step));
    }
    Ok(())
}

#[test]
fn a_branch_after_the_pivot_may_have_been_decided_otherwise_before_the_restore() -> Done {
    let order = |condition| vec![pay(), pivot(), when(condition, plain("invoice")), signal("approve")];
    let mut world = World { is_modelled: false, ..paid(order("false"))? };
    world.restore(0)?;
    assert_eq!(may_repeat(&mut world, order("true"))?.as_deref(), Some("invoice"));
    Ok(())
}

#[test]
fn one_refusal_names_all_that_the_flag_would_allow() -> Done {
    let order = |pay, queues: [&str; 2]| {
        vec![pay, pivot(), in_queue(queues[0], plain("label")), in_queue(queues[1], plain("payout"))]
    };
    let mut world = World { is_modelled: false, ..paid(order(pay(), ["label", "payout"]))? };
    world.restore(0)?;
    world.store(definition(order(pay(), ["labels", "payouts"])))?;
    let command = request(world.store(definition(order(pay(), ["label", "payout"])))?, &["o-1"]);
    let text = results(&mut world, &MigrateSaga { allow_repeats: false, ..command })?.remove(0).text;
    assert!(text.contains("changes steps label, payout, and"), "{text}");

    let mut world = World { is_modelled: false, ..started(vec![reserve(), without_undo(pay())], ORDER)? };
    world.restore(0)?;
    world.store(definition(vec![undone_in("putback", reserve()), without_undo(pay())]))?;
    let command = request(world.store(definition(vec![reserve(), pay()]))?, &["o-1"]);
    let text = results(&mut world, &MigrateSaga { allow_repeats: false, ..command })?.remove(0).text;
    assert!(text.contains("changes steps reserve, pay, and") && text.contains("repaid by hand"), "{text}");
    Ok(())
}

#[test]
fn a_worker_vouches_for_a_step_that_has_come_back_unless_another_has_had_it() -> Done {
    let order = |queue| {
        vec![
            pay(),
            optional(step("express", queue, "")),
            when("steps.express.failed", plain("post")),
            signal("approve"),
        ]
    };
    for is_attempted_there in [false, true] {
        let mut world = paid(order("express"))?;
        answer(&mut world, "express", &Verdict::Release(Release::default()))?;
        assert_eq!(may_repeat(&mut world, renumbered(order("expres")))?.as_deref(), Some("express"));
        if is_attempted_there {
            answer(&mut world, "expres", &Verdict::Release(Release::default()))?;
        }
        assert_eq!(may_repeat(&mut world, order("express"))?.is_some(), is_attempted_there);
        answer(&mut world, "express", &Verdict::NoEffect(failure("FULL")))?;
        assert_eq!(info(&world)?.phase, if is_attempted_there { Compensating } else { Running });
    }
    Ok(())
}

#[test]
fn an_undo_that_has_come_back_is_not_new() -> Done {
    let order = |queue, undo| vec![step("pay", queue, undo), signal("approve")];
    let mut world = started(order(PAY, VOID), ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    for (queue, undo) in [(PAY, "viod"), (PAY, VOID), ("payments", VOID)] {
        moves(&mut world, order(queue, undo))?;
    }
    cancel(&mut world)?;
    assert_eq!(flags(&work_off(&mut world, VOID)?), [(false, false)]);
    Ok(())
}

/// Tries to move `o-1` with nothing but the word that the inbox is shared.
fn with_shared_inbox(world: &mut World, steps: Vec<SagaStep>) -> Result<MigrationOutcome, String> {
    let command = request(world.store(definition(steps))?, &["o-1"]);
    Ok(results(world, &MigrateSaga { allow_repeats: false, shared_inbox: true, ..command })?.remove(0).outcome())
}

#[test]
fn with_a_shared_inbox_the_new_worker_vouches_for_the_attempts_of_the_old_one() -> Done {
    let order = |queue, undo| {
        vec![pay(), optional(step("gift", queue, undo)), when("steps.gift.failed", plain("card")), signal("approve")]
    };
    for (old_undo, new_undo) in [("", ""), ("gift.void", "gifts.void")] {
        let mut world = paid(order("gift", old_undo))?;
        answer(&mut world, "gift", &Verdict::Release(Release::default()))?;
        assert_eq!(with_shared_inbox(&mut world, renumbered(order("gifts", new_undo)))?, MigrationOutcome::Migrated);
        answer(&mut world, "gifts", &Verdict::NoEffect(failure("NO")))?;
        do_one(&mut world, "card")?;
    }

    let mut world = cancelled()?;
    answer(&mut world, VOID, &unavailable())?;
    assert_eq!(with_shared_inbox(&mut world, refunding())?, MigrationOutcome::Migrated);
    do_one(&mut world, "refunds")
}

#[test]
fn a_shared_inbox_covers_neither_an_earlier_queue_nor_a_lost_cluster() -> Done {
    let order = |queue| vec![pay(), pivot(), step("pack", queue, "")];
    let mut world = paid(order("first"))?;
    answer(&mut world, "first", &unavailable())?;
    let mut restored = World { is_modelled: false, ..world.clone() };
    moves(&mut world, order("second"))?;
    assert_eq!(with_shared_inbox(&mut world, order("third"))?, MigrationOutcome::Refused);
    restored.restore(0)?;
    assert_eq!(with_shared_inbox(&mut restored, order("second"))?, MigrationOutcome::Refused);
    Ok(())
}

#[test]
fn an_operator_can_mend_the_undo_of_a_step_that_has_ended_in_doubt_in_two_queues() -> Done {
    let order = |queue, undo| vec![step("pay", queue, undo), signal("approve")];
    let mut world = started(order(PAY, "refnud"), ORDER)?;
    answer(&mut world, PAY, &unavailable())?;
    moves(&mut world, order("cards", "refnud"))?;
    answer(&mut world, "cards", &unavailable())?;
    cancel(&mut world)?;
    let command = request(world.store(definition(order("cards", "refund")))?, &["o-1"]);
    let refused = results(&mut world, &MigrateSaga { allow_repeats: false, ..command.clone() })?.remove(0);
    assert_eq!(refused.cause, Some(MigrationCause::MayRepeat.into()));
    assert!(refused.text.contains("pay was attempted in payment.hold with the undo refnud"), "{refused:?}");
    assert_eq!(results(&mut world, &command)?.remove(0).outcome(), MigrationOutcome::Migrated);
    assert_eq!(flags(&work_off(&mut world, "refund")?), [(true, true)]);
    Ok(())
}

#[test]
fn with_a_shared_inbox_a_moved_undo_knows_the_attempts_without_an_answer() -> Done {
    let order = |queue, undo, pay| vec![pay, step("gift", queue, undo), signal("approve")];
    for (old_undo, expected) in [("gift.void", (false, false)), ("", (true, true))] {
        let mut world = paid(order("gift", old_undo, pay()))?;
        answer(&mut world, "gift", &unavailable())?;
        let target = order("gifts", "gifts.void", undone_in("refunds", pay()));
        assert_eq!(with_shared_inbox(&mut world, target)?, MigrationOutcome::Migrated);
        cancel(&mut world)?;
        assert_eq!(flags(&work_off(&mut world, "gifts.void")?), [expected]);
        assert_eq!(flags(&work_off(&mut world, "refunds")?), [(true, false)]);
    }
    Ok(())
}
