//! A model of a cluster and of a replica. An entry holds its time and a number, and a state is a hash of its entries.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use ticketrail_poll::pass_async;
use tokio::time::Instant;

use crate::backup::Incoming;
use crate::chunk::index_after;
use crate::manifest::{Manifest, SavedFile};
use crate::replay::{Progress, Replica, Until};
use crate::source::{Page, Source};
use crate::{Entry, EntryId, Error, text};

pub(super) const ID: &str = "5b1a0aeea77a1fff54c0e013e7e929c9";
const START_MS: u64 = 1_800_000_000_000;
/// The number in an entry that adds a Raft group.
const ADD_GROUP: u64 = u64::MAX;
/// The number in an entry that no replica can read.
pub(super) const TOO_NEW: u64 = u64::MAX - 1;
const PAGE: usize = 7;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    last: Option<EntryId>,
    digest: u64,
    added_groups: u32,
}

pub(super) type States = BTreeMap<u32, State>;

/// The time and the number in an entry.
fn content(entry: &Entry) -> (u64, u64) {
    serde_json::from_slice(&entry.data).unwrap()
}

impl State {
    fn after(self, entry: &Entry) -> Self {
        assert_eq!(entry.id.index, index_after(self.last), "an entry was skipped or repeated");
        let digest = self.digest.wrapping_mul(31).wrapping_add(crc32fast::hash(&entry.data).into());
        Self {
            last: Some(entry.id),
            digest,
            added_groups: self.added_groups + u32::from(content(entry).1 == ADD_GROUP),
        }
    }
}

pub(super) struct Facts {
    pub(super) id: String,
    pub(super) version: String,
    pub(super) entry_format: u32,
    pub(super) is_sealed: bool,
    pub(super) term: u64,
    pub(super) has_majority: bool,
    /// How long a read with a majority takes.
    pub(super) read_time: Duration,
    pub(super) skipped: Duration,
    /// Each entry with the state after it, by Raft group.
    pub(super) logs: BTreeMap<u32, Vec<(Entry, State)>>,
    /// For the node that answers first and for another one: the first index that it still has, by Raft group.
    kept_from: [BTreeMap<u32, u64>; 2],
    pub(super) reads: usize,
    pub(super) backups: usize,
    pub(super) report: Option<(Option<u64>, Option<String>)>,
}

pub(super) struct Cluster {
    started: Instant,
    facts: Mutex<Facts>,
}

fn unavailable() -> Error {
    ticketrail_client::Error::Unavailable { last: "no quorum".into(), waited: Duration::ZERO, reason: None }.into()
}

impl Cluster {
    pub(super) fn new() -> Self {
        let facts = Facts {
            id: ID.into(),
            version: "0.9.0".into(),
            entry_format: 12,
            is_sealed: false,
            read_time: Duration::ZERO,
            term: 1,
            has_majority: true,
            skipped: Duration::ZERO,
            logs: [(1, Vec::new())].into(),
            kept_from: Default::default(),
            reads: 0,
            backups: 0,
            report: None,
        };
        let cluster = Self { started: Instant::now(), facts: Mutex::new(facts) };
        cluster.write(1, 0);
        cluster
    }

