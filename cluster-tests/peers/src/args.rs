//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use ticketrail_bench::Load;

use crate::broker::NODES;
use crate::table::Side;

/// The text of `--help`.
pub(crate) const USAGE: &str = include_str!("usage.txt");

/// The options of the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Args {
    /// How often each system is measured.
    pub(crate) pairs: usize,
    /// How long a measurement lasts.
    pub(crate) seconds: u64,
    /// How many messages are enqueued alone, and then drained.
    pub(crate) messages: u64,
    /// How many messages wait in the backlog.
    pub(crate) backlog: u64,
    /// How often the leader is killed.
    pub(crate) kills: u32,
    /// The size of a body in bytes.
    pub(crate) size: usize,
    /// Messages a second while latencies are measured.
    pub(crate) rate: u32,
    /// Whether to measure only the latencies at the low rate.
    pub(crate) latency: bool,
    /// Only the table of so many nodes is measured. `None`: both.
    pub(crate) nodes: Option<usize>,
    /// Whether to measure growth instead of the sides.
    pub(crate) growth: bool,
    /// Whether to measure a polite client beside a greedy one, instead of the usual figures.
    pub(crate) neighbours: bool,
    /// Whether to run the flash sale instead.
    pub(crate) flash_sale: bool,
    /// Whether the flash sale leaves times unjudged.
    pub(crate) untimed: bool,
    /// The file for the plot.
    pub(crate) plot: Option<PathBuf>,
    /// The program `rail`.
    pub(crate) rail: PathBuf,
    /// The program `nats-server`.
    #[cfg_attr(not(feature = "others"), allow(dead_code))] // parsed all the same
    pub(crate) nats_server: PathBuf,
    /// The program `restate-server`.
    pub(crate) restate_server: PathBuf,
    /// The Node program that runs sagas.
    pub(crate) saga_bench: PathBuf,
    /// The directory for the nodes' data.
    pub(crate) dir: PathBuf,
    /// Another build of `rail`, to compare with.
    pub(crate) before: Option<PathBuf>,
    /// The systems to measure. The first is compared with each other one.
    pub(crate) sides: Vec<Side>,
    /// Whether to print only the help.
    pub(crate) help: bool,
}

impl Args {
    /// Parses the command line, without the program's name.
    pub(crate) fn parse(words: impl Iterator<Item = String>) -> Result<Args, String> {
        let mut args = Args {
            pairs: 3,
            seconds: 20,
            messages: 300_000,
            backlog: 1_000_000,
            kills: 10,
            size: 1_024,
            rate: 200,
            latency: false,
            nodes: None,
            growth: false,
            neighbours: false,
            flash_sale: false,
            untimed: false,
            plot: None,
            rail: "rail".into(),
            nats_server: "nats-server".into(),
            restate_server: "restate-server".into(),
            saga_bench: "saga-bench.mjs".into(),
            dir: std::env::temp_dir(),
            before: None,
            sides: vec![Side::Ticketrail, Side::NatsAlways, Side::NatsDefault, Side::RabbitMq, Side::Restate],
            help: false,
        };
        let mut words = words.peekable();
        if words.next_if_eq("flash-sale").is_some() {
            args = Args { flash_sale: true, seconds: 600, size: 256, rate: 20_000, ..args };
        }
        while let Some(word) = words.next() {
            if word == "--help" || word == "-h" {
                args.help = true;
                continue;
            }
            if word == "--latency" {
                args.latency = true;
                continue;
            }
            if word == "--untimed" && args.flash_sale {
                args.untimed = true;
                continue;
            }
            if word == "--growth" {
                args.growth = true;
                continue;
            }
            if word == "--neighbours" {
                args.neighbours = true;
                continue;
            }
            let value = words.next().ok_or_else(|| format!("expected a value after {word}, but there is none"))?;
            match word.as_str() {
                "--seconds" => args.seconds = number(&word, &value, 1)?,
                "--pairs" => args.pairs = number(&word, &value, 1)?,
                "--size" => args.size = number(&word, &value, 1)?,
                "--rate" => args.rate = number(&word, &value, 1)?,
                "--messages" => args.messages = number(&word, &value, 1)?,
                "--backlog" => args.backlog = number(&word, &value, 0)?,
                "--kills" => args.kills = number(&word, &value, 0)?,
                "--plot" => args.plot = Some(value.into()),
                "--sides" => args.sides = value.split(',').map(side).collect::<Result<_, _>>()?,
                "--before" => args.before = Some(value.into()),
                "--rail" => args.rail = value.into(),
                "--nats-server" => args.nats_server = value.into(),
                "--restate-server" => args.restate_server = value.into(),
                "--saga-bench" => args.saga_bench = value.into(),
                "--nodes" => match number(&word, &value, 1)? {
                    nodes @ (1 | NODES) => args.nodes = Some(nodes),
                    _ => return Err(format!("expected 1 or {NODES} after --nodes, but got {value:?}")),
                },
                "--dir" => args.dir = value.into(),
                _ => return Err(format!("expected one of the options below, but got {word}")),
            }
        }
        if args.sides.contains(&Side::Before) != args.before.is_some() {
            return Err("expected --before FILE together with `before` in --sides, but got only one of them".to_owned());
        }
        if args.neighbours {
            args.sides = [Side::Ticketrail].into_iter().chain(args.before.as_ref().map(|_| Side::Before)).collect();
        }
        Ok(args)
    }

