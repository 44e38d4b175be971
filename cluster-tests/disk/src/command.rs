//! The commands for the disk, as lines of text.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use anyhow::{Context as _, bail, ensure};
use regex::Regex;

/// The operations of processes on a disk. Faults can be limited to one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// A read that the kernel's cache cannot answer.
    Read,
    /// A write.
    Write,
    /// An fsync or fdatasync of a file or a directory.
    Fsync,
    /// Opening an existing file.
    Open,
    /// Creating a file, directory or symbolic link.
    Create,
    /// Changing the size of a file, or allocating blocks for it.
    Resize,
    /// A rename.
    Rename,
    /// A hard link.
    Link,
    /// Removing a name.
    Unlink,
    /// Listing a directory.
    List,
}

const OPS: [(Op, &str); 10] = [
    (Op::Read, "read"),
    (Op::Write, "write"),
    (Op::Fsync, "fsync"),
    (Op::Open, "open"),
    (Op::Create, "create"),
    (Op::Resize, "resize"),
    (Op::Rename, "rename"),
    (Op::Link, "link"),
    (Op::Unlink, "unlink"),
    (Op::List, "list"),
];

/// A power loss. The kind decides which of the changes that were not fsynced are on the disk afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Crash {
    /// No bytes, but all names, like ext4 right after a commit of its journal. A new file exists, and is empty.
    Plain,
    /// No bytes and no names. A name is durable only if its directory was fsynced after it, in the strict reading of POSIX.
    NoDir,
    /// The first writes of each file. The last of them may be torn, at the end of a sector (512 B) or a page (4 KiB).
    /// Also the first changes of names, at least those before the last fsync of any file, as in ext4's journal.
    Torn {
        /// Decides how many writes and changes.
        seed: u64,
    },
    /// Some dirty pages (4 KiB) of each file, in any order, and the first changes in each directory.
    Reordered {
        /// Decides which pages and changes.
        seed: u64,
    },
    /// The new size of each file, but only some of its dirty sectors (512 B): the first ones, or any. The others have their
    /// old content, and zeros beyond the old size, as in space that ext4 has reserved. Names as with `Torn`.
    Sectors {
        /// Decides which sectors and changes.
        seed: u64,
    },
}

/// A command for the disk.
#[derive(Debug, Clone)]
pub enum Command {
    /// Cuts the power now. From then on nothing becomes durable, not even through an fsync in progress, and each call
    /// fails with EIO, until a `Crash` decides what is left. So processes that wait for the disk can be killed.
    Cut,
    /// The power was lost and is back. Handles from before fail with EIO.
    Crash(Crash),
    /// Whether fsync reports success and does nothing.
    Lie(bool),
    /// An operation on matching paths fails with EIO, with this probability.
    Eio {
        /// The operation.
        op: Op,
        /// The paths.
        paths: Regex,
        /// The probability, from 0 to 1.
        chance: f64,
    },
    /// The next fsync of a matching file fails with EIO, once. The kernel then treats its dirty pages as clean, and
    /// they never reach the disk. Not for directories.
    FsyncGate(Regex),
    /// The disk is full after this many more bytes.
    Enospc(u64),
    /// An operation is delayed.
    Delay {
        /// The operation.
        op: Op,
        /// The delay in milliseconds, chosen from this range each time.
        ms: RangeInclusive<u64>,
    },
    /// Flips one bit of each matching file, on the disk and for processes.
    BitFlip {
        /// The paths.
        paths: Regex,
        /// The position of the byte: from the start, or from the end if it is negative.
        offset: i64,
    },
    /// Returns the counters.
    Stats,
    /// Ends all faults: false successes, errors, delays and limits. Damage that was done, and the counters, stay.
    Clear,
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = OPS.iter().find(|(op, _)| op == self).map_or("?", |(_, name)| name);
        f.write_str(name)
    }
}

impl FromStr for Op {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let found = OPS.iter().find(|(_, name)| *name == text).map(|(op, _)| *op);
        let names = || OPS.map(|(_, name)| name).join(", ");
        found.with_context(|| format!("expected an operation ({}), but got {text:?}", names()))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Cut => write!(f, "cut"),
            Command::Crash(Crash::Plain) => write!(f, "crash"),
            Command::Crash(Crash::NoDir) => write!(f, "crash-nodir"),
            Command::Crash(Crash::Torn { seed }) => write!(f, "crash-torn {seed}"),
            Command::Crash(Crash::Reordered { seed }) => write!(f, "crash-reorder {seed}"),
            Command::Crash(Crash::Sectors { seed }) => write!(f, "crash-sectors {seed}"),
            Command::Lie(on) => write!(f, "lie {}", if *on { "on" } else { "off" }),
            Command::Eio { op, paths, chance } => write!(f, "eio {op} {paths} {chance}"),
            Command::FsyncGate(paths) => write!(f, "fsyncgate {paths}"),
            Command::Enospc(bytes) => write!(f, "enospc {bytes}"),
            Command::Delay { op, ms } => write!(f, "delay {op} {}..{}", ms.start(), ms.end()),
            Command::BitFlip { paths, offset } => write!(f, "bitflip {paths} {offset}"),
            Command::Stats => write!(f, "stats"),
            Command::Clear => write!(f, "clear"),
        }
    }
}

