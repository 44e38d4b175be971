//! Compares all that can be seen of the sagas with what the model expects.

use std::cmp::Reverse;
use std::fmt::Debug;

use ticketrail_core::command::{SagaName, StepResult};
use ticketrail_core::query::{
    LeaseInfo, MessageState, SagaFilter, SagaInfo, SagaMessage, SagaOutput, SagaPhase, SagaStepState, StallReason,
};
use ticketrail_core::{Answer, Effect, Place, Query, Space};

use crate::sagas::definition::REVIEW_QUEUE;
use crate::sagas::model::{Awaits, Now, Saga, Where, split};
use crate::sagas::shown;
use crate::sagas::world::{World, queue};

/// Says how two things differ.
pub(crate) fn equal<T: PartialEq + Debug>(what: &str, expected: &T, actual: &T) -> Result<(), String> {
    match expected == actual {
        true => Ok(()),
        false => Err(format!("{what}: expected\n  {expected:?}\nbut got\n  {actual:?}")),
    }
}

/// After each entry.
pub(crate) fn all(world: &mut World) -> Result<(), String> {
    let now = world.now;
    for index in 0..world.sagas.len() {
        let key = world.sagas[index].key.clone();
        let info = world.info_with_items(&key)?.ok_or(format!("expected {key:?}, but there is no such saga"))?;
        let model = &mut world.sagas[index];
        hear_swept(model, &info, now);
        saga(model, &info, now)?;
        let mut started = Vec::new();
        for step in &info.steps {
            if let Some(message) = model.message_mut(&step.name)
                && message.id.is_none()
            {
                message.id = step.message;
                started.push(step.message);
            }
        }
        for id in started.into_iter().flatten() {
            is_offered(world, id)?;
        }
    }
    messages(world)?;
    lists(world)?;
    none_is_stalled(world)?;
    world.check_next_due()
}

/// "An unfinished saga without a live message, signal, timer or stuck step is a defect of ours." A timer may be late.
fn none_is_stalled(world: &World) -> Result<(), String> {
    let Answer::StalledSagas(found) = world.ask(&Query::StalledSagas { from: Default::default(), limit: 100 })? else {
        return Err("expected stalled sagas".into());
    };
    let stalled = found.stalled.iter().find(|saga| matches!(saga.reason, StallReason::Idle | StallReason::Message));
    equal("a stalled saga", &None, &stalled)
}

/// A worker that waits must hear of a new message.
fn is_offered(world: &World, id: ticketrail_core::MessageId) -> Result<(), String> {
    let Answer::Message(Some(info)) = world.ask(&Query::Get(id))? else {
        return Err(format!("a step is live, but its message {id} does not exist"));
    };
    equal("a new message", &MessageState::Ready, &info.state)?;
    match world.effects.contains(&Effect::Wake(info.place.queue)) {
        true => Ok(()),
        false => Err(format!("{id} is new, but no receiver is woken: {:?}", world.effects)),
    }
}

/// When the sweep of a purged or deleted queue comes to a message is for the machine to say. What follows is not. Of several messages in
/// one tick, it comes to those of higher priorities first, then to those that were delayed at first, each time to the older one first.
pub(crate) fn hear_swept(saga: &mut Saga, info: &SagaInfo, now: Now) {
    let mut swept = Vec::new();
    for step in &info.steps {
        let message = saga.message(&step.name).filter(|message| message.is_gone && message.lease.is_none());
        if let Some(id) = message.and_then(|message| message.id).filter(|id| step.message != Some(*id)) {
            let Place { queue, space, priority, sequence } = id.origin;
            swept.push((queue, space == Space::Deferred, Reverse(priority), sequence, id, &step.name));
        }
    }
    swept.sort_unstable();
    for (.., id, step) in swept {
        // An earlier one may have ended this step.
        if saga.message(step).is_some_and(|message| message.id == Some(id)) {
            saga.is_swept(step, now);
        }
    }
}

