//! A migration changes a saga's past or its future, but not both.

use MigrationCause::BranchChanged;
use ticketrail_core::command::{CompleteStep, SagaEvents, SagaReview};

use super::*;
use crate::sagas::histories::is_refused;

fn publishing(topic: &str, step: SagaStep) -> SagaStep {
    SagaStep { publish: topic.into(), ..step }
}

#[test]
fn the_condition_of_a_begun_step_is_not_evaluated_again() -> Done {
    let steps = |of_pay, of_gift| vec![when(of_pay, pay()), when(of_gift, plain("gift")), plain("pack")];
    let mut world = paid(steps("input.total > 0", "input.total > 100"))?;
    moves(&mut world, steps("input.total > 100", "input.total > 0"))?;
    do_one(&mut world, "pack")?;
    shows(&world, Completed, "", &[("pay", SagaStepState::Done), ("gift", Skipped)]);
    end(&world)
}

#[test]
fn an_order_takes_neither_both_arms_of_a_branch_nor_none() -> Done {
    let branch = |limit: u32| {
        let (large, small) = (format!("input.total > {limit}"), format!("input.total <= {limit}"));
        vec![when(&large, plain("freight")), plain("pack"), when(&small, plain("post"))]
    };
    for (limit, wrong, harmless) in [(10, 50, 20), (50, 10, 40)] {
        let mut world = started(branch(limit), ORDER)?;
        let result = migrate(&mut world, definition(branch(wrong)))?;
        assert_eq!(result.cause, Some(BranchChanged.into()), "{result:?}");
        moves(&mut world, branch(harmless))?;
    }
    Ok(())
}

#[test]
fn a_step_that_was_completed_early_has_taken_its_branch() -> Done {
    let branch = |limit: u32| {
        let (large, small) = (format!("input.total > {limit}"), format!("input.total <= {limit}"));
        vec![plain("pack"), when(&large, optional(signal("card"))), when(&small, plain("invoice"))]
    };
    for result in [done(""), StepResult::Failed(failure("NO"))] {
        let mut world = started(branch(10), ORDER)?;
        complete(&mut world, "card", result)?;
        stays(&mut world, branch(50), BranchChanged, "card")?;
        moves(&mut world, branch(20))?;
    }
    Ok(())
}

#[test]
fn the_condition_of_an_early_step_may_read_a_step_that_the_target_decides_otherwise() -> Done {
    let branch = |limit: u32| {
        let check = when(&format!("input.total > {limit}"), plain("check"));
        vec![
            plain("pack"),
            check,
            when("steps.check.done", signal("card")),
            when("steps.check.skipped", plain("invoice")),
        ]
    };
    let mut world = started(branch(10), ORDER)?;
    complete(&mut world, "card", done(""))?;
    stays(&mut world, branch(50), BranchChanged, "card")
}

#[test]
fn a_step_that_was_given_up_has_taken_its_branch() -> Done {
    let branch = |limit: u32| {
        let (large, small) = (format!("input.total > {limit}"), format!("input.total <= {limit}"));
        vec![pivot(), when(&large, plain("card")), plain("pack"), when(&small, plain("invoice"))]
    };
    let mut world = started(branch(10), ORDER)?;
    answer(&mut world, "card", &rejected())?;
    let result = Some(StepResult::Failed(failure("NO")));
    let give_up = CompleteStep { step: "card".into(), result, give_up: true, ..CompleteStep::default() };
    change(&mut world, SagaVerb::Complete(give_up))?;
    stays(&mut world, branch(50), BranchChanged, "card")?;
    moves(&mut world, branch(20)).map(drop)
}

#[test]
fn a_version_in_between_does_not_hide_how_an_early_step_was_decided() -> Done {
    let large = || when("input.total > 50", signal("card"));
    let mut world = started(vec![plain("pack"), signal("card")], ORDER)?;
    complete(&mut world, "card", done(""))?;
    moves(&mut world, vec![plain("pack"), large()])?;
    stays(&mut world, vec![plain("pack"), large(), when("input.total <= 50", plain("invoice"))], BranchChanged, "card")
}

