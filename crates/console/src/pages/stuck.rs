//! Stuck sagas, grouped by their cause. `act` changes a whole group, and `chosen` some rows.

pub(crate) mod act;
pub(crate) mod chosen;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::SystemTime;

use futures::StreamExt as _;
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{SagaInfo, StepState, StepStatus, Unreached};
use ticketrail_client::{Error, Reason};

use super::migrate;
use super::saga::{self, doubt, waits};
use crate::act::{Object, Verb, warnings};
use crate::choice;
use crate::graph::{Plan, plan_of};
use crate::look::Look;
use crate::page::{Page, Tab};
use crate::problem::Problem;
use crate::text::{ago, clip, count, since, why};
use crate::ui::{self, ROWS, chip};

/// How many stuck sagas are read for a page, each with a call of its own.
const SAGAS: usize = 1_000;
/// How many pages of the list are read for them, and how many calls are made at one time.
const PAGES: usize = 20;
const AT_ONCE: usize = 16;
/// How many sagas a group names.
const EXAMPLES: usize = 5;

/// What a group of stuck steps has in common.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
pub(crate) struct Cause {
    definition: String,
    /// Without the index of an item.
    step: String,
    /// Not empty: the undo of the step.
    undo: String,
    code: String,
    /// Not empty: what would have undone these sagas, had a restore not marked them.
    halted_by: String,
}

/// A stuck step.
struct Stuck {
    id: String,
    is_shadow: bool,
    version: u32,
    url: String,
    step: String,
    since: Option<SystemTime>,
    text: String,
    is_in_doubt: bool,
    /// Whether it has `each`, and so cannot be marked as done.
    has_items: bool,
    /// Whether a migration has mended its condition or its path.
    asks_again: bool,
    can_be_cancelled: bool,
    /// The steps with an undo that its saga has not reached.
    unreached: Unreached,
}

/// The stuck steps of the sagas that were read.
#[derive(Default)]
struct Groups {
    steps: BTreeMap<Cause, Vec<Stuck>>,
    /// Whether more sagas are stuck.
    is_partial: bool,
}

impl Groups {
    /// Reads those of a definition, or of all.
    async fn read(look: &Look, definition: &str) -> Result<Self, Error> {
        let list = if definition.is_empty() { look.client.sagas() } else { look.client.saga(definition).list() };
        let (mut listed, mut next) = (Vec::new(), Some(String::new()));
        for _ in 0..PAGES {
            let Some(after) = next.take_if(|_| listed.len() < SAGAS) else { break };
            let page = list.clone().stuck().page_size((SAGAS - listed.len()) as u32).after(after).await?;
            listed.extend(page.sagas);
            next = page.next;
        }
        Ok(Self { is_partial: next.is_some(), ..Self::of(look, &listed).await? })
    }

    /// Reads the sagas of a list.
    async fn of(look: &Look, listed: &[SagaInfo]) -> Result<Self, Error> {
        let calls = listed
            .iter()
            .map(|it| saga::of_definition(look, &it.key.definition, it.shadow).get(&it.key.id).into_future());
        let mut sagas = futures::stream::iter(calls.collect::<Vec<_>>()).buffered(AT_ONCE);
        let (mut groups, mut plans) = (Self::default(), BTreeMap::new());
        while let Some(saga) = sagas.next().await {
            let saga = match saga {
                Err(error) if error.reason() == Some(&Reason::SagaNotFound) => continue,
                saga => saga?,
            };
            let plan = match plans.entry((saga.key.definition.clone(), saga.version)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => unknown.insert(saga::read_plan(look, &saga).await?),
            };
            groups.add(look, &saga, plan);
        }
        Ok(groups)
    }

