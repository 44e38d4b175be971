//! The metrics of an archiver and of a standby.

use std::time::{Duration, SystemTime};

use ticketrail_archive::{Health, Monitor, archiver, standby};

use super::unix_ms;
use crate::commands::outbox::log;
use crate::exit::Failure;
use crate::metrics::Page;
use crate::{clock, metrics};

/// Makes a page from a process's health, and the age in seconds of a time in it.
pub(super) type MakePage = fn(&Health, &dyn Fn(Option<u64>) -> f64) -> Page;

/// Serves metrics until the process ends. A task of its own answers also while a replay blocks.
pub(super) async fn serve(address: Option<&str>, monitor: &Monitor, page: MakePage) -> Result<(), Failure> {
    let Some(address) = address else { return Ok(()) };
    let (listener, monitor, started) = (metrics::listen(address).await?, monitor.clone(), clock::wall());
    log(&format!("serves metrics on http://{}/metrics", listener.local_addr()?));
    let text =
        move || std::future::ready(Ok(page(&monitor.health(), &|at_ms| age(at_ms, started, clock::wall())).text()));
    tokio::spawn(async move { metrics::serve(&listener, text).await });
    Ok(())
}

fn age(at_ms: Option<u64>, started: SystemTime, now: SystemTime) -> f64 {
    Duration::from_millis(unix_ms(now).saturating_sub(at_ms.unwrap_or(unix_ms(started)))).as_secs_f64()
}

pub(super) fn of_archiver(health: &Health, age: &dyn Fn(Option<u64>) -> f64) -> Page {
    let has = |kind: &str| health.problems().any(|found| found == kind);
    let mut page = Page::default();
    page.gauge(
        "ticketrail_archive_lag_seconds",
        "The age of the newest time that can be restored; before the first base, the age of the archiver; infinite if damage has left none",
        if health.until_ms.is_none() && has("damaged") { f64::INFINITY } else { age(health.until_ms) },
    );
    page.flags(
        "ticketrail_archive_problem",
        "1 while the archiver has a problem of this `kind`: `store`, `cluster`, `promoted` or `damaged`",
        &archiver::PROBLEMS,
        has,
    );
    page.counter(
        "ticketrail_archive_uploaded_bytes",
        "Bytes of chunks and bases that this archiver has uploaded",
        health.uploaded_bytes,
    );
    page.counter("ticketrail_archive_gaps", "Gaps that this archiver has written", health.gaps);
    page.gauge(
        "ticketrail_archive_base_age_seconds",
        "The age of the newest base; without one, the age of the archiver",
        age(health.base_ms),
    );
    page.counter(
        "ticketrail_archive_damage",
        "How often this archiver has found missing or damaged objects",
        health.damages,
    );
    page
}

#[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only the server can be a standby"))]
pub(super) fn of_standby(health: &Health, age: &dyn Fn(Option<u64>) -> f64) -> Page {
    let mut page = Page::default();
    page.gauge(
        "ticketrail_standby_lag_seconds",
        "The age of the standby's state; without one, the age of its process",
        age(health.until_ms),
    );
    page.flags(
        "ticketrail_standby_problem",
        "1 while the standby has a problem of this `kind`: `store`, `gap`, `damaged`, `too_old`, `other_cluster` or `promoted`",
        &standby::PROBLEMS,
        |kind| health.problems().any(|found| found == kind),
    );
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_the_metrics_of_an_archiver_and_a_standby() {
        let text = [of_archiver, of_standby].map(|page| page(&Health::default(), &|_| 0.0).reference()).concat();
        ticketrail_pages::check("metrics.md", "metrics of an archiver and a standby", &text);
    }

    #[test]
    fn samples_have_their_labels_and_an_endless_lag_is_a_number() {
        let text = of_archiver(&Health::default(), &|_| f64::INFINITY).text();
        let samples = [
            "ticketrail_archive_lag_seconds +Inf",
            r#"ticketrail_archive_problem{kind="store"} 0"#,
            "ticketrail_archive_gaps_total 0",
        ];
        assert!(samples.iter().all(|sample| text.lines().any(|line| line == *sample)), "{text}");
    }
}