    pub(super) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock()
    }

    pub(super) fn now_ms(&self) -> u64 {
        START_MS + text::millis(self.started.elapsed() + self.facts().skipped)
    }

    pub(super) fn write(&self, group: u32, number: u64) {
        let data = serde_json::to_vec(&(self.now_ms(), number)).unwrap().into();
        let mut facts = self.facts();
        let term = facts.term;
        let log = facts.logs.entry(group).or_default();
        let entry = Entry { id: EntryId::new(term, 1, log.len() as u64), kind: 2, data, state_checksum: None };
        let state = log.last().map_or_else(State::default, |(_, state)| *state).after(&entry);
        log.push((entry, state));
    }

    fn groups(&self) -> Vec<u32> {
        self.facts().logs.keys().copied().collect()
    }

    pub(super) fn write_to_all(&self) {
        self.groups().into_iter().for_each(|group| self.write(group, 1));
    }

    pub(super) fn add_group(&self) {
        self.write(1, ADD_GROUP);
        self.write(u32::try_from(self.groups().len()).unwrap() + 1, 0);
    }

    /// These nodes purge their whole logs.
    pub(super) fn purge(&self, nodes: &[usize]) {
        let mut facts = self.facts();
        let ends: BTreeMap<_, _> = facts.logs.iter().map(|(group, log)| (*group, log.len() as u64)).collect();
        nodes.iter().for_each(|node| facts.kept_from[*node] = ends.clone());
    }

    /// The states before the first entry of this time.
    pub(super) fn states_before(&self, ms: u64) -> States {
        let facts = self.facts();
        let state = |log: &[(Entry, State)]| Some(log.iter().take_while(|(entry, _)| content(entry).0 < ms).last()?.1);
        facts.logs.iter().filter_map(|(group, log)| Some((*group, state(log)?))).collect()
    }

    pub(super) fn states(&self) -> States {
        self.states_before(u64::MAX)
    }

    /// Whether `states` are states of this cluster, and have all entries before this time.
    pub(super) fn is_covered(&self, states: &States, ms: u64) -> bool {
        let is_later = |(group, least): (u32, State)| {
            states.get(&group).is_some_and(|state| index_after(state.last) >= index_after(least.last))
        };
        let is_real = |(group, state): (&u32, &State)| self.facts().logs[group].iter().any(|(_, real)| real == state);
        self.states_before(ms).into_iter().all(is_later) && states.iter().all(is_real)
    }

    fn page(&self, node: usize, group: u32, from: u64, is_confirmed: bool) -> Page {
        let confirmed_ms = is_confirmed.then(|| self.now_ms());
        let mut facts = self.facts();
        facts.reads += 1;
        let (log, kept_from) = (&facts.logs[&group], facts.kept_from[node].get(&group).copied().unwrap_or(0));
        let page = Page {
            cluster_id: facts.id.clone(),
            version: facts.version.clone(),
            is_sealed: facts.is_sealed,
            entry_format: facts.entry_format,
            groups: u32::try_from(facts.logs.len()).unwrap(),
            applied: log.last().map(|(entry, _)| entry.id),
            is_purged: from < kept_from,
            confirmed_ms,
            ..Page::default()
        };
        let Some(rest) = log.get(usize::try_from(from).unwrap()..).filter(|_| !page.is_purged) else { return page };
        let previous = log[..log.len() - rest.len()].last().map(|(entry, _)| entry);
        // Some pages have no checksum at all.
        let checked = |(entry, state): &(Entry, State)| {
            let has_one = entry.id.index % 10 == 0 || Some(entry.id) == page.applied;
            Entry { state_checksum: has_one.then_some(state.digest), ..entry.clone() }
        };
        let mut entries: Vec<Entry> = rest.iter().take(PAGE).map(checked).collect();
        entries
            .truncate(entries.iter().rposition(|entry| entry.state_checksum.is_some()).map_or(PAGE, |last| last + 1));
        let has_more = entries.len() < rest.len();
        Page {
            previous: previous.map(|entry| entry.id),
            previous_crc32: previous.filter(|_| from > kept_from).map(|entry| crc32fast::hash(&entry.data)),
            until_ms: entries.last().map(|entry| content(entry).0).max(confirmed_ms.filter(|_| !has_more)),
            has_more,
            entries,
            ..page
        }
    }
}

impl Source for Cluster {
    async fn read(&self, group: u32, from: u64) -> Result<Page, Error> {
        let read_time = self.facts().read_time;
        if !read_time.is_zero() {
            pass_async(read_time).await;
        }
        let has_majority = self.facts().has_majority;
        if has_majority { Ok(self.page(0, group, from, true)) } else { Err(unavailable()) }
    }

    async fn read_each(&self, group: u32, from: u64) -> Vec<Page> {
        vec![self.page(0, group, from, false), self.page(1, group, from, false)]
    }

