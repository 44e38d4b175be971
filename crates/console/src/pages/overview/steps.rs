//! Sagas that make no progress although none of their steps is stuck yet.

use maud::html;
use ticketrail_client::saga::{SagaInfo, StepState};

use super::{Need, Seen, are, button};
use crate::look::Look;
use crate::pages::saga;
use crate::pulse::QueueRow;
use crate::text::{clip, count, number, short};
use crate::ui;

/// The queues of steps that have ready messages and no worker.
pub(super) fn without_worker(look: &Look, rows: &[&QueueRow]) -> Option<Need> {
    let mut queues: Vec<_> = rows.iter().filter(|row| !row.waiting_sagas.is_empty()).collect();
    queues.sort_by_key(|row| std::cmp::Reverse(row.oldest));
    let line = |row: &&&QueueRow| {
        html! {
            a href=(look.queue(&row.name)) { (row.name) }
            ": " (number(row.ready)) " ready, the oldest for " (row.oldest.map(short).unwrap_or_default()) ". It holds up"
            @for definition in &row.waiting_sagas {
                " " (ui::definition(look, definition))
            }
        }
    };
    let what = html! { "No worker is receiving the steps of sagas in " (count(queues.len() as u64, "queue")) };
    let help = button(&look.url("/queues", [("only", "no-worker")]), "See the queues");
    (!queues.is_empty()).then(|| Need::new("bad", what, &queues, line, help))
}

/// The sagas with a step or an undo that fails again and again.
pub(super) fn failing(look: &Look, seen: &Seen) -> Option<Need> {
    let sagas = seen.failing.as_deref().unwrap_or_default();
    let line = |saga: &SagaInfo| {
        let open = saga.current.iter().filter(|step| step.state != StepState::Stuck);
        html! {
            a href=(saga::url(look, saga)) { (saga.key.definition) " " (clip(&saga.key.id, 60)) }
            @if let Some(step) = open.max_by_key(|step| step.failures) {
                ". At " @if step.state == StepState::Undoing { "the undo of " } (step.name) ": "
                (saga::waits::failures(look, step.failures, step.last_failure.as_ref()))
            }
        }
    };
    let all = seen.definitions.iter().flatten().map(|info| info.failing).sum::<u64>().max(sagas.len() as u64);
    let what = html! { (are(usize::try_from(all).unwrap_or(usize::MAX), "saga")) " failing at a step or an undo" };
    let need =
        Need::new("bad", what, sagas, line, button(&look.url("/sagas", [("failing", "1")]), "See the failing sagas"));
    (all > 0).then(|| Need { more: all - need.each.len() as u64, ..need })
}
