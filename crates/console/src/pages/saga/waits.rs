//! What a saga waits for, why, and what an operator can do about it.

use std::collections::BTreeMap;

use maud::{Markup, html};
use ticketrail_client::FailureRecord;
use ticketrail_client::saga::{ItemProgress, Phase, SagaEvent, SagaInfo, StepState, StepStatus};

use super::{anchor, doubt, object};
use crate::act::Verb;
use crate::graph::{Plan, plan_of};
use crate::look::Look;
use crate::text::{ago, clip, count, number, said, short, since, when, why};

/// How many stuck or failed steps of items have a notice of their own. The table of items has them all.
const ITEMS: usize = 4;

/// Whether the saga waits for this step.
pub(super) fn is_open(step: &StepStatus) -> bool {
    matches!(step.state, StepState::Live | StepState::Undoing | StepState::Stuck)
}

/// Whether what is open of a step is its undo. While a saga runs, an optional step gets stuck only in its undo or at its condition.
pub(crate) fn is_undo(saga: &SagaInfo, plan: &[Plan], step: &StepStatus) -> bool {
    let is_optional = || plan_of(plan, &step.name).is_some_and(|plan| plan.is_optional);
    let is_at_condition = || stuck_event(saga, step).is_some_and(|event| event.code == "CONDITION");
    let is_stuck_undo = || saga.phase == Phase::Compensating || (is_optional() && !is_at_condition());
    step.state == StepState::Undoing || (step.state == StepState::Stuck && !step.restored && is_stuck_undo())
}

/// Who has to do what, so that the saga goes on.
pub(super) fn notices(look: &Look, saga: &SagaInfo, plan: &[Plan]) -> Markup {
    html! {
        @for step in &saga.steps {
            @if step.waits_for_undo {
                div.notice.busy data-key=(step.name) {
                    p { strong { (step.name) } " waits for the undo of an optional step, because its condition reads that step." }
                }
            } @else if let Some(items) = step.items.as_ref().filter(|_| is_open(step) && !step.restored) {
                (of_items(look, saga, step, items))
                @let stuck = items.open.iter().filter(|inner| inner.state == StepState::Stuck);
                @let failed = items.open.iter().filter(|inner| inner.state != StepState::Stuck && inner.failures > 0);
                @for inner in stuck.chain(failed).take(ITEMS) { (of_step(look, saga, plan, inner)) }
            } @else if is_open(step) { (of_step(look, saga, plan, step)) }
        }
    }
}

fn of_items(look: &Look, saga: &SagaInfo, step: &StepStatus, items: &ItemProgress) -> Markup {
    let unserved = items.open.iter().filter(|inner| inner.no_worker || inner.held_by.is_some());
    let by_queue: BTreeMap<&str, &StepStatus> = unserved.map(|inner| (inner.queue.as_str(), inner)).collect();
    let is_stuck = step.state == StepState::Stuck;
    let is_undone = saga.phase == Phase::Compensating;
    html! {
        div.notice.wait.(if is_stuck || !by_queue.is_empty() { "bad" } else { "busy" }) id=(&anchor(step)[1..]) data-key=(step.name) {
            div {
                p {
                    "Waits for " a href=(format!("#items-{}", step.name)) { "the items" } " of " strong { (step.name) } ": "
                    (number(items.done.into())) " of " (number(items.count.into())) " done"
                    @if items.undone > 0 { ", " (number(items.undone.into())) " undone" }
                }
                @for inner in by_queue.values() { (undelivered(look, inner)) }
            }
            @if is_stuck {
                div.buttons { (Verb::GiveUpStep.link(look, "Give up all items", object(saga, &step.name, is_undone))) }
            }
        }
    }
}

fn of_step(look: &Look, saga: &SagaInfo, plan: &[Plan], step: &StepStatus) -> Markup {
    let (undo, is_stuck) = (is_undo(saga, plan, step), step.state == StepState::Stuck);
    let class = match (is_stuck || step.no_worker, step.held_by.is_some() || step.failures > 0) {
        (true, _) => "bad",
        (false, true) => "warn",
        (false, false) => "busy",
    };
    html! {
        div.notice.wait.(class) id=(&anchor(step)[1..]) data-key=(step.name) {
            div {
                p {
                    "Waits for "
                    (who(look, saga, step))
                    " "
                    @if undo { "to undo " } @else if step.wait_until.is_none() { "to do " }
                    strong { (step.name) }
                    @if let Some(at) = step.since { ", " (since(at, look.now)) }
                }
                @if is_stuck {
                    p { (why_stuck(saga, step)) }
                    @if let Some(doubt) = doubt::of_open(look, saga, step).filter(|_| !undo) { p { (doubt) } }
                }
                (undelivered(look, step))
                @if step.last_failure.is_some() {
                    p { (failures(look, step.failures, step.last_failure.as_ref())) }
                }
                p.text {
                    @if let Some(lease) = &step.lease {
                        (said(&lease.worker))
                        " has it for another "
                        (short(lease.remaining))
                        ". "
                    }
                    @if let Some(at) = step.next_attempt_at { "Next attempt " (when(at, look.now)) ". " }
                    @if !step.message_id.is_empty() {
                        a href=(look.message(&step.message_id)) { "Its message" }
                    }
                }
            }
            div.buttons { (help(look, saga, plan, step)) }
        }
    }
}

