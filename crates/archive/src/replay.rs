//! Applies an archive to a replica: a base, and then the chunks after it. Nothing is ever skipped.

mod bases;
mod end;
mod targets;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use futures::StreamExt as _;
use serde::{Deserialize, Serialize};

pub use self::end::{Cause, End, Until};
use crate::chunk::{Chunk, Entry, EntryId, index_after};
use crate::{Archive, Base, Error, Monitor, Patience, Position, base, text};

/// The most chunks of one chain in a pass. Then the other chains have their turn.
const PASS: u64 = 256;

/// The states that an archive is replayed to. All calls block.
pub trait Replica {
    /// How far it was when it was last installed or saved. Its states may be further.
    fn progress(&self) -> Option<&Progress>;

    /// Begins to receive a base, beside the present states.
    fn begin_base(&mut self) -> Result<(), Error>;

    /// Appends to a file of that base.
    fn write(&mut self, file: &str, bytes: &[u8]) -> Result<(), Error>;

    /// Replaces all states by that base, and saves `progress`, in one step. Fails unless each Raft group in `last` has that last entry.
    fn install(&mut self, last: &[(u32, EntryId)], progress: &Progress) -> Result<(), Error>;

    /// The Raft groups that the first one's state knows, beginning with itself.
    fn groups(&mut self) -> Result<Vec<u32>, Error>;

    /// The last entry of a Raft group's state. A group that the base lacks is empty.
    fn applied(&mut self, group: u32) -> Result<Option<EntryId>, Error>;

    /// The checksum of a Raft group's state, as an [`Entry`] has it.
    fn state_checksum(&mut self, group: u32) -> Result<u64, Error>;

    /// Applies the entries that follow it, and verifies their checksums first. If it stops among them, returns the time of `until`.
    fn apply(&mut self, group: u32, entries: &[Entry], until: Until) -> Result<Option<u64>, Error>;

    /// Looks through the entries that follow it for the first purge or deletion of a queue that removes messages at the cluster time
    /// `at_ms`. Changes nothing. `Continue`: the entries end before that millisecond does.
    fn find_purge(
        &mut self,
        _group: u32,
        _entries: &[Entry],
        _at_ms: u64,
    ) -> Result<ControlFlow<Option<Position>>, Error> {
        Ok(ControlFlow::Break(None))
    }

    /// The index of the entry that has sealed a Raft group, if it is sealed.
    fn sealed_at(&mut self, _group: u32) -> Result<Option<u64>, Error> {
        Ok(None)
    }

    /// Syncs the states, and then `progress`.
    fn save(&mut self, progress: &Progress) -> Result<(), Error>;
}

/// How far a replay is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Progress {
    /// The id of the archived cluster.
    pub cluster_id: String,
    /// The name of the base that it began with.
    pub base: String,
    /// The replica has all that was acknowledged before this cluster time, in milliseconds since the Unix epoch.
    pub until_ms: u64,
    /// The same without the cursors, which may lie before the state.
    base_until_ms: u64,
    cursors: BTreeMap<u32, Cursor>,
    /// For each Raft group, the highest number that a listing has shown.
    #[serde(default)]
    listed: BTreeMap<u32, u64>,
    /// The URL of the archive that it has last read from. Version 0.3.0 did not keep it.
    pub(crate) url: Option<String>,
    /// Why it has ended. `None`: it goes on, or version 0.3.0 has ended it.
    pub end: Option<End>,
    /// Whether the archive is known to hold a record of a promotion.
    #[serde(default)]
    pub is_recorded: bool,
}

impl Progress {
    /// How many chunks are known to exist, and are not replayed.
    pub fn unread(&self) -> u64 {
        self.listed.iter().map(|(group, last)| last.saturating_add(1).saturating_sub(self.next(*group))).sum()
    }

    /// The number of the next chunk of a chain.
    fn next(&self, group: u32) -> u64 {
        self.cursors.get(&group).map_or(0, |cursor| cursor.next)
    }

    pub(crate) fn ended(&self, end: End) -> Self {
        Self { end: Some(end), is_recorded: false, ..self.clone() }
    }
}

/// How far a replay is in one chain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    /// The number of the next chunk.
    next: u64,
    /// The hash of the chunk before it.
    previous: String,
    until_ms: u64,
    /// The replica's entries before this index are known to be those of the chain. `None`: the next chunk will tell, since the group
    /// is new or version 0.3.0 has saved the cursor.
    verified_before: Option<u64>,
}

/// What a pass over all chains has found.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(crate) has_more: bool,
    /// The gap or the damage at which a chain has stopped. Damage comes first.
    pub(crate) obstacle: Option<Error>,
}

/// A replay of one archive.
pub struct Replay<'a, R> {
    archive: Archive,
    replica: &'a mut R,
    progress: Progress,
    pub(crate) patience: Patience,
    /// The Raft groups that have met the entry at which they are to stop.
    stopped: BTreeSet<u32>,
    /// The purge at which one of them has stopped, in place of its time.
    purge: Option<Position>,
    /// What is wrong with each base that could not be installed, by its name.
    damaged_bases: BTreeMap<String, Error>,
}

