//! `rail clock`: advances the clock of a node for tests.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::connect::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{self, Card, Format, timestamp};
use crate::parse;

const ADVANCE_HELP: &str = "\
Time moves from one due event to the next, and waits for workers in between. Running handlers keep their leases. \
`rail clock advance 0s` only waits until the node is idle.";

#[derive(Debug, Args)]
pub(crate) struct ClockArgs {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Advance the clock of a node that was started with `rail dev --for-tests`, and print its time
    #[command(after_help = ADVANCE_HELP)]
    Advance {
        /// By how much, at most 366d
        #[arg(value_parser = parse::duration, value_name = "DURATION")]
        by: Duration,
        /// How long to wait for a handler that makes no progress before time moves on
        #[arg(long, value_parser = parse::duration, default_value = "3s", value_name = "DURATION")]
        patience: Duration,
    },
}

/// The time of a test node.
#[derive(Debug, Serialize)]
struct ClockCard {
    now: String,
}

impl Card for ClockCard {
    fn fields(&self) -> Vec<(&'static str, String)> {
        vec![("now", self.now.clone())]
    }
}

pub(crate) async fn run(args: ClockArgs, format: Format) -> Result<Exit, Failure> {
    let Verb::Advance { by, patience } = args.verb;
    let now = args.connection.builder()?.connect()?.admin().advance_clock(by, patience).await?;
    output::card(format, &ClockCard { now: timestamp(now) })?;
    Ok(Exit::Ok)
}