#[test]
fn a_branch_can_gain_its_work_as_an_event_or_an_inner_step() -> Done {
    let small = || when("input.total <= 50", step("invoice", "", ""));
    let lines = |inner| {
        let mut list = each("lines", "input.lines", inner);
        list[0].when = small().when;
        list
    };
    for (before, after) in [
        (vec![small()], vec![SagaStep { publish: "invoices".into(), ..small() }]),
        (lines(vec![plain("wrap")]), lines(vec![plain("wrap"), plain("invoice")])),
    ] {
        let mut world = started([vec![plain("card")], before].concat(), r#"{"total": 30, "lines": [1]}"#)?;
        stays(&mut world, [vec![when("input.total > 50", plain("card"))], after].concat(), BranchChanged, "card")?;
    }
    Ok(())
}

#[test]
fn an_empty_list_is_no_other_branch_in_a_second_migration() -> Done {
    let steps = |rest| [each("gifts", "input.gifts", vec![plain("wrap")]), vec![plain("pack")], rest].concat();
    let mut world = started(steps(vec![]), r#"{"total": 30, "gifts": []}"#)?;
    moves(&mut world, steps(vec![plain("mail")]))?;
    moves(&mut world, steps(vec![when("input.total > 50", plain("mail"))])).map(drop)
}

#[test]
fn a_step_that_only_publishes_is_a_branch_too() -> Done {
    let invoice = || when("input.total <= 50", SagaStep { publish: "invoices".into(), ..step("invoice", "", "") });
    let with = || vec![when("input.total > 50", plain("card")), plain("pack"), invoice()];
    let without = || vec![plain("card"), plain("pack")];
    stays(&mut started(without(), ORDER)?, with(), BranchChanged, "card")?;
    stays(&mut started(with(), ORDER)?, without(), BranchChanged, "card")
}

#[test]
fn a_step_for_every_saga_may_be_another_branch() -> Done {
    let mut world = paid(vec![when("input.total > 10", pay()), signal("approve")])?;
    let order = |condition| vec![when(condition, pay()), signal("approve"), plain("invoice")];
    stays(&mut world, order("false"), BranchChanged, "pay")?;
    stays(&mut world, order("input.total > 100"), BranchChanged, "pay")?;
    moves(&mut world, order("input.total > 20")).map(drop)
}

#[test]
fn a_done_step_is_another_branch_with_another_queue_or_topic() -> Done {
    let order = |pay, condition| vec![pay, plain("pack"), when(condition, plain("invoice"))];
    let announced = || publishing("payments", pay());
    for (first, second) in [(pay(), announced()), (announced(), pay()), (pay(), in_queue("cards", pay()))] {
        let mut world = paid(order(first, "input.total > 50"))?;
        stays(&mut world, order(second.clone(), "input.total > 10"), BranchChanged, "pay")?;
        moves(&mut world, order(second, "input.total > 40"))?;
    }
    Ok(())
}

#[test]
fn a_kept_step_can_become_the_other_branch() -> Done {
    let order = |condition, note| vec![when(condition, pay()), plain("pack"), note];
    let note = || publishing("notes", plain("note"));
    for other in [in_queue("invoices", note()), publishing("invoices", note()), optional(note())] {
        let mut world = paid(order("input.total > 10", note()))?;
        stays(&mut world, order("input.total > 50", other.clone()), BranchChanged, "pay")?;
        moves(&mut world, order("input.total > 20", other))?;
    }
    Ok(())
}

#[test]
fn a_saga_remembers_that_its_past_has_changed() -> Done {
    let first = || vec![plain("quote"), pay(), plain("pack")];
    let unreadable = when("steps.quote.output.by_card", pay());
    for changed in [unreadable, when("input.total > 50", pay()), in_queue("cards", pay())] {
        let mut world = started(first(), ORDER)?;
        answer(&mut world, "quote", &acked("{}"))?;
        do_one(&mut world, PAY)?;
        let second = renumbered(vec![plain("quote"), changed, plain("pack")]);
        moves(&mut world, second.clone())?;
        stays(&mut world, [second, vec![plain("invoice")]].concat(), BranchChanged, "pay")?;
    }
    Ok(())
}

#[test]
fn a_saga_whose_future_has_changed_may_then_change_its_past() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    moves(&mut world, vec![pay(), plain("pack"), plain("invoice")])?;
    moves(&mut world, vec![when("input.total > 50", pay()), plain("pack"), plain("invoice")]).map(drop)
}

#[test]
fn an_operator_can_allow_both_changes_for_one_migration() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    let second = vec![in_queue("cards", pay()), in_queue("parcels", plain("pack"))];
    let command = request(world.store(definition(second.clone()))?, &["o-1"]);
    let text = results(&mut world, &command)?.remove(0).text;
    assert!(text.starts_with("may have gone otherwise in the target: pay; may go otherwise there: pack;"), "{text}");
    let result = results(&mut world, &MigrateSaga { allow_branch_changes: true, ..command })?.remove(0);
    assert_eq!(result.moved_steps, ["pack"]);
    assert!(info(&world)?.events.iter().any(|event| event.text == "from version 1 to 2 with branch changes"));
    stays(&mut world, [second, vec![plain("invoice")]].concat(), BranchChanged, "pay")?;
    do_one(&mut world, "parcels")?;
    end(&world)
}