impl FromStr for Command {
    type Err = anyhow::Error;

    fn from_str(line: &str) -> anyhow::Result<Self> {
        let words: Vec<&str> = line.split_whitespace().collect();
        Ok(match words.as_slice() {
            ["cut"] => Command::Cut,
            ["crash"] => Command::Crash(Crash::Plain),
            ["crash-nodir"] => Command::Crash(Crash::NoDir),
            ["crash-torn", seed] => Command::Crash(Crash::Torn { seed: number(seed)? }),
            ["crash-reorder", seed] => Command::Crash(Crash::Reordered { seed: number(seed)? }),
            ["crash-sectors", seed] => Command::Crash(Crash::Sectors { seed: number(seed)? }),
            ["lie", "on"] => Command::Lie(true),
            ["lie", "off"] => Command::Lie(false),
            ["eio", op, paths, chance] => {
                let chance = number(chance)?;
                ensure!((0.0..=1.0).contains(&chance), "expected a probability from 0 to 1, but got {chance}");
                Command::Eio { op: op.parse()?, paths: regex(paths)?, chance }
            }
            ["fsyncgate", paths] => Command::FsyncGate(regex(paths)?),
            ["enospc", bytes] => Command::Enospc(number(bytes)?),
            ["delay", op, ms] => {
                let (least, most) = ms.split_once("..").unwrap_or((ms, ms));
                let ms = number(least)?..=number(most)?;
                ensure!(!ms.is_empty(), "expected a range of milliseconds, but {} is above {}", ms.start(), ms.end());
                Command::Delay { op: op.parse()?, ms }
            }
            ["bitflip", paths, offset] => Command::BitFlip { paths: regex(paths)?, offset: number(offset)? },
            ["stats"] => Command::Stats,
            ["clear"] => Command::Clear,
            _ => bail!("expected a command, but got {line:?}; the commands are:\n{COMMANDS}"),
        })
    }
}

/// The help text for the commands, one on each line.
pub const COMMANDS: &str = "\
  cut                     the power goes now: all fails with EIO and nothing becomes durable, until a crash
  crash                   the power goes: no byte that was not fsynced, but all names
  crash-nodir             the same, and no name whose directory was not fsynced after it
  crash-torn SEED         of each file the first writes, one of them torn at 512 B or 4 KiB
  crash-reorder SEED      of each file some of its dirty pages of 4 KiB
  crash-sectors SEED      of each file its new size, and some of its dirty sectors of 512 B
  lie on|off              fsync answers OK and does nothing
  eio OP REGEX P          OP on matching paths fails with EIO, with the probability P
  fsyncgate REGEX         one fsync fails, its dirty pages are taken for clean and are never written
  enospc BYTES            so many bytes more, and the disk is full
  delay OP MS[..MS]       OP takes so much longer
  bitflip REGEX OFFSET    flips one bit of a byte of each matching file; below 0: from its end
  stats                   what was done, what is not durable, and which faults took effect
  clear                   no faults any more
OP: read, write, fsync, open, create, resize, rename, link, unlink, list. REGEX is searched in paths below
the mount, which begin without a slash; it has no spaces.";

fn number<T: FromStr>(text: &str) -> anyhow::Result<T> {
    text.parse().ok().with_context(|| format!("expected a number, but got {text:?}"))
}

fn regex(text: &str) -> anyhow::Result<Regex> {
    Regex::new(text).with_context(|| format!("expected a regular expression, but got {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_they_are_written() {
        for line in [
            "cut",
            "crash",
            "crash-nodir",
            "crash-torn 7",
            "crash-reorder 8",
            "crash-sectors 9",
            "lie on",
            "lie off",
            "eio fsync ^raft/.*\\.log$ 0.5",
            "fsyncgate MANIFEST",
            "enospc 4096",
            "delay write 3..30",
            "bitflip sst$ -17",
            "stats",
            "clear",
        ] {
            assert_eq!(line.parse::<Command>().unwrap().to_string(), line);
        }
        assert_eq!("delay read 5".parse::<Command>().unwrap().to_string(), "delay read 5..5");
    }

    #[test]
    fn nonsense_is_refused_with_what_was_expected() {
        for (line, says) in [
            ("", "the commands are"),
            ("crash-torn x", "a number"),
            ("eio reads . 1", "expected an operation (read, "),
            ("eio read ( 1", "a regular expression"),
            ("eio read . 2", "from 0 to 1"),
            ("delay read 9..3", "is above"),
        ] {
            let error = line.parse::<Command>().unwrap_err().to_string();
            assert!(error.contains(says), "{line}: {error}");
        }
    }
}
