//! The checksums of the applied state that the log in files keeps.

use std::fs;
use std::thread;
use std::time::Instant;

use ticketrail_core::GroupId;
use ticketrail_storage::log::{RaftLog as _, StateChecksum};
use ticketrail_storage::segment::{LogOptions, SegmentLog};

use crate::log_files::options;
use crate::model::{DEADLINE, Op, call_durably, id, record};

const GROUP: GroupId = GroupId::FIRST;

fn checksum(index: u64) -> StateChecksum {
    StateChecksum::new(id(1, index), 1_000 + index)
}

fn append_and_apply(log: &SegmentLog, index: u64, bytes: usize) {
    call_durably(log, &Op::Append(GROUP, vec![record(1, index, bytes)]));
    log.save_checksum(GROUP, checksum(index));
}

#[test]
fn an_idle_log_writes_the_last_checksum_without_a_sync() {
    let dir = tempfile::tempdir().unwrap();
    // Nothing else may wake the committer.
    let log = SegmentLog::open(LogOptions { tail_age: 10 * DEADLINE, ..options(dir.path()) }).unwrap();
    for index in 0..20 {
        append_and_apply(&log, index, 10);
        let until = Instant::now() + DEADLINE;
        while log.checksums(GROUP) != [checksum(index)] {
            assert!(Instant::now() < until, "the checksum of entry {index} is not written");
            thread::yield_now();
        }
    }
    assert_eq!(log.syncs().entries.read().count(), 20);
}

#[test]
fn one_checksum_for_each_mebibyte_is_kept_over_segments_until_its_entry_is_purged() {
    let dir = tempfile::tempdir().unwrap();
    let open = || SegmentLog::open(LogOptions { segment_bytes: 2 << 20, ..options(dir.path()) }).unwrap();
    let log = open();
    log.save_checksum(GroupId(2), checksum(77));
    (0..16).for_each(|index| append_and_apply(&log, index, 300 << 10));
    drop(log);
    let log = open();
    let kept = log.checksums(GROUP);
    assert!((4..=7).contains(&kept.len()) && kept.last() == Some(&checksum(15)), "{kept:?}");
    assert!(kept.windows(2).all(|pair| (1..=4).contains(&(pair[1].at.index - pair[0].at.index))), "{kept:?}");
    log.purge(GROUP, kept[1].at).unwrap();
    drop(log);
    let log = open();
    assert_eq!((log.checksums(GROUP), log.checksums(GroupId(2))), (kept[2..].to_vec(), vec![checksum(77)]));
}

#[test]
fn a_torn_checksum_leaves_the_one_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let log = SegmentLog::open(options(dir.path())).unwrap();
    append_and_apply(&log, 0, 10);
    append_and_apply(&log, 1, 10);
    drop(log);
    let file = dir.path().join("raft/0000000001.log");
    let whole = fs::read(&file).unwrap();
    for lost in 1..30 {
        fs::write(&file, [&whole[..whole.len() - lost], &vec![0; lost]].concat()).unwrap();
        let log = SegmentLog::open(options(dir.path())).unwrap();
        assert_eq!((log.state(GROUP).last, log.checksums(GROUP)), (Some(id(1, 1)), vec![checksum(0)]), "{lost} bytes");
    }
}
