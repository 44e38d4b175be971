//! Whether the target could have brought the steps that have begun to where they are.

use super::progress::Progress;
use super::result::MigrationCause::{
    EventsUnbound, KindChanged, ListChanged, NowRequired, OrderChanged, PivotMoved, Restored, StepRemoved, UndoRemoved,
};
use super::result::{MigrationCause, Stop};
use super::{MigrateSaga, Versions};
use crate::query::SagaPhase;
use crate::refs::QueueRef;
use crate::saga::definition::{SagaDefinition, SagaStep};
use crate::saga::definitions::Plan;
use crate::saga::events::binding;
use crate::saga::graph::Graph;
use crate::saga::instance::Instance;
use crate::saga::rule;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// A change that a step does not survive: its cause, the step, and what the target does with it.
type Conflict<'a> = (MigrationCause, &'a str, &'static str);

/// Checks the conditions with which a caller makes sure that the saga is still as it has seen it.
pub(super) fn conditions(saga: &Instance, command: &MigrateSaga) -> Result<(), Stop> {
    let (version, expected) = (saga.record.version, command.from_version);
    if command.unmoved_since.is_some_and(|index| saga.record.moved_index() > index) {
        let text = format!(
            "another migration has meanwhile moved it to version {version}; check which version it should have"
        );
        return Err(MigrationCause::MovedMeanwhile.at("", text));
    }
    if expected != 0 && expected != version {
        return Err(
            MigrationCause::OtherVersion.at("", format!("expected version {expected}, but it has version {version}"))
        );
    }
    Ok(())
}

/// Checks each step that has begun, or that an earlier cluster may have carried out.
pub(super) fn steps(saga: &Instance, versions: &Versions, progress: &Progress) -> Result<(), Stop> {
    for step in progress.begun.iter() {
        if let Some((cause, name, change)) = conflict(saga, versions, progress, step) {
            let advice = "let the saga end in its version, or store a version without this change";
            return Err(cause.at(name, format!("step {name} has begun, but {change}; {advice}")));
        }
    }
    for step in progress.begun.iter() {
        order(saga, versions, step)?;
    }
    for step in progress.lost.iter() {
        if let Some((_, name, change)) = conflict(saga, versions, progress, step) {
            let advice =
                "store a version without this change, or ask the step's worker what happened and end the saga by hand";
            return Err(
                Restored.at(name, format!("step {name} may have run before the restore, but {change}; {advice}"))
            );
        }
    }
    // The earlier cluster may have gone on after its failure, which would now undo the saga.
    let required = versions.changed(|old, new| old.optional && !new.optional) & progress.unsettled(saga);
    if let Some(step) = required.iter().next() {
        let name = &saga.step(step)?.name;
        let text = format!(
            "step {name} may have failed before the restore, but it is required in the target; let the saga end in its version, or \
             store a version without this change"
        );
        return Err(Restored.at(name, text));
    }
    Ok(())
}

fn conflict<'a>(saga: &'a Instance, versions: &Versions, progress: &Progress, step: u32) -> Option<Conflict<'a>> {
    let Versions { source, target, numbers } = versions;
    let old = saga.definition.step(step)?;
    let name = old.name.as_str();
    let Some(new) = target.definition.step_named(name) else {
        return Some((StepRemoved, name, "the target has no step of that name"));
    };
    let Some(number) = numbers.step(step).filter(|_| new.kind() == old.kind()) else {
        return Some((KindChanged, name, "it is of another kind in the target"));
    };
    if side(&source.graph, step) != side(&target.graph, number) {
        return Some((PivotMoved, name, "it has another place relative to the pivot in the target"));
    }
    let has_items = saga.record.each(step).is_some() || progress.lost.has(step);
    if (has_items || saga.record.marks().skipped.has(step)) && old.each != new.each {
        return Some((ListChanged, name, "it has another list in the target"));
    }
    if has_items && !inner_names(&source.definition, name).eq(inner_names(&target.definition, name)) {
        return Some((ListChanged, name, "it has other inner steps in the target, or another order of them"));
    }
    let inner = source.graph.chain(step).filter(|_| has_items).map_or(Steps::NONE, |chain| chain.all);
    (inner | Steps::of(step)).iter().find_map(|step| {
        let old = saga.definition.step(step)?;
        let new = target.definition.step_named(&old.name)?;
        if !old.undo.is_empty() && new.undo.is_empty() && keeps_undo(saga, progress).has(step) {
            return Some((UndoRemoved, old.name.as_str(), "it has no undo in the target"));
        }
        let is_required = old.optional && !new.optional && passed_over(saga, progress).has(step);
        is_required.then_some((NowRequired, old.name.as_str(), "it has failed, and is required in the target"))
    })
}