    async fn back_up(&self) -> Result<Incoming, Error> {
        let (states, now_ms, mut facts) = (self.states(), self.now_ms(), self.facts());
        if !facts.has_majority {
            return Err(unavailable());
        }
        facts.backups += 1;
        let bytes = Bytes::from(serde_json::to_vec(&states).unwrap());
        let files = [("empty", 0), ("states", bytes.len())];
        let files = files.map(|(name, size)| SavedFile::new(name.into(), size as u64, String::new())).to_vec();
        Ok(Incoming {
            manifest: Manifest { cluster_id: facts.id.clone(), files, ..Manifest::default() },
            groups: states.iter().map(|(group, state)| (*group, state.last.unwrap(), now_ms)).collect(),
            pieces: futures::stream::iter([Ok((1, bytes.slice(..5))), Ok((1, bytes.slice(5..)))]).boxed(),
        })
    }

    async fn report(&self, until_ms: Option<u64>, problem: Option<&str>) {
        self.facts().report = Some((until_ms, problem.map(str::to_owned)));
    }
}

/// A replica in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Model {
    states: States,
    incoming: BTreeMap<String, Vec<u8>>,
    progress: Option<Progress>,
    /// The index of each sealed Raft group's seal.
    pub(super) seals: BTreeMap<u32, u64>,
}

impl Model {
    /// The states of the groups that the first one knows, and that are not empty.
    pub(super) fn states(&self) -> States {
        let groups = self.clone().groups().unwrap();
        self.states.clone().into_iter().filter(|(group, _)| groups.contains(group)).collect()
    }
}

impl Replica for Model {
    fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    fn begin_base(&mut self) -> Result<(), Error> {
        self.incoming.clear();
        Ok(())
    }

    fn write(&mut self, file: &str, bytes: &[u8]) -> Result<(), Error> {
        self.incoming.entry(file.into()).or_default().extend(bytes);
        Ok(())
    }

    fn install(&mut self, last: &[(u32, EntryId)], progress: &Progress) -> Result<(), Error> {
        assert_eq!(self.incoming["empty"], b"");
        self.states = serde_json::from_slice(&self.incoming["states"]).unwrap();
        assert!(last.iter().all(|(group, last)| self.states[group].last == Some(*last)));
        self.save(progress)
    }

    fn groups(&mut self) -> Result<Vec<u32>, Error> {
        Ok((1..=self.states[&1].added_groups + 1).collect())
    }

    fn applied(&mut self, group: u32) -> Result<Option<EntryId>, Error> {
        Ok(self.states.get(&group).and_then(|state| state.last))
    }

    fn state_checksum(&mut self, group: u32) -> Result<u64, Error> {
        Ok(self.states[&group].digest)
    }

    fn apply(&mut self, group: u32, entries: &[Entry], until: Until) -> Result<Option<u64>, Error> {
        assert!(entries.last().is_none_or(|last| last.state_checksum.is_some()), "a chunk ends at a checksum");
        for entry in entries {
            let state = self.states.get(&group).copied().unwrap_or_default().after(entry);
            match content(entry) {
                (_, TOO_NEW) => return Err(Error::TooNew("an entry is unreadable".into())),
                _ if entry.state_checksum.is_some_and(|checksum| checksum != state.digest) => {
                    return Err(Error::Damaged("it gives another state".into()));
                }
                (time_ms, _) if until.time_ms().is_some_and(|until_ms| time_ms >= until_ms) => {
                    return Ok(until.time_ms());
                }
                (time_ms, _) if until == Until::Position(crate::Position::new(group, entry.id.index, 0)) => {
                    return Ok(Some(time_ms));
                }
                (_, _) => self.states.insert(group, state),
            };
        }
        Ok(None)
    }

    fn sealed_at(&mut self, group: u32) -> Result<Option<u64>, Error> {
        Ok(self.seals.get(&group).copied())
    }

    fn save(&mut self, progress: &Progress) -> Result<(), Error> {
        self.progress = Some(progress.clone());
        Ok(())
    }
}
