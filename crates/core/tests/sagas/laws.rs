//! The laws of the machine, over sagas: what tests/laws.rs says of queues.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use ticketrail_core::command::Command;
use ticketrail_core::reply::{Answered, Reply};
use ticketrail_core::{
    Answer, Entry, LogPosition, MemView, Query, Rejection, Request, Timestamp, Write, WriteSet, answer, apply,
};

use crate::sagas::cases;
use crate::sagas::story::{Story, act, finish, story, story_with_choices, story_with_restores};
use crate::sagas::world::{World, replayed};

proptest! {
    #![proptest_config(cases(60))]

    /// A snapshot and the entries after it give what the whole log gives.
    #[test]
    fn a_snapshot_and_the_tail_are_the_whole_log(story in any_story(40), cut in any::<proptest::sample::Index>()) {
        let world = story.play().map_err(TestCaseError::fail)?;
        let (head, tail) = world.log.split_at(cut.index(world.log.len()));
        let view = replayed(MemView::new(), head).map_err(TestCaseError::fail)?;
        // Nothing but its pairs.
        let put = |(key, value): (&bytes::Bytes, &bytes::Bytes)| Write::Put { key: key.clone(), value: value.clone() };
        let snapshot: WriteSet = view.iter().map(put).collect();
        let mut restored = MemView::new();
        restored.commit(&snapshot);
        let restored = replayed(restored, tail).map_err(TestCaseError::fail)?;
        prop_assert!(restored == world.view, "snapshot + tail is not the whole log");
    }

    /// A batch is its requests one by one, each at the same time.
    #[test]
    fn a_batch_is_its_requests_one_by_one(story in any_story(30), acts in proptest::collection::vec(act(), 1..6)) {
        let world = story.play().map_err(TestCaseError::fail)?;
        let commands: Vec<Command> = acts.iter().filter_map(|act| story.command(&world, act)).collect();
        if commands.is_empty() {
            return Ok(());
        }
        let (batched, replies) = applied(&world, world.view.clone(), world.next(), commands.clone())?;
        let (mut view, mut at) = (world.view.clone(), world.next());
        for (command, reply) in commands.into_iter().zip(&replies) {
            let (after, single) = applied(&world, view, at, vec![command.clone()])?;
            (view, at.index) = (after, at.index + 1);
            prop_assert_eq!(shape(reply), shape(&single[0]), "{:?}", command);
        }
        for saga in &world.sagas {
            let query = Query::Saga { saga: saga.key.clone(), with_payloads: true };
            prop_assert_eq!(asked(&batched, &query)?, asked(&view, &query)?);
        }
    }
}

fn any_story(length: usize) -> impl Strategy<Value = Story> {
    prop_oneof![2 => story(length), 1 => story_with_choices(length / 2)]
}

type Applied = (MemView, Vec<Result<Reply, Rejection>>);

/// A view after one more entry, a moment later than the world.
fn applied(
    world: &World,
    mut view: MemView,
    at: LogPosition,
    commands: Vec<Command>,
) -> Result<Applied, TestCaseError> {
    let requests = commands.into_iter().map(Request::anonymous).collect();
    let entry = Entry::new(Timestamp(world.now.cluster + 1), requests);
    let outcome = apply(&view, at, &entry).map_err(|fault| TestCaseError::fail(fault.to_string()))?;
    view.commit(&outcome.writes);
    Ok((view, outcome.replies))
}

fn asked(view: &MemView, query: &Query) -> Result<Answer, TestCaseError> {
    answer(view, query).map_err(|fault| TestCaseError::fail(fault.to_string()))
}

/// A reply without where it happened.
fn shape(reply: &Result<Reply, Rejection>) -> Result<Option<Answered>, Rejection> {
    let mut reply = reply.clone()?;
    if let Some(Answered::Received(received)) = &mut reply.answered {
        for handle in received.handles.iter_mut().chain(received.taken.iter_mut().map(|taken| &mut taken.handle)) {
            handle.granted_index = 0;
        }
    }
    Ok(reply.answered)
}

/// All that stories should meet: events, states of steps, and refusals.
const ALL: [&str; 34] = [
    "event Cancelled",
    "event Compensated",
    "event Completed",
    "event Deadline",
    "event GivenUp",
    "event Overdue",
    "event Retried",
    "event Started",
    "event StepDone",
    "event StepEarly",
    "event StepFailed",
    "event StepStarted",
    "event StepUnknown",
    "event Stuck",
    "event UndoStarted",
    "event Undone",
    "refusal Full",
    "refusal LeaseLost",
    "refusal SagaCancelling",
    "refusal SagaExists",
    "refusal SagaMessage",
    "refusal SagaNotFound",
    "refusal SagaStepLeased",
    "refusal SagaStepNotWaiting",
    "refusal SagaTooLate",
    "step Done",
    "step Failed",
    "step GivenUp",
    "step Live",
    "step Pending",
    "step Stuck",
    "step Undoing",
    "step Undone",
    "step Unknown",
];

/// Laws over stories that meet nothing would say nothing: of three hundred, each of these is met.
#[test]
fn stories_meet_all_that_may_happen() -> Result<(), String> {
    meet(&story(60), &ALL)
}

/// The same for stories with conditions, items and steps in doubt.
#[test]
fn stories_with_choices_meet_all_that_may_happen() -> Result<(), String> {
    let all = [
        "a condition cannot be decided",
        "a condition waits for an undo",
        "an item is skipped",
        "an item is stuck",
        "an item is undone",
        "an item waits for a place",
        "an undo of an item while the saga runs",
        "an undo while the saga runs",
        "event StepSkipped",
        "past attempts",
        "refusal Invalid",
        "step Cancelled",
        "step Skipped",
    ];
    meet(&story_with_choices(40), &all)
}

/// The same for stories with restores.
#[test]
fn stories_with_restores_meet_all_that_may_happen() -> Result<(), String> {
    let all = [
        "a marked saga is retried",
        "an item of a marked saga is stuck",
        "halted by a cancel",
        "halted by a failure",
        "halted by its deadline",
        "halted while a worker has a step",
    ];
    meet(&story_with_restores(30), &all)
}

fn meet(stories: &impl Strategy<Value = Story>, all: &[&str]) -> Result<(), String> {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let mut met = BTreeSet::new();
    let mut missing = all.to_vec();
    for _ in 0..300 {
        let story = stories.new_tree(&mut runner).map_err(|reason| reason.to_string())?.current();
        let mut world = story.play()?;
        finish(&mut world)?;
        met.extend(world.met);
        missing.retain(|name| !met.contains(*name));
        if missing.is_empty() {
            return Ok(());
        }
    }
    Err(format!("no story met {missing:?}, only {met:?}"))
}
