//! Which times an archive can restore. It needs only the bases, the newest chunk of each chain, and the gaps.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _};

use crate::base::{self, Base};
use crate::chain::Tip;
use crate::chunk::Header;
use crate::inspection::Damage;
use crate::{Archive, Error, simulation, text};

/// Bases that are read at one time.
const AT_ONCE: usize = 8;

/// What an archive holds.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub(crate) bases: Bases,
    pub(crate) tips: BTreeMap<u32, Tip>,
    /// By Raft group and number.
    gaps: BTreeMap<(u32, u64), Header>,
    /// What inspections have found.
    damage: Vec<Damage>,
    /// The number of each tip when damage was last found.
    doubted: BTreeMap<u32, u64>,
}

/// The folders below `base`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Bases {
    /// The oldest first.
    pub(crate) complete: Vec<Base>,
    /// The names of those that are being written, were abandoned, or are damaged.
    pub(crate) unusable: Vec<String>,
    /// The newest one that the store keeps refusing, with its error. It may be whole.
    pub(crate) unreadable: Option<(String, String)>,
    /// What is wrong with those that cannot be read, by name.
    problems: BTreeMap<String, String>,
    /// Whether a newer version has written one. Then it is unknown which chunks are needed.
    pub(crate) has_newer: bool,
}

/// Cluster times that can be restored, in milliseconds since the Unix epoch. Both ends belong to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Window {
    /// The first.
    pub from_ms: u64,
    /// The last.
    pub until_ms: u64,
}

/// How far a chain goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChainEnd {
    /// Its Raft group.
    pub group: u32,
    /// How many chunks it has ever had.
    pub chunks: u64,
    /// The index of its last entry.
    pub last_index: Option<u64>,
    /// Its newest time, whether or not a base leads there; 0: it has none.
    pub until_ms: u64,
}

impl Bases {
    /// Fails if the newest base is unreadable, unless it was begun before `since_ms`.
    pub(crate) fn require_newest(self, since_ms: u64) -> Result<Self, Error> {
        if let Some((name, text)) = &self.unreadable
            && self.complete.iter().all(|base| base.name < *name)
            && !base::is_before(name, &base::stamp(since_ms))
        {
            return Err(Error::Store(text.clone()));
        }
        Ok(self)
    }

    /// What is wrong with the damaged or unreadable bases that are newer than all complete ones.
    fn unreplaced(&self) -> impl Iterator<Item = &String> {
        let damaged = self.problems.iter().filter(|_| !self.has_newer);
        let all = damaged.chain(self.unreadable.iter().map(|(name, text)| (name, text)));
        all.filter(|(name, _)| self.is_newest(name)).map(|(_, text)| text)
    }

    /// A folder that is not named as a base does not count, since no base might ever sort after it.
    fn is_newest(&self, name: &str) -> bool {
        base::is_before(name, "30000101T000000Z") && self.complete.iter().all(|base| base.name.as_str() < name)
    }
}

impl Archive {
    /// Fails if the newest base is unreadable, since it may lead further than all others.
    pub(crate) async fn read_bases(&self) -> Result<Bases, Error> {
        self.readable_bases().await?.require_newest(0)
    }

    pub(crate) async fn readable_bases(&self) -> Result<Bases, Error> {
        let store = &self.bases();
        let read = |name: String| async move {
            let object = format!("{name}/{}", base::NAME);
            let found = match self.read_or_give_up(|| store.get(&object)).await {
                Err(Error::Damaged(text)) => Some(Err(Error::Store(text))),
                read => read?.map(|bytes| Base::decode(&name, &store.url(&object), &bytes)),
            };
            Ok::<_, Error>((name, found))
        };
        let all: Vec<_> =
            futures::stream::iter(store.folders().await?).map(read).buffered(AT_ONCE).try_collect().await?;
        let mut bases = Bases::default();
        for (name, found) in all {
            match found {
                Some(Ok(base)) => bases.complete.push(base),
                Some(Err(Error::Store(text))) => bases.unreadable = Some((name, text)),
                Some(Err(error)) => {
                    bases.has_newer |= matches!(error, Error::TooNew(_));
                    bases.problems.insert(name.clone(), error.to_string());
                    bases.unusable.push(name);
                }
                None => bases.unusable.push(name),
            }
        }
        bases.complete.sort_by_key(|base| base.time_ms);
        Ok(bases)
    }

