//! `rail check sagas`.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use ticketrail_client::Error;
use ticketrail_client::saga::{Phase, SagaCounts, SagaInfo, StepState};

use super::{Figure, Health, above, count, line, print};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{Format, short};
use crate::parse;

#[derive(Debug, Args)]
pub(super) struct Sagas {
    /// The definition [default: all of the namespace]
    definition: Option<String>,
    #[command(flatten)]
    thresholds: Thresholds,
}

#[derive(Debug, Clone, Copy, Args)]
#[command(next_help_heading = "Thresholds")]
struct Thresholds {
    /// Warn at this many sagas with a stuck step; 0: never
    #[arg(long, value_name = "N", default_value_t = 1)]
    stuck_warn: u64,
    /// Critical at this many sagas with a stuck step
    #[arg(long, value_name = "N")]
    stuck_crit: Option<u64>,
    /// Warn at this many sagas with a step or an undo that has failed 5 times or more; 0: never
    #[arg(long, value_name = "N", default_value_t = 1)]
    failing_warn: u64,
    /// Critical at this many sagas with a step or an undo that has failed 5 times or more
    #[arg(long, value_name = "N")]
    failing_crit: Option<u64>,
    /// Warn at this many queues of steps that have ready messages and no worker; 0: never
    #[arg(long, value_name = "N", default_value_t = 1)]
    no_worker_warn: u64,
    /// Critical at this many queues of steps that have ready messages and no worker
    #[arg(long, value_name = "N")]
    no_worker_crit: Option<u64>,
    /// Warn if a saga has been running or compensating for this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_warn: Option<Duration>,
    /// Critical if a saga has been running or compensating for this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_crit: Option<Duration>,
}

/// How many queues without a worker the line names.
const NAMED: usize = 5;

/// What was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Seen {
    unfinished: u64,
    stuck: u64,
    /// Since their definitions were stored.
    undone: u64,
    /// The highest age threshold that a saga has passed.
    age: Option<Duration>,
    failing: u64,
    /// One of the failing sagas, with its failure.
    example: Option<String>,
    /// The queues of steps that have no worker.
    without_worker: BTreeSet<String>,
}

/// The output of the check.
#[derive(Debug, Serialize)]
struct Report {
    check: &'static str,
    /// Absent: all definitions.
    definition: Option<String>,
    health: Health,
    text: String,
    figures: Vec<Figure>,
}

pub(super) async fn run(connection: &Connection, args: &Sagas, format: Format) -> Result<Exit, Failure> {
    let report = match look(connection, args).await {
        Ok(seen) => judge(args, seen),
        Err(error) => Report {
            check: "sagas",
            definition: args.definition.clone(),
            health: Health::Unknown,
            text: Failure::from(error).what,
            figures: Vec::new(),
        },
    };
    print(format, &report, &line("SAGAS", report.health, &report.text, &report.figures))?;
    Ok(report.health.exit())
}

async fn look(connection: &Connection, args: &Sagas) -> Result<Seen, Error> {
    let client = connection.client()?;
    let found = match &args.definition {
        Some(definition) => vec![client.saga(definition).counts().await?],
        None => client.admin().saga_counts().await?,
    };
    if args.definition.is_none() {
        crate::partial_view::warn(&client).await?;
    }
    let sum = |count: fn(&SagaCounts) -> u64| found.iter().map(count).sum::<u64>();
    let (unfinished, stuck) = (sum(|info| info.unfinished), sum(|info| info.stuck));
    let (undone, failing) = (sum(|info| info.compensated), sum(|info| info.failing));
    let without_worker = found.iter().flat_map(|info| info.queues_without_worker.clone()).collect();
    let mut seen = Seen { unfinished, stuck, undone, age: None, failing, example: None, without_worker };
    if let Some(info) = found.iter().find(|info| info.failing > 0) {
        let page = client.saga(&info.definition).list().failing().page_size(1).await?;
        seen.example = page.sagas.first().and_then(failure);
    }
    let Thresholds { age_warn, age_crit, .. } = args.thresholds;
    for age in age_warn.into_iter().chain(age_crit) {
        for phase in [Phase::Running, Phase::Compensating] {
            let list = match &args.definition {
                Some(definition) => client.saga(definition).list(),
                None => client.sagas(),
            };
            if !list.phase(phase).older_than(age).page_size(1).await?.sagas.is_empty() {
                seen.age = seen.age.max(Some(age));
            }
        }
    }
    Ok(seen)
}

