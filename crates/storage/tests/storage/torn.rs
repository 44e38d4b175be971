//! Writes that a power failure has torn by sectors. The log opens without them, unless they are known to have been synced.
//! The state makes no write that could be torn in a file that a start reads.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use tempfile::TempDir;
use ticketrail_core::{GroupId, Write};
use ticketrail_storage::OpenError;
use ticketrail_storage::log::RaftLog as _;
use ticketrail_storage::rocks::{RocksState, StateOptions};
use ticketrail_storage::segment::{LogOptions, SegmentLog};
use ticketrail_storage::state::{Applied, StateStore as _};

use crate::log_files::options;
use crate::model::{DEADLINE, Op, call_durably, id, record};

const SECTOR: usize = 512;
const GROUP: GroupId = GroupId::FIRST;
/// The last entry before the writes that are torn.
const ACKNOWLEDGED: u64 = 4;

/// A closed log whose watermark knows of no entry, so that only the file tells what was synced.
struct Written {
    dir: TempDir,
    newest: PathBuf,
    content: Vec<u8>,
    /// Where the writes after the acknowledged entry begin.
    synced: usize,
    watermark: Vec<u8>,
}

impl Written {
    /// `more` gets the log with the acknowledged entries, and its file.
    fn new(more: impl FnOnce(&SegmentLog, &Path)) -> Written {
        let dir = tempfile::tempdir().unwrap();
        let log = SegmentLog::open(options(dir.path())).unwrap();
        let newest = dir.path().join("raft/0000000001.log");
        let watermark = fs::read(dir.path().join("WATERMARK")).unwrap();
        (0..=ACKNOWLEDGED).for_each(|index| append(&log, index, 200));
        let synced = length(&newest);
        more(&log, &newest);
        drop(log);
        Written { content: fs::read(&newest).unwrap(), dir, newest, synced, watermark }
    }

    /// The part of each sector that the later writes have filled.
    fn sectors(&self) -> Vec<Range<usize>> {
        let part = |sector: usize| (sector * SECTOR).max(self.synced)..((sector + 1) * SECTOR).min(self.content.len());
        (self.synced / SECTOR..self.content.len().div_ceil(SECTOR)).map(part).collect()
    }

    /// Opens the log with zeros in place of `lost`.
    fn open_without(&self, lost: impl IntoIterator<Item = Range<usize>>) -> Result<SegmentLog, OpenError> {
        let mut left = self.content.clone();
        lost.into_iter().for_each(|range| left[range].fill(0));
        fs::write(&self.newest, &left).unwrap();
        fs::write(self.dir.path().join("WATERMARK"), &self.watermark).unwrap();
        let opened = SegmentLog::open(options(self.dir.path()));
        assert!(opened.is_ok() || fs::read(&self.newest).unwrap() == left, "a refusal changes nothing");
        opened
    }

    /// Loses each choice of the later sectors in turn.
    fn check_each_tear(&self) {
        let sectors = self.sectors();
        assert!((3..=7).contains(&sectors.len()), "{sectors:?}");
        let acknowledged: Vec<_> = (0..=ACKNOWLEDGED).map(|index| record(1, index, 200)).collect();
        for pattern in 1..1_u32 << sectors.len() {
            let lost = sectors.iter().enumerate().filter(|(nth, _)| pattern >> nth & 1 == 1).map(|(_, at)| at.clone());
            let log = self.open_without(lost).unwrap_or_else(|error| panic!("without sectors {pattern:b}: {error}"));
            assert_eq!(log.read(GROUP, 0..99, usize::MAX).unwrap(), acknowledged, "without sectors {pattern:b}");
            // What was dropped must not show again behind a shorter write.
            append(&log, ACKNOWLEDGED + 1, 10);
            drop(log);
            let log = SegmentLog::open(options(self.dir.path())).unwrap();
            assert_eq!(log.read(GROUP, ACKNOWLEDGED + 1..99, usize::MAX).unwrap(), [record(1, ACKNOWLEDGED + 1, 10)]);
        }
    }
}

fn append(log: &SegmentLog, index: u64, bytes: usize) {
    call_durably(log, &Op::Append(GROUP, vec![record(1, index, bytes)]));
}

fn length(file: &Path) -> usize {
    fs::metadata(file).unwrap().len() as usize
}

