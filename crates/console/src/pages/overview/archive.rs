//! How far the log is archived.

use std::time::{Duration, SystemTime};

use maud::{Markup, html};
use ticketrail_client::ArchiveReport;

use super::Need;
use crate::text::{ago, short};
use crate::ui;

/// An archive that is further behind needs a person. That of an idle cluster is up to 15 s behind at its next report.
const LATE: Duration = Duration::from_secs(60);

fn lag(report: &ArchiveReport, now: SystemTime) -> Option<Duration> {
    report.archived_until.map(|until| now.duration_since(until).unwrap_or_default())
}

pub(super) fn figure(report: &ArchiveReport, now: SystemTime) -> Markup {
    ui::figure("Archive lag", &lag(report, now).map_or_else(|| "–".to_owned(), short), "")
}

pub(super) fn troubled(report: &ArchiveReport, now: SystemTime) -> Option<Need> {
    let is_silent = report.age > LATE;
    let (what, cause) = match report.problem.as_deref() {
        Some("promoted") => {
            ("A standby of this cluster was promoted", "Stop the workers and producers of this cluster.")
        }
        _ if is_silent => ("The archiver has stopped reporting", "Check that it is running."),
        Some("store") => ("The archiver cannot use its store", "Its log names the cause."),
        Some("damaged") => ("The archive is damaged", "The archiver's log names the object. It takes a new base."),
        Some(_) => ("The archiver has a problem", "Its log names the cause."),
        None if lag(report, now).is_some_and(|lag| lag > LATE) => {
            ("The archive is late", "It is catching up, or waits for a base.")
        }
        None => return None,
    };
    let line = |until: &Option<SystemTime>| {
        html! {
            (cause) " "
            @match until {
                Some(until) => { "The newest work that can be restored is from " (ago(*until, now)) }
                None => { "Nothing can be restored yet" }
            }
        }
    };
    Some(Need::new("bad", html! { (what) }, &[report.archived_until], line, html! {}))
}
