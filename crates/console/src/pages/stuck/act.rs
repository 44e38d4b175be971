//! One action on a whole group of stuck steps: previewed first, then done to exactly those.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::{Form, Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use axum::routing::{MethodRouter, get};
use futures::StreamExt as _;
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::command_line::option;
use ticketrail_client::saga::Unreached;

use super::{AT_ONCE, Cause, Groups, Stuck};
use crate::Console;
use crate::act::{Object, Said, Verb, reason_field, result_field, warnings};
use crate::look::{Look, Place};
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail::{self, WHY};
use crate::text::{clip, count, number};

/// The address of the preview.
pub(super) fn url(look: &Look, verb: Verb, cause: &Cause) -> String {
    look.url(&format!("/sagas/stuck/{}", verb.path()), cause.fields())
}

/// The form of the preview.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Confirmed {
    reason: String,
    output: String,
    /// When the last of the previewed steps got stuck, in milliseconds. Later ones are left alone.
    until: u64,
    /// Of the previewed steps.
    digest: u64,
}

/// An action, and the steps that it is for.
struct Batch {
    verb: Verb,
    cause: Cause,
    steps: Vec<Stuck>,
}

fn stuck_at_ms(step: &Stuck) -> u64 {
    let since_epoch = step.since.and_then(|at| at.duration_since(SystemTime::UNIX_EPOCH).ok()).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
}

fn digest<'s>(steps: impl Iterator<Item = &'s Stuck>) -> u64 {
    let mut hasher = DefaultHasher::new();
    steps
        .map(|step| (&step.id, step.is_shadow, &step.step, stuck_at_ms(step)))
        .collect::<BTreeSet<_>>()
        .hash(&mut hasher);
    hasher.finish()
}

impl Batch {
    async fn read(look: &Look, verb: Verb, uri: &Uri) -> Result<Self, Problem> {
        let cause = Query::<Cause>::try_from_uri(uri).map(|Query(cause)| cause).unwrap_or_default();
        let mut steps = Groups::read(look, &cause.definition).await?.steps.remove(&cause).unwrap_or_default();
        steps.retain(|step| cause.verbs(step).iter().any(|(possible, _)| *possible == verb));
        Ok(Self { verb, cause, steps })
    }

    fn preview(&self, look: &Look, said: &Confirmed, problem: Option<&Problem>) -> Page {
        let back = html! { a.button href=(look.url("/sagas/stuck", [])) { "Back" } };
        let Some(first) = self.steps.first() else {
            let head = html! { p { "No saga is stuck for this cause now." } (back) };
            return Page { title: "Nothing to do".to_owned(), tab: Tab::Sagas, head, ..Page::default() };
        };
        let (question, all) =
            (self.verb.question(look, &self.cause.object(first)), count(self.steps.len() as u64, "stuck step"));
        let head = html! {
            @if let Some(problem) = problem { (problem.shown(look)) }
            (self.warnings())
            form.question method="post" {
                p.counted { strong { (all) } " of " (self.cause.shown()) }
                p { "For each of them: " (question.follows) }
                input type="hidden" name="until" value=(self.steps.iter().map(stuck_at_ms).max().unwrap_or_default());
                input type="hidden" name="digest" value=(digest(self.steps.iter()));
                (reason_field(&said.reason, true))
                @if self.verb == Verb::CompleteStep { (result_field(&said.output, "the same for all")) }
                div.buttons {
                    button.danger[question.is_final].primary[!question.is_final] { (question.button) " (" (number(self.steps.len() as u64)) ")" }
                    (back)
                }
            }
            (self.command(look))
            section { (super::table(look, &self.steps, None)) }
        };
        Page { title: format!("{}: {all}?", question.button), tab: Tab::Sagas, head, ..Page::default() }
    }

    fn warnings(&self) -> Markup {
        let in_doubt = self.steps.iter().filter(|step| step.is_in_doubt).count() as u64;
        let mut unreached = Unreached::default();
        self.steps.iter().for_each(|step| unreached.add(&step.unreached));
        html! {
            @if self.verb == Verb::GiveUpStep && in_doubt > 0 {
                div.notice.bad role="alert" {
                    strong { (count(in_doubt, "step")) " may have had an effect" }
                    ", such as charging a card. Check each with the system that it calls."
                }
            }
            @if let Some(warning) = warnings::of_unreached(&unreached).filter(|_| self.verb == Verb::UndoSaga) {
                div.notice.bad role="alert" { (warning) }
            }
        }
    }

