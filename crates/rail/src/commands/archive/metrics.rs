//! The metrics of an archiver and of a standby.

use std::time::SystemTime;

use ticketrail_archive::{Health, Monitor, archiver, standby};

use super::unix_ms;
use crate::commands::outbox::log;
use crate::exit::Failure;
use crate::{clock, metrics};

/// A metric: its name, its type, and what it says.
type Metric = (&'static str, &'static str, &'static str);

const ARCHIVER: [Metric; 6] = [
    (
        "ticketrail_archive_lag_seconds",
        "gauge",
        "The age of the newest time that can be restored; before the first base, the age of the archiver; infinite if damage has left none.",
    ),
    (
        "ticketrail_archive_problem",
        "gauge",
        "1 while the archiver has a problem of this `kind`: `store`, `cluster`, `promoted` or `damaged`.",
    ),
    (
        "ticketrail_archive_uploaded_bytes_total",
        "counter",
        "Bytes of chunks and bases that this archiver has uploaded.",
    ),
    ("ticketrail_archive_gaps_total", "counter", "Gaps that this archiver has written."),
    (
        "ticketrail_archive_base_age_seconds",
        "gauge",
        "The age of the newest base; without one, the age of the archiver.",
    ),
    ("ticketrail_archive_damage_total", "counter", "How often this archiver has found missing or damaged objects."),
];

const STANDBY: [Metric; 2] = [
    ("ticketrail_standby_lag_seconds", "gauge", "The age of the standby's state; without one, the age of its process."),
    (
        "ticketrail_standby_problem",
        "gauge",
        "1 while the standby has a problem of this `kind`: `store`, `gap`, `damaged`, `too_old`, `other_cluster` or `promoted`.",
    ),
];

/// Makes a page from a process's health, and the age of a time in it.
pub(super) type Page = fn(&Health, &dyn Fn(Option<u64>) -> String) -> String;

/// Serves metrics until the process ends. A task of its own answers also while a replay blocks.
pub(super) async fn serve(address: Option<&str>, monitor: &Monitor, page: Page) -> Result<(), Failure> {
    let Some(address) = address else { return Ok(()) };
    let (listener, monitor, started) = (metrics::listen(address).await?, monitor.clone(), clock::wall());
    log(&format!("serves metrics on http://{}/metrics", listener.local_addr()?));
    let text = move || std::future::ready(Ok(page(&monitor.health(), &|at_ms| age(at_ms, started, clock::wall()))));
    tokio::spawn(async move { metrics::serve(&listener, text).await });
    Ok(())
}

fn age(at_ms: Option<u64>, started: SystemTime, now: SystemTime) -> String {
    let ms = unix_ms(now).saturating_sub(at_ms.unwrap_or(unix_ms(started)));
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}

fn lines((name, kind, help): Metric, samples: &[String]) -> String {
    let samples: String = samples.iter().map(|sample| format!("{name}{sample}\n")).collect();
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{samples}")
}

fn value(value: impl std::fmt::Display) -> Vec<String> {
    vec![format!(" {value}")]
}

fn problems(health: &Health, kinds: &[&str]) -> Vec<String> {
    let has = |kind: &str| u8::from(health.problems().any(|found| found == kind));
    kinds.iter().map(|kind| format!("{{kind=\"{kind}\"}} {}", has(kind))).collect()
}

pub(super) fn of_archiver(health: &Health, age: &dyn Fn(Option<u64>) -> String) -> String {
    let is_lost = health.until_ms.is_none() && health.problems().any(|kind| kind == "damaged");
    let samples = [
        if is_lost { value("+Inf") } else { value(age(health.until_ms)) },
        problems(health, &archiver::PROBLEMS),
        value(health.uploaded_bytes),
        value(health.gaps),
        value(age(health.base_ms)),
        value(health.damages),
    ];
    ARCHIVER.into_iter().zip(samples).map(|(metric, samples)| lines(metric, &samples)).collect()
}

#[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only the server can be a standby"))]
pub(super) fn of_standby(health: &Health, age: &dyn Fn(Option<u64>) -> String) -> String {
    let samples = [value(age(health.until_ms)), problems(health, &standby::PROBLEMS)];
    STANDBY.into_iter().zip(samples).map(|(metric, samples)| lines(metric, &samples)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_the_metrics_of_an_archiver_and_a_standby() {
        let line = |(name, kind, help)| format!("- `{name}`, {kind}: {help}\n");
        let text: String = ARCHIVER.into_iter().chain(STANDBY).map(line).collect();
        ticketrail_pages::check("metrics.md", "metrics of an archiver and a standby", &text);
    }
}
