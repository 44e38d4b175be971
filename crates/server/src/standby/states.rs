//! The states of all Raft groups that come from one base.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ticketrail_archive::replay::Until;
use ticketrail_archive::{Entry, EntryId, Error, Position};
use ticketrail_core::{GroupId, Timestamp};
use ticketrail_node::{NotApplied, apply_archived, apply_archived_before, find_purge, recovery};
use ticketrail_proto::v1::LogEntryKind;
use ticketrail_storage::OpenError;
use ticketrail_storage::log::{LeaderId, LogId, LogRecord, Payload};
use ticketrail_storage::rocks::{RocksState, StateOptions};
use ticketrail_storage::state::StateStore as _;

use super::disk;
use crate::backup::name_in;

pub(super) struct States {
    /// Its directory has one directory for each group.
    options: StateOptions,
    open: BTreeMap<u32, Arc<RocksState>>,
}

pub(super) fn failed(error: impl std::fmt::Display) -> Error {
    Error::Disk(error.to_string())
}

fn record(entry: &Entry) -> Result<(LogRecord, Option<u64>), Error> {
    let EntryId { term, leader_id, index, .. } = entry.id;
    let payload = match LogEntryKind::try_from(entry.kind) {
        Ok(LogEntryKind::Blank) => Payload::Blank,
        Ok(LogEntryKind::Commands) => Payload::Normal(entry.data.clone()),
        Ok(LogEntryKind::Membership) => Payload::Membership(entry.data.clone()),
        Ok(LogEntryKind::Unspecified) | Err(_) => {
            return Err(Error::TooNew(format!("entry {index} is of the unknown kind {}", entry.kind)));
        }
    };
    Ok((LogRecord { id: LogId { leader: LeaderId { term, node: leader_id }, index }, payload }, entry.state_checksum))
}

fn not_applied(error: NotApplied) -> Error {
    match error {
        NotApplied::Differs(text) => Error::Damaged(text),
        NotApplied::TooNew(text) => Error::TooNew(text),
        NotApplied::State(text) => Error::Disk(text),
        NotApplied::NoRequest(text) => Error::NotFound(text),
        other => failed(other),
    }
}

impl States {
    /// The states in `dir`, which must exist.
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { options: StateOptions::new(dir, GroupId::FIRST), open: BTreeMap::new() }
    }

    /// Opens a group's state, or creates an empty one.
    pub(super) fn get(&mut self, group: u32) -> Result<Arc<RocksState>, Error> {
        if let Some(state) = self.open.get(&group) {
            return Ok(state.clone());
        }
        let state = RocksState::open(self.options.sibling(self.options.dir.join(group.to_string()), GroupId(group)));
        let state = state.map_err(|error| {
            if matches!(error, OpenError::Newer { .. }) { Error::TooNew(error.to_string()) } else { failed(error) }
        })?;
        Ok(self.open.entry(group).or_insert(Arc::new(state)).clone())
    }

    /// Moves a group's files from the base in `files` into its state.
    pub(super) fn install(&mut self, group: u32, files: &Path, last: EntryId) -> Result<(), Error> {
        let state = self.get(group)?;
        let incoming = state.incoming().map_err(failed)?;
        let take = || {
            for file in std::fs::read_dir(files)?.collect::<Result<Vec<_>, _>>()? {
                if let Some(name) = name_in(GroupId(group), &file.file_name().to_string_lossy()) {
                    std::fs::rename(file.path(), incoming.join(name))?;
                }
            }
            Ok(())
        };
        take().map_err(disk("move the files in", files))?;
        let checkpoint = state.stage(incoming).map_err(|error| Error::Damaged(error.to_string()))?;
        state.install(&checkpoint).map_err(failed)?;
        match self.applied(group)? {
            Some(found) if found == last => Ok(()),
            _ => Err(Error::Damaged(format!("Raft group {group} does not end at {last}"))),
        }
    }

    pub(super) fn groups(&mut self) -> Result<Vec<u32>, Error> {
        let added = recovery::added_groups(&self.get(GroupId::FIRST.0)?).map_err(failed)?;
        Ok(std::iter::once(GroupId::FIRST).chain(added).map(|group| group.0).collect())
    }

    pub(super) fn applied(&mut self, group: u32) -> Result<Option<EntryId>, Error> {
        Ok(self.get(group)?.applied().last.map(|id| EntryId::new(id.leader.term, id.leader.node, id.index)))
    }

    pub(super) fn apply(&mut self, group: u32, entries: &[Entry], until: Until) -> Result<Option<u64>, Error> {
        let (state, records) = (self.get(group)?, entries.iter().map(record).collect::<Result<Vec<_>, _>>()?);
        if let Until::Position(Position { index, ordinal, .. }) = until {
            return Ok(apply_archived_before(&state, &records, (index, ordinal)).map_err(not_applied)?.map(|at| at.0));
        }
        let has_stopped = apply_archived(&state, &records, until.time_ms().map(Timestamp)).map_err(not_applied)?;
        Ok(until.time_ms().filter(|_| has_stopped))
    }

    pub(super) fn find_purge(
        &mut self,
        group: u32,
        entries: &[Entry],
        at_ms: u64,
    ) -> Result<ControlFlow<Option<Position>>, Error> {
        let records: Vec<_> = entries.iter().map_while(|entry| record(entry).ok()).collect();
        let found = self.get(group)?.read(|view| find_purge(view, &records, Timestamp(at_ms)));
        let position = |(index, ordinal)| Position::new(group, index, ordinal);
        Ok(found.map_err(not_applied)?.map_break(|found| found.map(position)))
    }

    pub(super) fn flush(&self) -> Result<(), Error> {
        self.open.values().try_for_each(|state| state.flush().map(drop).map_err(failed))
    }
}
