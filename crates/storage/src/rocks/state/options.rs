//! The settings of a state's RocksDB, and the reasons for them.

use std::path::PathBuf;
use std::sync::Arc;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType, LogLevel, Options,
};
use ticketrail_core::GroupId;

use crate::lock::DirLock;

/// The column family for small records.
pub(super) const DATA: &str = "data";
/// The column family for large message bodies.
pub(super) const BODY: &str = "body";
/// The column family for the store's own records: how far the state is, its format, and packs.
pub(super) const META: &str = "meta";
/// Values of so many bytes go to blob files. A smaller one costs less to move than to read by itself.
const BLOB_BYTES: u64 = 512;
/// The size of the block cache.
const CACHE_BYTES: usize = 32 << 20;

/// The size of the cache for packs. A receive of one message must not read its whole pack again.
const BLOB_CACHE_BYTES: usize = 8 << 20;

/// Where the state of a group is, and how much memory it may use.
#[derive(Clone)]
pub struct StateOptions {
    /// The directory of the group's generations. Its parent must exist.
    pub dir: PathBuf,
    /// The group.
    pub group: GroupId,
    /// The size of all memtables together, in bytes, including those that are being flushed.
    pub memtable_bytes: usize,
    /// The size of the write buffer before the memtables, in bytes. A message that ends there never reaches RocksDB.
    pub buffer_bytes: usize,
    /// The lock of the directory around it. The state keeps it until its databases are closed.
    pub lock: Option<Arc<DirLock>>,
    cache: Cache,
    blob_cache: Cache,
}

impl StateOptions {
    /// The settings for production, with caches of its own.
    pub fn new(dir: impl Into<PathBuf>, group: GroupId) -> StateOptions {
        let [cache, blob_cache] = [CACHE_BYTES, BLOB_CACHE_BYTES].map(Cache::new_lru_cache);
        StateOptions {
            dir: dir.into(),
            group,
            memtable_bytes: 64 << 20,
            buffer_bytes: 12 << 20,
            lock: None,
            cache,
            blob_cache,
        }
    }

    /// The same settings for another group. It shares the caches.
    pub fn sibling(&self, dir: impl Into<PathBuf>, group: GroupId) -> StateOptions {
        StateOptions { dir: dir.into(), group, ..self.clone() }
    }

    /// Frees the blocks that are not in use.
    pub(super) fn empty_cache(&self) {
        for (mut cache, bytes) in [(self.cache.clone(), CACHE_BYTES), (self.blob_cache.clone(), BLOB_CACHE_BYTES)] {
            cache.set_capacity(0);
            cache.set_capacity(bytes);
        }
    }
}

impl std::fmt::Debug for StateOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let StateOptions { dir, group, memtable_bytes, buffer_bytes, lock: _, cache: _, blob_cache: _ } = self;
        f.debug_struct("StateOptions")
            .field("dir", dir)
            .field("group", group)
            .field("memtable_bytes", memtable_bytes)
            .field("buffer_bytes", buffer_bytes)
            .finish_non_exhaustive()
    }
}

pub(super) fn database(options: &StateOptions) -> Result<Options, String> {
    // Closing a state must not wait for a flush. The log replays what is not flushed, and an orderly shutdown flushes
    // first. The Rust bindings have no setter for this option, nor for the second one.
    let mut db = Options::default()
        .get_options_from_string("avoid_flush_during_shutdown=true;max_manifest_space_amp_pct=0")
        .map_err(String::from)?;
    // RocksDB refuses a manifest whose last record a power failure has torn. So the manifest may not grow, by the percentage
    // above or by this size: each change writes a new one, which counts only once it is synced.
    db.set_max_manifest_file_size(1);
    db.set_manifest_preallocation_size(0);
    // Without a write-ahead log, the column families only stay consistent if they are flushed together.
    db.set_atomic_flush(true);
    db.set_db_write_buffer_size(options.memtable_bytes);
    db.set_paranoid_checks(true);
    db.set_max_background_jobs(2);
    // The disk gets a new file piece by piece. All of it at once would hold up the syncs of the log.
    db.set_bytes_per_sync(1 << 20);
    // A backlog is read in the order in which it was written. Without the kernel's read-ahead, `apply` would wait for the disk
    // at every page.
    db.set_advise_random_on_open(false);
    // Opening must not read the index of every table, so that a restart scans nothing.
    db.set_max_open_files(if options.group == GroupId::FIRST { 256 } else { 64 });
    db.set_skip_stats_update_on_db_open(true);
    db.set_keep_log_file_num(4);
    db.set_log_level(LogLevel::Warn);
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    Ok(db)
}