#[test]
fn a_refusal_names_what_an_earlier_migration_has_changed() -> Done {
    let order = |reserve, card: &str, invoice: &str| {
        vec![reserve, when(card, pay()), plain("pack"), when(invoice, plain("invoice"))]
    };
    let mut world = started(order(reserve(), "input.total > 10", "input.total <= 10"), ORDER)?;
    do_one(&mut world, RESERVE)?;
    do_one(&mut world, PAY)?;
    moves(&mut world, order(reserve(), "input.total > 50", "input.total <= 10"))?;
    let third = order(in_queue("stock", reserve()), "input.total > 50", "input.total <= 50");
    let result = migrate(&mut world, definition(third))?;
    assert_eq!((result.cause, result.step.as_str()), (Some(BranchChanged.into()), "pay"));
    for part in ["earlier migration: pay;", "target: reserve;", "there: invoice;"] {
        assert!(result.text.contains(part), "{result:?}");
    }
    Ok(())
}

#[test]
fn a_step_that_was_given_up_on_its_condition_agrees_with_no_other() -> Done {
    let order = |card: &str, invoice: &str| {
        vec![pay(), pivot(), when(card, plain("card")), plain("pack"), when(invoice, plain("invoice"))]
    };
    let mut world = paid(order("steps.pay.output.typo", "input.total <= 50"))?;
    let result = Some(StepResult::Failed(failure("NO")));
    let give_up = CompleteStep { step: "card".into(), result, give_up: true, ..CompleteStep::default() };
    change(&mut world, SagaVerb::Complete(give_up))?;
    stays(&mut world, order("input.total > 50", "steps.card.skipped"), BranchChanged, "card")?;
    stays(&mut world, order("input.total > 10", "steps.card.skipped"), BranchChanged, "card")?;
    moves(&mut world, order("input.total > 50", "input.total <= 50")).map(drop)
}

#[test]
fn what_a_step_has_waited_for_belongs_to_the_past() -> Done {
    let pause = |name, wait_ms| SagaStep { wait_ms, ..step(name, "", "") };
    let mut world = started(vec![pause("hold", 1_000), pause("cool", 600_000), plain("ship")], ORDER)?;
    stays(&mut world, vec![pause("hold", 600_000), plain("ship")], BranchChanged, "hold")?;

    let within = |name, window_ms| SagaStep { window_ms, ..optional(signal(name)) };
    let mut world = started(vec![within("hold", 1_000), within("object", 600_000), plain("ship")], ORDER)?;
    stays(&mut world, vec![within("hold", 600_000), plain("ship")], BranchChanged, "hold")?;

    let on = |name, event: &str| SagaStep { done_on: event.into(), ..signal(name) };
    let events = Some(SagaEvents { queue: "events".into(), ..SagaEvents::default() });
    let with_events = |steps| SagaDefinition { events: events.clone(), ..definition(steps) };
    let first = with_events(vec![on("paid", "Authorized"), plain("pack"), on("captured", "Captured"), plain("ship")]);
    let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
    define(&mut world, first)?;
    start(&mut world, ORDER)?;
    complete(&mut world, "paid", done(""))?;
    let result = migrate(&mut world, with_events(vec![on("paid", "Captured"), plain("pack"), plain("ship")]))?;
    assert_eq!((result.cause, result.step.as_str()), (Some(BranchChanged.into()), "paid"));
    Ok(())
}

#[test]
fn the_order_of_steps_the_pivot_and_pauses_belong_to_the_future() -> Done {
    let hold = |wait_ms| SagaStep { wait_ms, ..step("hold", "", "") };
    let order = |fraud, rest: Vec<SagaStep>| [vec![when(fraud, plain("fraud")), signal("accept")], rest].concat();
    let first = || vec![hold(60_000), plain("pay"), plain("ship")];
    for rest in [
        vec![hold(60_000), plain("ship"), plain("pay")],
        vec![hold(60_000), plain("pay"), behind(&["hold"], plain("ship"))],
        vec![hold(60_000), pivot(), plain("pay"), plain("ship")],
        vec![hold(1_000), plain("pay"), plain("ship")],
    ] {
        let mut world = started(order("input.total > 100", first()), ORDER)?;
        stays(&mut world, order("", rest.clone()), BranchChanged, "fraud")?;
        moves(&mut world, order("input.total > 50", rest))?;
    }
    Ok(())
}