/// Writes a frame that causes no sync.
fn write_unsynced(log: &SegmentLog, file: &Path) {
    let (before, until) = (length(file), Instant::now() + DEADLINE);
    log.save_committed(GROUP, Some(id(1, ACKNOWLEDGED)));
    while length(file) == before {
        assert!(Instant::now() < until, "the frame is not written");
        thread::yield_now();
    }
}

#[test]
fn the_last_write_may_lack_any_of_its_sectors() {
    Written::new(|log, _| append(log, ACKNOWLEDGED + 1, 1_800)).check_each_tear();
}

#[test]
fn all_frames_since_the_last_sync_may_lack_any_of_their_sectors() {
    let written = Written::new(|log, file| {
        (0..30).for_each(|_| write_unsynced(log, file));
        append(log, ACKNOWLEDGED + 1, 700);
    });
    written.check_each_tear();
}

#[test]
fn the_first_write_to_a_new_segment_may_be_torn_and_so_may_its_creation() {
    let mut written = Written::new(|_, _| {});
    let small = LogOptions { segment_bytes: 1_000, ..options(written.dir.path()) };
    let second = written.newest.with_file_name("0000000002.log");
    fs::write(second.with_extension("log.tmp"), [0; 100]).unwrap();
    append(&SegmentLog::open(small).unwrap(), ACKNOWLEDGED + 1, 1_800);
    written.content = fs::read(&second).unwrap();
    written.newest = second;
    // The file has got its name with the first frame, which is a header of 12 bytes and the index.
    written.synced = 12 + u32::from_le_bytes(*written.content.first_chunk().unwrap()) as usize;
    written.check_each_tear();
    assert!(matches!(written.open_without(Some(0..SECTOR)), Err(OpenError::Corrupt { .. })));
}

#[test]
fn a_lost_sector_is_damage_if_a_later_frame_knows_of_the_sync() {
    let mut end = 0;
    let written = Written::new(|log, file| {
        append(log, ACKNOWLEDGED + 1, 1_800);
        end = length(file);
        (0..30).for_each(|_| write_unsynced(log, file));
    });
    for lost in written.sectors().into_iter().filter(|sector| sector.start < end) {
        let refused =
            written.open_without(Some(lost.clone())).err().unwrap_or_else(|| panic!("opened without {lost:?}"));
        assert!(refused.to_string().contains(&format!("damaged at byte {}", written.synced)), "{refused}");
    }
}

#[test]
fn a_lost_sector_is_damage_if_the_watermark_knows_of_the_sync() {
    let mut written = Written::new(|log, _| append(log, ACKNOWLEDGED + 1, 1_800));
    written.watermark = fs::read(written.dir.path().join("WATERMARK")).unwrap();
    for lost in written.sectors() {
        assert!(matches!(written.open_without(Some(lost.clone())), Err(OpenError::Behind { .. })), "without {lost:?}");
    }
}

#[test]
fn zeros_that_are_no_sector_are_damage() {
    let written = Written::new(|log, _| append(log, ACKNOWLEDGED + 1, 1_800));
    let Range { start, end } = written.sectors()[1];
    for lost in [start + 1..end, start..end - 1] {
        assert!(matches!(written.open_without(Some(lost)), Err(OpenError::Corrupt { .. })));
    }
}

#[test]
fn the_manifest_that_a_start_would_read_is_never_written_to() {
    let dir = tempfile::tempdir().unwrap();
    let state = RocksState::open(StateOptions::new(dir.path().join("1"), GROUP)).unwrap();
    let (database, mut manifests) = (dir.path().join("1/1"), Vec::new());
    // That is enough for compactions, and for the garbage collection of blobs.
    for index in 0..12 {
        let name = fs::read_to_string(database.join("CURRENT")).unwrap();
        // A compaction may have replaced it by now.
        if let Ok(file) = fs::File::open(database.join(name.trim())) {
            manifests.push((file.metadata().unwrap().len(), file));
        }
        let put = Write::Put { key: "m".into(), value: vec![index as u8; 2_000].into() };
        state
            .commit(&[put].into_iter().collect(), &Applied { last: Some(id(1, index)), ..Applied::default() })
            .unwrap();
        state.flush().unwrap();
    }
    drop(state);
    assert!(!manifests.is_empty());
    assert!(manifests.iter().all(|(length, file)| file.metadata().unwrap().len() == *length), "{manifests:?}");
}