pub(super) fn families(options: &StateOptions) -> Vec<ColumnFamilyDescriptor> {
    // With blob files, compactions move only the keys and not the bodies. `blob_gc` says when blobs are moved.
    let with_blobs = |compression| {
        let mut family = family(options);
        family.set_enable_blob_files(true);
        family.set_min_blob_size(BLOB_BYTES);
        family.set_blob_compression_type(compression);
        family.set_blob_file_size(64 << 20);
        family.set_blob_gc_age_cutoff(1.0);
        family.set_blob_gc_force_threshold(0.5);
        family
    };
    // Each blob is compressed by itself, which gains little below a few KiB.
    let (mut data, body) = (with_blobs(DBCompressionType::None), with_blobs(DBCompressionType::Lz4));
    // A filter spares the search of the memtable for a new dedup id, which is not there.
    data.set_memtable_whole_key_filtering(true);
    data.set_memtable_prefix_bloom_ratio(0.02);
    // Packs are not compressed: that would cost every replica CPU time just while a backlog grows.
    let mut meta = with_blobs(DBCompressionType::None);
    meta.set_blob_cache(&options.blob_cache);
    vec![
        ColumnFamilyDescriptor::new(DATA, data),
        ColumnFamilyDescriptor::new(BODY, body),
        ColumnFamilyDescriptor::new(META, meta),
    ]
}

fn family(options: &StateOptions) -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(&options.cache);
    // Indexes and filters are split and kept in the block cache, so that memory does not grow with the backlog.
    blocks.set_cache_index_and_filter_blocks(true);
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_bloom_filter(10.0, false);
    let mut family = Options::default();
    family.set_block_based_table_factory(&blocks);
    family.set_compression_type(DBCompressionType::Lz4);
    family.set_write_buffer_size(options.memtable_bytes / 2);
    family.set_max_write_buffer_number(2);
    // A backlog changes only at its head and its tail. With small files and a small first level, compactions leave the
    // middle alone.
    family.set_target_file_size_base(4 << 20);
    family.set_max_bytes_for_level_base(16 << 20);
    // A queue leaves long runs of deleted keys. A file is compacted early if it has a longer run than one flush of a busy
    // queue writes, or little else.
    family.add_compact_on_deletion_collector_factory(65_536, 49_152, 0.75);
    family
}

#[cfg(test)]
mod tests {
    use ticketrail_core::Write;

    use super::*;
    use crate::rocks::state::RocksState;
    use crate::state::{Applied, StateStore as _};

    #[test]
    fn an_emptied_cache_fills_again() {
        let dir = tempfile::tempdir().unwrap();
        let options = StateOptions::new(dir.path().join("state"), GroupId::FIRST);
        let state = RocksState::open(options.clone()).unwrap();
        let key = |number: u32| [&[1][..], &number.to_be_bytes()].concat();
        let writes = (0..20_000).map(|number| Write::Put { key: key(number).into(), value: vec![7; 200].into() });
        state.commit(&writes.collect(), &Applied::default()).unwrap();
        state.flush().unwrap();
        for _ in 0..2 {
            assert!((0..20_000).all(|number| state.read(|view| view.get(&key(number))).unwrap().is_some()));
            assert!(options.cache.get_usage() > 3 << 20);
            state.empty_cache();
            assert!(options.cache.get_usage() < 1 << 20);
        }
    }
}
