//! The answer of the search box.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::{FinishedMessage, First, FoundMessage, MessageState};

use crate::Console;
use crate::find::{Hits, find};
use crate::look::{Look, Place};
use crate::page::{Page, Tab};
use crate::text::{ago, clip, cut};
use crate::ui::chip;

/// What is searched.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    q: String,
}

/// Shows what was found. A single thing is shown at once.
pub(crate) async fn show(State(console): State<Arc<Console>>, uri: Uri) -> Response {
    let place = Query::<Place>::try_from_uri(&uri).map(|Query(place)| place).unwrap_or_default();
    let asked = Query::<Asked>::try_from_uri(&uri).map(|Query(asked)| asked).unwrap_or_default();
    let look = Look::new(&console, &place, false);
    let found = find(&look, &asked.q).await;
    if matches!(found, Ok(("", _))) {
        return Redirect::to(&look.url("/", [])).into_response();
    }
    if let Some(redirect) = look.lead_home(&uri).await {
        return redirect;
    }
    match found {
        Ok((text, hits)) => match only(&look, &hits) {
            Some(url) => Redirect::to(&url).into_response(),
            None => {
                let page = Page {
                    title: format!("Found for {}", cut(text, 80)),
                    tab: Tab::Overview,
                    rest: page(&look, text, &hits),
                    ..Page::default()
                };
                look.answer(StatusCode::OK, &page, None, text).await
            }
        },
        Err(error) => look.refuse(&error.into(), Tab::Overview).await,
    }
}

/// The page of the only thing that was found.
fn only(look: &Look, hits: &Hits) -> Option<String> {
    match (&hits.sagas[..], &hits.messages[..], &hits.finished[..], &hits.named[..]) {
        ([saga], [], [], []) => Some(super::saga::url(look, saga)),
        ([], [message], [], []) => Some(look.message(&message.message_id)),
        ([], [], [finished], []) if finished.finished_at.is_some() => Some(look.message(&finished.message_id)),
        ([], [], [], [(kind, names)]) if names.len() == 1 => Some(look.url(kind.path, [("name", names[0].as_str())])),
        _ => None,
    }
}

fn page(look: &Look, text: &str, hits: &Hits) -> Markup {
    let Hits { sagas, messages, finished, named, more } = hits;
    html! {
        @if hits.is_empty() {
            p.none { "Nothing has this id, dedup id, group, search key or name: " code { (clip(text, 256)) } }
            p {
                "The search covers the namespace " (look.namespace) ". Ids must be complete. You can also browse "
                a href=(look.url("/sagas", [])) { "sagas by phase and age" }
                ", or "
                a href=(look.url("/dead-letters", [])) { "dead letters by cause" }
                "."
            }
        }
        @if !sagas.is_empty() {
            section {
                h2 { "Sagas" }
                @if *more { p { a href=(look.url("/sagas", [("key", text)])) { "List all of them, newest first" } } }
                (super::sagas::list(look, sagas))
            }
        }
        @if !messages.is_empty() || !finished.is_empty() {
            section {
                h2 { "Messages" }
                ul.cards {
                    @for message in messages {
                        li { (waiting(look, message)) }
                    }
                    @for message in finished {
                        li { (done(look, message)) }
                    }
                }
            }
        }
        @if *more {
            p { "There may be more." }
            (crate::rail::same(look, "find", &[text]))
        }
        @for (kind, names) in named {
            section {
                h2 { (kind.heading) }
                ul.cards {
                    @for name in names {
                        li {
                            a href=(look.url(kind.path, [("name", name.as_str())])) { (name) }
                        }
                    }
                }
            }
        }
    }
}

fn waiting(look: &Look, message: &FoundMessage) -> Markup {
    let kind = if message.dead_letter.is_some() { "bad" } else { "" };
    let state =
        if message.dead_letter.is_some() { "dead letter" } else { message.state.map_or("", MessageState::as_str) };
    html! {
        a.id href=(look.message(&message.message_id)) { (message.message_id) }
        " "
        (chip(kind, state))
        " in "
        a href=(look.queue(&message.queue)) { (message.queue) }
        ", "
        (ago(message.since, look.now))
    }
}

fn done(look: &Look, message: &FinishedMessage) -> Markup {
    let (kind, state) = match message.state {
        First::Acked => ("good", "done"),
        First::Expired => ("", "expired"),
        First::Dropped => ("", "dropped"),
        First::DeadLettered { .. } | First::Delayed | First::Ready | First::Blocked | First::Leased | First::Other => {
            ("", "over")
        }
    };
    html! {
        @if let Some(at) = message.finished_at {
            a.id href=(look.message(&message.message_id)) { (message.message_id) }
            " "
            (chip(kind, state))
            " in " (message.queue) ", "
            (ago(at, look.now))
        } @else {
            span.id { (message.message_id) }
            " "
            (chip(kind, state))
            " in " (message.queue) ". Its queue remembers only how it ended."
        }
    }
}
