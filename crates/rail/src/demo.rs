//! `rail demo`: sends real orders through a pipeline of queues on three nodes, kills processes meanwhile, and audits
//! what became of each order.
//!
//! - [`mod@run`]: the course of the run; [`faults`]: the faults;
//! - [`producer`] and [`worker`]: the client processes; [`cut`]: connections that can be cut;
//! - [`mishaps`]: what goes wrong with an order; [`stage`]: the stages of the pipeline; [`ledger`] and [`charges`]: what the processes record;
//! - [`tally`]: the progress of the run; [`audit`] and [`report`]: its result.

mod audit;
mod charges;
mod cut;
mod faults;
mod ledger;
mod mishaps;
pub(crate) mod producer;
mod report;
mod run;
mod stage;
mod tally;
pub(crate) mod worker;

use std::time::Duration;

use clap::Args;
use ticketrail_client::stop_signal;
use ticketrail_demo::orders::ORDERS;

use self::run::{Run, Settings};
use crate::exit::{Exit, Failure};
use crate::output::{self, Format};
use crate::parse;

/// With fewer orders, there is no time for all faults.
const ORDERS_MIN: usize = 500;
/// Sending the orders takes this many seconds, so that faults hit work in progress.
const FEED_SECONDS: usize = 50;

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Orders to send, 500 to 69659
    #[arg(long, default_value_t = 5_000, value_name = "N")]
    orders: usize,
    /// Orders per second; 0: as fast as possible [default: all of them in 50 s]
    #[arg(long, value_name = "N")]
    rate: Option<u32>,
    /// How long the nodes keep log for a node that is away
    #[arg(long, default_value = "10s", value_parser = parse::duration, value_name = "DURATION", hide = true)]
    retention: Duration,
    /// Keep the directory with data, ledgers and logs
    #[arg(long)]
    keep: bool,
}

pub(crate) async fn run(args: DemoArgs, format: Format) -> Result<Exit, Failure> {
    if !(ORDERS_MIN..=ORDERS).contains(&args.orders) {
        let what = format!("expected {ORDERS_MIN} to {} orders, but got {}", ORDERS, args.orders);
        return Err(Failure::usage(what, "name a number in between, or leave --orders out for 5000"));
    }
    let rate = match args.rate {
        Some(rate) => rate,
        None => u32::try_from(args.orders.div_ceil(FEED_SECONDS)).unwrap_or(0),
    };
    let dir = tempfile::Builder::new().prefix("ticketrail-demo-").tempdir()?;
    let mut run = Run::new(dir.path(), Settings { orders: args.orders, rate, retention: args.retention })?;
    let result = tokio::select! {
        result = run.play() => Some(result),
        () = stop_signal() => None,
    };
    run.end().await;
    let Some(result) = result else {
        output::say("interrupted: all processes are killed and the directory is removed");
        return Ok(Exit::Interrupted);
    };
    let exit = match &result {
        Ok(report) => report.exit(),
        Err(_) => Exit::Failed,
    };
    if args.keep || exit != Exit::Ok {
        output::say(format!("data, ledgers and logs are in {}", dir.keep().display()));
    }
    let report = result?;
    if format == Format::Table {
        output::list(format, report.stages())?;
        output::print("\n")?;
    }
    output::card(format, &report)?;
    Ok(exit)
}
