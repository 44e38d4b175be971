//! Sagas, tested against a naive model that shares no code with the engine: over random definitions and random histories,
//! each of which the judge looks at in the end. The histories that broke earlier drafts of the design are tests of their own.
//! `TICKETRAIL_CASES` raises the number of random histories.

mod announce;
mod branches;
mod choices;
mod compare;
mod definition;
mod edits;
mod expected;
mod histories;
mod judge;
mod laws;
mod lists;
mod migrate;
mod migrations;
mod migrations_after_restore;
mod model;
mod orders;
#[cfg(feature = "planted")]
mod planted;
mod reachable;
mod schedules;
mod script;
mod shown;
mod story;
mod tell;
mod time;
mod world;

use definition::{MISTAKES, plan};
use proptest::prelude::*;
use proptest::test_runner::{Config, FileFailurePersistence, RngSeed};
use ticketrail_core::Rejection;
use ticketrail_core::command::{Command, PutSaga, SagaDefinition};
use world::World;

fn cases(usual: u32) -> Config {
    let raised = std::env::var("TICKETRAIL_CASES").ok().and_then(|text| text.parse().ok());
    Config {
        cases: raised.unwrap_or(usual),
        rng_seed: if raised.is_some() { RngSeed::Random } else { Config::default().rng_seed },
        max_shrink_iters: 20_000,
        failure_persistence: Some(Box::new(FileFailurePersistence::Direct("proptest-regressions/sagas.txt"))),
        ..Config::default()
    }
}

/// A saga of this definition that has not started: for questions about the graph.
fn model_of(definition: &SagaDefinition) -> model::Saga {
    expected::new_saga(&world::key("o-1"), definition, 1, model::Now::default())
}

proptest! {
    #![proptest_config(cases(300))]

    /// The model explains every answer and all that queries show, after every entry; what must hold in any crash holds of
    /// every history; and every saga ends.
    #[test]
    fn the_model_explains_every_history(story in story::story(60)) {
        is_explained(&story)?;
    }
}

proptest! {
    #![proptest_config(cases(100))]

    /// The same with conditions, items and steps in doubt.
    #[test]
    fn the_model_explains_every_history_with_choices(story in story::story_with_choices(40)) {
        is_explained(&story)?;
    }
}

proptest! {
    #![proptest_config(cases(30))]

    /// The same with keys.
    #[test]
    fn the_model_explains_every_history_with_keys(story in story::story_with_keys(40)) {
        is_explained(&story)?;
    }
}

proptest! {
    #![proptest_config(cases(20))]

    /// The same with restores.
    #[test]
    fn the_model_explains_every_history_with_restores(story in story::story_with_restores(30)) {
        is_explained(&story)?;
    }
}

fn is_explained(story: &story::Story) -> Result<(), TestCaseError> {
    let mut world = story.play().map_err(TestCaseError::fail)?;
    story::finish(&mut world).map_err(TestCaseError::fail)?;
    let replayed = world.replay().map_err(TestCaseError::fail)?;
    prop_assert!(replayed == world.view, "replay(log) is not the state");
    Ok(())
}

proptest! {
    #![proptest_config(cases(300))]

    /// A definition with one mistake is refused, with the field in which the mistake is.
    #[test]
    fn a_mistake_is_refused_with_its_field(plan in plan(), mistake in 0..MISTAKES.len(), pick in any::<usize>()) {
        let mut definition = plan.definition();
        let Some(fields) = MISTAKES[mistake].make(&mut definition, pick) else { return Ok(()) };
        let mut world = World::new().map_err(TestCaseError::fail)?;
        let put = PutSaga { namespace: "shop".into(), definition: Some(definition.clone()) };
        let answered = world.play(Command::PutSaga(put)).map_err(TestCaseError::fail)?;
        let Err(Rejection::Invalid(invalid)) = answered else {
            return Err(TestCaseError::fail(format!("{:?} is accepted: {answered:?}\n{definition:#?}", MISTAKES[mistake])));
        };
        let field = invalid.field.rsplit('.').next().unwrap_or_default().trim_end_matches("_ms");
        prop_assert!(fields.contains(&field), "expected {fields:?}, but got {invalid:?}");
        prop_assert!(invalid.reason.starts_with("expected ") && invalid.reason.contains(", but "), "{invalid:?}");
    }
}
