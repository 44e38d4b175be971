//! One message: where it is, what has happened to it, what it says.

use axum::extract::{Query, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;
use ticketrail_client::{FailureRecord, Found, HeldBy, Message, MessageInfo, MessageState, Outcome};

use crate::Console;
use crate::act::Verb;
use crate::body;
use crate::look::{Look, Place};
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{ago, count, said, short, size, when, why};
use crate::ui::{self, chip, facts, some};

/// Which message.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    id: String,
}

/// Shows the page.
pub(crate) async fn show(look: Look, Asked { id }: Asked) -> Result<Page, Problem> {
    let found = look.client.get(&id).await?;
    let (head, live) = match &found {
        Found::Message(info) => (actions(&look, info), message(&look, info)),
        Found::Done(outcome) => (html! {}, done(&look, outcome)),
    };
    let rest = rail::same(&look, "msg get", &[&id]);
    Ok(Page { title: format!("Message {id}"), tab: Tab::Queues, head, live, rest, ..Page::default() })
}

/// The whole body, as a file.
pub(crate) async fn download(
    State(console): State<Arc<Console>>,
    Query(place): Query<Place>,
    Query(asked): Query<Asked>,
) -> Response {
    let look = Look::new(&console, &place, false);
    let bytes = match look.client.get(&asked.id).await {
        Ok(Found::Message(info)) => info.message.body,
        Ok(Found::Done(outcome)) => outcome.output,
        Err(error) => return look.refuse(&error.into(), Tab::Queues).await,
    };
    // Never as a page: a body could be one.
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"body\""),
    ];
    (headers, bytes).into_response()
}

fn actions(look: &Look, info: &MessageInfo) -> Markup {
    let Message { id, queue, dead_letter, .. } = &info.message;
    let object = [("id", id.as_str()), ("name", queue.as_str())];
    html! {
        div.buttons.actions {
            @if dead_letter.is_some() {
                a.button href=(
                    look.url("/dead-letters/redrive", [("queue", queue.as_str()), ("message", id)])
                ) { "Redrive it" }
            }
            @if info.state == Some(MessageState::Delayed) { (Verb::DeliverNow.link(look, "Deliver it now", object)) }
            @if info.state != Some(MessageState::Leased) && info.saga.is_none() {
                (Verb::CancelMessage.link(look, "Cancel it", object))
            }
        }
    }
}

