//! Where a replay is to end, and why it has ended.

use serde::{Deserialize, Serialize};

use crate::{Error, Position};

/// Where a replay is to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Until {
    /// At the end of the archive.
    End,
    /// Before the entry that brings cluster time there, in milliseconds since the Unix epoch.
    Time(u64),
    /// Before this request.
    Position(Position),
}

impl Until {
    /// Its time, if it is one.
    pub fn time_ms(self) -> Option<u64> {
        if let Self::Time(ms) = self { Some(ms) } else { None }
    }
}

/// Why a state goes no further.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// The archive has no more.
    Archive,
    /// It has reached the time that was asked for.
    Time,
    /// It has reached the position that was asked for, or the purge at that time.
    Position,
    /// The cluster was sealed there, and has handed over.
    Seal,
    /// The next entries were never archived.
    Gap,
    /// The next object is damaged or missing.
    Damage,
    /// The next entry needs a newer version.
    TooNew,
    /// The store has failed, so the end of the archive is unknown.
    Store,
}

/// The end of a replay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct End {
    /// For programs.
    pub cause: Cause,
    /// For people: what follows "ends at".
    pub detail: String,
}

impl End {
    pub(crate) fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self { cause, detail: detail.into() }
    }

    /// The end at an obstacle, or without one at the end of the archive.
    pub(crate) fn at(obstacle: Option<&Error>) -> Self {
        match obstacle {
            None => Self::new(Cause::Archive, "the end of the archive"),
            Some(Error::Gap(text)) => Self::new(Cause::Gap, format!("a gap: {text}")),
            Some(Error::TooNew(text)) => Self::new(Cause::TooNew, format!("a newer format: {text}")),
            Some(error) => Self::new(Cause::Damage, format!("damage: {error}")),
        }
    }
}