impl<'a, R: Replica> Replay<'a, R> {
    /// Installs `base` in place of whatever the replica has. This replay waits out no errors.
    pub async fn from_base(archive: &Archive, replica: &'a mut R, base: &Base) -> Result<Self, Error> {
        let patience = Patience::new(Duration::ZERO, &Monitor::new(|_| {}));
        let progress = bases::install(archive, replica, base, BTreeMap::new(), &patience).await?;
        Ok(Self::at(archive, replica, progress, &patience))
    }

    /// Goes on where the replica is. If it has nothing yet, installs the whole base that leads furthest.
    pub(crate) async fn resume(archive: &Archive, replica: &'a mut R, patience: &Patience) -> Result<Self, Error> {
        if let Some(progress) = replica.progress().cloned() {
            return Ok(Self::at(archive, replica, progress, patience));
        }
        let catalog = patience.retry(async || archive.catalog().await).await?;
        Self::begin(archive, replica, catalog, Until::End, None, patience).await
    }

    fn at(archive: &Archive, replica: &'a mut R, progress: Progress, patience: &Patience) -> Self {
        let (archive, patience) = (archive.clone(), patience.clone());
        Self {
            archive,
            replica,
            progress,
            patience,
            stopped: BTreeSet::new(),
            purge: None,
            damaged_bases: BTreeMap::new(),
        }
    }

