//! One generation of a state: a RocksDB, the writes that it has not got yet, and the directory that it may own.

mod batch;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use rocksdb::{ColumnFamily, DB, FlushOptions, ReadOptions, Snapshot, WriteBatch, WriteOptions};
use ticketrail_core::{Family, InlineKey, Write, WriteSet, packing};

use self::batch::Batch;
use super::StateOptions;
use super::blob_gc::BlobGc;
use super::buffer::{self, Change, WriteBuffer};
use super::options;
use super::packs::{self, PackId, PackReader};
use super::view::{Reading, RocksView};
use crate::codec;
use crate::error::OpenError;
use crate::files;
use crate::state::Applied;

/// The format of a database that has never had a pack.
const FIRST_FORMAT: u32 = 1;
/// The newest format of the database as a whole. A database gets it with its first pack.
const FORMAT: u32 = 2;
const FORMAT_KEY: &[u8] = b"format";
const APPLIED_KEY: &[u8] = b"applied";
/// So many deletions in a row are worth a look whether RocksDB has their keys. For fewer, the look costs more than they do.
const DELETIONS_IN_A_ROW: usize = 8;
/// That look ends after so many deleted keys in RocksDB.
const MOST_SKIPPED: u64 = 128;
/// What a batch needs for a key, beside its bytes and those of its value.
const BATCH_KEY_BYTES: usize = 16;

/// A directory that is removed when its owner is dropped, unless it is marked to stay.
#[derive(Debug)]
pub(super) struct OwnedDir {
    path: PathBuf,
    stays: AtomicBool,
}

