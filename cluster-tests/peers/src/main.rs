//! Compares Ticketrail with NATS JetStream: three nodes each, on one machine, one after the other, with the same load.
//! Run it with `cargo xtask bench peers`. The parts:
//!
//! - [`args`]: the command line;
//! - [`broker`]: the interface of a broker; [`rail`] and `nats` implement it;
//! - [`process`]: the process of a node, with its ports and its log;
//! - [`load`]: producers and consumers, and their measurements;
//! - [`table`]: the results of all runs side by side, and their ratios.

mod args;
mod broker;
mod load;
#[cfg(feature = "nats")]
mod nats;
mod process;
mod rail;
mod table;

use std::process::ExitCode;

use anyhow::Context as _;

use args::Args;
use broker::Broker;
use table::{Run, Side, Table};

fn main() -> ExitCode {
    let args = match Args::parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(problem) => {
            eprint!("{problem}\n\n{}", args::USAGE);
            return ExitCode::from(2);
        }
    };
    if args.help {
        print!("{}", args::USAGE);
        return ExitCode::SUCCESS;
    }
    match run(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start a runtime")?;
    let mut table = Table { sides: args.sides.clone(), rounds: Vec::new() };
    for pair in 1..=args.pairs {
        let mut round = Vec::new();
        for side in &args.sides {
            let run = runtime.block_on(async {
                match side {
                    Side::Ticketrail => measure::<rail::Rail>(args, &args.rail).await,
                    Side::Before => {
                        measure::<rail::Rail>(args, args.before.as_ref().context("expected --before")?).await
                    }
                    Side::NatsAlways => measure_nats::<true>(args).await,
                    Side::NatsDefault => measure_nats::<false>(args).await,
                }
            })?;
            eprintln!("pair {pair}, {side}: {run}");
            round.push(run);
        }
        table.rounds.push(round);
    }
    print!("{table}");
    Ok(())
}

#[cfg(feature = "nats")]
async fn measure_nats<const SYNCS: bool>(args: &Args) -> anyhow::Result<Run> {
    measure::<nats::Nats<SYNCS>>(args, &args.nats_server).await
}

#[cfg(not(feature = "nats"))]
async fn measure_nats<const SYNCS: bool>(_: &Args) -> anyhow::Result<Run> {
    anyhow::bail!("expected to be built with the feature `nats`, but it is off; use `cargo xtask bench peers`")
}

/// Starts a new cluster, measures it once, and stops it.
async fn measure<B: Broker>(args: &Args, program: &std::path::Path) -> anyhow::Result<Run> {
    let dir = tempfile::Builder::new().prefix("peers-").tempdir_in(&args.dir).context("make a directory")?;
    let broker = B::start(dir.path(), program).await.with_context(|| format!("start {}", B::NAME))?;
    // Latencies come first. A backlog from the other measurement would distort them.
    let paced = load::paced(&broker, &args.load).await.with_context(|| format!("pace {}", B::NAME))?;
    let enqueue = load::enqueue(&broker, &args.load).await.with_context(|| format!("fill {}", B::NAME))?;
    let drain = load::drain(&broker, &args.load).await.with_context(|| format!("drain {}", B::NAME))?;
    let both = load::both(&broker, &args.load).await.with_context(|| format!("load {}", B::NAME))?;
    drop(broker);
    Ok(Run { both, enqueue, drain, paced })
}
