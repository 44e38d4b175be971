//! Applies entries from an archive to a state that no node uses.
//!
//! As in `replay`, the entries up to a checksum are evaluated in memory, and committed only if it is met.

use std::sync::Arc;

use ticketrail_core::{Answer, Query, Timestamp, View, WriteSet, answer, state_checksum};
use ticketrail_storage::log::LogRecord;
use ticketrail_storage::state::{AnyState, Applied, StateStore};

use super::codec;
use super::overlay::Overlay;
use super::state_machine::{Evaluated, Unreadable};

/// Why entries were not applied. The state is at the checksum before them.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotApplied {
    /// They give another state than in the cluster, or cannot be verified.
    #[error("{0}")]
    Differs(String),
    /// One of them has a format that this version does not know.
    #[error("{0}")]
    TooNew(String),
    /// The state cannot be read or written.
    #[error("{0}")]
    State(String),
}

/// Applies `entries`, which follow the last one of `state` and end at a checksum. With `until`, stops before the entry that brings
/// cluster time there, and returns whether it has met that entry. Blocks.
pub fn apply_archived(
    state: &Arc<impl StateStore>,
    entries: &[(LogRecord, Option<u64>)],
    until: Option<Timestamp>,
) -> Result<bool, NotApplied> {
    apply(&AnyState::new(state.clone()), entries, until)
}

fn apply(state: &AnyState, entries: &[(LogRecord, Option<u64>)], until: Option<Timestamp>) -> Result<bool, NotApplied> {
    for stretch in entries.split_inclusive(|(_, checksum)| checksum.is_some()) {
        let applied = state.applied();
        let commits = state.read(|view| Ok(evaluate(view, applied, stretch, until))).map_err(failed)??;
        for (writes, applied) in &commits {
            state.commit(writes, applied).map_err(failed)?;
        }
        if commits.len() < stretch.len() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Evaluates all entries of a stretch, and returns what those before `until` write.
fn evaluate(
    view: &dyn View,
    Applied { last, mut membership }: Applied,
    stretch: &[(LogRecord, Option<u64>)],
    until: Option<Timestamp>,
) -> Result<Vec<(WriteSet, Applied)>, NotApplied> {
    let first = last.map_or(0, |last| last.index + 1);
    let (mut overlay, mut commits, mut is_reached) = (Overlay::new(view), Vec::new(), false);
    for (index, (record, _)) in (first..).zip(stretch) {
        if record.id.index != index {
            return Err(NotApplied::Differs(format!("entry {} stands where entry {index} is next", record.id.index)));
        }
        let entry = codec::entry_from_store(record.clone());
        let entry = entry.map_err(|error| NotApplied::Differs(format!("entry {index} is unreadable: {error}")))?;
        let entry = Evaluated::of(entry, &overlay, &mut membership).map_err(|error| match error.downcast_ref() {
            Some(Unreadable(error)) => NotApplied::TooNew(format!("entry {index} is unreadable: {error}")),
            None => NotApplied::State(format!("expected to apply entry {index}, but {error}")),
        })?;
        overlay.add(&entry.writes);
        if let Some(until) = until
            && let Answer::Clock(clock) = answer(&overlay, &Query::Clock).map_err(failed)?
        {
            is_reached |= clock.cluster >= until;
        }
        if !is_reached {
            commits.push((entry.writes, entry.applied));
        }
    }
    let last = first + stretch.len() as u64 - 1;
    match stretch.last().and_then(|(_, checksum)| *checksum) {
        Some(expected) if expected == state_checksum(&overlay).map_err(failed)? => Ok(commits),
        Some(_) => {
            Err(NotApplied::Differs(format!("entries {first} to {last} give another state than in the cluster")))
        }
        None => Err(NotApplied::Differs(format!("entries {first} to {last} do not end at a checksum of the state"))),
    }
}

fn failed(error: impl std::fmt::Display) -> NotApplied {
    NotApplied::State(error.to_string())
}
