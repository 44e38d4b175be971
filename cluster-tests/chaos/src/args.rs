//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use crate::drills::{self, Drill};

/// The text of `--help`.
pub const USAGE: &str = include_str!("usage.txt");

/// How long the faults last by default.
const LENGTH: Duration = Duration::from_secs(60);

/// The options of the command line.
#[derive(Debug, Clone)]
pub struct Args {
    /// The drills to run, in the order of the list; never empty.
    pub drills: Vec<&'static Drill>,
    /// How long the faults last.
    pub length: Duration,
    /// Whether the drills run in their short form, for CI.
    pub short: bool,
    /// The seed for random choices. `None`: a new one.
    pub seed: Option<u64>,
    /// Whether latencies must meet the goals for a dedicated machine.
    pub strict: bool,
    /// Whether the herds have the full size from the design.
    pub large: bool,
    /// Whether the files of successful drills are kept too.
    pub keep: bool,
    /// The program `rail`. `None`: the one that the tests use.
    pub rail: Option<PathBuf>,
    /// The folder with the programs of the release that an upgrade begins with.
    pub from: Option<PathBuf>,
    /// The parent directory for the files of runs.
    pub dir: PathBuf,
    /// The directory of this run. Only set in the process that runs one drill.
    pub inside: Option<PathBuf>,
    /// Whether to print only the list of drills.
    pub list: bool,
    /// Whether to print only the help.
    pub help: bool,
}

impl Args {
    /// Parses the command line, without the program's name.
    ///
    /// # Errors
    /// If an argument is not valid: what was expected, and what came.
    pub fn parse(words: impl Iterator<Item = String>) -> Result<Args, String> {
        let mut args = Args {
            drills: Vec::new(),
            length: LENGTH,
            short: false,
            seed: None,
            strict: false,
            large: false,
            keep: false,
            rail: None,
            from: None,
            dir: std::env::temp_dir(),
            inside: None,
            list: false,
            help: false,
        };
        let mut words = words;
        while let Some(word) = words.next() {
            match word.as_str() {
                "--help" | "-h" => args.help = true,
                "--list" => args.list = true,
                "--short" => args.short = true,
                "--strict" => args.strict = true,
                "--large" => args.large = true,
                "--keep" => args.keep = true,
                _ => {
                    let value =
                        words.next().ok_or_else(|| format!("expected a value after {word}, but there is none"))?;
                    args.set(&word, value)?;
                }
            }
        }
        if args.drills.is_empty() {
            args.drills = drills::ALL.iter().collect();
        }
        Ok(args)
    }

    fn set(&mut self, option: &str, value: String) -> Result<(), String> {
        match option {
            "--drill" => {
                let drill = drills::named(&value)
                    .ok_or_else(|| format!("expected a drill after --drill, but got {value:?}; see --list"))?;
                self.drills.push(drill);
            }
            "--seconds" => self.length = Duration::from_secs(number(option, &value, 86_400)?),
            "--minutes" => self.length = Duration::from_secs(60 * number(option, &value, 1_440)?),
            "--seed" => {
                let seed = value.parse();
                self.seed = Some(seed.map_err(|_| format!("expected a number after --seed, but got {value:?}"))?);
            }
            "--rail" => self.rail = Some(value.into()),
            "--from" => self.from = Some(value.into()),
            "--dir" => self.dir = value.into(),
            "--inside" => self.inside = Some(value.into()),
            _ => return Err(format!("expected one of the options below, but got {option}")),
        }
        Ok(())
    }
}

/// Parses a number from 1 to `most`.
fn number(option: &str, text: &str, most: u64) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (1..=most).contains(number));
    number.ok_or_else(|| format!("expected a number from 1 to {most} after {option}, but got {text:?}"))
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
        assert_eq!((args.drills.len(), args.length, args.seed), (drills::ALL.len(), LENGTH, None));
        let args = parse("--drill kill-leader --drill kill-all --minutes 2 --seed 7 --short --strict --large")
            .expect("options");
        assert_eq!(args.drills.iter().map(|drill| drill.name).collect::<Vec<_>>(), ["kill-leader", "kill-all"]);
        assert_eq!((args.length, args.seed), (Duration::from_secs(120), Some(7)));
        assert!(args.short && args.strict && args.large && !args.keep);
        assert!(parse("--list").expect("a list").list && parse("-h").expect("the help").help);
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        for (line, part) in [
            ("--drill", "--drill"),
            ("--drill flood", "flood"),
            ("--seconds 0", "\"0\""),
            ("--minutes x", "\"x\""),
            ("--seed x", "\"x\""),
            ("--jump 1", "--jump"),
        ] {
            let problem = parse(line).expect_err(line);
            assert!(problem.starts_with("expected ") && problem.contains(part), "{problem}");
        }
    }
}
