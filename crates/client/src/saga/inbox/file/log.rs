//! The file of an inbox: frames of records, appended and synced. The last frame of a record counts.
//!
//! A frame is written and synced as a whole before the next one begins. So a crash can only tear the last frame, which
//! nobody was told of. It is cut off when the file is opened. A damaged frame with a good one behind it is no torn one: then
//! the file is refused.
//!
//! | A frame | |
//! |---|---|
//! | 4 bytes | [`MARK`] |
//! | 4 bytes | length of the records, little-endian |
//! | 4 bytes | CRC-32 of the length and the records |
//! | the records | protobuf: [`Frame`] |
//!
//! When the file is more than twice as large as what it must hold, it is written anew beside the old one, and renamed.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message as _;

use super::super::table::Table;
use super::super::{InboxError, Record, State};

/// The start of each frame. The last byte is the version of the format.
const MARK: [u8; 4] = *b"TRi\x01";
/// What stands before the records of a frame.
const HEAD: usize = 12;
/// A frame ends when it has this size, in bytes; one record always fits.
const FRAME: usize = 1 << 20;
/// A file that is smaller is never written anew.
const SMALL: u64 = 1 << 20;

/// Records that were written together.
#[derive(Clone, PartialEq, prost::Message)]
struct Frame {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Stored>,
}

/// A record in the file.
#[derive(Clone, PartialEq, prost::Message)]
struct Stored {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(uint64, tag = "2")]
    epoch: u64,
    /// Milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    changed_at_ms: u64,
    #[prost(enumeration = "Kind", tag = "4")]
    kind: i32,
    /// Of a call that began: whether an earlier one had begun too.
    #[prost(bool, tag = "5")]
    repeated: bool,
    #[prost(bytes = "bytes", optional, tag = "6")]
    result: Option<Bytes>,
    /// Of an undo: since when, in milliseconds since 1970.
    #[prost(uint64, tag = "7")]
    since_ms: u64,
}

/// The states, with the numbers that files hold. They never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
enum Kind {
    Unknown = 0,
    Begun = 1,
    Failed = 2,
    Done = 3,
    Undoing = 4,
    Undone = 5,
}

fn to_ms(at: SystemTime) -> u64 {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

fn of_ms(ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms)).unwrap_or(SystemTime::UNIX_EPOCH)
}

impl Stored {
    fn new(key: &str, record: &Record) -> Self {
        let empty = Self { key: key.to_owned(), ..Default::default() };
        let stored = match &record.state {
            State::Begun { repeated } => Self { kind: Kind::Begun.into(), repeated: *repeated, ..empty },
            State::Failed => Self { kind: Kind::Failed.into(), ..empty },
            State::Done { result } => Self { kind: Kind::Done.into(), result: Some(result.clone()), ..empty },
            State::Undoing { since, result } => {
                Self { kind: Kind::Undoing.into(), since_ms: to_ms(*since), result: result.clone(), ..empty }
            }
            State::Undone => Self { kind: Kind::Undone.into(), ..empty },
        };
        Self { epoch: record.epoch, changed_at_ms: to_ms(record.changed_at), ..stored }
    }

    /// `None`: a state of a newer version.
    fn read(self) -> Option<(String, Record)> {
        let state = match self.kind() {
            Kind::Unknown => return None,
            Kind::Begun => State::Begun { repeated: self.repeated },
            Kind::Failed => State::Failed,
            Kind::Done => State::Done { result: self.result.unwrap_or_default() },
            Kind::Undoing => State::Undoing { since: of_ms(self.since_ms), result: self.result },
            Kind::Undone => State::Undone,
        };
        Some((self.key, Record { state, epoch: self.epoch, changed_at: of_ms(self.changed_at_ms) }))
    }
}

/// The file, and its records in memory.
#[derive(Debug)]
pub(super) struct Log {
    path: PathBuf,
    /// Locked as long as the log is open. The file itself cannot be locked, since it is replaced.
    lock: File,
    /// `None`: a write failed, and what the file holds is not known.
    open: Option<Open>,
    keep: Duration,
    max_bytes: u64,
}

