//! Looks for missing and damaged objects in a base and in the chunks after it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use serde::{Deserialize, Serialize};

use crate::manifest::{self, Manifest, STATE, SavedFile, from_json, pretty};
use crate::{Archive, Base, Catalog, Error, Store, backup, base};

/// The object in a base's folder that says where damage was found. Readers look there again, since an object can be put back.
const NOTE: &str = "DAMAGED";
const NOTE_FORMAT: u32 = 1;
/// Chunks that are read at one time.
const AT_ONCE: usize = 4;
/// What an inspection may use in a second, on average, if it is repeated.
const NAMES_PER_SECOND: u64 = 200;
const READS_PER_SECOND: u64 = 4;
const BYTES_PER_SECOND: u64 = 64 << 10;

/// What an inspection covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// That all objects are there. It needs only listings.
    Names,
    /// The content of the chunks.
    Chunks,
    /// The content of the base's files.
    Files,
}

impl Scope {
    pub(crate) const ALL: [Self; 3] = [Self::Names, Self::Chunks, Self::Files];
}

/// A part of an inspection. Notes hold it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Step {
    ListFiles,
    ReadFiles,
    ReadFile(SavedFile),
    ListChunks(Run),
    ReadChunks(Run),
}

/// Consecutive chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    group: u32,
    numbers: Range<u64>,
    /// The hash of the chunk before them, if it is known.
    previous: Option<String>,
    /// The time of that chunk; 0: unknown.
    until_ms: u64,
}

#[derive(Serialize, Deserialize)]
struct Note {
    format: u32,
    step: Step,
}

/// An object that is missing, or not as it was written.
#[derive(Debug, Clone)]
pub(crate) struct Damage {
    /// The name of the base that was inspected.
    base: String,
    /// The step that finds it.
    step: Step,
    pub(crate) text: String,
}

impl Damage {
    /// Whether both were found in the same place. The text of a store's error differs each time.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (&self.step, &other.step) {
            (Step::ReadChunks(one), Step::ReadChunks(two)) => (one.group, &one.numbers) == (two.group, &two.numbers),
            (one, two) => one == two && self.base == other.base,
        }
    }

    /// Whether `base` itself cannot be installed.
    pub(crate) fn spoils(&self, base: &Base) -> bool {
        self.base == base.name && !matches!(self.step, Step::ReadChunks(_))
    }

    /// The time at which it stops a replay from `base`. `None`: it is not in the way.
    pub(crate) fn stops(&self, base: &Base) -> Option<u64> {
        let Step::ReadChunks(run) = &self.step else { return self.spoils(base).then_some(0) };
        base.link(run.group).is_none_or(|link| link.number < run.numbers.start).then_some(run.until_ms)
    }
}

/// An inspection of one base. After an error of the store it continues where it was.
#[derive(Debug)]
pub(crate) struct Inspection {
    archive: Archive,
    pub(crate) base: String,
    /// The next one last.
    steps: Vec<Step>,
    rest_ms: u64,
}

impl Inspection {
    pub(crate) fn new(archive: &Archive, catalog: &Catalog, base: &Base, scopes: &[Scope]) -> Self {
        let runs = catalog.tips.iter().map(|(group, tip)| {
            let link = base.link(*group);
            Run {
                group: *group,
                numbers: link.map_or(0, |link| link.number + 1)..tip.number.saturating_add(1),
                previous: link.map(|link| link.sha256.clone()),
                until_ms: link.map_or(0, |link| link.until_ms),
            }
        });
        let steps = scopes.iter().rev().flat_map(|scope| match scope {
            Scope::Names => runs.clone().map(Step::ListChunks).chain([Step::ListFiles]).collect(),
            Scope::Chunks => runs.clone().map(Step::ReadChunks).collect(),
            Scope::Files => vec![Step::ReadFiles],
        });
        Self::of(archive, base, steps.collect())
    }

    fn of(archive: &Archive, base: &Base, steps: Vec<Step>) -> Self {
        Self { archive: archive.clone(), base: base.name.clone(), steps, rest_ms: 0 }
    }

    /// How long to wait before repeating it, so that its average cost does not grow with the archive.
    pub(crate) fn rest(&self) -> Duration {
        Duration::from_millis(self.rest_ms)
    }

    /// The next damage; of a chain, only the first. `None`: the inspection is complete.
    pub(crate) async fn next_damage(&mut self) -> Result<Option<Damage>, Error> {
        while let Some(mut step) = self.steps.pop() {
            match self.take(&mut step).await {
                Ok(()) => {}
                Err(Error::Damaged(text)) => {
                    if let Step::ReadChunks(Run { numbers, .. }) = &mut step {
                        numbers.end = numbers.start + 1;
                    }
                    // One bad file spoils the base.
                    if matches!(step, Step::ReadFile(_)) {
                        self.steps.retain(|step| !matches!(step, Step::ReadFile(_)));
                    }
                    return Ok(Some(Damage { base: self.base.clone(), step, text }));
                }
                Err(error) => {
                    self.steps.push(step);
                    return Err(error);
                }
            }
        }
        Ok(None)
    }

