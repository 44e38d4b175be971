//! Decides when RocksDB collects the garbage in blob files.
//!
//! A blob file is deleted once all its blobs are. In a queue, that happens by itself. Garbage collection moves the live blobs
//! out of old files at every compaction, so it would copy a backlog again and again. It is needed only where a few messages stay
//! behind and hold on to many files.

use parking_lot::Mutex;
use rocksdb::{ColumnFamily, DB};

/// Less garbage is not worth collecting, in bytes.
const LEAST_GARBAGE: u64 = 32 << 20;

/// Whether garbage collection is on in one column family. It is off at the start.
#[derive(Default)]
pub(super) struct BlobGc(Mutex<bool>);

impl BlobGc {
    /// Turns garbage collection on while most of the blob files is garbage. So it copies fewer bytes than it frees.
    pub(super) fn adjust(&self, db: &DB, family: &ColumnFamily) {
        let bytes = |name| db.property_int_value_cf(family, name).ok().flatten().unwrap_or(0);
        let (garbage, all) = (bytes("rocksdb.live-blob-file-garbage-size"), bytes("rocksdb.live-blob-file-size"));
        let is_due = garbage >= LEAST_GARBAGE && garbage > all / 2;
        let mut is_on = self.0.lock();
        if *is_on != is_due {
            match db.set_options_cf(family, &[("enable_blob_garbage_collection", &is_due.to_string())]) {
                Ok(()) => *is_on = is_due,
                // The next flush tries again.
                Err(error) => tracing::warn!(%error, "the garbage collection of the state could not be switched"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;
    use ticketrail_core::{Family, GroupId, Write};

    use crate::rocks::state::{RocksState, StateOptions};
    use crate::state::{Applied, StateStore as _};

    /// Flushes, and messages of 4 KiB in each.
    const BACKLOG: (u32, u32) = (6, 4_096);

    fn blob_files(dir: &Path) -> Vec<(String, u64)> {
        let files = std::fs::read_dir(dir.join("1")).unwrap().map(Result::unwrap);
        let blobs = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "blob"));
        // RocksDB may delete a file meanwhile.
        blobs.filter_map(|file| Some((file.file_name().into_string().ok()?, file.metadata().ok()?.len()))).collect()
    }

    #[test]
    fn a_backlog_is_written_once_and_a_few_messages_do_not_keep_its_files() {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("state");
        let state = RocksState::open(StateOptions::new(&dir, GroupId::FIRST)).unwrap();
        let key = |number: u32| Bytes::from([&b"m"[..], &number.to_be_bytes()].concat());
        let body = |number: u32| Bytes::from(number.to_be_bytes().repeat(1_024));
        let flush_and_compact = |writes: Vec<Write>| {
            state.commit(&writes.into_iter().collect(), &Applied::default()).unwrap();
            state.flush().unwrap();
            let generation = state.now().0;
            let data = generation.family(Family::Data).unwrap();
            generation.db().compact_range_cf(data, None::<&[u8]>, None::<&[u8]>);
            generation.db().wait_for_compact(&rocksdb::WaitForCompactOptions::default()).unwrap();
        };
        let (mut files, all) = (Vec::new(), BACKLOG.0 * BACKLOG.1);
        for flush in 0..BACKLOG.0 {
            // These keys are spread over the whole backlog, so each compaction covers all of it.
            let numbers = (flush..all).step_by(BACKLOG.0 as usize);
            flush_and_compact(numbers.map(|number| Write::Put { key: key(number), value: body(number) }).collect());
            let earlier = std::mem::replace(&mut files, blob_files(&dir));
            assert!(earlier.iter().all(|file| files.contains(file)), "{earlier:?} became {files:?}");
        }
        assert_eq!(files.len(), BACKLOG.0 as usize);
        let stays = |number: &u32| number.is_multiple_of(101);
        flush_and_compact(
            (0..all).filter(|number| !stays(number)).map(|number| Write::Delete { key: key(number) }).collect(),
        );
        // The flush after the compaction sees the garbage.
        flush_and_compact(vec![Write::Delete { key: key(1) }]);
        let (generation, before) = (state.now().0, files.iter().map(|(_, bytes)| bytes).sum::<u64>());
        let data = generation.family(Family::Data).unwrap();
        let after = generation.db().property_int_value_cf(data, "rocksdb.live-blob-file-size").unwrap().unwrap();
        assert!(after < before / 10, "{after} of {before} bytes");
        let left = state.read(|view| view.scan(b"m", b"n", usize::MAX)).unwrap();
        assert_eq!(left, (0..all).filter(stays).map(|number| (key(number), body(number))).collect::<Vec<_>>());
    }
}
