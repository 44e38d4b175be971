//! One saga: where it is, as a picture; what it waits for; what has happened.

use std::time::{Duration, SystemTime};

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{Phase, SagaEvent, SagaInfo, StepState, StepStatus};
use ticketrail_client::{Error, Reason};

use crate::act::Verb;
use crate::body;
use crate::graph::{self, Plan};
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{ago, clip, count, cut, said, short, since, stamp, when, why};
use crate::ui::{chip, facts, some};

/// Which saga.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    definition: String,
    id: String,
    /// Not empty: the shadow with this id.
    shadow: String,
}

/// The page of a saga.
pub(crate) fn url(look: &Look, saga: &SagaInfo) -> String {
    let shadow = if saga.shadow { "1" } else { "" };
    look.url("/saga", [("definition", saga.key.definition.as_str()), ("id", &saga.key.id), ("shadow", shadow)])
}

/// Adds their steps and events to sagas of a list, which has neither. A saga that cannot be read stays as it is.
pub(super) async fn add_details(look: &Look, sagas: Vec<&mut SagaInfo>) {
    futures::future::join_all(sagas.into_iter().map(|saga| add_details_of(look, saga)).collect::<Vec<_>>()).await;
}

async fn add_details_of(look: &Look, saga: &mut SagaInfo) {
    let sagas = look.client.saga(&saga.key.definition);
    let sagas = if saga.shadow { sagas.shadow() } else { sagas };
    if let Ok(whole) = sagas.get(&saga.key.id).await {
        *saga = whole;
    }
}

/// Shows the page.
pub(crate) async fn show(look: Look, asked: Asked) -> Result<Page, Problem> {
    let sagas = look.client.saga(&asked.definition);
    let sagas = if asked.shadow.is_empty() { sagas } else { sagas.shadow() };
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
    let plan = match look.client.admin().saga_definition_version(&asked.definition, saga.version).await {
        Ok(info) => graph::plan(info.definition),
        Err(Error::Refused(refusal)) if refusal.reason == Reason::SagaDefinitionNotFound => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let head = html! {
        @if saga.deadline.is_some() {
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
    Ok(Page { title, tab: Tab::Sagas, head, live: live(&look, &saga, &plan), rest, ..Page::default() })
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
    html! {
        // The stuck step and its buttons come first.
        (waits(look, saga))
        (facts([
            ("Where", Some(html! { (super::sagas::phase(saga)) " " (since(saga.phase_since, look.now)) })),
            ("Status", some(&saga.status)),
            ("Next deadline", deadline(look, saga)),
            ("Started", Some(html! { (ago(saga.started_at, look.now)) " with version " (saga.version) })),
            (
                "Search keys",
                (!saga.search_keys.is_empty()).then(|| html! {
                    @for key in &saga.search_keys {
                        a href=(look.url("/search", [("q", key.as_str())])) { (clip(key, 60)) }
                        " "
                    }
                })
            ),
            ("Owner of stuck steps", some(&saga.owner)),
        ]))
        div.columns {
            section {
                h2 { "Steps" }
                div.graph tabindex="0" role="region" aria-label="Diagram of the steps" {
                    (graph::picture(&saga.steps, plan, saga.phase == Phase::Compensating, look.now))
                }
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

/// The next deadline of the saga or of one of its steps, and what happens then.
fn deadline(look: &Look, saga: &SagaInfo) -> Option<Markup> {
    let by_saga = saga.deadline.map(|at| {
        (
            at.duration_since(look.now).unwrap_or_default(),
            html! {
                (when(at, look.now))
                ", then it is cancelled and undone"
            },
        )
    });
    let by_step = saga.steps.iter().filter_map(|step| {
        let left = step.window_remaining?;
        Some((
            left,
            html! {
                "in "
                (short(left))
                ", for "
                a href=(anchor(step)) { (step.name) }
            },
        ))
    });
    by_step.chain(by_saga).min_by_key(|(left, _)| *left).map(|(_, text)| text)
}

/// Where the details of a step stand.
pub(crate) fn anchor(step: &StepStatus) -> String {
    format!("#step-{}", step.name)
}

/// Whether what is open of a step is its undo.
fn is_undo(saga: &SagaInfo, step: &StepStatus) -> bool {
    step.state == StepState::Undoing || (step.state == StepState::Stuck && saga.phase == Phase::Compensating)
}

/// Who has to do what, so that the saga goes on.
fn waits(look: &Look, saga: &SagaInfo) -> Markup {
    let open = |step: &&StepStatus| matches!(step.state, StepState::Live | StepState::Undoing | StepState::Stuck);
    html! {
        @for step in saga.steps.iter().filter(open) {
            @let undo = is_undo(saga, step);
            @let is_stuck = step.state == StepState::Stuck;
            div.notice.wait.(if is_stuck { "bad" } else { "busy" }) id=(&anchor(step)[1..]) data-key=(step.name) {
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
                    }
                    @if let Some(failure) = &step.last_failure {
                        p {
                            (count(step.failures, "attempt"))
                            " failed, the last one "
                            (ago(failure.failed_at, look.now))
                            ": "
                            (why(&failure.code, &failure.text))
                        }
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
                div.buttons { (help(look, saga, step, undo)) }
            }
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
            "an answer"
        } @else {
            "a worker of "
            a href=(look.queue(&step.queue)) { (step.queue) }
        }
    }
}

fn help(look: &Look, saga: &SagaInfo, step: &StepStatus, undo: bool) -> Markup {
    let object = || object(saga, &step.name, undo);
    html! {
        @if step.wait_until.is_none() && step.lease.is_none() {
            @if step.state == StepState::Stuck || step.next_attempt_at.is_some() {
                (Verb::RetryStep.link(look, "Retry", object()))
            }
            (Verb::CompleteStep.link(look, "Mark as done", object()))
            (Verb::FailStep.link(look, "Mark as failed", object()))
        }
    }
}

/// Why a step needs a person, as the saga's events say.
pub(super) fn why_stuck(saga: &SagaInfo, step: &StepStatus) -> Markup {
    match saga.events.iter().rfind(|event| event.event_type == "stuck" && event.step == step.name) {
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

/// What an event says, and its colour.
fn told(event: &SagaEvent) -> (&'static str, &'static str, &'static str) {
    // Before the step, after it, and the colour.
    match event.event_type.as_str() {
        "started" => ("The saga started", "", ""),
        "step_started" => ("", " started", ""),
        "step_done" => ("", " is done", "good"),
        "step_failed" => ("", " failed", "bad"),
        "step_unknown" => ("", " ended without an answer: it may have had an effect", "warn"),
        "step_early" => ("", " was answered before it was reached", ""),
        "undo_started" => ("The undo of ", " started", "warn"),
        "undone" => ("", " is undone", "warn"),
        "stuck" => ("", " needs attention", "bad"),
        "retried" => ("", " was retried manually", ""),
        "given_up" => ("", " was given up", "bad"),
        "cancelled" => ("The saga was cancelled", "", "warn"),
        "deadline" => ("The saga reached its deadline", "", "bad"),
        "overdue" => ("", " is overdue", "bad"),
        "not_published" => ("The event of ", " was not published", "bad"),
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

/// The input, and what the steps have returned.
fn payloads(look: &Look, saga: &SagaInfo) -> Markup {
    html! {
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
