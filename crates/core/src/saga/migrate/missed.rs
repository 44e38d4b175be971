//! The undos that the target would have sent to their queues, and that a saga will never send there.

use prost::Message as _;

use super::progress;
use super::result::{MissedUndo, SagaMigration};
use super::undos::in_doubt;
use crate::fault::Fault;
use crate::limits;
use crate::query::SagaPhase;
use crate::saga::at::At;
use crate::saga::definitions::Plan;
use crate::saga::instance::Instance;
use crate::saga::steps::Steps;
use crate::state::Txn;

/// Those of a saga in its own version. An unfinished one has missed only the undos that went to another queue.
pub(super) fn undos(
    txn: &mut Txn<'_>,
    saga: &Instance,
    target: &Plan,
    with_payloads: bool,
) -> Result<SagaMigration, Fault> {
    let (mut result, mut bytes) = (SagaMigration::default(), 0usize);
    let new_undo = |step: u32| {
        let old = saga.definition.step(step)?;
        Some(&target.definition.step_named(&old.name)?.undo).filter(|undo| !undo.is_empty() && **undo != old.undo)
    };
    let changed = Steps::first(saga.definition.steps.len()).filter(|step| new_undo(step).is_some());
    if changed.is_empty() {
        return Ok(result);
    }
    let (phase, mut outer) = (saga.phase()?, saga.record.marks());
    outer.done |= Steps(saga.record.early);
    if phase == SagaPhase::Compensated && saga.record.restored.is_some() {
        // The earlier cluster may have run the steps that this one has not reached. One entry stands for all items of such a list.
        let unreached = saga.graph.all.without(outer.ended());
        let lists = saga.graph.all.without(outer.done).iter().filter_map(|each| saga.graph.chain(each));
        outer.unknown |= lists.fold(unreached, |all, chain| all | chain.all);
    }
    let items = progress::items(txn, saga)?.into_iter().map(|(item, marks)| (Some(item), marks));
    for (item, marks) in [(None, outer)].into_iter().chain(items) {
        let sent = (marks.undone | marks.given_up) & marks.effective();
        let owed = match phase {
            SagaPhase::Compensated => marks.effective(),
            SagaPhase::Completed => in_doubt(marks) | sent,
            SagaPhase::Running | SagaPhase::Compensating => sent,
        };
        for at in (owed & changed).iter().map(|step| At { step, item }) {
            if bytes > limits::MIGRATION_ANSWER_BYTES {
                result.missed_undos_omitted = result.missed_undos_omitted.saturating_add(1);
                continue;
            }
            let is_list_given_up = item.is_some_and(|item| outer.given_up.has(item.each)) && !marks.undone.has(at.step);
            let old_undo = &saga.step(at.step)?.undo;
            let given_up = (marks.given_up.has(at.step) || is_list_given_up) && !old_undo.is_empty();
            let undo = MissedUndo {
                step: saga.name(at)?,
                queue: new_undo(at.step).cloned().unwrap_or_default(),
                unknown: marks.unknown.has(at.step),
                output: with_payloads.then(|| saga.output(txn, at)).transpose()?.unwrap_or_default(),
                sent_to: if given_up || marks.undone.has(at.step) { old_undo.clone() } else { String::new() },
                given_up,
            };
            bytes = bytes.saturating_add(undo.encoded_len());
            result.missed_undos.push(undo);
        }
    }
    Ok(result)
}