impl Drop for Log {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread is starting has a copy of the descriptor until its exec.
        let _ = self.lock.unlock();
    }
}

#[derive(Debug)]
struct Open {
    file: File,
    len: u64,
    table: Table,
    /// Changes that are not in the file yet.
    pending: Vec<Stored>,
}

impl Log {
    /// Opens the file, or creates it.
    pub(super) fn open(path: &Path, keep: Duration, max_bytes: u64, now: SystemTime) -> Result<Self, InboxError> {
        let error = |error| InboxError::File { path: path.to_owned(), error };
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(beside(path, ".lock"));
        let lock = lock.map_err(error)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(InboxError::InUse { path: path.to_owned() }),
            Err(TryLockError::Error(failed)) => return Err(error(failed)),
        }
        let mut log = Self { path: path.to_owned(), lock, open: None, keep, max_bytes };
        log.open = Some(log.read(now)?);
        Ok(log)
    }

    /// Reads the file, and writes it anew if it is not there yet.
    fn read(&self, now: SystemTime) -> Result<Open, InboxError> {
        let mut table = Table::new(self.keep, self.max_bytes);
        let opened = OpenOptions::new().read(true).write(true).open(&self.path);
        let mut file = match opened {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return self.write_anew(table, now).map_err(|error| self.error(&error));
            }
            Err(error) => return Err(self.error(&error)),
        };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(|error| self.error(&error))?;
        let len = self.replay(&bytes, &mut table)?;
        if len < bytes.len() {
            tracing::info!(path = ?self.path, bytes = bytes.len() - len, "truncated an incomplete write left by a crash");
            let cut = file.set_len(len as u64).and_then(|()| file.sync_all());
            cut.map_err(|error| self.error(&error))?;
        }
        file.seek(SeekFrom::End(0)).map_err(|error| self.error(&error))?;
        Ok(Open { file, len: len as u64, table, pending: Vec::new() })
    }

    /// Puts all records of `bytes` into the table, and returns where the last good frame ends.
    fn replay(&self, bytes: &[u8], table: &mut Table) -> Result<usize, InboxError> {
        let damaged =
            |offset: usize, found| Err(InboxError::Damaged { path: self.path.clone(), offset: offset as u64, found });
        let mut end = 0;
        while let Some((frame, len)) = frame_at(&bytes[end..]) {
            for stored in frame.records {
                let Some((key, record)) = stored.read() else { return damaged(end, "a record of a newer version") };
                table.put(key, record);
            }
            end += len;
        }
        let rest = &bytes[end..];
        if end == 0 && !rest.is_empty() {
            return damaged(0, "something else");
        }
        let marks = rest.windows(MARK.len()).enumerate().filter(|(_, window)| *window == MARK);
        if marks.into_iter().any(|(at, _)| frame_at(&rest[at..]).is_some()) {
            return damaged(end, "a damaged one, followed by valid ones");
        }
        Ok(end)
    }

    /// Changes a record in memory. [`Log::sync`] writes it.
    pub(super) fn change(
        &mut self,
        key: String,
        now: SystemTime,
        change: impl FnOnce(Option<Record>, SystemTime) -> Record,
    ) -> Result<(), InboxError> {
        if self.open.is_none() {
            // What a failed sync left in the system's cache may not be on disk. So everything is written anew.
            let Open { table, .. } = self.read(now)?;
            self.open = Some(self.write_anew(table, now).map_err(|error| self.error(&error))?);
        }
        let Some(open) = &mut self.open else { return Err(InboxError::Closed) };
        let before = open.table.get(&key).cloned();
        if before.is_none() {
            open.table.make_room(now)?;
        }
        let record = change(before.clone(), now);
        if before.as_ref() != Some(&record) {
            open.pending.push(Stored::new(&key, &record));
            open.table.put(key, record);
        }
        Ok(())
    }

    /// Writes all changes, and syncs them. If that fails, the file is read anew before the next change.
    pub(super) fn sync(&mut self, now: SystemTime) -> io::Result<()> {
        let Some(mut open) = self.open.take() else { return Ok(()) };
        if !open.pending.is_empty() {
            let frames = frames(std::mem::take(&mut open.pending));
            for frame in frames {
                // A frame at a time, so that only the last one can be torn.
                open.file.write_all(&frame)?;
                open.file.sync_data()?;
                open.len += frame.len() as u64;
            }
        }
        if open.len > SMALL && open.len > open.table.bytes().saturating_mul(2) {
            let Open { table, .. } = open;
            open = self.write_anew(table, now)?;
        }
        self.open = Some(open);
        Ok(())
    }

    /// Writes all records into a new file, without the old ones, and puts it in place of the present one.
    fn write_anew(&self, mut table: Table, now: SystemTime) -> io::Result<Open> {
        table.forget_old(now);
        let new = beside(&self.path, ".new");
        let mut file = OpenOptions::new().create(true).truncate(true).write(true).open(&new)?;
        let mut len = 0;
        let mut records = table.records().map(|(key, record)| Stored::new(key, record)).peekable();
        // The first frame may be empty: a file without a frame is no inbox.
        loop {
            let frame = next_frame(&mut records);
            file.write_all(&frame)?;
            len += frame.len() as u64;
            if records.peek().is_none() {
                break;
            }
        }
        drop(records);
        file.sync_all()?;
        std::fs::rename(&new, &self.path)?;
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        File::open(folder)?.sync_all()?;
        Ok(Open { file, len, table, pending: Vec::new() })
    }

    pub(super) fn error(&self, error: &io::Error) -> InboxError {
        // An error of the system cannot be copied, and a batch needs it more than once.
        let error = error.raw_os_error().map_or_else(|| error.kind().into(), io::Error::from_raw_os_error);
        InboxError::File { path: self.path.clone(), error }
    }
}

