//! Restores in the newest format, among several sagas.

use proptest::prelude::{TestCaseError, prop, prop_oneof, proptest};
use ticketrail_core::RESENT_HEADER;
use ticketrail_core::command::{
    CancelSaga, Commit, CompleteStep, Content, CreateQueue, Enqueue, PurgeQueue, QueueSettings, RetryStep, SagaChange,
};
use ticketrail_core::query::SagaPhase::{Completed, Running};

use super::marked::{HOUR, ship};
use super::proof::with_inbox;
use super::*;
use crate::sagas::choices::{OUTPUTS, output};
use crate::sagas::story::{self, Story, ack};

fn starting(id: &str) -> Vec<SagaChange> {
    vec![SagaChange { saga: Some(key(id)), verb: Some(SagaVerb::Start(StartSaga::default())) }]
}

fn must(world: &mut World, command: Command) -> Done {
    world.play(command)?.map(drop).map_err(|refusal| format!("{refusal:?}"))
}

/// Acks the next message together with the start of a saga. Returns whether that is marked.
fn starts_marked(world: &mut World, name: &str, id: &str) -> Result<bool, String> {
    let delivery = deliveries(world, with_inbox(name, 1))?.pop().ok_or("expected a message")?;
    must(world, commit(starting(id), vec![ack(&delivery.token, "")], true))?;
    Ok(world.info(&key(id))?.ok_or("expected a saga")?.marked)
}

#[test]
fn a_step_that_may_have_run_before_starts_marked_sagas() -> Done {
    let steps = vec![ship(), step("tell", "tell", ""), step("bill", "bill", "")];
    let mut world = World { is_modelled: false, ..started(steps, ORDER)? };
    work_off(&mut world, "ship")?;
    assert_eq!(world.restore(0)?, []);
    world.outage(1_000)?;
    must(&mut world, commit(starting("new"), vec![], true))?;
    work_off(&mut world, "tell")?;
    assert!(starts_marked(&mut world, "bill", "child")?);
    assert!(!starts_marked(&mut world, "ship", "child-of-new")?);
    assert!(starts_marked(&mut world, "ship", "grandchild")?);
    Ok(())
}

#[test]
fn a_message_that_is_restored_or_resent_starts_marked_sagas() -> Done {
    let send = |header: &str| {
        let message = Some(Content { headers: [(header.to_owned(), "true".to_owned())].into(), ..Content::default() });
        let enqueue = vec![Enqueue { message, ..Enqueue::default() }];
        Command::Commit(Commit { queues: vec![queue("placed")], enqueue, atomic: true, ..Commit::default() })
    };
    let mut world = World { is_modelled: false, ..defined(definition(vec![pay()]))? };
    let settings = Some(QueueSettings::default());
    must(&mut world, Command::CreateQueue(CreateQueue { queue: Some(queue("placed")), settings }))?;
    must(&mut world, send("gift"))?;
    world.restore(0)?;
    world.outage(1_000)?;
    must(&mut world, send(RESENT_HEADER))?;
    must(&mut world, send("gift"))?;
    for (id, is_marked) in [("restored", true), ("resent", true), ("new", false)] {
        assert_eq!(starts_marked(&mut world, "placed", id)?, is_marked, "{id}");
    }
    Ok(())
}

#[test]
fn sagas_that_start_their_successors_are_not_marked_for_ever() -> Done {
    let mut world = World { is_modelled: false, ..started(vec![ship(), step("tell", "tell", "")], ORDER)? };
    work_off(&mut world, "ship")?;
    world.restore(0)?;
    world.outage(8 * 24 * HOUR)?;
    assert!(starts_marked(&mut world, "tell", "child")?);
    assert!(!starts_marked(&mut world, "ship", "grandchild")?);
    Ok(())
}

