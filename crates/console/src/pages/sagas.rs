//! Sagas: the definitions, and a list of their sagas.

use std::time::Duration;

use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{Phase, SagaCounts, SagaInfo, StepState, StepStatus};

use super::migrate;
use super::saga::waits;
use super::stuck::chosen;
use crate::choice;
use crate::link;
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::rail;
use crate::text::{ago, clip, number, since, when};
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
    /// Not empty: only those with a step or an undo that fails again and again.
    failing: String,
    status: String,
    /// Only those that have been in their phase for so many minutes.
    older: String,
    /// Only those with this search key or id.
    key: String,
    after: String,
}

/// The phase of a saga, with a colour, and what is wrong with it.
pub(crate) fn phase(saga: &SagaInfo) -> Markup {
    html! {
        (plain_phase(saga))
        @if saga.current.iter().any(|step| step.state == StepState::Stuck) { " " (chip("bad", "needs attention")) }
        @if saga.failing { " " (chip("bad", "failing")) }
        @if saga.current.iter().any(|step| step.no_worker) { " " (chip("bad", "no worker")) }
    }
}

fn plain_phase(saga: &SagaInfo) -> Markup {
    let class = match saga.phase {
        Phase::Running => "busy",
        Phase::Compensating => "warn",
        Phase::Completed => "good",
        Phase::Compensated | Phase::Other => "",
    };
    html! {
        (chip(class, saga.phase.as_str()))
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
    call = call.newest_first().page_size(SAGAS).after(&asked.after);
    let phases = [Phase::Running, Phase::Compensating, Phase::Completed, Phase::Compensated];
    if let Some(phase) = phases.into_iter().find(|phase| phase.as_str() == asked.phase) {
        call = call.phase(phase);
    }
    if !asked.stuck.is_empty() {
        call = call.stuck();
    }
    if !asked.failing.is_empty() {
        call = call.failing();
    }
    if !asked.status.is_empty() {
        call = call.status(&asked.status);
    }
    if !asked.key.is_empty() {
        call = call.search_key(&asked.key);
    }
    if let Ok(minutes) = asked.older.parse::<u64>() {
        call = call.older_than(Duration::from_secs(minutes.saturating_mul(60)));
    }
    let admin = look.client.admin();
    let (page, definitions) = futures::try_join!(call.into_future(), admin.saga_counts())?;
    let head = html! {
        form.filter action=(look.path("/sagas")) {
            (look.hidden_namespace())
            label { "Definition" select name="definition" {
                option value="" { "all" }
                @for info in &definitions {
                    @let name = info.definition.as_str();
                    option value=(name) selected[name == asked.definition] { (name) }
                }
            } }
            label { "Phase" select name="phase" {
                option value="" { "any" }
                @for phase in phases {
                    option value=(phase.as_str()) selected[phase.as_str() == asked.phase] { (phase.as_str()) }
                }
            } }
            label { "Status" input name="status" value=(asked.status) maxlength="256" size="14"; }
            label { "In this phase for at least" select name="older" {
                @for (minutes, text) in [("", "any time"), ("5", "5 minutes"), ("60", "1 hour"), ("1440", "1 day")] {
                    option value=(minutes) selected[minutes == asked.older] { (text) }
                }
            } }
            label { "Id or search key" input type="search" name="key" value=(asked.key) maxlength="256"; }
            label.check {
                input type="checkbox" name="stuck" value="1" checked[!asked.stuck.is_empty()]; "needs attention"
            }
            label.check {
                input type="checkbox" name="failing" value="1" checked[!asked.failing.is_empty()]; "failing"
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
            ("failing", &asked.failing),
            ("status", &asked.status),
        ],
    );
    let chosen = definitions.iter().filter(|info| asked.definition.is_empty() || info.definition == asked.definition);
    let live = html! {
        @for info in chosen { (troubles(&look, info)) }
        @if definitions.is_empty() {
            p.none {
                "There are no sagas yet. "
                code { "rail saga apply FILE" }
                " stores a definition, "
                code { "rail saga start" }
                " starts one."
            }
        } @else if page.sagas.is_empty() {
            p.none { "No saga matches" @if page.next.is_some() { " on this page" } "." }
        } @else { (with_steps(&look, &page.sagas)) }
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
    let one = definitions.iter().find(|info| info.definition == asked.definition).filter(|_| !look.is_refresh);
    let about = match one {
        Some(info) => definition(&look, info).await?,
        None => html! {},
    };
    let head = html! { (head) (about) };
    let rest = html! {
        @if !asked.stuck.is_empty() && !asked.definition.is_empty() {
            h2 { "If the cause is fixed for all of them, retry every stuck step" }
            (rail::shown(&rail::command(&look, "saga retry", &[&asked.definition], "--all --reason WHY"), ""))
        }
    };
    Ok(Page { title: "Sagas".to_owned(), tab: Tab::Sagas, head, live, rest, ..Page::default() })
}

/// The newest version of the chosen definition: what its sagas are found by, and the offer to move older ones to it.
async fn definition(look: &Look, info: &SagaCounts) -> Result<Markup, Problem> {
    let newest = look.client.admin().saga_definition_version(&info.definition, info.version).await?;
    let paths = newest.definition.into_proto().search;
    Ok(html! {
        div.notice.busy {
            div {
                "The newest version of " (info.definition) " is " strong { "version " (info.version) } "."
                @if !paths.is_empty() {
                    " Its sagas are found by"
                    @for (place, path) in paths.iter().enumerate() { @if place > 0 { "," } " " code { (path) } }
                    "."
                }
            }
            @if info.version > 1 && info.unfinished > 0 { (migrate::of_definition(look, &info.definition)) }
        }
    })
}

/// Notices of what holds up the sagas of a definition. They may be far down the list.
fn troubles(look: &Look, info: &SagaCounts) -> Markup {
    let name = info.definition.as_str();
    html! {
        @if !info.queues_without_worker.is_empty() {
            div.notice.bad {
                strong { "No worker is receiving" } " steps of " (name) " from"
                @for (place, queue) in info.queues_without_worker.iter().enumerate() {
                    @if place > 0 { "," }
                    " " a href=(look.queue(queue)) { (queue) }
                }
            }
        }
        @if info.stuck > 0 {
            div.notice.bad {
                "Stuck: " (crate::text::count(info.stuck, "saga")) " of " (name) ". "
                a href=(look.url("/sagas/stuck", [("definition", name)])) { "Group them by cause" }
            }
        }
        @if info.failing > 0 {
            div.notice.bad {
                "A step or an undo keeps failing in "
                a href=(look.url("/sagas", [("definition", name), ("failing", "1")])) {
                    (crate::text::count(info.failing, "saga")) " of " (name)
                }
            }
        }
    }
}

/// A table of sagas whose steps are not known.
pub(crate) fn list(look: &Look, sagas: &[SagaInfo]) -> Markup {
    let rows = html! { @for saga in sagas { (row(look, saga, &plain_phase(saga), None)) } };
    chosen::form(look, &table(false, &rows))
}

/// A table of sagas, each with the step that it is at.
fn with_steps(look: &Look, sagas: &[SagaInfo]) -> Markup {
    let rows = html! { @for saga in sagas { (row(look, saga, &phase(saga), Some(&saga.current))) } };
    chosen::form(look, &table(true, &rows))
}

fn table(has_steps: bool, rows: &Markup) -> Markup {
    let head = html! {
        (choice::head())
        th scope="col" { "Saga" }
        th scope="col" { "Phase" }
        th.w scope="col" { "Status" }
        @if has_steps { th scope="col" { "Current step" } }
        th.w scope="col" { "Since" }
        th.w scope="col" { "Deadline" }
    };
    ui::table("Sagas", &head, rows)
}

fn row(look: &Look, saga: &SagaInfo, phase: &Markup, current: Option<&[StepStatus]>) -> Markup {
    html! {
        tr data-key=(format!("{} {} {}", saga.key.definition, saga.key.id.escape_debug(), saga.shadow)) {
            (chosen::cell(&saga.key.definition, &saga.key.id, saga.shadow, ""))
            th scope="row" {
                a href=(super::saga::url(look, saga)) { (clip(&saga.key.id, 60)) }
                " "
                span.text { (saga.key.definition) }
            }
            td { (phase) }
            td.w { (clip(&saga.status, 60)) }
            @if let Some(current) = current {
                td {
                    @for step in current {
                        div {
                            @if step.state == StepState::Undoing { "undo " }
                            (step.name) " " span.text { (waits::in_short(look, step)) }
                        }
                    }
                }
            }
            td.w { (since(saga.phase_since, look.now)) }
            td.w {
                @if let Some(at) = saga.deadline { (when(at, look.now)) }
            }
        }
    }
}

fn by_definition(look: &Look, definitions: &[SagaCounts]) -> Markup {
    let head = html! {
        th scope="col" { "Definition" }
        th.n scope="col" { "In progress" }
        th scope="col" { "By status" }
        th.n scope="col" { "Stuck" }
        th.n scope="col" { "Failing" }
        th.n.w scope="col" { "Completed" }
        th.n.w scope="col" { "Undone" }
        th.n.w scope="col" { "Version" }
    };
    let rows = html! {
        @for info in definitions {
            @let name = info.definition.as_str();
            tr data-key=(name) {
                th scope="row" {
                    a href=(look.url("/sagas", [("definition", name)])) { (name) }
                }
                td.n { (number(info.unfinished)) }
                td { (by_status(look, info)) }
                @for (sagas, filter) in [(info.stuck, "stuck"), (info.failing, "failing")] {
                    td.n {
                        @if sagas > 0 {
                            a.dead href=(look.url("/sagas", [("definition", name), (filter, "1")])) { (number(sagas)) }
                        } @else { "0" }
                    }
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

/// The unfinished sagas of a definition by status, as the leader last counted them.
fn by_status(look: &Look, info: &SagaCounts) -> Markup {
    let name = info.definition.as_str();
    html! {
        @for (status, sagas) in &info.statuses {
            div {
                @if status.is_empty() { span.none { "no status" } } @else {
                    a href=(look.url("/sagas", [("definition", name), ("status", status)])) { (clip(status, 40)) }
                }
                " " (number(*sagas))
            }
        }
        @match info.counted_at {
            Some(at) => { @if !info.statuses.is_empty() { span.text { "counted " (ago(at, look.now)) } } }
            None => { @if info.unfinished > 0 { span.text { "not counted yet" } } }
        }
    }
}