    /// Reads what it holds.
    pub async fn catalog(&self) -> Result<Catalog, Error> {
        // The bases come first: no chain is then older than a base that refers to it.
        self.catalog_with(self.read_bases().await?).await
    }

    pub(crate) async fn catalog_with(&self, bases: Bases) -> Result<Catalog, Error> {
        let mut catalog = Catalog { bases, ..Catalog::default() };
        for group in self.groups().await? {
            let chain = self.chain(group);
            let Some(tip) = self.tip(group).await? else { continue };
            let oldest = catalog.bases.complete.iter().map(|base| base.link(group).map(|link| link.number)).min();
            let mut gap = tip.header.newest_gap();
            while let Some(number) = gap.filter(|number| oldest.is_some_and(|oldest| Some(*number) > oldest)) {
                // Without this chunk, nothing after the bases before it counts as restorable.
                let header = match self.read_or_give_up(|| chain.read(number)).await {
                    Ok(Some((chunk, _))) => chunk.header,
                    Ok(None) | Err(Error::Damaged(_)) => break,
                    Err(error) => return Err(error),
                };
                gap = header.earlier_gap.filter(|earlier| *earlier < number);
                catalog.gaps.insert((group, number), header);
            }
            catalog.set_tip(group, tip);
        }
        Ok(catalog)
    }
}

impl Catalog {
    pub(crate) fn set_tip(&mut self, group: u32, tip: Tip) {
        if tip.header.is_gap {
            self.gaps.insert((group, tip.header.number), tip.header.clone());
        }
        self.tips.insert(group, tip);
    }

    pub(crate) fn add_damage(&mut self, damage: Damage) {
        if self.damage.iter().any(|known| known.is_same(&damage)) {
            return;
        }
        self.doubted = self.tips.iter().map(|(group, tip)| (*group, tip.number)).collect();
        let bases = &self.bases.complete;
        self.damage.retain(|known| bases.iter().any(|base| known.stops(base).is_some()));
        self.damage.push(damage);
    }

    /// Whether the tip may have been lost with other objects. A new base must not follow it.
    pub(crate) fn is_doubted(&self, tip: &Tip) -> bool {
        self.doubted.get(&tip.header.group) == Some(&tip.number)
    }

    /// Whether one of the base's own objects is known to be missing or damaged.
    pub(crate) fn is_spoiled(&self, base: &Base) -> bool {
        self.damage.iter().any(|damage| damage.spoils(base))
    }

    /// The bases that are not spoiled, the oldest first.
    pub(crate) fn good_bases(&self) -> impl DoubleEndedIterator<Item = &Base> {
        self.bases().iter().filter(|base| !self.is_spoiled(base))
    }

    /// The damage that only a new base gets past.
    pub(crate) fn open_damage(&self) -> impl Iterator<Item = &String> {
        let is_open = |damage: &&Damage| self.bases().last().is_none_or(|base| damage.stops(base).is_some());
        self.damage.iter().filter(is_open).map(|damage| &damage.text).chain(self.bases.unreplaced())
    }

    /// The complete bases, the oldest first.
    pub fn bases(&self) -> &[Base] {
        &self.bases.complete
    }

    /// The chains, by Raft group.
    pub fn chains(&self) -> Vec<ChainEnd> {
        let end = |(group, tip): (&u32, &Tip)| ChainEnd {
            group: *group,
            chunks: tip.number.saturating_add(1),
            last_index: tip.header.last.map(|last| last.index),
            until_ms: tip.header.until_ms,
        };
        self.tips.iter().map(end).collect()
    }

    /// The damage that was found.
    pub fn problems(&self) -> Vec<String> {
        let tips = self.tips.values().filter_map(|tip| tip.damage.as_ref());
        let all: BTreeSet<&String> = self.bases.problems.values().chain(tips).chain(self.open_damage()).collect();
        let cut_short = self.bases().last().into_iter().flat_map(|base| &base.groups).filter_map(|group| {
            let (group, number) = (group.number, group.after.as_ref()?.number);
            let text = format!("expected chunk {number} of Raft group {group}, which the newest base follows, but the chain ends before it");
            self.tips.get(&group).is_none_or(|tip| tip.number < number).then_some(text)
        });
        all.into_iter().cloned().chain(cut_short).collect()
    }