impl OwnedDir {
    pub(super) fn new(path: PathBuf) -> OwnedDir {
        OwnedDir { path, stays: AtomicBool::new(false) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn set_stays(&self, stays: bool) {
        self.stays.store(stays, Ordering::Release);
    }
}

impl Drop for OwnedDir {
    fn drop(&mut self) {
        if !self.stays.load(Ordering::Acquire)
            && let Err(error) = files::remove_dir(&self.path)
        {
            // The next start removes the rest.
            tracing::warn!(%error, dir = %self.path.display(), "a state's directory could not be removed");
        }
    }
}

pub(super) struct Generation {
    // Declared first, so that the database is closed before its directory is removed.
    db: DB,
    /// The state is the database with these changes.
    buffer: RwLock<Arc<WriteBuffer>>,
    /// How far that state is, also after a commit that has failed half way.
    applied: Mutex<Applied>,
    /// Set before the first pack is written.
    has_packs: AtomicBool,
    blob_gc: [BlobGc; 3],
    pub(super) number: u64,
    pub(super) dir: OwnedDir,
}

impl Generation {
    /// Creates an empty database in `dir`, and syncs it. The caller must sync the name of `dir`.
    pub(super) fn create(options: &StateOptions, dir: &Path) -> Result<(), OpenError> {
        let created = options::database(options)
            .and_then(|mut database| {
                database.create_if_missing(true);
                database.create_missing_column_families(true);
                DB::open_cf_descriptors(&database, dir, options::families(options)).map_err(String::from)
            })
            .and_then(|db| {
                let mut batch = WriteBatch::default();
                let meta = family(&db, options::META)?;
                batch.put_cf(meta, FORMAT_KEY, FIRST_FORMAT.to_be_bytes());
                batch.put_cf(meta, APPLIED_KEY, codec::encode_applied(&Applied::default()));
                write(&db, batch)?;
                flush(&db)
            });
        created.map_err(|reason| OpenError::Io { action: "create", path: dir.to_path_buf(), reason })?;
        files::sync_all_in(dir).map_err(|error| OpenError::io("sync", dir, &error))
    }

    /// Opens generation `number` in `dir`. The directory then belongs to it.
    pub(super) fn open(options: &StateOptions, dir: OwnedDir, number: u64) -> Result<(Generation, Applied), OpenError> {
        let db = options::database(options)
            .and_then(|database| {
                DB::open_cf_descriptors(&database, dir.path(), options::families(options)).map_err(String::from)
            })
            .map_err(|says| OpenError::of_rocksdb(dir.path(), &says))?;
        let format = check_format(dir.path(), &db)?;
        let applied = applied(&db).map_err(|says| OpenError::of_rocksdb(dir.path(), &says))?;
        Ok((Generation::new(db, format, applied.clone(), number, dir), applied))
    }

    /// Opens the database in `dir`, and changes nothing there.
    pub(super) fn open_read_only(options: &StateOptions, dir: &Path) -> Result<(Generation, Applied), OpenError> {
        let families = options::families(options);
        let db = options::database(options)
            .and_then(|database| {
                DB::open_cf_descriptors_read_only(&database, dir, families, false).map_err(String::from)
            })
            .map_err(|says| OpenError::of_rocksdb(dir, &says))?;
        let format = check_format(dir, &db)?;
        let applied = applied(&db).map_err(|says| OpenError::of_rocksdb(dir, &says))?;
        let dir = OwnedDir::new(dir.to_path_buf());
        dir.set_stays(true);
        Ok((Generation::new(db, format, applied.clone(), 0, dir), applied))
    }

    fn new(db: DB, format: u32, applied: Applied, number: u64, dir: OwnedDir) -> Generation {
        Generation {
            db,
            buffer: RwLock::default(),
            applied: Mutex::new(applied),
            has_packs: AtomicBool::new(format > FIRST_FORMAT),
            blob_gc: Default::default(),
            number,
            dir,
        }
    }

    pub(super) fn db(&self) -> &DB {
        &self.db
    }

    pub(super) fn family(&self, of: Family) -> Result<&ColumnFamily, String> {
        family(&self.db, name(of))
    }

    pub(super) fn has_packs(&self) -> bool {
        self.has_packs.load(Ordering::Acquire)
    }

    /// The packs, as `reading` sees them.
    pub(super) fn packs<'a, 's>(&'a self, reading: Reading<'a, 's>) -> Result<PackReader<'a, 's>, String> {
        Ok(PackReader { db: &self.db, family: family(&self.db, options::META)?, reading })
    }

    /// The state as it is now.
    pub(super) fn snapshot(&self) -> (Arc<WriteBuffer>, Snapshot<'_>) {
        // While the lock is held, the database gets no write that is newer than the buffer's.
        let buffer = self.buffer.read();
        (Arc::clone(&buffer), self.db.snapshot())
    }

    /// Commits `writes` and `applied` together. A crash may lose them until the next flush. Only one thread
    /// at a time may call this or `write_back`.
    pub(super) fn commit(&self, writes: &WriteSet, applied: &Applied, buffer_bytes: usize) -> Result<(), String> {
        if has_range(writes) {
            // Ranges are rare, so the buffer need not know them.
            self.write_back()?;
            let mut batch = Batch::new(self, writes.bytes())?;
            writes.iter().try_for_each(|write| batch.add(write))?;
            batch.write(applied)?;
            *self.applied.lock() = applied.clone();
            return Ok(());
        }
        self.add_to_buffer(writes, applied);
        let buffer = Arc::clone(&self.buffer.read());
        let limit = buffer.limit(buffer_bytes);
        if buffer.bytes() <= limit {
            return Ok(());
        }
        let needed = self.needed_changes()?;
        if buffer::size_of_all(&needed) > limit / 4 * 3 {
            return self.write_changes(needed);
        }
        self.replace_buffer(buffer.with_only(&needed));
        Ok(())
    }

    /// As `commit`, if the buffer has room for `writes`. Otherwise it changes nothing, and returns false.
    pub(super) fn commit_to_buffer(&self, writes: &WriteSet, applied: &Applied, buffer_bytes: usize) -> bool {
        let fits = !has_range(writes) && self.buffer.read().has_room(writes, buffer_bytes);
        if fits {
            self.add_to_buffer(writes, applied);
        }
        fits
    }

    fn add_to_buffer(&self, writes: &WriteSet, applied: &Applied) {
        // A slice of a log entry would keep the whole entry in memory.
        let own = |bytes: &Bytes| if bytes.is_unique() { bytes.clone() } else { Bytes::copy_from_slice(bytes) };
        Arc::make_mut(&mut self.buffer.write()).extend(writes.iter().filter_map(|write| match write {
            Write::Put { key, value } => Some((InlineKey::new(key), Some(own(value)))),
            Write::Delete { key } => Some((InlineKey::new(key), None)),
            Write::DeleteRange { .. } => None,
        }));
        *self.applied.lock() = applied.clone();
    }

    /// Gives all committed writes to RocksDB, in one batch with their position. So the database is always at the end of an entry.
    pub(super) fn write_back(&self) -> Result<(), String> {
        self.write_changes(self.needed_changes()?)
    }

    fn write_changes(&self, changes: Vec<Change>) -> Result<(), String> {
        // The batch gets only the capacity that the changes need: jemalloc maps new pages for each allocation of 8 MiB or more.
        let bytes =
            |(key, value): &Change| BATCH_KEY_BYTES + key.as_slice().len() + value.as_ref().map_or(0, Bytes::len);
        let mut batch = Batch::new(self, changes.iter().map(bytes).sum())?;
        // A header that cannot be read is for `apply` to report.
        let may_pack = self.has_packs() || packing::is_allowed(&RocksView::new(self)).unwrap_or(false);
        let pack_of = |(key, _): &Change| PackId::of(key.as_slice()).map(|(id, _)| id);
        for neighbours in changes.chunk_by(|one, next| pack_of(one) == pack_of(next)) {
            if !(may_pack && batch.pack(neighbours)?) {
                neighbours.iter().try_for_each(|(key, value)| batch.set(key.as_slice(), value.as_deref()))?;
            }
        }
        batch.write(&self.applied.lock())?;
        self.replace_buffer(WriteBuffer::default());
        Ok(())
    }

    fn replace_buffer(&self, new: WriteBuffer) {
        // The old buffer is freed after the lock.
        let _old = std::mem::replace(&mut *self.buffer.write(), Arc::new(new));
    }

    /// The changes in the buffer, without most deletions of keys that RocksDB does not have.
    fn needed_changes(&self) -> Result<Vec<Change>, String> {
        let buffer = Arc::clone(&self.buffer.read());
        // The first byte of a key decides its column family.
        let in_a_row =
            |a: &Change, b: &Change| a.1.is_none() && b.1.is_none() && a.0.as_slice().first() == b.0.as_slice().first();
        let mut needed = Vec::new();
        for row in buffer.pages().flat_map(|page| page.chunk_by(in_a_row)) {
            if row.len() < DELETIONS_IN_A_ROW || self.may_hold(row[0].0.as_slice(), row[row.len() - 1].0.as_slice())? {
                needed.extend_from_slice(row);
            }
        }
        Ok(needed)
    }

    /// False if RocksDB certainly has no key from `first` up to and including `last`, loose or packed.
    fn may_hold(&self, first: &[u8], last: &[u8]) -> Result<bool, String> {
        if let Some((low, high)) = packs::masks_between(first, &[last, &[0]].concat()).filter(|_| self.has_packs())
            && self.may_have_key(options::META, &low, high)?
        {
            return Ok(true);
        }
        self.may_hold_loose(first, last)
    }

    fn may_hold_loose(&self, first: &[u8], last: &[u8]) -> Result<bool, String> {
        self.may_have_key(name(Family::of(first)), first, [last, &[0]].concat())
    }

    fn may_have_key(&self, family_name: &str, from: &[u8], to: Vec<u8>) -> Result<bool, String> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        options.set_max_skippable_internal_keys(MOST_SKIPPED);
        let mut at = self.db.raw_iterator_cf_opt(family(&self.db, family_name)?, options);
        at.seek(from);
        Ok(at.valid() || at.status().is_err())
    }

    /// Syncs everything that was written back.
    pub(super) fn flush(&self) -> Result<(), String> {
        flush(&self.db)?;
        for (gc, name) in self.blob_gc.iter().zip([options::DATA, options::BODY, options::META]) {
            gc.adjust(&self.db, family(&self.db, name)?);
        }
        Ok(())
    }
}

fn has_range(writes: &WriteSet) -> bool {
    writes.iter().any(|write| matches!(write, Write::DeleteRange { .. }))
}

/// How far the state in `dir` is, read from the database. Changes nothing there.
pub(super) fn read_applied(options: &StateOptions, dir: &Path) -> Result<Applied, OpenError> {
    Generation::open_read_only(options, dir).map(|(_, applied)| applied)
}

/// Copies the database in `from` into the new directory `to`, and syncs it. Tables and blobs never change, so they get a
/// hard link. The other files are copied.
pub(super) fn link(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        let immutable = source.extension().is_some_and(|extension| extension == "sst" || extension == "blob");
        let noise = entry.file_name() == "LOCK" || entry.file_name().to_string_lossy().starts_with("LOG");
        if noise || !entry.file_type()?.is_file() {
            continue;
        }
        // Another file system does not allow a hard link.
        if !immutable || fs::hard_link(&source, &target).is_err() {
            fs::copy(&source, &target)?;
            fs::File::open(&target)?.sync_all()?;
        }
    }
    files::sync_dir(to)?;
    files::sync_dir(files::parent(to))
}

