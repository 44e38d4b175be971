//! Choosing and installing a base: an older one in place of a damaged one, and a newer one to pass a gap or damage.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use sha2::{Digest as _, Sha256};

use super::{Cursor, Progress, Replay, Replica, Until};
use crate::base::{BaseGroup, Link};
use crate::chunk::index_after;
use crate::manifest::{STATE, SavedFile};
use crate::{Archive, Base, Catalog, Error, Patience, Store, backup};

/// The time allowed between naming a base and taking its checkpoints.
const CHECKPOINT_MS: u64 = 60_000;

impl Catalog {
    /// The newest base that leads to `until`. With `name`, only that base is considered.
    pub fn base_for(&self, until: Until, name: Option<&str>) -> Result<&Base, Error> {
        let chosen = self.choose(until.time_ms(), name)?;
        let Until::Position(position) = until else { return Ok(chosen) };
        let absent =
            |place: &str| Error::NotFound(format!("expected a position that is archived, but {position} is {place}"));
        let tip = self.tips.get(&position.group).ok_or_else(|| absent("in a Raft group that the archive lacks"))?;
        if position.index >= index_after(tip.header.last) {
            return Err(absent("after its end"));
        }
        let precedes = |base: &&Base| {
            name.is_none_or(|name| name == base.name)
                && base.groups.iter().all(|group| group.number != position.group || group.last.index < position.index)
        };
        self.bases().iter().rfind(precedes).ok_or_else(|| absent("before its start"))
    }
}

/// Where a replay goes on from a base.
fn cursor_after(group: &BaseGroup) -> Cursor {
    let first = Cursor { verified_before: Some(index_after(Some(group.last))), ..Cursor::default() };
    let Some(link) = &group.after else { return first };
    Cursor { next: link.number + 1, previous: link.sha256.clone(), until_ms: link.until_ms, ..first }
}

/// Whether an error concerns one base, so that another is worth a try.
async fn is_of_base(archive: &Archive, error: &Error) -> bool {
    error.is_obstacle() || error.is_of_store() && archive.answers().await
}

/// Gives a file of a base to the replica. After an error of the store, it passes over the bytes that the replica has.
async fn download(
    store: &Store,
    file: &SavedFile,
    replica: &mut impl Replica,
    patience: &Patience,
) -> Result<(), Error> {
    let name = format!("{STATE}/{}", file.name);
    let (shown, mut hasher, mut size) = (store.url(&name), Sha256::new(), 0);
    replica.write(&file.name, &[])?;
    let attempt = async || {
        let mut pieces = store.download(&name).await?.ok_or_else(|| Error::damaged(&shown, "it is missing"))?;
        let mut to_skip: usize = size;
        while let Some(bytes) = pieces.try_next().await? {
            let (old, new) = bytes.split_at(to_skip.min(bytes.len()));
            replica.write(&file.name, new)?;
            hasher.update(new);
            (to_skip, size) = (to_skip - old.len(), size + new.len());
        }
        Ok(())
    };
    patience.retry(attempt).await?;
    file.check(&shown, size as u64, &base16ct::lower::encode_string(&hasher.finalize()))
}

/// Downloads a base and makes it the replica's state.
pub(super) async fn install(
    archive: &Archive,
    replica: &mut impl Replica,
    base: &Base,
    listed: BTreeMap<u32, u64>,
    patience: &Patience,
) -> Result<Progress, Error> {
    patience.monitor.log(&format!("restores from the base {}, of {} bytes", base.name, base.bytes));
    let store = archive.bases().below(&base.name);
    let manifest = match patience.retry(async || backup::read_manifest(&store).await).await {
        Err(Error::NotFound(text)) => return Err(Error::Damaged(text)),
        read => read?,
    };
    replica.begin_base()?;
    for file in &manifest.files {
        download(&store, file, replica, patience).await?;
    }
    let cursors = base.groups.iter().map(|group| (group.number, cursor_after(group)));
    let progress = Progress {
        cluster_id: archive.cluster_id().to_owned(),
        base: base.name.clone(),
        until_ms: base.until_ms,
        base_until_ms: base.until_ms,
        cursors: cursors.collect(),
        listed,
        url: Some(archive.store.full_url()),
        end: None,
        is_recorded: false,
    };
    let last: Vec<_> = base.groups.iter().map(|group| (group.number, group.last)).collect();
    let installed = replica.install(&last, &progress);
    installed.map_err(|error| error.reword(|cause| format!("expected to open the base {store}, but {cause}")))?;
    Ok(progress)
}

