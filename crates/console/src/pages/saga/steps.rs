//! What the picture of a saga has no room for: conditions, failed attempts, and the items of its steps.

use maud::{Markup, html};
use ticketrail_client::saga::{ItemPage, ItemProgress, SagaInfo, StepState, StepStatus};
use ticketrail_client::{Error, FailureClass};

use super::{doubt, waits};
use crate::graph::{Drawn, Plan, plan_of};
use crate::link;
use crate::look::Look;
use crate::text::number;
use crate::ui::{self, chip};

/// How many items a page shows.
const ITEMS: u32 = 25;

/// A page of the items of one step.
pub(super) struct Items<'s> {
    step: &'s StepStatus,
    progress: &'s ItemProgress,
    from: u32,
    page: ItemPage,
}

/// Reads a page of each step with items: of the step `asked`, from the index `from` on, and of the others their first.
pub(super) async fn read_items<'s>(
    look: &Look,
    saga: &'s SagaInfo,
    (asked, from): (&str, u32),
) -> Result<Vec<Items<'s>>, Error> {
    let mut all = Vec::new();
    for step in &saga.steps {
        let Some(progress) = &step.items else { continue };
        let from = if step.name == asked { from.min(progress.count.saturating_sub(1)) } else { 0 };
        let call = super::of_definition(look, &saga.key.definition, saga.shadow).items(&saga.key.id, &step.name);
        all.push(Items { step, progress, from, page: call.from_index(from).page_size(ITEMS).await? });
    }
    Ok(all)
}

fn state(step: &StepStatus) -> Markup {
    let class = match step.state {
        _ if step.no_worker => "bad",
        StepState::Done => "good",
        StepState::Live => "busy",
        StepState::Unknown | StepState::Undoing | StepState::Undone => "warn",
        StepState::Failed | StepState::Stuck | StepState::GivenUp => "bad",
        StepState::Pending | StepState::Skipped | StepState::Cancelled | StepState::Other => "",
    };
    chip(class, Drawn::from(step).words())
}

/// The failed attempts of a step that has ended, and of its undo.
fn past(look: &Look, step: &StepStatus) -> Markup {
    html! {
        @for past in &step.past {
            div { @if past.undo { "Undo: " } (waits::failures(look, past.failures, past.last_failure.as_ref())) }
            @let is_rejected = past.last_failure.as_ref().is_some_and(|last| last.class == FailureClass::Permanent);
            @if let Some(attempt) = past.in_doubt.as_ref().filter(|_| is_rejected) { div { (doubt::of_attempt(look, attempt)) } }
        }
    }
}

/// The steps that have a condition, or attempts that failed.
pub(super) fn notes(look: &Look, saga: &SagaInfo, plan: &[Plan]) -> Markup {
    let when = |step: &StepStatus| plan_of(plan, &step.name).map_or("", |plan| plan.when.as_str());
    let noted: Vec<_> = saga.steps.iter().filter(|step| !when(step).is_empty() || !step.past.is_empty()).collect();
    let has_conditions = noted.iter().any(|step| !when(step).is_empty());
    let head = html! {
        th scope="col" { "Step" }
        th.w scope="col" { "State" }
        @if has_conditions { th scope="col" { "Condition" } }
        th scope="col" { "Failed attempts" }
    };
    let rows = html! {
        @for step in &noted {
            tr data-key=(step.name) {
                th scope="row" { (step.name) }
                td.w { (state(step)) }
                @if has_conditions { td { @if !when(step).is_empty() { code { (when(step)) } } } }
                td { (past(look, step)) }
            }
        }
    };
    html! {
        @if !noted.is_empty() {
            section {
                h2 { "Conditions and failed attempts" }
                (ui::table("Conditions and failed attempts", &head, &rows))
            }
        }
    }
}

/// The items of a step: how far they are, those that are open, and a page of all.
pub(super) fn items(look: &Look, saga: &SagaInfo, plan: &[Plan], items: &Items<'_>) -> Markup {
    let Items { step, progress, from, page } = items;
    let id = format!("items-{}", step.name);
    let to = |index: u32| {
        let url = link::with(&super::url(look, saga), "items", &step.name);
        format!("{}#{id}", link::with(&url, "from", &index.to_string()))
    };
    let known = plan_of(plan, &step.name);
    html! {
        section id=(id) data-key=(id) {
            h2 { "Items of " (step.name) }
            p.sum {
                (number(progress.count.into()))
                @if let Some(known) = known { " in " code { (known.each) } }
                ": " (number(progress.begun.into())) " begun, " (number(progress.done.into())) " done, "
                (number(progress.undone.into())) " undone."
                @for inner in known.iter().flat_map(|known| &known.inner).filter(|inner| !inner.when.is_empty()) {
                    " " (inner.name) " runs when " code { (inner.when) } "."
                }
            }
            @if !progress.open.is_empty() { (open(look, saga, plan, &progress.open)) }
            (all(look, page))
            nav.pages aria-label=(format!("Pages of the items of {}", step.name)) {
                @if *from > 0 { a.button href=(to(from.saturating_sub(ITEMS))) { "Previous" } }
                @if let Some(next) = page.next { a.button href=(to(next)) { "Next" } }
            }
        }
    }
}

fn open(look: &Look, saga: &SagaInfo, plan: &[Plan], steps: &[StepStatus]) -> Markup {
    let head = html! {
        th scope="col" { "Open step" }
        th scope="col" { "State" }
        th scope="col" { span.quiet { "Actions" } }
    };
    let rows = html! {
        @for step in steps {
            tr data-key=(step.name) {
                th scope="row" { (step.name) }
                td {
                    (state(step)) " "
                    @if step.state == StepState::Stuck { (waits::why_stuck(saga, step)) } @else {
                        span.text { (waits::in_short(look, step)) }
                    }
                }
                td { div.buttons { (waits::help(look, saga, plan, step)) } }
            }
        }
    };
    ui::table("Open steps of items", &head, &rows)
}

fn all(look: &Look, page: &ItemPage) -> Markup {
    let head = html! {
        th scope="col" { "Item" }
        @for step in page.items.iter().take(1).flat_map(|item| &item.steps) {
            th scope="col" { (step.name.split('[').next().unwrap_or_default()) }
        }
    };
    let rows = html! {
        @for item in &page.items {
            tr data-key=(item.index) {
                th scope="row" { (item.index) }
                @for step in &item.steps { td { (state(step)) div.text { (past(look, step)) } } }
            }
        }
    };
    ui::table("Items", &head, &rows)
}