fn check_format(dir: &Path, db: &DB) -> Result<u32, OpenError> {
    let format = family(db, options::META)
        .and_then(|meta| db.get_cf(meta, FORMAT_KEY).map_err(String::from))
        .map_err(|says| OpenError::of_rocksdb(dir, &says))?;
    match format.as_deref().and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes) {
        Some(found) if found > FORMAT => Err(OpenError::Newer { path: dir.to_path_buf(), found, known: FORMAT }),
        Some(found) => Ok(found),
        None => Err(OpenError::Foreign {
            path: dir.to_path_buf(),
            expected: "a state of Ticketrail".into(),
            found: "something else: it has no format number".into(),
            way_out: "point the node at its own data directory",
        }),
    }
}

fn applied(db: &DB) -> Result<Applied, String> {
    match db.get_cf(family(db, options::META)?, APPLIED_KEY).map_err(String::from)? {
        Some(bytes) => codec::decode_applied(&bytes),
        None => Err("it does not say how far it is".into()),
    }
}

fn write(db: &DB, batch: WriteBatch) -> Result<(), String> {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    db.write_opt(batch, &options).map_err(String::from)
}

fn flush(db: &DB) -> Result<(), String> {
    let families = [family(db, options::DATA)?, family(db, options::BODY)?, family(db, options::META)?];
    db.flush_cfs_opt(&families, &FlushOptions::default()).map_err(String::from)
}

