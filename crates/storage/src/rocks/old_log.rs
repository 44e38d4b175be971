//! Converts a Raft log of format 1, which was a RocksDB, to segment files (ADR 0035). The entries of the first
//! release get their [`mark`] on the way.

use std::fs;
use std::path::Path;

use rocksdb::{DB, DBRecoveryMode, IteratorMode, Options};
use ticketrail_core::first_release::mark;

use crate::codec::{change_entry_in, decode, entry_in};
use crate::error::{OpenError, TREAT_AS_LOST};
use crate::files;
use crate::segment::{Append, Change, Committed, Kind, LogOptions, SegmentLog, Writer, list};

/// The entries. The key is `group | index` in big endian.
const LOG: &str = "log";
/// The positions, under `group | tag`, and the keys `format` and `owner`.
const META: &str = "meta";

/// Converts the log of `options` if it has format 1. After a crash at any point, the next call begins again or finishes.
pub(crate) fn convert(options: &LogOptions) -> Result<(), OpenError> {
    // A link may lead to another disk, and the log stays there.
    let dir =
        &fs::read_link(&options.dir).map_or(options.dir.clone(), |target| files::parent(&options.dir).join(target));
    // These directories are deleted, so they have names that no person would give to a copy.
    let (old, new) = (dir.with_extension("conversion-source"), dir.with_extension("conversion-target"));
    let has_segments = || list(dir).is_ok_and(|segments| !segments.is_empty());
    let failed = |error| OpenError::io("convert", dir, &error);
    let rename = |from: &Path, to: &Path| fs::rename(from, to).and_then(|()| files::sync_dir(files::parent(to)));
    if dir.join("CURRENT").exists() && !has_segments() {
        tracing::info!(dir = %dir.display(), "converts the raft log to segment files; earlier versions cannot read those");
        files::remove_dir(&new).map_err(failed)?;
        let copied =
            copy(options, &new).and_then(|()| SegmentLog::check(&LogOptions { dir: new.clone(), ..options.clone() }));
        if copied.is_err() {
            // The disk may be full, and the earlier version needs the space.
            files::remove_dir(&new).map_err(failed)?;
        }
        copied?;
        rename(dir, &old).map_err(failed)?;
    }
    if old.exists() && !dir.exists() {
        rename(&new, dir).map_err(failed)?;
    }
    if has_segments() { files::remove_dir(&old).map_err(failed) } else { Ok(()) }
}

/// Writes all that the old log holds into a new log in `to`, and syncs it.
fn copy(options: &LogOptions, to: &Path) -> Result<(), OpenError> {
    let corrupt = |reason: String| OpenError::corrupt(&options.dir, reason, TREAT_AS_LOST);
    let refused = |error: rocksdb::Error| OpenError::of_rocksdb(&options.dir, error.as_ref());
    let failed = |error| OpenError::io("write", to, &error);
    // By default, RocksDB drops all that follows a damaged record, votes included.
    let mut strict = Options::default();
    strict.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    strict.set_track_and_verify_wals_in_manifest(true);
    strict.set_max_open_files(128);
    let db = DB::open_cf_for_read_only(&strict, &options.dir, [LOG, META], false).map_err(refused)?;
    let family = |name| db.cf_handle(name).ok_or_else(|| corrupt(format!("it has no column family {name:?}")));
    let mut is_of_first_release = true;
    for pair in db.iterator_cf(family(LOG)?, IteratorMode::Start) {
        is_of_first_release &= entry_in(pair.map_err(refused)?.1).map_err(corrupt)?.is_none_or(mark::is_possible);
    }
    let owner = db.get_cf(family(META)?, b"owner").map_err(refused)?.unwrap_or_default();
    let mut writer =
        Writer::create(to, String::from_utf8_lossy(&owner).into(), options.segment_bytes).map_err(failed)?;
    for name in [META, LOG] {
        for pair in db.iterator_cf(family(name)?, IteratorMode::Start) {
            let (key, mut value) = pair.map_err(refused)?;
            if name == LOG && is_of_first_release {
                value = change_entry_in(value, mark::marked).map_err(corrupt)?;
            }
            if !matches!(&*key, b"format" | b"owner") {
                writer.write(vec![change(&key, value).map_err(corrupt)?]).map_err(failed)?;
            }
        }
    }
    writer.sync().and_then(|()| files::sync_dir(files::parent(to))).map_err(failed)
}