    /// How far it is.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    pub(crate) fn save(&mut self) -> Result<(), Error> {
        self.replica.save(&self.progress)
    }

    /// Each Raft group with the index of its seal, if all are sealed.
    pub(crate) fn seals(&mut self) -> Result<Option<Vec<(u32, u64)>>, Error> {
        let groups = self.replica.groups()?.into_iter();
        groups.map(|group| Ok(self.replica.sealed_at(group)?.map(|index| (group, index)))).collect()
    }

    /// Replays some chunks of each chain. With `list`, lists the chain to find out whether an absent chunk is a gap or the end.
    pub(crate) async fn pass(&mut self, until_ms: Option<u64>, list: bool) -> Result<Pass, Error> {
        let (mut pass, mut failure) = (Pass::default(), None);
        let mut next = Some(1);
        while let Some(group) = next {
            let result = self.advance(group, until_ms.map_or(Until::End, Until::Time), list).await;
            // The first group may have added one just now.
            let groups = self.replica.groups()?;
            let reached = groups.iter().map(|group| self.reached(*group)).min().unwrap_or(0);
            if reached > self.progress.until_ms {
                self.progress.url = Some(self.archive.store.full_url());
            }
            self.progress.until_ms = until_ms.map_or(reached, |until_ms| until_ms.min(reached));
            // A chain that was begun anew after a loss has a time, but lacks the entries before it.
            let has_entries = result.is_ok() || self.replica.applied(group)?.is_some();
            match result {
                Ok(has_more) => pass.has_more |= has_more,
                // The other chains may be readable.
                Err(error) if error.is_of_store() => failure = Some(error),
                Err(error) if !error.is_obstacle() => return Err(error),
                // It lies beyond the target.
                Err(_) if has_entries && until_ms.is_some_and(|until_ms| until_ms <= self.reached(group)) => {}
                Err(error) if matches!(pass.obstacle, None | Some(Error::Gap(_))) => {
                    pass.obstacle = Some(self.with_last_time(group, error));
                }
                Err(_) => {}
            }
            next = groups.into_iter().find(|other| *other > group);
        }
        failure.map_or(Ok(pass), Err)
    }

    fn with_last_time(&self, group: u32, obstacle: Error) -> Error {
        obstacle.reword(|cause| format!("{cause}; the last time before it is {}", text::time(self.reached(group))))
    }

    fn reached(&self, group: u32) -> u64 {
        self.progress.cursors.get(&group).map_or(0, |cursor| cursor.until_ms).max(self.progress.base_until_ms)
    }

    /// Replays some chunks of one chain, and returns whether more may follow.
    async fn advance(&mut self, group: u32, until: Until, list: bool) -> Result<bool, Error> {
        if self.stopped.contains(&group) {
            return Ok(false);
        }
        let chain = self.archive.chain(group);
        let first = self.progress.cursors.entry(group).or_default().next;
        let lists_now = list && self.progress.listed.get(&group).is_none_or(|listed| *listed < first);
        if lists_now && let Some(last) = chain.last_number(first.checked_sub(1)).await? {
            self.progress.listed.insert(group, last);
        }
        let listed = self.progress.listed.get(&group).map_or(0, |last| last.saturating_add(1));
        let mut ahead = chain.fetch_ahead(first..listed.min(first + PASS));
        for number in first..first + PASS {
            let found = match ahead.next().await.flatten() {
                Some(bytes) => Some(chain.unseal(number, bytes)?),
                None => chain.read(number).await?,
            };
            let Some((chunk, hash)) = found else {
                let is_end = lists_now && listed <= number;
                if is_end && number == first && self.has_lost_its_place(group).await? {
                    let reason = "it is missing or replaced, so the archive has lost its newest chunks";
                    return Err(Error::damaged(&chain.url(number - 1), reason));
                }
                if is_end && !self.is_verified(group)? && !self.verify_by_own_base(group).await? {
                    let reason = "it is missing, and the state has entries that no chunk confirms";
                    return Err(Error::damaged(&chain.url(number), reason));
                }
                // A chain is begun before the first group's chain shows its group.
                if number == 0 && self.replica.applied(group)?.is_none() {
                    return Err(chain.missing(number));
                }
                // An earlier listing does not show what lies behind a newer hole.
                return if number < listed { Err(chain.missing(number)) } else { Ok(list && !lists_now) };
            };
            let first_index = chunk.entries.first().map_or(index_after(chunk.header.last), |first| first.id.index);
            self.progress.cursors.entry(group).or_default().verified_before.get_or_insert(first_index);
            let is_verified = self.is_verified_after(&chain.url(number), &chunk)?;
            if let Some(at_ms) = self.apply(&chain.url(number), &chunk, until)? {
                if until == Until::Time(at_ms) {
                    self.go_on_to_purge(chunk, at_ms).await?;
                }
                self.progress.cursors.entry(group).or_default().until_ms = at_ms;
                self.stopped.insert(group);
                return Ok(false);
            }
            let cursor = self.progress.cursors.entry(group).or_default();
            (cursor.next, cursor.previous) = (number + 1, hash);
            if is_verified {
                let next = index_after(self.replica.applied(group)?);
                (cursor.until_ms, cursor.verified_before) = (chunk.header.until_ms, Some(next));
            }
        }
        Ok(true)
    }

    /// Whether all entries of the replica are known to be those of the chain. Only then do the chain's times hold for it: after a
    /// rollback of the cluster, other entries have the same indexes.
    fn is_verified(&mut self, group: u32) -> Result<bool, Error> {
        let next = index_after(self.replica.applied(group)?);
        Ok(self
            .progress
            .cursors
            .get(&group)
            .and_then(|cursor| cursor.verified_before)
            .is_none_or(|index| index == next))
    }

    /// A state that has not moved since its base was installed needs no chunk. Version 0.3.0 did not note that in the cursor.
    async fn verify_by_own_base(&mut self, group: u32) -> Result<bool, Error> {
        let name = &self.progress.base;
        let (store, applied) = (self.archive.bases().below(name), self.replica.applied(group)?);
        let Some(bytes) = store.get(base::NAME).await? else { return Ok(false) };
        if Base::decode(name, &store.url(base::NAME), &bytes)?.end(group) != index_after(applied) {
            return Ok(false);
        }
        self.progress.cursors.entry(group).or_default().verified_before = Some(index_after(applied));
        Ok(true)
    }

    /// Whether the replica is verified once it has applied the next chunk. If that ends at the replica's last entry, this compares
    /// the checksums; if it goes further, applying it does.
    fn is_verified_after(&mut self, shown: &str, Chunk { header, entries }: &Chunk) -> Result<bool, Error> {
        let group = header.group;
        let Some(last) = entries.last() else { return self.is_verified(group) };
        let (end, next) = (index_after(Some(last.id)), index_after(self.replica.applied(group)?));
        if end == next && last.state_checksum != Some(self.replica.state_checksum(group)?) {
            return Err(Error::damaged(shown, format!("it has another state at {}, as after a rollback", last.id)));
        }
        Ok(end >= next || self.is_verified(group)?)
    }

    /// Whether the chunk that the replica has last read, or that its base follows, is no longer in the chain.
    async fn has_lost_its_place(&self, group: u32) -> Result<bool, Error> {
        let Some(cursor) = self.progress.cursors.get(&group).filter(|cursor| cursor.next > 0) else { return Ok(false) };
        match self.archive.chain(group).read(cursor.next - 1).await {
            Ok(found) => Ok(found.is_none_or(|(_, hash)| hash != cursor.previous)),
            // It is there, and its entries are not needed.
            Err(error) if error.is_obstacle() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Applies what the replica lacks of a chunk.
    fn apply(&mut self, shown: &str, Chunk { header, entries }: &Chunk, until: Until) -> Result<Option<u64>, Error> {
        let group = header.group;
        if header.is_gap {
            return Err(Error::Gap(format!(
                "expected entries in {shown}, but it is a gap: they were lost before they were archived"
            )));
        }
        if self.progress.cursors.get(&group).is_none_or(|cursor| cursor.previous != header.previous) {
            return Err(Error::damaged(shown, "it follows another chunk than the one before it"));
        }
        // A base lies somewhere after the chunk that it names, and a state may be ahead of the saved progress.
        let applied = self.replica.applied(group)?;
        let (old, new) = entries.split_at(entries.partition_point(|entry| entry.id.index < index_after(applied)));
        if let Some((found, applied)) = old.last().map(|entry| entry.id).zip(applied)
            && found.index == applied.index
            && found != applied
        {
            return Err(Error::damaged(shown, format!("it has {found}, and the state has {applied}")));
        }
        let version = &header.version;
        let applied = self.replica.apply(group, new, until);
        applied.map_err(|error| {
            error.reword(|cause| format!("expected to replay {shown}, from version {version}, but {cause}"))
        })
    }
}