/// The file beside `path` whose name ends with `end`.
fn beside(path: &Path, end: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(end);
    name.into()
}

/// The frame at the start of `bytes`, and its length. `None`: there is no good one.
fn frame_at(bytes: &[u8]) -> Option<(Frame, usize)> {
    let (head, rest) = bytes.split_at_checked(HEAD)?;
    let (mark, head) = head.split_at(MARK.len());
    let (len, crc) = head.split_at(4);
    let payload = rest.get(..usize::try_from(u32::from_le_bytes(len.try_into().ok()?)).ok()?)?;
    let good = mark == MARK && checksum(len, payload).to_le_bytes() == crc;
    let frame = good.then(|| Frame::decode(payload).ok()).flatten()?;
    Some((frame, HEAD + payload.len()))
}

fn checksum(len: &[u8], payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(len);
    crc.update(payload);
    crc.finalize()
}

/// The records as frames.
fn frames(records: Vec<Stored>) -> Vec<Vec<u8>> {
    let mut records = records.into_iter().peekable();
    let mut frames = Vec::new();
    while records.peek().is_some() {
        frames.push(next_frame(&mut records));
    }
    frames
}

/// Takes as many records as one frame holds.
fn next_frame(records: &mut std::iter::Peekable<impl Iterator<Item = Stored>>) -> Vec<u8> {
    let mut frame = Frame::default();
    let mut size = 0;
    while size < FRAME
        && let Some(record) = records.next()
    {
        size += record.encoded_len();
        frame.records.push(record);
    }
    let payload = frame.encode_to_vec();
    // A record has at most a result of 1 MiB, so the length fits.
    let len = u32::try_from(payload.len()).unwrap_or(u32::MAX).to_le_bytes();
    [&MARK, &len, &checksum(&len, &payload).to_le_bytes(), payload.as_slice()].concat()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::super::table::{KEEP, MAX_BYTES};
    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;

    fn open(path: &Path) -> Result<Log, InboxError> {
        Log::open(path, KEEP, MAX_BYTES, NOW)
    }

    fn done(result: impl Into<Bytes>) -> Record {
        Record { state: State::Done { result: result.into() }, epoch: 7, changed_at: NOW }
    }

    /// Changes records in one batch, and syncs them.
    fn put(log: &mut Log, records: impl IntoIterator<Item = (String, Record)>) {
        for (key, record) in records {
            log.change(key, NOW, |_, _| record).expect("changed");
        }
        log.sync(NOW).expect("synced");
    }

    fn records(log: &Log) -> std::collections::BTreeMap<String, Record> {
        let table = &log.open.as_ref().expect("an open file").table;
        table.records().map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    #[test]
    fn a_crash_at_any_byte_loses_only_the_last_batch() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("inbox");
        let mut log = open(&path).expect("created");
        let states = [
            State::Begun { repeated: true },
            State::Failed,
            State::Done { result: "told".into() },
            State::Undoing { since: NOW + Duration::from_millis(5), result: None },
            State::Undoing { since: NOW, result: Some(Bytes::new()) },
            State::Undone,
        ];
        // The length of the file after each batch, and its records.
        let len = || fs::metadata(&path).expect("the file").len() as usize;
        let mut whole = vec![(len(), records(&log))];
        for (number, state) in states.into_iter().enumerate() {
            let record = Record { state, epoch: number as u64, changed_at: NOW };
            put(&mut log, [("same".to_owned(), record.clone()), (format!("o-{number}"), record)]);
            whole.push((len(), records(&log)));
        }
        drop(log);
        let bytes = fs::read(&path).expect("the file");
        assert_eq!(whole.last().map(|(len, records)| (*len, records.len())), Some((bytes.len(), 7)));
        for cut in whole[0].0..=bytes.len() {
            fs::write(&path, &bytes[..cut]).expect("written");
            let mut log = open(&path).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
            let (good, expected) = whole.iter().rfind(|(len, _)| *len <= cut).expect("a batch");
            assert_eq!((len(), &records(&log)), (*good, expected), "cut at {cut}");
            put(&mut log, [("next".to_owned(), done("x"))]);
            drop(log);
            assert_eq!(records(&open(&path).expect("opened again")).len(), expected.len() + 1, "cut at {cut}");
        }
    }

    #[test]
    fn damage_is_refused_and_nothing_is_changed() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("inbox");
        let mut log = open(&path).expect("created");
        for number in 0..3 {
            put(&mut log, [(format!("o-{number}"), done("told"))]);
        }
        drop(log);
        let good = fs::read(&path).expect("the file");
        let first = HEAD..good.len() - 20;
        for at in first {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            fs::write(&path, &bad).expect("written");
            if let Ok(log) = open(&path) {
                // Only the last batch looks like one that a crash tore.
                assert_eq!(records(&log).len(), 2, "damaged at {at}");
            } else {
                assert_eq!(fs::read(&path).expect("the file"), bad);
            }
        }
        fs::write(&path, "my diary").expect("written");
        let error = open(&path).expect_err("no inbox");
        assert!(matches!(error, InboxError::Damaged { offset: 0, .. }), "{error}");
        assert_eq!(fs::read(&path).expect("the file"), b"my diary");
    }

    #[test]
    fn the_file_stays_small_and_forgets_what_is_old() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("inbox");
        let mut log = open(&path).expect("created");
        for number in 0..200 {
            let result = vec![number; 64 << 10];
            put(&mut log, [("same".to_owned(), done(result.clone())), (format!("o-{}", number % 4), done(result))]);
            let live = log.open.as_ref().expect("an open file").table.bytes();
            let len = fs::metadata(&path).expect("the file").len();
            assert!(len <= SMALL.max(2 * live), "{len} bytes for {live}");
        }
        let before = records(&log);
        drop(log);
        assert_eq!(records(&open(&path).expect("opened")), before);
        let mut later = Log::open(&path, KEEP, MAX_BYTES, NOW).expect("opened");
        let Open { table, .. } = later.open.take().expect("an open file");
        assert_eq!(later.write_anew(table, NOW + KEEP * 2).expect("written").table.bytes(), 0);
    }

    #[test]
    fn a_file_belongs_to_one_process() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("inbox");
        let log = open(&path).expect("created");
        assert!(matches!(open(&path), Err(InboxError::InUse { .. })));
        let _copy_in_a_child = log.lock.try_clone().expect("a copy");
        drop(log);
        open(&path).expect("free again");
    }
}
