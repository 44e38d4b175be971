//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use ticketrail_bench::Load;

use crate::broker::NODES;
use crate::keys::Part;
use crate::table::Side;
use crate::{archive, flash_sale, keys};

/// The options that only `keys` has, and those that it shares with the others.
const ONLY_FOR_KEYS: [&str; 4] = ["--parts", "--keys", "--concurrency", "--drain"];
const ALSO_FOR_KEYS: [&str; 8] =
    ["--before", "--pairs", "--seconds", "--backlog", "--size", "--rate", "--rail", "--dir"];

const FOR_ARCHIVE: [&str; 5] = ["--pairs", "--seconds", "--size", "--rail", "--dir"];

/// What the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Benchmark {
    Peers,
    FlashSale,
    Keys,
    Archive,
}

impl Benchmark {
    /// The one that the first word of the command line selects.
    pub(crate) fn named(word: Option<&str>) -> Self {
        match word {
            Some("flash-sale") => Benchmark::FlashSale,
            Some("keys") => Benchmark::Keys,
            Some("archive") => Benchmark::Archive,
            Some(_) | None => Benchmark::Peers,
        }
    }

    /// The text of `--help`.
    pub(crate) fn usage(self) -> &'static str {
        match self {
            Benchmark::Peers => include_str!("usage.txt"),
            Benchmark::FlashSale => flash_sale::USAGE,
            Benchmark::Keys => keys::USAGE,
            Benchmark::Archive => archive::USAGE,
        }
    }

    fn refuses(self, option: &str) -> bool {
        match self {
            Benchmark::Peers | Benchmark::FlashSale => ONLY_FOR_KEYS.contains(&option),
            Benchmark::Keys => !ONLY_FOR_KEYS.contains(&option) && !ALSO_FOR_KEYS.contains(&option),
            Benchmark::Archive => !FOR_ARCHIVE.contains(&option),
        }
    }
}

/// The options of the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Args {
    /// What is run.
    pub(crate) benchmark: Benchmark,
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
    /// The parts of `keys` that are measured.
    pub(crate) parts: Vec<Part>,
    /// How many keys share the messages.
    pub(crate) keys: u64,
    /// The handlers of the worker that a small key waits for.
    pub(crate) concurrency: usize,
    /// Whether `keys` drains its backlogs at the end.
    pub(crate) drain: bool,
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
        let mut words = words.peekable();
        let mut args = Args {
            benchmark: Benchmark::named(words.peek().map(String::as_str)),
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
            parts: Vec::new(),
            keys: 1_000,
            concurrency: 8,
            drain: false,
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
        args = match args.benchmark {
            Benchmark::Peers | Benchmark::Archive => args,
            Benchmark::FlashSale => Args { seconds: 600, size: 256, rate: 20_000, ..args },
            Benchmark::Keys => Args { seconds: 6, rate: 50, ..args },
        };
        words.next_if(|_| args.benchmark != Benchmark::Peers);
        while let Some(word) = words.next() {
            if word == "--help" || word == "-h" {
                args.help = true;
                continue;
            }
            if args.benchmark.refuses(&word) {
                return Err(format!("expected one of the options below, but got {word}"));
            }
            if word == "--drain" {
                args.drain = true;
                continue;
            }
            if word == "--latency" {
                args.latency = true;
                continue;
            }
            if word == "--untimed" && args.benchmark == Benchmark::FlashSale {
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
                "--backlog" => args.backlog = number(&word, &value, (args.benchmark == Benchmark::Keys).into())?,
                "--keys" => args.keys = number(&word, &value, 1)?,
                "--concurrency" => args.concurrency = number(&word, &value, 1)?,
                "--parts" => args.parts = value.split(',').map(Part::named).collect::<Result<_, _>>()?,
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
        if args.benchmark == Benchmark::Keys {
            return args.with_parts();
        }
        if args.sides.contains(&Side::Before) != args.before.is_some() {
            return Err("expected --before FILE together with `before` in --sides, but got only one of them".to_owned());
        }
        if args.neighbours {
            args.sides = [Side::Ticketrail].into_iter().chain(args.before.as_ref().map(|_| Side::Before)).collect();
        }
        Ok(args)
    }

    /// Chooses the parts of `keys` unless they are named, and refuses options that none of them would use.
    fn with_parts(mut self) -> Result<Args, String> {
        if self.parts.is_empty() {
            self.parts =
                [Part::Wait, Part::Rate].into_iter().chain(self.before.as_ref().map(|_| Part::Plain)).collect();
        }
        if self.parts.contains(&Part::Plain) != self.before.is_some() {
            return Err("expected --before FILE together with `plain` in --parts, but got only one of them".to_owned());
        }
        if self.drain && !self.parts.contains(&Part::Rate) {
            return Err("expected `rate` in --parts together with --drain, but it is not there".to_owned());
        }
        // That part may come last, after many minutes.
        match &self.before {
            Some(file) if !file.is_file() => Err(format!("expected a program after --before, but {file:?} is no file")),
            Some(_) | None => Ok(self),
        }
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
        assert_eq!((sale.benchmark, sale.seconds, sale.rate, sale.size), (Benchmark::FlashSale, 5, 20_000, 256));
        assert!(parse("--help").expect("the help").help);
    }

    #[test]
    fn keys_are_compared_with_an_earlier_build_if_one_is_named() {
        let keys = parse("keys --keys 7 --drain").expect("keys");
        assert_eq!((keys.benchmark, keys.keys, keys.drain, keys.backlog), (Benchmark::Keys, 7, true, 1_000_000));
        assert_eq!(keys.parts, [Part::Wait, Part::Rate]);
        assert_eq!(parse("keys --before /bin/sh").expect("all").parts, [Part::Wait, Part::Rate, Part::Plain]);
        assert_eq!(parse("keys --parts plain --before /bin/sh").expect("one").parts, [Part::Plain]);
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
            ("--keys 5", "--keys"),
            ("archive --keys 5", "--keys"),
            ("keys --kills 1", "--kills"),
            ("keys --backlog 0", "from 1"),
            ("keys --parts wait,all", "all"),
            ("keys --parts plain", "--before"),
            ("keys --parts wait --before /bin/sh", "plain"),
            ("keys --parts wait --drain", "--drain"),
            ("keys --before /no/such/rail", "no file"),
        ] {
            let problem = parse(line).expect_err(line);
            assert!(problem.starts_with("expected ") && problem.contains(part), "{problem}");
        }
    }
}
