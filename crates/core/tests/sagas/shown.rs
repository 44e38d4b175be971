//! What queries may show of items, of skipped and cancelled steps, and of failed attempts.

use ticketrail_core::command::SagaKey;
use ticketrail_core::query::{HaltCause, SagaEventKind, SagaInfo, SagaItem, SagaPhase, SagaStepInfo, SagaStepState};
use ticketrail_core::{Answer, Query};

use crate::sagas::compare::equal;
use crate::sagas::model::{OPEN_ITEMS, Saga, Unanswered, split};
use crate::sagas::world::World;

impl World {
    /// A saga with the steps of all items that have begun behind its own.
    pub(crate) fn info_with_items(&self, saga: &SagaKey) -> Result<Option<SagaInfo>, String> {
        let Some(mut info) = self.info(saga)? else { return Ok(None) };
        for each in info.steps.clone() {
            let begun = each.items.map_or(0, |items| items.begun as usize);
            // With keys, they need not be the first of the list.
            let is_pending = |item: &SagaItem| item.steps.iter().all(|step| step.state == SagaStepState::Pending);
            let (mut next, mut items) = (Some(0), Vec::new());
            while let Some(from) = next.filter(|_| items.iter().filter(|item| !is_pending(item)).count() < begun) {
                let step = each.name.clone();
                let query = Query::SagaItems { saga: saga.clone(), step, from, limit: 25, with_payloads: true };
                let Answer::SagaItems(Some(page)) = self.ask(&query)? else { return Err("expected items".into()) };
                items.extend(page.items);
                next = page.next;
            }
            items.sort_by_key(is_pending);
            items.truncate(begun);
            items.sort_by_key(|item| item.index);
            info.steps.extend(items.into_iter().flat_map(|item| item.steps));
        }
        Ok(Some(info))
    }
}

/// The states that may be shown of an `each` that has begun. Of one that the saga has turned round in, the design
/// does not say which of two it is.
pub(crate) fn states_of_each(saga: &Saga, each: &str) -> Vec<SagaStepState> {
    use SagaStepState::{Done, Failed, GivenUp, Live, Stuck, Undoing, Undone, Unknown};
    let is_done = saga.done.contains(each);
    let ended = if is_done { vec![Done] } else { vec![Failed, Unknown] };
    match saga.phase {
        _ if saga.halted_steps.contains_key(each) => vec![Stuck],
        SagaPhase::Running | SagaPhase::Completed => vec![if is_done { Done } else { Live }],
        _ if saga.given_up.contains(each) => vec![GivenUp],
        _ if saga.has_item_at_work(each) => vec![Live],
        _ if !saga.items[each].is_undoing => ended,
        _ if saga.has_stuck_item(each) => vec![Stuck],
        _ if !saga.items[each].open.is_empty() => vec![Undoing],
        _ if saga.inner(each).any(|step| !step.undo.is_empty()) => vec![Undone],
        SagaPhase::Compensating | SagaPhase::Compensated => ended,
    }
}

/// The counts of an `each`, and the first of its open steps, stuck ones before others. With undos in doubt, an item may have several.
pub(crate) fn items(saga: &Saga, step: &SagaStepInfo) -> Result<(), String> {
    let (each, is_running) = (&step.name, matches!(saga.phase, SagaPhase::Running | SagaPhase::Completed));
    let expected = saga.items.get(each).map(|items| {
        let open = items.open.iter().flat_map(|index| saga.chain(each, *index));
        let mut open: Vec<String> = open.filter(|step| saga.is_open(step)).collect();
        let mut shown = open.clone();
        shown.sort_by_key(|step| !saga.stuck.contains(step));
        shown.truncate(OPEN_ITEMS);
        open.retain(|step| shown.contains(step));
        let done = items.begun.iter().filter(|index| saga.has_passed(each, **index)).count();
        (items.list.len(), items.begun.len(), is_running.then_some(done), open)
    });
    let shown = step.items.as_ref().map(|items| {
        let open: Vec<String> = items.open.iter().map(|step| step.name.clone()).collect();
        (items.count as usize, items.begun as usize, is_running.then_some(items.done as usize), open)
    });
    equal(&format!("items of {each} of {}", saga.key.id), &expected, &shown)
}

/// Whether a step whose turn has come waits until its condition can be decided.
pub(crate) fn waits_for_undo(saga: &Saga, name: &str) -> bool {
    if saga.phase != SagaPhase::Running || saga.reached.contains(name) || saga.step(name).when.is_empty() {
        return false;
    }
    let before: Vec<String> = match split(name).1 {
        Some(index) => saga.chain(&saga.outer(name), index).into_iter().take_while(|step| step != name).collect(),
        None => saga.comes_after(name).into_iter().collect(),
    };
    before.iter().all(|step| saga.counts_as_done(step)) && saga.decide(name) == Err(Unanswered::NotYet)
}

/// "A step keeps the number of its failed attempts, and the last failure, after it is done."
pub(crate) fn failed_attempts(saga: &Saga, step: &SagaStepInfo) -> Result<(), String> {
    let known =
        |undo| saga.attempts.get(&(step.name.clone(), undo)).map(|known| (undo, known.failures, &known.last_code));
    let expected: Vec<_> = [false, true].into_iter().filter_map(known).collect();
    let shown = step.past.iter().map(|past| (past.undo, past.failures, &past.last_failure.code)).collect();
    equal(&format!("failed attempts of {} of {}", step.name, saga.key.id), &expected, &shown)
}

/// What a story has met of all this, by name.
pub(crate) fn met(info: &SagaInfo) -> Vec<String> {
    use SagaStepState::{Skipped, Stuck, Undoing, Undone};
    let any = |is_so: &dyn Fn(&SagaStepInfo) -> bool| info.steps.iter().any(is_so);
    let step_is = |state, of_item| any(&|step| step.state == state && split(&step.name).1.is_some() == of_item);
    let runs = info.phase == SagaPhase::Running;
    let all = [
        ("a condition cannot be decided", info.events.iter().any(|event| event.code == "CONDITION")),
        ("a condition waits for an undo", any(&|step| step.waits_for_undo)),
        ("an item is skipped", step_is(Skipped, true)),
        ("an item is stuck", step_is(Stuck, true)),
        ("an item is undone", step_is(Undone, true)),
        ("an item waits for a place", runs && any(&|step| step.items.iter().any(|items| items.begun < items.count))),
        ("an undo of an item while the saga runs", runs && step_is(Undoing, true)),
        ("an undo while the saga runs", runs && step_is(Undoing, false)),
        ("an item of a marked saga is stuck", any(&|step| step.restored && split(&step.name).1.is_some())),
        ("halted by a cancel", info.halted_by == Some(HaltCause::Cancelled)),
        ("halted by a failure", info.halted_by == Some(HaltCause::Failure)),
        ("halted by its deadline", info.halted_by == Some(HaltCause::Deadline)),
        (
            "halted while a worker has a step",
            info.halted_by.is_some() && any(&|step| step.state == SagaStepState::Live && step.message.is_some()),
        ),
        (
            "a marked saga is retried",
            info.marked && info.events.iter().any(|event| event.kind == SagaEventKind::Retried),
        ),
        ("past attempts", any(&|step| !step.past.is_empty())),
    ];
    all.into_iter().filter(|(_, is_met)| *is_met).map(|(name, _)| name.to_owned()).collect()
}
