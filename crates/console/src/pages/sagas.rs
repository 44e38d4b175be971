//! Sagas: the definitions, and a list of their sagas.

use std::time::Duration;

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{DefinitionInfo, Phase, SagaInfo, StepState};

use crate::link;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{clip, number, since, when};
use crate::ui::{self, chip};

/// How many sagas a page shows.
const SAGAS: u32 = 50;

/// Which sagas.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    definition: String,
    phase: String,
    /// Not empty: only those with a step that needs a person.
    stuck: String,
    /// Only those that have been in their phase for so many minutes.
    older: String,
    /// Only those with this search key or id.
    key: String,
    after: String,
}

/// The phase of a saga, with a colour.
pub(crate) fn phase(saga: &SagaInfo) -> Markup {
    let class = match saga.phase {
        Phase::Running => "busy",
        Phase::Compensating => "warn",
        Phase::Completed => "good",
        Phase::Compensated | Phase::Other => "",
    };
    html! {
        (chip(class, saga.phase.as_str()))
        @if saga.steps.iter().any(|step| step.state == StepState::Stuck) { " " (chip("bad", "needs attention")) }
        @if saga.shadow { " " (chip("", "shadow")) }
        @if saga.given_up > 0 { " " (chip("bad", &format!("{} given up", saga.given_up))) }
    }
}

/// Shows the page.
pub(crate) async fn show(look: Look, asked: Asked) -> Result<Page, Problem> {
    let mut call = match asked.definition.as_str() {
        "" => look.client.sagas(),
        definition => look.client.saga(definition).list(),
    };
    call = call.page_size(SAGAS).after(&asked.after);
    let phases = [Phase::Running, Phase::Compensating, Phase::Completed, Phase::Compensated];
    if let Some(phase) = phases.into_iter().find(|phase| phase.as_str() == asked.phase) {
        call = call.phase(phase);
    }
    if !asked.stuck.is_empty() {
        call = call.stuck();
    }
    if !asked.key.is_empty() {
        call = call.search_key(&asked.key);
    }
    if let Ok(minutes) = asked.older.parse::<u64>() {
        call = call.older_than(Duration::from_secs(minutes.saturating_mul(60)));
    }
    let admin = look.client.admin();
    let (mut page, definitions) = futures::try_join!(call.into_future(), admin.saga_definitions())?;
    let has_stuck = |name: &str| definitions.iter().any(|info| info.stuck > 0 && info.definition.name() == name);
    let may_be_stuck =
        page.sagas.iter_mut().filter(|saga| !saga.is_finished() && has_stuck(&saga.key.definition)).collect();
    super::saga::add_details(&look, may_be_stuck).await;
    let head = html! {
        form.filter action="/sagas" {
            (look.hidden_namespace())
            label { "Definition" select name="definition" {
                option value="" { "all" }
                @for info in &definitions {
                    @let name = info.definition.name();
                    option value=(name) selected[name == asked.definition] { (name) }
                }
            } }
            label { "Phase" select name="phase" {
                option value="" { "any" }
                @for phase in phases {
                    option value=(phase.as_str()) selected[phase.as_str() == asked.phase] { (phase.as_str()) }
                }
            } }
            label { "In this phase for at least" select name="older" {
                @for (minutes, text) in [("", "any time"), ("5", "5 minutes"), ("60", "1 hour"), ("1440", "1 day")] {
                    option value=(minutes) selected[minutes == asked.older] { (text) }
                }
            } }
            label { "Id or search key" input type="search" name="key" value=(asked.key) maxlength="256"; }
            label.check {
                input type="checkbox" name="stuck" value="1" checked[!asked.stuck.is_empty()]; "needs attention"
            }
            button { "Show" }
        }
    };
    let url = look.url(
        "/sagas",
        [
            ("definition", asked.definition.as_str()),
            ("phase", &asked.phase),
            ("older", &asked.older),
            ("key", &asked.key),
            ("stuck", &asked.stuck),
        ],
    );
    let live = html! {
        @if definitions.is_empty() {
            p.none {
                "There are no sagas yet. "
                code { "rail saga apply FILE" }
                " stores a definition, "
                code { "rail saga start" }
                " starts one."
            }
        } @else if page.sagas.is_empty() {
            p.none { "No saga matches." }
        } @else { (list(&look, &page.sagas)) }
        nav.pages {
            @if !asked.after.is_empty() {
                a.button href=(url) { "First" }
            }
            @if let Some(next) = &page.next {
                a.button rel="next" href=(link::with(&url, "after", next)) { "Next" }
            }
        }
        @if !definitions.is_empty() { (by_definition(&look, &definitions)) }
    };
    let rest = html! {
        @if !asked.stuck.is_empty() && !asked.definition.is_empty() {
            h2 { "If the cause is fixed for all of them, retry every stuck step" }
            (rail::shown(&rail::command(&look, "saga retry", &[&asked.definition], "--all --reason WHY"), ""))
        }
    };
    Ok(Page { title: "Sagas".to_owned(), tab: Tab::Sagas, head, live, rest, ..Page::default() })
}

/// A table of sagas.
pub(crate) fn list(look: &Look, sagas: &[SagaInfo]) -> Markup {
    let head = html! {
        th scope="col" { "Saga" }
        th scope="col" { "Phase" }
        th.w scope="col" { "Status" }
        th scope="col" { "Since" }
        th.w scope="col" { "Deadline" }
    };
    let rows = html! {
        @for saga in sagas {
            tr data-key=(format!("{} {} {}", saga.key.definition, saga.key.id, saga.shadow)) {
                th scope="row" {
                    a href=(super::saga::url(look, saga)) { (clip(&saga.key.id, 60)) }
                    " "
                    span.text { (saga.key.definition) }
                }
                td { (phase(saga)) }
                td.w { (clip(&saga.status, 60)) }
                td { (since(saga.phase_since, look.now)) }
                td.w {
                    @if let Some(at) = saga.deadline { (when(at, look.now)) }
                }
            }
        }
    };
    ui::table("Sagas", &head, &rows)
}

fn by_definition(look: &Look, definitions: &[DefinitionInfo]) -> Markup {
    let head = html! {
        th scope="col" { "Definition" }
        th.n scope="col" { "In progress" }
        th.n scope="col" { "Stuck" }
        th.n.w scope="col" { "Completed" }
        th.n.w scope="col" { "Undone" }
        th.n.w scope="col" { "Version" }
    };
    let rows = html! {
        @for info in definitions {
            @let name = info.definition.name();
            tr data-key=(name) {
                th scope="row" {
                    a href=(look.url("/sagas", [("definition", name)])) { (name) }
                }
                td.n { (number(info.unfinished)) }
                td.n {
                    @if info.stuck > 0 {
                        a.dead href=(
                            look.url("/sagas", [("definition", name), ("stuck", "1")])
                        ) { (number(info.stuck)) }
                    } @else { "0" }
                }
                td.n.w { (number(info.completed)) }
                td.n.w { (number(info.compensated)) }
                td.n.w { (info.version) }
            }
        }
    };
    html! {
        section {
            h2 { "Definitions" }
            (ui::table("Definitions", &head, &rows))
        }
    }
}
