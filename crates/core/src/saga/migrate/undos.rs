//! The undos that a saga gains or loses, or that move to another queue.

use super::Versions;
use super::progress::Progress;
use super::result::MigrationCause::{Attempted, Restored, TooLarge};
use super::result::Stop;
use super::workers::Workers;
use crate::fault::Fault;
use crate::limits;
use crate::query::{HaltCause, SagaPhase};
use crate::saga::at::{At, Item};
use crate::saga::instance::{Instance, add as add_to, remove};
use crate::saga::marks::Marks;
use crate::saga::rule;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// The outer and inner steps that have an undo only in the target.
pub(super) fn gained(versions: &Versions) -> Steps {
    versions.changed(|old, new| old.undo.is_empty() && !new.undo.is_empty())
}

/// The steps that a running saga has gone on without, although they may have had an effect.
pub(super) fn in_doubt(marks: Marks) -> Steps {
    (marks.done & marks.unknown).without(marks.undone | marks.given_up)
}

/// Refuses a saga that could not send a gained undo correctly.
pub(super) fn check(
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    unreachable: &[Unreachable],
) -> Result<(), Stop> {
    let (gained, marks, phase) = (gained(versions), saga.record.marks(), saga.phase()?);
    // One that has ended gets no answer any more, so an operator may overrule that.
    if let Some(Unreachable { step, text, .. }) = unreachable.iter().find(|attempt| attempt.is_open) {
        return Err(Attempted.at(
            step,
            format!("{text}; unless the inbox is shared, let its worker answer first, or complete the step by hand"),
        ));
    }
    if let Some(proof) = &saga.record.proof {
        let doubtful = if phase == SagaPhase::Compensating || saga.record.halt_cause() == Some(HaltCause::Undone) {
            // It has taken the steps that it did not reach for unknown, but only those that had an undo.
            let is_over = |step| {
                (marks.ended() & saga.graph.all).has(step)
                    || saga.graph.each_of(step).is_some_and(|each| marks.done.has(each))
            };
            gained.filter(|step| !is_over(step))
        } else {
            // The earlier cluster may have completed the saga with such a step.
            gained & Steps(proof.unsure) & (in_doubt(marks) | progress.in_any_item(in_doubt))
        };
        if let Some(step) = doubtful.iter().next() {
            let name = &saga.step(step)?.name;
            let text = format!(
                "step {name} gains an undo, but it is not known how it ended before the restore; ask its worker, and undo it by hand \
                 if need be"
            );
            return Err(Restored.at(name, text));
        }
    }
    for each in saga.record.eaches.iter().filter(|_| phase == SagaPhase::Running) {
        let needs_place = |(item, marks): &&(Item, Marks)| {
            item.each == each.step && !each.open.contains(&item.index) && !(in_doubt(*marks) & gained).is_empty()
        };
        if progress.items.iter().filter(needs_place).count().saturating_add(each.open.len()) > limits::SAGA_OPEN_ITEMS {
            let (name, most) = (&saga.step(each.step)?.name, limits::SAGA_OPEN_ITEMS);
            let text = format!(
                "the items of step {name} that are in doubt would be undone at once, but at most {most} items can be open; let the \
                 saga end in its version, and undo them by hand"
            );
            return Err(TooLarge.at(name, text));
        }
    }
    Ok(())
}

/// An attempt without an answer that no worker of the target may know of, so that none could undo it.
pub(super) struct Unreachable {
    pub step: String,
    pub text: String,
    /// Whether the step may yet end in another way.
    pub is_open: bool,
}

