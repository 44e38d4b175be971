//! One saga: where it is, as a picture; what it waits for; what has happened.

pub(crate) mod doubt;
mod steps;
pub(super) mod waits;

use std::time::{Duration, SystemTime};

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{Phase, Saga, SagaEvent, SagaInfo, StepState, StepStatus};
use ticketrail_client::{Error, Reason};

use super::migrate;
use crate::act::Verb;
use crate::body;
use crate::graph::{self, Drawn, Plan};
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{ago, clip, count, cut, short, since, stamp, when, why};
use crate::ui::{chip, facts, some};

/// Which saga.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    definition: String,
    id: String,
    /// Not empty: the shadow with this id.
    shadow: String,
    /// The step whose items are shown from the index `from` on.
    items: String,
    from: String,
}

/// The page of a saga.
pub(crate) fn url(look: &Look, saga: &SagaInfo) -> String {
    let shadow = if saga.shadow { "1" } else { "" };
    look.url("/saga", [("definition", saga.key.definition.as_str()), ("id", &saga.key.id), ("shadow", shadow)])
}

/// The sagas of a definition, or their shadows.
pub(crate) fn of_definition(look: &Look, definition: &str, is_shadow: bool) -> Saga {
    let sagas = look.client.saga(definition);
    if is_shadow { sagas.shadow() } else { sagas }
}