/// One saga.
pub(crate) fn saga(saga: &Saga, info: &SagaInfo, now: Now) -> Result<(), String> {
    let of = |what: &str| format!("{what} of {}", saga.key.id);
    equal(&of("phase"), &saga.phase, &info.phase)?;
    equal(&of("steps"), &saga.all_steps(), &info.steps.iter().map(|step| step.name.clone()).collect())?;
    for step in &info.steps {
        let name = &step.name;
        let states = states(saga, name);
        if !states.contains(&step.state) {
            return Err(format!("{}: expected {states:?}, but got {:?}", of(&format!("state of {name}")), step.state));
        }
        shown::items(saga, step)?;
        shown::failed_attempts(saga, step)?;
        equal(&of(&format!("{name} waits for an undo")), &shown::waits_for_undo(saga, name), &step.waits_for_undo)?;
        equal(&of(&format!("{name} is stuck as RESTORED")), &saga.halted_steps.contains_key(name), &step.restored)?;
        let live = saga.live.get(name);
        let queue = saga.message(name).map_or("", |message| &message.queue);
        equal(&of(&format!("queue of {name}")), &queue, &step.queue.as_str())?;
        equal(&of(&format!("message of {name}")), &saga.message(name).is_some(), &step.message.is_some())?;
        let until = live.and_then(|live| match live.awaits {
            Awaits::Time(at) => Some(at),
            Awaits::Worker(_) | Awaits::Signal => None,
        });
        equal(&of(&format!("wait of {name}")), &until, &step.wait_until.map(|at| at.0))?;
        // In its last minute the lease says how long a step still has.
        if let Some(live) = live.filter(|live| !live.is_last) {
            let left = live.over_at.map(|at| at.saturating_sub(now.lease));
            equal(&of(&format!("window of {name}")), &left, &step.window_remaining_ms)?;
        }
        if saga.done.contains(name) || saga.skipped.contains(name) {
            let output = saga.outputs.get(name);
            equal(&of(&format!("output of {name}")), &output, &step.output.as_ref())?;
        }
    }
    equal(&of("status"), &status(saga), &info.status)?;
    if !saga.never_started {
        equal(&of("priority and headers"), &(saga.priority, &saga.headers), &(info.priority, &info.headers))?;
    }
    equal(&of("stuck steps"), &saga.stuck.len(), &(info.stuck as usize))?;
    let abandoned: usize = saga.items.values().map(|items| items.abandoned).sum();
    equal(&of("steps given up"), &(saga.given_up.len() - abandoned), &(info.given_up as usize))?;
    equal(&of("deadline"), &saga.deadline, &info.deadline.map(|at| at.0))?;
    equal(&of("mark"), &(saga.needs_proof(), saga.halted), &(info.marked, info.halted_by))?;
    equal(&of("version"), &saga.version, &info.version)?;
    equal(&of("search keys"), &saga.search_keys, &info.search_keys)?;
    equal(&of("times"), &(saga.started_at, saga.phase_since), &(info.started_at.0, info.phase_since.0))?;
    equal(&of("input"), &saga.input, &info.input.clone().unwrap_or_default())
}

/// The states that may be shown of a step. Of one that ended with the cancel before any worker had it, in an older format,
/// and of one that a person ended before its turn, the design does not say which of two it is.
fn states(saga: &Saga, name: &str) -> Vec<SagaStepState> {
    use SagaStepState::{Cancelled, Done, Failed, GivenUp, Live, Pending, Skipped, Stuck, Undoing, Undone, Unknown};
    if saga.items.contains_key(name) {
        return shown::states_of_each(saga, name);
    }
    if let Some(live) = saga.live.get(name) {
        return vec![if live.undo { Undoing } else { Live }];
    }
    let one = [
        (&saga.stuck, Stuck),
        (&saga.given_up, GivenUp),
        (&saga.undone, Undone),
        (&saga.unknown, Unknown),
        (&saga.done, Done),
        (&saga.not_done, Failed),
        (&saga.skipped, Skipped),
        (&saga.withdrawn, Cancelled),
    ];
    match one.into_iter().find(|(steps, _)| steps.contains(name)) {
        Some((_, state)) => vec![state],
        // A worker reported the step done, and it has no undo: the list must show it.
        None if saga.phase != SagaPhase::Running && matches!(saga.early.get(name), Some(StepResult::Done(_))) => {
            vec![Done]
        }
        None if saga.reached.contains(name) || saga.early.contains_key(name) => vec![Pending, Failed],
        None => vec![Pending],
    }
}

/// "Status is the user's word: that of the last done step in the order of the text." "The review's status shows only while
/// an undo or the pivot is stuck."
pub(crate) fn status(saga: &Saga) -> String {
    let definition = &saga.definition;
    let needs_review = saga.stuck.iter().any(|step| saga.place(step) != Where::AfterPivot);
    let review = definition.review.as_ref().map_or("", |review| &review.status);
    if needs_review && !review.is_empty() {
        return review.into();
    }
    let cancelled = definition.cancelled.as_ref().map_or("", |end| &end.status);
    if saga.phase == SagaPhase::Compensated && !cancelled.is_empty() {
        return cancelled.into();
    }
    let is_done = |name: &String| saga.done.contains(name) && states(saga, name) != [SagaStepState::Undone];
    let last = definition.steps.iter().rfind(|step| !step.status.is_empty() && is_done(&step.name));
    last.map(|step| step.status.clone()).unwrap_or_default()
}

