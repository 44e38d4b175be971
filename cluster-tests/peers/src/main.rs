//! Compares Ticketrail with other brokers: three nodes each, on one machine, one after the other, with the load of
//! `ticketrail-bench`. Run it with `cargo xtask bench peers`. The parts:
//!
//! - [`args`]: the command line;
//! - [`broker`]: the interface of a broker; [`rail`], `nats` and `rabbitmq` implement it;
//! - [`process`]: the process of a node, with its ports and its log; [`disk`]: the disk that all of them share;
//!   [`scheduling`]: its CPU time and context switches;
//! - [`deadline`]: the limits on all waits;
//! - [`measure`]: what is measured of each broker; [`growth`] and [`neighbours`]: what is measured of Ticketrail alone;
//! - [`flash_sale`]: ten minutes of overload, with a check of each order;
//! - [`keys`]: the wait of a small key beside a large one, and what keys cost; [`archive`]: what an archive costs;
//! - [`cluster`]: one side of those two; [`goal`]: what their figures must or should be;
//! - [`one_node`]: single calls and sagas, beside [`restate`];
//! - [`table`] and [`plot`]: the results of all runs side by side.

mod archive;
mod args;
mod broker;
mod cluster;
mod deadline;
mod disk;
mod flash_sale;
mod goal;
mod growth;
mod keys;
mod measure;
#[cfg(feature = "others")]
mod nats;
mod neighbours;
mod one_node;
mod plot;
mod process;
#[cfg(feature = "others")]
mod rabbitmq;
mod rail;
mod restate;
mod scheduling;
mod table;

use std::process::ExitCode;

use anyhow::Context as _;

use args::{Args, Benchmark};
use broker::NODES;
use plot::Panel;
use rail::Rail;
use table::{Run, Side, Table};

fn main() -> ExitCode {
    let args = match Args::parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(problem) => {
            eprint!("{problem}\n\n{}", Benchmark::named(std::env::args().nth(1).as_deref()).usage());
            return ExitCode::from(2);
        }
    };
    if args.help {
        print!("{}", args.benchmark.usage());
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
    let runtime = tokio::runtime::Runtime::new()?;
    let ended = runtime.block_on(measure_and_plot(args));
    // Dropping the runtime would wait for a client that blocks one of its threads.
    runtime.shutdown_background();
    ended
}

async fn measure_and_plot(args: &Args) -> anyhow::Result<()> {
    let panels = match args.benchmark {
        Benchmark::FlashSale => return flash_sale::run(args).await,
        Benchmark::Archive => return archive::run(args).await,
        Benchmark::Keys => return keys::run(args).await,
        Benchmark::Peers if args.growth => growth::all(args).await?,
        Benchmark::Peers => tables(args).await?,
    };
    match &args.plot {
        Some(file) => std::fs::write(file, plot::svg(&panels)).with_context(|| format!("write {}", file.display())),
        None => Ok(()),
    }
}

/// Prints the table of three nodes, and that of one. Returns the panels of the first that is measured.
async fn tables(args: &Args) -> anyhow::Result<Vec<Panel>> {
    let sides = |takes: &dyn Fn(&Side) -> bool| args.sides.iter().copied().filter(takes).collect::<Vec<_>>();
    let three = sides(&|side| *side != Side::Restate && args.nodes != Some(1));
    let one = sides(&|side| one_node::SIDES.contains(side) && args.nodes != Some(NODES) && !args.neighbours);
    let mut panels = None;
    if !three.is_empty() {
        panels = Some(compare(args, three, run_side).await?.panels());
    }
    if !one.is_empty() {
        println!("\nOne node:\n");
        let table = compare(args, one, one_node::all).await?;
        panels.get_or_insert(table.panels());
    }
    panels.context("expected a side that can be measured on that many nodes, but there is none")
}

async fn compare(
    args: &Args,
    sides: Vec<Side>,
    measure: impl AsyncFn(Side, &Args) -> anyhow::Result<Run>,
) -> anyhow::Result<Table> {
    let mut table = Table { sides, rounds: Vec::new() };
    for pair in 1..=args.pairs {
        let mut round = vec![Run::new(); table.sides.len()];
        for at in turns(pair, table.sides.len()) {
            let side = table.sides[at];
            disk::settle(args).await?;
            let run = measure(side, args).await.with_context(|| format!("measure {side}"))?;
            let figures: Vec<_> = run.iter().map(|(name, value)| format!("{name} {}", table::number(*value))).collect();
            eprintln!("pair {pair}, {side}: {}", figures.join("; "));
            round[at] = run;
        }
        table.rounds.push(round);
    }
    print!("{table}");
    Ok(table)
}

/// The order of the sides in a round, which counts from 1. The machine may slow down under load, so they take turns to go first.
fn turns(round: usize, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).map(move |turn| (round - 1 + turn) % sides)
}

/// Starts a new cluster, measures it once, and stops it.
async fn run_side(side: Side, args: &Args) -> anyhow::Result<Run> {
    match side {
        Side::Ticketrail | Side::Before => {
            let program = args.rail_of(side);
            let start = async || Rail::start(args.new_dir()?, program, NODES).await;
            if args.neighbours { neighbours::all(start, args).await } else { measure::all(start().await?, args).await }
        }
        #[cfg(feature = "others")]
        Side::NatsAlways | Side::NatsDefault => {
            measure::all(nats::Nats::start(args.new_dir()?, &args.nats_server, side == Side::NatsAlways).await?, args)
                .await
        }
        #[cfg(feature = "others")]
        Side::RabbitMq => measure::all(rabbitmq::RabbitMq::start(args.new_dir()?).await?, args).await,
        Side::Restate => anyhow::bail!("expected a message broker, but Restate is measured on one node only"),
        #[cfg(not(feature = "others"))]
        Side::NatsAlways | Side::NatsDefault | Side::RabbitMq => {
            anyhow::bail!(
                "expected to be built with the feature `others`, but it is off; use `cargo xtask bench peers`"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sides_take_turns_to_go_first() {
        let orders: Vec<Vec<usize>> = (1..=4).map(|round| turns(round, 3).collect()).collect();
        assert_eq!(orders, [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]);
    }
}