#[test]
fn the_queue_of_a_step_that_was_completed_early_belongs_to_the_past() -> Done {
    let order = |first, second| vec![plain("quote"), step("pay", first, ""), step("bill", second, "")];
    let mut world = started(order("cards", "invoices"), ORDER)?;
    complete(&mut world, "pay", done(""))?;
    stays(&mut world, order("invoices", "cards"), BranchChanged, "pay")
}

#[test]
fn a_done_step_does_not_get_the_undo_of_other_work() -> Done {
    let order = |queue, undo| vec![step("pay", queue, undo), reserve(), signal("approve")];
    for is_cancelled in [false, true] {
        let mut world = paid(order(PAY, VOID))?;
        do_one(&mut world, RESERVE)?;
        if is_cancelled {
            cancel(&mut world)?;
        }
        stays(&mut world, order("invoice.send", "invoice.void"), BranchChanged, "pay")?;
        moves(&mut world, renumbered(order("invoice.send", VOID)))?;
        stays(&mut world, renumbered(order("invoice.send", "invoice.void")), BranchChanged, "pay")?;
    }
    Ok(())
}

#[test]
fn the_inner_steps_of_a_list_that_both_versions_skip_do_not_count() -> Done {
    let order = |queue, inner| {
        let mut list = each("lines", "input.lines", inner);
        list[0].when = "input.total > 100".into();
        [vec![in_queue(queue, pay()), plain("pack")], list].concat()
    };
    let mut world = paid(order(PAY, vec![plain("wrap")]))?;
    moves(&mut world, order("cards", vec![plain("label")])).map(drop)
}

#[test]
fn an_undo_that_may_still_be_sent_belongs_to_the_future() -> Done {
    let order = |card, invoice| vec![card, when(invoice, plain("invoice")), signal("approve")];
    let card = || optional(plain("card"));
    let mut world = started(order(card(), "input.total > 100"), ORDER)?;
    answer(&mut world, "card", &unavailable())?;
    answer(&mut world, "card", &rejected())?;
    let refunded = || undone_in("refunds", card());
    stays(&mut world, order(refunded(), "input.total > 100 or steps.card.failed"), BranchChanged, "invoice")?;
    moves(&mut world, order(refunded(), "input.total > 100")).map(drop)
}

#[test]
fn an_undo_that_has_ended_belongs_to_the_past() -> Done {
    let order = |first, second| vec![step("note", "notes", first), step("pay", PAY, second), signal("approve")];
    let mut world = started(order("notes.void", VOID), ORDER)?;
    do_one(&mut world, "notes")?;
    do_one(&mut world, PAY)?;
    cancel(&mut world)?;
    do_one(&mut world, VOID)?;
    stays(&mut world, order(VOID, "notes.void"), BranchChanged, "pay")?;
    let refused = world.dry_run(&request(2, &["o-1"]), false)?.map_err(|refusal| format!("{refusal:?}"))?.remove(0);
    assert_eq!(Vec::from_iter(refused.missed_undos.iter().map(|undo| undo.sent_to.as_str())), [VOID]);
    moves(&mut world, order("notes.strike", VOID)).map(drop)
}

#[test]
fn a_step_that_is_under_way_can_gain_a_window_if_nothing_else_changes() -> Done {
    let order =
        |fraud, window_ms| vec![when(fraud, plain("fraud")), SagaStep { window_ms, ..optional(signal("approve")) }];
    let mut world = started(order("input.total > 100", 0), ORDER)?;
    stays(&mut world, order("", 60_000), BranchChanged, "fraud")?;
    let with_fallback = [order("input.total > 100", 60_000), vec![plain("remind")]].concat();
    stays(&mut world, with_fallback, BranchChanged, "approve")?;
    moves(&mut world, order("input.total > 100", 60_000))?;
    Ok(())
}

#[test]
fn the_window_of_a_step_that_has_ended_belongs_to_the_past() -> Done {
    let order = |window_ms| vec![SagaStep { window_ms, ..optional(plain("card")) }, signal("approve")];
    for (first, second) in [(1_000, 60_000), (60_000, 1_000)] {
        let mut world = started([order(first), vec![plain("invoice")]].concat(), ORDER)?;
        world.pass(2_000)?;
        work_off(&mut world, "card")?;
        stays(&mut world, order(second), BranchChanged, "card")?;
    }
    Ok(())
}

#[test]
fn the_order_of_done_steps_belongs_to_the_past() -> Done {
    let mut world = started(vec![plain("check"), plain("amend"), signal("packed"), plain("recheck")], ORDER)?;
    do_one(&mut world, "check")?;
    do_one(&mut world, "amend")?;
    stays(&mut world, vec![plain("amend"), plain("check"), signal("packed")], BranchChanged, "check")
}