/// The step of a saga that has failed most often, and why.
fn failure(saga: &SagaInfo) -> Option<String> {
    let step = saga.current.iter().filter(|step| step.state != StepState::Stuck).max_by_key(|step| step.failures)?;
    let last = step.last_failure.as_ref()?;
    let undo = if step.state == StepState::Undoing { "the undo of " } else { "" };
    let code = if last.code.is_empty() { last.class.as_str() } else { &last.code };
    let (definition, id, name, failures) = (&saga.key.definition, &saga.key.id, &step.name, step.failures);
    Some(format!("{definition} {id}: {undo}{name} has failed {failures} times, {code}"))
}

/// The figures of sagas that make no progress although they are not stuck. They are left out while there are none.
fn held_up(thresholds: &Thresholds, seen: &Seen) -> Vec<Figure> {
    let Thresholds { failing_warn, failing_crit, no_worker_warn, no_worker_crit, .. } = *thresholds;
    let warn = |from: u64| (from > 0).then_some(from);
    let mut figures = Vec::new();
    if seen.failing > 0 {
        let what = seen.example.as_ref().map_or_else(|| "failing".to_owned(), |example| format!("failing ({example})"));
        figures.push(count("failing", &what, seen.failing, warn(failing_warn), failing_crit));
    }
    let queues = &seen.without_worker;
    if !queues.is_empty() {
        let named: Vec<&str> = queues.iter().take(NAMED).map(String::as_str).collect();
        let more = if queues.len() > NAMED { format!(" and {} more", queues.len() - NAMED) } else { String::new() };
        let text = format!("no worker is receiving from {}{more}", named.join(", "));
        figures
            .push(Figure { text, ..count("no_worker", "", queues.len() as u64, warn(no_worker_warn), no_worker_crit) });
    }
    figures
}

fn judge(args: &Sagas, seen: Seen) -> Report {
    let Thresholds { stuck_warn, stuck_crit, age_warn, age_crit, .. } = args.thresholds;
    let stuck_warn = (stuck_warn > 0).then_some(stuck_warn);
    let mut figures = vec![
        count("stuck", "need attention", seen.stuck, stuck_warn, stuck_crit),
        count("unfinished", "not finished", seen.unfinished, None, None),
        // A counter: monitoring systems see from its rate that a worker refuses everything.
        Figure { unit: "c", ..count("undone", "undone so far", seen.undone, None, None) },
    ];
    if let Some(age) = seen.age {
        let text = format!("one has been in its phase for {} or longer", short(age));
        let health = above(age, age_warn, age_crit);
        figures.push(Figure { name: "age", health, text, value: None, warn: None, crit: None, unit: "s" });
    }
    figures.extend(held_up(&args.thresholds, &seen));
    let health = figures.iter().map(|figure| figure.health).max().unwrap_or(Health::Ok);
    let said: Vec<&str> = figures.iter().map(|figure| figure.text.as_str()).collect();
    let of = args.definition.as_ref().map(|definition| format!("{definition}: ")).unwrap_or_default();
    let text = format!("{of}{}", said.join(", "));
    Report { check: "sagas", definition: args.definition.clone(), health, text, figures }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(seen: Seen) -> Report {
        let hours = |hours: u64| Some(Duration::from_secs(hours * 3_600));
        let thresholds = Thresholds {
            stuck_warn: 1,
            stuck_crit: Some(5),
            failing_warn: 1,
            failing_crit: None,
            no_worker_warn: 1,
            no_worker_crit: None,
            age_warn: hours(1),
            age_crit: hours(2),
        };
        judge(&Sagas { definition: Some("order".into()), thresholds }, seen)
    }

    #[test]
    fn a_saga_that_needs_a_person_is_a_warning() {
        let report = check(Seen { unfinished: 9, ..Seen::default() });
        assert_eq!(report.health, Health::Ok);
        let report = check(Seen { unfinished: 9, stuck: 2, undone: 4, ..Seen::default() });
        assert_eq!(
            line("SAGAS", report.health, &report.text, &report.figures),
            "SAGAS WARNING - order: 2 need attention, 9 not finished, 4 undone so far | stuck=2;1;5;0 unfinished=9;;;0 undone=4c;;;0\n"
        );
        assert_eq!(check(Seen { stuck: 5, ..Seen::default() }).health, Health::Critical);
    }

    #[test]
    fn a_saga_that_takes_too_long_is_named_with_the_threshold() {
        let report = check(Seen { unfinished: 1, age: Some(Duration::from_secs(7_200)), ..Seen::default() });
        assert_eq!(report.health, Health::Critical);
        assert!(report.text.ends_with("one has been in its phase for 2h or longer"), "{}", report.text);
    }
}
