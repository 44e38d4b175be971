//! A place in the log.

use std::fmt;
use std::str::FromStr;

/// The place of a request in the log, written `[GROUP:]INDEX[+ORDINAL]`. An entry is a batch, so its index alone cannot tell a purge
/// from a send just before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The Raft group, from 1.
    pub group: u32,
    /// The index of the entry.
    pub index: u64,
    /// How many requests come before it in that entry.
    pub ordinal: u32,
}

impl Position {
    /// A position with these fields.
    pub fn new(group: u32, index: u64, ordinal: u32) -> Self {
        Self { group, index, ordinal }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.group > 1 {
            write!(f, "{}:", self.group)?;
        }
        write!(f, "{}", self.index)?;
        if self.ordinal > 0 {
            write!(f, "+{}", self.ordinal)?;
        }
        Ok(())
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (group, rest) = text.split_once(':').unwrap_or(("1", text));
        let (index, ordinal) = rest.split_once('+').unwrap_or((rest, "0"));
        match (group.parse(), index.parse(), ordinal.parse()) {
            (Ok(group @ 1..), Ok(index), Ok(ordinal)) => Ok(Self { group, index, ordinal }),
            (_, _, _) => Err(format!("expected a position such as 4711, 4711+3 or 2:4711, but got {text:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_as_it_is_written() {
        for (text, group, ordinal) in [("7", 1, 0), ("7+3", 1, 3), ("2:7", 2, 0), ("2:7+3", 2, 3)] {
            let position = Position::new(group, 7, ordinal);
            assert_eq!((text.parse(), position.to_string()), (Ok(position), text.to_owned()));
        }
        for text in ["", "0:7", "2:", "7+", "-7", "7.3", "2026-12-24T18:00:07Z"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