/// The steps of a saga's version of its definition; none if that is deleted.
pub(crate) async fn read_plan(look: &Look, saga: &SagaInfo) -> Result<Vec<Plan>, Error> {
    match look.client.admin().saga_definition_version(&saga.key.definition, saga.version).await {
        Ok(info) => Ok(graph::plan(info.definition)),
        Err(Error::Refused(refusal)) if refusal.reason == Reason::SagaDefinitionNotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Adds their steps and their events to sagas of a list. A saga that cannot be read stays as it is.
pub(super) async fn add_details(look: &Look, sagas: Vec<&mut SagaInfo>) {
    futures::future::join_all(sagas.into_iter().map(|saga| add_details_of(look, saga)).collect::<Vec<_>>()).await;
}

async fn add_details_of(look: &Look, saga: &mut SagaInfo) {
    if let Ok(whole) = of_definition(look, &saga.key.definition, saga.shadow).get(&saga.key.id).await {
        *saga = whole;
    }
}

/// Shows the page.
pub(crate) async fn show(look: Look, asked: Asked) -> Result<Page, Problem> {
    let sagas = of_definition(&look, &asked.definition, !asked.shadow.is_empty());
    let (saga, denied) = if look.is_refresh {
        (sagas.get(&asked.id).await?, None)
    } else {
        match sagas.get(&asked.id).with_payloads().await {
            Err(error) if error.reason() == Some(&Reason::PermissionDenied) => {
                (sagas.get(&asked.id).await?, Some(error))
            }
            whole => (whole?, None),
        }
    };
    let plan = read_plan(&look, &saga).await?;
    let newer = newer_version(&look, &saga).await;
    let head = html! {
        @if let Some(newest) = newer {
            div.notice.busy {
                div { "It runs on version " (saga.version) ", but the newest is " strong { "version " (newest) } "." }
                (migrate::of_saga(&look, &saga))
            }
        }
        @if saga.marked {
            div.buttons.actions { (Verb::UndoSaga.link(&look, "Undo the saga", object(&saga, "", false))) }
        } @else if saga.deadline.is_some() {
            div.buttons.actions { (Verb::CancelSaga.link(&look, "Cancel the saga", object(&saga, "", false))) }
        }
    };
    let rest = if look.is_refresh {
        html! {}
    } else if let Some(denied) = denied {
        html! {
            p.none { "Its input and outputs cannot be shown: " (denied) }
        }
    } else {
        payloads(&look, &saga)
    };
    let title = format!("{} {}", saga.key.definition, cut(&saga.key.id, 120));
    let items = steps::read_items(&look, &saga, (&asked.items, asked.from.parse().unwrap_or(0))).await?;
    let live = html! {
        (live(&look, &saga, &plan))
        (steps::notes(&look, &saga, &plan))
        @for items in &items { (steps::items(&look, &saga, &plan, items)) }
    };
    Ok(Page { title, tab: Tab::Sagas, head, live, rest, ..Page::default() })
}

/// The newest version of its definition, if an unfinished saga has an older one. The page is worth showing without it.
async fn newer_version(look: &Look, saga: &SagaInfo) -> Option<u32> {
    if look.is_refresh || !matches!(saga.phase, Phase::Running | Phase::Compensating) {
        return None;
    }
    let newest = look.client.admin().saga_definition(&saga.key.definition).await.ok()?.version;
    (newest > saga.version).then_some(newest)
}

/// The saga and its step, for an action.
fn object<'a>(saga: &'a SagaInfo, step: &'a str, is_undo: bool) -> [(&'a str, &'a str); 5] {
    [
        ("name", saga.key.definition.as_str()),
        ("id", &saga.key.id),
        ("step", step),
        ("undo", if is_undo { "1" } else { "" }),
        ("shadow", if saga.shadow { "1" } else { "" }),
    ]
}

fn live(look: &Look, saga: &SagaInfo, plan: &[Plan]) -> Markup {
    let drawn = saga.steps.iter().map(|step| Drawn { is_undo: waits::is_undo(saga, plan, step), ..Drawn::from(step) });
    let tiles: Vec<_> = drawn.map(|step| step.tile(look.now)).collect();
    html! {
        // The stuck step and its buttons come first.
        (waits::notices(look, saga, plan))
        (facts([
            ("Where", Some(html! { (super::sagas::phase(saga)) " " (since(saga.phase_since, look.now)) })),
            ("Status", some(&saga.status)),
            (
                "Marked",
                saga.marked.then(|| html! { "by a restore: a failure, a cancel or its deadline makes it stuck instead of undoing it" })
            ),
            ("Undone for", saga.failure.as_ref().map(|failure| html! { (failure.step) " " (why(&failure.code, &failure.text)) })),
            ("Next deadline", deadline(look, saga, plan)),
            ("Started", Some(ago(saga.started_at, look.now))),
            ("Version", Some(html! { (saga.version) })),
            ("Search keys", keys(look, &saga.search_keys)),
            (
                "Missing search keys",
                (!saga.search_gaps.is_empty()).then(|| html! {
                    @for gap in &saga.search_gaps { div { code { (gap.path) } ": " (gap.reason) } }
                })
            ),
            ("Priority", (saga.priority != 4).then(|| html! { (saga.priority) })),
            ("Owner of stuck steps", some(&saga.owner)),
        ]))
        div.columns[graph::is_narrow(&tiles, plan)] {
            section {
                h2 { "Steps" }
                (graph::shown("Diagram of the steps", &tiles, plan))
            }
            section {
                h2 { "Timeline" }
                @if saga.events_dropped > 0 {
                    p.text { (count(saga.events_dropped, "older event")) " are no longer kept." }
                }
                (timeline(saga))
            }
        }
    }
}

/// Search keys, each with a link to all that it finds.
fn keys(look: &Look, keys: &[String]) -> Option<Markup> {
    (!keys.is_empty()).then(|| {
        html! {
            @for (place, key) in keys.iter().enumerate() {
                @if place > 0 { ", " }
                a href=(look.url("/search", [("q", key.as_str())])) { (clip(key, 60)) }
            }
        }
    })
}

/// The next deadline of the saga or of one of its steps, and what happens then.
fn deadline(look: &Look, saga: &SagaInfo, plan: &[Plan]) -> Option<Markup> {
    let by_saga = saga.deadline.map(|at| {
        (
            at.duration_since(look.now).unwrap_or_default(),
            html! {
                (when(at, look.now))
                @if saga.marked { ", then it needs attention" } @else { ", then it is cancelled and undone" }
            },
        )
    });
    let by_step = saga.steps.iter().filter_map(|step| {
        let left = step.window_remaining?;
        let then = match graph::plan_of(plan, &step.name) {
            _ if waits::is_undo(saga, plan, step) => ", then its undo needs attention",
            Some(known) if known.is_optional => ", then the saga continues without it",
            Some(_) if saga.marked => ", then the saga needs attention",
            // The saga's deadline ends when the pivot begins.
            Some(_) if saga.deadline.is_some() => ", then the saga is undone",
            Some(_) | None => "",
        };
        Some((
            left,
            html! {
                "in "
                (short(left))
                ", for "
                a href=(anchor(step)) { (step.name) }
                (then)
            },
        ))
    });
    by_step.chain(by_saga).min_by_key(|(left, _)| *left).map(|(_, text)| text)
}

/// Where the details of a step stand.
pub(crate) fn anchor(step: &StepStatus) -> String {
    format!("#step-{}", step.name)
}

/// What an event says, and its colour.
fn told(event: &SagaEvent) -> (&'static str, &'static str, &'static str) {
    // Before the step, after it, and the colour.
    match event.event_type.as_str() {
        "started" => ("The saga started", "", ""),
        "step_started" => ("", " started", ""),
        "step_done" => ("", " is done", "good"),
        "step_failed" => ("", " failed", "bad"),
        "step_unknown" => ("", " ended in doubt: one of its attempts may have had an effect", "warn"),
        "step_early" => ("", " was answered before it was reached", ""),
        "step_skipped" => ("", " was skipped", ""),
        "undo_started" => ("The undo of ", " started", "warn"),
        "undone" => ("", " is undone", "warn"),
        "stuck" => ("", " needs attention", "bad"),
        "retried" => ("", " was retried manually", ""),
        "given_up" => ("", " was given up", "bad"),
        "cancelled" => ("The saga was cancelled", "", "warn"),
        "deadline" => ("The saga reached its deadline", "", "bad"),
        "overdue" => ("", " is overdue", "bad"),
        "not_published" => ("The event of ", " was not published", "bad"),
        "migrated" => ("The saga was migrated", "", ""),
        "completed" => ("The saga is completed", "", "good"),
        "compensated" => ("The saga is undone", "", ""),
        _ => ("", "", ""),
    }
}

fn timeline(saga: &SagaInfo) -> Markup {
    let from_start = |at: SystemTime| at.duration_since(saga.started_at).unwrap_or(Duration::ZERO);
    html! {
        ol.timeline {
            @for event in &saga.events {
                @let (before, after, class) = told(event);
                li.(class) {
                    time datetime=(stamp(event.at)) title=(stamp(event.at)) { "+" (short(from_start(event.at))) }
                    " "
                    (before)
                    @if !event.step.is_empty() {
                        strong { (event.step) }
                    }
                    (after)
                    @if before.is_empty() && after.is_empty() { " " (event.event_type.replace('_', " ")) }
                    @if event.code == "window" {
                        div.text { "its time is over" }
                    } @else if !event.code.is_empty() || !event.text.is_empty() {
                        div.text { (why(&event.code, &event.text)) }
                    }
                }
            }
        }
    }
}

/// The input, what the steps have returned, and the search keys that are taken from both.
fn payloads(look: &Look, saga: &SagaInfo) -> Markup {
    html! {
        @if let Some(keys) = keys(look, &saga.payload_search_keys) {
            section { h2 { "Search keys from its payloads" } p.said { (keys) } }
        }
        section {
            h2 { "Input" }
            (body::shown(&saga.input, None))
        }
        @for step in saga.steps.iter().filter(|step| !step.output.is_empty()) {
            section {
                h2 {
                    "Output of "
                    (step.name)
                    " "
                    @if step.state != StepState::Done { (chip("", &step.state.as_str().replace('_', " "))) }
                }
                (body::shown(&step.output, None))
            }
        }
        @for step in &saga.steps {
            @if !step.progress.is_empty() {
                section { h2 { "Progress of " (step.name) } (body::shown(&step.progress, None)) }
            }
            @for past in step.past.iter().filter(|past| !past.stack_trace.is_empty()) {
                section {
                    h2 { "Stack trace of " @if past.undo { "the undo of " } (step.name) }
                    (body::shown(past.stack_trace.as_bytes(), None))
                }
            }
        }
        (rail::shown(
            &rail::command(
                look,
                "saga show",
                &[&saga.key.definition, &saga.key.id],
                if saga.shadow { "--payloads --shadow" } else { "--payloads" }
            ),
            ""
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_has_words_also_one_of_a_newer_server() {
        let event = |event_type: &str| SagaEvent {
            at: SystemTime::UNIX_EPOCH + Duration::from_secs(70),
            event_type: event_type.to_owned(),
            step: "pay".to_owned(),
            code: "<b>".to_owned(),
            text: String::new(),
        };
        let mut saga = super::super::tests::saga();
        saga.events = vec![event("step_done"), event("from_the_future")];
        let page = timeline(&saga).into_string();
        assert!(page.contains("<strong>pay</strong> is done"), "{page}");
        assert!(page.contains("from the future") && page.contains("&lt;b&gt;") && !page.contains("<b>"), "{page}");
    }
}
