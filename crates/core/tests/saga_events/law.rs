//! An event changes a saga at most once, or is a dead letter.
//!
//! A twin state has no queue of events. It gets one direct call for each event, in the order of their ids. The sagas of both must
//! be the same, down to their timelines, and the dead letters must be the events whose calls the twin has refused.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use ticketrail_core::command::{
    CancelSaga, Command, Commit, CompleteStep, Failure, QueueSettings, SagaChange, SagaVerb, StartSaga, StepResult,
};
use ticketrail_core::query::MessageState;

use super::shop::{DEAD, EVENTS, Shop, event, key, taken};

const IDS: [&str; 3] = ["o-1", "o-2", "o-3"];
const TYPES: [&str; 8] = ["Placed", "Placed", "Approved", "Approved", "Declined", "Delivered", "Cancelled", "Viewed"];
const BODIES: [&str; 4] = ["1", "1", "1", "2"];

#[derive(Debug, Clone, Copy)]
struct Event {
    id: &'static str,
    of: &'static str,
    body: &'static str,
}

#[derive(Debug, Clone, Copy)]
enum Act {
    Send(Event),
    Take,
    Work(&'static str),
    Pause(bool),
    Redrive,
    NewLeader,
}

fn act() -> impl Strategy<Value = Act> {
    let event = (0..IDS.len(), 0..TYPES.len(), 0..BODIES.len());
    prop_oneof![
        12 => event.prop_map(|(id, of, body)| Act::Send(Event { id: IDS[id], of: TYPES[of], body: BODIES[body] })),
        6 => Just(Act::Take),
        3 => Just(Act::Work("pay")),
        1 => Just(Act::Work("void")),
        1 => Just(Act::Pause(true)),
        2 => Just(Act::Pause(false)),
        1 => Just(Act::Redrive),
        1 => Just(Act::NewLeader),
    ]
}

/// Makes the call that an event stands for. Returns whether it was accepted.
fn call(twin: &mut Shop, Event { id, of, body }: Event) -> bool {
    let (body, reason) = (Bytes::from_static(body.as_bytes()), format!("event {of}"));
    let complete = |step: &str, result| {
        SagaVerb::Complete(CompleteStep {
            step: step.into(),
            result: Some(result),
            reason: reason.clone(),
            ..CompleteStep::default()
        })
    };
    let verb = match of {
        "Placed" => SagaVerb::Start(StartSaga { input: body, ..StartSaga::default() }),
        "Cancelled" => SagaVerb::Cancel(CancelSaga { reason, force: false }),
        "Approved" => complete("approve", StepResult::Done(body)),
        "Declined" => complete("approve", StepResult::Failed(Failure { code: of.into(), text: String::new() })),
        "Delivered" => complete("deliver", StepResult::Done(body)),
        _ => return false,
    };
    let saga = vec![SagaChange { saga: Some(key(id)), verb: Some(verb) }];
    twin.tries(Command::Commit(Commit { saga, atomic: true, ..Commit::default() })).is_ok()
}

/// What must be the same of a saga in both states. Times and the places of messages differ.
fn course(shop: &Shop, id: &str) -> Option<String> {
    let saga = shop.saga(id)?;
    let steps: Vec<_> = saga.steps.iter().map(|step| (step.state, &step.output)).collect();
    let events: Vec<_> = saga.events.iter().map(|event| (event.kind, &event.step, &event.code, &event.text)).collect();
    Some(format!("{:?} {:?} {steps:?} {events:?}", saga.phase, saga.input))
}

fn play(settings: QueueSettings, acts: &[Act]) -> Result<(), TestCaseError> {
    let (mut shop, mut twin) = (Shop::new(settings), Shop::new(QueueSettings::default()));
    // Events by their numbers: those in the queue in its order, and the dead letters.
    let (mut waiting, mut dead) = (Vec::new(), BTreeMap::new());
    let (mut is_paused, mut redrives) = (false, 0);
    for (number, act) in acts.iter().chain(&[Act::Pause(false), Act::Take]).enumerate() {
        match *act {
            Act::Send(sent) => {
                let mut part = event(sent.id, sent.of, sent.body);
                part.message.as_mut().expect("content").correlation_id = number.to_string();
                shop.sends(vec![part]);
                waiting.push((number, sent));
            }
            Act::Take if is_paused => prop_assert_eq!(shop.takes(), taken(0, 0, 0)),
            Act::Take => {
                shop.takes();
                dead.extend(waiting.drain(..).filter(|(_, sent)| !call(&mut twin, *sent)));
            }
            Act::Work(queue) => prop_assert_eq!(shop.works(queue).len(), twin.works(queue).len()),
            Act::Pause(pause) => {
                is_paused = pause;
                shop.pauses(pause);
            }
            // A message comes back only a few times.
            Act::Redrive if dead.is_empty() || redrives == 2 => {}
            Act::Redrive => {
                redrives += 1;
                shop.redrives();
                waiting.extend(std::mem::take(&mut dead));
            }
            Act::NewLeader => shop.at.term += 1,
        }
        let letters = shop.peeks(DEAD, MessageState::Ready).into_iter();
        let mut found: Vec<usize> =
            letters.map(|dead| dead.content.correlation_id.parse().expect("a number")).collect();
        found.sort_unstable();
        prop_assert_eq!(found, dead.keys().copied().collect::<Vec<_>>(), "the dead letters after act {}", number);
        prop_assert_eq!(shop.info(EVENTS).stats.depth(), waiting.len() as u64);
        for id in IDS {
            prop_assert_eq!(course(&shop, id), course(&twin, id), "{} after act {}", id, number);
        }
    }
    Ok(())
}

/// The seed is fixed. `TICKETRAIL_CASES` raises the number of histories.
#[test]
fn an_event_changes_a_saga_as_one_call_does_or_is_a_dead_letter() {
    let cases = std::env::var("TICKETRAIL_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(64);
    let config = Config { cases, max_shrink_iters: 200, failure_persistence: None, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, TestRng::deterministic_rng(RngAlgorithm::ChaCha));
    let settings = (0..3i32, 0..2i32).prop_map(|(on_group_failure, on_exhausted)| QueueSettings {
        on_group_failure: Some(on_group_failure),
        on_exhausted: Some(on_exhausted),
        ..QueueSettings::default()
    });
    let histories = (settings, prop::collection::vec(act(), 1..50));
    runner.run(&histories, |(settings, acts)| play(settings, &acts)).expect("the law holds");
}
