//! A step for each item.

use std::collections::BTreeSet;

use ticketrail_core::command::{CompleteStep, DeleteQueue, RetryPolicy, SagaReview};
use ticketrail_core::limits;
use ticketrail_core::query::SagaPhase::{Compensated, Compensating, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Cancelled, Failed, GivenUp, Live, Skipped, Stuck, Undoing, Undone};

use super::*;
use crate::sagas::histories::{cancel, complete, completed, do_one, end, is_refused, retry, shows};

/// An input with so many lines.
fn lines(count: usize) -> String {
    format!(r#"{{"lines": [{}]}}"#, vec!["7"; count].join(","))
}

fn reserves(indexes: impl IntoIterator<Item = usize>) -> Vec<String> {
    indexes.into_iter().map(|index| format!("reserve[{index}]")).collect()
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort_by_key(|name| (name.len(), name.clone()));
    names
}

/// The steps of the lines, and a signal that keeps the saga running.
fn reserve_lines() -> Vec<SagaStep> {
    [each("lines", "input.lines", vec![reserve()]), vec![signal("approve")]].concat()
}

/// A participant that knows nothing of items does the work once for each key.
#[test]
fn two_equal_lines_are_reserved_and_released_twice() -> Done {
    let keys = |deliveries: Vec<Delivery>| -> BTreeSet<String> {
        assert!(deliveries.iter().all(|delivery| delivery.content.body == r#"{"sku": "milk"}"#));
        deliveries.iter().flat_map(|delivery| &delivery.saga).map(|of| of.message.idempotency_key()).collect()
    };
    let expected = |way: &str| [0, 1].map(|index| format!("shop|order|reserve[{index}]|{way}|o-1")).into();
    let mut world = started(order(), ORDER)?;
    assert_eq!(keys(work_off(&mut world, "stock.reserve")?), expected("do"));
    cancel(&mut world)?;
    assert_eq!(keys(work_off(&mut world, "stock.release")?), expected("undo"));
    shows(&world, Compensated, "CANCELLED", &[("lines", Undone), ("reserve[1]", Undone), ("wrap[1]", Skipped)]);
    end(&world)
}

#[test]
fn an_empty_list_skips_the_step_and_a_long_one_is_refused() -> Done {
    let mut world = defined(definition(reserve_lines()))?;
    is_refused(&start(&mut world, &lines(1_001))?, "Invalid");
    start(&mut world, &lines(0))?;
    shows(&world, Running, "", &[("lines", Skipped), ("approve", Live)]);
    Ok(())
}

#[test]
fn the_cancel_of_four_long_lists_fits_into_half_an_entry() -> Done {
    let names = ["a", "b", "c", "d"];
    let list = |name: &str| {
        let retry = Some(RetryPolicy { max_attempts: Some(0), ..RetryPolicy::default() });
        let inner = SagaStep { name: format!("reserve-{name}"), retry, ..reserve() };
        let mut steps = each(name, "input.lines", vec![inner]);
        steps[0].after = after(&[]);
        steps
    };
    let mut world = started(names.into_iter().flat_map(list).collect(), &lines(1_000))?;
    let failure = Failure { code: "503".into(), text: "x".repeat(limits::NOTE_BYTES) };
    for _ in 0..16 {
        let deliveries = take(&mut world, "stock.reserve", 1_000)?;
        assert_eq!(deliveries.len(), 128);
        settle_all(
            &mut world,
            &deliveries,
            &Verdict::Retry(Retry { failure: Some(failure.clone()), delay_ms: Some(0) }),
        )?;
    }
    cancel(&mut world)?;
    assert!(world.written <= limits::ENTRY_BYTES / 2, "the cancel writes {} bytes", world.written);
    assert!(world.keys_written <= limits::ENTRY_KEYS / 2, "the cancel writes {} keys", world.keys_written);
    assert_eq!(take(&mut world, "stock.reserve", 1_000)?.len(), 0);
    assert_eq!(work_off(&mut world, "stock.release")?.len(), 128);
    is_empty(&world, "stock.reserve");
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

/// No item waits for anything, so one transition goes through all of them.
#[test]
fn four_long_lists_whose_items_are_all_skipped_fit_into_half_an_entry() -> Done {
    let list =
        |name: &str| each(name, "input.lines", vec![when("item != 7", step(&format!("{name}-work"), "work", ""))]);
    let world = started(["a", "b", "c", "d"].into_iter().flat_map(list).collect(), &lines(1_000))?;
    assert!(world.written <= limits::ENTRY_BYTES / 2, "the start writes {} bytes", world.written);
    assert!(world.keys_written <= limits::ENTRY_KEYS / 2, "the start writes {} keys", world.keys_written);
    shows(&world, Completed, "", &[("d", SagaStepState::Done), ("d-work[999]", Skipped)]);
    Ok(())
}

#[test]
fn an_item_is_rejected_the_next_acks_late_and_the_leader_dies() -> Done {
    let mut world = started(reserve_lines(), &lines(100))?;
    for count in [32, 8] {
        let deliveries = take(&mut world, "stock.reserve", count)?;
        settle_all(&mut world, &deliveries, &acked(""))?;
    }
    let held = take(&mut world, "stock.reserve", 3)?;
    assert_eq!(steps_of(&held), reserves(40..43));
    settle_all(&mut world, &held[..1], &Verdict::Reject(failure("SOLD_OUT")))?;
    shows(&world, Compensating, "", &[("reserve[40]", Failed), ("reserve[41]", Live), ("reserve[43]", Cancelled)]);
    settle_all(&mut world, &held[1..2], &acked(""))?;
    // The worker of item 42 never answers, and no undo starts until its lease has ended.
    world.outage(5_000)?;
    is_empty(&world, "stock.release");
    world.pass(30_000)?;
    let first = take(&mut world, "stock.release", 1_000)?;
    assert_eq!(sorted(steps_of(&first)), reserves((10..40).chain(41..43)));
    world.outage(5_000)?;
    settle_all(&mut world, &first, &acked(""))?;
    assert_eq!(sorted(steps_of(&work_off(&mut world, "stock.release")?)), reserves(0..10));
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

/// Items that cannot be released must not keep the shopper's money.
#[test]
fn a_thousand_items_whose_undo_nobody_reads_hold_up_the_void_for_one_day() -> Done {
    let mut order = definition([vec![pay()], reserve_lines()].concat());
    order.review = order.review.map(|review| SagaReview { after_ms: None, ..review });
    let mut world = defined(order)?;
    start(&mut world, &lines(1_000))?;
    do_one(&mut world, "payment.hold")?;
    world.unwatched(|world| work_off(world, "stock.reserve").map(|reserved| assert_eq!(reserved.len(), 1_000)))?;
    cancel(&mut world)?;
    world.idle(limits::DAY_MS - 1)?;
    is_empty(&world, "payment.void");
    world.pass(1)?;
    shows(&world, Compensating, "NEEDS_REVIEW", &[("lines", Stuck), ("pay", Undoing)]);
    let stuck = info(&world)?.steps.into_iter().filter(|step| step.state == Stuck && step.name != "lines");
    assert_eq!(stuck.map(|step| step.name).collect::<Vec<_>>(), reserves(968..1_000));
    is_empty(&world, "stock.release");
    do_one(&mut world, "payment.void")?;
    // One word of the owner gives up all of them.
    let result = Some(StepResult::Failed(failure("GIVEN_UP")));
    let give_up = CompleteStep { step: "lines".into(), result, undo: true, give_up: true, ..CompleteStep::default() };
    assert_eq!(change(&mut world, SagaVerb::Complete(give_up))?, completed(false));
    shows(&world, Compensated, "CANCELLED", &[("lines", GivenUp), ("pay", Undone)]);
    is_empty(&world, "orders.review");
    Ok(())
}

#[test]
fn the_queue_of_an_inner_step_is_deleted_while_five_items_are_leased() -> Done {
    let mut world = started(reserve_lines(), &lines(50))?;
    assert_eq!(steps_of(&take(&mut world, "stock.reserve", 5)?), reserves(0..5));
    let delete = DeleteQueue { queue: Some(queue("stock.reserve")) };
    world.play(Command::DeleteQueue(delete))?.map_err(|refusal| format!("{refusal:?}"))?;
    world.tick_until_quiet()?;
    assert_eq!(sorted(steps_of(&work_off(&mut world, "stock.release")?)), reserves(0..5));
    shows(&world, Compensated, "CANCELLED", &[("reserve[4]", Undone), ("reserve[5]", Cancelled)]);
    end(&world)
}

#[test]
fn after_the_pivot_a_failed_item_is_stuck_and_the_others_go_on() -> Done {
    let steps = [vec![pivot()], each("lines", "input.lines", vec![step("pick", "store.pick", "")])].concat();
    let mut world = started(steps, &lines(40))?;
    let first = take(&mut world, "store.pick", 1)?;
    settle_all(&mut world, &first, &Verdict::Reject(failure("NOT_ON_THE_SHELF")))?;
    // Only an open inner step can be completed or retried.
    is_refused(&complete(&mut world, "pick[39]", done(""))?, "SagaStepNotWaiting");
    is_refused(&complete(&mut world, "lines", done(""))?, "SagaStepNotWaiting");
    is_refused(&retry(&mut world, "lines")?, "SagaStepNotWaiting");
    assert_eq!(work_off(&mut world, "store.pick")?.len(), 39);
    shows(&world, Running, "CONFIRMED", &[("lines", Live), ("pick[0]", Stuck), ("pick[39]", SagaStepState::Done)]);
    retry(&mut world, "pick[0]")?;
    assert_eq!(steps_of(&work_off(&mut world, "store.pick")?), ["pick[0]"]);
    shows(&world, Completed, "CONFIRMED", &[("lines", SagaStepState::Done)]);
    end(&world)
}

#[test]
fn an_item_in_doubt_keeps_its_place_until_it_is_undone() -> Done {
    let retry = Some(RetryPolicy { max_attempts: Some(1), ..RetryPolicy::default() });
    let mut world =
        started(each("lines", "input.lines", vec![SagaStep { optional: true, retry, ..reserve() }]), &lines(33))?;
    answer(&mut world, "stock.reserve", &unavailable())?;
    is_empty(&world, "stock.reserve");
    do_one(&mut world, "stock.release")?;
    assert_eq!(steps_of(&work_off(&mut world, "stock.reserve")?), ["reserve[32]"]);
    shows(&world, Running, "", &[("lines", SagaStepState::Done), ("reserve[0]", Undone), ("reserve[1]", Undoing)]);
    assert_eq!(work_off(&mut world, "stock.release")?.len(), 31);
    shows(&world, Completed, "", &[("reserve[32]", SagaStepState::Done)]);
    end(&world)
}
