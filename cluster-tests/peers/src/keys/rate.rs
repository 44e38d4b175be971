//! How many messages a second a queue with keys carries beside a plain one, and how much memory its nodes need.
//!
//! Many keys are only present if as many messages wait. So all sides get the same backlog, which is topped up before each
//! measurement. With many keys, each message has a new one: every send creates a key, and every ack deletes one.

use anyhow::Context as _;

use crate::args::Args;
use crate::broker::{CLIENTS, through};
use crate::cluster::Cluster;
use crate::goal::{Goal, Kind};
use crate::table::{median, number};
use crate::{disk, turns};

/// The target rate with few keys, in percent of a plain queue's.
const FEW_OF_PLAIN: f64 = 60.0;
/// The target rate with many keys, in percent of that with few.
const MANY_OF_FEW: f64 = 80.0;
const MOST_MEMORY_MIB: f64 = 256.0;

/// The places of the sides.
const PLAIN: usize = 0;
const FEW: usize = 1;
const MANY: usize = 2;

/// For each round, the rate of each side.
struct Rounds(Vec<[f64; 3]>);

impl Rounds {
    /// Measures both at once on each side in turn, with this backlog.
    async fn measure(sides: &mut [Cluster], backlog: u64, args: &Args) -> anyhow::Result<Self> {
        let mut rounds = Vec::new();
        for pair in 1..=args.pairs {
            disk::settle(args).await?;
            let mut rates = [f64::NAN; 3];
            for at in turns(pair, sides.len()) {
                let side = &mut sides[at];
                side.fill(backlog).await.with_context(|| format!("top up {}", side.name))?;
                if at == MANY {
                    side.expect_keys(Some(side.depth())).await?;
                }
                let before = side.depth();
                rates[at] = through(&side.run(args.load(), CLIENTS, CLIENTS).await.with_context(|| side.name.clone())?);
                eprintln!(
                    "pair {pair}, {}: {:.0}/s; {before} waited before, {} after",
                    side.name,
                    rates[at],
                    side.depth()
                );
            }
            rounds.push(rates);
        }
        Ok(Self(rounds))
    }

    fn medians(&self) -> [f64; 3] {
        [PLAIN, FEW, MANY].map(|at| median(self.0.iter().map(|rates| rates[at]).collect()).unwrap_or(f64::NAN))
    }

    fn aim(&self, what: &str, percent: f64, side: usize, other: usize) -> Goal {
        Goal::share(Kind::Aim, what, percent, self.0.iter().map(|rates| (rates[side], rates[other])))
    }
}

/// Measures the sides without a backlog, fills them, and measures them again.
pub(super) async fn all(args: &Args) -> anyhow::Result<Vec<Goal>> {
    let (few, many, backlog) = (format!("{} keys", args.keys), format!("{} keys", args.backlog), args.backlog);
    let mut sides = [
        Cluster::plain("plain", &args.rail, args).await?,
        Cluster::keyed(&few, args.keys, args).await?,
        Cluster::keyed(&many, u64::MAX, args).await?,
    ];
    let without = Rounds::measure(&mut sides[..MANY], 0, args).await?;
    let (mut filled, mut memory) = ([f64::NAN; 3], [f64::NAN; 3]);
    for (at, keys) in [None, Some(args.keys.min(backlog)), Some(backlog)].into_iter().enumerate() {
        let side = &mut sides[at];
        filled[at] = side.fill(backlog).await.with_context(|| format!("fill {}", side.name))?;
        side.expect_keys(keys).await?;
        memory[at] = side.rail.usage()?.memory_mib;
        eprintln!("{}: filled at {:.0}/s; a node had up to {:.0} MiB", side.name, filled[at], side.peak_mib);
    }
    let behind = Rounds::measure(&mut sides, backlog, args).await?;
    let mut rows = vec![
        ("both at once /s", without.medians()),
        ("backlog: enqueue /s", filled),
        ("backlog: both at once /s", behind.medians()),
    ];
    if args.drain {
        let mut drained = [f64::NAN; 3];
        for (side, rate) in sides.iter_mut().zip(&mut drained) {
            *rate = side.drain().await?;
        }
        rows.push(("backlog: drain /s", drained));
    }
    let peaks = sides.each_ref().map(|side| side.peak_mib);
    rows.extend([("backlog: memory MiB", memory), ("the most memory at any time, MiB", peaks)]);

    println!("Rates, as medians of {} rounds. A backlog has {backlog} messages:\n", args.pairs);
    println!("| {:<33} | {:>14} | {few:>14} | {many:>14} |\n|---|--:|--:|--:|", "", sides[PLAIN].name);
    for (title, figures) in rows {
        let [plain, few, many] = figures.map(number);
        println!("| {title:<33} | {plain:>14} | {few:>14} | {many:>14} |");
    }
    Ok(vec![
        Goal::must(
            format!("memory of a node with {many}: under {MOST_MEMORY_MIB} MiB"),
            format!("up to {:.0} MiB", peaks[MANY]),
            peaks[MANY] < MOST_MEMORY_MIB,
        ),
        without.aim(&format!("rate with {few}, of a plain queue's"), FEW_OF_PLAIN, FEW, PLAIN),
        behind.aim(&format!("rate with {few}, of a plain queue's, both with a backlog"), FEW_OF_PLAIN, FEW, PLAIN),
        behind.aim(&format!("rate with {many}, of that with {few}, both with a backlog"), MANY_OF_FEW, MANY, FEW),
    ])
}
