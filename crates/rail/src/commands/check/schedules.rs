//! `rail check schedules`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use clap::Args;
use serde::Serialize;
use ticketrail_client::{Client, Error, Reason, RunOutcome, ScheduleInfo, ScheduleTarget};
use ticketrail_cron::Ambiguity;

use super::{Figure, Health, count, line, print};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{Format, short};
use crate::parse;

#[derive(Debug, Args)]
pub(super) struct Schedules {
    /// The schedule [default: all of the namespace]
    schedule: Option<String>,
    #[command(flatten)]
    thresholds: Thresholds,
}

#[derive(Debug, Clone, Copy, Args)]
#[command(next_help_heading = "Thresholds")]
struct Thresholds {
    /// Warn at this many schedules with a problem; 0: never
    #[arg(long, value_name = "N", default_value_t = 1)]
    warn: u64,
    /// Critical at this many schedules with a problem
    #[arg(long, value_name = "N")]
    crit: Option<u64>,
    /// A run is overdue if it has not started this long after its scheduled time
    #[arg(long, value_parser = parse::duration, value_name = "DURATION", default_value = "1m")]
    overdue: Duration,
    /// Report a problem after this many consecutive runs are skipped because an earlier one is unfinished; 0: never
    #[arg(long, value_name = "N", default_value_t = 3)]
    skipped: u64,
    /// Do not report paused schedules
    #[arg(long)]
    allow_paused: bool,
    /// Do not report expressions that other schedulers interpret differently
    #[arg(long)]
    allow_ambiguous: bool,
}

/// What is wrong with a schedule.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Problem {
    schedule: String,
    text: String,
}

/// The output of the check.
#[derive(Debug, Serialize)]
struct Report {
    check: &'static str,
    /// Absent: all schedules.
    schedule: Option<String>,
    health: Health,
    text: String,
    figures: Vec<Figure>,
    problems: Vec<Problem>,
}

pub(super) async fn run(connection: &Connection, args: &Schedules, format: Format) -> Result<Exit, Failure> {
    let report = match look(connection, args).await {
        Ok((schedules, problems)) => judge(args, schedules, problems),
        Err(error) => Report {
            check: "schedules",
            schedule: args.schedule.clone(),
            health: Health::Unknown,
            text: Failure::from(error).what,
            figures: Vec::new(),
            problems: Vec::new(),
        },
    };
    print(format, &report, &line("SCHEDULES", report.health, &report.text, &report.figures))?;
    Ok(report.health.exit())
}

/// Looks at the schedules. Returns how many there are, and their problems.
async fn look(connection: &Connection, args: &Schedules) -> Result<(usize, Vec<Problem>), Error> {
    let client = connection.client()?;
    let schedules = match &args.schedule {
        Some(schedule) => vec![client.schedule(schedule).get(1).await?],
        None => client.schedules().await?,
    };
    if args.schedule.is_none() {
        crate::partial_view::warn(&client).await?;
    }
    #[expect(clippy::disallowed_methods, reason = "a report of rail, which allows a minute of difference by default")]
    let now = SystemTime::now();
    let mut known = BTreeMap::new();
    let mut problems = Vec::new();
    for schedule in &schedules {
        let problem = match missing(&client, schedule, &mut known).await? {
            None => problem(schedule, &args.thresholds, now),
            missing => missing,
        };
        let texts: Vec<String> = problem.into_iter().chain(ambiguity(schedule, &args.thresholds)).collect();
        if !texts.is_empty() {
            problems.push(Problem { schedule: schedule.name.clone(), text: texts.join(", and ") });
        }
    }
    Ok((schedules.len(), problems))
}