fn message(look: &Look, info: &MessageInfo) -> Markup {
    let Message {
        id,
        queue,
        enqueued_at,
        body,
        content_type,
        message_type,
        tags,
        headers,
        correlation_id,
        reply_to,
        dead_letter,
        group,
        priority,
        event,
        ..
    } = &info.message;
    let key_hold = if let Some(HeldBy::Key(hold)) = &info.held_by { Some(hold) } else { None };
    let state = match (info.state, dead_letter) {
        (Some(MessageState::Leased), _) => chip("busy", "leased"),
        (_, Some(_)) => chip("bad", "dead letter"),
        (Some(state), None) => chip("", state.as_str()),
        (None, None) => chip("", "unknown"),
    };
    let pairs = |pairs: &std::collections::BTreeMap<String, String>| {
        (!pairs.is_empty()).then(|| {
            html! {
                @for (name, value) in pairs {
                    div.pair {
                        code { (name) }
                        " "
                        (said(value))
                    }
                }
            }
        })
    };
    html! {
        (facts([
            ("Where", Some(html! { a href=(look.queue(queue)) { (queue) } " " (state) })),
            ("Held back", key_hold.map(|hold| html! {
                a href=(format!("{}#keys", look.queue(queue))) { "Its key" } " " (hold.reason.text())
                @if let Some(at) = hold.more_at { "; more " (when(at, look.now)) }
            })),
            ("Enqueued", Some(ago(*enqueued_at, look.now))),
            ("Ready", info.available_at.map(|at| when(at, look.now))),
            (
                "Worker",
                info.lease.as_ref().map(|lease| html! {
                    (said(&lease.worker)) ", since " (ago(lease.granted_at, look.now)) ", for another "
                    (short(lease.remaining))
                })
            ),
            ("Dead-lettered", dead_letter.as_ref().map(|dead| html! {
                (
                    ago(dead.dead_lettered_at, look.now)
                ) " in " a href=(look.queue(&dead.source_queue)) { (dead.source_queue) }
                ": " (dead.reason.as_str()) " " (why(&dead.code, "")) " after " (count(dead.failures.into(), "failure"))
            })),
            ("Saga", info.saga.as_ref().map(|work| html! {
                a href=(look.url("/saga", [("definition", work.saga.definition.as_str()), ("id", &work.saga.id)])) {
                    (work.saga.definition) " " (work.saga.id)
                }
                ", " @if work.undo { "undo of " } (work.step)
            })),
            ("Event", event.as_ref().map(|event| html! {
                "of " a href=(look.url("/topic", [("name", event.topic.as_str())])) { (event.topic) }
                @if !event.event_id.is_empty() { ", id " (said(&event.event_id)) }
                @if event.version > 0 { ", version " (event.version) }
            })),
            ("Type", some(message_type)),
            ("Group", (!group.is_empty()).then(|| html! {
                a href=(look.url("/queue", [("name", queue.as_str()), ("group", group)])) { (said(group)) }
                @if let Some(position) = info.group_position { ", at position " (position) }
            })),
            ("Key", info.key.as_deref().map(ui::key)),
            ("Dedup id", some(&info.dedup_id)),
            ("Priority", (*priority != 4).then(|| html! { (priority) })),
            (
                "Delivered",
                (info.receive_count + info.holds > 0).then(|| html! {
                    (count(info.receive_count.into(), "time"))
                    @if info.holds > 0 { ", held " (count(info.holds.into(), "time")) }
                })
            ),
            (
                "Redriven",
                (info.redrives > 0).then(|| html! { (count(info.redrives.into(), "time")) " from a dead-letter queue" })
            ),
            ("Expires", info.expires_at.map(|at| when(at, look.now))),
            ("Correlation id", some(correlation_id)),
            ("Reply to", some(reply_to)),
            ("Tags", pairs(tags)),
            ("Headers", pairs(headers)),
            ("Size", Some(html! { (size(info.size_bytes)) })),
            ("Media type", some(content_type)),
        ]))
        @if !info.progress.is_empty() { section { h2 { "Progress" } (body::shown(&info.progress, None)) } }
        (failures(look, &info.history))
        @if !info.stack_trace.is_empty() {
            section { h2 { "Stack trace of the last failure" } (body::shown(info.stack_trace.as_bytes(), None)) }
        }
        section { h2 { "Body" } (body::shown(body, Some(&look.url("/message/body", [("id", id.as_str())])))) }
    }
}

/// What went wrong so far, the last first.
fn failures(look: &Look, history: &[FailureRecord]) -> Markup {
    html! {
        @if !history.is_empty() {
            section {
                h2 { "What went wrong" }
                ol.timeline {
                    @for failure in history.iter().rev() {
                        li.bad {
                            (ago(failure.failed_at, look.now)) " "
                            strong {
                                (failure.class.as_str().replace('_', " "))
                            } " " (why(&failure.code, &failure.text))
                            div.text {
                                (said(&failure.worker)) " had it for "
                                (short(failure.failed_at.duration_since(failure.started_at).unwrap_or_default()))
                            }
                        }
                    }
                }
            }
        }
    }
}

fn done(look: &Look, outcome: &Outcome) -> Markup {
    html! {
        (facts([
            (
                "Where",
                Some(html! { a href=(look.queue(&outcome.queue)) { (outcome.queue) } " " (chip("good", "done")) })
            ),
            ("Done", Some(ago(outcome.finished_at, look.now))),
            ("Worker", some(&outcome.worker)),
            ("Delivered", Some(html! { (count(outcome.receive_count.into(), "time")) })),
            ("Kept until", Some(when(outcome.kept_until, look.now))),
        ]))
        section {
            h2 { "Output" }
            (body::shown(&outcome.output, Some(&look.url("/message/body", [("id", outcome.message_id.as_str())]))))
        }
    }
}