fn change(key: &[u8], value: Box<[u8]>) -> Result<Change, String> {
    let unknown = || format!("it has the unknown key {key:?}");
    let (group, rest) = key.split_first_chunk().ok_or_else(unknown)?;
    let kind = match rest {
        [1] => Kind::Vote(decode("the vote", value)?),
        [2] => Kind::Purge(decode("the purged position", value)?),
        [3] => Kind::Committed(Committed { last: Some(decode("the committed position", value)?) }),
        index => {
            let index = u64::from_be_bytes(index.try_into().map_err(|_| unknown())?);
            Kind::Append(Append { index, record: decode("an entry", value)? })
        }
    };
    Ok(Change { group: u32::from_be_bytes(*group), kind: Some(kind) })
}

#[cfg(test)]
mod tests {
    use ticketrail_core::GroupId;

    use super::*;
    use crate::log::{LeaderId, LogId, LogRecord, LogState, Payload, RaftLog as _, Vote};
    use crate::watermark::{self, Watermarks};

    /// A log of format 1 that is purged up to entry 8, and holds one entry.
    fn old_log(dir: &Path, entry: u8) -> LogOptions {
        let options = LogOptions::new(dir.join("raft"), dir.join("WATERMARK"));
        watermark::write(&options.watermark, &Watermarks::new()).unwrap();
        let mut create = Options::default();
        create.create_if_missing(true);
        create.create_missing_column_families(true);
        let db = DB::open_cf(&create, &options.dir, [LOG, META]).unwrap();
        let put = |name, key: &[u8], value: &[u8]| db.put_cf(db.cf_handle(name).unwrap(), key, value).unwrap();
        put(META, b"format", &[0, 0, 0, 1]);
        put(META, &[0, 0, 0, 1, 1], &[1, 8, 4, 16, 3, 24, 1]);
        put(META, &[0, 0, 0, 1, 2], &[1, 10, 6, 8, 4, 16, 3, 24, 8, 16, 70]);
        put(META, &[0, 0, 0, 1, 3], &[1, 8, 4, 16, 3, 24, 9]);
        put(LOG, &[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, entry], &[1, 8, 4, 16, 3, 24, 2, 34, 2, b'h', b'i', 40, 72]);
        options
    }

    #[test]
    fn all_is_there_after_a_crash_at_any_step() {
        for steps in 0..=3 {
            let temp = tempfile::tempdir().unwrap();
            let options = old_log(temp.path(), 9);
            let (old, new) = (temp.path().join("raft.conversion-source"), temp.path().join("raft.conversion-target"));
            let all: [&dyn Fn(); 3] =
                [&|| copy(&options, &new).unwrap(), &|| fs::rename(&options.dir, &old).unwrap(), &|| {
                    fs::rename(&new, &options.dir).unwrap()
                }];
            all[..steps].iter().for_each(|step| step());
            convert(&options).unwrap();
            assert!(!old.exists() && !new.exists());
            let (log, group) = (SegmentLog::open(options).unwrap(), GroupId(1));
            let leader = LeaderId { term: 4, node: 3 };
            let (id, vote) = (|index| LogId { leader, index }, Some(Vote { leader, committed: true }));
            assert_eq!(
                log.state(group),
                LogState { purged: Some(id(8)), last: Some(id(9)), vote, committed: Some(id(9)) }
            );
            assert_eq!(
                log.read(group, 0..99, 99).unwrap(),
                [LogRecord { id: id(9), payload: Payload::Normal("hi".into()) }]
            );
            assert_eq!(log.held_bytes(group), 2);
        }
    }

    #[test]
    fn a_link_stays_and_old_files_never_replace_a_converted_log() {
        let temp = tempfile::tempdir().unwrap();
        let options = old_log(temp.path(), 9);
        fs::rename(&options.dir, temp.path().join("elsewhere")).unwrap();
        std::os::unix::fs::symlink("elsewhere", &options.dir).unwrap();
        convert(&options).unwrap();
        let segment = || fs::read(temp.path().join("elsewhere/0000000001.log")).unwrap();
        let converted = segment();
        fs::write(options.dir.join("CURRENT"), "").unwrap();
        fs::write(options.dir.join("000004.log"), "").unwrap();
        convert(&options).unwrap();
        SegmentLog::check(&options).unwrap();
        assert!(options.dir.is_symlink() && segment() == converted);
    }

    #[test]
    fn a_hole_behind_the_purged_entries_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let options = old_log(temp.path(), 12);
        let refused = convert(&options).unwrap_err().to_string();
        assert!(
            options.dir.join("CURRENT").exists() && !temp.path().join("raft.conversion-target").exists(),
            "the old log stays"
        );
        assert!(refused.contains("purged up to entry 8") && refused.contains("first entry is 12"), "{refused}");
    }
}
