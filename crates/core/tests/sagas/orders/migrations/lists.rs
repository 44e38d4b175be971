//! Steps with `each`.

use MigrationCause::{ListChanged, TooLarge};

use super::undos::flags;
use super::*;

fn input(lines: usize) -> String {
    let lines: Vec<String> =
        (0..lines).map(|line| format!(r#"{{"sku": "a sku of some length, number {line}"}}"#)).collect();
    format!(r#"{{"other": [1], "lines": [{}]}}"#, lines.join(","))
}

/// A payment, a list with these steps, and a signal.
fn order(inner: Vec<SagaStep>) -> Vec<SagaStep> {
    [vec![pay()], each("lines", "input.lines", inner), vec![signal("approve")]].concat()
}

fn at_its_list(inner: Vec<SagaStep>, lines: usize) -> Result<World, String> {
    let mut world = started(order(inner), &input(lines))?;
    do_one(&mut world, PAY)?;
    Ok(world)
}

#[test]
fn a_begun_list_keeps_its_path_and_its_inner_steps() -> Done {
    let mut world = at_its_list(vec![reserve(), plain("wrap")], 2)?;
    let other = [vec![pay()], each("lines", "input.other", vec![reserve(), plain("wrap")]), vec![signal("approve")]];
    stays(&mut world, other.concat(), ListChanged, "lines")?;
    for inner in [
        vec![reserve()],
        vec![reserve(), plain("pack")],
        vec![plain("wrap"), reserve()],
        vec![reserve(), plain("wrap"), plain("label")],
    ] {
        stays(&mut world, order(inner), ListChanged, "lines")?;
    }
    Ok(())
}

#[test]
fn a_list_that_has_not_begun_may_change() -> Done {
    let mut world = started(order(vec![reserve()]), &input(2))?;
    moves(&mut world, [vec![pay()], each("lines", "input.other", vec![plain("pick"), plain("wrap")])].concat())?;
    do_one(&mut world, PAY)?;
    do_one(&mut world, "pick")?;
    assert_eq!(steps_of(&work_off(&mut world, "wrap")?), ["wrap[0]"]);
    end(&world)
}

#[test]
fn inner_steps_change_their_queue_unless_a_worker_holds_one() -> Done {
    let mut world = at_its_list(vec![reserve(), plain("wrap")], 3)?;
    let target = renumbered(order(vec![in_queue("stock", reserve()), plain("wrap")]));
    let token = receive(&mut world, RESERVE)?;
    stays(&mut world, target.clone(), MigrationCause::Leased, "reserve")?;
    settle(&mut world, &token, acked("shelf 4"))?;
    assert_eq!(moves(&mut world, target)?.moved_steps, ["reserve"]);
    assert_eq!(steps_of(&work_off(&mut world, "stock")?), ["reserve[1]", "reserve[2]"]);
    assert_eq!(outputs(&work_off(&mut world, "wrap")?[0]), ["pay: of payment.hold", "reserve: shelf 4"]);
    complete(&mut world, "approve", done(""))?;
    end(&world)
}

#[test]
fn an_inner_step_keeps_its_undo_and_its_failures_stay_optional() -> Done {
    let mut world = at_its_list(vec![reserve(), optional(plain("wrap"))], 2)?;
    work_off(&mut world, RESERVE)?;
    answer(&mut world, "wrap", &rejected())?;
    let without = order(vec![without_undo(reserve()), optional(plain("wrap"))]);
    stays(&mut world, without, MigrationCause::UndoRemoved, "reserve")?;
    stays(&mut world, order(vec![reserve(), plain("wrap")]), MigrationCause::NowRequired, "wrap")
}

#[test]
fn items_that_were_done_before_their_undo_was_added_are_undone() -> Done {
    for is_cancelled_before in [false, true] {
        let mut world = at_its_list(vec![without_undo(reserve())], 40)?;
        work_off(&mut world, RESERVE)?;
        if is_cancelled_before {
            cancel(&mut world)?;
        }
        let result = moves(&mut world, renumbered(order(vec![reserve()])))?;
        assert_eq!(result.started_undos.len(), usize::from(is_cancelled_before));
        cancel(&mut world)?;
        assert_eq!(flags(&work_off(&mut world, RELEASE)?), [(true, false); 40]);
        do_one(&mut world, VOID)?;
        shows(&world, Compensated, "CANCELLED", &[("reserve[0]", Undone), ("reserve[39]", Undone)]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn a_list_that_is_being_undone_or_was_undone_gains_an_undo() -> Done {
    let wrap = step("wrap", "wrap", "unwrap");
    for released in [0, 1, 3] {
        let mut world = at_its_list(vec![reserve(), without_undo(wrap.clone())], 3)?;
        work_off(&mut world, RESERVE)?;
        work_off(&mut world, "wrap")?;
        cancel(&mut world)?;
        (0..released).try_for_each(|_| do_one(&mut world, RELEASE))?;
        assert_eq!(moves(&mut world, order(vec![reserve(), wrap.clone()]))?.started_undos, ["wrap"]);
        assert_eq!(work_off(&mut world, RELEASE)?.len(), 3 - released);
        assert_eq!(work_off(&mut world, "unwrap")?.len(), 3);
        do_one(&mut world, VOID)?;
        shows(&world, Compensated, "CANCELLED", &[]);
        end(&world)?;
    }
    Ok(())
}

#[test]
fn items_in_doubt_that_gain_an_undo_are_undone_while_the_saga_runs_if_all_find_a_place() -> Done {
    for (lines, cause, undone) in [(32, None, 32), (33, Some(TooLarge.into()), 0)] {
        let mut world = at_its_list(vec![optional(without_undo(reserve()))], lines)?;
        while step_info(&world, "approve")?.state == Pending {
            answer(&mut world, RESERVE, &unavailable())?;
            answer(&mut world, RESERVE, &rejected())?;
        }
        assert_eq!(migrate(&mut world, definition(order(vec![optional(reserve())])))?.cause, cause);
        complete(&mut world, "approve", done(""))?;
        assert_eq!(flags(&work_off(&mut world, RELEASE)?), vec![(true, true); undone]);
        shows(&world, Completed, "", &[]);
        end(&world)?;
    }
    Ok(())
}

/// Answers messages until no more come.
fn answer_each(world: &mut World, name: &str, verdict: impl Fn(&Delivery) -> Verdict) -> Result<Vec<Delivery>, String> {
    let mut all = Vec::new();
    loop {
        let taken = take(world, name, 1_000)?;
        if taken.is_empty() {
            return Ok(all);
        }
        let settle = |one: &Delivery| Settle { token: one.token.clone(), verdict: Some(verdict(one)), report: None };
        world.play(commit(vec![], taken.iter().map(settle).collect(), true))?.map_err(|no| format!("{no:?}"))?;
        all.extend(taken);
    }
}

#[test]
fn a_thousand_items_of_a_paged_input_are_renumbered() -> Done {
    let mut world = World { is_modelled: false, ..at_its_list(vec![without_undo(reserve())], 1_000)? };
    answer_each(&mut world, RESERVE, |delivery| Verdict::Ack(Ack { output: delivery.content.body.clone() }))?;
    moves(&mut world, renumbered(order(vec![reserve()])))?;
    cancel(&mut world)?;
    let released = work_off(&mut world, RELEASE)?;
    assert_eq!(released.len(), 1_000);
    for (delivery, line) in released.iter().zip((0..1_000).rev()) {
        let item = format!(r#"{{"sku": "a sku of some length, number {line}"}}"#);
        assert_eq!(
            (&delivery.content.body, &outputs(delivery)[2]),
            (&item.clone().into(), &format!("reserve[{line}]: {item}"))
        );
    }
    assert_eq!(work_off(&mut world, VOID)?[0].content.body, input(1_000));
    shows(&world, Compensated, "CANCELLED", &[]);
    Ok(())
}

#[test]
fn a_large_input_is_read_whole_whether_or_not_it_was_stored_in_pages() -> Done {
    let with_list = || [vec![pay()], each("lines", "input.lines", vec![reserve()]), vec![plain("pack")]].concat();
    let without = || vec![pay(), plain("pack")];
    for (first, target, items) in [(with_list(), without(), 0), (without(), with_list(), 500)] {
        let mut world = World { is_modelled: false, ..started(first, &input(500))? };
        moves(&mut world, target)?;
        let paid = work_off(&mut world, PAY)?;
        let reserved = work_off(&mut world, RESERVE)?;
        assert_eq!(reserved.len(), items);
        assert!(reserved.last().is_none_or(|last| last.content.body.ends_with(br#"number 499"}"#)));
        let packed = work_off(&mut world, "pack")?;
        assert_eq!([&paid[0].content.body, &packed[0].content.body], [&input(500); 2]);
        shows(&world, Completed, "", &[]);
    }
    Ok(())
}

#[test]
fn items_whose_rows_would_not_fit_into_an_entry_keep_their_numbers() -> Done {
    let inner = || vec![reserve(), plain("wrap"), plain("label")];
    let mut world = World { is_modelled: false, ..at_its_list(inner(), 1_000)? };
    let output = "x".repeat(4_000);
    while step_info(&world, "approve")?.state == Pending {
        for name in [RESERVE, "wrap", "label"] {
            answer(&mut world, name, &acked(&output))?;
        }
    }
    let result = migrate(&mut world, definition(renumbered(order(inner()))))?;
    assert_eq!(result.cause, Some(TooLarge.into()), "{result:?}");
    moves(&mut world, [order(inner()), vec![plain("mail")]].concat())?;
    Ok(())
}

#[test]
fn the_new_worker_vouches_for_each_item_that_no_other_has_had() -> Done {
    let inner = |queue| vec![optional(step("pick", queue, "")), when("steps.pick.failed", plain("backorder"))];
    for lines in [2, 40] {
        let mut world = at_its_list(inner("old"), lines)?;
        do_one(&mut world, "old")?;
        moves(&mut world, renumbered(order(inner("new"))))?;
        for _ in 1..lines {
            let token = receive(&mut world, "new")?;
            settle(&mut world, &token, Verdict::NoEffect(failure("OUT_OF_STOCK")))?;
            do_one(&mut world, "backorder")?;
        }
        shows(&world, Running, "", &[("approve", Live)]);
    }
    Ok(())
}

#[test]
fn an_item_that_was_attempted_only_in_the_new_queue_gets_another_undo() -> Done {
    let pick = |queue, undo| order(vec![step("pick", queue, undo)]);
    let mut world = at_its_list(vec![step("pick", "old", "relaese")], 2)?;
    do_one(&mut world, "old")?;
    moves(&mut world, pick("new", "relaese"))?;
    answer(&mut world, "new", &unavailable())?;
    cancel(&mut world)?;
    moves_if_allowed(&mut world, pick("new", RELEASE))?;
    assert_eq!(work_off(&mut world, RELEASE)?.len(), 2);
    Ok(())
}

#[test]
fn an_undo_is_new_only_for_the_items_that_were_attempted_before_the_move() -> Done {
    let mut world = at_its_list(vec![without_undo(reserve())], 2)?;
    do_one(&mut world, RESERVE)?;
    moves(&mut world, renumbered(order(vec![reserve()])))?;
    answer(&mut world, RESERVE, &unavailable())?;
    cancel(&mut world)?;
    let undos = work_off(&mut world, RELEASE)?;
    let mut found = Vec::from_iter(steps_of(&undos).into_iter().zip(flags(&undos)));
    found.sort();
    assert_eq!(found, [("reserve[0]".into(), (true, false)), ("reserve[1]".into(), (false, false))]);
    Ok(())
}

#[test]
fn a_done_list_may_lose_its_undos_after_the_pivot() -> Done {
    let order = |inner| [each("lines", "input.lines", vec![inner]), vec![pivot(), signal("approve")]].concat();
    let mut world = started(order(reserve()), &input(2))?;
    work_off(&mut world, RESERVE)?;
    moves(&mut world, order(without_undo(reserve())))?;
    complete(&mut world, "approve", done(""))?;
    end(&world)
}
