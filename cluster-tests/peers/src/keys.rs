//! What keys give, and what they cost. `keys/usage.txt` says what is measured.
//!
//! [`wait`], [`rate`] and [`plain`] are the parts. Each returns its goals.

mod plain;
mod rate;
mod wait;

use anyhow::{Context as _, ensure};

use crate::args::Args;
use crate::goal::{Goal, Goals};

/// The text of `--help`.
pub(crate) const USAGE: &str = include_str!("keys/usage.txt");

/// A part of the benchmark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Wait,
    Rate,
    Plain,
}

impl Part {
    /// The part with this name in `--parts`.
    pub(crate) fn named(name: &str) -> Result<Part, String> {
        match name {
            "wait" => Ok(Part::Wait),
            "rate" => Ok(Part::Rate),
            "plain" => Ok(Part::Plain),
            _ => Err(format!("expected wait, rate or plain after --parts, but got {name:?}")),
        }
    }

    async fn measure(self, args: &Args) -> anyhow::Result<Vec<Goal>> {
        match self {
            Part::Wait => wait::all(args).await.context("measure the wait"),
            Part::Rate => rate::all(args).await.context("measure the rates"),
            Part::Plain => plain::all(args).await.context("measure a queue without keys"),
        }
    }
}

/// Measures the chosen parts, and prints their figures and then all goals. Fails if a must is missed.
pub(crate) async fn run(args: &Args) -> anyhow::Result<()> {
    let mut goals = Goals(Vec::new());
    for part in &args.parts {
        goals.0.extend(part.measure(args).await?);
        println!();
    }
    print!("{goals}");
    if args.before.is_none() {
        println!("\nWithout --before FILE, queues without keys are not compared with an earlier build.");
    }
    let missed = goals.missed_musts();
    ensure!(missed == 0, "expected every must to be met, but {missed} missed");
    Ok(())
}