    /// The load of both at once.
    pub(crate) fn load(&self) -> Load {
        let (warm_up, duration) = (Duration::from_secs(1), Duration::from_secs(self.seconds));
        Load { warm_up, duration, ..Load::of_messages(self.size, u64::MAX) }
    }

    /// The build of `rail` for a side.
    pub(crate) fn rail_of(&self, side: Side) -> &Path {
        self.before.as_ref().filter(|_| side == Side::Before).unwrap_or(&self.rail)
    }

    /// A directory for one cluster.
    pub(crate) fn new_dir(&self) -> anyhow::Result<tempfile::TempDir> {
        tempfile::Builder::new().prefix("peers-").tempdir_in(&self.dir).context("make a directory")
    }
}

fn side(text: &str) -> Result<Side, String> {
    let side = Side::ALL.into_iter().find(|side| side.to_string() == text);
    side.ok_or_else(|| format!("expected names from the list below after --sides, but got {text:?}"))
}

/// Parses a number from `least` to a hundred million.
fn number<T: TryFrom<u32>>(option: &str, text: &str, least: u32) -> Result<T, String> {
    let number = text.parse::<u32>().ok().filter(|number| (least..=100_000_000).contains(number));
    let number = number.and_then(|number| number.try_into().ok());
    number.ok_or_else(|| format!("expected a number from {least} to 100000000 after {option}, but got {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Args, String> {
        Args::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn options_change_the_defaults() {
        let args = parse("").expect("the defaults");
        assert_eq!((args.pairs, args.load().duration, args.rate), (3, Duration::from_secs(20), 200));
        let args = parse("--pairs 1 --seconds 5 --size 100 --rail /bin/rail --nats-server n --dir d").expect("options");
        assert_eq!((args.pairs, args.load().duration, args.size), (1, Duration::from_secs(5), 100));
        assert_eq!((args.rail, args.nats_server, args.dir), ("/bin/rail".into(), "n".into(), "d".into()));
        assert_eq!(
            parse("--sides ticketrail,before --before old").expect("sides").sides,
            [Side::Ticketrail, Side::Before]
        );
        let sale = parse("flash-sale --seconds 5").expect("the flash sale");
        assert_eq!((sale.flash_sale, sale.seconds, sale.rate, sale.size), (true, 5, 20_000, 256));
        assert!(parse("--help").expect("the help").help);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (line, part) in [
            ("--pairs", "--pairs"),
            ("--pairs 0", "\"0\""),
            ("--pairs x", "\"x\""),
            ("--nodes 2", "1 or 3"),
            ("--jump 1", "--jump"),
            ("--sides mine", "mine"),
            ("--sides before", "--before"),
        ] {
            let problem = parse(line).expect_err(line);
            assert!(problem.starts_with("expected ") && problem.contains(part), "{problem}");
        }
    }
}