    /// What a listing lacks is then read, so a store whose listings lag raises no false alarm.
    async fn take(&mut self, step: &mut Step) -> Result<(), Error> {
        let store = self.archive.bases().below(&self.base);
        match step {
            Step::ListFiles => {
                let files = self.files(&store).await?;
                let sizes: BTreeMap<String, u64> = store.below(STATE).sizes(None).try_collect().await?;
                self.count_names(sizes.len());
                let suspects = files.into_iter().filter(|file| sizes.get(&file.name) != Some(&file.size));
                self.steps.extend(suspects.map(Step::ReadFile));
            }
            Step::ReadFiles => {
                let files = self.files(&store).await?;
                self.steps.extend(files.into_iter().map(Step::ReadFile));
            }
            Step::ReadFile(file) => {
                let only = Manifest { files: vec![file.clone()], ..Manifest::default() };
                self.archive.read_or_give_up(|| backup::read_files(&store, &only, |_, _| Ok(()))).await?;
                self.count_read(file.size);
            }
            Step::ListChunks(run) => self.list_chunks(run.clone()).await?,
            Step::ReadChunks(run) => self.read_chunks(run).await?,
        }
        Ok(())
    }

    /// Verifies the two objects that describe the base, and returns its files.
    async fn files(&self, store: &Store) -> Result<Vec<SavedFile>, Error> {
        let missing = |name| Error::damaged(&store.url(name), "it is missing");
        let bytes = self.archive.read_or_give_up(|| store.get(base::NAME)).await?.ok_or_else(|| missing(base::NAME))?;
        Base::decode(&self.base, &store.url(base::NAME), &bytes)?;
        let bytes =
            self.archive.read_or_give_up(|| store.get(manifest::NAME)).await?.ok_or_else(|| missing(manifest::NAME))?;
        Ok(Manifest::decode(&store.url(manifest::NAME), &bytes)?.files)
    }

    async fn list_chunks(&mut self, mut run: Run) -> Result<(), Error> {
        let after = run.numbers.start.checked_sub(1);
        let found: BTreeSet<u64> = self.archive.chain(run.group).numbers(after).try_collect().await?;
        self.count_names(found.len());
        let Some(hole) = run.numbers.clone().find(|number| !found.contains(number)) else { return Ok(()) };
        if hole > run.numbers.start {
            // The chunk before the hole has the last time that can be restored.
            (run.numbers.start, run.previous) = (hole - 1, None);
        }
        self.steps.push(Step::ReadChunks(run));
        Ok(())
    }

    /// Takes each whole chunk off `run`. It ends at a gap, as a replay does.
    async fn read_chunks(&mut self, run: &mut Run) -> Result<(), Error> {
        let (archive, chain) = (&self.archive.clone(), &self.archive.chain(run.group));
        let read = |number| async move {
            let bytes = archive.read_or_give_up(|| chain.get(number)).await?.ok_or_else(|| chain.missing(number))?;
            let size = bytes.len() as u64;
            chain.unseal(number, bytes).map(|(chunk, hash)| (chunk.header, hash, size))
        };
        let mut chunks = futures::stream::iter(run.numbers.clone()).map(read).buffered(AT_ONCE);
        while let Some((header, hash, size)) = chunks.try_next().await?.filter(|(header, ..)| !header.is_gap) {
            self.count_read(size);
            if run.previous.as_ref().is_some_and(|previous| *previous != header.previous) {
                return Err(Error::damaged(
                    &chain.url(header.number),
                    "it follows another chunk than the one before it",
                ));
            }
            (run.numbers.start, run.previous, run.until_ms) = (header.number + 1, Some(hash), header.until_ms);
        }
        Ok(())
    }

    fn count_names(&mut self, names: usize) {
        self.rest_ms += names as u64 * 1_000 / NAMES_PER_SECOND;
    }

    fn count_read(&mut self, bytes: u64) {
        self.rest_ms += (1_000 / READS_PER_SECOND).max(bytes.saturating_mul(1_000) / BYTES_PER_SECOND);
    }

    async fn add_to(mut self, catalog: &mut Catalog) -> Result<(), Error> {
        while let Some(damage) = self.next_damage().await? {
            catalog.add_damage(damage);
        }
        Ok(())
    }
}

impl Archive {
    /// Reads the catalog, and takes into account the damage that archivers have noted and the objects that a restore of the end lacks.
    pub async fn checked_catalog(&self) -> Result<Catalog, Error> {
        let mut catalog = self.catalog().await?;
        for damage in self.noted_damage(catalog.bases()).await? {
            catalog.add_damage(damage);
        }
        for base in catalog.bases.complete.clone().iter().rev() {
            Inspection::new(self, &catalog, base, &[Scope::Names]).add_to(&mut catalog).await?;
            if !catalog.is_spoiled(base) {
                break;
            }
        }
        Ok(catalog)
    }

    /// Leaves a note for other processes, unless the base has one.
    pub(crate) async fn note_damage(&self, damage: Damage) -> Result<(), Error> {
        let note = pretty(&Note { format: NOTE_FORMAT, step: damage.step });
        self.bases().below(&damage.base).create(NOTE, note.into()).await.map(drop)
    }

    /// The damage that has a note in one of `bases`, and is still there.
    pub(crate) async fn noted_damage(&self, bases: &[Base]) -> Result<Vec<Damage>, Error> {
        let mut found = Vec::new();
        for base in bases {
            let bytes = self.bases().below(&base.name).get(NOTE).await?;
            if let Some(Note { step, .. }) = bytes.and_then(|bytes| from_json(NOTE, &bytes, NOTE_FORMAT).ok()) {
                found.extend(Inspection::of(self, base, vec![step]).next_damage().await?);
            }
        }
        Ok(found)
    }
}