#[test]
fn checks_take_no_room_from_starts() -> Done {
    let another = |id: &str| {
        let headers = [("seller".to_owned(), "a".to_owned())].into();
        let verb = Some(SagaVerb::Start(StartSaga { input: ORDER.into(), headers, ..StartSaga::default() }));
        commit(vec![SagaChange { saga: Some(key(id)), verb }], vec![], true)
    };
    for settings in [
        QueueSettings { max_depth: Some(1), ..QueueSettings::default() },
        QueueSettings { max_bytes: Some(100), ..QueueSettings::default() },
        QueueSettings { key_by: Some("header:seller".into()), key_max_depth: Some(1), ..QueueSettings::default() },
    ] {
        let mut world = World { is_modelled: false, ..World::in_format(UseFormat::newest())? };
        let settings = Some(settings);
        must(&mut world, Command::CreateQueue(CreateQueue { queue: Some(queue("payment.hold")), settings }))?;
        define(&mut world, definition(vec![SagaStep { undo: "payment.hold".into(), ..pay() }, ship()]))?;
        must(&mut world, another("o-1"))?;
        work_off(&mut world, "payment.hold")?;
        // The second restore replaces the check of the first.
        world.restore(0)?;
        world.restore(0)?;
        must(&mut world, another("o-2"))?;
        assert!(world.play(another("o-3"))?.is_err());
        let taken = deliveries(&mut world, with_inbox("payment.hold", 9))?;
        assert_eq!(taken.len(), 2);
        settle_all(&mut world, &taken, &acked(""))?;
        must(&mut world, another("o-3"))?;
        assert!(world.play(another("o-4"))?.is_err());
    }
    Ok(())
}

proptest! {
    #![proptest_config(crate::sagas::cases(30))]

    /// The model explains each story up to its restore. From there on, the invariants are checked after each entry.
    #[test]
    fn no_marked_saga_of_any_definition_compensates_without_proof(
        before in prop_oneof![story::story_with_choices(8), story::story_with_keys(8)],
        acts in prop::collection::vec((0u8..24, 0usize..12, 0..OUTPUTS), 1..40),
    ) {
        restore_and_play(&before, &acts).map_err(TestCaseError::fail)?;
    }
}

fn restore_and_play(before: &Story, acts: &[(u8, usize, u8)]) -> Done {
    let mut world = World { is_modelled: false, ..before.play()? };
    let marked = Vec::from_iter(world.restore(0)?.into_iter().map(|saga| saga.key));
    for saga in world.sagas.iter().filter(|saga| saga.phase == Running && !saga.pivot_has_begun) {
        assert!(marked.contains(&saga.key), "expected a mark on {:?}", saga.key);
    }
    for (&(act, pick, result), saga) in acts.iter().zip(marked.iter().cycle()) {
        let current = world.info(saga)?.map(|found| found.current).unwrap_or_default();
        let Some(open) = current.iter().cycle().nth(pick) else { continue };
        let alone = |verb| commit(vec![SagaChange { saga: Some(saga.clone()), verb: Some(verb) }], vec![], false);
        let command = match act {
            0..=12 => {
                let receive = Receive { answers_checks: act > 1, ..with_inbox(&open.queue, 1) };
                let Some(delivery) = deliveries(&mut world, receive)?.pop() else { continue };
                let verdict = Some(match act {
                    10 => Verdict::Reject(failure("NO")),
                    11 => unavailable(),
                    12 => continue,
                    _ => Verdict::Ack(Ack { output: output(result) }),
                });
                commit(vec![], vec![Settle { token: delivery.token, verdict, report: None }], false)
            }
            13..=16 => alone(SagaVerb::Retry(RetryStep { step: open.name.clone(), reason: String::new() })),
            17 | 18 => {
                let result = Some(StepResult::Done(output(result)));
                alone(SagaVerb::Complete(CompleteStep { step: open.name.clone(), result, ..CompleteStep::default() }))
            }
            19 => alone(SagaVerb::Cancel(CancelSaga::default())),
            20 => Command::PurgeQueue(PurgeQueue { queue: Some(queue(&open.queue)) }),
            21 => {
                world.restore(if pick < 3 { HOUR } else { 0 })?;
                continue;
            }
            _ => {
                world.pass(40_000)?;
                continue;
            }
        };
        // A refusal is as good as an answer.
        let _ = world.play(command)?;
    }
    for saga in &marked {
        let phase = world.info(saga)?.map(|found| found.phase);
        assert!(matches!(phase, None | Some(Running | Completed)), "{saga:?}:\n{}", world.transcript.join("\n"));
    }
    assert!(world.replay()? == world.view, "replay(log) is not the state");
    Ok(())
}