/// One such attempt for each step, and one for each that is still open.
pub(super) fn unreachable_attempts(
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    workers: &Workers,
) -> Result<Vec<Unreachable>, Fault> {
    let mut found: Vec<Unreachable> = Vec::new();
    // After a restore, such a saga halts for an operator.
    for at in progress.unanswered.iter().copied().filter(|_| !progress.is_restored) {
        let steps = saga.definition.step(at.step).zip(versions.in_target(at.step));
        let Some((old, (_, new))) = steps.filter(|(_, (_, new))| !new.undo.is_empty()) else { continue };
        let (moves, moves_undo) = (old.queue != new.queue, old.undo != new.undo);
        let is_open = saga.record.open(at).is_some_and(|open| !open.undo);
        if !(moves || moves_undo) || found.iter().any(|known| known.step == old.name && known.is_open == is_open) {
            continue;
        }
        let (has_lost_queue, has_lost_undo) = saga.record.lost_workers(at.step);
        let place = match workers.of(at).find(|worker| worker.queue != new.queue && worker.undo != new.undo) {
            Some(worker) if worker.undo.is_empty() => format!("in {} with no undo", worker.queue),
            Some(worker) => format!("in {} with the undo {}", worker.queue, worker.undo),
            None if (moves && has_lost_undo) || (moves_undo && has_lost_queue) => "in another version".to_owned(),
            None => continue,
        };
        let text = format!(
            "step {} was attempted {place} and got no answer, and the target has another queue and another undo, whose worker may \
             not know of that attempt",
            saga.name(at)?
        );
        found.push(Unreachable { step: old.name.clone(), text, is_open });
    }
    Ok(found)
}

/// The steps whose check the target would have sent to another queue, or that only one version checks.
pub(super) fn changed_checks(saga: &Instance, versions: &Versions, progress: &Progress) -> Steps {
    let succeeded = saga.record.marks().succeeded() | progress.in_any_item(Marks::succeeded);
    versions.changed(|old, new| old.undo != new.undo) & succeeded
}

/// Lets a renumbered saga send the undos that it has gained, now or when it compensates.
pub(super) fn add(
    txn: &mut Txn<'_>,
    saga: &mut Instance,
    versions: &Versions,
    progress: &Progress,
) -> Result<(), Fault> {
    let gained = versions.numbers.steps(gained(versions));
    let is_running = saga.phase()? == SagaPhase::Running;
    if is_running {
        (in_doubt(saga.record.marks()) & gained).iter().try_for_each(|step| saga.undo(txn, step.into()))?;
    } else {
        let done_early = Steps(saga.record.early).without(Steps(saga.record.failed));
        add_to(&mut saga.record.done, done_early & gained);
    }
    for item in
        progress.items.iter().filter(|_| !gained.is_empty()).filter_map(|(item, _)| versions.numbers.item(*item))
    {
        let marks = saga.marks(txn, Some(item))?;
        let is_given_up = saga.record.marks().given_up.has(item.each);
        let Some(each) = saga.record.each_mut(item.each) else { continue };
        if (marks.effective() & gained).is_empty() || is_given_up {
            continue;
        }
        let at_once = if is_running { in_doubt(marks) & gained } else { Steps::NONE };
        if !at_once.is_empty() {
            each.reopen(item.index);
            at_once.iter().try_for_each(|step| saga.undo(txn, At::inner(step, item)))?;
        } else if !each.open.contains(&item.index) && !each.awaits_undo(item.index) {
            each.keep_for_undo(item.index);
            // It is counted when it has been undone again.
            each.undone = each.undone.saturating_sub((!is_running && !marks.undone.is_empty()).into());
            remove(&mut saga.record.undone, Steps::of(item.each));
        }
    }
    Ok(())
}

/// Takes the items of a renumbered saga off their lists of undos if they have lost all of theirs. That is possible after the pivot.
pub(super) fn remove_lost(
    txn: &Txn<'_>,
    saga: &mut Instance,
    versions: &Versions,
    progress: &Progress,
) -> Result<(), Fault> {
    if versions.changed(|old, new| !old.undo.is_empty() && new.undo.is_empty()).is_empty() {
        return Ok(());
    }
    for item in progress.items.iter().filter_map(|(item, _)| versions.numbers.item(*item)) {
        let position = saga.marks(txn, Some(item))?.position([].into_iter());
        if saga.graph.chain(item.each).is_some_and(|chain| rule::needs_undo(chain, &position).is_empty()) {
            saga.record.each_mut(item.each).into_iter().for_each(|each| each.forget_undo(item.index));
        }
    }
    Ok(())
}