/// Why the queue of a step does not deliver its message.
fn undelivered(look: &Look, step: &StepStatus) -> Markup {
    let queue = html! { a href=(look.queue(&step.queue)) { (step.queue) } };
    html! {
        @if step.no_worker { p { strong { "No worker is receiving" } " from " (queue) "." } }
        @if let Some(held_by) = &step.held_by { p { strong { "Held back" } " in " (queue) ": " (said(held_by)) } }
    }
}

/// What an open step waits for, and its last failure, for a cell of a table.
pub(crate) fn in_short(look: &Look, step: &StepStatus) -> Markup {
    html! {
        @if step.state == StepState::Stuck { "waits for an operator" }
        @else if let Some(held_by) = &step.held_by { "held back: " (clip(held_by, 80)) }
        @else if step.no_worker { "no worker is receiving from " (step.queue) }
        @else if let Some(lease) = &step.lease { "with " (clip(&lease.worker, 40)) }
        @else if let Some(at) = step.next_attempt_at { "next attempt " (when(at, look.now)) }
        @else if let Some(at) = step.wait_until { "pause ends " (when(at, look.now)) }
        @else if let Some(items) = &step.items { (items.done) " of " (items.count) " items done" }
        @else if step.waits_for_undo { "waits for an undo" }
        @else if step.queue.is_empty() { "waits for a signal" }
        @else { "ready in " (step.queue) }
        @if step.last_failure.is_some() { "; " (failures(look, step.failures, step.last_failure.as_ref())) }
        @else if let Some(past) = step.past.last().filter(|_| step.state == StepState::Stuck && !step.restored) {
            "; " (failures(look, past.failures, past.last_failure.as_ref()))
        }
    }
}

/// How many attempts have failed, and why the last one did.
pub(crate) fn failures(look: &Look, failures: u64, last: Option<&FailureRecord>) -> Markup {
    html! {
        (count(failures, "attempt")) " failed"
        @if let Some(last) = last {
            ", the last one " (ago(last.failed_at, look.now)) ": "
            (why(if last.code.is_empty() { last.class.as_str() } else { &last.code }, &last.text))
        }
    }
}

fn who(look: &Look, saga: &SagaInfo, step: &StepStatus) -> Markup {
    html! {
        @if step.state == StepState::Stuck {
            "an operator"
            @if !saga.owner.is_empty() { " of " (clip(&saga.owner, 60)) }
        } @else if let Some(at) = step.wait_until {
            "the end of the pause " (when(at, look.now)) ": "
        } @else if step.queue.is_empty() {
            "a signal"
        } @else if step.lease.is_none() && step.next_attempt_at.is_some() {
            "the next attempt"
        } @else {
            "a worker of "
            a href=(look.queue(&step.queue)) { (step.queue) }
        }
    }
}

/// What an operator can do with an open step.
pub(super) fn help(look: &Look, saga: &SagaInfo, plan: &[Plan], step: &StepStatus) -> Markup {
    let object = || object(saga, &step.name, is_undo(saga, plan, step));
    if step.restored {
        return html! {
            (Verb::ContinueSaga.link(look, "Continue the saga", object()))
            (Verb::UndoSaga.link(look, "Undo the saga", object()))
        };
    }
    let is_stuck = step.state == StepState::Stuck;
    let has_items = plan_of(plan, &step.name).is_some_and(|plan| !plan.each.is_empty());
    html! {
        @if !has_items && step.wait_until.is_none() && step.lease.is_none() {
            @if is_stuck || step.next_attempt_at.is_some() {
                (Verb::RetryStep.link(look, "Retry", object()))
            }
            (Verb::CompleteStep.link(look, "Mark as done", object()))
            @if !is_stuck { (Verb::FailStep.link(look, "Mark as failed", object())) }
        }
        @if has_items && step.asks_again { (Verb::RetryStep.link(look, "Retry", object())) }
        @if is_stuck { (Verb::GiveUpStep.link(look, "Give up", object())) }
    }
}

/// The event with which a step got stuck, if that is still kept.
pub(crate) fn stuck_event<'s>(saga: &'s SagaInfo, step: &StepStatus) -> Option<&'s SagaEvent> {
    saga.events.iter().rfind(|event| event.event_type == "stuck" && event.step == step.name)
}

/// Why a step needs a person, as the saga's events say.
pub(crate) fn why_stuck(saga: &SagaInfo, step: &StepStatus) -> Markup {
    match stuck_event(saga, step) {
        Some(event) if event.code == "window" => html! {
            "Its time is over. "
            (why("", &event.text))
        },
        Some(event) => why(&event.code, &event.text),
        None => html! {
            "Its event is no longer kept."
        },
    }
}