#[test]
fn two_items_can_be_the_two_branches() -> Done {
    let order = |condition| each("cards", "input.cards", vec![plain("verify"), when(condition, plain("charge"))]);
    let input = r#"{"cards": [{"usual": true, "cheap": false}, {"usual": false, "cheap": true}]}"#;
    let mut world = started(order("item.usual"), input)?;
    do_one(&mut world, "verify")?;
    do_one(&mut world, "charge")?;
    stays(&mut world, order("item.cheap"), BranchChanged, "charge")
}

#[test]
fn an_inner_step_that_is_under_way_counts_whatever_its_condition() -> Done {
    let order = |condition, queue| each("lines", "input.lines", vec![when(condition, step("pay", queue, ""))]);
    let mut world = started(order("", "cards"), ORDER)?;
    moves_if_allowed(&mut world, order("input.total > 100", "cards"))?;
    stays(&mut world, order("input.total > 100", "loans"), BranchChanged, "pay")
}

#[test]
fn the_status_of_an_event_counts_as_its_topic_does() -> Done {
    let order = |topic, first: &str, second: &str| {
        let with_status = |status: &str, step| publishing(topic, SagaStep { status: status.into(), ..step });
        vec![with_status(first, pay()), with_status(second, plain("capture"))]
    };
    stays(&mut paid(order("orders", "PAID", "CAPTURED"))?, order("orders", "HELD", "PAID"), BranchChanged, "pay")?;
    moves(&mut paid(order("", "PAID", "CAPTURED"))?, order("", "HELD", "PAID")).map(drop)
}

#[test]
fn the_deadline_belongs_to_the_past() -> Done {
    let order = |window_ms| vec![pay(), SagaStep { window_ms, ..signal("approve") }];
    let shorter = |steps| SagaDefinition { deadline_ms: 60_000, ..definition(steps) };
    let mut world = started(order(60_000), ORDER)?;
    let result = migrate(&mut world, shorter(order(0)))?;
    assert!(result.cause == Some(BranchChanged.into()) && result.text.contains("`deadline`"), "{result:?}");
    let longer =
        SagaDefinition { deadline_ms: 86_400_000, ..definition([order(60_000), vec![plain("pack")]].concat()) };
    assert_eq!(migrate(&mut world, longer)?.cause, Some(BranchChanged.into()));
    assert_eq!(migrate(&mut world, shorter(order(60_000)))?.outcome(), MigrationOutcome::Migrated);
    Ok(())
}

#[test]
fn an_earlier_change_of_the_deadline_keeps_no_compensating_saga_from_its_undo() -> Done {
    let order = |pay| SagaDefinition { deadline_ms: 86_400_000, ..definition(vec![pay, reserve(), signal("approve")]) };
    let mut world = paid(order(without_undo(pay())).steps)?;
    do_one(&mut world, RESERVE)?;
    assert_eq!(migrate(&mut world, order(without_undo(pay())))?.outcome(), MigrationOutcome::Migrated);
    cancel(&mut world)?;
    assert_eq!(migrate(&mut world, order(pay()))?.outcome(), MigrationOutcome::Migrated);
    do_one(&mut world, RELEASE)?;
    do_one(&mut world, VOID)
}

#[test]
fn nor_does_an_earlier_change_of_the_step_that_has_failed_without_an_effect() -> Done {
    let order = |pay, queue| vec![pay, reserve(), step("label", queue, "")];
    let mut world = paid(order(without_undo(pay()), "label"))?;
    do_one(&mut world, RESERVE)?;
    answer(&mut world, "label", &Verdict::NoEffect(failure("NO")))?;
    moves(&mut world, order(without_undo(pay()), "labels"))?;
    moves(&mut world, order(pay(), "labels"))?;
    do_one(&mut world, RELEASE)?;
    do_one(&mut world, VOID)
}

#[test]
fn a_stuck_step_is_not_both_mended_and_passed_over() -> Done {
    let order = |card| vec![pivot(), card, plain("ship")];
    let mut world = started(order(step("card", "crads", "")), ORDER)?;
    answer(&mut world, "crads", &rejected())?;
    stays(&mut world, order(optional(plain("card"))), BranchChanged, "card")?;
    moves(&mut world, order(plain("card")))?;
    stays(&mut world, order(optional(plain("card"))), BranchChanged, "card")
}

