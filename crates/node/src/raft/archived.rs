//! Applies entries from an archive to a state that no node uses.
//!
//! As in `replay`, the entries up to a checksum are evaluated in memory, and committed only if it is met.

use std::ops::ControlFlow;
use std::sync::Arc;

use ticketrail_core::{
    Answer, Answered, Entry, LogPosition, Outcome, Query, Timestamp, View, WriteSet, answer, state_checksum,
};
use ticketrail_storage::log::{LogRecord, Payload};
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
    /// The entry has no request with that number.
    #[error("{0}")]
    NoRequest(String),
}

/// Where to stop.
#[derive(Clone, Copy)]
enum Stop {
    Time(Timestamp),
    Request { index: u64, ordinal: u32 },
}

/// What to commit of a stretch, and the cluster time of the entry at which it stops.
type Commits = (Vec<(WriteSet, Applied)>, Option<Timestamp>);

/// Applies `entries`, which follow the last one of `state` and end at a checksum. With `until`, stops before the entry that brings
/// cluster time there, and returns whether it has met that entry. Blocks.
pub fn apply_archived(
    state: &Arc<impl StateStore>,
    entries: &[(LogRecord, Option<u64>)],
    until: Option<Timestamp>,
) -> Result<bool, NotApplied> {
    Ok(apply(&AnyState::new(state.clone()), entries, until.map(Stop::Time))?.is_some())
}

/// As [`apply_archived`], but stops before the request `ordinal` of the entry `index`, and returns that entry's cluster time if it has
/// met it. The state may then hold a part of an entry, so no other can follow.
pub fn apply_archived_before(
    state: &Arc<impl StateStore>,
    entries: &[(LogRecord, Option<u64>)],
    (index, ordinal): (u64, u32),
) -> Result<Option<Timestamp>, NotApplied> {
    apply(&AnyState::new(state.clone()), entries, Some(Stop::Request { index, ordinal }))
}

/// The index and the ordinal of the first purge or deletion of a queue that removes messages, in the `entries` that follow `view`, up to
/// the cluster time `at`. `Continue`: none of them is later than that.
pub fn find_purge(
    view: &dyn View,
    entries: &[(LogRecord, Option<u64>)],
    at: Timestamp,
) -> Result<ControlFlow<Option<(u64, u32)>>, NotApplied> {
    let mut overlay = Overlay::new(view);
    for (record, _) in entries {
        let Some(entry) = commands(record) else { continue };
        let Outcome { writes, replies, .. } = run(&overlay, record, &entry)?;
        overlay.add(&writes);
        if cluster_time(&overlay)? > at {
            return Ok(ControlFlow::Break(None));
        }
        for reply in replies.iter().flatten().filter(|reply| !reply.replayed) {
            if let Some(Answered::QueuePurged(removed) | Answered::QueueDeleted(removed)) = &reply.answered
                && removed.count > 0
            {
                return Ok(ControlFlow::Break(Some((reply.index, reply.ordinal))));
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// `None`: it is one of Raft's own entries, or unreadable, which `evaluate` reports.
fn commands(record: &LogRecord) -> Option<Entry> {
    let Payload::Normal(bytes) = &record.payload else { return None };
    Entry::from_bytes(bytes.clone()).ok()
}

fn run(view: &dyn View, record: &LogRecord, entry: &Entry) -> Result<Outcome, NotApplied> {
    ticketrail_core::apply(view, LogPosition { term: record.id.leader.term, index: record.id.index }, entry)
        .map_err(failed)
}

/// What the requests before `ordinal` write.
fn writes_before(view: &dyn View, record: &LogRecord, ordinal: u32) -> Result<WriteSet, NotApplied> {
    let mut entry = commands(record).unwrap_or_default();
    let (index, count) = (record.id.index, entry.requests.len());
    if ordinal as usize >= count {
        return Err(NotApplied::NoRequest(format!(
            "expected more than {ordinal} requests in entry {index}, but it has {count}"
        )));
    }
    entry.requests.truncate(ordinal as usize);
    Ok(run(view, record, &entry)?.writes)
}

fn cluster_time(view: &dyn View) -> Result<Timestamp, NotApplied> {
    let Answer::Clock(clock) = answer(view, &Query::Clock).map_err(failed)? else {
        return Err(failed("expected the clocks of the state, but it has none"));
    };
    Ok(clock.cluster)
}

fn apply(
    state: &AnyState,
    entries: &[(LogRecord, Option<u64>)],
    until: Option<Stop>,
) -> Result<Option<Timestamp>, NotApplied> {
    for stretch in entries.split_inclusive(|(_, checksum)| checksum.is_some()) {
        let applied = state.applied();
        let (commits, stopped) = state.read(|view| Ok(evaluate(view, applied, stretch, until))).map_err(failed)??;
        for (writes, applied) in &commits {
            state.commit(writes, applied).map_err(failed)?;
        }
        if stopped.is_some() {
            return Ok(stopped);
        }
    }
    Ok(None)
}

/// Evaluates all entries of a stretch, and returns what those before `until` write.
fn evaluate(
    view: &dyn View,
    Applied { last, mut membership }: Applied,
    stretch: &[(LogRecord, Option<u64>)],
    until: Option<Stop>,
) -> Result<Commits, NotApplied> {
    let first = last.map_or(0, |last| last.index + 1);
    let (mut overlay, mut commits, mut stopped) = (Overlay::new(view), Vec::new(), None);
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
        if let Some(Stop::Request { index: at, ordinal: ordinal @ 1.. }) = until
            && at == index
        {
            commits.push((writes_before(&overlay, record, ordinal)?, entry.applied.clone()));
        }
        overlay.add(&entry.writes);
        stopped = match until.filter(|_| stopped.is_none()) {
            Some(Stop::Time(until)) => Some(cluster_time(&overlay)?).filter(|now| *now >= until),
            Some(Stop::Request { index: at, .. }) if at == index => Some(cluster_time(&overlay)?),
            Some(Stop::Request { .. }) | None => stopped,
        };
        if stopped.is_none() {
            commits.push((entry.writes, entry.applied));
        }
    }
    let last = first + stretch.len() as u64 - 1;
    match stretch.last().and_then(|(_, checksum)| *checksum) {
        Some(expected) if expected == state_checksum(&overlay).map_err(failed)? => Ok((commits, stopped)),
        Some(_) => {
            Err(NotApplied::Differs(format!("entries {first} to {last} give another state than in the cluster")))
        }
        None => Err(NotApplied::Differs(format!("entries {first} to {last} do not end at a checksum of the state"))),
    }
}

fn failed(error: impl std::fmt::Display) -> NotApplied {
    NotApplied::State(error.to_string())
}
