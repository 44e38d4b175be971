//! Applies the log again at a start, and refuses a result that differs from the state that the node had.
//!
//! The state has no write-ahead log, so after a crash the Raft log alone has its newest entries. A version whose `apply` has
//! other rules makes another state of them. A running node therefore saves checksums of its state in the log.
//!
//! The store may write to its disk at any commit. So the entries up to a checksum are applied in memory, and committed only
//! if it is met. A refusal leaves nothing wrong behind, and comes again at each start. openraft applies what follows the last
//! checksum.

use std::sync::Arc;

use ticketrail_core::{GroupId, View, state_checksum};
use ticketrail_storage::log::{LogError, LogId, RaftLog, StateChecksum};
use ticketrail_storage::state::{AnyState, Applied};

use super::apply_hints::ApplyHints;
use super::codec;
use super::log::LogStorage;
use super::overlay::Overlay;
use super::state_machine::{Applier, Evaluated};

/// Payload bytes read at once.
const READ_BYTES: usize = 2 << 20;

/// Why a log was not replayed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error(
        "expected the replay of entries {first} to {last} of Raft group {group} to give the state that this node had before it \
         stopped, but it gives another one: this version applies them differently than the one that ran here, or the machine \
         is faulty. Nothing is lost. Keep the data directory: start the version that ran here before, stop it gracefully \
         (SIGTERM), and then upgrade. If that was this version, see \
         https://github.com/ticketrail/ticketrail/blob/main/docs/runbooks/upgrade-failed.md"
    )]
    Differs { group: GroupId, first: u64, last: u64 },
    #[error("expected to apply entry {index}, but {reason}")]
    Entry { index: u64, reason: String },
    #[error("{0}")]
    Stores(String),
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Brings `state` up to the last checksum in the log of `group`. Blocks.
pub(crate) fn checked(
    group: GroupId,
    log: Arc<dyn RaftLog>,
    state: &AnyState,
    hints: &Arc<ApplyHints>,
) -> Result<(), ReplayError> {
    // A log and a state of different histories must not be blamed on the version.
    LogStorage::new(log.clone(), group).cut_replaced(state.applied().last).map_err(ReplayError::Stores)?;
    up_to_each(&log.checksums(group), group, &*log, &Applier { store: state.clone(), hints: hints.clone() })
}

/// Brings the state of `applier` up to each of `checksums` that is ahead of it.
pub(super) fn up_to_each(
    checksums: &[StateChecksum],
    group: GroupId,
    log: &dyn RaftLog,
    applier: &Applier,
) -> Result<(), ReplayError> {
    for checksum in checksums {
        let applied = applier.store.applied();
        if applied.last.is_some_and(|last| last.index >= checksum.at.index) || !holds(log, group, checksum.at)? {
            continue;
        }
        let failed = |reason: String| ReplayError::Entry { index: checksum.at.index, reason };
        let entries = applier.store.read(|view| Ok(evaluate(group, log, (view, applied), checksum)));
        for entry in entries.map_err(|fault| failed(fault.to_string()))?? {
            applier.commit(entry).map_err(|error| failed(error.to_string()))?;
        }
    }
    Ok(())
}

/// Whether the log has this very entry. Then it also has the same entries before it as when that one was applied.
fn holds(log: &dyn RaftLog, group: GroupId, id: LogId) -> Result<bool, LogError> {
    Ok(log.read(group, id.index..id.index.saturating_add(1), 0)?.first().is_some_and(|record| record.id == id))
}

/// Evaluates the entries from a state up to `checksum`, and returns them if they meet it.
fn evaluate(
    group: GroupId,
    log: &dyn RaftLog,
    (view, Applied { last, mut membership }): (&dyn View, Applied),
    checksum: &StateChecksum,
) -> Result<Vec<Evaluated>, ReplayError> {
    let (first, last) = (last.map_or(0, |last| last.index + 1), checksum.at.index);
    let (mut overlay, mut entries) = (Overlay::new(view), Vec::new());
    let mut records = Vec::new().into_iter();
    for index in first..=last {
        let failed = |reason: String| ReplayError::Entry { index, reason };
        if records.as_slice().is_empty() {
            records = log.read(group, index..last.saturating_add(1), READ_BYTES)?.into_iter();
        }
        let record = records.next().filter(|record| record.id.index == index);
        let record = record.ok_or_else(|| failed("the log does not hold it".to_owned()))?;
        let entry = codec::entry_from_store(record).map_err(|error| failed(error.to_string()))?;
        let entry = Evaluated::of(entry, &overlay, &mut membership).map_err(|error| failed(error.to_string()))?;
        overlay.add(&entry.writes);
        entries.push(entry);
    }
    let found = state_checksum(&overlay).map_err(|error| ReplayError::Stores(error.to_string()))?;
    if found == checksum.value { Ok(entries) } else { Err(ReplayError::Differs { group, first, last }) }
}
