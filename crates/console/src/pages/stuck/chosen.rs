//! Chosen sagas, or chosen stuck steps.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::SystemTime;

use axum::routing::MethodRouter;
use futures::StreamExt as _;
use maud::{Markup, html};
use serde::Deserialize;
use ticketrail_client::saga::{Phase, SagaInfo, StepState};

use super::Groups;
use crate::act::{Object, Verb, warnings};
use crate::choice::{self, AT_ONCE, Choice, Line, Outcome, Report};
use crate::graph::Plan;
use crate::look::Look;
use crate::page::Tab;
use crate::pages::saga;
use crate::problem::Problem;
use crate::text::clip;
use crate::ui::chip;
use crate::{Console, link};

/// A saga's definition, its id, whether it is a shadow, and its step. Without a step, it means all that the action fits.
type Row = (String, String, bool, String);

/// The checkbox of a saga, or of one of its steps.
pub(crate) fn cell(definition: &str, id: &str, is_shadow: bool, step: &str) -> Markup {
    choice::cell(&link::packed(&(definition, id, is_shadow, step)), format!("{definition} {id} {step}").trim_end())
}

/// The form around a table of sagas. Its buttons do not depend on the rows, so that none moves while the list is live.
pub(crate) fn form(look: &Look, table: &Markup) -> Markup {
    let verbs = [
        (Verb::RetryStep, "Retry"),
        (Verb::CompleteStep, "Mark as done"),
        (Verb::GiveUpStep, "Give up"),
        (Verb::CancelSaga, "Cancel"),
    ];
    choice::form(&look.url("/sagas/chosen", []), &verbs, table)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Asked {
    /// Not empty: the rows are from the page of stuck sagas.
    stuck: String,
}

pub(crate) fn route() -> MethodRouter<Arc<Console>> {
    use Verb::{CancelSaga, CompleteStep, ContinueSaga, GiveUpStep, RetryStep, UndoSaga};
    choice::route(Tab::Sagas, &[RetryStep, CompleteStep, GiveUpStep, CancelSaga, ContinueSaga, UndoSaga], handle)
}

/// One call that a row needs.
struct Target {
    object: Object,
    /// When the step got stuck, or the saga started. `None`: the step waits for its next attempt.
    since: Option<SystemTime>,
    warning: Option<Markup>,
}

async fn handle(look: Look, asked: Asked, choice: Arc<Choice>) -> Result<Report, Problem> {
    let mut rows: Vec<Row> = Vec::new();
    for row in &choice.rows {
        let (definition, id, is_shadow, step): Row = link::unpacked(row)?;
        let is_whole = matches!(choice.verb, Verb::CancelSaga | Verb::UndoSaga);
        let row = (definition, id, is_shadow, if is_whole { String::new() } else { step });
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    let calls: Vec<_> = rows.into_iter().map(|row| line(&look, &choice, row, !asked.stuck.is_empty())).collect();
    let (lines, targets): (Vec<_>, Vec<_>) = futures::stream::iter(calls).buffered(AT_ONCE).unzip().await;
    let commands: Vec<_> = targets.iter().flatten().map(|it| choice.verb.question(&look, &it.object).command).collect();
    let question = choice.verb.question(&look, &Object::default());
    Ok(Report {
        lines,
        follows: question.follows,
        button: question.button,
        is_final: question.is_final,
        commands: commands.join("\n"),
        back: look.url(if asked.stuck.is_empty() { "/sagas" } else { "/sagas/stuck" }, []),
    })
}

/// Reads a row, and changes it if that is confirmed. `was_stuck`: its list showed it as stuck, perhaps long ago.
async fn line(look: &Look, choice: &Choice, row: Row, was_stuck: bool) -> (Line, Vec<Target>) {
    let (packed, (name, id, is_shadow, step)) = (link::packed(&row), row);
    let shadow = if is_shadow { "1" } else { "" };
    let chosen = Object { name, id, step, shadow: shadow.to_owned(), ..Object::default() };
    let read = async {
        let saga = saga::of_definition(look, &chosen.name, is_shadow).get(&chosen.id).await?;
        let targets = targets(look, choice.verb, &chosen, &saga, &saga::read_plan(look, &saga).await?);
        Ok::<_, Problem>(if targets.is_empty() {
            (Outcome::Skipped(why_not(choice.verb, &saga)), targets)
        } else if was_stuck && stuck_steps(&saga).is_empty() {
            (Outcome::Skipped("it is no longer stuck".to_owned()), Vec::new())
        } else {
            (choice.check(&packed, digest(&saga, &targets)), targets)
        })
    };
    let (mut outcome, targets) = read.await.unwrap_or_else(|problem| (Outcome::Failed(problem), Vec::new()));
    let mut done = 0;
    if choice.is_confirmed() && matches!(outcome, Outcome::Possible(_)) {
        outcome = Outcome::Done;
        for target in &targets {
            if let Err(problem) = choice.verb.run(look, &target.object, choice.said.clone()).await {
                outcome = Outcome::Failed(problem);
                break;
            }
            done += 1;
        }
    }
    let url = look.url("/saga", [("definition", chosen.name.as_str()), ("id", &chosen.id), ("shadow", shadow)]);
    let name = html! {
        a href=(url) { (clip(&chosen.id, 60)) } " " span.text { (chosen.name) }
        @if is_shadow { " " (chip("", "shadow")) }
        @if targets.is_empty() { div { (chosen.step) } }
        @for (place, Target { object, warning, .. }) in targets.iter().enumerate() {
            div {
                @if !object.undo.is_empty() { "the undo of " } (object.step)
                @if place < done && done < targets.len() { " " (chip("good", "done")) }
                @if let Some(warning) = warning { " " span.late { (warning) } }
            }
        }
    };
    (Line { row: packed, name, outcome }, targets)
}

fn targets(look: &Look, verb: Verb, chosen: &Object, saga: &SagaInfo, plan: &[Plan]) -> Vec<Target> {
    if matches!(verb, Verb::CancelSaga | Verb::UndoSaga) {
        let fits = if verb == Verb::UndoSaga { saga.marked } else { saga.deadline.is_some() && !saga.marked };
        let warning = warnings::of_unreached(&warnings::unreached(saga, plan));
        let target = Target { object: chosen.clone(), since: Some(saga.started_at), warning };
        return if fits && saga.phase == Phase::Running { vec![target] } else { Vec::new() };
    }
    let (mut groups, mut targets) = (Groups::default(), Vec::new());
    groups.add(look, saga, plan);
    for (cause, steps) in &groups.steps {
        for step in steps.iter().filter(|step| cause.verbs(step).iter().any(|(possible, _)| *possible == verb)) {
            let warning =
                html! { "may have had an effect, such as charging a card. Check with the system that it calls." };
            let warning = (verb == Verb::GiveUpStep && step.is_in_doubt).then_some(warning);
            targets.push(Target { object: cause.object(step), since: step.since, warning });
        }
    }
    if verb == Verb::RetryStep && chosen.step.is_empty() {
        let open = super::single_steps(saga).filter(|step| matches!(step.state, StepState::Live | StepState::Undoing));
        for step in open.filter(|step| step.lease.is_none() && step.next_attempt_at.is_some() && step.failures > 0) {
            let undo = if step.state == StepState::Undoing { "1" } else { "" }.to_owned();
            let object = Object { step: step.name.clone(), undo, ..chosen.clone() };
            targets.push(Target { object, since: None, warning: None });
        }
    }
    targets.retain(|target| chosen.step.is_empty() || target.object.step == chosen.step);
    targets
}

/// The stuck steps of a saga, and since when.
fn stuck_steps(saga: &SagaInfo) -> Vec<(&str, Option<SystemTime>)> {
    let stuck = super::single_steps(saga).filter(|step| step.state == StepState::Stuck);
    stuck.map(|step| (step.name.as_str(), step.since)).collect()
}

/// Hashes how far a saga is. Attempts and the progress of items do not count, or a busy saga could never be cancelled.
pub(crate) fn hash_progress(saga: &SagaInfo, hasher: &mut DefaultHasher) {
    let states: Vec<StepState> = saga.steps.iter().map(|step| step.state).collect();
    // A signal that comes early leaves its step pending.
    let early = saga.events.iter().filter(|event| event.event_type == "step_early").count();
    (states, early, stuck_steps(saga), &saga.halted_by).hash(hasher);
}

fn digest(saga: &SagaInfo, targets: &[Target]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for Target { object, since, warning } in targets {
        (&object.step, &object.undo, since, warning.as_ref().map(|warning| &warning.0)).hash(&mut hasher);
        // A cancel is about all steps.
        if object.step.is_empty() {
            hash_progress(saga, &mut hasher);
        }
    }
    hasher.finish()
}

fn why_not(verb: Verb, saga: &SagaInfo) -> String {
    let is_cancel = matches!(verb, Verb::CancelSaga | Verb::UndoSaga);
    if saga.phase != Phase::Running && (is_cancel || saga.phase != Phase::Compensating) {
        return format!("it is {}", saga.phase.as_str());
    }
    let why = if saga.halted_by.is_some() || (is_cancel && saga.marked) {
        "a restore has marked it; decide on its page"
    } else if verb == Verb::CancelSaga {
        "its point of no return has begun"
    } else {
        "no step is waiting for this action"
    };
    why.to_owned()
}