    fn add(&mut self, look: &Look, saga: &SagaInfo, plan: &[Plan]) {
        let (restored, others): (Vec<&StepStatus>, Vec<&StepStatus>) =
            single_steps(saga).filter(|step| step.state == StepState::Stuck).partition(|step| step.restored);
        // One decision settles all steps that are stuck after a restore.
        for step in restored.into_iter().take(1).chain(others) {
            let (event, is_undo) = (waits::stuck_event(saga, step), waits::is_undo(saga, plan, step));
            let cause = Cause {
                definition: saga.key.definition.clone(),
                step: step.name.split('[').next().unwrap_or_default().to_owned(),
                undo: if is_undo { "1" } else { "" }.to_owned(),
                code: event.map(|event| event.code.clone()).unwrap_or_default(),
                halted_by: saga.halted_by.clone().filter(|_| step.restored).unwrap_or_default(),
            };
            self.steps.entry(cause).or_default().push(Stuck {
                id: saga.key.id.clone(),
                is_shadow: saga.shadow,
                version: saga.version,
                url: saga::url(look, saga),
                step: step.name.clone(),
                since: step.since,
                text: event.map(|event| event.text.clone()).unwrap_or_default(),
                is_in_doubt: !is_undo && doubt::is_in_doubt(saga, step),
                has_items: plan_of(plan, &step.name).is_some_and(|plan| !plan.each.is_empty()),
                asks_again: step.asks_again,
                can_be_cancelled: saga.deadline.is_some() && !saga.marked,
                unreached: warnings::unreached(saga, plan),
            });
        }
    }
}

/// The steps of a saga, with the open steps of items in place of the step that has them.
fn single_steps(saga: &SagaInfo) -> impl Iterator<Item = &StepStatus> {
    saga.steps.iter().flat_map(|step| match &step.items {
        Some(items) if !items.open.is_empty() && !step.restored => &items.open[..],
        Some(_) | None => std::slice::from_ref(step),
    })
}

impl Cause {
    /// Those of these sagas that are stuck for this cause, each with the time at which it got stuck.
    pub(super) async fn among(&self, look: &Look, sagas: Vec<SagaInfo>) -> Result<Vec<(SagaInfo, SystemTime)>, Error> {
        let steps = Groups::of(look, &sagas).await?.steps.remove(self).unwrap_or_default();
        let with_time = |saga: SagaInfo| {
            let own = steps.iter().filter(|step| step.id == saga.key.id && step.is_shadow == saga.shadow);
            own.map(|step| step.since.unwrap_or(SystemTime::UNIX_EPOCH)).min().map(|since| (saga, since))
        };
        Ok(sagas.into_iter().filter_map(with_time).collect())
    }

    fn object(&self, step: &Stuck) -> Object {
        Object {
            name: self.definition.clone(),
            id: step.id.clone(),
            step: step.step.clone(),
            undo: self.undo.clone(),
            shadow: if step.is_shadow { "1" } else { "" }.to_owned(),
            ..Object::default()
        }
    }