impl<'a, R: Replica> Replay<'a, R> {
    /// Installs the newest whole base that leads to `until`, in place of whatever the replica has. With `name`, only that base will do.
    pub async fn begin(
        archive: &Archive,
        replica: &'a mut R,
        mut catalog: Catalog,
        until: Until,
        name: Option<&str>,
        patience: &Patience,
    ) -> Result<Self, Error> {
        catalog.problems().iter().for_each(|problem| patience.monitor.log(&format!("warning: {problem}")));
        let (mut base, mut damaged_bases) = (catalog.base_for(until, name)?.clone(), BTreeMap::new());
        loop {
            let listed = catalog.tips.iter().map(|(group, tip)| (*group, tip.number)).collect();
            let damage = match install(archive, replica, &base, listed, patience).await {
                Err(error) if is_of_base(archive, &error).await => error,
                installed => return Ok(Self { damaged_bases, ..Self::at(archive, replica, installed?, patience) }),
            };
            catalog.bases.complete.retain(|other| other.name != base.name);
            let Ok(older) = catalog.base_for(until, name) else { return Err(damage) };
            patience.monitor.log(&format!("warning: {damage}; tries an older base"));
            damaged_bases.insert(base.name, damage);
            base = older.clone();
        }
    }

    /// What is wrong with each base that it has tried in vain.
    pub fn damaged_bases(&self) -> Vec<String> {
        self.damaged_bases.values().map(Error::to_string).collect()
    }

    /// Gives those bases another chance: someone may have repaired them.
    pub(crate) fn forget_damaged_bases(&mut self) {
        self.damaged_bases.clear();
    }

