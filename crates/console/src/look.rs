//! One look at one page: who asks for what, and how pages and their streams answer.

use std::convert::Infallible;
use std::future::Future;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::extract::{Query, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{MethodRouter, get};
use futures::stream;
use maud::{Markup, html};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use ticketrail_client::{Client, Error};
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use crate::Console;
use crate::act::Verb;
use crate::clock;
use crate::history::{Sample, Span};
use crate::link;
use crate::login::Person;
use crate::page::{self, Page, Tab};
use crate::pages::overview::Survey;
use crate::problem::Problem;
use crate::pulse::{QueueRow, Reading, may_view};
use crate::text::finished;

/// The time between two refreshes of a page.
const REFRESH: Duration = Duration::from_secs(2);
/// The longest time between them, for pages that take long.
const REFRESH_AT_LEAST: Duration = Duration::from_secs(10);
/// A stream is never silent for longer, so that the script can tell a quiet node from one that has lost power.
const HEARTBEAT: Duration = Duration::from_secs(3);
/// Of the time, how much the refreshes of one page may take: one part of so many.
const SHARE: u32 = 10;
/// A stream ends after this many refreshes, and the browser opens a new one. So the stream of a browser that is gone ends, too.
const REFRESHES: u32 = 300;

/// One look at one page.
#[derive(Debug, Clone)]
pub(crate) struct Look {
    console: Arc<Console>,
    /// The client for reads, in the namespace of the page.
    pub(crate) client: Client,
    /// The namespace of the page.
    pub(crate) namespace: String,
    /// The time of the look.
    pub(crate) now: SystemTime,
    /// Whether only [`Page::live`] is needed.
    pub(crate) is_refresh: bool,
}

/// What each address can have in its query.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Place {
    #[serde(default)]
    namespace: String,
    /// What has just been done.
    done: Option<Verb>,
}

impl Look {
    /// A look at the page of this address.
    pub(crate) fn new(console: &Arc<Console>, place: &Place, is_refresh: bool) -> Self {
        let namespace = if place.namespace.is_empty() { "default" } else { &place.namespace };
        Self {
            client: console.reader.in_namespace(namespace),
            console: Arc::clone(console),
            namespace: namespace.to_owned(),
            now: clock::wall(),
            is_refresh,
        }
    }

    /// The same look at another namespace.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        Self { client: self.client.in_namespace(namespace), namespace: namespace.to_owned(), ..self.clone() }
    }

    /// Leads a person who may view nothing in `default` to the same list in their own namespace.
    pub(crate) async fn lead_home(&self, uri: &Uri) -> Option<Response> {
        // A link to one thing of `default` must not open its namesake elsewhere.
        let is_specific = |key: &str| matches!(key, "namespace" | "name" | "id" | "queue" | "definition");
        if uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split('=').next()).any(is_specific) {
            return None;
        }
        let reading = self.reading().await;
        let url = link::with(&self.path(uri.path_and_query()?.as_str()), "namespace", reading.home()?);
        Some(Redirect::to(&url).into_response())
    }

    /// The client for changes.
    pub(crate) fn changer(&self) -> Client {
        self.console.changer.in_namespace(&self.namespace)
    }

    /// The queues and the cluster.
    pub(crate) async fn reading(&self) -> Arc<Reading> {
        self.console.pulse.read(&self.console.reader).await
    }

    /// The queues of the namespace. One that the person may not view is refused, so that it does not pass for empty.
    pub(crate) async fn queues<'r>(&self, reading: &'r Reading) -> Result<Vec<&'r QueueRow>, Error> {
        let all = reading.queues()?;
        if !reading.namespaces.contains(&self.namespace) {
            may_view(&self.client).await?;
        }
        Ok(all.iter().filter(|row| row.namespace == self.namespace).collect())
    }

    /// What the overview has found in all namespaces.
    pub(crate) fn survey(&self) -> &Mutex<Survey> {
        &self.console.survey
    }

    /// The past of a queue.
    pub(crate) fn samples(&self, queue: u64, span: Span) -> Vec<Sample> {
        self.console.shared.history.lock().samples(queue, span)
    }

    /// The Unix time from which the seconds of samples count.
    pub(crate) fn history_began(&self) -> u64 {
        let age = self.console.shared.history.lock().origin().map(|origin| clock::tick() - origin).unwrap_or_default();
        clock::wall().duration_since(SystemTime::UNIX_EPOCH + age).unwrap_or_default().as_secs()
    }

    /// Who looks. `None`: the console has no login.
    pub(crate) fn person(&self) -> Option<&Person> {
        self.console.person.as_ref()
    }

    /// Whether the person may operate the things of this name in the namespace of the page.
    pub(crate) fn may_operate(&self, name: &str) -> bool {
        self.console.rights.as_ref().is_none_or(|rights| rights.may_operate(&self.namespace, name))
    }

    /// The name of a person who has signed in. A fixed token may be shared, so it names nobody.
    pub(crate) fn author(&self) -> Option<&str> {
        self.person().filter(|person| person.has_session).map(|person| person.name.as_str())
    }

    /// What each path of the console begins with.
    pub(crate) fn prefix(&self) -> &str {
        self.console.shared.hosting.prefix()
    }

    /// The path of a page, without a namespace.
    pub(crate) fn path(&self, path: &str) -> String {
        format!("{}{path}", self.prefix())
    }

    /// The address of a page in the same namespace.
    pub(crate) fn url<'a>(&self, path: &str, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
        let namespace = if self.namespace == "default" { "" } else { &self.namespace };
        link::with(&link::url(&self.path(path), pairs), "namespace", namespace)
    }

    /// The page of a queue.
    pub(crate) fn queue(&self, name: &str) -> String {
        self.url("/queue", [("name", name)])
    }

    /// The page of a message.
    pub(crate) fn message(&self, id: &str) -> String {
        self.url("/message", [("id", id)])
    }

    /// Keeps the namespace in a form.
    pub(crate) fn hidden_namespace(&self) -> Markup {
        html! {
            @if self.namespace != "default" {
                input type="hidden" name="namespace" value=(self.namespace);
            }
        }
    }

    /// The page with its frame.
    pub(crate) async fn answer(&self, status: StatusCode, page: &Page, done: Option<Verb>, asked: &str) -> Response {
        let reading = self.reading().await;
        let notice = done.map(Verb::done);
        (status, Html(finished(page::document(self, &reading, page, notice, asked)))).into_response()
    }

    /// A problem, as a page with its frame.
    pub(crate) async fn refuse(&self, problem: &Problem, tab: Tab) -> Response {
        let page = Page { title: tab.name().to_owned(), tab, trouble: problem.shown(self), ..Page::default() };
        self.answer(problem.status(), &page, None, "").await
    }
}