    /// The same without the damaged bases that a newer one has replaced.
    pub fn current_problems(&self) -> Vec<String> {
        let mut current = self.clone();
        if let Some((stamp, _)) = self.bases().last().and_then(|newest| newest.name.split_once('-')) {
            current.bases.problems.retain(|name, _| !base::is_before(name, stamp));
        }
        current.problems()
    }

    /// How far the chains lead from `base`, and whether that is to their ends.
    pub(crate) fn reach(&self, base: &Base) -> (u64, bool) {
        if self.is_spoiled(base) {
            return (0, false);
        }
        let groups: BTreeSet<u32> =
            self.tips.keys().copied().chain(base.groups.iter().map(|group| group.number)).collect();
        let each = groups.into_iter().map(|group| self.reach_in(group, base.link(group).map(|link| link.number)));
        let each = each.chain(self.damage.iter().filter_map(|damage| Some((damage.stops(base)?, false))));
        let (until_ms, is_unbroken) =
            each.reduce(|one, other| (one.0.min(other.0), one.1 && other.1)).unwrap_or_default();
        (until_ms.max(base.until_ms), is_unbroken)
    }

    fn reach_in(&self, group: u32, after: Option<u64>) -> (u64, bool) {
        let Some(tip) = self.tips.get(&group) else { return (0, after.is_none()) };
        if Some(tip.number) < after {
            return (0, false);
        }
        let (mut reach, mut gap) = ((tip.header.until_ms, tip.damage.is_none()), tip.header.newest_gap());
        while let Some(number) = gap.filter(|number| Some(*number) > after && !simulation::crosses_gaps()) {
            let Some(header) = self.gaps.get(&(group, number)) else { return (0, false) };
            (reach, gap) = ((header.until_ms, false), header.earlier_gap.filter(|earlier| *earlier < number));
        }
        reach
    }

    /// All that was acknowledged before this time can be restored. `None`: no base is complete and whole.
    pub fn until_ms(&self) -> Option<u64> {
        self.good_bases().map(|base| self.reach(base).0).max()
    }

    fn window(&self, base: &Base) -> Option<Window> {
        let window = Window { from_ms: base.time_ms.saturating_add(1), until_ms: self.reach(base).0 };
        (window.from_ms <= window.until_ms).then_some(window)
    }

    /// The times until which it can be restored, in their order.
    pub fn windows(&self) -> Vec<Window> {
        let mut all: Vec<Window> = Vec::new();
        for window in self.bases().iter().filter_map(|base| self.window(base)) {
            match all.last_mut() {
                Some(last) if window.from_ms <= last.until_ms.saturating_add(1) => {
                    last.until_ms = last.until_ms.max(window.until_ms);
                }
                Some(_) | None => all.push(window),
            }
        }
        all
    }

    /// The newest base that leads to `until_ms`, or furthest. With `name`, only that base is considered.
    pub fn choose(&self, until_ms: Option<u64>, name: Option<&str>) -> Result<&Base, Error> {
        let named = || self.bases().iter().filter(|base| name.is_none_or(|name| name == base.name));
        let Some(furthest) = named().max_by_key(|base| self.reach(base).0) else {
            let wanted = name.map_or("a complete base".to_owned(), |name| format!("the complete base {name:?}"));
            let damage: String = self.bases.problems.values().map(|problem| format!("; {problem}")).collect();
            return Err(Error::NotFound(format!("expected {wanted} in the archive, but there is none{damage}")));
        };
        let Some(until_ms) = until_ms else { return Ok(furthest) };
        let windows = || named().filter_map(|base| Some((base, self.window(base)?)));
        if let Some((base, _)) = windows().rfind(|(_, window)| (window.from_ms..=window.until_ms).contains(&until_ms)) {
            return Ok(base);
        }
        let before = windows().map(|(_, window)| window.until_ms).filter(|end| *end < until_ms).max();
        let after = windows().map(|(_, window)| window.from_ms).filter(|start| *start > until_ms).min();
        let place = match (before.map(text::time), after.map(text::time)) {
            (Some(before), Some(after)) => format!("in a gap; the nearest times are {before} and {after}"),
            (Some(before), None) => format!("after its end; the nearest time is {before}"),
            (None, Some(after)) => format!("before its start; the nearest time is {after}"),
            (None, None) => "not: no chunk follows its base yet".to_owned(),
        };
        Err(Error::NotFound(format!("expected a time that is archived, but {} is {place}", text::time(until_ms))))
    }
}
