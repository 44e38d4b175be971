//! What is measured on one node: a single call, and sagas beside Restate.

use std::process::Command;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::Value;
use ticketrail_bench::Load;
use ticketrail_poll::DEADLINE;

use crate::args::Args;
use crate::broker::Broker as _;
use crate::deadline::{OVERRUN, output};
use crate::disk;
use crate::rail::Rail;
use crate::restate::Restate;
use crate::table::{Run, Side};

/// The saga that the Node program starts and serves.
const SAGA: &str = include_str!("../../../sdks/typescript/bench/saga.yaml");

/// The sides that are measured here.
pub(crate) const SIDES: [Side; 3] = [Side::Ticketrail, Side::Before, Side::Restate];

/// Starts a node, measures it once, and stops it.
pub(crate) async fn all(side: Side, args: &Args) -> anyhow::Result<Run> {
    let mut run = disk::syncs(args).await?;
    let (calls, sagas) = if side == Side::Restate {
        let restate = Restate::start(args.new_dir()?, &args.restate_server).await?;
        ([f64::NAN; 2], sagas(args, &["restate", &restate.ingress, &restate.admin]).await?)
    } else {
        let (dir, program) = (args.new_dir()?, args.rail_of(side));
        let file = dir.path().join("saga.yaml");
        std::fs::write(&file, SAGA)?;
        let rail = Rail::start(dir, program, 1).await?;
        let calls = rail.call(Load { rate: Some(args.rate), ..args.load() }).await.context("calls")?.enqueue;
        let address = &rail.addresses[0];
        let mut apply = Command::new(program);
        apply.args(["saga", "apply", "--address", address]).arg(file);
        output(DEADLINE, apply).await?;
        ([calls.ms(0.5), calls.ms(0.99)], sagas(args, &["ticketrail", address]).await?)
    };
    run.extend([("one call p50 ms", calls[0]), ("one call p99 ms", calls[1])]);
    run.extend(sagas);
    Ok(run)
}

/// Runs the Node program against a server.
async fn sagas(args: &Args, server: &[&str]) -> anyhow::Result<Run> {
    let mut node = Command::new("node");
    node.arg(&args.saga_bench).args(server).arg(args.seconds.to_string());
    // It measures the latency, and then the throughput.
    let printed = output(2 * Duration::from_secs(args.seconds) + OVERRUN, node).await?;
    let figures: Value = serde_json::from_str(printed.lines().last().unwrap_or_default())?;
    let figure = |(title, key): (&'static str, &str)| {
        Ok((title, figures[key].as_f64().with_context(|| format!("expected {key} in {figures}"))?))
    };
    [("one saga p50 ms", "p50_ms"), ("one saga p99 ms", "p99_ms"), ("sagas /s", "per_second")]
        .map(figure)
        .into_iter()
        .collect()
}
