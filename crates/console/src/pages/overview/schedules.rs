//! Schedules that do not run as they should, by the default thresholds of `rail check schedules`.

use std::time::Duration;

use maud::{Markup, html};
use ticketrail_client::{RunOutcome, ScheduleInfo, ScheduleTarget};

use super::{Need, Seen, button};
use crate::look::Look;
use crate::pulse::QueueRow;
use crate::text::{ago, count, short, why};

/// A run is overdue if it has not started this long after its time.
const OVERDUE: Duration = Duration::from_secs(60);
/// So many skipped runs in a row are a problem.
const SKIPPED: u64 = 3;

pub(super) fn troubled(look: &Look, seen: &Seen, rows: &[&QueueRow]) -> Option<Need> {
    let all = seen.schedules.iter().flatten();
    let troubled: Vec<_> =
        all.filter_map(|info| Some((info, missing(seen, rows, info).or_else(|| problem(look, info))?))).collect();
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

/// Says so if the target of a schedule is known not to exist.
fn missing(seen: &Seen, rows: &[&QueueRow], info: &ScheduleInfo) -> Option<Markup> {
    let (kind, name, exists) = match info.target.as_ref()? {
        ScheduleTarget::Enqueue { queue, .. } => ("queue", queue, rows.iter().any(|row| row.name == *queue)),
        ScheduleTarget::Publish { topic, .. } => ("topic", topic, seen.topics.as_ref()?.contains(topic)),
        ScheduleTarget::Saga(saga) => {
            let mut known = seen.definitions.as_ref().ok()?.iter();
            ("definition", &saga.definition, known.any(|info| info.definition == saga.definition))
        }
    };
    (!exists).then(|| html! { "its " (kind) " " (name) " does not exist" })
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