    pub(super) fn fields(&self) -> [(&'static str, &str); 5] {
        let Self { definition, step, undo, code, halted_by } = self;
        [("definition", definition), ("step", step), ("undo", undo), ("code", code), ("halted_by", halted_by)]
    }

    pub(super) fn shown(&self) -> Markup {
        html! {
            (self.definition) ", at " @if !self.undo.is_empty() { "the undo of " } strong { (self.step) } ": "
            @if self.code == "window" { "its time is over" } @else { (why(&self.code, "")) }
            @if !self.halted_by.is_empty() { "(" (self.halted_by) ")" }
        }
    }

    /// What can be done with a step of this group, with the words of the button.
    fn verbs(&self, step: &Stuck) -> Vec<(Verb, &'static str)> {
        if self.halted_by == "undone" {
            return vec![(Verb::UndoSaga, "Undo")];
        }
        if !self.halted_by.is_empty() {
            return vec![(Verb::ContinueSaga, "Continue"), (Verb::UndoSaga, "Undo")];
        }
        let verbs = [
            (!step.has_items || step.asks_again, Verb::RetryStep, "Retry"),
            (!step.has_items, Verb::CompleteStep, "Mark as done"),
            (true, Verb::GiveUpStep, "Give up"),
            (step.can_be_cancelled, Verb::CancelSaga, "Cancel"),
        ];
        verbs.into_iter().filter(|(is_possible, ..)| *is_possible).map(|(_, verb, words)| (verb, words)).collect()
    }
}

/// Shows the page. It is not live, because it reads each saga.
pub(crate) async fn show(look: Look, asked: Cause) -> Result<Page, Problem> {
    if look.is_refresh {
        return Ok(Page::default());
    }
    let admin = look.client.admin();
    let (Groups { steps, is_partial }, definitions) =
        futures::try_join!(Groups::read(&look, &asked.definition), admin.saga_counts())?;
    let newest =
        |cause: &Cause| definitions.iter().find(|it| it.definition == cause.definition).map_or(0, |it| it.version);
    let mut groups: Vec<_> = steps.iter().collect();
    groups.sort_by_key(|(_, steps)| std::cmp::Reverse(steps.len()));
    let rest = html! {
        @if is_partial {
            div.notice.warn { "More sagas are stuck than this page can read. They appear once these are settled." }
        }
        @if groups.is_empty() { p.calm { "No saga is stuck." } } @else {
            ul.cards { @for (cause, steps) in groups { li { (group(&look, cause, steps, newest(cause))) } } }
        }
        p { a href=(look.url("/sagas", [("definition", asked.definition.as_str()), ("stuck", "1")])) { "List them one by one" } }
    };
    Ok(Page { title: "Stuck sagas by cause".to_owned(), tab: Tab::Sagas, rest, ..Page::default() })
}

/// A group with its buttons. `newest` is the newest version of its definition.
fn group(look: &Look, cause: &Cause, steps: &[Stuck], newest: u32) -> Markup {
    let mut verbs: Vec<(Verb, &str)> = Vec::new();
    for verb in steps.iter().flat_map(|step| cause.verbs(step)) {
        if !verbs.contains(&verb) {
            verbs.push(verb);
        }
    }
    let in_doubt = steps.iter().filter(|step| step.is_in_doubt).count();
    html! {
        div.cause {
            p.what {
                (count(steps.len() as u64, "step")) " of " (cause.shown())
                @if in_doubt > 0 { " " (chip("bad", &format!("{in_doubt} may have had an effect"))) }
            }
            @if let Some(step) = steps.iter().find(|step| !step.text.is_empty()) { p.text { (why("", &step.text)) } }
            p.text {
                @if let Some(first) = steps.iter().filter_map(|step| step.since).min() { "The first got stuck " (ago(first, look.now)) ". " }
                @for step in steps.iter().take(EXAMPLES) { a href=(step.url) { (clip(&step.id, 40)) } " " }
                @if steps.len() > EXAMPLES { "…" }
            }
        }
        div.buttons {
            @for (verb, words) in &verbs { a.button href=(act::url(look, *verb, cause)) { (words) } }
            @if steps.iter().any(|step| step.version < newest) { (migrate::of_group(look, &cause.definition, cause)) }
        }
        details.some {
            summary { "Choose some of " @if steps.len() > ROWS { "the first " (ROWS) } @else { "them" } }
            (choice::form(&look.url("/sagas/chosen", [("stuck", "1")]), &verbs, &table(look, &steps[..steps.len().min(ROWS)], Some(cause))))
        }
    }
}

/// The steps of a group. With their cause, each has a checkbox.
fn table(look: &Look, steps: &[Stuck], cause: Option<&Cause>) -> Markup {
    let head = html! {
        @if cause.is_some() { (choice::head()) }
        th scope="col" { "Saga" }
        th scope="col" { "Step" }
        th.w scope="col" { "Stuck" }
        th scope="col" { "Failure" }
    };
    let rows = html! {
        @for step in steps {
            tr {
                @if let Some(cause) = cause { (chosen::cell(&cause.definition, &step.id, step.is_shadow, &step.step)) }
                th scope="row" { a href=(step.url) { (clip(&step.id, 60)) } @if step.is_shadow { " " (chip("", "shadow")) } }
                td { (step.step) @if step.is_in_doubt { " " (chip("bad", "in doubt")) } }
                td.w { @if let Some(at) = step.since { (since(at, look.now)) } }
                td { (why("", &step.text)) }
            }
        }
    };
    ui::table("The sagas of this group", &head, &rows)
}
