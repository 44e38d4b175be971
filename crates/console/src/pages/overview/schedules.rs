//! Schedules that do not run as they should, by the default thresholds of `rail check schedules`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use maud::{Markup, html};
use ticketrail_client::{Code, Error, RunOutcome, ScheduleInfo, ScheduleTarget};

use super::{Need, Seen, button};
use crate::look::Look;
use crate::problem::is_denied;
use crate::text::{ago, count, short, why};

/// A run is overdue if it has not started this long after its time.
const OVERDUE: Duration = Duration::from_secs(60);
/// So many skipped runs in a row are a problem.
const SKIPPED: u64 = 3;
/// How many targets that no list has are looked up by name.
const LOOKED_UP: usize = 16;

/// What a schedule sends to.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Queue(String),
    Topic(String),
    Definition(String),
}

impl Target {
    fn of(info: &ScheduleInfo) -> Option<Self> {
        Some(match info.target.as_ref()? {
            ScheduleTarget::Enqueue { queue, .. } => Self::Queue(queue.clone()),
            ScheduleTarget::Publish { topic, .. } => Self::Topic(topic.clone()),
            ScheduleTarget::Saga(saga) => Self::Definition(saga.definition.clone()),
        })
    }

    /// Whether it is known not to exist.
    async fn is_missing(&self, look: &Look) -> Result<bool, Error> {
        let admin = look.client.admin();
        let error = match self {
            Self::Queue(name) => admin.queue(name).await.err(),
            Self::Topic(name) => admin.topic(name).await.err(),
            Self::Definition(name) => admin.saga_definition(name).await.err(),
        };
        match error {
            Some(Error::Refused(refusal)) if refusal.code == Code::NotFound => Ok(true),
            Some(error) if !is_denied(&error) => Err(error),
            Some(_) | None => Ok(false),
        }
    }
}

/// Targets that do not exist, each with whether that is certain.
pub(super) type Missing = BTreeMap<Target, bool>;

pub(super) fn troubled(look: &Look, seen: &Seen) -> Option<Need> {
    let all = seen.schedules.iter().flatten();
    let troubled: Vec<_> =
        all.filter_map(|info| Some((info, no_target(seen, info).or_else(|| problem(look, info))?))).collect();
    let line = |(info, problem): &(&ScheduleInfo, Markup)| {
        html! {
            a href=(look.url("/schedule", [("name", info.name.as_str())])) { (info.name) }
            ": " (problem)
        }
    };
    let what = html! { (count(troubled.len() as u64, "schedule")) " with a problem" };
    let help = button(&look.url("/schedules", []), "See the schedules");
    (!troubled.is_empty()).then(|| Need::new("warn", what, &troubled, line, help))
}

/// Finds the targets that do not exist. The lists alone cannot tell, since they also lack what the person may not view.
pub(super) async fn missing(look: &Look, seen: &Seen) -> Result<Missing, Error> {
    let mut unlisted: BTreeSet<_> = seen.schedules.iter().flatten().filter_map(Target::of).collect();
    for row in seen.reading.queues()?.iter().filter(|row| row.namespace == look.namespace) {
        unlisted.remove(&Target::Queue(row.name.clone()));
    }
    for info in seen.definitions.as_ref().map_err(Error::clone)? {
        unlisted.remove(&Target::Definition(info.definition.clone()));
    }
    if unlisted.iter().any(|target| matches!(target, Target::Topic(_))) {
        for topic in look.client.admin().topics().await? {
            unlisted.remove(&Target::Topic(topic.name));
        }
    }
    let calls: Vec<_> = unlisted.iter().take(LOOKED_UP).map(|target| target.is_missing(look)).collect();
    let mut answers = futures::future::try_join_all(calls).await?.into_iter();
    let verdict = |target| match answers.next() {
        Some(is_missing) => is_missing.then_some((target, true)),
        None => Some((target, look.person().is_none())),
    };
    Ok(unlisted.into_iter().filter_map(verdict).collect())
}

fn no_target(seen: &Seen, info: &ScheduleInfo) -> Option<Markup> {
    let (target, is_certain) = seen.missing.as_ref().ok()?.get_key_value(&Target::of(info)?)?;
    let (kind, name) = match target {
        Target::Queue(name) => ("queue", name),
        Target::Topic(name) => ("topic", name),
        Target::Definition(name) => ("definition", name),
    };
    Some(html! { "its " (kind) " " (name) " does not exist" @if !is_certain { ", or you may not view it" } })
}

fn problem(look: &Look, info: &ScheduleInfo) -> Option<Markup> {
    if let Some(pause) = &info.pause {
        return Some(html! { "paused. " (why("", &pause.reason)) });
    }
    let Some(next) = info.next_runs.first() else { return Some(html! { "it never runs again" }) };
    let late = look.now.duration_since(*next).unwrap_or_default();
    if late >= OVERDUE {
        return Some(html! { "overdue for " (short(late)) });
    }
    let last = info.runs.last()?;
    if last.outcome == RunOutcome::Skipped {
        let text = || html! { (count(last.count, "run")) " skipped, because an earlier one has not ended" };
        return (last.count >= SKIPPED).then(text);
    }
    last.outcome
        .is_failure()
        .then(|| html! { "its last run failed: " (last.outcome.as_str()) ", " (ago(last.at, look.now)) })
}
