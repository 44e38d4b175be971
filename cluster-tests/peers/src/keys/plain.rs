//! Whether a queue without keys is as fast as in an earlier build.

use crate::args::Args;
use crate::broker::{CLIENTS, through};
use crate::cluster::Cluster;
use crate::compare;
use crate::goal::{Goal, Kind};
use crate::table::{Run, Side};

/// Measures both builds in turn, each time on a new cluster.
pub(super) async fn all(args: &Args) -> anyhow::Result<Vec<Goal>> {
    println!("A queue without keys:\n");
    let table = compare(args, vec![Side::Ticketrail, Side::Before], both_at_once).await?;
    let rates = table.rounds.iter().map(|runs| (runs[0][0].1, runs[1][0].1));
    Ok(vec![Goal::share(Kind::Must, "rate of a plain queue, of that in the earlier build", 100.0, rates)])
}

/// The rate comes first. The processor time varies less from run to run.
async fn both_at_once(side: Side, args: &Args) -> anyhow::Result<Run> {
    let mut cluster = Cluster::plain(&side.to_string(), args.rail_of(side), args).await?;
    let before = cluster.rail.usage()?;
    let both = cluster.run(args.load(), CLIENTS, CLIENTS).await?;
    let cpu_seconds = cluster.rail.usage()?.cpu_seconds - before.cpu_seconds;
    Ok(vec![
        ("both at once /s", through(&both)),
        ("processor µs a message", cpu_seconds * 1e6 / both.ack.messages as f64),
    ])
}