#[test]
fn a_gained_undo_changes_the_answer_of_a_condition_that_is_decided() -> Done {
    let order = |card| vec![card, pivot(), when("steps.card.failed", plain("invoice")), signal("ship")];
    let mut world = started(order(optional(plain("card"))), ORDER)?;
    answer(&mut world, "card", &unavailable())?;
    answer(&mut world, "card", &rejected())?;
    let result = Some(StepResult::Failed(failure("NO")));
    let give_up = CompleteStep { step: "invoice".into(), result, give_up: true, ..CompleteStep::default() };
    change(&mut world, SagaVerb::Complete(give_up))?;
    stays(&mut world, order(undone_in("refunds", optional(plain("card")))), BranchChanged, "invoice")
}

#[test]
fn the_order_of_done_steps_is_also_that_of_their_undos() -> Done {
    let mut world = paid(vec![pay(), reserve(), signal("approve")])?;
    do_one(&mut world, RESERVE)?;
    stays(&mut world, vec![reserve(), pay(), signal("approve")], BranchChanged, "pay")
}

#[test]
fn an_event_with_a_new_meaning_may_have_come_already() -> Done {
    let order = |start: &str, cancel: &str, done_on: &str| SagaDefinition {
        events: Some(SagaEvents { queue: "events".into(), start: start.into(), cancel: cancel.into() }),
        ..definition(vec![pay(), SagaStep { done_on: done_on.into(), ..signal("settled") }])
    };
    let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
    define(&mut world, order("Placed", "", "Settled"))?;
    start(&mut world, ORDER)?;
    for target in [
        order("Paid", "", ""),
        SagaDefinition { cancelled: None, ..order("", "", "Settled") },
        order("Placed", "Fraud", "Settled"),
        order("Placed", "", "Captured"),
        order("Placed", "Settled", ""),
    ] {
        let result = migrate(&mut world, target)?;
        assert!(result.cause == Some(BranchChanged.into()) && result.text.contains("target: `events"), "{result:?}");
    }
    Ok(())
}

#[test]
fn after_the_pivot_a_step_that_is_under_way_keeps_its_clock() -> Done {
    let order = |window_ms| vec![pivot(), SagaStep { window_ms, ..optional(plain("card")) }];
    let mut world = started([order(0), vec![plain("invoice")]].concat(), ORDER)?;
    stays(&mut world, order(3_600_000), BranchChanged, "card")?;
    let review = Some(SagaReview { after_ms: Some(3_600_000), ..SagaReview::default() });
    let result = migrate(&mut world, SagaDefinition { review, ..definition(order(0)) })?;
    assert!(result.cause == Some(BranchChanged.into()) && result.text.contains("target: `review`"), "{result:?}");
    Ok(())
}

#[test]
fn a_status_counts_if_an_event_inherits_it() -> Done {
    let order = |status: &str| vec![SagaStep { status: status.into(), ..pay() }, publishing("orders", plain("pack"))];
    stays(&mut paid(order("PAID"))?, order("HELD"), BranchChanged, "pay")
}

#[test]
fn the_order_of_the_text_counts_if_an_event_inherits_a_status() -> Done {
    let first = |name: &str| behind(&[], SagaStep { status: name.to_uppercase(), ..plain(name) });
    let order = |names: [&str; 2]| {
        [names.map(first).to_vec(), vec![behind(&names, publishing("orders", plain("pack")))]].concat()
    };
    let mut world = started(order(["paid", "held"]), ORDER)?;
    do_one(&mut world, "paid")?;
    stays(&mut world, order(["held", "paid"]), BranchChanged, "paid")
}

#[test]
fn a_signal_counts_although_both_versions_skip_it() -> Done {
    let review = || when("input.total > 100", signal("review"));
    let mut world = paid(vec![pay(), plain("pack"), review()])?;
    stays(&mut world, vec![in_queue("cards", pay()), plain("pack"), optional(review())], BranchChanged, "pay")?;
    let mut world = started(vec![review(), plain("pack"), plain("check")], ORDER)?;
    stays(&mut world, vec![optional(review()), plain("pack")], BranchChanged, "review")
}

#[test]
fn the_place_of_an_open_step_decides_which_outputs_it_gets() -> Done {
    let mut world = started(vec![plain("voucher"), pay()], ORDER)?;
    do_one(&mut world, "voucher")?;
    stays(&mut world, vec![plain("voucher"), behind(&[], pay())], BranchChanged, "pay")
}