    /// The bases that may be ahead, the oldest first: those after the replica's own, and those that were taken at once with it and
    /// have a later time. From such a base, the replica's own is not ahead, so the two cannot replace each other forever.
    fn candidates<'b>(&self, bases: &'b [Base]) -> Vec<&'b Base> {
        let own = bases.iter().position(|base| base.name == self.progress.base);
        let (older, newer) = bases.split_at(own.map_or(0, |at| at + 1));
        let own_groups = older.last().map_or(&[][..], |own| &own.groups);
        let number = |link: Option<&Link>| link.map(|link| link.number);
        let is_concurrent =
            |base: &Base| own_groups.iter().all(|own| number(base.link(own.number)) >= number(own.after.as_ref()));
        older.iter().filter(|base| base.until_ms > self.progress.until_ms && is_concurrent(base)).chain(newer).collect()
    }

    fn lacks_entries_of(&mut self, base: &Base) -> Result<bool, Error> {
        for group in &base.groups {
            if base.end(group.number) > index_after(self.replica.applied(group.number)?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a base has as many entries of a Raft group, but perhaps other ones.
    fn may_differ_from(&mut self, base: &Base) -> Result<bool, Error> {
        for group in self.replica.groups()? {
            if base.end(group) == index_after(self.replica.applied(group)?) && !self.is_verified(group)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a base follows a chunk that the replica has not reached, or may have entries that it lacks.
    fn is_ahead(&mut self, base: &Base) -> Result<bool, Error> {
        let is_unread = |group: &BaseGroup| {
            group.after.as_ref().is_some_and(|link| link.number >= self.progress.next(group.number))
        };
        if base.groups.iter().any(is_unread) {
            return Ok(true);
        }
        Ok(base.until_ms >= self.progress.until_ms && (self.lacks_entries_of(base)? || self.may_differ_from(base)?))
    }

    /// Whether a base lacks entries of the replica that their chain does not have either. The replay reports that as damage.
    async fn would_lose_entries(&mut self, base: &Base) -> Result<bool, Error> {
        for group in self.replica.groups()? {
            let next = index_after(self.replica.applied(group)?);
            if base.end(group) >= next {
                continue;
            }
            let has_lost_its_place = self.patience.retry(async || self.has_lost_its_place(group).await).await?;
            if !has_lost_its_place && self.is_verified(group)? {
                continue;
            }
            let after = base.link(group).map(|link| link.number);
            let tip = self.patience.retry(async || self.archive.tip(group).await).await?;
            if tip.is_none_or(|tip| {
                index_after(tip.header.last) < next || has_lost_its_place && tip.header.newest_gap() > after
            }) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether all chains are known to continue the replica's history.
    async fn has_same_history(&mut self) -> Result<bool, Error> {
        for group in self.replica.groups()? {
            if !self.is_verified(group)? || self.has_lost_its_place(group).await.unwrap_or(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A replica that has all entries of a base is complete until that base's time, which no chunk may have reached.
    async fn adopt_times(&mut self, bases: &[Base]) -> Result<(), Error> {
        for base in bases {
            if base.until_ms > self.progress.until_ms
                && !self.lacks_entries_of(base)?
                && self.has_same_history().await?
            {
                (self.progress.until_ms, self.progress.base_until_ms) = (base.until_ms, base.until_ms);
            }
        }
        Ok(())
    }

    /// Installs the newest whole base that is ahead of the replica, which keeps its state until then. `false`: there is no way
    /// to go on.
    ///
    /// A replica that is at the end of all chains does without an unreadable base that it has long passed.
    pub(crate) async fn rebase(&mut self, is_at_end: bool) -> Result<bool, Error> {
        let since_ms = if is_at_end { self.progress.until_ms.saturating_sub(CHECKPOINT_MS) } else { 0 };
        let bases =
            self.patience.retry(async || self.archive.readable_bases().await?.require_newest(since_ms)).await?.complete;
        if self.relink(&bases).await? {
            return Ok(true);
        }
        let mut failed = Vec::new();
        for base in self.candidates(&bases).into_iter().rev() {
            if !self.is_ahead(base)? || self.would_lose_entries(base).await? {
                continue;
            }
            if !self.damaged_bases.contains_key(&base.name) {
                match install(&self.archive, self.replica, base, self.progress.listed.clone(), &self.patience).await {
                    Ok(progress) => {
                        self.progress = progress;
                        self.patience.monitor.log(&format!("installed the base {}", base.name));
                        return Ok(true);
                    }
                    Err(error) if is_of_base(&self.archive, &error).await => {
                        self.patience.monitor.log(&format!("warning: {error}"));
                        self.damaged_bases.insert(base.name.clone(), error);
                    }
                    Err(error) => return Err(error),
                }
            }
            failed.push(&base.name);
        }
        // An error of the store must not pass for damage, whose loss may be accepted.
        match failed.into_iter().filter_map(|name| self.damaged_bases.get(name)).max_by_key(|error| error.is_of_store())
        {
            Some(error) if error.is_of_store() => Err(Error::Store(error.to_string())),
            Some(error) => Err(Error::Damaged(error.to_string())),
            None => self.adopt_times(&bases).await.map(|()| false),
        }
    }

    /// Finds the replica's place in each chain that was written anew, after a loss or under a new URL. The state stays: a replay
    /// passes over the entries that it has. Returns whether a place has changed.
    async fn relink(&mut self, bases: &[Base]) -> Result<bool, Error> {
        let mut has_moved = false;
        for group in self.replica.groups()? {
            // The replay reports a chunk that cannot be read.
            if !self.has_lost_its_place(group).await.unwrap_or(false) {
                continue;
            }
            let next = index_after(self.replica.applied(group)?);
            let tip = self.patience.retry(async || self.archive.tip(group).await).await?;
            let Some(tip) = tip.filter(|tip| tip.damage.is_some() || index_after(tip.header.last) >= next) else {
                continue;
            };
            self.progress.listed.insert(group, tip.number);
            if let Some(base) = bases.iter().rfind(|base| base.end(group) <= next) {
                let after = base.group(group).map(cursor_after).unwrap_or_default();
                // A base from after the replica's time may follow a rollback, so it confirms no entry.
                let confirmed = after.verified_before.filter(|_| base.until_ms <= self.progress.until_ms);
                let cursor = Cursor { until_ms: 0, verified_before: Some(confirmed.unwrap_or(0)), ..after };
                self.progress.base_until_ms = self.progress.until_ms;
                has_moved |= self.progress.cursors.insert(group, cursor.clone()) != Some(cursor);
            }
        }
        Ok(has_moved)
    }
}