/// A route that shows a page. The same address gives the page, and the stream that keeps its live part up to date.
pub(crate) fn shows<Q, F, Fut>(tab: Tab, show: F) -> MethodRouter<Arc<Console>>
where
    Q: DeserializeOwned + Clone + Send + Sync + 'static,
    F: Fn(Look, Q) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = Result<Page, Problem>> + Send + 'static,
{
    get(async move |State(console): State<Arc<Console>>, uri: Uri, headers: HeaderMap| {
        let place = Query::<Place>::try_from_uri(&uri).map(|Query(place)| place).unwrap_or_default();
        let look = Look::new(&console, &place, false);
        let asked = match Query::<Q>::try_from_uri(&uri) {
            Ok(Query(asked)) => asked,
            Err(error) => {
                let text = format!("expected the address of a page, but {}", error.body_text());
                return look.refuse(&Problem::Asked(text), tab).await;
            }
        };
        let accepts = headers.get(header::ACCEPT).map(HeaderValue::as_bytes);
        if accepts == Some(b"text/event-stream") {
            return match Arc::clone(&console.shared.streams).try_acquire_owned() {
                Ok(permit) => streamed(console, permit, place, move |look| show(look, asked.clone())),
                Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "expected fewer live pages, but there are too many\n")
                    .into_response(),
            };
        }
        let shown = show(look.clone(), asked).await;
        // Only now, so that a page without a leader waits for one reading, which its frame needs anyway.
        if let Some(redirect) = look.lead_home(&uri).await {
            return redirect;
        }
        match shown {
            Ok(page) => look.answer(StatusCode::OK, &page, place.done, "").await,
            Err(problem) => look.refuse(&problem, tab).await,
        }
    })
}

/// What a stream has sent, so that it sends only what has changed.
struct Stream<F> {
    console: Arc<Console>,
    place: Place,
    show: F,
    sent: [u64; 4],
    left: u32,
    rest: Duration,
    _permit: OwnedSemaphorePermit,
}

/// The stream of a page. Each event is a JSON object with the parts that have changed, by their ids.
fn streamed<F, Fut>(console: Arc<Console>, permit: OwnedSemaphorePermit, place: Place, show: F) -> Response
where
    F: Fn(Look) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Page, Problem>> + Send + 'static,
{
    let state = Stream { console, place, show, sent: [0; 4], left: REFRESHES, rest: REFRESH, _permit: permit };
    let events = stream::unfold(state, async |mut state| {
        while state.left > 0 {
            state.left -= 1;
            tokio::time::sleep(state.rest).await;
            let begun = clock::tick();
            let look = Look::new(&state.console, &state.place, true);
            let (live, trouble) = match (state.show)(look.clone()).await {
                Ok(page) => (Some(page.live), html! {}),
                // The browser opens a new stream, and its token is renewed then.
                Err(problem) if problem.status() == StatusCode::UNAUTHORIZED => return None,
                // The page stays as it was, with the reason above it.
                Err(problem) => (None, problem.shown(&look)),
            };
            let reading = look.reading().await;
            let (health, dead) = (page::health(&look, &reading.cluster), page::dead(&look, &reading));
            // While there is trouble, the time was spent waiting.
            let took = if live.is_some() { clock::tick().saturating_duration_since(begun) } else { Duration::ZERO };
            state.rest = (took * SHARE).clamp(REFRESH, REFRESH_AT_LEAST);
            let parts = [("live", live), ("trouble", Some(trouble)), ("health", Some(health)), ("dead", Some(dead))];
            let mut changed = serde_json::Map::new();
            for ((id, part), sent) in parts.into_iter().zip(&mut state.sent) {
                let Some(part) = part.map(finished) else { continue };
                let mut hasher = DefaultHasher::new();
                part.hash(&mut hasher);
                if std::mem::replace(sent, hasher.finish()) != hasher.finish() {
                    changed.insert(id.to_owned(), part.into());
                }
            }
            if !changed.is_empty() {
                // As JSON, it has no line ends, which would end the event.
                let event = Event::default().data(serde_json::Value::Object(changed).to_string());
                return Some((Ok::<_, Infallible>(event), state));
            }
        }
        None
    });
    let keep_alive = KeepAlive::new().interval(HEARTBEAT).event(Event::default().data("{}"));
    // Proxies must not collect the events.
    ([("x-accel-buffering", "no")], Sse::new(events).keep_alive(keep_alive)).into_response()
}