#[test]
fn a_step_that_a_worker_has_had_becomes_required_only_if_nothing_else_changes() -> Done {
    let mut world = started(vec![optional(plain("quote")), plain("recheck")], ORDER)?;
    receive(&mut world, "quote")?;
    stays(&mut world, vec![plain("quote")], BranchChanged, "quote")?;
    moves(&mut world, vec![plain("quote"), plain("recheck")]).map(drop)
}

#[test]
fn any_refusal_names_what_an_earlier_migration_has_changed() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    moves(&mut world, vec![in_queue("cards", pay()), plain("pack")])?;
    receive(&mut world, "pack")?;
    let result = migrate(&mut world, definition(vec![in_queue("cards", pay()), in_queue("parcels", plain("pack"))]))?;
    assert_eq!(result.cause, Some(MigrationCause::Leased.into()));
    assert!(result.text.starts_with("changed by an earlier migration: pay; "), "{result:?}");
    Ok(())
}

#[test]
fn the_refusal_does_not_hide_that_work_may_repeat() -> Done {
    let mut world = paid(vec![pay(), plain("pack")])?;
    answer(&mut world, "pack", &unavailable())?;
    let version = world.store(definition(vec![in_queue("cards", pay()), in_queue("parcels", plain("pack"))]))?;
    let result = results(&mut world, &MigrateSaga { allow_repeats: false, ..request(version, &["o-1"]) })?.remove(0);
    assert_eq!(result.cause, Some(MigrationCause::MayRepeat.into()));
    Ok(())
}

fn give_up(step: &str) -> SagaVerb {
    let result = Some(StepResult::Failed(failure("NO")));
    SagaVerb::Complete(CompleteStep { step: step.into(), result, give_up: true, ..CompleteStep::default() })
}

#[test]
fn a_step_whose_condition_is_mended_is_not_given_up_before_a_retry() -> Done {
    let order = |condition| vec![pay(), pivot(), when(condition, plain("card")), plain("ship")];
    let mut world = paid(order("steps.pay.output.typo"))?;
    moves(&mut world, order("input.total > 10"))?;
    is_refused(&change(&mut world, give_up("card"))?, "Invalid");
    retry(&mut world, "card")?;
    do_one(&mut world, "card")
}

#[test]
fn a_step_whose_condition_is_mended_takes_an_output_only_if_it_is_wanted() -> Done {
    for card in [plain("card"), signal("card")] {
        let order = |condition| vec![pay(), pivot(), when(condition, card.clone()), plain("ship")];
        let done = || {
            let result = Some(StepResult::Done(Bytes::new()));
            SagaVerb::Complete(CompleteStep { step: "card".into(), result, ..CompleteStep::default() })
        };
        let mut world = paid(order("steps.pay.output.typo"))?;
        moves(&mut world, order("input.total < 10"))?;
        is_refused(&change(&mut world, done())?, "Invalid");
        retry(&mut world, "card")?;
        assert!(world.sagas[0].skipped.contains("card"));

        let mut world = paid(order("steps.pay.output.typo"))?;
        moves(&mut world, order("input.total > 10"))?;
        change(&mut world, done())?;
        do_one(&mut world, "ship")?;
    }
    Ok(())
}

#[test]
fn a_gained_undo_does_not_keep_an_unreadable_step_from_being_given_up() -> Done {
    let order = |pay| vec![pay, pivot(), when("steps.pay.output.typo", plain("card")), plain("ship")];
    let mut world = paid(order(without_undo(pay())))?;
    moves(&mut world, order(pay()))?;
    change(&mut world, give_up("card"))?;
    do_one(&mut world, "ship")
}

#[test]
fn what_has_turned_a_saga_round_counts_unless_it_only_gains_undos() -> Done {
    let order = |pay, queue| vec![pay, reserve(), step("fraud", queue, "")];
    for is_rejected in [false, true] {
        for (first, is_accepted) in [(pay(), false), (without_undo(pay()), true)] {
            let mut world = paid(order(first, "fruad"))?;
            do_one(&mut world, RESERVE)?;
            if is_rejected {
                answer(&mut world, "fruad", &rejected())?
            } else {
                cancel(&mut world).map(drop)?
            }
            let target = order(undone_in("payment.freeze", pay()), "fraud");
            if is_accepted {
                moves(&mut world, target).map(drop)?
            } else {
                stays(&mut world, target, BranchChanged, "fraud")?
            }
        }
    }
    Ok(())
}