    /// The command that changes the same steps, if `rail` has one.
    fn command(&self, look: &Look) -> Markup {
        let Cause { definition, step, code, halted_by, .. } = &self.cause;
        let (verb, options) = if self.verb == Verb::RetryStep && !code.is_empty() {
            ("saga retry", format!("--all {} {} {WHY}", option("step", step), option("code", code)))
        } else if self.verb == Verb::ContinueSaga {
            ("saga retry", format!("--all {} {} {WHY}", option("step", step), option("cause", halted_by)))
        } else {
            return html! {};
        };
        rail::shown(&rail::command(look, verb, &[definition], &options), WHY)
    }

    /// The steps that were previewed, if none of them has changed since.
    fn confirmed(&self, said: &Confirmed) -> Result<Vec<&Stuck>, Problem> {
        if said.reason.trim().is_empty() {
            return Err(Problem::no_reason());
        }
        let steps: Vec<&Stuck> = self.steps.iter().filter(|step| stuck_at_ms(step) <= said.until).collect();
        if digest(steps.iter().copied()) != said.digest {
            let text = "expected the group as it was previewed, but some of its sagas have changed; nothing was done, so check it again";
            return Err(Problem::Asked(text.to_owned()));
        }
        Ok(steps)
    }

    /// Changes each step, and reports on each that failed. Returns the status of the first failure.
    async fn run(&self, look: &Look, steps: Vec<&Stuck>, confirmed: &Confirmed) -> (StatusCode, Page) {
        let said = Said { reason: confirmed.reason.clone(), output: confirmed.output.clone(), ..Said::default() };
        let objects: Vec<Object> = steps.iter().map(|step| self.cause.object(step)).collect();
        let mut failed: Vec<(&Stuck, Problem)> = Vec::new();
        let mut done = 0;
        for (steps, objects) in steps.chunks(AT_ONCE).zip(objects.chunks(AT_ONCE)) {
            let calls: Vec<_> = objects.iter().map(|object| self.verb.run(look, object, said.clone())).collect();
            let outcomes: Vec<_> = futures::stream::iter(calls).buffered(AT_ONCE).collect().await;
            for (step, outcome) in steps.iter().copied().zip(outcomes) {
                match outcome {
                    Ok(()) => done += 1,
                    Err(problem) => failed.push((step, problem)),
                }
            }
            // Only a conflict is about one saga. Any other problem would meet the rest too.
            if failed.iter().any(|(_, problem)| problem.status() != StatusCode::CONFLICT) {
                break;
            }
        }
        let untried = (steps.len() - done - failed.len()) as u64;
        let head = html! {
            div.notice.(if failed.is_empty() { "good" } else { "warn" }) role="status" {
                strong { "Done for " (number(done as u64)) " of " (count(steps.len() as u64, "step")) "." }
                @if untried > 0 { " Not tried, after the failures below: " (number(untried)) "." }
            }
            @for alike in failed.chunk_by(|(_, one), (_, next)| one.shown(look).0 == next.shown(look).0) {
                p { @for (step, _) in alike { a href=(step.url) { (clip(&step.id, 60)) } ", " (step.step) br; } }
                (alike[0].1.shown(look))
            }
            a.button href=(look.url("/sagas/stuck", [])) { "See what is still stuck" }
        };
        // After a 401 the person would get a login in place of this report.
        let status = failed.first().map_or(StatusCode::OK, |(_, problem)| problem.status());
        let status = if status == StatusCode::UNAUTHORIZED { StatusCode::FORBIDDEN } else { status };
        (status, Page { title: "Stuck sagas".to_owned(), tab: Tab::Sagas, head, ..Page::default() })
    }
}

async fn answer(console: &Arc<Console>, verb: Verb, uri: &Uri, confirmed: Option<Confirmed>) -> Response {
    let place = Query::<Place>::try_from_uri(uri).map(|Query(place)| place).unwrap_or_default();
    let look = Look::new(console, &place, false);
    let batch = match Batch::read(&look, verb, uri).await {
        Ok(batch) => batch,
        Err(problem) => return look.refuse(&problem, Tab::Sagas).await,
    };
    let (status, page) = match &confirmed {
        None => (StatusCode::OK, batch.preview(&look, &Confirmed::default(), None)),
        Some(said) => match batch.confirmed(said) {
            Ok(steps) => batch.run(&look, steps, said).await,
            Err(problem) => (problem.status(), batch.preview(&look, said, Some(&problem))),
        },
    };
    look.answer(status, &page, None, "").await
}

/// The route: GET previews, POST acts.
pub(crate) fn route() -> MethodRouter<Arc<Console>> {
    get(async |State(console): State<Arc<Console>>, Path(verb): Path<Verb>, uri: Uri| {
        answer(&console, verb, &uri, None).await
    })
    .post(
        async |State(console): State<Arc<Console>>, Path(verb): Path<Verb>, uri: Uri, Form(said): Form<Confirmed>| {
            answer(&console, verb, &uri, Some(said)).await
        },
    )
}
