//! `quickcart mend`: orders start with a wrong saga, and are moved to the right one while leaders are killed.
//!
//! Version 1 forgets the payment's undo and `search`, and misspells the queue of the store. So the orders pay, and then wait.
//! Version 2 is `quickcart-order.yaml`. Some orders are cancelled before they move, and some afterwards. Without the undo that they
//! gain, the audit would find their money held.
//!
//! - [`drill`]: the course of the run; [`operator`]: moves and cancels orders; [`report`]: the result.

mod drill;
mod operator;
mod report;

use std::process::ExitCode;

use clap::Args;
use ticketrail_client::stop_signal;

use self::drill::Drill;
use self::report::Report;
use super::Staging;

/// The flags of the drill.
#[derive(Debug, Clone, Args)]
pub(crate) struct MendArgs {
    /// Orders to mend, 1000 to 10000
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u16).range(1_000..=10_000))]
    orders: u16,
    #[command(flatten)]
    staging: Staging,
}

/// Runs the drill. Exit code 1 if a rule is broken, 2 if the run proves nothing.
pub(crate) async fn run(args: MendArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::Builder::new().prefix("quickcart-").tempdir()?;
    let mut drill = Drill::new(dir.path(), &args.staging.rail()?, args.orders.into())?;
    let result = tokio::select! {
        result = drill.play() => Some(result),
        () = stop_signal() => None,
    };
    drill.end().await;
    args.staging.conclude(dir, result, Report::exit)
}