/// "The outputs of all steps before it travel with it, and with an undo its own step's output too." For an item: "earlier
/// outputs, outer ones and the item's own, travel under their plain names; an undo has its step's output under both names".
pub(crate) fn outputs(saga: &Saga, name: &str, undo: bool) -> Vec<SagaOutput> {
    let (outer, index) = (saga.outer(name), split(name).1);
    let before = saga.before(&outer);
    let chain = index.map(|index| saga.chain(&outer, index)).unwrap_or_default();
    let own: Vec<&String> = chain.iter().take_while(|step| *step != name).collect();
    let travels = |step: &String| before.contains(step) || own.contains(&step) || (undo && step == name);
    // The undo of a step that was completed early may come after others that were, and that the saga has never reached.
    let early = |step: &str| match saga.early.get(step) {
        Some(StepResult::Done(output)) if undo && !output.is_empty() => Some(output),
        _ => None,
    };
    let output = |step: &str, called: &str| {
        let output = saga.outputs.get(step).or_else(|| early(step));
        output.map(|output| SagaOutput { step: called.into(), output: output.clone() })
    };
    let steps = saga
        .steps()
        .into_iter()
        .flat_map(|step| if step == outer && index.is_some() { chain.clone() } else { vec![step] });
    let names = |step: &String| match step == name && index.is_some() {
        true => vec![output(step, split(step).0), output(step, step)],
        false => vec![output(step, split(step).0)],
    };
    steps.filter(travels).flat_map(|step| names(&step)).flatten().collect()
}

/// The sagas' messages in the queues are exactly those of the live steps.
fn messages(world: &World) -> Result<(), String> {
    let mut expected = Vec::new();
    for saga in &world.sagas {
        for (step, live) in &saga.live {
            let Some(message) = saga.message(step) else { continue };
            if message.is_gone && message.lease.is_none() {
                continue;
            }
            let told = SagaMessage { saga: saga.key.clone(), step: step.clone(), undo: live.undo };
            let deadline = message.lease.as_ref().map(|lease| lease.deadline);
            expected.push((message.queue.clone(), told.idempotency_key(), saga.key.shadow, message.id, deadline));
        }
    }
    let Answer::Queues(queues) = world.ask(&Query::AllQueues { after: None, limit: 1_000 })? else {
        return Err("expected queues".into());
    };
    let mut shown = Vec::new();
    for info in queues {
        let (mut reviews, mut held) = (0, 0);
        for message in world.messages(&info.name.name)? {
            let Some(told) = &message.saga else {
                let is_held = message.lease.is_some();
                (reviews, held) = (reviews + usize::from(!is_held), held + usize::from(is_held));
                continue;
            };
            let deadline = message.lease.as_ref().map(|LeaseInfo { deadline, .. }| deadline.0);
            if deadline.is_some_and(|deadline| world.abandoned.contains(&(Some(message.id), deadline))) {
                continue;
            }
            shown.push((info.name.name.clone(), told.idempotency_key(), told.saga.shadow, Some(message.id), deadline));
        }
        if info.name == queue(REVIEW_QUEUE) {
            // Of those that the owner has received, some may be about steps that need nobody any more.
            let told: usize = world.sagas.iter().map(Saga::reviews).sum();
            if !(reviews..=reviews + held).contains(&told) {
                return Err(format!("expected {told} messages for the owner, but {reviews} wait, and {held} are held"));
            }
        }
    }
    expected.sort();
    shown.sort();
    equal("the sagas' messages", &expected, &shown)
}

/// "List by definition, phase, age and search key."
fn lists(world: &World) -> Result<(), String> {
    let filter = |phase| SagaFilter { namespace: "shop".into(), phase, ..SagaFilter::default() };
    let keys = |wanted: &dyn Fn(&&Saga) -> bool| {
        let mut keys: Vec<_> = world.sagas.iter().filter(wanted).map(|saga| saga.key.clone()).collect();
        keys.sort();
        keys
    };
    equal("all sagas", &keys(&|_| true), &world.sagas_by(filter(None))?)?;
    for phase in [SagaPhase::Running, SagaPhase::Compensating, SagaPhase::Completed, SagaPhase::Compensated] {
        let expected = keys(&|saga| saga.phase == phase);
        equal(&format!("sagas in {phase:?}"), &expected, &world.sagas_by(filter(Some(phase)))?)?;
    }
    let is_stuck = |saga: &&Saga| !saga.stuck.is_empty();
    equal("stuck sagas", &keys(&is_stuck), &world.sagas_by(SagaFilter { stuck: true, ..filter(None) })?)?;
    for search_key in ["shopper-1", "o-1"] {
        let has_it = |saga: &&Saga| saga.key.id == search_key || saga.search_keys.iter().any(|key| key == search_key);
        let found = world.sagas_by(SagaFilter { search_key: search_key.into(), ..filter(None) })?;
        equal(&format!("sagas found by {search_key}"), &keys(&has_it), &found)?;
    }
    for versions in &world.definitions {
        let saga = SagaName { namespace: "shop".into(), name: versions[0].name.clone() };
        let Answer::SagaDefinitions(shown) = world.ask(&Query::SagaDefinition { saga, version: 0 })? else {
            return Err("expected a definition".into());
        };
        let info = shown.first().ok_or("expected a definition, but there is none")?;
        let is_unfinished = |saga: &&Saga| matches!(saga.phase, SagaPhase::Running | SagaPhase::Compensating);
        let (unfinished, stuck) = (keys(&is_unfinished).len() as u64, keys(&is_stuck).len() as u64);
        equal("unfinished and stuck sagas", &(unfinished, stuck), &(info.unfinished, info.stuck))?;
        equal("newest definition", &versions.last(), &Some(&info.definition))?;
    }
    Ok(())
}
