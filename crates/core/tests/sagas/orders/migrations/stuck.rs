//! Stuck sagas are the ones that people move.

use ticketrail_core::command::SagaReview;

use super::undos::flags;
use super::*;

const REVIEW: &str = "orders.review";

/// An order that is confirmed, and stuck at its mail.
fn stuck_at_mail() -> Result<World, String> {
    let mut world = paid(vec![pay(), pivot(), plain("mail"), plain("invoice")])?;
    answer(&mut world, "mail", &rejected())?;
    shows(&world, Running, "CONFIRMED", &[("mail", Stuck)]);
    Ok(world)
}

#[test]
fn a_stuck_step_is_retried_in_its_new_queue() -> Done {
    let mut world = stuck_at_mail()?;
    moves(&mut world, renumbered(vec![pay(), pivot(), in_queue("post", plain("mail")), plain("invoice")]))?;
    shows(&world, Running, "CONFIRMED", &[("mail", Stuck)]);
    assert_eq!(world.messages(REVIEW)?.len(), 1);
    retry(&mut world, "mail")?;
    is_empty(&world, REVIEW);
    do_one(&mut world, "post")?;
    do_one(&mut world, "invoice")?;
    end(&world)
}

#[test]
fn a_stuck_undo_is_retried_in_its_new_queue() -> Done {
    let mut world = paid(vec![pay(), signal("approve")])?;
    cancel(&mut world)?;
    answer(&mut world, VOID, &rejected())?;
    moves(&mut world, renumbered(vec![SagaStep { undo: "refunds".into(), ..pay() }, signal("approve")]))?;
    shows(&world, Compensating, "NEEDS_REVIEW", &[("pay", Stuck)]);
    retry(&mut world, "pay")?;
    assert_eq!(flags(&work_off(&mut world, "refunds")?), [(true, false)]);
    shows(&world, Compensated, "CANCELLED", &[]);
    end(&world)
}

/// The worker of the old queue may have shipped the order.
#[test]
fn the_worker_of_a_new_queue_cannot_vouch_for_a_stuck_pivot() -> Done {
    let ship = |name| SagaStep { pivot: true, ..step("ship", name, "") };
    let mut world = paid(vec![pay(), ship("ship")])?;
    answer(&mut world, "ship", &unavailable())?;
    answer(&mut world, "ship", &rejected())?;
    moves(&mut world, vec![pay(), ship("freight")])?;
    retry(&mut world, "ship")?;
    answer(&mut world, "freight", &Verdict::NoEffect(failure("NO")))?;
    shows(&world, Running, "NEEDS_REVIEW", &[("ship", Stuck)]);
    end(&world)
}

#[test]
fn a_stuck_step_that_becomes_optional_counts_as_done() -> Done {
    let mut world = stuck_at_mail()?;
    let result = moves(&mut world, vec![pay(), pivot(), optional(plain("mail")), plain("invoice")])?;
    assert_eq!(result.started_steps, ["invoice"]);
    is_empty(&world, REVIEW);
    do_one(&mut world, "invoice")?;
    shows(&world, Completed, "CONFIRMED", &[("mail", Failed)]);
    end(&world)
}

#[test]
fn a_worker_may_use_the_code_of_an_unreadable_condition() -> Done {
    let mut world = paid(vec![pay(), pivot(), plain("mail"), plain("invoice")])?;
    answer(&mut world, "mail", &Verdict::Reject(failure("CONDITION")))?;
    let result = moves(&mut world, vec![pay(), pivot(), optional(plain("mail")), plain("invoice")])?;
    assert_eq!(result.started_steps, ["invoice"]);
    Ok(())
}

#[test]
fn a_migration_may_end_its_saga() -> Done {
    let mut world = stuck_at_mail()?;
    let result = moves(&mut world, vec![pay(), pivot(), optional(plain("mail"))])?;
    assert_eq!(result.phase, i32::from(Completed));
    end(&world)
}

#[test]
fn a_retry_evaluates_the_new_condition_of_a_step_that_was_stuck_on_its_old_one() -> Done {
    let steps = |condition| vec![pay(), pivot(), when(condition, optional(plain("mail")))];
    for (condition, state) in [("input.total > 0", Live), ("input.total > 100", Skipped)] {
        let mut world = paid(steps("steps.pay.output.wants_mail"))?;
        stays(&mut world, steps("steps.pay.output.also_missing"), MigrationCause::Unreadable, "mail")?;
        moves(&mut world, renumbered(steps(condition)))?;
        assert_eq!(step_info(&world, "mail")?.state, Stuck);
        retry(&mut world, "mail")?;
        assert_eq!(step_info(&world, "mail")?.state, state, "{condition}");
    }
    Ok(())
}

#[test]
fn a_retry_carries_out_a_step_whose_condition_is_the_same() -> Done {
    let steps = vec![pay(), pivot(), when("steps.pay.output.wants_mail", plain("mail"))];
    let mut world = paid(steps.clone())?;
    moves(&mut world, renumbered(steps))?;
    retry(&mut world, "mail")?;
    do_one(&mut world, "mail")?;
    end(&world)
}

#[test]
fn a_retry_reads_the_new_path_of_a_stuck_list() -> Done {
    let steps = |path| [vec![pay(), pivot()], each("lines", path, vec![plain("pick")])].concat();
    let mut world = paid(steps("steps.pay.output.lines"))?;
    shows(&world, Running, "CONFIRMED", &[("lines", Stuck)]);
    moves(&mut world, steps("input.lines"))?;
    retry(&mut world, "lines")?;
    assert_eq!(steps_of(&work_off(&mut world, "pick")?), ["pick[0]", "pick[1]"]);
    end(&world)
}

#[test]
fn the_reviewers_of_the_target_hear_of_a_stuck_step() -> Done {
    let mut world = World { is_modelled: false, ..stuck_at_mail()? };
    let review = SagaReview {
        owner: "mail-team".into(),
        queue: "mail.review".into(),
        ..definition(Vec::new()).review.unwrap_or_default()
    };
    let steps = vec![pay(), pivot(), plain("mail"), plain("invoice")];
    migrate(&mut world, SagaDefinition { review: Some(review), ..definition(steps) })?;
    assert_eq!(info(&world)?.owner, "mail-team");
    is_empty(&world, REVIEW);
    let asked = world.messages("mail.review")?.remove(0).content.tags;
    assert_eq!((&*asked["step"], &*asked["owner"]), ("mail", "mail-team"));
    retry(&mut world, "mail")?;
    is_empty(&world, "mail.review");
    Ok(())
}
