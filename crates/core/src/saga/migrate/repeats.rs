//! Work that a worker of the old queue may have done. The new queue's worker may have another inbox, and would do it again.

use super::Versions;
use super::lost_versions::ChangesSinceRestore;
use super::progress::Progress;
use super::result::MigrationCause::MayRepeat;
use super::result::Stop;
use super::undos::Unreachable;
use super::workers::Workers;
use crate::fault::Fault;
use crate::saga::instance::{Instance, OpenStep};
use crate::saga::message;
use crate::state::Txn;

/// How many steps and undos a refusal names.
const NAMED: usize = 8;

const UNREACHABLE: &str = "that undo is sent all the same, in doubt; to undo the attempt by hand instead, pause the undo's queue, \
                           and use `rail saga complete --undo` after the move; unless the inbox is shared, decide on one of these";

/// What is known of a saga's attempts.
pub(super) struct Attempts<'a> {
    /// As they count once it has moved.
    pub workers: &'a Workers,
    /// Whether the workers of the old and the new queues share an inbox.
    pub is_shared: bool,
    pub unreachable: &'a [Unreachable],
}

/// Refuses a saga that may repeat work. One flag allows it all, so the refusal names it all.
pub(super) fn check(
    txn: &mut Txn<'_>,
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    changes: &ChangesSinceRestore,
    attempts: &Attempts<'_>,
) -> Result<(), Stop> {
    let unreachable =
        attempts.unreachable.iter().map(|attempt| (attempt.step.clone(), format!("{}; {UNREACHABLE}", attempt.text)));
    let doubts =
        moved_work(txn, saga, versions, progress, attempts)?.into_iter().chain(other_versions(progress, changes));
    let (steps, texts): (Vec<_>, Vec<_>) = doubts.chain(unreachable).unzip();
    match steps.first() {
        Some(step) => Err(MayRepeat.at(step, format!("{}, and then allow repeats", texts.join("; also, ")))),
        None => Ok(()),
    }
}

/// The name of the first step, and what is in doubt.
type Doubt = Option<(String, String)>;

/// The steps and undos that may be done, and that the saga would send to a new queue, now or at a retry.
fn moved_work(
    txn: &mut Txn<'_>,
    saga: &Instance,
    versions: &Versions,
    progress: &Progress,
    attempts: &Attempts<'_>,
) -> Result<Doubt, Fault> {
    let mut found = Vec::new();
    for open in saga.record.open.iter().filter(|open| !saga.record.is_halted_at(open.at())) {
        if versions.moves(open) && !keeps_inbox(versions, progress, attempts, open) && may_be_done(txn, saga, open)? {
            found.push((open.at(), open.undo));
        }
    }
    let doubt = if progress.may_have_lost_work {
        "a worker of the old queue may have done that work, and after a restore a shared inbox does not count, so even `no_effect` \
         from the new one would end a step as unknown; complete by hand what the old one has done"
    } else if found.iter().all(|(_, undo)| *undo) {
        "a worker of the old queue may have done that work; unless the inbox is shared, complete by hand what it has done"
    } else {
        "a worker of the old queue may have done that work, so even `no_effect` from the new one would end a step as unknown, which \
         can cancel the saga or make it stuck; unless the inbox is shared, complete by hand what the old one has done"
    };
    let Some((first, _)) = found.first() else { return Ok(None) };
    let mut names = Vec::new();
    for (at, undo) in found.iter().take(NAMED) {
        let name = if at.item.is_some() { saga.name(*at)? } else { saga.step(at.step)?.name.clone() };
        names.push(if *undo { format!("the undo of {name}") } else { name });
    }
    let (names, more) = (names.join(", "), if found.len() > NAMED { " and more" } else { "" });
    Ok(Some((saga.step(first.step)?.name.clone(), format!("{names}{more} would go to a new queue, but {doubt}"))))
}

/// What differs between the versions in which a restore or a recovery may have lost work of the saga. Nothing shows how far the
/// saga had come, so any difference may contradict that work.
fn other_versions(progress: &Progress, changes: &ChangesSinceRestore) -> Doubt {
    let (edits, loss) = (changes.edits.describe()?, if progress.is_recovered { "recovery" } else { "restore" });
    let text = format!(
        "the target or a version since the {loss} changes {edits}, and the saga may have gone further in another version, or been \
         repaid by hand, before the {loss}; check your records"
    );
    Some((changes.edits.steps.first().cloned().unwrap_or_default(), text))
}

/// Whether the worker of the new queue knows all attempts at an open step or undo.
fn keeps_inbox(versions: &Versions, progress: &Progress, attempts: &Attempts<'_>, open: &OpenStep) -> bool {
    if open.undo {
        return attempts.is_shared;
    }
    let is_only_queue = |queue: &str| attempts.workers.of(open.at()).all(|worker| worker.queue == queue);
    !progress.may_have_lost_work && versions.in_target(open.step).is_some_and(|(_, new)| is_only_queue(&new.queue))
}

/// Whether a worker may have done an open step or undo.
fn may_be_done(txn: &mut Txn<'_>, saga: &Instance, open: &OpenStep) -> Result<bool, Fault> {
    let has_had_other_message = if open.undo {
        // The saga keeps no outcome of a stuck undo, and only the timeline shows that an undo was retried.
        open.stuck || saga.stuck_event(open.at()).is_some() || saga.record.events_dropped > 0
    } else {
        saga.marks(txn, open.item)?.unknown.has(open.step)
    };
    let found = open.message.map(|place| message::look(txn, &place)).transpose()?;
    Ok(has_had_other_message || found.is_some_and(|found| found.was_seen()))
}