fn name(of: Family) -> &'static str {
    match of {
        Family::Data => options::DATA,
        Family::Body => options::BODY,
    }
}

fn family<'a>(db: &'a DB, name: &str) -> Result<&'a ColumnFamily, String> {
    db.cf_handle(name).ok_or_else(|| format!("it has no column family {name:?}"))
}

#[cfg(test)]
mod tests {
    use ticketrail_core::{GroupId, View as _};

    use super::*;

    /// Commits entry `index`: it puts 100 messages, and deletes those of the entry before.
    fn pass_messages(generation: &Generation, index: u32) {
        let keys = |index: u32| (0..100).map(move |at| Bytes::from([&b"m"[..], &index.to_be_bytes(), &[at]].concat()));
        let puts = keys(index).map(|key| Write::Put { key, value: Bytes::from_static(b"order") });
        let writes = keys(index - 1).map(|key| Write::Delete { key }).chain(puts).collect();
        generation.commit(&writes, &Applied::default(), 1 << 20).unwrap();
    }

    fn empty(temp: &Path) -> Generation {
        let options = StateOptions::new(temp.join("1"), GroupId(1));
        Generation::create(&options, &options.dir).unwrap();
        Generation::open(&options, OwnedDir::new(options.dir.clone()), 1).unwrap().0
    }

    #[test]
    fn messages_that_end_soon_never_reach_rocksdb() {
        let temp = tempfile::tempdir().unwrap();
        let generation = empty(temp.path());
        (1..=1_000).for_each(|index| pass_messages(&generation, index));
        generation.write_back().unwrap();
        let written = generation.db().latest_sequence_number();
        assert!((100..200).contains(&written), "{written} of 200,000 writes");
    }

    /// How many keys RocksDB gets for 6,400 messages, and then for the acks of all but every 64th. And the database's format.
    fn writes_of_a_backlog(state_format: u8) -> ([u64; 2], u32) {
        let temp = tempfile::tempdir().unwrap();
        let generation = empty(temp.path());
        let key = |sequence: u64| Bytes::from([&b"m"[..], &[0; 9], &sequence.to_be_bytes()].concat());
        let written = |writes: WriteSet| {
            let before = generation.db().latest_sequence_number();
            generation.commit(&writes, &Applied::default(), 1 << 30).unwrap();
            generation.write_back().unwrap();
            generation.db().latest_sequence_number() - before
        };
        written([Write::Put { key: "g".into(), value: vec![8, state_format].into() }].into_iter().collect());
        let stored = written((0..6_400).map(|at| Write::Put { key: key(at), value: key(at) }).collect());
        let acked = written((0..6_400).filter(|at| at % 64 != 5).map(|at| Write::Delete { key: key(at) }).collect());
        let left: Vec<_> = (5..6_400).step_by(64).map(|at| (key(at), key(at))).collect();
        assert_eq!(RocksView::new(&generation).scan(b"m", b"n", usize::MAX).unwrap(), left);
        ([stored, acked], check_format(temp.path(), generation.db()).unwrap())
    }