/// Says so if the target of a schedule does not exist. `known`: what is known of others.
async fn missing(
    client: &Client,
    schedule: &ScheduleInfo,
    known: &mut BTreeMap<(&'static str, String), bool>,
) -> Result<Option<String>, Error> {
    let (kind, name) = match &schedule.target {
        Some(ScheduleTarget::Enqueue { queue, .. }) => ("queue", queue),
        Some(ScheduleTarget::Publish { topic, .. }) => ("topic", topic),
        Some(ScheduleTarget::Saga(saga)) => ("definition", &saga.definition),
        None => return Ok(None),
    };
    let key = (kind, name.clone());
    let exists = match known.get(&key) {
        Some(exists) => *exists,
        None => {
            let admin = client.admin();
            let found = match &schedule.target {
                Some(ScheduleTarget::Enqueue { .. }) => admin.queue(name).await.map(drop),
                Some(ScheduleTarget::Publish { .. }) => admin.topic(name).await.map(drop),
                Some(ScheduleTarget::Saga(_)) | None => admin.saga_definition(name).await.map(drop),
            };
            let not_found = [Reason::QueueNotFound, Reason::TopicNotFound, Reason::SagaDefinitionNotFound];
            match found {
                Err(error) if error.reason().is_some_and(|reason| not_found.contains(reason)) => false,
                // Another team's target is judged by the schedule's runs alone.
                Err(error) if error.reason() == Some(&Reason::PermissionDenied) => true,
                found => found.map(|()| true)?,
            }
        }
    };
    known.insert(key, exists);
    Ok((!exists).then(|| format!("its {kind} {name} does not exist")))
}

/// What is wrong with a schedule whose target exists.
fn problem(schedule: &ScheduleInfo, thresholds: &Thresholds, now: SystemTime) -> Option<String> {
    if let Some(pause) = &schedule.pause {
        return (!thresholds.allow_paused).then(|| format!("paused by {}: {}", pause.author, pause.reason));
    }
    let Some(next) = schedule.next_runs.first() else { return Some("it never runs again".to_owned()) };
    let late = now.duration_since(*next).unwrap_or_default();
    if late >= thresholds.overdue {
        return Some(format!("overdue for {}", short(late)));
    }
    let last = schedule.runs.last()?;
    if last.outcome == RunOutcome::Skipped {
        let is_problem = thresholds.skipped > 0 && last.count >= thresholds.skipped;
        return is_problem.then(|| format!("{} runs skipped, because an earlier one has not ended", last.count));
    }
    last.outcome.is_failure().then(|| format!("its last run failed: {}", last.outcome.as_str()))
}

/// Says so if the expression of a schedule may have been meant otherwise than it runs.
fn ambiguity(schedule: &ScheduleInfo, thresholds: &Thresholds) -> Option<String> {
    let ambiguity = Ambiguity::of(&schedule.expression).filter(|_| !thresholds.allow_ambiguous)?;
    Some(format!("{:?} is ambiguous: {ambiguity}", schedule.expression))
}

/// How many problems the line names.
const NAMED: usize = 5;

fn judge(args: &Schedules, schedules: usize, problems: Vec<Problem>) -> Report {
    let Thresholds { warn, crit, .. } = args.thresholds;
    let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let figures = vec![
        count("problems", "with a problem", number(problems.len()), (warn > 0).then_some(warn), crit),
        count("schedules", "schedules", number(schedules), None, None),
    ];
    let mut said: Vec<String> =
        problems.iter().take(NAMED).map(|problem| format!("{}: {}", problem.schedule, problem.text)).collect();
    if problems.len() > NAMED {
        said.push(format!("and {} more", problems.len() - NAMED));
    }
    if said.is_empty() {
        said.push(format!("{schedules} schedules, none with a problem"));
    }
    Report {
        check: "schedules",
        schedule: args.schedule.clone(),
        health: figures.iter().map(|figure| figure.health).max().unwrap_or(Health::Ok),
        // For a monitoring system, a vertical bar ends the text.
        text: said.join("; ").replace('|', "/").replace('\n', " "),
        figures,
        problems,
    }
}

#[cfg(test)]
mod tests {
    use ticketrail_client::{Overlap, Pause, ScheduleRun};

    use super::*;

    const THRESHOLDS: Thresholds = Thresholds {
        warn: 1,
        crit: Some(7),
        overdue: Duration::from_secs(60),
        skipped: 3,
        allow_paused: false,
        allow_ambiguous: false,
    };

    /// A time that many seconds after noon.
    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_767_268_800 + seconds)
    }

    fn schedule(outcome: RunOutcome, count: u64) -> ScheduleInfo {
        let run = ScheduleRun {
            planned_at: at(0),
            count,
            outcome,
            at: at(0),
            message_id: None,
            event_id: None,
            saga: None,
            refusal: None,
        };
        ScheduleInfo {
            namespace: "default".to_owned(),
            name: "nightly".to_owned(),
            expression: "@hourly".to_owned(),
            time_zone: "UTC".to_owned(),
            overlap: Overlap::Forbid,
            catch_up: 1,
            start: None,
            end: None,
            target: None,
            created_at: at(0),
            pause: None,
            next_runs: vec![at(100)],
            runs: vec![run],
            started: 1,
            skipped: 0,
            missed: 0,
        }
    }

    fn said(schedule: &ScheduleInfo, now: u64) -> Option<String> {
        problem(schedule, &THRESHOLDS, at(now))
    }

    #[test]
    fn a_schedule_with_a_problem_is_found() {
        let fine = schedule(RunOutcome::Acked, 1);
        assert_eq!(said(&fine, 159), None);
        assert_eq!(said(&fine, 160).as_deref(), Some("overdue for 1m"));
        let failed = said(&schedule(RunOutcome::DeadLettered, 1), 0);
        assert_eq!(failed.as_deref(), Some("its last run failed: dead-lettered"));
        assert_eq!(said(&schedule(RunOutcome::Skipped, 2), 0), None);
        assert!(said(&schedule(RunOutcome::Skipped, 3), 0).is_some_and(|said| said.starts_with("3 runs skipped")));
        let ended = ScheduleInfo { next_runs: Vec::new(), ..fine.clone() };
        assert_eq!(said(&ended, 0).as_deref(), Some("it never runs again"));
        let pause = Pause { reason: "holidays".to_owned(), author: "kim".to_owned(), until: None };
        let paused = ScheduleInfo { pause: Some(pause), ..ended };
        assert_eq!(said(&paused, 0).as_deref(), Some("paused by kim: holidays"));
        assert_eq!(problem(&paused, &Thresholds { allow_paused: true, ..THRESHOLDS }, at(0)), None);
    }

    #[test]
    fn an_ambiguous_expression_is_named_with_its_spellings() {
        let fine = schedule(RunOutcome::Acked, 1);
        assert_eq!(ambiguity(&fine, &THRESHOLDS), None);
        let quartz = ScheduleInfo { expression: "0 0 9 ? * 2-6".to_owned(), ..fine };
        assert_eq!(
            ambiguity(&quartz, &THRESHOLDS).as_deref(),
            Some(
                r#""0 0 9 ? * 2-6" is ambiguous: it runs as "0 0 9 ? * TUE-SAT", but may mean "0 0 9 ? * MON-FRI" (as in Quartz)"#
            )
        );
        assert_eq!(ambiguity(&quartz, &Thresholds { allow_ambiguous: true, ..THRESHOLDS }), None);
    }

    #[test]
    fn the_line_names_the_first_problems() {
        let report = |count: usize| {
            let problem = |number| Problem { schedule: format!("s{number}"), text: "overdue | late".to_owned() };
            let args = Schedules { schedule: None, thresholds: THRESHOLDS };
            judge(&args, 9, (0..count).map(problem).collect())
        };
        let line = |report: &Report| line("SCHEDULES", report.health, &report.text, &report.figures);
        assert_eq!(
            line(&report(0)),
            "SCHEDULES OK - 9 schedules, none with a problem | problems=0;1;7;0 schedules=9;;;0\n"
        );
        assert_eq!(line(&report(1)), "SCHEDULES WARNING - s0: overdue / late | problems=1;1;7;0 schedules=9;;;0\n");
        let many = report(7);
        assert!(many.health == Health::Critical && many.text.ends_with("s4: overdue / late; and 2 more"), "{many:?}");
    }
}
