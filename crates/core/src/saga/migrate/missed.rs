//! The undos that the target would have sent to their queues, and that a saga will never send there.

use prost::Message as _;

use super::progress;
use super::result::{MissedUndo, SagaMigration};
use super::undos::in_doubt;
use crate::fault::Fault;
use crate::limits;
use crate::query::SagaPhase;
use crate::saga::at::{At, Item};
use crate::saga::definitions::Plan;
use crate::saga::instance::Instance;
use crate::saga::marks::Marks;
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
    // The undo of a step in the saga's version, and in the target if it has one there.
    let queues = |step: u32| {
        let old = saga.definition.step(step)?;
        let new = target.definition.step_named(&old.name).filter(|new| !new.undo.is_empty())?;
        Some((old.undo.as_str(), new.undo.as_str()))
    };
    let changed = Steps::first(saga.definition.steps.len())
        .filter(|step| queues(step).is_some_and(|(old, new)| old != new))
        | saga.record.steps_with_former_undos();
    // A shadow has had no effect.
    if changed.is_empty() || saga.record.key.shadow {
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
        let sent = ended_undos(outer, item, marks);
        let owed = match phase {
            SagaPhase::Compensated => marks.effective(),
            SagaPhase::Completed => in_doubt(marks) | sent,
            SagaPhase::Running | SagaPhase::Compensating => sent,
        };
        for at in (owed & changed).iter().map(|step| At { step, item }) {
            let Some((own_undo, new_undo)) = queues(at.step) else { continue };
            let old_undo = saga.record.former_undo(at).unwrap_or(own_undo);
            if old_undo == new_undo {
                continue;
            }
            if bytes > limits::MIGRATION_ANSWER_BYTES {
                result.missed_undos_omitted = result.missed_undos_omitted.saturating_add(1);
                continue;
            }
            let is_list_given_up = item.is_some_and(|item| outer.given_up.has(item.each)) && !marks.undone.has(at.step);
            let given_up = (marks.given_up.has(at.step) || is_list_given_up) && !old_undo.is_empty();
            let undo = MissedUndo {
                step: saga.name(at)?,
                queue: new_undo.to_owned(),
                unknown: marks.unknown.has(at.step),
                output: with_payloads.then(|| saga.output(txn, at)).transpose()?.unwrap_or_default(),
                sent_to: if given_up || marks.undone.has(at.step) { old_undo.to_owned() } else { String::new() },
                given_up,
            };
            bytes = bytes.saturating_add(undo.encoded_len());
            result.missed_undos.push(undo);
        }
    }
    Ok(result)
}

/// The steps of a saga, or of an item, that may have had an effect and will send no further undo. `outer` are the saga's own marks.
pub(super) fn ended_undos(outer: Marks, item: Option<Item>, marks: Marks) -> Steps {
    let is_list_given_up = item.is_some_and(|item| outer.given_up.has(item.each));
    marks.effective().filter(|step| is_list_given_up || (marks.undone | marks.given_up).has(step))
}
