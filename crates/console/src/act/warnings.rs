//! What a person must know of this very queue or saga before an action, as `rail` says it too.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use maud::{Markup, html};
use ticketrail_client::Error;
use ticketrail_client::saga::{SagaInfo, StepState, Unreached};

use super::{Object, Verb};
use crate::graph::{Plan, plan};
use crate::look::Look;
use crate::pages::saga::{self, doubt};
use crate::pages::stuck::chosen::hash_progress;
use crate::text::count;

/// The warnings before an action. If they cannot be read, the page says so: the person may be allowed to act, but not to view.
/// The text is a digest of the saga that they are about, or empty.
pub(super) async fn before(look: &Look, verb: Verb, object: &Object) -> (Markup, String) {
    let warnings = if verb == Verb::PurgeQueue {
        of_purge(look, &object.name).await.map(|warning| (warning, String::new()))
    } else if matches!(verb, Verb::FailStep | Verb::GiveUpStep | Verb::CancelSaga | Verb::UndoSaga | Verb::ContinueSaga)
    {
        of_saga(look, verb, object).await
    } else {
        Ok((html! {}, String::new()))
    };
    warnings.unwrap_or_else(|error| {
        (html! { div.notice.warn { "The consequences cannot be checked: " (error) } }, String::new())
    })
}

async fn of_purge(look: &Look, queue: &str) -> Result<Markup, Error> {
    let admin = look.client.admin();
    let (details, definitions, views_all) =
        futures::try_join!(admin.queue(queue), admin.saga_definitions(), admin.views_all_names())?;
    let in_use = definitions.into_iter().filter(|info| info.unfinished > 0).filter_map(|info| {
        let (name, steps) = (info.definition.name().to_owned(), plan(info.definition));
        let mut all = steps.iter().chain(steps.iter().flat_map(|outer| &outer.inner));
        let step = all.find(|step| step.queue == queue || step.undo == queue)?;
        Some(html! {
            "It has the messages for " @if step.queue != queue { "the undo of " } strong { (step.name) } " of " (name)
            ", which has " (count(info.unfinished, "unfinished saga")) ". Those whose message is deleted are undone, or get stuck."
        })
    });
    let stats = details.stats;
    Ok(html! {
        div.notice.warn {
            strong { (count(stats.depth() - stats.leased, "message")) } " would be deleted; "
            (count(stats.leased, "leased message")) " may still finish."
            @for text in in_use { p { (text) } }
            @if !views_all { p { "Sagas that you may not view can have steps in it, too." } }
        }
    })
}

async fn of_saga(look: &Look, verb: Verb, object: &Object) -> Result<(Markup, String), Error> {
    let saga = saga::of_definition(look, &object.name, !object.shadow.is_empty()).get(&object.id).await?;
    let is_of_step = matches!(verb, Verb::FailStep | Verb::GiveUpStep);
    let step = saga.step(&object.step).filter(|_| is_of_step);
    let items = step.and_then(|step| step.items.as_ref()).filter(|_| !object.undo.is_empty());
    let warning = if verb == Verb::UndoSaga {
        of_unreached(&unreached(&saga, &saga::read_plan(look, &saga).await?))
    } else if let Some(items) = items {
        Some(html! {
            strong { "This gives up the undos of all remaining items" } ", including those that are not stuck. Undone so far: "
            (items.undone) " of " (count(items.begun.into(), "item")) ". To give up only one, use its own button on the saga's page."
        })
    } else if let Some(step) = step.filter(|_| object.undo.is_empty()) {
        doubt::before_end(look, &saga, step).await
    } else {
        None
    };
    let mut hasher = DefaultHasher::new();
    (saga.started_at, warning.is_some()).hash(&mut hasher);
    if is_of_step {
        step.map(|step| (step.state, step.since.filter(|_| step.state == StepState::Stuck))).hash(&mut hasher);
    } else {
        hash_progress(&saga, &mut hasher);
    }
    let shown = html! { @if let Some(warning) = warning { div.notice.bad role="alert" { (warning) } } };
    Ok((shown, hasher.finish().to_string()))
}

/// The steps with an undo that a marked saga has not reached. The lost cluster may have done them.
pub(crate) fn unreached(saga: &SagaInfo, plan: &[Plan]) -> Unreached {
    Unreached::of(saga, |name| {
        let step = plan.iter().find(|step| step.name == name)?;
        step.inner.iter().chain([step]).any(|step| !step.undo.is_empty()).then_some(!step.inner.is_empty())
    })
}

/// What a cancel by force does with these steps, if there are any.
pub(crate) fn of_unreached(steps: &Unreached) -> Option<Markup> {
    let list = |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
    (*steps != Unreached::default()).then(|| {
        html! {
            @if !steps.undone.is_empty() {
                "A saga that is halted as undone also sends the undos of steps that it has not reached: "
                strong { (list(&steps.undone)) }
                ". If one was made up for by hand, first create and pause its undo's queue, and then mark that undo as done. "
            }
            @if !steps.kept.is_empty() {
                "These steps are not reached, and will not be undone: " strong { (list(&steps.kept)) }
                ". If the lost cluster has done one, first mark it as done, step by step. "
                "The items of a list are undone all the same, unless it is in the output of a step that is not done."
            }
        }
    })
}
