//! `rail schedule`: messages, events and sagas, again and again at planned times.

mod put;

use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};
use ticketrail_client::{Client, Pause, Schedule};

use crate::confirm::{Sure, confirm};
use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;
use crate::view::schedule::{NextRun, ScheduleCard, ScheduleLine, StartedRun};

#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a schedule, or replace all its settings
    Put(Box<put::Put>),
    /// List schedules: when each runs, and the result of its last run
    #[command(visible_alias = "list")]
    Ls,
    /// Show one schedule: its settings, its next runs and its last ones
    Show {
        /// The schedule
        schedule: String,
    },
    /// Show the next runs of a schedule, or of an expression that is not stored
    Next {
        /// The schedule
        #[arg(required_unless_present = "expression")]
        schedule: Option<String>,
        /// Show when this expression would run
        #[arg(long, conflicts_with = "schedule", value_name = "EXPRESSION")]
        expression: Option<String>,
        /// The time zone of that expression
        #[arg(long, conflicts_with = "schedule", default_value = "UTC", value_name = "ZONE")]
        time_zone: String,
        /// How many runs, 1 to 100
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100), value_name = "N")]
        count: u32,
    },
    /// Pause a schedule; runs that fall within the pause are skipped
    Pause {
        /// The schedule
        schedule: String,
        /// The reason, shown with the schedule
        #[arg(long, value_parser = parse::reason)]
        reason: String,
        /// Resume at this time
        #[arg(long, value_parser = parse::time, value_name = "TIME", conflicts_with = "for")]
        until: Option<SystemTime>,
        /// Resume after this long
        #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
        r#for: Option<Duration>,
    },
    /// Resume a paused schedule
    Resume {
        /// The schedule
        schedule: String,
    },
    /// Start a run now, in addition to the scheduled ones
    Trigger {
        /// The schedule
        schedule: String,
    },
    /// Delete a schedule; work that its runs have started continues
    Delete {
        /// The schedule
        schedule: String,
        #[command(flatten)]
        sure: Sure,
    },
}

pub(crate) async fn run(args: ScheduleArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.connection.client()?;
    let done = carry_out(&client, args.verb, format).await;
    client.close().await;
    done
}

async fn carry_out(client: &Client, verb: Verb, format: Format) -> Result<Exit, Failure> {
    match verb {
        Verb::Put(args) => {
            let schedule = client.schedule(&args.schedule);
            args.call(&schedule)?.await?;
            changed(&schedule, format).await
        }
        Verb::Ls => {
            let lines: Vec<_> = client.schedules().await?.iter().map(ScheduleLine::new).collect();
            output::list(format, &lines)?;
            if lines.is_empty() {
                output::say("no schedules yet: create one with `rail schedule put nightly '30 2 * * *' reports`");
            }
            Ok(Exit::Ok)
        }
        Verb::Show { schedule } => show(&client.schedule(schedule), format).await,
        Verb::Next { schedule, expression, time_zone, count } => {
            let (times, time_zone) = match (schedule, expression) {
                (Some(schedule), _) => {
                    let info = client.schedule(schedule).get(count).await?;
                    (info.next_runs, info.time_zone)
                }
                (None, expression) => {
                    let expression = expression.unwrap_or_default();
                    (client.preview_schedule(&expression, &time_zone, count).await?, time_zone)
                }
            };
            let runs: Vec<_> = times.into_iter().map(|time| NextRun::new(time, &time_zone)).collect();
            output::list(format, &runs)?;
            if runs.is_empty() {
                output::say("no run is planned: it has ended, is paused, or has no time to come");
            }
            Ok(Exit::Ok)
        }
        Verb::Pause { schedule, reason, until, r#for } => {
            #[expect(clippy::disallowed_methods, reason = "the person means their own clock")]
            let until = until.or_else(|| r#for.map(|duration| SystemTime::now() + duration));
            let author = std::env::var("USER").unwrap_or_else(|_| "rail".to_owned());
            let schedule = client.schedule(schedule);
            schedule.pause(Pause { reason, author, until }).await?;
            changed(&schedule, format).await
        }
        Verb::Resume { schedule } => {
            let schedule = client.schedule(schedule);
            schedule.resume().await?;
            changed(&schedule, format).await
        }
        Verb::Trigger { schedule } => {
            output::card(format, &StartedRun::new(client.schedule(schedule).trigger().await?))?;
            Ok(Exit::Ok)
        }
        Verb::Delete { schedule, sure } => {
            let schedule = client.schedule(schedule);
            let info = schedule.get(1).await?;
            confirm(&sure, &format!("delete schedule {} ({})?", info.name, info.expression))?;
            schedule.delete().await?;
            output::say(format!("schedule {} is deleted", info.name));
            Ok(Exit::Ok)
        }
    }
}

/// Prints a schedule after a change. For people, it is as short as in a list.
async fn changed(schedule: &Schedule, format: Format) -> Result<Exit, Failure> {
    if format != Format::Table {
        return show(schedule, format).await;
    }
    output::list(format, &[ScheduleLine::new(&schedule.get(1).await?)])?;
    Ok(Exit::Ok)
}

async fn show(schedule: &Schedule, format: Format) -> Result<Exit, Failure> {
    output::card(format, &ScheduleCard::new(schedule.get(5).await?))?;
    Ok(Exit::Ok)
}
