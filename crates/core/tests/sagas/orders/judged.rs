//! The judge finds what is wrong. The model would object to a wrong engine first, so these histories are forged.

use ticketrail_core::query::SagaPhase::{self, Compensated, Completed, Running};
use ticketrail_core::query::SagaStepState::{self, Live, Skipped, Undoing, Undone, Unknown};

use super::*;

/// What the judge says if queries show this next.
fn judged(world: &World, phase: SagaPhase, states: &[(&str, SagaStepState)]) -> Result<String, String> {
    let mut forged = SagaInfo { phase, ..info(world)? };
    for (name, state) in states {
        forged.steps.retain(|step| step.name != *name);
        forged.steps.push(SagaStepInfo { name: (*name).into(), state: *state, ..forged.steps[0].clone() });
    }
    let mut ledger = world.ledger.clone();
    ledger.saw(&forged, &world.sagas[0].definition, true);
    let verdict = ledger.judge().err().unwrap_or_default();
    Ok(verdict.lines().next().unwrap_or_default().trim_start_matches("o-1: ").into())
}

#[test]
fn the_judge_finds_each_broken_rule() -> Done {
    let mut world = paid_order()?;
    assert_eq!(judged(&world, Completed, &[("courier", Skipped)])?, "");
    assert_eq!(
        judged(&world, Compensated, &[("pay", SagaStepState::GivenUp)])?,
        "reserve[0] was done, or may have been, and is not undone"
    );
    assert_eq!(judged(&world, Completed, &[("reserve[1]", Undone)])?, "reserve[1] is undone, but its saga is not");
    assert_eq!(
        judged(&world, Running, &[("reserve[1]", Undoing)])?,
        "reserve[1] is undone before courier, which comes after it"
    );
    assert_eq!(judged(&world, Completed, &[("wrap[0]", Live)])?, "wrap[0] was skipped, but it is sent, or Live");
    let names: Vec<String> = (2..35).map(|index| format!("reserve[{index}]")).collect();
    let open: Vec<_> = names.iter().map(|name| (name.as_str(), Live)).collect();
    assert_eq!(judged(&world, Running, &open)?, "33 items of lines are open");
    take(&mut world, "courier.own", 1)?;
    assert_eq!(
        judged(&world, Completed, &[("courier", Unknown)])?,
        "courier was done, or may have been, and is not undone"
    );
    assert_eq!(judged(&world, Running, &[("courier", Skipped)])?, "courier was skipped, but it is sent, or Skipped");
    Ok(())
}