/// Whether a step is the pivot, and whether it comes after it.
pub(super) fn side(graph: &Graph, step: u32) -> (bool, bool) {
    (graph.pivot.has(step), graph.after_pivot().has(step))
}

fn inner_names<'a>(definition: &'a SagaDefinition, each: &'a str) -> impl Iterator<Item = &'a String> {
    definition.steps.iter().filter(move |step| step.parent == each).map(|step: &SagaStep| &step.name)
}

/// The outer and inner steps whose undo has begun, or may still be needed.
fn keeps_undo(saga: &Instance, progress: &Progress) -> Steps {
    let (record, marks) = (&saga.record, saga.record.marks());
    let open =
        |undo: bool| record.open.iter().filter(|open| open.undo == undo).map(|open| open.step).collect::<Steps>();
    let begun =
        marks.undone | marks.given_up | open(true) | progress.in_any_item(|marks| marks.undone | marks.given_up);
    if saga.has_passed_pivot() && record.phase == i32::from(SagaPhase::Running) {
        return begun;
    }
    let lists = record.eaches.iter().filter_map(|each| saga.graph.chain(each.step));
    lists.fold(begun | open(false) | progress.attempted, |all, chain| all | chain.all)
}

/// The outer and inner steps that have failed, and count as done or will.
fn passed_over(saga: &Instance, progress: &Progress) -> Steps {
    let marks = saga.record.marks();
    let outer = (marks.failed | marks.unknown).without(marks.skipped) & (marks.done | Steps(saga.record.early));
    outer | progress.in_any_item(|marks| (marks.failed | marks.unknown).without(marks.skipped) & marks.done)
}

/// Checks that a step, and its undo, would have had their turn in the target.
fn order(saga: &Instance, Versions { source, target, numbers }: &Versions, step: u32) -> Result<(), Stop> {
    let Some(number) = numbers.step(step) else { return Ok(()) };
    let (name, early, position) = (&saga.step(step)?.name, Steps(saga.record.early), saga.record.position());
    let first_of = |steps: Steps| steps.iter().find_map(|step| target.definition.step(step)).map(|step| &step.name);
    let done = position.done.without(early);
    let was_reached = !early.has(step) && source.graph.before(step).without(done).is_empty();
    if was_reached && let Some(other) = first_of(target.graph.before(number).without(numbers.steps(done))) {
        let advice = "let the saga end in its version, or put that step later";
        let text =
            format!("step {name} has begun, but in the target it comes after {other}, which is not done; {advice}");
        return Err(OrderChanged.at(name, text));
    }
    let has_begun_undo = position.undone.has(step)
        || saga.record.open(step.into()).is_some_and(|open| open.undo)
        || saga.record.each(step).is_some_and(|each| each.undoing);
    // The undo of a step in doubt waits for no other.
    let is_in_doubt = (position.done & position.unknown).has(step);
    let blocks = rule::needs_undo(&source.graph, &position).without(position.stuck) | position.live;
    let newly = target.graph.behind(number) & numbers.steps(blocks.without(source.graph.behind(step)));
    match first_of(newly).filter(|_| has_begun_undo && !is_in_doubt) {
        Some(other) => {
            let text = format!(
                "the undo of step {name} has begun, but in the target it waits for that of {other}; let the saga end in its version"
            );
            Err(OrderChanged.at(name, text))
        }
        None => Ok(()),
    }
}

/// Checks that the events of the target can reach the saga.
pub(super) fn events(txn: &Txn<'_>, saga: &Instance, target: &Plan) -> Result<(), Stop> {
    let Some(events) = &target.definition.events else { return Ok(()) };
    let key = &saga.record.key;
    let queue = QueueRef { namespace: key.namespace.clone(), name: events.queue.clone() };
    if binding::definition_of(txn, &queue)?.as_ref() == Some(&key.definition) {
        return Ok(());
    }
    let advice = "store the target again, and move the saga to that new version";
    Err(EventsUnbound.at("", format!("the target's queue of events, {}, no longer feeds sagas; {advice}", queue.name)))
}
