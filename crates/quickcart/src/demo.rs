//! `quickcart demo`: runs the whole order system on three nodes, breaks it in many ways, and audits what became of each
//! order.
//!
//! - [`mod@run`]: the course of the run; [`faults`]: what is broken, and when; [`programs`]: the processes of QuickCart;
//! - [`setup`]: the queues and the definition; [`polyglot`]: workers in other languages;
//! - [`database`]: PostgreSQL with the outbox and their inbox; [`events`]: the queue that feeds the saga;
//! - [`watch`]: how many orders are in which state;
//! - [`evidence`], [`audit`], [`fairness`], [`search`], [`report`] and [`timeline`]: the result;
//! - [`mend`]: another run with the same audit, whose orders start with a wrong saga.

mod audit;
mod database;
mod events;
mod evidence;
mod fairness;
mod faults;
pub(crate) mod mend;
mod polyglot;
mod programs;
mod report;
mod run;
mod search;
mod setup;
mod timeline;
mod watch;

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use tempfile::TempDir;
use ticketrail_client::stop_signal;
use ticketrail_demo::orders::ORDERS;

use self::polyglot::Twins;
use self::report::Report;
use self::run::Run;
use crate::Worker;
use crate::outside::{LATEST, LONGEST_PAUSE};
use crate::pace::LEAST_RATE;

/// Accepting the orders takes at least this many seconds, so that the faults hit orders on their way.
const FEED_SECONDS: usize = 75;
/// The exit code if the demo was interrupted.
const INTERRUPTED: u8 = 130;
/// Why a polyglot demo cannot do without PostgreSQL.
const NO_INBOX: &str = "expected a database for the inbox of the workers in other languages, but there is none";

/// The flags of the demo.
#[derive(Debug, Clone, Args)]
pub(crate) struct DemoArgs {
    /// Orders to accept, 500 to 69659
    #[arg(long, default_value_t = 5_000, value_name = "N", value_parser = clap::value_parser!(u64).range(500..=ORDERS as u64))]
    orders: u64,
    /// Orders a second [default: all of them in 75 s, or more slowly if they pile up]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Of a thousand requests, how many the payment gateway carries out and never answers
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub(crate) gateway_mute: u64,
    /// How long the payment gateway stands still, at most 8s
    #[arg(long, default_value = "6s", value_parser = pause, value_name = "DURATION")]
    pub(crate) gateway_pause: Duration,
    /// How long no courier is free
    #[arg(long, default_value = "12s", value_parser = humantime::parse_duration, value_name = "DURATION")]
    pub(crate) courier_shortage: Duration,
    /// Let checkout publish straight to the topic, even if PostgreSQL is installed
    #[arg(long)]
    no_outbox: bool,
    /// Run the workers in Go, Java, Python and TypeScript: the programs DIR/LANGUAGE/quickcart
    #[arg(long, value_name = "DIR")]
    polyglot: Option<PathBuf>,
    /// With --polyglot: run only these workers in another language, and the rest in Rust
    #[arg(long, value_enum, value_delimiter = ',', requires = "polyglot", value_name = "WORKERS")]
    only: Vec<Worker>,
    #[command(flatten)]
    staging: Staging,
}

/// The flags of each run that ends with an audit.
#[derive(Debug, Clone, Args)]
struct Staging {
    /// The program `rail` [default: beside this program]
    #[arg(long, value_name = "PATH")]
    rail: Option<PathBuf>,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    /// Keep the directory with data, ledgers and logs
    #[arg(long)]
    keep: bool,
}

impl Staging {
    /// The path of `rail`.
    fn rail(&self) -> anyhow::Result<PathBuf> {
        let beside = || anyhow::Ok(std::env::current_exe()?.with_file_name("rail"));
        let rail = self.rail.clone().map_or_else(beside, Ok)?;
        anyhow::ensure!(
            rail.is_file(),
            "expected the program `rail` at {}, but there is none: use `cargo xtask demo`, or name it with --rail",
            rail.display()
        );
        Ok(rail)
    }

    /// Prints the report of a run that has ended, and keeps its directory if that is needed. `None`: it was interrupted.
    fn conclude<R: Serialize + Display>(
        &self,
        dir: TempDir,
        result: Option<anyhow::Result<R>>,
        exit: fn(&R) -> u8,
    ) -> anyhow::Result<ExitCode> {
        let Some(result) = result else {
            eprintln!("interrupted: all processes are killed and the directory is removed");
            return Ok(ExitCode::from(INTERRUPTED));
        };
        let code = result.as_ref().map_or(1, exit);
        if self.keep || code != 0 {
            eprintln!("data, ledgers and logs are in {}", dir.keep().display());
        }
        let report = result.context("the demo did not come to its end")?;
        if self.json {
            println!("{}", serde_json::to_string_pretty(&report)?);
        } else {
            println!("{report}");
        }
        Ok(ExitCode::from(code))
    }
}

impl DemoArgs {
    pub(crate) fn orders(&self) -> usize {
        usize::try_from(self.orders).unwrap_or(ORDERS)
    }

    pub(crate) fn rate(&self) -> u32 {
        let steady = u32::try_from(self.orders().div_ceil(FEED_SECONDS)).unwrap_or(u32::MAX);
        self.rate.unwrap_or(steady)
    }

    /// Whether checkout may go below the rate. One that the user has named is kept.
    pub(crate) fn is_adaptive(&self) -> bool {
        self.rate.is_none() && self.rate() > LEAST_RATE
    }

    /// The workers in other languages. It fails before anything is started if they lack a program or PostgreSQL.
    fn twins(&self) -> anyhow::Result<Twins> {
        let Some(dir) = &self.polyglot else { return Ok(Twins::default()) };
        let twins = Twins::find(dir, &self.only)?;
        if twins.need_inbox() {
            database::programs().context(NO_INBOX)?;
        }
        Ok(twins)
    }
}

/// Reads how long a company is to stand still.
fn pause(text: &str) -> Result<Duration, String> {
    let pause = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if pause > LONGEST_PAUSE {
        return Err(format!("expected at most {LONGEST_PAUSE:?}: after {LATEST:?}, workers take a call for ended"));
    }
    Ok(pause)
}

/// Runs the demo. Exit code 1 if a rule is broken, 2 if a fault had no effect.
pub(crate) async fn run(args: DemoArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::Builder::new().prefix("quickcart-").tempdir()?;
    let mut run = Run::new(dir.path(), &args.staging.rail()?, args.twins()?, &args)?;
    let result = tokio::select! {
        result = run.play() => Some(result),
        () = stop_signal() => None,
    };
    run.end().await;
    args.staging.conclude(dir, result, Report::exit)
}