    #[test]
    fn a_backlog_is_packed_only_once_no_release_has_to_read_it_and_a_few_messages_keep_no_pack() {
        assert_eq!(writes_of_a_backlog(11), ([6_401, 6_301], 1));
        // Each of 100 packs and its mask are put, and then deleted, while its last message becomes loose.
        assert_eq!(writes_of_a_backlog(12), ([202, 302], 2));
    }

    #[test]
    fn a_view_shows_the_end_of_one_entry_while_others_are_committed_and_written_back() {
        let temp = tempfile::tempdir().unwrap();
        let generation = empty(temp.path());
        pass_messages(&generation, 1);
        let all = |view: &RocksView<'_>| view.scan(b"m", b"n", usize::MAX).unwrap();
        let early = RocksView::new(&generation);
        let first = all(&early);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for index in 2..1_000 {
                    pass_messages(&generation, index);
                    if index % 3 == 0 {
                        generation.write_back().unwrap();
                    }
                }
            });
            while !writer.is_finished() {
                assert_eq!(all(&RocksView::new(&generation)).len(), 100);
            }
        });
        assert_eq!(all(&early), first);
    }

    #[test]
    fn a_newer_and_a_foreign_database_are_refused() {
        let temp = tempfile::tempdir().unwrap();
        let options = StateOptions::new(temp.path().join("1"), GroupId(1));
        let dir = temp.path().join("db");
        let open = || {
            let owned = OwnedDir::new(dir.clone());
            owned.set_stays(true);
            Generation::open(&options, owned, 1)
        };
        Generation::create(&options, &dir).unwrap();
        let (generation, applied) = open().unwrap();
        assert_eq!(applied, Applied::default());
        let set = |format: Option<u32>| {
            let (generation, _) = open().unwrap();
            let mut batch = WriteBatch::default();
            let meta = family(generation.db(), options::META).unwrap();
            match format {
                Some(format) => batch.put_cf(meta, FORMAT_KEY, format.to_be_bytes()),
                None => batch.delete_cf(meta, FORMAT_KEY),
            }
            write(generation.db(), batch).unwrap();
            generation.flush().unwrap();
        };
        drop(generation);
        set(Some(7));
        let newer = open().err().unwrap();
        assert_eq!(newer, OpenError::Newer { path: dir.clone(), found: 7, known: 2 });
        assert_eq!(read_applied(&options, &dir), Err(newer));
        fs::remove_dir_all(&dir).unwrap();
        Generation::create(&options, &dir).unwrap();
        set(None);
        assert!(matches!(open().err(), Some(OpenError::Foreign { .. })));
        assert!(matches!(read_applied(&options, &dir), Err(OpenError::Foreign { .. })));
    }

    /// The most that the buffer holds while each entry puts and deletes so many keys.
    fn fullest(keys: usize, buffer_bytes: usize) -> usize {
        let temp = tempfile::tempdir().unwrap();
        let (generation, applied) = (empty(temp.path()), Applied::default());
        let commit = |first: usize| {
            let key = |number: usize, end: u8| Bytes::from([&number.to_be_bytes()[..], &[end]].concat());
            let both = |at| [Write::Put { key: key(at, 0), value: Bytes::new() }, Write::Delete { key: key(at, 1) }];
            generation.commit(&(first..first + keys).flat_map(both).collect(), &applied, buffer_bytes).unwrap();
            generation.buffer.read().bytes()
        };
        (0..2_000).step_by(keys).map(commit).max().unwrap()
    }

    #[test]
    fn small_entries_never_wait_for_a_large_write_back() {
        assert!(fullest(4, 600_000) <= 100_000);
        assert!(fullest(100, 600_000) > 500_000);
    }
}
