//! `rail check sagas`.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use ticketrail_client::Error;
use ticketrail_client::saga::{DefinitionInfo, Phase};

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
    /// Warn if a saga has been running or compensating for this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_warn: Option<Duration>,
    /// Critical if a saga has been running or compensating for this long
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    age_crit: Option<Duration>,
}

/// What was found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Seen {
    unfinished: u64,
    stuck: u64,
    /// Since their definitions were stored.
    undone: u64,
    /// The highest age threshold that a saga has passed.
    age: Option<Duration>,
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
        Some(definition) => vec![client.admin().saga_definition(definition).await?],
        None => client.admin().saga_definitions().await?,
    };
    let sum = |count: fn(&DefinitionInfo) -> u64| found.iter().map(count).sum::<u64>();
    let (unfinished, stuck) = (sum(|info| info.unfinished), sum(|info| info.stuck));
    let mut seen = Seen { unfinished, stuck, undone: sum(|info| info.compensated), age: None };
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

fn judge(args: &Sagas, seen: Seen) -> Report {
    let Thresholds { stuck_warn, stuck_crit, age_warn, age_crit } = args.thresholds;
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
        let thresholds = Thresholds { stuck_warn: 1, stuck_crit: Some(5), age_warn: hours(1), age_crit: hours(2) };
        judge(&Sagas { definition: Some("order".into()), thresholds }, seen)
    }

    #[test]
    fn a_saga_that_needs_a_person_is_a_warning() {
        let report = check(Seen { unfinished: 9, ..Seen::default() });
        assert_eq!(report.health, Health::Ok);
        let report = check(Seen { unfinished: 9, stuck: 2, undone: 4, age: None });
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