#[test]
fn a_step_that_has_failed_early_may_yet_be_carried_out() -> Done {
    let order =
        |queue, condition| vec![pivot(), plain("pack"), step("bill", queue, ""), when(condition, plain("remind"))];
    let mut world = started(order("invoices", "has(steps.bill.output.due)"), ORDER)?;
    complete(&mut world, "bill", StepResult::Failed(failure("NO")))?;
    stays(&mut world, order("cards", "has(steps.bill.output.due)"), BranchChanged, "bill")?;
    let late = [
        vec![SagaStep { publish: "orders".into(), ..pivot() }],
        order("invoices", "has(steps.bill.output.late)").split_off(1),
    ];
    stays(&mut world, late.concat(), BranchChanged, "confirm")
}

#[test]
fn the_order_of_done_lists_is_also_that_of_their_undos() -> Done {
    let list = |name: &str| each(name, "input.lines", vec![step(&format!("{name}-apply"), name, "revert")]);
    let order = |names: [&str; 2]| [names.map(list).concat(), vec![signal("approve")]].concat();
    let mut world = started(order(["coupons", "points"]), ORDER)?;
    work_off(&mut world, "coupons")?;
    work_off(&mut world, "points")?;
    stays(&mut world, order(["points", "coupons"]), BranchChanged, "coupons")
}

#[test]
fn a_compensating_saga_has_missed_what_the_target_would_have_done() -> Done {
    let frozen = || undone_in("payment.freeze", pay());
    let order = |pay, condition| vec![pay, reserve(), when(condition, plain("fraud"))];
    let mut world = paid(order(pay(), "steps.pay.output.typo"))?;
    do_one(&mut world, RESERVE)?;
    stays(&mut world, order(frozen(), "input.total > 10"), BranchChanged, "fraud")?;
    let with_booking = [order(frozen(), "steps.pay.output.typo"), vec![behind(&[], plain("book"))]].concat();
    let result = migrate(&mut world, definition(with_booking))?;
    assert!(result.cause == Some(BranchChanged.into()) && result.text.contains("target: book;"), "{result:?}");
    Ok(())
}

#[test]
fn a_compensating_saga_has_missed_a_step_that_the_target_brings_forward() -> Done {
    let mut world = paid(vec![pay(), reserve(), plain("book")])?;
    cancel(&mut world)?;
    stays(
        &mut world,
        vec![undone_in("payment.freeze", pay()), reserve(), behind(&[], plain("book"))],
        BranchChanged,
        "book",
    )
}

#[test]
fn a_compensating_saga_keeps_the_events_that_have_started_and_cancelled_it() -> Done {
    let order = |start: &str, cancel: &str, pay| SagaDefinition {
        events: Some(SagaEvents { queue: "events".into(), start: start.into(), cancel: cancel.into() }),
        ..definition(vec![pay, reserve(), signal("approve")])
    };
    for (first, target) in [
        (pay(), order("Placed", "", undone_in("payment.freeze", pay()))),
        (without_undo(pay()), order("Paid", "OutOfStock", pay())),
    ] {
        let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
        define(&mut world, order("Placed", "OutOfStock", first))?;
        start(&mut world, ORDER)?;
        answer(&mut world, PAY, &acked(""))?;
        answer(&mut world, RESERVE, &acked(""))?;
        cancel(&mut world)?;
        assert_eq!(migrate(&mut world, target)?.cause, Some(BranchChanged.into()));
    }
    Ok(())
}

#[test]
fn an_attempt_keeps_its_key_and_a_retried_step_its_failure() -> Done {
    let keyed = |key: &str| vec![SagaStep { key: key.into(), ..pay() }, plain("pack")];
    let mut world = started(keyed("input.shopper"), r#"{"shopper": "s-1", "seller": "s-2"}"#)?;
    receive(&mut world, PAY)?;
    stays(&mut world, keyed("input.seller"), BranchChanged, "pay")?;

    let mut world = started(vec![pivot(), plain("quote"), plain("recheck")], ORDER)?;
    answer(&mut world, "quote", &rejected())?;
    retry(&mut world, "quote")?;
    stays(&mut world, vec![pivot(), optional(plain("quote"))], BranchChanged, "quote")
}

#[test]
fn a_running_clock_changes_only_alone_because_a_retry_may_start_it_again() -> Done {
    let pause = |wait_ms| SagaStep { wait_ms, ..step("hold", "", "") };
    let window = |window_ms| SagaStep { window_ms, ..optional(signal("hold")) };
    for (old, new) in [(pause(9_000), pause(1_000)), (window(9_000), window(1_000))] {
        let mut world = paid(vec![pay(), old, plain("pack")])?;
        stays(
            &mut world,
            vec![in_queue("cards", pay()), new.clone(), plain("pack")],
            MigrationCause::BranchChanged,
            "pay",
        )?;
        moves(&mut world, vec![pay(), new, plain("pack")])?;
    }
    Ok(())
}
